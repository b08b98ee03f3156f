//! What operators are told about placement rules that differ.

use std::fmt;

use super::meaning::STANDBY;
use homing_wire::ring::MemberId;

/// The `homing-upgrade` of 1.2.0, which runs when a site goes back, recognizes a refusal by the last five words.
const STEPS: &str = "Undo the change, or run each of these at all proxies before the next: `homing proxy drain \
                     --force --wait`, `homing upgrade`, `homing proxy resume`. With Dovecot's login processes stop \
                     all proxies instead (docs/operate/upgrades.md, settings of the whole ring)";

/// One setting in which another proxy differs from this one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The other proxy.
    pub proxy: MemberId,
    /// The key in the configuration file.
    pub setting: String,
    /// The value here.
    pub ours: String,
    /// The value there.
    pub theirs: String,
}

/// Why another proxy's rules count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The proxy accepts clients, or has some.
    Serves,
    /// The proxy is about to serve.
    Opens,
    /// The proxy is silent, and may still hold a lease.
    NotFenced,
    /// The proxy's sessions were cut a moment ago.
    HasServed,
    /// The proxy waits too, and its rules have won.
    Outnumbers,
    /// The proxy is this one: it has served by other rules before its start.
    FileChanged,
}

/// A proxy whose rules keep this one from serving.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    /// Why that proxy's rules count.
    pub reason: Reason,
    /// How that proxy differs. Never empty.
    pub differences: Vec<Difference>,
}

/// Why a reload, an upgrade or a resume is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The step would begin a difference.
    #[error("a user would be on two backends: {0}")]
    Differs(Obstacle),
    /// The others would resume by a new value of this setting beside this proxy's old sessions.
    #[error("{0} cannot change while this proxy is draining and still has clients. {STEPS}")]
    HasClients(String),
    /// The other of two proxies cannot be asked whether it serves by the old value of this setting.
    #[error(
        "{0} cannot change while the other proxy is missing: start it, or run `homing proxy remove --force` if it is \
         switched off"
    )]
    Half(String),
}

/// A log event about placement rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RulesEvent {
    /// Both proxies serve.
    Differs(Difference),
    /// This proxy does not begin to serve.
    Waits(Obstacle),
    /// The wait is over.
    Serves,
}

impl RulesEvent {
    /// The kind of event in `homing events`. Three settings have had their own since earlier releases.
    pub(crate) fn cause(&self) -> &'static str {
        match self {
            RulesEvent::Differs(difference) => match difference.setting.as_str() {
                "director_username_hash" => "username hash",
                "director_user_expire" => "user expire",
                "auth_master_user_separator" => "separator",
                _ => "rules differ",
            },
            RulesEvent::Waits(_) => "waits for rules",
            RulesEvent::Serves => "rules agree",
        }
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} differs from proxy {} (\"{}\" here, \"{}\" there)",
            self.setting, self.proxy, self.ours, self.theirs
        )
    }
}

impl Obstacle {
    fn describe_change(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for change in &self.differences {
            write!(
                f,
                "{} has changed since this proxy last served (\"{}\" now, \"{}\" before), ",
                change.setting, change.ours, change.theirs
            )?;
        }
        f.write_str(
            "and too few other proxies have that change. Undo it and run `homing upgrade`, or start the others with \
             it too. `homing proxy resume` makes this proxy serve without them",
        )
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reason = match self.reason {
            Reason::Serves => "and that proxy serves. ",
            Reason::Opens => "and that proxy is about to serve. ",
            Reason::NotFenced => "and that proxy is silent but not fenced yet. ",
            Reason::HasServed => "and that proxy has served until a few seconds ago. ",
            Reason::Outnumbers => "and that proxy's rules win among those that wait. ",
            Reason::FileChanged => return self.describe_change(f),
        };
        for difference in &self.differences {
            write!(f, "{difference}, ")?;
        }
        f.write_str(reason)?;
        let is_standby = |difference: &Difference| difference.setting == STANDBY;
        if self.differences.iter().any(is_standby) {
            f.write_str(
                "A new standby can be added while it is disabled and has no users (docs/guides/pairs.md). ",
            )?;
        }
        f.write_str(STEPS)
    }
}

impl fmt::Display for RulesEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RulesEvent::Differs(difference) => {
                write!(f, "{difference}: a user can be on two backends")
            }
            RulesEvent::Waits(obstacle) => {
                write!(f, "this proxy waits, and serves no clients: {obstacle}")
            }
            RulesEvent::Serves => {
                f.write_str("no other placement rules are in the way any more: this proxy serves")
            }
        }
    }
}
