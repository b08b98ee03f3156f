//! One client that logs in, from its greeting to its close. Each stage is a type, which is consumed to make the next.
//!
//! | module | what it does |
//! |---|---|
//! | `stages` | gives each event to the present stage, and makes the changes between stages |
//! | `client_end` | what all stages have of the client |
//! | `buffers` | what a connection counts as in its thread's budget |
//! | `keepalive` | how the kernel notices a peer that has vanished |
//! | `lingering` | the last stage: the client still gets what was sent to it |
//!
//! The first two stages are [`crate::login`] and [`crate::relay`].

pub(crate) mod buffers;
pub(crate) mod client_end;
pub(crate) mod keepalive;
pub(crate) mod lingering;
mod stages;

pub(crate) use stages::Connection;
