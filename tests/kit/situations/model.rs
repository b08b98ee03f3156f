//! Three proxies and three backends in memory. Made-up clients go through the real outcome log into the real verdict.

use std::net::{IpAddr, Ipv4Addr};
use std::ops::Range;

use homing_api::ring_report::NoAnswer;
use homing_api::verdict::{
    BackendEvidence, BackendUse, CertificateUse, CheckResult, CheckedService, FailureKind,
    ProxyEvidence, ProxyWarning, TierEvidence, TlsCheckFailure, UnknownProxy, Verdict,
    WatchedCertificate, judge,
};
use homing_core::Mono;
use homing_core::findings;
use homing_core::listener_faults::{Ends, ListenerFault};
use homing_core::outcomes::Attempt;
use homing_core::user_hash::Template;
use homing_user_table::outcomes::Outcomes;
use homing_user_table::proven::TableEntry;
use homing_wire::identity::BackendId;
use homing_wire::outcomes::{Fault, UserOutcome, sample_hash};
use homing_wire::upgrade_state::{self, SectionWriter, Transfer, sections};

/// When every staged fault begins, seconds since 1970.
pub const ONSET: u64 = 1_800_000_000;
pub const DAY: u64 = 86_400;

/// The address from which all users log in.
pub const HOME: IpAddr = IpAddr::V4(Ipv4Addr::new(203, 0, 113, 1));
/// An address from which nobody has logged in.
pub const ELSEWHERE: IpAddr = IpAddr::V4(Ipv4Addr::new(203, 0, 113, 2));

pub fn backend(index: usize) -> BackendId {
    [192, 0, 2, 1 + index as u8].into()
}

pub fn proxy(index: usize) -> String {
    format!("198.51.100.{}:9090", 1 + index)
}

/// One login or delivery. Backends and proxies are counted from 0.
#[derive(Clone, Copy)]
pub struct Visit {
    pub user: usize,
    pub backend: usize,
    pub proxy: usize,
    pub protocol: &'static str,
}

/// Users who come in turn, each time to another proxy.
#[derive(Clone, Copy)]
pub struct Crowd {
    pub prefix: &'static str,
    pub users: usize,
    pub per_minute: usize,
    pub protocols: &'static [&'static str],
    /// All have logged in at each proxy long before the model begins.
    pub are_regulars: bool,
    /// What the proxy records. `Failed` stands for a name whose hash is in the user table, and `FailedNewClient` for
    /// such a name from [`ELSEWHERE`]. `None`: nothing.
    pub fate: fn(Visit) -> Option<UserOutcome>,
}

/// The state of the tier, and its clients.
#[derive(Clone)]
pub struct Stage {
    pub proxies: Vec<ProxyEvidence>,
    /// The proxies that give no evidence, each with the time since the ring misses it.
    pub unknown: Vec<(usize, NoAnswer, Option<u64>)>,
    /// The older proxy among the unknown ones is Dovecot's director.
    pub has_deaf_neighbour: bool,
    pub users: Crowd,
    pub strangers: Option<Crowd>,
    /// The proxies start at [`ONSET`], and so have served nobody.
    pub is_new: bool,
    /// The proxies are upgraded at [`ONSET`].
    pub is_upgraded: bool,
    pub username_hash: &'static str,
    /// The situations between [`ONSET`] and this one, each with its seconds.
    pub history: &'static [(&'static str, u64)],
    /// What else each proxy sees in each second.
    pub incident: fn(&Moment<'_>),
}

/// One second at one proxy.
pub struct Moment<'a> {
    pub proxy: usize,
    pub second: u64,
    pub now: Mono,
    pub log: &'a Outcomes,
}

fn ends(host: u8, port: u16) -> Ends {
    Ends {
        peer: [198, 51, 100, 100 + host].into(),
        listener: ([198, 51, 100, 1], port).into(),
    }
}

impl Moment<'_> {
    /// A client logs in at `port`, through the load balancer with this number.
    pub fn log_in_through(&self, balancer: u8, port: u16) {
        self.log.listener_faults.lock().record_login(
            ends(balancer, port),
            Some(self.now),
            self.now,
        );
    }

    /// The first load balancer sends data without a header to port 993.
    pub fn omit_header(&self) {
        self.log
            .listener_faults
            .lock()
            .record_headerless(ends(0, 993), self.now);
    }

    pub fn fail_connection(&self, fault: ListenerFault) {
        self.log
            .listener_faults
            .lock()
            .record(fault, ends(0, 993), self.now);
    }

    /// The second backend accepts one of the `users` for submission, and then says 421.
    pub fn answer_421(&self, users: u64) {
        let name = format!("user{}@example.org", 1 + 3 * (self.second % users));
        let attempt = Attempt {
            user: sample_hash(name.as_bytes()),
            backend: Some(backend(1)),
            protocol: "submission",
        };
        for outcome in [
            UserOutcome::Served,
            UserOutcome::Failed(Fault::BackendError),
        ] {
            self.log.record(attempt, outcome, self.now);
        }
    }

    /// The second backend accepts these of its users, each from an address of its own. It rejects those in `closed`.
    pub fn log_in(&self, users: Range<u8>, closed: Range<u8>) {
        for number in users {
            let client = IpAddr::from([203, 0, 113, 10 + number]);
            let attempt = Attempt {
                user: sample_hash(&[b'u', number / 16, number % 16]),
                backend: Some(backend(1)),
                protocol: "imap",
            };
            if closed.contains(&number) {
                self.log.record_rejected_login(attempt, client, self.now);
            } else {
                self.log.record_login(attempt, client, self.now);
            }
        }
    }

    /// The second backend rejects one of the `users`, who share the `addresses`.
    pub fn reject(&self, users: u64, addresses: u64, are_known: bool) {
        let (attempt, client) = self.next_client(users, addresses, are_known);
        self.log.record_rejected_login(attempt, client, self.now);
    }

    /// One of the second backend's `users`, who share the `addresses`, has too many sessions.
    pub fn reach_limit(&self, users: u64, addresses: u64) {
        let (attempt, client) = self.next_client(users, addresses, true);
        self.log.record_session_limit(attempt, client, self.now);
    }

    fn next_client(&self, users: u64, addresses: u64, are_known: bool) -> (Attempt, IpAddr) {
        let turn = self.second * 3 + self.proxy as u64;
        let client = IpAddr::from([203, 0, 113, 10 + (turn % addresses) as u8]);
        let attempt = Attempt {
            user: 1 + (turn % users) as u32,
            backend: Some(backend(1)),
            protocol: "imap",
        };
        self.log
            .clients
            .remember(attempt.user, if are_known { client } else { HOME });
        (attempt, client)
    }
}

impl Stage {
    pub fn healthy() -> Stage {
        let backends = (0..3).map(|index| BackendEvidence::healthy(backend(index), 20));
        let proxy = ProxyEvidence {
            backends: backends.collect(),
            checked_protocols: ["imap".to_owned()].into(),
            ..ProxyEvidence::default()
        };
        Stage {
            proxies: vec![proxy; 3],
            unknown: Vec::new(),
            has_deaf_neighbour: false,
            users: Crowd {
                prefix: "user",
                users: 60,
                per_minute: 240,
                protocols: &["imap", "lmtp"],
                are_regulars: false,
                fate: |_| Some(UserOutcome::Served),
            },
            strangers: None,
            is_new: false,
            is_upgraded: false,
            username_hash: "%Lu",
            history: &[],
            incident: |_| {},
        }
    }

    /// The same site without its faults and strangers.
    pub fn repaired(&self) -> Stage {
        let mut stage = Stage::healthy();
        stage.proxies.truncate(self.proxies.len());
        stage.users = Crowd {
            fate: stage.users.fate,
            ..self.users
        };
        stage
    }

    pub fn each_proxy(&mut self, change: impl Fn(&mut ProxyEvidence)) {
        self.proxies.iter_mut().for_each(change);
    }

    /// Sets how many users the user table has at each backend.
    pub fn set_table_users(&mut self, users: u64) {
        for backend in self
            .proxies
            .iter_mut()
            .flat_map(|proxy| &mut proxy.backends)
        {
            backend.users = users;
        }
    }

    pub fn lose_proxy(&mut self, index: usize) {
        self.unknown.push((index, NoAnswer::Timeout, Some(ONSET)));
    }

    pub fn fail_checks(&mut self, backend: usize, usage: BackendUse, is_full: bool) {
        self.each_proxy(|proxy| {
            proxy.backends[backend].usage = usage;
            proxy.backends[backend].check = CheckResult::Fails {
                since: ONSET,
                why: "timed out".to_owned(),
                is_full,
                protocols: vec!["imap".to_owned()],
                other_logins_pass: false,
                is_after_login: false,
                is_rejected: false,
            };
        });
    }

    /// The backend accepts the login of its check, and does not open INBOX.
    pub fn lose_storage(&mut self, backend: usize, usage: BackendUse) {
        self.fail_checks(backend, usage, false);
        self.each_proxy(|proxy| {
            if let CheckResult::Fails { is_after_login, .. } = &mut proxy.backends[backend].check {
                *is_after_login = true;
            }
        });
    }

    /// The backend rejects the password of its check.
    pub fn reject_check(&mut self, backend: usize) {
        self.fail_checks(backend, BackendUse::InUse, false);
        self.each_proxy(|proxy| {
            if let CheckResult::Fails { is_rejected, .. } = &mut proxy.backends[backend].check {
                *is_rejected = true;
            }
        });
    }

    pub fn fail_promotion(&mut self) {
        let warning = ProxyWarning::of(findings::promote_failed("eu", "exit status 1"));
        self.each_proxy(|proxy| proxy.warnings.extend(warning.clone()));
    }

    pub fn fail_tls_checks(&mut self, proxy: usize) {
        self.proxies[proxy]
            .watched
            .tls_failures
            .extend((0..3).map(|index| TlsCheckFailure {
                backend: backend(index),
                service: CheckedService::Logins,
                kind: FailureKind::Tls,
                protocol: Some("imap".to_owned()),
                since: ONSET,
                why: "its certificate has expired".to_owned(),
            }));
    }

    pub fn add_certificate(&mut self, proxy: usize, used_for: CertificateUse, expires: u64) {
        self.proxies[proxy]
            .watched
            .certificates
            .push(WatchedCertificate {
                used_for,
                name: "/etc/homing/mail.pem".to_owned(),
                renew_by: expires - 21 * DAY,
                expires,
                defect: None,
            });
    }

    /// Lets `names` further names try to log in, five times as often as all users together.
    pub fn add_strangers(&mut self, names: usize, fate: fn(Visit) -> Option<UserOutcome>) {
        self.strangers = Some(Crowd {
            prefix: "other",
            users: names,
            per_minute: 1200,
            protocols: &["imap"],
            are_regulars: false,
            fate,
        });
    }

    /// As [`Stage::add_strangers`], for further users who have logged in before.
    pub fn add_regulars(&mut self, users: usize, fate: fn(Visit) -> Option<UserOutcome>) {
        self.add_strangers(users, fate);
        self.strangers = self.strangers.map(|crowd| Crowd {
            are_regulars: true,
            ..crowd
        });
    }
}

/// The outcomes of the process that takes over from `old`.
fn upgraded(old: &Outcomes) -> Outcomes {
    let mut restored = Default::default();
    SectionWriter::run(old, upgrade_state::Stage::Serving, |payload| {
        assert!(sections(&payload).all(|section| Outcomes::restore(&mut restored, section)));
    });
    let new = Outcomes::default();
    new.resume(restored);
    new
}

/// The clock, the proxies' logs and the last verdict.
pub struct Model {
    now: u64,
    /// The verdict is requested this many nanoseconds after the full second.
    pub lateness: u64,
    logs: [Outcomes; 4],
    previous: Option<Verdict>,
}

impl Model {
    /// A tier that has been well until [`ONSET`], and has then gone through the history of the `stage`.
    pub fn before(stage: &Stage) -> Model {
        let mut model = Model {
            now: ONSET - 60,
            lateness: 0,
            logs: Default::default(),
            previous: None,
        };
        if stage.is_new {
            model.now = ONSET;
        } else {
            for _ in 0..3 {
                model.run(&stage.repaired(), 20);
            }
        }
        if stage.is_upgraded {
            model.upgrade();
        }
        for &(name, seconds) in stage.history {
            model.run(&super::situation(name).stage(), seconds);
        }
        model
    }

    /// Upgrades all proxies.
    pub fn upgrade(&mut self) {
        self.logs = self.logs.each_ref().map(upgraded);
    }

    /// Lets the clients come for `seconds`, and then asks for the verdict.
    pub fn run(&mut self, stage: &Stage, seconds: u64) -> Verdict {
        for _ in 0..seconds {
            self.now += 1;
            for crowd in stage.strangers.iter().chain([&stage.users]) {
                self.serve(crowd, stage);
            }
            for (proxy, log) in self.logs.iter().enumerate() {
                (stage.incident)(&Moment {
                    proxy,
                    second: self.now,
                    now: Mono(self.now * Mono::SECOND),
                    log,
                });
            }
        }
        let verdict = judge(&self.evidence(stage), self.previous.as_ref());
        self.previous
            .insert(verdict.expect("a proxy answers"))
            .clone()
    }

    /// The verdict of a proxy that has never been asked. [`Model::run`] asks the first proxy.
    pub fn ask_another_proxy(&self, stage: &Stage) -> Verdict {
        let mut tier = self.evidence(stage);
        if let Some(previous) = &self.previous {
            tier.proxies[0].1.pauses.clone_from(&previous.pauses);
        }
        judge(&tier, None).expect("a proxy answers")
    }

    fn serve(&self, crowd: &Crowd, stage: &Stage) {
        let proxies = stage.proxies.len();
        let template = Template::parse(stage.username_hash, &|_| None).unwrap();
        let domain = template.hash(b"@example.org", &mut Vec::new());
        let found = TableEntry::new(domain, &template, true);
        let missing = TableEntry::new(domain, &template, false);
        let now = Mono(self.now * Mono::SECOND);
        let visits_until = |second: u64| second as usize * crowd.per_minute / 60;
        for number in visits_until(self.now)..visits_until(self.now + 1) {
            let user = number % crowd.users;
            let hash = sample_hash(format!("{}{user}@example.org", crowd.prefix).as_bytes());
            for &protocol in crowd.protocols {
                let visit = Visit {
                    user,
                    backend: user % 3,
                    proxy: (user / 3 + number / crowd.users) % proxies,
                    protocol,
                };
                let attempt = Attempt {
                    user: hash,
                    backend: (protocol != "lookup").then(|| backend(visit.backend)),
                    protocol,
                };
                let log = &self.logs[visit.proxy];
                let from = |client| (protocol != "lmtp").then_some(client);
                let fate = (crowd.fate)(visit);
                if let Some(client) = from(HOME)
                    && (crowd.are_regulars || fate == Some(UserOutcome::Served))
                {
                    log.clients.remember(hash, client);
                }
                match fate {
                    Some(UserOutcome::FailedNewClient(fault)) => {
                        log.record_failure(attempt, from(ELSEWHERE), fault, found, now)
                    }
                    Some(UserOutcome::Served) => {
                        log.record(attempt, UserOutcome::Served, now);
                    }
                    Some(UserOutcome::Failed(fault)) => {
                        log.record_failure(attempt, from(HOME), fault, found, now)
                    }
                    Some(UserOutcome::FailedUnproven(fault)) => {
                        log.record_failure(attempt, from(HOME), fault, missing, now)
                    }
                    None => {}
                }
            }
        }
    }

    fn evidence(&self, stage: &Stage) -> TierEvidence {
        let now = Mono(self.now * Mono::SECOND + self.lateness);
        let mut tier = TierEvidence {
            has_deaf_neighbour: stage.has_deaf_neighbour,
            now: self.now,
            ..TierEvidence::default()
        };
        for (index, state) in stage.proxies.iter().enumerate() {
            let proxy = proxy(index);
            if let Some(&(_, reason, since)) =
                stage.unknown.iter().find(|(unknown, ..)| *unknown == index)
            {
                tier.unknown.push((UnknownProxy { proxy, reason }, since));
                continue;
            }
            let mut evidence = ProxyEvidence {
                outcomes: self.logs[index].rows(now),
                earlier_outcomes: self.logs[index].earlier_rows(now),
                rejected_logins: self.logs[index].rejected_logins(now),
                quiet_backends: self.logs[index].quiet_backends(now),
                regular_users: self.logs[index].regular_users(now),
                knows_clients: !self.logs[index].clients.is_empty(),
                proven_services: self.logs[index].proven_services(),
                ..state.clone()
            };
            let passes = |backend: &BackendEvidence| backend.check == CheckResult::Passes;
            let passes_elsewhere = evidence.backends.iter().any(passes);
            for backend in &mut evidence.backends {
                backend.failing_users =
                    self.logs[index].failing_users(backend.id, passes_elsewhere, now);
            }
            let faults = self.logs[index].listener_faults.lock().current(now);
            evidence.warnings.extend(faults.into_iter().map(Into::into));
            tier.proxies.push((proxy, evidence.fit(self.now)));
        }
        tier
    }
}
