//! `user_map`: where the homes of users are written.

use std::fmt;
use std::path::PathBuf;

use super::network::Network;
use crate::grammar::address::{split_host_port, warn_if_unusual};
use crate::grammar::kinds;
use crate::listening::listener::MAX_SOCKET_PATH;
use crate::loading::document::Document;
use crate::loading::problem::Problems;
use crate::schema::value::InvalidValue;
use crate::{ServerAddress, key};

/// What the setting takes.
pub(crate) const ACCEPTED: &str =
    "an absolute path, socketmap:inet:HOST:PORT:NAME or socketmap:unix:PATH:NAME";

/// Where the user map is. Its entries are no part of the configuration, which every command loads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UserMapSource {
    /// A text file; absolute.
    File(PathBuf),
    /// A server that speaks Postfix's socketmap protocol.
    Socketmap(SocketmapServer),
}

/// A socketmap server, and one of its maps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SocketmapServer {
    /// The setting as it was written.
    pub text: String,
    /// Where the server listens.
    pub address: SocketmapAddress,
    /// The name of the map.
    pub map: String,
}

/// Where a socketmap server listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SocketmapAddress {
    /// A unix socket; absolute.
    Unix(PathBuf),
    /// A host and a port.
    Tcp(ServerAddress),
}

impl fmt::Display for UserMapSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            UserMapSource::File(path) => path.display().fmt(f),
            UserMapSource::Socketmap(server) => f.write_str(&server.text),
        }
    }
}

impl UserMapSource {
    /// Looks up the host name of a socketmap server.
    pub(crate) fn of(
        document: &Document,
        network: &dyn Network,
        problems: &mut Problems<'_>,
    ) -> Option<UserMapSource> {
        let (key, at) = (key::user_map.name, document.place(key::user_map));
        let text = Some(document.text(key::user_map)).filter(|it| !it.is_empty())?;
        let look_up = |host: &str| {
            warn_if_unusual(host, at, key, problems);
            network.addresses(host).unwrap_or_else(|error| {
                let what = format!("'{host}' is not found: {error}");
                problems.bearable(at, key, what, "a name that can be looked up");
                Vec::new()
            })
        };
        let source = parse(text, look_up);
        source
            .map_err(|it| problems.error(at, key, it.what, ACCEPTED))
            .ok()
    }
}

fn parse(
    text: &str,
    look_up: impl FnOnce(&str) -> Vec<std::net::IpAddr>,
) -> Result<UserMapSource, InvalidValue> {
    let Some(endpoint) = text.strip_prefix("socketmap:") else {
        kinds::absolute(text)?;
        return Ok(UserMapSource::File(text.into()));
    };
    let incomplete = || InvalidValue::from(format!("'{text}' is not a complete socketmap"));
    let (endpoint, map) = endpoint.rsplit_once(':').ok_or_else(incomplete)?;
    if map.is_empty() || !map.bytes().all(|it| it.is_ascii_graphic()) {
        return Err(format!("'{map}' is not a valid name for a map").into());
    }
    let address = match endpoint.split_once(':').ok_or_else(incomplete)? {
        ("unix", path) if path.len() > MAX_SOCKET_PATH => {
            return Err(format!("The path {path} has more than {MAX_SOCKET_PATH} bytes").into());
        }
        ("unix", path) if !path.is_empty() => {
            kinds::absolute(path)?;
            SocketmapAddress::Unix(path.into())
        }
        ("inet", place) => {
            let Some((host, Some(port))) = split_host_port(place).filter(|it| !it.0.is_empty())
            else {
                return Err(incomplete());
            };
            let port = kinds::port(port)?;
            let ips = host.parse().map_or_else(|_| look_up(host), |ip| vec![ip]);
            SocketmapAddress::Tcp(ServerAddress::new(host, port, &ips))
        }
        _ => return Err(incomplete()),
    };
    let (text, map) = (text.to_owned(), map.to_owned());
    Ok(UserMapSource::Socketmap(SocketmapServer {
        text,
        address,
        map,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_forms_of_postfix_are_taken_and_others_are_named() {
        let read = |text| match parse(text, |_| vec![[192, 0, 2, 1].into()]) {
            Ok(UserMapSource::File(path)) => format!("{path:?}"),
            Ok(UserMapSource::Socketmap(it)) => match &it.address {
                SocketmapAddress::Tcp(server) => {
                    format!("Tcp({:?}) {}", server.addresses(), it.map)
                }
                unix => format!("{unix:?} {}", it.map),
            },
            Err(invalid) => invalid.what,
        };
        for (text, result) in [
            ("/etc/a:b", "\"/etc/a:b\""),
            (
                "socketmap:inet:sql.example.org:81:homes",
                "Tcp([192.0.2.1:81]) homes",
            ),
            ("socketmap:inet:[::1]:81:homes", "Tcp([[::1]:81]) homes"),
            ("socketmap:unix:/run/a:b:homes", "Unix(\"/run/a:b\") homes"),
            (
                "hash:/etc/users",
                "The path 'hash:/etc/users' is not absolute",
            ),
            (
                "socketmap:unix:private/map:homes",
                "The path 'private/map' is not absolute",
            ),
            (
                "socketmap:unix:/run/map",
                "'socketmap:unix:/run/map' is not a complete socketmap",
            ),
            (
                "socketmap:inet:sql:81",
                "'socketmap:inet:sql:81' is not a complete socketmap",
            ),
            ("socketmap:inet:sql:0:homes", "Invalid port number 0"),
            (
                "socketmap:inet:sql:81:a b",
                "'a b' is not a valid name for a map",
            ),
        ] {
            assert_eq!(read(text), result);
        }
    }
}
