//! How many clients this machine has room for, and how much memory their buffers may take.

use nix::sys::resource::{Resource, getrlimit};
use nix::unistd::{SysconfVar, sysconf};

use super::budget::LEAST_STRICT_BUDGET;
use homing_os::memory::MemoryCaps;
use homing_os::threads;
use homing_settings::Config;
use homing_settings::mail::{serves_mail, serves_only_mail};

/// The least number of descriptors in addition to those of connections.
pub const LEAST_RESERVE: u64 = 512;
/// The part of the reserve for the ring, health checks, admin connections and files.
const BASE_DESCRIPTORS: u64 = 400;
/// The part for each serving core: rings, event descriptors, a pipe and connections to auth. A core also has its own
/// descriptor for each listener.
const CORE_DESCRIPTORS: u64 = 16;

/// A connection is a login process's and one to auth.
pub const DESCRIPTORS_PER_CONNECTION: u64 = 2;

/// Bytes of memory for an idle session with TLS: up to 9 KB here if rustls keeps it, and 10 KB for its two sockets in
/// the kernel. Homing's record layer needs far less, but a reload may change `tls_records` for any number of sessions.
/// And under a cap each session has as much again for its buffers, which must come near `NARROW_COST`.
const SESSION_MEMORY: u64 = 20 * 1024;
/// The program itself takes this much, and a sixteenth of the memory is left for the user table and all else.
const BASE_MEMORY: u64 = 16 << 20;
/// Serving cores that fit into [`BASE_MEMORY`].
const BASE_CORES: u64 = 2;
/// Each further core takes this much: 2 MiB of receive buffers, its queues in the kernel, and its stack.
const CORE_MEMORY: u64 = 3 << 20;
/// A thread's budget for buffers that has room for a wide session even when idle sessions have taken half of it.
const CORE_BUFFERS: u64 = 2 * LEAST_STRICT_BUDGET as u64;

/// How many mail clients there may be at a time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SessionLimit {
    /// The most mail clients at a time.
    pub most: usize,
    /// What allows no more, in the words of the log.
    pub set_by: &'static str,
    /// As many sessions as the descriptors alone would allow.
    pub(crate) by_descriptors: u64,
    /// As many sessions as the memory alone would allow.
    pub(crate) by_memory: u64,
    /// Bytes for sessions and buffers together. Idle sessions may take three quarters, or half under a cap.
    memory: u64,
    /// The memory is limited to less than the machine has.
    pub(crate) is_strict: bool,
}

impl SessionLimit {
    /// No limit, for sessions without sockets.
    pub(crate) const NONE: SessionLimit = SessionLimit {
        most: usize::MAX,
        set_by: "a driver in memory",
        by_descriptors: u64::MAX,
        by_memory: u64::MAX,
        memory: u64::MAX / 4,
        is_strict: false,
    };

    /// Writes the limit to the log.
    pub fn announce(&self) {
        let SessionLimit { most, set_by, .. } = self;
        tracing::info!("up to {most} mail clients at a time, as {set_by} allows");
    }

    /// Bytes that this many connections leave for buffers.
    pub(crate) fn buffers(&self, connections: usize) -> usize {
        let left = self
            .memory
            .saturating_sub(connections as u64 * SESSION_MEMORY);
        usize::try_from(left).unwrap_or(usize::MAX)
    }
}

/// What the system allows a process. `u64::MAX`: no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProcessLimits {
    /// The hard limit, to which Homing raises its own.
    pub descriptors: u64,
    /// The machine's memory, in bytes.
    pub machine_memory: u64,
    /// The cap on memory, in bytes: that of a control group, or `LimitDATA=`.
    pub memory_cap: u64,
    /// CPUs that the process can keep busy.
    pub cpus: usize,
}

/// The serving cores would leave no room for clients. `fitting` is the number of cores that the limits have room for.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "each message says it")]
pub enum TooManyCores {
    /// The kernel would kill the process without a word.
    #[error(
        "{cores} serving cores need {} MiB of memory, and the cap is {} MiB: set cores = {fitting}, or raise MemoryMax= \
         or LimitDATA= in the systemd unit, or the container's memory limit",
        .needed >> 20,
        .cap >> 20
    )]
    Memory {
        cores: usize,
        needed: u64,
        cap: u64,
        fitting: usize,
    },
    /// The proxy would reject every client.
    #[error(
        "with {cores} serving cores the proxy needs {needed} descriptors, and two more for each mail client, but the \
         limit is {limit}: set cores = {fitting}, or raise LimitNOFILE= in the systemd unit, or ulimit -Hn"
    )]
    Descriptors {
        cores: usize,
        needed: u64,
        limit: u64,
        fitting: usize,
    },
}

impl ProcessLimits {
    /// The limits of this process.
    pub fn own() -> ProcessLimits {
        ProcessLimits {
            descriptors: getrlimit(Resource::RLIMIT_NOFILE).map_or(0, |(_, hard)| hard),
            machine_memory: machine_memory(),
            memory_cap: MemoryCaps::own().lowest(),
            cpus: threads::usable(),
        }
    }

    /// The number of serving cores: the setting, or by default one for each CPU, as far as memory and descriptors have
    /// room for their mail threads.
    pub fn cores(&self, settings: &Config) -> usize {
        match settings.cores {
            Some(cores) => cores,
            None if serves_mail(settings) => self.cpus.min(self.fitting_cores(settings)),
            None => self.cpus,
        }
    }

    /// The number of cores that leaves each mail thread [`CORE_BUFFERS`] of the cap, and the mail clients half of the
    /// descriptors.
    fn fitting_cores(&self, settings: &Config) -> usize {
        let usable = (self.memory_cap - self.memory_cap / 16).saturating_sub(BASE_MEMORY);
        let by_memory = usable / (CORE_MEMORY + CORE_BUFFERS);
        let free = self
            .descriptors
            .saturating_sub(of_login_processes(settings));
        let by_descriptors = (LEAST_RESERVE.max(free / 2) - BASE_DESCRIPTORS) / of_core(settings);
        usize::try_from(by_memory.min(by_descriptors).max(BASE_CORES)).unwrap_or(usize::MAX)
    }

    /// Descriptors that the process needs in addition to those of connections.
    pub fn descriptor_reserve(&self, settings: &Config) -> u64 {
        LEAST_RESERVE.max(BASE_DESCRIPTORS + self.cores(settings) as u64 * of_core(settings))
    }

    /// Descriptors for this many mail clients, beside `client_limit` connections of login processes, if any come. Each
    /// needs a descriptor and another one to its backend.
    pub(crate) fn descriptors_for(&self, clients: u64, settings: &Config) -> u64 {
        DESCRIPTORS_PER_CONNECTION * clients
            + of_login_processes(settings)
            + self.descriptor_reserve(settings)
    }

    /// Bytes of a cap that the serving cores take in addition to the program itself.
    pub(crate) fn memory_of_cores(&self, settings: &Config) -> u64 {
        let cores = self.cores(settings) as u64;
        cores.saturating_sub(BASE_CORES) * CORE_MEMORY
    }

    /// Whether memory and descriptors have room for the mail threads of all serving cores.
    ///
    /// # Errors
    /// Names both remedies.
    pub fn check_cores(&self, settings: &Config) -> Result<(), TooManyCores> {
        let (cores, fitting) = (self.cores(settings), self.fitting_cores(settings));
        let of_cores = self.memory_of_cores(settings);
        if of_cores > 0 && of_cores + BASE_MEMORY > self.memory_cap {
            return Err(TooManyCores::Memory {
                cores,
                needed: of_cores + BASE_MEMORY,
                cap: self.memory_cap,
                fitting,
            });
        }
        if cores > fitting && self.descriptors_for(1, settings) > self.descriptors {
            return Err(TooManyCores::Descriptors {
                cores,
                needed: self.descriptors_for(0, settings),
                limit: self.descriptors,
                fitting,
            });
        }
        Ok(())
    }
}

/// Descriptors of each serving core.
fn of_core(settings: &Config) -> u64 {
    CORE_DESCRIPTORS + settings.listeners.len() as u64
}

/// Descriptors for `client_limit` connections of Dovecot's login processes, if any come.
fn of_login_processes(settings: &Config) -> u64 {
    match serves_only_mail(settings) {
        true => 0,
        false => DESCRIPTORS_PER_CONNECTION * u64::from(settings.client_limit),
    }
}

/// How many mail clients fit into the descriptors and the memory of this process.
pub fn mail_sessions(settings: &Config) -> SessionLimit {
    let own = ProcessLimits::own();
    let free = own
        .descriptors
        .saturating_sub(own.descriptors_for(0, settings));
    let cap = match own.memory_cap < own.machine_memory {
        true => own.memory_cap.saturating_sub(own.memory_of_cores(settings)),
        false => own.memory_cap,
    };
    session_limit(free / DESCRIPTORS_PER_CONNECTION, own.machine_memory, cap)
}

/// Bytes of a machine, or of a cap, that admit this many mail clients.
pub(crate) fn memory_for(clients: u64, is_capped: bool) -> u64 {
    let memory = (clients * SESSION_MEMORY).div_ceil(quarters_for_sessions(is_capped)) * 4;
    ((memory + BASE_MEMORY) * 16).div_ceil(15)
}

/// Under a cap the kernel kills the process, so there is room for the narrow buffers of nearly all sessions at once.
fn quarters_for_sessions(is_capped: bool) -> u64 {
    if is_capped { 2 } else { 3 }
}

fn session_limit(by_descriptors: u64, machine: u64, cap: u64) -> SessionLimit {
    let all = machine.min(cap);
    let memory = all - (BASE_MEMORY + all / 16).min(all / 2);
    let is_strict = cap < machine;
    let by_memory = memory / 4 * quarters_for_sessions(is_strict) / SESSION_MEMORY;
    let set_by = match by_memory < by_descriptors {
        true => "memory",
        false => "LimitNOFILE=",
    };
    SessionLimit {
        most: usize::try_from(by_descriptors.min(by_memory)).unwrap_or(usize::MAX),
        set_by,
        by_descriptors,
        by_memory,
        memory,
        is_strict,
    }
}

/// Bytes of memory that this machine has. What is free at the moment does not matter: during an upgrade the old process
/// still has its sessions.
fn machine_memory() -> u64 {
    let number = |option| sysconf(option).ok().flatten();
    let pages = number(SysconfVar::_PHYS_PAGES).zip(number(SysconfVar::PAGE_SIZE));
    let bytes = pages.and_then(|(count, size)| u64::try_from(count.checked_mul(size)?).ok());
    bytes.unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::budget::Budget;

    #[test]
    fn clients_fit_into_descriptors_and_leave_memory_for_buffers() {
        let machine = session_limit(1000, 24 << 30, u64::MAX);
        assert_eq!(
            (machine.most, machine.set_by, machine.is_strict),
            (1000, "LimitNOFILE=", false)
        );
        let small = session_limit(10_000, 24 << 30, 128 << 20);
        assert_eq!(
            (small.most, small.set_by, small.is_strict),
            (2662, "memory", true)
        );
        assert_eq!(small.buffers(0), 104 << 20);
        assert_eq!(small.buffers(small.most) >> 20, 52);
        assert!(session_limit(10_000, 24 << 30, 16 << 20).most > 100);
    }

    #[test]
    fn the_memory_for_a_number_of_clients_admits_exactly_those() {
        for clients in [2662, 196_000, 1_000_001] {
            let machine = session_limit(u64::MAX, memory_for(clients, false), u64::MAX);
            let capped = session_limit(u64::MAX, u64::MAX, memory_for(clients, true));
            assert_eq!([machine.by_memory, capped.by_memory], [clients; 2]);
        }
    }

    fn large_host(memory_cap: u64) -> ProcessLimits {
        ProcessLimits {
            descriptors: u64::MAX,
            machine_memory: 1 << 40,
            memory_cap,
            cpus: 128,
        }
    }

    #[test]
    fn the_default_cores_leave_each_thread_room_for_a_wide_session() {
        for mebibytes in [64, 128, 256, 1024, 2048] {
            let host = large_host(mebibytes << 20);
            let cores = host.fitting_cores(&Config::default());
            let settings = Config {
                cores: Some(cores),
                ..Config::default()
            };
            let cap = host.memory_cap - host.memory_of_cores(&settings);
            let limit = session_limit(u64::MAX, host.machine_memory, cap);
            let mut budget = Budget::new(true);
            budget.resize(limit.most / cores, limit.buffers(limit.most) / cores);
            assert!(budget.may_widen(), "{cores} cores in {mebibytes} MiB");
        }
        assert_eq!(large_host(256 << 20).fitting_cores(&Config::default()), 20);
    }

    #[test]
    fn many_cores_under_a_small_cap_are_told_the_remedy() {
        let check = |cores, mebibytes: u64| {
            let limits = ProcessLimits {
                descriptors: u64::MAX,
                machine_memory: u64::MAX,
                memory_cap: mebibytes << 20,
                cpus: 16,
            };
            let settings = Config {
                cores,
                ..Config::default()
            };
            limits.check_cores(&settings).map_err(|it| it.to_string())
        };
        let remedy = check(Some(16), 57).unwrap_err();
        let expected = "16 serving cores need 58 MiB of memory, and the cap is 57 MiB: set cores = 3, or raise MemoryMax=";
        assert!(remedy.starts_with(expected), "{remedy}");
        assert_eq!(check(Some(6), 57), Ok(()));
        assert_eq!(check(Some(16), 58), Ok(()));
        assert_eq!(check(Some(2), 8), Ok(()));
    }
}
