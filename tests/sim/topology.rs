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
    /// The proxies that get no large packets, as behind a wrong MTU.
    pub no_large_to: BTreeSet<usize>,
    /// The proxies whose large packets are lost.
    pub no_large_from: BTreeSet<usize>,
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
        if !self.no_large_from.contains(&from) && !self.no_large_to.contains(&to) {
            return bytes.len();
        }
        let lines = bytes.split_inclusive(|byte| *byte == b'\n');
        let small = lines.take_while(|line| !line.starts_with(b"UU\t"));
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
