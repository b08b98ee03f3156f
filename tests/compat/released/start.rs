//! Configuration files that a director is started with.

use std::fs;
use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;

use crate::compat::released::homing;
use homing_kit::networks::Network;
use homing_kit::standalone::homing::{end_with_us, wait_end};
use homing_kit::standalone::wait_for;

/// A token that may do everything, for `http_tokens`.
const TOKENS: &str = "ann admin a-token-that-may-do-everything-0123456789\n";

/// The text of a configuration file, for this directory and network. The directory gets what the settings name.
pub fn settings(name: &str, dir: &Path, network: &Network) -> String {
    let tokens = dir.join("tokens");
    fs::write(&tokens, TOKENS).expect("a file of tokens");
    fs::set_permissions(&tokens, fs::Permissions::from_mode(0o600)).expect("its mode");
    let text = fs::read_to_string(place().join(name)).expect("settings");
    let [a, b, c, _] = Ipv4Addr::octets(&network.address(1));
    text.replace("@DIR@", dir.to_str().expect("a path"))
        .replace("@NET@", &format!("{a}.{b}.{c}"))
}

fn place() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/compat/released/settings")
}

/// The names of all files with which the program serves logins.
pub fn all_that_start() -> Vec<String> {
    let files = fs::read_dir(place()).expect("configuration files");
    let names = files.map(|it| it.expect("a file").file_name().into_string().expect("text"));
    // All at a time: a start mostly waits.
    let threads: Vec<_> = names
        .map(|name| thread::spawn(|| starts(&name).then_some(name)))
        .collect();
    let started = threads.into_iter().map(|it| it.join().expect("an answer"));
    started.flatten().collect()
}

fn starts(name: &str) -> bool {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::claim();
    let config = dir.path().join("homing.toml");
    fs::write(&config, settings(name, dir.path(), &network)).expect("settings");
    let mut command = Command::new(homing());
    end_with_us(&mut command);
    let log = fs::File::create(dir.path().join("log")).expect("a log");
    let command = command.arg("run").arg("--config").arg(&config);
    let mut child = command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(log)
        .spawn()
        .expect("homing");
    let login = dir.path().join("login-socket");
    let serves = wait_for("a start, or the end", || {
        let ended = child.try_wait().expect("its status").is_some();
        if ended {
            Some(false)
        } else {
            // One file closes the socket to all but root.
            let error = UnixStream::connect(&login).err().map(|error| error.kind());
            matches!(error, None | Some(ErrorKind::PermissionDenied)).then_some(true)
        }
    });
    if serves {
        let pid = nix::unistd::Pid::from_raw(child.id().cast_signed());
        nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGTERM).expect("it runs");
        assert!(wait_end(&mut child).success(), "{name}: it ended badly");
    } else {
        let log = fs::read_to_string(dir.path().join("log")).expect("the log");
        eprintln!("{name}: the program does not start:\n{log}");
    }
    serves
}
