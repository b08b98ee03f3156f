//! Keeps large folders watched while one scanner or search replaces another.
//!
//! When a folder gets its first watch, Linux visits each of its cached files without giving up the CPU. With 100,000
//! certificates, sessions on that CPU wait 40 ms. A further watch costs nothing.

use std::collections::BTreeSet;
use std::path::Path;

use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify};

/// A folder with twice as many certificates below it is certain to count as large.
const SAMPLE_STEP: usize = 1024;

/// Watches the large folders until the result is dropped. Nobody need read its events: the kernel bounds the queue.
///
/// `certs` are sorted, and relative to `root`. `None`: no folder is large, or inotify is unavailable.
pub(super) fn watch<'p>(root: &Path, certs: impl Iterator<Item = &'p Path>) -> Option<Inotify> {
    let folders = find(certs);
    if folders.is_empty() {
        return None;
    }
    let inotify = Inotify::init(InitFlags::IN_CLOEXEC).ok()?;
    for folder in folders {
        // A failure costs only the pause.
        let _ = inotify.add_watch(&root.join(folder), AddWatchFlags::IN_CLOSE_WRITE);
    }
    Some(inotify)
}

/// The deepest folder that holds two successive samples, for each such two.
fn find<'p>(certs: impl Iterator<Item = &'p Path>) -> BTreeSet<&'p Path> {
    let samples = Vec::from_iter(certs.step_by(SAMPLE_STEP));
    samples
        .iter()
        .zip(samples.iter().skip(1))
        .filter_map(|(cert, next)| cert.ancestors().find(|folder| next.starts_with(folder)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_large_folder_of_each_acme_client_is_found() {
        for (pattern, count, expected) in [
            ("*.crt", 3000, Some("")),
            ("*/fullchain.pem", 3000, Some("")),
            ("issuer/*/*.crt", 3000, Some("issuer")),
            ("*.crt", 1000, None),
        ] {
            let name = |number: u32| pattern.replace('*', &number.to_string());
            let certs = BTreeSet::from_iter((0..count).map(name));
            let expected = BTreeSet::from_iter(expected.map(Path::new));
            assert_eq!(find(certs.iter().map(Path::new)), expected, "{pattern}");
        }
    }
}
