//! The command hangs or is missing, and its proxy stalls, dies, is upgraded or is reloaded. No two commands ever run
//! at a time.

use std::fs;

use super::{Commands, PROXIES, Run, SUCCESSOR, VICTIM, command_path, start_proxies, wait_reason};
use crate::interop::health::backends::{Mock, Mood};
use crate::interop::health::homing::Homing;
use homing_kit::e2e::{PATIENCE, Site, process, wait_until};

/// The victim has failed, and the first command hangs.
struct Hanging {
    // Fields are dropped from first to last, the site when all processes are gone.
    proxies: Vec<Homing>,
    commands: Commands,
    first_run: Run,
    site: Site,
}

impl Hanging {
    fn start(timeout: &str) -> Hanging {
        let site = Site::new();
        let [victim, _] = [VICTIM, SUCCESSOR].map(|host| Mock::start(site.address(host)));
        let commands = Commands::install(&site);
        let settings = format!("health_fence_timeout = \"{timeout}\"\n");
        let proxies = start_proxies(&site, &settings, |_| String::new());
        victim.be(Mood::Wedged);
        let first_run = commands.wait_run(1);
        assert_eq!(first_run.arguments, site.address(VICTIM).to_string());
        Hanging {
            proxies: proxies.into(),
            commands,
            first_run,
            site,
        }
    }

    /// Takes the proxy of the first command out of the list.
    fn take_runner(&mut self) -> Homing {
        let index = PROXIES
            .iter()
            .position(|host| *host == self.first_run.proxy);
        self.proxies.remove(index.unwrap())
    }

    /// The backend is up until a further command succeeds. Returns the proxy of the second command.
    #[track_caller]
    fn second_run_succeeds(&self) -> u8 {
        self.first_run.wait_end();
        let second_run = self.commands.wait_run(2);
        assert!(self.proxies.iter().all(|proxy| proxy.down().is_empty()));
        self.commands.answer("exit 0\n");
        wait_reason(&self.proxies, self.site.address(VICTIM), "down by health");
        second_run.proxy
    }
}

#[test]
fn a_command_is_killed_at_its_time_limit_and_the_next_proxy_tries() {
    let tier = Hanging::start("2 s");
    wait_reason(
        &tier.proxies,
        tier.site.address(VICTIM),
        "killed at its time limit",
    );
    assert_ne!(tier.second_run_succeeds(), tier.first_run.proxy);
}

#[test]
fn the_command_of_a_stalled_proxy_ends_before_another_proxy_takes_over() {
    let mut tier = Hanging::start("4 s");
    let stalled = tier.take_runner();
    stalled.signal(libc::SIGSTOP);
    tier.first_run.wait_end();
    let second_run = tier.commands.wait_run(2);
    stalled.signal(libc::SIGCONT);
    tier.proxies.push(stalled);
    assert_ne!(second_run.proxy, tier.first_run.proxy);
    tier.second_run_succeeds();
}

#[test]
fn the_command_dies_with_its_proxy_and_runs_again_after_the_restart() {
    let mut tier = Hanging::start("10 min");
    let mut runner = tier.take_runner();
    runner.kill();
    tier.first_run.wait_end();
    runner.run();
    tier.proxies.push(runner);
    tier.second_run_succeeds();
}

#[test]
fn an_upgrade_kills_the_command_and_it_runs_again() {
    process::adopt_orphans();
    let mut tier = Hanging::start("10 min");
    let mut runner = tier.take_runner();
    runner.upgrade();
    tier.proxies.push(runner);
    tier.second_run_succeeds();
}

#[test]
fn a_backend_that_recovers_stays_in_service_when_the_command_is_missing() {
    let site = Site::new();
    let [victim, _] = [VICTIM, SUCCESSOR].map(|host| Mock::start(site.address(host)));
    Commands::install(&site);
    let proxies = start_proxies(&site, "", |_| String::new());
    for proxy in PROXIES {
        fs::remove_file(command_path(&site, proxy)).unwrap();
    }
    victim.be(Mood::Busy);
    wait_reason(&proxies, site.address(VICTIM), "No such file or directory");
    victim.be(Mood::Good);
    for proxy in &proxies {
        wait_until("it is in service", PATIENCE, || {
            proxy.health(site.address(VICTIM), "imap").decision == "in-service"
        });
        assert!(!proxy.log_text().contains("health orders"));
    }
}

#[test]
fn a_proxy_that_a_reload_leaves_without_the_setting_waits_for_the_others() {
    let site = Site::new();
    let [victim, _] = [VICTIM, SUCCESSOR].map(|host| Mock::start(site.address(host)));
    let commands = Commands::install(&site);
    let proxies = start_proxies(&site, "", |_| String::new());
    let config = proxies[0].path("homing.toml");
    let text = fs::read_to_string(&config).unwrap();
    fs::write(&config, text.replace("health_fence_command", "#")).unwrap();
    proxies[0].signal(libc::SIGHUP);
    let warning = format!(
        "health_fence_command is missing at {}:9090",
        site.address(PROXIES[0])
    );
    for proxy in &proxies {
        wait_until(&warning, PATIENCE, || {
            proxy.errors_of(&["status"]).contains(&warning)
        });
    }
    victim.be(Mood::Busy);
    assert_ne!(commands.wait_run(1).proxy, PROXIES[0]);
    wait_reason(&proxies, site.address(VICTIM), "the fence command runs at");
    assert!(proxies[0].down().is_empty());
    commands.answer("exit 0\n");
    proxies[0].wait_down(site.address(VICTIM), true);
}
