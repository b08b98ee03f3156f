//! What the checks of one service have found.

use std::mem::{Discriminant, discriminant};

use homing_core::{Mono, Wall};

use super::Service;
use homing_certificates::status::{FaultKind, TlsFault};
use homing_certificates::watch::{CertificateInUse, Impact};

/// A server that was not reached gets this time to finish a restart.
const RESTART: u64 = 4 * Mono::SECOND;

/// How a check has ended.
pub(super) enum Outcome {
    Passed,
    /// TLS has failed, for this reason.
    Failed(String),
    /// The server is down or busy, which says nothing about its TLS.
    NotReached(String),
}

#[derive(Default)]
pub(super) struct Record {
    /// When the last check began.
    pub checked: Mono,
    /// When a check out of turn is due.
    recheck: Option<Mono>,
    certificates: Vec<CertificateInUse>,
    /// The next expiry among the certificates, as of the last check.
    expires: Option<Wall>,
    /// How the last checks have failed, and since when. `None`: the last one has passed.
    failing: Option<(Discriminant<Outcome>, Mono)>,
    fault: Option<TlsFault>,
}

impl Record {
    /// Whether a check is due out of turn. An expiry makes it so, because logins that resume a session hide it.
    pub fn is_urgent(&self, now: Mono, date: Wall) -> bool {
        self.recheck.is_some_and(|due| due <= now) || self.expires.is_some_and(|end| end < date)
    }

    /// Whether the last check did not pass.
    pub fn is_failing(&self) -> bool {
        self.failing.is_some()
    }

    /// Whether operators are warned of a certificate here. Only a check can end that warning.
    pub fn awaits_renewal(&self, date: Wall) -> bool {
        self.certificates
            .iter()
            .any(|shown| shown.impact != Impact::None && shown.expiry.renew_by <= date)
    }

    /// Asks for a check out of turn, unless one is planned.
    pub fn check_soon(&mut self) {
        self.recheck.get_or_insert(Mono(0));
    }

    /// The chain that the server has shown last, and its CA.
    pub fn certificates(&self) -> &[CertificateInUse] {
        &self.certificates
    }

    /// The failure, once the next check has confirmed it. A single one may have met a restart.
    pub fn fault(&self) -> Option<&TlsFault> {
        self.fault.as_ref()
    }

    /// Takes the result of the check that `began` then, and logs the beginning and the end of a fault.
    ///
    /// Returns whether the server's other ports should be checked for the same change. A check that was asked for
    /// asks for more only after a renewal, so a server with changing answers causes no loop.
    pub fn note(
        &mut self,
        service: Service,
        outcome: Outcome,
        shown: Vec<CertificateInUse>,
        began: Mono,
        date: Wall,
    ) -> bool {
        let was_in_turn = self.recheck.take().is_none() && self.checked != Mono(0);
        self.checked = began;
        let has_passed = matches!(outcome, Outcome::Passed);
        let is_renewed = has_passed
            && self.is_failing()
            && self.awaits_renewal(date)
            && self.certificates != shown;
        let mut has_changed = has_passed == self.is_failing();
        if !shown.is_empty() || has_passed {
            has_changed |= self.certificates != shown;
            self.certificates = shown;
        }
        let ends = self.certificates.iter().map(|shown| shown.expiry.expires);
        self.expires = ends.filter(|end| *end >= date).min();
        self.note_outcome(service, outcome);
        is_renewed || was_in_turn && has_changed
    }

    fn note_outcome(&mut self, (service, address): Service, outcome: Outcome) {
        let manner = discriminant(&outcome);
        let (kind, why, pause) = match outcome {
            Outcome::Failed(why) => (FaultKind::Tls, why, 0),
            Outcome::NotReached(why) => (FaultKind::Unreachable, why, RESTART),
            Outcome::Passed => {
                self.failing = None;
                if let Some(fault) = self.fault.take() {
                    tracing::info!("{} passes again", fault.check());
                }
                return;
            }
        };
        let Some((_, since)) = self.failing.filter(|(last, _)| *last == manner) else {
            self.failing = Some((manner, self.checked));
            self.recheck = Some(self.checked.after(pause));
            return;
        };
        let before = self.fault.take();
        // A backend that is down is for the health checks to report.
        if kind == FaultKind::Tls || !service.is_of_backend() {
            let fault = TlsFault {
                service,
                address,
                kind,
                since,
                why,
            };
            if before.is_none_or(|before| before.kind != kind) {
                tracing::warn!("{fault}");
            }
            self.fault = Some(fault);
        }
    }
}
