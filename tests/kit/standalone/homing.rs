//! A Homing process: its directory, its settings, its log, its signals, its resources.

use std::fmt::Write as _;
use std::fs::{File, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use super::secret_files;
use super::{SOON, clock, wait_for, wait_until};
pub use crate::HOMING as PROGRAM;

/// The line that a ring without a secret or certificates needs.
pub const PLAIN_RING: &str = "director_ring_tls_required = false\n";
/// The line that a site needs whose users have names without a domain, as those of most tests have.
pub const DISTINCT_NAMES: &str = "distinct_domainless_names = true\n";

/// [`DISTINCT_NAMES`] for settings that have a listener for mail and lack that setting. Otherwise nothing.
pub fn distinct_names_for(settings: &str) -> &'static str {
    const MAIL: [&str; 7] = [
        "imap",
        "pop3",
        "submission",
        "sieve",
        "lmtp",
        "doveadm",
        "quota",
    ];
    let mut types = settings.lines().filter(|line| line.starts_with("type = "));
    let serves_mail = types.any(|line| MAIL.iter().any(|kind| line.contains(kind)));
    if serves_mail && !settings.contains("distinct_domainless_names") {
        DISTINCT_NAMES
    } else {
        ""
    }
}

/// A directory with settings; nothing runs yet.
pub struct Site {
    dir: tempfile::TempDir,
    settings: Vec<(String, String)>,
    more: String,
    args: Vec<String>,
    /// Without the listeners that are for Dovecot.
    alone: bool,
}

impl Site {
    pub fn new() -> Site {
        let dir = tempfile::Builder::new().prefix("hab").tempdir().unwrap();
        let at = |name: &str| format!("{:?}", dir.path().join(name));
        let settings = [
            ("director_mail_servers", "\"10.2.0.1-10.2.0.4\"".to_owned()),
            ("base_dir", at("")),
            ("auth_login_path", at("auth-login")),
            ("auth_userdb_path", at("auth-userdb")),
            ("client_limit", "500".to_owned()),
            ("log_level", "\"trace\"".to_owned()),
        ];
        let settings = settings.map(|(key, value)| (key.to_owned(), value));
        Site {
            settings: settings.to_vec(),
            dir,
            more: String::new(),
            args: Vec::new(),
            alone: false,
        }
    }

    /// Sets or replaces a setting; `value` as in the file.
    pub fn set(mut self, key: &str, value: &str) -> Site {
        self.change(key, value);
        self
    }

    pub fn change(&mut self, key: &str, value: &str) {
        self.remove(key);
        self.settings.push((key.to_owned(), value.to_owned()));
    }

    /// Gives a setting its default again.
    pub fn remove(&mut self, key: &str) {
        self.settings.retain(|(known, _)| known != key);
    }

    /// Replaces all tables of a kind, such as `health_check`.
    pub fn replace_tables(&mut self, kind: &str, tables: &str) {
        let heading = format!("[[{kind}]]");
        let mut kept = String::new();
        let mut is_replaced = false;
        for line in self.more.split_inclusive('\n') {
            if line.starts_with('[') {
                is_replaced = line.trim_end() == heading;
            }
            if !is_replaced {
                kept.push_str(line);
            }
        }
        self.more = kept + tables;
    }

    pub fn arg(mut self, arg: &str) -> Site {
        self.args.push(arg.to_owned());
        self
    }

    /// Leaves out the listeners that are for Dovecot.
    pub fn alone(mut self) -> Site {
        self.alone = true;
        self
    }

    /// Adds to the end of the configuration file.
    pub fn append(mut self, text: &str) -> Site {
        self.more.push_str(text);
        self
    }

    /// Adds a TCP listener. `keys` are further lines of its table.
    pub fn listen(self, kind: &str, address: SocketAddr, keys: &str) -> Site {
        self.append(&format!(
            "[[listener]]\ntype = \"{kind}\"\naddress = \"{address}\"\n{keys}\n"
        ))
    }

    /// Adds a listener at the socket `name` in the directory.
    pub fn listen_unix(self, kind: &str, name: &str) -> Site {
        let path = self.path(name);
        self.append(&format!(
            "[[listener]]\ntype = \"{kind}\"\npath = {path:?}\n"
        ))
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub fn config(&self) -> PathBuf {
        self.path("homing.toml")
    }

    /// The configuration file's text, with each listener that is for Dovecot. A ring for which the test sets nothing
    /// has no TLS, so that the test can read its lines and play a proxy.
    pub fn text(&self) -> String {
        let mut text = String::new();
        let sets = |name: &str| {
            let mut all = self.settings.iter();
            all.any(|(key, value)| key.starts_with(name) && value != "\"\"")
        };
        let has_ring =
            sets("director_servers") || sets("proxies") || self.more.contains("\"ring\"");
        if has_ring && !sets("director_ring_") {
            text += PLAIN_RING;
        }
        for (key, value) in &self.settings {
            writeln!(text, "{key} = {value}").unwrap();
        }
        text += distinct_names_for(&format!("{text}{}", self.more));
        if self.alone {
            return text + &self.more;
        }
        for (kind, name, more) in [
            ("login", "login-socket", ""),
            ("userdb", "userdb-socket", ""),
            ("authreply", "authreply-socket", ""),
            ("notify", "notify-fifo", ""),
            ("notify", "notify-socket", "fifo = false\n"),
        ] {
            let path = self.path(name);
            writeln!(
                text,
                "[[listener]]\ntype = \"{kind}\"\npath = {path:?}\nmode = \"0666\"\n{more}"
            )
            .unwrap();
        }
        text + &self.more
    }

    /// Writes the configuration file, and closes the files of secrets that it names to other users.
    pub fn write(&self) {
        let text = self.text();
        secret_files::close_all(&text);
        std::fs::write(self.config(), text).unwrap();
    }

    /// The command that runs it, not yet started.
    pub fn command(&self) -> Command {
        let mut command = Command::new(PROGRAM);
        command.arg("run").arg("--config").arg(self.config());
        command.args(&self.args);
        command
    }

    /// An operator's command for the socket `admin` in the directory, not yet started.
    pub fn admin_command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(PROGRAM);
        command.args(words).arg("-a").arg(self.path("admin"));
        command
    }

    pub fn start(self) -> Homing {
        self.write();
        let command = self.command();
        Homing::start(self, command)
    }
}

/// Serves as [`serving_user`] if the test runs as root, since a process with mail listeners may not stay root.
pub fn without_root(site: Site) -> Site {
    match nix::unistd::geteuid().is_root() {
        true => site
            .set("user", &format!("\"{}\"", serving_user()))
            .set("group", "\"65534\""),
        false => site,
    }
}

/// The user ID of this test's proxies. Under root it is one without an account, and else that of the test.
///
/// Newer kernels charge an io_uring to its user, and the default 8 MiB of locked memory hold five proxies. If all tests
/// had one user, most of them would serve by epoll.
pub fn serving_user() -> u32 {
    static TESTS: AtomicU32 = AtomicU32::new(0);
    thread_local! {
        // Nextest runs each test in a process, and cargo in a thread. A container has no IDs above 65535.
        static USER: u32 = 40_000 + (std::process::id() + TESTS.fetch_add(1, Ordering::Relaxed)) % 20_000;
    }
    match nix::unistd::geteuid() {
        own if own.is_root() => USER.with(|user| *user),
        own => own.as_raw(),
    }
}

/// Lets the user who serves read and write in the directory.
pub fn open_to_all(site: &Site) {
    std::fs::set_permissions(site.path(""), Permissions::from_mode(0o777)).unwrap();
}

pub struct Homing {
    pub site: Site,
    child: Child,
}

impl Homing {
    /// Starts a command and waits until it serves.
    pub fn start(site: Site, command: Command) -> Homing {
        let child = spawn(&site, command);
        let mut homing = Homing { site, child };
        homing.wait_log("ready: ");
        homing
    }

    /// Ends it without a warning, if it has not ended, and starts it with the settings as they are now.
    pub fn start_again(&mut self) {
        self.start_again_with(self.site.command());
    }

    /// As [`Homing::start_again`], by a special command.
    pub fn start_again_with(&mut self, command: Command) {
        self.kill();
        // The keeper of the one before removes what it made.
        wait_until("the sockets are gone", || !self.login().exists());
        self.site.write();
        self.child = spawn(&self.site, command);
        self.wait_log("ready: ");
    }

    /// Restarts it as an operator would, with the settings as they are now.
    pub fn stop_and_start(&mut self) {
        self.terminate();
        self.site.write();
        self.child = spawn(&self.site, self.site.command());
        self.wait_log("ready: ");
    }

    /// Stops it as an operator would. It can be started again.
    pub fn terminate(&mut self) {
        self.signal(nix::sys::signal::Signal::SIGTERM);
        let status = wait_end(&mut self.child);
        assert!(status.success(), "{status:?}\n{}", self.log());
    }

    pub fn login(&self) -> PathBuf {
        self.site.path("login-socket")
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    pub fn is_running(&mut self) -> bool {
        self.child.try_wait().is_ok_and(|status| status.is_none())
    }

    pub fn log(&self) -> String {
        let bytes = std::fs::read(self.site.path("log")).unwrap();
        String::from_utf8(bytes).expect("the log is UTF-8")
    }

    /// Waits for a line with `text`, and returns the last such line.
    pub fn wait_log(&mut self, text: &str) -> String {
        let end = clock::now() + SOON;
        loop {
            if let Some(line) = self.log().lines().rev().find(|line| line.contains(text)) {
                return line.to_owned();
            }
            let ended = self.child.try_wait().unwrap();
            assert!(ended.is_none(), "ended: {ended:?}\n{}", self.log());
            assert!(clock::now() < end, "no {text:?} in\n{}", self.log());
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// Ends Homing without a warning.
    pub fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    pub fn signal(&self, signal: nix::sys::signal::Signal) {
        let pid = nix::unistd::Pid::from_raw(self.child.id().cast_signed());
        nix::sys::signal::kill(pid, signal).unwrap();
    }

    /// Sends SIGHUP, waits until the reload is done, and returns what was logged meanwhile.
    #[track_caller]
    pub fn reload(&self) -> String {
        self.reload_until("reload: done")
    }

    /// As [`Homing::reload`], for a reload that ends with another text, such as a refusal.
    #[track_caller]
    pub fn reload_until(&self, result: &str) -> String {
        let seen = self.log().len();
        self.signal(nix::sys::signal::Signal::SIGHUP);
        wait_until(result, || self.log()[seen..].contains(result));
        self.log().split_off(seen)
    }

    /// Changes the settings, writes them, and reloads.
    #[track_caller]
    pub fn reload_with(&mut self, change: impl FnOnce(&mut Site)) {
        change(&mut self.site);
        self.site.write();
        self.reload();
    }

    /// The lines that SIGUSR1 makes it log, newest only.
    pub fn state(&self) -> Vec<String> {
        let seen = self.log().len();
        self.signal(nix::sys::signal::Signal::SIGUSR1);
        wait_for("the state lines", || {
            let log = self.log();
            let (_, last) = log[seen..].split_once("keep_alives=")?;
            // It may be in the middle of the line.
            last.contains('\n')
                .then(|| log[seen..].lines().map(str::to_owned).collect())
        })
    }

    /// A number from the state lines: the first `name=` of the line that has `of`.
    pub fn count(&self, of: &str, name: &str) -> u64 {
        let state = self.state();
        let number = state
            .iter()
            .filter(|line| line.contains(of))
            .find_map(|line| {
                let (_, rest) = line.split_once(&format!(" {name}="))?;
                rest.split(' ').next()?.parse().ok()
            });
        number.unwrap_or_else(|| panic!("no {name} of {of:?} in {state:#?}"))
    }

    /// Users known.
    pub fn users(&self) -> u64 {
        self.count("users:", "total")
    }

    /// A counter of all cores.
    pub fn total(&self, name: &str) -> u64 {
        self.count("timed_out=", name)
    }

    /// Waits until this many connections are open. The FIFO counts as one.
    pub fn wait_connections(&self, count: u64) {
        self.wait_total("connections", count);
    }

    /// Waits until a counter of all cores has this value. It may change a moment after what it counts is seen from
    /// outside.
    #[track_caller]
    pub fn wait_total(&self, name: &str, count: u64) {
        let end = clock::now() + SOON;
        loop {
            let last = self.total(name);
            if last == count {
                return;
            }
            assert!(clock::now() < end, "{name}={last}, not {count}");
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Waits for a text in the log. It may be written a moment after what it reports is seen from outside.
    #[track_caller]
    pub fn wait_said(&self, text: &str) {
        let end = clock::now() + SOON;
        while !self.log().contains(text) {
            assert!(clock::now() < end, "no {text:?} in\n{}", self.log());
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// Resident memory in KiB.
    pub fn memory(&self) -> u64 {
        self.status_number("VmRSS:")
    }

    /// Resident memory in KiB without the program's code, which the kernel drops and reads again under pressure.
    pub fn anonymous_memory(&self) -> u64 {
        self.status_number("RssAnon:")
    }

    fn status_number(&self, field: &str) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid())).unwrap();
        let line = status.lines().find(|line| line.starts_with(field));
        let number = line.and_then(|line| line.split_whitespace().nth(1));
        number.and_then(|text| text.parse().ok()).expect(field)
    }

    /// Open descriptors.
    pub fn descriptors(&self) -> usize {
        let dir = format!("/proc/{}/fd", self.pid());
        std::fs::read_dir(dir).unwrap().count()
    }

    /// CPU time used, in clock ticks.
    pub fn cpu_ticks(&self) -> u64 {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.pid())).unwrap();
        let (_, rest) = stat.rsplit_once(')').unwrap();
        let fields: Vec<&str> = rest.split_whitespace().collect();
        fields[11].parse::<u64>().unwrap() + fields[12].parse::<u64>().unwrap()
    }

    /// Ends it as an operator would, and checks that it ended well.
    pub fn stop(mut self) -> String {
        self.signal(nix::sys::signal::Signal::SIGTERM);
        let status = wait_end(&mut self.child);
        assert!(status.success(), "{status:?}\n{}", self.log());
        assert!(!self.log().contains("panicked"), "{}", self.log());
        // It may be started again at once.
        for name in [
            "login-socket",
            "userdb-socket",
            "notify-fifo",
            "notify-socket",
        ] {
            assert!(!self.site.path(name).exists(), "{name} is left behind");
        }
        self.log()
    }
}

fn spawn(site: &Site, mut command: Command) -> Child {
    let log = File::create(site.path("log")).unwrap();
    end_with_us(&mut command);
    let command = command.stdin(Stdio::null()).stdout(Stdio::null());
    command.stderr(log).spawn().unwrap()
}

impl Drop for Homing {
    fn drop(&mut self) {
        if self.is_running() {
            // It may just have ended.
            let _ = self.child.kill();
            let _ = self.child.wait();
        }
        if std::thread::panicking() {
            let log = self.log();
            let from = log.len().saturating_sub(4000);
            eprintln!("log:\n{}", log.get(from..).unwrap_or(&log));
        }
    }
}

/// The kernel ends the process when the thread that started it ends. SIGINT and SIGHUP reach the process even if
/// the tests ignore them, as they do under `nohup` or in the background of a script.
pub fn end_with_us(command: &mut Command) {
    // SAFETY: signal and prctl are async-signal-safe and touch no memory.
    unsafe {
        command.pre_exec(|| {
            libc::signal(libc::SIGINT, libc::SIG_DFL);
            libc::signal(libc::SIGHUP, libc::SIG_DFL);
            libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
            Ok(())
        });
    }
}

/// Waits for the end of a process; one that does not end is killed.
pub fn wait_end(child: &mut Child) -> ExitStatus {
    let end = clock::now() + SOON;
    while clock::now() < end {
        if let Some(status) = child.try_wait().unwrap() {
            return status;
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    child.kill().unwrap();
    child.wait().unwrap();
    panic!("did not end within {SOON:?}");
}

/// Runs a command that should end by itself; its exit status and what it said. Several may run at once.
pub fn run(mut command: Command) -> (i32, String, String) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (out, err) = (dir.path().join("stdout"), dir.path().join("stderr"));
    // Without `end_with_us`, which would cost a fork of the whole test program for each command.
    let mut child = command
        .stdin(Stdio::null())
        .stdout(File::create(&out).unwrap())
        .stderr(File::create(&err).unwrap())
        .spawn()
        .unwrap();
    let status = wait_end(&mut child);
    let read = |path| String::from_utf8_lossy(&std::fs::read(path).unwrap()).into_owned();
    let code = status.code().unwrap_or_else(|| -status.signal().unwrap());
    (code, read(out), read(err))
}
