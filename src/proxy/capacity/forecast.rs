//! What a number of clients needs of each limit, and the lines that raise those which are too low.

use std::collections::BTreeMap;

use homing_settings::Config;

use super::{KernelLimits, Limit, WARNING_PERCENT};
use crate::limits::session_limit::{ProcessLimits, memory_for};

/// The range that is proposed. Listeners below it, such as 10143, are safe from outgoing connections.
const WIDE_RANGE: (u64, u64) = (15_000, 65_535);
const HALF_OF_THE_PORTS: &str = "Before Linux 6.8 a login takes several times as much CPU time once its backend has \
     half of the source ports. Stay below half.";

/// A line that an operator must change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// A line for sysctl.conf.
    Sysctl(String),
    /// A line for the section `[Service]` of the unit.
    Unit(String),
    /// What no single line does.
    Other(String),
}

/// One limit beside what the clients need of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Need {
    /// The limit that the need counts against.
    pub limit: Limit,
    /// The amount needed, in the limit's unit: memory in bytes, TCP memory in pages.
    pub needed: u64,
    /// The current value of the limit. `None`: this host does not show it.
    pub available: Option<u64>,
    /// Empty if the limit suffices, and slows nothing. Afterwards the clients take so much of it that the status does
    /// not warn yet.
    pub changes: Vec<Change>,
}

impl Need {
    fn new(limit: Limit, needed: u64, available: Option<u64>, changes: Vec<Change>) -> Need {
        let mut need = Need {
            limit,
            needed,
            available,
            changes,
        };
        if !need.is_short() {
            need.changes.clear();
        }
        need
    }

    /// Whether the limit is known to be too low.
    pub fn is_short(&self) -> bool {
        self.available
            .is_some_and(|available| available < self.needed)
    }
}

/// One proxy with a number of clients at a time.
#[derive(Clone, Copy, Debug)]
pub struct Forecast<'a> {
    /// The number of clients to plan for.
    pub clients: u64,
    /// The proxy's configuration.
    pub settings: &'a Config,
    /// The limits of the proxy's process.
    pub process: ProcessLimits,
    /// The kernel limits of the proxy's host.
    pub kernel: KernelLimits,
}

/// The limit of which `needed` stays below the share that the status warns of.
fn with_reserve(needed: u64) -> u64 {
    (needed * 100 / WARNING_PERCENT + 1).next_multiple_of(1000)
}

fn sysctl(name: &str, value: impl std::fmt::Display) -> Change {
    Change::Sysctl(format!("{name} = {value}"))
}

impl Forecast<'_> {
    /// A row for each limit.
    pub fn needs(&self) -> [Need; 5] {
        [
            self.descriptors(),
            self.memory(),
            self.source_ports(),
            self.conntrack(),
            self.tcp_memory(),
        ]
    }

    fn descriptors(&self) -> Need {
        let wanted = self
            .process
            .descriptors_for(with_reserve(self.clients), self.settings);
        let of_kernel = [
            ("fs.nr_open", self.kernel.nr_open),
            ("fs.file-max", self.kernel.file_max),
        ];
        let low = of_kernel
            .iter()
            .filter(|(_, limit)| limit.is_some_and(|it| it < wanted));
        let mut changes = Vec::from_iter(low.map(|(name, _)| sysctl(name, wanted)));
        if self.process.descriptors < wanted {
            changes.push(Change::Unit(format!("LimitNOFILE={wanted}")));
        }
        let available = of_kernel
            .iter()
            .filter_map(|(_, limit)| *limit)
            .fold(self.process.descriptors, u64::min);
        let needed = self.process.descriptors_for(self.clients, self.settings);
        Need::new(Limit::Descriptors, needed, Some(available), changes)
    }

    fn memory(&self) -> Need {
        let ProcessLimits {
            machine_memory,
            memory_cap,
            ..
        } = self.process;
        let is_capped = memory_cap < machine_memory;
        let memory_for = |clients, is_capped| match is_capped {
            true => memory_for(clients, true) + self.process.memory_of_cores(self.settings),
            false => memory_for(clients, false),
        };
        let [capped, whole] =
            [true, false].map(|is_capped| memory_for(with_reserve(self.clients), is_capped));
        let mut changes = Vec::new();
        if is_capped && capped < machine_memory {
            changes.push(Change::Unit(format!(
                "MemoryMax={}M",
                capped.div_ceil(1 << 20)
            )));
        } else if is_capped {
            changes.push(Change::Unit("MemoryMax=infinity".to_owned()));
        }
        if machine_memory < whole {
            let gib = whole.div_ceil(1 << 30);
            changes.push(Change::Other(format!(
                "Give this machine {gib} GiB of memory, or add proxies."
            )));
        }
        let needed = memory_for(self.clients, is_capped);
        Need::new(
            Limit::Memory,
            needed,
            Some(machine_memory.min(memory_cap)),
            changes,
        )
    }

    fn source_ports(&self) -> Need {
        let needed = self.clients_at_busiest_backend();
        let sources = self.settings.login_source_ips.len().max(1) as u64;
        let range = self.kernel.source_ports;
        let (first, last) = WIDE_RANGE;
        let widest = range.unwrap_or(0).max(last + 1 - first);
        let mut changes = Vec::new();
        if range < Some(widest) {
            changes.push(sysctl(
                "net.ipv4.ip_local_port_range",
                format!("{first} {last}"),
            ));
        }
        let usable_parts = if self.kernel.prefers_even_ports { 2 } else { 1 };
        let addresses = with_reserve(usable_parts * needed).div_ceil(widest);
        if addresses > sources {
            changes.push(Change::Other(format!(
                "List {addresses} addresses of this host in login_source_ips, or add backends."
            )));
        }
        let available = range.map(|it| it * sources);
        let mut need = Need::new(Limit::SourcePorts, needed, available, changes.clone());
        if available.is_some_and(|it| needed <= it && it < usable_parts * needed) {
            need.changes = changes;
            need.changes
                .insert(0, Change::Other(HALF_OF_THE_PORTS.to_owned()));
        }
        need
    }

    /// When another backend of its tag has failed. Tags are taken to have clients by their weight.
    fn clients_at_busiest_backend(&self) -> u64 {
        let mut tags: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
        for backend in self
            .settings
            .director_mail_servers
            .iter()
            .filter(|it| it.weight > 0)
        {
            tags.entry(&backend.tag)
                .or_default()
                .push(backend.weight.into());
        }
        let all: u64 = tags.values().flatten().sum();
        let busiest = |mut weights: Vec<u64>| {
            weights.sort_unstable_by(|one, other| other.cmp(one));
            let sum: u64 = weights.iter().sum();
            let failed = weights.get(1).copied().unwrap_or(0);
            ((self.clients * sum).div_ceil(all) * weights[0]).div_ceil(sum - failed)
        };
        // Backends of an SRV set are not known here.
        tags.into_values()
            .map(busiest)
            .max()
            .unwrap_or(self.clients)
    }

    fn conntrack(&self) -> Need {
        let needed = 2 * self.clients;
        let change = sysctl("net.netfilter.nf_conntrack_max", with_reserve(needed));
        Need::new(
            Limit::Conntrack,
            needed,
            self.kernel.conntrack_max,
            vec![change],
        )
    }

    /// A page for each socket, as in a wave in which each has one packet in a queue.
    fn tcp_memory(&self) -> Need {
        let needed = 2 * self.clients;
        let max = with_reserve(needed);
        // The kernel's own defaults have these proportions.
        let change = sysctl(
            "net.ipv4.tcp_mem",
            format!("{} {} {max}", max / 2, max / 3 * 2),
        );
        Need::new(
            Limit::TcpMemory,
            needed,
            self.kernel.tcp_pages_max,
            vec![change],
        )
    }
}

#[cfg(test)]
mod tests {
    use homing_settings::ConfiguredBackend;

    use super::*;

    /// Debian 12 with 32 GiB, and the package's unit.
    const PROCESS: ProcessLimits = ProcessLimits {
        descriptors: 1 << 20,
        machine_memory: 32 << 30,
        memory_cap: u64::MAX,
        cpus: 2,
    };
    const KERNEL: KernelLimits = KernelLimits {
        source_ports: Some(28_232),
        prefers_even_ports: false,
        nr_open: Some(1 << 20),
        file_max: Some(i64::MAX as u64),
        conntrack_max: Some(262_144),
        conntrack_count: None,
        tcp_pages_max: Some(770_000),
        tcp_pages: None,
    };

    fn with_backends(backends: &[(&str, u32)]) -> Config {
        let backend = |(number, &(tag, weight)): (u8, &(&str, u32))| ConfiguredBackend {
            id: [10, 2, 0, number].into(),
            name: None,
            tag: tag.to_owned(),
            weight,
        };
        Config {
            director_mail_servers: (1..).zip(backends).map(backend).collect(),
            client_limit: 0,
            ..Config::default()
        }
    }

    fn forecast(clients: u64, settings: &Config) -> Forecast<'_> {
        Forecast {
            clients,
            settings,
            process: PROCESS,
            kernel: KERNEL,
        }
    }

    fn lines(forecast: Forecast<'_>) -> Vec<String> {
        let changes = forecast.needs().into_iter().flat_map(|need| need.changes);
        changes
            .map(|(Change::Sysctl(line) | Change::Unit(line) | Change::Other(line))| line)
            .collect()
    }

    #[test]
    fn a_stock_host_serves_100_000_clients_and_needs_these_lines_for_a_million() {
        let settings = with_backends(&[("", 100); 11]);
        assert_eq!(lines(forecast(100_000, &settings)), [""; 0]);
        assert_eq!(
            lines(forecast(1_000_000, &settings)),
            [
                "fs.nr_open = 2502512",
                "LimitNOFILE=2502512",
                "net.ipv4.ip_local_port_range = 15000 65535",
                "List 3 addresses of this host in login_source_ips, or add backends.",
                "net.netfilter.nf_conntrack_max = 2501000",
                "net.ipv4.tcp_mem = 1250500 1667332 2501000",
            ]
        );
    }

    #[test]
    fn an_old_kernel_is_advised_to_stay_below_half_of_the_source_ports() {
        let settings = with_backends(&[("", 100)]);
        let ports = |clients, prefers_even_ports| {
            let mut forecast = forecast(clients, &settings);
            forecast.kernel.prefers_even_ports = prefers_even_ports;
            forecast.source_ports()
        };
        assert_eq!(ports(14_000, true).changes, []);
        assert_eq!(ports(17_000, false).changes, []);
        let slow = ports(17_000, true);
        let wider = sysctl("net.ipv4.ip_local_port_range", "15000 65535");
        let advice = Change::Other(HALF_OF_THE_PORTS.to_owned());
        assert_eq!(slow.changes, [advice, wider]);
        assert!(!slow.is_short());
    }

    #[test]
    fn a_cap_is_raised_or_removed_and_a_small_machine_is_named() {
        let settings = with_backends(&[("", 100)]);
        let memory = |clients| {
            let mut forecast = forecast(clients, &settings);
            forecast.process.memory_cap = 1 << 30;
            forecast.memory().changes
        };
        assert_eq!(memory(20_000), []);
        assert_eq!(
            memory(100_000),
            [Change::Unit("MemoryMax=5268M".to_owned())]
        );
        let uncapped = Change::Unit("MemoryMax=infinity".to_owned());
        assert_eq!(memory(800_000), std::slice::from_ref(&uncapped));
        let more = Change::Other("Give this machine 68 GiB of memory, or add proxies.".to_owned());
        assert_eq!(memory(2_000_000), [uncapped, more]);
    }

    #[test]
    fn the_busiest_backend_has_its_share_of_a_failed_one() {
        let busiest =
            |backends: &[_]| forecast(1200, &with_backends(backends)).clients_at_busiest_backend();
        assert_eq!(busiest(&[("", 100); 4]), 400);
        assert_eq!(busiest(&[("", 200), ("", 100), ("", 100), ("", 0)]), 800);
        assert_eq!(busiest(&[("a", 100), ("b", 100), ("b", 100)]), 800);
        assert_eq!(busiest(&[]), 1200);
    }

    #[test]
    fn a_limit_that_the_host_does_not_show_needs_no_change() {
        let settings = with_backends(&[("", 100)]);
        let mut forecast = forecast(400_000, &settings);
        forecast.kernel = KernelLimits::default();
        assert_eq!(lines(forecast), [""; 0]);
    }
}
