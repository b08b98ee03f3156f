//! Operators' commands that wait: for a synced ring, for quiet sessions, for deliveries, or for an upgrade.
//!
//! Each type here keeps the commands that wait for one thing. `dispatch` decides what a command waits for, and runs it.
//!
//! | module | what it is about |
//! |---|---|
//! | `queue` | commands that wait for a synced ring, or for other kicks |
//! | `replies` | their answers |
//! | `graceful`, `grace` | commands that wait for quiet sessions; how long they do |
//! | `quiet` | QUIET: which users are quiet at all proxies |
//! | `task_waits`, `waitlist` | MAY-MOVE: moves that wait for deliveries and commands; the users of one |
//! | `flushes` | all users of a backend move |
//! | `evacuations`, `urgent` | EVACUATE and MOVE-FIRST: users who wait move first; their queue |
//! | `pace` | PACE: how fast drains and rebalances may move users |
//! | `waves` | when the moves begin that are exempt from the limit |
//! | `mover` | how flushes and drains move a user |
//! | `interrupted` | commands that an upgrade interrupts |
//! | `audit` | who has commanded what, for the logs of all proxies |

pub(crate) mod audit;
mod evacuations;
mod flushes;
mod grace;
mod graceful;
mod interrupted;
mod mover;
mod pace;
mod queue;
mod quiet;
mod replies;
mod task_waits;
mod urgent;
mod waitlist;
mod waves;

pub(crate) use evacuations::Evacuations;
pub(crate) use flushes::{FlushCommand, Flushes};
pub(crate) use grace::Backlog;
pub use grace::GracePeriod;
pub(crate) use graceful::{GracefulCommand, GracefulCommands};
pub(crate) use interrupted::InterruptedCommands;
pub(crate) use mover::{MoveLimit, Mover, ROOM_PAUSE, SHARDS_PER_TURN};
pub(crate) use pace::{Spread, TierPace};
pub use queue::MAX_REQUESTS;
pub(crate) use queue::{Admission, CommandQueue};
pub(crate) use quiet::{QuietAnswer, QuietLine, QuietQuestions, is_quiet};
pub(crate) use replies::Replies;
pub(crate) use task_waits::{TaskWaits, longest_wait};
pub use urgent::MAX_URGENT_MOVES;
