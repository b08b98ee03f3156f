//! When named backends and SRV sets are looked up, and what follows from the answers (docs/guides/named-backends.md).
//!
//! DNS only ever adds a backend. The ring decides about locators, and health about failover.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::net::IpAddr;
use std::time::Duration;

use crate::Mono;
use crate::health::Distrust;
use crate::ring::{Level, Request, Resolved, TierCommand};
use crate::words::counted;
use homing_wire::dns_name::DnsName;
use homing_wire::identity::BackendId;

/// The time between two lookups of a name. A pod takes some seconds to start, so its address is known by then.
const INTERVAL: Duration = Duration::from_secs(2);
/// In a large tier the interval grows by this for each backend, so that a proxy makes 100 regular lookups a second.
const PER_BACKEND: Duration = Duration::from_millis(10);
/// The time between two lookups of a name while connections to its backend fail.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// No SRV target is added beyond this many named backends. Targets whose names keep changing must not fill the list.
const MAX_NAMED: usize = 1000;

/// One DNS lookup.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Query {
    /// The targets of the SRV records of this name.
    Targets(DnsName),
    /// The addresses of the backend of this name.
    Addresses(DnsName),
}

/// What DNS has for a [`Query`]. Empty: the name does not exist, or has no such record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// The answer to [`Query::Targets`].
    Targets(BTreeSet<DnsName>),
    /// The answer to [`Query::Addresses`], the preferred address first.
    Addresses(Vec<IpAddr>),
}

/// The ring's list of backends, as far as it matters here.
#[derive(Clone, Debug, Default)]
pub struct BackendList {
    /// All proxies agree on the list. No backend is added otherwise.
    pub is_synced: bool,
    /// The named backends.
    pub named: BTreeSet<DnsName>,
    /// The backends that an operator has removed.
    pub removed: BTreeSet<BackendId>,
}

/// What the caller must do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Send this to the ring. Its result shows in the list.
    Ask(Request),
    /// Log this line about an SRV set.
    Say(Level, String),
    /// Log this line about one backend. Hundreds may come at once, so the caller limits them.
    SayOfBackend(Level, String),
}

/// The state of one query, which is repeated for as long as its backend or SRV set is there.
#[derive(Debug, Default)]
struct Watch {
    is_running: bool,
    /// When the query's last lookup ended; `None`: there was none.
    ended: Option<Mono>,
    /// A connection has failed since its last lookup began.
    is_urgent: bool,
    /// The query's last lookup got no answer.
    is_failing: bool,
    /// The query's last answer was empty.
    is_empty: bool,
}

/// One `srv:` item of the settings.
#[derive(Debug, Default)]
struct Service {
    tag: Vec<u8>,
    /// The targets in its last answer.
    targets: BTreeSet<DnsName>,
    /// The most targets that one answer has had.
    longest: usize,
    /// The backends that its answers have had since this process began.
    seen: BTreeSet<DnsName>,
    /// The backends that have left the SRV set: a whole answer has lacked them, and no answer has had them since.
    left: BTreeSet<DnsName>,
    /// The removed targets that the log has named.
    removed: BTreeSet<DnsName>,
    /// The new targets that would get no password.
    untrusted: BTreeMap<DnsName, Distrust>,
    /// The log has said that targets were not added for [`MAX_NAMED`].
    is_full: bool,
}

/// The lookups of all named backends and SRV sets.
#[derive(Debug, Default)]
pub struct BackendLookups {
    services: BTreeMap<DnsName, Service>,
    watches: BTreeMap<Query, Watch>,
    list: BackendList,
    steps: Vec<Step>,
}

impl BackendLookups {
    /// Adds an SRV set, whose targets become backends with this tag.
    pub fn add_service(&mut self, name: DnsName, tag: Vec<u8>) {
        let service = Service {
            tag,
            ..Service::default()
        };
        self.services.insert(name.clone(), service);
        self.watches.entry(Query::Targets(name)).or_default();
    }

    /// Takes the present list. A new backend is looked up at once. So are the SRV sets when the ring is synced and has
    /// no named backend yet: the proxy is ready then, and its first logins need one.
    pub fn follow(&mut self, list: BackendList) {
        if list.is_synced && !self.list.is_synced && list.named.is_empty() {
            for watch in self.watches.values_mut() {
                watch.ended = None;
            }
        }
        self.watches.retain(|query, _| match query {
            Query::Targets(_) => true,
            Query::Addresses(name) => list.named.contains(name),
        });
        for name in &list.named {
            let query = Query::Addresses(name.clone());
            self.watches.entry(query).or_default();
        }
        for service in self.services.values_mut() {
            service.seen.retain(|name| list.named.contains(name));
            service.left.retain(|name| list.named.contains(name));
        }
        self.list = list;
    }

    /// A connection to each of these backends has failed, so it may have a new address.
    pub fn connections_failed(&mut self, backends: &BTreeSet<BackendId>) {
        if backends.is_empty() {
            return;
        }
        for (query, watch) in &mut self.watches {
            if let Query::Addresses(name) = query {
                watch.is_urgent |= backends.contains(&BackendId::of_name(name));
            }
        }
    }

    /// The lookup that has been due for longest. It counts as running until [`BackendLookups::ended`].
    pub fn begin(&mut self, now: Mono) -> Option<Query> {
        let count = u32::try_from(self.list.named.len()).unwrap_or(u32::MAX);
        let for_backends = INTERVAL.max(PER_BACKEND.saturating_mul(count));
        let due = |query: &Query, watch: &Watch| {
            let pause = match query {
                _ if watch.is_urgent => RETRY_INTERVAL,
                Query::Targets(_) => INTERVAL,
                Query::Addresses(_) => for_backends,
            };
            watch.ended.map(|ended| ended + pause)
        };
        let (query, watch) = (self.watches.iter_mut())
            .filter(|(query, watch)| !watch.is_running && due(query, watch) <= Some(now))
            .min_by_key(|(query, watch)| due(query, watch))?;
        watch.is_running = true;
        watch.is_urgent = false;
        Some(match query.clone() {
            // The ring's list has no final dots.
            Query::Addresses(name) if self.is_target(&name) => Query::Addresses(name.to_absolute()),
            query => query,
        })
    }

    /// Whether the last answer for an SRV set has the name.
    fn is_target(&self, name: &DnsName) -> bool {
        let mut services = self.services.values();
        services.any(|service| service.targets.contains(name))
    }

    /// Names the new targets of an SRV set that would get no password, each with the cause. They are not added. Call it
    /// before [`BackendLookups::ended`].
    pub fn set_untrusted(&mut self, name: &DnsName, causes: BTreeMap<DnsName, Distrust>) {
        let Some(service) = self.services.get_mut(name) else {
            return;
        };
        for (target, distrust) in &causes {
            let is_logged = matches!(service.untrusted.get(target), Some(Distrust::Proven(_)));
            if let Distrust::Proven(why) = distrust
                && !is_logged
            {
                let line = format!("srv:{name}: {target} is not added yet: {why}");
                self.steps.push(Step::SayOfBackend(Level::Warning, line));
            }
        }
        // The proxy is still starting, and its first logins need a backend.
        if causes.values().any(|cause| *cause == Distrust::Untried)
            && let Some(watch) = self.watches.get_mut(&Query::Targets(name.clone()))
        {
            watch.is_urgent = true;
        }
        service.untrusted = causes;
    }

    /// A lookup has ended. After an error all stays as the last answer had it.
    pub fn ended(&mut self, query: &Query, result: Result<Found, impl Display>, now: Mono) {
        // Its backend may have been removed meanwhile.
        let Some(watch) = self.watches.get_mut(query) else {
            return;
        };
        watch.is_running = false;
        watch.ended = Some(now);
        self.steps.extend(watch.note(query, &result));
        let (Query::Targets(name) | Query::Addresses(name)) = query;
        match result {
            Ok(Found::Targets(targets)) => self.found_targets(name, targets),
            Ok(Found::Addresses(addresses)) => {
                let backend = BackendId::of_name(name);
                let answer = Resolved { backend, addresses };
                self.steps.push(Step::Ask(Request::Resolved(answer)));
            }
            Err(_) => {}
        }
    }

    /// The backends that are missing from DNS: their names have no address, or they have left their SRV sets.
    pub fn missing(&self) -> BTreeSet<BackendId> {
        let without_address = self
            .watches
            .iter()
            .filter_map(|(query, watch)| match query {
                Query::Addresses(name) if watch.is_empty => Some(name),
                _ => None,
            });
        let left = self.services.values().flat_map(|service| &service.left);
        let former_targets = left.filter(|name| !self.is_target(name));
        let all = without_address.chain(former_targets);
        all.map(BackendId::of_name).collect()
    }

    /// What there is to do since the last call.
    pub fn take_steps(&mut self) -> Vec<Step> {
        std::mem::take(&mut self.steps)
    }

    fn found_targets(&mut self, name: &DnsName, targets: BTreeSet<DnsName>) {
        let Some(service) = self.services.get_mut(name) else {
            return;
        };
        let list = &self.list;
        service.take_answer(targets, &list.named);
        if !list.is_synced {
            return;
        }
        let (removed, new): (BTreeSet<_>, BTreeSet<_>) = (service.targets.difference(&list.named))
            .filter(|target| !service.untrusted.contains_key(*target))
            .cloned()
            .partition(|target| list.removed.contains(&BackendId::of_name(target)));
        let mut say = |level, text: String| {
            let line = format!("srv:{name}: {text}");
            self.steps.push(Step::Say(level, line));
        };
        for target in removed.difference(&service.removed) {
            let text =
                format!("{target} stays removed. To add it: homing backend add name:{target}");
            say(Level::Info, text);
        }
        let is_removed = |target: &DnsName| list.removed.contains(&BackendId::of_name(target));
        service.removed.retain(is_removed);
        service.removed.extend(removed);
        let room = MAX_NAMED.saturating_sub(list.named.len());
        let is_full = new.len() > room;
        if is_full && !service.is_full {
            let text = format!(
                "no target is added beyond {MAX_NAMED} named backends. Names must be stable: remove the backends \
                 that no longer exist"
            );
            say(Level::Error, text);
        }
        service.is_full = is_full;
        let names = Vec::from_iter(new.into_iter().take(room));
        let text = match &names[..] {
            [] => return,
            [only] => format!("adding backend {only}"),
            [first, .., last] => {
                let count = counted(names.len(), "backend");
                format!("adding {count}: {first} to {last}")
            }
        };
        say(Level::Info, text);
        let tag = service.tag.clone();
        let command = TierCommand::Discover { names, tag };
        self.steps.push(Step::Ask(Request::Command(command)));
    }
}

impl Service {
    /// Takes the targets of an answer. `named`: the backends in the ring's list.
    ///
    /// A name server may give only a sample of a set, as Consul gives three records by default. Nothing in the answer
    /// says so. But samples have the server's full size and change from answer to answer. So an answer counts as whole
    /// if it is shorter than an earlier one, and the same as the last.
    fn take_answer(&mut self, targets: BTreeSet<DnsName>, named: &BTreeSet<DnsName>) {
        self.seen.extend(targets.intersection(named).cloned());
        if targets.len() < self.longest && targets == self.targets {
            self.left.clone_from(&self.seen);
        }
        self.left.retain(|name| !targets.contains(name));
        self.longest = self.longest.max(targets.len());
        self.targets = targets;
    }
}

impl Watch {
    /// Notes the kind of a result. Returns a line for the log if the last one was of another kind.
    fn note(&mut self, query: &Query, result: &Result<Found, impl Display>) -> Option<Step> {
        let (subject, record) = match query {
            Query::Targets(name) => (format!("srv:{name}"), "SRV records"),
            Query::Addresses(name) => (format!("backend {name}"), "address"),
        };
        let was_failing = std::mem::replace(&mut self.is_failing, result.is_err());
        let was_empty = self.is_empty;
        match result {
            Ok(Found::Targets(targets)) => self.is_empty = targets.is_empty(),
            Ok(Found::Addresses(addresses)) => self.is_empty = addresses.is_empty(),
            Err(_) => {}
        }
        let (level, text) = match result {
            Err(_) if was_failing => return None,
            Err(error) => (Level::Warning, format!("DNS lookup failed: {error}")),
            Ok(_) if !was_failing && was_empty == self.is_empty => return None,
            Ok(_) if self.is_empty => (Level::Warning, format!("DNS has no {record} for it")),
            Ok(_) => (Level::Info, "it resolves now".to_owned()),
        };
        let line = format!("{subject}: {text}");
        Some(match query {
            Query::Targets(_) => Step::Say(level, line),
            Query::Addresses(_) => Step::SayOfBackend(level, line),
        })
    }
}

#[cfg(test)]
mod tests;
