//! One connection.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::clocks::Correction;
use super::flood::Meter;
use super::tally::Tally;
use super::{ConnId, Now};
use crate::Mono;
use homing_wire::line::Splitter;
use homing_wire::ring::{Command, Context, DoesNotFit, MemberId, Role, Stage, Versions};

/// No TCP connection after this long: the kernel has asked three times.
const DIAL_LIMIT: u64 = 4 * Mono::SECOND;
/// No ME after this long without a byte.
const ME_LIMIT: u64 = 10 * Mono::SECOND;
/// The same for a Homing director that we dialled: it says ME in the moment in which it accepts.
const ME_LIMIT_HOMING: u64 = 4 * Mono::SECOND;
/// A director that is dialled says ME within milliseconds. After this long the next one is dialled as well;
/// who answers first is taken, and the better one of two when it is there.
const ANSWER: u64 = 3 * Mono::SECOND / 2;
/// The same when a handshake stands still.
const STANDSTILL: u64 = 6 * Mono::SECOND;
/// No ME after this long, however many bytes come.
const ME_LIMIT_IN_ALL: u64 = 60 * Mono::SECOND;
/// No DONE of a director that dialled us after this long without a byte; also how long one may be
/// silent that waits to become our left.
const ACCEPTOR_LIMIT: u64 = 40 * Mono::SECOND;
/// No DONE of a director that we dialled after this long without a byte in either direction.
const DIALLER_LIMIT: u64 = 30 * Mono::SECOND;
/// No DONE of a director that we dialled after it was told all users, however much it says: nobody else is
/// dialled meanwhile. What kernels hold of them is taken in within seconds.
const DONE_LIMIT: u64 = 60 * Mono::SECOND;
/// How long a peer that was sent CONNECT may stay.
const LEAVE_LIMIT: u64 = 10 * Mono::SECOND;
/// How long a left may stay when a better one has its handshake behind it: one that lives is gone at
/// once or after a second, whatever CONNECT makes it do.
const DISPLACED_LIMIT: u64 = 4 * Mono::SECOND;
/// Silence before a neighbour is asked whether it is there: a connection can vanish without a trace, and a
/// PING costs forty bytes.
const PING_SYNCED: u64 = 2 * Mono::SECOND;
const PING_NOT_SYNCED: u64 = Mono::SECOND;
/// A Homing director that says nothing for so long after a PING is given up, whatever the settings allow:
/// changes of backends wait for it, and new users for them.
const SILENT_HOMING: u64 = 6 * Mono::SECOND;
/// Not one that was told this many bytes since it last said something: PING is behind them.
const MUCH_UNHEARD: u64 = 256 << 10;
/// No byte after a PING: the connection may be dead though the director lives. A Homing director is
/// dialled once more then, and again after as long; it is not given up before the other limits.
const PROBE: u64 = 4 * Mono::SECOND;
/// The same for one that is being told about many users: PING is behind megabytes that its kernel has taken and it
/// has not, and a second connection would have it begin again.
const PROBE_AFTER_MUCH: u64 = 20 * Mono::SECOND;
/// A Dovecot may be busy for longer than that. After this silence it is asked whether its host is there, and
/// again after as long.
const KNOCK: u64 = 3 * Mono::SECOND;
/// Its host has not taken a connection after this long: the kernel has asked twice.
const KNOCK_LIMIT: u64 = 3 * Mono::SECOND;
/// Bytes told from which on that is so: two directors are done with fewer in a moment.
const MUCH: u64 = 1 << 20;

/// A director that has not answered a dial by then is also dialled through the others: the kernel has asked twice.
const DETOUR: u64 = Mono::SECOND + Mono::SECOND / 10;

/// What a connection has instead of a socket if other directors forward its bytes.
#[derive(Debug)]
pub(super) struct Tunnel {
    /// The connection over which its segments leave.
    pub carrier: ConnId,
    pub peer: MemberId,
    /// The dialler's number for it.
    pub number: u32,
    /// Bytes that were sent, and how many of them the peer has read.
    pub sent: u64,
    pub acked: u64,
    /// Bytes that were read, and of how many the peer knows that.
    pub received: u64,
    pub confirmed: u64,
}

impl Tunnel {
    pub(super) fn new(carrier: ConnId, peer: MemberId, number: u32) -> Tunnel {
        Tunnel {
            carrier,
            peer,
            number,
            sent: 0,
            acked: 0,
            received: 0,
            confirmed: 0,
        }
    }

    /// These count as not written, so that a handshake does not fill the buffers of the directors in between.
    pub(super) fn unacked(&self) -> usize {
        usize::try_from(self.sent - self.acked).unwrap_or(usize::MAX)
    }
}

/// One connection.
#[derive(Debug)]
pub(super) struct Conn {
    pub role: Role,
    /// Where it comes from or goes to.
    pub address: IpAddr,
    /// The director at the other end: the one that was dialled, or the one that ME names.
    pub director: Option<MemberId>,
    /// TCP is through.
    pub connected: bool,
    /// `None`: it has a socket.
    pub tunnel: Option<Tunnel>,
    /// TCP took so long that a tunnel was tried.
    pub detoured: bool,
    pub stage: Stage,
    /// 0 before VERSION.
    pub peer_minor: u32,
    /// Extensions of Homing that the peer knows.
    pub homing: u32,
    /// The digest of its `standby` settings, once it has told it.
    pub standbys: Option<u32>,
    /// The peer was in no complete ring when it said VERSION. It has what it remembers and, if it has served alone, sessions.
    pub joining: bool,
    /// ASK-FIRST has gone one way or the other.
    pub asks_first: bool,
    /// TLS is about to begin: lines that are not inside are nobody's.
    pub securing: bool,
    /// Inside TLS.
    pub secure: bool,
    /// Our VERSION and ME are out, and TLS has begun or will not, so that other lines may follow.
    pub greeted: bool,
    pub splitter: Splitter,
    /// To be taken by the driver.
    pub out: Vec<u8>,
    /// Taken by the driver and not written yet.
    pub unsent: usize,
    pub since: Mono,
    /// When its handshake was complete.
    pub established: Option<Mono>,
    pub last_input: Mono,
    /// What it had been told by then, bytes.
    pub queued_before: u64,
    /// It is dialled, and was a Homing director when it was met last.
    pub expects_homing: bool,
    /// The last time that something went in or, of our users, out.
    pub progress: Mono,
    /// Since when a PONG is due.
    pub ping: Option<Mono>,
    /// Silent for so long that its director was dialled once more, the last time then.
    pub probed: Option<Mono>,
    /// This connection only finds out whether the host of that neighbour answers.
    pub knocks_for: Option<ConnId>,
    /// It is being asked whether it is there because another director wants its place.
    pub verifying: bool,
    /// The ring is synced as far as this neighbour is concerned.
    pub synced: bool,
    /// Seconds that are added to times that the peer says, since its clock is another one.
    pub correction: Correction,
    /// When a PING is due that measures the peer's clock again.
    pub measure_at: Option<Mono>,
    /// It was sent CONNECT; what it sends is discarded.
    pub leaves_by: Option<Mono>,
    pub close_at: Option<Mono>,
    /// A better left waits, and this one has been sent CONNECT.
    pub displaced_at: Option<Mono>,
    /// In a handshake with hosts that are not for us.
    pub ignores_hosts: bool,
    /// In a block of hosts that takes the place of ours: those of ours that it has not named yet.
    pub gives_hosts: Option<BTreeSet<IpAddr>>,
    /// Such a block is through.
    pub gave_hosts: bool,
    /// It has been sent our backends, so that users follow.
    pub offered: bool,
    /// The next shard whose users it is sent; `None`: all were, or none are.
    pub cursor: Option<usize>,
    /// It is sent our users once more, after DONE. SYNCs wait for the last of them.
    pub again: bool,
    /// All users were written, the last of them then.
    pub all_users_sent: Option<Mono>,
    /// What it has said lately.
    pub meter: Meter,
    /// For those who look at the ring.
    pub tally: Tally,
}

impl Conn {
    pub(super) fn new(role: Role, address: IpAddr, director: Option<MemberId>, now: Mono) -> Conn {
        Conn {
            role,
            address,
            director,
            connected: role == Role::Acceptor,
            tunnel: None,
            detoured: false,
            stage: Stage::Version,
            peer_minor: 0,
            homing: 0,
            standbys: None,
            joining: false,
            asks_first: false,
            securing: false,
            secure: false,
            greeted: false,
            splitter: Splitter::default(),
            out: Vec::new(),
            unsent: 0,
            since: now,
            established: None,
            last_input: now,
            queued_before: 0,
            expects_homing: false,
            progress: now,
            ping: None,
            probed: None,
            knocks_for: None,
            verifying: false,
            synced: false,
            correction: Correction::default(),
            measure_at: None,
            leaves_by: None,
            close_at: None,
            displaced_at: None,
            ignores_hosts: false,
            gives_hosts: None,
            gave_hosts: false,
            offered: false,
            cursor: None,
            again: false,
            all_users_sent: None,
            meter: Meter::new(now),
            tally: Tally::default(),
        }
    }

    pub(super) fn context(&self) -> Context {
        Context {
            stage: self.stage,
            role: self.role,
            peer_minor: self.peer_minor,
        }
    }

    /// Bytes on their way to the other end, as far as this machine knows.
    pub(super) fn waiting(&self) -> usize {
        self.out.len() + self.unsent
    }

    /// ME has come, so that ordinary commands may come and go.
    pub(super) fn introduced(&self) -> bool {
        !matches!(self.stage, Stage::Version | Stage::Me)
    }

    /// Its lines are followed: it was not told to leave, and is not about to begin TLS.
    pub(super) fn is_heard(&self) -> bool {
        self.leaves_by.is_none() && !self.securing
    }

    pub(super) fn is_dialler(&self) -> bool {
        self.role == Role::Dialler
    }

    /// Whether it is a tunnel that we have opened to this director.
    pub(super) fn is_tunnel_to(&self, director: MemberId) -> bool {
        self.is_dialler() && self.tunnel.as_ref().is_some_and(|it| it.peer == director)
    }

    /// Whether a command may be written: the peer understands it, and has our first lines.
    pub(super) fn takes(&self, min_minor: u32, min_homing: u32) -> bool {
        let understood = self.peer_minor >= min_minor && self.homing >= min_homing;
        self.connected && self.greeted && understood
    }

    /// Appends a line, if the peer understands it.
    pub(super) fn write(&mut self, command: &Command<'_>, ring: u32) -> Result<(), DoesNotFit> {
        if !self.takes(command.min_minor(), command.min_homing()) {
            return Ok(());
        }
        let versions = Versions {
            peer: self.peer_minor,
            ring,
            homing: self.homing,
        };
        let before = self.out.len();
        let written = command.write(versions, &mut self.out);
        self.added(self.out.len() - before);
        written
    }

    /// This many bytes have been put into `out`.
    pub(super) fn added(&mut self, bytes: usize) {
        let waiting = self.waiting();
        self.tally.added(bytes, waiting);
    }

    /// The driver has written, and this many bytes still wait.
    pub(super) fn written(&mut self, unsent: usize, now: Now) {
        if self.unsent > 0 && self.all_users_sent.is_some() {
            // Perhaps these were the last users.
            self.all_users_sent = Some(now.mono);
        }
        if unsent < self.unsent {
            // The other end takes it in, however slowly.
            self.progress = now.mono;
        }
        self.unsent = unsent;
        let waiting = self.waiting();
        self.tally.written(waiting, now.wall);
    }

    /// From now on it is only waited for.
    pub(super) fn asked_to_leave(&mut self, now: Mono) {
        self.leaves_by = Some(now.after(LEAVE_LIMIT));
    }

    /// Another one waits for its place.
    pub(super) fn displaced(&mut self, now: Mono) {
        self.displaced_at.get_or_insert(now.after(DISPLACED_LIMIT));
    }

    /// Until when a director that was dialled is the only one that is waited for.
    pub(super) fn answer_expected_until(&self) -> Mono {
        match self.introduced() {
            true => self.progress.after(STANDSTILL),
            // The dial before it has had that time.
            false if self.tunnel.is_some() => self.since,
            false => self.since.after(ANSWER),
        }
    }

    /// When something is due, and what.
    pub(super) fn deadline(&self, neighbour: bool, idle: u64, most: u64) -> (Mono, Due) {
        let own = self.own_deadline(neighbour, idle, most);
        let leave = self
            .leaves_by
            .map(|at| (at, Due::Close("CONNECT requested, but it stayed", false)));
        let close = self
            .close_at
            .map(|at| (at, Due::Close("CONNECT requested", false)));
        let displaced = self.displaced_at.map(|at| (at, Due::Displaced));
        [leave, close, displaced]
            .into_iter()
            .flatten()
            .fold(
                own,
                |first, next| if next.0 < first.0 { next } else { first },
            )
    }

    /// The handshake is not through, or it is and this is no neighbour.
    fn handshake_deadline(&self) -> (Mono, Due) {
        let limit = match self.role {
            Role::Acceptor => ACCEPTOR_LIMIT,
            Role::Dialler => DIALLER_LIMIT,
        };
        let silent = self.progress.after(limit);
        let done = self.all_users_sent.filter(|_| self.established.is_none());
        let over = (
            done.map_or(silent, |at| silent.min(at.after(DONE_LIMIT))),
            Due::Close("Handshake timeout", true),
        );
        match self.ping {
            None if self.may_be_probed() => (self.progress.after(PING_SYNCED), Due::Ping),
            None => over,
            Some(ping) => {
                let probe = match self.tally.queued() {
                    ..MUCH => PROBE,
                    _ => PROBE_AFTER_MUCH,
                };
                self.sooner(self.progress.max(ping), probe, over)
            }
        }
    }

    /// Dialling a Homing director once more costs nothing but a handshake.
    fn may_be_probed(&self) -> bool {
        self.is_dialler() && self.homing > 0
    }

    /// The end of a silence, or a probe before it.
    fn sooner(&self, silent_since: Mono, probe: u64, over: (Mono, Due)) -> (Mono, Due) {
        let probe = self.probed.unwrap_or(silent_since).after(probe);
        if self.may_be_probed() && probe < over.0 {
            return (probe, Due::Probe);
        }
        over
    }

    fn own_deadline(&self, neighbour: bool, idle: u64, most: u64) -> (Mono, Due) {
        if !self.connected {
            if self.expects_homing && !self.detoured {
                return (self.since.after(DETOUR), Due::Detour);
            }
            let limit = match self.knocks_for {
                Some(_) => KNOCK_LIMIT,
                None => DIAL_LIMIT,
            };
            return (self.since.after(limit), Due::Close("Connect timeout", true));
        }
        if !self.introduced() {
            let limit = match self.expects_homing {
                true => ME_LIMIT_HOMING,
                false => ME_LIMIT,
            };
            let at = self.last_input.after(limit);
            let at = at.min(self.since.after(ME_LIMIT_IN_ALL));
            return (at, Due::Close("Handshake timeout", true));
        }
        if !neighbour {
            return self.handshake_deadline();
        }
        let Some(ping) = self.ping else {
            let silence = match self.synced {
                true => PING_SYNCED,
                false => PING_NOT_SYNCED,
            };
            let silent = self.last_input.after(silence);
            return (
                self.measure_at.map_or(silent, |at| at.min(silent)),
                Due::Ping,
            );
        };
        let unheard = self.tally.queued() - self.queued_before;
        let idle = match self.homing > 0 && unheard < MUCH_UNHEARD {
            true => idle.min(SILENT_HOMING),
            false => idle,
        };
        let silent = self.last_input.max(ping).after(idle);
        let unanswered = ping.after(most);
        let over = if silent <= unanswered {
            (silent, Due::Close("Ping timeout", true))
        } else {
            (unanswered, Due::Close("Pong timeout", true))
        };
        if self.homing > 0 {
            return self.sooner(self.last_input.max(ping), PROBE, over);
        }
        let knock = self
            .probed
            .unwrap_or(self.last_input.max(ping))
            .after(KNOCK);
        if knock < over.0 {
            return (knock, Due::Knock);
        }
        over
    }
}

/// What to do with a connection when its time has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Due {
    /// Ask whether it is there.
    Ping,
    /// Dial its director once more.
    Probe,
    /// Dial its director through the others as well.
    Detour,
    /// Ask whether its host is there.
    Knock,
    /// Close it if a better left waits for its place.
    Displaced,
    /// Close it with this text; whether its director counts as not reached then.
    Close(&'static str, bool),
}
