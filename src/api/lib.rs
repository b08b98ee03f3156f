//! The operator's requests and their replies, for the command line, HTTP and the admin socket (docs/protocol/admin.md).
//!
//! Pure, as `core` is. The daemon answers each command with a [`Response`]. Only the admin socket turns these values
//! into lines. The daemon has the sockets, the ring thread and the user table.
//!
//! | module | what it is about |
//! |---|---|
//! | [`session`] | one client: its lines in order, one command at a time |
//! | [`features`] | what a daemon can do |
//! | [`requests`] | the table of typed requests, each with its reply and its route |
//! | [`outcome`] | what their handlers return: a reply, or work for the ring |
//! | [`request_line`] | a request as an admin line, and in the log |
//! | [`context`] | from a command to what the ring is asked |
//! | [`response`] | what a proxy answers, as a value and as lines |
//! | [`ring_report`] | what all proxies say to one question |
//! | [`answer_encoding`] | how their answers are compressed |
//! | [`tier`] | the traffic, events, configuration and traces of all proxies |
//! | [`verdict`] | whether the users of the tier are served |
//! | [`process`] | reloads and upgrades |
//! | [`command_line`] | a command as an operator types it |
//! | [`home_records`] | the homes that Homing has changed |
//! | [`homes`] | suspensions, and what all proxies say about the homes of users |
//! | [`names`] | the names of named backends and proxies |
//! | [`sandbox`] | which layers of the sandbox are in force |
//! | [`test_login`] | the logins of `homing check --login` |
//! | [`probe`] | connections that test backends |
//! | [`attacks`] | accounts under a brute force attack |
//! | [`rows`] | the rows of lists |
//! | [`session_count`] | sessions that a command is about to end |
//! | [`last_command`] | who changed a backend last |
//! | [`disabled`] | who has disabled a backend, also before a restart |
//! | [`move_rates`] | how fast the tier can move users |
//! | [`plan`] | what a change of backends would move |
//! | [`dump`] | the backends as a file, and the steps back to it |
//! | [`in_service`] | which tags have a backend for new users |
//! | [`shares`] | whether the users of a tag are spread by weight |
//! | [`user_tag`] | which tag `user_map` gives a user |
//! | [`operator`] | operations: the requests that take several steps |
//! | [`documents`] | what is told about backends, users and proxies in JSON |
//! | [`http`] | routes, tokens, metrics and the page |
//!
//! A new request goes into [`requests`]. It needs no admin line of its own.

#![forbid(unsafe_code)]

pub mod answer_encoding;
pub mod attacks;
pub mod command_line;
pub mod context;
pub mod disabled;
pub mod documents;
pub mod dump;
pub mod features;
pub mod home_records;
pub mod homes;
pub mod http;
pub mod in_service;
pub mod last_command;
pub mod move_rates;
pub mod names;
pub mod operator;
pub mod outcome;
pub mod plan;
pub mod probe;
pub mod process;
pub mod request_line;
pub mod requests;
pub mod response;
pub mod ring_report;
pub mod rows;
pub mod sandbox;
pub mod session;
pub mod session_count;
pub mod shares;
pub mod test_login;
pub mod tier;
pub mod user_tag;
pub mod verdict;

pub use context::Context;
pub use response::Response;
pub use rows::UserList;
pub use session::{Fault, InterruptedSession, Session};
pub use session_count::{SessionCount, Uncounted, Whose};
