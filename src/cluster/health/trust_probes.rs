//! Tries the TLS of backends that are about to return or to be added, on a thread of its own.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::{Receiver, TryRecvError, bounded};

use super::Setup;
use homing_core::Mono;
use homing_core::health::Distrust;
use homing_os::threads::{self, Cpus};
use homing_proxy::{MailProxy, Server};
use homing_settings::mail::serves_mail;
use homing_wire::identity::BackendId;

/// How soon a backend that is not trusted is tried again. Each try costs it a handshake and a log line for each port.
const RETRY: Duration = Duration::from_secs(5);

/// What is known of one backend.
struct Trial {
    /// `None`: the backend is trusted.
    distrust: Option<Distrust>,
    due: Mono,
}

/// The backends that one thread is trying.
struct Batch {
    backends: Vec<BackendId>,
    untrusted: Receiver<io::Result<BTreeMap<BackendId, Distrust>>>,
}

/// The trust in a changing set of backends. One that leaves the set is forgotten, since it may get another key.
#[derive(Default)]
pub(super) struct TrustProbes {
    trials: BTreeMap<BackendId, Trial>,
    running: Option<Batch>,
}

impl TrustProbes {
    /// Takes the present set, collects results, and begins the probes that are due. Never waits.
    pub fn update(&mut self, mut servers: Vec<Server>, setup: &Setup, now: Mono) {
        // Without listeners for mail clients this proxy sends no password.
        if !serves_mail(&setup.user_table.config().load()) {
            servers.clear();
        }
        let mut known = std::mem::take(&mut self.trials);
        for server in &servers {
            let trial = known.remove(&server.id).unwrap_or(Trial {
                distrust: Some(Distrust::Untried),
                due: now,
            });
            self.trials.insert(server.id, trial);
        }
        self.collect(now);
        servers.retain(|server| {
            let trial = &self.trials[&server.id];
            trial.distrust.is_some() && trial.due <= now
        });
        if self.running.is_none() && !servers.is_empty() {
            self.begin(servers, Arc::clone(&setup.mail));
        }
    }

    /// The backends of the last [`TrustProbes::update`] that are not trusted.
    pub fn distrust(&self) -> BTreeMap<BackendId, Distrust> {
        let trials = self.trials.iter();
        trials
            .filter_map(|(&backend, trial)| Some((backend, trial.distrust.clone()?)))
            .collect()
    }

    fn begin(&mut self, servers: Vec<Server>, mail: Arc<MailProxy>) {
        let (sender, untrusted) = bounded(1);
        let backends = servers.iter().map(|server| server.id).collect();
        let probe = move || drop(sender.send(mail.untrusted(&servers)));
        if let Err(error) = threads::spawn("health-trust", Cpus::All, probe) {
            tracing::error!("cannot start the thread health-trust: {error}");
        }
        self.running = Some(Batch {
            backends,
            untrusted,
        });
    }

    /// A lack of threads or descriptors says nothing about a backend, which is then tried again.
    fn collect(&mut self, now: Mono) {
        let mut untrusted = match self
            .running
            .as_ref()
            .map(|batch| batch.untrusted.try_recv())
        {
            None | Some(Err(TryRecvError::Empty)) => return,
            Some(result) => result.ok().and_then(Result::ok),
        };
        let tried = self.running.take().into_iter();
        for backend in tried.flat_map(|batch| batch.backends) {
            if let Some(trial) = self.trials.get_mut(&backend) {
                trial.due = now + RETRY;
                if let Some(untrusted) = &mut untrusted {
                    trial.distrust = untrusted.remove(&backend);
                }
            }
        }
    }
}
