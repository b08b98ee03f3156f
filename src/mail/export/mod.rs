//! Tables as databases and spreadsheets export them. The user map and the alias file are read by these rules.
//!
//! | module | what it is about |
//! |---|---|
//! | `columns` | separators, quotes and comments |
//! | `title` | header rows |
//! | `name_check` | names that no login can match |
//! | `bare_names` | names without `@` that may be domains |

mod bare_names;
mod columns;
mod name_check;
mod title;

pub use bare_names::BareNames;
pub use columns::Columns;
pub(crate) use columns::{is_blank, is_separator, unquoted, without_comment};
pub use name_check::NameFault;
pub(crate) use name_check::check_name;
pub(crate) use title::Title;
