//! Who has sent a command to the admin socket or to the HTTP API.

use std::fmt;
use std::net::SocketAddr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::identity::MemberId;
use crate::name_text::host_text;

/// The sender of a command. Displays and serializes as the log names it: `http token deploy at 10.0.0.5:4711`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminClient {
    /// A client of an admin listener.
    Socket(Endpoint),
    /// An HTTP client without a token.
    Http(Endpoint),
    /// An HTTP client, with the name that its token has in `http_tokens`.
    Token(String, Endpoint),
}

/// The other end of an operator's connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Endpoint {
    /// A process at a unix socket.
    Process {
        /// The process id, as the kernel reports it.
        pid: i32,
        /// The user that the process runs as.
        uid: u32,
        /// The name of `uid`, if /etc/passwd has one.
        name: Option<String>,
        /// Who had logged in, if `sudo` or `su` has changed the user since.
        login: Option<Account>,
    },
    /// A client over TCP.
    Tcp(SocketAddr),
    /// Only a description is known: the kernel gave no credentials, or a later release has written it.
    Unknown(String),
}

/// A system user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Account {
    /// A user of /etc/passwd.
    Name(String),
    /// A user whose name is not known.
    Uid(u32),
}

impl AdminClient {
    /// Reverses `Display`. Any text is accepted, and displays as it came.
    pub fn decode(text: &str) -> AdminClient {
        let Some(http) = text.strip_prefix("http ") else {
            return AdminClient::Socket(Endpoint::decode(text));
        };
        let token = http.strip_prefix("token ");
        match token.and_then(|token| token.split_once(" at ")) {
            Some((name, from)) => AdminClient::Token(name.to_owned(), Endpoint::decode(from)),
            None => AdminClient::Http(Endpoint::decode(http)),
        }
    }

    /// The short form that events have for a client of `proxy`: `ann as root at 10.1.0.3`.
    pub fn operator_at(&self, proxy: MemberId) -> String {
        let operator = match self {
            AdminClient::Socket(from) | AdminClient::Http(from) => from.operator(),
            AdminClient::Token(name, _) => format!("token {name}"),
        };
        match proxy.wire_form() {
            // A proxy without a ring has port 0.
            address if address.port() == 0 => operator,
            address => format!("{operator} at {}", host_text(address.ip())),
        }
    }
}

impl Endpoint {
    fn decode(text: &str) -> Endpoint {
        let tcp = text.parse().ok().map(Endpoint::Tcp);
        tcp.or_else(|| Endpoint::decode_process(text))
            .filter(|endpoint| endpoint.to_string() == text)
            .unwrap_or_else(|| Endpoint::Unknown(text.to_owned()))
    }

    fn decode_process(text: &str) -> Option<Endpoint> {
        let (pid, rest) = text.strip_prefix("pid ")?.split_once(" uid ")?;
        let (user, login) = match rest.split_once(", logged in as ") {
            Some((user, login)) => (user, Some(Account::decode(login))),
            None => (rest, None),
        };
        let (uid, name) = match user.split_once(" (") {
            Some((uid, name)) => (uid, Some(name.strip_suffix(')')?.to_owned())),
            None => (user, None),
        };
        Some(Endpoint::Process {
            pid: pid.parse().ok()?,
            uid: uid.parse().ok()?,
            name,
            login,
        })
    }

    fn operator(&self) -> String {
        let Endpoint::Process {
            uid, name, login, ..
        } = self
        else {
            return format!("admin client {self}");
        };
        let user = name.clone().map_or(Account::Uid(*uid), Account::Name);
        match login {
            Some(login) => format!("{login} as {user}"),
            None => user.to_string(),
        }
    }
}

impl Account {
    fn decode(text: &str) -> Account {
        let uid = text.strip_prefix("uid ").and_then(|uid| uid.parse().ok());
        uid.map_or_else(|| Account::Name(text.to_owned()), Account::Uid)
    }
}

impl fmt::Display for AdminClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AdminClient::Socket(from) => from.fmt(f),
            AdminClient::Http(from) => write!(f, "http {from}"),
            AdminClient::Token(name, from) => write!(f, "http token {name} at {from}"),
        }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Endpoint::Process {
                pid,
                uid,
                name,
                login,
            } => {
                write!(f, "pid {pid} uid {uid}")?;
                if let Some(name) = name {
                    write!(f, " ({name})")?;
                }
                if let Some(login) = login {
                    write!(f, ", logged in as {login}")?;
                }
                Ok(())
            }
            Endpoint::Tcp(address) => address.fmt(f),
            Endpoint::Unknown(description) => f.write_str(description),
        }
    }
}

impl fmt::Display for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Account::Name(name) => f.write_str(name),
            Account::Uid(uid) => write!(f, "uid {uid}"),
        }
    }
}

impl Serialize for AdminClient {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.to_string().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for AdminClient {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<AdminClient, D::Error> {
        String::deserialize(deserializer).map(|text| AdminClient::decode(&text))
    }
}
