//! Postfix delivers through two proxies to a Dovecot 2.3 and a 2.4, whose Sieve filters take 3 s for each recipient.

use std::fs::{self, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::time::Duration;

use homing_kit::manual::block;
use homing_kit::standalone::line::Line;
use homing_kit::tier::Tier;

use crate::interop::rig::plain_client::PlainClient;
use homing_kit::e2e::{
    Dovecot, LoginMode, PATIENCE, PostfixInstance, Site, Version, make_mail_dir, start_dovecot,
    wait_until,
};

const FILTER_TIME: Duration = Duration::from_secs(3);

/// A backend, which has all users of one domain.
struct Home {
    domain: &'static str,
    host: u8,
    version: Version,
    /// Runs `@FILTERS@/slow.sieve` for each recipient.
    sieve: &'static str,
}

const HOMES: [Home; 2] = [
    Home {
        domain: "example.org",
        host: 11,
        version: Version::V23,
        sieve: "
protocol lmtp {
  mail_plugins = sieve
}
plugin {
  sieve_before = @FILTERS@/slow.sieve
  sieve_plugins = sieve_extprograms
  sieve_global_extensions = +vnd.dovecot.execute
  sieve_execute_bin_dir = @FILTERS@
}
",
    },
    Home {
        domain: "example.net",
        host: 12,
        version: Version::V24,
        sieve: "
protocol lmtp {
  mail_plugins {
    sieve = yes
  }
}
sieve_script slow {
  type = before
  path = @FILTERS@/slow.sieve
}
sieve_plugins {
  sieve_extprograms = yes
}
sieve_global_extensions {
  vnd.dovecot.execute = yes
}
sieve_execute_bin_dir = @FILTERS@
",
    },
];

impl Home {
    fn mail_dir(&self, site: &Site) -> PathBuf {
        site.path().join(format!("mail-{}", self.host))
    }

    /// Has the filter, and the file `runs` with a line for each time that it has begun.
    fn filter_dir(&self, site: &Site) -> PathBuf {
        site.path().join(format!("filters-{}", self.host))
    }

    fn users(&self, count: usize) -> Vec<String> {
        let user = |number| format!("user{number}@{}", self.domain);
        (0..count).map(user).collect()
    }

    fn install_filter(&self, site: &Site) {
        let filters = self.filter_dir(site);
        make_mail_dir(&filters);
        let script = "require \"vnd.dovecot.execute\";\nexecute \"slow\";\n";
        fs::write(filters.join("slow.sieve"), script).expect("a script");
        let program = format!(
            "#!/bin/sh\necho >> {}/runs\nexec sleep {}\n",
            filters.display(),
            FILTER_TIME.as_secs()
        );
        fs::write(filters.join("slow"), program).expect("a program");
        fs::set_permissions(filters.join("slow"), Permissions::from_mode(0o755)).expect("chmod");
    }

    fn start(&self, site: &Site, number: usize) -> Dovecot {
        self.install_filter(site);
        let filters = self.filter_dir(site).display().to_string();
        let edit =
            |template: &str| template.to_owned() + &self.sieve.replace("@FILTERS@", &filters);
        start_dovecot(site, number, self.version, LoginMode::OnePerProcess, edit)
    }
}

/// A Postfix that delivers through the tier.
struct Mta {
    // Fields are dropped from first to last, the tier's site when all processes are gone.
    postfix: PostfixInstance,
    tier: Tier<Dovecot, Line>,
}

/// What docs/guides/delivery.md shows, with this site's proxies and domains.
fn postfix_settings(site: &Site) -> String {
    let published = block("docs/guides/delivery.md", "postfix", "virtual_transport")
        .replace(", [10.1.0.4]:24", "")
        .replace("[10.1.0.2]:24", &format!("[{}]:1024", site.address(1)))
        .replace("[10.1.0.3]:24", &format!("[{}]:1024", site.address(2)))
        .replace("example.org", "example.org, example.net");
    published + "mynetworks = 127.0.0.0/8\nin_flow_delay = 0\n"
}

impl Mta {
    fn start() -> Mta {
        let tier = Tier::builder()
            .proxies(2)
            .backends(HOMES.len(), |site, number| {
                HOMES[number].start(site, number)
            })
            .lmtp()
            .tags(&["old", "new"])
            .set_file("user_map", "users", "@example.org old\n@example.net new\n")
            .set("log_level", "\"info\"")
            .set("shutdown_timeout", "\"1 s\"")
            .start_upgradable();
        let site = &tier.site;
        let servers = [(Mta::smtpd(site), "")];
        let postfix = PostfixInstance::start(site, "postfix", &postfix_settings(site), &servers);
        Mta { postfix, tier }
    }

    fn smtpd(site: &Site) -> SocketAddr {
        (site.address(41), 2525).into()
    }

    /// Puts one message into Postfix's queue.
    fn submit(&self, sender: &str, recipients: &[String]) {
        let mut client = PlainClient::connect(Mta::smtpd(&self.tier.site));
        client.ask("EHLO client.example.com\r\n", "250 ");
        let rcpt = |recipient| format!("RCPT TO:<{recipient}>\r\n");
        let envelope = String::from_iter(recipients.iter().map(rcpt));
        client.ask(
            &format!("MAIL FROM:<{sender}>\r\n{envelope}DATA\r\n"),
            "354 ",
        );
        let answer = client.ask("Subject: slow\r\n\r\nHello.\r\n.\r\n", "");
        assert!(answer.starts_with("250 "), "{answer}");
    }

    /// How often a backend's filter has begun.
    fn filter_runs(&self, home: &Home) -> usize {
        let runs = fs::read(home.filter_dir(&self.tier.site).join("runs"));
        runs.unwrap_or_default().len()
    }

    /// Waits until Postfix has delivered the message for each domain at its first attempt. Each of its `count` recipients
    /// must have one copy.
    fn assert_one_copy_each(&self, count: usize) {
        let limit = PATIENCE + FILTER_TIME * u32::try_from(count).expect("few users");
        wait_until("Postfix has delivered all", limit, || {
            std::thread::sleep(Duration::from_millis(100));
            let log = self.postfix.log();
            for failure in [" said: ", "status=deferred", "status=bounced"] {
                assert!(!log.contains(failure), "Postfix has logged {failure:?}");
            }
            log.matches(": removed\n").count() == HOMES.len()
        });
        for home in &HOMES {
            for user in home.users(count) {
                let inbox = fs::read_dir(home.mail_dir(&self.tier.site).join(&user).join("new"));
                assert_eq!(inbox.expect("a mailbox").count(), 1, "{user}");
            }
            assert_eq!(self.filter_runs(home), count, "{}", home.domain);
        }
    }
}

/// Dovecot answers when it has saved all 45 copies: after 135 s, and so later than `lmtp_backend_timeout`.
#[test]
fn a_message_for_45_slow_recipients_arrives_once() {
    let mta = Mta::start();
    for home in &HOMES {
        mta.submit("list@example.com", &home.users(45));
    }
    mta.assert_one_copy_each(45);
}

#[test]
fn a_slow_message_arrives_once_while_its_proxy_is_upgraded() {
    let mut mta = Mta::start();
    for home in &HOMES {
        mta.submit("list@example.com", &home.users(3));
    }
    wait_until("the backends have the message", PATIENCE, || {
        HOMES.iter().all(|home| mta.filter_runs(home) > 0)
    });
    let old = mta.tier.proxies[0].succeed();
    mta.assert_one_copy_each(3);
    mta.tier.proxies[0].wait_end(old);
}

/// Postfix accepts commands of 2048 bytes.
#[test]
fn the_longest_addresses_of_postfix_are_delivered() {
    let mta = Mta::start();
    let long = "a".repeat(2000);
    for home in &HOMES {
        let recipient = format!("user0+{long}@{}", home.domain);
        mta.submit(&format!("{long}@example.com"), &[recipient]);
    }
    mta.assert_one_copy_each(1);
}
