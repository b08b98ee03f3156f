//! The documents about logins: whether everybody can log in.

use schemars::JsonSchema;
use serde::Serialize;

use homing_core::Wall;
use homing_core::availability::Facts;
use homing_core::failures::{Recent, SPAN};
use homing_core::findings::{Answer, Statement};
use homing_core::homes::MapAgreement;
use homing_core::ring::FencingStatus;
use homing_wire::ring::MemberId;

/// Whether everybody can log in, as this proxy sees it now.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Logins {
    /// `yes`, `partly` or `no`.
    pub everybody: &'static str,
    /// The answer and the worst reason in one line.
    pub summary: String,
    /// Why not everybody may be able to log in, the worst reason first.
    pub reasons: Vec<Reason>,
    /// The time of this report, seconds since 1970.
    pub at: u64,
    /// The backends by tag.
    pub tags: Vec<Tag>,
    /// Proxies that there should be, this one included.
    #[serde(rename = "directors")]
    pub proxies: u32,
    /// The number of proxies that are heard.
    #[serde(rename = "directors_heard")]
    pub proxies_heard: u32,
    /// The proxies that are not heard.
    #[serde(rename = "directors_missing")]
    pub proxies_missing: Vec<String>,
    /// The proxies that respond, and reject this one or cannot be authenticated.
    #[serde(rename = "directors_refusing")]
    pub proxies_refusing: Vec<String>,
    /// An authenticated majority rejects this named proxy, so it serves no clients.
    pub excluded: bool,
    /// The proxy that this one has removed, and that has removed this one; null: there is none.
    pub mutual_removal: Option<String>,
    /// Other proxies that reject clients after `homing proxy drain`.
    pub proxies_left: Vec<String>,
    /// The answer is `partly` only because proxies have left.
    pub only_maintenance: bool,
    /// Votes that the quorum for a failover lacks; 0 also without health checks that act.
    pub votes_missing: u32,
    /// The state of `director_fencing`; null: it is off.
    pub fencing: Option<Fencing>,
    /// How many users are suspended.
    pub suspended_users: usize,
    /// The age of the oldest suspension; 0 without one.
    pub oldest_suspension_seconds: u64,
    /// Some proxy has another `user_map`. A reason names it.
    pub user_maps_differ: bool,
    /// Some proxy has no `state_path`, or is too old for changes of homes. A reason names it.
    pub homes_unsupported: bool,
    /// The files of `state_path` cannot be written. A reason has the error.
    pub state_unwritable: bool,
    /// Logins at this proxy that have waited for their user's place for more than 5 s, and still wait.
    pub stalled_logins: u64,
    /// Logins that have failed lately, the most frequent reason first.
    pub failures: Vec<Failures>,
    /// Over how many seconds the failures are counted.
    pub failures_seconds: u64,
}

/// The lease of this proxy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(inline)]
pub struct Fencing {
    /// Seconds that the lease still lasts; 0: this proxy is fenced.
    pub lease_seconds: u64,
    /// Proxies in the ring with this one, itself included.
    #[serde(rename = "directors_present")]
    pub proxies_present: usize,
    /// Proxies outside of the ring that may still hold a lease. Moves wait for them.
    #[serde(rename = "directors_awaited")]
    pub proxies_awaited: Vec<String>,
    /// Users whose moves wait.
    pub moves_held: usize,
    /// Proxies that serve without a lease: those with fencing off, but not Dovecot's directors. They make the promise void.
    #[serde(rename = "directors_unfenced")]
    #[schemars(with = "Vec<String>")]
    pub proxies_unfenced: Vec<MemberId>,
    /// The missing one of two proxies, while this one serves and moves nobody; null: this proxy is no half.
    pub half_of: Option<String>,
    /// The other of two proxies, while it is stopped and this one is a majority; null: it is not.
    pub stopped: Option<String>,
}

impl Fencing {
    fn of(status: &FencingStatus) -> Fencing {
        Fencing {
            lease_seconds: status.lease_secs,
            proxies_present: status.present,
            proxies_awaited: status.awaited.iter().map(MemberId::to_string).collect(),
            moves_held: status.held_moves,
            proxies_unfenced: status.unfenced.clone(),
            half_of: status.half_of.map(|other| other.to_string()),
            stopped: status.stopped.map(|other| other.to_string()),
        }
    }
}

/// One reason why not everybody may be able to log in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Reason {
    /// How bad the reason is: `partly`, `no`, or `yes` for a warning.
    pub everybody: &'static str,
    /// The name of the finding in the manual's list.
    pub code: &'static str,
    /// The reason, in words that a release may change.
    pub text: String,
    /// The command that tells more.
    pub look: String,
    /// A copy of `text`.
    pub message: String,
    /// A copy of `look`.
    pub next_command: String,
}

/// The backends of a tag.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Tag {
    /// The tag's name, empty for none.
    pub tag: String,
    /// The number of the tag's backends.
    pub backends: u32,
    /// The number of backends that accept new users.
    pub taking_users: u32,
    /// The number of backends that accept new users and pass their health checks, or have none.
    pub passing: u32,
    /// The number of the tag's users.
    pub users: u64,
    /// Users at backends that fail a check.
    pub users_at_failing: u64,
}

/// Logins that have failed for one reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Failures {
    /// The reason, in one word.
    pub reason: &'static str,
    /// The reason, in words.
    pub text: String,
    /// The number of failed logins.
    pub count: u64,
    /// Seconds since the last failure.
    pub last_seconds: u64,
}

impl Logins {
    /// The report of what was seen at `at`.
    pub fn of(facts: &Facts, at: Wall) -> Logins {
        let availability = facts.availability();
        let reason = |objection: &Statement| Reason {
            everybody: objection.own_answer.word(),
            code: objection.code,
            text: objection.text.clone(),
            look: objection.next_command.clone(),
            message: objection.text.clone(),
            next_command: objection.next_command.clone(),
        };
        let tag = |it: &homing_core::availability::Tag| Tag {
            tag: it.name.clone(),
            backends: it.backends,
            taking_users: it.taking,
            passing: it.passing,
            users: it.users,
            users_at_failing: it.stuck,
        };
        let failures = |it: &Recent| Failures {
            reason: it.reason.word(),
            text: it.reason.to_string(),
            count: it.count,
            last_seconds: it.ago,
        };
        let missing = u32::try_from(facts.ring.missing.len()).unwrap_or(u32::MAX);
        let planned = usize::from(facts.has_left) + usize::from(!facts.ring.absent.is_empty());
        let is_fault = |objection: &&Statement| objection.own_answer != Answer::Yes;
        let faults = availability.objections.iter().filter(is_fault).count();
        let refusing = facts.ring.split.rejections.keys();
        Logins {
            only_maintenance: availability.everybody == Answer::Partly && faults == planned,
            everybody: availability.everybody.word(),
            summary: availability.to_string(),
            reasons: availability.objections.iter().map(reason).collect(),
            at: at.0,
            tags: facts.tags.iter().map(tag).collect(),
            proxies: facts.ring.proxies,
            proxies_heard: facts.ring.proxies.saturating_sub(missing),
            proxies_missing: facts.ring.missing.clone(),
            proxies_refusing: refusing.map(|id| id.to_string()).collect(),
            excluded: facts.ring.split.is_excluded,
            mutual_removal: facts
                .ring
                .split
                .mutual_removal
                .map(|other| other.to_string()),
            proxies_left: facts.ring.absent.clone(),
            votes_missing: facts.no_quorum.map_or(0, |it| it.needed - it.votes),
            fencing: facts.ring.fencing.as_ref().map(Fencing::of),
            suspended_users: facts.homes.suspended,
            oldest_suspension_seconds: facts.homes.oldest.first().map_or(0, |it| it.0),
            user_maps_differ: matches!(facts.homes.state.maps, MapAgreement::Differ(_)),
            homes_unsupported: facts.homes.state.unsupported.is_some(),
            state_unwritable: facts.state_fault.is_some(),
            stalled_logins: facts.waiting.iter().map(|logins| logins.count).sum(),
            failures: facts.failures.iter().map(failures).collect(),
            failures_seconds: SPAN,
        }
    }
}
