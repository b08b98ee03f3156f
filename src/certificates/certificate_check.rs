//! Reads all certificates for mail clients without serving them, as `homing check` does.

use std::thread;

use homing_os::{clock, threads};
use homing_settings::Certificate;
use homing_tls::skim::{Outline, Skimmer};
use parking_lot::Mutex;

use crate::certificate_files::{are_few, read};
use crate::certificate_set::{CertificateSet, ChainJudge, Place, Survey};
use crate::keys::Key;

/// How much of each pair of files is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// Names, dates and chains.
    Certificates,
    /// Each key is loaded too.
    Keys,
}

/// The certificates of `pairs`, without their keys. Many are checked on all CPUs.
pub fn check(pairs: &[Certificate], depth: Depth) -> CertificateSet {
    let now = clock::wall();
    let sources = pairs.iter().enumerate();
    let contents = Mutex::new(
        sources.flat_map(|(source, pair)| read(pair).map(move |content| (source, content))),
    );
    let set = Mutex::new(CertificateSet::default());
    let work = || {
        let mut judge = ChainJudge::default();
        let mut skimmer = Skimmer::default();
        for (source, content) in std::iter::from_fn(|| contents.lock().next()) {
            let place = Place {
                source,
                file: content.pair.cert.as_path().into(),
            };
            let outline = match depth {
                Depth::Certificates => content.skim(&mut skimmer),
                Depth::Keys => content.chain().map(|chain| Outline::from(&chain)),
            };
            let certificate =
                outline.map(|outline| judge.certificate(&place, outline, Key::Discarded));
            set.lock().update(place, 0, certificate, now);
        }
    };
    let helpers = if are_few(pairs) {
        0
    } else {
        threads::usable() - 1
    };
    thread::scope(|scope| {
        for _ in 0..helpers {
            // This thread does the share of one that cannot start.
            let _ = thread::Builder::new().spawn_scoped(scope, work);
        }
        work();
    });
    let mut set = set.into_inner();
    set.use_survey(Survey::of(&set, now));
    set
}
