//! The threads, with a resolver that does what a test says, and a ring that only notes what it is asked.

use std::io;
use std::net::IpAddr;
use std::sync::atomic::{AtomicUsize, Ordering};

use crossbeam::channel::{Receiver, Sender, bounded, never};

use super::*;
use crate::dns::Dns;
use homing_core::ring::TierCommand;
use homing_core::snapshot::RingState;
use homing_core::snapshot_builder::{Config, Seed, SnapshotBuilder};
use homing_core::user_hash::Template;
use homing_settings::SharedConfig;
use homing_wire::identity::BackendId;

const HOSTS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
const MAX_RUNNING: usize = HostNameWatcher::MAX_RUNNING;
const OFTEN: Duration = Duration::from_millis(10);
const LIMIT: u64 = 60 * Mono::SECOND;

/// Each lookup waits for a message, or for the end of the channel.
struct Slow {
    gate: Receiver<()>,
    begun: AtomicUsize,
    running: AtomicUsize,
    most: AtomicUsize,
}

impl Network for Slow {
    fn addresses(&self, host: &str) -> io::Result<Vec<IpAddr>> {
        self.begun.fetch_add(1, Ordering::SeqCst);
        let running = self.running.fetch_add(1, Ordering::SeqCst) + 1;
        self.most.fetch_max(running, Ordering::SeqCst);
        let _ = self.gate.recv();
        self.running.fetch_sub(1, Ordering::SeqCst);
        Ok(vec![ip(1), new_address(host)])
    }

    fn is_local(&self, _: IpAddr) -> bool {
        false
    }
}

fn ip(last: u8) -> IpAddr {
    [10, 0, 0, last].into()
}

fn new_address(host: &str) -> IpAddr {
    ip(host.as_bytes()[0])
}

struct Stage {
    dns: Dns,
    config: SharedConfig,
    network: Arc<Slow>,
    ring: Arc<Mailbox<Message>>,
    /// Dropped, all lookups end.
    gate: Option<Sender<()>>,
}

fn every(resolve_interval: Duration) -> homing_settings::Config {
    homing_settings::Config {
        resolve_interval,
        ..Default::default()
    }
}

fn user_table(shared_config: SharedConfig) -> UserTable {
    let config = Config {
        expire_secs: 900,
        username_hash: Arc::new(Template::parse("%Lu", &|_| None).unwrap()),
        master_user_separator: None,
        hasher: ahash::RandomState::with_seed(1),
    };
    let seed = Seed {
        backend: BackendId::new(ip(1)),
        name: Some("a"),
        tag: "",
        weight: 70,
    };
    let mut proxy = SnapshotBuilder::new(config, [seed].into_iter()).unwrap();
    UserTable::new(
        Arc::new(proxy.snapshot(RingState::alone())),
        shared_config,
        1,
    )
    .unwrap()
}

impl Stage {
    /// All names have had 10.0.0.1 so far.
    fn new(interval: Duration) -> Stage {
        let (gate, wait) = bounded(0);
        let network = Arc::new(Slow {
            gate: wait,
            begun: AtomicUsize::new(0),
            running: AtomicUsize::new(0),
            most: AtomicUsize::new(0),
        });
        let ring = Arc::new(Mailbox::new().unwrap());
        let config = SharedConfig::new(every(interval));
        let dns = Dns::start(
            HostNames::new(HOSTS.map(|host| (host, "", BackendId::new(ip(1))))),
            Arc::clone(&network) as Arc<dyn Network + Send + Sync>,
            Arc::new(user_table(config.clone())),
            Arc::new(homing_proxy::MailProxy::new(config.clone())),
            Arc::clone(&ring),
        );
        Stage {
            dns,
            config,
            network,
            ring,
            gate: Some(gate),
        }
    }

    fn begun(&self) -> usize {
        self.network.begun.load(Ordering::SeqCst)
    }
}

fn sleep(milliseconds: u64) {
    clock::sleep_until(clock::mono().after(milliseconds * 1_000_000));
}

fn wait_until(what: &str, mut done: impl FnMut() -> bool) {
    let end = clock::mono().after(LIMIT);
    while !done() {
        assert!(clock::mono() < end, "{what}");
        sleep(5);
    }
}

#[test]
fn a_few_lookups_run_at_a_time_and_what_they_find_is_asked_for() {
    let mut stage = Stage::new(OFTEN);
    let running = || stage.network.running.load(Ordering::SeqCst);
    wait_until("lookups begin", || running() == MAX_RUNNING);
    sleep(300);
    assert_eq!(stage.begun(), MAX_RUNNING);
    stage.gate = None;
    let mut asked = Vec::new();
    wait_until("all new addresses are asked for", || {
        for message in stage.ring.take() {
            match message {
                Message::Rank(sender) => sender.send(0).unwrap(),
                Message::Request(ticket, Request::Command(command)) => {
                    assert!(ticket.0 >= FIRST_TICKET);
                    asked.push(command);
                }
                _ => panic!("another message"),
            }
        }
        asked.len() == HOSTS.len()
    });
    let wanted = |host: &str| TierCommand::AddNamed {
        backend: BackendId::new(new_address(host)),
        name: host.to_owned(),
        tag: Vec::new(),
        weight: 70,
    };
    for host in HOSTS {
        assert!(asked.contains(&wanted(host)), "{host}: {asked:?}");
    }
    assert_eq!(stage.network.most.load(Ordering::SeqCst), MAX_RUNNING);
}

#[test]
fn lookups_that_hang_hold_up_no_other_watcher() {
    let mut stage = Stage::new(OFTEN);
    wait_until("lookups hang", || stage.begun() == MAX_RUNNING);
    let names = HostNames::new([("g", "", BackendId::new(ip(1)))]);
    let other = HostNameWatcher::new(
        names,
        stage.network.clone(),
        &stage.dns.user_table,
        &stage.ring,
    );
    stage.dns.scheduler.add(other.unwrap(), never()).unwrap();
    wait_until("another lookup begins", || stage.begun() > MAX_RUNNING);
}

#[test]
fn lookups_go_on_while_the_ring_owes_its_one_answer() {
    let mut stage = Stage::new(OFTEN);
    stage.gate = None;
    wait_until("lookups go on", || stage.begun() > 5 * HOSTS.len());
    assert!(matches!(stage.ring.take()[..], [Message::Rank(_)]));
}

#[test]
fn a_reload_changes_how_often() {
    let mut stage = Stage::new(Duration::ZERO);
    stage.gate = None;
    sleep(200);
    assert_eq!(stage.begun(), 0);
    stage.config.store(every(OFTEN));
    stage.dns.reloaded();
    wait_until("lookups go on", || stage.begun() > 3 * HOSTS.len());
    stage.config.store(every(Duration::ZERO));
    stage.dns.reloaded();
    wait_until("lookups end", || {
        let before = stage.begun();
        sleep(1500);
        stage.begun() == before
    });
}

#[test]
fn without_names_there_is_no_thread() {
    let config = SharedConfig::new(every(OFTEN));
    let dns = Dns::start(
        HostNames::default(),
        Arc::new(homing_settings::network::SystemNetwork),
        Arc::new(user_table(config.clone())),
        Arc::new(homing_proxy::MailProxy::new(config)),
        Arc::new(Mailbox::new().unwrap()),
    );
    assert!(!dns.scheduler.has_thread());
}
