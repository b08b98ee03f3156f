//! Runs the procedures for a fenced ring as the manual has them. After each step every proxy restarts, one at a time.

use std::collections::BTreeMap;

use homing_kit::manual;

use crate::process::rig::stage::{list, order};
use homing_kit::standalone::{Homing, wait_until};
use homing_kit::tier::Tier;

/// The page's addresses are 10.1.0.2 and up. Proxy 0 has the first one.
const PAGE_NETWORK: &str = "10.1.0.";
const FENCING_GUIDE: &str = "docs/guides/fencing.md";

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
fn proxy_at(address: &str) -> usize {
    let last = address.strip_prefix(PAGE_NETWORK).expect(address);
    last.parse::<usize>().unwrap() - 2
}

/// A ring whose members come and go, and that is tried with a login after every restart.
struct ChangingRing {
    /// The running proxies by their numbers, which have gaps after a removal.
    proxies: BTreeMap<usize, Homing>,
    tier: Tier,
    /// How many users have logged in. Each login is of a new user.
    users: usize,
}

impl ChangingRing {
    fn start(fencing: bool) -> ChangingRing {
        let mut tier = Tier::builder()
            .proxies(3)
            .imap_backends(3)
            .set("log_level", "\"info\"")
            .set("director_fencing", &fencing.to_string())
            .start();
        ChangingRing {
            proxies: tier.proxies.drain(..).enumerate().collect(),
            tier,
            users: 0,
        }
    }

    /// The value of `director_servers` for a list of the page.
    fn directors(&self, list: &str) -> String {
        let addresses = list.trim_matches('"').split(' ');
        let directors = Vec::from_iter(addresses.map(|address| self.tier.proxy(proxy_at(address))));
        format!("{:?}", directors.join(" "))
    }

    /// The proxies in the list of a running proxy.
    fn listed_at(&self, number: usize) -> usize {
        list(&self.proxies[&number], &["ring", "status"]).len()
    }

    /// A new user logs in at every proxy, and is at one backend.
    fn log_in_everywhere(&mut self) {
        self.users += 1;
        let user = format!("user{}", self.users);
        let mut homes = Vec::new();
        for (number, proxy) in &self.proxies {
            wait_until(&format!("{user} logs in at proxy {number}"), || {
                let (_, answer) = self.tier.try_login(*number, &user);
                answer.starts_with("a OK")
            });
            homes.push(list(proxy, &["status", &user])[0]["current"].take());
        }
        assert!(homes.iter().all(|home| *home == homes[0]), "{homes:?}");
    }

    /// Restarts one proxy with its file as it is. A session at another proxy goes on.
    fn restart(&mut self, number: usize) {
        let mut others = self.proxies.keys().filter(|other| **other != number);
        let mut resident = self.tier.log_in(*others.next().unwrap(), "resident");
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

    fn numbers(&self) -> Vec<usize> {
        self.proxies.keys().copied().collect()
    }

    fn change(&mut self, number: usize, key: &str, value: &str) {
        let site = &mut self.proxies.get_mut(&number).unwrap().site;
        site.change(key, value);
        site.write();
    }

    /// Runs `homing proxy add` or `homing proxy remove`. The ring may need a moment to close after a restart.
    fn change_ring(&self, verb: &str, address: &str) {
        let ip = self.tier.proxy_ip(proxy_at(address)).to_string();
        let words = ["proxy", verb, &ip];
        wait_until(&words.join(" "), || {
            order(&self.proxies[&0].site, &words).0 == 0
        });
    }

    /// Whether the status of a proxy says that the promise is void.
    fn says_void(&self, number: usize) -> bool {
        let (_, status) = order(&self.proxies[&number].site, &["status"]);
        status.contains("the promise of fencing is void")
    }
}

#[test]
fn one_proxy_of_three_is_replaced_with_a_restart_after_every_step() {
    let mut ring = ChangingRing::start(true);
    ring.log_in_everywhere();
    drop(ring.proxies.remove(&2));
    let mut directors = String::new();
    let mut newcomer = None;
    for instruction in instructions("docs/operate/maintenance.md", "Replacing a proxy") {
        match instruction.split(' ').collect::<Vec<_>>()[..] {
            ["proxies", "=", ..] => {
                directors = ring.directors(instruction.split_once(" = ").unwrap().1);
                for number in ring.numbers() {
                    ring.change(number, "director_servers", &directors);
                }
            }
            ["homing", "proxy", "remove", address] => ring.change_ring("remove", address),
            ["homing", "proxy", "add", address] => {
                ring.change_ring("add", address);
                newcomer = Some(proxy_at(address));
            }
            ["systemctl", "start", "homing"] => {
                let number = newcomer.expect("the page adds it first");
                let site = ring.tier.settings(number);
                let site = site.set("director_servers", &directors);
                ring.proxies.insert(number, site.start());
                ring.log_in_everywhere();
            }
            _ => panic!("the test does not know the step {instruction:?}"),
        }
        ring.restart_each();
    }
    assert_eq!(ring.proxies.len(), 3);
    for number in ring.numbers() {
        assert_eq!(ring.listed_at(number), 3, "at proxy {number}");
    }
}

/// Sets the line that switches fencing off, or removes it, on one proxy after the other. Returns the ring after the last.
fn switch(is_on_before: bool) -> ChangingRing {
    let instructions = instructions(FENCING_GUIDE, "Switching it off");
    let (key, value) = instructions[0].split_once(" = ").expect("the setting");
    let mut ring = ChangingRing::start(is_on_before);
    ring.log_in_everywhere();
    for number in ring.numbers() {
        let site = &mut ring.proxies.get_mut(&number).unwrap().site;
        if is_on_before {
            site.change(key, value);
        } else {
            site.remove(key);
        }
        site.write();
        ring.restart(number);
        if number == 0 {
            let fenced = usize::from(is_on_before);
            wait_until("the status warns", || ring.says_void(fenced));
            ring.restart_each();
        }
    }
    ring
}

#[test]
fn fencing_is_switched_on_without_an_outage() {
    let mut ring = switch(false);
    let instructions = instructions(FENCING_GUIDE, "Switching it on");
    let log_line = instructions.last().unwrap();
    for number in ring.numbers() {
        ring.proxies.get_mut(&number).unwrap().wait_log(log_line);
        wait_until("the warning ends", || !ring.says_void(number));
    }
}

#[test]
fn fencing_is_switched_off_without_an_outage() {
    let mut ring = switch(true);
    // Without fencing the last proxy serves alone.
    ring.proxies.retain(|number, _| *number == 0);
    ring.log_in_everywhere();
    assert!(!ring.says_void(0));
}
