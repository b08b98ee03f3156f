//! What Dovecot itself makes of a configuration: the output of its `doveconf -n`.

use std::io::{self, Read};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use homing_os::threads::{self, Cpus};
use homing_settings::import::DoveconfError;

/// Longest output in bytes.
const MAX_OUTPUT: u64 = 16 << 20;
/// How long `doveconf` may take: it looks up the names of hosts.
const LIMIT: Duration = Duration::from_secs(60);

/// Runs `doveconf -n` on a file. `None`: there is no such program.
pub fn print(file: &Path) -> Option<Result<String, DoveconfError>> {
    // Not what could be taken for an option.
    let file = std::path::absolute(file).ok()?;
    let child = Command::new("doveconf")
        .args(["-n", "-c"])
        .arg(file)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    match child {
        Ok(child) => Some(wait(child)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => Some(Err(error.into())),
    }
}

fn wait(mut child: Child) -> Result<String, DoveconfError> {
    let (sender, receiver) = mpsc::channel();
    let pipes: [(bool, Option<Box<dyn Read + Send>>); 2] = [
        (true, child.stdout.take().map(|pipe| Box::new(pipe) as _)),
        (false, child.stderr.take().map(|pipe| Box::new(pipe) as _)),
    ];
    for (is_output, pipe) in pipes {
        let (sender, pipe) = (sender.clone(), pipe.expect("piped"));
        let started = threads::spawn("doveconf", Cpus::All, move || {
            let mut bytes = Vec::new();
            let read = pipe.take(MAX_OUTPUT + 1).read_to_end(&mut bytes);
            // Nobody waits any more after the limit.
            let _ = sender.send((is_output, read.map(|_| bytes)));
        });
        started.expect("a thread for a pipe");
    }
    let (mut output, mut errors) = (String::new(), String::new());
    let mut fault = None;
    for _ in 0..2 {
        match receiver.recv_timeout(LIMIT) {
            Ok((_, Ok(bytes))) if bytes.len() as u64 > MAX_OUTPUT => {
                fault = Some(DoveconfError::TooLong(MAX_OUTPUT));
            }
            Ok((true, Ok(bytes))) => output = String::from_utf8_lossy(&bytes).into_owned(),
            Ok((false, Ok(bytes))) => errors = String::from_utf8_lossy(&bytes).into_owned(),
            Ok((_, Err(error))) => fault = Some(error.into()),
            Err(_) => fault = Some(DoveconfError::TimedOut(LIMIT)),
        }
        if fault.is_some() {
            // It may have ended by itself.
            let _ = child.kill();
            break;
        }
    }
    let status = child.wait()?;
    match fault {
        Some(fault) => Err(fault),
        None if status.success() => Ok(output),
        None => Err(DoveconfError::Refused(reason(&errors))),
    }
}

/// The line that says why it gave up, without warnings and the program's name.
fn reason(errors: &str) -> String {
    let fatal = errors.lines().find_map(|line| line.split_once("Fatal: "));
    let last = errors.lines().last().unwrap_or_default();
    fatal.map_or(last, |(_, reason)| reason).trim().to_owned()
}
