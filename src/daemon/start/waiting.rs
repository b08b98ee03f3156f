//! A start that comes before DNS, or before an address of this machine, waits for it.
//!
//! No client is served meanwhile, since a part of the lists of backends and proxies would place users wrongly. The admin
//! sockets tell each command what is missing.

use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;
use std::thread;
use std::time::Duration;

use nix::poll::PollFlags;

use crate::preflight::Refused;
use crate::signals::{ControlSource, Notice};
use crate::sockets::default_admin::DefaultAdmin;
use crate::sockets::{self, Bound};
use crate::{signals, systemd};
use homing_os::io::{accept, wait, write};
use homing_os::resolver::service_targets;
use homing_settings::network::SystemNetwork;
use homing_settings::{self as settings, Attempt, Config, ListenerKind, Loaded, Problem, Sockets};
use homing_wire::admin::waiting_line;

/// How soon a command or a signal is noticed.
const POLL_MILLISECONDS: u16 = 50;
/// The pause between two attempts.
const PAUSE: Duration = Duration::from_secs(1);
/// Most causes that are named. DNS fails for all names alike.
const MAX_CAUSES: usize = 3;

/// How the wait has ended.
pub(super) enum Waited {
    /// Nothing is missing any more.
    Ready(Box<Loaded>),
    /// The configuration has other errors.
    Invalid(Vec<Problem>),
}

/// Reads the configuration. A listener's address that this machine lacks counts as missing, unless systemd has made that
/// socket and it is among `adopted`.
pub(super) fn attempt(file: &Path, adopted: &[(String, OwnedFd)]) -> Result<Attempt, Vec<Problem>> {
    let mut attempt = settings::attempt(file, &SystemNetwork, &Sockets::FromSettings)?;
    for listener in &attempt.loaded.settings.listeners {
        let is_handed = |(_, fd): &(_, OwnedFd)| systemd::is_at(fd, &listener.place);
        if let Some(error) = sockets::missing_address(listener)
            && !adopted.iter().any(is_handed)
        {
            let problem = Problem::of_file(file, String::new(), error.sentence);
            attempt.missing.push(problem);
        }
    }
    let of_file = |what| Problem::of_file(file, String::new(), what);
    let unanswered = unanswered_service(&attempt.loaded.settings);
    attempt.missing.extend(unanswered.map(of_file));
    Ok(attempt)
}

/// Names an SRV set without which a tag would have only a part of its backends. A tag that has nothing but one set
/// gets no user before its answer, and a saved state has the targets already.
fn unanswered_service(settings: &Config) -> Option<String> {
    if settings.state_path.as_deref().is_some_and(Path::exists) {
        return None;
    }
    let has_other_items = |tag: &str| settings.backend_tags().filter(|it| *it == tag).count() > 1;
    let mut services = settings.backend_services.iter();
    services.find_map(|service| {
        let lookup = has_other_items(&service.tag).then(|| service_targets(&service.name))?;
        Some(format!("backends: {service}: {}", lookup.err()?))
    })
}

/// Repeats [`attempt`] until nothing is missing. Returns at once if nothing is in `first`. SIGTERM ends the process.
pub(super) fn wait_for_network(
    file: &Path,
    first: Attempt,
    adopted: &[(String, OwnedFd)],
) -> Result<Waited, Refused> {
    if first.missing.is_empty() {
        return Ok(Waited::Ready(Box::new(first.loaded)));
    }
    let mut room = WaitingRoom::open(&first.loaded.settings, file, adopted)?;
    let mut missing = first.missing;
    // Only the network or a signal ends it: any limit would leave the proxy down after a longer outage.
    loop {
        room.announce(&missing);
        let next = room.serve_during(|| {
            thread::sleep(PAUSE);
            attempt(file, adopted)
        })?;
        match next {
            Ok(next) if next.missing.is_empty() => {
                tracing::info!("the start goes on: nothing is missing any more");
                let _ = systemd::notify("STATUS=");
                return Ok(Waited::Ready(Box::new(next.loaded)));
            }
            Ok(next) => missing = next.missing,
            Err(problems) => return Ok(Waited::Invalid(problems)),
        }
    }
}

/// The admin sockets and the signals of a process that waits.
struct WaitingRoom {
    /// Removed at the end, so that the start makes them as usual.
    made: Vec<Bound>,
    handed: Vec<OwnedFd>,
    signals: ControlSource,
    /// What is missing, as it was last announced.
    causes: String,
}

impl WaitingRoom {
    /// A socket that cannot be made is left out. The start reports that later.
    fn open(
        settings: &Config,
        file: &Path,
        adopted: &[(String, OwnedFd)],
    ) -> Result<WaitingRoom, Refused> {
        let signals = signals::block().and_then(|()| ControlSource::new(None));
        let cannot = |error| Refused::environment(format!("signals cannot be watched: {error}"));
        let mut room = WaitingRoom {
            made: Vec::new(),
            handed: Vec::new(),
            signals: signals.map_err(cannot)?,
            causes: String::new(),
        };
        let listeners = settings.listeners.iter();
        // TCP would need the listener's list of networks.
        for listener in listeners.filter(|it| it.kind == ListenerKind::Admin) {
            let mut handed = adopted.iter().map(|(_, fd)| fd);
            match handed.find(|fd| systemd::is_at(fd, &listener.place)) {
                _ if listener.place.path().is_none() => {}
                Some(fd) => room.handed.extend(fd.try_clone()),
                None => room.made.extend(sockets::bind(listener)),
            }
        }
        let default = DefaultAdmin::of(settings, file);
        room.made.extend(default.and_then(|it| it.make_briefly()));
        Ok(room)
    }

    /// Tells the log and systemd, if the causes are new.
    fn announce(&mut self, missing: &[Problem]) {
        let causes = causes(missing);
        if causes != self.causes {
            tracing::error!("the start waits for the network: {causes}");
            // Nothing can be done when nobody listens.
            let _ = systemd::notify(&format!("STATUS=waits for the network: {causes}"));
            self.causes = causes;
        }
    }

    /// Runs `work`, which may block on DNS for half a minute, and answers commands meanwhile.
    fn serve_during<T: Send>(&mut self, work: impl FnOnce() -> T + Send) -> Result<T, Refused> {
        let no_thread = |error| Refused::environment(format!("cannot create a thread: {error}"));
        thread::scope(|scope| {
            let worker = thread::Builder::new().spawn_scoped(scope, work);
            let worker = worker.map_err(no_thread)?;
            while !worker.is_finished() {
                self.answer_commands();
                let _ = wait(&self.signals, PollFlags::POLLIN, POLL_MILLISECONDS);
                if let Ok(Some(Notice::Terminate | Notice::Interrupt)) = self.signals.notice() {
                    self.stop();
                }
            }
            Ok(worker
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
        })
    }

    fn answer_commands(&self) {
        let made = self.made.iter().map(AsFd::as_fd);
        for listener in made.chain(self.handed.iter().map(AsFd::as_fd)) {
            if let Ok(client) = accept(listener) {
                // A socket that is closed with the client's greeting unread would be reset.
                let _ = wait(&client, PollFlags::POLLIN, POLL_MILLISECONDS);
                homing_os::io::read(client.as_fd(), &mut [0; 256]);
                write(client.as_fd(), waiting_line(&self.causes).as_bytes());
            }
        }
    }

    /// Ends the process now. A lookup cannot be interrupted, and nothing else has begun.
    fn stop(&self) -> ! {
        tracing::info!("stopped while waiting for the network");
        self.made.iter().for_each(Bound::unlink);
        super::log::flush();
        std::process::exit(0)
    }
}

impl Drop for WaitingRoom {
    fn drop(&mut self) {
        self.made.iter().for_each(Bound::unlink);
    }
}

/// The first few problems, on one line.
fn causes(missing: &[Problem]) -> String {
    let cause = |problem: &Problem| match problem.key.as_str() {
        "" => problem.what.clone(),
        key => format!("{key}: {}", problem.what),
    };
    let mut causes = Vec::from_iter(missing.iter().take(MAX_CAUSES).map(cause));
    if let more @ 1.. = missing.len().saturating_sub(MAX_CAUSES) {
        causes.push(format!("and {more} more"));
    }
    causes.join("; ").replace(char::is_control, " ")
}
