//! OpenSSL resumes its TLS sessions at every proxy that has the secret. Some clients get no ticket.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use crate::interop::tls::policy::openssl;
use crate::process::rig::stage::{Stage, lone, open_to_all};
use homing_kit::imap_backend::OFFER;
use homing_kit::standalone::Site;
use homing_kit::standalone::homing::{PROGRAM, run};

const OLD: &str = "0123456789abcdef0123456789abcdef";
const NEW: &str = "fedcba9876543210fedcba9876543210";

/// Connects with TLS 1.2 and 1.3. `option` has OpenSSL read or write its sessions in `dir`. Returns how many resumed.
fn connect(imap: SocketAddr, option: &str, dir: &Path) -> usize {
    let commands = dir.join("commands");
    fs::write(&commands, "a LOGOUT\r\n").unwrap();
    let resumes = |version: &&str| {
        let output = Command::new("timeout")
            .args(["60", "openssl", "s_client", "-starttls", "imap", "-ign_eof"])
            .args([version, "-connect", &imap.to_string(), option])
            .arg(dir.join(version))
            .stdin(File::open(&commands).unwrap())
            .output();
        let said = String::from_utf8_lossy(&output.expect("openssl").stdout).into_owned();
        assert!(said.contains("a OK"), "{said}");
        said.contains("Reused, TLS")
    };
    ["-tls1_2", "-tls1_3"].into_iter().filter(resumes).count()
}

/// A session of each version of TLS.
pub struct Tickets(tempfile::TempDir);

impl Tickets {
    pub fn get(imap: SocketAddr) -> Tickets {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(connect(imap, "-sess_out", dir.path()), 0);
        Tickets(dir)
    }

    /// How many of the two are resumed there.
    pub fn resumed_at(&self, imap: SocketAddr) -> usize {
        connect(imap, "-sess_in", self.0.path())
    }
}

fn with_secret(site: Site, text: &[u8]) -> Site {
    let file = site.path("ticket-secret");
    fs::write(&file, text).unwrap();
    open_to_all(&site);
    lone(site).set("ssl_ticket_secret_file", &format!("{file:?}"))
}

fn reload(stage: &Stage, text: &str, result: &str) {
    fs::write(stage.homing.site.path("ticket-secret"), text).unwrap();
    stage.homing.reload_until(result);
}

#[test]
fn a_session_resumes_at_another_proxy_while_the_secret_is_replaced() {
    let start = |text: &[u8]| Stage::with_offers(&[OFFER], |site| with_secret(site, text));
    // As Notepad saves it.
    let marked = format!("\u{feff}{OLD}\r\n");
    let (first, second) = (start(OLD.as_bytes()), start(marked.as_bytes()));
    let old = Tickets::get(first.imap);
    assert_eq!(old.resumed_at(second.imap), 2);
    let name = "homing_mail_tls_handshakes_total{protocol=\"imap\"";
    let counts = |full, resumed| {
        [("full", full), ("resumed", resumed)]
            .map(|(kind, n)| format!("{name},kind=\"{kind}\"}} {n}.0"))
    };
    first.wait_metrics(name, &counts(2, 0));
    second.wait_metrics(name, &counts(0, 2));

    reload(&second, &format!("{NEW}\n{OLD}\n"), "reload: done");
    let new = Tickets::get(second.imap);
    assert_eq!(old.resumed_at(second.imap), 2);
    assert_eq!(new.resumed_at(first.imap), 0, "it lacks the new secret");

    reload(&first, NEW, "reload: done");
    reload(&first, "hunter2", "nothing was changed");
    assert_eq!(new.resumed_at(first.imap), 2);
    assert_eq!(old.resumed_at(first.imap), 0, "the old secret is gone");

    let site = &first.homing.site;
    let check = |what: &str| {
        let mut command = Command::new(PROGRAM);
        command.arg("check").arg("--config").arg(site.config());
        let (status, out, error) = run(command);
        let said = out + &error;
        let is_clear = said.contains(what) && said.contains("openssl rand -hex 32");
        assert!(
            status != 0 && is_clear && !said.contains("hunter2"),
            "{said}"
        );
    };
    check("line 1 has fewer than 32 characters");
    fs::remove_file(site.path("ticket-secret")).unwrap();
    check("ticket-secret: cannot be read");
}

#[test]
fn wolfssl_logs_in_by_tls_1_3() {
    let stage = Stage::with_offers(&[OFFER], |site| site.append("ssl = true\n"));
    let output = Command::new("timeout")
        .args(["60", "python3", "-c", include_str!("wolfssl_client.py")])
        .args([stage.imap.ip().to_string(), stage.imap.port().to_string()])
        .output()
        .expect("python3");
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(said.contains("a OK"), "{output:?}");
}

#[test]
fn no_ticket_holds_for_all_listeners_or_for_one() {
    for (global, own, versions) in [
        ("''", "", 2),
        ("'no_ticket'", "", 0),
        ("''", "ssl_options = 'no_ticket'\n", 0),
        ("'no_ticket'", "ssl_options = ''\n", 2),
    ] {
        let stage =
            Stage::with_offers(&[OFFER], |site| site.append(own).set("ssl_options", global));
        let gets_ticket = |version: &&str| {
            let said = openssl(&stage.homing.site, stage.imap, version);
            assert!(said.contains("a OK"), "{said}");
            said.contains("TLS session ticket:")
        };
        let with_ticket = ["-tls1_2", "-tls1_3"].into_iter().filter(gets_ticket);
        assert_eq!(with_ticket.count(), versions, "{global} {own}");
    }
}
