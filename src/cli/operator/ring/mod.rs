//! The commands about the ring of directors.
//!
//! | module | what |
//! |---|---|
//! | `members` | `homing ring`: its directors |
//! | `certificates` | certificates for the ring |
//! | `ring_report` | `--ring`: a question to all directors |

pub(super) mod certificates;
pub(super) mod members;
pub(super) mod ring_report;
