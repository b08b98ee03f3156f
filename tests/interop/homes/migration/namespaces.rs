//! A migration sees the mail of every personal namespace, or refuses the user. A further namespace with `list = no`
//! cannot be seen without a login, and stays as it is at both backends. The userdb gives each user other namespaces, so that one start
//! of the backends serves all cases.

use std::fs;
use std::net::SocketAddr;

use super::rig::{Mailboxes, NEW, OLD, PORTS, seed_folder};
use crate::interop::rig::plain_client::PlainClient;
use homing_kit::e2e::{Site, Version};

const DOTTED: &str = "inbox/prefix=INBOX.";
const SLASHED: &str = "inbox/prefix=INBOX/ inbox/separator=/";
const ALIAS: &str = "alias/disabled=no";
const ARCHIVE: &str = "archive/disabled=no";
/// A further namespace that doveadm does not reveal.
const UNLISTED_ARCHIVE: &str = "archive/disabled=no archive/list=no";
/// A listed namespace without INBOX, since Dovecot demands one that is listed.
const UNLISTED: &str = "inbox/list=no archive/disabled=no archive/list=yes";
/// The alias puts the INBOX into the list, but no other folder.
const BEHIND_ALIAS: &str = "inbox/list=no alias/disabled=no";

/// Each user's settings of namespaces at Dovecot 2.3 and at 2.4.
const USERS: [(&str, [&str; 2]); 9] = [
    ("dotted", [DOTTED, DOTTED]),
    ("slashed", [SLASHED, SLASHED]),
    ("alias", [ALIAS, ALIAS]),
    ("archive", [ARCHIVE, ARCHIVE]),
    ("no-list", [UNLISTED_ARCHIVE, UNLISTED_ARCHIVE]),
    ("unlisted-old", [UNLISTED, ""]),
    ("unlisted-new", ["", UNLISTED]),
    ("behind-old", [BEHIND_ALIAS, ""]),
    ("behind-new", ["", BEHIND_ALIAS]),
];
/// The users who can migrate at once, and the prefix of their folders.
const PREFIXES: [(&str, &str); 3] = [("dotted", "INBOX."), ("slashed", "INBOX/"), ("alias", "")];

fn namespaces(site: &Site, host: u8, version: Version) -> String {
    let accounts = site.path().join(format!("users-{host}"));
    let plain = fs::read_to_string(&accounts).expect("the accounts");
    let mut extended = String::new();
    for (line, (user, settings)) in plain.lines().zip(USERS) {
        let settings = settings[usize::from(host != OLD)].split_whitespace();
        let mut fields =
            Vec::from_iter(settings.map(|setting| format!("userdb_namespace/{setting}")));
        // dsync can replace the INBOX of an mdbox, which it cannot in a Maildir.
        if user == "slashed" && host != OLD {
            fields.push("userdb_mail_driver=mdbox".to_owned());
        }
        extended += &format!("{line}::{}\n", fields.join(" "));
    }
    fs::write(accounts, extended).expect("a file");
    let (inbox, location) = match version {
        Version::V23 => ("", "location = maildir:~/archive"),
        Version::V24 => ("inbox", "mail_path = ~/archive"),
    };
    format!(
        "namespace inbox {{\ninbox = yes\nseparator = .\n}}\n\
         namespace alias {{\ndisabled = yes\nprefix = INBOX.\nseparator = .\nalias_for = {inbox}\n}}\n\
         namespace archive {{\ndisabled = yes\nprefix = Archive.\nseparator = .\nhidden = yes\nlist = children\n\
         {location}\n}}\n"
    )
}

/// Gives these commands as the user, who must get an OK for each. Returns the responses.
fn imap(tier: &Mailboxes, server: SocketAddr, user: &str, commands: &[String]) -> String {
    let mut client = PlainClient::connect(server);
    client.ask(
        &format!("a LOGIN {user}@example.org {}\r\n", tier.site.password),
        "a ",
    );
    let responses = commands.iter().map(|command| {
        let said = client.ask(&format!("b {command}\r\n"), "b ");
        assert!(said.contains("b OK"), "{user}: {command}: {said}");
        said
    });
    responses.collect()
}

/// The line of a run about this user.
fn result_of<'a>(said: &'a str, user: &str) -> &'a str {
    let line = said
        .lines()
        .find(|line| line.contains(&format!("{user}@example.org:")));
    line.unwrap_or_else(|| panic!("{user}: {said}"))
}

/// The users of [`PREFIXES`] get a new folder at the tag `target`, and their home at the other. A run must refuse them.
fn foreign_mail_stays(tier: &Mailboxes, home: &str, target: &str, folder: &str) {
    let set_homes = |tag: &str| {
        for (user, _) in PREFIXES {
            tier.expect(&format!("user home {user}@example.org {tag}"), 0, "");
        }
    };
    set_homes(target);
    for (user, prefix) in PREFIXES {
        let append = format!("APPEND {prefix}{folder} {{12+}}\r\nSubject: x\r\n");
        imap(
            tier,
            tier.imap()[0],
            user,
            &[format!("CREATE {prefix}{folder}"), append],
        );
    }
    set_homes(home);
    let said = tier.expect(
        &format!("user migrate --from prefixes --to {target}"),
        75,
        "3 refused",
    );
    set_homes(target);
    for (user, prefix) in PREFIXES {
        let foreign = format!("never had (folder {prefix}{folder}: 1 message)");
        assert!(result_of(&said, user).contains(&foreign), "{said}");
        let examined = imap(
            tier,
            tier.imap()[0],
            user,
            &[format!("EXAMINE {prefix}{folder}")],
        );
        assert!(examined.contains("* 1 EXISTS"), "{user}: {examined}");
    }
}

/// The user of a second namespace has migrated with it. On the way back `--exclude` leaves it behind.
fn second_namespace_can_be_left_out(tier: &Mailboxes) {
    let user = "archive@example.org";
    let host = super::new_backend(tier, user);
    let server = (tier.site.address(host), PORTS.imap).into();
    let examined = imap(
        tier,
        server,
        "archive",
        &["EXAMINE Archive.2020".to_owned()],
    );
    assert!(examined.contains("* 2 EXISTS"), "{examined}");
    let back = format!("user migrate {user} --to old");
    tier.expect(
        &format!("{back} --exclude Archive.* --json"),
        0,
        "\"messages\": 6",
    );
}

#[test]
fn every_personal_namespace_is_seen_or_its_user_is_refused() {
    let users = USERS.map(|(user, _)| format!("{user}@example.org"));
    let tier = Mailboxes::start_with(&users, &namespaces);
    tier.require_records();
    let archive = tier.path(&format!("mail-{OLD}/archive@example.org.home/archive"));
    homing_kit::e2e::make_mail_dir(&archive);
    seed_folder(&archive.join(".2020"), 70, &[1, 2]);
    let mut unseen = Vec::new();
    for host in [OLD, NEW[0], NEW[1]] {
        let home = tier.path(&format!("mail-{host}/no-list@example.org.home"));
        let archive = home.join("archive");
        homing_kit::e2e::make_mail_dir(&home);
        homing_kit::e2e::make_mail_dir(&archive);
        seed_folder(&archive.join(format!(".At{host}")), 71, &[1]);
        unseen.push(archive.join(format!(".At{host}/cur/1.seed71:2,S")));
    }
    for host in NEW {
        for user in ["unlisted-new", "behind-new"] {
            let maildir = tier.path(&format!("mail-{host}/{user}@example.org"));
            seed_folder(&maildir, 77, &[]);
            seed_folder(&maildir.join(".Other"), 78, &[1]);
            unseen.push(maildir.join(".Other/cur/1.seed78:2,S"));
        }
    }

    let said = tier.expect(
        "user migrate --all-of old --to new --report report",
        75,
        "5 migrated, 4 refused",
    );
    let report = fs::read_to_string(tier.path("report")).expect("a report");
    assert_eq!(report.matches("\"messages\":6").count(), 4, "{report}");
    for (user, why) in [
        ("unlisted-old", "lists no INBOX"),
        ("unlisted-new", "lists no INBOX"),
        ("behind-old", "out of its list"),
        ("behind-new", "leaves folder INBOX.Other out of its list"),
    ] {
        assert!(result_of(&said, user).contains(why), "{said}");
    }
    assert!(unseen.iter().all(|message| message.exists()));
    assert!(
        said.contains("could not compare any namespace with list = no"),
        "{said}"
    );
    second_namespace_can_be_left_out(&tier);

    fs::write(tier.path("prefixes"), users[..PREFIXES.len()].join("\n")).expect("a list");
    foreign_mail_stays(&tier, "old", "new", "Contracts");
    foreign_mail_stays(&tier, "new", "old", "Invoices");
}
