//! Metrics of the process, as the kernel gives them. Their cost does not depend on the number of sessions.

use std::fs;

use nix::sys::resource::{Resource, getrlimit};
use nix::unistd::{SysconfVar, sysconf};
use parking_lot::Mutex;

use homing_core::{Mono, Wall};
use homing_os::{clock, driver, sandbox};
use homing_wire::metrics::{Exposition, Kind};

const FD_DIRECTORY: &str = "/proc/self/fd";
/// The pause after a listing of descriptors, as a multiple of its duration: listings take 0.1 % of a core at most.
const LISTING_PAUSE_FACTOR: u64 = 1000;
/// Up to this many descriptors a scrape lists them itself, which takes under a millisecond.
const LISTED_BY_SCRAPE_MAX: u64 = 1024;

/// The number of open descriptors, at a bounded cost for a scrape.
///
/// Linux 6.2 and later give it as the size of the directory. On older kernels a large directory is listed now and then.
/// In between, each connection that has come or gone counts as two descriptors: the client's and the upstream's.
#[derive(Default)]
pub(super) struct DescriptorCount(Mutex<Option<Listing>>);

#[derive(Clone, Copy)]
struct Listing {
    descriptors: usize,
    connections: usize,
    next: Mono,
}

impl DescriptorCount {
    /// Lists the descriptors if the kernel does not count them and the pause is over. It may block for seconds.
    pub(super) fn refresh(&self, connections: usize) {
        let is_due = self.0.lock().is_none_or(|last| clock::mono() >= last.next);
        if is_due && counted_by_kernel().is_none() {
            self.list(connections);
        }
    }

    fn list(&self, connections: usize) {
        let start = clock::mono();
        let Ok(entries) = fs::read_dir(FD_DIRECTORY) else {
            return;
        };
        let descriptors = entries.count();
        let next = start.after(
            clock::mono()
                .since(start)
                .saturating_mul(LISTING_PAUSE_FACTOR),
        );
        *self.0.lock() = Some(Listing {
            descriptors,
            connections,
            next,
        });
    }

    pub(super) fn get(&self, connections: usize) -> Option<u64> {
        counted_by_kernel().or_else(|| {
            if self.estimate(connections)? <= LISTED_BY_SCRAPE_MAX {
                self.list(connections);
            }
            self.estimate(connections)
        })
    }

    fn estimate(&self, connections: usize) -> Option<u64> {
        let last = (*self.0.lock())?;
        Some((last.descriptors + 2 * connections).saturating_sub(2 * last.connections) as u64)
    }
}

fn counted_by_kernel() -> Option<u64> {
    Some(fs::metadata(FD_DIRECTORY).ok()?.len()).filter(|count| *count > 0)
}

/// Reads files of /proc, so it may block. `cores`: the numbers of the serving cores.
pub(super) fn write_metrics(
    started: Wall,
    descriptors: Option<u64>,
    cores: impl Iterator<Item = usize>,
    out: &mut Exposition,
) {
    let threads = threads();
    let help = "CPU time of a core's threads for lookups and mail.";
    out.family("homing_core_cpu_seconds", Kind::Counter, help);
    out.samples("core", cores.map(|core| (core, cpu_of(core, &threads))));
    let help = "1: the process has io_uring; 0: the kernel, a container or io_driver denies it, and epoll serves.";
    out.gauge("homing_io_uring", help, driver::serves_by_io_uring());
    let help = "1: this layer of the sandbox confines the threads that read from the network.";
    out.family("homing_sandbox", Kind::Gauge, help);
    let layers = sandbox::layers().map(|(layer, failure)| (layer.name(), failure.is_none()));
    out.samples("layer", layers);
    let help = "Start time of the process, in seconds since 1970.";
    out.gauge("process_start_time_seconds", help, started.0);
    let help = "Memory in use.";
    out.gauge("process_resident_memory_bytes", help, resident_bytes());
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    out.counter("process_cpu_seconds", "CPU time.", cpu_seconds(&stat));
    out.gauge("process_open_fds", "Open descriptors.", descriptors);
    let limit = getrlimit(Resource::RLIMIT_NOFILE).ok().map(|it| it.0);
    out.gauge("process_max_fds", "Most descriptors.", limit);
}

fn resident_bytes() -> Option<u64> {
    let page = sysconf(SysconfVar::PAGE_SIZE).ok()??;
    let statm = fs::read_to_string("/proc/self/statm").ok()?;
    let pages: u64 = statm.split(' ').nth(1)?.parse().ok()?;
    Some(pages * page.unsigned_abs())
}

/// CPU seconds of the threads by their names.
fn threads() -> Vec<(String, f64)> {
    let Ok(tasks) = fs::read_dir("/proc/self/task") else {
        return Vec::new();
    };
    let of = |task: fs::DirEntry| {
        let name = fs::read_to_string(task.path().join("comm")).ok()?;
        let stat = fs::read_to_string(task.path().join("stat")).ok()?;
        Some((name.trim_end().to_owned(), cpu_seconds(&stat)?))
    };
    tasks.flatten().filter_map(of).collect()
}

/// The CPU time of a core's threads for lookups and for mail. The name of the first ends with the number of its CPU.
fn cpu_of(core: usize, threads: &[(String, f64)]) -> Option<f64> {
    let (lookups, mail) = (format!("serve-{core}-"), format!("mail-{core}"));
    let is_own = |(name, _): &&(String, f64)| name.starts_with(&lookups) || *name == mail;
    let times = threads.iter().filter(is_own).map(|it| it.1);
    times.reduce(|sum, time| sum + time)
}

/// User and system time of a stat file of /proc, whose second field may hold anything in parentheses.
fn cpu_seconds(stat: &str) -> Option<f64> {
    let ticks = sysconf(SysconfVar::CLK_TCK).ok().flatten()?;
    let (_, rest) = stat.rsplit_once(')')?;
    let mut fields = rest.split_whitespace().skip(11);
    let user: f64 = fields.next()?.parse().ok()?;
    let system: f64 = fields.next()?.parse().ok()?;
    Some((user + system) / ticks as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn descriptors_are_counted_with_and_without_the_kernels_help() {
        let open = |_| fs::File::open("/dev/null").expect("a descriptor");
        let files: Vec<_> = (0..200).map(open).collect();
        let count = DescriptorCount::default();
        count.refresh(0);
        assert!(count.get(0) >= Some(files.len() as u64));
        // What an old kernel gets.
        count.list(10);
        let listed = count.estimate(10).expect("a listing");
        assert!(listed >= files.len() as u64, "{listed}");
        assert_eq!(count.estimate(15), Some(listed + 10));
        assert_eq!(count.estimate(0), Some(listed - 20));
    }

    #[test]
    fn the_kernels_figures_are_read() {
        let stat = "12 (a ) b) S 1 1 1 0 -1 4 1 0 0 0 250 50 0 0 20 0 1 0 1 1 1";
        let ticks = sysconf(SysconfVar::CLK_TCK)
            .expect("a limit")
            .expect("a number");
        assert_eq!(cpu_seconds(stat), Some(300.0 / ticks as f64));
        assert_eq!(cpu_seconds("12 (a"), None);
        assert!(!threads().is_empty());
    }
}
