//! The rules by which one proxy keeps its sessions at their users' backends (S1).
//!
//! The mail proxy's registry applies them behind its locks, and the simulator applies them too.
//!
//! | module | what it decides |
//! |---|---|
//! | `second_look` | whether a login or task may use its backend, and whether a session may stay there |
//! | `ending` | which sessions end for a reason, and in which way |
//! | `gates` | whether a task may begin while a move is planned |
//! | `quiet` | whether a user is quiet here, and whether the next kick is graceful |
//! | `inquiries` | whether a user counts as silent at the other proxies |
//! | `expiring` | how long such facts about a user last |

mod ending;
mod expiring;
mod gates;
mod inquiries;
mod quiet;
mod second_look;

use homing_wire::identity::BackendId;

use crate::UserHash;

pub use ending::{EndSessions, GracefulEnd, LoginScope, Manner, SessionScope};
pub use expiring::ExpiringByUser;
pub use gates::TaskGates;
pub use inquiries::QuietInquiries;
pub use quiet::{QuietUsers, UserActivity};
pub use second_look::{PlaceCheck, Places, TableAccess, has_left, second_look};

/// What the rules know of a session, task or login in a registry.
#[derive(Clone, Copy, Debug)]
pub struct Registered<'a> {
    /// The hash of the mailbox.
    pub user: UserHash,
    /// The tag under which the user is placed. `None`: the ring has not chosen the backend.
    pub tag: Option<&'a [u8]>,
    /// Where the connection goes.
    pub backend: BackendId,
    /// Whether this is one delivery, command or quota check.
    pub is_task: bool,
    /// Whether the listener has backends of its own.
    pub is_relayed: bool,
    /// Whether a kick is on its way, or has arrived.
    pub is_kicked: bool,
}
