//! Learns from inotify which paths have changed. The caller polls whatever cannot be watched.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify, WatchDescriptor};
use nix::sys::statfs::statfs;

use super::watches::Watches;
use crate::pace::Pace;

/// The smallest default of `fs.inotify.max_user_watches`.
const USUAL_LIMIT: usize = 8192;
/// Most reads of the queue in one round. Each brings about a hundred events.
const MAX_READS: usize = 4096;
/// The magic numbers of file systems that only this host can change: ext4, XFS, Btrfs, ZFS, F2FS, tmpfs and overlayfs.
const LOCAL_FILE_SYSTEMS: [u32; 7] = [
    0xef53,
    0x5846_5342,
    0x9123_683e,
    0x2fc1_2fc1,
    0xf2f5_2010,
    0x0102_1994,
    0x794c_7630,
];
/// Everything but reads.
const CHANGES: AddWatchFlags = AddWatchFlags::IN_ALL_EVENTS
    .difference(AddWatchFlags::IN_ACCESS)
    .difference(AddWatchFlags::IN_OPEN)
    .difference(AddWatchFlags::IN_CLOSE_NOWRITE);

/// The watches of all scanners in this process. There are two scanners during an upgrade.
static WATCHES: AtomicUsize = AtomicUsize::new(0);

/// The default watches nothing.
#[derive(Default)]
pub(super) struct Notifier {
    inotify: Option<Inotify>,
    root: PathBuf,
    /// Relative to `root`.
    paths: Watches,
    /// The limit for [`WATCHES`].
    budget: usize,
    was_over_budget: bool,
    /// Whether each device has a local file system.
    devices: BTreeMap<u64, bool>,
}

impl Notifier {
    /// For files below `root`. Leaves a quarter of the user's watches to other programs, such as systemd.
    pub fn new(root: &Path) -> Notifier {
        let limit = fs::read_to_string("/proc/sys/fs/inotify/max_user_watches").unwrap_or_default();
        let inotify = Inotify::init(InitFlags::IN_NONBLOCK | InitFlags::IN_CLOEXEC);
        Notifier {
            inotify: inotify.ok().filter(|_| is_local(root)),
            root: root.to_owned(),
            paths: Watches::default(),
            budget: limit.trim().parse().unwrap_or(USUAL_LIMIT) / 4 * 3,
            was_over_budget: false,
            devices: BTreeMap::new(),
        }
    }

    /// Whether inotify sees all changes on `device`, which holds `file`.
    pub fn sees_device(&mut self, device: u64, file: &Path) -> bool {
        self.inotify.is_some() && *self.devices.entry(device).or_insert_with(|| is_local(file))
    }

    /// Watches a folder, or the file that a link leads to. `None`: that is impossible, or done under another path.
    /// `path` is relative to the root.
    pub fn watch(&mut self, path: &Rc<Path>) -> Option<WatchDescriptor> {
        let inotify = self.inotify.as_ref()?;
        if WATCHES.load(Relaxed) >= self.budget {
            self.was_over_budget = true;
            return None;
        }
        let watch = inotify.add_watch(&self.root.join(path), CHANGES).ok()?;
        if let Some(known) = self.paths.path(watch) {
            return (*known == **path).then_some(watch);
        }
        self.paths.insert(watch, Rc::clone(path));
        WATCHES.fetch_add(1, Relaxed);
        Some(watch)
    }

    /// Saves memory if `file` lies in the folder that was watched last.
    pub fn share_path(&mut self, file: &Rc<Path>) {
        self.paths.share_path(file);
    }

    pub fn unwatch(&mut self, watch: WatchDescriptor) {
        if let Some(inotify) = &self.inotify
            && self.paths.remove(watch)
        {
            WATCHES.fetch_sub(1, Relaxed);
            // The kernel has removed that of a deleted file itself.
            let _ = inotify.rm_watch(watch);
        }
    }

    /// Whether watches were lacking that another scanner has given back by now.
    pub fn can_watch_more(&self) -> bool {
        self.was_over_budget && WATCHES.load(Relaxed) < self.budget / 4 * 3
    }

    /// The paths at or below which something has changed since the last call. `None`: events were lost.
    pub fn take_changes(&mut self) -> Option<BTreeSet<PathBuf>> {
        let mut changed = BTreeSet::new();
        for _ in 0..MAX_READS {
            let Some(Ok(events)) = self.inotify.as_ref().map(Inotify::read_events) else {
                break;
            };
            for event in events {
                if event.mask.contains(AddWatchFlags::IN_Q_OVERFLOW) {
                    return None;
                }
                let Some(path) = self.paths.path(event.wd) else {
                    continue;
                };
                // rsync sets the times of folders, which changes no file in them.
                if event
                    .mask
                    .contains(AddWatchFlags::IN_ATTRIB | AddWatchFlags::IN_ISDIR)
                {
                    continue;
                }
                // Kubernetes changes all files of a folder by replacing the link `..data`.
                let name = event.name.filter(|name| name != "..data");
                let mut full = self.root.clone();
                full.extend(path.iter().chain(name.as_deref()));
                changed.insert(full);
                if event
                    .mask
                    .intersects(AddWatchFlags::IN_IGNORED | AddWatchFlags::IN_MOVE_SELF)
                {
                    self.unwatch(event.wd);
                }
            }
        }
        Some(changed)
    }
}

impl Drop for Notifier {
    fn drop(&mut self) {
        let mut pace = Pace::begin();
        // Closing the descriptor would remove all watches in one system call, which keeps sessions off that CPU.
        for watch in self.paths.descriptors() {
            pace.give_way();
            self.unwatch(watch);
        }
    }
}

fn is_local(path: &Path) -> bool {
    statfs(path).is_ok_and(|about| LOCAL_FILE_SYSTEMS.contains(&(about.filesystem_type().0 as u32)))
}
