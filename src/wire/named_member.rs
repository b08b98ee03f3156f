//! A proxy that is known by its DNS name, as operators write it and as it is stored for the next process.

use std::fmt::{self, Write};
use std::net::IpAddr;
use std::num::NonZeroU16;
use std::str::FromStr;

use crate::dns_name::{DnsName, InvalidName};
use crate::identity::MemberId;
use crate::name_text::PREFIX;

/// The first line of a list of [`SavedMember`]s.
const HEADING: &str = "homing-members 1";
const ADDED: &str = "added";
const CONFIGURED: &str = "configured";
const NO_ADDRESS: &str = "-";

/// `name:HOST[:PORT]`. Parsing also accepts it without the prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedMember {
    /// What DNS is asked for.
    pub name: DnsName,
    /// The port that the other proxies dial.
    pub port: Option<u16>,
}

/// Why a text is no [`NamedMember`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidMember {
    /// The host is no DNS name.
    #[error(transparent)]
    Name(#[from] InvalidName),
    /// What follows the name is no port.
    #[error("the port must be a number from 1 to 65535")]
    Port,
}

impl NamedMember {
    /// Whether the text asks for a named proxy. `name:9090` does not: it is the host "name" with a port.
    pub fn is_meant_by(text: &str) -> bool {
        let rest = text.strip_prefix(PREFIX);
        rest.is_some_and(|rest| rest.parse::<u16>().is_err())
    }

    /// The proxy's id. `usual_port` applies if it has no port.
    pub fn id(&self, usual_port: u16) -> MemberId {
        MemberId::of_name(&self.name, self.port.unwrap_or(usual_port))
    }
}

impl FromStr for NamedMember {
    type Err = InvalidMember;

    fn from_str(text: &str) -> Result<NamedMember, InvalidMember> {
        let mut parts = text.strip_prefix(PREFIX).unwrap_or(text).splitn(2, ':');
        let name = parts.next().unwrap_or_default().parse()?;
        let port = parts.next().map(str::parse::<NonZeroU16>).transpose();
        let port = port.map_err(|_| InvalidMember::Port)?.map(NonZeroU16::get);
        Ok(NamedMember { name, port })
    }
}

impl fmt::Display for NamedMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}", self.name)?;
        self.port.map_or(Ok(()), |port| write!(f, ":{port}"))
    }
}

/// What a proxy leaves of a named member for the next process, after a restart or an upgrade.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedMember {
    /// The proxy's DNS name.
    pub name: DnsName,
    /// The proxy's ring port.
    pub port: u16,
    /// The proxy's last address in DNS.
    pub address: Option<IpAddr>,
    /// The proxy was learnt at run time, and is not in `director_servers`.
    pub is_added: bool,
}

/// The number of the first line of a list that cannot be read, from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {0} is damaged")]
pub struct DamagedLine(pub(crate) usize);

impl SavedMember {
    /// The proxy's identity in the ring.
    pub fn id(&self) -> MemberId {
        MemberId::of_name(&self.name, self.port)
    }

    /// The stored form of a list: a heading, and a line for each member.
    pub fn write_all(members: &[SavedMember]) -> String {
        let mut text = format!("{HEADING}\n");
        for member in members {
            let address = member.address.map(|address| address.to_string());
            let address = address.as_deref().unwrap_or(NO_ADDRESS);
            let origin = if member.is_added { ADDED } else { CONFIGURED };
            let SavedMember { name, port, .. } = member;
            // A string takes everything.
            let _ = writeln!(text, "{PREFIX}{name}:{port} {address} {origin}");
        }
        text
    }

    /// Reads what [`SavedMember::write_all`] has written. Further fields of a line are left to later versions.
    ///
    /// # Errors
    /// A line is damaged.
    pub fn read_all(text: &str) -> Result<Vec<SavedMember>, DamagedLine> {
        let mut lines = text.lines().zip(1..);
        if lines.next() != Some((HEADING, 1)) {
            return Err(DamagedLine(1));
        }
        lines
            .map(|(line, number)| SavedMember::read(line).ok_or(DamagedLine(number)))
            .collect()
    }

    fn read(line: &str) -> Option<SavedMember> {
        let mut fields = line.split_whitespace();
        let member: NamedMember = fields.next()?.parse().ok()?;
        Some(SavedMember {
            name: member.name,
            port: member.port?,
            address: match fields.next()? {
                NO_ADDRESS => None,
                address => Some(address.parse().ok()?),
            },
            is_added: match fields.next()? {
                ADDED => true,
                CONFIGURED => false,
                _ => return None,
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::upgrade_state::{NamedMembers, sections, write};
    use crate::wiping::Secret;

    const GOLDEN: &str = include_str!("../../tests/golden/named-members.txt");

    #[test]
    fn a_member_is_read_with_or_without_its_port() {
        for text in ["name:a.example.org", "name:a.example.org:9190"] {
            assert!(NamedMember::is_meant_by(text));
            assert_eq!(text.parse::<NamedMember>().unwrap().to_string(), text);
        }
        assert!(!NamedMember::is_meant_by("name:9090"));
        for text in ["name:a:", "name:a:0", "name:a:65536", "name:a:1:2"] {
            assert_eq!(text.parse::<NamedMember>(), Err(InvalidMember::Port));
        }
    }

    #[test]
    fn the_stored_form_stays() {
        let members = SavedMember::read_all(GOLDEN).unwrap();
        let last = SavedMember {
            name: "proxy-3.example.org".parse().unwrap(),
            port: 9190,
            address: Some("2001:db8::3".parse().unwrap()),
            is_added: true,
        };
        assert_eq!(members.last(), Some(&last));
        assert_eq!(SavedMember::write_all(&members), GOLDEN);
        let cut = &GOLDEN[..GOLDEN.len() - 3];
        assert_eq!(SavedMember::read_all(cut), Err(DamagedLine(4)));

        let mut payload = Secret::default();
        write(&NamedMembers("text"), &mut payload);
        assert_eq!(&payload[..], b"\x0dnamed members\x05\x04text");
        let section = sections(&payload).next().unwrap();
        assert_eq!(section.read(), Some(NamedMembers("text")));
    }
}
