//! The texts of suspensions, bans, failovers and promotions in RECORD lines and state files.
//!
//! They read as sentences, but are a released format: other proxies and later runs decide by them.

use std::fmt;
use std::net::SocketAddr;

use crate::identity::{BackendId, MemberId};
use crate::ip_text::parse_lenient;

const BY: &str = "; by ";
const MIGRATION: &str = "migration from ";
const OF_OPERATOR: &str = "operator: ";
const WAS_BEHIND: &str = "although it was behind";
const ALL_DOWN: &str = "all others were down";
const PROMOTED: &str = "the standby is promoted";
const RUNNING: &str = "running at ";
const FAILED: &str = "failed: ";

/// The reason of a suspension while an operator sets a home record.
pub const CHANGE_OF_HOME: &str = "change of home";

/// The text of a suspension or a ban. The ring truncates a long text, so the reason comes first.
pub fn with_operator(reason: &str, operator: impl fmt::Display) -> String {
    format!("{reason}{BY}{}", operator.to_string().replace(BY, " "))
}

/// Reverses [`with_operator`]. The operator is empty if the ring has cut it off.
pub fn split_operator(text: &str) -> (&str, &str) {
    text.rsplit_once(BY).unwrap_or((text, ""))
}

/// Whether a reason is the [`MigrationNote`] of a migration that has not failed.
pub fn is_migration(reason: &str) -> bool {
    MigrationNote::parse(reason).is_some_and(|note| !note.has_failed)
}

/// Whether a reason is one that Homing gives for a suspension of its own.
pub fn is_own_reason(reason: &str) -> bool {
    reason == CHANGE_OF_HOME || MigrationNote::parse(reason).is_some()
}

/// An operator's reason for a suspension, as it is stored. One that any release would take for Homing's own gets a
/// prefix: releases up to 1.1.0 know a migration by its first two words. A second call changes nothing.
pub fn operators_reason(typed: &str) -> String {
    let reason = typed.replace(char::is_control, " ");
    let words = reason.trim_start();
    if words.starts_with(MIGRATION) || is_own_reason(words) || is_own_reason(words.trim_end()) {
        return format!("{OF_OPERATOR}{reason}");
    }
    reason
}

/// A stored reason without the prefix of [`operators_reason`].
pub fn typed_reason(stored: &str) -> &str {
    stored.strip_prefix(OF_OPERATOR).unwrap_or(stored)
}

/// The reason that a migration gives for its suspension: `migration from old to new, process 812/815 on admin1`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MigrationNote {
    /// The tag that the user leaves.
    pub from: String,
    /// The tag that gets the copy.
    pub to: String,
    /// The copy is in doubt, so that only an operator may resume the user at the new tag.
    pub has_failed: bool,
    /// The process of `homing user migrate`.
    pub pid: i32,
    /// The session, as in `setsid`, of the operator's copy command. `None`: the proxy copies.
    pub session: Option<i32>,
    /// The machine on which the process runs.
    pub host: String,
}

impl fmt::Display for MigrationNote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let failed = if self.has_failed { "failed " } else { "" };
        let session = self
            .session
            .map(|session| format!("/{session}"))
            .unwrap_or_default();
        write!(
            f,
            "{failed}{MIGRATION}{} to {}, process {}{session} on {}",
            self.from, self.to, self.pid, self.host
        )
    }
}

impl MigrationNote {
    /// Reverses `Display`. `None`: an operator has given this reason.
    pub fn parse(why: &str) -> Option<MigrationNote> {
        let failed = why.strip_prefix("failed ");
        let rest = failed.unwrap_or(why).strip_prefix(MIGRATION)?;
        let (tags, rest) = rest.rsplit_once(", process ")?;
        let (from, to) = tags.split_once(" to ")?;
        let (ids, host) = rest.split_once(" on ")?;
        let id = |text: &str| text.parse().ok().filter(|&id: &i32| id > 0);
        let (pid, session) = match ids.split_once('/') {
            Some((pid, session)) => (pid, Some(id(session)?)),
            None => (ids, None),
        };
        Some(MigrationNote {
            from: from.to_owned(),
            to: to.to_owned(),
            has_failed: failed.is_some(),
            pid: id(pid)?,
            session,
            host: host.to_owned(),
        })
    }
}

/// Why a standby takes over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailoverCause {
    /// All primaries are down.
    PrimariesDown,
    /// An operator has run `homing failover`.
    Command,
    /// An operator has forced the failover, although the standby was down.
    Forced,
}

/// The text of a failover's record.
pub fn failover_text(standby: BackendId, cause: FailoverCause) -> String {
    let standby = standby.wire_text();
    match cause {
        FailoverCause::PrimariesDown => format!("{standby} took over, {ALL_DOWN}"),
        FailoverCause::Command => format!("{standby} took over by an operator's command"),
        FailoverCause::Forced => {
            format!("{standby} took over by an operator's command, {WAS_BEHIND}")
        }
    }
}

/// Reverses [`failover_text`]. `None`: the text names no standby.
pub fn parse_failover(text: &str) -> Option<(BackendId, FailoverCause)> {
    let standby = parse_lenient(text.split(' ').next()?)?;
    let cause = match text.rsplit_once(", ") {
        Some((_, ALL_DOWN)) => FailoverCause::PrimariesDown,
        Some((_, WAS_BEHIND)) => FailoverCause::Forced,
        _ => FailoverCause::Command,
    };
    Some((BackendId::new(standby), cause))
}

/// The state of a tag's storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Promotion<'a> {
    /// The command has succeeded for the primary, or has never run.
    Primary,
    /// The promote command has succeeded for the standby.
    Standby,
    /// This proxy runs the promote command, or is about to.
    Running(MemberId),
    /// The promote command has failed with this message. Neither side is known to be promoted.
    Failed(&'a str),
}

impl<'a> Promotion<'a> {
    /// Reverses [`Promotion::text`]. An unknown text counts as a failure, which keeps the tag closed.
    pub fn parse(text: &'a str) -> Promotion<'a> {
        match text.strip_prefix(RUNNING).map(str::parse::<SocketAddr>) {
            Some(Ok(proxy)) => Promotion::Running(proxy.into()),
            _ if text == PROMOTED => Promotion::Standby,
            _ => Promotion::Failed(text.strip_prefix(FAILED).unwrap_or(text)),
        }
    }

    /// The text of the tag's record. `None`: there is no record.
    pub fn text(self) -> Option<String> {
        match self {
            Promotion::Primary => None,
            Promotion::Standby => Some(PROMOTED.to_owned()),
            Promotion::Running(proxy) => Some(format!("{RUNNING}{}", proxy.wire_form())),
            Promotion::Failed(why) => Some(format!("{FAILED}{why}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_cannot_pass_for_the_operator() {
        let text = with_operator("spam; by bob", "ann");
        assert_eq!(split_operator(&text), ("spam; by bob", "ann"));
    }

    #[test]
    fn a_failover_is_read_as_it_was_written() {
        let standby = BackendId::from([10, 0, 0, 2]);
        for cause in [
            FailoverCause::PrimariesDown,
            FailoverCause::Command,
            FailoverCause::Forced,
        ] {
            let text = failover_text(standby, cause);
            assert_eq!(parse_failover(&text), Some((standby, cause)));
        }
    }

    #[test]
    fn a_note_is_read_as_it_was_written_and_other_reasons_are_none() {
        for has_failed in [false, true] {
            let note = MigrationNote {
                from: "old".to_owned(),
                to: "new, process 2".to_owned(),
                has_failed,
                pid: 812,
                session: has_failed.then_some(7),
                host: "admin1".to_owned(),
            };
            let reason = note.to_string();
            assert_eq!(is_migration(&reason), !has_failed);
            assert_eq!(MigrationNote::parse(&reason), Some(note));
        }
        for why in [
            "migration",
            "migration from old to new",
            "migration from old to new, process -1/0 on host",
        ] {
            assert_eq!(MigrationNote::parse(why), None, "{why}");
            assert!(!is_migration(why), "{why}");
        }
    }
}
