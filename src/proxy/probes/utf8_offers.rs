//! Asks the backends whether their LMTP has SMTPUTF8. Clients are offered it if one has it, or none has answered:
//! an MTA bounces mail that needs it where it is not offered.

use std::collections::BTreeMap;
use std::time::Duration;

use homing_core::Mono;
use homing_core::snapshot::Snapshot;
use homing_mail::lmtp::Utf8Probe;
use homing_os::clock;

use crate::backend::link::Caller;
use crate::listen::listeners::Listeners;
use homing_dial::backend::inquire_all;
use homing_wire::identity::{BackendId, BackendService};

/// A backend is asked again after this time, or after the second if it has not answered.
const INTERVALS: [u64; 2] = [600 * Mono::SECOND, 30 * Mono::SECOND];
/// Backends that are asked in one round.
const AT_ONCE: usize = 64;

/// What each backend in service has said last, and when it is asked again.
#[derive(Default)]
pub(crate) struct Utf8Offers(BTreeMap<BackendId, (Option<bool>, Mono)>);

impl Utf8Offers {
    /// Asks those that are due, for at most `timeout`, and tells the listeners.
    pub fn look(&mut self, listeners: &Listeners, snapshot: &Snapshot, timeout: Duration) {
        if !listeners.serve_lmtp() {
            return;
        }
        let in_service = snapshot
            .backends
            .iter()
            .flatten()
            .filter(|it| !it.shown.down);
        let known = |backend| (backend, self.0.get(&backend).copied().unwrap_or_default());
        self.0 = in_service.map(|it| known(it.id)).collect();
        let (now, link) = (clock::mono(), listeners.link());
        let due = self.0.iter_mut().filter(|(_, (_, next))| now >= *next);
        let due: Vec<_> = due.take(AT_ONCE).collect();
        if !due.is_empty() {
            let route = |backend| {
                let link = link.to(backend, snapshot);
                let address = BackendService::new(backend, link.config().lmtp_backend_port);
                link.plan(address, Caller::Homing, || {
                    link.name(snapshot.host_name(backend))
                })
            };
            let probes = due
                .iter()
                .map(|(backend, _)| (Utf8Probe::default(), route(**backend)));
            let answers = inquire_all(probes, link.inquiry_dialer(&snapshot.locators), timeout);
            for ((_, known), answer) in due.into_iter().zip(answers.unwrap_or_default()) {
                let next = now.after(INTERVALS[usize::from(answer.is_err())]);
                *known = (answer.ok().map(|(has, _)| has).or(known.0), next);
            }
        }
        let best = self.0.values().filter_map(|(has, _)| *has).max();
        let offers = best != Some(false);
        listeners.change(|services| std::mem::replace(&mut services.offers_utf8, offers) != offers);
    }
}
