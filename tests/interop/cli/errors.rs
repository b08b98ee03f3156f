//! Which proxy is asked, and what is said when there is none.

use std::fs;
use std::io::{Read, Write};
use std::os::unix::net::UnixListener;
use std::thread;

use crate::interop::cli::stand::{ADMIN_PORT, Stand, homing, text};
use homing_kit::e2e::{DirectorKind, Site, for_both};

for_both!(
    the_socket_comes_from_the_option_or_the_settings,
    super::the_socket_comes_from_the_option_or_the_settings
);
for_both!(
    a_command_that_the_proxy_would_not_read_is_not_sent,
    super::a_command_that_the_proxy_would_not_read_is_not_sent
);

fn the_socket_comes_from_the_option_or_the_settings(kind: DirectorKind) {
    let mut stand = Stand::new(kind);
    stand.listen_on_tcp();
    let listed = |words: &[&str]| {
        let table = homing(words, "").ok();
        assert_eq!(table.lines().count(), 4, "{table}");
    };
    let tcp = format!("{}:{ADMIN_PORT}", stand.site.address(1));
    listed(&["status", "-a", &tcp]);
    listed(&["status", "--socket-path", &text(&stand.socket())]);
    // Below base_dir, as Dovecot has it; then the settings' own listeners.
    listed(&["status", "-c", &stand.settings("")]);
    let unix = format!(
        "[[listener]]\ntype = \"admin\"\npath = \"{}\"\n",
        text(&stand.socket())
    );
    listed(&["status", "-c", &stand.settings(&unix)]);
    let inet =
        format!("[[listener]]\ntype = \"admin\"\naddress = \"{tcp}\"\nallow = [\"127.0.0.0/8\"]\n");
    listed(&["status", "-c", &stand.settings(&inet)]);
    // Whose ring listener is Dovecot's master's, or another machine's.
    let ring = "director_servers = \"10.0.0.1 10.0.0.2\"\n";
    listed(&["status", "-c", &stand.settings(&format!("{ring}{unix}"))]);
    let typo = stand.settings("nonsense = 1\n");
    let said = homing(&["status", "-c", &typo], "");
    assert!(
        said.status == Some(0) && said.err.contains("nonsense"),
        "{}",
        said.err
    );
    // Dovecot's director cannot tell the hash of a name.
    let status = if kind == DirectorKind::Homing { 0 } else { 78 };
    assert_eq!(
        homing(&["why", "alice", "-c", &typo], "").status,
        Some(status)
    );
    homing(&["status", "-c", "/nowhere/homing.toml"], "").failed(78);
    // The settings are not needed when everything is said.
    homing(
        &[
            "map",
            "-u",
            "alice",
            "--username-hash",
            "%u",
            "-c",
            "/nowhere",
        ],
        "",
    )
    .ok();
}

#[test]
fn nobody_there_or_somebody_else() {
    let site = Site::new();
    let at = |name: &str| text(&site.path().join(name));
    let said = homing(&["status", "-a", &at("missing")], "").failed(75);
    assert!(said.contains("does the proxy run?"), "{said}");
    for wrong in ["localhost", "localhost:0", "::1:1"] {
        let said = homing(&["status", "-a", wrong], "").failed(64);
        assert!(said.contains("host:port"), "{said}");
    }
    let nobody = format!("{}:1", site.address(1));
    homing(&["status", "-a", &nobody], "").failed(75);

    let greeting = "VERSION\tdirector-doveadm\t1\t0\n";
    for (name, says, status, error) in [
        (
            "imap",
            "* OK IMAP ready\r\n".to_owned(),
            76,
            "not the admin socket",
        ),
        (
            "later",
            "VERSION\tdirector-doveadm\t2\t0\n".to_owned(),
            76,
            "not the admin socket",
        ),
        (
            "silent",
            String::new(),
            75,
            "disconnected before its greeting",
        ),
        ("ends", greeting.to_owned(), 75, "hung up on HOST-LIST"),
        (
            "words",
            format!("{greeting}what?\n"),
            76,
            "invalid row of HOST-LIST",
        ),
        (
            "half",
            format!("{greeting}10.0.0.1\t1\t0\t\tU"),
            75,
            "hung up on HOST-LIST",
        ),
        (
            "long",
            format!("{greeting}{}", "a".repeat(9000)),
            76,
            "a line of more than",
        ),
    ] {
        let listener = UnixListener::bind(at(name)).expect("a socket");
        let server = thread::spawn(move || {
            let (mut client, _) = listener.accept().expect("a client");
            client
                .write_all(says.as_bytes())
                .expect("the client is there");
            let _ = client.shutdown(std::net::Shutdown::Write);
            // Until the client has gone, so that what it sends is no error.
            let _ = client.read_to_end(&mut Vec::new());
        });
        let said = homing(&["status", "-a", &at(name)], "").failed(status);
        assert!(said.contains(error), "{name}: {said}");
        server.join().expect("the server");
        fs::remove_file(at(name)).expect("its socket");
    }
    // A proxy whose socket exists, and who does not accept: nothing must hang for ever.
    let _listener = UnixListener::bind(at("mute")).expect("a socket");
    let said = homing(&["status", "-a", &at("mute")], "").failed(75);
    assert!(said.contains("does not respond"), "{said}");
}

#[test]
fn wrong_command_lines_say_what_is_right() {
    for (words, says) in [
        (&["status", "a", "b", "c"][..], "unexpected argument"),
        (&["flush"], "<HOST>"),
        (
            &["flush", "-F", "--max-parallel", "3", "all"],
            "cannot be used with",
        ),
        (&["flush", "--max-parallel", "0", "all"], "from 1 to"),
        (&["ring"], "status"),
        (&["map", "-u"], "--user-map"),
        (&["statsu"], "status"),
    ] {
        let said = homing(words, "").failed(64);
        assert!(said.contains(says), "{words:?}: {said}");
    }
}

/// Options that every command for operators takes.
const OPTIONS: [&[&str]; 3] = [&["-c", "homing.toml"], &["-a", "admin", "-v"], &["--json"]];

#[test]
fn options_before_the_command_hide_no_mistake() {
    for words in [
        &["statu"][..],
        &["ring", "statu"],
        &["backend", "ad", "10.0.0.1"],
        &["backend", "health", "hol", "10.0.0.1"],
        &["--colour", "status"],
    ] {
        let plain = homing(words, "").failed(64);
        for options in OPTIONS {
            let said = homing(&[options, words].concat(), "").failed(64);
            assert_eq!(said, plain);
        }
    }
    let plain = homing(&["ring", "statu"], "").failed(64);
    let between = homing(&["ring", "-c", "homing.toml", "statu"], "").failed(64);
    assert_eq!(between, plain);
}

#[test]
fn help_may_stand_behind_options() {
    for words in [
        &["help"][..],
        &["help", "status"],
        &["ring", "help", "add"],
        &["--help"],
        &["--version"],
    ] {
        let plain = homing(words, "").ok();
        for options in OPTIONS {
            assert_eq!(homing(&[options, words].concat(), "").ok(), plain);
        }
    }
}

#[test]
fn help_begins_with_the_description_of_the_package() {
    let help = homing(&["--help"], "").ok();
    assert!(help.starts_with(env!("CARGO_PKG_DESCRIPTION")), "{help}");
}

#[test]
fn a_missing_command_is_named() {
    for (words, usage) in [
        (&["-c", "homing.toml"][..], "homing [OPTIONS] <COMMAND>"),
        (&["-c", "status"], "homing [OPTIONS] <COMMAND>"),
        (&["--json"], "homing [OPTIONS] <COMMAND>"),
        (&["-c"], "homing [OPTIONS] <COMMAND>"),
        (
            &["-c", "homing.toml", "ring"],
            "homing ring [OPTIONS] <COMMAND>",
        ),
        (&["backend", "-v"], "homing backend [OPTIONS] <COMMAND>"),
    ] {
        let said = homing(words, "").failed(64);
        let cause = format!("there is no command in 'homing {}'", words.join(" "));
        assert!(said.contains(&cause), "{said}");
        assert!(said.contains(usage), "{said}");
        let is_taken = said.contains("'status' is the value of '-c'");
        assert_eq!(is_taken, words.contains(&"status"), "{said}");
    }
}

fn a_command_that_the_proxy_would_not_read_is_not_sent(kind: DirectorKind) {
    let stand = Stand::new(kind);
    let said = stand.homing(&["kick", &"a".repeat(1100)]).failed(64);
    assert!(said.contains("at most 1024"), "{said}");
    // No name is too strange to be sent.
    stand.homing(&["kick", "a\nb\r\tc\u{1}"]).ok();
    assert_eq!(stand.homing(&["status"]).ok().lines().count(), 4);
    assert!(
        !stand.log_text().to_lowercase().contains("error"),
        "{}",
        stand.log_text()
    );
}
