//! Under a stand-in for the master, which hands over listeners as each version of Dovecot does.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};

use super::PROGRAM;

const MASTER: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/interop/director/dovecot_master/master.py"
);

/// 7: Dovecot 2.3. 8: 2.4.0 and 2.4.1. 9: 2.4.2 and later.
#[test]
fn listeners_are_found_wherever_the_master_puts_them() {
    for first in ["7", "8", "9", "12"] {
        let place = tempfile::tempdir().unwrap();
        let settings = place.path().join("homing.toml");
        let text = "director_mail_servers = '10.2.0.1'\nuser = 'nobody'\nkick_service = 'none'\nstate_path = ''\n\
                    [[listener]]\ntype = 'health'\naddress = '127.0.0.1:9092'\n";
        fs::write(&settings, text).unwrap();
        let mut master = Command::new("python3")
            .args([
                MASTER,
                first,
                PROGRAM,
                "dovecot-service",
                "--cores",
                "1",
                "--config",
            ])
            .arg(&settings)
            .current_dir(place.path())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut said = BufReader::new(master.stdout.take().unwrap()).lines();
        let mut begin = String::new();
        while !begin.contains("ready: ") {
            let line = said.next().expect("the service ended").unwrap();
            begin = format!("{begin}{line}\n");
        }
        assert!(begin.contains("generation 5, room for 2"), "{begin}");
        // Each is what its name says.
        let mut admin = UnixStream::connect(place.path().join("director-admin")).unwrap();
        admin
            .write_all(b"VERSION\tdirector-doveadm\t1\t0\nHOST-LIST\n")
            .unwrap();
        let answer = BufReader::new(admin).lines().nth(1).unwrap().unwrap();
        assert!(answer.starts_with("10.2.0.1\t"), "{first}: {answer}");
        // The table is not opened, and makes no witness of the proxy.
        assert!(begin.contains("health listener is not opened"), "{begin}");
        let mut status = Command::new(PROGRAM);
        status
            .args(["status", "--check", "-a"])
            .arg(place.path().join("director-admin"));
        let (code, verdict, _) = homing_kit::standalone::homing::run(status);
        assert!(
            code == 1 && verdict.contains("no health check"),
            "{verdict}"
        );
        drop(master.stdin.take());
        assert!(master.wait().unwrap().success(), "{first}");
    }
}
