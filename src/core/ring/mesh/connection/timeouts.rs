//! When a connection is pinged, probed or given up (docs/protocol/ring.md, connections).

use std::time::Duration;

use super::PeerConnection;
use crate::Mono;
use crate::ring::driver::{ConnId, Limits, Now};
use homing_wire::ring::{JoinKind, Load, Role};

/// The wait for a TCP connection. The kernel has asked three times by then.
const DIAL_LIMIT: Duration = Duration::from_secs(4);
/// A proxy that has not answered a dial by then is also dialled through the others. The kernel has asked twice.
const TUNNEL_AFTER: Duration = Duration::from_millis(1100);

/// The longest silence before ME.
const ME_LIMIT: Duration = Duration::from_secs(10);
/// The longest silence before the ME of a Homing proxy that we dialled. It says ME as soon as it accepts.
const ME_LIMIT_HOMING: Duration = Duration::from_secs(4);
/// The longest wait for ME, however many bytes come.
const ME_LIMIT_IN_ALL: Duration = Duration::from_mins(1);
/// A proxy that is dialled says ME within milliseconds. After this long the next one is dialled as well. The first
/// that answers is taken, and replaced when a better one answers.
pub(crate) const ANSWER: Duration = Duration::from_millis(1500);
/// When a handshake has stalled for this long, the next proxy is dialled as well.
const STANDSTILL: Duration = Duration::from_secs(6);

/// The longest silence of a proxy that has dialled us: before its DONE, and while it waits to become our left.
const ACCEPTOR_LIMIT: Duration = Duration::from_secs(40);
/// The longest time without a byte in either direction, before the DONE of a proxy that we dialled.
const DIALLER_LIMIT: Duration = Duration::from_secs(30);
/// The wait for the DONE of a proxy that has been sent all users, however much it says: nobody else is dialled
/// meanwhile. What kernels hold of those users is read within seconds.
const DONE_LIMIT: Duration = Duration::from_mins(1);
/// How long a peer that was sent CONNECT may stay.
const LEAVE_LIMIT: Duration = Duration::from_secs(10);
/// How long a left may stay when a better one has completed its handshake. One that lives is gone at once or after a
/// second, whatever CONNECT makes it do.
const DISPLACED_LIMIT: Duration = Duration::from_secs(4);

/// The silence before a neighbour is pinged. A connection can vanish without a trace, and a PING costs forty bytes.
const PING_SYNCED: Duration = Duration::from_secs(2);
const PING_NOT_SYNCED: Duration = Duration::from_secs(1);
/// A Homing proxy that is silent for this long after a PING is given up, whatever the settings allow. Changes of
/// backends wait for it, and new users for them.
const SILENT_HOMING: Duration = Duration::from_secs(6);

/// After this silence behind a PING the connection may be dead although the proxy lives. A Homing proxy is
/// dialled once more then, and again after as long. It is not given up before the other limits.
const PROBE: Duration = Duration::from_secs(4);
/// Replaces [`PROBE`] in a handshake with many users. PING is behind megabytes that only the peer's kernel has taken,
/// and a second connection would begin again.
const PROBE_AFTER_MUCH: Duration = Duration::from_secs(20);
/// The bytes of a handshake from which [`PROBE_AFTER_MUCH`] applies. Two proxies are done with fewer in a moment.
const MUCH: u64 = 1 << 20;
/// A silent Dovecot may only be busy. After this silence we check whether its host is there, and again after as long.
const KNOCK: Duration = Duration::from_secs(3);
/// The wait for the TCP connection of that check. The kernel has asked twice by then.
const KNOCK_LIMIT: Duration = Duration::from_secs(3);

/// What to do with a connection when its time has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Due {
    Ping,
    /// Dial its proxy once more.
    Probe,
    /// Dial its proxy through the others as well.
    Tunnel,
    /// Check whether its host is there.
    Knock,
    /// Close the connection if a better left waits for its place.
    Displaced,
    /// Close the connection with this text. Its proxy counts as not reached.
    GiveUp(&'static str),
    /// Close the connection with this text, without blaming its proxy.
    Close(&'static str),
}

/// The next thing that is due for a connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timeout {
    pub at: Mono,
    pub due: Due,
}

impl Timeout {
    fn new(at: Mono, due: Due) -> Timeout {
        Timeout { at, due }
    }

    /// Returns `other` if it is due earlier.
    fn or_earlier(self, other: Option<Timeout>) -> Timeout {
        other.filter(|other| other.at < self.at).unwrap_or(self)
    }
}

/// What the answer to a PING has shown.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pong {
    pub took: Duration,
    /// Another proxy wants the place of this left, and has waited for the answer.
    pub was_challenged: bool,
    /// By how much the peer's clock is ahead, if that begins a correction.
    pub ahead: Option<i64>,
}

/// The events that start and stop timeouts.
impl PeerConnection {
    pub(super) fn heard(&mut self, now: Mono) {
        self.last_input = now;
        self.progress = now;
    }

    pub fn last_input(&self) -> Mono {
        self.last_input
    }

    /// The peer has room for more of our users, so its handshake has not stalled.
    pub fn note_progress(&mut self, now: Mono) {
        self.progress = now;
    }

    /// The peer is our left or right now, and its silence counts from here.
    pub fn become_neighbour(&mut self, now: Mono) {
        self.is_synced = false;
        self.last_input = now;
    }

    /// A neighbour is pinged more often while the ring is not synced.
    pub fn pace_pings(&mut self, is_synced: bool) {
        self.is_synced = is_synced;
    }

    /// Returns whether a PING must be sent: the peer has said ME, and owes no PONG.
    pub fn begin_ping(&mut self, now: Mono) -> bool {
        let is_due = self.ping.is_none() && self.is_introduced();
        if is_due {
            self.ping = Some(now);
        }
        is_due
    }

    /// `None`: no PONG was due.
    pub fn pong_received(&mut self, load: Option<Load>, now: Now) -> Option<Pong> {
        let sent = self.ping.take()?;
        self.tally.ping = now.mono.duration_since(sent);
        if self.owes_done.is_some_and(|since| since <= sent) {
            self.round_trip = Some(self.tally.ping);
        }
        if load.is_none() {
            self.clock.stop_measuring();
        }
        Some(Pong {
            took: self.tally.ping,
            was_challenged: std::mem::take(&mut self.is_challenged),
            ahead: load.and_then(|load| self.clock.measure(load.time, sent, now)),
        })
    }

    /// Another proxy wants the place of this left, which keeps it by its next PONG.
    pub fn challenge(&mut self) {
        self.is_challenged = true;
    }

    pub fn is_challenged(&self) -> bool {
        self.is_challenged
    }

    /// A better left waits for this one's place. The time to leave counts from the first call.
    pub fn displace(&mut self, now: Mono) {
        self.displaced.get_or_insert(now);
    }

    /// The peer was sent CONNECT, and must leave. Its lines are discarded from now on.
    pub fn send_away(&mut self, now: Mono) {
        self.sent_away = Some(now);
    }

    pub fn is_sent_away(&self) -> bool {
        self.sent_away.is_some()
    }

    /// The peer has sent CONNECT. A second one does not put the end off.
    pub fn plan_close(&mut self, at: Mono) {
        self.close_at.get_or_insert(at);
    }

    pub fn is_closing(&self) -> bool {
        self.close_at.is_some()
    }

    /// Whether the peer has been silent since it was last probed or knocked at.
    pub fn is_suspect(&self) -> bool {
        self.probed.is_some()
    }

    /// The silent neighbour whose host this connection checks.
    pub fn knocks_for(&self) -> Option<ConnId> {
        self.knocks_for
    }

    /// Whether a tunnel is still worth a try when this dial fails.
    pub fn may_try_tunnel(&self) -> bool {
        self.knocks_for.is_none() && !self.has_tried_tunnel
    }
}

impl PeerConnection {
    /// Takes what is due, and counts a probe, a tunnel or a displacement as tried.
    pub fn take_due(&mut self, is_neighbour: bool, limits: &Limits, now: Mono) -> Option<Due> {
        let timeout = self.timeout(is_neighbour, limits);
        match timeout.due {
            _ if now < timeout.at => return None,
            Due::Probe | Due::Knock => self.probed = Some(now),
            Due::Tunnel => self.has_tried_tunnel = true,
            Due::Displaced => self.displaced = None,
            Due::Ping | Due::GiveUp(_) | Due::Close(_) => {}
        }
        Some(timeout.due)
    }

    /// Until when a proxy that was dialled is the only one that is waited for. `patience` is the time for its ME.
    /// `is_in_ring`: this proxy is in a complete ring, which need not wait for one that joins.
    pub fn answer_expected_until(&self, patience: Duration, is_in_ring: bool) -> Mono {
        let is_passed_by = match self.join_kind() {
            Some(JoinKind::Ordinary) => is_in_ring,
            Some(JoinKind::Stalled) => true,
            Some(JoinKind::Upgraded) | None => false,
        };
        match self.is_introduced() {
            true if is_passed_by => self.since + ANSWER,
            true => self.progress + STANDSTILL,
            // The dial before it has had that time.
            false if self.tunnel.is_some() => self.since,
            false => self.since + patience,
        }
    }

    pub fn timeout(&self, is_neighbour: bool, limits: &Limits) -> Timeout {
        let own = if !self.is_connected {
            self.dial_timeout()
        } else if !self.is_introduced() {
            self.greeting_timeout()
        } else if is_neighbour {
            self.neighbour_timeout(limits)
        } else {
            self.handshake_timeout()
        };
        let stayed = Due::Close("CONNECT requested, but it stayed");
        let leave = self
            .sent_away
            .map(|since| Timeout::new(since + LEAVE_LIMIT, stayed));
        let close = self
            .close_at
            .map(|at| Timeout::new(at, Due::Close("CONNECT requested")));
        let displaced = self
            .displaced
            .map(|since| Timeout::new(since + DISPLACED_LIMIT, Due::Displaced));
        own.or_earlier(leave)
            .or_earlier(close)
            .or_earlier(displaced)
    }

    fn dial_timeout(&self) -> Timeout {
        if self.expects_homing && !self.has_tried_tunnel {
            return Timeout::new(self.since + TUNNEL_AFTER, Due::Tunnel);
        }
        let limit = match self.knocks_for {
            Some(_) => KNOCK_LIMIT,
            None => DIAL_LIMIT,
        };
        Timeout::new(self.since + limit, Due::GiveUp("Connect timeout"))
    }

    fn greeting_timeout(&self) -> Timeout {
        let limit = match self.expects_homing {
            true => ME_LIMIT_HOMING,
            false => ME_LIMIT,
        };
        let at = (self.last_input + limit).min(self.since + ME_LIMIT_IN_ALL);
        Timeout::new(at, Due::GiveUp("Handshake timeout"))
    }

    /// The handshake is not complete, or the peer waits to become a neighbour.
    fn handshake_timeout(&self) -> Timeout {
        let limit = match self.role {
            Role::Acceptor => ACCEPTOR_LIMIT,
            Role::Dialler => DIALLER_LIMIT,
        };
        let silent = self.progress + limit;
        let may_hold_done = self.join_kind().is_some_and(JoinKind::holds_done);
        let users_sent = self
            .all_users_sent
            .filter(|_| !self.is_established() && !may_hold_done);
        let end = users_sent.map_or(silent, |at| silent.min(at + DONE_LIMIT));
        let end = Timeout::new(end, Due::GiveUp("Handshake timeout"));
        let Some(ping) = self.ping else {
            return match self.may_be_probed() {
                true => Timeout::new(self.progress + PING_SYNCED, Due::Ping),
                false => end,
            };
        };
        let pause = match self.tally.queued() {
            ..MUCH => PROBE,
            _ => PROBE_AFTER_MUCH,
        };
        end.or_earlier(self.next_probe(self.progress.max(ping), pause))
    }

    fn neighbour_timeout(&self, limits: &Limits) -> Timeout {
        let Some(ping) = self.ping else {
            let silence = match self.is_synced {
                true => PING_SYNCED,
                false => PING_NOT_SYNCED,
            };
            let silent = self.last_input + silence;
            let at = self.clock.measure_at().map_or(silent, |at| at.min(silent));
            return Timeout::new(at, Due::Ping);
        };
        let idle = if self.is_homing() {
            limits.ping_idle.min(SILENT_HOMING)
        } else {
            limits.ping_idle
        };
        let silent_since = self.last_input.max(ping);
        let silent = Timeout::new(silent_since + idle, Due::GiveUp("Ping timeout"));
        let unanswered = Timeout::new(ping + limits.ping_max, Due::GiveUp("Pong timeout"));
        let check = match self.is_homing() {
            true => self.next_probe(silent_since, PROBE),
            false => Some(Timeout::new(
                self.probed.unwrap_or(silent_since) + KNOCK,
                Due::Knock,
            )),
        };
        silent.or_earlier(Some(unanswered)).or_earlier(check)
    }

    /// Dialling a Homing proxy once more costs nothing but a handshake.
    fn may_be_probed(&self) -> bool {
        self.is_dialler() && self.is_homing()
    }

    fn next_probe(&self, silent_since: Mono, pause: Duration) -> Option<Timeout> {
        let at = self.probed.unwrap_or(silent_since) + pause;
        self.may_be_probed().then_some(Timeout::new(at, Due::Probe))
    }
}
