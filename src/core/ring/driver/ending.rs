//! How the sessions of users end who move or are kicked: by the driver, and by a flush script.

use std::net::{IpAddr, Ipv4Addr};

use crate::{UserHash, UserKey};
use homing_wire::identity::BackendId;

/// The backend that a [`Kick::Hash`] spares when it must end all sessions.
pub(crate) const NOWHERE: BackendId = BackendId::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED));

/// Whose sessions end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kick {
    /// The sessions of a user hash, because it moves. [`crate::ring::Input::Kicked`] is the answer, whatever came of
    /// it.
    Moved(UserKey),
    /// The sessions of a user hash that Dovecot's login processes relay, before its move is announced. It has no answer:
    /// the backend's `who` shows the effect.
    Departing(UserHash),
    /// The sessions of a user hash on all backends but this one.
    Hash(UserHash, BackendId),
    /// The sessions of a login name.
    User(Vec<u8>),
    /// The sessions of a mailbox that Dovecot's login processes relay. Homing's own proxy ends its sessions gracefully
    /// instead.
    AtDovecot(Vec<u8>),
    /// The sessions whose passdb field has a value.
    Alt(Vec<u8>, Vec<u8>),
    /// The sessions that Dovecot's login processes relay to the former address of a named backend.
    AtAddress {
        /// The backend's name, by which Dovecot 2.3 finds them.
        name: String,
        /// The address, by which Dovecot 2.4 does.
        address: IpAddr,
    },
}

/// What a flush script is told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flush {
    /// The user.
    pub key: UserKey,
    /// Backend that the user left.
    pub old: BackendId,
    /// Whether the old backend was down when the move began.
    pub old_down: bool,
    /// The old backend's weight when the move began.
    pub old_weight: u32,
    /// Backend that the user goes to.
    pub new: BackendId,
    /// Host name of that one, if it has one.
    pub new_name: Option<String>,
}

/// How a flush script ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlushResult {
    /// The script has reported success.
    Succeeded,
    /// The script has reported a failure, or could not be run.
    Failed,
}
