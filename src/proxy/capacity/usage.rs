//! How much of each limit is in use now.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use homing_settings::Config;
use homing_wire::identity::BackendId;
use homing_wire::metrics::{Exposition, Kind};
use parking_lot::Mutex;

use super::{KernelLimits, Limit, WARNING_PERCENT};
use crate::limits::session_limit::SessionLimit;
use crate::registry::{SessionIndex, SessionProtocol};

/// The use of one limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LimitUsage {
    limit: Limit,
    /// Clients for [`Limit::Descriptors`] and [`Limit::Memory`], else the limit's own unit.
    used: u64,
    /// The size of the limit; never 0.
    available: u64,
    /// The busiest one, for [`Limit::SourcePorts`].
    backend: Option<BackendId>,
}

impl LimitUsage {
    fn of(limit: Limit, used: Option<u64>, available: Option<u64>) -> Option<LimitUsage> {
        Some(LimitUsage {
            limit,
            used: used?,
            available: available.filter(|it| *it > 0)?,
            backend: None,
        })
    }

    /// A sentence with the remedy. `None`: there is enough room.
    pub fn warning(&self) -> Option<String> {
        let LimitUsage {
            used, available, ..
        } = *self;
        let percent = used.saturating_mul(100) / available;
        let (what, remedy) = match self.limit {
            _ if percent < WARNING_PERCENT => return None,
            Limit::Descriptors => ("clients that its descriptors allow", "raise LimitNOFILE="),
            Limit::Memory => (
                "clients that its memory allows",
                "add memory, or raise the cap",
            ),
            Limit::SourcePorts => (
                "source ports",
                "widen net.ipv4.ip_local_port_range, or add addresses to login_source_ips",
            ),
            Limit::Conntrack => ("conntrack entries", "raise net.netfilter.nf_conntrack_max"),
            Limit::TcpMemory => ("pages of TCP memory", "raise net.ipv4.tcp_mem"),
        };
        let place = self
            .backend
            .map(|it| format!(" to backend {it}"))
            .unwrap_or_default();
        Some(format!(
            "has {used} of {available} {what}{place} ({percent} %): {remedy}"
        ))
    }
}

/// Each protocol has its own port at a backend, and so its own source ports.
fn busiest_backend(counts: Vec<(BackendId, SessionProtocol, u64)>) -> Option<(BackendId, u64)> {
    let mut sums = BTreeMap::new();
    for (backend, protocol, count) in counts {
        *sums.entry((backend, protocol.name())).or_default() += count;
    }
    let ((backend, _), count) = sums.into_iter().max_by_key(|(_, count)| *count)?;
    Some((backend, count))
}

/// The limits of this host, as last read.
#[derive(Default)]
pub struct HostLimits {
    /// Unset where no mail is served.
    sessions: OnceLock<SessionLimit>,
    kernel: Mutex<KernelLimits>,
}

impl HostLimits {
    /// Records the limit with which the mail threads have started. Only the first call counts.
    pub(crate) fn note_session_limit(&self, limit: SessionLimit) {
        let _ = self.sessions.set(limit);
    }

    /// How many client connections there may be. 0: no mail is served.
    pub fn connection_limit(&self) -> usize {
        self.sessions.get().map_or(0, |limit| limit.most)
    }

    /// Gives the status new figures. The threads that answer it may not read `/proc`.
    pub fn note_kernel_limits(&self, kernel: KernelLimits) {
        *self.kernel.lock() = kernel;
    }

    /// All limits that this proxy can see. Empty where no mail is served.
    pub(crate) fn usage(
        &self,
        connections: usize,
        index: &SessionIndex,
        config: &Config,
    ) -> Vec<LimitUsage> {
        let Some(limit) = self.sessions.get() else {
            return Vec::new();
        };
        let kernel = *self.kernel.lock();
        // The threads publish their connections once a second.
        let clients = Some(connections.max(index.len()) as u64);
        let sources = config.login_source_ips.len().max(1) as u64;
        let ports = kernel.source_ports.map(|ports| ports * sources);
        let (backend, sessions) = busiest_backend(index.counts_by_backend()).unzip();
        let of_ports = LimitUsage::of(Limit::SourcePorts, sessions.or(Some(0)), ports);
        let all = [
            LimitUsage::of(Limit::Descriptors, clients, Some(limit.by_descriptors)),
            LimitUsage::of(Limit::Memory, clients, Some(limit.by_memory)),
            of_ports.map(|usage| LimitUsage { backend, ..usage }),
            LimitUsage::of(
                Limit::Conntrack,
                kernel.conntrack_count,
                kernel.conntrack_max,
            ),
            LimitUsage::of(Limit::TcpMemory, kernel.tcp_pages, kernel.tcp_pages_max),
        ];
        all.into_iter().flatten().collect()
    }
}

pub(crate) fn write_limit_metrics(all: &[LimitUsage], out: &mut Exposition) {
    let help = "The share in use of each limit of the host that grows with the number of clients.";
    out.family("homing_mail_limit_usage_ratio", Kind::Gauge, help);
    let sample = |usage: &LimitUsage| {
        (
            usage.limit.name(),
            usage.used as f64 / usage.available as f64,
        )
    };
    out.samples("limit", all.iter().map(sample));
}

#[test]
fn a_warning_begins_at_80_percent_and_names_the_remedy() {
    let warning = |used| LimitUsage::of(Limit::Conntrack, Some(used), Some(1000))?.warning();
    assert_eq!(warning(799), None);
    assert_eq!(
        warning(800).unwrap(),
        "has 800 of 1000 conntrack entries (80 %): raise net.netfilter.nf_conntrack_max"
    );
    assert_eq!(LimitUsage::of(Limit::Conntrack, Some(1), None), None);
}
