//! Networks that the mail proxy turns away.

use std::borrow::Cow;

use ipnet::IpNet;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::read::{self, Unexpected, text};
use super::request::{argument, number};
use crate::line::{escape_into, fields};

/// What an operator wants of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BanCommand<'a> {
    /// Turn clients away.
    Add {
        /// Their network.
        network: IpNet,
        /// For how long.
        seconds: u32,
        /// Why, for [`BanRow`]s.
        why: Cow<'a, [u8]>,
    },
    /// Not any longer.
    End(IpNet),
    /// [`BanRow`]s.
    List,
}

impl BanCommand<'_> {
    /// The first word of its line.
    pub(super) fn word(&self) -> &'static str {
        match self {
            BanCommand::Add { .. } => "HOMING-BAN",
            BanCommand::End(_) => "HOMING-BAN-END",
            BanCommand::List => "HOMING-BAN-LIST",
        }
    }

    /// Appends its arguments.
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        match self {
            BanCommand::Add {
                network,
                seconds,
                why,
            } => {
                argument(network.to_string().as_bytes(), out);
                number(Some(*seconds), out);
                argument(why, out);
            }
            BanCommand::End(network) => argument(network.to_string().as_bytes(), out),
            BanCommand::List => {}
        }
    }
}

/// A row of HOMING-BAN-LIST.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BanRow {
    /// Whose clients are turned away.
    pub network: IpNet,
    /// Since when, seconds since 1970.
    pub since: u64,
    /// For how many seconds more.
    pub left: u64,
    /// Why, in the words of who ordered it.
    pub why: String,
    /// Who ordered it.
    pub by: String,
}

impl BanRow {
    /// Appends the row.
    pub fn write(&self, out: &mut Vec<u8>) {
        let (network, since, left) = (self.network, self.since, self.left);
        out.extend_from_slice(format!("{network}\t{since}\t{left}").as_bytes());
        for text in [&self.why, &self.by] {
            out.push(b'\t');
            escape_into(text.as_bytes(), out);
        }
        out.push(b'\n');
    }

    /// Reads a row.
    ///
    /// # Errors
    /// A field is missing or is not what it should be.
    pub fn read(line: &[u8]) -> Result<BanRow, Unexpected> {
        let read = || {
            let mut fields = fields(line);
            Some(BanRow {
                network: text(fields.next()?).parse().ok()?,
                since: read::number(fields.next()?)?,
                left: read::number(fields.next()?)?,
                why: text(fields.next()?),
                by: text(fields.next()?),
            })
        };
        read().ok_or_else(|| Unexpected::new("row of HOMING-BAN-LIST", line))
    }
}

/// A network in JSON: a string that [`network`] reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Network(pub IpNet);

impl Serialize for Network {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for Network {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Network, D::Error> {
        let needed = || D::Error::custom("an address or a network is needed, as 192.0.2.0/24");
        let text = String::deserialize(deserializer)?;
        network(&text).map(Network).ok_or_else(needed)
    }
}

/// A network, or an address, which is one of its own. What lies behind the prefix does not count.
pub fn network(text: &str) -> Option<IpNet> {
    let address = || Some(text.parse::<std::net::IpAddr>().ok()?.to_canonical().into());
    let network: Option<IpNet> = text.parse().ok().or_else(address);
    network.map(|network| network.trunc())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_come_back() {
        let row = BanRow {
            network: network("2001:db8::7/64").unwrap(),
            since: 5,
            left: 600,
            why: "guesses\tnames".to_owned(),
            by: "pid 7 uid 0 (root)".to_owned(),
        };
        assert_eq!(row.network.to_string(), "2001:db8::/64");
        let mut line = Vec::new();
        row.write(&mut line);
        assert_eq!(BanRow::read(line.trim_ascii_end()), Ok(row));
        assert!(BanRow::read(b"10.0.0.1/8").is_err());
        assert_eq!(
            network("::ffff:192.0.2.7").unwrap().to_string(),
            "192.0.2.7/32"
        );
        assert_eq!(network("mail.example"), None);
    }
}
