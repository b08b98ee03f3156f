//! Runs the procedures for a fenced ring as the manual has them. After each step every proxy restarts, one at a time.

use std::collections::BTreeMap;

use homing_kit::manual;

use crate::process::rig::client::Client;
use crate::process::rig::stage::{BACKEND_PORT, RING_PORT, list, order, ring_member, start_ring};
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::networks::Network;
use homing_kit::standalone::{Homing, Site, wait_until};

/// The page's addresses are 10.1.0.2 and up. Proxy 0 has the first one.
const PAGE_NETWORK: &str = "10.1.0.";
const RING_GUIDE: &str = "docs/guides/ring.md";

/// What stands in backticks in the numbered steps of a section, in its order.
fn instructions(page: &str, heading: &str) -> Vec<String> {
    let page = manual::read(page);
    let (_, section) = page.split_once(&format!("## {heading}\n")).expect(heading);
    let mut paragraphs = section.split("\n\n").map(str::trim);
    let steps = paragraphs.find(|text| text.starts_with("1. ")).unwrap();
    let quoted = steps.split('`').skip(1).step_by(2);
    quoted.map(str::to_owned).collect()
}

/// The number of the proxy that has this address of the page.
fn proxy_at(address: &str) -> u8 {
    let last = address.strip_prefix(PAGE_NETWORK).expect(address);
    last.parse::<u8>().unwrap() - 2
}

struct Tier {
    proxies: BTreeMap<u8, Homing>,
    _backends: Vec<Backend>,
    network: Network,
    /// How many users have logged in. Each login is of a new user.
    users: usize,
}

impl Tier {
    fn start(fencing: bool) -> Tier {
        let network = Network::claim();
        let backend = |number: u8| {
            let address = (network.address(11 + number), BACKEND_PORT);
            Backend::start(address.into(), OFFER, number.into())
        };
        let backends = (0..3).map(backend).collect();
        let sites = (0..3).map(|number| site(&network, number, fencing));
        let proxies = (0..).zip(start_ring(sites.collect())).collect();
        Tier {
            proxies,
            _backends: backends,
            network,
            users: 0,
        }
    }

    /// The ring address that stands for an address of the page.
    fn director(&self, address: &str) -> String {
        let ip = self.network.address(proxy_at(address) + 1);
        format!("{ip}:{RING_PORT}")
    }

    /// The value of `director_servers` for a list of the page.
    fn directors(&self, list: &str) -> String {
        let addresses = list.trim_matches('"').split(' ');
        let directors: Vec<String> = addresses.map(|address| self.director(address)).collect();
        format!("{:?}", directors.join(" "))
    }

    /// The directors in the list of a running proxy.
    fn listed_at(&self, number: u8) -> usize {
        list(&self.proxies[&number], &["ring", "status"]).len()
    }

    /// A new user logs in at every proxy, and is at one backend.
    fn log_in_everywhere(&mut self) {
        self.users += 1;
        let user = format!("user{}", self.users);
        let mut homes = Vec::new();
        for (number, proxy) in &self.proxies {
            let imap = (self.network.address(number + 1), 1143).into();
            wait_until(&format!("{user} logs in at proxy {number}"), || {
                let (mut client, _) = Client::connect(imap);
                let answer = client.ask(&format!("a LOGIN {user} secret"));
                answer.starts_with("a OK")
            });
            homes.push(list(proxy, &["status", &user])[0]["current"].take());
        }
        assert!(homes.iter().all(|home| *home == homes[0]), "{homes:?}");
    }

    /// Restarts one proxy with its file as it is. A session at another proxy goes on.
    fn restart(&mut self, number: u8) {
        let mut others = self.proxies.keys().filter(|other| **other != number);
        let imap = (self.network.address(others.next().unwrap() + 1), 1143);
        let mut resident = Client::log_in(imap.into(), "resident");
        let proxy = self.proxies.get_mut(&number).unwrap();
        proxy.stop_and_start();
        self.log_in_everywhere();
        assert_eq!(resident.ask("b NOOP"), "b OK done NOOP");
    }

    fn restart_each(&mut self) {
        for number in self.numbers() {
            self.restart(number);
        }
    }

    fn numbers(&self) -> Vec<u8> {
        self.proxies.keys().copied().collect()
    }

    fn change(&mut self, number: u8, key: &str, value: &str) {
        let site = &mut self.proxies.get_mut(&number).unwrap().site;
        site.change(key, value);
        site.write();
    }

    /// Runs `homing proxy add` or `homing proxy remove`. The ring may need a moment to close after a restart.
    fn change_ring(&self, verb: &str, address: &str) {
        let ip = self.network.address(proxy_at(address) + 1).to_string();
        let words = ["proxy", verb, &ip];
        wait_until(&words.join(" "), || {
            order(&self.proxies[&0].site, &words).0 == 0
        });
    }

    /// Whether the status of a proxy says that the promise is void.
    fn says_void(&self, number: u8) -> bool {
        let (_, status) = order(&self.proxies[&number].site, &["status"]);
        status.contains("the promise of fencing is void")
    }
}

fn site(network: &Network, number: u8, fencing: bool) -> Site {
    ring_member(network, number.into(), 3)
        .set("log_level", "\"info\"")
        .set("director_fencing", &fencing.to_string())
}

#[test]
fn one_proxy_of_three_is_replaced_with_a_restart_after_every_step() {
    let mut tier = Tier::start(true);
    tier.log_in_everywhere();
    drop(tier.proxies.remove(&2));
    let mut directors = String::new();
    let mut newcomer = None;
    for instruction in instructions("docs/operate/maintenance.md", "Replacing a proxy") {
        match instruction.split(' ').collect::<Vec<_>>()[..] {
            ["proxies", "=", ..] => {
                directors = tier.directors(instruction.split_once(" = ").unwrap().1);
                for number in tier.numbers() {
                    tier.change(number, "director_servers", &directors);
                }
            }
            ["homing", "proxy", "remove", address] => tier.change_ring("remove", address),
            ["homing", "proxy", "add", address] => {
                tier.change_ring("add", address);
                newcomer = Some(proxy_at(address));
            }
            ["systemctl", "start", "homing"] => {
                let number = newcomer.expect("the page adds it first");
                let site = site(&tier.network, number, true).set("director_servers", &directors);
                tier.proxies.insert(number, site.start());
                tier.log_in_everywhere();
            }
            _ => panic!("the test does not know the step {instruction:?}"),
        }
        tier.restart_each();
    }
    assert_eq!(tier.proxies.len(), 3);
    for number in tier.numbers() {
        assert_eq!(tier.listed_at(number), 3, "at proxy {number}");
    }
}

/// Sets `director_fencing` as the section says, on one proxy after the other. Returns the tier after the last one.
fn switch(heading: &str, is_on_before: bool) -> Tier {
    let instructions = instructions(RING_GUIDE, heading);
    let mut settings = instructions.iter();
    let value = settings.find_map(|text| text.strip_prefix("director_fencing = "));
    let mut tier = Tier::start(is_on_before);
    tier.log_in_everywhere();
    for number in tier.numbers() {
        tier.change(number, "director_fencing", value.expect("the setting"));
        tier.restart(number);
        if number == 0 {
            let fenced = u8::from(is_on_before);
            wait_until("the status warns", || tier.says_void(fenced));
            tier.restart_each();
        }
    }
    tier
}

#[test]
fn fencing_is_switched_on_without_an_outage() {
    let mut tier = switch("Switching it on", false);
    let instructions = instructions(RING_GUIDE, "Switching it on");
    let log_line = instructions.last().unwrap();
    for number in tier.numbers() {
        tier.proxies.get_mut(&number).unwrap().wait_log(log_line);
        wait_until("the warning ends", || !tier.says_void(number));
    }
}

#[test]
fn fencing_is_switched_off_without_an_outage() {
    let mut tier = switch("Switching it off", true);
    // Without fencing the last proxy serves alone.
    tier.proxies.retain(|number, _| *number == 0);
    tier.log_in_everywhere();
    assert!(!tier.says_void(0));
}
