//! What the TLS checks of one service have found, and when the next is due.

use homing_core::Mono;
use homing_os::clock;

use super::Service;
use crate::tls::status::{CheckedService, TlsFault};
use crate::tls::watch::CertificateInUse;

/// The time between two checks, as of a default health check.
const INTERVAL: u64 = 10 * Mono::SECOND;
/// The time between two checks of a doveadm port that is in order. Each starts a process there, and no login depends
/// on it.
const DOVEADM_INTERVAL: u64 = 300 * Mono::SECOND;

/// How a check has ended.
pub(super) enum Outcome {
    Passed,
    /// TLS has failed, for this reason.
    Failed(String),
    /// The server is down or busy, which says nothing about its TLS.
    NotReached,
}

#[derive(Default)]
pub(super) struct Record {
    next: Mono,
    certificates: Vec<CertificateInUse>,
    /// The last failure, unless a check has passed since.
    fault: Option<TlsFault>,
    /// Two checks have failed in a row. A single one may have met a restart.
    is_confirmed: bool,
}

impl Record {
    pub fn is_due(&self, now: Mono) -> bool {
        now >= self.next
    }

    /// Makes the next check due at once.
    pub fn check_soon(&mut self) {
        self.next = Mono(0);
    }

    /// The chain that the server has shown last, and its CA.
    pub fn certificates(&self) -> &[CertificateInUse] {
        &self.certificates
    }

    /// The failure, once a second check has confirmed it.
    pub fn fault(&self) -> Option<&TlsFault> {
        self.fault.as_ref().filter(|_| self.is_confirmed)
    }

    /// Takes the result of the check that `began` then, and logs the beginning and the end of a fault.
    pub fn note(
        &mut self,
        (service, address): Service,
        outcome: Outcome,
        shown: Vec<CertificateInUse>,
        began: Mono,
    ) {
        if !shown.is_empty() || matches!(outcome, Outcome::Passed) {
            self.certificates = shown;
        }
        self.next = began.after(INTERVAL);
        match (outcome, &mut self.fault) {
            (Outcome::NotReached, _) => {}
            (Outcome::Passed, _) => {
                self.fault = None;
                if std::mem::take(&mut self.is_confirmed) {
                    tracing::info!(
                        "the TLS check of {} at {address} passes again",
                        service.name()
                    );
                }
                if service == CheckedService::Doveadm {
                    self.next = began.after(DOVEADM_INTERVAL);
                }
            }
            (Outcome::Failed(why), Some(fault)) => {
                fault.why = why;
                if !std::mem::replace(&mut self.is_confirmed, true) {
                    tracing::warn!("{fault}");
                }
            }
            (Outcome::Failed(why), None) => {
                self.next = began;
                self.fault = Some(TlsFault {
                    service,
                    address,
                    since: clock::real(),
                    why,
                });
            }
        }
    }
}
