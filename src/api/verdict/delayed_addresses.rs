//! The note for an address at which many right passwords wait. A brute-force attack from a shared address can
//! cause that, so the note never pages.

use super::evidence::ProxyWarning;
use homing_core::delayed_logins::{DelayedAddress, WINDOW};
use homing_core::findings;

impl From<DelayedAddress> for ProxyWarning {
    fn from(delayed: DelayedAddress) -> ProxyWarning {
        let DelayedAddress { address, users, .. } = delayed;
        let seconds = delayed.longest.as_secs();
        let minutes = WINDOW.as_secs() / 60;
        findings::address_delayed(users, seconds, address, minutes).into()
    }
}
