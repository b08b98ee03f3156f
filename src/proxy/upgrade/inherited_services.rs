//! What the services of the listeners take over from the process before this one.

use std::collections::BTreeMap;

use homing_mail::Secret;
use homing_wire::upgrade_state::Capabilities;
use zeroize::Zeroizing;

use crate::auth::penalties::InheritedPenalties;

/// What a [`crate::config::ServiceBuilder`] begins with. It is empty at a start, and after an upgrade from a release without it.
#[derive(Default)]
pub struct InheritedServices {
    pub(crate) penalties: InheritedPenalties,
    /// By period.
    pub(crate) ticket_secrets: BTreeMap<u64, Secret>,
    /// In PEM, with its key.
    pub(crate) own_certificate: Option<Zeroizing<String>>,
    pub(crate) capabilities: Capabilities,
}
