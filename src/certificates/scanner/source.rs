//! Notices changes in the files of one pair of the settings.
//!
//! A few files are all compared in each round. Many are watched by inotify, and the rest of them is polled at a pace
//! that depends on their number. A complete search each hour finds what both have missed.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, Metadata};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io;
use std::ops::Bound::{Included, Unbounded};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use homing_core::Mono;
use homing_os::clock;
use homing_os::files::FileIdentity;
use homing_os::wiping_allocator::release_free_memory;
use homing_settings::Certificate;
use nix::sys::inotify::{Inotify, WatchDescriptor};

use super::feed::{FeedWriter, Stamp};
use super::large_folders;
use super::notifier::Notifier;
use crate::certificate_files::{Content, FEW, MAX_FOUND, PatternFault, are_few};
use crate::certificate_pattern::{Found, Pattern, is_absent, strip_root};
use crate::pace::Pace;

const SEARCH_INTERVAL: u64 = 3600 * Mono::SECOND;
/// The pause that each polled file adds: about 500 times what its `stat` takes.
const PAUSE_FOR_FILE: u64 = Mono::SECOND / 400;
/// The longest pause between two polls. With one more round a renewal is still served within a minute.
const MAX_PAUSE: u64 = 45 * Mono::SECOND;
/// The stamp of a file whose metadata cannot be read.
const UNKNOWN: Stamp = 0;

/// A pair of files as the main process knows it.
#[derive(Clone, Default)]
struct Known {
    cert: Stamp,
    key: Stamp,
    /// The watch on the file that a link leads to.
    target: Option<WatchDescriptor>,
    /// inotify would miss a change of the certificate.
    is_polled: bool,
    /// The pair is unusable, so its key is polled too. A good pair's key changes only with its certificate.
    is_rejected: bool,
    /// A file could not be read. That may pass without a change, so each poll tries again.
    is_unread: bool,
    /// The search that is under way has found the pair.
    is_found: bool,
}

/// The files of one pair of the settings, which may be a pattern.
pub(super) struct Source {
    index: usize,
    configured: Certificate,
    pattern: Option<Pattern>,
    /// By the [`Source::relative`] path of the certificate's file.
    known: BTreeMap<Rc<Path>, Known>,
    /// Folders without a watch, in which certificates may appear.
    polled_folders: BTreeMap<Rc<Path>, Stamp>,
    notifier: Notifier,
    /// See [`large_folders`].
    lasting_watches: Option<Inotify>,
    /// A mount or a new link can put another folder at the pattern's root, of which inotify says nothing.
    root: Option<FileIdentity>,
    has_read_all: bool,
    is_over_limit: bool,
    reported_fault: Option<PatternFault>,
    next_search: Mono,
    next_poll: Mono,
}

impl Source {
    pub fn new(index: usize, configured: &Certificate) -> Source {
        Source {
            index,
            configured: configured.clone(),
            pattern: Pattern::new(configured),
            known: BTreeMap::new(),
            polled_folders: BTreeMap::new(),
            notifier: Notifier::default(),
            lasting_watches: None,
            root: None,
            has_read_all: false,
            is_over_limit: false,
            reported_fault: None,
            next_search: Mono(0),
            next_poll: Mono(0),
        }
    }

    /// Sends what has changed since the last call. `rejected`: what the main process has found unusable since then.
    pub fn scan(
        &mut self,
        feed: &mut FeedWriter,
        rejected: &BTreeSet<Stamp>,
        now: Mono,
    ) -> io::Result<()> {
        let Some(pattern) = self.pattern.clone() else {
            return self.compare(self.configured.clone(), feed);
        };
        if !rejected.is_empty() {
            for known in self.known.values_mut() {
                known.is_rejected |= rejected.contains(&known.cert);
            }
        }
        let root = fs::metadata(pattern.root()).ok().map(FileIdentity::from);
        let needs_search = now >= self.next_search
            || root != self.root
            || self.notifier.can_watch_more()
            || (self.is_over_limit && self.known.len() < MAX_FOUND);
        self.root = root;
        match self.notifier.take_changes().filter(|_| !needs_search) {
            Some(mut changed) => {
                if now >= self.next_poll {
                    changed.extend(self.poll(&pattern, now));
                }
                for path in changed {
                    self.search(&pattern, &path, feed)?;
                    if let Some(pair) = pattern.pair_of_key(&path) {
                        self.search(&pattern, &pair.cert, feed)?;
                    }
                }
            }
            None if self.has_read_all => self.search_all(&pattern, feed, now)?,
            None => self.read_all(&pattern, feed)?,
        }
        self.report_fault(feed)
    }

    /// Sends all pairs with the fewest system calls, since a start waits for this. The search of the next round adds the
    /// watches, and finds what has changed meanwhile.
    fn read_all(&mut self, pattern: &Pattern, feed: &mut FeedWriter) -> io::Result<()> {
        self.has_read_all = true;
        let mut all = Vec::new();
        let mut pace = Pace::begin();
        for found in pattern.walk_quickly() {
            pace.give_way();
            let Found::Pair(pair) = found else {
                continue;
            };
            let (content, [cert, key]) = Content::read_with_metadata(pair, true);
            let is_unread = content.files.is_err();
            if is_unread && is_absent(&content.pair.cert) {
                continue;
            }
            if all.len() >= MAX_FOUND {
                self.is_over_limit = true;
                break;
            }
            let known = Known {
                cert: cert.as_ref().map_or(UNKNOWN, stamp),
                key: key.as_ref().map_or(UNKNOWN, stamp),
                is_unread,
                ..Known::default()
            };
            feed.send_content(self.index, known.cert, &content)?;
            all.push((self.relative(&content.pair.cert).into(), known));
        }
        // A tree that is built at once has full nodes, and so half the size.
        self.known = BTreeMap::from_iter(all);
        self.watch_large_folders(pattern);
        Ok(())
    }

    /// Call it while the previous scanner or notifier still has its watches.
    fn watch_large_folders(&mut self, pattern: &Pattern) {
        let certs = self.known.keys().map(Rc::as_ref);
        self.lasting_watches = large_folders::watch(pattern.root(), certs);
    }

    fn search_all(
        &mut self,
        pattern: &Pattern,
        feed: &mut FeedWriter,
        now: Mono,
    ) -> io::Result<()> {
        for known in self.known.values_mut() {
            known.target = None;
        }
        self.is_over_limit = false;
        self.watch_large_folders(pattern);
        if are_few(std::slice::from_ref(&self.configured)) {
            self.notifier = Notifier::default();
            self.next_search = now;
        } else {
            self.notifier = Notifier::new(pattern.root());
            self.next_search = now.after(SEARCH_INTERVAL);
        }
        self.search(pattern, pattern.root(), feed)?;
        self.plan_poll(now);
        if self.known.len() > FEW {
            release_free_memory();
        }
        Ok(())
    }

    fn plan_poll(&mut self, now: Mono) {
        let pairs = self
            .known
            .values()
            .filter(|known| known.is_polled || known.is_rejected);
        // Skipping a watched pair takes a hundredth of a `stat`.
        let files = pairs.count() + self.polled_folders.len() + self.known.len() / 100;
        self.next_poll = now.after(MAX_PAUSE.min(files as u64 * PAUSE_FOR_FILE));
    }

    /// The paths that have changed, of those that inotify does not cover.
    fn poll(&mut self, pattern: &Pattern, now: Mono) -> Vec<PathBuf> {
        self.plan_poll(now);
        let has_other_key = |cert: &Path, known: &Known| {
            pattern
                .pair_of(cert)
                .is_some_and(|pair| stamp_of(&pair.key) != known.key)
        };
        let pairs = self
            .known
            .iter()
            .filter(|(_, known)| known.is_unread || known.is_polled || known.is_rejected);
        let pairs = pairs
            .map(|(cert, known)| (pattern.root().join(cert), known))
            .filter(|(cert, known)| {
                known.is_unread
                    || stamp_of(cert) != known.cert
                    || (known.is_rejected && has_other_key(cert, known))
            });
        let folders = self
            .polled_folders
            .iter()
            .filter(|(folder, stamp)| stamp_of(folder) != **stamp);
        let pairs = pairs.map(|(cert, _)| cert);
        pairs
            .chain(folders.map(|(folder, _)| folder.to_path_buf()))
            .collect()
    }

    /// `path` without the pattern's root, which would take megabytes if each file repeated it.
    fn relative<'p>(&self, path: &'p Path) -> &'p Path {
        let root = self.pattern.as_ref().map(Pattern::root);
        root.and_then(|root| strip_root(path, root)).unwrap_or(path)
    }

    /// The folder of `cert`, if the pattern can match no other file in it. Polling the file then covers the folder.
    fn own_folder<'p>(&self, cert: &'p Path) -> Option<&'p Path> {
        let name = self.configured.cert.file_name()?;
        cert.parent()
            .filter(|_| cert.file_name() == Some(name) && !name.as_encoded_bytes().contains(&b'*'))
    }

    /// Compares all pairs at or below `start`.
    fn search(&mut self, pattern: &Pattern, start: &Path, feed: &mut FeedWriter) -> io::Result<()> {
        let start = self.own_folder(start).unwrap_or(start);
        let searched = self.relative(start);
        for folder in Vec::from_iter(
            below(&mut self.polled_folders, start).map(|(folder, _)| Rc::clone(folder)),
        ) {
            self.polled_folders.remove(&folder);
        }
        below(&mut self.known, searched).for_each(|(_, known)| known.is_found = false);
        let mut pace = Pace::begin();
        for found in pattern.walk_from(start) {
            pace.give_way();
            match found {
                Found::Folder(folder) => self.cover(folder.into()),
                Found::Pair(pair) => self.compare(pair, feed)?,
                Found::Unreadable(folder, _) => {
                    let unknown = self.relative(&folder);
                    below(&mut self.known, unknown).for_each(|(_, known)| known.is_found = true);
                    self.polled_folders.insert(folder.into(), UNKNOWN);
                }
            }
        }
        let gone = below(&mut self.known, searched).filter(|(_, known)| !known.is_found);
        for cert in Vec::from_iter(gone.map(|(cert, _)| Rc::clone(cert))) {
            if let Some(target) = self.known.remove(&cert).and_then(|known| known.target) {
                self.notifier.unwatch(target);
            }
            feed.send_gone(self.index, &pattern.root().join(cert))?;
        }
        Ok(())
    }

    /// Watches a folder, or else has it polled.
    fn cover(&mut self, folder: Rc<Path>) {
        let name = self.relative(&folder).into();
        if self.notifier.watch(&name).is_some() || self.polled_folders.len() >= 2 * MAX_FOUND {
            return;
        }
        let stamp = match fs::metadata(&folder) {
            // A second change in the same tick of the file system's clock would leave the stamp as it is.
            Ok(about) if about.ctime().abs_diff(clock::real().0.cast_signed()) > 1 => stamp(&about),
            Err(_) if is_absent(&folder) => return,
            _ => UNKNOWN,
        };
        self.polled_folders.insert(folder, stamp);
    }

    /// Sends the pair if it is new or has changed.
    fn compare(&mut self, pair: Certificate, feed: &mut FeedWriter) -> io::Result<()> {
        let mut about = fs::symlink_metadata(&pair.cert).ok();
        if about.is_none() && self.pattern.is_some() && is_absent(&pair.cert) {
            return Ok(());
        }
        let cert = pair.cert.as_path();
        let relative = self.relative(cert);
        let entry = self.known.get_key_value(relative);
        let (name, before) = entry
            .map(|(name, known)| (Rc::clone(name), known.clone()))
            .unzip();
        if before.is_none() && self.known.len() >= MAX_FOUND {
            self.is_over_limit = true;
            return Ok(());
        }
        let name = name.unwrap_or_else(|| relative.into());
        self.notifier.share_path(&name);
        let is_link = about.as_ref().is_some_and(Metadata::is_symlink);
        if is_link {
            about = fs::metadata(cert).ok();
        }
        let cert_stamp = about.as_ref().map_or(UNKNOWN, stamp);
        let mut target = before.as_ref().and_then(|known| known.target);
        let before = before.filter(|known| known.cert == cert_stamp);
        if let Some(outdated) = target.take_if(|_| before.is_none()) {
            self.notifier.unwatch(outdated);
        }
        let mut is_polled = match self.own_folder(cert) {
            Some(folder) => self.polled_folders.remove(folder).is_some(),
            None => cert
                .parent()
                .is_some_and(|folder| self.polled_folders.contains_key(folder)),
        };
        is_polled = is_polled || (is_link && leads_through_link(cert));
        // The folder hears nothing if a linked file is written under its other name.
        if !is_polled && (is_link || about.as_ref().is_some_and(|file| file.nlink() > 1)) {
            target = target.or_else(|| self.notifier.watch(&name));
            is_polled = target.is_none();
        }
        is_polled |= !about
            .as_ref()
            .is_some_and(|file| self.notifier.sees_device(file.dev(), cert));
        let mut known = Known {
            cert: cert_stamp,
            key: stamp_of(&pair.key),
            target,
            is_polled,
            is_rejected: false,
            is_unread: false,
            is_found: true,
        };
        match before.filter(|before| before.key == known.key && !before.is_unread) {
            Some(unchanged) => known.is_rejected = unchanged.is_rejected,
            None => {
                let content = Content::read(pair, self.pattern.is_some());
                known.is_unread = content.files.is_err();
                feed.send_content(self.index, known.cert, &content)?;
            }
        }
        self.known.insert(name, known);
        Ok(())
    }

    /// A fault of the whole pattern is sent as an unreadable file of that name.
    fn report_fault(&mut self, feed: &mut FeedWriter) -> io::Result<()> {
        let matches = self.known.len() + usize::from(self.is_over_limit);
        let fault = PatternFault::of(self.root.map_or(0, |_| matches));
        if std::mem::replace(&mut self.reported_fault, fault) == fault {
            return Ok(());
        }
        match fault {
            Some(fault) => feed.send_content(
                self.index,
                UNKNOWN,
                &Content::of_fault(&self.configured, fault),
            ),
            None => feed.send_gone(self.index, &self.configured.cert),
        }
    }
}

/// The entries at or below `start`.
fn below<'m, T>(
    map: &'m mut BTreeMap<Rc<Path>, T>,
    start: &Path,
) -> impl Iterator<Item = (&'m Rc<Path>, &'m mut T)> {
    map.range_mut::<Path, _>((Included(start), Unbounded))
        .take_while(move |(path, _)| path.starts_with(start))
}

/// Whether the target of `link` has another link in it, which can be replaced without an event.
fn leads_through_link(link: &Path) -> bool {
    let target = fs::read_link(link).unwrap_or_default();
    let mut parts = target.ancestors().filter(|part| part.file_name().is_some());
    parts.any(|part| link.with_file_name(part).is_symlink())
}

fn stamp_of(path: &Path) -> Stamp {
    fs::metadata(path).map_or(UNKNOWN, |about| stamp(&about))
}

/// Has the time of the inode's change too, which `rsync -t` and `cp -p` cannot preserve.
fn stamp(file: &Metadata) -> Stamp {
    let times = [
        file.mtime(),
        file.mtime_nsec(),
        file.ctime(),
        file.ctime_nsec(),
    ];
    BuildHasherDefault::<DefaultHasher>::new().hash_one((
        file.dev(),
        file.ino(),
        file.size(),
        times,
    ))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;
    use std::os::unix::net::UnixStream;

    use super::*;
    use crate::scanner::{Change, Feed};

    /// Scans once, and returns the contents of each pair that is sent, or "gone".
    fn changes(source: &mut Source, rejected: &[Stamp], minute: u64) -> Vec<String> {
        let (ours, theirs) = UnixStream::pair().unwrap();
        let receiver = std::thread::spawn(move || {
            let mut feed = Feed::open(theirs).unwrap();
            let describe = |change| match change {
                Change::Read { content, .. } => {
                    let (cert, key) = content
                        .files
                        .clone()
                        .unwrap_or(("no".into(), "file".into()));
                    String::from_utf8([cert, key].join(&b' ')).unwrap()
                }
                Change::Gone { .. } => "gone".to_owned(),
            };
            Vec::from_iter(std::iter::from_fn(|| feed.next_change().unwrap()).map(describe))
        });
        let mut feed = FeedWriter::open(ours, &[]).unwrap();
        let rejected = rejected.iter().copied().collect();
        source
            .scan(&mut feed, &rejected, Mono(minute * 60 * Mono::SECOND))
            .unwrap();
        feed.end_round().unwrap();
        receiver.join().unwrap()
    }

    #[test]
    fn each_way_to_renew_sends_that_pair_alone_with_and_without_inotify() {
        for has_inotify in [true, false] {
            let folder = tempfile::tempdir().unwrap();
            let at = |name: &str| folder.path().join(name);
            let write = |name: &str, text: &str| {
                fs::create_dir_all(at(name).parent().unwrap()).unwrap();
                fs::write(at(name), text).unwrap();
            };
            let link = |target: &str, name: &str| {
                symlink(target, at("link")).unwrap();
                fs::rename(at("link"), at(name)).unwrap();
            };
            for number in 0..FEW + 9 {
                write(&format!("live/{number}/cert"), "old");
                write(&format!("keys/{number}"), "key");
            }
            write("live/4/..1/cert", "old");
            link("..1", "live/4/..data");
            link("..data/cert", "live/4/cert");
            let pair = Certificate {
                cert: at("live/*/cert"),
                key: at("keys/*"),
            };
            let source = &mut Source::new(0, &pair);
            if !has_inotify {
                source.root = Some(fs::metadata(at("live")).unwrap().into());
                source.has_read_all = true;
                source.next_search = Mono(SEARCH_INTERVAL);
                source.polled_folders.insert(at("live").into(), UNKNOWN);
            }
            assert_eq!(changes(source, &[], 0).len(), FEW + 9);
            assert_eq!(changes(source, &[], 1), [""; 0]);
            write("live/1/cert", "in place");
            assert_eq!(changes(source, &[], 2), ["in place key"]);
            write("archive/2", "linked");
            link("../../archive/2", "live/2/cert");
            assert_eq!(changes(source, &[], 3), ["linked key"]);
            write("archive/2", "behind the link");
            assert_eq!(changes(source, &[], 4), ["behind the link key"]);
            write("live/4/..2/cert", "volume");
            link("..2", "live/4/..data");
            assert_eq!(changes(source, &[], 5), ["volume key"]);
            fs::remove_file(at("live/5/cert")).unwrap();
            assert_eq!(changes(source, &[], 6), ["gone"]);
            write("live/5/cert", "back");
            assert_eq!(changes(source, &[], 7), ["back key"]);
            write("keys/5", "repaired");
            assert_eq!(
                changes(source, &[stamp_of(&at("live/5/cert"))], 8),
                ["back repaired"]
            );
            write("keys/new", "key");
            write("live/new/cert", "new");
            assert_eq!(changes(source, &[], 9), ["new key"]);
            write("first/6", "first");
            link("first", "current");
            link("../../current/6", "live/6/cert");
            assert_eq!(changes(source, &[], 10), ["first key"]);
            write("second/6", "second");
            link("second", "current");
            assert_eq!(changes(source, &[], 11), ["second key"]);
            fs::rename(at("live"), at("unmounted")).unwrap();
            assert_eq!(changes(source, &[], 12), ["no file"]);
        }
    }
}
