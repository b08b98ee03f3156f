//! `homing user home` at two proxies, and what becomes of the records when files are lost.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use homing::core::Wall;
use homing::core::home_records::HomeRecords;
use homing_kit::manual::block;
use homing_kit::socketmap::SocketmapServer;

use crate::process::homes::migration::{NEW, OLD, TwoTags};
use crate::process::rig::stage::order;
use homing_kit::standalone::{Homing, wait_until};
use homing_kit::tier::{RING_PORT, Tier};

/// For a million records, between unoptimised programs on a busy machine.
const TRANSFER_LIMIT: Duration = Duration::from_secs(600);

fn file(tier: &TwoTags, proxy: usize) -> PathBuf {
    tier.proxies[proxy].site.path("state.homes")
}

/// Stops both proxies, and starts them after `meanwhile`.
fn restart(tier: &mut TwoTags, meanwhile: impl FnOnce(&TwoTags)) {
    tier.proxies.iter_mut().for_each(Homing::kill);
    meanwhile(tier);
    tier.proxies.iter_mut().for_each(Homing::start_again);
}

#[test]
fn a_record_wins_over_the_map_in_every_spelling_until_it_is_removed() {
    let mut tier = TwoTags::start();
    tier.set_maps("* old\n");
    let mut session = tier.log_in(1, "ann@xn--bcher-kva.example");
    tier.expect(
        &["user", "home", "Ann@Bücher.example", "NEW"],
        0,
        "require home records",
    );
    wait_until("the end of the session", || session.line().is_empty());
    restart(&mut tier, |_| {});
    for name in [
        "ann@xn--bcher-kva.example",
        "ANN+lists@XN--BCHER-KVA.example",
    ] {
        assert_eq!(tier.home(name), Some(NEW), "{name}");
    }
    assert_eq!((tier.home("ben@x"), tier.suspended()), (Some(OLD), vec![]));
    tier.set_maps("* old\nann@bücher.example old\n");
    tier.expect(
        &["user", "home", "ann@bücher.example"],
        0,
        "tag new, by a home record",
    );
    tier.wait_metric("homing_home_records 1.0");
    assert_eq!(tier.read("map0"), "* old\nann@bücher.example old\n");

    tier.expect(
        &["user", "home", "ann@x", "newer"],
        68,
        "no backend has the tag 'newer'",
    );
    tier.expect(
        &["user", "home", "ben@x", "--forget"],
        68,
        "has no home record",
    );
    tier.expect(
        &["user", "home", "ann@xn--bcher-kva.example", "--forget"],
        0,
        "",
    );
    assert_eq!(tier.home("ann@xn--bcher-kva.example"), Some(OLD));

    let said = tier.try_recipe(
        &block("docs/guides/home-records.md", "bash", "--forget"),
        &[],
    );
    assert_eq!(
        said.unwrap(),
        "ann@example.org: tag new, by a home record, which wins over user_map\n"
    );
    tier.expect(&["user", "home", "ann@example.org"], 0, "tag old");

    tier.expect(&["user", "suspend", "ben@x", "--why", "repair"], 0, "");
    tier.expect(&["user", "home", "ben@x", "new"], 0, "");
    assert_eq!(tier.suspended(), ["ben@x"]);
    tier.proxies[1].kill();
    tier.expect(
        &["user", "home", "cleo@x", "new", "--timeout", "1"],
        75,
        "does not respond",
    );
    tier.expect(&["user", "home", "cleo@x"], 0, "tag old");
}

#[test]
fn lost_records_stop_logins_until_a_backup_is_restored() {
    let mut tier = TwoTags::start();
    fs::write(tier.path("map0"), "@x old\nrequire home records\n").unwrap();
    tier.expect(&["user-map", "--reload"], 75, "homing user home --init");
    tier.require_records("@x old\n");
    tier.expect(&["user", "home", "ann@x", "new"], 0, "");
    tier.run_recipe(&block(
        "docs/guides/home-records.md",
        "bash",
        "cp -p /var/lib/homing/state.homes",
    ));
    tier.expect(&["user", "home", "cleo@x", "new"], 0, "");

    restart(&mut tier, |tier| fs::remove_file(file(tier, 0)).unwrap());
    assert_eq!(tier.home("ann@x"), Some(NEW));
    wait_until("the file is there again", || file(&tier, 0).exists());

    restart(&mut tier, |tier| {
        (0..2).for_each(|proxy| fs::remove_file(file(tier, proxy)).unwrap())
    });
    assert_eq!([tier.home("ann@x"), tier.home("ben@x")], [None, None]);
    tier.wait_status("homes are unknown: user_map requires home records");
    for words in [
        &["user", "home", "--export"][..],
        &["user", "home", "ben@x", "new"],
        &["user", "migrate", "ben@x", "new"],
    ] {
        tier.expect(words, 75, "restore their file");
    }

    tier.proxies[0].kill();
    tier.run_recipe(&block(
        "docs/guides/home-records.md",
        "bash",
        "cp -p /var/backups/state.homes",
    ));
    tier.proxies[0].start_again();
    wait_until("both proxies have the backup", || {
        let status = |proxy: &Homing| order(&proxy.site, &["status"]).1;
        tier.proxies
            .iter()
            .all(|proxy| status(proxy).contains("the home records are from a backup"))
    });
    assert_eq!(tier.home("cleo@x"), None, "the backup lacks this record");
    restart(&mut tier, |_| {});
    assert_eq!(tier.home("cleo@x"), None);
    let recipe = block(
        "docs/guides/home-records.md",
        "bash",
        "homing user home --init",
    );
    tier.run_recipe(&recipe.replace("cleo@example.org", "cleo@x"));
    restart(&mut tier, |_| {});
    assert_eq!(
        ["ann@x", "ben@x", "cleo@x"].map(|user| tier.home(user)),
        [Some(NEW), Some(OLD), Some(NEW)]
    );

    tier.proxies[0].kill();
    let bytes = fs::read(file(&tier, 0)).unwrap();
    fs::write(file(&tier, 0), &bytes[..bytes.len() - 1]).unwrap();
    let site = &tier.proxies[0].site;
    let (status, _, error) = homing_kit::standalone::homing::run(site.command());
    assert!(
        status == 78 && error.contains("state.homes: it is damaged or truncated"),
        "{status}: {error}"
    );
}

#[test]
fn a_copy_of_the_state_directory_needs_another_proxy_and_a_lone_proxy_warns() {
    // With fencing one of two proxies does not start alone.
    let mut tier = TwoTags::with(|builder| builder.set("director_fencing", "false"));
    tier.require_records("@x old\n");
    tier.expect(&["user", "home", "ann@x", "new"], 0, "");
    restart(&mut tier, |tier| {
        let stamp = tier.proxies[0].site.path("state.homes-stamp");
        let script = "cp -p \"$0\" \"$0.copy\" && mv \"$0.copy\" \"$0\"";
        let copied = std::process::Command::new("sh")
            .args(["-c", script])
            .arg(stamp)
            .status();
        assert!(copied.unwrap().success());
    });
    tier.proxies[0].wait_log("state.homes is a backup or a copy");
    assert_eq!(tier.home("ann@x"), Some(NEW));
    tier.expect(&["user", "home", "--init"], 0, "");

    let warning = "home records may be outdated";
    let is_warned = |tier: &TwoTags| {
        order(&tier.proxies[0].site, &["status"])
            .1
            .contains(warning)
    };
    assert!(!is_warned(&tier));
    tier.proxies.iter_mut().for_each(Homing::kill);
    tier.proxies[0].start_again();
    wait_until("the lone proxy warns", || is_warned(&tier));
    tier.proxies[0].wait_log(warning);
    let answer = tier.try_login(0, "ann@x").1;
    assert!(answer.ends_with("Logged in at 1"), "{answer}");
    tier.proxies[1].start_again();
    wait_until("the records are compared", || !is_warned(&tier));
}

#[test]
fn a_single_proxy_trusts_its_own_records_after_an_upgrade() {
    let mut tier = Tier::builder()
        .imap_backends(2)
        .tags(&["old", "new"])
        .set_file("user_map", "users", "* old\nrequire home records\n")
        .set_path("state_path", "state")
        .listener("ring", RING_PORT, "")
        .configure(|site, proxy| {
            site.set("director_servers", &format!("\"{}\"", proxy.at(RING_PORT)))
        })
        .start_upgradable();
    tier.answer(0, &["user", "home", "--init"]);
    tier.answer(0, &["user", "home", "ann@x", "new"]);
    tier.proxies[0].upgrade();
    let (_, answer) = tier.try_login(0, "ann@x");
    assert!(answer.ends_with("Logged in at 1"), "{answer}");
    let said = order(&tier.proxies[0].site, &["status"]).1 + &tier.proxies[0].log();
    assert!(
        !said.contains("outdated") && !said.contains("backup"),
        "{said}"
    );
}

#[test]
fn records_are_exported_into_the_map_and_pruned() {
    let tier = TwoTags::start();
    tier.require_records("@x old\nAnn@x,old\n");
    for user in ["ann@x", "ben@x", "cleo@x"] {
        tier.expect(&["user", "home", user, "new"], 0, "");
    }
    tier.expect(
        &["user", "home", "--export"],
        0,
        "ann@x new\nben@x new\ncleo@x new\n",
    );
    fs::write(
        tier.path("map1"),
        "@x old\nben@x new\ncleo@x new\nrequire home records\n",
    )
    .unwrap();
    fs::write(
        tier.path("map0"),
        "@x old\nAnn@x,old\ncleo@x new\nrequire home records\n",
    )
    .unwrap();
    for proxy in &tier.proxies {
        assert_eq!(order(&proxy.site, &["user-map", "--reload"]).0, 0);
    }
    tier.expect(&["user", "home", "--prune"], 0, "1 record removed, 2 kept");

    let merge = block("docs/guides/home-records.md", "bash", "--export");
    let map = tier.read("map0");
    let with_another_spelling = format!("{map}ben+shop@x old\n");
    fs::write(tier.path("map0"), &with_another_spelling).unwrap();
    let said = tier.try_recipe(&merge, &[]).unwrap_err();
    assert!(said.contains("ben@x has the tag 'old'"), "{said}");
    assert_eq!(tier.read("map0"), with_another_spelling);
    fs::write(tier.path("map0"), map).unwrap();
    tier.run_recipe(&merge);
    tier.set_maps(&tier.read("map0"));
    assert!(!tier.read("map0").contains("require"));
    tier.expect(&["user", "home", "--prune"], 0, "2 records removed, 0 kept");
    for user in ["ann@x", "ben@x", "cleo@x"] {
        assert_eq!(tier.home(user), Some(NEW));
    }
    assert_eq!(tier.home("dan@x"), Some(OLD));
    // No record is left to win over the map.
    tier.set_maps("@x old\n");
    assert_eq!(tier.home("ann@x"), Some(OLD));
}

#[test]
fn records_win_over_a_socketmap_and_are_pruned_by_its_answers() {
    let server = SocketmapServer::start(&[("*", "old")]);
    let tier = TwoTags::with_socketmap(&server);
    tier.expect(
        &["user", "home", "ann@x", "new"],
        0,
        "user_map_requires_records = true",
    );
    assert_eq!(tier.home("ann@x"), Some(NEW));
    tier.expect(&["user", "home", "--prune"], 0, "0 records removed, 1 kept");
    server.set("ann@x", "new");
    tier.expect(&["user", "home", "--prune"], 0, "1 record removed, 0 kept");
}

/// `make test-user-map` has a million.
#[test]
fn a_proxy_that_joins_serves_nobody_before_it_has_all_records() {
    let count = match std::env::var_os("HOMING_FULL_SIZE") {
        Some(_) => 1_000_000,
        None => 20_000,
    };
    let name = |number: usize| format!("first.last{number}@x");
    let mut records = HomeRecords::default();
    for number in 0..count {
        let line = records.line_of(name(number).as_bytes(), Some(b"new"), Wall(1_800_000_000));
        records.take(&line.unwrap());
    }
    let mut tier = TwoTags::start();
    tier.proxies[0].kill();
    fs::write(file(&tier, 0), records.to_file()).unwrap();
    let before = tier.proxies[1].anonymous_memory();
    tier.proxies[1].kill();
    tier.proxies.iter_mut().for_each(Homing::start_again);
    let mut first_logins = (0..count).step_by(count / 20).map(|number| {
        let mut answer = String::new();
        homing_kit::clock::wait_until("a login succeeds", TRANSFER_LIMIT, || {
            answer = tier.try_login(1, &name(number)).1;
            !answer.contains("[UNAVAILABLE]")
        });
        answer
    });
    assert_eq!(
        first_logins.find(|answer| !answer.ends_with("Logged in at 1")),
        None
    );
    homing_kit::clock::wait_until("the file is whole", TRANSFER_LIMIT, || {
        let read = fs::read(file(&tier, 1)).map(|bytes| HomeRecords::from_file(&bytes));
        read.is_ok_and(|read| read.is_ok_and(|read| read.digest() == records.digest()))
    });
    let growth = tier.proxies[1].anonymous_memory().saturating_sub(before);
    println!("{count} records: the joining proxy has grown by {growth} KiB");
    // Beside a few records, buffers count more.
    assert!(growth * 1024 <= 100 * count.max(200_000) as u64);
}
