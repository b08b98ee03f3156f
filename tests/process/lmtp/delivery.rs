//! Deliveries through a real proxy: each recipient's own answer, the spool, the limits, and moves.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use nix::sys::signal::Signal;
use socket2::{Domain, Socket, Type};

use crate::process::rig::lmtp_backend::{
    Fault, codes, connect, deliver, envelope, hang, hello, home, lmtp_ring, lmtp_tier, send,
    wait_metric,
};
use crate::process::rig::stage::{give, list, order};
use homing_kit::standalone::client::Client;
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

/// The responses are Dovecot's.
#[test]
fn a_full_disk_is_a_fault_of_the_backend_and_full_mailboxes_are_none() {
    let tier = lmtp_tier(1).start();
    let site = &tier.proxies[0].site;
    let mut client = connect(&tier);
    let mut fail = |response: &'static str, names: &[&str]| {
        tier.backends[0].set(Fault::Responds(response));
        for name in names {
            assert_eq!(deliver(&mut client, name, b"text\r\n")[..9], response[..9]);
        }
    };
    for response in [
        "452 4.2.2 Quota exceeded (mailbox for user is full)",
        "452 4.2.2 Not enough disk quota",
        "552 5.2.2 Quota exceeded (mailbox for user is full)",
        "451 4.3.0 Too many concurrent deliveries for user",
    ] {
        fail(response, &["ann", "ben", "cid"]);
    }
    fail("451 4.2.0 Internal error occurred.", &["dan", "Dan", "eve"]);
    let deferred = |cause| format!("homing_mail_deliveries_deferred_total{{cause=\"{cause}\"}}");
    wait_metric(site, &deferred("quota"), 9);
    wait_metric(site, &deferred("backend"), 3);
    wait_metric(site, "homing_tier_verdict{answer=\"partly\"}", 1);
    wait_metric(site, "homing_tier_affected_users", 2);
}

#[test]
fn each_of_100_recipients_on_20_backends_gets_its_own_answer() {
    let tier = lmtp_tier(20).set("lmtp_backend_timeout", "\"3 s\"").start();
    let proxy = &tier.proxies[0];
    let mut client = connect(&tier);
    let names: Vec<String> = (0..100).map(|at| format!("user{at}@example.org")).collect();
    assert_eq!(envelope(&mut client, &names), ["250"; 100]);
    let mut used = Vec::from_iter(names.iter().map(|it| home(&tier, it).address));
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
    for (name, address) in names.iter().zip(homes) {
        let (answer, code) = (client.line(), fault_at(address).map_or("250", |it| it.1));
        assert!(
            answer.starts_with(code) && answer.contains(&format!("<{name}>")),
            "{answer}"
        );
        let saved = home(&tier, name).saved(name);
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
        !list(proxy, &["user", "sessions", "--local"]).is_empty(),
        "one backend may still write"
    );
    tier.backends.iter().for_each(|it| it.set(Fault::None));
    wait_until("it has answered", || {
        list(proxy, &["user", "sessions", "--local"]).is_empty()
    });
}

#[test]
fn names_are_placed_as_logins_are_and_unknown_ones_do_not_stay() {
    let tier = lmtp_tier(8)
        .set("auth_master_user_separator", "\"*\"")
        .set_file("username_alias_file", "aliases", "postmaster ann\n")
        .start();
    let proxy = &tier.proxies[0];
    let mut client = connect(&tier);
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
    let sessions = list(proxy, &["user", "sessions", "--local"]);
    assert!(
        matches!(&sessions[..], [one] if one["protocol"] == "lmtp" && one["user"] == "ann"),
        "{sessions:?}"
    );
    client.send_raw(b"BDAT 3\r\nab\nBDAT 2 LAST\r\n.\n");
    assert_eq!(codes(&mut client, 5), ["250"; 5]);
    for name in ["ANN+lists", "\"ann\"", "postmaster"] {
        assert!(
            home(&tier, "ann").saved(name)[0].ends_with(b"+0000\r\nab\r\n.\r\n"),
            "{name}"
        );
    }
    assert_eq!(
        (
            proxy.users(),
            list(proxy, &["user", "sessions", "--local"]).len()
        ),
        (1, 0)
    );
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
        assert_eq!(home(&tier, &names[0]).saved(&names[1]).len(), 1);
    }
}

#[test]
fn large_messages_go_through_a_file_and_limits_follow_a_reload() {
    let mut tier = lmtp_tier(2).set("lmtp_spool_memory", "\"64 k\"").start();
    let proxy = &tier.proxies[0];
    let mut client = connect(&tier);
    let names = names_for_both_backends();
    assert_eq!(envelope(&mut client, &names), ["250"; 40]);
    assert!(tier.backends.iter().all(|it| it.has_read("RCPT")));
    tier.backends[0].set(Fault::HangsAfterData);
    let (sent, meant) = dotted(20_000);
    send(&mut client, &sent);
    wait_until("all have it", || {
        names.iter().all(|it| !home(&tier, it).saved(it).is_empty())
    });
    let saved = home(&tier, "user0").saved("user0").remove(0);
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
                .all(|it| home(&tier, it).saved(it) == [saved.clone()])
    );
    wait_metric(&proxy.site, "homing_lmtp_spool_bytes{place=\"file\"}", 0);

    let site = &mut tier.proxies[0].site;
    site.change("lmtp_spool_limit", "\"500 k\"");
    site.change("lmtp_max_message_size", "\"1 M\"");
    site.change("lmtp_max_recipients", "2");
    site.write();
    tier.proxies[0].signal(Signal::SIGHUP);
    wait_until("the new size is offered", || {
        hello(&mut connect(&tier)).contains(&"SIZE 1048576".to_owned())
    });
    tier.proxies[0].wait_said("reload: done");
    let mut client = connect(&tier);
    assert!(
        client
            .say("MAIL FROM:<> SIZE=1048577")
            .starts_with("552 5.3.4")
    );
    assert!(deliver(&mut client, "ann", &sent).starts_with("552 5.3.4"));
    assert!(deliver(&mut client, "ann", &dotted(7000).0).starts_with("452 4.3.1"));
    assert!(deliver(&mut client, "ann", &dotted(3000).0).starts_with("250 "));
    assert_eq!(home(&tier, "ann").saved("ann").len(), 1);
    assert_eq!(
        envelope(&mut client, &["ann", "ben", "cem"]),
        ["250", "250", "452"]
    );
}

#[test]
fn a_hanging_backend_occupies_no_more_than_its_cap_and_a_failover_resets_it() {
    let tier = lmtp_tier(2)
        .set("lmtp_backend_max_connections", "2")
        .start();
    let proxy = &tier.proxies[0];
    let mut hanging = [hang(&tier, "ann"), hang(&tier, "ann")];
    let home = home(&tier, "ann");
    let mut client = connect(&tier);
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
    give(proxy, &["down", &ip]);
    give(proxy, &["flush", "--force-flush", &ip]);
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
    let tier = lmtp_tier(1).start();
    let proxy = &tier.proxies[0];
    wait_until("no backend has SMTPUTF8", || {
        !hello(&mut connect(&tier)).contains(&"SMTPUTF8".to_owned())
    });
    let mut client = hang(&tier, "ann");
    client.finish_with(b"");
    assert_eq!(list(proxy, &["user", "sessions", "--local"]).len(), 1);
    tier.backends[0].set(Fault::None);
    assert!(client.line().starts_with("250 ") && client.is_cut_off());
    wait_metric(&proxy.site, DUPLICATES, 1);
}

#[test]
fn only_allowed_networks_and_the_unix_socket_are_served_and_leave_lets_a_delivery_finish() {
    let tier = lmtp_tier(2)
        .set("login_trusted_networks", "\"127.0.0.1\"")
        .configure(|site, _| site.listen_unix("lmtp", "lmtp"))
        .start();
    let proxy = &tier.proxies[0];
    let path = proxy.site.path("lmtp");
    let stranger = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    stranger
        .bind(&SocketAddr::from((tier.site.address(99), 0)).into())
        .unwrap();
    stranger.connect(&tier.lmtp(0).into()).unwrap();
    let (mut stranger, greeting) = Client::over(TcpStream::from(stranger));
    assert!(greeting.starts_with("421 ") && stranger.is_cut_off());
    proxy.wait_said("it is not in allow of the listener");

    wait_until("the backend with SMTPUTF8 has answered", || {
        hello(&mut connect(&tier)).contains(&"SMTPUTF8".to_owned())
    });
    let mut client = connect(&tier);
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
    let mut hanging = hang(&tier, "ann");
    std::thread::scope(|scope| {
        scope.spawn(|| give(proxy, &["leave"]));
        assert!(client.line().starts_with("421 4.3.2 ") && client.is_cut_off());
        wait_until("the socket turns clients away", || {
            over_path("QUIT\r\n").starts_with("421 ")
        });
        home(&tier, "ann").set(Fault::None);
        assert_eq!(codes(&mut hanging, 2), ["250", "421"]);
    });
    give(proxy, &["proxy", "resume"]);
    assert!(over_path(delivery).contains("\r\n250 2.0.0 <eve> "));
}

#[test]
fn an_upgrade_and_a_stop_let_a_delivery_finish() {
    let mut tier = lmtp_tier(1).start_upgradable();
    for is_upgrade in [true, false] {
        let (mut idle, mut hanging) = (connect(&tier), hang(&tier, "ann"));
        match is_upgrade {
            true => drop(tier.proxies[0].succeed()),
            false => tier.proxies[0].signal(Signal::SIGTERM),
        }
        assert!(idle.line().starts_with("421 4.3.2 "));
        tier.backends[0].set(Fault::None);
        assert_eq!(codes(&mut hanging, 2), ["250", "421"]);
    }
    assert_eq!(tier.backends[0].saved("ann").len(), 2);
}

#[test]
fn a_proxy_that_stood_still_delivers_nothing_for_a_user_who_was_moved() {
    let builder = lmtp_ring(3, 3).set("director_fencing", "false");
    let tier = builder.set("health_act", "false").start();
    let proxies = &tier.proxies;
    let mut client = connect(&tier);
    assert_eq!(envelope(&mut client, &["ann"]), ["250"]);
    assert_eq!(client.say("DATA"), "354 OK");
    wait_until("the ring knows the user", || proxies[1].users() == 1);
    let old = home(&tier, "ann");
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
    let mut tier = lmtp_ring(3, 3)
        .set("health_act", "false")
        .set("director_fencing", "true")
        .start();
    wait_until("it has a lease", || {
        envelope(&mut connect(&tier), &["ann"]) == ["250"]
    });
    let mut client = hang(&tier, "ann");
    let is_elsewhere = |name: &String| {
        assert_eq!(envelope(&mut connect(&tier), &[name]), ["250"]);
        home(&tier, name).address != home(&tier, "ann").address
    };
    let other = names_for_both_backends()
        .into_iter()
        .find(is_elsewhere)
        .unwrap();
    tier.proxies[1..].iter_mut().for_each(|it| it.kill());
    let mut steady = connect(&tier);
    wait_until("a reused connection carries no more mail", || {
        // Often enough to keep the connection, which is then idle when the lease lapses.
        std::thread::sleep(Duration::from_millis(200));
        envelope(&mut steady, &[&other]) == ["451"] || {
            send(&mut steady, b"hello\r\n");
            codes(&mut steady, 1) == ["451"]
        }
    });
    wait_metric(
        &tier.proxies[0].site,
        "homing_lmtp_backend_idle_connections",
        0,
    );
    assert!(
        client
            .line()
            .starts_with("451 4.4.0 <ann> Proxy failed (aborted")
    );
    wait_until("the backend sees a reset", || {
        home(&tier, "ann").was_reset()
    });
    assert_eq!(envelope(&mut client, &["ann"]), ["451"]);
}

#[cfg(feature = "interop")]
mod interop {
    use std::process::Command;

    use super::*;

    /// Needs root: the proxy has a small file system of its own.
    #[test]
    fn a_full_disk_defers_the_message_and_the_next_one_is_delivered() {
        let tier = lmtp_tier(1)
            .set_path("lmtp_spool_dir", "spool")
            .set("lmtp_spool_memory", "0")
            .without_proxies();
        let site = tier.settings(0);
        let spool = site.path("spool");
        std::fs::create_dir(&spool).unwrap();
        site.write();
        let (plain, mut command) = (site.command(), Command::new("unshare"));
        let script = "mount -t tmpfs -o size=512k,mode=1777 spool \"$0\" && exec \"$@\"";
        command
            .args(["--mount", "sh", "-c", script])
            .arg(spool)
            .arg(plain.get_program())
            .args(plain.get_args());
        let mut proxy = homing_kit::standalone::Homing::start(site, command);
        let mut client = connect(&tier);
        assert!(deliver(&mut client, "ann", &dotted(20_000).0).starts_with("452 4.3.1"));
        proxy.wait_log("No space left on device");
        assert!(deliver(&mut client, "ann", &dotted(3000).0).starts_with("250 "));
        assert_eq!(tier.backends[0].saved("ann").len(), 1);
        wait_metric(&proxy.site, "homing_lmtp_spool_failures_total", 1);
    }
}
