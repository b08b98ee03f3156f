//! `homing user trace` at a real process. tests/interop/http/on_call has it with real Dovecots, and src/mail/trace the property
//! test of secrets.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use homing_kit::base64::base64;
use homing_kit::tier::Tier;

use crate::process::rig::services::{ALL, Served};
use crate::process::rig::stage::{Stage, lone, order};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::homing::{PROGRAM, end_with_us};
use homing_kit::standalone::{Site, wait_until};

/// A running `homing user trace ann`.
struct Trace {
    process: Child,
    lines: PathBuf,
    remarks: PathBuf,
}

impl Trace {
    /// `is_stalled`: its standard output is a pipe that nobody reads yet.
    fn start(site: &Site, options: &[&str], is_stalled: bool) -> Trace {
        let (lines, remarks) = (site.path("trace.out"), site.path("trace.err"));
        let mut command = Command::new(PROGRAM);
        command
            .args(["user", "trace", "ann", "-a"])
            .arg(site.path("admin"))
            .args(options);
        command.stderr(File::create(&remarks).unwrap());
        command.stdout(if is_stalled {
            Stdio::piped()
        } else {
            File::create(&lines).unwrap().into()
        });
        end_with_us(&mut command);
        let trace = Trace {
            process: command.spawn().unwrap(),
            lines,
            remarks,
        };
        wait_until("the trace has begun", || {
            trace.remarks().contains("tracing ann for 15 minutes")
        });
        trace
    }

    fn remarks(&self) -> String {
        fs::read_to_string(&self.remarks).unwrap()
    }

    /// All lines, once one has this text.
    #[track_caller]
    fn wait_for(&self, text: &str) -> String {
        wait_until(text, || {
            fs::read_to_string(&self.lines).unwrap().contains(text)
        });
        fs::read_to_string(&self.lines).unwrap()
    }
}

impl Drop for Trace {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

#[test]
fn logins_of_every_protocol_are_traced_without_their_passwords() {
    for spoken in ALL {
        let served = Served::start(spoken);
        let trace = Trace::start(&served.homing.site, &["--arguments"], false);
        for password in ["wrong", "secret"] {
            let (mut client, _) = spoken.connect(served.front);
            client.say(&spoken.login("ann", password));
        }
        trace.wait_for("= login failed: refused");
        let lines = trace.wait_for("= logged in by ");
        for password in ["wrong", "secret"] {
            let in_base64 = base64(format!("\0ann\0{password}"));
            assert!(
                !lines.replace("a wrong name", "").contains(password)
                    && !lines.contains(&in_base64),
                "{lines}"
            );
        }
    }
}

#[test]
fn arguments_are_shown_only_on_request_and_cross_no_plain_ring() {
    let tier = Tier::builder().proxies(2).imap_backends(2).start();
    let (status, said) = order(
        &tier.proxies[0].site,
        &["user", "trace", "ann", "--arguments"],
    );
    assert!(
        status == 75 && said.contains("only a ring that requires TLS") && said.contains("--local"),
        "{said}"
    );

    let mut client = Client::log_in(tier.imap(1), "ann");
    let remote = Trace::start(&tier.proxies[0].site, &[], false);
    let local = Trace::start(&tier.proxies[1].site, &["--arguments", "--local"], false);
    remote.wait_for("= session is open");
    client.ask("b SELECT \"Job \x1b[2J\"");
    local.wait_for("> SELECT (21 B) \"Job \\x1b[2J\"\n");
    let lines = remote.wait_for(" SELECT (");
    assert!(
        lines.contains("> SELECT (21 B)\n") && !lines.contains("Job"),
        "{lines}"
    );
}

#[test]
fn traces_and_commands_are_logged_at_every_level_by_all_proxies() {
    // The test needs the daemon's line that it is ready.
    let tier = Tier::builder()
        .proxies(2)
        .imap_backends(2)
        .set("log_level", "\"off,homing_daemon=info\"")
        .start();
    let _trace = Trace::start(&tier.proxies[0].site, &[], false);
    tier.answer(0, &["down", &tier.backend(1)]);
    for proxy in &tier.proxies {
        proxy.wait_said("trace of <ann> begins");
        wait_until("the command is logged", || {
            let is_it =
                |line: &str| line.contains("admin client") && line.contains(&tier.backend(1));
            proxy.log().lines().any(is_it)
        });
    }
}

#[test]
fn a_stalled_terminal_loses_lines_with_a_count_and_the_user_goes_on() {
    const COMMANDS: usize = 5000;
    let stage = Stage::start(lone);
    let mut trace = Trace::start(&stage.homing.site, &[], true);
    let mut client = Client::log_in(stage.imap, "ann");
    for _ in 0..COMMANDS {
        client.send(b"b NOOP\r\n");
        assert!(client.line().starts_with("b OK"));
    }
    let output = BufReader::new(trace.process.stdout.take().unwrap());
    let printed = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&printed);
    std::thread::spawn(move || {
        for _ in output.lines().map_while(Result::ok) {
            counter.fetch_add(1, Relaxed);
        }
    });
    let lost = || -> usize {
        let count = |line: &str| {
            line.strip_suffix(" lost")?
                .split(' ')
                .nth(1)?
                .parse::<usize>()
                .ok()
        };
        trace.remarks().lines().filter_map(count).sum()
    };
    // The greeting, LOGIN, its result and its response come first.
    wait_until("each line is printed or counted", || {
        printed.load(Relaxed) + lost() == 4 + 2 * COMMANDS
    });
    assert!(lost() > 0);
}
