//! Requests about this process: whether its mail listeners are open, reloads and upgrades, its sandbox, and the names that it knows.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::Handlers;
use homing_api::names::{ListNames, Names};
use homing_api::outcome::Outcome;
use homing_api::process::{ProcessStatus, Reload, ShowProcess, Upgrade};
use homing_api::requests::{ApiError, Completed, Handle, Handled, Join, Leave};
use homing_api::sandbox::{Sandbox, SandboxLayer, ShowSandbox};
use homing_cluster::messages::ring::{Message, RulesQuestion};
use homing_core::placement_rules::RulesGate;
use homing_core::ring::Input;
use homing_os::{known_names, sandbox};
use homing_wire::admin::{Presence, Reply};

impl Handle<Leave> for Handlers<'_> {
    fn handle(&self, leave: Leave) -> Handled<Completed> {
        self.change_listeners(Presence::Leave(leave.graceful))
    }
}

impl Handle<Join> for Handlers<'_> {
    fn handle(&self, _: Join) -> Handled<Completed> {
        let has_listeners = self.daemon.mail.presence.is_open().is_some();
        let is_waiting = self.daemon.user_table.snapshot().rules_gate == RulesGate::Blocked;
        if (has_listeners || is_waiting)
            && let Err(error) = RulesQuestion::Resume.ask(&self.daemon.ring)
        {
            // A busy ring thread may still count the proxy as resumed.
            self.tell_ring();
            return Err(ApiError::TryAgain(error.to_string()));
        }
        if is_waiting && !has_listeners {
            return Ok(Outcome::Reply(Completed::Done));
        }
        self.change_listeners(Presence::Join)
    }
}

impl Handle<ListNames> for Handlers<'_> {
    fn handle(&self, _: ListNames) -> Handled<Names> {
        let names = known_names::all();
        Ok(Outcome::Reply(Names { names }))
    }
}

impl Handle<ShowSandbox> for Handlers<'_> {
    fn handle(&self, _: ShowSandbox) -> Handled<Sandbox> {
        let layers = sandbox::layers().map(|(layer, failure)| SandboxLayer {
            layer: layer.name().to_owned(),
            in_force: failure.is_none(),
            why: failure.map(ToString::to_string),
        });
        let layers = layers.collect();
        Ok(Outcome::Reply(Sandbox { layers }))
    }
}

impl Handle<ShowProcess> for Handlers<'_> {
    fn handle(&self, _: ShowProcess) -> Handled<ProcessStatus> {
        Ok(Outcome::Reply(self.daemon.process.status()))
    }
}

impl Handle<Reload> for Handlers<'_> {
    fn handle(&self, _: Reload) -> Handled<ProcessStatus> {
        self.signal(Signal::SIGHUP)
    }
}

impl Handle<Upgrade> for Handlers<'_> {
    fn handle(&self, _: Upgrade) -> Handled<ProcessStatus> {
        self.signal(Signal::SIGUSR2)
    }
}

impl Handlers<'_> {
    /// Takes the way that systemd and scripts take, so control has one. The reply is the status from before the signal.
    fn signal(&self, signal: Signal) -> Handled<ProcessStatus> {
        let before = self.daemon.process.status();
        let sent = sandbox::run_unconfined(move || kill(Pid::this(), signal));
        match sent.and_then(|result| Ok(result?)) {
            Ok(()) => Ok(Outcome::Reply(before)),
            Err(error) => Err(ApiError::TryAgain(format!(
                "{signal} could not be sent ({error}): check the limits on memory and tasks, or send it to process {}",
                before.pid
            ))),
        }
    }

    fn tell_ring(&self) {
        if let Some(is_open) = self.daemon.mail.presence.is_open() {
            self.daemon
                .ring
                .send(Message::Input(Input::HasLeft(!is_open)));
        }
    }

    fn change_listeners(&self, presence: Presence) -> Handled<Completed> {
        let reply = self.daemon.mail.presence.change(presence);
        self.tell_ring();
        match reply {
            Reply::Ok => Ok(Outcome::Reply(Completed::Done)),
            Reply::NotFound => Err(ApiError::NotFound(
                "this Homing has no mail listener".to_owned(),
            )),
            _ => Err(ApiError::TryAgain(
                "not all listeners could be changed; see the log".to_owned(),
            )),
        }
    }
}
