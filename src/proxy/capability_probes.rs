//! A thread that asks backends what they offer: clients are offered a mechanism that Homing cannot translate only if all
//! backends in service have it.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::mem::replace;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::{Receiver, RecvTimeoutError, Sender, TryRecvError, bounded};
use homing_mail::Protocol;
use homing_mail::capability_probe::{CapabilityProbe, Offered, Trust};
use homing_mail::features::Features;
use homing_mail::sasl::Mechanism;

use super::config::{Common, ServiceBuilder};
use super::listeners::Listeners;
use super::offers::Offers;
use super::pool::ListenerSpec;
use super::registry::Registry;
use super::secured::Secured;
use super::unreachable::Unreachable;
use super::upstream::{InquiryResult, ProxyHeader, UpstreamError, inquire_all};
use crate::certificate_files::Mark;
use homing_core::Mono;
use homing_core::snapshot::BackendView;
use homing_net::threads::{self, Cpus};
use homing_net::{TlsPeer, clock};
use homing_user_table::{SnapshotCache, UserTable};

/// How often the list of backends is looked at.
const BACKEND_SCAN_INTERVAL: Duration = Duration::from_secs(2);
/// A backend that has answered is asked again after this time, one that has not after [`RETRY_INTERVAL`].
const RECHECK_INTERVAL: u64 = 600 * Mono::SECOND;
const RETRY_INTERVAL: u64 = 30 * Mono::SECOND;
/// How long a backend may take.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// Backends asked at a time.
const MAX_CONCURRENT_PROBES: usize = 8;

/// The thread. It ends soon after this is dropped.
pub(super) struct CapabilityProbes {
    _stop: Sender<()>,
}

impl CapabilityProbes {
    /// # Errors
    /// Out of threads.
    pub fn start(
        user_table: &Arc<UserTable>,
        listeners: Arc<Listeners>,
        secured: Arc<Secured>,
        registry: Arc<Registry>,
        unreachable: Arc<Unreachable>,
    ) -> io::Result<CapabilityProbes> {
        let (stop, stopped) = bounded(0);
        let snapshot = user_table.cache();
        let user_table = Arc::clone(user_table);
        let work = move || {
            Worker {
                snapshot,
                user_table,
                listeners,
                secured,
                known: BTreeMap::new(),
                refused: Vec::new(),
                registry,
                unreachable,
                offers: Offers::default(),
            }
            .work(&stopped);
        };
        threads::spawn("mail-probe", Cpus::All, work)?;
        Ok(CapabilityProbes { _stop: stop })
    }
}

/// What a backend said last, and when it is asked again.
struct ProbedBackend {
    offered: Option<Offered>,
    /// Our address, as the backend sees it.
    own: Option<IpAddr>,
    /// TLS with it has failed then, or it has not greeted. The log has said so.
    is_unusable: bool,
    next: Mono,
}

type Target = (Protocol, SocketAddr);

struct Worker {
    snapshot: SnapshotCache,
    user_table: Arc<UserTable>,
    listeners: Arc<Listeners>,
    secured: Arc<Secured>,
    known: BTreeMap<(IpAddr, u16), ProbedBackend>,
    /// Files of authorities that cannot be used, as they were then.
    refused: Vec<Mark>,
    registry: Arc<Registry>,
    unreachable: Arc<Unreachable>,
    /// Those of Dovecot's auth.
    offers: Offers,
}

impl Worker {
    fn work(mut self, stopped: &Receiver<()>) {
        loop {
            self.renew_authorities();
            self.offers.look(&self.listeners);
            self.unreachable.probe(&self.listeners.link());
            self.look(stopped);
            self.secured.save(clock::mono());
            if stopped.recv_timeout(BACKEND_SCAN_INTERVAL) != Err(RecvTimeoutError::Timeout) {
                return;
            }
        }
    }

    /// Reads the files of authorities again that have changed.
    fn renew_authorities(&mut self) {
        let link = self.listeners.link();
        let Some(marks) = link.news().filter(|marks| *marks != self.refused) else {
            return;
        };
        match link.again() {
            Ok(new) => {
                self.listeners.change(|config| {
                    // A reload may have been faster.
                    let is_known = Arc::ptr_eq(&config.link, &link);
                    if is_known {
                        config.link = Arc::new(new);
                    }
                    is_known
                });
                tracing::info!("the authorities of backends' certificates were read again");
                self.known.values_mut().for_each(|it| it.next = Mono(0));
            }
            Err(error) => {
                tracing::error!(
                    "the authorities of backends' certificates stay as they were: {error}"
                );
                self.refused = marks;
            }
        }
    }

    fn look(&mut self, stopped: &Receiver<()>) {
        let targets = self.targets();
        let is_there = |(ip, port): &(IpAddr, u16)| {
            let address = SocketAddr::new(*ip, *port);
            targets.iter().any(|(_, known)| *known == address)
        };
        let before = self.known.len();
        self.known.retain(|key, _| is_there(key));
        let has_gone = self.known.len() < before;
        let counts = &self.registry.counts;
        counts.forget_times(|ip| targets.iter().any(|(_, known)| known.ip() == ip));
        let now = clock::mono();
        let is_due = |(_, to): &&Target| {
            let known = self.known.get(&(to.ip(), to.port()));
            known.is_none_or(|known| now >= known.next)
        };
        let due: Vec<Target> = targets.iter().filter(is_due).copied().collect();
        for (index, some) in due.chunks(MAX_CONCURRENT_PROBES).enumerate() {
            // Anyone who stops the process does not wait for all.
            if stopped.try_recv() != Err(TryRecvError::Empty) {
                return;
            }
            // Each chunk with a dead backend takes seconds, and logins must not wait for all of them.
            if index > 0 {
                self.unreachable.probe(&self.listeners.link());
            }
            self.ask(some);
            self.secured.save(clock::mono());
        }
        if has_gone || !due.is_empty() {
            self.tell();
            self.tell_trust();
        }
    }

    /// All backends that clients may get.
    fn targets(&mut self) -> Vec<Target> {
        let specs = self.listeners.specs();
        let each = |spec: &ListenerSpec| self.backends(spec);
        let all: BTreeSet<Target> = specs.iter().flat_map(each).collect();
        all.into_iter().collect()
    }

    fn backends(&mut self, spec: &ListenerSpec) -> Vec<Target> {
        let protocol = spec.protocol;
        if let Some(pool) = &spec.pool {
            return pool.addresses().map(|to| (protocol, to)).collect();
        }
        let port = self.listeners.port(protocol);
        let backends = Arc::clone(&self.snapshot.load().backends);
        let users = LazyCell::new(|| self.user_table.counted_per_backend(backends.len()));
        // Users of a backend that is being emptied log in there until they have left.
        let serves = |(slot, backend): &(usize, &BackendView)| {
            !backend.shown.down && (backend.shown.vhosts > 0 || users[*slot] > 0)
        };
        let slots = backends.iter().enumerate();
        slots
            .filter_map(|(slot, backend)| Some((slot, backend.as_ref()?)))
            .filter(serves)
            .map(|(_, backend)| (protocol, SocketAddr::new(backend.ip, port)))
            .collect()
    }

    /// Asks these services at the same time.
    fn probe(&mut self, targets: &[Target]) -> Vec<InquiryResult<Offered>> {
        let link = self.listeners.link();
        let probe = |&(protocol, address): &Target| {
            let route = link.route(address, self.host_name(address.ip()));
            (CapabilityProbe::new(protocol), route)
        };
        inquire_all(
            targets.iter().map(probe),
            |to| link.socket_from(None, to),
            PROBE_TIMEOUT,
        )
        .unwrap_or_else(|error| {
            let failure = |_| Err(UpstreamError::Connect(error.kind().into()));
            targets.iter().map(failure).collect()
        })
    }

    /// Finds out whether backends trust this proxy where their answers do not show it.
    fn settle_trust(&mut self, targets: &[Target], answers: &mut [InquiryResult<Offered>]) {
        let has_header = self.listeners.link().header(ProxyHeader::Local) != ProxyHeader::None;
        let pop3 = self.listeners.port(Protocol::Pop3);
        let (mut others, mut open) = (Vec::new(), Vec::new());
        for (&(protocol, to), answer) in targets.iter().zip(answers) {
            let Ok((offered, _)) = answer else {
                continue;
            };
            if has_header {
                // Each login says who comes, before the backend decides whom it trusts.
                offered.trust = Trust::Yes;
            } else if protocol == Protocol::Imap
                && offered.trust == Trust::Unknown
                && offered.is_dovecot
            {
                // Before 2.4 Dovecot shows it only in its POP3 greeting.
                others.push((Protocol::Pop3, SocketAddr::new(to.ip(), pop3)));
                open.push(offered);
            }
        }
        for (offered, other) in open.into_iter().zip(self.probe(&others)) {
            match other {
                Ok((other, _)) if other.trust == Trust::Yes => offered.trust = Trust::Yes,
                Ok(_) => offered.trust = Trust::No,
                Err(_) => {}
            }
        }
    }

    fn ask(&mut self, some: &[Target]) {
        let mut answers = self.probe(some);
        self.settle_trust(some, &mut answers);
        let now = clock::mono();
        for ((protocol, to), answer) in some.iter().zip(answers) {
            let next = now.after(if answer.is_ok() {
                RECHECK_INTERVAL
            } else {
                RETRY_INTERVAL
            });
            let known = self
                .known
                .entry((to.ip(), to.port()))
                .or_insert(ProbedBackend {
                    offered: None,
                    own: None,
                    is_unusable: false,
                    next,
                });
            known.next = next;
            let why = match &answer {
                Err(UpstreamError::Tls(error)) => Some(error.explain(TlsPeer::Backend)),
                Err(error @ UpstreamError::NoGreeting) => Some(error.to_string()),
                _ => None,
            };
            let was_unusable = replace(&mut known.is_unusable, why.is_some());
            if let Some(why) = why.filter(|_| !was_unusable) {
                let name = protocol.name();
                tracing::error!("{name} at {to}: no password goes there: {why}");
            }
            match answer {
                Ok((offered, own)) => {
                    known.own = own;
                    let link = self.listeners.link();
                    if offered.starttls || link.route(*to, None).has_implicit_tls {
                        self.secured.note(*to);
                    }
                    known.offered = Some(offered);
                }
                // Health checks, and logins that fail, say that a backend is bad.
                Err(why) => tracing::debug!(
                    "{} at {to} does not say what it offers: {why}",
                    protocol.name()
                ),
            }
        }
    }

    /// Names backends to which all clients seem to be one.
    fn tell_trust(&self) {
        let mut trust: BTreeMap<IpAddr, Trust> = BTreeMap::new();
        for ((ip, _), known) in &self.known {
            let Some(offered) = &known.offered else {
                continue;
            };
            let all = trust.entry(*ip).or_default();
            *all = match (*all, offered.trust) {
                (Trust::No, _) | (_, Trust::No) => Trust::No,
                (known, Trust::Unknown) => known,
                (_, now) => now,
            };
            let was = self.registry.counts.trust().get(ip).copied();
            if let (Trust::No, Some(own)) = (offered.trust, known.own)
                && was != Some(Trust::No)
            {
                tracing::warn!(
                    "backend {ip} does not trust this proxy: all clients share one address there, and who guesses \
                     passwords delays everybody. Add to its Dovecot: login_trusted_networks = {own}"
                );
            }
        }
        let own = |((ip, _), known): (&(IpAddr, u16), &ProbedBackend)| Some((*ip, known.own?));
        let own = self.known.iter().filter_map(own).collect();
        if trust != self.registry.counts.trust() {
            let count = |is: Trust| trust.values().filter(|it| **it == is).count();
            tracing::info!(
                "of {} backends {} trust this proxy, {} do not, and {} do not show it",
                trust.len(),
                count(Trust::Yes),
                count(Trust::No),
                count(Trust::Unknown)
            );
        }
        self.registry.counts.set_trust(trust, own);
    }

    fn host_name(&mut self, backend: IpAddr) -> Option<Box<str>> {
        let specs = self.listeners.specs();
        let mut pools = specs.iter().filter_map(|spec| spec.pool.as_ref());
        let own = pools.find_map(|pool| pool.host_name(backend));
        own.or_else(|| {
            let link = self.listeners.link();
            link.name(self.snapshot.load().host_name(backend))
        })
    }

    fn tell(&mut self) {
        for spec in self.listeners.specs() {
            let targets = self.backends(&spec);
            let offered =
                |(_, to): &Target| self.known.get(&(to.ip(), to.port()))?.offered.as_ref();
            let known: Vec<&Offered> = targets.iter().filter_map(offered).collect();
            // While no backend answers, the last offer is still the best guess.
            if known.is_empty() {
                continue;
            }
            let common = common(&known);
            let names: Vec<&str> = common.mechanisms.iter().map(|it| it.name()).collect();
            let change = |config: &mut ServiceBuilder| config.offer(spec.group(), common.clone());
            if self.listeners.change(change) {
                tracing::info!(
                    "{}: mechanisms in addition to PLAIN and LOGIN that all {} backends in service offer: {}",
                    spec.protocol.name(),
                    known.len(),
                    if names.is_empty() {
                        "none".to_owned()
                    } else {
                        names.join(" ")
                    }
                );
            }
        }
    }
}

/// What all of them offer, and clients are told. Backends that have never answered have no say: nobody is logged in there.
fn common(offers: &[&Offered]) -> Common {
    let by_all = |mechanism: &Mechanism| offers.iter().all(|it| it.mechanisms.contains(mechanism));
    let features: Vec<&Features> = offers.iter().map(|it| &it.features).collect();
    Common {
        mechanisms: Mechanism::ALL
            .into_iter()
            .filter(|mechanism| !mechanism.is_translated())
            .filter(by_all)
            .collect(),
        features: Features::common(&features),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_all_have_is_common() {
        let offer = |mechanisms: &[Mechanism]| Offered {
            mechanisms: mechanisms.to_vec(),
            ..Offered::default()
        };
        let both = offer(&[Mechanism::Plain, Mechanism::XOauth2, Mechanism::OauthBearer]);
        let one = offer(&[Mechanism::Plain, Mechanism::OauthBearer]);
        assert_eq!(common(&[&both, &one]).mechanisms, [Mechanism::OauthBearer]);
        assert_eq!(common(&[&both]).mechanisms.len(), 2);
    }
}
