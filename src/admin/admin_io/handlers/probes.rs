//! Connections that test backends for an operator.

use std::io;
use std::net::IpAddr;

use super::Handlers;
use crate::DaemonHandles;
use homing_api::outcome::Outcome;
use homing_api::probe::{Probe, ProbeBackend, ProbeDoveadm, ProbedPort, ProbedPorts};
use homing_api::requests::{ApiError, Handle, Handled};
use homing_os::{known_names, resolver, sandbox};
use homing_proxy::{ProbeFailure, Server};
use homing_wire::dns_name::DnsName;
use homing_wire::identity::BackendId;

impl Handle<ProbeBackend> for Handlers<'_> {
    fn handle(&self, request: ProbeBackend) -> Handled<ProbedPorts> {
        let name = request.name.as_ref();
        if request.address.is_named()
            && name.map(|name| BackendId::of_name(&name.0)) != Some(request.address)
        {
            let what = "the probe of a named backend needs its name";
            return Err(ApiError::Invalid(what.to_owned()));
        }
        Ok(Outcome::Probe(Probe::Backend(request)))
    }
}

impl Handle<ProbeDoveadm> for Handlers<'_> {
    fn handle(&self, request: ProbeDoveadm) -> Handled<ProbedPorts> {
        Ok(Outcome::Probe(Probe::Doveadm(request)))
    }
}

/// Makes the connections. Blocks for some seconds.
pub(in crate::admin_io) fn run(
    probe: &Probe,
    daemon: &DaemonHandles,
) -> Result<ProbedPorts, ApiError> {
    let probed = match probe {
        Probe::Backend(_) if daemon.mail.presence.is_open().is_none() => Ok(Vec::new()),
        Probe::Backend(request) => daemon.mail.probe(&[locate(request)?]),
        Probe::Doveadm(request) => {
            let registry = request.who.then_some(&*daemon.mail.registry);
            daemon
                .mail
                .backend_kicks
                .probe(&daemon.user_table, registry)
        }
    };
    let items = probed
        .map_err(unavailable)?
        .into_iter()
        .map(|probed| ProbedPort {
            address: probed.address.id(),
            port: probed.address.port(),
            protocol: probed.protocol.to_owned(),
            is_untrusted: matches!(probed.failure, Some(ProbeFailure::Untrusted(_))),
            error: probed.failure.map(|failure| failure.to_string()),
            unassigned_users: probed.unassigned_users,
        });
    Ok(ProbedPorts {
        items: items.collect(),
    })
}

fn locate(request: &ProbeBackend) -> Result<Server, ApiError> {
    let name = request.name.as_ref().filter(|_| request.address.is_named());
    Ok(Server {
        id: request.address,
        address: match name {
            Some(name) => look_up(&name.0)?,
            None => request.address.wire_form(),
        },
        host_name: name.map(|name| name.0.to_string().into()),
        tag: request.tag.clone(),
    })
}

fn look_up(name: &DnsName) -> Result<IpAddr, ApiError> {
    known_names::learn(name);
    resolver::admit(name);
    let asked = name.clone();
    let found = sandbox::run_unconfined(move || resolver::backend_addresses(&asked, None));
    let found = found.map_err(unavailable)?;
    let found = found.map_err(|error| ApiError::TryAgain(format!("{name}: {error}")))?;
    let first = found.first().copied();
    first.ok_or_else(|| ApiError::NotFound(format!("{name} has no address")))
}

fn unavailable(error: io::Error) -> ApiError {
    ApiError::TryAgain(format!("this proxy cannot probe now: {error}"))
}
