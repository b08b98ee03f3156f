//! What the other proxies say of a backend (docs/protocol/ring.md, backends).
//!
//! Called by the machine of the ring; without a ring nobody says anything.

use super::{Backend, BackendError, Backends, NewBackend, names_fit};
use crate::{BackendSlot, Wall};
use homing_wire::identity::BackendId;
use homing_wire::ring::{Host, Stamps};

/// For [`Backends::merge`]: the line counts, whatever is known here.
pub(crate) const SURE: u64 = u64::MAX;

/// No host name is longer. One that is would only take the room of the tag in our own lines.
const MAX_NAME: usize = 255;

/// Most lines about one backend that count as slow repairs before the ring is synced again. Between clocks that are far
/// apart a stamp loses seconds, so a crossing command may look like a repair. Its proxy would repeat it for ever.
pub(crate) const MAX_REJECTIONS: u8 = 8;

/// A HOST line, in a block of backends or with an origin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HostLine<'a> {
    /// The backend.
    pub id: BackendId,
    /// The backend's weight.
    pub weight: u32,
    /// The backend's tag; empty for none.
    pub tag: &'a [u8],
    /// Out of service.
    pub down: bool,
    /// When that changed; 0: never.
    pub changed: Wall,
    /// Host name, if it can be written into replies and logs.
    pub name: Option<&'a str>,
    /// When the change was ordered, if the line says so.
    pub stamps: Option<Stamps>,
}

impl<'a> From<&'a Host<'_>> for HostLine<'a> {
    fn from(host: &'a Host<'_>) -> Self {
        // A TAB in a name would be another field of every login's reply.
        let name = host
            .name
            .as_deref()
            .and_then(|name| str::from_utf8(name).ok());
        HostLine {
            id: host.id,
            weight: host.weight,
            tag: &host.tag,
            down: host.down,
            changed: Wall(host.changed),
            name: name
                .filter(|name| name.len() <= MAX_NAME)
                .filter(|name| !name.contains(|c: char| c.is_control() || c == ' ')),
            stamps: host.stamps,
        }
    }
}

/// The proxy that announces a changed backend as its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Announcer {
    /// The line's origin. The sender of the line knows it already.
    Origin,
    /// This proxy, to everybody: two changes crossed, and what came of them is new to all.
    Ourselves,
}

/// What a HOST line did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Merged {
    /// The line said nothing new. It is not forwarded.
    Unchanged,
    /// The line is older than what is known here, which everybody is told. Proxies that meet after all were off
    /// bring what they remember, and a command may overtake a repair.
    Older,
    /// The backend is new or changed: publish a snapshot, tell the others what is stored now, begin a
    /// ring sync.
    Changed {
        /// The proxy that announces it.
        announcer: Announcer,
        /// The backend was not known.
        created: bool,
        /// The backend has another tag, so its users are forgotten: the slot that they were filed under, which
        /// is retired.
        retired: Option<BackendSlot>,
    },
}

/// The values that a line leads to.
struct Outcome {
    weight: u32,
    down: bool,
    changed: Wall,
    announcer: Announcer,
}

impl Backends {
    /// Whether a line says nothing new. Another time or another name alone is no change: it would be
    /// told round for nothing.
    pub fn is_as_told(&self, line: &HostLine<'_>) -> bool {
        self.find(line.id).is_some_and(|known| {
            *self.tag_name(known.tag) == *line.tag
                && known.weight == line.weight
                && known.down == line.down
        })
    }

    /// Applies a HOST line. `in_ring`: there is a left or a right, so that the change will be on its
    /// way for a while. `agreed`: [`Backends::changes`] when the line's proxy last was seen to have
    /// the list as it was here, 0 for never. What that proxy changes later follows on those changes.
    ///
    /// # Errors
    /// `NamesTooLong`, `WeightTooHigh`, `TooManyPoints`, `TooManyBackends`, `TooManyTags`. The list is
    /// then as it was.
    pub fn merge(
        &mut self,
        line: &HostLine<'_>,
        in_ring: bool,
        agreed: u64,
    ) -> Result<Merged, BackendError> {
        let merged = match self.position(line.id) {
            Err(_) => self.learn(line)?,
            Ok(index) => self.change(index, line, agreed)?,
        };
        if let (Merged::Changed { .. }, Ok(index)) = (merged, self.position(line.id)) {
            self.list[index].desynced |= in_ring;
            self.mark_changed(index);
        }
        self.check_invariants();
        Ok(merged)
    }

    /// Adds a backend as it was saved. Unlike one that is heard about, it keeps the time of its last change
    /// whether it is up or down.
    pub(crate) fn recall(&mut self, line: &HostLine<'_>) -> Result<(), BackendError> {
        self.learn(line)?;
        let index = self.known(line.id)?;
        let stamps = line.stamps.unwrap_or_default();
        let known = &mut self.list[index];
        known.last_updown_change = line.changed;
        known.ordered = Wall(stamps.ordered);
        known.emptied = Wall(stamps.emptied);
        Ok(())
    }

    /// A backend that is up when it is first heard about has never changed, whatever the line says.
    fn learn(&mut self, line: &HostLine<'_>) -> Result<Merged, BackendError> {
        self.add(NewBackend {
            id: line.id,
            name: line.name,
            tag: line.tag,
            weight: line.weight,
        })?;
        self.set_down(line.id, line.down, line.changed)?;
        Ok(Merged::Changed {
            announcer: Announcer::Origin,
            created: true,
            retired: None,
        })
    }

    fn change(
        &mut self,
        index: usize,
        line: &HostLine<'_>,
        agreed: u64,
    ) -> Result<Merged, BackendError> {
        let known = &self.list[index];
        let same_tag = *self.tag_name(known.tag) == *line.tag;
        if self.is_as_told(line) {
            return Ok(Merged::Unchanged);
        }
        if is_overtaken(known, line, agreed) && known.rejections < MAX_REJECTIONS {
            self.list[index].rejections += 1;
            return Ok(Merged::Older);
        }
        let outcome = cross(known, line, agreed);
        // Everything that can fail comes before everything that changes.
        names_fit(line.id, line.tag, known.name.as_deref())?;
        self.points_with(line.id, known.weight, outcome.weight)?;
        let mut retired = None;
        if !same_tag {
            self.intern_tag(line.tag)?;
            retired = Some(self.drop_users(line.id)?);
            self.set_tag(line.id, line.tag)?;
        }
        self.set_weight(line.id, outcome.weight)?;
        self.set_down(line.id, outcome.down, outcome.changed)?;
        Ok(Merged::Changed {
            announcer: outcome.announcer,
            created: false,
            retired,
        })
    }
}

/// Whether the line was sent before its proxy knew of the last change of this backend.
fn crosses(known: &Backend, agreed: u64) -> bool {
    known.desynced && known.changed > agreed
}

/// Whether the line only repeats the state before that change, as a slow repair does. It must not undo the change.
fn is_overtaken(known: &Backend, line: &HostLine<'_>, agreed: u64) -> bool {
    let is_outdated = |stamps: Stamps| {
        let ordered = Wall(stamps.ordered);
        ordered <= known.ordered_before && ordered < known.ordered
    };
    crosses(known, agreed) && line.stamps.is_some_and(is_outdated)
}

/// A change that crosses another one: every proxy comes to the same result, in whichever order it
/// hears about them. The lower weight wins, and the later of two times the state was changed.
fn cross(known: &Backend, line: &HostLine<'_>, agreed: u64) -> Outcome {
    let changed = line.changed.max(known.last_updown_change);
    if !crosses(known, agreed) {
        return Outcome {
            weight: line.weight,
            down: line.down,
            changed,
            announcer: Announcer::Origin,
        };
    }
    // Changed in the same second, the state of both would change places for ever: down wins.
    let same_time = known.last_updown_change == line.changed;
    let ours_is_later = known.last_updown_change > line.changed || (same_time && known.down);
    Outcome {
        weight: known.weight.min(line.weight),
        down: if ours_is_later { known.down } else { line.down },
        changed,
        announcer: Announcer::Ourselves,
    }
}

#[cfg(test)]
mod tests;
