//! What a declaration of a setting or of a key can say.
//!
//! | module | what |
//! |---|---|
//! | `table` | what a declaration in `config` expands to, and the reference of all settings |
//! | `value` | the types that a setting can have |
//! | `keys` | the keys of the `[[listener]]`, `[[health_check]]` and `[[tag]]` tables, and how they are read |

pub(crate) mod keys;
pub mod table;
pub(crate) mod value;
