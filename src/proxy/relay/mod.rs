//! A session after its login: bytes pass between the client and its backend.
//!
//! Each handler of [`Relay`] returns whether the session goes on. Its owner closes it as a [`RelayEnd`] says.
//!
//! | module | what it does |
//! |---|---|
//! | `session` | the session, and what its thread asks of it |
//! | `traffic` | passes bytes on, by copy or by splice |
//! | `delivery` | watches whether the backend acknowledges them |
//! | `download` | whether the client still takes them |
//! | `observation` | counts them, and traces them |
//! | `id_watch` | the log line for an `ID` after the login |
//! | `probing` | whether a backend without a greeting still completes commands |
//! | `place` | whether the session is still where its user lives |
//! | `graceful`, `graceful_step` | when it may end without disturbing its user |
//! | `ending` | why and how it ends |
//! | `moving` | the session as a value for the next process |

mod delivery;
mod download;
mod ending;
mod graceful;
mod graceful_step;
mod id_watch;
mod moving;
mod observation;
mod place;
mod probing;
mod session;
mod traffic;

pub(crate) use graceful_step::GracefulStep;
pub(crate) use id_watch::IdWatch;
pub(crate) use moving::Departing;
pub(crate) use place::FOUND_BY_SWEEP;
pub(crate) use session::{AcceptedLogin, Relay, RelayEnd};
