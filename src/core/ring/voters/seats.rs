//! One version of the voters, with its waits on this proxy's clock, and the changes that can follow it.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::Mono;
use crate::ring::driver::Now;
use crate::ring::leases::FENCED_AFTER;
use crate::ring::mesh::Mesh;
use crate::stamp::CoarseStamp;
use homing_wire::ring::{MemberId, ProcessToken, Seat, Voters};

/// After a change, leases of the version before may reach a backend for this many seconds.
const OLD_LEASES: u8 = FENCED_AFTER.as_secs() as u8;
/// The lower bits of a version are of its proposer, so that two rings that were founded apart never share one.
const PROPOSER_BITS: u32 = 16;

/// The voters that this proxy goes by.
#[derive(Debug)]
pub(super) struct Seats {
    version: u64,
    seats: BTreeMap<MemberId, LocalSeat>,
    /// Until then no proxy is added or removed. Majorities of lists that differ by two need not share a proxy.
    paused_until: Mono,
}

#[derive(Clone, Copy, Debug)]
struct LocalSeat {
    holder: Option<ProcessToken>,
    /// Until then an earlier holder may write to backends.
    silent_at: Mono,
}

impl Seats {
    /// The waits of `voters` count from `now`, which is never earlier than they began.
    pub fn new(voters: &Voters, now: Mono) -> Seats {
        let end = |seconds: u8| now + Duration::from_secs(seconds.min(OLD_LEASES).into());
        let local = |seat: &Seat| LocalSeat {
            holder: seat.holder,
            silent_at: end(seat.wait),
        };
        let seats = voters.seats.iter();
        Seats {
            version: voters.version,
            seats: seats.map(|seat| (seat.member, local(seat))).collect(),
            paused_until: end(voters.pause),
        }
    }

    /// The first voters of a ring: the proxies of its list, with this process in its seat. Without a disk nobody can
    /// tell a first start from a restart of all, so `is_first_start` is false and earlier processes are waited for.
    pub fn found(is_first_start: bool, mesh: &Mesh) -> Voters {
        let seat = |member| Seat {
            member,
            holder: (member == mesh.me()).then(|| mesh.token()),
            wait: if is_first_start { 0 } else { OLD_LEASES },
        };
        Voters {
            version: version_after(0, mesh.token(), mesh.now()),
            pause: 0,
            seats: mesh.listed().map(seat).collect(),
        }
    }

    pub fn version(&self) -> u64 {
        self.version
    }

    /// The voters, in their order.
    pub fn members(&self) -> impl Iterator<Item = MemberId> {
        self.seats.keys().copied()
    }

    pub fn has(&self, member: MemberId) -> bool {
        self.seats.contains_key(&member)
    }

    /// The process that holds a seat.
    pub fn holder(&self, member: MemberId) -> Option<ProcessToken> {
        self.seats.get(&member)?.holder
    }

    /// Whether this process holds the seat of its name.
    pub fn is_held_by_us(&self, mesh: &Mesh) -> bool {
        let seat = self.seats.get(&mesh.me());
        seat.is_some_and(|seat| seat.holder == Some(mesh.token()))
    }

    /// The seats whose earlier holders may still write to backends, and for how long.
    pub fn predecessors(&self, now: Mono) -> impl Iterator<Item = (MemberId, Duration)> {
        let waiting = self.seats.iter();
        let waiting = waiting.filter(move |(_, seat)| now < seat.silent_at);
        waiting.map(move |(member, seat)| (*member, seat.silent_at.duration_since(now)))
    }

    pub fn is_paused(&self, now: Mono) -> bool {
        now < self.paused_until
    }

    /// When the last wait is over.
    pub fn settled_at(&self) -> Mono {
        let ends = self.seats.values().map(|seat| seat.silent_at);
        ends.fold(self.paused_until, Mono::max)
    }

    /// Takes the waits of another copy of this version where they end sooner. Those from a disk restart with each process.
    pub fn shorten_waits(&mut self, other: &Seats) {
        self.paused_until = self.paused_until.min(other.paused_until);
        for (seat, theirs) in self.seats.values_mut().zip(other.seats.values()) {
            seat.silent_at = seat.silent_at.min(theirs.silent_at);
        }
    }

    /// The form for lines and for the disk.
    pub fn to_voters(&self, now: Mono) -> Voters {
        let left = |end: Mono| u8::try_from(end.since(now).div_ceil(Mono::SECOND));
        let seat = |(member, seat): (&MemberId, &LocalSeat)| Seat {
            member: *member,
            holder: seat.holder,
            wait: left(seat.silent_at).unwrap_or(OLD_LEASES),
        };
        Voters {
            version: self.version,
            pause: left(self.paused_until).unwrap_or(OLD_LEASES),
            seats: self.seats.iter().map(seat).collect(),
        }
    }

    /// The next version, in which this process holds the seat of its name.
    pub fn claimed(&self, mesh: &Mesh) -> Voters {
        let mut next = self.next_version(mesh);
        let is_ours = |seat: &&mut Seat| seat.member == mesh.me();
        if let Some(seat) = next.seats.iter_mut().find(is_ours)
            && seat.holder.replace(mesh.token()).is_some()
        {
            seat.wait = OLD_LEASES;
        }
        next
    }

    /// The next version, with a vacant seat for `member`, and without those of proxies that a record has removed.
    pub fn with(&self, member: MemberId, mesh: &Mesh) -> Voters {
        let mut next = self.next_version(mesh);
        next.pause = OLD_LEASES;
        next.seats
            .retain(|seat| !mesh.removals().excludes(seat.member));
        next.seats.push(Seat {
            member,
            holder: None,
            wait: 0,
        });
        next.seats.sort_by_key(|seat| seat.member);
        next
    }

    /// The next version, without the seat of `member`.
    pub fn without(&self, member: MemberId, mesh: &Mesh) -> Voters {
        let mut next = self.next_version(mesh);
        next.pause = OLD_LEASES;
        next.seats.retain(|seat| seat.member != member);
        next
    }

    fn next_version(&self, mesh: &Mesh) -> Voters {
        Voters {
            version: version_after(self.version, mesh.token(), mesh.now()),
            ..self.to_voters(mesh.now().mono)
        }
    }
}

/// The clock is in a version, so that a ring that has lost all its disks goes on above the processes of before.
fn version_after(version: u64, proposer: ProcessToken, now: Now) -> u64 {
    let count = CoarseStamp::after(version >> PROPOSER_BITS, now.wall).0;
    count << PROPOSER_BITS | u64::from(proposer.0.get() as u16)
}
