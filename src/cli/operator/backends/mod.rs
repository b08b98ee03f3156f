//! The commands about backends.
//!
//! | module | what |
//! |---|---|
//! | `status` | the table of backends |
//! | `changes` | a backend is added, changed or removed |
//! | `flush` | users move to where they belong |
//! | `up` | a backend comes back |
//! | `trust` | the keys of backends are pinned |
//! | `drain` | a backend is emptied gradually |
//! | `pace` | the warning for a time that cannot be kept |
//! | `range` | the backends of a rack |
//! | `health` | what checks of backends say |
//! | `health_wait` | the wait for their checks |
//! | `logins` | whether everybody can log in |
//! | `restore` | `dump` and `restore` |
//! | `plan_command` | what a change would move |

pub(super) mod changes;
pub(super) mod drain;
pub(super) mod flush;
pub(super) mod health;
mod health_wait;
pub(super) mod logins;
mod pace;
pub(super) mod plan_command;
pub(super) mod range;
pub(super) mod restore;
pub(super) mod status;
pub(super) mod trust;
pub(super) mod up;
