//! Typed requests: bans, suspensions, `leave` and `join`. HTTP and the admin socket reach the same handlers.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;

use serde_json::json;

use crate::interop::http::stage::{READ, Stage};
use homing_kit::e2e::{PATIENCE, wait_until};
use homing_kit::http_client::Request;

const PORT: u16 = 1143;

fn imap(stage: &Stage) -> SocketAddr {
    SocketAddr::new(stage.site.address(1).into(), PORT)
}

/// Whether a client from this address of the site gets a greeting.
fn is_greeted(stage: &Stage, from: u8) -> bool {
    let mut line = String::new();
    let _ = BufReader::new(stage.connect_to(imap(stage), from)).read_line(&mut line);
    line.starts_with("* OK")
}

/// All that the admin socket answers to these lines, without its greeting.
fn admin_lines(stage: &Stage, lines: &str) -> String {
    let mut socket = UnixStream::connect(stage.director.admin_socket()).expect("the admin socket");
    socket.set_read_timeout(Some(PATIENCE)).expect("a limit");
    write!(socket, "VERSION\tdirector-doveadm\t1\t0\n{lines}\n").expect("commands");
    socket.shutdown(Shutdown::Write).expect("their end");
    let mut said = String::new();
    socket.read_to_string(&mut said).expect("replies");
    said.split_once('\n').expect("a greeting").1.to_owned()
}

#[test]
fn a_ban_turns_clients_away_until_it_is_ended() {
    let stage = Stage::with_mail(PORT);
    let client = stage.site.address(40);
    let path = format!("/api/v1/bans/{client}");
    let body = r#"{"seconds": 600, "why": "guesses"}"#;
    let by_reader = Request::new("PUT", &path).token(READ).body(body);
    by_reader.send(&stage.tcp()).expect(403);
    assert!(is_greeted(&stage, 40));

    let done = stage.admin("PUT", &path, body).expect(200).json();
    assert_eq!(done, json!({ "state": "done" }));
    assert!(!is_greeted(&stage, 40) && is_greeted(&stage, 41));
    let list = Request::new("GET", "/api/v1/bans").token(READ);
    let ban = &list.send(&stage.tcp()).expect(200).json()["items"][0];
    assert_eq!(ban["network"], format!("{client}/32"));
    assert_eq!(ban["why"], "guesses");
    let by = ban["by"].as_str().expect("an operator");
    assert!(by.starts_with("http token ann at "), "{by}");
    let logged = format!("admin client {by}: HOMING-BAN {client}/32 600 guesses");
    wait_until("the ban is logged", PATIENCE, || {
        stage.log().contains(&logged)
    });

    stage.admin("DELETE", &path, "").expect(200);
    assert!(is_greeted(&stage, 40));
    let again = stage.admin("DELETE", &path, "").expect(404);
    assert!(again.problem("client").contains("is not banned"));
}

#[test]
fn every_interface_sees_the_bans_of_the_others() {
    let stage = Stage::with_mail(PORT);
    let put = stage.admin("PUT", "/api/v1/bans/192.0.2.9%2F24", r#"{"seconds": 600}"#);
    put.expect(200);
    let requests = [
        json!({ "AddBan": { "network": "198.51.100.7", "seconds": 600 } }),
        json!({ "Dance": {} }),
        json!({ "AddBan": { "network": "2001:db8::/32", "seconds": 600 } }),
        json!({ "ListBans": {} }),
    ];
    let lines = requests.map(|request| format!("HOMING-REQUEST\t{request}"));
    let said = admin_lines(&stage, &lines.join("\n"));
    let reply = |line| serde_json::from_str::<serde_json::Value>(line).expect(line);
    let replies = Vec::from_iter(said.lines().map(reply));
    let done = json!({ "Ok": { "state": "done" } });
    assert_eq!((&replies[0], &replies[2]), (&done, &done));
    assert_eq!(replies[1]["Err"]["kind"], "invalid");
    let bans = replies[3]["Ok"]["items"].as_array().expect("a list");
    let networks = ["192.0.2.0/24", "198.51.100.7/32", "2001:db8::/32"];
    assert_eq!(
        Vec::from_iter(bans.iter().map(|ban| ban["network"].clone())),
        networks
    );

    let first = stage.get("/api/v1/bans?limit=2");
    assert_eq!(first["items"].as_array().map(Vec::len), Some(2));
    let next = first["next"].as_str().expect("a cursor");
    let second = stage.get(&format!("/api/v1/bans?limit=1&cursor={next}"));
    assert_eq!(second["items"][0]["network"], networks[2]);
    assert!(second["next"].is_null(), "{second}");
}

#[test]
fn leave_closes_the_mail_listener_and_join_opens_it() {
    let stage = Stage::with_mail(PORT);
    let accepts = || stage.get("/api/v1/status")["mail_accepts"] == true;
    let leave = stage.admin("POST", "/api/v1/leave", r#"{"gentle": 30}"#);
    leave.expect(200);
    assert!(!accepts() && TcpStream::connect(imap(&stage)).is_err());
    stage.director.wait_log("HOMING-LEAVE 30");
    stage.admin("POST", "/api/v1/join", "").expect(200);
    assert!(accepts() && is_greeted(&stage, 40));
}

#[test]
fn a_failover_shows_in_backends_and_metrics_until_the_failback() {
    let stage = Stage::with_pair();
    let post = |path: &str| stage.admin("POST", &format!("/api/v1/{path}"), "");
    let shows = |role: &str, failed_over: u8| {
        assert_eq!(stage.get("/api/v1/backends/127.61.0.12")["role"], role);
        let metrics = stage.admin("GET", "/metrics", "").expect(200).body;
        let standby = "{backend=\"127.61.0.12\",tag=\"pair\"}";
        for line in [
            format!("homing_tag_failed_over{{tag=\"pair\"}} {failed_over}"),
            format!("homing_backend_in_service{standby} {failed_over}"),
            format!("homing_backend_standby{standby} 1"),
        ] {
            assert!(metrics.contains(&line), "{line}: {metrics}");
        }
    };
    shows("standby", 0);
    post("tags/other/failback").expect(404);
    post("tags/pair/failback").expect(409);
    post("backends/127.61.0.11/down").expect(200);
    post("tags/pair/failback").expect(409);
    post("backends/127.61.0.11/up").expect(200);
    shows("active-standby", 1);
    let done = post("tags/pair/failback").expect(200).json();
    assert_eq!(done, json!({ "state": "done" }));
    shows("standby", 0);
    post("tags/other/failover").expect(404);
    assert_eq!(post("tags/pair/failover").expect(200).json(), done);
    shows("active-standby", 1);
    post("tags/pair/failover").expect(409);
}

#[test]
fn a_wrong_request_is_a_problem_with_a_cause() {
    let stage = Stage::start();
    let ban = "/api/v1/bans/192.0.2.7";
    let long = json!({ "seconds": 1, "why": "x".repeat(2000) }).to_string();
    let too_long = "'why' is too long: the ban would have 2027 bytes, and the limit is 1024";
    for (method, path, body, status, cause) in [
        ("POST", "/api/v1/leave", "", 404, "no mail listener"),
        ("POST", "/api/v1/join", "", 404, "no mail listener"),
        (
            "POST",
            "/api/v1/join",
            r#"{"now": 1}"#,
            400,
            "unknown field",
        ),
        ("PUT", ban, "", 400, "seconds"),
        ("PUT", ban, r#"{"seconds": -1}"#, 400, "-1"),
        ("PUT", ban, r#"{"network": "::/0"}"#, 400, "twice"),
        ("PUT", ban, &long, 422, too_long),
        ("DELETE", "/api/v1/bans/ann", "", 400, "a network is needed"),
        ("GET", "/api/v1/bans?limit=0", "", 400, "1 to 1000"),
    ] {
        let answer = stage.admin(method, path, body).expect(status);
        let detail = answer.problem("client");
        assert!(detail.contains(cause), "{method} {path}: {detail}");
    }
    assert_eq!(stage.get("/api/v1/bans")["items"], json!([]));
}

#[test]
fn a_name_ends_at_a_nul_as_on_the_admin_socket() {
    let stage = Stage::start();
    let kick = stage.admin("POST", "/api/v1/users/ann%00x/kick?count=false", "");
    kick.expect(200);
    wait_until("ann is kicked", PATIENCE, || {
        stage.log().contains(": USER-KICK ann\n")
    });
}

#[test]
fn a_suspension_is_confirmed_listed_and_changed_only_as_expected() {
    let stage = Stage::with_mail_and_state(PORT);
    let path = "/api/v1/suspensions/Ann%40example.org";
    let done = stage.admin("PUT", path, r#"{"why": "repair"}"#).expect(200);
    assert_eq!(
        done.json(),
        json!({ "user": "ann@example.org", "unconfirmed": [] })
    );
    stage
        .admin("PUT", "/api/v1/suspensions/ben", "")
        .expect(200);
    let first = stage.get("/api/v1/suspensions?limit=1");
    assert_eq!(
        (&first["items"][0]["why"], &first["next"]),
        (&json!("repair"), &json!("ann@example.org"))
    );
    assert!(
        first["items"][0]["by"]
            .to_string()
            .contains("http token ann"),
        "{first}"
    );
    let rest = stage.get("/api/v1/suspensions?cursor=ann%40example.org");
    assert_eq!(
        (&rest["items"][0]["user"], &rest["next"]),
        (&json!("ben"), &json!(null))
    );

    stage
        .admin("PATCH", path, r#"{"expected": "restore"}"#)
        .expect(409);
    stage
        .admin("PATCH", path, r#"{"why": "restore", "expected": ""}"#)
        .expect(409);
    stage
        .admin("PATCH", path, r#"{"expected": "repair"}"#)
        .expect(200);
    stage.admin("DELETE", path, "").expect(404);
    stage
        .admin("DELETE", "/api/v1/suspensions/ben", "")
        .expect(200);
    assert_eq!(stage.get("/api/v1/suspensions")["items"], json!([]));
}
