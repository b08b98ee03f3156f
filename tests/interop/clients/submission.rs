//! Programs that people send their mail with, at Homing itself, before backends of both kinds: those that hold mailboxes,
//! and Postfix, which holds none.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::thread;

use crate::interop::clients::senders::{Letter, MECHANISMS, SENDERS};
use crate::interop::delivery::postfix::{CONNECTIONS, Postfix};
use crate::interop::login::mail_proxy::{BY_DEFAULT, BY_EPOLL};
use crate::interop::rig::cases::{ALL_23, ALL_24};
use crate::interop::rig::mail_only as lone;
use homing_kit::e2e::{
    Case, Client, DirectorPlacement, DirectorTier, DirectorTierSpec, PATIENCE, Relay, Site, User,
    wait_until,
};

#[test]
fn programs_send_mail_through_dovecot_23() {
    through_dovecot(ALL_23, BY_DEFAULT);
}

#[test]
fn programs_send_mail_through_dovecot_24() {
    through_dovecot(ALL_24, BY_EPOLL);
}

fn through_dovecot(case: Case, director_settings: &'static str) {
    let spec = DirectorTierSpec {
        director_settings,
        ..DirectorTierSpec::new(
            case.homing(DirectorPlacement::SystemdLike),
            vec![User::proxied("ann")],
        )
    };
    let tier = DirectorTier::start(&spec);
    let server = (tier.site.address(31), 1587).into();
    send_all(&tier.site, &tier.relay, server, "dovecot");
    wrong_passwords(&tier.site, server);
    assert!(!tier.relay.has_read("a guess"));
}

/// Every program sends a message by every mechanism. Each program has an address of its own.
fn send_all(site: &Site, relay: &Relay, server: SocketAddr, by: &str) {
    for (number, (program, send)) in (101..).zip(SENDERS) {
        for mechanism in MECHANISMS {
            let letter = Letter {
                server,
                from: site.address(number),
                password: site.password.clone(),
                mechanism,
                subject: format!("{program} says hello by {mechanism} and {by}"),
            };
            let sent = send(&letter, site.path());
            assert_eq!(sent, Ok(()), "{}", letter.subject);
            wait_until(&letter.subject, PATIENCE, || {
                relay.has_read(&letter.subject)
            });
        }
    }
}

/// Every program guesses a password, all at the same time: an answer takes two seconds.
fn wrong_passwords(site: &Site, server: SocketAddr) {
    thread::scope(|scope| {
        for (number, (program, send)) in (101..).zip(SENDERS) {
            scope.spawn(move || {
                let directory = site.path().join(program);
                fs::create_dir_all(&directory).expect("a directory");
                let letter = Letter {
                    server,
                    from: site.address(number),
                    password: "wrong".to_owned(),
                    mechanism: "PLAIN",
                    subject: "a guess".to_owned(),
                };
                let said = send(&letter, &directory).expect_err("the password is wrong");
                assert!(said.contains("535"), "{program}: {said}");
                assert!(said.contains("Authentication failed."), "{program}: {said}");
            });
        }
    });
}

#[test]
fn programs_send_mail_through_postfix() {
    let site = Site::new();
    let relay = Relay::start(site.address(9));
    let proxy = site.address(31);
    let postfix = Postfix::start(&site, Ipv4Addr::LOCALHOST, relay.address);
    let [trusting, other] = [(1587, postfix.trusting), (2587, postfix.other)].map(|(port, server)| {
        format!("[[listener]]\ntype = \"submission\"\naddress = \"{proxy}:{port}\"\nbackends = \"{server}\"\n")
    });
    let nobody = site.address(11);
    let _homing = lone::start(
        &site,
        &format!("director_mail_servers = \"{nobody}\"\n{trusting}{other}"),
    );
    send_all(&site, &relay, (proxy, 1587).into(), "postfix");
    // Also in what Postfix decides by: the proxy's own name is localhost.
    for (number, (program, _)) in (101..).zip(SENDERS) {
        let line = format!(": client=unknown[{}], sasl_", site.address(number));
        let log = postfix.log();
        assert_eq!(log.matches(&line).count(), MECHANISMS.len(), "{program}");
    }
    every_client_counts_by_itself(&site, (proxy, 1587).into());
    wrong_passwords(&site, (proxy, 1587).into());
    // Postfix counts the commands of a session when it is over.
    let is_refused = |line: &&str| line.contains(" auth=0/1 ");
    wait_until("Postfix has refused all", PATIENCE, || {
        postfix.log().lines().filter(is_refused).count() == SENDERS.len()
    });
    let log = postfix.log();
    let mut refused = log.lines().filter(is_refused);
    assert!(refused.all(|line| !line.contains(" mail=")), "{log}");
    send_all(&site, &relay, (proxy, 2587).into(), "postfix without trust");
    let line = ": client=localhost[127.0.0.1], sasl_";
    let count = SENDERS.len() * MECHANISMS.len();
    wait_until("Postfix has logged all", PATIENCE, || {
        postfix.log().matches(line).count() == count
    });
}

/// More clients have sessions than one of them could have alone.
fn every_client_counts_by_itself(site: &Site, server: SocketAddr) {
    let mut client = Client::new();
    for host in (111..).take(CONNECTIONS + 1) {
        let letter = Letter {
            server,
            from: site.address(host),
            password: site.password.clone(),
            mechanism: "PLAIN",
            subject: String::new(),
        };
        let answer = client.ask(&letter.order("submission.open"));
        assert_eq!(answer["ok"], true, "{answer}");
    }
}
