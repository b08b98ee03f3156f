//! A site of the release takes the steps that today's program prints, and is served after each of them.

use std::fs::{self, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::homing::{DISTINCT_NAMES, PLAIN_RING, open_to_all, run, without_root};
use homing_kit::standalone::secret_files;
use nix::sys::signal::Signal;
use rcgen::{CertificateParams, KeyPair};
use rustls::ServerConfig;
use rustls::pki_types::PrivatePkcs8KeyDer;

use crate::e2e::dovecot::HOMING;
use crate::line::Line;
use crate::released;
use crate::rig::{Site, wait_until};
use crate::successor::put;

const IMAP: &str = "127.0.0.1:1143";
const SELF_SIGNED: &str = "198.51.100.11";
const WITHOUT_TLS: &str = "198.51.100.12";
/// Enough for both backends to get some.
const USERS: usize = 12;

/// Gives this thread a network in which no interface has the backends' addresses, as if they were other machines.
fn enter_network() {
    nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).expect("needs root");
    for words in ["link set lo up", "route add local 198.51.100.0/24 dev lo"] {
        let status = Command::new("ip").args(words.split(' ')).status();
        assert!(status.unwrap().success(), "ip {words}");
    }
    // A successful bind then says nothing about whose address it is.
    fs::write("/proc/sys/net/ipv4/ip_nonlocal_bind", "1").unwrap();
}

fn start_backends() -> [Backend; 2] {
    let key = KeyPair::generate().unwrap();
    let certificate = CertificateParams::default().self_signed(&key).unwrap();
    let key = PrivatePkcs8KeyDer::from(key.serialize_der());
    let tls = ServerConfig::builder_with_provider(homing::tls::key_exchange::all_groups())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate.der().clone()], key.into());
    let at = |address: &str| SocketAddr::new(address.parse().unwrap(), 143);
    [
        Backend::with_tls(at(SELF_SIGNED), Arc::new(tls.unwrap())),
        Backend::start(at(WITHOUT_TLS), OFFER, 1),
    ]
}

/// The release's program in a ring of one, with all that it accepts and today's does not.
struct Released {
    line: Line,
    file: PathBuf,
    backends: [Backend; 2],
    sessions: Vec<Client>,
}

impl Released {
    fn start() -> Released {
        enter_network();
        let backends = start_backends();
        let site = without_root(Site::new().alone());
        let (file, secret) = (site.path("site.toml"), site.path("ticket-secret"));
        let site = site
            .set("director_servers", "'127.0.0.1'")
            .set(
                "director_mail_servers",
                &format!("'{SELF_SIGNED} {WITHOUT_TLS}'"),
            )
            .set("ssl_ticket_secret_file", &format!("{secret:?}"))
            .listen("imap", IMAP.parse().unwrap(), "")
            .listen("ring", "127.0.0.1:9090".parse().unwrap(), "")
            .listen_unix("admin", "admin");
        open_to_all(&site);
        put(&released(), &site.path("homing"));
        let text = site.text().replace(PLAIN_RING, "");
        fs::write(&file, text.replace(DISTINCT_NAMES, "")).unwrap();
        secret_files::write(&secret, &"0123456789abcdef".repeat(4));
        let command = Released::command(&site);
        let line = Line::start_with(site, command);
        fs::set_permissions(&secret, Permissions::from_mode(0o644)).unwrap();
        let mut released = Released {
            line,
            file,
            backends,
            sessions: Vec::new(),
        };
        released.log_in_everybody();
        released
    }

    fn command(site: &Site) -> Command {
        let mut command = Command::new(site.path("homing"));
        command
            .arg("run")
            .arg("--config")
            .arg(site.path("site.toml"));
        command
    }

    fn run_todays(&self, words: &str) -> (i32, String) {
        let mut command = Command::new(HOMING);
        command
            .args(words.split(' '))
            .arg("--config")
            .arg(&self.file);
        let (status, out, error) = run(command);
        (status, out + &error)
    }

    /// The sessions must still work, and both backends must get new ones.
    fn log_in_everybody(&mut self) {
        for session in &mut self.sessions {
            assert!(session.ask("b NOOP").starts_with("b OK"));
        }
        let logins =
            |backend: &Backend| backend.count_read("LOGIN") + backend.count_read("AUTHENTICATE");
        let before = self.backends.each_ref().map(logins);
        let log_in =
            |user| Client::log_in(IMAP.parse().unwrap(), &format!("user{user}@example.org"));
        self.sessions.extend((0..USERS).map(log_in));
        let after = self.backends.each_ref().map(logins);
        assert!(before[0] < after[0] && before[1] < after[1], "{after:?}");
    }

    fn serves_after_a_reload_and_a_restart(&mut self) {
        let seen = self.line.log().len();
        self.line.signal(Signal::SIGHUP);
        wait_until("the reload", || {
            self.line.log()[seen..].contains("reload: done")
        });
        self.log_in_everybody();
        self.sessions.clear();
        self.line.restart_with(Released::command(&self.line.site));
        self.log_in_everybody();
    }

    /// Takes the step of one printed line. Returns false if it has none.
    fn take(&self, line: &str) -> bool {
        let add = |setting: &str| {
            let text = fs::read_to_string(&self.file).unwrap();
            fs::write(&self.file, format!("{setting}\n{text}")).unwrap();
        };
        if let Some((_, setting)) = line.split_once("set above the first table: ") {
            add(setting);
        } else if line.contains(PLAIN_RING.trim_end()) {
            add(PLAIN_RING);
        } else if let Some((_, file)) = line.split_once("chmod o-rwx ") {
            let status = Command::new("chmod").args(["o-rwx", file]).status();
            assert!(status.unwrap().success());
        } else if line.ends_with("homing backend trust") {
            let (_, said) = self.run_todays("backend trust --yes");
            assert!(said.contains("1 key pinned"), "{said}");
        } else {
            return false;
        }
        true
    }
}

#[test]
fn the_release_serves_after_each_step_and_is_then_taken_over() {
    let mut site = Released::start();
    let (status, printed) = site.run_todays("check --upgrade");
    assert_eq!(status, 78, "{printed}");
    let mut taken = 0;
    for line in printed.lines() {
        if site.take(line) {
            site.serves_after_a_reload_and_a_restart();
            taken += 1;
        }
    }
    assert_eq!(taken, 5, "{printed}");
    let (status, said) = site.run_todays("check --upgrade");
    assert_eq!(status, 0, "{said}");

    put(HOMING, &site.line.site.path("homing"));
    site.line.upgrade();
    site.log_in_everybody();
    site.line.stop();
}
