//! The care of sockets, whichever protocol they serve.
//!
//! | module | what it does |
//! |---|---|
//! | `buffers` | what a connection counts as in its thread's budget |
//! | `keepalive` | how the kernel notices a peer that has vanished |
//! | `lingering` | a client that is closed still gets what was sent to it |
//! | `accept_pause` | listening sockets that accept nobody for a while |

pub(crate) mod accept_pause;
pub(crate) mod buffers;
pub(crate) mod keepalive;
pub(crate) mod lingering;
