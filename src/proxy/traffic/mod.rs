//! Logins, deliveries and bytes: by backend and protocol, and for the heaviest users and client addresses.
//!
//! A session reports its bytes by its timer, once a second while it is active, and at its end. So an exchange costs
//! nothing, and no report walks the sessions. Each thread counts under a lock of its own.
//!
//! | module | what it does |
//! |---|---|
//! | `thread_traffic` | the counts of one thread |
//! | `heaviest` | a bounded table of users or addresses |
//! | `deliveries` | the last deliveries |
//! | `report` | the sum of all threads, and the metrics |

mod deliveries;
mod heaviest;
mod report;
mod thread_traffic;

use std::net::IpAddr;

use crossbeam::utils::CachePadded;
use homing_core::{Mono, UserHash};
use homing_os::clock;
use homing_wire::identity::BackendId;
use homing_wire::traffic::{DeliveryRow, TrafficCounts};
use parking_lot::Mutex;

use self::deliveries::RecentDeliveries;
use self::thread_traffic::ThreadTraffic;
use crate::registry::{SessionInfo, SessionProtocol};

/// Up to this many threads never wait for each other.
const STRIPES: usize = 32;
/// Bytes that are kept of a user's name. Nobody's is longer, but some backends accept any.
const MAX_NAME: usize = 255;

/// Whose traffic it is.
pub(crate) struct Party<'a> {
    /// `None` for a failure, whose name anybody can invent.
    pub user: Option<&'a [u8]>,
    pub client: IpAddr,
    pub backend: Option<BackendId>,
    pub protocol: SessionProtocol,
}

impl Party<'_> {
    pub fn of_session(about: &SessionInfo) -> Party<'_> {
        Party {
            user: Some(&about.user[..about.user.len().min(MAX_NAME)]),
            client: about.client,
            backend: Some(about.backend),
            protocol: about.protocol,
        }
    }
}

#[derive(Debug, Default)]
struct Stripe {
    traffic: ThreadTraffic,
    deliveries: RecentDeliveries,
}

/// The traffic of all mail threads.
#[derive(Debug)]
pub struct Traffic {
    stripes: [CachePadded<Mutex<Stripe>>; STRIPES],
    started: Mono,
}

impl Default for Traffic {
    fn default() -> Traffic {
        Traffic {
            stripes: Default::default(),
            started: clock::mono(),
        }
    }
}

impl Traffic {
    pub(crate) fn count(&self, thread: usize, party: &Party<'_>, counts: TrafficCounts, now: Mono) {
        self.stripes[thread % STRIPES]
            .lock()
            .traffic
            .add(party, counts, now);
    }

    /// `name`: the hash of the recipient's name, by which an operator finds it.
    pub(crate) fn note_delivery(&self, thread: usize, name: UserHash, row: DeliveryRow) {
        self.stripes[thread % STRIPES]
            .lock()
            .deliveries
            .add(name, row);
    }

    /// Forgets the counts of backends that are no longer there.
    pub(crate) fn retain_backends(&self, is_kept: impl Fn(BackendId) -> bool) {
        for stripe in &self.stripes {
            stripe.lock().traffic.retain_backends(&is_kept);
        }
    }
}
