//! Networks whose clients all proxies refuse for a while. A ban is a record of the ring.
//!
//! The key is the network. The text is `EXPIRES KEPT REASON; by OPERATOR`, with times in seconds since 1970. A lifted ban
//! has `EXPIRES` 0. The record stays until `KEPT`, when every earlier ban of the network has expired too. So a proxy
//! that was away cannot bring one back, and no record outlives its use.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;
use rpds::RedBlackTreeMapSync;

use crate::Wall;
use crate::records::{Record, RecordChange, RecordKind, Records};
use homing_wire::record_text::{split_operator, with_operator};
use homing_wire::ring::RecordLine;
use homing_wire::upgrade_state::StoredBan;

/// Bytes of a reason that are kept. The rest of the record names the operator.
const MAX_WHY: usize = 700;

/// `EXPIRES`, `KEPT` and the rest of a record's text. A text of another form counts as a ban that is over.
pub(crate) fn parts(text: &str) -> (Wall, Wall, &str) {
    let mut fields = text.splitn(3, ' ');
    let mut time = || Wall(fields.next().and_then(|it| it.parse().ok()).unwrap_or(0));
    (time(), time(), fields.next().unwrap_or(""))
}

fn key(network: IpNet) -> Vec<u8> {
    network.trunc().to_string().into_bytes()
}

fn text(records: &Records, network: IpNet, expires: Wall, (why, by): (&str, &str)) -> String {
    let known = records.get(RecordKind::Ban, &key(network));
    let kept = known.map_or(expires, |it| parts(&it.text).1.max(expires));
    let why = &why[..why.floor_char_boundary(MAX_WHY)];
    format!("{} {} {}", expires.0, kept.0, with_operator(why, by))
}

/// Bans a network up to and including the second `expires`, instead of an earlier ban. `Wall(0)` lifts the ban.
pub fn change(
    records: &Records,
    network: IpNet,
    expires: Wall,
    why_and_by: (&str, &str),
) -> RecordChange {
    RecordChange {
        kind: RecordKind::Ban,
        key: key(network),
        text: Some(text(records, network, expires, why_and_by)),
    }
}

/// The line of a ban that the last process has carried over. Any record of its network that the ring has is later.
pub(crate) fn restored_line(ban: &StoredBan) -> Option<RecordLine> {
    let network = IpNet::new(ban.address, ban.prefix).ok()?;
    let none = Records::default();
    let (key, expires) = (key(network), Wall(ban.expires));
    let text = text(&none, network, expires, (&ban.why, &ban.by));
    Some(RecordLine {
        kind: RecordKind::Ban as u32,
        stamp: 0,
        value: Some((ban.since, RecordLine::text(&key, text.as_bytes()))),
        key,
    })
}

fn network_of(key: &[u8]) -> Option<IpNet> {
    str::from_utf8(key).ok()?.parse().ok()
}

/// The bans of one version of the records. A search takes one step for each length of prefix among them, and a clone
/// shares their memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Bans {
    /// When the ban of each network expires.
    networks: RedBlackTreeMapSync<IpNet, Wall>,
    /// How many networks have each length of prefix.
    lengths: BTreeMap<u8, usize>,
}

impl Bans {
    /// Adds the record with this key, which must not be here yet. A lifted ban is left out.
    pub(crate) fn insert(&mut self, key: &[u8], expires: Wall) {
        if let Some(network) = network_of(key).filter(|_| expires > Wall(0)) {
            self.networks.insert_mut(network, expires);
            *self.lengths.entry(network.prefix_len()).or_default() += 1;
        }
    }

    /// Removes the record with this key, if it is here.
    pub(crate) fn remove(&mut self, key: &[u8]) {
        if let Some(network) = network_of(key)
            && self.networks.remove_mut(&network)
        {
            let length = self.lengths.entry(network.prefix_len());
            length.and_modify(|count| *count -= 1);
            self.lengths.retain(|_, count| *count > 0);
        }
    }

    /// Whether this client is banned. It asks for the time only if the client is in a listed network.
    pub fn has(&self, client: IpAddr, now: impl Fn() -> Wall) -> bool {
        let client = client.to_canonical();
        let mut ends = self.lengths.keys().filter_map(|&length| {
            let network = IpNet::new(client, length).ok()?;
            self.networks.get(&network.trunc())
        });
        ends.any(|expires| now() <= *expires)
    }
}

fn in_force(records: &Records, now: Wall) -> impl Iterator<Item = (IpNet, &Record)> {
    let all = records.all(RecordKind::Ban);
    let live = all.filter(move |(_, it)| now <= parts(&it.text).0);
    live.filter_map(|(key, it)| Some((network_of(key)?, it)))
}

/// Whether exactly this network is banned.
pub fn is_banned(records: &Records, network: IpNet, now: Wall) -> bool {
    let record = records.get(RecordKind::Ban, &key(network));
    record.is_some_and(|it| now <= parts(&it.text).0)
}

/// The network whose ban a change lifts. `None`: it is another change.
pub fn lifted_by(change: &RecordChange) -> Option<IpNet> {
    let text = change
        .text
        .as_deref()
        .filter(|_| change.kind == RecordKind::Ban)?;
    network_of(&change.key).filter(|_| parts(text).0 == Wall(0))
}

/// The bans in force, in the order of their networks.
pub fn list(records: &Records, now: Wall) -> Vec<(IpNet, StoredBan)> {
    let stored = |(network, record): (IpNet, &Record)| {
        let (expires, _, rest) = parts(&record.text);
        let (why, by) = split_operator(rest);
        let ban = StoredBan {
            address: network.network(),
            prefix: network.prefix_len(),
            since: record.since.0,
            expires: expires.0,
            why: why.to_owned(),
            by: by.to_owned(),
        };
        (network, ban)
    };
    let mut all = Vec::from_iter(in_force(records, now).map(stored));
    all.sort_by_key(|it| it.0);
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::{MAX_BANS, RecordError};

    fn try_ban(
        records: &mut Records,
        network: &str,
        expires: u64,
        now: u64,
    ) -> Result<RecordLine, RecordError> {
        let words = ("a; by b", "ann");
        let change = change(records, network.parse().unwrap(), Wall(expires), words);
        let line = records.line_of(&change, Wall(now))?;
        records.take(&line);
        Ok(line)
    }

    fn ban(records: &mut Records, network: &str, expires: u64, now: u64) -> RecordLine {
        try_ban(records, network, expires, now).unwrap()
    }

    fn has(records: &Records, client: &str, now: u64) -> bool {
        records.bans().has(client.parse().unwrap(), || Wall(now))
    }

    #[test]
    fn clients_are_refused_until_their_ban_expires_or_is_lifted() {
        let records = &mut Records::default();
        ban(records, "192.0.2.7/32", 10, 1);
        ban(records, "2001:db8:0:1::/64", 20, 1);
        assert!(has(records, "::ffff:192.0.2.7", 10) && !has(records, "192.0.2.7", 11));
        assert!(!has(records, "192.0.2.8", 1));
        assert!(has(records, "2001:db8:0:1::99", 10) && !has(records, "2001:db8:0:2::99", 10));
        ban(records, "192.0.2.7/32", 30, 2);
        let [(_, only)] = &list(records, Wall(25))[..] else {
            panic!("one is left");
        };
        assert_eq!((only.since, only.expires), (2, 30));
        assert_eq!((&*only.why, &*only.by), ("a; by b", "ann"));
        ban(records, "192.0.2.7/32", 0, 3);
        assert!(!has(records, "192.0.2.7", 3));
    }

    #[test]
    fn a_proxy_that_was_away_brings_no_ban_back() {
        for later in [0, 20] {
            let records = &mut Records::default();
            let long = ban(records, "192.0.2.7/32", 1000, 1);
            ban(records, "192.0.2.7/32", later, 2);
            assert!(!records.has_expired(Wall(1000)) && !records.is_news(&long));
            assert!(records.has_expired(Wall(1001)));
            records.forget_expired(Wall(1001));
            assert_eq!(records.line_count(), 0);
        }
    }

    #[test]
    fn a_full_list_loses_a_lifted_ban_and_then_the_one_that_expires_first() {
        let records = &mut Records::default();
        let network = |it: usize| format!("10.0.{}.{}/32", it / 256, it % 256);
        let first = ban(records, &network(0), 100, 1);
        (1..MAX_BANS).for_each(|it| _ = ban(records, &network(it), 100 + it as u64, 1));
        let brief = try_ban(records, "192.0.2.1/32", 99, 1);
        assert_eq!(brief, Err(RecordError::TooManyBans));
        ban(records, &network(7), 0, 1);
        ban(records, "192.0.2.1/32", 500, 1);
        assert!(has(records, "10.0.0.0", 1));
        ban(records, "192.0.2.2/32", 500, 1);
        assert!(!has(records, "10.0.0.0", 1) && !records.is_news(&first));
        assert_eq!(records.line_count(), MAX_BANS);
    }

    #[test]
    fn a_restored_ban_yields_to_the_ring() {
        let (old, new) = (&mut Records::default(), &mut Records::default());
        ban(old, "192.0.2.0/24", 100, 1);
        let restored = restored_line(&list(old, Wall(2))[0].1).unwrap();
        new.take(&restored);
        assert_eq!(list(new, Wall(2)), list(old, Wall(2)));
        ban(old, "192.0.2.0/24", 0, 3);
        assert!(!old.is_news(&restored));
    }

    #[test]
    fn the_first_format_of_bans_in_the_file_opens_whole() {
        let file = include_bytes!("../../tests/golden/state/records-1-bans");
        let records = Records::from_file(file).unwrap();
        let all = list(&records, Wall(1_798_000_001));
        let all = all.iter().map(|(network, it)| {
            format!("{network} {} {} {}/{}", it.since, it.expires, it.why, it.by)
        });
        let expected = "192.0.2.0/24 1798000000 1798003600 brute force/uid 0";
        assert_eq!(Vec::from_iter(all), [expected]);
        assert_eq!(
            (records.line_count(), records.to_file()),
            (2, file.to_vec())
        );
    }
}
