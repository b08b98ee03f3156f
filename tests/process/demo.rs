//! The demo, as a newcomer runs it: without root, and with no other program.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, PipeReader, Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixDatagram, UnixListener};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use homing_kit::clock::{PATIENCE, wait_for, wait_until};
use homing_kit::http_client::{At, Request};
use homing_kit::{HOMING, manual};
use nix::fcntl::{FcntlArg, fcntl};
use nix::sys::resource::{Resource, setrlimit};
use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::{Pid, geteuid, setsid};
use tempfile::TempDir;

/// The timeout for the whole tour. Longer than the demo waits for one step, so that a failure has the demo's own
/// message.
const TOUR_LIMIT: Duration = Duration::from_secs(400);
/// The lines of one screen.
const MAX_LINES: usize = 30;
const MAX_COLUMNS: usize = 100;

/// A running demo, in a session of its own and with its own `TMPDIR`.
struct Demo {
    child: Child,
    /// A scratch directory. `tmp` in it is the demo's `TMPDIR`. `stdout` and `stderr` have its output.
    scratch: TempDir,
}

impl Demo {
    /// Starts `program` with small counts. `adjust` may add to the command.
    fn start(program: &Path, adjust: impl FnOnce(&mut Command)) -> Demo {
        let scratch = tempfile::Builder::new().prefix("hab").tempdir().unwrap();
        let tmp = scratch.path().join("tmp");
        fs::create_dir(&tmp).unwrap();
        // A demo of root's runs as `nobody`.
        for directory in [scratch.path(), &tmp] {
            fs::set_permissions(directory, PermissionsExt::from_mode(0o777)).unwrap();
        }
        let mut command = Command::new(program);
        command
            .args(["demo", "--logins=3000", "--users=10"])
            .env_remove("XDG_RUNTIME_DIR")
            .env("TMPDIR", tmp)
            .env("PATH", "")
            .stdin(Stdio::null())
            .stdout(File::create(scratch.path().join("stdout")).unwrap())
            .stderr(File::create(scratch.path().join("stderr")).unwrap());
        // SAFETY: the closure makes one system call, and neither allocates nor locks.
        unsafe { command.pre_exec(|| Ok(setsid().map(drop)?)) };
        adjust(&mut command);
        let child = command.spawn().unwrap();
        Demo { child, scratch }
    }

    /// Starts a demo whose output is a full pipe. Its tier runs, but the tour cannot print its first line and begin
    /// until the pipe is read.
    fn start_held(program: &Path) -> (Demo, PipeReader) {
        let (output, mut input) = io::pipe().unwrap();
        let capacity = fcntl(&input, FcntlArg::F_GETPIPE_SZ).unwrap();
        input.write_all(&vec![b'\n'; capacity as usize]).unwrap();
        let demo = Demo::start(program, |command| {
            command.stdout(input);
        });
        wait_until("three proxies serve", TOUR_LIMIT, || {
            let list = demo.try_homing("proxy list").map(|output| output.stdout);
            let list = String::from_utf8(list.unwrap_or_default()).unwrap();
            list.matches(" serving ").count() == 3
        });
        (demo, output)
    }

    fn pid(&self) -> Pid {
        Pid::from_raw(self.child.id().cast_signed())
    }

    fn read(&self, stream: &str) -> String {
        fs::read_to_string(self.scratch.path().join(stream)).unwrap()
    }

    fn exit_code(&mut self) -> Option<i32> {
        wait_for("the demo ends", TOUR_LIMIT, || {
            self.child.try_wait().unwrap()
        })
        .code()
    }

    /// What is in its `TMPDIR`.
    fn files(&self) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.scratch.path().join("tmp")).unwrap();
        entries.map(|entry| entry.unwrap().path()).collect()
    }

    /// `/proc/PID/stat` of each process in its session, but for zombies.
    fn processes(&self) -> Vec<String> {
        let session = self.pid().to_string();
        let is_alive_in_session = |stat: &String| {
            let (_, after_name) = stat.rsplit_once(") ").unwrap_or_default();
            let fields = Vec::from_iter(after_name.split(' '));
            matches!(fields[..], [state, _, _, own, ..] if own == session && state != "Z")
        };
        let entries = fs::read_dir("/proc").unwrap().flatten();
        let stats = entries.filter_map(|entry| fs::read_to_string(entry.path().join("stat")).ok());
        stats.filter(is_alive_in_session).collect()
    }

    fn assert_nothing_is_left(&self) {
        assert_eq!(self.processes(), [""; 0]);
        assert_eq!(self.files(), Vec::<PathBuf>::new());
    }

    /// Runs a command at the first proxy. `None`: the demo has no directory yet.
    fn try_homing(&self, arguments: &str) -> Option<Output> {
        let config = self.files().first()?.join("proxy1.toml");
        let mut command = Command::new(HOMING);
        command.args(arguments.split(' ')).arg("-c").arg(config);
        Some(command.env("HOMING_ADMIN_SOCKET", "").output().unwrap())
    }

    fn homing(&self, arguments: &str) -> String {
        stdout_of_success(self.try_homing(arguments).expect("the demo's directory"))
    }
}

impl Drop for Demo {
    fn drop(&mut self) {
        // Neither does anything to a demo that has ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn stdout_of_success(output: Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// The lines of a text, with `#` for each word that has a digit, and one space between words.
fn without_numbers(text: &str) -> Vec<String> {
    let mask = |word| match str::contains(word, char::is_numeric) {
        true => "#",
        false => word,
    };
    let masked = |line| Vec::from_iter(str::split_whitespace(line).map(mask)).join(" ");
    text.lines().map(masked).collect()
}

/// With so little locked memory the proxies get no io_uring. The limit of descriptors is that of a login shell.
fn limit_as_a_strict_machine(command: &mut Command) {
    let limit = || {
        setrlimit(Resource::RLIMIT_MEMLOCK, 64 << 10, 64 << 10)?;
        setrlimit(Resource::RLIMIT_NOFILE, 1024, 1024)?;
        Ok(())
    };
    // SAFETY: the closure makes two system calls, and neither allocates nor locks.
    unsafe { command.pre_exec(limit) };
}

#[test]
fn the_tour_prints_what_the_readme_shows_and_leaves_nothing() {
    let mut demo = Demo::start(HOMING.as_ref(), limit_as_a_strict_machine);
    let code = demo.exit_code();
    let out = demo.read("stdout");
    let err = demo.read("stderr");
    assert_eq!((code, err.as_str()), (Some(0), ""), "{out}");
    demo.assert_nothing_is_left();

    let shown = manual::block("README.md", "text", "All checks passed.");
    assert_eq!(without_numbers(&out), without_numbers(&shown), "{out}");
    for counted in ["OK: 30 IMAP logins", "OK: 3,000 lookups"] {
        assert!(out.contains(counted), "{counted}: {out}");
    }
    assert!(out.lines().count() <= MAX_LINES, "{out}");
    for line in out.lines().chain(shown.lines()) {
        assert!(line.chars().count() <= MAX_COLUMNS, "{line}");
    }
}

#[test]
fn with_serve_the_tier_can_be_tried_beside_a_real_homing() {
    // What the environment of a real service names.
    let service = tempfile::Builder::new().prefix("hab").tempdir().unwrap();
    let admin = UnixListener::bind(service.path().join("admin")).unwrap();
    let notify = UnixDatagram::bind(service.path().join("notify")).unwrap();
    for name in ["", "admin", "notify"] {
        fs::set_permissions(service.path().join(name), PermissionsExt::from_mode(0o777)).unwrap();
    }
    let mut demo = Demo::start(HOMING.as_ref(), |command| {
        command
            .arg("--serve")
            .env("HOMING_ADMIN_SOCKET", service.path().join("admin"))
            .env("NOTIFY_SOCKET", service.path().join("notify"))
            .env("STATE_DIRECTORY", service.path());
    });
    let out = wait_for("the directions", TOUR_LIMIT, || {
        assert_eq!(demo.read("stderr"), "", "{}", demo.read("stdout"));
        Some(demo.read("stdout")).filter(|out| out.contains("curl"))
    });
    assert!(!out.contains("lookups"), "their users hold up drains");
    let direction = |label: &str| {
        let found = out.lines().find_map(|line| line.trim().strip_prefix(label));
        found.expect(label).trim()
    };

    // The supervisor, three proxies and their keepers run beside the demo, and none of them as root.
    let processes = demo.processes();
    assert_eq!(processes.len(), 8, "{processes:#?}");
    for stat in processes {
        let (pid, _) = stat.split_once(' ').unwrap();
        let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
        assert!(!status.contains("\nUid:\t0\t"), "{status}");
    }

    let (program, arguments) = direction("Commands").split_once(" -c ").unwrap();
    let mut status = Command::new(program);
    status.arg("-c").args(arguments.split(' '));
    let status = stdout_of_success(status.output().unwrap());
    assert_eq!(status.matches(" up ").count(), 3, "{status}");
    wait_until("sessions of the light load", PATIENCE, || {
        let sessions = demo.homing("user sessions");
        let is_of_the_load = |word: &str| word.starts_with("user") && word.contains('@');
        sessions.split_whitespace().any(is_of_the_load)
    });

    let dashboard = direction("Dashboard").trim_start_matches("http://");
    let dashboard = At::Tcp(dashboard.trim_end_matches('/').parse().unwrap());
    Request::new("GET", "/").send(&dashboard).expect(200);
    let tier = || Request::new("GET", "/api/v1/tier");
    tier().send(&dashboard).expect(401);
    let tier = tier().token(direction("Its token")).send(&dashboard);
    assert_eq!(
        tier.expect(200).json()["proxies"].as_array().unwrap().len(),
        3
    );

    demo.homing("user move somebody@example.org 127.0.0.12 --now");
    let (_, url) = direction("A client").split_once("imap://").unwrap();
    let (imap, _) = url.split_once('/').unwrap();
    let mail = first_mail(imap, "somebody@example.org");
    assert!(mail.contains("This mail is on 127.0.0.12."), "{mail}");

    demo.homing("user suspend somebody@example.org");
    assert!(demo.homing("user suspend").contains("somebody@example.org"));

    kill(demo.pid(), Signal::SIGINT).unwrap();
    assert_eq!(demo.exit_code(), Some(0));
    demo.assert_nothing_is_left();
    admin.set_nonblocking(true).unwrap();
    notify.set_nonblocking(true).unwrap();
    assert!(
        admin.accept().is_err(),
        "a command has gone to the real Homing"
    );
    assert!(notify.recv(&mut [0; 100]).is_err(), "systemd was notified");
    assert_eq!(fs::read_dir(service.path()).unwrap().count(), 2);
}

/// All responses of an IMAP session that fetches one mail.
fn first_mail(address: &str, user: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let commands =
        format!("a LOGIN {user} secret\r\nb SELECT INBOX\r\nc FETCH 1 BODY[]\r\nd LOGOUT\r\n");
    stream.write_all(commands.as_bytes()).unwrap();
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    lines.take_while(|line| !line.starts_with("d ")).collect()
}

#[test]
fn a_failed_check_fails_the_demo() {
    let (mut demo, mut output) = Demo::start_held(HOMING.as_ref());
    demo.homing("backend disable 127.0.0.13");
    let mut out = String::new();
    output.read_to_string(&mut out).unwrap();
    assert_eq!(demo.exit_code(), Some(1), "{}", out.trim());
    let err = demo.read("stderr");
    let fault = "homing: check failed: backend 127.0.0.13 has got none of 30 users\n";
    assert!(err.starts_with(fault), "{err}");
    assert!(!out.contains("All checks passed"), "{}", out.trim());
    demo.assert_nothing_is_left();
}

#[test]
fn ctrl_c_during_the_tour_leaves_nothing() {
    let (mut demo, _output) = Demo::start_held(HOMING.as_ref());
    killpg(demo.pid(), Signal::SIGINT).unwrap();
    assert_eq!(demo.exit_code(), Some(130));
    assert_eq!(demo.read("stderr"), "");
    demo.assert_nothing_is_left();
}

/// The program in a directory that is open to root alone, as after root's `cargo install`. A demo that has become
/// `nobody` cannot start it by its path.
fn program_in_roots_home() -> (TempDir, PathBuf) {
    let home = tempfile::Builder::new()
        .permissions(PermissionsExt::from_mode(0o700))
        .tempdir_in(env!("CARGO_TARGET_TMPDIR"))
        .unwrap();
    let program = home.path().join("homing");
    fs::hard_link(HOMING, &program).unwrap();
    (home, program)
}

/// The new process of an upgrade is no child of the demo.
#[test]
fn a_kill_after_an_upgrade_leaves_nothing() {
    let installed = geteuid().is_root().then(program_in_roots_home);
    let program = match &installed {
        Some((_, program)) => program.as_path(),
        None => Path::new(HOMING),
    };
    let (mut demo, _output) = Demo::start_held(program);
    demo.homing("upgrade");
    killpg(demo.pid(), Signal::SIGKILL).unwrap();
    assert_eq!(demo.exit_code(), None);
    wait_until("all processes end", PATIENCE, || {
        demo.processes().is_empty()
    });
    demo.assert_nothing_is_left();
}

#[test]
fn without_a_directory_the_demo_names_the_remedy() {
    let long = format!("/{}", "x".repeat(80));
    for (base, why) in [
        ("/dev/null/tmp", "Not a directory (os error 20)"),
        (&long, "the path is too long for UNIX sockets"),
    ] {
        let mut demo = Demo::start(HOMING.as_ref(), |command| {
            command.env("TMPDIR", base);
        });
        assert_eq!(demo.exit_code(), Some(69));
        let remedy = "Set TMPDIR to a writable directory with a short path";
        assert_eq!(
            demo.read("stderr"),
            format!("homing: cannot make a directory in {base}: {why}. {remedy}\n")
        );
        demo.assert_nothing_is_left();
    }
}
