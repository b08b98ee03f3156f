//! Deliveries through a real proxy: each recipient's own answer, the spool, the limits, and moves.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;

use nix::sys::signal::Signal;
use socket2::{Domain, Socket, Type};

use crate::process::rig::client::Client;
use crate::process::rig::lmtp_backend::{
    Fault, Tier, codes, deliver, envelope, hello, send, wait_metric,
};
use crate::process::rig::stage::{give, list, order};
use homing_kit::standalone::line::Line;
use homing_kit::standalone::{SOON, wait_until};

const DUPLICATES: &str = "homing_lmtp_possible_duplicates_total";

/// Recipients for each of two backends. The hash follows the backends' addresses, which differ in each run.
fn names_for_both_backends() -> Vec<String> {
    (0..40).map(|at| format!("user{at}")).collect()
}

/// Numbered lines that begin with a dot: as they are sent behind DATA, and as they are meant.
fn dotted(lines: usize) -> (Vec<u8>, Vec<u8>) {
    let text = |dots: &str| String::from_iter((0..lines).map(|at| format!("{dots}{at:097}\r\n")));
    (text("..").into(), text(".").into())
}

#[test]
fn each_of_100_recipients_on_20_backends_gets_its_own_answer() {
    let (tier, site) = Tier::new(20);
    let proxy = site.set("lmtp_backend_timeout", "\"3 s\"").start();
    let mut client = tier.connect();
    let names: Vec<String> = (0..100).map(|at| format!("user{at}@example.org")).collect();
    assert_eq!(envelope(&mut client, &names), ["250"; 100]);
    let mut used = Vec::from_iter(names.iter().map(|it| tier.home(it).address));
    let homes = used.clone();
    used.sort();
    used.dedup();
    let faults = [
        (Fault::HangsAfterData, "451"),
        (Fault::ClosesAfterData, "451"),
        (Fault::Refuses, "552"),
    ];
    let fault_at = |home: SocketAddr| {
        used.iter()
            .zip(faults)
            .find(|it| *it.0 == home)
            .map(|it| it.1)
    };
    for backend in &tier.backends {
        backend.set(fault_at(backend.address).map_or(Fault::None, |it| it.0));
    }
    let (sent, meant) = dotted(1000);
    send(&mut client, &sent);
    let mut in_doubt = 0;
    for (name, home) in names.iter().zip(homes) {
        let (answer, code) = (client.line(), fault_at(home).map_or("250", |it| it.1));
        assert!(
            answer.starts_with(code) && answer.contains(&format!("<{name}>")),
            "{answer}"
        );
        let saved = tier.home(name).saved(name);
        assert_eq!(saved.len(), usize::from(code != "552"), "{name}");
        assert!(saved.iter().all(
            |it| it.starts_with(b"Received: from mta.example ([127.0.0.1])")
                && it.ends_with(&meant)
        ));
        in_doubt += u64::from(code == "451");
    }
    wait_metric(&proxy.site, DUPLICATES, in_doubt);
    assert_eq!(client.say("QUIT"), "221 2.0.0 Bye");
    assert!(client.is_cut_off());
    assert!(
        !list(&proxy, &["sessions"]).is_empty(),
        "one backend may still write"
    );
    tier.backends.iter().for_each(|it| it.set(Fault::None));
    wait_until("it has answered", || list(&proxy, &["sessions"]).is_empty());
}

#[test]
fn names_are_placed_as_logins_are_and_unknown_ones_do_not_stay() {
    let (tier, site) = Tier::new(8);
    std::fs::write(site.path("aliases"), "postmaster ann\n").unwrap();
    let aliases = format!("{:?}", site.path("aliases"));
    let site = site.set("auth_master_user_separator", "\"*\"");
    let proxy = site.set("username_alias_file", &aliases).start();
    let mut client = tier.connect();
    let names = [
        "ann",
        "ANN+lists",
        "unknown1",
        "\"ann\"",
        "postmaster",
        "unknown2",
    ];
    assert_eq!(
        envelope(&mut client, &names),
        ["250", "250", "550", "250", "250", "550"]
    );
    let sessions = list(&proxy, &["sessions"]);
    assert!(
        matches!(&sessions[..], [one] if one["protocol"] == "lmtp" && one["user"] == "ann"),
        "{sessions:?}"
    );
    client.send_raw(b"BDAT 3\r\nab\nBDAT 2 LAST\r\n.\n");
    assert_eq!(codes(&mut client, 5), ["250"; 5]);
    for name in ["ANN+lists", "\"ann\"", "postmaster"] {
        assert!(
            tier.home("ann").saved(name)[0].ends_with(b"+0000\r\nab\r\n.\r\n"),
            "{name}"
        );
    }
    assert_eq!((proxy.users(), list(&proxy, &["sessions"]).len()), (1, 0));
    wait_metric(
        &proxy.site,
        "homing_mail_requests_total{protocol=\"lmtp\",result=\"refused\"}",
        2,
    );
    assert!(
        proxy.log().contains("Sent message: 250 2.0.0 Saved"),
        "{}",
        proxy.log()
    );
    for user in ["ben", "cem", "dan"] {
        let names = ["", "+x*y"].map(|detail| format!("{user}{detail}@example.org"));
        for name in &names {
            assert!(deliver(&mut client, name, b"x\r\n").starts_with("250 "));
        }
        assert_eq!(tier.home(&names[0]).saved(&names[1]).len(), 1);
    }
}

#[test]
fn large_messages_go_through_a_file_and_limits_follow_a_reload() {
    let (tier, site) = Tier::new(2);
    let mut proxy = site.set("lmtp_spool_memory", "\"64 k\"").start();
    let mut client = tier.connect();
    let names = names_for_both_backends();
    assert_eq!(envelope(&mut client, &names), ["250"; 40]);
    assert!(tier.backends.iter().all(|it| it.has_read("RCPT")));
    tier.backends[0].set(Fault::HangsAfterData);
    let (sent, meant) = dotted(20_000);
    send(&mut client, &sent);
    wait_until("all have it", || {
        names.iter().all(|it| !tier.home(it).saved(it).is_empty())
    });
    let saved = tier.home("user0").saved("user0").remove(0);
    wait_metric(
        &proxy.site,
        "homing_lmtp_spool_bytes{place=\"file\"}",
        saved.len() as u64,
    );
    tier.backends[0].set(Fault::None);
    assert_eq!(codes(&mut client, 40), ["250"; 40]);
    assert!(
        saved.ends_with(&meant)
            && names
                .iter()
                .all(|it| tier.home(it).saved(it) == [saved.clone()])
    );
    wait_metric(&proxy.site, "homing_lmtp_spool_bytes{place=\"file\"}", 0);

    proxy.site.change("lmtp_spool_limit", "\"500 k\"");
    proxy.site.change("lmtp_max_message_size", "\"1 M\"");
    proxy.site.change("lmtp_max_recipients", "2");
    proxy.site.write();
    proxy.signal(Signal::SIGHUP);
    wait_until("the new size is offered", || {
        hello(&mut tier.connect()).contains(&"SIZE 1048576".to_owned())
    });
    proxy.wait_log("reload: done");
    let mut client = tier.connect();
    assert!(
        client
            .say("MAIL FROM:<> SIZE=1048577")
            .starts_with("552 5.3.4")
    );
    assert!(deliver(&mut client, "ann", &sent).starts_with("552 5.3.4"));
    assert!(deliver(&mut client, "ann", &dotted(7000).0).starts_with("452 4.3.1"));
    assert!(deliver(&mut client, "ann", &dotted(3000).0).starts_with("250 "));
    assert_eq!(tier.home("ann").saved("ann").len(), 1);
    assert_eq!(
        envelope(&mut client, &["ann", "ben", "cem"]),
        ["250", "250", "452"]
    );
}

#[test]
fn a_hanging_backend_occupies_no_more_than_its_cap_and_a_failover_resets_it() {
    let (tier, site) = Tier::new(2);
    let proxy = site.set("lmtp_backend_max_connections", "2").start();
    let mut hanging = [tier.hang("ann"), tier.hang("ann")];
    let home = tier.home("ann");
    let mut client = tier.connect();
    let names = [names_for_both_backends(), vec!["ann".into()]].concat();
    let answers = envelope(&mut client, &names);
    assert!(
        answers[40] == "451" && answers.contains(&"250".to_owned()),
        "{answers:?}"
    );
    assert!(!home.has_read("RCPT TO:<user"));
    wait_metric(&proxy.site, "homing_lmtp_backend_busy_total", 1);
    assert_eq!(client.say("RSET"), "250 2.0.0 OK");

    let ip = home.address.ip().to_string();
    give(&proxy, &["down", &ip]);
    give(&proxy, &["flush", "--force-flush", &ip]);
    for client in &mut hanging {
        assert!(
            client
                .line()
                .starts_with("451 4.4.0 <ann> Proxy failed (aborted")
        );
    }
    wait_until("the backend sees a reset", || home.was_reset());
    wait_metric(&proxy.site, DUPLICATES, 2);
    assert!(deliver(&mut client, "ann", b"again\r\n").starts_with("250 "));
    assert_eq!(home.saved("ann").len(), 2);
}

#[test]
fn a_client_that_leaves_before_its_answer_keeps_the_session_and_is_counted() {
    let (tier, site) = Tier::new(1);
    let proxy = site.start();
    wait_until("no backend has SMTPUTF8", || {
        !hello(&mut tier.connect()).contains(&"SMTPUTF8".to_owned())
    });
    let mut client = tier.hang("ann");
    client.finish_with(b"");
    assert_eq!(list(&proxy, &["sessions"]).len(), 1);
    tier.backends[0].set(Fault::None);
    assert!(client.line().starts_with("250 ") && client.is_cut_off());
    wait_metric(&proxy.site, DUPLICATES, 1);
}

#[test]
fn only_allowed_networks_and_the_unix_socket_are_served_and_leave_lets_a_delivery_finish() {
    let (tier, site) = Tier::new(2);
    let path = site.path("lmtp");
    let site = site.set("login_trusted_networks", "\"127.0.0.1\"");
    let mut proxy = site
        .append(&format!("[[listener]]\ntype = \"lmtp\"\npath = {path:?}\n"))
        .start();
    let stranger = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    stranger
        .bind(&SocketAddr::from((tier.network.address(99), 0)).into())
        .unwrap();
    stranger.connect(&tier.lmtp.into()).unwrap();
    let (mut stranger, greeting) = Client::over(TcpStream::from(stranger));
    assert!(greeting.starts_with("421 ") && stranger.is_cut_off());
    proxy.wait_log("it is not in allow of the listener");

    wait_until("the backend with SMTPUTF8 has answered", || {
        hello(&mut tier.connect()).contains(&"SMTPUTF8".to_owned())
    });
    let mut client = tier.connect();
    assert!(client.say("STARTTLS").starts_with("220 "));
    let (mut client, _) = client.begin_tls("proxy.example.org");
    assert!(
        client
            .say("XCLIENT ADDR=192.0.2.9 PORT=4711 TTL=3")
            .starts_with("220 ")
    );
    assert!(!hello(&mut client).contains(&"STARTTLS".to_owned()));
    // The hash gives some of them to backend 0, which alone has XCLIENT.
    let users = names_for_both_backends();
    assert_eq!(envelope(&mut client, &users), ["250"; 40]);
    let xclient = "XCLIENT HELO=mta.example TTL=2 PORT=4711 ADDR=192.0.2.9";
    assert!(tier.backends[0].has_read(xclient));
    assert_eq!(client.say("RSET"), "250 2.0.0 OK");

    let delivery = "LHLO mta\r\nMAIL FROM:<>\r\nRCPT TO:<eve>\r\nBDAT 1 LAST\r\nxQUIT\r\n";
    let over_path = |commands: &str| {
        let (mut socket, mut answers) = (UnixStream::connect(&path).unwrap(), String::new());
        socket.set_read_timeout(Some(SOON)).unwrap();
        // A proxy that has left may have closed by now.
        let _ = socket.write_all(commands.as_bytes());
        let _ = socket.read_to_string(&mut answers);
        answers
    };
    assert!(over_path(delivery).contains("\r\n250 2.0.0 <eve> "));
    let mut hanging = tier.hang("ann");
    std::thread::scope(|scope| {
        scope.spawn(|| give(&proxy, &["leave"]));
        assert!(client.line().starts_with("421 4.3.2 ") && client.is_cut_off());
        wait_until("the socket turns clients away", || {
            over_path("QUIT\r\n").starts_with("421 ")
        });
        tier.home("ann").set(Fault::None);
        assert_eq!(codes(&mut hanging, 2), ["250", "421"]);
    });
    give(&proxy, &["join"]);
    assert!(over_path(delivery).contains("\r\n250 2.0.0 <eve> "));
}

#[test]
fn an_upgrade_and_a_stop_let_a_delivery_finish() {
    let (tier, site) = Tier::new(1);
    let mut line = Line::start(site);
    for is_upgrade in [true, false] {
        let (mut idle, mut hanging) = (tier.connect(), tier.hang("ann"));
        match is_upgrade {
            true => drop(line.succeed()),
            false => line.signal(Signal::SIGTERM),
        }
        assert!(idle.line().starts_with("421 4.3.2 "));
        tier.backends[0].set(Fault::None);
        assert_eq!(codes(&mut hanging, 2), ["250", "421"]);
    }
    assert_eq!(tier.backends[0].saved("ann").len(), 2);
}

#[test]
fn a_proxy_that_stood_still_delivers_nothing_for_a_user_who_was_moved() {
    let (tier, _) = Tier::new(3);
    let proxies = tier.ring(|site| site);
    let mut client = tier.connect();
    assert_eq!(envelope(&mut client, &["ann"]), ["250"]);
    assert_eq!(client.say("DATA"), "354 OK");
    wait_until("the ring knows the user", || proxies[1].users() == 1);
    let old = tier.home("ann");
    let new = tier
        .backends
        .iter()
        .find(|it| it.address != old.address)
        .unwrap();

    proxies[0].signal(Signal::SIGSTOP);
    wait_until("the ring has given it up", || {
        order(&proxies[1].site, &["kick", "cleo"])
            .1
            .contains("not confirmed by")
    });
    give(&proxies[1], &["move", "ann", &new.address.ip().to_string()]);
    client.send_raw(b"stale\r\n.\r\n");
    proxies[0].signal(Signal::SIGCONT);

    assert!(client.line().starts_with("451 "));
    assert!(deliver(&mut client, "ann", b"again\r\n").starts_with("250 "));
    assert_eq!((old.saved("ann").len(), new.saved("ann").len()), (0, 1));
}

#[test]
fn a_fenced_proxy_resets_its_deliveries_and_defers_new_ones() {
    let (tier, _) = Tier::new(3);
    let mut proxies = tier.ring(|site| site.set("director_fencing", "true"));
    wait_until("it has a lease", || {
        envelope(&mut tier.connect(), &["ann"]) == ["250"]
    });
    let mut client = tier.hang("ann");
    proxies[1..].iter_mut().for_each(|it| it.kill());
    assert!(
        client
            .line()
            .starts_with("451 4.4.0 <ann> Proxy failed (aborted")
    );
    wait_until("the backend sees a reset", || tier.home("ann").was_reset());
    assert_eq!(envelope(&mut client, &["ann"]), ["451"]);
}

#[cfg(feature = "interop")]
mod interop {
    use std::process::Command;

    use super::*;

    /// Needs root: the proxy has a small file system of its own.
    #[test]
    fn a_full_disk_defers_the_message_and_the_next_one_is_delivered() {
        let (tier, mut site) = Tier::new(1);
        let spool = site.path("spool");
        std::fs::create_dir(&spool).unwrap();
        site.change("lmtp_spool_dir", &format!("{spool:?}"));
        site.change("lmtp_spool_memory", "0");
        site.write();
        let (plain, mut command) = (site.command(), Command::new("unshare"));
        let script = "mount -t tmpfs -o size=512k,mode=1777 spool \"$0\" && exec \"$@\"";
        command
            .args(["--mount", "sh", "-c", script])
            .arg(spool)
            .arg(plain.get_program())
            .args(plain.get_args());
        let mut proxy = homing_kit::standalone::Homing::start(site, command);
        let mut client = tier.connect();
        assert!(deliver(&mut client, "ann", &dotted(20_000).0).starts_with("452 4.3.1"));
        proxy.wait_log("No space left on device");
        assert!(deliver(&mut client, "ann", &dotted(3000).0).starts_with("250 "));
        assert_eq!(tier.backends[0].saved("ann").len(), 1);
        wait_metric(&proxy.site, "homing_lmtp_spool_failures_total", 1);
    }
}
