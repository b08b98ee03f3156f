//! Accounts under a brute force attack: how operators learn of them, and who is slowed.

use std::io::{BufRead, BufReader, Write};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use homing_kit::base64::base64;
use nix::sys::signal::Signal;

use crate::process::brute_force::penalties::{refusing, send};
use crate::process::limits::login_storms::address;
use crate::process::limits::silent_clients::connect_from;
use crate::process::rig::stage::{Ground, Stage, list, lone, metric, open_to_all, order};
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::line::Line;
use homing_kit::standalone::wait_until;
use homing_kit::tier::Tier;

#[test]
fn every_proxy_shows_an_attack_and_by_default_does_not_slow_it() {
    let tier = Tier::builder()
        .proxies(3)
        .imap_backends(3)
        .set("log_level", "\"info\"")
        // Only the proxy without clients would slow it.
        .configure(|site, proxy| match proxy.number {
            2 => site.set("brute_force", "\"slow\""),
            _ => site,
        })
        .start();
    tier.wait_for_neighbours();
    let proxies = &tier.proxies;
    let imap = |n: usize| tier.imap(n % 2);
    // A phone with an old password, on the road. Then a bot. Proxy 2 gets none of them.
    let phone = (0..12).map(|n| send(imap(n), n, "ben", "old"));
    let bots = (0..12).map(|n| {
        send(
            imap(n),
            100 + n,
            ["ann", "ANN"][n % 3 / 2],
            &format!("guess{n}"),
        )
    });
    for mut client in Vec::from_iter(phone.chain(bots)) {
        assert!(client.line().starts_with("a NO"));
    }
    for proxy in proxies {
        proxy.wait_said("brute force: account <ann> is under attack");
        assert_eq!(
            metric(&proxy.site, "homing_mail_accounts_under_attack"),
            1.0
        );
        assert_eq!(metric(&proxy.site, "homing_mail_attacks_total"), 1.0);
    }
    let [attack] = &list(&proxies[2], &["why", "--attacks"])[..] else {
        panic!("ben's phone is no attack");
    };
    assert!(
        attack["user"] == "ann" && attack["is_slowed"] == true,
        "{attack}"
    );
    assert_eq!(
        list(&proxies[2], &["why", "Ann"])[0]["attack"]["user"],
        "ann"
    );
    assert!(list(&proxies[2], &["why", "ben"])[0]["attack"].is_null());
    proxies[2].wait_said("does not slow attacks, and this proxy does");
    let said = |words| order(&proxies[2].site, words).1;
    assert!(said(&["why", "ann"]).contains("\nunder attack:   since "));
    assert!(said(&["why"]).contains("1 account under a brute force attack"));

    for n in 0..3 {
        assert!(
            send(imap(0), 200 + n, "ann", "more")
                .line()
                .starts_with("a NO")
        );
    }
    assert_eq!(
        metric(&proxies[0].site, "homing_mail_logins_slowed_total"),
        0.0
    );
}

#[test]
fn slowing_begins_at_a_reload_outlasts_an_upgrade_and_spares_the_owner() {
    let ground = Ground::new(1, |at, address| Backend::start(address, OFFER, at));
    let (imap, backend) = (ground.imap, &ground.backends[0]);
    let webmail = format!("\"{}\"", address(1));
    let mut line = Line::start(lone(ground.site).set("mail_unlimited_networks", &webmail));
    let log_in = |from| assert!(send(imap, from, "ann", "secret").line().starts_with("a OK"));
    [0, 1].into_iter().for_each(log_in);
    let guess = |n: usize| send(imap, 100 + n, "ann", &format!("guess{n}"));
    let _first = Vec::from_iter((0..10).map(guess));
    wait_until("the attack is noticed", || {
        line.log().contains("is under attack")
    });
    line.site.change("brute_force", "\"slow\"");
    line.site.write();
    line.signal(Signal::SIGHUP);
    wait_until("the reload", || {
        order(&line.site, &["why", "ann"])
            .1
            .contains("new addresses are slowed")
    });
    line.upgrade();

    let _bots = Vec::from_iter((10..40).map(guess));
    wait_until("the bots wait", || {
        metric(&line.site, "homing_mail_logins_slowed_total") >= 20.0
    });
    // If these were slowed, a guess would pass before each.
    (0..20).for_each(|n| log_in(n % 2));
    assert!(backend.count_read("guess") < 20);
}

#[test]
fn a_name_in_the_answer_to_a_challenge_is_slowed_before_its_proof_is_checked() {
    let mut proofs = Arc::default();
    let stage = Stage::with_offers(&[OFFER], |site| {
        open_to_all(&site);
        proofs = refusing(&site.path("auth-login"), |mut stream, count| {
            let greeting = str::from_utf8(crate::process::login::dovecot_auth::GREETING).unwrap();
            stream.write_all(greeting.replace("SCRAM-SHA-256", "CRAM-MD5").as_bytes())?;
            for line in BufReader::new(stream.try_clone()?).lines() {
                match line?.split('\t').collect::<Vec<_>>()[..] {
                    ["AUTH", id, ..] => writeln!(stream, "CONT\t{id}\t{}", base64("<1@x>"))?,
                    ["CONT", id, ..] => {
                        count.fetch_add(1, Ordering::Relaxed);
                        writeln!(stream, "FAIL\t{id}\tuser=ann")?;
                    }
                    _ => {}
                }
            }
            Ok(())
        });
        lone(site)
            .set("mail_auth", "\"dovecot\"")
            .set("brute_force", "\"slow\"")
    });
    wait_until("it is offered", || {
        Client::connect(stage.imap).1.contains("CRAM-MD5")
    });
    let guess = |n: usize| {
        let (mut client, _) = Client::over(connect_from(address(n), stage.imap));
        assert!(client.ask("a AUTHENTICATE CRAM-MD5").starts_with("+ "));
        client.send_raw(format!("{}\r\n", base64(format!("Ann {n:032}"))).as_bytes());
        client
    };
    let _first = Vec::from_iter((0..10).map(guess));
    stage.homing.wait_said("account <ann> is under attack");
    let mut bots = Vec::from_iter((10..40).map(guess));
    wait_until("the bots wait", || {
        metric(&stage.homing.site, "homing_mail_logins_slowed_total") >= 20.0
    });
    assert!(proofs.load(Ordering::Relaxed) < 20);
    // One that has waited gets its turn.
    wait_until("the second turn", || proofs.load(Ordering::Relaxed) >= 12);
    assert!(bots[0].line().starts_with("a NO"));
}

/// `make test-brute-force`.
#[cfg(feature = "interop")]
mod a_million {
    use std::net::{Ipv4Addr, TcpStream};
    use std::process::Command;

    use super::*;
    use crate::process::brute_force::penalties::refuse_as_nginx;
    use homing_kit::standalone::Homing;
    use homing_kit::standalone::homing::PROGRAM;

    const ADDRESSES: u32 = 1_000_000;
    /// Guesses that are under way at a time.
    const BATCH: u32 = 200;

    #[test]
    fn guessing_addresses_take_bounded_memory() {
        let ground = Ground::new(1, |at, address| Backend::start(address, OFFER, at));
        let (site, imap) = (lone(ground.site), ground.imap);
        open_to_all(&site);
        let checked = refusing(&site.path("auth"), refuse_as_nginx);
        let auth = format!("\"unix:{}:/mail\"", site.path("auth").display());
        let site = site
            .set("mail_auth", &auth)
            .set("log_level", "\"error,homing_daemon=info\"");
        site.write();
        let mut command = Command::new(std::env::var("HOMING").unwrap_or(PROGRAM.to_owned()));
        command.args(site.command().get_args());
        let homing = Homing::start(site, command);

        // Each account is attacked by twelve addresses, so all tables fill.
        let guess = |n: u32| -> TcpStream {
            let mut socket = connect_from(Ipv4Addr::from_bits(0x7f40_0000 + n), imap);
            socket
                .write_all(format!("a LOGIN user{} guess{n}\r\n", n / 12).as_bytes())
                .unwrap();
            socket
        };
        let (start, mut memory) = (homing.memory(), Vec::new());
        for first in (0..ADDRESSES).step_by(BATCH as usize) {
            let _open = Vec::from_iter((first..first + BATCH).map(guess));
            let end = first + BATCH;
            wait_until(&format!("{end} are checked"), || {
                checked.load(Ordering::Relaxed) >= end as usize
            });
            memory.extend(
                end.is_multiple_of(ADDRESSES / 10)
                    .then(|| homing.memory() - start),
            );
        }
        println!("KiB more than at the start, after each tenth: {memory:?}");
        assert!(metric(&homing.site, "homing_mail_accounts_under_attack") > 30_000.0);
        assert!(
            memory[9] < 64 << 10 && memory[9] < memory[4] + (8 << 10),
            "{memory:?}"
        );
    }
}
