//! The file of `user_map` at a running proxy: reloads, refusals, upgrades, and its size.

use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::process::Command;
use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::Value;

use crate::process::rig::stage::{Ground, http, lone, open_to_all, order};
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::homing::{PROGRAM, run};
use homing_kit::standalone::line::Line;
use homing_kit::standalone::{Heartbeat, Site, clock, wait_until};

const TAGS: [&str; 2] = ["old", "new"];

/// A backend for each of [`TAGS`], and a proxy's settings without a map.
pub fn tagged() -> (Site, Ground) {
    let mut ground = Ground::new(2, |at, address| Backend::start(address, OFFER, at));
    let [old, new] = [11, 12].map(|it| ground.network.address(it));
    let site = lone(std::mem::replace(&mut ground.site, Site::new()))
        .set("log_level", "\"info\"")
        .set("director_mail_servers", &format!("\"{old}@old {new}@new\""));
    open_to_all(&site);
    (site, ground)
}

/// The tag at which a login ends, or the answer to it.
pub fn home(ground: &Ground, name: &str) -> String {
    let answer = Client::connect(ground.imap)
        .0
        .ask(&format!("a LOGIN {name} secret"));
    let backend = answer
        .strip_prefix("a OK")
        .and_then(|it| it.rsplit_once(" at "));
    backend.map_or(answer.clone(), |it| {
        TAGS[it.1.parse::<usize>().unwrap()].to_owned()
    })
}

/// `homing check`: its exit status, and what it says.
pub fn check(site: &Site, flags: &[&str]) -> (i32, String) {
    site.write();
    let mut command = Command::new(PROGRAM);
    command.arg("check").args(flags).arg(site.config());
    let (status, out, error) = run(command);
    (status, out + &error)
}

fn use_file(site: &mut Site, name: &str, text: impl AsRef<[u8]>) {
    fs::write(site.path(name), text).unwrap();
    site.change("user_map", &format!("{:?}", site.path(name)));
    site.write();
}

fn keep_state(site: &mut Site) {
    site.change("state_path", &format!("{:?}", site.path("kept/state")));
}

fn status(site: &Site) -> Value {
    serde_json::from_str(&http(site, "/api/v1/user-map")).unwrap()
}

/// The result of a reload, as systemd gets it.
fn reload(line: &Line) -> String {
    line.signal(Signal::SIGHUP);
    line.hear("STATUS=reload ")
}

/// Writes the file, and has it read again. Returns the refusal.
#[track_caller]
fn refused(site: &Site, text: &str) -> String {
    fs::write(site.path("users"), text).unwrap();
    let (code, said) = order(site, &["user-map", "--reload"]);
    assert_eq!(code, 75, "{said}");
    said
}

#[track_caller]
fn taken(site: &Site, text: impl AsRef<[u8]>) {
    fs::write(site.path("users"), text).unwrap();
    let (code, said) = order(site, &["user-map", "--reload"]);
    assert_eq!(code, 0, "{said}");
}

fn users(count: usize) -> String {
    (0..count)
        .map(|it| format!("u{it}@example.org new\n"))
        .collect()
}

fn digest_to_confirm(refusal: &str) -> &str {
    &refusal.split_once("--confirm ").expect(refusal).1[..16]
}

#[test]
fn a_wrong_or_truncated_map_leaves_the_old_one_until_it_is_confirmed() {
    let (mut site, ground) = tagged();
    keep_state(&mut site);
    use_file(&mut site, "users", format!("* old\n{}", users(2000)));
    let mut line = Line::start(site);
    let first = status(&line.site);
    assert_eq!(first["names"], 2001);
    assert_eq!(
        [home(&ground, "u1999@example.org"), home(&ground, "ann")],
        ["new", "old"]
    );

    let said = refused(&line.site, "* old\nu1@example.org ne");
    assert!(
        said.contains("users: line 2: no backend has the tag 'ne'"),
        "{said}"
    );
    assert!(refused(&line.site, "").contains("it has no entry"));
    fs::remove_file(line.site.path("users")).unwrap();
    assert!(reload(&line).contains("refused"));
    assert!(
        status(&line.site)["refusal"]
            .to_string()
            .contains("cannot be read")
    );

    let half = format!("* old\n{}", users(1000));
    let said = refused(&line.site, &half);
    assert!(
        said.contains("drops 1000 and changes 0 of 2000 users"),
        "{said}"
    );
    let digest = digest_to_confirm(&said);
    assert!(reload(&line).contains("refused"));
    wait_until("the log has it", || line.log().contains(digest));
    wait_until("the status has it", || {
        order(&line.site, &["status"]).1.contains(digest)
    });
    assert!(http(&line.site, "/metrics").contains("\nhoming_user_map_refused 1"));
    assert!(line.upgrade_in_vain().contains(digest));

    // The confirmation is for those entries, and not for what the file has later.
    fs::write(line.site.path("users"), format!("* old\n{}", users(500))).unwrap();
    let (code, said) = order(&line.site, &["user-map", "--confirm", digest]);
    assert!(code == 75 && said.contains("drops 1500"), "{said}");
    assert_eq!(status(&line.site)["digest"], first["digest"]);
    assert_eq!(home(&ground, "u1999@example.org"), "new");
    fs::write(line.site.path("users"), &half).unwrap();
    assert_eq!(order(&line.site, &["user-map", "--confirm", digest]).0, 0);
    assert_eq!(home(&ground, "u1998@example.org"), "old");
    let metrics = http(&line.site, "/metrics");
    assert!(
        metrics.contains("\nhoming_user_map_refused 0")
            && metrics.contains("\nhoming_user_map_names 1001")
    );

    // Another path is compared with the map in force too.
    use_file(&mut line.site, "other", format!("* new\n{}", users(1000)));
    assert!(reload(&line).contains("refused"));
    let said = status(&line.site)["refusal"].to_string();
    assert!(
        said.contains("changes the line for *") && said.contains("reload again"),
        "{said}"
    );
    assert_eq!(
        order(
            &line.site,
            &["user-map", "--confirm", digest_to_confirm(&said)]
        )
        .0,
        0
    );
    assert!(reload(&line).contains("done"));
    line.upgrade();
    assert_eq!(home(&ground, "ben"), "new");
    line.stop();
}

#[test]
fn without_state_path_users_may_come_and_go_but_not_move() {
    let (mut site, ground) = tagged();
    use_file(&mut site, "users", "ann old\nben old\n");
    let mut line = Line::start(site);
    let said = refused(&line.site, "ann new\nben old\n");
    assert!(
        said.contains("moves ann from the tag 'old' to 'new'") && said.contains("state_path"),
        "{said}"
    );
    assert_eq!(home(&ground, "ann"), "old");

    // As PowerShell writes it.
    let export = "\u{feff}\"User\";\"Home\"\r\n\"ANN\";\"OLD\"\r\n\"Cem\";\"NEW\"\r\n";
    taken(
        &line.site,
        Vec::from_iter(export.encode_utf16().flat_map(u16::to_le_bytes)),
    );
    assert_eq!(home(&ground, "cem"), "new");
    // A tag that only the running ring has.
    let third = ground.network.address(13).to_string();
    assert_eq!(order(&line.site, &["add", "-t", "Third", &third]).0, 0);
    taken(&line.site, "ann old\ncem new\ndan third\n");

    // The same file, read by other rules.
    let before = status(&line.site);
    line.site.change("auth_default_domain", "\"example.org\"");
    line.site.write();
    assert!(reload(&line).contains("done"));
    assert_ne!(status(&line.site)["digest"], before["digest"]);
    assert_eq!(home(&ground, "cem@example.org"), "new");
    line.stop();
}

#[test]
fn check_and_start_name_a_wrong_line() {
    let (mut site, _ground) = tagged();
    use_file(&mut site, "users", "ann old\n@example.org new\n");
    let (code, said) = check(&site, &[]);
    assert!(
        code == 0 && said.contains("users: 2 names, digest "),
        "{said}"
    );
    for (text, fault) in [
        ("ann old\nben\n", "line 2: expected two"),
        ("ann olt\n", "line 1: no backend has"),
        ("* old\n# ann\rann new\r", "line 2 ends with CR alone"),
        ("*\0 \0o\0l\0d\0\n\0", "line 1 has a NUL byte, as in UTF-16"),
        ("* old\nj\u{fffd}rg new\n", "is not a mailbox"),
    ] {
        use_file(&mut site, "users", text);
        let (code, said) = check(&site, &["--can-start"]);
        assert!(code == 78 && said.contains(fault), "{said}");
        let (code, _, said) = run(site.command());
        assert!(code == 78 && said.contains(fault), "{said}");
    }
}

/// `make test-user-map` has 10 million users.
#[test]
fn a_large_map_takes_60_bytes_a_user_and_logins_go_on_while_it_is_read() {
    let count: u64 = if std::env::var_os("HOMING_FULL_SIZE").is_some() {
        10_000_000
    } else {
        200_000
    };
    // 37 bytes on average.
    let name = |it: u64| {
        format!(
            "firstname.lastname{it:07}@{}",
            ["example.org", "mail.example.net", "ex.org"][it as usize % 3]
        )
    };
    let (mut site, ground) = tagged();
    use_file(&mut site, "users", "ann old\n");
    let homing = site.start();
    // The first reload brings its code into memory.
    homing.signal(Signal::SIGHUP);
    homing.wait_said("reload: done");
    let mut file = BufWriter::new(File::create(homing.site.path("users")).unwrap());
    writeln!(file, "ann old").unwrap();
    (0..count).for_each(|it| writeln!(file, "{},{}", name(it), TAGS[it as usize % 2]).unwrap());
    file.flush().unwrap();
    // What the first logins and requests take is not the map's.
    (0..20).for_each(|_| assert_eq!(home(&ground, "ann"), "old"));
    assert_eq!(status(&homing.site)["names"], 1);
    let before = homing.anonymous_memory();
    let (heartbeat, begin) = (Heartbeat::start(), clock::now());

    homing.signal(Signal::SIGHUP);
    let (mut while_loading, mut slowest) = (0, Duration::ZERO);
    while homing.log().matches("reload: done").count() < 2 {
        assert!(
            clock::now() - begin < homing_kit::standalone::SOON * (2 + count as u32 / 500_000),
            "{}",
            homing.log()
        );
        let (was_loading, asked) = (status(&homing.site)["is_loading"] == true, clock::now());
        assert_eq!(home(&ground, "ann"), "old");
        slowest = slowest.max(clock::now() - asked);
        while_loading += u32::from(was_loading && status(&homing.site)["names"] == 1);
        std::thread::sleep(Duration::from_millis(count / 20_000));
    }
    // The allocator may keep this much of what the logins and the reload have freed, whatever the map's size.
    let kept_kib = 2048;
    let growth = homing.anonymous_memory() - before;
    let bytes = growth * 1024 / count;
    let took = clock::now() - begin;
    println!(
        "{count} users: {bytes} bytes each, read in {took:?}; {while_loading} logins, the slowest {slowest:?}"
    );
    assert!(
        growth <= 60 * count / 1024 + kept_kib,
        "{bytes} bytes a user"
    );
    assert!(while_loading > 0);
    heartbeat.in_time("a login", slowest, Duration::from_secs(2));
    assert_eq!(
        [
            home(&ground, &name(count - 2)),
            home(&ground, &name(count - 1))
        ],
        TAGS
    );
}
