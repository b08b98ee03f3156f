//! How lines of the log are written.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::process::Command;

use nix::sys::signal::Signal;

use crate::process::rig::stage::metric;
use homing::daemon::start::log;
use homing::settings::LogFormat;
use homing_kit::child;
use homing_kit::standalone::homing::{end_with_us, run, wait_end};
use homing_kit::standalone::peer::HELLO;
use homing_kit::standalone::{EchoAuth, Peer, SOON, Site, listen, wait_until};
use homing_kit::tier::Tier;

/// A login that fails at once, since the table is full; the log until the proxy's end.
fn log_of_a_refused_login(format: &str) -> String {
    let homing = Site::new()
        .set("log_format", &format!("\"{format}\""))
        .set("log_level", "\"info\"")
        .set("user_table_limit", "1")
        .start();
    let auth = listen(&homing.site.path("auth-login"));
    let mut client = Peer::connect(&homing.login());
    client.send(format!(
        "{HELLO}AUTH\t1\tPLAIN\tservice=imap\tsession=AbC+1\tresp=x\n"
    ));
    let mut upstream = auth.accept();
    for user in ["ann", "bob"] {
        upstream.send(format!("OK\t1\tuser={user}\tproxy\n"));
        client.line();
        client.send("AUTH\t1\tPLAIN\tservice=imap\tsession=AbC+1\tresp=x\n");
    }
    homing.stop()
}

#[test]
fn a_panic_is_one_error_with_version_and_thread() {
    const FORMAT: &str = "HOMING_TEST_LOG_FORMAT";
    if let Ok(format) = std::env::var(FORMAT) {
        let format = if format == "json" {
            LogFormat::Json
        } else {
            LogFormat::Plain
        };
        let _level = log::start("off", format).unwrap();
        let thread = std::thread::Builder::new().name("mail-3".to_owned());
        assert!(
            thread
                .spawn(|| panic!("two\nlines"))
                .unwrap()
                .join()
                .is_err()
        );
        std::process::exit(0);
    }
    let log_in = |format| {
        let [program, arguments @ ..] = child::command_line();
        let mut command = Command::new(program);
        command
            .args(arguments)
            .env(FORMAT, format)
            .env_remove("RUST_BACKTRACE");
        run(command).2
    };
    let version = env!("CARGO_PKG_VERSION");
    let expected = format!(
        "homing {version} (unknown): thread mail-3 panicked at {}:",
        file!()
    );
    let plain = log_in("plain");
    assert!(
        plain.contains(&format!("ERROR {expected}")) && plain.lines().count() == 1,
        "{plain}"
    );
    let json: serde_json::Value = serde_json::from_str(&log_in("json")).unwrap();
    let message = json["message"].as_str().unwrap();
    assert!(
        message.starts_with(&expected) && message.ends_with(": two\nlines"),
        "{json}"
    );
    assert_eq!(json["level"], "ERROR");
}

#[test]
fn json_is_one_object_a_line_with_the_session_as_a_field() {
    let log = log_of_a_refused_login("json");
    let lines: Vec<serde_json::Value> = log
        .lines()
        .map(|line| serde_json::from_str(line).unwrap_or_else(|error| panic!("{line}: {error}")))
        .collect();
    let refused = lines
        .iter()
        .find(|line| {
            line["message"]
                .as_str()
                .is_some_and(|m| m.contains("user_table_limit"))
        })
        .unwrap_or_else(|| panic!("{log}"));
    assert_eq!(refused["session"], "AbC+1");
    assert_eq!(refused["level"], "ERROR");
    assert!(refused["timestamp"].is_string(), "{refused}");
}

#[test]
fn text_has_the_session_too() {
    let log = log_of_a_refused_login("plain");
    let line = log
        .lines()
        .find(|line| line.contains("user_table_limit"))
        .unwrap_or_else(|| panic!("{log}"));
    assert!(line.contains("AbC+1"), "{line}");
}

#[test]
fn an_unknown_format_is_refused() {
    let site = Site::new().set("log_format", "\"xml\"");
    site.write();
    let (status, _, err) = run(site.command());
    assert_eq!(status, 78, "{err}");
    assert!(err.contains("log_format: Unknown value 'xml'"), "{err}");
    assert!(err.contains("auto, plain, json or journal"), "{err}");
}

/// Started by hand or by a service whose log is stuck.
#[test]
fn a_log_that_nobody_reads_holds_up_nobody() {
    let site = Site::new().arg("--cores=1");
    site.write();
    EchoAuth::spawn(&site.path("auth-login"), false);
    let (unread, log) = std::io::pipe().unwrap();
    let mut command = site.command();
    end_with_us(&mut command);
    let mut child = command.stderr(log).spawn().unwrap();
    let socket = site.path("login-socket");
    wait_until("it listens", || UnixStream::connect(&socket).is_ok());
    let mut client = Peer::connect(&socket);
    client.send(HELLO);
    client.until("DONE");
    // Far more than a pipe holds.
    for id in 1..2000 {
        client.ask(id, &format!("user=u{id}|proxy"));
    }
    let pid = nix::unistd::Pid::from_raw(child.id().cast_signed());
    nix::sys::signal::kill(pid, Signal::SIGTERM).unwrap();
    assert!(wait_end(&mut child).success());
    drop(unread);
}

#[test]
fn a_blocked_log_counts_what_it_drops_and_keeps_commands() {
    let tier = Tier::builder().imap_backends(1).without_proxies();
    let site = tier.settings(0);
    site.write();
    let (mut unread, output) = std::io::pipe().unwrap();
    let mut command = site.command();
    end_with_us(&mut command);
    let mut child = command.stderr(output).spawn().unwrap();
    wait_until("it listens", || {
        let is_open = |name: &&str| UnixStream::connect(site.path(name)).is_ok();
        ["admin", "http"].iter().all(is_open) && TcpStream::connect(tier.imap(0)).is_ok()
    });
    let dropped = || metric(&site, "homing_log_lines_dropped_total") as u64;
    assert_eq!(dropped(), 0);
    wait_until("the queue is full", || {
        for _ in 0..20 {
            let clients = [(); 50].map(|()| {
                let mut client = TcpStream::connect(tier.imap(0)).unwrap();
                client.set_read_timeout(Some(SOON)).unwrap();
                // Only a client that has tried to log in gets a log line.
                client
                    .write_all(b"a AUTHENTICATE NONE\r\nb LOGOUT\r\n")
                    .unwrap();
                client
            });
            for mut client in clients {
                client.read_to_end(&mut Vec::new()).unwrap();
            }
        }
        dropped() > 0
    });
    let (status, _, errors) = run(site.admin_command(&["update", &tier.backend(0), "77"]));
    assert_eq!(status, 0, "{errors}");

    let mut copy = std::fs::File::create(site.path("log")).unwrap();
    std::thread::spawn(move || std::io::copy(&mut unread, &mut copy));
    let log = || std::fs::read_to_string(site.path("log")).unwrap();
    wait_until("the log reports as many lines as the metric", || {
        let count = |rest: &str| rest.split_once(" log line")?.0.parse::<u64>().ok();
        log().split("ERROR dropped ").filter_map(count).sum::<u64>() == dropped()
    });
    let is_command = |line: &str| line.contains("admin client") && line.contains(&tier.backend(0));
    assert!(log().lines().any(is_command));
    child.kill().unwrap();
    wait_end(&mut child);
}

#[test]
fn the_level_warning_has_warnings() {
    let site = Site::new().set("log_level", "\"warning\"").arg("--cores=1");
    site.write();
    let log = std::fs::File::create(site.path("log")).unwrap();
    let mut command = site.command();
    end_with_us(&mut command);
    let mut child = command.stderr(log).spawn().unwrap();
    let log = || std::fs::read_to_string(site.path("log")).unwrap();
    // There is no auth.
    wait_until("it warns", || log().contains("WARN"));
    assert!(!log().contains("INFO"), "{}", log());
    child.kill().unwrap();
    child.wait().unwrap();
}
