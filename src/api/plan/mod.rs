//! What a change of backends would move. No I/O: computed from a proxy's lists with the very hash
//! ring that proxies place users with (docs/protocol/placement.md, hash ring).
//!
//! Two different things move. *New* users, and active ones whose entry has expired, go where the hash
//! ring of the changed list sends them. *Active* users stay where they are whatever the ring says,
//! until they expire or a flush moves them.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize, Serializer};

use crate::documents::lossy;
use homing_core::backends::MAX_POINTS;
use homing_core::hash_ring::HashRing;
use homing_core::ip_text::ip_order;
use homing_core::{BackendSlot, UserHash};
use homing_wire::admin::{Host, PairRole, ip_json};
use homing_wire::identity::BackendId;

/// Weight of a new backend when none is given.
const NEW_WEIGHT: u32 = 100;
/// User hashes are 32 bits.
const ALL_HASHES: u64 = 1 << 32;

/// What is planned for one backend.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Change {
    /// HOST-SET.
    Add {
        /// The backend's tag; `None`: not said.
        tag: Option<String>,
        /// The backend's weight; `None`: the one that it has, or the default.
        weight: Option<u32>,
    },
    /// HOST-UPDATE.
    Update(u32),
    /// HOST-UP.
    Up,
    /// HOST-DOWN.
    Down,
    /// HOST-REMOVE.
    Remove,
}

impl Change {
    /// The command that makes it.
    pub fn word(&self) -> &'static str {
        match self {
            Change::Add { .. } => "add",
            Change::Update(_) => "update",
            Change::Up => "up",
            Change::Down => "down",
            Change::Remove => "remove",
        }
    }

    /// The weight that it gives, if it names one.
    pub fn weight(&self) -> Option<u32> {
        match self {
            Change::Add { weight, .. } => *weight,
            Change::Update(weight) => Some(*weight),
            Change::Up | Change::Down | Change::Remove => None,
        }
    }
}

/// Why a change cannot be planned.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum PlanError {
    /// The backend is not in the list.
    #[error("{0}: doesn't exist: `homing status` shows the backends")]
    UnknownBackend(BackendId),
    /// The backend has this other tag.
    #[error("{0} has the tag '{1}', which cannot be changed")]
    OtherTag(BackendId, String),
    /// The backend to add is in the list under the second spelling.
    #[error("{0}: this server is already listed as backend {1}: use that address")]
    OtherSpelling(BackendId, BackendId),
    /// No proxy would take the list.
    #[error(transparent)]
    TooLarge(#[from] ListTooLarge),
}

/// A list has more backends or more weight than a proxy takes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error(
    "{backends} backends whose weights add up to {points} are too many to compute with (65535, {MAX_POINTS})"
)]
pub struct ListTooLarge {
    backends: usize,
    points: u64,
}

/// The list as it would be.
pub fn changed(now: &[Host], id: BackendId, change: &Change) -> Result<Vec<Host>, PlanError> {
    let mut backends = now.to_vec();
    let at = backends.iter().position(|backend| backend.id == id);
    let is_listed = |other: &BackendId| now.iter().any(|backend| backend.id == *other);
    if let (Change::Add { .. }, None) = (change, at)
        && let Some(listed) = id.other_spelling().filter(is_listed)
    {
        return Err(PlanError::OtherSpelling(id, listed));
    }
    match (change, at) {
        (Change::Add { tag, weight }, None) => backends.push(Host {
            id,
            weight: weight.unwrap_or(NEW_WEIGHT),
            users: 0,
            tag: tag.clone().unwrap_or_default().into_bytes(),
            down: false,
            last_updown_change: 0,
            name: None,
            locator: None,
            role: tag.as_ref().and_then(|tag| {
                let sibling = now.iter().find(|host| host.tag == tag.as_bytes())?;
                Some(PairRole::of(false, sibling.role?.has_failed_over()))
            }),
        }),
        (_, None) => return Err(PlanError::UnknownBackend(id)),
        (Change::Add { tag, weight }, Some(at)) => {
            let backend = &mut backends[at];
            if tag
                .as_ref()
                .is_some_and(|tag| tag.as_bytes() != backend.tag)
            {
                return Err(PlanError::OtherTag(id, lossy(&backend.tag)));
            }
            backend.weight = weight.unwrap_or(backend.weight);
        }
        (Change::Update(weight), Some(at)) => backends[at].weight = *weight,
        (Change::Up, Some(at)) => backends[at].down = false,
        (Change::Down, Some(at)) => backends[at].down = true,
        (Change::Remove, Some(at)) => {
            backends.remove(at);
        }
    }
    fail_over(&mut backends);
    Ok(backends)
}

/// Gives each standby its tag if all primaries are down, as the proxies would.
fn fail_over(backends: &mut [Host]) {
    let is_due = |standby: &&Host| {
        let of_tag = backends.iter().filter(|it| it.tag == standby.tag);
        let mut primaries = of_tag.filter(|it| it.id != standby.id).peekable();
        primaries.peek().is_some() && primaries.all(|it| it.down)
    };
    let is_ready = |it: &&Host| it.role == Some(PairRole::Standby) && !it.down && it.weight > 0;
    let due = backends.iter().filter(is_ready).filter(is_due);
    let due: Vec<Vec<u8>> = due.map(|it| it.tag.clone()).collect();
    for backend in backends.iter_mut().filter(|it| due.contains(&it.tag)) {
        backend.role = backend.role.map(|it| PairRole::of(it.is_standby(), true));
    }
}

/// The hash rings of a list, one for each tag.
pub struct Rings<'a> {
    hosts: &'a [Host],
    by_tag: BTreeMap<&'a [u8], HashRing>,
}

impl<'a> Rings<'a> {
    /// Builds the hash rings of these backends.
    ///
    /// # Errors
    /// More backends or more weight than a proxy accepts.
    pub fn new(rows: &'a [Host]) -> Result<Rings<'a>, ListTooLarge> {
        let points: u64 = rows.iter().map(|backend| u64::from(backend.weight)).sum();
        if points > MAX_POINTS || rows.len() > usize::from(u16::MAX) {
            let backends = rows.len();
            return Err(ListTooLarge { backends, points });
        }
        let mut by_tag: BTreeMap<&[u8], Vec<_>> = BTreeMap::new();
        for (at, backend) in (0u16..).zip(rows) {
            let usable = by_tag.entry(&backend.tag).or_default();
            if !backend.down && PairRole::serves(backend.role) {
                usable.push((backend.id, backend.weight, BackendSlot(at)));
            }
        }
        let ring = |(tag, usable): (&'a [u8], Vec<_>)| (tag, HashRing::build(usable.into_iter()));
        Ok(Rings {
            hosts: rows,
            by_tag: by_tag.into_iter().map(ring).collect(),
        })
    }

    /// Where a new user goes.
    pub fn place(&self, tag: &[u8], hash: u32) -> Option<BackendId> {
        let slot = self.by_tag.get(tag)?.lookup(UserHash(hash))?;
        Some(self.hosts[usize::from(slot.0)].id)
    }

    /// The ends of the stretches of hashes that one backend has, ascending.
    fn ends(&self, tag: &[u8]) -> Vec<u32> {
        let ring = self.by_tag.get(tag);
        ring.map_or_else(Vec::new, |ring| {
            ring.iter().map(|(point, _)| point).collect()
        })
    }
}

/// How many users go from one place to another.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Flow {
    /// Where the users are, or would go today; null: nowhere, the tag has no usable backend.
    #[serde(serialize_with = "ip_json")]
    pub from: Option<BackendId>,
    /// Where the users would go.
    #[serde(serialize_with = "ip_json")]
    pub to: Option<BackendId>,
    /// The tag of both.
    #[serde(serialize_with = "tag_json")]
    #[schemars(with = "String")]
    pub tag: Vec<u8>,
    /// Active users.
    pub users: u64,
    /// Part of all possible users of the tag, 0 to 1; only where it is about new users.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub share: Option<f64>,
}

/// One backend before and after.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
#[schemars(rename = "PlannedBackend")]
pub struct Load {
    /// The backend's address, or the name of a named backend.
    #[serde(rename = "address", serialize_with = "ip_json")]
    pub id: BackendId,
    /// The backend's tag.
    #[serde(serialize_with = "tag_json")]
    #[schemars(with = "String")]
    pub tag: Vec<u8>,
    /// Active users on the backend.
    pub users: u64,
    /// Active users that would be on the backend after the change and a flush of all backends.
    #[serde(rename = "users_after_flush")]
    pub flushed: u64,
    /// Part of its tag's new users that it gets now, 0 to 1.
    pub share: f64,
    /// The backend's share of its tag's new users after the change, 0 to 1.
    pub share_after: f64,
}

/// What a change would do.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Plan {
    /// Active users, all tags.
    #[serde(rename = "active_users")]
    pub active: u64,
    /// Every backend of either list, in the order of addresses.
    #[serde(rename = "backends")]
    pub loads: Vec<Load>,
    /// Placement of users without an entry that would change: who comes again, or back after it has
    /// expired. `users` counts the active ones among them.
    #[serde(rename = "new_users")]
    pub placement: Vec<Flow>,
    /// Active users that a flush of all backends would move after the change. To nowhere: they would
    /// be kicked and forgotten.
    pub flush: Vec<Flow>,
    /// How many of the users in `flush` a flush would move today, without the change.
    #[serde(rename = "flush_without_change")]
    pub flush_today: u64,
    /// Active users that the change itself makes the proxy forget: those of a removed backend.
    /// Such users are not among `flush`; each goes where the ring sends it at its next login.
    pub forgotten: Vec<Flow>,
    /// Active users whose tag the change makes fail over. Their sessions end at once. They are not among `flush`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(default)]
    pub failover: Vec<Flow>,
}

fn tag_json<S: Serializer>(tag: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    lossy(tag).serialize(serializer)
}

/// The backends before and after a change, and the active users by their places. Its size does not grow with the users.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Census {
    now: Vec<Host>,
    then: Vec<Host>,
    users: Vec<(Places, u64)>,
}

/// Where a user is, and where the hash rings before and after a change place the user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Places {
    current: BackendId,
    was: Option<BackendId>,
    will: Option<BackendId>,
}

impl Census {
    /// Counts the users that `each_user` names by backend and hash. Users on a backend that `now` lacks are left out:
    /// the lists were not taken at the same moment.
    ///
    /// # Errors
    /// Too large a list.
    pub fn take(
        now: Vec<Host>,
        then: Vec<Host>,
        each_user: impl FnOnce(&mut dyn FnMut(BackendId, u32)),
    ) -> Result<Census, ListTooLarge> {
        let before = Rings::new(&now)?;
        let after = Rings::new(&then)?;
        let tags = BTreeMap::from_iter(now.iter().map(|host| (host.id, &host.tag)));
        let mut users = BTreeMap::new();
        each_user(&mut |current, hash| {
            if let Some(tag) = tags.get(&current) {
                let was = before.place(tag, hash);
                let will = after.place(tag, hash);
                *users.entry(Places { current, was, will }).or_default() += 1;
            }
        });
        let users = Vec::from_iter(users);
        Ok(Census { now, then, users })
    }
}

/// Computes what the change would do to the users of a census, and to new ones.
///
/// # Errors
/// Too large a list.
pub fn plan(Census { now, then, users }: &Census) -> Result<Plan, ListTooLarge> {
    let before = Rings::new(now)?;
    let after = Rings::new(then)?;
    let roles = BTreeMap::from_iter(then.iter().map(|host| (host.id, host.role)));
    let mut failover = Flows::default();
    let mut placement = Flows::default();
    let mut flush = Flows::default();
    let mut forgotten = Flows::default();
    let mut loads = loads(now, then);
    let mut flush_today = 0;
    for &(Places { current, was, will }, count) in users {
        let Some(load) = loads.get_mut(&current) else {
            continue;
        };
        load.users += count;
        let tag = &load.tag;
        let here = Some(current);
        if was != will {
            placement.flow(tag, was, will).users += count;
        }
        if was != here {
            flush_today += count;
        }
        match roles.get(&current) {
            None => forgotten.flow(tag, here, will).users += count,
            Some(role) if !PairRole::serves(*role) => failover.flow(tag, here, will).users += count,
            Some(_) if here != will => flush.flow(tag, here, will).users += count,
            Some(_) => {}
        }
        if let Some(load) = will.and_then(|backend| loads.get_mut(&backend)) {
            load.flushed += count;
        }
    }
    shares(&before, &after, &mut placement, &mut loads);
    let mut loads: Vec<_> = loads.into_values().collect();
    loads.sort_by(|a, b| ip_order(a.id, b.id));
    Ok(Plan {
        active: loads.iter().map(|load| load.users).sum(),
        loads,
        placement: placement.list(),
        flush: flush.list(),
        flush_today,
        forgotten: forgotten.list(),
        failover: failover.list(),
    })
}

fn loads(now: &[Host], then: &[Host]) -> BTreeMap<BackendId, Load> {
    let load = |backend: &Host| Load {
        id: backend.id,
        tag: backend.tag.clone(),
        users: 0,
        flushed: 0,
        share: 0.0,
        share_after: 0.0,
    };
    let both = now.iter().chain(then);
    both.map(|backend| (backend.id, load(backend))).collect()
}

/// Walks the stretches of hashes between all points of both rings: inside one, each ring has one
/// answer. (Where several backends share a point, that very hash may have another one: one user in
/// four thousand millions.)
fn shares(
    before: &Rings<'_>,
    after: &Rings<'_>,
    placement: &mut Flows,
    loads: &mut BTreeMap<BackendId, Load>,
) {
    let tags: std::collections::BTreeSet<&[u8]> = before
        .by_tag
        .keys()
        .chain(after.by_tag.keys())
        .copied()
        .collect();
    for tag in tags {
        let mut ends = [before.ends(tag), after.ends(tag)].concat();
        ends.sort_unstable();
        ends.dedup();
        // Hashes past the last point belong to the first one.
        let Some(&last) = ends.last() else { continue };
        let mut start = u64::from(last);
        let mut is_first = true;
        for end in ends {
            let end = u64::from(end);
            let length = match is_first {
                true => ALL_HASHES - start + end,
                false => end - start,
            };
            (is_first, start) = (false, end);
            let hash = end as u32;
            let (was, will) = (before.place(tag, hash), after.place(tag, hash));
            let share = length as f64 / ALL_HASHES as f64;
            if let Some(load) = was.and_then(|backend| loads.get_mut(&backend)) {
                load.share += share;
            }
            if let Some(load) = will.and_then(|backend| loads.get_mut(&backend)) {
                load.share_after += share;
            }
            if was != will {
                *placement.flow(tag, was, will).share.get_or_insert(0.0) += share;
            }
        }
    }
}

/// Tag, from, to.
type Way = (Vec<u8>, Option<BackendId>, Option<BackendId>);

/// Flows while they are counted.
#[derive(Default)]
struct Flows(BTreeMap<Way, Flow>);

impl Flows {
    fn flow(&mut self, tag: &[u8], from: Option<BackendId>, to: Option<BackendId>) -> &mut Flow {
        let flow = || Flow {
            from,
            to,
            tag: tag.to_vec(),
            users: 0,
            share: None,
        };
        let key = (tag.to_vec(), from, to);
        self.0.entry(key).or_insert_with(flow)
    }

    fn list(self) -> Vec<Flow> {
        self.0.into_values().collect()
    }
}

#[cfg(test)]
mod tests;
