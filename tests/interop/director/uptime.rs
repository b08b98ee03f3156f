//! A director that has run for months or years, behind Dovecot's login processes.

use std::collections::BTreeSet;

use crate::interop::rig::cases::PROXY_24;
use homing_kit::e2e::DirectorPlacement::Standalone;
use homing_kit::e2e::{Client, DirectorTier, DirectorTierSpec, PATIENCE, User, admin, wait_until};
use homing_kit::shifted_clocks::{AGES, ShiftedClocks};

use super::supervised::logins_work_again;

/// The hash and the backend of each user.
fn placements(tier: &DirectorTier) -> BTreeSet<(String, String)> {
    let rows = admin::rows(&tier.director.admin_socket(), "USER-LIST");
    let user = |row: &Vec<String>| (row[0].clone(), row[2].clone());
    rows.iter().map(user).collect()
}

fn serve_reload_upgrade_and_stop(director_settings: &'static str) {
    let clocks = ShiftedClocks::new();
    let users = ["early", "late"].map(User::proxied).to_vec();
    let mut tier = DirectorTier::start(&DirectorTierSpec {
        director_settings,
        ..DirectorTierSpec::new(PROXY_24.homing(Standalone), users)
    });
    let mut client = Client::new();
    tier.director.stop();
    tier.director.run_by(clocks.launcher());
    logins_work_again(&tier, &mut client);
    tier.open(&mut client, "early");
    let log = tier.director.log();
    let count = |text| std::fs::read_to_string(&log).unwrap().matches(text).count();
    for age in AGES {
        clocks.age(age);
        logins_work_again(&tier, &mut client);
        let home = tier.visit(&mut client, "imap", "late");
        let reloads = count("reload: done");
        tier.director.signal(libc::SIGHUP);
        wait_until("the reload", PATIENCE, || count("reload: done") > reloads);
        tier.director.upgrade();
        assert_eq!(tier.visit(&mut client, "imap", "late"), home);
        assert_eq!(client.session("imap.noop", "early")["ok"], true);

        clocks.age(age);
        tier.visit(&mut client, "imap", "late");
        let saved = placements(&tier);
        tier.director.stop();
        tier.director.run_by(clocks.launcher());
        // The users of all earlier state files have expired.
        let loaded = placements(&tier);
        assert!(!saved.is_empty());
        assert!(saved.is_subset(&loaded), "{saved:?}, then {loaded:?}");
    }
    assert_eq!(count("panicked"), 0);
}

#[test]
fn an_old_director_keeps_its_sessions_and_its_state() {
    serve_reload_upgrade_and_stop("state_path = \"@SITE@/state\"\n");
}

#[test]
fn an_old_director_keeps_its_sessions_and_its_state_by_epoll() {
    serve_reload_upgrade_and_stop("state_path = \"@SITE@/state\"\nio_driver = \"epoll\"\n");
}
