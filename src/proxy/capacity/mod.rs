//! The limits of the host that a growing site meets, named before they are met.
//!
//! | module | what it does |
//! |---|---|
//! | `kernel` | reads the kernel's limits, and how much of them is in use |
//! | `forecast` | compares them with a number of clients, for `homing check --clients` |
//! | `usage` | how full each one is now, for the status and the metrics |

mod forecast;
mod kernel;
mod usage;

pub use forecast::{Change, Forecast, Need};
pub use kernel::KernelLimits;
pub(crate) use usage::write_limit_metrics;
pub use usage::{HostLimits, LimitUsage};

/// A limit that grows with the number of clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// The descriptors of the process: two for each client.
    Descriptors,
    /// The memory of the machine, or a lower cap.
    Memory,
    /// Towards one port of one backend.
    SourcePorts,
    /// Entries of netfilter's table, of all programs.
    Conntrack,
    /// Pages in the queues of all TCP sockets.
    TcpMemory,
}

impl Limit {
    /// The value of the label `limit`, and the name in `homing check`.
    pub fn name(self) -> &'static str {
        match self {
            Limit::Descriptors => "descriptors",
            Limit::Memory => "memory",
            Limit::SourcePorts => "source_ports",
            Limit::Conntrack => "conntrack",
            Limit::TcpMemory => "tcp_memory",
        }
    }
}

/// The status warns from this share of a limit on, and `homing check` proposes limits that stay below it.
const WARNING_PERCENT: u64 = 80;
