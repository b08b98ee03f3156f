//! Whether everybody can log in: the first line in the situations of a night, as a real ring tells it.

use std::net::{Ipv4Addr, Shutdown, TcpListener};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use socket2::SockRef;

use crate::interop::http::browser::Browser;
use crate::interop::http::live::hang;
use crate::interop::http::page::open;
use crate::interop::http::stage::{READ, Stage};
use homing_kit::e2e::dovecot::HOMING;
use homing_kit::e2e::{Heartbeat, PATIENCE, StubAuth, now, wait_until};

/// By then a neighbour that hangs is seen.
const SOON: Duration = Duration::from_secs(5);

/// Takes the connections of a check, until it is dropped.
struct Door(TcpListener);

impl Door {
    fn open(last: u8, port: u16) -> Door {
        let address = (Ipv4Addr::new(127, 61, 0, last), port);
        let door = TcpListener::bind(address).expect("the same port at all");
        let listener = door.try_clone().expect("a descriptor");
        std::thread::spawn(move || listener.incoming().map_while(Result::ok).for_each(drop));
        Door(door)
    }
}

impl Drop for Door {
    fn drop(&mut self) {
        let _ = SockRef::from(&self.0).shutdown(Shutdown::Both);
    }
}

fn logins(stage: &Stage) -> Value {
    stage.get("/api/v1/status")["logins"].clone()
}

/// Waits until this proxy's own answer has this text in JSON, and a terminal has the dashboard's verdict. Returns how
/// long JSON took.
#[track_caller]
pub fn says(stage: &Stage, browser: &Browser, text: &str) -> Duration {
    let began = now();
    let mut said = String::new();
    let end = now() + PATIENCE;
    while !said.contains(text) {
        assert!(now() < end, "it says {said:?}, not {text:?}");
        std::thread::sleep(Duration::from_millis(100));
        let answer = logins(stage);
        let line = &answer["summary"];
        line.as_str().expect("a line").clone_into(&mut said);
    }
    let took = began.elapsed();
    wait_until("the terminal and the dashboard agree", PATIENCE, || {
        let answer = browser.text("#everybody");
        let shown = at_terminal(&stage.director.admin_socket(), "status").to_lowercase();
        shown.starts_with(&format!("can everybody log in? {answer}"))
            && (said != "Yes" || answer.starts_with("yes"))
    });
    took
}

/// The output of an operator's command at a terminal of 80 columns.
pub fn at_terminal(admin: &Path, arguments: &str) -> String {
    UnixStream::connect(admin).expect("the admin socket");
    let command = format!(
        "stty rows 24 cols 80; {HOMING} {arguments} -a {}",
        admin.display()
    );
    let output = Command::new("script")
        .args(["-qec", &command, "/dev/null"])
        .output()
        .expect("script, of util-linux");
    String::from_utf8(output.stdout).expect("text")
}

#[test]
fn the_first_line_is_right_in_each_situation() {
    let heartbeat = Heartbeat::start();
    let mut port = 0;
    let mut doors = Vec::new();
    for last in 11..=16 {
        let door = Door::open(last, port);
        port = door.0.local_addr().expect("its address").port();
        doors.push(door);
    }
    let (stage, mut others) = Stage::in_ring(&format!(
        "health_act = false\n[[health_check]]\nprotocol = \"tcp\"\nport = {port}\ninterval = \"1 s\"\n"
    ));
    let browser = open(&stage, READ);
    says(&stage, &browser, "Yes");
    stage.log_in(50);

    // What operators do with a backend is no fault.
    let backend = "/api/v1/backends/127.61.0.12";
    stage
        .admin("PUT", &format!("{backend}/drain"), r#"{"rate": 50}"#)
        .expect(200);
    says(&stage, &browser, "Yes");
    wait_until("the backend is empty", PATIENCE, || {
        stage.get(backend)["users"] == 0
    });
    stage
        .admin("PATCH", backend, r#"{"vhosts": 100}"#)
        .expect(200);

    // A proxy that hangs.
    hang(&others[0]);
    let silent = format!(
        "2 of 3 proxies heard: {}:9090 is silent",
        stage.site.address(2)
    );
    let took = says(&stage, &browser, &silent);
    heartbeat.in_time("a silent director", took, SOON);
    others[0].signal(libc::SIGCONT);
    says(&stage, &browser, "Yes");
    wait_until("all directors are heard", PATIENCE, || {
        logins(&stage)["directors_heard"] == 3
    });

    // One that has gone: another one has its place.
    others[1].stop();
    let gone = format!(
        "2 of 3 proxies heard: {}:9090 is silent",
        stage.site.address(3)
    );
    says(&stage, &browser, &gone);
    browser.wait_text("#everybody", "yes, but at risk");

    // Backends that fail their checks, and stay in service.
    drop(doors.split_off(4));
    says(&stage, &browser, "1 of 5 backends fails its checks");
    browser.wait_text("#notes", "At this proxy: 1 of 5 backends fails its checks");
    drop(doors);
    says(&stage, &browser, "No: ");
    wait_until("the verdict is no", PATIENCE, || {
        browser.text("#everybody") == "no"
    });
    let no = "homing_everybody_can_log_in{answer=\"no\"} 1.0\n";
    wait_until("the metric says no", PATIENCE, || {
        let metrics = stage.admin("GET", "/metrics", "").expect(200).body;
        metrics.contains(no)
    });
}

#[test]
fn failed_logins_are_told_by_their_reason() {
    let stage = Stage::start();
    assert_eq!(logins(&stage)["summary"], "Yes");
    let hosts = StubAuth::ask(&stage.director.sockets().login, &[(b"ann", "nowhere")]);
    assert_eq!(hosts, [None]);
    wait_until("the failure is told", PATIENCE, || {
        logins(&stage)["failures"][0]["reason"] == "no_such_tag"
    });
    assert_eq!(logins(&stage)["everybody"], "partly");
    let failures = stage.get("/api/v1/failures?user=ann");
    let failure = &failures["items"][0];
    assert_eq!(
        (&failure["user"], &failure["tag"]),
        (&"ann".into(), &"nowhere".into())
    );
    assert_eq!(failure["via"], "dovecot");
    let why = stage.get("/api/v1/users/ann/why");
    assert_eq!(why["items"][0]["failures"][0], *failure);
    let reason = why["items"][0]["reason"].as_str().expect("a sentence");
    assert!(reason.ends_with("if the user has this tag"), "{reason}");
}

#[test]
fn the_page_of_a_proxy_that_hangs_says_so() {
    let stage = Stage::start();
    let browser = open(&stage, READ);
    browser.wait_text("#everybody", "yes");
    hang(&stage.director);
    browser.wait_text("#everybody", "unknown");
    browser.wait_text("#findings", "does not respond; the figures below are of ");
    let is_grey = "return getComputedStyle(document.querySelector('.figures')).opacity < 1";
    assert_eq!(browser.script(is_grey), true);
    stage.director.signal(libc::SIGCONT);
    browser.wait_text("#main:not(.old) #everybody", "yes");
    assert_eq!(browser.script(is_grey), false);
}
