//! The guide on shared folders, judged by the files that each backend's processes have open.

use std::collections::BTreeSet;
use std::fs;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use homing_kit::base64::base64;
use homing_kit::e2e::{Dovecot, PATIENCE, Site, Version, make_mail_dir};
use homing_kit::manual::{block, dovecot_block};
use homing_kit::standalone::Homing;

use super::machine;
use crate::interop::rig::plain_client::PlainClient;

const BACKENDS: [&str; 2] = ["10.2.0.11", "10.2.0.12"];
/// Clients connect to loopback. Connections to the proxy's own address come from a backend's.
const FOR_CLIENTS: Ipv4Addr = Ipv4Addr::LOCALHOST;
const FOR_BACKENDS: Ipv4Addr = Ipv4Addr::new(10, 1, 0, 2);
const TEAM: &str = "Shared/ann@example.org/Team";
const MAIL: &str = "Subject: minutes\r\n\r\nof the meeting\r\n";

/// Two Dovecots with one mail storage behind a proxy. Ann is at the first one, and ben and cat are at the second.
struct Sharing {
    homing: Homing,
    backends: [Dovecot; 2],
    site: Site,
}

impl Sharing {
    /// `recipe` ends the configuration of the backends.
    fn start(version: Version, recipe: &str) -> Sharing {
        machine::add_all_addresses(BACKENDS[0]);
        machine::shell(&format!(
            "ip address add {FOR_BACKENDS}/32 dev lo
             ip route replace local {FOR_BACKENDS} dev lo src {} table local
             ip route replace local {0} dev lo src {FOR_BACKENDS} table local
             ip route replace local {} dev lo src {FOR_BACKENDS} table local",
            BACKENDS[0], BACKENDS[1]
        ));
        let site = Site::new();
        let mail = site.path().join("mail");
        make_mail_dir(&mail);
        let user = |name| {
            let home = mail.join(name).display().to_string();
            format!(
                "{name}@example.org:{{PLAIN}}secret:65534:65534::{home}::userdb_acl_groups={name}s\n"
            )
        };
        let users = site.path().join("users");
        fs::write(&users, ["ann", "ben", "cat", "public"].map(user).concat()).unwrap();
        let backends = BACKENDS.map(|address| {
            Dovecot::start(&site, address, version, |dovecot| {
                (configuration(dovecot, address) + recipe)
                    .replace("/etc/dovecot/users", users.to_str().unwrap())
                    .replace("/srv/mail", mail.to_str().unwrap())
            })
        });
        let listener = |ip| format!("[[listener]]\ntype = 'imap'\naddress = '{ip}:143'\n");
        let homing = machine::start_homing(&[
            &format!("backends = '{}'\n", BACKENDS.join(" ")),
            &block(
                "docs/guides/shared-folders.md",
                "toml",
                "login_plain_networks",
            ),
            &[FOR_CLIENTS, FOR_BACKENDS].map(listener).concat(),
        ]);
        for (name, backend) in [("ann", 0), ("ben", 1), ("cat", 1)] {
            let words = format!("user move {name}@example.org {}", BACKENDS[backend]);
            machine::command(&homing, &words);
        }
        Sharing {
            homing,
            backends,
            site,
        }
    }

    /// The numbers of the backends that have a file of ann's open.
    fn holders(&self) -> Vec<usize> {
        let mailbox = self.site.path().join("mail/ann/Maildir");
        let mailbox = mailbox.to_str().unwrap();
        let holds = |pid: u32| {
            // The process may have ended.
            let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).into_iter();
            let mut files = (descriptors.flatten().flatten()).flat_map(|fd| fd.path().read_link());
            files.any(|file| file.to_string_lossy().contains(mailbox))
        };
        let pids = |number: usize| self.backends[number].service_pids("imap");
        Vec::from_iter((0..2).filter(|&number| pids(number).into_iter().any(holds)))
    }

    /// Each value that [`Sharing::holders`] has during `work`.
    fn holders_during(&self, work: impl FnOnce()) -> BTreeSet<Vec<usize>> {
        let (is_over, mut seen) = (AtomicBool::new(false), BTreeSet::from([self.holders()]));
        let pause = Duration::from_millis(50);
        thread::scope(|scope| {
            scope.spawn(|| {
                let looks = 0..PATIENCE.as_millis() / pause.as_millis();
                for _ in looks.take_while(|_| !is_over.load(Ordering::Relaxed)) {
                    seen.insert(self.holders());
                    thread::sleep(pause);
                }
            });
            work();
            is_over.store(true, Ordering::Relaxed);
        });
        seen.insert(self.holders());
        seen
    }
}

/// What a site has before the recipe. `acl_user` is a leftover that would give every guest the owner's rights.
fn configuration(dovecot: &Dovecot, address: &str) -> String {
    let [base, log] = [dovecot.base(), dovecot.log()].map(|path| path.display().to_string());
    let of_version = match dovecot.version() {
        Version::V23 => {
            "mail_location = maildir:~/Maildir\nplugin {\n acl_user = %u\n}\n\
             passdb {\n driver = passwd-file\n args = /etc/dovecot/users\n}\n"
        }
        Version::V24 => {
            "dovecot_config_version = 2.4.0\ndovecot_storage_version = 2.4.0\n\
             mail_driver = maildir\nmail_path = ~/Maildir\nacl_user = %{user}\n\
             passdb passwd-file {\n passwd_file_path = /etc/dovecot/users\n}\n"
        }
    };
    format!(
        "{of_version}base_dir = {base}\nstate_dir = {base}/state\nlog_path = {log}\nlisten = {address}\n\
         protocols = imap\nssl = no\nfirst_valid_uid = 1\nauth_failure_delay = 0\n\
         namespace inbox {{\n inbox = yes\n separator = /\n}}\n"
    )
}

fn ask(client: &mut PlainClient, command: &str) -> String {
    client.ask(&format!("a {command}\r\n"), "a ")
}

#[track_caller]
fn succeed(client: &mut PlainClient, command: &str) -> String {
    let said = ask(client, command);
    assert!(said.contains("a OK"), "{command}: {said}");
    said
}

/// Logs in, and gives commands that must succeed.
#[track_caller]
fn session(name: &str, commands: &[&str]) -> PlainClient {
    let mut client = PlainClient::connect((FOR_CLIENTS, 143));
    succeed(&mut client, &format!("LOGIN {name}@example.org secret"));
    for command in commands {
        succeed(&mut client, command);
    }
    client
}

/// Ann has a folder open that ben may write to, and he has sent half a mail for it. Returns their sessions.
fn begin_guests_append() -> [PlainClient; 2] {
    let share = ["CREATE Team", "SETACL Team ben@example.org lrswite"];
    let ann = session("ann", &[&share[..], &["SELECT Team"]].concat());
    let mut ben = session("ben", &[&format!("SELECT {TEAM}")]);
    ben.ask(&format!("a APPEND {TEAM} {{{}}}\r\n", MAIL.len()), "+");
    ben.send(&MAIL[..MAIL.len() / 2]);
    [ann, ben]
}

fn only_the_owners_backend_opens_the_files(sharing: &Sharing) {
    let [_ann, mut ben] = begin_guests_append();
    let mut seen = sharing.holders_during(|| {
        let words = format!("user move ann@example.org {} --now", BACKENDS[1]);
        machine::command(&sharing.homing, &words);
        let said = ben.ask(&format!("{}\r\n", &MAIL[MAIL.len() / 2..]), "a ");
        assert!(said.contains("a OK"), "{said}");
    });
    seen.remove(&Vec::new());
    assert_eq!(seen, BTreeSet::from([vec![0], vec![1]]));
    let mut ann = session("ann", &["SELECT Team"]);
    let mails = succeed(&mut ann, "FETCH 1:* BODY.PEEK[]");
    assert_eq!(mails.matches(MAIL).count(), 1, "{mails}");
}

fn guests_have_only_their_rights() {
    // Only ann is in that group.
    session("ann", &["CREATE Private", "SETACL Private $anns lr"]);
    let mut ben = session("ben", &[]);
    let folders = succeed(&mut ben, "LIST \"\" *");
    assert!(folders.contains(TEAM), "{folders}");
    assert!(!folders.contains("Private"), "{folders}");
    let mut cat = session("cat", &[]);
    for said in [
        ask(&mut ben, "SELECT Shared/ann@example.org/Private"),
        ask(&mut ben, "SELECT Shared/ann@example.org/INBOX"),
        ask(&mut ben, &format!("DELETE {TEAM}")),
        ask(&mut cat, &format!("SELECT {TEAM}")),
    ] {
        assert!(said.contains("a NO"), "{said}");
    }
}

fn only_backends_may_use_the_master_login() {
    let plain = base64("ann@example.org\0ben@example.org\0long-random-password");
    for (proxy, status) in [(FOR_BACKENDS, "a OK"), (FOR_CLIENTS, "a NO")] {
        let mut client = PlainClient::connect((proxy, 143));
        let said = ask(&mut client, &format!("AUTHENTICATE PLAIN {plain}"));
        assert!(said.contains(status), "{proxy}: {said}");
    }
}

fn each_reader_of_a_public_folder_has_own_flags(sharing: &Sharing) {
    let mail = sharing.site.path().join("mail").display().to_string();
    machine::shell(&format!(
        "mkdir -p {mail}/public-folders/.News/new
         printf '{MAIL}' > {mail}/public-folders/.News/new/1
         chown -R nobody:nogroup {mail}/public-folders"
    ));
    let import = block("docs/guides/shared-folders.md", "bash", "doveadm import");
    let import = import.replace("/srv/mail", &mail);
    let words = import.split_whitespace().skip(1);
    let words = Vec::from_iter(words.map(|word| word.trim_matches('\'')));
    let (said, status) = sharing.backends[0].doveadm(&words);
    assert_eq!(status, Some(0), "{said}");
    let share = block("docs/guides/shared-folders.md", "imap", "SETACL");
    let share = share.trim().strip_prefix("a ").unwrap();
    session("public", &[share]);
    let select = "SELECT Shared/public@example.org/News";
    let mut ben = session("ben", &[select, "STORE 1 +FLAGS \\Seen"]);
    assert!(succeed(&mut ben, "FETCH 1 FLAGS").contains("\\Seen"));
    let mut cat = session("cat", &[select]);
    assert!(!succeed(&mut cat, "FETCH 1 FLAGS").contains("\\Seen"));
}

fn recipe(version: Version) -> String {
    dovecot_block("docs/guides/shared-folders.md", version, "imapc")
}

fn through_homing(version: Version) {
    if !machine::enter() {
        return;
    }
    let sharing = Sharing::start(version, &recipe(version));
    only_the_owners_backend_opens_the_files(&sharing);
    guests_have_only_their_rights();
    only_backends_may_use_the_master_login();
    each_reader_of_a_public_folder_has_own_flags(&sharing);
}

#[test]
fn a_shared_folder_is_open_on_one_backend_of_dovecot_2_3() {
    through_homing(Version::V23);
}

#[test]
fn a_shared_folder_is_open_on_one_backend_of_dovecot_2_4() {
    through_homing(Version::V24);
}

/// The namespace opens the owner's files by itself.
fn direct(version: Version) {
    if !machine::enter() {
        return;
    }
    let direct = recipe(version)
        .replace("imapc:~/shared/%%u", "maildir:%%h/Maildir")
        .replace("mail_driver = imapc", "mail_driver = maildir")
        .replace("~/shared/%{owner_user}", "%{owner_home}/Maildir");
    let sharing = Sharing::start(version, &direct);
    let _sessions = begin_guests_append();
    assert_eq!(sharing.holders(), [0, 1]);
}

#[test]
fn control_a_direct_namespace_is_open_on_both_backends() {
    direct(Version::V23);
}

mod long {
    #[test]
    fn control_a_direct_namespace_is_open_on_both_backends_of_dovecot_2_4() {
        super::direct(super::Version::V24);
    }
}
