//! How the holds of the protocols differ.

use homing_mail::routed::RoutedProtocol;

use crate::config::routed_service::RoutedService;

/// The rules for the holds of one protocol.
pub(super) struct HoldRules {
    pub passdb_service: &'static str,
    /// The port and the TLS in the passdb's answer are meant for this protocol.
    pub uses_passdb_port: bool,
    /// Names are addresses: they may have a detail, and the request itself shows whether the user exists.
    pub names_recipients: bool,
    /// A request waits while a migration suspends its user.
    pub waits_for_migration: bool,
    /// Closing the backend's connection ends a request there.
    pub can_be_cancelled: bool,
    /// `homing why` shows requests that have failed.
    pub lists_failures: bool,
}

const DELIVERY: HoldRules = HoldRules {
    passdb_service: "lmtp",
    uses_passdb_port: true,
    names_recipients: true,
    waits_for_migration: true,
    can_be_cancelled: true,
    lists_failures: true,
};

/// A quota check goes where the delivery would, and harms nobody if it fails.
const QUOTA_CHECK: HoldRules = HoldRules {
    uses_passdb_port: false,
    waits_for_migration: false,
    lists_failures: false,
    ..DELIVERY
};

const COMMAND: HoldRules = HoldRules {
    passdb_service: "doveadm",
    uses_passdb_port: true,
    names_recipients: false,
    waits_for_migration: false,
    can_be_cancelled: false,
    lists_failures: true,
};

impl HoldRules {
    pub fn of(service: &RoutedService) -> &'static HoldRules {
        match service.spec.protocol {
            RoutedProtocol::Lmtp => &DELIVERY,
            RoutedProtocol::QuotaStatus => &QUOTA_CHECK,
            RoutedProtocol::Doveadm => &COMMAND,
        }
    }
}
