//! Three proxies with a map file each, before a Dovecot 2.3 and two of 2.4. Each Dovecot has its own disk.

use std::fs::{self, File, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::{PermissionsExt, chown, lchown, symlink};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Duration;

use homing_kit::manual::{block, dovecot_block};
use homing_kit::standalone::{self, Homing, homing::end_with_us};

use homing_kit::e2e::clock::wait_for;
use homing_kit::e2e::config::{Ports, login_mode, render};
use homing_kit::e2e::{
    Dovecot, HOMING, LoginMode, PATIENCE, Site, Version, make_mail_dir, wait_until,
};

pub const OLD: u8 = 11;
/// The copy must go to the one at which the user then logs in.
pub const NEW: [u8; 2] = [21, 22];
const PROXIES: [u8; 3] = [1, 2, 3];
/// The manual's settings bring the doveadm port.
pub const PORTS: Ports = Ports {
    doveadm: 0,
    ..Ports::at(10_000)
};
/// The UIDs of the first messages in each folder. A copy that renumbered them would show.
pub const SEEDS: [u32; 2] = [5, 9];
pub const SCRIPT: &str = "if size :over 90M { discard; }\n";
/// For a whole run, on a busy machine.
pub const RUN_LIMIT: Duration = Duration::from_secs(400);

pub struct Tier {
    // Fields are dropped from first to last, the site when all processes are gone.
    pub proxies: [Homing; 3],
    /// The old one first.
    pub backends: [Dovecot; 3],
    pub site: Site,
}

/// What a user's INBOX has had from the start.
pub fn uid_validity(number: usize) -> u32 {
    1_600_000_000 + u32::try_from(number).expect("few users")
}

/// Prepares files for the backend at a host before it starts, and returns further lines of its configuration.
type MoreSettings<'a> = &'a dyn Fn(&Site, u8, Version) -> String;

fn start_backend(site: &Site, host: u8, more: MoreSettings<'_>) -> Dovecot {
    let users = site.path().join(format!("users-{host}"));
    let users = users.display();
    let (version, template, own) = match host {
        OLD => (
            Version::V23,
            include_str!("../../../kit/e2e/conf/backend-2.3.conf"),
            format!(
                "userdb {{\ndriver = passwd-file\nargs = {users}\n}}\nplugin {{\nsieve = file:~/sieve;active=~/active.sieve\n}}\n"
            ),
        ),
        _ => (
            Version::V24,
            include_str!("../../../kit/e2e/conf/backend-2.4.conf"),
            format!(
                "userdb passwd-file {{\npasswd_file_path = {users}\n}}\n\
                 sieve_script personal {{\ndriver = file\npath = ~/sieve\nactive_path = ~/active.sieve\n}}\n"
            ),
        ),
    };
    let template = template
        .split_once("\nuserdb")
        .expect("a userdb at the end")
        .0;
    let recipe = dovecot_block("docs/migrate/dovecot-2.4.md", version, "doveadm_password")
        .replace("SECRET", &site.password);
    let more = more(site, host, version);
    let mail = site.path().join(format!("mail-{host}"));
    Dovecot::start(site, &format!("dovecot-{host}"), version, |dovecot| {
        let mut values = dovecot.values();
        values.extend(PORTS.values());
        values.extend([
            ("ADDRESS", site.address(host).to_string()),
            ("MAIL", mail.display().to_string()),
            ("TRUSTED", "127.0.0.0/8".to_owned()),
            ("HAPROXY", "no".to_owned()),
            ("PASSWORD", site.password.clone()),
            ("DOVEADM_PASSWORD", String::new()),
            ("RELAY_HOST", "127.0.0.1".to_owned()),
            ("RELAY_PORT", "1".to_owned()),
            ("LOGIN_MODE", login_mode(version, LoginMode::ManyPerProcess)),
        ]);
        format!("{}\n{own}{recipe}{more}", render(template, &values))
    })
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

fn start_proxy(site: &Site, host: u8) -> Homing {
    let mut own = standalone::Site::new().alone();
    fs::set_permissions(own.path(""), Permissions::from_mode(0o777)).expect("chmod");
    fs::write(own.path("users"), "* old\n").expect("a map");
    write_as_nobody(&own.path("doveadm-password"), &site.password);
    let [me, old, first, last] = [host, OLD, NEW[0], NEW[1]].map(|host| site.address(host));
    let directory = own.path("").display().to_string();
    let recipe = block(
        "docs/migrate/dovecot-2.4.md",
        "toml",
        "doveadm_backend_port",
    )
    .replace("10.2.0.11", &old.to_string())
    .replace("10.2.0.21", &format!("{first}-{last}"))
    .replace("/etc/homing/", &directory)
    .replace("/var/lib/homing/", &directory);
    for line in recipe.lines() {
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
    let members = PROXIES.map(|host| format!("{}:19190", site.address(host)));
    let admin = own.path("admin");
    own.set("cores", "2")
        .set("user", "\"nobody\"")
        .set("log_level", "\"info\"")
        .set("director_servers", &format!("{:?}", members.join(" ")))
        .set("imap_backend_port", &PORTS.imap.to_string())
        .set("lmtp_backend_port", &PORTS.lmtp.to_string())
        .append(&format!(
            "[[listener]]\ntype = \"admin\"\npath = {admin:?}\n\
             [[listener]]\ntype = \"ring\"\naddress = \"{me}:19190\"\n\
             [[listener]]\ntype = \"imap\"\naddress = \"{me}:1143\"\n\
             [[listener]]\ntype = \"lmtp\"\naddress = \"{me}:1024\"\nallow = [\"127.0.0.0/8\"]\n"
        ))
        .start()
}

/// A command that runs, and the file with all that it prints.
pub struct Running {
    pub child: Child,
    log: PathBuf,
}

impl Running {
    /// Its exit status, and what it has printed.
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

impl Tier {
    /// All `users` have their mail at the old backend.
    pub fn start(users: &[String]) -> Tier {
        Tier::start_with(users, &|_, _, _| String::new())
    }

    /// As [`Tier::start`], with further settings of the backends.
    pub fn start_with(users: &[String], more: MoreSettings<'_>) -> Tier {
        let site = Site::new();
        write_accounts(&site, users);
        let backends = [OLD, NEW[0], NEW[1]].map(|host| start_backend(&site, host, more));
        for (number, user) in users.iter().enumerate() {
            seed(&site, number, user);
        }
        let proxies = PROXIES.map(|host| start_proxy(&site, host));
        let tier = Tier {
            proxies,
            backends,
            site,
        };
        tier.wait_for_ring();
        tier
    }

    pub fn wait_for_ring(&self) {
        wait_until("the ring is whole", PATIENCE, || {
            let is_synced =
                |proxy: &Homing| proxy.state().concat().contains("synced=true alone=false");
            self.proxies.iter().all(is_synced)
        });
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.site.path().join(name)
    }

    pub fn imap(&self) -> [SocketAddr; 3] {
        PROXIES.map(|host| (self.site.address(host), 1143).into())
    }

    /// Starts `homing` at a proxy, in the site's directory.
    pub fn begin_at(&self, proxy: usize, arguments: &str) -> Running {
        let mut names = (0..10_000).map(|number| self.path(&format!("command-{number}.txt")));
        let log = names.find(|name| !name.exists()).expect("a free name");
        let file = File::create(&log).expect("a log");
        let mut command = Command::new(HOMING);
        command
            .args(arguments.split(' '))
            .arg("-a")
            .arg(self.proxies[proxy].site.path("admin"))
            .current_dir(self.site.path())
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

impl Drop for Tier {
    /// The site prints its logs after a failure, and searches them for the password.
    fn drop(&mut self) {
        for (number, proxy) in self.proxies.iter().enumerate() {
            fs::write(self.path(&format!("homing-{number}.log")), proxy.log()).expect("a file");
        }
    }
}
