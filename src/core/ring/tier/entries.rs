//! The ring's reads and changes of the user table. Each change keeps the cache of recent lines true.

use super::TierState;
use crate::ring::driver::Table;
use crate::ring::mesh::News;
use crate::snapshot::Snapshot;
use crate::users::{Decision, Entry, SHARDS, Shard, UpdateResult, shard_of};
use crate::{BackendSlot, UserHash, UserKey, Via, Wall};
use homing_wire::ring::{Broadcast, Command, Hash, MemberId};

/// Most users that are announced at once after a stall because the ring did not know them: half a megabyte. The rest
/// are announced when they are refreshed.
const MAX_UNKNOWN: usize = 65_536;

impl TierState {
    /// A user's entry, by the snapshot that was published last.
    pub fn peek<T: Table>(&self, key: UserKey, table: &mut T) -> Option<Entry> {
        table.with(shard_of(key.hash), |shard| {
            shard.peek(key, self.now().wall, &self.snapshot).copied()
        })
    }

    /// A user's entry, by the present state.
    pub fn entry_of<T: Table>(&mut self, key: UserKey, table: &mut T) -> Option<Entry> {
        self.refresh(table);
        self.peek(key, table)
    }

    /// Changes a user's entry for a move or a kick, by the snapshot that was published last.
    pub fn change_user<T: Table, R>(
        &mut self,
        key: UserKey,
        table: &mut T,
        change: impl FnOnce(&mut Shard, Wall, &Snapshot) -> R,
    ) -> R {
        self.recent_lines.forget();
        table.with(shard_of(key.hash), |shard| {
            change(shard, self.now().wall, &self.snapshot)
        })
    }

    /// Changes every shard of the user table.
    pub fn change_all_users<T: Table>(
        &mut self,
        table: &mut T,
        mut change: impl FnMut(&mut Shard),
    ) {
        self.recent_lines.forget();
        for shard in 0..SHARDS {
            table.with(shard, &mut change);
        }
    }

    /// Tells the others of the users that are still only remembered after a stall. They may have sessions here.
    pub fn announce_remembered<T: Table>(&mut self, table: &mut T) {
        let now = self.now().wall;
        let snapshot = self.fresh(table);
        let mut unknown = Vec::new();
        self.change_all_users(table, |shard| {
            let living = shard.living(now, &snapshot).copied();
            let left = living.filter(|entry| entry.is_remembered() && !entry.is_weak());
            unknown.extend(left.take(MAX_UNKNOWN - unknown.len()));
        });
        for entry in unknown {
            self.announce_user(&entry, None);
        }
    }

    /// Changes a user's entry as a line says, and remembers the result for [`TierState::is_echo`].
    #[inline]
    pub fn follow_user_line<T: Table>(
        &mut self,
        key: UserKey,
        is_weak: bool,
        table: &mut T,
        follow: impl FnOnce(&mut Shard, &Snapshot) -> UpdateResult,
    ) -> UpdateResult {
        if is_weak {
            self.recent_lines.forget();
        }
        let result = table.with(shard_of(key.hash), |shard| follow(shard, &self.snapshot));
        if let Some(entry) = &result.stored {
            self.recent_lines.note(entry);
        }
        result
    }

    /// Whether a line that is not weak only repeats a recent one, so that the user table need not be read.
    #[inline]
    pub fn is_echo(&self, hash: UserHash, slot: BackendSlot, time: Wall) -> bool {
        self.recent_lines.has(hash, slot, time)
    }

    /// The number by which user entries name the sender of a line. 0 is this proxy, or any if the numbers are used up.
    pub fn decider_number(&mut self, sender: Option<MemberId>) -> u16 {
        let Some(sender) = sender else {
            return 0;
        };
        let at = match self.deciders.iter().position(|&known| known == sender) {
            Some(at) => at,
            None if self.deciders.len() < usize::from(u16::MAX) => {
                self.deciders.push(sender);
                self.deciders.len() - 1
            }
            None => return 0,
        };
        u16::try_from(at + 1).unwrap_or(0)
    }

    /// The proxy that has a [`TierState::decider_number`]. `None`: this one.
    pub fn decider(&self, number: u16) -> Option<MemberId> {
        self.deciders
            .get(usize::from(number).checked_sub(1)?)
            .copied()
    }

    /// Does for a user what her login at another proxy would do, and announces her backend even if that is no news.
    /// Returns false if the login would wait or fail.
    pub fn place_and_announce<T: Table>(&mut self, key: UserKey, table: &mut T) -> bool {
        let snapshot = self.fresh(table);
        let (now, room) = (self.now().wall, table.room());
        let placed = table.with(shard_of(key.hash), |shard| {
            // The proxy that has her session notes whether that can be seen.
            let login = shard.login(Via::Proxy, key, now, &snapshot, || room);
            // The announcement takes the place of the note.
            shard.take_note(key);
            let entry = shard.peek(key, now, &snapshot).copied();
            entry.filter(|_| matches!(login.decision, Decision::Go(_)))
        });
        placed.inspect(|it| self.announce_user(it, None)).is_some()
    }

    /// Tells all proxies but one where a user lives.
    pub fn announce_user(&mut self, entry: &Entry, except: Option<MemberId>) {
        if let Some(backend) = self.address_of(entry.backend())
            && let Some(hash) = Hash::new(entry.key().hash.0)
        {
            self.mesh.announce(News {
                hash,
                backend,
                time: entry.stamp(),
                except,
            });
        }
    }

    /// Sends USER-WEAK, if that passes all proxies that may serve. Otherwise it is sent at a later tick.
    pub fn announce_weak_user(&mut self, entry: &Entry) {
        self.recent_lines.forget();
        if self.leases.reaches_all_that_serve(self.now().mono)
            && let Some(backend) = self.address_of(entry.backend())
            && let Some(hash) = Hash::new(entry.key().hash.0)
        {
            self.mesh.issue(Broadcast::UserWeak { hash, backend });
        }
    }

    /// A serving core waits for a user that nobody has told us of.
    pub fn ask_informant(&mut self, key: UserKey) {
        if let Some((informant, hash)) = self.mesh.informant().zip(Hash::new(key.hash.0)) {
            let tag = self.builder.backends().tag_name(key.tag).into();
            self.mesh.send(informant, &Command::Ask { hash, tag });
        }
    }
}
