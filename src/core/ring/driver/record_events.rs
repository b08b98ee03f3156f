//! Log events about suspensions, user maps and standbys.

use std::fmt;

use crate::findings;
use crate::homes::{ProxyName, Unsupported};
use homing_wire::identity::BackendId;
use homing_wire::ring::MemberId;

/// What the log says of suspensions and user maps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HomesEvent {
    /// A user, and the text of the suspension.
    Suspended(String, String),
    /// A user's suspension is lifted.
    Resumed(String),
    /// This proxy has another map than ours.
    MapsDiffer(MemberId),
    /// All proxies have the same map again.
    MapsAgree,
    /// This proxy had another map than ours, and has gone.
    DisputeIsOpen(MemberId),
    /// This proxy begins to serve by records that it has not compared with those of all others.
    RecordsAreUncompared,
    /// A home record is set.
    Recorded {
        /// The key of the mailbox.
        user: String,
        /// The user's home.
        tag: String,
    },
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
                ProxyName(*id)
            ),
            HomesEvent::DisputeIsOpen(id) => write!(
                f,
                "{} had another user_map, and has gone: users whose home may differ still fail temporarily",
                ProxyName(*id)
            ),
            HomesEvent::Recorded { user, tag } => write!(
                f,
                "the home of user {} is recorded as tag '{}'",
                plain(user),
                plain(tag)
            ),
            HomesEvent::RecordsAreUncompared => {
                f.write_str(&findings::home_records_uncompared().text)
            }
            HomesEvent::MapsAgree => f.write_str("all proxies have the same user_map"),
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
    /// The tag has failed over. The text is the record's.
    FailedOver(String),
    /// The tag's record was lifted, or its `standby` setting has changed.
    PrimariesServe,
    /// The switch is over at this proxy.
    Switched,
    /// The tag should fail over, but for this reason.
    CannotFailOver(String),
    /// This proxy runs the tag's `promote_command` for this backend.
    Promoting(BackendId),
    /// The tag's `promote_command` has failed with this message.
    PromotionFailed(String),
}

impl fmt::Display for TagEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TagEvent::FailedOver(text) => write!(
                f,
                "failed over: {text}. Its primaries get no users until `homing failback`"
            ),
            TagEvent::Promoting(backend) => write!(f, "promote_command runs for backend {backend}"),
            TagEvent::PromotionFailed(why) => {
                write!(f, "promote_command has failed, so nobody is let in: {why}")
            }
            TagEvent::PrimariesServe => f.write_str("its primaries serve"),
            TagEvent::Switched => f.write_str("the switch is over, and logins go on"),
            TagEvent::CannotFailOver(why) => {
                write!(f, "its primaries are down, but it cannot fail over: {why}")
            }
        }
    }
}
