//! `proxy can-stop` and `proxy drain`.

use std::thread;
use std::time::Duration;

use serde::Serialize;

use super::requests::{self, CLOSING_TIME};
use crate::operator::connection::client::Client;
use crate::operator::connection::source::AdminOptions;
use crate::operator::display::output::{self, safe};
use crate::operator::failure::{Code, Failure, Outcome};
use crate::operator::{Done, connect, tier};
use homing_api::tier::{ProxySummary, ShowTier, TierReport};
use homing_core::words::counted;
use homing_os::{clock, known_names};
use homing_wire::name_text::decode_text;

/// Between two questions for the clients that are left.
const LOOK_PAUSE: Duration = Duration::from_millis(300);

/// Whether the other proxies can do without one.
#[derive(Serialize)]
struct StopVerdict {
    proxy: String,
    can_stop: bool,
    obstacles: Vec<String>,
    /// Client connections that a stop would end.
    connections: u64,
    /// Dovecot's login processes ask the proxy, and `connections` lacks their clients.
    #[serde(skip)]
    serves_dovecot: bool,
}

/// `proxy`: as the operator has named it; `None`: the one that is asked.
fn judge(client: &mut Client, proxy: Option<&str>) -> Result<StopVerdict, Failure> {
    let tier = tier::call(client, ShowTier::default())?;
    tier::name_silent(&tier, &mut Outcome::default());
    let summary = find(&tier, proxy.unwrap_or(&tier.asked))?;
    let obstacles = summary.stop_obstacles.clone().unwrap_or_default();
    Ok(StopVerdict {
        proxy: summary.proxy.clone(),
        can_stop: obstacles.is_empty(),
        obstacles,
        connections: summary.state.connections,
        serves_dovecot: summary.state.serves_dovecot,
    })
}

/// Finds a proxy by its address, name or id. The port may be left out.
fn find<'t>(tier: &'t TierReport, name: &str) -> Result<&'t ProxySummary, Failure> {
    for summary in &tier.proxies {
        if let Some((host, _)) = summary.proxy.rsplit_once(':')
            && let Ok(host) = host.parse()
        {
            known_names::learn(&host);
        }
    }
    let name = &decode_text(name.strip_prefix("name:").unwrap_or(name));
    let is_meant = |summary: &&ProxySummary| {
        let shown = &summary.proxy;
        shown == name
            || shown
                .rsplit_once(':')
                .is_some_and(|(host, _)| host.trim_matches(['[', ']']) == name)
    };
    match Vec::from_iter(tier.proxies.iter().filter(is_meant))[..] {
        [only] => Ok(only),
        [] => Err(Failure::not_found(format!(
            "{name}: no such proxy has responded: see `homing proxy list`"
        ))),
        _ => Err(Failure::usage(format!(
            "{name}: several proxies have this address: add the port"
        ))),
    }
}

pub(crate) fn can_stop(common: &AdminOptions, proxy: Option<&str>) -> Done {
    let verdict = judge(&mut connect(common)?, proxy)?;
    let text = match verdict.connections {
        _ if !verdict.can_stop => format!(
            "No, {} is needed: {}",
            verdict.proxy,
            verdict.obstacles.join("; ")
        ),
        _ if verdict.serves_dovecot => format!(
            "Yes, {} can stop as far as Homing knows. It does not count the clients of Dovecot's login processes \
             there, and their logins fail while it is stopped: take that host out of the load balancer first",
            verdict.proxy
        ),
        0 => format!("Yes, {} can stop: it has no clients", verdict.proxy),
        clients => format!(
            "Yes, {} can stop. `homing proxy drain` there ends its {} gracefully",
            verdict.proxy,
            counted(clients, "connection")
        ),
    };
    match common.json {
        true => output::json(&verdict)?,
        false => output::print(&format!("{}.\n", safe(&text)))?,
    }
    let mut outcome = Outcome::default();
    if !verdict.can_stop {
        outcome.failed(Code::Temporary);
    }
    Ok(outcome)
}

/// What `proxy drain` is told.
pub(crate) struct ProxyDrain {
    /// After this many seconds the last sessions end.
    pub seconds: u32,
    pub is_forced: bool,
    pub is_dry_run: bool,
    pub waits: bool,
}

pub(crate) fn drain(common: &AdminOptions, drain: &ProxyDrain) -> Done {
    if drain.is_dry_run {
        return can_stop(common, None);
    }
    let mut client = connect(common)?;
    if !drain.is_forced {
        let verdict = judge(&mut client, None)?;
        if !verdict.can_stop {
            let obstacles = safe(&verdict.obstacles.join("; "));
            return Err(Failure::temporary(format!(
                "{} is needed: {obstacles}. --force drains it anyway",
                verdict.proxy
            )));
        }
    }
    requests::leave(common, Some(drain.seconds), false)?;
    if drain.waits {
        await_last_client(&mut client, Duration::from_secs(drain.seconds.into()))?;
    }
    Ok(Outcome::default())
}

/// Clients that have not logged in count too, since they could still do so.
fn await_last_client(client: &mut Client, within: Duration) -> Result<(), Failure> {
    let end = clock::mono().after(clock::nanos(within + CLOSING_TIME));
    // A proxy counts its connections once a second.
    thread::sleep(Duration::from_secs(1));
    loop {
        thread::sleep(LOOK_PAUSE);
        let tier = tier::call(client, ShowTier { local: true })?;
        match tier.own_proxy().map(|own| own.state.connections) {
            Some(0) => return Ok(()),
            _ if clock::mono() < end => {}
            _ => {
                return Err(Failure::temporary(
                    "the time is over, and clients are left: see `homing user sessions --local`",
                ));
            }
        }
    }
}
