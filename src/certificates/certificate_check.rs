//! Reads all certificates for mail clients without serving them, as `homing check` does.

use std::sync::Arc;
use std::thread;

use homing_os::{clock, threads};
use homing_settings::Certificate;
use homing_tls::skim::{Outline, Skimmer};
use parking_lot::Mutex;
use rustls::sign::CertifiedKey;

use crate::certificate_files::{Content, are_few, read};
use crate::certificate_pattern::Pattern;
use crate::certificate_set::{CertificateSet, ChainJudge, Place, Survey};
use crate::keys::Key;

/// How much of each pair of files is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// Names, dates and chains.
    Certificates,
    /// Each key is loaded too, and the certificates of contested names are verified.
    Keys,
}

/// The certificates of `pairs`, without their keys. Many are checked on all CPUs.
pub fn check(pairs: &[Certificate], depth: Depth) -> CertificateSet {
    let now = clock::real();
    let sources = pairs.iter().enumerate();
    let contents = Mutex::new(
        sources.flat_map(|(source, pair)| read(pair).map(move |content| (source, content))),
    );
    let set = Mutex::new(CertificateSet::new(pairs));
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
    run_with_helpers(helpers, work);
    let mut set = set.into_inner();
    if depth == Depth::Keys {
        let unexamined = Mutex::new(set.iter());
        run_with_helpers(helpers, || {
            let judge = ChainJudge::default();
            for one in std::iter::from_fn(|| unexamined.lock().next()) {
                set.examine(one, &judge, |rival| load_again(pairs, &rival.place));
            }
        });
    }
    set.use_survey(Survey::of(&set, now));
    set
}

fn load_again(pairs: &[Certificate], place: &Place) -> Option<Arc<CertifiedKey>> {
    let pair = &pairs[place.source];
    let content = match Pattern::new(pair) {
        Some(pattern) => Content::read(pattern.pair_of(&place.file)?, true),
        None => Content::read(pair.clone(), false),
    };
    Some(Arc::new(content.chain().ok()?.key))
}

fn run_with_helpers(helpers: usize, work: impl Fn() + Sync) {
    thread::scope(|scope| {
        for _ in 0..helpers {
            // This thread does the share of one that cannot start.
            let _ = thread::Builder::new().spawn_scoped(scope, &work);
        }
        work();
    });
}
