//! A queue in which networks take turns, so that a client who asks for name after name delays only itself.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;

/// Most requests of one network. A webmail server may open hundreds of connections after a restart.
const MAX_OF_NETWORK: usize = 1024;
/// Most requests of all networks, which take minutes with RSA.
const MAX_WAITING: usize = 65_536;

pub(super) struct FairQueue<T> {
    waiting: BTreeMap<IpAddr, VecDeque<T>>,
    /// The keys of `waiting`, the next to be served first.
    turns: VecDeque<IpAddr>,
    count: usize,
}

impl<T> FairQueue<T> {
    pub fn new() -> Self {
        FairQueue {
            waiting: BTreeMap::new(),
            turns: VecDeque::new(),
            count: 0,
        }
    }

    /// False: there is no room. Half of it is reserved for the first request of each network.
    pub fn push(&mut self, network: IpAddr, request: T) -> bool {
        match self.waiting.get_mut(&network) {
            Some(own) if own.len() < MAX_OF_NETWORK && self.count < MAX_WAITING / 2 => {
                own.push_back(request)
            }
            None if self.count < MAX_WAITING => {
                self.waiting.insert(network, VecDeque::from([request]));
                self.turns.push_back(network);
            }
            _ => return false,
        }
        self.count += 1;
        true
    }

    pub fn pop(&mut self) -> Option<(IpAddr, T)> {
        let network = self.turns.pop_front()?;
        let own = self.waiting.get_mut(&network)?;
        let request = own.pop_front()?;
        self.count -= 1;
        if own.is_empty() {
            self.waiting.remove(&network);
        } else {
            self.turns.push_back(network);
        }
        Some((network, request))
    }
}

#[test]
fn a_flood_is_bounded_and_delays_another_network_by_one_request() {
    let [stranger, customer] = [1, 2].map(|host| IpAddr::from([192, 0, 2, host]));
    let mut queue = FairQueue::new();
    let accepted = (0..5000).filter(|&number| queue.push(stranger, number));
    assert_eq!(accepted.count(), MAX_OF_NETWORK);
    assert!(queue.push(customer, 7));
    for expected in [(stranger, 0), (customer, 7), (stranger, 1), (stranger, 2)] {
        assert_eq!(queue.pop(), Some(expected));
    }
}
