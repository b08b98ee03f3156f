//! Settings that must be the same at all directors: each tells what it has (docs/protocol/ring.md, between Homing
//! directors).

use super::{ConnId, Event, Ring, Setting};
use crate::pairs;
use crate::snapshot_builder::SnapshotBuilder;
use homing_wire::ring::{Command, MemberId, Settings};

/// Names that different templates make different hashes of.
const SAMPLES: [&[u8]; 4] = [
    b"Ann.Example@Mail.Example.COM",
    b"ann.example@mail.example.com",
    b"Ann.Example",
    b"ben+list@example.org",
];

/// What others are told about our settings. Two ways to write the same template have the same digest.
fn digest(director: &SnapshotBuilder) -> Settings {
    let config = director.config();
    let mut scratch = Vec::new();
    let mut crc = crc32fast::Hasher::new();
    for name in SAMPLES {
        let hash = config.username_hash.hash(name, &mut scratch);
        crc.update(&hash.0.to_le_bytes());
    }
    Settings {
        username_hash: crc.finalize(),
        user_expire: config.expire_secs,
        master_user_separator: config.master_user_separator,
        standbys: pairs::digest(director.standbys()),
    }
}

impl Ring {
    pub(super) fn tell_settings(&mut self, id: ConnId) {
        let settings = digest(&self.director);
        self.send(id, &Command::Settings(settings));
    }

    /// A neighbour whose `standby` settings are not ours.
    pub(super) fn other_standbys(&self) -> Option<MemberId> {
        let ours = pairs::digest(self.director.standbys());
        let neighbours = [self.left, self.right].into_iter().flatten();
        let mut conns = neighbours.filter_map(|id| self.conns.get(id));
        conns.find(|it| it.standbys.unwrap_or(0) != ours)?.director
    }

    /// A reload has changed them: all that have told theirs hear ours again.
    pub(super) fn standbys_changed(&mut self) {
        for id in self.conns.ids(|it| it.standbys.is_some()) {
            self.tell_settings(id);
        }
        if let Some(director) = self.other_standbys() {
            self.say(Event::OtherSetting(director, Setting::Standby));
        }
    }

    pub(super) fn settings_received(&mut self, id: ConnId, theirs: &Settings) {
        let ours = digest(&self.director);
        let Some(director) = self.conns.director(id) else {
            return;
        };
        if let Some(conn) = self.conns.get_mut(id) {
            conn.standbys = Some(theirs.standbys);
        }
        let (there, here) = (theirs.user_expire, ours.user_expire);
        let others = [
            (theirs.username_hash != ours.username_hash).then_some(Setting::UsernameHash),
            (there != here).then_some(Setting::UserExpire(there, here)),
            (theirs.master_user_separator != ours.master_user_separator)
                .then_some(Setting::MasterUserSeparator),
            (theirs.standbys != ours.standbys).then_some(Setting::Standby),
        ];
        for setting in others.into_iter().flatten() {
            self.say(Event::OtherSetting(director, setting));
        }
    }
}
