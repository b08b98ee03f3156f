//! The commands that the pages show are run as they stand there, on a machine with the addresses of the pages
//! (`start.sh`). A command that cannot be run there is on the list of `elsewhere.rs`, or fails the test.

mod blocks;
mod director;
mod elsewhere;
mod shown;

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use homing_kit::child;

use elsewhere::{CHANGES_NOTHING, elsewhere};
use homing_kit::e2e::dovecot::root_24;
use homing_kit::e2e::{HOMING, PATIENCE, Version, wait_until};
use shown::{Form, Shown, commands, variants};

const TOKEN: &str = "0123456789abcdef0123456789abcdef0123456789abcdef";

/// What placeholders stand for, one after the other.
const MEANT: [(&str, &str); 26] = [
    (
        "doveconf -n -c FILE",
        "doveconf -n -c /etc/dovecot/dovecot.conf",
    ),
    ("example NAME", "example homing.toml"),
    ("histogram NAME", "histogram login"),
    ("-c FILE", "-c /etc/homing/homing.toml"),
    ("--config FILE", "--config /etc/homing/homing.toml"),
    ("state FILE", "state /run/state/kept"),
    ("restore FILE", "restore good.toml"),
    ("-f FIELD", "-f proxy"),
    ("--backend IP", "--backend 10.2.0.12"),
    ("<base_dir>", "/run/dovecot"),
    ("<command>", "status"),
    ("USER", "ann"),
    ("DIGEST", "0123456789abcdef"),
    ("WEIGHT", "50"),
    ("HOST", "10.2.0.12"),
    ("HASH", "2114813834"),
    ("IP", "10.1.0.5"),
    ("PORT", "9090"),
    ("TAG", "''"),
    ("DIR", "man"),
    ("NETWORK", "192.0.2.0/24"),
    ("TIME", "60"),
    ("rate N", "rate 5"),
    ("days N", "days 5"),
    ("parallel N", "parallel 5"),
    ("core N", "core 0"),
];

/// A command with something in the place of each placeholder.
fn meant(text: &str) -> String {
    MEANT
        .iter()
        .fold(text.to_owned(), |text, (from, to)| text.replace(from, to))
}

/// What must be so before a command makes sense.
const BEFORE: [(&str, &str); 8] = [
    // Another command may have moved her a moment ago.
    (
        "homing user move",
        "for i in $(seq 100); do homing why ann --json | grep -qE '\"(moving|ending)\"' || break; sleep 0.1; done",
    ),
    ("homing user resume ann", "homing user suspend ann || true"),
    ("homing proxy remove 10.1.0.5", "homing proxy add 10.1.0.5"),
    (
        "homing proxy certificates man",
        "homing proxy certificates man 10.1.0.5",
    ),
    (
        "homing backend drain 10.2.0.12 --cancel",
        "homing backend drain 10.2.0.12 --now --rate 1",
    ),
    (
        "homing ban 192.0.2.0/24 --end",
        "homing ban 192.0.2.0/24 --for 60",
    ),
    // A clock service that never sets the clock, and asks nobody for the time.
    (
        "chronyc tracking",
        "chronyd -x -u root 'port 0' 'local stratum 10' 'pidfile /run/chronyd.pid'",
    ),
    (
        CHANGES_NOTHING,
        "grep -qx 0 /proc/sys/kernel/io_uring_disabled || \
         { echo 'io_uring is denied on this machine, and a test must not allow it' >&2; exit 1; }",
    ),
];

/// Has a terminal, and a key that ends it.
const ON_A_TERMINAL: &str = "top -H";

/// Runs the calling test once more on the machine of the pages, with this Dovecot; true: this is inside.
fn enter(dovecot: Version) -> bool {
    if child::is_inside() {
        return true;
    }
    let root = env!("CARGO_MANIFEST_DIR");
    let programs = Path::new(HOMING).parent().expect("a directory");
    let programs = programs.to_str().expect("a path in UTF-8");
    let start = format!("{root}/tests/interop/cli/pages/start.sh");
    let dovecot_root = match dovecot {
        Version::V23 => "/".to_owned(),
        Version::V24 => root_24(),
    };
    let mut unshare = vec![
        "--mount",
        "--net",
        "--pid",
        "--fork",
        "--kill-child",
        "--mount-proc",
    ];
    unshare.extend(["sh", &start, root, programs, &dovecot_root]);
    child::pass_in_namespaces(&unshare, &[("TOKEN", TOKEN)]);
    false
}

/// A command line that runs another on a terminal, and types `q` until it ends.
fn on_a_terminal(text: &str) -> String {
    let keys = "for _ in $(seq 600); do printf q; sleep 0.1; done";
    format!("{keys} | TERM=linux script -qec '{text}' /dev/null")
}

/// Runs a command line. What reads its standard input gets a dump.
fn run(text: &str) -> Output {
    let input = File::open("good.toml").map_or_else(|_| Stdio::null(), Stdio::from);
    Command::new("timeout")
        .args([&PATIENCE.as_secs().to_string(), "sh", "-c", text])
        .env("CURL_CA_BUNDLE", "ca.pem")
        .stdin(input)
        .output()
        .expect("timeout of coreutils")
}

#[track_caller]
fn must(text: &str) {
    let output = run(text);
    assert!(output.status.success(), "{text}: {output:?}");
}

/// Ann, who reads her mail through the proxy.
fn log_in() -> BufReader<TcpStream> {
    let stream = TcpStream::connect("10.1.0.2:143").expect("the proxy");
    stream.set_read_timeout(Some(PATIENCE)).expect("a limit");
    let mut lines = BufReader::new(stream);
    let mut line = String::new();
    lines.read_line(&mut line).expect("a greeting");
    let login = lines.get_mut().write_all(b"a login ann secret\r\n");
    login.expect("a login");
    line.clear();
    lines.read_line(&mut line).expect("an answer");
    assert!(line.starts_with("a OK"), "{line}");
    lines
}

/// Runs a command as the pages have it. `is_named`: a sentence may name it without its arguments.
fn try_it(text: &str, is_named: bool) -> Result<(), String> {
    for part in text.split(" && ") {
        if let Some(listed) = elsewhere(part) {
            listed?;
            continue;
        }
        let output = if part == ON_A_TERMINAL {
            run(&on_a_terminal(part))
        } else {
            run(part)
        };
        if output.status.success() {
            continue;
        }
        // The tier of the pages need not be healthy, so any verdict will do.
        if part.contains("status --check") && matches!(output.status.code(), Some(1 | 2)) {
            continue;
        }
        let said: String = String::from_utf8_lossy(&output.stderr)
            .split_inclusive('\n')
            .filter(|line| !line.starts_with("homing: Can everybody log in?"))
            .collect();
        // An earlier page may have added this proxy, which does not run.
        if said.lines().count() == 1 && said.starts_with("homing: no response from 10.1.0.5:") {
            continue;
        }
        if said.lines().count() == 2 && said.starts_with("homing: not confirmed: proxy 10.1.0.5:") {
            continue;
        }
        let is_word = |word: &str| word.chars().all(|it| it.is_ascii_lowercase() || it == '-');
        let is_bare = is_named && output.status.code() == Some(64) && part.split(' ').all(is_word);
        // doveadm has no such option, and says what is missing. Of an unknown command it lists the others.
        let is_said = |word: &str| said.split([' ', '|', '\n']).any(|it| it == word);
        let is_usage = || said.starts_with("usage: ") && part.split(' ').all(is_said);
        let exists = || is_usage() || said.starts_with(part);
        if !(is_bare && (exists() || run(&format!("{part} --help")).status.success())) {
            return Err(format!("{}: {said}", output.status));
        }
    }
    Ok(())
}

/// Runs all, each block and each command of a sentence after `reset`; those that fail.
fn try_all(shown: &[Shown], reset: impl Fn(), adapt: impl Fn(&str) -> String) -> Vec<String> {
    let mut wrong = Vec::new();
    let mut tried = HashSet::new();
    let mut group = 0;
    for one in shown {
        let is_named = one.form == Form::Named;
        let texts = if is_named {
            variants(&one.text)
        } else {
            vec![one.text.clone()]
        };
        for text in texts {
            let text = adapt(&text);
            let text = if is_named { meant(&text) } else { text };
            // A page may have suspended the user again.
            let is_repeated = text.starts_with("homing user resume");
            if is_named && !tried.insert(text.clone()) && !is_repeated {
                continue;
            }
            if is_named || one.group != group {
                reset();
                group = one.group;
            }
            let before = BEFORE
                .iter()
                .find(|(begin, _)| is_named && text.starts_with(begin));
            if let Some((_, before)) = before {
                must(before);
            }
            if let Err(why) = try_it(&text, is_named) {
                wrong.push(format!("{}: {text}\n    {why}", one.place));
            }
        }
    }
    wrong
}

#[test]
fn commands_of_the_pages_work() {
    if enter(Version::V23) {
        all_work(&shown_to_operators());
    }
}

#[test]
fn commands_of_the_pages_work_with_dovecot_2_4() {
    if enter(Version::V24) {
        let shown = shown_to_operators();
        all_work(&director::without(&shown));
        let needless = director::needless(&shown);
        assert!(needless.is_empty(), "\n{}", needless.join("\n"));
    }
}

fn is_of_the_load_generator(shown: &Shown) -> bool {
    shown.place.starts_with("loadgen/")
        || shown
            .text
            .trim_start_matches("homing-")
            .starts_with("loadgen ")
}

/// The commands of all pages but those of the load generator.
fn shown_to_operators() -> Vec<Shown> {
    let mut shown = commands();
    shown.retain(|it| !is_of_the_load_generator(it));
    shown
}

/// A drain spreads its users over half of its time, which may be hours. Earlier pages may have left two at its backend.
fn with_a_quick_drain(text: &str) -> String {
    let is_slow = text.starts_with("homing backend drain") && !text.contains("--rate");
    match is_slow {
        true => text.replace(" --wait", " --rate 100 --wait"),
        false => text.to_owned(),
    }
}

/// Runs the commands on this machine.
fn all_work(shown: &[Shown]) {
    wait_until("a director", PATIENCE, || {
        run("homing status").status.success()
    });
    let _session = log_in();
    must("homing dump > good.toml");
    wait_until("a saved state", PATIENCE, || {
        fs::copy("/run/state/state", "/run/state/kept").is_ok()
    });
    let settings = fs::read("/etc/homing/homing.toml").expect("settings");
    let reset = || {
        fs::write("/etc/homing/homing.toml", &settings).expect("settings");
        must("homing restore --remove-others good.toml");
    };
    assert!(shown.len() > 100, "{}", shown.len());
    let wrong = try_all(shown, reset, with_a_quick_drain);
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
    let root = env!("CARGO_MANIFEST_DIR");
    must(&format!(
        "sh {root}/tests/interop/cli/pages/first.sh {root}"
    ));
    // Of a page as well, and the end of this machine's Dovecot.
    must("doveadm stop");
}

/// What a tier's numbers and sockets are on this machine.
const SMALLER: [(&str, &str); 29] = [
    ("for i in 1 2 3 4 5", "for i in 1 2"),
    ("loadgen search", "loadgen search --time-limit 2"),
    ("--rate 20000", "--rate 500 --users 100 --seconds 1"),
    ("--pid $", "--users 100 --seconds 0.5 --pid $"),
    ("--rate 200 ", "--rate 20 "),
    ("--storm 10 --watch 60", "--storm 0 --watch 0.3"),
    ("--chatty 300", "--chatty 3"),
    // The package's script needs systemd.
    ("--exec homing-upgrade", "--exec true"),
    (
        "ssh mail1 systemctl kill dovecot",
        "homing user kick ann; sleep 2",
    ),
    ("--storm 10 --watch 120", "--storm 0 --watch 0.3"),
    ("--watch 300 --mail-rate 50", "--watch 1 --mail-rate 5"),
    ("--connections 2000 ", "--connections 20 "),
    (
        "doveadm expunge",
        "doveadm -c /etc/dovecot/backends.conf expunge",
    ),
    ("--threads 4", "--threads 2"),
    // They stay for the next commands, and end with this machine.
    (
        "--control mocks.sock",
        "--control mocks.sock > mocks.log 2>&1 & until grep -qs ready mocks.log; do sleep 0.1; done",
    ),
    (
        "--seconds 0.5 --pid $(pidof homing) --seconds 30",
        "--seconds 0.5 --pid $(pidof homing)",
    ),
    ("--any-reply-user", "--any-reply-user --seconds 1"),
    ("--seconds 30", "--seconds 0.5"),
    // A first login on a busy machine takes longer than a second.
    ("--seconds 600", "--seconds 5"),
    ("--storm 30", "--storm 1"),
    ("--storm 10", "--storm 1"),
    ("--hold 300", "--hold 1"),
    // How fast this machine is just now is not asked here.
    ("p99>250ms", "p99>60s"),
    ("p99>1s", "p99>60s"),
    ("p99>2s", "p99>60s"),
    ("30000", "20"),
    ("5000", "20"),
    ("$H", "$(pidof homing)"),
    ("$D", "$(pidof homing)"),
];

fn smaller(text: &str) -> String {
    let mut text = text
        .split(' ')
        .filter(|it| !it.is_empty())
        .collect::<Vec<_>>()
        .join(" ");
    for (from, to) in SMALLER {
        text = text.replace(from, to);
    }
    for name in ["homing", "director", "d1", "d2"] {
        text = text.replace(&format!("/run/{name}/login"), "/run/dovecot/login/director");
        text = text.replace(&format!("/run/{name}/auth"), "/run/dovecot/auth-login");
    }
    text = text.replace(
        "login:/run/dovecot/login/director",
        "login:/run/dovecot/login/director/auth",
    );
    if !text.contains("--auth-stub") {
        return text;
    }
    let dovecot = "-c /etc/dovecot/proxy.conf";
    // Its auth process ends a moment after its master. Status 7: nobody listens.
    let gone = "for _ in $(seq 100); do curl -s -m 1 --unix-socket /run/dovecot/auth-login http://auth/ > /dev/null; \
                if [ $? = 7 ]; then break; fi; sleep 0.1; done";
    format!(
        "doveadm {dovecot} stop; {gone}; {text}\nstatus=$?; dovecot {dovecot} > /dev/null 2>&1; exit $status"
    )
}

#[test]
fn commands_of_the_load_generator_work() {
    if !enter(Version::V23) {
        return;
    }
    wait_until("a director", PATIENCE, || {
        run("homing status").status.success()
    });
    let shown: Vec<_> = commands()
        .into_iter()
        .filter(is_of_the_load_generator)
        .collect();
    assert!(shown.len() > 10, "{}", shown.len());
    // Results for the commands that read them.
    let run =
        "loadgen run --target imap:proxy.example:143 --accounts users.txt --rate 20 --seconds 1";
    must(&format!(
        "{run} --json one.json && {run} --json two.json && mkdir old new && \
         for name in homing nginx dovecot a b old/1 old/2 new/1 new/2; do cp one.json $name.json; done"
    ));
    let wrong = try_all(&shown, || (), smaller);
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}
