//! Connections that fail at a listener before they name a user: by a missing PROXY header, TLS, or `allow`.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use homing_wire::outcomes::QUIET;

use crate::Mono;
use crate::outcomes::{Rejections, Streak};

/// Most pairs of a load balancer and a listener. Those in pods change their addresses, so the stalest pair makes room.
const MAX_BALANCERS: usize = 256;
/// How long a single connection is reported. Postfix tries again after 5 minutes.
const SHOWN_FOR: u64 = 360 * Mono::SECOND;

/// The two ends of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ends {
    /// The client, the MTA or the load balancer.
    pub peer: IpAddr,
    /// The address that it has connected to.
    pub listener: SocketAddr,
}

/// Why connections fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ListenerFault {
    /// A load balancer has stopped sending PROXY headers, and its listener serves nobody.
    HeadersStopped,
    /// Some connections of a load balancer lack the header. They may be its health checks.
    HeadersMissing,
    /// A client has rejected this proxy's certificate.
    CertificateRejected,
    /// The listener's `allow` lacks the peer.
    NotAllowed,
}

/// One load balancer at one listener.
#[derive(Debug, Default)]
struct Balancer {
    /// When it last sent a valid header for a client that then logged in.
    last_header: Option<Mono>,
    /// The listener's last login, from anywhere.
    last_login: Mono,
    /// The connections with data and no header.
    headerless: Option<Streak>,
}

impl Balancer {
    fn fault(&self, now: Mono) -> Option<ListenerFault> {
        let streak = self.headerless.filter(|streak| streak.lasts(now))?;
        // A header amid the others shows a repair, or that only health checks lack it.
        let has_stopped = self
            .last_header
            .is_some_and(|header| header < streak.first.after(Rejections::LASTING));
        if has_stopped && now.duration_since(self.last_login).as_secs() >= QUIET {
            Some(ListenerFault::HeadersStopped)
        } else {
            Some(ListenerFault::HeadersMissing)
        }
    }

    fn last_seen(&self) -> Option<Mono> {
        self.last_header
            .max(self.headerless.map(|streak| streak.last))
    }
}

/// What has lately failed at the listeners of this proxy.
#[derive(Debug, Default)]
pub struct ListenerFaults {
    balancers: BTreeMap<Ends, Balancer>,
    latest: BTreeMap<ListenerFault, (Ends, Mono)>,
}

impl ListenerFaults {
    /// Notes a fault that a single connection shows. Anybody can cause these, so only the latest of each kind is kept.
    pub fn record(&mut self, fault: ListenerFault, ends: Ends, now: Mono) {
        self.latest.insert(fault, (ends, now));
    }

    /// Notes that a trusted load balancer has sent data without a valid header.
    pub fn record_headerless(&mut self, ends: Ends, now: Mono) {
        let streak = self
            .balancer(ends)
            .headerless
            .get_or_insert(Streak::new(now));
        streak.extend(now, Rejections::PAUSE);
    }

    /// Notes a login at a listener for load balancers. `header`: when its PROXY header came, if it had one.
    pub fn record_login(&mut self, ends: Ends, header: Option<Mono>, now: Mono) {
        if header.is_some() {
            let balancer = self.balancer(ends);
            balancer.last_header = balancer.last_header.max(header);
        }
        for (known, balancer) in &mut self.balancers {
            if known.listener == ends.listener {
                balancer.last_login = now;
            }
        }
    }

    /// Each current fault, with one connection as an example.
    pub fn current(&self, now: Mono) -> BTreeMap<ListenerFault, Ends> {
        let of_balancers = self
            .balancers
            .iter()
            .filter_map(|(ends, balancer)| Some((balancer.fault(now)?, *ends)));
        let recent = self
            .latest
            .iter()
            .filter(|(_, (_, at))| now.since(*at) < SHOWN_FOR);
        of_balancers
            .chain(recent.map(|(fault, (ends, _))| (*fault, *ends)))
            .collect()
    }

    fn balancer(&mut self, ends: Ends) -> &mut Balancer {
        if self.balancers.len() >= MAX_BALANCERS && !self.balancers.contains_key(&ends) {
            let stalest = self
                .balancers
                .iter()
                .min_by_key(|(_, balancer)| balancer.last_seen());
            if let Some((&stalest, _)) = stalest {
                self.balancers.remove(&stalest);
            }
        }
        self.balancers.entry(ends).or_default()
    }
}
