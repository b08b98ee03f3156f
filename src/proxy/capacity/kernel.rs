//! The kernel's limits, as `/proc` shows them.

use std::fs;
use std::path::Path;

/// The kernel's limits, and their use. `None`: this host does not show that figure. A container has no `tcp_mem`, and
/// conntrack may not be loaded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KernelLimits {
    /// The size of `net.ipv4.ip_local_port_range`, which also applies to IPv6.
    pub source_ports: Option<u64>,
    /// `connect` searches all even ports before it takes an odd one, as before Linux 6.8.
    pub prefers_even_ports: bool,
    /// `fs.nr_open`, above which no process can raise its limit of descriptors.
    pub nr_open: Option<u64>,
    /// `fs.file-max`, for all processes together.
    pub file_max: Option<u64>,
    /// `net.netfilter.nf_conntrack_max`.
    pub conntrack_max: Option<u64>,
    /// Connection tracking entries in use.
    pub conntrack_count: Option<u64>,
    /// The last figure of `net.ipv4.tcp_mem`. Beyond it the kernel drops packets.
    pub tcp_pages_max: Option<u64>,
    /// Pages of TCP memory in use.
    pub tcp_pages: Option<u64>,
}

impl KernelLimits {
    /// Reads the current limits of this host.
    pub fn read() -> KernelLimits {
        KernelLimits::read_below(Path::new("/proc"))
    }

    fn read_below(proc: &Path) -> KernelLimits {
        let text = |file: &str| fs::read_to_string(proc.join(file)).unwrap_or_default();
        let figure = |file, index| {
            text(file)
                .split_whitespace()
                .nth(index)?
                .parse::<u64>()
                .ok()
        };
        let [first, last] = [0, 1].map(|end| figure("sys/net/ipv4/ip_local_port_range", end));
        KernelLimits {
            source_ports: first
                .zip(last)
                .map(|(first, last)| (last + 1).saturating_sub(first)),
            prefers_even_ports: version(&text("sys/kernel/osrelease"))
                .is_some_and(|it| it < (6, 8)),
            nr_open: figure("sys/fs/nr_open", 0),
            file_max: figure("sys/fs/file-max", 0),
            // 0 is no limit.
            conntrack_max: figure("sys/net/netfilter/nf_conntrack_max", 0).filter(|max| *max > 0),
            conntrack_count: figure("sys/net/netfilter/nf_conntrack_count", 0),
            tcp_pages_max: figure("sys/net/ipv4/tcp_mem", 2),
            tcp_pages: tcp_pages(&text("net/sockstat")),
        }
    }
}

/// The first two numbers of a release such as `6.1.0-37-amd64`.
fn version(release: &str) -> Option<(u32, u32)> {
    let mut numbers = release.split(|it: char| !it.is_ascii_digit());
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

fn tcp_pages(sockstat: &str) -> Option<u64> {
    let line = sockstat.lines().find(|line| line.starts_with("TCP:"))?;
    let mut words = line.split_whitespace().skip_while(|word| *word != "mem");
    words.nth(1)?.parse().ok()
}

#[test]
fn the_files_of_proc_are_read_and_missing_ones_are_unknown() {
    let proc = tempfile::tempdir().unwrap();
    assert_eq!(
        KernelLimits::read_below(proc.path()),
        KernelLimits::default()
    );
    for (file, text) in [
        ("sys/net/ipv4/ip_local_port_range", "32768\t60999\n"),
        ("sys/net/ipv4/tcp_mem", "94500\t126000\t189000\n"),
        ("sys/net/netfilter/nf_conntrack_max", "262144\n"),
        ("sys/net/netfilter/nf_conntrack_count", "17\n"),
        ("sys/kernel/osrelease", "6.1.0-37-amd64\n"),
        ("sys/fs/nr_open", "1048576\n"),
        ("sys/fs/file-max", "9223372036854775807\n"),
        (
            "net/sockstat",
            "sockets: used 9\nTCP: inuse 5 orphan 0 tw 2 alloc 7 mem 31\nUDP: inuse 0 mem 4\n",
        ),
    ] {
        let file = proc.path().join(file);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, text).unwrap();
    }
    let expected = KernelLimits {
        source_ports: Some(28_232),
        prefers_even_ports: true,
        nr_open: Some(1_048_576),
        file_max: Some(i64::MAX as u64),
        conntrack_max: Some(262_144),
        conntrack_count: Some(17),
        tcp_pages_max: Some(189_000),
        tcp_pages: Some(31),
    };
    assert_eq!(KernelLimits::read_below(proc.path()), expected);
}
