//! Programs that people send their mail with: by STARTTLS, with PLAIN and LOGIN.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Output};

use serde_json::{Value, json};

use homing_kit::e2e::{Client, PATIENCE};

/// Sends a message, with files in a directory of its own; the error is what the program has read.
pub type Sender = fn(&Letter, &Path) -> Result<(), String>;

/// All senders, by name.
pub const SENDERS: [(&str, Sender); 3] = [("swaks", swaks), ("msmtp", msmtp), ("smtplib", smtplib)];
pub const MECHANISMS: [&str; 2] = ["PLAIN", "LOGIN"];

/// A message on its way.
#[derive(Clone)]
pub struct Letter {
    pub server: SocketAddr,
    /// The client's address.
    pub from: Ipv4Addr,
    pub password: String,
    pub mechanism: &'static str,
    pub subject: String,
}

fn run(program: &str, words: &[&str]) -> Output {
    Command::new("timeout")
        .arg(PATIENCE.as_secs().to_string())
        .arg(program)
        .args(words)
        .output()
        .expect("timeout of coreutils")
}

fn judge(output: &Output) -> Result<(), String> {
    let said = [&output.stdout[..], &output.stderr].concat();
    let said = String::from_utf8_lossy(&said).into_owned();
    output.status.success().then_some(()).ok_or(said)
}

fn swaks(letter: &Letter, _: &Path) -> Result<(), String> {
    judge(&run(
        "swaks",
        &[
            "--server",
            &letter.server.ip().to_string(),
            "--port",
            &letter.server.port().to_string(),
            "--local-interface",
            &letter.from.to_string(),
            "--helo=client.example.com",
            "--tls",
            "--auth",
            letter.mechanism,
            "--auth-user=ann",
            "--auth-password",
            &letter.password,
            "--auth-hide-password",
            "--from=ann@example.org",
            "--to=ben@example.org",
            "--header",
            &format!("Subject: {}", letter.subject),
        ],
    ))
}

fn msmtp(letter: &Letter, directory: &Path) -> Result<(), String> {
    let settings = format!(
        "account default\nhost {}\nport {}\nsource_ip {}\ndomain client.example.com\ntls on\ntls_starttls on\n\
         tls_certcheck off\nauth {}\nuser ann\npassword {}\nfrom ann@example.org\n",
        letter.server.ip(),
        letter.server.port(),
        letter.from,
        letter.mechanism.to_lowercase(),
        letter.password
    );
    let file = directory.join("msmtprc");
    fs::write(&file, settings).expect("a file");
    // It refuses a file that others may read.
    fs::set_permissions(&file, PermissionsExt::from_mode(0o600)).expect("its mode");
    let message = directory.join("message");
    fs::write(&message, format!("Subject: {}\n\nHello.\n", letter.subject)).expect("a file");
    let script = "exec msmtp --file=\"$0\" ben@example.org < \"$1\"";
    let [file, message] = [file, message].map(|path| path.display().to_string());
    judge(&run("sh", &["-c", script, &file, &message]))
}

fn smtplib(letter: &Letter, _: &Path) -> Result<(), String> {
    let answer = Client::new().ask(&letter.order("submission.send"));
    let is_sent = answer["ok"] == true;
    is_sent.then_some(()).ok_or_else(|| answer.to_string())
}

impl Letter {
    /// The command for a [`Client`].
    pub fn order(&self, action: &str) -> Value {
        json!({
            "do": action,
            "host": self.server.ip(),
            "port": self.server.port(),
            "from": self.from,
            "user": "ann",
            "password": self.password,
            "mechanism": self.mechanism,
            "subject": self.subject,
        })
    }
}
