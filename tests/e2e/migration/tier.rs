//! Two proxies with a map file each, before a Dovecot 2.3 and two of 2.4. Each Dovecot has its own disk.

use std::fs::{self, File, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::PathBuf;
use std::process::{Child, Command};

use homing_kit::manual::block;
use homing_kit::standalone::{self, Homing, homing::end_with_us};

use crate::rig::config::{Ports, login_mode, render};
use crate::rig::{
    Dovecot, HOMING, LoginMode, PATIENCE, PostfixInstance, Site, Version, make_mail_dir, wait_until,
};

pub const OLD: u8 = 11;
/// The recipe must copy to the one at which the user then logs in.
pub const NEW: [u8; 2] = [21, 22];
const PORTS: Ports = Ports {
    doveadm: 24245,
    ..Ports::at(10_000)
};
/// The UIDs of each user's first messages. A copy that renumbered them would show.
pub const SEEDS: [u32; 2] = [5, 9];

pub struct Tier {
    // Fields are dropped from first to last, the site when all processes are gone.
    pub postfix: PostfixInstance,
    pub proxies: [Homing; 2],
    _backends: Vec<Dovecot>,
    pub site: Site,
}

/// What a user's INBOX has had from the start.
pub fn uid_validity(number: usize) -> u32 {
    1_600_000_000 + u32::try_from(number).expect("few users")
}

fn start_backend(site: &Site, host: u8) -> Dovecot {
    let (version, template) = match host {
        OLD => (
            Version::V23,
            include_str!("../../kit/e2e/conf/backend-2.3.conf"),
        ),
        _ => (
            Version::V24,
            include_str!("../../kit/e2e/conf/backend-2.4.conf"),
        ),
    };
    let mail = site.path().join(format!("mail-{host}"));
    make_mail_dir(&mail);
    Dovecot::start(site, &format!("dovecot-{host}"), version, |dovecot| {
        let mut values = dovecot.values();
        values.extend(PORTS.values());
        values.extend([
            ("ADDRESS", site.address(host).to_string()),
            ("MAIL", mail.display().to_string()),
            ("TRUSTED", "127.0.0.0/8".to_owned()),
            ("HAPROXY", "no".to_owned()),
            ("PASSWORD", site.password.clone()),
            ("DOVEADM_PASSWORD", site.password.clone()),
            ("RELAY_HOST", "127.0.0.1".to_owned()),
            ("RELAY_PORT", "1".to_owned()),
            ("LOGIN_MODE", login_mode(version, LoginMode::ManyPerProcess)),
        ]);
        render(template, &values)
    })
}

fn seed(site: &Site, number: usize, user: &str) {
    let maildir = site.path().join(format!("mail-{OLD}/{user}"));
    for part in ["", "cur", "new", "tmp"] {
        make_mail_dir(&maildir.join(part));
    }
    let write = |name: &str, text: &str| {
        fs::write(maildir.join(name), text).expect("a file");
        chown(maildir.join(name), Some(65534), Some(65534)).expect("chown");
    };
    let mut list = format!("3 V{} N12\n", uid_validity(number));
    for uid in SEEDS {
        write(
            &format!("cur/{uid}.seed:2,S"),
            &format!("Subject: seed-{uid}\n\nHello.\n"),
        );
        list += &format!("{uid} :{uid}.seed\n");
    }
    write("dovecot-uidlist", &list);
}

fn start_proxy(site: &Site, host: u8) -> Homing {
    let map = site.path().join(format!("proxy-{host}/users"));
    fs::create_dir(map.parent().expect("a directory")).expect("a directory");
    fs::write(&map, "@example.org old\n").expect("a map");
    let own = standalone::Site::new().alone();
    fs::set_permissions(own.path(""), Permissions::from_mode(0o777)).expect("chmod");
    let [me, one, two, old, first, last] =
        [host, 1, 2, OLD, NEW[0], NEW[1]].map(|it| site.address(it));
    let (admin, state) = (own.path("admin"), own.path("state"));
    own.set("cores", "2")
        .set("user", "\"nobody\"")
        .set("log_level", "\"info\"")
        .set("director_servers", &format!("\"{one}:19190 {two}:19190\""))
        .set(
            "director_mail_servers",
            &format!("\"{old}@old {first}-{last}@new\""),
        )
        .set("state_path", &format!("{state:?}"))
        .set("user_map", &format!("{map:?}"))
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

/// The script and the configuration of the recipe (docs/homes.md). They get this site's paths and password.
fn install_recipe(site: &Site) {
    let root = site.path().display();
    let script = block("docs/homes.md", "bash", "#!/bin/sh")
        .replace("10.1.0.3:/etc/homing/", &format!("{root}/proxy-2/"))
        .replace("/etc/homing/", &format!("{root}/proxy-1/"));
    let path = site.path().join("copy-mailbox");
    fs::write(&path, script).expect("a script");
    fs::set_permissions(path, Permissions::from_mode(0o755)).expect("chmod");
    let settings =
        block("docs/homes.md", "conf", "doveadm_password").replace("SECRET", &site.password);
    fs::write(site.path().join("proxy-1/doveadm.conf"), settings).expect("a file");
}

/// The arguments of the manual's `homing migrate` that has this word.
fn published_command(word: &str) -> String {
    let commands = block("docs/homes.md", "bash", "homing migrate");
    let line = commands.lines().find(|line| line.contains(word));
    let arguments = line.and_then(|line| line.strip_prefix("homing "));
    arguments.expect("a command").to_owned()
}

impl Tier {
    /// All `users` have their mail at the old backend.
    pub fn start(users: &[String]) -> Tier {
        let site = Site::new();
        let backends = [OLD, NEW[0], NEW[1]].map(|host| start_backend(&site, host));
        for (number, user) in users.iter().enumerate() {
            seed(&site, number, user);
        }
        let proxies = [1, 2].map(|host| start_proxy(&site, host));
        wait_until("the ring is whole", PATIENCE, || {
            let is_synced = |it: &Homing| it.state().concat().contains("synced=true alone=false");
            proxies.iter().all(is_synced)
        });
        install_recipe(&site);
        let settings = format!(
            "virtual_mailbox_domains = example.org\nvirtual_transport = lmtp:inet:[{}]:1024, [{}]:1024\n\
             mynetworks = 127.0.0.0/8\nminimal_backoff_time = 1s\nmaximal_backoff_time = 2s\nqueue_run_delay = 1s\n\
             in_flow_delay = 0\n",
            site.address(1),
            site.address(2)
        );
        let smtpd = (site.address(41), 2525).into();
        Tier {
            postfix: PostfixInstance::start(&site, "postfix", &settings, &[(smtpd, "")]),
            proxies,
            _backends: backends.into(),
            site,
        }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.site.path().join(name)
    }

    pub fn imap(&self) -> [SocketAddr; 2] {
        [1, 2].map(|host| (self.site.address(host), 1143).into())
    }

    pub fn smtp(&self) -> SocketAddr {
        (self.site.address(41), 2525).into()
    }

    /// Starts the manual's command for all users of the file `users.csv`.
    pub fn migrate(&self, name: &str) -> Child {
        self.start_migration(name, &published_command("--from"))
    }

    /// Starts the manual's command for one user.
    pub fn migrate_one(&self, name: &str, user: &str) -> Child {
        let line = published_command("ann@example.org").replace("ann@example.org", user);
        self.start_migration(name, &line)
    }

    /// Starts `homing migrate` at the first proxy. It writes to `NAME.log`, and each command adds its user to `runs`.
    fn start_migration(&self, name: &str, arguments: &str) -> Child {
        let log = File::create(self.path(&format!("{name}.log"))).expect("a log");
        let mut command = Command::new(HOMING);
        command
            .args(arguments.split(' ').map(|word| match word {
                "/usr/local/sbin/copy-mailbox" => "echo \"$HOMING_USER\" >> runs && ./copy-mailbox",
                _ => word,
            }))
            .arg("-a")
            .arg(self.proxies[0].site.path("admin"))
            .current_dir(self.site.path())
            .stdout(log.try_clone().expect("a descriptor"))
            .stderr(log);
        end_with_us(&mut command);
        command.spawn().expect("it starts")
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
        let texts = files.filter_map(|it| fs::read_to_string(it.path()).ok());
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
