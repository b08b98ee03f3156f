//! Roll calls, and the leases that rest on them (docs/protocol/ring-extensions.md, roll calls).
//!
//! | module | what it is about |
//! |---|---|
//! | `terms` | how long a lease lasts, and who is a majority |
//! | `lease` | this proxy's lease |
//! | `partner`, `alone` | the other proxy of exactly two; the lease of a proxy that may serve without others |
//! | `grants` | the leases that it has granted to others |
//! | `roll_calls`, `detour` | sending, signing and passing on a roll call; the way round Dovecot's director |
//! | `reverse` | the roll call that extends a lease while a user table is being sent |
//! | `outcome` | what a roll call says when it is home |
//! | `old_writers` | how long a change waits for the leases of others |
//! | `barrier` | how long a move, a switch or an operator waits for the other proxies |
//! | `receipts` | operators who wait for a roll call |

mod alone;
mod barrier;
mod detour;
mod grants;
mod lease;
mod old_writers;
mod outcome;
mod partner;
mod receipts;
mod reverse;
mod roll_calls;
mod terms;

pub(crate) use barrier::{Barrier, BarrierStart, LOOK, Rule, Situation};
pub use lease::FencingStatus;
pub(crate) use lease::{Leases, Renewal};
pub(crate) use outcome::{EndingSessions, RollOutcome};
pub(crate) use partner::other_of_two;
pub(crate) use receipts::Receipts;
pub(crate) use reverse::ReverseCalls;
pub(crate) use roll_calls::{HOLD_PAUSE, RollCalls};
pub(crate) use terms::{
    FENCED_AFTER, MARGIN, SILENT_AFTER, can_call_roll, fingerprint, is_majority,
    predecessor_fingerprint,
};
pub use terms::{LEASE, RETRANSMIT};
