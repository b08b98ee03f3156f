//! Proxies whose clocks differ: what one says of times is understood by its own clock
//! (docs/protocol/ring-extensions.md, clocks).
//!
//! Nobody's clock is changed. Each proxy keeps its own time, and translates what it reads.

use std::time::Duration;

use super::{Mesh, PeerConnection};
use crate::backends::is_closed;
use crate::expiry::Expiry;
use crate::future::CLOCK_TOLERANCE;
use crate::ring::driver::{ConnId, Now};
use crate::users::Entry;
use crate::{Mono, Wall};
use homing_wire::ring::{Host, Stamps};

/// A clock that differs by more seconds is worth a line in the log: the expiry of users depends on it.
pub(crate) const CLOCK_DIFFERENCE: u64 = 1;
/// Clocks that differ by less count as the same, in seconds: a user's time is exact then, and comes back as it
/// was told.
const SAME: i64 = CLOCK_TOLERANCE.cast_signed();
/// The time of a flush or a removal, by a clock that is behind, is made later by so much less than the difference.
/// Otherwise it could become later each time that it is told round the ring.
const SLACK: i64 = 30;
/// Two measurements of one clock may differ by this many seconds, since clocks show whole seconds.
const ROUNDING: i64 = 2;
/// A neighbour's clock is measured again after this long, on a busy connection as on a quiet one.
const MEASURE_AGAIN: Duration = Duration::from_secs(2);

/// By how much a clock that showed `time` between `from` and `to` of ours is ahead, at least; 0: perhaps not at
/// all. Negative: it is behind.
fn apart(time: u64, from: Wall, to: Wall) -> i64 {
    let since = |earlier: u64, later: u64| i64::try_from(later - earlier).unwrap_or(i64::MAX);
    if time > to.0 {
        since(to.0, time)
    } else if time < from.0 {
        -since(time, from.0)
    } else {
        0
    }
}

/// Whether two clocks count as different, given their offset in seconds.
pub(crate) fn differs(apart: i64) -> bool {
    apart.abs() >= SAME
}

/// What is added to the time of a flush or a removal, by a clock that is so much ahead.
fn correction(ahead: i64) -> i64 {
    match ahead {
        SAME.. => -ahead,
        _ if ahead > -SAME - SLACK => 0,
        _ => -ahead - SLACK,
    }
}

/// What is added to the time of a command about a backend, and to that at which it was taken up or down. Of two such
/// commands the later one counts, and both proxies must find the same one later: so what one adds the other takes away.
/// No slack is needed, since a line that changes nothing leaves the time as it was.
///
/// The times of users are corrected by the same. Any slack would add up from proxy to proxy, until a user with
/// sessions has expired at one of them. [`without_gain`] keeps users from living for ever.
fn whole_correction(ahead: i64) -> i64 {
    if differs(ahead) { -ahead } else { 0 }
}

/// What is added to times that a peer says.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Correction {
    /// The correction for the times of flushes and removals.
    pub cautious: i64,
    /// The correction for the times of users, and of commands about backends.
    pub whole: i64,
}

impl Correction {
    /// The correction for a clock that is ahead by `ahead`.
    fn of(ahead: i64) -> Correction {
        Correction {
            cautious: correction(ahead),
            whole: whole_correction(ahead),
        }
    }
}

/// A time of a peer by our clock. 0 is never, for all.
pub(crate) fn ours(time: u64, correction: i64) -> u64 {
    match time {
        0 => 0,
        _ => time.saturating_add_signed(correction),
    }
}

/// What counts of a user's time that was made later for a clock that is behind. A little later than the entry's is no
/// refresh: it may be our own line, which has gained that round the ring and would go round for ever.
pub(crate) fn without_gain(time: Wall, entry: &Entry, expiry: Expiry) -> Wall {
    let is_settled = !entry.is_weak() && !entry.is_remembered();
    match is_settled && time.0 <= entry.stamp().0 + expiry.tolerance() {
        true => time.min(entry.stamp()),
        false => time,
    }
}

/// A backend as a peer reports it, with the times by our clock.
pub(crate) fn host_by_our_clock<'a>(host: &Host<'a>, correction: Correction) -> Host<'a> {
    let changed = ours(host.changed, correction.whole);
    let stamps = host.stamps.map(|stamps| {
        // The cautious correction must not put a flush before the change that it has followed.
        let closes = is_closed(host.down, Wall(host.changed), Wall(stamps.emptied));
        let earliest = if closes { changed } else { 0 };
        Stamps {
            ordered: ours(stamps.ordered, correction.whole),
            emptied: ours(stamps.emptied, correction.cautious).max(earliest),
        }
    });
    Host {
        changed,
        stamps,
        ..host.clone()
    }
}

/// What is known of a peer's clock.
#[derive(Debug, Default)]
pub(crate) struct PeerClock {
    /// By how many seconds it is ahead of ours. `None`: the peer has not shown it.
    lead: Option<i64>,
    /// The lowest lead that explains the last measurement. `lead` is higher for a late clock on a slow connection.
    least_lead: Option<i64>,
    correction: Correction,
    /// When a PING is due that measures it again.
    measure_at: Option<Mono>,
}

impl PeerClock {
    pub fn correction(&self) -> Correction {
        self.correction
    }

    pub fn lead(&self) -> Option<i64> {
        self.lead
    }

    pub(super) fn least_lead(&self) -> Option<i64> {
        self.least_lead
    }

    pub(super) fn measure_at(&self) -> Option<Mono> {
        self.measure_at
    }

    /// The peer has shown `time` after `since` of our clock. Returns by how much it is ahead, if that begins a correction.
    pub(super) fn measure(&mut self, time: u64, since: Mono, now: Now) -> Option<i64> {
        let ago = now.mono.since(since).div_ceil(Mono::SECOND);
        let from = Wall(now.wall.0.saturating_sub(ago));
        let before = self.correction;
        let mut ahead = apart(time, from, now.wall);
        // A slow answer proves only a part of the difference. What was measured before stays, if it explains the answer.
        let still_fits = apart(ours(time, before.whole), from, now.wall).abs() <= ROUNDING;
        if ago > ROUNDING.cast_unsigned() && still_fits && before.whole.abs() > ahead.abs() {
            ahead = -before.whole;
        }
        self.lead = Some(ahead);
        self.least_lead = Some(apart(time, now.wall, now.wall));
        self.correction = Correction::of(ahead);
        let is_corrected = self.correction != Correction::default();
        self.measure_at = Some(now.mono + MEASURE_AGAIN);
        (is_corrected && before == Correction::default()).then_some(ahead)
    }

    /// The peer's PONG shows no clock.
    pub(super) fn stop_measuring(&mut self) {
        self.measure_at = None;
    }
}

/// Time that this proxy's clocks have missed, as in a paused virtual machine.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LostTime {
    /// How long the pause was, at most.
    pub seconds: u64,
    /// Stamps up to this one are from before the pause.
    pub last_stamp: Wall,
}

impl Mesh {
    /// Returns the time that a peer's clock has gained on ours since their last contact, by its ME. Each gain is
    /// returned once, for whichever peer shows it first.
    pub fn take_lost_time(&mut self, id: ConnId) -> Option<LostTime> {
        let peer = self.connection(id)?;
        let (who, lead) = peer.member().zip(peer.least_clock_lead())?;
        let member = self.members.get(who)?;
        // Only neighbours are measured. Any other member presumably had their time.
        let measured = self.members.iter().filter_map(|other| other.clock_lead);
        let gain = lead.saturating_sub(member.clock_lead.or(measured.max())?);
        if gain <= ROUNDING {
            return None;
        }
        // A stamp may come from a clock that is a little ahead.
        let last_stamp = Wall(member.last_contact.0 + SAME.cast_unsigned());
        self.members.advance_clocks(gain);
        Some(LostTime {
            seconds: gain.saturating_add(ROUNDING).cast_unsigned(),
            last_stamp,
        })
    }

    /// Whether the clock of the left or the right differs from ours. `None`: neither has shown one.
    pub fn neighbour_clocks_differ(&self) -> Option<bool> {
        let neighbours = self.left().into_iter().chain(self.right());
        let leads = neighbours.filter_map(|id| self.connection(id)?.clock_lead());
        leads.map(differs).max()
    }

    /// Takes the clock that a peer has just shown as its usual one.
    pub fn note_clock(&mut self, id: ConnId) {
        let Some(peer) = self.connection(id) else {
            return;
        };
        if let Some((who, lead)) = peer.member().zip(peer.clock_lead())
            && let Some(member) = self.members.get_mut(who)
        {
            member.clock_lead = Some(lead);
        }
    }

    /// A neighbour has shown by PONG that it is in our ring, and what its clock is.
    pub(super) fn note_contact(&mut self, id: ConnId) {
        let peer = self.connection(id).filter(|peer| peer.is_established());
        let who = peer.and_then(PeerConnection::member);
        if let Some(member) = who.and_then(|who| self.members.get_mut(who)) {
            member.last_contact = self.now.wall;
            self.note_clock(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_is_off_by_what_no_delay_explains() {
        let apart = |time| apart(time, Wall(100), Wall(103));
        let seen = [90, 100, 102, 103, 110].map(apart);
        assert_eq!(seen, [-10, 0, 0, 0, 7]);
    }

    #[test]
    fn both_proxies_find_the_same_of_two_commands_later() {
        for (ahead, later) in [(30, 5), (30, -5), (-25, 20), (3600, 1), (12, -1)] {
            // Ours is ahead of theirs by so much, and theirs was ordered so much later than ours.
            let mine = (100_000 + ahead) as u64;
            let theirs = (100_000 + later) as u64;
            let here = ours(theirs, Correction::of(-ahead).whole) > mine;
            let there = theirs > ours(mine, Correction::of(ahead).whole);
            assert_eq!((here, there), (later > 0, later > 0), "{ahead} {later}");
        }
    }

    #[test]
    fn there_and_back_no_flush_becomes_later() {
        for ahead in -5000..5000 {
            // Both are mistaken by what a message takes.
            for late in 0..3 {
                let there = correction(ahead + late);
                let back = correction(-ahead + late);
                assert!(there + back <= late, "{ahead} {late}: {there} {back}");
            }
        }
        assert_eq!(ours(0, 3600), 0);
        assert_eq!([3600, -3600, 9, -39].map(correction), [-3600, 3570, 0, 0]);
    }
}
