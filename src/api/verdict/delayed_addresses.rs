//! The note for an address at which many right passwords wait. A brute-force attack from a shared address can
//! cause that, so the note never pages.

use super::document::{Answer, Cause};
use super::evidence::ProxyWarning;
use super::symptom::FAILURES;
use homing_core::delayed_logins::{DelayedAddress, WINDOW};

impl From<DelayedAddress> for ProxyWarning {
    fn from(delayed: DelayedAddress) -> ProxyWarning {
        let DelayedAddress { address, users, .. } = delayed;
        let seconds = delayed.longest.as_secs();
        let minutes = WINDOW.as_secs() / 60;
        ProxyWarning {
            answer: Answer::Yes,
            cause: Some(Cause::AddressDelayed),
            text: format!(
                "right passwords of {users} users have waited up to {seconds} s behind other logins from {address} in \
                 the last {minutes} minutes: let a webmail name its clients (login_trusted_networks), or add a NAT \
                 that you trust to mail_unlimited_networks"
            ),
            next_command: FAILURES.to_owned(),
        }
    }
}
