//! Connections that the old process gives up. It has left the ring, so the new one records them.

use homing_core::UserHash;
use homing_core::evidence::Doubt;
use homing_core::ring::GivenUpConnection;
use homing_wire::identity::BackendId;
use homing_wire::upgrade::UnseenClose;

pub(super) fn to_frame(connection: GivenUpConnection) -> UnseenClose {
    UnseenClose {
        backend: connection.backend,
        user: connection.user.map(|(hash, name)| (hash.0, name)),
        is_dropped: connection.doubt == Doubt::Dropped,
    }
}

/// The connections to a backend that have gone with a process.
pub(super) fn of_any_user(backend: BackendId) -> UnseenClose {
    UnseenClose {
        backend,
        user: None,
        is_dropped: false,
    }
}

pub(super) fn from_frame(close: UnseenClose) -> GivenUpConnection {
    GivenUpConnection {
        backend: close.backend,
        user: close.user.map(|(hash, name)| (UserHash(hash), name)),
        doubt: if close.is_dropped {
            Doubt::Dropped
        } else {
            Doubt::Reset
        },
    }
}
