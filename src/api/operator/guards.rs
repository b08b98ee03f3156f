//! What must hold before a backend is added or removed (docs/operate/maintenance.md, adding and removing a backend).
//!
//! Each function returns the refusal, or `None` if the change may go on.

use super::Operation;
use super::conversation::Conversation;
use super::drain::users_of;
use super::flush::{FlushOptions, FlushUsers};
use crate::Response;
use crate::in_service::takes_users;
use crate::probe::ProbeBackend;
use homing_wire::admin::Command;
use homing_wire::identity::BackendId;
use homing_wire::words::counted;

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
            let error = port.error?;
            Some(format!("{} at port {}: {error}", port.protocol, port.port))
        }),
        Err(error) => Some(error.to_string()),
    };
    Ok(failure.map(|failure| {
        Response::Text(format!(
            "not added, since logins would fail: {failure}. Check the address and start the server, or add it with \
             weight 0 or by force"
        ))
    }))
}

/// Disables a backend and moves its users. A removal forgets them, so they could log in elsewhere beside old sessions.
///
/// A side of a pair is left alone: disabling it would be a failover.
pub(super) async fn vacate<C: Conversation>(
    proxy: &mut C,
    backend: BackendId,
) -> Result<Option<Response>, C::Fault> {
    let listed = proxy.hosts().await?;
    let is_in_use = listed
        .iter()
        .any(|row| row.id == backend && row.role.is_none() && (takes_users(row) || row.users > 0));
    if !is_in_use {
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
