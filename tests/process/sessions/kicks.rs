//! Operators see the sessions of mail clients, and end exactly those that they mean.

use std::io::Read;
use std::net::{Ipv4Addr, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use homing_kit::tls_client::trusting;
use rustls::ClientConnection;
use rustls::pki_types::ServerName;
use serde_json::Value;

use crate::process::rig::stage::{Stage, give, lone, order};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::wait_until;

/// Clients are all that there is: no Dovecot has sessions that would have to be ended.
fn stage() -> Stage {
    Stage::start(lone)
}

fn sessions(stage: &Stage, words: &[&str]) -> Vec<Value> {
    let (status, said) = order(
        &stage.homing.site,
        &[&["user", "sessions", "--local", "--json"], words].concat(),
    );
    assert_eq!(status, 0, "{said}");
    serde_json::from_str(&said).unwrap_or_else(|error| panic!("{error}: {said}"))
}

#[test]
fn logins_are_counted_by_what_became_of_them() {
    let stage = stage();
    assert!(!stage.homing.log().contains("Dovecot"), "it is not needed");
    let _ann = Client::log_in(stage.imap, "ann");
    let (mut wrong, _) = Client::connect(stage.imap);
    let answer = wrong.ask("a LOGIN ann wrong");
    assert_eq!(answer, "a NO [AUTHENTICATIONFAILED] Authentication failed.");
    let sessions = "homing_mail_sessions{protocol=\"imap\"} 1.0";
    assert!(
        stage
            .metrics("homing_mail_sessions")
            .contains(&sessions.to_owned())
    );
    let logins = "homing_mail_logins_total{protocol=\"imap\"";
    let count = |result: &str, count: u8| {
        format!("homing_mail_logins_total{{protocol=\"imap\",result=\"{result}\"}} {count}.0")
    };
    stage.wait_metrics(
        logins,
        &[count("failed", 0), count("ok", 1), count("refused", 1)],
    );
    let refusals = "homing_mail_refusals_total{protocol=\"imap\"";
    let count = |reason: &str, count: u8| {
        format!("homing_mail_refusals_total{{protocol=\"imap\",reason=\"{reason}\"}} {count}.0")
    };
    stage.wait_metrics(
        refusals,
        &[
            count("credentials", 1),
            count("limit", 0),
            count("other", 0),
        ],
    );
}

#[test]
fn a_kick_ends_all_sessions_of_a_user_and_no_other() {
    let stage = stage();
    let mut anns = [
        Client::log_in(stage.imap, "ann"),
        Client::log_in(stage.imap, "Ann"),
    ];
    let mut ben = Client::log_in(stage.imap, "ben");
    assert_eq!(ben.ask("b NOOP"), "b OK done NOOP");
    assert_eq!(sessions(&stage, &[]).len(), 3);
    let found = sessions(&stage, &["BEN"]);
    let session = &found[0];
    let line = (&session["user"], &session["protocol"], &session["tls"]);
    assert_eq!(line, (&"ben".into(), &"imap".into(), &false.into()));
    let login = "L LOGIN \"ben\" \"secret\"\r\nb NOOP\r\n".len() as u64;
    assert!(
        session["bytes_to_backend"].as_u64() > Some(login),
        "{session}"
    );
    let home = session["backend"].as_str().unwrap();
    let there = sessions(&stage, &["--backend", home]);
    assert!(there.iter().any(|it| it["session"] == session["session"]));
    assert!(there.iter().all(|it| it["backend"] == home));
    let (status, said) = order(&stage.homing.site, &["kick", "ann", "--verbose"]);
    assert!(
        status == 0 && said.contains("2 sessions ended"),
        "{status}: {said}"
    );
    for ann in &mut anns {
        assert_eq!(ann.line(), "", "closed without a word");
    }
    assert_eq!(ben.ask("c NOOP"), "c OK done NOOP");
    assert_eq!(sessions(&stage, &[]).len(), 1);
    drop(ben);
    wait_until("no session is left", || sessions(&stage, &[]).is_empty());
}

#[test]
fn http_tells_the_same_as_the_command() {
    let stage = stage();
    let _readers = [
        Client::log_in(stage.imap, "ann"),
        Client::log_in(stage.imap, "ben"),
    ];
    let of_http = |path: &str| -> Value { serde_json::from_str(&stage.http(path)).unwrap() };
    let status = of_http("/api/v1/status");
    assert_eq!(status["mail_sessions"], 2);
    let shape = |it: &Value| {
        let mut it = it.clone();
        let members = it.as_object_mut().unwrap();
        members.remove("proxy");
        // It goes on.
        members.remove("idle_seconds").unwrap();
        it
    };
    let anns = of_http("/api/v1/sessions?user=ANN");
    let items = anns["items"].as_array().unwrap();
    let of_command = sessions(&stage, &["ann"]);
    assert_eq!(items.len(), 1);
    assert_eq!(shape(&items[0]), shape(&of_command[0]));
    for (user, count) in [("", 2), ("%00", 2), ("ann%00x", 1)] {
        let found = of_http(&format!("/api/v1/sessions?user={user}"));
        assert_eq!(found["items"].as_array().unwrap().len(), count, "{user}");
    }
    let first = of_http("/api/v1/sessions?limit=1");
    let next = first["next"].as_str().expect("there is another one");
    let second = of_http(&format!("/api/v1/sessions?limit=1&cursor={next}"));
    assert_ne!(first["items"][0]["session"], second["items"][0]["session"]);
    assert_eq!(second["next"], Value::Null);
}

#[test]
fn a_move_ends_the_session_and_the_next_one_is_elsewhere() {
    let stage = stage();
    let mut ann = Client::log_in(stage.imap, "ann");
    let home = sessions(&stage, &[])[0]["backend"].clone();
    let mut status = stage.homing.site.admin_command(&["status", "--json"]);
    let backends: Vec<Value> = serde_json::from_slice(&status.output().unwrap().stdout).unwrap();
    let mut others = backends.iter().map(|it| it["address"].as_str().unwrap());
    let target = others.find(|it| home != *it).unwrap();
    let (status, said) = order(&stage.homing.site, &["move", "ann", target]);
    assert_eq!(status, 0, "{said}");
    assert_eq!(ann.line(), "", "closed without a word");
    let _again = Client::log_in(stage.imap, "ann");
    assert_eq!(sessions(&stage, &["ann"])[0]["backend"], *target);
}

#[test]
fn failed_logins_are_kept_with_their_reason() {
    let stage = Stage::with_offers(&["IMAP4rev1 ID LOGINDISABLED"], lone);
    let of_http = |path: &str| -> Value { serde_json::from_str(&stage.http(path)).unwrap() };
    for _ in 0..2 {
        let (mut ann, _) = Client::connect(stage.imap);
        assert!(ann.ask("a LOGIN ann secret").starts_with("a NO"));
    }
    let failures = of_http("/api/v1/failures?user=ANN");
    let failure = &failures["items"][0];
    assert_eq!(failures["items"].as_array().map(Vec::len), Some(1));
    assert_eq!(
        (&failure["user"], &failure["count"]),
        (&"ann".into(), &2.into())
    );
    assert_eq!(failure["reason"], "backend_no_tls");
    assert_eq!(
        (&failure["via"], &failure["protocol"]),
        (&"proxy".into(), &"imap".into())
    );
    assert_eq!(failure["proxy"], stage.network.address(1).to_string());
    assert_eq!(failure["backend"], stage.network.address(11).to_string());
    assert!(!failure.to_string().contains("secret"));
    assert_eq!(
        of_http("/api/v1/failures?user=ben")["items"],
        Value::Array(Vec::new())
    );
    assert_eq!(of_http("/api/v1/status")["logins"]["everybody"], "partly");
    let (status, said) = order(&stage.homing.site, &["why", "ann"]);
    assert_eq!(status, 0, "{said}");
    assert!(said.contains("the backend offers no TLS"), "{said}");
    let (_, all) = order(&stage.homing.site, &["why"]);
    assert!(all.contains("ann"), "{all}");
}

#[test]
fn a_wrong_password_is_nobodys_fault_but_the_readers() {
    let stage = stage();
    let (mut wrong, _) = Client::connect(stage.imap);
    assert!(wrong.ask("a LOGIN ann wrong").starts_with("a NO"));
    let of_http = |path: &str| -> Value { serde_json::from_str(&stage.http(path)).unwrap() };
    assert_eq!(
        of_http("/api/v1/failures")["items"][0]["reason"],
        "credentials"
    );
    assert_eq!(of_http("/api/v1/status")["logins"]["everybody"], "yes");
}

#[test]
fn how_long_logins_take_at_a_backend_is_told() {
    let stage = stage();
    let _ann = Client::log_in(stage.imap, "ann");
    let home = sessions(&stage, &[])[0]["backend"].clone();
    let home = home.as_str().unwrap();
    let backend: Value =
        serde_json::from_str(&stage.http(&format!("/api/v1/backends/{home}"))).unwrap();
    assert!(backend["login_us"].as_u64() > Some(0), "{backend}");
    assert_eq!(
        backend["login_us"], backend["login_p99_us"],
        "there was one"
    );
    let times = stage.metrics("homing_mail_backend_login_seconds{");
    assert_eq!(times.len(), 2, "{times:?}");
}

#[test]
fn a_reader_that_closes_during_the_handshake_is_counted_and_named() {
    let stage = stage();
    let mut socket = TcpStream::connect(stage.imap).unwrap();
    let (mut reader, _) = Client::over(socket.try_clone().unwrap());
    assert!(reader.ask("a STARTTLS").starts_with("a OK"));
    let name = ServerName::try_from("mail.example").unwrap();
    let mut tls = ClientConnection::new(Arc::new(trusting()), name).unwrap();
    tls.write_tls(&mut socket).unwrap();
    // The server has shown its certificate.
    socket.read_exact(&mut [0]).unwrap();
    drop((reader, socket));
    stage.homing.wait_said(
        "during the TLS handshake, the client offers TLS 1.3 (tls_handshake_not_finished): user=<>",
    );
    let labels = "protocol=\"imap\",version=\"TLS 1.3\",reason=\"closed\"";
    let metric = "homing_mail_tls_failures_total";
    stage.wait_metrics(metric, &[format!("{metric}{{{labels}}} 1.0")]);
}

/// Whether the kernel looks after a connection that is open: its timer, in `/proc/net/tcp`, is that of keepalive.
fn is_looked_after(is_meant: impl Fn(&str, &str) -> bool) -> bool {
    let sockets = std::fs::read_to_string("/proc/net/tcp").unwrap();
    sockets.lines().any(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        is_meant(fields[1], fields[2]) && fields[3] == "01" && fields[5].starts_with("02:")
    })
}

#[test]
fn the_kernel_notices_who_is_gone_on_both_sides_of_a_session() {
    let stage = stage();
    let _ann = Client::log_in(stage.imap, "ann");
    let home = sessions(&stage, &[])[0]["backend"].clone();
    let home: Ipv4Addr = home.as_str().unwrap().parse().unwrap();
    let shown = |ip: Ipv4Addr, port: u16| {
        let ip = u32::from_ne_bytes(ip.octets());
        format!("{ip:08X}:{port:04X}")
    };
    let backend = shown(home, 10143);
    let front = shown(stage.network.address(1), stage.imap.port());
    wait_until("the reader", || is_looked_after(|own, _| own == front));
    wait_until("the backend", || {
        is_looked_after(|_, other| other == backend)
    });
}

#[test]
fn a_session_keeps_the_place_of_its_user() {
    let stage = Stage::start(|site| lone(site).set("director_user_expire", "\"10 s\""));
    let home = |said: &[Value]| said[0]["backend"].as_str().map(str::to_owned);
    let first = Client::log_in(stage.imap, "ann");
    let chosen = home(&sessions(&stage, &["ann"])).expect("a backend");
    let backends = (11..19).map(|host| stage.network.address(host).to_string());
    let target = backends.into_iter().find(|it| *it != chosen);
    let target = target.expect("eight backends");
    let (status, said) = order(&stage.homing.site, &["move", "ann", &target]);
    assert_eq!(status, 0, "{said}");
    drop(first);
    let mut ann = Client::log_in(stage.imap, "ann");
    // A forgotten user would go back to where the hash ring says, and the session would end.
    thread::sleep(Duration::from_secs(15));
    assert_eq!(ann.ask("b NOOP"), "b OK done NOOP");
    assert_eq!(home(&sessions(&stage, &["ann"])), Some(target));
}

#[test]
fn a_greeting_that_comes_after_a_move_gets_no_login() {
    let stage = Stage::start(lone);
    let old = stage.home("ann");
    let new = (old + 1) % stage.backends.len();
    let target = stage.network.address(11 + u8::try_from(new).unwrap());
    let held = stage.backends[old].hold_greetings();
    let (mut ann, _) = Client::connect(stage.imap);
    ann.send(b"a LOGIN ann secret\r\n");
    wait_until("a connection to the old backend", || {
        stage.backends[old].ungreeted() > 0
    });
    give(&stage.homing, &["move", "ann", &target.to_string()]);
    drop(held);
    let answer = ann.line();
    assert!(answer.starts_with("a OK"), "{answer}");
    assert!(
        answer.trim_end().ends_with(&format!(" at {new}")),
        "{answer}"
    );
    assert_eq!(stage.backends[old].count_read("LOGIN \"ann\" "), 1);
}
