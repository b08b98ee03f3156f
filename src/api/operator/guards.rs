//! What must hold before a backend is added, enabled or removed (docs/operate/maintenance.md).
//!
//! Each function returns the refusal, or `None` if the change may go on.

use std::collections::{BTreeMap, BTreeSet};

use super::Operation;
use super::conversation::Conversation;
use super::drain::users_of;
use super::flush::{FlushOptions, FlushUsers};
use crate::Response;
use crate::in_service::takes_users;
use crate::names::WrittenName;
use crate::probe::{ProbeBackend, ProbedPort};
use homing_wire::admin::{Command, Host};
use homing_wire::identity::BackendId;
use homing_wire::words::counted;

const START: &str = "Check the address and start the server";
const TRUST: &str = "Give its address to `homing backend trust` at each proxy";

/// Tries a backend that is not listed yet. It would get its share of new users at once, and they would fail.
pub(super) async fn probe_new<C: Conversation>(
    proxy: &mut C,
    probe: ProbeBackend,
) -> Result<Option<Response>, C::Fault> {
    let listed = proxy.hosts().await?;
    if listed.iter().any(|row| row.id == probe.address) {
        return Ok(None);
    }
    let failure = match proxy.typed(probe).await? {
        Ok(ports) => ports.items.into_iter().find_map(|port| {
            let remedy = if port.is_untrusted { TRUST } else { START };
            Some((describe(port)?, remedy))
        }),
        Err(error) => Some((error.to_string(), START)),
    };
    Ok(failure.map(|(failure, remedy)| {
        Response::Text(format!(
            "not added, since logins would fail: {failure}. {remedy}, or add it with weight 0 or by force"
        ))
    }))
}

/// Why a port has failed. `None`: it has passed.
fn describe(port: ProbedPort) -> Option<String> {
    let error = port.error?;
    Some(format!("{} at port {}: {error}", port.protocol, port.port))
}

/// Tries a backend that is out of service. It may have been installed again, with another key or without TLS. Any other
/// failure is left to its health checks.
pub(super) async fn probe_returning<C: Conversation>(
    proxy: &mut C,
    address: BackendId,
) -> Result<Option<Response>, C::Fault> {
    let listed = proxy.hosts().await?;
    let Some(row) = listed.iter().find(|row| row.id == address && row.down) else {
        return Ok(None);
    };
    let probe = ProbeBackend {
        address,
        name: row
            .name
            .clone()
            .filter(|_| address.is_named())
            .map(WrittenName),
        tag: Some(String::from_utf8_lossy(&row.tag).into_owned()),
    };
    let ports = proxy.typed(probe).await?.into_iter();
    let untrusted = ports
        .flat_map(|ports| ports.items)
        .find(|port| port.is_untrusted);
    Ok(untrusted.and_then(describe).map(|failure| {
        Response::Text(format!(
            "not enabled, since logins would fail: {failure}. {TRUST}"
        ))
    }))
}

/// A side of a pair is left alone: disabling it would be a failover.
fn needs_vacating(row: &Host) -> bool {
    row.role.is_none() && (takes_users(row) || row.users > 0)
}

/// Disables a backend and moves its users. A removal forgets them, so they could log in elsewhere beside old sessions.
pub(super) async fn vacate<C: Conversation>(
    proxy: &mut C,
    backend: BackendId,
) -> Result<Option<Response>, C::Fault> {
    let listed = proxy.hosts().await?;
    if !listed
        .iter()
        .any(|row| row.id == backend && needs_vacating(row))
    {
        return Ok(None);
    }
    let reply = proxy.ask(&Command::HostDown(backend)).await?;
    if reply != Response::OK {
        return Ok(Some(reply));
    }
    let flush = FlushUsers {
        backend: Some(backend),
        options: FlushOptions::default(),
        counts: false,
        rate: None,
    };
    let flush = flush.run(proxy).await?;
    let obstacle = match (flush.ended.reply, users_of(&flush.after, backend)) {
        (Response::OK, None | Some(0)) => return Ok(None),
        (Response::OK, Some(left)) => format!("it still has {}", counted(left, "user")),
        (reply, _) if reply.is_under_way() => "its users are still moving".to_owned(),
        (reply, _) => reply.text(),
    };
    Ok(Some(Response::Text(format!(
        "disabled, but not removed: {obstacle}. Repeat the removal when it has no users"
    ))))
}

/// As [`vacate`], with the refusal of each backend. All are disabled first, so that no user moves twice.
pub(super) async fn vacate_all<C: Conversation>(
    proxy: &mut C,
    backends: &BTreeSet<BackendId>,
) -> Result<BTreeMap<BackendId, Response>, C::Fault> {
    let in_use = |mut listed: Vec<Host>| {
        listed.retain(|row| backends.contains(&row.id) && needs_vacating(row));
        listed.into_iter().map(|row| row.id)
    };
    let downs = Vec::from_iter(in_use(proxy.hosts().await?).map(Command::HostDown));
    for batch in downs.chunks(proxy.batch_size(C::MAX_BATCH)?) {
        // A backend that stays up is tried again below.
        proxy.ask_batch(batch).await?;
    }
    let mut refusals = BTreeMap::new();
    for backend in in_use(proxy.hosts().await?) {
        refusals.extend(vacate(proxy, backend).await?.map(|it| (backend, it)));
    }
    Ok(refusals)
}
