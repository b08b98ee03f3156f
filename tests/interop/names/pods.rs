//! Named proxies as in pods: each process has a network namespace, a host name and an address of its own.
//!
//! [`Cluster::new`] moves the test's thread into a network of its own, where a bridge connects it and dnsmasq to the
//! pods. Proxy `n` is `proxy-n.example.org`. Its state is in a volume that outlasts its pods.

use std::cell::Cell;
use std::fs::{self, File};
use std::net::{Ipv4Addr, Ipv6Addr};
use std::os::fd::AsRawFd;
use std::path::PathBuf;
use std::process::{self, Command, Output};
use std::thread;
use std::time::Duration;

use homing::wire::identity::MemberId;
use homing_kit::HOMING;
use homing_kit::http_client::{At, Request};
use homing_kit::name_server::{NameServer, Zone};
use homing_kit::standalone::line::Line;
use homing_kit::standalone::{Site, wait_until};
use homing_kit::tier::Tier;
use nix::sched::{CloneFlags, unshare};
use serde_json::Value;

pub const RING_PORT: u16 = 9090;
pub const SECRET: &str = "3f9a1c07d2b84e65a0c19b7e5d24f683\n";
/// The hosts that the test itself has on the bridge, for backends and strangers. The first is the name server.
const OWN_HOSTS: [u8; 3] = [1, 2, 3];

pub fn name(number: u8) -> String {
    format!("proxy-{number}.example.org")
}

pub fn id(number: u8) -> MemberId {
    MemberId::of_name(&name(number).parse().unwrap(), RING_PORT)
}

pub fn address(host: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 88, 0, host)
}

/// The IPv6 address of a host.
pub fn address_v6(host: u8) -> Ipv6Addr {
    Ipv6Addr::new(0xfd88, 0, 0, 0, 0, 0, 0, host.into())
}

/// A zone with each proxy's number and its host.
pub fn zone(places: &[(u8, u8)]) -> Zone {
    let add = |zone: Zone, place: &(u8, u8)| zone.address(&name(place.0), address(place.1));
    places.iter().fold(Zone::default(), add)
}

/// The value of `director_servers` for these proxies.
pub fn servers(numbers: &[u8]) -> String {
    let entries = numbers
        .iter()
        .map(|&number| format!("name:{}", name(number)));
    format!("{:?}", Vec::from_iter(entries))
}

fn shell(script: &str) {
    let status = Command::new("sh").args(["-ec", script]).status();
    assert!(status.unwrap().success(), "{script}");
}

/// The bridge, the name server and the volumes that pods share.
pub struct Cluster {
    pub dns: NameServer,
    /// The tier has no proxies, since pods come and go.
    tier: Tier<()>,
    pods_made: Cell<u32>,
}

impl Cluster {
    /// A cluster whose pods list these proxies. DNS knows no name yet.
    pub fn new(listed: &[u8]) -> Cluster {
        unshare(CloneFlags::CLONE_NEWNET).expect("a network namespace: needs root");
        // A bridge without an address of its own changes it with its ports.
        shell("ip link set lo up; ip link add name pods address 02:00:00:00:00:01 up type bridge");
        for host in OWN_HOSTS {
            shell(&format!(
                "ip address add {}/24 dev pods; ip address add {}/64 dev pods nodad",
                address(host),
                address_v6(host)
            ));
        }
        let builder = Tier::builder();
        let secret = builder.site().path().join("secret");
        fs::write(&secret, SECRET).unwrap();
        let tier = builder
            .unset("user")
            .unset("group")
            .set("director_mail_servers", "\"10.2.0.1-10.2.0.4\"")
            .set("mail_backends_without_tls", "\"10.88.0.0/24 fd88::/64\"")
            .set("director_servers", &servers(listed))
            .set("director_ring_secret_file", &format!("{secret:?}"))
            .set("log_level", "\"info\"")
            .set("cores", "1")
            .without_proxies();
        Cluster {
            dns: NameServer::start(address(OWN_HOSTS[0]), &Zone::default()),
            tier,
            pods_made: Cell::new(0),
        }
    }

    /// A file that outlasts the pods.
    pub fn path(&self, name: &str) -> PathBuf {
        self.tier.path(name)
    }

    /// The settings of a proxy, with wildcard listeners for the ring and for votes.
    pub fn site(&self, number: u8) -> Site {
        let site = self.site_without_ring(number);
        site.append("[[listener]]\ntype = \"ring\"\n[[listener]]\ntype = \"health\"\n")
    }

    /// For a ring that begins without one of its names. With fencing the first start needs them all.
    pub fn unfenced_site(&self, number: u8) -> Site {
        self.site(number).set("director_fencing", "false")
    }

    pub fn site_without_ring(&self, number: u8) -> Site {
        let volume = self.path(&format!("volume-{number}"));
        fs::create_dir_all(&volume).unwrap();
        let state = format!("{:?}", volume.join("state"));
        self.tier.settings(number.into()).set("state_path", &state)
    }

    /// Starts proxy `number` at a host from 10 on.
    pub fn start(&self, number: u8, host: u8) -> Pod {
        self.start_with(number, host, self.site(number))
    }

    /// As [`Cluster::start`], with other settings. The process runs then, and may still look for its ring.
    pub fn start_with(&self, number: u8, host: u8, site: Site) -> Pod {
        let network = PodNetwork::new(self.pods_made.replace(self.pods_made.get() + 1), host);
        let script = format!("echo proxy-{number} > /proc/sys/kernel/hostname && exec \"$@\"");
        let run = site.command();
        let mut command = Command::new("nsenter");
        command.arg(format!("--net={}", network.path()));
        command.args(["unshare", "--uts", "sh", "-c", &script, "sh"]);
        command.arg(run.get_program()).args(run.get_args());
        let pod = Pod {
            line: Line::begin(site, self.dns.resolving(&command)),
            host,
            _network: network,
        };
        pod.wait_log("ready: ");
        pod
    }
}

/// A network namespace on the bridge.
struct PodNetwork {
    namespace: File,
    port: String,
}

impl PodNetwork {
    fn new(serial: u32, host: u8) -> PodNetwork {
        let make = || {
            unshare(CloneFlags::CLONE_NEWNET).unwrap();
            File::open("/proc/thread-self/ns/net").unwrap()
        };
        let network = PodNetwork {
            namespace: thread::spawn(make).join().unwrap(),
            port: format!("pod{serial}"),
        };
        let path = network.path();
        let port = &network.port;
        // An address keeps its hardware address, so that no ARP cache is stale.
        shell(&format!(
            "ip link add name {port} type veth peer name eth0 address 02:00:00:00:00:{host:02x} netns {path}
             ip link set {port} master pods up
             nsenter --net={path} sh -ec 'ip link set lo up; ip address add {}/24 dev eth0
                 ip address add {}/64 dev eth0 nodad; ip link set eth0 up'",
            address(host),
            address_v6(host)
        ));
        network
    }

    fn path(&self) -> String {
        format!("/proc/{}/fd/{}", process::id(), self.namespace.as_raw_fd())
    }
}

impl Drop for PodNetwork {
    fn drop(&mut self) {
        // The kernel would take its time, and the address may be used again at once.
        let _ = Command::new("ip")
            .args(["link", "delete", &self.port])
            .status();
    }
}

/// Dropping it kills the process, and frees the address.
pub struct Pod {
    pub line: Line,
    pub host: u8,
    _network: PodNetwork,
}

impl Pod {
    pub fn log(&self) -> String {
        self.line.log()
    }

    pub fn wait_log(&self, text: &str) {
        wait_until(text, || {
            assert!(self.line.is_running(), "it has ended");
            self.log().contains(text)
        });
    }

    /// Runs an operator's command, such as `ring status`.
    pub fn command(&self, words: &str) -> Output {
        let mut command = Command::new(HOMING);
        command.args(words.split(' ')).arg("-a");
        command.arg(self.line.site.path("admin")).output().unwrap()
    }

    /// Runs a command that must succeed, and returns its JSON.
    #[track_caller]
    pub fn json(&self, words: &str) -> Value {
        let output = self.command(&format!("{words} --json"));
        assert!(output.status.success(), "{words}: {output:?}");
        serde_json::from_slice(&output.stdout).unwrap()
    }

    /// The status of a request without a body.
    pub fn http(&self, method: &str, path: &str) -> u16 {
        let listener = At::Unix(self.line.site.path("http"));
        Request::new(method, path).send(&listener).status
    }

    /// The rows of `ring status`.
    pub fn ring(&self) -> Vec<Value> {
        self.json("ring status").as_array().unwrap().clone()
    }

    /// Whether it has both neighbours, and is synced with them.
    pub fn is_in_ring(&self) -> bool {
        // Tests ask in a loop, and each time costs a process.
        thread::sleep(Duration::from_millis(50));
        let rows = self.ring();
        let has = |side: &str| {
            let is_synced = |row: &Value| row["status"] == "synced" && row["tls"] == true;
            rows.iter().any(|row| row["type"] == side && is_synced(row))
        };
        has("left") && has("right")
    }

    /// Whether its kernel has a connection to this port of another pod.
    pub fn has_dialled(&self, other: &Pod, port: u16) -> bool {
        const ESTABLISHED: &str = "01";
        let ip = u32::from_ne_bytes(address(other.host).octets());
        let wanted = format!(" {ip:08X}:{port:04X} {ESTABLISHED} ");
        let table = fs::read_to_string(format!("/proc/{}/net/tcp", self.line.main()));
        self.host != other.host && table.unwrap().contains(&wanted)
    }
}

/// Waits until the pods are a synced ring in which each is dialled at its present address, and not through the others.
pub fn wait_for_ring(pods: &[&Pod]) {
    wait_until("a closed ring", || {
        let is_dialled = |pod: &Pod| pods.iter().any(|other| other.has_dialled(pod, RING_PORT));
        pods.iter().all(|pod| is_dialled(pod)) && pods.iter().all(|pod| pod.is_in_ring())
    });
}
