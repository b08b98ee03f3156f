//! The caps on this process's memory, and the room below them.
//!
//! An allocation beyond a cap ends the process with all its sessions. So code that loads something large asks first.
//! Nothing is counted here: the kernel knows what is in use. That takes files, so no thread in the sandbox may ask.

use std::fs;
use std::path::{Path, PathBuf};

use nix::sys::resource::{Resource, getrlimit};

use crate::wiping_allocator::release_free_memory;

const MIB: u64 = 1 << 20;
/// Most bytes that stay free for the sessions and threads that go on during a load.
const MAX_RESERVE: u64 = 8 * MIB;
/// Loads up to this size come out of the reserve. A proxy that is short of memory must still take a small file.
const SMALL_LOAD: u64 = MIB / 4;
/// The kernel shows the lack of a limit as a number above this one.
const UNLIMITED: u64 = 1 << 62;

/// Where a version of control groups has its numbers.
#[derive(Debug)]
struct Hierarchy {
    top: &'static str,
    limit_file: &'static str,
    /// The lines of `memory.stat` for memory that the kernel cannot reclaim. Cached files are not among them.
    used: &'static [&'static str],
}

const VERSION_1: Hierarchy = Hierarchy {
    top: "sys/fs/cgroup/memory",
    limit_file: "memory.limit_in_bytes",
    used: &["total_rss", "total_shmem"],
};
const VERSION_2: Hierarchy = Hierarchy {
    top: "sys/fs/cgroup",
    limit_file: "memory.max",
    used: &[
        "anon",
        "shmem",
        "sock",
        "slab_unreclaimable",
        "kernel_stack",
        "pagetables",
    ],
};

#[derive(Debug)]
struct CappedGroup {
    hierarchy: &'static Hierarchy,
    folder: PathBuf,
    cap: u64,
}

/// The limits of this process's control groups, and `LimitDATA=`.
#[derive(Debug)]
pub struct MemoryCaps {
    data: Option<u64>,
    groups: Vec<CappedGroup>,
}

impl MemoryCaps {
    /// The caps that are in force now.
    pub fn own() -> MemoryCaps {
        MemoryCaps {
            data: data_limit(),
            groups: capped_groups(Path::new("/")),
        }
    }

    /// In bytes. `u64::MAX`: there is none.
    pub fn lowest(&self) -> u64 {
        let caps = self.groups.iter().map(|group| group.cap);
        caps.chain(self.data).min().unwrap_or(u64::MAX)
    }

    /// Measures the room below the cap that has least. `None`: there is no cap, or its use is not known.
    pub fn room(&self) -> Option<Room> {
        let of_groups = self.groups.iter().filter_map(|group| {
            let used = sum_of(&group.folder.join("memory.stat"), group.hierarchy.used)?;
            Some(Room {
                cap: group.cap,
                free: group.cap.saturating_sub(used),
                setting: "MemoryMax= or the container's memory limit",
            })
        });
        of_groups
            .chain(self.data_room())
            .min_by_key(|room| room.free)
    }

    /// The room below `LimitDATA=` alone. That cap also counts pages that are never touched, as most of a stack is.
    pub fn data_room(&self) -> Option<Room> {
        let cap = self.data?;
        let used = sum_of(Path::new("/proc/self/status"), &["VmData:"])? * 1024;
        Some(Room {
            cap,
            free: cap.saturating_sub(used),
            setting: "LimitDATA=",
        })
    }
}

/// What was left below a cap when it was measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Room {
    cap: u64,
    free: u64,
    setting: &'static str,
}

impl Room {
    /// Bytes until the process ends.
    pub fn free(self) -> u64 {
        self.free
    }

    /// Bytes that a load may take.
    pub fn spare(self) -> u64 {
        self.free.saturating_sub(MAX_RESERVE.min(self.cap / 16))
    }

    /// Whether a load of `needed` bytes may go ahead.
    pub fn fits(self, needed: u64) -> bool {
        needed <= self.spare().max(SMALL_LOAD)
    }

    /// The error for a load of `needed` bytes that does not fit.
    pub fn shortage(self, needed: u64) -> MemoryShortage {
        MemoryShortage { needed, room: self }
    }
}

/// A load does not fit. The message goes on from a subject such as "it".
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "needs about {} MiB more memory, and the cap of {} MiB leaves {} MiB: raise {}",
    .needed.div_ceil(MIB),
    .room.cap / MIB,
    .room.spare() / MIB,
    .room.setting
)]
pub struct MemoryShortage {
    needed: u64,
    room: Room,
}

/// Call it before `needed` bytes are allocated.
///
/// # Errors
/// The bytes do not fit below a cap.
pub fn check_room(needed: u64) -> Result<(), MemoryShortage> {
    let too_small = || MemoryCaps::own().room().filter(|room| !room.fits(needed));
    if needed <= SMALL_LOAD || too_small().is_none() {
        return Ok(());
    }
    release_free_memory();
    too_small().map_or(Ok(()), |room| Err(room.shortage(needed)))
}

/// Under `LimitDATA=`, has each large block unmapped when it is freed. Call it before the first file is loaded.
///
/// glibc otherwise moves blocks of up to 32 MiB into the arena of a thread, where they count against that cap for ever.
pub fn unmap_large_blocks() {
    #[cfg(target_env = "gnu")]
    if data_limit().is_some() {
        // SAFETY: the calls change where later blocks come from, and no block that is in use.
        unsafe {
            libc::mallopt(libc::M_MMAP_THRESHOLD, 512 << 10);
            libc::mallopt(libc::M_TRIM_THRESHOLD, 1 << 20);
        }
    }
}

fn data_limit() -> Option<u64> {
    let (soft, _) = getrlimit(Resource::RLIMIT_DATA).ok()?;
    (soft < UNLIMITED).then_some(soft)
}

/// Adds the numbers that follow `keys` in the lines of `file`.
fn sum_of(file: &Path, keys: &[&str]) -> Option<u64> {
    let number = |line: &str| {
        let mut words = line.split_whitespace();
        words.next().filter(|key| keys.contains(key))?;
        words.next()?.parse::<u64>().ok()
    };
    let text = fs::read_to_string(file).ok()?;
    Some(text.lines().filter_map(number).sum())
}

fn capped_groups(root: &Path) -> Vec<CappedGroup> {
    let own = fs::read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    own.lines()
        .flat_map(|line| capped_ancestors(root, line))
        .collect()
}

/// Of the group in a line of `/proc/self/cgroup`, and of the groups that it is in, those with a cap.
fn capped_ancestors(root: &Path, line: &str) -> Vec<CappedGroup> {
    let mut parts = line.splitn(3, ':').skip(1);
    let (hierarchy, group) = match (parts.next(), parts.next()) {
        (Some(""), Some(group)) => (&VERSION_2, group),
        (Some("memory"), Some(group)) => (&VERSION_1, group),
        _ => return Vec::new(),
    };
    let top = root.join(hierarchy.top);
    let group = top.join(group.trim_start_matches('/'));
    // Without a limit the file says "max", has a huge number, or is not there.
    let capped = |folder: &Path| {
        let limit = fs::read_to_string(folder.join(hierarchy.limit_file)).ok()?;
        let cap = limit.trim().parse().ok().filter(|&cap| cap < UNLIMITED)?;
        Some(CappedGroup {
            hierarchy,
            folder: folder.to_owned(),
            cap,
        })
    };
    let folders = group
        .ancestors()
        .take_while(|folder| folder.starts_with(&top));
    folders.filter_map(capped).collect()
}

#[test]
fn a_control_group_leaves_less_memory_than_the_machine_has() {
    let dir = tempfile::tempdir().unwrap();
    let write = |path: &str, text: &str| {
        let path = dir.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    };
    let caps = || MemoryCaps {
        data: None,
        groups: capped_groups(dir.path()),
    };
    write("proc/self/cgroup", "1:cpu:/a\n0::/mail/homing\n");
    write("sys/fs/cgroup/mail/homing/memory.max", "max\n");
    assert_eq!(caps().lowest(), u64::MAX);
    write("sys/fs/cgroup/mail/memory.max", "1000000\n");
    assert_eq!(caps().lowest(), 1_000_000);
    let usage = "anon_thp 7\nanon 300000\nfile 500000\nsock 100000\n";
    write("sys/fs/cgroup/mail/memory.stat", usage);
    assert_eq!(caps().room().unwrap().free, 600_000);
    write("proc/self/cgroup", "4:memory:/docker/x\n0::/\n");
    assert_eq!(caps().lowest(), u64::MAX);
    // A container sees its own group at the top.
    write("sys/fs/cgroup/memory/memory.limit_in_bytes", "2000000\n");
    assert_eq!(caps().lowest(), 2_000_000);
    let usage = "total_cache 900000\ntotal_rss 500000\n";
    write("sys/fs/cgroup/memory/memory.stat", usage);
    assert_eq!(caps().room().unwrap().free, 1_500_000);
}
