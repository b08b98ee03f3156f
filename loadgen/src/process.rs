//! What the target costs: CPU time and memory of its processes, with their children.

use std::collections::BTreeSet;
use std::io;

use serde::Serialize;

use crate::clock::CpuClock;
use crate::error::Error;
use crate::process_tree::{cpu_of_ended_children, descendants};

/// New users below which a memory figure per user would mostly be noise.
const USERS_FOR_MEMORY: u64 = 10_000;

/// The measured processes.
pub(crate) struct Processes(Vec<Process>);

impl Processes {
    /// Begins to measure these processes. `None`: `pids` is empty.
    pub(crate) fn new(pids: &[u32]) -> Result<Option<Self>, Error> {
        let list = BTreeSet::from_iter(pids)
            .into_iter()
            .map(|pid| Process::new(*pid));
        let list = list.collect::<Result<Vec<_>, _>>()?;
        Ok((!list.is_empty()).then_some(Self(list)))
    }

    /// The reading at the beginning of a part: memory first, so that what its reading disturbs is not counted.
    pub(crate) fn at_begin(&self) -> Result<Reading, Error> {
        let rss = self.sum(Process::rss)?;
        let cpu = self.sum(Process::cpu)?;
        Ok(Reading { cpu, rss })
    }

    /// The reading at the end of a part: CPU first, so that what the reading of memory disturbs is not counted.
    pub(crate) fn at_end(&self) -> Result<Reading, Error> {
        let cpu = self.sum(Process::cpu)?;
        let rss = self.sum(Process::rss)?;
        Ok(Reading { cpu, rss })
    }

    /// Within a part, while replies are awaited: the CPU only, since memory takes long to read.
    pub(crate) fn cpu_only(&self) -> Result<Reading, Error> {
        let cpu = self.sum(Process::cpu)?;
        Ok(Reading { cpu, rss: 0 })
    }

    /// A child may end at any time. Its CPU time is then its parent's, which is read last.
    fn sum(&self, of: fn(&Process) -> Result<u64, Error>) -> Result<u64, Error> {
        let roots = self.0.iter().map(|process| process.pid).collect();
        let children = descendants(&roots).into_iter().rev();
        let of_children = children
            .filter_map(|pid| of(&Process::new(pid).ok()?).ok())
            .sum();
        self.0
            .iter()
            .try_fold(of_children, |sum: u64, process| Ok(sum + of(process)?))
    }

    /// The sum of a run. Readings are from before it, from the beginning of the measured part, from the end of its
    /// time, which is `nanos` long, and from when all its lookups had ended.
    pub(crate) fn used(
        &self,
        [start, before, until, end]: [Reading; 4],
        lookups: u64,
        nanos: u64,
        new_users: u64,
    ) -> ProcessUse {
        let cpu = end.cpu.saturating_sub(before.cpu) as f64;
        let growth = end.rss.saturating_sub(start.rss) as f64;
        let mut names: Vec<_> = self.0.iter().map(|process| process.name.as_str()).collect();
        names.sort_unstable();
        names.dedup();
        ProcessUse {
            pids: self.0.iter().map(|process| process.pid).collect(),
            name: names.join(", "),
            cpu_us_per_lookup: cpu / 1000.0 / lookups.max(1) as f64,
            cpu_share: until.cpu.saturating_sub(before.cpu) as f64 / nanos.max(1) as f64,
            rss_start: start.rss,
            rss_before: before.rss,
            rss_end: end.rss,
            bytes_per_new_user: (new_users >= USERS_FOR_MEMORY).then(|| growth / new_users as f64),
        }
    }
}

struct Process {
    pid: u32,
    name: String,
    clock: CpuClock,
}

/// CPU and memory at one moment.
#[derive(Clone, Copy)]
pub(crate) struct Reading {
    pub(crate) cpu: u64,
    pub(crate) rss: u64,
}

/// What the target's processes used.
#[derive(Clone, Debug, Serialize)]
pub struct ProcessUse {
    /// The processes; what follows is their sum, with their children.
    pub pids: Vec<u32>,
    /// The name or names of the processes, to see that they were the right ones.
    pub name: String,
    /// User and system time of all its threads, per lookup.
    pub cpu_us_per_lookup: f64,
    /// CPU time by wall time; more than 1 with several threads.
    pub cpu_share: f64,
    /// Resident bytes before the first login.
    pub rss_start: u64,
    /// Resident bytes when the measured part began.
    pub rss_before: u64,
    /// Resident bytes at the end.
    pub rss_end: u64,
    /// Growth by user, for runs with many users that were new to the target.
    pub bytes_per_new_user: Option<f64>,
}

impl Process {
    fn new(pid: u32) -> Result<Self, Error> {
        let error = |source| Error::Process { pid, source };
        let clock = CpuClock::of_process(pid).map_err(error)?;
        let name = std::fs::read_to_string(format!("/proc/{pid}/comm")).map_err(error)?;
        Ok(Self {
            pid,
            name: name.trim_end().to_owned(),
            clock,
        })
    }

    fn cpu(&self) -> Result<u64, Error> {
        let own = self.clock.nanos().map_err(|source| Error::Process {
            pid: self.pid,
            source,
        })?;
        Ok(own + cpu_of_ended_children(self.pid).unwrap_or(0))
    }

    fn rss(&self) -> Result<u64, Error> {
        rss(self.pid).map_err(|source| Error::Process {
            pid: self.pid,
            source,
        })
    }
}

/// Resident bytes. `smaps_rollup` is exact; `statm` lags behind by some pages per thread, but can
/// be read of processes that are not ours.
fn rss(pid: u32) -> io::Result<u64> {
    let exact = std::fs::read_to_string(format!("/proc/{pid}/smaps_rollup")).ok();
    let exact = exact.as_deref().and_then(|text| {
        let line = text.lines().find_map(|line| line.strip_prefix("Rss:"))?;
        line.trim().strip_suffix(" kB")?.parse::<u64>().ok()
    });
    if let Some(kilobytes) = exact {
        return Ok(kilobytes * 1024);
    }
    let statm = std::fs::read_to_string(format!("/proc/{pid}/statm"))?;
    let pages = statm.split(' ').nth(1);
    let pages = pages.and_then(|pages| pages.parse::<u64>().ok());
    if pages == Some(0) {
        // It has ended, and its parent has not looked yet.
        return Err(io::Error::from_raw_os_error(libc::ESRCH));
    }
    // SAFETY: reads a constant of the system.
    let page = unsafe { libc::sysconf(libc::_SC_PAGESIZE) };
    Ok(pages.unwrap_or(0) * page.unsigned_abs())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_process_can_be_read() {
        assert!(Processes::new(&[]).unwrap().is_none());
        let own = Processes::new(&[std::process::id()]).unwrap().unwrap();
        let reading = own.at_begin().unwrap();
        assert!(reading.cpu > 0 && reading.rss > 100_000);
        let later = Reading {
            cpu: reading.cpu + 2_000_000,
            rss: reading.rss + 1_000_000,
        };
        let used = own.used([reading, reading, later, later], 1000, 4_000_000, 20_000);
        assert_eq!(used.cpu_us_per_lookup, 2.0);
        assert_eq!(used.cpu_share, 0.5);
        assert_eq!(used.bytes_per_new_user, Some(50.0));
        let twice = Processes::new(&[std::process::id(); 2]).unwrap().unwrap();
        assert_eq!(twice.0.len(), 1);
        assert!(Processes::new(&[std::process::id(), u32::MAX]).is_err());
    }

    #[test]
    fn children_count_while_they_run_and_after_their_end() {
        use std::io::{BufRead, BufReader, Write};
        use std::process::{Command, Stdio};

        // The master only waits. Its child works until it has used a second of CPU time, as the limit says.
        let script =
            "read go; (ulimit -S -t 1; trap 'echo worked; read go; exit' XCPU; while :; do :; done)
                      echo ended; read go";
        let mut master = Command::new("sh");
        let master = master
            .args(["-c", script])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut master = master.spawn().unwrap();
        let measured = Processes::new(&[master.id()]).unwrap().unwrap();
        let mut said = BufReader::new(master.stdout.take().unwrap()).lines();
        for step in ["worked", "ended"] {
            writeln!(master.stdin.as_ref().unwrap()).unwrap();
            assert_eq!(said.next().unwrap().unwrap(), step);
            let seconds = measured.cpu_only().unwrap().cpu as f64 / 1e9;
            assert!((0.7..1.5).contains(&seconds), "{step}: {seconds}");
        }
        drop(master.stdin.take());
        master.wait().unwrap();
    }
}
