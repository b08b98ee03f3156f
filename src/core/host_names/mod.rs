//! Host names of `director_mail_servers`, whose addresses may change (docs/reference/configuration.md, host
//! names).
//!
//! Pure: what resolutions gave and what the list of backends shows go in, requests for the ring and lines for the log
//! come out. The list shows the result of a request. A change is asked for by one proxy of a ring: the one whose
//! place comes first, unless it does not have the name, or is not there.

use crate::words::counted;
use std::collections::{BTreeMap, BTreeSet};

use super::Mono;
use super::ring::{Level, TierCommand};
use homing_wire::identity::BackendId;

/// Successive resolutions that an address must be missing from. One wrong answer of a name server, or a
/// change that is taken back at once, moves nobody.
const MISSES: u8 = 3;
/// How much longer each proxy waits than the one before it: as long as a ring may take to agree.
const TURN: u64 = 5 * Mono::SECOND;
/// A request is made again if the list does not show it after this: it has waited for a synced ring for up to
/// 30 s before it ran, and as long for its answer.
const AGAIN: u64 = 70 * Mono::SECOND;
/// Most addresses of a name that are looked at, the lowest ones. Real tiers have a few dozen; what a name
/// server says must not fill the list of backends.
pub const MAX_ADDRESSES: usize = 256;
/// How long users may stay at an address that its name has lost, once it takes no new ones; less where places expire
/// sooner. Nobody knows whether anything is left there: where there is not, each try to log in would renew a user's
/// place for ever.
const STAY: u64 = 60 * Mono::SECOND;
/// Weight of a new address whose name has no other: that of a backend in the settings.
const DEFAULT_WEIGHT: u32 = 100;
/// Most addresses that are remembered of a name, those included that it has lost: a ring that does not agree
/// for long lets none be forgotten.
const MAX_KNOWN: usize = 4 * MAX_ADDRESSES;

/// What is known of an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The name has the address, but for the last this many resolutions.
    Here { missed: u8 },
    /// The name has got the address. `drained`: it had been lost, and the backend may still be there.
    New { since: Mono, drained: bool },
    /// The name has lost the address.
    Lost { since: Mono },
    /// The name has lost it, and it takes no new users since then; without any since `empty`.
    Drained { since: Mono, empty: Option<Mono> },
    /// The name has lost it, and somebody has given it a weight again.
    Kept,
}

#[derive(Clone, Debug)]
struct Name {
    name: String,
    tag: String,
    addresses: BTreeMap<BackendId, State>,
    failing: bool,
    too_many: bool,
    /// The last lookup had addresses of a family that the name lacked.
    has_other_family: bool,
}

/// A backend, as far as it matters here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seen {
    /// The backend's weight.
    pub weight: u32,
    /// Users that it has; may count some that have just expired.
    pub users: u64,
}

/// The state of the ring and its backends, as far as host names need it.
#[derive(Clone, Debug, Default)]
pub struct View {
    /// All proxies agree on the backends. Nothing is asked for else.
    pub synced: bool,
    /// Our place among the proxies of the ring by address, from 0.
    pub rank: usize,
    /// The backends.
    pub backends: BTreeMap<BackendId, Seen>,
}

/// An address of a name.
#[derive(Clone, Copy)]
struct Address {
    /// The name's number.
    at: usize,
    backend: BackendId,
}

/// An action that the driver must carry out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Send this command to the ring.
    Ask(TierCommand),
    /// The ring is to move all users of this backend elsewhere.
    Flush(BackendId),
    /// Log this line.
    Say(Level, String),
}

/// The host names of backends, with their addresses.
#[derive(Clone, Debug)]
pub struct HostNames {
    list: Vec<Name>,
    stay: u64,
    asked: BTreeMap<BackendId, Mono>,
    steps: Vec<Step>,
}

impl Default for HostNames {
    fn default() -> HostNames {
        HostNames {
            list: Vec::new(),
            stay: STAY,
            asked: BTreeMap::new(),
            steps: Vec::new(),
        }
    }
}

impl HostNames {
    /// Sets `director_user_expire`, in nanoseconds.
    pub fn expire_after(self, expire: u64) -> HostNames {
        let stay = STAY.min(expire);
        HostNames { stay, ..self }
    }

    /// The names of the settings: name, tag, and an address that it has. Lines of one name and tag belong
    /// together.
    pub fn new<'a>(
        addresses: impl IntoIterator<Item = (&'a str, &'a str, BackendId)>,
    ) -> HostNames {
        let mut names = HostNames::default();
        for (name, tag, backend) in addresses {
            let at = names
                .list
                .iter()
                .position(|it| it.name == name && it.tag == tag);
            let at = at.unwrap_or_else(|| {
                names.list.push(Name {
                    name: name.to_owned(),
                    tag: tag.to_owned(),
                    addresses: BTreeMap::new(),
                    failing: false,
                    too_many: false,
                    has_other_family: false,
                });
                names.list.len() - 1
            });
            let here = State::Here { missed: 0 };
            names.list[at].addresses.insert(backend, here);
        }
        names
    }

    /// The host names, by the numbers of [`HostNames::resolved`].
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &str> {
        self.list.iter().map(|name| name.name.as_str())
    }

    /// What the resolver says of a name: all addresses that it has, or, in words, why there is no answer,
    /// after which everything stays as it is.
    pub fn resolved(&mut self, at: usize, result: Result<Vec<BackendId>, String>, now: Mono) {
        let Some(name) = self.list.get_mut(at) else {
            return;
        };
        let found = match result {
            Ok(found) if !found.is_empty() => found,
            Ok(_) => return name.fail("it has no address", &mut self.steps),
            Err(why) => return name.fail(&why, &mut self.steps),
        };
        if std::mem::take(&mut name.failing) {
            let text = format!("host name {}: can be looked up again", name.name);
            self.steps.push(Step::Say(Level::Info, text));
        }
        name.found(found, now, &mut self.steps);
    }

    /// Whether [`HostNames::decide`] has anything to do.
    pub fn is_busy(&self) -> bool {
        let settled = |state: &State| matches!(state, State::Here { .. });
        let mut states = self.list.iter().flat_map(|name| name.addresses.values());
        !self.steps.is_empty() || !states.all(settled)
    }

    /// What to do now. To be called every second or so while there is something to do.
    pub fn decide(&mut self, view: &View, now: Mono) -> Vec<Step> {
        if view.synced {
            self.asked.retain(|_, asked| now.since(*asked) < AGAIN);
            for at in 0..self.list.len() {
                let all: Vec<_> = self.list[at].addresses.clone().into_iter().collect();
                for (backend, state) in all {
                    let next = self.next(Address { at, backend }, state, view, now);
                    let addresses = &mut self.list[at].addresses;
                    match next {
                        Some(state) => {
                            addresses.insert(backend, state);
                        }
                        None => {
                            addresses.remove(&backend);
                            self.asked.remove(&backend);
                        }
                    }
                }
            }
        }
        std::mem::take(&mut self.steps)
    }

    /// The state that follows; `None`: the address is forgotten.
    fn next(&mut self, whose: Address, state: State, view: &View, now: Mono) -> Option<State> {
        let seen = view.backends.get(&whose.backend).copied();
        let delay = TURN.saturating_mul(view.rank as u64);
        let is_due = |since: Mono| now.since(since) >= delay;
        match (state, seen) {
            (State::Here { .. }, _) => {}
            (State::New { drained, .. }, Some(seen)) if !drained || seen.weight > 0 => {
                self.asked.remove(&whose.backend);
                return Some(State::Here { missed: 0 });
            }
            (State::New { since, .. }, _) => {
                if is_due(since) && self.may_ask(whose.backend, now) {
                    self.welcome(whose, seen.is_some(), view);
                }
            }
            // Somebody has removed it.
            (State::Lost { .. } | State::Drained { .. } | State::Kept, None) => return None,
            (State::Lost { .. }, Some(_)) if self.is_held(whose) => return None,
            (State::Lost { .. }, Some(Seen { weight: 0, .. })) => {
                self.asked.remove(&whose.backend);
                return Some(State::Drained {
                    since: now,
                    empty: None,
                });
            }
            (State::Lost { since }, Some(seen)) => {
                if is_due(since) && self.may_ask(whose.backend, now) {
                    self.drain(whose, seen.weight);
                }
            }
            (State::Drained { .. }, Some(seen)) if seen.weight > 0 => {
                let (ip, weight) = (whose.backend, seen.weight);
                let text = format!(
                    "{ip} has weight {weight} again: it stays, although the name has lost it"
                );
                self.say(whose, Level::Info, &text);
                return Some(State::Kept);
            }
            (State::Drained { since, empty }, Some(seen)) => {
                if seen.users == 0 && empty.is_none() {
                    // That its users were to leave keeps nobody from removing it.
                    self.asked.remove(&whose.backend);
                }
                let empty = (seen.users == 0).then(|| empty.unwrap_or(now));
                let stayed = empty.is_none() && is_due(since.after(self.stay));
                if stayed && now >= since.after(self.stay) && self.may_ask(whose.backend, now) {
                    let (ip, users) = (whose.backend, seen.users);
                    let text = format!(
                        "{ip} still has {users}: moving them elsewhere",
                        users = counted(users, "user")
                    );
                    self.say(whose, Level::Warning, &text);
                    self.steps.push(Step::Flush(whose.backend));
                }
                if empty.is_some_and(is_due) && self.may_ask(whose.backend, now) {
                    let text = format!("{} has no users any more: removing it", whose.backend);
                    self.say(whose, Level::Info, &text);
                    self.steps
                        .push(Step::Ask(TierCommand::Remove(whose.backend)));
                }
                return Some(State::Drained { since, empty });
            }
            (State::Kept, Some(_)) => {}
        }
        Some(state)
    }

    /// The name has got an address: it becomes a backend, or gets its weight back.
    fn welcome(&mut self, whose: Address, is_there: bool, view: &View) {
        let backend = whose.backend;
        let weight = self.weight(whose.at, view);
        let name = &self.list[whose.at];
        let command = match is_there {
            true => TierCommand::UpdateBackend {
                backend,
                tag: None,
                weight: Some(weight),
            },
            false => TierCommand::AddNamed {
                backend,
                name: name.name.clone(),
                tag: name.tag.clone().into_bytes(),
                weight,
            },
        };
        let text = format!("it has {backend} now, which gets weight {weight}");
        self.say(whose, Level::Info, &text);
        self.steps.push(Step::Ask(command));
    }

    fn drain(&mut self, whose: Address, weight: u32) {
        let ip = whose.backend;
        let text = format!(
            "{ip} was missing from {MISSES} lookups: it gets weight 0, its users are moved a moment later, and it \
             is removed; to keep it, give it a weight then: homing backend weight {ip} {weight}"
        );
        self.say(whose, Level::Warning, &text);
        self.steps.push(Step::Ask(TierCommand::UpdateBackend {
            backend: whose.backend,
            tag: None,
            weight: Some(0),
        }));
    }

    /// The weight of the name's other addresses; where they differ, the greatest.
    fn weight(&self, at: usize, view: &View) -> u32 {
        let addresses = self.list[at].addresses.iter();
        let here = addresses.filter(|(_, state)| matches!(state, State::Here { .. }));
        let weights = here.filter_map(|(backend, _)| Some(view.backends.get(backend)?.weight));
        weights.max().unwrap_or(DEFAULT_WEIGHT)
    }

    /// Whether another name has this address.
    fn is_held(&self, whose: Address) -> bool {
        let others = self.list.iter().enumerate();
        let mut others = others.filter(|(at, _)| *at != whose.at);
        others.any(|(_, name)| {
            let state = name.addresses.get(&whose.backend);
            matches!(state, Some(State::Here { .. } | State::New { .. }))
        })
    }

    /// Whether a request about a backend may be made, which is then taken for made.
    fn may_ask(&mut self, backend: BackendId, now: Mono) -> bool {
        let free = !self.asked.contains_key(&backend);
        if free {
            self.asked.insert(backend, now);
        }
        free
    }

    fn say(&mut self, whose: Address, level: Level, text: &str) {
        let text = format!("host name {}: {text}", self.list[whose.at].name);
        self.steps.push(Step::Say(level, text));
    }
}

impl Name {
    fn fail(&mut self, why: &str, steps: &mut Vec<Step>) {
        if !std::mem::replace(&mut self.failing, true) {
            let text = format!(
                "host name {} cannot be looked up, its backends stay as they are: {why}",
                self.name
            );
            steps.push(Step::Say(Level::Warning, text));
        }
    }

    /// A host that gets an AAAA record beside its A record is still one backend. So a new family counts only if the name
    /// has no other address left.
    fn drop_other_family(&mut self, found: &mut Vec<BackendId>, steps: &mut Vec<Step>) {
        let is_ipv4 = |backend: &BackendId| backend.default_locator().is_ipv4();
        let current = self.addresses.iter();
        let current =
            current.filter(|(_, state)| matches!(state, State::Here { .. } | State::New { .. }));
        let families = BTreeSet::from_iter(current.map(|(backend, _)| is_ipv4(backend)));
        let is_known = |backend: &BackendId| families.contains(&is_ipv4(backend));
        let other = found.iter().copied().find(|backend| !is_known(backend));
        let other = other.filter(|_| found.iter().any(is_known));
        let was_reported = std::mem::replace(&mut self.has_other_family, other.is_some());
        let Some(other) = other else {
            return;
        };
        found.retain(is_known);
        if !was_reported {
            let text = format!(
                "host name {0}: {other} is of another address family, and is not added. After a restart it would be a \
                 second backend: write name:{0}, or one address",
                self.name
            );
            steps.push(Step::Say(Level::Warning, text));
        }
    }

    fn found(&mut self, mut found: Vec<BackendId>, now: Mono, steps: &mut Vec<Step>) {
        found.sort_unstable();
        found.dedup();
        self.drop_other_family(&mut found, steps);
        let too_many = found.len() > MAX_ADDRESSES;
        if too_many && !self.too_many {
            let text = format!(
                "host name {}: has {} addresses, of which only {MAX_ADDRESSES} are looked at",
                self.name,
                found.len()
            );
            steps.push(Step::Say(Level::Warning, text));
        }
        self.too_many = too_many;
        found.truncate(MAX_ADDRESSES);
        for (backend, state) in &mut self.addresses {
            *state = match found.binary_search(backend) {
                Ok(_) => state.found(now),
                Err(_) => state.missed(now),
            };
        }
        for backend in found {
            if self.addresses.len() < MAX_KNOWN {
                let new = State::New {
                    since: now,
                    drained: false,
                };
                self.addresses.entry(backend).or_insert(new);
            }
        }
    }
}

impl State {
    /// The name has the address.
    fn found(self, now: Mono) -> State {
        match self {
            State::New { .. } => self,
            State::Drained { .. } => State::New {
                since: now,
                drained: true,
            },
            State::Here { .. } | State::Lost { .. } | State::Kept => State::Here { missed: 0 },
        }
    }

    /// The name has addresses, and not this one.
    fn missed(self, now: Mono) -> State {
        match self {
            State::Here { missed } if missed + 1 >= MISSES => State::Lost { since: now },
            State::Here { missed } => State::Here { missed: missed + 1 },
            State::New {
                drained: true,
                since,
            } => State::Drained { since, empty: None },
            State::New { drained: false, .. } => State::Here { missed: 1 },
            State::Lost { .. } | State::Drained { .. } | State::Kept => self,
        }
    }
}

#[cfg(test)]
mod tests;
