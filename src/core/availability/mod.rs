//! What one proxy finds wrong with its own state: the [`Facts`], and an *objection* for each fault, which is a
//! [`Statement`] of the table of [`findings`].
//!
//! The only judge for people is `homing_api::verdict`, which takes the objections in.
//! The proxy's own [`Availability`] is for `logins` in JSON, and for the summary that other proxies get.

mod certificate;
mod doveadm;
mod facts;
mod fence_command;
mod fencing;
mod held_users;
mod homes;
mod locators;
mod logins;
mod not_accepting;
mod pairs;
mod placement;
mod split;
mod state_file;
mod tier;
mod unreachable;

use std::cmp::Reverse;
use std::fmt;

use crate::ring::{FencingStatus, RulesStatus, VoteObstacle};
use crate::split::Split;

use crate::Mono;
use crate::failures::Recent;
use crate::findings::{self, Answer, Statement};
pub use certificate::{CertificateDefect, CertificateWarning};
pub use fence_command::FenceCommandFacts;
pub use homes::{HomesFacts, MapOutage};
use homing_wire::identity::BackendService;
use homing_wire::ring::MemberId;
pub use locators::of_locators;
pub use logins::{LONG_WAIT, WaitingLogins};
pub use not_accepting::of_full_backends;
pub use pairs::of_standbys;
pub use state_file::StateFault;
pub use tier::NoQuorum;
pub use unreachable::UnreachableBackend;

/// Proxies say something every two seconds. One that has said nothing for this long is silent, nanoseconds.
/// With the second between two requests of the dashboard an operator sees it within five.
pub const SILENT: u64 = 3 * Mono::SECOND;
/// A change of backends is agreed on sooner, in seconds. Nobody notices a wait that is as short.
const AGREED: u64 = 3;
/// Proxies or certificates that are named; of more only the number is told.
const NAMED: usize = 3;

/// The backends of a tag.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tag {
    /// The tag's name, empty for none.
    pub name: String,
    /// The number of backends that have the tag.
    pub backends: u32,
    /// Some backends have a weight: nobody has given the tag up.
    pub is_wanted: bool,
    /// The number of backends that take new users: they are up and have a weight.
    pub taking: u32,
    /// The number of backends that take new users and pass their health checks, or have none.
    pub passing: u32,
    /// The number of users of the tag.
    pub users: u64,
    /// The number of users that live at backends that fail a check.
    pub stuck: u64,
}

/// The ring, as this proxy sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ring {
    /// The ring thread has answered just now.
    pub answers: bool,
    /// See [`crate::ring::RingView::held_users`].
    pub held_users: Vec<(crate::evidence::HeldUsers, bool)>,
    /// See [`crate::ring::RingView::held_hash_ring`].
    pub held_hash_ring: Option<crate::evidence::HeldUsers>,
    /// The ring was complete at least once.
    pub handshaked: bool,
    /// For how many seconds the proxies have not agreed on the backends; 0: they do.
    pub unsynced: u64,
    /// Proxies that there should be, this one included.
    pub proxies: u32,
    /// The proxies from which nothing is heard.
    pub missing: Vec<String>,
    /// Other proxies that refuse clients after `homing leave`.
    pub absent: Vec<String>,
    /// The others refuse this proxy's certificate.
    pub has_expired_certificate: bool,
    /// The neighbour that is reached only through other proxies.
    pub tunnel: Option<String>,
    /// The state of fencing. `None`: fencing is off, or the ring thread does not answer.
    pub fencing: Option<FencingStatus>,
    /// The proxies that this one does not reach, or that reject it.
    pub split: Split,
    /// Why this process gets no lease, even from a majority.
    pub vote_obstacle: Option<VoteObstacle>,
    /// Users whose moves have waited for the other proxies for more than [`LONG_WAIT`].
    pub overdue_moves: usize,
    /// How the placement rules of other proxies differ.
    pub rules: RulesStatus,
}

/// The facts from which availability is judged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Facts {
    /// The backends and users of each tag.
    pub tags: Vec<Tag>,
    /// The ring.
    pub ring: Ring,
    /// This proxy refuses clients after `homing leave`.
    pub has_left: bool,
    /// Login processes of Dovecot are connected. `homing leave` does not concern their clients.
    pub serves_lookups: bool,
    /// The objections from [`of_standbys`].
    pub standbys: Vec<Statement>,
    /// The objections from [`of_locators`].
    pub locators: Vec<Statement>,
    /// The objections from [`of_full_backends`].
    pub full_backends: Vec<Statement>,
    /// Backends that are not fenced yet.
    pub fence_command: FenceCommandFacts,
    /// The doveadm ports that fail their check, each with the cause.
    pub doveadm_failures: Vec<(BackendService, String)>,
    /// The backends that have accepted a wrong password, and so get no client.
    pub open_backends: Vec<String>,
    /// Failed backends cannot be taken down.
    pub no_quorum: Option<NoQuorum>,
    /// Proxies whose votes are refused because their release is too old.
    pub too_old_voters: Vec<MemberId>,
    /// This proxy reaches no backend, while most others do.
    pub reaches_no_backend: bool,
    /// Backends at which logins through this proxy's mail threads fail at once.
    pub unreachable: Vec<UnreachableBackend>,
    /// What is wrong with the certificates for mail clients.
    pub certificates: Vec<CertificateWarning>,
    /// Why the last `user_map` was refused.
    pub map_refusal: Option<String>,
    /// Logins that have failed lately.
    pub failures: Vec<Recent>,
    /// Logins at this proxy's mail threads that are stalled now.
    pub waiting: Vec<WaitingLogins>,
    /// Why `state_path` cannot be written.
    pub state_fault: Option<StateFault>,
    /// Suspensions, and the comparison of user maps.
    pub homes: HomesFacts,
}

/// Whether everybody can log in by one proxy's own facts, and why not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Availability {
    /// Whether everybody can log in.
    pub everybody: Answer,
    /// The objections, the worst first.
    pub objections: Vec<Statement>,
}

impl fmt::Display for Availability {
    /// One line: the answer and the worst reason.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.everybody.phrase())?;
        let Some(first) = self.objections.first() else {
            return Ok(());
        };
        write!(f, ": {}", first.text)
    }
}

impl Facts {
    /// Judges whether everybody can log in.
    pub fn availability(&self) -> Availability {
        let mut objections = self.objections();
        // Stable: of what is equally bad the cause is named before what comes of it.
        objections.sort_by_key(|objection| Reverse(objection.own_answer));
        Availability {
            everybody: objections
                .first()
                .map_or(Answer::Yes, |worst| worst.own_answer),
            objections,
        }
    }

    /// All objections, each cause before its effects.
    pub fn objections(&self) -> Vec<Statement> {
        let fencing = self.ring.fencing.as_ref();
        // The findings of a half and of a stopped partner replace the general ones.
        let is_half = fencing.is_some_and(|status| status.half_of.is_some());
        let has_stopped = fencing.is_some_and(|status| status.stopped.is_some());
        let ring = split::objections(&self.ring).chain(fencing.and_then(fencing::of_lease));
        let ring = ring.chain(of_ring(&self.ring));
        let ring = tier::own_absence(self).into_iter().chain(ring);
        let unreachable = self.unreachable.iter();
        ring.chain(placement::objection(&self.ring.rules))
            .chain(self.reaches_no_backend.then(findings::proxy_isolated))
            .chain(of_open_backends(&self.open_backends))
            .chain(self.fence_command.objections())
            .chain(self.ring.held_users.iter().map(held_users::objection))
            .chain(
                self.ring
                    .held_hash_ring
                    .iter()
                    .map(held_users::of_hash_ring),
            )
            .chain(doveadm::objections(&self.doveadm_failures))
            .chain(fencing.into_iter().flat_map(fencing::of_unfenced))
            .chain(self.full_backends.iter().cloned())
            .chain(unreachable.map(|it| it.objection(self.ring.proxies)))
            .chain(self.locators.iter().cloned())
            .chain(of_tags(&self.tags))
            .chain(self.standbys.iter().cloned())
            .chain(certificate::objections(&self.certificates))
            .chain(
                self.ring
                    .has_expired_certificate
                    .then(findings::ring_certificate_expired),
            )
            .chain(tier::absence_of_others(&self.ring.absent))
            .chain(self.map_refusal.as_ref().map(findings::user_map_refused))
            .chain(missing(&self.ring).filter(|_| !has_stopped))
            .chain(tier::too_old_voters(&self.too_old_voters))
            .chain(self.no_quorum.filter(|_| !is_half).map(NoQuorum::objection))
            .chain(self.ring.tunnel.as_ref().map(findings::link_down))
            .chain(self.homes.objections())
            .chain(logins::of_overdue_moves(self.ring.overdue_moves))
            .chain(self.waiting.iter().map(WaitingLogins::objection))
            .chain(self.failures.iter().filter_map(logins::of_failures))
            .chain(self.state_fault.as_ref().map(StateFault::objection))
            .collect()
    }
}

fn of_ring(ring: &Ring) -> Option<Statement> {
    if !ring.answers {
        Some(findings::ring_thread_hangs())
    } else if !ring.handshaked {
        Some(findings::ring_not_joined())
    } else {
        (ring.unsynced >= AGREED).then(|| findings::ring_not_synced(ring.unsynced))
    }
}

fn missing(ring: &Ring) -> Option<Statement> {
    let (all, missing) = (ring.proxies as usize, ring.missing.len());
    let heard = match all.saturating_sub(missing) {
        1 => "this proxy is alone, 1".to_owned(),
        heard => heard.to_string(),
    };
    let are = if missing == 1 { "is" } else { "are" };
    (missing > 0).then(|| findings::proxies_unheard(heard, all, names(&ring.missing), are))
}

/// The first few, and how many more there are.
fn names(all: &[String]) -> String {
    let named = all[..all.len().min(NAMED)].join(", ");
    match all.len().saturating_sub(NAMED) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

fn of_open_backends(backends: &[String]) -> Option<Statement> {
    (!backends.is_empty()).then(|| findings::wrong_password_accepted(names(backends)))
}

fn of_tags(tags: &[Tag]) -> Vec<Statement> {
    let in_use = |tag: &&Tag| tag.is_wanted || tag.users > 0;
    let used: Vec<&Tag> = tags.iter().filter(in_use).collect();
    if used.is_empty() {
        return vec![findings::no_weights()];
    }
    let worst = if used.iter().all(|tag| tag.passing == 0) {
        Answer::No
    } else {
        Answer::Partly
    };
    let objections = used.into_iter().filter_map(of_tag);
    objections
        .map(|objection| objection.at_most(worst))
        .collect()
}

fn of_tag(tag: &Tag) -> Option<Statement> {
    let of = match tag.name.as_str() {
        "" => String::new(),
        name => format!(" of tag {name}"),
    };
    let (all, failing) = (tag.backends, tag.taking - tag.passing.min(tag.taking));
    Some(match tag {
        Tag { taking: 0, .. } => findings::tag_closed(match all {
            1 => format!("the only backend{of} accepts no new users"),
            _ => format!("none of {all} backends{of} accepts new users"),
        }),
        Tag { passing: 0, .. } => findings::tag_fails_checks(match failing {
            1 => format!("the only backend{of} that accepts new users fails its checks"),
            _ => format!("all {failing} backends{of} that accept new users fail their checks"),
        }),
        Tag { stuck: 0, .. } if failing == 0 => return None,
        Tag { stuck, users, .. } => findings::some_backends_fail_checks(match failing {
            0 => format!("{stuck} of {users} users{of} are at backends that fail their checks"),
            1 => format!("1 of {all} backends{of} fails its checks, with {stuck} of {users} users"),
            _ => format!(
                "{failing} of {all} backends{of} fail their checks, with {stuck} of {users} users"
            ),
        }),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tag(name: &str, [backends, taking, passing]: [u32; 3], [stuck, users]: [u64; 2]) -> Tag {
        Tag {
            name: name.to_owned(),
            backends,
            is_wanted: true,
            taking,
            passing,
            users,
            stuck,
        }
    }

    fn good() -> Facts {
        Facts {
            tags: vec![tag("", [8, 7, 7], [0, 100])],
            ring: Ring {
                answers: true,
                handshaked: true,
                unsynced: 0,
                proxies: 3,
                ..Ring::default()
            },
            ..Facts::default()
        }
    }

    #[track_caller]
    pub(super) fn says(change: impl FnOnce(&mut Facts), text: &str) {
        let mut facts = good();
        change(&mut facts);
        assert_eq!(facts.availability().to_string(), text);
    }

    #[test]
    fn fencing_has_its_lines() {
        let fenced = |lease_secs, present, awaited: &[_]| {
            let status = FencingStatus {
                half_of: None,
                stopped: None,
                is_unsettled: false,
                lease_secs,
                present,
                proxies: 3,
                awaited: awaited.to_vec(),
                held_moves: 7,
                unfenced: Vec::new(),
                directors: Vec::new(),
            };
            |it: &mut Facts| it.ring.fencing = Some(status)
        };
        let third = MemberId::new([10, 0, 0, 3].into(), 9090);
        says(fenced(19, 2, &[]), "Yes");
        says(
            fenced(19, 2, &[third]),
            "Partly: proxy 10.0.0.3:9090 may still hold a lease: moves wait for it, with 7 users",
        );
        says(
            fenced(9, 1, &[]),
            "Partly: the proxy reaches no majority: it is fenced in 9 s",
        );
        says(
            fenced(0, 1, &[]),
            "No: the proxy is fenced, with 1 of 3 proxies in its ring: logins are rejected",
        );
    }

    #[test]
    fn each_situation_has_its_line() {
        says(|_| {}, "Yes");
        says(
            |it| it.ring.missing = vec!["10.0.0.3:9090".to_owned()],
            "Partly: 2 of 3 proxies heard: 10.0.0.3:9090 is silent",
        );
        says(
            |it| it.tags = vec![tag("", [8, 8, 6], [60, 100])],
            "Partly: 2 of 8 backends fail their checks, with 60 of 100 users",
        );
        says(
            |it| it.tags = vec![tag("", [8, 6, 6], [60, 100])],
            "Partly: 60 of 100 users are at backends that fail their checks",
        );
        says(
            |it| it.tags.push(tag("eu", [4, 0, 0], [0, 9])),
            "Partly: none of 4 backends of tag eu accepts new users",
        );
        says(
            |it| it.tags = vec![tag("", [4, 3, 0], [9, 9])],
            "No: all 3 backends that accept new users fail their checks",
        );
        says(
            |it| it.tags = vec![tag("", [1, 1, 0], [0, 0])],
            "No: the only backend that accepts new users fails its checks",
        );
        says(
            |it| it.tags.push(tag("eu", [1, 0, 0], [0, 9])),
            "Partly: the only backend of tag eu accepts no new users",
        );
        says(
            |it| it.tags = vec![tag("", [8, 8, 7], [9, 99])],
            "Partly: 1 of 8 backends fails its checks, with 9 of 99 users",
        );
        says(
            |it| it.tags.clear(),
            "No: there is no backend with a weight",
        );
        says(
            |it| it.tags = vec![tag("", [2, 0, 0], [0, 0])],
            "No: none of 2 backends accepts new users",
        );
        says(
            |it| it.ring.handshaked = false,
            "No: the proxy is not in its ring yet: logins wait",
        );
        says(
            |it| it.ring.answers = false,
            "Partly: the proxy's ring thread does not respond: new users may wait",
        );
        says(
            |it| it.ring.unsynced = 4,
            "Partly: the proxies have not agreed on the backends for 4 s: new users wait",
        );
        says(|it| it.ring.unsynced = 1, "Yes");
        let given_up = Tag {
            is_wanted: false,
            ..tag("old", [2, 0, 0], [0, 0])
        };
        says(|it| it.tags.push(given_up), "Yes");
    }

    #[test]
    fn only_the_last_proxy_that_leaves_ends_all_logins() {
        let other = |last: u8| format!("10.0.0.{last}:9090");
        let own = "this proxy has left the tier: it rejects clients until `homing proxy resume`";
        let partly = format!("Partly: {own}");
        says(|it| it.has_left = true, &partly);
        says(
            |it| it.ring.absent = vec![other(2)],
            "Partly: proxy 10.0.0.2:9090 has left the tier: it rejects clients until `homing proxy resume`",
        );
        let leave = |missing, serves_lookups| {
            move |it: &mut Facts| {
                (it.has_left, it.serves_lookups) = (true, serves_lookups);
                (it.ring.absent, it.ring.missing) = (vec![other(2)], vec![other(missing)]);
            }
        };
        says(leave(2, false), &partly);
        says(leave(3, true), &partly);
        says(
            leave(3, false),
            &format!("No: {own}, and no other proxy is left"),
        );
    }

    #[test]
    fn faults_of_the_ring_have_their_lines() {
        says(
            |it| (it.ring.proxies, it.ring.missing) = (2, vec!["10.0.0.2:9090".to_owned()]),
            "Partly: this proxy is alone, 1 of 2 proxies heard: 10.0.0.2:9090 is silent",
        );
        says(
            |it| it.ring.has_expired_certificate = true,
            "Partly: certificate of the ring: it has expired, and other proxies reject new connections: renew it",
        );
    }

    #[test]
    fn the_worst_comes_first_and_the_cause_before_what_comes_of_it() {
        let mut facts = good();
        facts.ring.missing = (1..=5).map(|it| format!("10.0.0.{it}:9090")).collect();
        facts.ring.proxies = 9;
        facts.tags = vec![tag("", [2, 2, 0], [5, 5])];
        let availability = facts.availability();
        assert_eq!(availability.everybody, Answer::No);
        let texts: Vec<&str> = availability
            .objections
            .iter()
            .map(|it| it.text.as_str())
            .collect();
        assert_eq!(
            texts,
            [
                "all 2 backends that accept new users fail their checks",
                "4 of 9 proxies heard: 10.0.0.1:9090, 10.0.0.2:9090, 10.0.0.3:9090 and 2 more are silent",
            ]
        );
        assert_eq!(
            availability.objections[0].next_command,
            "homing backend health"
        );
    }
}
