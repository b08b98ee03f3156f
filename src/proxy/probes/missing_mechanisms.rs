//! Warns of SASL mechanisms that backends offer and Homing does not. A client that is set to one cannot log in.

use std::collections::BTreeSet;

use homing_mail::Protocol;
use homing_mail::capability_probe::Offered;
use homing_mail::dialogue::client::{Offer, UnlistedMechanism};

/// Names that a process warns of. IANA has registered some 50.
const MAX_NAMES: usize = 64;

/// The mechanisms of which this process has warned. All protocols share them, as they share Dovecot's setting.
#[derive(Default)]
pub(super) struct MissingMechanisms {
    warned: BTreeSet<String>,
}

impl MissingMechanisms {
    /// Logs the mechanisms of `backends` that `offer` lacks, each only once.
    pub fn warn<'a>(
        &mut self,
        protocol: Protocol,
        backends: impl Iterator<Item = &'a Offered>,
        offer: &Offer,
    ) {
        if offer.unlisted != UnlistedMechanism::Unsupported {
            return;
        }
        let mut missing = Vec::new();
        for name in backends.flat_map(names) {
            let is_offered = offer.mechanisms.iter().any(|own| own.name() == name);
            if !is_offered && self.warned.len() < MAX_NAMES && self.warned.insert(name.to_owned()) {
                missing.push(name);
            }
        }
        if !missing.is_empty() {
            tracing::warn!(
                "{}: backends offer mechanisms that Homing does not: {}. A client that insists on one cannot log in. \
                 See docs/guides/authentication.md",
                protocol.name(),
                missing.join(" ")
            );
        }
    }
}

/// A backend's mechanisms beside PLAIN and LOGIN.
fn names(backend: &Offered) -> impl Iterator<Item = &str> {
    let usable = backend
        .mechanisms
        .iter()
        .filter(|mechanism| !mechanism.is_translated());
    let others = backend.other_mechanisms.iter().map(|name| &**name);
    others.chain(usable.map(|mechanism| -> &str { mechanism.name() }))
}
