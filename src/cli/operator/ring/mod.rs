//! The commands about the ring of proxies.
//!
//! | module | what |
//! |---|---|
//! | `members` | `homing ring`: its proxies |
//! | `removal` | whether a proxy may be removed |
//! | `certificates` | certificates for the ring |
//! | `ring_report` | `--ring`: a question to all proxies |

pub(super) mod certificates;
pub(super) mod members;
mod removal;
pub(super) mod ring_report;
