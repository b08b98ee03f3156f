//! From a TOML file to a `Config`, or to everything that is wrong with the file.
//!
//! | module | what |
//! |---|---|
//! | `load` | the entry points |
//! | `text_file` | text files of users, read whole |
//! | `document` | the first step: TOML to single values |
//! | `variables` | `--expand-env`: variables of the environment in these values |
//! | `resolve` | the second step: these values to a `Config` |
//! | `problem` | what is wrong with a file, and where |
//! | `salvage` | the admin socket of a file that has errors |
//! | `admin_guess` | the admin socket, if its own lines have a typo |
//! | `syntax` | what makes a text no TOML |
//! | `brackets` | tables in single brackets instead of double ones |
//! | `unknown` | what is said of unknown keys |
//! | `foreign_names` | our names for the settings of Dovecot 2.3, nginx and HAProxy |

pub(crate) mod admin_guess;
pub(crate) mod brackets;
pub(crate) mod document;
mod foreign_names;
pub(crate) mod load;
pub(crate) mod problem;
pub(crate) mod resolve;
pub(crate) mod salvage;
pub(crate) mod syntax;
pub mod text_file;
pub(crate) mod unknown;
pub(crate) mod variables;
