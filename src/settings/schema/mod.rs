//! What a declaration of a setting or of a key can say.
//!
//! | module | what |
//! |---|---|
//! | `table` | what a declaration in `config` expands to |
//! | `reference`, `topics` | all settings as Markdown; their order in the manual |
//! | `value` | the types that a setting can have |
//! | `keys` | the keys of the `[[listener]]`, `[[health_check]]` and `[[tag]]` tables, and how they are read |

pub(crate) mod keys;
pub(crate) mod reference;
pub mod table;
mod topics;
pub(crate) mod value;
