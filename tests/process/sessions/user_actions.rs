//! A graceful end lets a user's action complete, also one that spans two sessions at two proxies.

use std::net::SocketAddr;
use std::thread;
use std::time::Duration;

use homing_mail::ACTION_PAUSE;
use nix::sys::signal::Signal;

use crate::process::rig::client::Client;
use crate::process::rig::stage::{BACKEND_PORT, open_to_all, order, ring_member};
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::networks::Network;
use homing_kit::standalone::line::Line;
use homing_kit::standalone::{Site, wait_until};

/// Long enough for a proxy to end a session that it takes for quiet: it looks once a second.
const A_LOOK: Duration = Duration::from_millis(1200);

/// Two proxies before two backends.
struct Tier {
    proxies: [Line; 2],
    _backends: [Backend; 2],
    network: Network,
}

impl Tier {
    fn start() -> Tier {
        let network = Network::claim();
        let backend = |host| Backend::start((network.address(host), BACKEND_PORT).into(), OFFER, 0);
        let backends = [11, 12].map(backend);
        let proxies = [0, 1].map(|number| {
            let site = ring_member(&network, number, 2);
            open_to_all(&site);
            let state = format!("{:?}", site.path("state"));
            let site = site.set("state_path", &state).set("log_level", "\"info\"");
            let command = site.command();
            Line::begin(site, command)
        });
        for proxy in &proxies {
            proxy.hear("READY=1");
            wait_until("the ring is whole", || {
                proxy.said("synced=").contains("synced=true alone=false")
            });
        }
        Tier {
            proxies,
            _backends: backends,
            network,
        }
    }

    fn log_in(&self, proxy: u8) -> Client {
        let address = SocketAddr::from((self.network.address(proxy + 1), 1143));
        Client::log_in(address, "ann")
    }

    /// The first proxy, which gets the commands.
    fn site(&self) -> &Site {
        &self.proxies[0].site
    }

    #[track_caller]
    fn give(&self, words: &[&str]) {
        give(self.site(), words);
    }

    /// Ann's backend, and the other one.
    fn backends(&self) -> [String; 2] {
        let listed = order(self.site(), &["sessions", "ann"]).1;
        let mut both = [11, 12].map(|host| self.network.address(host).to_string());
        both.sort_by_key(|backend| !listed.contains(backend));
        both
    }
}

#[track_caller]
fn give(site: &Site, words: &[&str]) {
    let (status, said) = order(site, words);
    assert_eq!(status, 0, "{words:?}: {said}");
}

/// Ann's session at the first proxy is silent while she sends at the second. Then she files the copy in several commands.
/// `prepare` gets her backend and the other one, and returns what ends her sessions.
fn sends_and_files<End: FnOnce() + Send>(tier: &Tier, prepare: impl FnOnce([String; 2]) -> End) {
    let mut filing = tier.log_in(0);
    let mut sending = tier.log_in(1);
    let end = prepare(tier.backends());
    sending.send_raw(b"b NO");
    thread::scope(|scope| {
        scope.spawn(end);
        thread::sleep(ACTION_PAUSE + A_LOOK);
        assert_eq!(sending.say("OP"), "b OK done NOOP");
        drop(sending);
        for command in ["c LIST", "d APPEND"] {
            thread::sleep(A_LOOK);
            let answer = filing.ask(command);
            assert!(answer.contains(" OK done"), "{command}: {answer:?}");
        }
        assert_eq!(filing.line(), "", "silence ends it");
    });
}

#[test]
fn a_move_waits_for_the_copy() {
    let tier = Tier::start();
    let site = tier.site();
    sends_and_files(&tier, |[_, other]| {
        move || give(site, &["move", "--gentle", "5 min", "ann", &other])
    });
}

#[test]
fn a_drain_waits_for_the_copy() {
    let tier = Tier::start();
    let site = tier.site();
    sends_and_files(&tier, |[home, _]| {
        move || give(site, &["drain", &home, "--gentle", "5 min"])
    });
}

#[test]
fn a_flush_waits_for_the_copy() {
    let tier = Tier::start();
    let site = tier.site();
    sends_and_files(&tier, |[home, _]| {
        tier.give(&["update", &home, "0"]);
        move || give(site, &["flush", "--gentle", "5 min", &home])
    });
}

#[test]
fn a_kick_waits_for_the_copy() {
    let tier = Tier::start();
    let site = tier.site();
    sends_and_files(&tier, |_| {
        || give(site, &["kick", "--gentle", "5 min", "ann"])
    });
}

#[test]
fn a_leave_waits_for_the_copy() {
    let tier = Tier::start();
    let site = tier.site();
    sends_and_files(&tier, |_| || give(site, &["leave", "--gentle", "5 min"]));
}

#[test]
fn a_suspension_waits_for_the_copy() {
    let tier = Tier::start();
    let site = tier.site();
    sends_and_files(&tier, |_| || give(site, &["suspend", "ann"]));
}

#[test]
fn a_stop_waits_for_the_copy() {
    let tier = Tier::start();
    sends_and_files(&tier, |_| {
        tier.proxies[0].signal(Signal::SIGTERM);
        || {}
    });
}
