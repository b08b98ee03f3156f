//! Log events about this proxy's own place in the ring: stalls, leases, tunnels.

use std::fmt;

use homing_wire::ring::MemberId;

/// A log event about this proxy's own place in the ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notice {
    /// The process has stood still for this many seconds, and joins the ring again.
    Stalled(u64),
    /// This proxy is joining, and the user table from that one has stalled.
    TableStalled(MemberId),
    /// The process serves again.
    CaughtUp,
    /// A majority has granted a lease, and there was none.
    LeaseGranted,
    /// The lease has expired.
    LeaseExpired,
    /// No lease can be had, because a proxy does not know roll calls, and its left knows no way round it.
    CannotFence,
    /// Another proxy runs without `director_fencing`.
    Unfenced,
    /// This proxy serves without a lease, so the promise of fencing does not hold.
    PromiseVoid(MemberId),
    /// This member is Dovecot's director, which knows no leases.
    DirectorHasNoLease(MemberId),
    /// The other of two proxies is missing, and this one goes on as a half.
    Half(MemberId),
    /// This proxy is no half any more.
    PartnerIsBack(MemberId),
    /// The other of two proxies has said GOODBYE.
    PartnerStopped(MemberId),
    /// An operator removes this proxy without a majority.
    Forced(MemberId),
    /// The settings list this proxy, and a record keeps it out.
    StaysRemoved(MemberId),
    /// A proxy has crashed or has lost its lease, and may have left processes at any backend.
    ProxyLost(MemberId),
    /// This process stops, and Dovecot's login processes go on relaying.
    SessionsRemain,
    /// An operator has removed this proxy at that one.
    Removed(MemberId),
    /// This proxy and that one have removed each other.
    MutualRemoval(MemberId),
    /// No proxy is known to serve without a lease any more.
    PromiseHolds,
    /// The right is reached through other proxies.
    Tunnel(MemberId),
    /// The voters have changed, and this process gets no lease for now.
    NoVote(VoteObstacle),
    /// An authenticated majority refuses this named proxy.
    Excluded,
    /// This proxy is not refused or removed any more.
    NotExcluded,
}

/// Why a fenced proxy of a ring of names gets no lease, even from a majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VoteObstacle {
    /// The ring has no voters yet, which needs all proxies of the list.
    NotFounded,
    /// The ring's voters do not include this name.
    NoVoter,
    /// Another process holds the vote of this name, or none does yet.
    NotSeated,
    /// The lease of the process before may last for this many more seconds.
    Predecessor(u64),
}

impl fmt::Display for VoteObstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            VoteObstacle::NotFounded => f.write_str(
                "this proxy knows no voters yet: the first start of a ring needs every member in the setting proxies",
            ),
            VoteObstacle::NoVoter => f.write_str(
                "this proxy is no voter of the ring: stop it, or run `homing proxy add` at a member",
            ),
            VoteObstacle::NotSeated => f.write_str(
                "this process does not hold the vote of its name: stop any other process of that name, and start \
                 the proxies that are missing. In a ring of two run `homing proxy remove --force` and `homing proxy \
                 add` for this name at the other proxy",
            ),
            VoteObstacle::Predecessor(seconds) => write!(
                f,
                "an earlier process of this name may still hold the lease: this one waits {seconds} s"
            ),
        }
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Notice::Stalled(seconds) => write!(
                f,
                "this process stalled for {seconds} s: sessions and logins wait until it has joined the ring again"
            ),
            Notice::TableStalled(peer) => write!(
                f,
                "the transfer of the user table from {peer} has stalled: sessions and logins wait until this proxy \
                 has joined the ring. If that lasts, check the MTU and the packet loss between the two"
            ),
            Notice::CaughtUp => f.write_str("sessions and logins go on"),
            Notice::LeaseGranted => {
                f.write_str("fencing: a majority of the proxies has granted a lease")
            }
            Notice::LeaseExpired => f.write_str(
                "fencing: the lease has expired, because no majority of the proxies can be reached: sessions are \
                 ended and logins rejected",
            ),
            Notice::CannotFence => f.write_str(
                "fencing: no lease is possible, because a proxy of the ring is Dovecot's director: replace it by \
                 Homing, or set director_fencing = false",
            ),
            Notice::Unfenced => f.write_str(
                "fencing: another proxy has director_fencing = false, and keeps serving when it is cut off",
            ),
            Notice::PromiseVoid(proxy) => write!(
                f,
                "fencing: the promise is void, because proxy {proxy} serves unfenced: upgrade it and set \
                 director_fencing = true, or remove it"
            ),
            Notice::DirectorHasNoLease(proxy) => write!(
                f,
                "fencing: {proxy} is Dovecot's director, and keeps serving when it is cut off"
            ),
            Notice::Half(missing) => write!(
                f,
                "fencing: proxy {missing} is missing: sessions and logins go on, but no user moves or expires until it \
                 is back. If it is switched off, run `homing proxy remove --force {missing}`"
            ),
            Notice::PartnerIsBack(proxy) => {
                write!(f, "fencing: proxy {proxy} is back: users can move again")
            }
            Notice::PartnerStopped(proxy) => write!(
                f,
                "fencing: proxy {proxy} has stopped: this one is a majority until it is back"
            ),
            Notice::Forced(proxy) => write!(
                f,
                "an operator removes proxy {proxy} by force, and so says that it reaches no backend"
            ),
            Notice::ProxyLost(proxy) => write!(
                f,
                "{} was lost without a clean stop, so backends may still have its processes. For 31 minutes a user \
                 moves only after a kick by doveadm, from a backend that refuses connections or is fenced, or after \
                 `homing backend health overrule BACKEND`",
                crate::evidence::proxy_in_words(*proxy)
            ),
            Notice::SessionsRemain => f.write_str(
                "Dovecot's login processes still relay sessions, so planned moves wait until this proxy is back or \
                 removed",
            ),
            Notice::StaysRemoved(proxy) => write!(
                f,
                "proxy {proxy} was removed by a command, and stays out: delete it from the setting proxies, or run \
                 `homing proxy add {proxy}`"
            ),
            Notice::Removed(by) => write!(
                f,
                "an operator has removed this proxy from the ring at proxy {by}: sessions are ended and logins \
                 rejected until `homing proxy add` is run there"
            ),
            Notice::MutualRemoval(other) => write!(
                f,
                "this proxy and proxy {other} have removed each other, so users may have been on two backends. The \
                 lower address stays: run `homing proxy add` there for the other one"
            ),
            Notice::PromiseHolds => {
                f.write_str("fencing: the promise applies again: no proxy serves unfenced")
            }
            Notice::Excluded => f.write_str(
                "a majority of the proxies rejects this one: sessions are ended and logins rejected",
            ),
            Notice::NotExcluded => f.write_str("this proxy is not rejected any more, and joins the ring"),
            Notice::NoVote(obstacle) => write!(f, "fencing: {obstacle}"),
            Notice::Tunnel(right) => write!(
                f,
                "proxy {right} cannot be reached directly: the ring is closed through the other proxies"
            ),
        }
    }
}
