//! The commands about backends.
//!
//! | module | what |
//! |---|---|
//! | `hosts` | `status`, `add`, `update`, `down`, `remove`, `flush` |
//! | `up` | a backend comes back |
//! | `drain` | a backend is emptied gradually |
//! | `health` | what checks of backends say |
//! | `logins` | whether everybody can log in |
//! | `restore` | `dump` and `restore` |
//! | `plan_command` | what a change would move |

pub(super) mod drain;
pub(super) mod health;
pub(super) mod hosts;
pub(super) mod logins;
pub(super) mod plan_command;
pub(super) mod restore;
pub(super) mod up;
