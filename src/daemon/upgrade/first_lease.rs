//! The new process: collects what [`FirstLease`] decides by, and connects to the proxies that are in doubt.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use crossbeam::channel::unbounded;
use socket2::{Domain, Socket, Type};

use homing_core::first_lease::{FirstLease, NoLease, OldService};
use homing_core::ring::{Ring, RingView};
use homing_os::threads::{self, Cpus};
use homing_os::{clock, resolver};
use homing_wire::ring::{MemberId, RulesLine, Stance};
use homing_wire::upgrade::Permit;

/// How long a proxy may take to accept a connection: enough to repeat a lost SYN. Logins wait meanwhile, but only until
/// enough proxies have accepted.
const KNOCK_LIMIT: Duration = Duration::from_secs(2);

/// Checks that `ring` can get a lease, if it needs one. `permit` and `rules`: those of the old process.
pub(crate) fn check(
    ring: &Ring,
    has_state: bool,
    permit: Permit,
    rules: &[RulesLine],
) -> Result<(), NoLease> {
    let view = ring.view();
    if view.fencing.is_none() {
        return Ok(());
    }
    let others = rules.iter().skip(1);
    let first_lease = FirstLease {
        me: view.me,
        proxies: view.proxies.clone(),
        has_voters: ring
            .saved_votes()
            .is_some_and(|votes| votes.voters.is_some()),
        has_state,
        old: old_service(
            permit,
            rules.first().is_some_and(|own| own.proxy == view.me),
        ),
        heard: others
            .filter(|line| line.stance != Stance::Ended)
            .map(|line| line.proxy)
            .collect(),
        partner: view.split.partner.filter(|_| view.proxies.len() > 2),
    };
    first_lease.check(|proxies| knock_at_all(proxies, &view))
}

fn old_service(permit: Permit, is_same_member: bool) -> OldService {
    // The lowest bit of a deadline is always 0.
    let never_ends = permit.until >= u64::MAX - 1;
    if permit.is_lease && permit.until <= clock::boot() {
        OldService::Fenced
    } else if !is_same_member || permit.is_lease && never_ends {
        OldService::Lone
    } else if permit.is_lease {
        OldService::Leased
    } else if never_ends {
        OldService::CutOff
    } else {
        OldService::InRing
    }
}

/// Connects to all at once, and yields each proxy as it accepts.
fn knock_at_all(proxies: Vec<MemberId>, view: &RingView) -> impl Iterator<Item = MemberId> + use<> {
    let (sender, accepted) = unbounded();
    // Proxies and firewalls know a member of a ring of addresses by its source address.
    let source = view.host_of(view.me).filter(|_| !view.me.is_named());
    for proxy in proxies {
        let (host, name) = (view.host_of(proxy), view.member_names.get(&proxy).cloned());
        let sender = sender.clone();
        // A proxy for which there is no thread counts as missing.
        let _ = threads::spawn("upgrade-knock", Cpus::All, move || {
            let host = host.or_else(|| resolver::addresses(&name?).ok()?.first().copied());
            let port = proxy.wire_form().port();
            if host.is_some_and(|host| knock(source, SocketAddr::new(host, port)).is_ok()) {
                let _ = sender.send(proxy);
            }
        });
    }
    let end = clock::mono() + KNOCK_LIMIT;
    std::iter::from_fn(move || {
        accepted
            .recv_timeout(end.duration_since(clock::mono()))
            .ok()
    })
}

fn knock(source: Option<IpAddr>, to: SocketAddr) -> std::io::Result<()> {
    let socket = Socket::new(Domain::for_address(to), Type::STREAM, None)?;
    if let Some(source) = source {
        socket.bind(&SocketAddr::new(source, 0).into())?;
    }
    socket.connect_timeout(&to.into(), KNOCK_LIMIT)
}
