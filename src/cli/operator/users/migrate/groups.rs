//! Users who share folders migrate together: none is copied for the last time before all are suspended, and none gets the
//! new home before all copies are equal. Otherwise one could file mail in the old copy of another's folder.

use std::collections::{BTreeMap, VecDeque};

use super::copy_command::Route;
use super::job::Job;
use super::link::ReconnectingClient;
use homing_api::user_tag::FindTag;
use homing_mail::name::home_key;
use homing_wire::copy::CopyStatus;
use homing_wire::words::first_few;

const REMEDY: &str = "If the folders are shared by imapc, or may be split, use --split-shared";

/// How far a job has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    Preparing,
    /// The first pass is done. This is a barrier.
    Prepared,
    Suspending,
    /// All proxies have closed the mailbox. This is a barrier.
    Suspended,
    Copying,
    /// The copy equals its original. This is a barrier.
    Copied,
    /// After that wait the user is still suspended, and would still get the same backend. This is a barrier.
    Confirmed,
    /// The new home is being recorded, so the others must follow.
    Switching,
}

/// A job's place in its group. Most groups have one member.
pub(super) struct Membership {
    group: usize,
    /// The key of the mailbox.
    key: Vec<u8>,
    phase: Phase,
    /// `None`: shared folders do not count, or are not known yet.
    route: Option<Route>,
    /// The accounts that share folders with the user, and are not in the group yet.
    unresolved: Vec<String>,
    /// The job waits for others. No time limit applies, since each of them has its own.
    is_held: bool,
    /// The group has never had another member.
    is_alone: bool,
    /// Why the user must stay.
    objection: Option<String>,
}

impl Membership {
    /// `number` is unique in the run.
    pub fn alone(number: usize, mailbox: &str) -> Membership {
        Membership {
            group: number,
            key: home_key(mailbox.as_bytes()).into_owned(),
            phase: Phase::Preparing,
            route: None,
            unresolved: Vec::new(),
            is_held: false,
            is_alone: true,
            objection: None,
        }
    }

    /// Notes with whom the user shares folders.
    pub fn learn(&mut self, status: &CopyStatus, route: &Route) {
        self.route = Some(route.clone());
        self.unresolved.clone_from(&status.shares_with);
        if !status.shares_with_groups.is_empty() {
            let groups = first_few(&status.shares_with_groups, ", ");
            self.objection = Some(format!(
                "the user shares folders with {groups}, whom Homing cannot move together. {REMEDY}"
            ));
        }
    }

    /// Notes the backends of the last pass, which may be others than those of the first.
    pub fn reroute(&mut self, route: &Route) {
        self.route = self.route.as_ref().map(|_| route.clone());
    }

    /// Returns whether the job may go on without asking its group.
    pub fn reach(&mut self, phase: Phase) -> bool {
        let was_there = self.phase >= phase;
        self.phase = self.phase.max(phase);
        was_there || self.is_alone
    }

    pub fn is_held(&self) -> bool {
        self.is_held
    }

    pub fn objection(&self) -> Option<&str> {
        self.objection.as_deref()
    }
}

/// Forms the groups, and holds or releases their members. Users who are needed leave `waiting` before their turn.
pub(super) fn coordinate(
    jobs: &mut Vec<Job>,
    waiting: &mut VecDeque<Job>,
    link: &mut ReconnectingClient<'_>,
    parallel: usize,
) {
    for at in 0..jobs.len() {
        resolve(at, jobs, waiting, link);
    }
    let copying = jobs
        .iter()
        .filter(|job| job.membership.phase == Phase::Copying)
        .count();
    let mut room = parallel.saturating_sub(copying);
    let mut groups: BTreeMap<usize, Vec<&mut Membership>> = BTreeMap::new();
    for job in jobs {
        groups
            .entry(job.membership.group)
            .or_default()
            .push(&mut job.membership);
    }
    for members in groups.values_mut() {
        hold_at_barriers(members, &mut room);
    }
}

/// `room`: how many more last copies may begin.
fn hold_at_barriers(members: &mut [&mut Membership], room: &mut usize) {
    let phase = |member: &&mut Membership| match member.unresolved.is_empty()
        && member.objection.is_none()
    {
        true => member.phase,
        false => Phase::Preparing,
    };
    let slowest = members.iter().map(phase).min();
    let is_alone = members.len() == 1;
    for member in members {
        let is_ahead = Some(member.phase) > slowest;
        member.is_alone &= is_alone;
        member.is_held = match member.phase {
            Phase::Suspended if !is_ahead && !is_alone => {
                std::mem::replace(room, room.saturating_sub(1)) == 0
            }
            Phase::Prepared | Phase::Suspended | Phase::Copied | Phase::Confirmed => is_ahead,
            _ => false,
        };
    }
}

/// A user has not migrated. The others of the group stay too, unless one of them has got the new home already.
/// Returns whether the group is split so.
pub(super) fn hold_back(left: &Job, jobs: &mut [Job]) -> bool {
    let group = left.membership.group;
    let is_last = !left.membership.is_alone && jobs.iter().all(|job| job.membership.group != group);
    if has_reached(jobs, group, Phase::Switching)
        || is_last && left.membership.phase == Phase::Switching
    {
        return true;
    }
    for job in jobs.iter_mut().filter(|job| job.membership.group == group) {
        let text = format!(
            "the user shares folders with {}, who has not migrated: remove that cause first. {REMEDY}",
            left.user
        );
        job.membership.objection.get_or_insert(text);
    }
    false
}

fn has_reached(jobs: &[Job], group: usize, phase: Phase) -> bool {
    jobs.iter()
        .any(|job| job.membership.group == group && job.membership.phase >= phase)
}

/// Brings the sharers of one job into its group. Those who live elsewhere already do not count.
fn resolve(
    at: usize,
    jobs: &mut Vec<Job>,
    waiting: &mut VecDeque<Job>,
    link: &mut ReconnectingClient<'_>,
) {
    let Some(route) = jobs[at].membership.route.clone() else {
        return;
    };
    let group = jobs[at].membership.group;
    let mut outsiders = Vec::new();
    for name in std::mem::take(&mut jobs[at].membership.unresolved) {
        let home = link.call(FindTag { user: name.clone() }).ok();
        let Some(home) = home.filter(|home| home.map_error.is_none()) else {
            outsiders.push(name);
            continue;
        };
        if !home.gives(route.old_tag.as_bytes()) {
            continue;
        }
        let tag = jobs[at].tag.clone();
        let key = home_key(home.user.as_bytes());
        let is_meant = |job: &Job| job.membership.key == *key && job.tag == tag;
        if !jobs.iter().any(is_meant) {
            jobs.extend(
                waiting
                    .iter()
                    .position(is_meant)
                    .and_then(|position| waiting.remove(position)),
            );
        }
        match jobs
            .iter()
            .find(|job| is_meant(job))
            .map(|job| job.membership.group)
        {
            None => outsiders.push(home.user),
            // Suspended users must not wait for a first pass. Their result will tell.
            Some(other) if other != group && has_reached(jobs, other, Phase::Suspending) => {
                jobs[at].membership.unresolved.push(name);
            }
            Some(other) => {
                for job in jobs.iter_mut().filter(|job| job.membership.group == other) {
                    job.membership.group = group;
                }
            }
        }
    }
    let is_parted = |job: &&Job| {
        let theirs = job
            .membership
            .route
            .as_ref()
            .filter(|_| job.membership.group == group);
        theirs.is_some_and(|theirs| route.parts_from(theirs))
    };
    let why = match jobs.iter().find(is_parted) {
        _ if !outsiders.is_empty() => {
            format!(
                "{}, who would stay behind: migrate them in one run, by --from or --domain",
                first_few(&outsiders, ", ")
            )
        }
        Some(other) => format!(
            "{}, who would get another backend of the new tag: hash by domain (docs/guides/shared-folders.md)",
            other.user
        ),
        None => return,
    };
    jobs[at]
        .membership
        .objection
        .get_or_insert(format!("the user shares folders with {why}. {REMEDY}"));
}

#[test]
fn a_member_waits_at_each_barrier_and_for_room_to_copy() {
    use Phase::{Copied, Copying, Prepared, Preparing, Suspended, Suspending, Switching};
    for (phases, expected) in [
        ([Prepared, Preparing], [true, false]),
        ([Prepared, Suspending], [false, false]),
        ([Suspended, Suspending], [true, false]),
        ([Suspended, Suspended], [false, true]),
        ([Copied, Copying], [true, false]),
        ([Copied, Switching], [false, false]),
    ] {
        let mut members = phases.map(|phase| Membership {
            phase,
            ..Membership::alone(0, "")
        });
        hold_at_barriers(&mut members.each_mut(), &mut 1);
        assert_eq!(members.map(|member| member.is_held), expected, "{phases:?}");
    }
}
