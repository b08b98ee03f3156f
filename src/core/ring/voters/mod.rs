//! The voters of a ring of names (docs/protocol/ring-extensions.md, voters).
//!
//! An address can be at one machine only, but two processes may have one name. So each name has a seat, and only the
//! process that holds the seat votes and gets a lease. The list of seats changes by a ballot among its present holders.
//!
//! | module | what it is about |
//! |---|---|
//! | `seats` | one version of the voters, and the changes that can follow it |
//! | `acceptor` | what this proxy has promised and accepted |
//! | `campaign` | its own attempt to change the voters |
//! | `votes` | all of these, the disk, and who signs a roll call as what |
//! | `ballots` | proposing a change, and passing ballots on |

mod acceptor;
mod ballots;
mod campaign;
mod seats;
mod votes;

pub(crate) use ballots::{Ballots, VoterChange};
pub(crate) use votes::Votes;
