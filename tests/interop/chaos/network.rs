//! The network between the hosts of a test: each is a network namespace, whose only way out is a TUN device.
//! What it sends comes here as packets, and goes on to where it should: never, later, or slowly.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{Read, Write};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::OpenOptionsExt;
use std::process::Command;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sched::{CloneFlags, setns, unshare};
use parking_lot::Mutex;

use homing_kit::e2e::now;

pub const PROXIES: usize = 5;
/// Packets that a way holds; beyond that they are lost, as in a router.
const QUEUE: usize = 2000;
/// Packets that a TUN device holds.
const DEVICE_QUEUE: usize = 500;
/// Longest that a packet waits for its turn on a narrow way.
const LATEST: Duration = Duration::from_secs(2);

/// How packets go from one host to another.
#[derive(Clone, Copy, Debug, Default)]
pub struct Way {
    pub is_cut: bool,
    pub delay: Duration,
    /// Bytes a second; 0: as fast as may be.
    pub rate: u32,
}

/// The ways of packets, by sender and receiver.
type Ways = Vec<Vec<Way>>;

pub struct Network {
    ways: Arc<Mutex<Ways>>,
    namespaces: Vec<File>,
}

struct Packet {
    due: Instant,
    bytes: Vec<u8>,
}

impl Network {
    pub fn start(hosts: usize) -> Network {
        let ways = Arc::new(Mutex::new(vec![vec![Way::default(); hosts]; hosts]));
        let (namespaces, devices) = (0..hosts).map(namespace).unzip();
        let router = Router {
            devices,
            ways: Arc::clone(&ways),
            queues: BTreeMap::new(),
        };
        thread::spawn(move || router.run());
        Network { ways, namespaces }
    }

    /// Changes how packets go from and to a proxy.
    pub fn change(&self, proxy: usize, change: impl Fn(&mut Way)) {
        let mut ways = self.ways.lock();
        for other in (0..ways.len()).filter(|other| *other != proxy) {
            change(&mut ways[proxy][other]);
            change(&mut ways[other][proxy]);
        }
    }

    /// Changes the way between two hosts, in one direction only.
    pub fn change_one(&self, from: usize, to: usize, change: impl Fn(&mut Way)) {
        change(&mut self.ways.lock()[from][to]);
    }

    /// Takes the cable out of a proxy, or puts it in again: it is told at once that nobody can be reached.
    pub fn link(&self, proxy: usize, up: bool) {
        let state = if up { "up" } else { "down" };
        let done = Command::new("nsenter")
            .arg(self.namespace(proxy))
            .args(["ip", "link", "set", "t0", state])
            .status();
        assert!(done.expect("nsenter of util-linux").success());
    }

    /// Moves the calling thread to a host, with the threads and sockets that it makes from now on.
    pub fn enter(&self, host: usize) {
        let entered = setns(&self.namespaces[host], CloneFlags::CLONE_NEWNET);
        entered.expect("a network namespace: needs root");
    }

    /// Does something on a host. Sockets and threads that it makes stay there.
    pub fn on<T: Send>(&self, host: usize, work: impl FnOnce() -> T + Send) -> T {
        let work = || {
            self.enter(host);
            work()
        };
        thread::scope(|scope| scope.spawn(work).join()).expect("work on a host")
    }

    /// The option for nsenter that names a host's network namespace.
    pub fn namespace(&self, proxy: usize) -> String {
        let fd = self.namespaces[proxy].as_raw_fd();
        format!("--net=/proc/{}/fd/{fd}", std::process::id())
    }
}

/// The address of a host.
pub fn address(host: usize) -> String {
    format!("10.77.0.{}", host + 1)
}

/// Makes a namespace with a device, which is ready to be used.
fn namespace(proxy: usize) -> (File, File) {
    let make = move || {
        unshare(CloneFlags::CLONE_NEWNET).expect("a network namespace: needs root");
        let device = tun();
        let address = format!("{}/24", address(proxy));
        for words in [
            vec!["link", "set", "lo", "up"],
            vec!["addr", "add", &address, "dev", "t0"],
            vec!["link", "set", "t0", "up"],
        ] {
            let done = Command::new("ip").args(&words).status();
            assert!(done.expect("ip of iproute2").success(), "ip {words:?}");
        }
        let own = File::open("/proc/thread-self/ns/net").expect("our namespace");
        (own, device)
    };
    // The thread ends, the namespace stays.
    thread::spawn(make).join().expect("a namespace")
}

fn tun() -> File {
    let device = OpenOptions::new()
        .read(true)
        .write(true)
        .custom_flags(libc::O_NONBLOCK)
        .open("/dev/net/tun")
        .expect("/dev/net/tun");
    // SAFETY: zeroes are a valid ifreq, which has numbers and arrays only.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    for (to, from) in request.ifr_name.iter_mut().zip(b"t0") {
        *to = from.cast_signed();
    }
    request.ifr_ifru.ifru_flags = i16::try_from(libc::IFF_TUN | libc::IFF_NO_PI).expect("flags");
    // SAFETY: the kernel reads and writes one ifreq, which lives on.
    let done = unsafe { libc::ioctl(device.as_raw_fd(), libc::TUNSETIFF, &raw mut request) };
    assert_eq!(done, 0, "{}", std::io::Error::last_os_error());
    device
}

/// One thread passes all packets on. So no dialogue overtakes an earlier packet of an unchanged way, however busy the
/// machine is.
struct Router {
    devices: Vec<File>,
    ways: Arc<Mutex<Ways>>,
    /// Of the ways that have been slow or narrow, by sender and receiver.
    queues: BTreeMap<(usize, usize), Queue>,
}

struct Queue {
    packets: SyncSender<Packet>,
    /// When the way has sent all that waits.
    free: Instant,
}

impl Router {
    /// Ends with this program.
    fn run(mut self) {
        let mut buffer = vec![0; 65536];
        loop {
            let devices = self.devices.iter();
            let mut polled: Vec<_> = devices
                .map(|it| PollFd::new(it.as_fd(), PollFlags::POLLIN))
                .collect();
            let _ = poll(&mut polled, PollTimeout::NONE);
            let ready: Vec<bool> = polled.iter().map(|it| it.any() == Some(true)).collect();
            for from in (0..ready.len()).filter(|from| ready[*from]) {
                for _ in 0..DEVICE_QUEUE {
                    let Ok(length) = self.devices[from].read(&mut buffer) else {
                        break;
                    };
                    self.pass_on(from, &buffer[..length]);
                }
            }
        }
    }

    fn pass_on(&mut self, from: usize, bytes: &[u8]) {
        let Some(to) = destination(bytes).filter(|to| *to != from && *to < self.devices.len())
        else {
            return;
        };
        let (way, mut device) = (self.ways.lock()[from][to], &self.devices[to]);
        if way.is_cut {
            return;
        }
        if way.delay.is_zero() && way.rate == 0 {
            // The host may be unplugged.
            let _ = device.write(bytes);
            return;
        }
        let now = now();
        let queue = self.queues.entry((from, to)).or_insert_with(|| {
            let (packets, waiting) = sync_channel(QUEUE);
            let device = device.try_clone().expect("dup");
            thread::spawn(move || deliver(&waiting, device));
            Queue { packets, free: now }
        });
        let taken = match way.rate {
            0 => Duration::ZERO,
            rate => Duration::from_secs_f64(bytes.len() as f64 / f64::from(rate)),
        };
        let sent = queue.free.max(now) + taken;
        if sent > now + LATEST {
            return;
        }
        queue.free = sent;
        let packet = Packet {
            due: sent + way.delay,
            bytes: bytes.to_vec(),
        };
        // A full queue loses it.
        let _ = queue.packets.try_send(packet);
    }
}

/// The destination of an IPv4 packet between hosts.
fn destination(packet: &[u8]) -> Option<usize> {
    match packet {
        [0x40..=0x4f, ..] => match packet.get(16..20)? {
            [10, 77, 0, last] => usize::from(*last).checked_sub(1),
            _ => None,
        },
        _ => None,
    }
}

fn deliver(packets: &Receiver<Packet>, mut device: File) {
    for packet in packets {
        thread::sleep(packet.due.saturating_duration_since(now()));
        // The device may be full, or its proxy's namespace going down.
        let _ = device.write(&packet.bytes);
    }
}
