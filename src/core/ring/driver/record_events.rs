//! Log events about suspensions, user maps and standbys.

use std::fmt;

use crate::homes::{DirectorName, Unsupported};
use homing_wire::ring::MemberId;

/// What the log says of suspensions and user maps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HomesEvent {
    /// A user, and the text of the suspension.
    Suspended(String, String),
    /// A user's suspension is lifted.
    Resumed(String),
    /// This director has another map than ours.
    MapsDiffer(MemberId),
    /// All directors have the same map again.
    MapsAgree,
    /// Homes cannot change.
    Unsupported(Unsupported),
}

impl fmt::Display for HomesEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plain = |user: &str| user.replace(char::is_control, "?");
        match self {
            HomesEvent::Suspended(user, why) => {
                write!(f, "user {} is suspended: {why}", plain(user))
            }
            HomesEvent::Resumed(user) => write!(f, "user {} is resumed", plain(user)),
            HomesEvent::MapsDiffer(id) => write!(
                f,
                "{} has another user_map: users whose home differs fail temporarily until all have the same",
                DirectorName(*id)
            ),
            HomesEvent::MapsAgree => f.write_str("all directors have the same user_map"),
            HomesEvent::Unsupported(why) => {
                write!(
                    f,
                    "homes cannot change and no tag can fail over, because {why}"
                )
            }
        }
    }
}

/// What the log says of a tag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TagEvent {
    /// It has failed over. The text is the record's.
    FailedOver(String),
    /// Its record was lifted, or its `standby` setting has changed.
    PrimariesServe,
    /// The switch is over at this director.
    Switched,
    /// It should fail over, but for this reason.
    CannotFailOver(String),
}

impl fmt::Display for TagEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TagEvent::FailedOver(text) => write!(
                f,
                "failed over: {text}. Its primaries get no users until `homing failback`"
            ),
            TagEvent::PrimariesServe => f.write_str("its primaries serve"),
            TagEvent::Switched => f.write_str("the switch is over, and logins go on"),
            TagEvent::CannotFailOver(why) => {
                write!(f, "its primaries are down, but it cannot fail over: {why}")
            }
        }
    }
}
