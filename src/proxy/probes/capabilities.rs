//! A thread that asks backends what they offer: clients are offered a capability, or a mechanism that Homing cannot
//! translate, only if all backends in service have it. The first clients of a process wait for the first answers,
//! unless an upgrade has carried the last ones over. A tag that is down keeps its say.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::mem::replace;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::{Receiver, RecvTimeoutError, TryRecvError};
use homing_mail::Protocol;
use homing_mail::capability_probe::{CapabilityProbe, Offered, Trust};
use homing_wire::identity::{BackendId, BackendService};
use homing_wire::words::counted;

use super::TlsOffers;
use super::auth_offers::Offers;
use super::common_offer::TagOffers;
use super::missing_mechanisms::MissingMechanisms;
use super::targets::{Target, Targets, expects_haproxy};
use super::utf8_offers::Utf8Offers;
use crate::auth::password_check::PasswordCheck;
use crate::backend::link::BackendLink;
use crate::backend::pool::Group;
use crate::config::{Common, ServiceBuilder};
use crate::listen::listeners::Listeners;
use crate::mail_proxy::MailProxy;
use crate::routed::take_saved_duplicates;
use homing_core::Mono;
use homing_dial::backend::{InquiryResult, UpstreamError, inquire_all};
use homing_os::clock;
use homing_os::sandbox::{self, Files};
use homing_tls::TlsPeer;

/// How often the list of backends is looked at.
const BACKEND_SCAN_INTERVAL: Duration = Duration::from_secs(2);
/// A backend that has answered is asked again after this time, one that has not after [`RETRY_INTERVAL`]. One that
/// refuses the connection costs no time, and is asked at the next scan: it may be starting.
const RECHECK_INTERVAL: u64 = 600 * Mono::SECOND;
const RETRY_INTERVAL: u64 = 30 * Mono::SECOND;
/// How long a backend may take.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// Backends asked at a time.
const MAX_CONCURRENT_PROBES: usize = 8;
/// Backends asked at a time while clients wait at the start.
const MAX_FIRST_PROBES: usize = 64;
/// How long clients wait at the start for all backends, and then for the first one of a group that has been silent.
const FIRST_TIMEOUTS: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(3)];

/// What a backend said last, and when it is asked again.
struct ProbedBackend {
    offered: Option<Offered>,
    /// Our address, as the backend sees it.
    own: Option<IpAddr>,
    /// TLS with it has failed then, or it has not greeted. The log has said so.
    is_unusable: bool,
    next: Mono,
}

pub(super) struct CapabilityProbes {
    targets: Targets,
    listeners: Arc<Listeners>,
    tls_offers: TlsOffers,
    known: BTreeMap<(BackendId, u16), ProbedBackend>,
    tags: TagOffers,
    /// The link by which `known` was asked.
    link: Arc<BackendLink>,
    /// How many backends of each group had answered at the last log line.
    counted: BTreeMap<Group, usize>,
    proxy: Arc<MailProxy>,
    /// What Dovecot's auth offers.
    offers: Offers,
    utf8: Utf8Offers,
    missing: MissingMechanisms,
}

impl CapabilityProbes {
    pub fn new(
        targets: Targets,
        listeners: Arc<Listeners>,
        tls_offers: TlsOffers,
        proxy: Arc<MailProxy>,
    ) -> CapabilityProbes {
        CapabilityProbes {
            tags: TagOffers::restoring(listeners.with_services(|services| services.offers.clone())),
            link: listeners.link(),
            targets,
            listeners,
            tls_offers,
            known: BTreeMap::new(),
            counted: BTreeMap::new(),
            proxy,
            offers: Offers::default(),
            utf8: Utf8Offers::default(),
            missing: MissingMechanisms::default(),
        }
    }

    /// Probes until the sender of `stopped` is dropped.
    pub fn work(mut self, stopped: &Receiver<()>) {
        sandbox::confine(Files::None, None);
        self.look_first();
        loop {
            self.offers.look(&self.listeners, PROBE_TIMEOUT);
            self.proxy
                .unreachable
                .probe(&self.listeners.link(), &self.targets.snapshot().locators);
            self.look(stopped);
            self.utf8
                .look(&self.listeners, self.targets.snapshot(), FIRST_TIMEOUTS[0]);
            let duplicates = take_saved_duplicates(self.listeners.link().config());
            self.proxy.routed.count_duplicates(duplicates);
            if stopped.recv_timeout(BACKEND_SCAN_INTERVAL) != Err(RecvTimeoutError::Timeout) {
                return;
            }
        }
    }

    /// Learns what to offer while the first clients wait, and lets them in.
    fn look_first(&mut self) {
        self.offers.look(&self.listeners, FIRST_TIMEOUTS[0]);
        self.utf8
            .look(&self.listeners, self.targets.snapshot(), FIRST_TIMEOUTS[0]);
        let mut waiting: Vec<Group> = self.listeners.groups().into_keys().collect();
        for timeout in FIRST_TIMEOUTS {
            let deadline = clock::mono().after(clock::nanos(timeout));
            let targets = waiting
                .iter()
                .flat_map(|group| self.targets.of_group(group));
            let targets = Vec::from_iter(targets.collect::<BTreeSet<Target>>());
            for some in targets.chunks(MAX_FIRST_PROBES) {
                let left = Duration::from_nanos(deadline.since(clock::mono()));
                if !left.is_zero() {
                    self.ask(some, left);
                }
            }
            self.tell();
            // Behind an auth service the mechanisms do not depend on backends.
            let asks_backends = matches!(self.listeners.password_check(), PasswordCheck::Backend);
            let is_late = clock::mono() >= deadline;
            waiting.retain(|group| asks_backends && is_late && self.answers(group).is_empty());
            self.listeners.release(|group| waiting.contains(group));
        }
        self.listeners.release(|_| false);
        // The others have not had their whole time.
        let silent = self.known.values_mut().filter(|it| it.offered.is_none());
        silent.for_each(|it| it.next = Mono(0));
        let targets = self.targets.all();
        self.settle_trust(&targets);
        self.tell_trust();
    }

    fn look(&mut self, stopped: &Receiver<()>) {
        let old = replace(&mut self.link, self.listeners.link());
        // A reload may have changed how a tag is reached, or which certificates are valid.
        if !Arc::ptr_eq(&old, &self.link)
            && (old.has_tags() || self.link.has_tags() || !old.has_same_files(&self.link))
        {
            self.known.values_mut().for_each(|it| it.next = Mono(0));
        }
        let targets = self.targets.all();
        let is_there = |(backend, port): &(BackendId, u16)| {
            let address = BackendService::new(*backend, *port);
            targets.iter().any(|(_, known)| *known == address)
        };
        let before = self.known.len();
        self.known.retain(|key, _| is_there(key));
        let has_gone = self.known.len() < before;
        let counts = &self.proxy.counts;
        let is_known = |backend| targets.iter().any(|(_, known)| known.id() == backend);
        counts.forget_times(is_known);
        if has_gone {
            self.proxy.traffic.retain_backends(is_known);
        }
        let now = clock::mono();
        let is_due = |(_, to): &&Target| {
            let known = self.known.get(&(to.id(), to.port()));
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
                self.proxy
                    .unreachable
                    .probe(&self.listeners.link(), &self.targets.snapshot().locators);
            }
            self.ask(some, PROBE_TIMEOUT);
            self.settle_trust(some);
        }
        // Backends that are down may have been removed.
        if has_gone || !due.is_empty() || self.tags.has_absent() {
            self.tell();
            self.tell_trust();
        }
    }

    /// Asks these services at the same time.
    fn probe(&mut self, targets: &[Target], timeout: Duration) -> Vec<InquiryResult<Offered>> {
        let link = self.listeners.link();
        let locators = self.targets.snapshot().locators.clone();
        let probe = |target: &Target| (CapabilityProbe::new(target.0), self.targets.plan(*target));
        inquire_all(
            targets.iter().map(probe),
            link.inquiry_dialer(&locators),
            timeout,
        )
        .unwrap_or_else(|error| {
            let failure = |_| Err(UpstreamError::Connect(error.kind().into()));
            targets.iter().map(failure).collect()
        })
    }

    /// Finds out whether backends trust this proxy where their answers do not show it.
    fn settle_trust(&mut self, targets: &[Target]) {
        let mut open = Vec::new();
        for &(protocol, to) in targets {
            let link = self.targets.link_to(to);
            let Some(offered) = self.offered(to) else {
                continue;
            };
            if expects_haproxy(&link, protocol, to) {
                // Each login says who comes, before the backend decides whom it trusts.
                offered.trust = Trust::Yes;
            } else if protocol == Protocol::Imap
                && offered.trust == Trust::Unknown
                && offered.is_dovecot
            {
                let pop3 = link.config().backend_port(Protocol::Pop3);
                open.push((to, BackendService::new(to.id(), pop3)));
            }
        }
        for some in open.chunks(MAX_FIRST_PROBES) {
            // Before 2.4 Dovecot shows it only in its POP3 greeting.
            let others = Vec::from_iter(some.iter().map(|(_, pop3)| (Protocol::Pop3, *pop3)));
            for ((to, _), other) in some.iter().zip(self.probe(&others, PROBE_TIMEOUT)) {
                if let (Some(offered), Ok((other, _))) = (self.offered(*to), other) {
                    offered.trust = match other.trust {
                        Trust::Yes => Trust::Yes,
                        _ => Trust::No,
                    };
                }
            }
        }
    }

    /// What a backend has said last.
    fn offered(&mut self, to: BackendService) -> Option<&mut Offered> {
        self.known.get_mut(&(to.id(), to.port()))?.offered.as_mut()
    }

    /// What the backends of a group have said, as far as they have answered.
    fn answers(&mut self, group: &Group) -> Vec<(BackendId, Common)> {
        let targets = self.targets.of_group(group);
        let offered = |(_, to): &Target| {
            let offered = self.known.get(&(to.id(), to.port()))?.offered.as_ref()?;
            Some((to.id(), Common::of(offered)))
        };
        targets.iter().filter_map(offered).collect()
    }

    fn ask(&mut self, some: &[Target], timeout: Duration) {
        let answers = self.probe(some, timeout);
        let now = clock::mono();
        for ((protocol, to), answer) in some.iter().zip(answers) {
            let next = now.after(match &answer {
                Ok(_) => RECHECK_INTERVAL,
                Err(UpstreamError::Connect(it))
                    if it.kind() == io::ErrorKind::ConnectionRefused =>
                {
                    0
                }
                Err(_) => RETRY_INTERVAL,
            });
            let known = self
                .known
                .entry((to.id(), to.port()))
                .or_insert(ProbedBackend {
                    offered: None,
                    own: None,
                    is_unusable: false,
                    next,
                });
            known.next = next;
            let why = match &answer {
                Err(UpstreamError::Tls(error)) => Some(error.explain(TlsPeer::Backend)),
                // The first probes of a process are cut short.
                Err(error @ UpstreamError::NoGreeting) if timeout == PROBE_TIMEOUT => {
                    Some(error.to_string())
                }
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
                    known.offered = Some(offered);
                }
                // Health checks, and logins that fail, say that a backend is bad.
                Err(why) => tracing::debug!(
                    "{} at {to} does not list its capabilities: {why}",
                    protocol.name()
                ),
            }
        }
        let with_tls = self.known.iter().filter(|(_, known)| {
            let offered = known.offered.as_ref();
            offered.is_some_and(|offered| offered.starttls)
        });
        let ports = with_tls.map(|(&(backend, port), _)| BackendService::new(backend, port));
        self.tls_offers.store(Arc::new(ports.collect()));
    }

    /// Names backends to which all clients seem to be one.
    fn tell_trust(&self) {
        let mut trust: BTreeMap<BackendId, Trust> = BTreeMap::new();
        for ((backend, _), known) in &self.known {
            let Some(offered) = &known.offered else {
                continue;
            };
            let all = trust.entry(*backend).or_default();
            *all = match (*all, offered.trust) {
                (Trust::No, _) | (_, Trust::No) => Trust::No,
                (known, Trust::Unknown) => known,
                (_, now) => now,
            };
            let was = self.proxy.counts.trust().get(backend).copied();
            if let (Trust::No, Some(own)) = (offered.trust, known.own)
                && was != Some(Trust::No)
            {
                tracing::warn!(
                    "backend {backend} does not trust this proxy: all clients share one address there, and one brute \
                     force attack delays everybody. Add to its Dovecot: login_trusted_networks = {own}"
                );
            }
        }
        let own = |((backend, _), known): (&(BackendId, u16), &ProbedBackend)| {
            Some((*backend, known.own?))
        };
        let own = self.known.iter().filter_map(own).collect();
        if trust != self.proxy.counts.trust() {
            let count = |is: Trust| trust.values().filter(|it| **it == is).count();
            tracing::info!(
                "of {} {} trust this proxy, {} do not, and {} do not show it",
                counted(trust.len(), "backend"),
                count(Trust::Yes),
                count(Trust::No),
                count(Trust::Unknown)
            );
        }
        self.proxy.counts.set_trust(trust, own);
    }

    fn tell(&mut self) {
        for group in self.listeners.groups().into_keys() {
            let known = self.answers(&group);
            // While no backend answers, the last offer is still the best guess.
            if known.is_empty() {
                continue;
            }
            let count = known.len();
            let common = self.tags.common(&group, known, self.targets.snapshot());
            let names: Vec<&str> = common.mechanisms.iter().map(|it| it.name()).collect();
            let change = |config: &mut ServiceBuilder| config.offer(group.clone(), common.clone());
            let has_other_count = self.counted.insert(group.clone(), count) != Some(count);
            if self.listeners.change(change) || has_other_count {
                tracing::info!(
                    "{}: mechanisms in addition to PLAIN and LOGIN that the {} in service can use: {}",
                    group.0.name(),
                    counted(count, "backend"),
                    if names.is_empty() {
                        "none".to_owned()
                    } else {
                        names.join(" ")
                    }
                );
            }
            self.warn_of_missing_mechanisms(&group);
        }
    }

    fn warn_of_missing_mechanisms(&mut self, group: &Group) {
        let offer = self
            .listeners
            .with_services(|services| services.client_offer(group));
        let targets = self.targets.of_group(group);
        let offered = |(_, to): &Target| self.known.get(&(to.id(), to.port()))?.offered.as_ref();
        self.missing
            .warn(group.0, targets.iter().filter_map(offered), &offer);
    }
}
