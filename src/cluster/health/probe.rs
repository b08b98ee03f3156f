//! One probe of a backend.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use homing_dial::backend::{RunningInquiry, UpstreamError};
use homing_mail::backend_dialogue::{Awaited, DialogueError, Inquiry};
use homing_mail::health_check::{HealthDialogue, is_rejection};
use homing_os::driver::Driver;
use homing_tls::inspection::Inspection;
use homing_tls::{TlsErrorKind, TlsPeer};

use homing_core::Mono;
use homing_core::health::{Failure, FailureKind, Probe};

/// A probe that is under way.
pub(super) struct Probing {
    pub probe: Probe,
    pub running: RunningInquiry<HealthDialogue>,
    pub timeout: Duration,
    /// Keeps the backend's certificate. `None`: the check has no TLS.
    pub inspection: Option<Arc<Inspection>>,
    /// The check's table does not ask for TLS. A backend without it is then not at fault, and moves nobody.
    pub follows_logins: bool,
    /// Whose settings a failure of TLS names.
    pub peer: TlsPeer,
}

impl Probing {
    /// Speaks first if half of the timeout has passed without a greeting, to tell a hung backend from a full one.
    pub fn prompt_if_late(&mut self, now: Mono, io: &mut dyn Driver) {
        let RunningInquiry {
            upstream,
            inquiry,
            deadline,
        } = &mut self.running;
        let is_late = now + self.timeout / 2 >= *deadline;
        if is_late && upstream.is_connected() && !upstream.is_handshaking() {
            inquiry.prompt_greeting();
            let output = inquiry.take_output();
            if !output.is_empty() {
                upstream.send(output, io);
            }
        }
    }

    /// The failure that this error of its connection means.
    pub fn failure(&self, error: &UpstreamError) -> Failure {
        use TlsErrorKind::{CertificateRejected, UntrustedPeer};
        use UpstreamError::{Closed, Dialogue, NoGreeting, TimedOut, Tls};
        let inquiry = &self.running.inquiry;
        let kind = match error {
            _ if inquiry.awaits_inbox() => FailureKind::AfterLogin,
            Closed | TimedOut | NoGreeting if inquiry.awaits_greeting() => FailureKind::NoGreeting,
            Closed if inquiry.awaits_login() => FailureKind::ClosedAtLogin,
            Tls(error) if matches!(error.kind(), UntrustedPeer | CertificateRejected) => {
                FailureKind::Rejected
            }
            Dialogue(error) if self.follows_logins && lacks_tls(error) => FailureKind::Rejected,
            Dialogue(error) if is_rejection(error) => FailureKind::Rejected,
            _ => FailureKind::Other,
        };
        Failure {
            why: self.explain(error),
            kind,
            has_connected: self.running.upstream.is_connected(),
        }
    }

    /// Why it has failed, for the log and `homing backend health`.
    fn explain(&self, error: &UpstreamError) -> String {
        let RunningInquiry {
            upstream, inquiry, ..
        } = &self.running;
        match error {
            UpstreamError::Connect(error) => without_errno(error),
            UpstreamError::Closed => format!("{error}: {}", inquiry.waits_for()),
            UpstreamError::TimedOut | UpstreamError::NoGreeting => {
                let missing = match (upstream.is_connected(), upstream.is_handshaking()) {
                    (false, _) => "no connection".to_owned(),
                    (true, true) => "TLS does not begin".to_owned(),
                    (true, false) => inquiry.waits_for(),
                };
                format!("{missing} within {} s", self.timeout.as_secs())
            }
            UpstreamError::Tls(error) => error.explain(self.peer),
            UpstreamError::Dialogue(why) if self.follows_logins && lacks_tls(why) => {
                DialogueError::NoTls.to_string()
            }
            UpstreamError::Dialogue(error) => inquiry.explain(error),
        }
    }
}

/// Whether the backend does not offer STARTTLS, or rejects it.
fn lacks_tls(error: &DialogueError) -> bool {
    matches!(
        error,
        DialogueError::NoTls
            | DialogueError::Response {
                awaited: Awaited::StartTls,
                ..
            }
    )
}

/// The text of an error, without its number.
pub(super) fn without_errno(error: &io::Error) -> String {
    let text = error.to_string();
    match text.split_once(" (os error") {
        Some((text, _)) => text.to_lowercase(),
        None => text,
    }
}
