//! What can happen to a tier, each with the verdict that it must get.
//!
//! All rows run against the pure verdict, in [`model`]. Some also run on three real proxies.

pub mod model;

use homing_api::ring_report::NoAnswer;
use homing_api::verdict::Answer::{AtRisk, No, Partly};
use homing_api::verdict::{Answer, BackendUse, Cause, CertificateUse, CheckResult, Standing};
use homing_core::failures::Reason;
use homing_core::listener_faults::ListenerFault;
use homing_wire::home::HomeFault;
use homing_wire::outcomes::UserOutcome::{Failed, FailedNewClient, FailedUnproven, Served};
use homing_wire::outcomes::{Fault, UserOutcome};

use Blamed::{AllBackends, AllProxies, Backend, Nobody, Proxy};
use model::{DAY, ONSET, Stage, backend};

/// The culprits of the first finding. Backends and proxies are counted from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blamed {
    Nobody,
    Backend(usize),
    AllBackends,
    Proxy(usize),
    AllProxies,
}

pub struct Situation {
    pub name: &'static str,
    pub answer: Answer,
    /// The cause of the first finding. `None`: the answer is yes.
    pub cause: Option<Cause>,
    pub culprit: Blamed,
    change: fn(&mut Stage),
}

impl Situation {
    /// The situation in the model.
    pub fn stage(&self) -> Stage {
        let mut stage = Stage::healthy();
        (self.change)(&mut stage);
        stage
    }
}

/// The row with this name.
pub fn situation(name: &str) -> &'static Situation {
    let found = SITUATIONS.iter().find(|situation| situation.name == name);
    found.unwrap_or_else(|| panic!("no situation is called {name}"))
}

const fn fault(
    name: &'static str,
    answer: Answer,
    cause: Cause,
    culprit: Blamed,
    change: fn(&mut Stage),
) -> Situation {
    Situation {
        name,
        answer,
        cause: Some(cause),
        culprit,
        change,
    }
}

const fn harmless(name: &'static str, change: fn(&mut Stage)) -> Situation {
    Situation {
        name,
        answer: Answer::Yes,
        cause: None,
        culprit: Nobody,
        change,
    }
}

pub fn fails_if(fails: bool, fault: Fault) -> Option<UserOutcome> {
    Some(if fails { Failed(fault) } else { Served })
}

pub static SITUATIONS: &[Situation] = &[
    harmless("healthy", |_| {}),
    harmless("idle", |stage| {
        stage.users.per_minute = 0;
    }),
    fault(
        "backend certificates expired",
        No,
        Cause::BackendTls,
        AllBackends,
        |stage| {
            stage.users.fate = |_| fails_if(true, Fault::BackendTls);
        },
    ),
    fault(
        "backend certificates expired, idle",
        No,
        Cause::BackendTls,
        AllBackends,
        |stage| {
            stage.users.per_minute = 0;
            (0..3).for_each(|proxy| stage.fail_tls_checks(proxy));
        },
    ),
    fault(
        "wrong CA at one proxy, idle",
        Partly,
        Cause::BackendTls,
        Proxy(1),
        |stage| {
            stage.users.per_minute = 0;
            stage.fail_tls_checks(1);
        },
    ),
    fault(
        "full disk",
        Partly,
        Cause::DeliveriesDeferred,
        Backend(1),
        |stage| {
            stage.users.fate = |visit| {
                fails_if(
                    visit.backend == 1 && visit.protocol == "lmtp",
                    Fault::Deferred,
                )
            };
        },
    ),
    fault(
        "all disks full",
        Partly,
        Cause::DeliveriesDeferred,
        AllBackends,
        |stage| {
            stage.users.fate = |visit| fails_if(visit.protocol == "lmtp", Fault::Deferred);
        },
    ),
    fault("full spool", Partly, Cause::SpoolFails, Proxy(1), |stage| {
        stage.users.fate =
            |visit| fails_if(visit.proxy == 1 && visit.protocol == "lmtp", Fault::Spool);
    }),
    fault(
        "backend fails logins",
        Partly,
        Cause::LoginsFail,
        Backend(1),
        |stage| {
            stage.users.fate = |visit| {
                fails_if(
                    visit.backend == 1 && visit.protocol == "imap",
                    Fault::BackendError,
                )
            };
        },
    ),
    fault(
        "backend fails a third of a million users",
        Partly,
        Cause::LoginsFail,
        Backend(1),
        |stage| {
            stage.users.users = 3_000_000;
            stage.users.are_regulars = true;
            stage.users.per_minute = 6000;
            stage.users.protocols = &["imap"];
            stage.users.fate = |visit| fails_if(visit.user % 9 == 1, Fault::BackendError);
        },
    ),
    fault(
        "all backends fail logins",
        No,
        Cause::LoginsFail,
        AllBackends,
        |stage| {
            stage.users.fate = |visit| fails_if(visit.protocol == "imap", Fault::BackendError);
        },
    ),
    fault(
        "all three users fail",
        No,
        Cause::LoginsFail,
        AllBackends,
        |stage| {
            stage.users.users = 3;
            stage.users.per_minute = 9;
            stage.users.fate = |_| fails_if(true, Fault::BackendError);
        },
    ),
    fault(
        "two of six users fail",
        Partly,
        Cause::LoginsFail,
        Backend(1),
        |stage| {
            stage.users.users = 6;
            stage.users.per_minute = 18;
            stage.users.fate = |visit| fails_if(visit.backend == 1, Fault::BackendError);
        },
    ),
    fault(
        "all logins fail, and the user table is empty",
        No,
        Cause::LoginsFail,
        AllBackends,
        |stage| {
            stage.set_table_users(0);
            stage.users.fate = |_| Some(FailedUnproven(Fault::BackendError));
        },
    ),
    fault(
        "only POP3 fails",
        Partly,
        Cause::BackendUnreachable,
        AllBackends,
        |stage| {
            stage.users.protocols = &["imap", "pop3"];
            stage.users.fate =
                |visit| fails_if(visit.protocol == "pop3", Fault::BackendUnreachable);
        },
    ),
    fault(
        "one proxy cannot reach a backend",
        Partly,
        Cause::BackendUnreachable,
        Proxy(1),
        |stage| {
            stage.users.fate = |visit| {
                fails_if(
                    visit.backend == 1 && visit.proxy == 1,
                    Fault::BackendUnreachable,
                )
            };
        },
    ),
    fault(
        "slow backend",
        Partly,
        Cause::LoginsSlow,
        Backend(1),
        |stage| {
            stage.users.fate =
                |visit| fails_if(visit.backend == 1 && visit.protocol == "imap", Fault::Slow);
        },
    ),
    fault(
        "full dovecot",
        Partly,
        Cause::BackendFull,
        Backend(1),
        |stage| {
            stage.fail_checks(1, BackendUse::InUse, true);
            stage.users.fate = |visit| fails_if(visit.backend == 1, Fault::BackendUnreachable);
        },
    ),
    fault(
        "dead backend, idle",
        Partly,
        Cause::ChecksFail,
        Backend(1),
        |stage| {
            stage.users.per_minute = 0;
            stage.fail_checks(1, BackendUse::InUse, false);
        },
    ),
    fault(
        "backend failed over",
        AtRisk,
        Cause::ChecksFail,
        Backend(1),
        |stage| {
            stage.fail_checks(1, BackendUse::FailedOver, false);
            stage.users.fate = |visit| (visit.backend != 1).then_some(Served);
        },
    ),
    fault(
        "only the check fails",
        AtRisk,
        Cause::ChecksFail,
        Backend(1),
        |stage| {
            stage.fail_checks(1, BackendUse::InUse, false);
        },
    ),
    fault(
        "dead auth server",
        No,
        Cause::AuthFails,
        AllProxies,
        |stage| {
            stage.users.fate = |visit| fails_if(visit.protocol == "imap", Fault::Auth);
        },
    ),
    fault(
        "auth fails at one proxy",
        Partly,
        Cause::AuthFails,
        Proxy(1),
        |stage| {
            stage.users.fate = |visit| fails_if(visit.proxy == 1, Fault::Auth);
        },
    ),
    fault(
        "director, auth socket gone",
        No,
        Cause::AuthFails,
        AllProxies,
        |stage| {
            stage.users.protocols = &["lookup"];
            stage.users.fate = |_| None;
            stage.each_proxy(|proxy| proxy.rejections = vec![(Fault::Auth, 8)]);
        },
    ),
    fault(
        "director, lookups time out",
        Partly,
        Cause::RingStalled,
        Proxy(1),
        |stage| {
            stage.users.protocols = &["lookup"];
            stage.users.fate = |visit| fails_if(visit.proxy == 1, Fault::Ring);
        },
    ),
    fault(
        "director, all backends dead",
        No,
        Cause::ChecksFail,
        AllBackends,
        |stage| {
            stage.users.protocols = &["lookup"];
            (0..3).for_each(|backend| stage.fail_checks(backend, BackendUse::InUse, false));
        },
    ),
    fault(
        "proxy certificate expired",
        Partly,
        Cause::CertificateInvalid,
        Proxy(1),
        |stage| {
            stage.add_certificate(1, CertificateUse::Mail, ONSET);
        },
    ),
    fault(
        "all proxy certificates expired",
        No,
        Cause::CertificateInvalid,
        AllProxies,
        |stage| {
            stage.users.fate = |_| None;
            (0..3).for_each(|proxy| stage.add_certificate(proxy, CertificateUse::Mail, ONSET));
        },
    ),
    fault(
        "backend certificate expires soon",
        AtRisk,
        Cause::CertificateExpires,
        Backend(1),
        |stage| {
            let shown = CertificateUse::Backend {
                backend: backend(1),
                is_verified: true,
            };
            stage.add_certificate(0, shown, ONSET + 2 * DAY);
        },
    ),
    harmless("certificate valid for a month", |stage| {
        stage.add_certificate(1, CertificateUse::Mail, ONSET + 30 * DAY);
    }),
    harmless("customer certificate expired", |stage| {
        stage.add_certificate(1, CertificateUse::Customer, ONSET);
    }),
    fault(
        "backend not in the ring",
        AtRisk,
        Cause::BackendMissing,
        Nobody,
        |stage| {
            stage.proxies[1]
                .watched
                .missing_backends
                .push("192.0.2.4".to_owned());
        },
    ),
    fault(
        "tag without a backend",
        Partly,
        Cause::NoBackend,
        Nobody,
        |stage| {
            stage.each_proxy(|proxy| proxy.closed_tags.push("east".to_owned()));
        },
    ),
    fault(
        "dead proxy",
        AtRisk,
        Cause::ProxySilent,
        Proxy(1),
        |stage| {
            stage.lose_proxy(1);
        },
    ),
    fault(
        "fenced proxy",
        Partly,
        Cause::ProxyFenced,
        Proxy(1),
        |stage| {
            stage.proxies[1].standing = Standing::Fenced;
            stage.users.fate = |visit| fails_if(visit.proxy == 1, Fault::Fenced);
        },
    ),
    fault(
        "fenced proxy without clients",
        AtRisk,
        Cause::ProxyFenced,
        Proxy(1),
        |stage| {
            stage.proxies[1].standing = Standing::Fenced;
            stage.users.fate = |visit| (visit.proxy != 1).then_some(Served);
        },
    ),
    fault(
        "last proxy fenced",
        No,
        Cause::ProxyFenced,
        Proxy(1),
        |stage| {
            stage.users.per_minute = 0;
            stage.proxies[1].standing = Standing::Fenced;
            stage.lose_proxy(0);
            stage.lose_proxy(2);
        },
    ),
    fault(
        "two proxies with fencing",
        AtRisk,
        Cause::NoRedundancy,
        Nobody,
        |stage| {
            stage.proxies.truncate(2);
            stage.each_proxy(|proxy| proxy.has_fencing = true);
        },
    ),
    harmless("two proxies that may be halves", |stage| {
        stage.proxies.truncate(2);
        stage.each_proxy(|proxy| (proxy.has_fencing, proxy.may_be_half) = (true, true));
    }),
    harmless("two proxies and a witness", |stage| {
        stage.each_proxy(|proxy| proxy.has_fencing = true);
        stage.proxies[2].is_witness = true;
    }),
    fault(
        "one of two proxies drained",
        AtRisk,
        Cause::NoRedundancy,
        Nobody,
        |stage| {
            stage.proxies[2].is_witness = true;
            stage.proxies[1].standing = Standing::Draining;
        },
    ),
    fault(
        "all proxies drained",
        No,
        Cause::NoProxy,
        AllProxies,
        |stage| {
            stage.users.per_minute = 0;
            stage.each_proxy(|proxy| proxy.standing = Standing::Draining);
        },
    ),
    harmless("single proxy", |stage| {
        stage.proxies.truncate(1);
        stage.each_proxy(|proxy| proxy.has_fencing = true);
    }),
    harmless("password attack", |stage| {
        stage.add_strangers(1000, |visit| {
            let reasons = [
                Reason::Credentials,
                Reason::ClientLeft,
                Reason::ClientRequest,
                Reason::ClientNoTls,
            ];
            reasons[visit.user % 4].fault().map(Failed)
        });
    }),
    harmless("invented names upset the passdb", |stage| {
        stage.users.users = 6;
        stage.users.per_minute = 18;
        stage.add_strangers(100_000, |_| Some(FailedUnproven(Fault::BackendError)));
    }),
    fault(
        "invented names at a quiet site",
        AtRisk,
        Cause::LoginsFail,
        AllBackends,
        |stage| {
            stage.users.fate = |_| None;
            stage.add_strangers(100_000, |_| Some(FailedUnproven(Fault::BackendError)));
        },
    ),
    fault(
        "invented names, and the user table is empty",
        AtRisk,
        Cause::LoginsFail,
        AllBackends,
        |stage| {
            stage.set_table_users(0);
            stage.users.fate = |_| None;
            stage.add_strangers(100_000, |_| Some(FailedUnproven(Fault::BackendError)));
        },
    ),
    fault(
        "invented names upset the auth service of a large site",
        AtRisk,
        Cause::AuthFails,
        AllProxies,
        |stage| {
            stage.set_table_users(1000);
            stage.users.fate = |_| None;
            stage.add_strangers(100_000, |_| Some(FailedUnproven(Fault::Auth)));
        },
    ),
    fault(
        "invented names and one broken mailbox",
        AtRisk,
        Cause::LoginsFail,
        AllBackends,
        |stage| {
            stage.users.fate = |visit| (visit.user == 1).then_some(Failed(Fault::BackendError));
            stage.add_strangers(100_000, |_| Some(FailedUnproven(Fault::BackendError)));
        },
    ),
    fault(
        "invented names, hashed by domain",
        AtRisk,
        Cause::LoginsFail,
        AllBackends,
        |stage| {
            stage.username_hash = "%Ld";
            stage.users.fate = |_| None;
            stage.add_strangers(100_000, |_| Some(Failed(Fault::BackendError)));
        },
    ),
    fault(
        "all logins fail, hashed by domain",
        No,
        Cause::LoginsFail,
        AllBackends,
        |stage| {
            stage.username_hash = "%Ld";
            stage.users.fate = |_| Some(Failed(Fault::BackendError));
        },
    ),
    fault(
        "all logins have failed since the start",
        AtRisk,
        Cause::LoginsFail,
        AllBackends,
        |stage| {
            stage.is_new = true;
            stage.users.fate = |_| Some(FailedUnproven(Fault::BackendError));
        },
    ),
    fault(
        "all recipients were deferred since the start",
        AtRisk,
        Cause::DeliveriesDeferred,
        AllBackends,
        |stage| {
            stage.is_new = true;
            stage.users.protocols = &["lmtp"];
            stage.users.fate = |_| Some(FailedUnproven(Fault::Deferred));
        },
    ),
    fault(
        "invented names at a port that was never open",
        AtRisk,
        Cause::BackendUnreachable,
        Backend(1),
        |stage| {
            stage.users.protocols = &["pop3"];
            stage.users.fate = |_| None;
            stage.set_table_users(0);
            stage.add_strangers(600, |visit| {
                (visit.backend == 1).then_some(FailedUnproven(Fault::BackendUnreachable))
            });
        },
    ),
    fault(
        "real names at a port that was never open",
        AtRisk,
        Cause::BackendUnreachable,
        Backend(1),
        |stage| {
            stage.is_new = true;
            stage.users.protocols = &["imap", "pop3"];
            stage.users.fate = |visit| {
                fails_if(
                    visit.backend == 1 && visit.protocol == "pop3",
                    Fault::BackendUnreachable,
                )
            };
        },
    ),
    fault(
        "backend without checks has never worked",
        Partly,
        Cause::BackendUnreachable,
        Backend(1),
        |stage| {
            stage.is_new = true;
            stage.users.are_regulars = true;
            stage.each_proxy(|proxy| proxy.backends[1].check = CheckResult::Unknown);
            stage.users.fate = |visit| fails_if(visit.backend == 1, Fault::BackendUnreachable);
        },
    ),
    fault(
        "first probes fail at all proxies",
        AtRisk,
        Cause::ChecksFail,
        Backend(1),
        |stage| {
            stage.users.fate = |_| None;
            stage.each_proxy(|proxy| proxy.backends[1].check = CheckResult::BeginsToFail);
        },
    ),
    harmless("one probe fails at one proxy", |stage| {
        stage.proxies[0].backends[1].check = CheckResult::BeginsToFail;
    }),
    harmless("invented names in an idle protocol", |stage| {
        stage.users.protocols = &["pop3"];
        stage.add_strangers(100_000, |_| Some(FailedUnproven(Fault::BackendUnreachable)));
    }),
    harmless("unknown recipients are deferred", |stage| {
        stage.is_new = true;
        stage.set_table_users(0);
        stage.users.protocols = &["lmtp"];
        stage.users.fate = |visit| {
            Some(if visit.user < 30 {
                Served
            } else {
                FailedUnproven(Fault::Deferred)
            })
        };
    }),
    fault(
        "userdb defers all recipients",
        Partly,
        Cause::DeliveriesDeferred,
        AllBackends,
        |stage| {
            stage.users.protocols = &["lmtp"];
            stage.users.fate = |_| Some(FailedUnproven(Fault::Deferred));
        },
    ),
    fault(
        "LMTP check fails while logins work",
        Partly,
        Cause::ChecksFail,
        Backend(1),
        |stage| {
            stage.users.protocols = &["imap"];
            stage.each_proxy(|proxy| {
                proxy.backends[1].check = CheckResult::Fails {
                    since: ONSET,
                    why: "connection refused".to_owned(),
                    is_full: false,
                    protocols: vec!["lmtp".to_owned()],
                    other_logins_pass: true,
                    is_after_login: false,
                    is_rejected: false,
                }
            });
        },
    ),
    fault(
        "proxy answers no queries",
        AtRisk,
        Cause::ProxySilent,
        Proxy(1),
        |stage| stage.unknown.push((1, NoAnswer::Timeout, None)),
    ),
    fault(
        "dead auth server, and the users have expired",
        No,
        Cause::AuthFails,
        AllProxies,
        |stage| {
            stage.set_table_users(1000);
            stage.users.fate = |_| Some(FailedUnproven(Fault::Auth));
        },
    ),
    harmless("suspended users", |stage| {
        stage.add_strangers(50, |_| {
            Reason::Home(HomeFault::Suspended).fault().map(Failed)
        });
    }),
    harmless("user over quota", |stage| {
        stage.users.fate = |visit| (visit.user != 1 || visit.protocol != "lmtp").then_some(Served);
    }),
    harmless("one broken mailbox", |stage| {
        stage.users.per_minute = 0;
        stage.add_regulars(1, |_| Some(Failed(Fault::BackendError)));
    }),
    harmless("one user fails at all proxies", |stage| {
        stage.users.per_minute = 0;
        stage.add_regulars(1, |_| Some(Failed(Fault::Auth)));
    }),
    harmless("twelve broken mailboxes among millions", |stage| {
        stage.users.users = 3_000_000;
        stage.users.per_minute = 6000;
        stage.users.protocols = &["imap"];
        stage.add_regulars(12, |_| Some(Failed(Fault::BackendError)));
    }),
    harmless("backend drain", |stage| {
        stage.fail_checks(1, BackendUse::Unused, false);
        stage.users.fate = |visit| (visit.backend != 1).then_some(Served);
    }),
    harmless("proxy drain", |stage| {
        stage.each_proxy(|proxy| proxy.has_fencing = true);
        stage.proxies[1].standing = Standing::Draining;
    }),
    harmless("upgraded proxy joins its ring", |stage| {
        stage.each_proxy(|proxy| proxy.has_fencing = true);
        stage.proxies[1].standing = Standing::Starting;
    }),
    fault(
        "proxy stays outside its ring",
        AtRisk,
        Cause::RingStalled,
        Proxy(1),
        |stage| stage.proxies[1].standing = Standing::Outside,
    ),
    harmless("rolling upgrade", |stage| {
        stage.each_proxy(|proxy| proxy.has_fencing = true);
        stage.proxies[1].standing = Standing::Starting;
        stage.unknown.push((2, NoAnswer::Unsupported, None));
    }),
    fault(
        "proxy answers no queries beside an older one",
        AtRisk,
        Cause::ProxySilent,
        Proxy(1),
        |stage| {
            stage.unknown = vec![
                (1, NoAnswer::Timeout, None),
                (2, NoAnswer::Unsupported, None),
            ];
        },
    ),
    harmless("proxy behind Dovecot's director", |stage| {
        stage.proxies.push(stage.proxies[0].clone());
        stage.has_deaf_neighbour = true;
        stage.unknown = vec![
            (1, NoAnswer::Unsupported, None),
            (2, NoAnswer::Timeout, None),
        ];
    }),
    fault(
        "real names with odd passwords upset the passdb",
        AtRisk,
        Cause::LoginsFail,
        AllBackends,
        |stage| {
            stage.users.protocols = &["imap"];
            stage.users.fate = |_| Some(FailedNewClient(Fault::BackendError));
        },
    ),
    fault(
        "two real names upset a passdb",
        AtRisk,
        Cause::LoginsFail,
        Backend(1),
        |stage| {
            stage.users.users = 6;
            stage.users.per_minute = 18;
            stage.users.protocols = &["imap"];
            stage.users.fate = |visit| match visit.backend {
                1 => Some(FailedNewClient(Fault::BackendError)),
                _ => Some(Served),
            };
        },
    ),
    fault(
        "a flood with real names is turned away",
        AtRisk,
        Cause::ProxyFull,
        AllProxies,
        |stage| {
            stage.add_strangers(1000, |_| Some(FailedNewClient(Fault::Limit)));
        },
    ),
    fault(
        "a flood with real names waits for the backends",
        AtRisk,
        Cause::LoginsSlow,
        AllBackends,
        |stage| {
            stage.add_strangers(1000, |_| Some(FailedNewClient(Fault::Slow)));
        },
    ),
    fault(
        "a flood keeps users out",
        Partly,
        Cause::ProxyFull,
        Proxy(1),
        |stage| {
            stage.users.protocols = &["imap"];
            stage.users.fate = |visit| fails_if(visit.proxy == 1, Fault::Limit);
            stage.add_strangers(1000, |visit| {
                (visit.proxy == 1).then_some(FailedNewClient(Fault::Limit))
            });
        },
    ),
    fault(
        "a passdb dies right after an upgrade",
        Partly,
        Cause::LoginsFail,
        Backend(1),
        |stage| {
            stage.is_upgraded = true;
            stage.users.protocols = &["imap"];
            stage.users.fate = |visit| fails_if(visit.backend == 1, Fault::BackendError);
        },
    ),
    fault(
        "a userdb dies right after an upgrade",
        Partly,
        Cause::DeliveriesDeferred,
        AllBackends,
        |stage| {
            stage.is_upgraded = true;
            stage.users.protocols = &["lmtp"];
            stage.users.fate = |_| Some(FailedUnproven(Fault::Deferred));
        },
    ),
    fault(
        "dead auth server, and all proxies have restarted",
        No,
        Cause::AuthFails,
        AllProxies,
        |stage| {
            stage.is_new = true;
            stage.users.protocols = &["imap"];
            stage.users.fate = |_| Some(Failed(Fault::Auth));
        },
    ),
    harmless("backend repaired, and no user returns", |stage| {
        stage.history = &[("backend fails logins", 120), ("idle", 45)];
        stage.users.fate = |_| None;
    }),
    harmless("disk repaired, and no mail comes", |stage| {
        stage.history = &[("full disk", 120), ("idle", 45)];
        stage.users.fate = |_| None;
    }),
    harmless("auth server repaired, and no user returns", |stage| {
        stage.history = &[("dead auth server", 120), ("idle", 45)];
        stage.users.fate = |_| None;
    }),
    fault(
        "the same users fail again after minutes",
        Partly,
        Cause::LoginsFail,
        Backend(1),
        |stage| {
            stage.history = &[
                ("backend fails logins", 45),
                ("idle", 180),
                ("backend fails logins", 45),
                ("idle", 180),
            ];
            stage.users.fate = |_| None;
        },
    ),
    harmless("a second outage after a success is no relapse", |stage| {
        stage.history = &[
            ("full disk", 30),
            ("idle", 60),
            ("healthy", 5),
            ("full disk", 30),
            ("idle", 45),
        ];
        stage.users.fate = |_| None;
    }),
    harmless("a stranger causes no relapse", |stage| {
        stage.history = &[
            ("backend fails logins", 30),
            ("idle", 60),
            ("real names with odd passwords upset the passdb", 10),
            ("idle", 45),
        ];
        stage.users.fate = |_| None;
    }),
    harmless("traffic dips after a repair", |stage| {
        stage.history = &[
            ("backend fails logins", 15),
            ("idle", 12),
            ("other users come", 2),
            ("idle", 5),
        ];
        stage.users.fate = |_| None;
    }),
    harmless("other users come", |stage| {
        stage.users.fate = |_| None;
        stage.add_regulars(1000, |_| Some(Served));
    }),
    fault(
        "the fault returns after other users were served",
        Partly,
        Cause::LoginsFail,
        Backend(1),
        |stage| {
            stage.history = situation("traffic dips after a repair").stage().history;
            stage.users = situation("backend fails logins").stage().users;
        },
    ),
    fault(
        "one mount is dead, and logins are accepted",
        Partly,
        Cause::ChecksFail,
        Backend(1),
        |stage| stage.lose_storage(1, BackendUse::InUse),
    ),
    fault(
        "all mounts are dead, and logins are accepted",
        No,
        Cause::ChecksFail,
        AllBackends,
        |stage| (0..3).for_each(|backend| stage.lose_storage(backend, BackendUse::InUse)),
    ),
    fault(
        "backend with a dead mount failed over",
        AtRisk,
        Cause::ChecksFail,
        Backend(1),
        |stage| {
            stage.lose_storage(1, BackendUse::FailedOver);
            stage.users.fate = |visit| (visit.backend != 1).then_some(Served);
        },
    ),
    fault(
        "the password of the check has changed",
        AtRisk,
        Cause::ChecksFail,
        AllBackends,
        |stage| (0..3).for_each(|backend| stage.fail_checks(backend, BackendUse::InUse, false)),
    ),
    fault(
        "the check's account expires at night, and two users mistype",
        AtRisk,
        Cause::ChecksFail,
        AllBackends,
        |stage| {
            stage.users.fate = |_| None;
            stage.incident = |moment| moment.reject(2, 2, true);
            (0..3).for_each(|backend| stage.reject_check(backend));
        },
    ),
    fault(
        "the check and the users of a webmail are rejected",
        Partly,
        Cause::ChecksFail,
        Backend(1),
        |stage| {
            stage.users.fate = |visit| (visit.backend != 1).then_some(Served);
            stage.incident = |moment| moment.reject(3, 1, true);
            stage.reject_check(1);
        },
    ),
    harmless("drained backend is unmounted", |stage| {
        stage.lose_storage(1, BackendUse::Unused);
        stage.users.fate = |visit| (visit.backend != 1).then_some(Served);
    }),
    fault(
        "backend has lost its users",
        Partly,
        Cause::LoginsRejected,
        Backend(1),
        |stage| {
            stage.users.fate = |visit| (visit.backend != 1).then_some(Served);
            stage.incident = |moment| moment.reject(5, 5, true);
        },
    ),
    fault(
        "backend has lost its users, and each proxy sees two",
        Partly,
        Cause::LoginsRejected,
        Backend(1),
        |stage| {
            stage.users.fate = |visit| (visit.backend != 1).then_some(Served);
            stage.incident = |moment| moment.reject(6, 6, true);
        },
    ),
    fault(
        "stuck processes fill the session limits",
        Partly,
        Cause::SessionLimit,
        Backend(1),
        |stage| {
            stage.users.fate = |visit| (visit.backend != 1).then_some(Served);
            stage.incident = |moment| moment.reach_limit(5, 5);
        },
    ),
    harmless("one user at the session limit on many devices", |stage| {
        stage.users.fate = |visit| (visit.backend != 1).then_some(Served);
        stage.incident = |moment| moment.reach_limit(1, 20);
    }),
    harmless("one office at the session limit", |stage| {
        stage.users.fate = |visit| (visit.backend != 1).then_some(Served);
        stage.incident = |moment| moment.reach_limit(20, 1);
    }),
    harmless("session limits, while one proxy serves others", |stage| {
        stage.users.fate = |visit| (visit.proxy == 0).then_some(Served);
        stage.incident = |moment| moment.reach_limit(20, 20);
    }),
    harmless("four users with old passwords on many devices", |stage| {
        stage.users.fate = |visit| (visit.backend != 1).then_some(Served);
        stage.incident = |moment| moment.reject(4, 20, true);
    }),
    harmless("four offices with old passwords", |stage| {
        stage.users.fate = |visit| (visit.backend != 1).then_some(Served);
        stage.incident = |moment| moment.reject(20, 4, true);
    }),
    harmless("strangers guess at a quiet backend", |stage| {
        stage.users.fate = |visit| (visit.backend != 1).then_some(Served);
        stage.incident = |moment| moment.reject(20, 20, false);
    }),
    harmless("old passwords, while one proxy serves others", |stage| {
        stage.users.fate = |visit| (visit.proxy == 0).then_some(Served);
        stage.incident = |moment| moment.reject(20, 20, true);
    }),
    harmless("old passwords, while mail arrives", |stage| {
        stage.users.protocols = &["lmtp"];
        stage.incident = |moment| moment.reject(20, 20, true);
    }),
    harmless("closed accounts, while one proxy serves others", |stage| {
        stage.users.fate = |visit| (visit.proxy == 0).then_some(Served);
        stage.incident = |moment| moment.reject(7, 7, true);
    }),
    harmless("closed accounts at night", |stage| {
        stage.history = &[("closed accounts, while one proxy serves others", 30)];
        stage.users.fate = |_| None;
        stage.incident = |moment| moment.reject(7, 7, true);
    }),
    fault(
        "backend with closed accounts has lost its users",
        Partly,
        Cause::LoginsRejected,
        Backend(1),
        |stage| {
            stage.history = &[("closed accounts, while one proxy serves others", 30)];
            stage.users.fate = |visit| (visit.backend != 1).then_some(Served);
            stage.incident = |moment| moment.reject(13, 13, true);
        },
    ),
    harmless("users restored, and traffic dips", |stage| {
        stage.history = &[("backend has lost its users", 30), ("healthy", 2)];
        stage.users.fate = |_| None;
    }),
    fault(
        "submission relay is down",
        Partly,
        Cause::LoginsFail,
        Backend(1),
        |stage| {
            stage.users.protocols = &["imap", "submission"];
            stage.incident = |moment| moment.answer_421(20);
            stage.users.fate =
                |visit| (visit.backend != 1 || visit.protocol == "imap").then_some(Served);
        },
    ),
    harmless("one sender gets 421", |stage| {
        stage.incident = |moment| moment.answer_421(1);
    }),
    harmless("load balancer", |stage| {
        stage.incident = |moment| moment.log_in_through(0, 993);
    }),
    fault(
        "load balancer stops its headers at one port",
        Partly,
        Cause::HeadersStopped,
        AllProxies,
        |stage| {
            stage.history = &[("load balancer", 1)];
            stage.incident = |moment| {
                moment.omit_header();
                moment.log_in_through(0, 995);
            };
        },
    ),
    harmless("trusted host has never sent a header", |stage| {
        stage.incident = |moment| moment.omit_header();
    }),
    harmless("another load balancer serves the listener", |stage| {
        stage.history = &[("load balancer", 1)];
        stage.incident = |moment| {
            moment.omit_header();
            moment.log_in_through(1, 993);
        };
    }),
    harmless(
        "only the checks of a load balancer lack the header",
        |stage| {
            stage.history = &[
                ("trusted host has never sent a header", 10),
                ("load balancer", 1),
            ];
            stage.incident = |moment| moment.omit_header();
        },
    ),
    harmless("clients reject the certificate", |stage| {
        stage.users.fate = |_| None;
        stage.incident = |moment| moment.fail_connection(ListenerFault::CertificateRejected);
    }),
    harmless("allow lacks an MTA", |stage| {
        stage.users.fate = |_| None;
        stage.incident = |moment| moment.fail_connection(ListenerFault::NotAllowed);
    }),
    fault(
        "promote command fails",
        No,
        Cause::PromotePending,
        AllProxies,
        |stage| {
            stage.fail_promotion();
            stage.users.fate = |_| Some(Failed(Fault::Ring));
        },
    ),
    fault(
        "promote command fails, and nobody waits",
        AtRisk,
        Cause::PromotePending,
        AllProxies,
        Stage::fail_promotion,
    ),
];
