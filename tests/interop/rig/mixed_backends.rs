//! Homing with listeners for doveadm and quota-status, before one backend of Dovecot 2.3 and one of 2.4.
//!
//! Each Dovecot has its own mail directory, so the disk shows where a mailbox was opened.

use std::fs::{self, Permissions};
use std::io::{Read, Write};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::{Command, Output};

use homing_kit::authority::Pem;
use homing_kit::manual::dovecot_block;
use homing_kit::standalone::{self, line::Line};
use rcgen::{CertifiedKey, generate_simple_self_signed};
use serde_json::Value;

use homing_kit::e2e::config::render;
use homing_kit::e2e::{Dovecot, HOMING, PATIENCE, Site, Version, make_mail_dir, wait_until};

pub const VERSIONS: [Version; 2] = [Version::V23, Version::V24];
/// One for each backend, in the order of [`VERSIONS`].
pub const RESIDENTS: [&str; 2] = ["ann@example.org", "bob@example.org"];
/// Users who live where the hash ring says.
pub const OTHERS: [&str; 3] = ["cy@example.org", "di@example.org", "ed@example.org"];
pub const DOVEADM_PORT: u16 = 24245;
const QUOTA_PORT: u16 = 12340;

pub struct MixedBackends {
    // Fields are dropped from first to last, the site when all processes are gone.
    pub homing: Line,
    pub backends: [Dovecot; 2],
    pub site: Site,
}

/// The template of a backend's configuration, with the quota-status service of the manual.
pub fn template(version: Version) -> String {
    let own = match version {
        Version::V23 => include_str!("mixed-backend-2.3.conf"),
        Version::V24 => include_str!("mixed-backend-2.4.conf"),
    };
    own.to_owned() + &dovecot_block("docs/guides/quota.md", version, "quota-status")
}

/// A Dovecot at address `host` of the site that knows all users. Each may store 100 KB.
pub fn start_dovecot(site: &Site, version: Version, host: u8) -> Dovecot {
    start_dovecot_with(site, version, host, "")
}

/// As [`start_dovecot`], with `more` at the end of its configuration.
pub fn start_dovecot_with(site: &Site, version: Version, host: u8, more: &str) -> Dovecot {
    make_mail_dir(&mail_dir(site, host));
    Dovecot::start(site, &format!("dovecot-{host}"), version, |dovecot| {
        let mut values = dovecot.values();
        values.extend([
            ("ADDRESS", site.address(host).to_string()),
            ("SITE", site.path().display().to_string()),
            ("MAIL", mail_dir(site, host).display().to_string()),
            ("PASSWORD", site.password.clone()),
            ("PORT_DOVEADM", DOVEADM_PORT.to_string()),
        ]);
        render(&template(version), &values) + more
    })
}

pub fn mail_dir(site: &Site, host: u8) -> PathBuf {
    site.path().join(format!("mail-{host}"))
}

pub fn write_shared_files(site: &Site) {
    let write = |name: &str, text: String| fs::write(site.path().join(name), text).expect("a file");
    let users = RESIDENTS.iter().chain(&OTHERS);
    let users: Vec<_> = users
        .map(|it| format!("{it}::65534:65534::/nonexistent::\n"))
        .collect();
    write("users", users.concat());
    // As a Windows editor saves it.
    write("password", format!("\u{feff}{}\r\n", site.password));
    let CertifiedKey { cert, signing_key } =
        generate_simple_self_signed(["backend.example.org".to_owned()]).expect("a certificate");
    write("backend.pem", signing_key.pem() + &cert.pem());
}

impl MixedBackends {
    pub fn start(settings: impl FnOnce(standalone::Site) -> standalone::Site) -> MixedBackends {
        let site = Site::new();
        write_shared_files(&site);
        let backends = [0, 1].map(|at| start_dovecot(&site, VERSIONS[at], 11 + at as u8));
        let own = standalone::Site::new().alone();
        fs::set_permissions(own.path(""), Permissions::from_mode(0o777)).expect("chmod");
        let (address, admin, http) = (site.address(1), own.path("admin"), own.path("http"));
        let servers = format!("\"{}-{}\"", site.address(11), site.address(12));
        let own = own
            .set("cores", "2")
            .set("user", "\"nobody\"")
            .set("director_mail_servers", &servers)
            .set("doveadm_password_file", &format!("{:?}", site.path().join("password")))
            .append(&format!(
                "[[listener]]\ntype = \"admin\"\npath = {admin:?}\n\
                 [[listener]]\ntype = \"http\"\npath = {http:?}\n\
                 [[listener]]\ntype = \"doveadm\"\naddress = \"{address}:{DOVEADM_PORT}\"\nallow = [\"127.0.0.0/8\"]\n\
                 [[listener]]\ntype = \"quota-status\"\naddress = \"{address}:{QUOTA_PORT}\"\nallow = [\"127.0.0.0/8\"]\n"
            ));
        let tier = MixedBackends {
            homing: Line::start(settings(own)),
            backends,
            site,
        };
        for (at, user) in RESIDENTS.iter().enumerate() {
            tier.give(&["move", user, &tier.backend(at)]);
        }
        wait_until("the moves are over", PATIENCE, || {
            let is_moving = |user: &&str| tier.give(&["why", user]).contains(" moving\n");
            !RESIDENTS.iter().any(is_moving)
        });
        tier
    }

    pub fn backend(&self, number: usize) -> String {
        self.site.address(11 + number as u8).to_string()
    }

    pub fn doveadm(&self) -> SocketAddr {
        (self.site.address(1), DOVEADM_PORT).into()
    }

    pub fn quota_status(&self) -> SocketAddr {
        (self.site.address(1), QUOTA_PORT).into()
    }

    /// The numbers of the backends that have this file or directory in their mail directory.
    pub fn holders(&self, path: &str) -> Vec<usize> {
        let has = |at: &usize| mail_dir(&self.site, 11 + *at as u8).join(path).exists();
        (0..2).filter(has).collect()
    }

    /// An operator's command, not yet started.
    pub fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(HOMING);
        command
            .args(words)
            .arg("-a")
            .arg(self.homing.site.path("admin"));
        command
    }

    /// An operator's command that succeeds; what it prints.
    pub fn give(&self, words: &[&str]) -> String {
        let Output {
            status,
            stdout,
            stderr,
        } = self.command(words).output().expect("it starts");
        assert!(
            status.success(),
            "{words:?}: {}",
            String::from_utf8_lossy(&stderr)
        );
        String::from_utf8(stdout).expect("text")
    }

    pub fn list(&self, what: &str) -> Vec<Value> {
        let words = Vec::from_iter(what.split(' ').chain(["--json"]));
        serde_json::from_str(&self.give(&words)).expect("a list")
    }

    /// How many entries the user table has.
    pub fn users(&self) -> usize {
        let said = self.homing.said("users: total=");
        let (_, rest) = said.split_once("total=").expect("a total");
        let total = rest.split(' ').next().and_then(|it| it.parse().ok());
        total.expect("a number")
    }

    /// Waits until the log has a line with all these words.
    pub fn wait_log(&self, words: &[&str]) {
        wait_until(&format!("the log has {words:?}"), PATIENCE, || {
            let log = self.homing.log();
            log.lines()
                .any(|line| words.iter().all(|it| line.contains(it)))
        });
    }

    /// Waits until a metric with all these words is above zero.
    pub fn wait_counted(&self, words: &[&str]) {
        wait_until(&format!("a metric has {words:?}"), PATIENCE, || {
            let mut stream =
                UnixStream::connect(self.homing.site.path("http")).expect("it listens");
            let request = b"GET /metrics HTTP/1.1\r\nHost: homing\r\nConnection: close\r\n\r\n";
            stream.write_all(request).expect("it reads");
            let mut text = String::new();
            stream.read_to_string(&mut text).expect("an answer");
            let mut counted = text.lines().filter(|line| !line.ends_with(" 0"));
            counted.any(|line| words.iter().all(|it| line.contains(it)))
        });
    }
}

impl Drop for MixedBackends {
    /// The site searches its logs for the password.
    fn drop(&mut self) {
        fs::write(self.site.path().join("homing.log"), self.homing.log()).expect("a file");
    }
}
