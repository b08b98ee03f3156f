//! A client from its greeting until a backend has accepted it. [`homing_mail::session`] has the dialogues.
//!
//! Each handler of [`Login`] returns whether the login goes on. Its owner makes the next stage of a [`LoginEnd`].
//!
//! | module | what it does |
//! |---|---|
//! | `state` | the login, and what its thread asks of it |
//! | `drive` | carries out the actions of the dialogue |
//! | `client` | what the client sends, and its TLS |
//! | `place` | finds the user's backend, confirms and claims it, and follows a move |
//! | `backend` | the connection to that backend |
//! | `queue_time` | how long it has waited in the proxy's queues |
//! | `backend_time` | how long it has waited for its backend |
//! | `stopwatch` | adds up such times |
//! | `report` | the log, the metrics and the list of failures |
//! | `outcome` | what the login adds to the verdict of the tier |
//! | `password` | the turn at the password check, and the question to the auth service |
//! | `password_test` | the wait for the test of a new backend, and the refusal at one that accepts a wrong password |
//! | `handshake` | the bytes of a TLS handshake that wait for the CPU |
//! | `route` | the backend, port and STARTTLS that follow from the settings and the auth service |
//! | `backend_queue` | the turn at a busy backend |

mod backend;
mod backend_queue;
mod backend_time;
mod client;
mod drive;
mod handshake;
mod outcome;
mod password;
mod password_test;
mod place;
mod queue_time;
mod report;
mod route;
mod state;
mod stopwatch;

pub(crate) use state::{Login, LoginEnd};
