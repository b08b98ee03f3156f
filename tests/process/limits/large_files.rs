//! Files that do not fit below a cap on memory end no proxy.

use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::process::Command;

use crate::process::rig::stage::{Ground, http, lone, open_to_all, order};
use crate::process::tls::certificates::{make, with_certificates};
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::homing::{PROGRAM, run};
use homing_kit::standalone::line::Line;
use homing_kit::standalone::{Homing, Site, wait_until};

/// Sets the soft `LimitDATA=` of a running proxy to this many MiB above what it uses.
pub fn leave_room(proxy: &Homing, mebibytes: u64) {
    // The threads that start only on demand need their stacks too.
    proxy.wait_said("passes check");
    order(&proxy.site, &["status"]);
    let status = fs::read_to_string(format!("/proc/{}/status", proxy.pid())).unwrap();
    let number = |key| {
        let mut words = status.split_whitespace().skip_while(|word| *word != key);
        words.nth(1).unwrap().parse::<u32>().unwrap()
    };
    let cap = u64::from(number("VmData:")) * 1024 + (mebibytes << 20);
    let mut command = Command::new("prlimit");
    // In a container root may lack the right to change the limits of another user.
    command.uid(number("Uid:")).gid(number("Gid:"));
    command.args([format!("--pid={}", proxy.pid()), format!("--data={cap}:")]);
    let (status, _, error) = run(command);
    assert_eq!(status, 0, "{error}");
}

/// The command that starts a proxy with a `LimitDATA=` of this many MiB.
fn capped_command(site: &Site, mebibytes: u64) -> Command {
    let mut command = Command::new("prlimit");
    command.arg(format!("--data={}", mebibytes << 20));
    command.args([PROGRAM, "run", "-c"]).arg(site.config());
    command
}

/// A default domain by which short lines become long names.
fn long_domain() -> String {
    format!("'{}example'", "subdomain.".repeat(20))
}

fn ground() -> Ground {
    Ground::new(1, |number, address| Backend::start(address, OFFER, number))
}

#[test]
fn a_start_is_refused_if_its_aliases_leave_no_room_for_the_threads() {
    let ground = ground();
    let aliases = ground.site.path("aliases");
    let lines = (0..20_000).map(|number| format!("alias{number} user{number}\n"));
    fs::write(&aliases, String::from_iter(lines)).unwrap();
    let site = lone(ground.site)
        .set("auth_default_domain", &long_domain())
        .set("username_alias_file", &format!("{aliases:?}"));
    open_to_all(&site);
    site.write();
    let (status, _, log) = run(capped_command(&site, 48));
    assert!(
        status == 69 && log.contains("the start needs about"),
        "{log}"
    );
    assert!(log.contains("raise LimitDATA="), "{log}");
}

#[test]
fn an_upgrade_without_room_for_its_threads_is_refused_and_ends_no_session() {
    // The map is loaded before the old process sends its state, and the aliases after that.
    for (setting, text) in [
        ("user_map", "* -\n"),
        ("username_alias_file", "sales ann\n"),
    ] {
        let ground = ground();
        let file = ground.site.path("file");
        fs::write(&file, text).unwrap();
        let site = lone(ground.site)
            .set(setting, &format!("{file:?}"))
            .set("cores", "1");
        open_to_all(&site);
        let command = capped_command(&site, 96);
        let mut proxy = Line::start_with(site, command);
        let mut session = Client::log_in(ground.imap, "ann");

        let larger = proxy.site.text().replace("cores = 1", "cores = 20");
        fs::write(proxy.site.config(), larger).unwrap();
        let why = proxy.upgrade_in_vain();
        assert!(why.contains("raise LimitDATA="), "{why}");
        assert_eq!(session.ask("b NOOP"), "b OK done NOOP");

        proxy.site.write();
        proxy.upgrade();
        assert_eq!(session.ask("b NOOP"), "b OK done NOOP");
    }
}

#[test]
fn a_reload_that_does_not_fit_is_rejected_with_a_number() {
    let ground = ground();
    let [aliases, map] = ["aliases", "map"].map(|name| ground.site.path(name));
    let write_small_files = || {
        fs::write(&aliases, "sales ann\n").unwrap();
        fs::write(&map, "* -\n").unwrap();
    };
    write_small_files();
    let site = lone(ground.site)
        .set("auth_default_domain", &long_domain())
        .set("username_alias_file", &format!("{aliases:?}"))
        .set("user_map", &format!("{map:?}"));
    open_to_all(&site);
    let proxy = site.start();
    let _session = Client::log_in(ground.imap, "ann");
    leave_room(&proxy, 12);
    let is_rejected = |expected: &str| {
        let (status, said) = order(&proxy.site, &["reload"]);
        assert!(status != 0 && said.contains(expected), "{said}");
        write_small_files();
    };

    File::create(&aliases).unwrap().set_len(200 << 20).unwrap();
    is_rejected("aliases: it needs about 200 MiB more memory");
    fs::write(&aliases, "a b\n".repeat(100_000)).unwrap();
    is_rejected("aliases: it needs about 47 MiB more memory");
    fs::write(&map, "a -\n".repeat(200_000)).unwrap();
    is_rejected("map: it needs about 44 MiB more memory");
    Client::log_in(ground.imap, "sales");
    proxy.reload();
}

#[test]
fn a_scan_without_room_leaves_out_new_certificates_and_takes_renewals() {
    let ground = ground();
    let live = tempfile::tempdir().unwrap();
    make(live.path(), "old.example");
    // These cores bring the cap above 128 MiB, of which 8 stay free. Their io_urings would exceed the default limit of
    // locked memory.
    let site = with_certificates(lone(ground.site), live.path())
        .set("cores", "48")
        .set("io_driver", "\"epoll\"");
    open_to_all(&site);
    let proxy = site.start();
    let shown = |name| Client::connect(ground.imap).0.start_tls(name).1;
    shown("old.example");

    leave_room(&proxy, 7);
    // A scrape copies the counters of each core, as the dashboard's samples do.
    assert!(http(&proxy.site, "/metrics").contains("homing_core_connections{core=\"19\"}"));
    // The allocator may keep what the scrape has used.
    leave_room(&proxy, 7);
    make(live.path(), "new.example");
    let renewed = make(live.path(), "old.example");
    let warning = "1 of the certificates cannot be loaded: that needs about 1 MiB more memory";
    proxy.wait_said(warning);
    wait_until("the renewal", || shown("old.example") == renewed);
    assert!(shown("new.example") == renewed);

    leave_room(&proxy, 64);
    let is_reported = || order(&proxy.site, &["status"]).1.contains(warning);
    wait_until("the warning", is_reported);
    let new = make(live.path(), "new.example");
    wait_until("the end of the warning", || !is_reported());
    wait_until("the new certificate", || shown("new.example") == new);
}
