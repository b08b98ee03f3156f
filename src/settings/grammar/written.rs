//! How places and backends are written in a configuration file.

use crate::{ConfiguredBackend, FlushUri, ListenAddress};
use homing_wire::name_text::with_prefix;

/// A place as it is written in a configuration file.
pub fn place_text(place: &ListenAddress) -> String {
    match place {
        ListenAddress::Unix(path) | ListenAddress::Fifo(path) => path.display().to_string(),
        ListenAddress::Tcp(address) => address.to_string(),
    }
}

/// A backend as it is written in a configuration file, by its identity.
pub fn configured_backend(server: &ConfiguredBackend) -> String {
    let backend = match server.id.dns_name(server.name.as_deref()) {
        Some(name) => with_prefix(&name),
        None => server.id.to_string(),
    };
    match server.tag.as_str() {
        "" => backend,
        tag => format!("{backend}@{tag}"),
    }
}

/// The target of flush requests as it is written in a configuration file.
pub fn flush_uri(uri: &FlushUri) -> String {
    match uri {
        FlushUri::Unix(path) => format!("unix:{path}"),
        FlushUri::Tcp(host, port) if host.contains(':') => format!("tcp:[{host}]:{port}"),
        FlushUri::Tcp(host, port) => format!("tcp:{host}:{port}"),
        FlushUri::Exec(path) => format!("exec:{path}"),
    }
}
