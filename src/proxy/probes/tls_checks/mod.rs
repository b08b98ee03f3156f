//! The thread `mail-tls`, which begins TLS with each server as logins do, so that a quiet tier shows a fault too.
//!
//! Relays and auth services have no health checks, so this thread also finds out whether they can be reached.
//!
//! Only operators get the results. A failover would not help: backends share certificates, and the fault may be in this
//! proxy's files. The thread is apart from `mail-probe`, which may wait long for dead backends.
//!
//! | module | what it does |
//! |---|---|
//! | `check` | which services are checked, and how each is reached |
//! | `record` | what the checks of one service have found |
//! | `schedule` | which services are due |
//! | `auth_socket` | whether an auth service on a unix socket accepts connections |

mod auth_socket;
mod check;
mod record;
mod schedule;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::{Receiver, RecvTimeoutError, TryRecvError};
use homing_core::Mono;
use homing_dial::backend::{Dialer, SourceAddresses, inquire_all};
use homing_os::clock;
use homing_os::sandbox::{self, Files};
use homing_user_table::UserTable;
use homing_wire::identity::BackendService;

use super::TlsOffers;
use super::targets::Targets;
use crate::listen::listeners::Listeners;
use crate::mail_proxy::MailProxy;
use auth_socket::AuthSocket;
use check::{Planner, TlsCheck};
use homing_certificates::status::{CheckedService, FaultKind, TlsFault};
use homing_certificates::watch::Reporter;
use record::Record;
use schedule::{Schedule, Served, just_served};

/// How often the thread looks for checks that are due.
const PAUSE: Duration = Duration::from_secs(2);
/// How long a server may take.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Checks in progress at a time. Each takes a descriptor.
const AT_ONCE: usize = 64;

/// One port of one server, and what is spoken there.
type Service = (CheckedService, BackendService);

pub(super) struct TlsChecks {
    targets: Targets,
    listeners: Arc<Listeners>,
    tls_offers: TlsOffers,
    proxy: Arc<MailProxy>,
    records: BTreeMap<Service, Record>,
    schedule: Schedule,
    /// When the outcomes were last read.
    outcomes_read: Mono,
    auth_socket: AuthSocket,
    user_table: Arc<UserTable>,
}

impl TlsChecks {
    pub fn new(
        user_table: &Arc<UserTable>,
        listeners: Arc<Listeners>,
        tls_offers: TlsOffers,
        proxy: Arc<MailProxy>,
    ) -> TlsChecks {
        TlsChecks {
            targets: Targets::new(user_table, &listeners),
            listeners,
            tls_offers,
            proxy,
            records: BTreeMap::new(),
            schedule: Schedule::default(),
            outcomes_read: Mono(0),
            auth_socket: AuthSocket::default(),
            user_table: Arc::clone(user_table),
        }
    }

    /// Checks until the sender of `stopped` is dropped.
    pub fn work(mut self, stopped: &Receiver<()>) {
        sandbox::confine(Files::None, None);
        loop {
            let (mut of_auth, mut others): (Vec<_>, Vec<_>) = self
                .due()
                .into_iter()
                .partition(TlsCheck::is_of_auth_server);
            for checks in others
                .chunks_mut(AT_ONCE)
                .chain(of_auth.chunks_mut(AT_ONCE))
            {
                if stopped.try_recv() != Err(TryRecvError::Empty) {
                    return;
                }
                self.run(checks);
            }
            self.publish();
            self.auth_socket
                .check(&self.listeners, &self.user_table, clock::mono());
            if stopped.recv_timeout(PAUSE) != Err(RecvTimeoutError::Timeout) {
                return;
            }
        }
    }

    /// Prepares the checks that are due, and forgets services that have gone or no longer use TLS.
    fn due(&mut self) -> Vec<TlsCheck> {
        let mut planner = Planner::new(
            &mut self.targets,
            &self.listeners,
            self.tls_offers.load_full(),
        );
        let services = planner.services();
        self.records.retain(|service, _| services.contains(service));
        let now = clock::mono();
        // Reading also proves names and services for the verdict, so it goes on without TLS.
        let served = if self.records.is_empty() && now.since(self.outcomes_read) < schedule::ROUND {
            Served::new()
        } else {
            self.outcomes_read = now;
            just_served(self.user_table.outcomes.rows(now))
        };
        let scheduled = self
            .schedule
            .due(&self.records, &served, now, clock::real());
        let mut due = Vec::new();
        for service in services {
            if scheduled.contains(&service) || !self.records.contains_key(&service) {
                match planner.check(service) {
                    Some(check) => due.push(check),
                    None => drop(self.records.remove(&service)),
                }
            }
        }
        due
    }

    fn run(&mut self, checks: &mut [TlsCheck]) {
        let link = self.listeners.link();
        let locators = self.targets.snapshot().locators.clone();
        // `login_source_ips` does not apply to an auth server.
        let any_source = SourceAddresses::default();
        let dialer = match checks.iter().all(TlsCheck::is_of_auth_server) {
            true => Dialer::for_inquiries(&any_source, &locators),
            false => link.inquiry_dialer(&locators),
        };
        let began = clock::mono();
        let date = clock::real();
        let inquiries = checks.iter_mut().map(TlsCheck::inquiry);
        // A lack of descriptors says nothing about a server.
        let results = inquire_all(inquiries, dialer, TIMEOUT).unwrap_or_default();
        for (check, result) in checks.iter().zip(results) {
            let record = self.records.entry(check.service).or_default();
            let outcome = check.outcome(result.err());
            if record.note(check.service, outcome, check.certificates(), began, date) {
                for (other, record) in &mut self.records {
                    if other.1.id() == check.service.1.id() && record.checked < began {
                        record.check_soon();
                    }
                }
            }
        }
    }

    /// Whether all clients of an unreachable relay or auth server can use another one.
    fn has_spare(&self, fault: &TlsFault) -> bool {
        let works = |address| {
            self.records
                .get(&(fault.service, address))
                .is_some_and(|record| record.fault().is_none())
        };
        if fault.service == CheckedService::AuthServer {
            return self.records.keys().any(|(_, address)| works(*address));
        }
        let pools = self.listeners.groups().into_values().flatten();
        pools
            .filter(|pool| pool.addresses().any(|address| address == fault.address))
            .all(|pool| pool.addresses().any(works))
    }

    fn publish(&self) {
        let mut certificates = self.listeners.link().client_certificates();
        let for_clients = self
            .listeners
            .with_services(|services| services.client_authorities.clone());
        certificates.extend(
            for_clients
                .iter()
                .flat_map(|authorities| authorities.in_use())
                .cloned(),
        );
        certificates.extend(
            self.records
                .values()
                .flat_map(Record::certificates)
                .cloned(),
        );
        self.proxy
            .tls
            .watch
            .report(Reporter::TlsChecks, certificates);
        let mut faults: Vec<TlsFault> = self
            .records
            .values()
            .filter_map(Record::fault)
            .cloned()
            .collect();
        for fault in &mut faults {
            if fault.kind == FaultKind::Unreachable && self.has_spare(fault) {
                fault.kind = FaultKind::Bypassed;
            }
        }
        self.proxy.tls.faults.store(Arc::new(faults));
    }
}
