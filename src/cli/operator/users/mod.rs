//! The commands about users.
//!
//! | module | what |
//! |---|---|
//! | `placement` | `status USER`, `map`, `move`, `kick` |
//! | `user_names` | which user names there are |
//! | `show` | whether a user can log in |
//! | `trace` | a user's dialogues |
//! | `why` | why a user is where it is |
//! | `user_map` | the user map in force, and its reload |
//! | `suspensions` | `suspend` and `resume` |
//! | `home_records` | `home`: the homes that Homing has changed |
//! | `migrate` | users go to another tag |

pub(super) mod home_records;
pub(super) mod migrate;
pub(super) mod placement;
pub(super) mod show;
pub(super) mod suspensions;
pub(super) mod trace;
pub(super) mod user_map;
pub(super) mod user_names;
pub(super) mod why;
