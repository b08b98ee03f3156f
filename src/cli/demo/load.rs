//! What the load generator does in the demo. Each run spreads over all proxies.

use std::time::Duration;

use loadgen::{
    Amount, Bar, Connections, Load, MailProtocol, MailTarget, Plan, Report, Security, Session,
    Target, Users,
};

use super::DemoArgs;
use super::backends::MARK;
use super::check::check;
use super::error::DemoError;
use super::proxy::Proxy;
use super::tier::Tier;

const PREFIX: &str = "user";
const SUFFIX: &str = "@example.org";
/// For this many lookups there is one IMAP login.
const LOOKUPS_PER_LOGIN: u64 = 100;
/// Each login leaves two ports in TIME_WAIT, and several demos may run in a minute.
const MAX_LOGINS: u64 = 4000;
/// Five for each proxy.
const CONNECTIONS: u32 = 15;

/// Users of the light load. Few enough that most have a session.
pub(super) const LIGHT_USERS: u32 = 100;
/// Logins a second of the light load.
const LIGHT_RATE: u32 = 5;
/// How long the light load's sessions stay.
const LIGHT_HOLD_SECONDS: u32 = 20;
/// How long one run of the light load lasts. The generator keeps figures for each second.
const LIGHT_RUN: Duration = Duration::from_secs(3600);

/// The name of one of the generator's users.
pub(super) fn user_name(number: u32) -> String {
    format!("{PREFIX}{number}{SUFFIX}")
}

/// Whole IMAP sessions, as fast as they are answered.
pub(super) fn mass_login_plan(tier: &Tier, args: DemoArgs) -> Plan {
    let logins = (args.logins / LOOKUPS_PER_LOGIN).clamp(1, MAX_LOGINS);
    Plan {
        amount: Amount::Lookups(logins),
        ..imap_plan(tier, args.users)
    }
}

/// Lookups as Dovecot's login processes make them, as fast as they are answered.
pub(super) fn lookup_plan(tier: &Tier, args: DemoArgs) -> Plan {
    let target = |proxy: &Proxy| Target::Login(proxy.login_socket());
    Plan {
        users: Users::Known {
            count: args.users,
            preload: true,
        },
        amount: Amount::Lookups(args.logins),
        ..base_plan(tier, target)
    }
}

/// A few IMAP logins a second, whose sessions stay for a while.
pub(super) fn light_plan(tier: &Tier) -> Plan {
    let mut plan = Plan {
        load: Load::Open {
            rate: LIGHT_RATE.into(),
        },
        relaxed: true,
        connections: 2 * LIGHT_RATE * LIGHT_HOLD_SECONDS,
        amount: Amount::Time(LIGHT_RUN),
        time_limit: 2 * LIGHT_RUN,
        ..imap_plan(tier, LIGHT_USERS)
    };
    plan.session.hold = Duration::from_secs(LIGHT_HOLD_SECONDS.into());
    plan
}

fn imap_plan(tier: &Tier, users: u32) -> Plan {
    let target = |proxy: &Proxy| {
        Target::Mail(MailTarget {
            protocol: MailProtocol::Imap,
            security: Security::Plain,
            host: proxy.imap().ip().to_string(),
            port: proxy.imap().port(),
        })
    };
    Plan {
        users: Users::Known {
            count: users,
            preload: false,
        },
        in_flight: 1,
        lifetime: Connections::PerLogin,
        session: Session {
            backend_mark: Some(MARK.to_owned()),
            ..Session::default()
        },
        ..base_plan(tier, target)
    }
}

fn base_plan(tier: &Tier, target: impl Fn(&Proxy) -> Target) -> Plan {
    Plan {
        targets: tier.proxies().iter().map(&target).collect(),
        connections: CONNECTIONS,
        prefix: PREFIX.to_owned(),
        suffix: SUFFIX.to_owned(),
        warm_up: Duration::ZERO,
        ..Plan::new(target(&tier.proxies()[0]))
    }
}

/// Runs a plan, with a progress bar on a terminal. Fails unless each login has succeeded, and each user has had one
/// backend at all proxies.
pub(super) fn measure(plan: &Plan) -> Result<Report, DemoError> {
    let bar = Bar::new();
    let report = loadgen::run(plan, |progress| bar.show(progress));
    bar.clear();
    let report = report?;
    check(report.passed(), || {
        format!("the load generator reports:\n{report}")
    })?;
    Ok(report)
}
