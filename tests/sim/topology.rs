//! Two data centres, and links over which the user table takes long or is lost.

use std::collections::BTreeSet;

use crate::options::MS;

/// The time from one data centre to the other.
const DISTANCE: u64 = 80 * MS;

/// Where the proxies stand. By default all are in one fast network.
#[derive(Debug, Default)]
pub struct Topology {
    /// The proxies of the second data centre.
    pub remote: BTreeSet<usize>,
    /// The proxies whose links are narrow.
    pub narrow: BTreeSet<usize>,
    /// What a line of users takes on a narrow link. It stands for thousands.
    pub line_time: u64,
    /// From which proxy to which other one large packets are lost, as with a wrong MTU.
    pub loses_large: BTreeSet<(usize, usize)>,
    /// Already the greeting needs large packets, as with TLS.
    pub has_large_greetings: bool,
}

impl Topology {
    pub fn distance(&self, from: usize, to: usize) -> u64 {
        if self.remote.contains(&from) == self.remote.contains(&to) {
            0
        } else {
            DISTANCE
        }
    }

    /// How many of these bytes get through. The table is in large packets, and nothing overtakes a packet that is lost.
    pub fn passing(&self, from: usize, to: usize, bytes: &[u8]) -> usize {
        if !self.loses_large.contains(&(from, to)) {
            return bytes.len();
        }
        let is_large = |line: &[u8]| {
            self.has_large_greetings || line.starts_with(b"UU\t") || line.starts_with(b"USERS\t")
        };
        let lines = bytes.split_inclusive(|byte| *byte == b'\n');
        let small = lines.take_while(|line| !is_large(line));
        small.map(<[u8]>::len).sum()
    }

    /// On a narrow link: how many of these bytes end with the first line of users.
    pub fn slow_piece(&self, from: usize, to: usize, bytes: &[u8]) -> Option<usize> {
        if !self.narrow.contains(&from) && !self.narrow.contains(&to) {
            return None;
        }
        let mut size = 0;
        bytes
            .split_inclusive(|byte| *byte == b'\n')
            .find_map(|line| {
                size += line.len();
                (line.starts_with(b"UU\t") || line.starts_with(b"USERS\t")).then_some(size)
            })
    }
}
