//! However a session ends, its process at a real Dovecot ends with it. `doveadm who` is the judge.
//!
//! Each process is in IDLE, has a change to report, and is paused for a second, as slow storage would pause it. Dovecot
//! keeps such a process for half an hour if its next write fails.

use std::fs;
use std::io::{BufRead, Write};
use std::net::SocketAddr;
use std::thread::{self, sleep};
use std::time::Duration;

use homing_kit::tier::{Builder, IMAP_BACKEND_PORT, Tier};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use socket2::SockRef;

use crate::interop::rig::plain_client::PlainClient;
use crate::interop::tls::backends::{P256, self_signed};
use homing_kit::e2e::{Dovecot, PATIENCE, Site, Version, make_mail_dir, status_field, wait_until};

const PAUSE: Duration = Duration::from_secs(1);
const DOVEADM_PORT: u16 = 10_245;

/// Whether the backends offer STARTTLS, which the proxy then uses.
#[derive(Clone, Copy, PartialEq, Eq)]
enum BackendSecurity {
    Plain,
    Tls,
}

/// The processes of one Dovecot that listens at the addresses of both backends. Each user is at the old one first.
struct Processes {
    tier: Tier<Dovecot>,
}

fn start_dovecot(site: &Site, version: Version, link: BackendSecurity) -> Dovecot {
    let dir = site.path().display();
    self_signed(site, "backend", P256);
    make_mail_dir(&site.path().join("mail"));
    let own = match version {
        Version::V23 => format!(
            "ssl_cert = <{dir}/backend.crt\nssl_key = <{dir}/backend.key\ndisable_plaintext_auth = no\n\
             mail_location = maildir:{dir}/mail/%u\npassdb {{\n driver = static\n args = password=secret\n}}\n\
             userdb {{\n driver = static\n args = uid=nobody gid=nogroup home={dir}/mail/%u\n}}\n\
             protocol imap {{\n mail_plugins = imap_zlib\n}}"
        ),
        Version::V24 => format!(
            "dovecot_config_version = 2.4.0\ndovecot_storage_version = 2.4.0\nauth_allow_cleartext = yes\n\
             ssl_server_cert_file = {dir}/backend.crt\nssl_server_key_file = {dir}/backend.key\n\
             mail_driver = maildir\nmail_path = {dir}/mail/%{{user}}\npassdb static {{\n password = secret\n}}\n\
             userdb static {{\n fields {{\n uid = nobody\n gid = nogroup\n home = {dir}/mail/%{{user}}\n }}\n}}"
        ),
    };
    let ssl = if link == BackendSecurity::Tls {
        "yes"
    } else {
        "no"
    };
    let [old, new] = [11, 12].map(|host| site.address(host));
    Dovecot::start(site, "backend", version, |dovecot| {
        let (base, log) = (dovecot.base(), dovecot.log());
        let (base, log) = (base.display(), log.display());
        format!(
            "{own}\nssl = {ssl}\nbase_dir = {base}\nstate_dir = {base}/state\nlog_path = {log}\n\
             listen = {old}, {new}\nprotocols = imap\nfirst_valid_uid = 1\nverbose_proctitle = yes\n\
             doveadm_password = doveadm-secret\n\
             service doveadm {{\n inet_listener doveadm {{\n port = {DOVEADM_PORT}\n }}\n}}\n\
             service imap-login {{\n inet_listener imap {{\n port = 10143\n }}\n inet_listener imaps {{\n port = 0\n }}\n}}\n"
        )
    })
}

impl Processes {
    fn start(version: Version, link: BackendSecurity) -> Processes {
        let tier = Processes::builder(version, link).start();
        Processes { tier }
    }

    fn with_doveadm(version: Version, link: BackendSecurity) -> Processes {
        let tier = Processes::builder(version, link)
            .set("doveadm_backend_port", &DOVEADM_PORT.to_string())
            .set_file(
                "doveadm_backend_password_file",
                "doveadm-password",
                "doveadm-secret\n",
            )
            .start();
        Processes { tier }
    }

    fn builder(version: Version, link: BackendSecurity) -> Builder<Dovecot> {
        Tier::builder()
            .backends(1, |site, _| start_dovecot(site, version, link))
            .imap()
            .set_path("state_path", "state")
            .configure(|site, proxy| {
                let [old, new] = [0, 1].map(|number| proxy.backend_ip(number));
                site.set("director_mail_servers", &format!("\"{old} {new}\""))
            })
    }

    fn dovecot(&self) -> &Dovecot {
        &self.tier.backends[0]
    }

    /// Runs a command. `OLD` and `NEW` stand for the backends.
    fn command(&self, line: &str) {
        let line = line.replace("OLD", &self.tier.backend(0));
        let line = line.replace("NEW", &self.tier.backend(1));
        self.tier.answer(0, &Vec::from_iter(line.split(' ')));
    }

    /// Whether `doveadm who` lists a process of the user.
    fn has_process(&self, user: &str) -> bool {
        let (list, status) = self.dovecot().doveadm(&["who", "-1", user]);
        assert_eq!(status, Some(0), "{list}");
        list.lines().any(|line| line.starts_with(user))
    }

    /// The user's only imap process.
    fn process_of(&self, user: &str) -> Pid {
        let is_users = |pid: &u32| {
            let title = fs::read_to_string(format!("/proc/{pid}/cmdline"));
            title.is_ok_and(|title| title.contains(&format!("[{user} ")))
        };
        let mut found = None;
        wait_until("the process has its title", PATIENCE, || {
            found = self
                .dovecot()
                .service_pids("imap")
                .into_iter()
                .find(is_users);
            found.is_some()
        });
        Pid::from_raw(found.unwrap().cast_signed())
    }

    fn log_in(&self, server: SocketAddr, user: &str) -> PlainClient {
        let mut client = PlainClient::connect(server);
        let said = client.ask(&format!("a LOGIN {user} secret\r\n"), "a ");
        assert!(said.contains("a OK"), "{user}: {said}");
        assert!(client.ask("b SELECT INBOX\r\n", "b ").contains("b OK"));
        client
    }

    /// A session at the old backend, through the proxy.
    fn session(&self, user: &str) -> PlainClient {
        self.command(&format!("move {user} OLD"));
        self.log_in(self.tier.imap(0), user)
    }

    /// Has the process idle with a new mail to report, and calls `end` while it is paused.
    fn end_in_pause(&self, user: &str, mut client: PlainClient, end: impl FnOnce(PlainClient)) {
        assert!(client.ask("c IDLE\r\n", "+").contains('+'));
        assert!(self.has_process(user), "{user}");
        let process = self.process_of(user);
        let mailbox = self.tier.path("mail").join(user);
        fs::write(mailbox.join("tmp/1.mail"), "Subject: new\n\nnew\n").unwrap();
        fs::rename(mailbox.join("tmp/1.mail"), mailbox.join("new/1.mail")).unwrap();
        // Dovecot reports a change half a second after it has noticed it.
        sleep(Duration::from_millis(150));
        kill(process, Signal::SIGSTOP).unwrap();
        thread::scope(|scope| {
            scope.spawn(|| {
                sleep(PAUSE);
                kill(process, Signal::SIGCONT).unwrap();
            });
            end(client);
        });
    }

    /// Ends a session in a way that gives its user the new backend. The process is gone before the next login.
    fn leaves(&self, user: &str, end: impl FnOnce(PlainClient)) {
        self.end_in_pause(user, self.session(user), |client| {
            end(client);
            self.assert_gone_at_next_login(user);
        });
    }

    /// Dovecot's log has the events of all its processes in their order.
    fn assert_gone_at_next_login(&self, user: &str) {
        let mut next = self.log_in(self.tier.imap(0), user);
        let (list, _) = self.dovecot().doveadm(&["who", "-1", user]);
        let processes = list.lines().filter(|line| line.starts_with(user));
        assert_eq!(processes.count(), 1, "only the new one: {list}");
        next.ask("z LOGOUT\r\n", "z ");
        let login = format!(
            "user=<{user}>, method=PLAIN, rip=127.0.0.1, lip={}",
            self.tier.backend(1)
        );
        wait_until("the login is logged", PATIENCE, || {
            self.dovecot().log_text().contains(&login)
        });
        let log = self.dovecot().log_text();
        let (before, _) = log.split_once(&login).unwrap();
        assert!(before.contains(&format!("imap({user})")), "{user}: {log}");
    }

    /// Ends a session in a way that leaves its user at the old backend.
    fn stays(&self, user: &str, end: impl FnOnce(PlainClient)) {
        self.end_in_pause(user, self.session(user), end);
        wait_until(&format!("the process of {user} ends"), PATIENCE, || {
            !self.has_process(user)
        });
    }
}

fn reset(client: PlainClient) {
    let socket = SockRef::from(client.stream.get_ref());
    socket.set_linger(Some(Duration::ZERO)).unwrap();
}

fn every_end_of_a_session_ends_its_process(version: Version, link: BackendSecurity) {
    let rig = &Processes::start(version, link);
    let by = |line: &'static str| move |_client| rig.command(line);
    thread::scope(|scope| {
        scope.spawn(|| rig.leaves("moved", by("move moved NEW")));
        scope.spawn(|| rig.leaves("graceful", by("user move --within 20 graceful NEW")));
        scope.spawn(|| rig.stays("kicked", by("kick kicked")));
        scope.spawn(|| rig.stays("suspended", by("user suspend suspended")));
        scope.spawn(|| rig.stays("closed", drop));
        scope.spawn(|| rig.stays("hasty", |mut client| client.send("DONE\r\nd LOGOUT\r\n")));
        scope.spawn(|| {
            rig.leaves("reset", |client| {
                reset(client);
                rig.command("move reset NEW");
            });
        });
    });
    rig.leaves("drained", by("backend drain OLD --now --rate 100 --wait"));
    rig.command("update OLD 100");
    rig.leaves("failover", |_client| {
        rig.command("down OLD");
        rig.command("flush OLD");
    });
    rig.command("up OLD");
    rig.stays("left", |mut client| {
        rig.command("leave --gentle 1");
        client.ask("", "until the end");
    });
    rig.command("proxy resume");
    rig.stays("stopped", |_client| {
        rig.tier.proxies[0].signal(Signal::SIGTERM);
        rig.tier.proxies[0].wait_said("stopped");
    });
    let used_tls = rig.dovecot().log_text().contains(", TLS, ");
    assert_eq!(used_tls, link == BackendSecurity::Tls);
}

#[test]
fn every_end_of_a_session_ends_its_process_23() {
    every_end_of_a_session_ends_its_process(Version::V23, BackendSecurity::Plain);
}

#[test]
fn every_end_of_a_session_ends_its_process_24() {
    every_end_of_a_session_ends_its_process(Version::V24, BackendSecurity::Plain);
}

#[test]
fn every_end_of_a_session_ends_its_process_behind_tls_23() {
    every_end_of_a_session_ends_its_process(Version::V23, BackendSecurity::Tls);
}

#[test]
fn every_end_of_a_session_ends_its_process_behind_tls_24() {
    every_end_of_a_session_ends_its_process(Version::V24, BackendSecurity::Tls);
}

/// The control. On a busy machine the pause may come too late, after the report.
#[test]
fn a_process_survives_a_reset_without_the_proxy() {
    let rig = Processes::start(Version::V23, BackendSecurity::Plain);
    let survives = |attempt| {
        let user = format!("ann{attempt}");
        let client = rig.log_in((rig.tier.backend_ip(0), IMAP_BACKEND_PORT).into(), &user);
        rig.end_in_pause(&user, client, reset);
        sleep(2 * PAUSE);
        rig.has_process(&user)
    };
    assert!((0..10).any(survives));
}

/// Waits until a stopped process has the SIGTERM of a kick pending.
fn resume_when_kicked(process: Pid) {
    wait_until("the process is kicked", PATIENCE, || {
        let pending = status_field(process.as_raw().cast_unsigned(), "ShdPnd:");
        u64::from_str_radix(&pending[0], 16).unwrap() >> (Signal::SIGTERM as u32 - 1) & 1 == 1
    });
    kill(process, Signal::SIGCONT).unwrap();
}

fn a_process_that_does_not_close_is_kicked(version: Version) {
    let rig = Processes::with_doveadm(version, BackendSecurity::Plain);
    let _client = rig.session("ann");
    let process = rig.process_of("ann");
    kill(process, Signal::SIGSTOP).unwrap();
    thread::scope(|scope| {
        scope.spawn(|| rig.command("move ann NEW"));
        rig.tier.proxies[0].wait_said("has not closed a connection in time");
        resume_when_kicked(process);
    });
    wait_until("the process ends", PATIENCE, || !rig.has_process("ann"));
}

#[test]
fn a_process_that_does_not_close_is_kicked_23() {
    a_process_that_does_not_close_is_kicked(Version::V23);
}

#[test]
fn a_process_that_does_not_close_is_kicked_24() {
    a_process_that_does_not_close_is_kicked(Version::V24);
}

/// The proxy cannot see IDLE under COMPRESS, and behind TLS the backend's close proves nothing.
#[test]
fn a_compressed_session_behind_tls_is_kicked_by_doveadm() {
    /// `c IDLE` as a stored block of deflate, and the empty block of a flush.
    const IDLE: &[u8] = b"\x00\x08\x00\xf7\xffc IDLE\r\n\x00\x00\x00\xff\xff";
    let rig = Processes::with_doveadm(Version::V23, BackendSecurity::Tls);
    let mut client = rig.session("ann");
    assert!(client.ask("z COMPRESS DEFLATE\r\n", "z ").contains("z OK"));
    client.stream.get_mut().write_all(IDLE).unwrap();
    client.stream.fill_buf().unwrap();
    let process = rig.process_of("ann");
    kill(process, Signal::SIGSTOP).unwrap();
    thread::scope(|scope| {
        scope.spawn(|| rig.command("move ann NEW"));
        resume_when_kicked(process);
    });
    wait_until("the process ends", PATIENCE, || !rig.has_process("ann"));
}
