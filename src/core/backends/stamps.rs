//! Which of two states of a backend is the later one (docs/protocol/ring-extensions.md, stamps).
//!
//! Every backend knows when it was last ordered to be as it is, and every removed one is remembered for a
//! while. So proxies that all start from files agree on the last command, no matter who has the older file.

use std::collections::{BTreeMap, BTreeSet};

use super::{Backend, Backends, HostLine};
use crate::Wall;
use crate::future::{CLOCK_TOLERANCE, as_evidence};
use crate::stamp::CoarseStamp;
use homing_wire::identity::BackendId;
use homing_wire::ring::Stamps;

/// How long a removed backend is remembered, in seconds: 90 days. A proxy that was off for longer may
/// bring it back. The removal of a named backend does not expire, since an SRV set may list it for ever.
pub const GONE_SECS: u64 = 90 * 24 * 3600;

/// Most removed backends that are remembered; the oldest are forgotten first, and named ones last.
pub const MAX_GONE: usize = 4096;

/// How long after a flush a line may arrive that was sent before it, in seconds.
const CROSSING_SECS: u64 = 10;

/// Whether a backend was flushed while it was down, and has not been up since. `changed` is the time of its last
/// change between up and down. Each proxy keeps the order of the two times, so the answer depends on no clock.
pub(crate) fn is_closed(down: bool, changed: Wall, emptied: Wall) -> bool {
    down && emptied >= changed && emptied != Wall(0)
}

impl Backend {
    /// Whether the backend was flushed while it was down, and has not been up since.
    pub fn is_closed(&self) -> bool {
        is_closed(self.down, self.last_updown_change, self.emptied)
    }

    /// Whether a user that is announced here now was announced before its sender learned of the last flush. No proxy
    /// places a user at a backend that is down, and the sender forgets this one when the flush reaches it.
    pub fn is_just_flushed(&self, now: Wall) -> bool {
        self.is_closed() && now.0 < self.emptied.0.saturating_add(CROSSING_SECS)
    }

    /// The time that is noted for a flush at `time`. `closes`: a backend that is down has not been up since.
    ///
    /// The result keeps that order with this proxy's time of the last change, which may be by another clock.
    fn flush_time(&self, time: Wall, closes: bool, now: Wall) -> Wall {
        let time = as_evidence(time, now);
        let changed = self.last_updown_change;
        if !self.down || time == Wall(0) {
            time
        } else if closes {
            time.max(as_evidence(changed, now))
        } else {
            time.min(Wall(changed.0.saturating_sub(1)))
        }
    }
}

/// Whose state of a backend counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewerSide {
    /// What is known here.
    Ours,
    /// What the line says.
    Theirs,
    /// Neither side is known to be newer.
    Neither,
}

/// Backends that were removed, and when.
#[derive(Clone, Debug, Default)]
pub(super) struct Gone {
    times: BTreeMap<BackendId, Wall>,
    /// The addresses whose removals last as those of names do.
    lasting: BTreeSet<BackendId>,
}

impl Gone {
    fn note_removal(&mut self, backend: BackendId, when: Wall, now: Wall) {
        let known = self.times.entry(backend).or_insert(when);
        *known = when.max(*known);
        let lasts = |backend: &BackendId| backend.is_named() || self.lasting.contains(backend);
        self.times
            .retain(|backend, when| lasts(backend) || when.0 + GONE_SECS > now.0);
        while self.times.len() > MAX_GONE
            && let Some(oldest) = self
                .times
                .iter()
                .min_by_key(|(backend, when)| (lasts(backend), **when))
        {
            let oldest = *oldest.0;
            self.times.remove(&oldest);
        }
    }

    pub(super) fn take(&mut self, backend: BackendId) -> Option<Wall> {
        self.times.remove(&backend)
    }
}

impl Backends {
    /// A backend was changed here, or by somebody who says no stamp: the latest command is this one, whatever
    /// the clock was when others were given.
    pub fn stamp(&mut self, backend: BackendId, now: Wall) {
        if let Ok(index) = self.position(backend) {
            let known = &mut self.list[index];
            known.ordered_before = known.ordered;
            known.ordered = CoarseStamp::after(known.ordered.0, now).to_wall();
        }
    }

    /// Makes all stamps up to `until` earlier by `seconds`. A command stays later than the settings, which have 0.
    pub fn backdate(&mut self, until: Wall, seconds: u64) {
        let of_listed = self.list.iter_mut().flat_map(|backend| {
            [
                &mut backend.ordered,
                &mut backend.ordered_before,
                &mut backend.emptied,
            ]
        });
        for time in of_listed.chain(self.gone.times.values_mut()) {
            if (1..=until.0).contains(&time.0) {
                *time = Wall(time.0.saturating_sub(seconds).max(1));
            }
        }
    }

    /// The users of a backend were forgotten.
    pub fn stamp_emptied(&mut self, backend: BackendId, now: Wall) {
        if let Ok(index) = self.position(backend) {
            let known = &mut self.list[index];
            known.emptied = known.flush_time(now, true, now).max(known.emptied);
        }
    }

    /// The stamps of a line as they count for a listed backend. `is_sure`: the line counts however old its command is.
    pub fn stamps_of(&self, line: &HostLine<'_>, is_sure: bool, now: Wall) -> Option<Stamps> {
        let (stamps, known) = line.stamps.zip(self.find(line.id))?;
        let emptied = Wall(stamps.emptied);
        // The sender of an older command may have missed that the backend was up in between.
        let is_current =
            is_sure || stamps.ordered.saturating_add(CLOCK_TOLERANCE) > known.ordered.0;
        let closes = is_current && is_closed(line.down, line.changed, emptied);
        Some(Stamps {
            emptied: known.flush_time(emptied, closes, now).0,
            ..stamps
        })
    }

    /// What becomes of the stamps of a backend when a line says the same as is known here; `exactly`: they
    /// are the line's, be these lower. `None`: they stay.
    pub fn new_stamps(&self, backend: BackendId, stamps: Stamps, exactly: bool) -> Option<Stamps> {
        let known = self.find(backend)?;
        let known = Stamps {
            ordered: known.ordered.0,
            emptied: known.emptied.0,
        };
        let later = Stamps {
            ordered: stamps.ordered.max(known.ordered),
            emptied: stamps.emptied.max(known.emptied),
        };
        let new = if exactly { stamps } else { later };
        (new != known).then_some(new)
    }

    /// See [`Backends::new_stamps`].
    pub fn set_stamps(&mut self, backend: BackendId, stamps: Stamps) {
        if let Ok(index) = self.position(backend) {
            let known = &mut self.list[index];
            let ordered = Wall(stamps.ordered);
            if ordered != known.ordered {
                known.ordered_before = known.ordered.min(ordered);
            }
            known.ordered = ordered;
            known.emptied = Wall(stamps.emptied);
        }
    }

    /// Remembers that a backend was removed; it is not in the list any more. Without a stamp of its own that
    /// is the latest command about it.
    pub fn note_removal(&mut self, backend: BackendId, when: Wall, now: Wall) {
        debug_assert!(self.find(backend).is_none(), "who is buried is gone");
        self.gone.note_removal(backend, when, now);
    }

    /// Lets no removal of these backends expire, because `backend_auto_add` would then take them for new ones.
    pub fn keep_removals_of(&mut self, backends: BTreeSet<BackendId>) {
        self.gone.lasting = backends;
    }

    /// A list without backends and removals, in which the same removals last.
    pub(crate) fn blank(&self) -> Backends {
        let mut blank = Backends::new();
        blank.keep_removals_of(self.gone.lasting.clone());
        blank
    }

    /// When a backend was removed that is not in the list.
    pub fn gone_since(&self, backend: BackendId) -> Option<Wall> {
        self.gone.times.get(&backend).copied()
    }

    /// Removed backends, and when that was ordered.
    pub fn gone(&self) -> impl Iterator<Item = (BackendId, Wall)> {
        self.gone
            .times
            .iter()
            .map(|(backend, when)| (*backend, *when))
    }

    /// Whether a line brings back a named backend that was removed, although no command has added it. Its proxy has
    /// missed the removal, and has found the backend in DNS.
    pub fn is_rediscovered(&self, line: &HostLine<'_>) -> bool {
        let is_unordered = line.stamps.is_some_and(|stamps| stamps.ordered == 0);
        line.id.is_named() && is_unordered && self.gone_since(line.id).is_some()
    }

    /// Whether a line has neither another state nor a later stamp, so that it goes no further.
    pub fn has_no_news(&self, line: &HostLine<'_>) -> bool {
        self.is_as_told(line) && self.later(line) != NewerSide::Theirs
    }

    /// Whether a line about a backend is older than what is known here.
    pub fn later(&self, line: &HostLine<'_>) -> NewerSide {
        let Some(stamps) = line.stamps else {
            return NewerSide::Neither;
        };
        let theirs = Wall(stamps.ordered);
        let ours = match self.find(line.id) {
            Some(known) => known.ordered,
            None => match self.gone_since(line.id) {
                // Removed and added in one second: it is there.
                Some(gone) if gone > theirs || theirs == Wall(0) => return NewerSide::Ours,
                _ => return NewerSide::Theirs,
            },
        };
        match ours.cmp(&theirs) {
            std::cmp::Ordering::Less => NewerSide::Theirs,
            std::cmp::Ordering::Equal => NewerSide::Neither,
            std::cmp::Ordering::Greater => NewerSide::Ours,
        }
    }
}
