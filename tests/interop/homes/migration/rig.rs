//! Three proxies with a map file each, before a Dovecot 2.3 and two of 2.4. Each Dovecot has its own disk.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::ops::{Deref, DerefMut};
use std::os::unix::fs::{chown, lchown, symlink};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Duration;

use homing_kit::manual::{block, dovecot_block};
use homing_kit::standalone::{self, homing::end_with_us};
use homing_kit::tier::{Member, Tier};

use homing_kit::e2e::clock::wait_for;
use homing_kit::e2e::config::Ports;
use homing_kit::e2e::{
    Dovecot, LoginMode, Site, Version, make_mail_dir, start_dovecot, without_userdb_and_doveadm,
};

pub const OLD: u8 = 11;
/// The copy must go to the one at which the user then logs in.
pub const NEW: [u8; 2] = [12, 13];
pub const PORTS: Ports = Ports::at(10_000);
/// The UIDs of the first messages in each folder. A copy that renumbered them would show.
pub const SEEDS: [u32; 2] = [5, 9];
pub const SCRIPT: &str = "if size :over 90M { discard; }\n";
/// For a whole run, on a busy machine.
pub const RUN_LIMIT: Duration = Duration::from_secs(400);

/// A tier with mailboxes to migrate, and commands that may run for minutes. Backend 0 is the old one.
pub struct Mailboxes(Tier<Dovecot>);

impl Deref for Mailboxes {
    type Target = Tier<Dovecot>;

    fn deref(&self) -> &Tier<Dovecot> {
        &self.0
    }
}

impl DerefMut for Mailboxes {
    fn deref_mut(&mut self) -> &mut Tier<Dovecot> {
        &mut self.0
    }
}

/// What a user's INBOX has had from the start.
pub fn uid_validity(number: usize) -> u32 {
    1_600_000_000 + u32::try_from(number).expect("few users")
}

/// Prepares files for the backend at a host before it starts, and returns further lines of its configuration.
type MoreSettings<'a> = &'a dyn Fn(&Site, u8, Version) -> String;

fn start_backend(site: &Site, number: usize, more: MoreSettings<'_>) -> Dovecot {
    let host = [OLD, NEW[0], NEW[1]][number];
    let users = site.path().join(format!("users-{host}"));
    let users = users.display();
    let (version, own) = match host {
        OLD => (
            Version::V23,
            format!(
                "userdb {{\ndriver = passwd-file\nargs = {users}\n}}\nplugin {{\nsieve = file:~/sieve;active=~/active.sieve\n}}\n"
            ),
        ),
        _ => (
            Version::V24,
            format!(
                "userdb passwd-file {{\npasswd_file_path = {users}\n}}\n\
                 sieve_script personal {{\ndriver = file\npath = ~/sieve\nactive_path = ~/active.sieve\n}}\n"
            ),
        ),
    };
    let recipe = dovecot_block("docs/migrate/dovecot-2.4.md", version, "doveadm_password")
        .replace("SECRET", &site.password);
    let more = more(site, host, version);
    let edit = |template: &str| without_userdb_and_doveadm(template) + &own + &recipe + &more;
    start_dovecot(site, number, version, LoginMode::ManyPerProcess, edit)
}

fn write_as_nobody(path: &Path, text: &str) {
    fs::write(path, text).expect("a file");
    chown(path, Some(65534), Some(65534)).expect("chown");
}

/// Makes a folder on a disk, with a seen message for each UID.
pub fn seed_folder(maildir: &Path, validity: u32, uids: &[u32]) {
    for part in ["", "cur", "new", "tmp"] {
        make_mail_dir(&maildir.join(part));
    }
    let mut list = format!(
        "3 V{validity} N{}\n",
        uids.last().map_or(1, |last| last + 3)
    );
    for uid in uids {
        let name = format!("{uid}.seed{validity}");
        write_as_nobody(
            &maildir.join(format!("cur/{name}:2,S")),
            &format!("Subject: seed-{uid}\n\nHello.\n"),
        );
        list += &format!("{uid} Puidl-{uid} :{name}\n");
    }
    write_as_nobody(&maildir.join("dovecot-uidlist"), &list);
}

/// INBOX, the subscribed folder Work, the folder Old, and an active Sieve script.
fn seed(site: &Site, number: usize, user: &str) {
    let maildir = site.path().join(format!("mail-{OLD}/{user}"));
    for (folder, later) in [("", 0), (".Work", 1000), (".Old", 2000)] {
        seed_folder(&maildir.join(folder), uid_validity(number) + later, &SEEDS);
    }
    write_as_nobody(&maildir.join("subscriptions"), "V\t2\n\nWork\n");
    let home = site.path().join(format!("mail-{OLD}/{user}.home"));
    make_mail_dir(&home);
    make_mail_dir(&home.join("sieve"));
    write_as_nobody(&home.join("sieve/main.sieve"), SCRIPT);
    symlink("sieve/main.sieve", home.join("active.sieve")).expect("a link");
    lchown(home.join("active.sieve"), Some(65534), Some(65534)).expect("chown");
}

/// Gives all backends these accounts.
pub fn write_accounts(site: &Site, users: &[String]) {
    for host in [OLD, NEW[0], NEW[1]] {
        let mail = site.path().join(format!("mail-{host}"));
        make_mail_dir(&mail);
        let line = |user: &String| format!("{user}::65534:65534::{}/{user}.home\n", mail.display());
        let text = String::from_iter(users.iter().map(line));
        fs::write(site.path().join(format!("users-{host}")), text).expect("a file");
    }
}

/// Gives a proxy the settings of the manual.
fn follow_manual(mut own: standalone::Site, proxy: &Member<'_>) -> standalone::Site {
    fs::write(own.path("users"), "* old\n").expect("a map");
    write_as_nobody(&own.path("doveadm-password"), &proxy.site.password);
    let [old, first, last] = [0, 1, 2].map(|number| proxy.backend_ip(number));
    let directory = own.path("").display().to_string();
    let recipe = block(
        "docs/migrate/dovecot-2.4.md",
        "toml",
        "doveadm_backend_port",
    )
    .replace("10.2.0.11", &old.to_string())
    .replace("10.2.0.21", &format!("{first}-{last}"))
    .replace("/etc/homing/", &directory);
    own.change("state_path", &format!("{:?}", own.path("state")));
    for line in recipe.lines().filter(|line| !line.starts_with('#')) {
        let (key, value) = line.split_once(" = ").expect("a setting");
        own.change(
            if key == "backends" {
                "director_mail_servers"
            } else {
                key
            },
            value,
        );
    }
    own
}

/// A command that runs, and the file with all that it prints.
pub struct Running {
    pub child: Child,
    log: PathBuf,
}

impl Running {
    /// Waits for the command. Returns its exit status, and what it has printed.
    pub fn finish(mut self) -> (i32, String) {
        let status = wait_for("the command ends", RUN_LIMIT, || {
            self.child.try_wait().expect("a child")
        });
        (
            status.code().unwrap_or(-1),
            fs::read_to_string(self.log).expect("its log"),
        )
    }
}

impl Mailboxes {
    /// All `users` have their mail at the old backend.
    pub fn start(users: &[String]) -> Mailboxes {
        Mailboxes::start_with(users, &|_, _, _| String::new())
    }

    /// As [`Mailboxes::start`], with further settings of the backends.
    pub fn start_with(users: &[String], more: MoreSettings<'_>) -> Mailboxes {
        let builder = Tier::builder();
        write_accounts(builder.site(), users);
        for (number, user) in users.iter().enumerate() {
            seed(builder.site(), number, user);
        }
        let tier = builder
            .proxies(3)
            .backends(3, |site, number| start_backend(site, number, more))
            .imap()
            .lmtp()
            .set("log_level", "\"info\"")
            .configure(follow_manual)
            .start();
        Mailboxes(tier)
    }

    /// The IMAP listeners of all proxies.
    pub fn imap(&self) -> [SocketAddr; 3] {
        [0, 1, 2].map(|proxy| self.0.imap(proxy))
    }

    /// Starts `homing` at a proxy, in the site's directory.
    pub fn begin_at(&self, proxy: usize, arguments: &str) -> Running {
        let mut names = (0..10_000).map(|number| self.path(&format!("command-{number}.txt")));
        let log = names.find(|name| !name.exists()).expect("a free name");
        let file = File::create(&log).expect("a log");
        let mut command = self.command(proxy, &Vec::from_iter(arguments.split(' ')));
        command
            .stdout(file.try_clone().expect("a descriptor"))
            .stderr(file);
        end_with_us(&mut command);
        let child = command.spawn().expect("it starts");
        Running { child, log }
    }

    /// A command at the first proxy ends with this status, and says this. All that it says.
    #[track_caller]
    pub fn expect(&self, arguments: &str, status: i32, text: &str) -> String {
        let (found, said) = self.begin_at(0, arguments).finish();
        assert!(
            found == status && said.contains(text),
            "{arguments}: {found}: {said}"
        );
        said
    }

    /// Gives all proxies this map.
    pub fn set_maps(&self, text: &str) {
        for (number, proxy) in self.proxies.iter().enumerate() {
            fs::write(proxy.site.path("users"), text).expect("a map");
            let (status, said) = self.begin_at(number, "user-map --reload").finish();
            assert_eq!(status, 0, "{said}");
        }
    }

    /// Takes the manual's steps before the first migration.
    pub fn require_records(&self) {
        self.expect("user home --init", 0, "");
        self.set_maps(&block("docs/migrate/dovecot-2.4.md", "user-map", "require"));
    }

    /// Kills the old Dovecot, and removes the lock files that it leaves. Its successor would wait two minutes for each.
    pub fn kill_old_backend(&mut self) {
        self.backends[0].kill();
        let mut find = Command::new("find");
        find.arg(self.path(&format!("mail-{OLD}")));
        let removed = find.args(["-name", "*.lock", "-delete"]).status();
        assert!(removed.expect("find runs").success());
    }

    /// The subjects in a user's INBOX on the disk of a backend, sorted.
    pub fn on_disk(&self, host: u8, user: &str) -> Vec<String> {
        let folder = |part| fs::read_dir(self.path(&format!("mail-{host}/{user}/{part}")));
        let files = ["new", "cur"]
            .map(folder)
            .into_iter()
            .flatten()
            .flatten()
            .flatten();
        let texts = files.filter_map(|file| fs::read_to_string(file.path()).ok());
        let subject =
            |text: String| Some(text.split_once("Subject: ")?.1.lines().next()?.to_owned());
        let mut subjects: Vec<String> = texts.filter_map(subject).collect();
        subjects.sort();
        subjects
    }
}
