//! Proxies without Dovecot's login processes: what each view shows of them.

use std::fs;
use std::io::{Read, Write};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::process::Command;
use std::thread;

use serde_json::Value;

use crate::interop::http::browser::Browser;
use crate::interop::http::logins::says;
use crate::interop::http::page::{DRAWN, no_complaints, open};
use crate::interop::http::stage::{READ, Stage, imap_backends};
use homing_kit::authority::{Authority, expired};
use homing_kit::e2e::dovecot::HOMING;
use homing_kit::e2e::{Director, PATIENCE, wait_until};
use homing_kit::http_client::Request;

/// The output of a command that must succeed.
#[track_caller]
fn homing(director: &Director, words: &[&str]) -> String {
    let mut command = Command::new(HOMING);
    command.args(words).arg("-a").arg(director.admin_socket());
    let output = command.output().expect("the program");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("text")
}

/// The status of a request without a token.
fn probe(stage: &Stage, path: &str) -> u16 {
    Request::new("GET", path).send(&stage.tcp()).status
}

#[track_caller]
fn is_not_ready(stage: &Stage, why: &str) {
    assert_eq!(stage.get("/api/v1/status")["not_ready"], why);
    let answer = Request::new("GET", "/readyz").send(&stage.tcp());
    assert_eq!(answer.expect(503).problem("state"), "not ready");
    assert_eq!(probe(stage, "/healthz"), 200);
}

/// Returns how many logins it has made.
fn figures_move(stage: &Stage, browser: &Browser) -> u64 {
    browser.wait_text("#latency", "Nobody has logged in");
    let _sessions = ["ann", "ben", "cid"].map(|user| stage.session(user));
    for figure in ["#mail-sessions", "#connections", "#users"] {
        wait_until(figure, PATIENCE, || browser.text(figure) == "3");
    }
    browser.type_into("#user", "Ann");
    browser.click("#why-form button");
    browser.wait_text("#sessions tbody", "127.61.0.1");
    let mut logins = 3;
    wait_until("logins and latencies are drawn", PATIENCE, || {
        logins += 1;
        stage.session(&format!("user{logins}"));
        browser.script(DRAWN) == true
    });
    browser.wait_text("#latency", &format!("{logins} logins: median"));
    logins
}

fn other_views_count(stage: &Stage, logins: u64) {
    let director = &stage.director;
    let count = |words: &[&str]| -> u64 {
        let words = [&["histogram", "--json", "imap"], words].concat();
        let rows: Vec<Value> = serde_json::from_str(&homing(director, &words)).expect("JSON");
        rows.iter().filter_map(|it| it["count"].as_u64()).sum()
    };
    assert_eq!((count(&[]), count(&["--by-core"])), (logins, logins));
    let export = homing(director, &["histogram", "--hgrm"]);
    let total = export.lines().find(|it| it.contains("Total count"));
    assert!(
        total.is_some_and(|it| it.ends_with(&format!(" {logins}]"))),
        "{export}"
    );
    assert_eq!(
        stage.get("/api/v1/histograms")["logins"][0]["count"],
        logins
    );
    let metrics = stage.admin("GET", "/metrics", "").expect(200).body;
    let line =
        format!("homing_mail_login_duration_seconds_count{{protocol=\"imap\"}} {logins}.0\n");
    assert!(metrics.contains(&line), "{metrics}");
    director.signal(libc::SIGUSR1);
    director.wait_log(&format!(" logins_ok={logins} "));
}

fn both_leave(stage: &Stage, other: &Director, browser: &Browser) {
    let address = stage.site.address(2);
    homing(other, &["leave"]);
    says(
        stage,
        browser,
        &format!("Partly: proxy {address}:9090 has left the tier"),
    );
    browser.wait_text("#notes", "has left the tier");
    browser.wait_text("#directors", "drained");
    let ring = homing(&stage.director, &["ring", "status"]);
    for line in ring.lines() {
        let is_other = line.starts_with(&address.to_string());
        assert_eq!(line.contains("has left the tier"), is_other, "{ring}");
    }
    assert_eq!(probe(stage, "/readyz"), 200);
    let metrics = stage.admin("GET", "/metrics", "").expect(200).body;
    assert!(metrics.contains("\nhoming_only_maintenance 1.0\n"));

    homing(&stage.director, &["leave"]);
    says(stage, browser, "No: this proxy has left the tier");
    browser.wait_text("#proxies tr:first-child", "drain");
    browser.wait_text("#state", "drained");
    homing(other, &["proxy", "resume"]);
    says(stage, browser, "Partly: this proxy has left the tier");
    homing(&stage.director, &["proxy", "resume"]);
    says(stage, browser, "Yes");
    wait_until("it has joined", PATIENCE, || {
        !browser.text("#proxies").contains("drain")
    });
}

#[test]
fn every_view_shows_the_logins_and_faults_of_two_proxies() {
    let dir = tempfile::tempdir().expect("a directory");
    let (file, authority) = (dir.path().join("mail.pem"), Authority::new());
    let install = |(cert, key): (String, String)| {
        fs::write(&file, cert + &authority.pem() + &key).expect("a certificate");
    };
    install(authority.give_with([127, 0, 0, 1].into(), expired));
    let (_backends, port) = imap_backends(&[11, 12, 13, 14, 15, 16]);
    let settings = format!(
        "ssl_server_cert_file = {file:?}\n[[health_check]]\nprotocol = \"tcp\"\nport = {port}\n"
    );
    let (stage, mut others) = Stage::proxies(2, port, &settings);
    let browser = open(&stage, READ);
    says(&stage, &browser, "mail.pem: it expired on ");
    browser.wait_text("#findings", "expired on ");
    install(authority.give([127, 0, 0, 1].into()));
    let logins = figures_move(&stage, &browser);
    other_views_count(&stage, logins);
    says(&stage, &browser, "Yes");

    let other = &mut others[0];
    both_leave(&stage, other, &browser);
    other.stop();
    says(&stage, &browser, "has stopped: this one is a majority");
    assert_eq!(probe(&stage, "/readyz"), 200);

    // It comes back with another health port, so the ring is whole and no votes are exchanged.
    let text = fs::read_to_string(other.settings()).expect("its settings");
    fs::write(other.settings(), text.replace(":9092", ":9093")).expect("its settings");
    other.run();
    says(
        &stage,
        &browser,
        "Partly: no quorum for failover: 1 of 2 votes",
    );
    assert_eq!(probe(&stage, "/readyz"), 200);
    let metrics = stage.admin("GET", "/metrics", "").expect(200).body;
    assert!(metrics.contains("\nhoming_health_votes_missing 1.0\n"));
    assert!(metrics.contains("\nhoming_only_maintenance 0.0\n"));
    no_complaints(&browser);
}

#[test]
fn readyz_follows_the_life_of_this_proxy_alone() {
    let (_backends, port) = imap_backends(&[11, 12, 13]);
    let mut stage = Stage::with_mail(port);
    stage.director.stop();
    // Logins wait as long as a process before this one seems to be stopping.
    let name = format!("homing/stopping/{}:1143", stage.site.address(1));
    let name = SocketAddr::from_abstract_name(name).expect("a short name");
    let predecessor = UnixDatagram::bind_addr(&name).expect("a free name");
    stage.director.run();
    is_not_ready(&stage, "starting");
    drop(predecessor);
    stage.wait_until_ready();

    stage.admin("POST", "/api/v1/leave", "").expect(200);
    is_not_ready(&stage, "left");
    stage.admin("POST", "/api/v1/join", "").expect(200);
    assert_eq!(probe(&stage, "/readyz"), 200);

    // More than the rate limit of other routes.
    assert!((0..1000).all(|_| probe(&stage, "/readyz") == 200));

    // A session in the middle of a command keeps the old process alive. Its HTTP connections end all the same.
    let mut stays = stage.session("ben");
    stays.write_all(b"b NOO").expect("half of a command");
    let mut kept_alive = std::net::TcpStream::connect(stage.address()).expect("a connection");
    kept_alive
        .write_all(b"GET /healthz HTTP/1.1\r\nHost: homing\r\n\r\n")
        .expect("a request");
    let (at, started) = (stage.tcp(), stage.director.pid());
    thread::scope(|scope| {
        scope.spawn(|| {
            std::io::copy(&mut kept_alive, &mut std::io::sink()).expect("its end");
            stays.write_all(b"P\r\n").expect("the rest");
            assert!(stays.read(&mut [0; 64]).expect("an answer") > 0);
        });
        let upgrade = scope.spawn(|| {
            stage.director.upgrade();
            stage.director.wait_log("upgrade: done");
        });
        wait_until("the upgrade is over", PATIENCE, || {
            Request::new("GET", "/readyz").send(&at).expect(200);
            upgrade.is_finished()
        });
    });
    assert_ne!(stage.director.pid(), started);

    let mut busy = stage.session("ann");
    busy.write_all(b"b NOO").expect("half of a command");
    for last in 11..=14 {
        let path = format!("/api/v1/backends/127.61.0.{last}/down");
        stage.admin("POST", &path, "").expect(200);
    }
    assert_eq!(stage.get("/api/v1/status")["logins"]["everybody"], "no");
    assert_eq!(probe(&stage, "/readyz"), 200);
    stage.director.signal(libc::SIGTERM);
    stage.director.wait_log("stopping: mail clients have");
    is_not_ready(&stage, "stopping");
}
