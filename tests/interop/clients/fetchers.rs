//! Programs that people fetch and filter their mail with, at Homing itself: over TLS, by STARTTLS, with IMAP, POP3 and
//! ManageSieve.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::json;

use crate::interop::login::mail_proxy::{BY_DEFAULT, BY_EPOLL, order, visit};
use crate::interop::rig::cases::{ALL_23, ALL_24};
use homing_kit::e2e::{
    BACKENDS, Case, Client, DirectorPlacement, DirectorTier, DirectorTierSpec, PATIENCE, User,
};

#[test]
fn real_clients_read_their_mail_23() {
    real_clients(ALL_23, BY_EPOLL);
}

#[test]
fn real_clients_read_their_mail_24() {
    real_clients(ALL_24, BY_DEFAULT);
}

/// Ann's programs, each with a home directory of its own.
struct Ann {
    host: String,
    password: String,
    /// What the proxy shows, which it has signed itself.
    certificate: PathBuf,
    home: PathBuf,
}

fn real_clients(case: Case, director_settings: &'static str) {
    let spec = DirectorTierSpec {
        director_settings,
        ..DirectorTierSpec::new(
            case.homing(DirectorPlacement::SystemdLike),
            vec![User::proxied("ann")],
        )
    };
    let tier = DirectorTier::start(&spec);
    let mut client = Client::new();
    let home = visit(&tier, &mut client, "imap.visit", 1143, "ann");
    for (action, port, tls) in [
        ("imap.visit", 1143, "starttls"),
        ("imap.visit", 993, "tls"),
        ("pop3.visit", 1110, "starttls"),
        ("pop3.visit", 1995, "tls"),
    ] {
        let mut order = order(&tier, action, port, "ann");
        order[tls] = json!(true);
        let answer = client.ask(&order);
        assert_eq!(
            answer["backend"],
            home.as_str(),
            "Python, {action}, {tls}: {answer}"
        );
    }
    // mbsync takes the best that it is offered.
    tier.director
        .wait_log("imap: mechanisms in addition to PLAIN and LOGIN that the 3 backends");
    let directory = tier.site.path().join("ann");
    fs::create_dir(&directory).expect("a directory");
    let ann = Ann {
        host: tier.site.address(31).to_string(),
        password: tier.site.password.clone(),
        certificate: directory.join("proxy.pem"),
        home: directory,
    };
    ann.fetch_certificate();
    let fetched = [
        ("curl, IMAP and STARTTLS", ann.curl("imap", 1143)),
        ("curl, IMAP over TLS", ann.curl("imaps", 993)),
        ("curl, POP3 and STLS", ann.curl("pop3", 1110)),
        ("curl, POP3 over TLS", ann.curl("pop3s", 1995)),
        ("mbsync, STARTTLS", ann.mbsync(1143, "STARTTLS")),
        ("mbsync, TLS", ann.mbsync(993, "IMAPS")),
        ("fetchmail, IMAP", ann.fetchmail("imap", 1143, "")),
        (
            "fetchmail, IMAP over TLS",
            ann.fetchmail("imap", 993, "ssl"),
        ),
        ("fetchmail, POP3", ann.fetchmail("pop3", 1110, "")),
        (
            "fetchmail, POP3 over TLS",
            ann.fetchmail("pop3", 1995, "ssl"),
        ),
        // It knows no STARTTLS.
        ("getmail, IMAP over TLS", ann.getmail("SimpleIMAPSSL", 993)),
        ("getmail, POP3 over TLS", ann.getmail("SimplePOP3SSL", 1995)),
    ];
    for place in ["smtp", "smtps"] {
        let said = ann.send(place);
        assert!(said.contains("taken by the relay"), "{place}: {said}");
    }
    for (program, mail) in fetched {
        let expected = format!("X-Backend: {home}");
        assert!(mail.contains(&expected), "{program}: {mail}");
    }
    tier.director.wait_log("user=<ann>, method=SCRAM-SHA-256");
    manages_a_script(&ann);
    for place in BACKENDS {
        let script = format!("{place}.mail/ann/sieve/lists.sieve");
        let is_there = tier.site.path().join(script).exists();
        assert_eq!(is_there, place == home, "{place}");
    }
}

fn manages_a_script(ann: &Ann) {
    // With a line that looks like the end of an answer.
    let text = "require \"fileinto\";\n/*\nOK\n*/\nif header :is \"List-Id\" \"<a>\" { fileinto \"lists\"; }\n";
    let script = ann.file("lists", text).display().to_string();
    let name = "--remotesieve=lists";
    ann.sieve_connect(&["--upload", "--localsieve", &script, name]);
    let listed = ann.sieve_connect(&["--list"]);
    assert_eq!(listed.trim(), "\"lists\"");
    ann.sieve_connect(&["--activate", name]);
    let listed = ann.sieve_connect(&["--list"]);
    assert_eq!(listed.trim(), "\"lists\" ACTIVE");
    let fetched = ann.home.join("fetched").display().to_string();
    ann.sieve_connect(&["--download", "--localsieve", &fetched, name]);
    assert_eq!(fs::read_to_string(fetched).expect("a script"), text);
}

/// Runs a program for a minute at most.
#[track_caller]
fn run(command: &mut Command) -> Output {
    let output = command.output().expect("tests/setup.sh installs it");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {said}");
    output
}

fn limited(program: &str) -> Command {
    let mut command = Command::new("timeout");
    command.arg(PATIENCE.as_secs().to_string()).arg(program);
    command
}

/// All that a program has put below a directory.
pub fn read_all(directory: &Path) -> String {
    let mut all = String::new();
    for entry in fs::read_dir(directory).expect("a mailbox").flatten() {
        let path = entry.path();
        if path.is_dir() {
            all += &read_all(&path);
        } else {
            all += &String::from_utf8_lossy(&fs::read(&path).expect("a message"));
        }
    }
    all
}

impl Ann {
    fn file(&self, name: &str, text: &str) -> PathBuf {
        let path = self.home.join(name);
        fs::write(&path, text).expect("a file");
        // It has a password, and some programs insist on it.
        fs::set_permissions(&path, PermissionsExt::from_mode(0o600)).expect("its mode");
        path
    }

    fn directory(&self, name: &str) -> PathBuf {
        let path = self.home.join(name);
        fs::create_dir_all(&path).expect("a directory");
        path
    }

    fn fetch_certificate(&self) {
        let fetch = format!(
            "openssl s_client -connect {}:993 < /dev/null 2> /dev/null | openssl x509 > {}",
            self.host,
            self.certificate.display()
        );
        run(limited("sh").args(["-c", &fetch]));
    }

    fn curl(&self, scheme: &str, port: u16) -> String {
        let place = if scheme.starts_with("pop3") {
            "1"
        } else {
            "INBOX;MAILINDEX=1"
        };
        let account = self.file("curl", &format!("user = \"ann:{}\"\n", self.password));
        let output = run(limited("curl")
            .args(["--silent", "--show-error", "--insecure", "--ssl-reqd"])
            .arg("--config")
            .arg(account)
            .arg(format!("{scheme}://{}:{port}/{place}", self.host)));
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Sends a message through a backend to its relay; what curl reads.
    fn send(&self, scheme: &str) -> String {
        let port = if scheme == "smtp" { 1587 } else { 465 };
        let account = self.file("curl", &format!("user = \"ann:{}\"\n", self.password));
        let message = self.file("message", "Subject: hello\r\n\r\nHello.\r\n");
        let output = run(limited("curl")
            .args(["--silent", "--verbose", "--insecure", "--ssl-reqd"])
            .args([
                "--mail-from",
                "ann@example.org",
                "--mail-rcpt",
                "ben@example.org",
            ])
            .arg("--upload-file")
            .arg(message)
            .arg("--config")
            .arg(account)
            .arg(format!("{scheme}://{}:{port}", self.host)));
        String::from_utf8_lossy(&output.stderr).into_owned()
    }

    /// Speaks with the server of scripts after STARTTLS; what it answers.
    fn sieve_connect(&self, action: &[&str]) -> String {
        let password = self.file("password", &format!("{}\n", self.password));
        let password = fs::File::open(password).expect("a file");
        let output = run(limited("sieve-connect")
            .args(["--nosrv", "--notlsverify", "--user=ann", "--passwordfd=0"])
            .args(["--port=4190", "--server", &self.host])
            .args(action)
            .stdin(password));
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    fn mbsync(&self, port: u16, tls: &str) -> String {
        let (password, host, certificate) =
            (&self.password, &self.host, self.certificate.display());
        let mail = self.directory(&format!("mbsync-{port}"));
        let here = mail.display();
        let settings = format!(
            "IMAPStore far\nHost {host}\nPort {port}\nUser ann\nPass \"{password}\"\nSSLType {tls}\n\
             CertificateFile {certificate}\n\nMaildirStore near\nPath {here}/\nInbox {here}/INBOX\n\n\
             Channel ann\nFar :far:\nNear :near:\nPatterns INBOX\nCreate Near\nSyncState *\n"
        );
        let settings = self.file("mbsyncrc", &settings);
        run(limited("mbsync").arg("--config").arg(settings).arg("ann"));
        read_all(&mail)
    }

    /// `tls`: "ssl" if it begins with the first byte.
    fn fetchmail(&self, protocol: &str, port: u16, tls: &str) -> String {
        let (password, host) = (&self.password, &self.host);
        let mail = self.home.join(format!("fetchmail-{port}"));
        let settings = format!(
            "poll {host} protocol {protocol} port {port} user \"ann\" password \"{password}\" \
             {tls} sslproto \"TLS1.2+\" no sslcertck keep fetchall mda \"cat >> {}\"\n",
            mail.display()
        );
        let settings = self.file("fetchmailrc", &settings);
        run(limited("fetchmail")
            .arg("--fetchmailrc")
            .arg(settings)
            .args(["--nodetach", "--pidfile"])
            .arg(self.home.join("fetchmail.pid"))
            .env("FETCHMAILHOME", &self.home));
        fs::read_to_string(mail).expect("a message")
    }

    fn getmail(&self, retriever: &str, port: u16) -> String {
        let (password, host) = (&self.password, &self.host);
        let mail = self.home.join(format!("getmail-{port}"));
        // getmail misses the end of a delivery that is over before it waits for it, and then stands still for a minute.
        let deliver = format!(
            "while grep -qs '^State:.[RD]' /proc/$PPID/status; do sleep 0.01; done; cat >> {}",
            mail.display()
        );
        let settings = format!(
            "[retriever]\ntype = {retriever}Retriever\nserver = {host}\nport = {port}\nusername = ann\n\
             password = {password}\n\n[destination]\ntype = MDA_external\npath = /bin/sh\n\
             arguments = (\"-c\", \"{deliver}\")\nallow_root_commands = true\n\n[options]\nread_all = true\n\
             delete = false\n"
        );
        self.file("getmailrc", &settings);
        run(limited("getmail")
            .arg(format!("--getmaildir={}", self.home.display()))
            .arg("--rcfile=getmailrc"));
        fs::read_to_string(mail).expect("a message")
    }
}
