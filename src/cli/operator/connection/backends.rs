//! Which backends an operator means by the argument of a command.

use std::net::IpAddr;

use super::client::Client;
use super::place::addresses;
use crate::operator::failure::Failure;
use homing_os::known_names;
use homing_wire::admin::{Command, Host, RemovedHost};
use homing_wire::dns_name::DnsName;
use homing_wire::identity::BackendId;
use homing_wire::name_text::prefixed_name;

/// What it means that a proxy does not know a backend.
pub(crate) const UNKNOWN: &str = "doesn't exist: `homing status` shows the backends";

/// What a command is about.
pub(crate) enum Target<'a> {
    /// An argument for [`backend_ids`].
    Host(&'a str),
    /// The backends in a range of addresses.
    Range(Vec<BackendId>),
}

impl Target<'_> {
    /// `hosts` is asked only for a name.
    pub(crate) fn ids(
        &self,
        hosts: impl FnOnce() -> Result<Vec<Host>, Failure>,
    ) -> Result<Vec<BackendId>, Failure> {
        match self {
            Target::Host(host) => backend_ids(host, hosts),
            Target::Range(backends) => Ok(backends.clone()),
        }
    }
}

impl<'a> From<&'a String> for Target<'a> {
    fn from(host: &'a String) -> Target<'a> {
        Target::Host(host)
    }
}

/// The addresses of `host`, if it is a range.
pub(crate) fn range_of(host: &str) -> Result<Option<Vec<IpAddr>>, Failure> {
    let invalid = |why| Failure::usage(format!("invalid range '{host}': {why}"));
    homing_settings::address_range(host)
        .transpose()
        .map_err(invalid)
}

/// The named backend, or else one backend for each address of `host`. `hosts` is not asked for an address.
///
/// A name that the proxy lacks is not sent to it: its log could show only the id.
pub(crate) fn backend_ids(
    host: &str,
    hosts: impl FnOnce() -> Result<Vec<Host>, Failure>,
) -> Result<Vec<BackendId>, Failure> {
    let explicit = explicit_name(host)?;
    let Some(name) = explicit.clone().or_else(|| host.parse().ok()) else {
        return ids_of(host, None);
    };
    let id = BackendId::of_name(&name);
    if hosts()?.iter().any(|listed| listed.id == id) {
        Ok(vec![id])
    } else if explicit.is_some() {
        Err(Failure::not_found(format!("{name}: {UNKNOWN}")))
    } else {
        ids_of(host, None)
    }
}

/// The backend of `name`, or else one for each address of `host`.
pub(crate) fn ids_of(host: &str, name: Option<&DnsName>) -> Result<Vec<BackendId>, Failure> {
    match name {
        Some(name) => Ok(vec![BackendId::of_name(name)]),
        None => Ok(addresses(host)?.into_iter().map(BackendId::new).collect()),
    }
}

/// The backends that `homing add HOST` means, and the name if it is a named one.
pub(crate) fn backends_to_add(
    host: &str,
    client: &mut Client,
) -> Result<(Vec<BackendId>, Option<DnsName>), Failure> {
    if let Some(range) = range_of(host)? {
        return Ok((range.into_iter().map(BackendId::new).collect(), None));
    }
    let name = name_to_add(host, client)?;
    Ok((ids_of(host, name.as_ref())?, name))
}

/// The named backend that `homing add HOST` means. A removed one counts too: it must not return under its address.
fn name_to_add(host: &str, client: &mut Client) -> Result<Option<DnsName>, Failure> {
    if let Some(name) = explicit_name(host)? {
        known_names::learn(&name);
        return Ok(Some(name));
    }
    let Ok(name) = host.parse() else {
        return Ok(None);
    };
    let id = BackendId::of_name(&name);
    if client.hosts()?.iter().any(|listed| listed.id == id) {
        return Ok(Some(name));
    }
    let removed = client.rows::<RemovedHost>(&Command::HostListRemoved)?;
    let was_removed = removed.iter().any(|removed| removed.id == id);
    Ok(was_removed.then_some(name))
}

/// The name in `name:HOST`. `None`: the text lacks the prefix.
fn explicit_name(host: &str) -> Result<Option<DnsName>, Failure> {
    let invalid = |why: &str| Failure::usage(format!("invalid host '{host}': {why}"));
    if homing_settings::address_range(host).is_some() {
        return Err(invalid(
            "only `homing backend add`, `drain`, `disable`, `enable`, `health` and `weight` take a range",
        ));
    }
    if host.starts_with("srv:") {
        return Err(invalid(
            "srv: is for the setting backends. Name one backend",
        ));
    }
    // `addresses` says where a tag belongs.
    let name = prefixed_name(host).filter(|_| !host.contains('@'));
    name.transpose()
        .map_err(|error| invalid(&error.to_string()))
}
