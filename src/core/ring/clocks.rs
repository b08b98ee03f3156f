//! Directors whose clocks differ: what one says of times is understood by its own clock
//! (docs/protocol/ring.md, between Homing directors).
//!
//! Nobody's clock is changed. Each director keeps its own time, and translates what it reads.

use super::{ConnId, Event, Now, Ring};
use crate::expiry::Expiry;
use crate::users::Entry;
use crate::{Mono, Wall};
use homing_wire::ring::{Host, Load, Stamps};

/// Clocks that differ by less count as the same, in seconds: a user's time is exact then, and comes back as it
/// was told.
const SAME: i64 = 10;
/// The time of a flush or a removal, by a clock that is behind, is made later by so much less than the difference.
/// Otherwise it could become later each time that it is told round the ring.
const SLACK: i64 = 30;
/// Two measurements of one clock may differ by this many seconds, since clocks show whole seconds.
const ROUNDING: i64 = 2;
/// A corrected clock is measured again after this long, also on a busy connection. A director's clock that is being put
/// right changes by a second in that time.
const MEASURE_AGAIN: u64 = 8 * Mono::SECOND;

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

/// What is added to the time of a flush or a removal, by a clock that is so much ahead.
fn correction(ahead: i64) -> i64 {
    match ahead {
        SAME.. => -ahead,
        _ if ahead > -SAME - SLACK => 0,
        _ => -ahead - SLACK,
    }
}

/// What is added to the time of an order about a backend, and to that at which it was taken up or down. Of two such orders
/// the later one counts, and both directors must find the same one later: so what one adds the other takes away. No slack
/// is needed, since a line that changes nothing leaves the time as it was.
///
/// The times of users are corrected by the same. Any slack would add up from director to director, until a user with
/// sessions has expired at one of them. [`without_gain`] keeps users from living for ever.
fn whole_correction(ahead: i64) -> i64 {
    match ahead.abs() {
        SAME.. => -ahead,
        _ => 0,
    }
}

/// What is added to times that a peer says.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Correction {
    /// To those of flushes and removals.
    pub cautious: i64,
    /// To those of users, and of orders about backends.
    pub whole: i64,
}

impl Correction {
    /// For a clock that is so much ahead.
    fn of(ahead: i64) -> Correction {
        Correction {
            cautious: correction(ahead),
            whole: whole_correction(ahead),
        }
    }
}

/// A time of a peer by our clock. 0 is never, for all.
pub(super) fn ours(time: u64, correction: i64) -> u64 {
    match time {
        0 => 0,
        _ => time.saturating_add_signed(correction),
    }
}

/// What counts of a user's time that was made later for a clock that is behind. A little later than the entry's is no
/// refresh: it may be our own line, which has gained that round the ring and would go round for ever.
pub(super) fn without_gain(time: Wall, entry: &Entry, expiry: Expiry) -> Wall {
    let is_settled = !entry.is_weak() && !entry.is_remembered();
    match is_settled && time.0 <= entry.stamp().0 + expiry.tolerance() {
        true => time.min(entry.stamp()),
        false => time,
    }
}

/// A backend as a peer reports it, with the times by our clock.
pub(super) fn host_by_our_clock<'a>(host: &Host<'a>, correction: Correction) -> Host<'a> {
    let stamps = host.stamps.map(|stamps| Stamps {
        ordered: ours(stamps.ordered, correction.whole),
        emptied: ours(stamps.emptied, correction.cautious),
    });
    Host {
        changed: ours(host.changed, correction.whole),
        stamps,
        ..host.clone()
    }
}

impl Ring {
    /// A peer has shown its clock, after `since` of ours.
    fn clock_seen(&mut self, id: ConnId, time: u64, since: Mono) {
        let Now { mono, wall } = self.now;
        let ago = mono.since(since).div_ceil(Mono::SECOND);
        let from = Wall(wall.0.saturating_sub(ago));
        let Some(conn) = self.conns.get_mut(id) else {
            return;
        };
        let before = conn.correction;
        let mut ahead = apart(time, from, wall);
        // A slow answer proves only a part of the difference. What was measured before stays, if it explains the answer.
        let still_fits = apart(ours(time, before.whole), from, wall).abs() <= ROUNDING;
        if ago > ROUNDING.cast_unsigned() && still_fits && before.whole.abs() > ahead.abs() {
            ahead = -before.whole;
        }
        let new = Correction::of(ahead);
        conn.correction = new;
        conn.measure_at = (new != Correction::default()).then(|| mono.after(MEASURE_AGAIN));
        if let Some(director) = conn
            .director
            .filter(|_| before == Correction::default() && new != before)
        {
            self.say(Event::Corrected(director, ahead));
        }
    }

    /// ME. Anyone who was dialled says it after that.
    pub(super) fn clock_of_me(&mut self, id: ConnId, time: Option<u64>) {
        let since = self.conns.get(id).map(|conn| conn.since);
        if let (Some(time), Some(since)) = (time, since) {
            self.clock_seen(id, time, since);
        }
    }

    /// PONG, to a PING of `since`.
    pub(super) fn clock_of_pong(&mut self, id: ConnId, load: Option<Load>, since: Mono) {
        if let Some(load) = load {
            self.clock_seen(id, load.time, since);
        } else if let Some(conn) = self.conns.get_mut(id) {
            conn.measure_at = None;
        }
    }

    /// What is added to times that a peer says.
    pub(super) fn correction(&self, id: ConnId) -> Correction {
        let conn = self.conns.get(id);
        conn.map_or(Correction::default(), |conn| conn.correction)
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
    fn both_directors_find_the_same_of_two_orders_later() {
        for (ahead, later) in [(30, 5), (30, -5), (-25, 20), (3600, 1), (12, -1)] {
            // Ours is ahead of theirs by so much, and theirs was ordered so much later than ours.
            let (mine, theirs) = ((100_000 + ahead) as u64, (100_000 + later) as u64);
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
