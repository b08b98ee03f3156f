//! Each spelling of a name reaches its mailbox's one backend by every protocol and command, or is refused.
//!
//! The judge is the Dovecots' logs: only one of them may have heard of a mailbox.

use std::fs;

use homing_kit::base64::base64;
use homing_kit::e2e::config::Ports;
use homing_kit::e2e::{
    Dovecot, LoginMode, Relay, Site, Version, start_dovecot, without_userdb_and_doveadm,
};
use homing_kit::manual::dovecot_block;
use homing_kit::tier::Tier;

use crate::interop::rig::plain_client::PlainClient;

const VERSIONS: [Version; 3] = [Version::V23, Version::V24, Version::V24];
/// The only backend of the tag `new`.
const NEW: usize = 2;
const AT_PROXY: Ports = Ports::at(1000);
const AT_BACKEND: Ports = Ports::at(10_000);
/// Of each kind. A spelling that Homing misreads reaches the right one of two backends for all of them in 1 run of 64.
const MAILBOXES: usize = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Protocol {
    Imap,
    Pop3,
    Submission,
    Lmtp,
    Doveadm,
}
use Protocol::{Doveadm, Imap, Lmtp, Pop3, Submission};

const ALL: &[Protocol] = &[Imap, Pop3, Submission, Lmtp, Doveadm];
const LOGINS: &[Protocol] = &[Imap, Pop3, Submission];
/// Dovecot's LMTP has no SMTPUTF8.
const WITH_UTF8: &[Protocol] = &[Imap, Pop3, Submission, Doveadm];

/// The spellings of two kinds of mailbox, with `#` for its number. The first is the backends' own name.
const TABLE: [&[(&str, &[Protocol])]; 2] = [
    &[
        ("ann#z@example.org", ALL),
        ("ANN#Z@Example.ORG", ALL),
        ("ann#z", ALL),
        ("sales-ann#z@example.org", ALL),
        ("ann#z@old.example", ALL),
        ("ann#z@example.org*master", LOGINS),
        ("ann#z+lists@example.org", &[Lmtp]),
    ],
    &[
        ("ben#z@xn--bcher-kva.example", ALL),
        ("ben#z@bücher.example", WITH_UTF8),
        ("ben#z@bücher.example*master", LOGINS),
    ],
];

/// The spellings of one mailbox, with the protocols that take each.
struct Mailbox(Vec<(String, &'static [Protocol])>);

impl Mailbox {
    fn all() -> impl Iterator<Item = Mailbox> {
        (0..MAILBOXES).flat_map(|number| {
            let spell = move |&(name, by): &(&str, _)| (name.replace('#', &number.to_string()), by);
            TABLE.map(|kind| Mailbox(kind.iter().map(spell).collect()))
        })
    }

    fn name(&self) -> &str {
        &self.0[0].0
    }

    /// The spellings that the userdb and the operator know.
    fn accounts(&self) -> impl Iterator<Item = &str> {
        let known = self.0.iter().filter(|(_, by)| by.contains(&Doveadm));
        known.map(|(name, _)| name.as_str())
    }

    fn requests(&self) -> impl Iterator<Item = (Protocol, &str)> {
        let all = self.0.iter();
        all.flat_map(|(name, by)| by.iter().map(move |&protocol| (protocol, name.as_str())))
    }
}

/// A Dovecot that opens one mailbox for all its spellings, and logs each lookup.
fn start_backend(site: &Site, number: usize, relay: &Relay) -> Dovecot {
    let path = site.path().join(format!("accounts-{number}"));
    let mail = site.path().join(format!("mail-{}", 11 + number));
    let mut accounts = String::new();
    for mailbox in Mailbox::all() {
        let (own, mail) = (mailbox.name(), mail.display());
        for name in mailbox
            .accounts()
            .filter(|it| it.starts_with(char::is_lowercase))
        {
            accounts += &format!("{name}::65534:65534::{mail}/{own}.home::userdb_user={own}\n");
        }
    }
    fs::write(&path, accounts).expect("a file");
    let (version, path) = (VERSIONS[number], path.display());
    let own = match version {
        Version::V23 => format!(
            "auth_default_realm = example.org\n\
             passdb {{\ndriver = static\nmaster = yes\nargs = password=@PASSWORD@\n}}\n\
             userdb {{\ndriver = passwd-file\nargs = {path}\n}}\n"
        ),
        Version::V24 => format!(
            "auth_default_domain = example.org\nauth_username_chars =\n\
             passdb masters {{\ndriver = static\nmaster = yes\npassdb_static_password = {{plain}}@PASSWORD@\n}}\n\
             userdb passwd-file {{\npasswd_file_path = {path}\n}}\n"
        ),
    };
    let doveadm = dovecot_block("docs/migrate/dovecot-2.4.md", version, "doveadm_password")
        .replace("SECRET", &site.password);
    let edit = |template: &str| {
        let general = without_userdb_and_doveadm(template)
            .replace("@RELAY_HOST@", &relay.address.ip().to_string())
            .replace("@RELAY_PORT@", &relay.address.port().to_string());
        format!(
            "{general}log_debug = category=auth\nauth_master_user_separator = *\n{own}{doveadm}"
        )
    };
    start_dovecot(site, number, version, LoginMode::ManyPerProcess, edit)
}

struct Spellings {
    tier: Tier<Dovecot>,
    _relay: Relay,
}

impl Spellings {
    /// `decision`: a setting about names without a domain. No other one is about names, but the aliases.
    fn start(decision: (&str, &str)) -> Spellings {
        let builder = Tier::builder();
        let relay = Relay::start(builder.site().address(9));
        let password = builder.site().password.clone();
        let alias = |number| format!("sales-ann{number}z@example.org ann{number}z@example.org\n");
        let aliases = String::from_iter((0..MAILBOXES).map(alias)) + "@old.example @example.org\n";
        let tier = builder
            .backends(3, |site, number| start_backend(site, number, &relay))
            .tags(&["old", "old", "new"])
            .imap()
            .lmtp()
            .listener("pop3", AT_PROXY.pop3, "")
            .listener("submission", AT_PROXY.submission, "")
            .listener("doveadm", AT_PROXY.doveadm, "allow = \"127.0.0.1\"")
            .set("pop3_backend_port", &AT_BACKEND.pop3.to_string())
            .set(
                "submission_backend_port",
                &AT_BACKEND.submission.to_string(),
            )
            .set("doveadm_backend_port", "24245")
            .set("log_level", "\"info\"")
            .set("distinct_domainless_names", "false")
            .set(decision.0, decision.1)
            .set_path("state_path", "state")
            .set_file("user_map", "users", "* old\n")
            .set_file("username_alias_file", "aliases", &aliases)
            .set_file("doveadm_password_file", "doveadm-password", &password)
            .start();
        Spellings {
            tier,
            _relay: relay,
        }
    }

    /// Sends one request, and returns the connection if it has succeeded.
    fn request(&self, protocol: Protocol, name: &str) -> Option<PlainClient> {
        let (ip, password) = (self.tier.proxy_ip(0), &self.tier.site.password);
        let plain = |name| base64(format!("\0{name}\0{password}"));
        let (mut client, steps) = match protocol {
            Imap => (
                PlainClient::connect(self.tier.imap(0)),
                vec![(
                    format!("a AUTHENTICATE PLAIN {}\r\n", plain(name)),
                    "a ",
                    "a OK",
                )],
            ),
            Pop3 => (
                PlainClient::connect((ip, AT_PROXY.pop3)),
                vec![(format!("AUTH PLAIN {}\r\n", plain(name)), "", "+OK")],
            ),
            Submission => (
                PlainClient::connect((ip, AT_PROXY.submission)),
                vec![
                    ("EHLO client.example\r\n".to_owned(), "250 ", "250 "),
                    (format!("AUTH PLAIN {}\r\n", plain(name)), "", "235 "),
                ],
            ),
            Lmtp => (
                PlainClient::connect(self.tier.lmtp(0)),
                vec![
                    ("LHLO mta.example\r\n".to_owned(), "250 ", "250 "),
                    ("MAIL FROM:<>\r\n".to_owned(), "", "250 "),
                    (format!("RCPT TO:<{name}>\r\n"), "", "250 "),
                    ("DATA\r\n".to_owned(), "", "354 "),
                    ("Subject: hello\r\n\r\n.\r\n".to_owned(), "", "250 "),
                ],
            ),
            Doveadm => (
                PlainClient::connect_with(
                    (ip, AT_PROXY.doveadm),
                    "VERSION\tdoveadm-server\t1\t0\n",
                ),
                vec![
                    (format!("PLAIN\t{}\n", plain("doveadm")), "", "+"),
                    (format!("\t{name}\tmailbox list\n"), "", "INBOX"),
                    (String::new(), "", "+"),
                ],
            ),
        };
        let mut steps = steps.into_iter();
        steps
            .all(|(request, last, success)| client.ask(&request, last).contains(success))
            .then_some(client)
    }

    fn serve_all(&self, mailbox: &Mailbox) {
        for (protocol, name) in mailbox.requests() {
            let is_served = self.request(protocol, name).is_some();
            assert!(is_served, "{protocol:?} of {name}");
        }
    }

    /// How much each backend has logged.
    fn log_lengths(&self) -> Vec<usize> {
        let backends = self.tier.backends.iter();
        backends.map(|it| it.log_text().len()).collect()
    }

    /// The backends that have looked up any spelling of the mailbox since their logs had these lengths.
    fn asked_for(&self, mailbox: &Mailbox, since: &[usize]) -> Vec<usize> {
        let (stem, _) = mailbox.name().split_once('@').expect("a domain");
        let was_asked = |&number: &usize| {
            let log = self.tier.backends[number].log_text()[since[number]..].to_lowercase();
            log.lines()
                .any(|it| it.contains(" auth") && it.contains(stem))
        };
        (0..VERSIONS.len()).filter(was_asked).collect()
    }
}

#[test]
fn each_spelling_reaches_the_one_backend_of_its_mailbox() {
    let site = Spellings::start(("auth_default_domain", "\"example.org\""));
    let tier = &site.tier;
    for mailbox in Mailbox::all() {
        site.serve_all(&mailbox);
    }
    for mailbox in Mailbox::all() {
        let asked = site.asked_for(&mailbox, &[0; 3]);
        assert_eq!(asked.len(), 1, "{}: {asked:?}", mailbox.name());
    }

    tier.expect(&["user", "home", "--init"], 0, "");
    let map = tier.proxies[0].site.path("users");
    fs::write(map, "* old\nrequire home records\n").expect("a map");
    tier.expect(&["user-map", "--reload"], 0, "");
    for mailbox in Mailbox::all().take(TABLE.len()) {
        let by_imap = || mailbox.requests().filter(|(by, _)| *by == Imap);
        for name in mailbox.accounts() {
            let open = |(by, name)| site.request(by, name).expect(name);
            let sessions = Vec::from_iter(by_imap().map(open));
            tier.expect(&["user", "kick", name], 0, "");
            for mut session in sessions {
                assert!(!session.ask("b NOOP\r\n", "b ").contains("b OK"), "{name}");
            }

            tier.expect(&["user", "suspend", name], 0, "");
            for (protocol, other) in mailbox.requests() {
                let is_served = site.request(protocol, other).is_some();
                assert!(!is_served, "{name} is suspended: {protocol:?} of {other}");
            }
            tier.expect(&["user", "resume", mailbox.name()], 0, "");
        }

        let last = mailbox.accounts().last().expect("a spelling");
        tier.expect(&["user", "migrate", "--yes", last, "new"], 0, "");
        let delivered = mailbox.requests().filter(|(by, _)| *by == Lmtp).count();
        let since = site.log_lengths();
        for (_, name) in by_imap() {
            let mut session = site.request(Imap, name).expect(name);
            let inbox = session.ask("b EXAMINE INBOX\r\n", "b ");
            assert!(inbox.contains(&format!("* {delivered} EXISTS")), "{inbox}");
        }
        site.serve_all(&mailbox);
        assert_eq!(site.asked_for(&mailbox, &since), [NEW]);
    }
}

#[test]
fn a_name_without_a_domain_is_refused_by_default_and_split_by_the_wrong_choice() {
    let mut site = Spellings::start(("distinct_domainless_names", "false"));
    let with_bare_name = || Mailbox::all().step_by(TABLE.len());
    let bare = |mailbox: &Mailbox| mailbox.name().replace("@example.org", "");
    for mailbox in with_bare_name() {
        for &protocol in ALL {
            let is_served = site.request(protocol, &bare(&mailbox)).is_some();
            assert!(!is_served, "{protocol:?}");
        }
        assert_eq!(site.asked_for(&mailbox, &[0; 3]), [0; 0]);
    }

    // The judge can fail: these backends add a domain, and the operator says that they do not.
    let proxy = &mut site.tier.proxies[0].site;
    proxy.change("distinct_domainless_names", "true");
    proxy.write();
    site.tier.expect(&["reload"], 0, "");
    let mailbox = with_bare_name().next().expect("one");
    for (number, name) in [&bare(&mailbox), mailbox.name()].into_iter().enumerate() {
        let backend = site.tier.backend(number);
        site.tier.expect(&["user", "move", name, &backend], 0, "");
        assert!(site.request(Imap, name).is_some(), "{name}");
    }
    assert_eq!(site.asked_for(&mailbox, &[0; 3]), [0, 1]);
}
