//! How places and backends are written in a configuration file.

use crate::{FlushUri, ListenAddress, MailServer};

/// A place as it is written in a configuration file.
pub fn place_text(place: &ListenAddress) -> String {
    match place {
        ListenAddress::Unix(path) | ListenAddress::Fifo(path) => path.display().to_string(),
        ListenAddress::Tcp(address) => address.to_string(),
    }
}

/// A backend as it is written in a configuration file, by its address.
pub fn mail_server(server: &MailServer) -> String {
    match server.tag.as_str() {
        "" => server.ip.to_string(),
        tag => format!("{}@{tag}", server.ip),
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
