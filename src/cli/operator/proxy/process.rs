//! `homing reload` and `homing upgrade`: each sends its request, and waits for the result.

use std::thread;
use std::time::Duration;

use crate::operator::connection::client::Client;
use crate::operator::connection::source::{AdminOptions, Source};
use crate::operator::display::output;
use crate::operator::failure::{Code, Failure, Outcome};
use crate::operator::{Done, connect, tier};
use homing_api::process::{Reload, ShowProcess, Upgrade};
use homing_os::{clock, release};

const LOOK_PAUSE: Duration = Duration::from_millis(50);
/// A large user map is read in a minute or two, and an upgrade waits 80 s for moves.
const TIMEOUT: Duration = Duration::from_secs(600);

/// Asks until `finished` has a result.
fn poll<T>(
    what: &str,
    mut finished: impl FnMut() -> Result<Option<T>, Failure>,
) -> Result<T, Failure> {
    let end = clock::mono().after(clock::nanos(TIMEOUT));
    while clock::mono() < end {
        thread::sleep(LOOK_PAUSE);
        if let Some(result) = finished()? {
            return Ok(result);
        }
    }
    Err(Failure::temporary(format!(
        "the {what} has not ended in {} s: see the log",
        TIMEOUT.as_secs()
    )))
}

pub(crate) fn reload(common: &AdminOptions) -> Done {
    let mut client = connect(common)?;
    let before = tier::call(&mut client, Reload {})?;
    let result = poll("reload", || {
        let now = tier::call(&mut client, ShowProcess {})?;
        if now.pid != before.pid {
            return Err(Failure::temporary(
                "another process has taken over meanwhile: reload again",
            ));
        }
        Ok(now
            .last_reload
            .filter(|_| now.reloads_done > before.reloads_begun))
    })?;
    if common.json {
        output::json(&result)?;
    }
    if !result.is_applied {
        return Err(Failure::new(Code::Settings, result.lines.join("\n")));
    }
    if !common.json {
        for warning in &result.warnings {
            eprintln!("homing: warning: {}", output::safe(warning));
        }
        let differences = result
            .lines
            .iter()
            .map(|line| format!("{}\n", output::safe(line)));
        let count = homing_core::words::counted(result.lines.len(), "difference");
        output::print(&format!(
            "{}reloaded, {count}\n",
            String::from_iter(differences)
        ))?;
    }
    Ok(Outcome::default())
}

pub(crate) fn upgrade(common: &AdminOptions) -> Done {
    let source = Source::new(common);
    let mut client = source.connect()?;
    client.must_be_homing(
        "hands its sessions over",
        ": go by way of 1.4.0, or restart",
    )?;
    let code = match source.has_found_errors() {
        true => Code::Settings,
        false => Code::Temporary,
    };
    let before = tier::call(&mut client, Upgrade {})?;
    // The connection goes to the new process.
    let after = poll("upgrade", || {
        let now = tier::call(&mut client, ShowProcess {})?;
        if now.pid == before.pid && now.failed_upgrades > before.failed_upgrades {
            let why = output::safe(&now.upgrade_failure.unwrap_or_default());
            let pid = now.pid;
            let sentence = format!("the upgrade has failed, and process {pid} goes on: {why}");
            return Err(Failure::new(code, sentence));
        }
        Ok((now.pid != before.pid).then_some(now))
    })?;
    if common.json {
        output::json(&after)?;
    } else {
        output::print(&format!(
            "process {} has taken over, version {} ({})\n",
            after.pid, after.version, after.commit
        ))?;
    }
    Ok(Outcome::default())
}

/// The last line of the status, for people at a terminal. Dovecot's director gets no line.
///
/// A proxy of another version is noted on standard error, since a package may have been installed without an upgrade.
pub(crate) fn tell_release(client: &mut Client) -> Result<(), Failure> {
    let Ok(Ok(process)) = client.call(ShowProcess {}) else {
        return Ok(());
    };
    let version = output::safe(&process.version);
    if output::terminal().is_some() {
        output::print(&format!(
            "Version: {version} ({})\n",
            output::safe(&process.commit)
        ))?;
    }
    if process.version != release::VERSION {
        let note = format!(
            "homing: note: the proxy runs version {version}, but this command is version {}. `homing upgrade` starts \
             the program that is installed at the proxy",
            release::VERSION
        );
        eprintln!("{}", output::folded(&note, 2, output::terminal()));
    }
    Ok(())
}
