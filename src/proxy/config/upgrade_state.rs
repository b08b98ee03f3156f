//! What an upgrade transfers of the listeners' services: penalties, keys and capabilities.

use std::collections::BTreeMap;

use homing_mail::features::Features;
use homing_mail::routed::RoutedProtocol;
use homing_mail::sasl::{Mechanism, Passed};
use homing_mail::{Protocol, Secret};
use homing_wire::upgrade_state::{
    Capabilities, GroupCapabilities, OwnCertificate, RawSection, SectionWriter, StoredMechanism,
    Transfer,
};

use super::{Common, ServiceBuilder};
use crate::auth::penalties::{RestoredPenalties, SharedPenalties};
use crate::backend::pool::Group;
use homing_certificates::own_certificate::Pem;
use homing_certificates::tickets::TicketKeys;

/// What a [`ServiceBuilder`] begins with after an upgrade.
#[derive(Default)]
pub struct RestoredServices {
    pub(super) penalties: RestoredPenalties,
    pub(super) ticket_secrets: BTreeMap<u64, Secret>,
    pub(super) own_certificate: Option<Pem>,
    pub(super) capabilities: Capabilities,
}

impl Transfer for ServiceBuilder {
    type Restored = RestoredServices;

    fn save(&self, writer: &mut SectionWriter<'_>) {
        let ServiceBuilder {
            tickets,
            own_certificate,
            // In the capabilities.
            offers: _,
            passed: _,
            offers_utf8: _,
            has_restored_utf8: _,
            // `MailThreads` saves them: that takes too long for the lock around this builder.
            penalties: _,
            // The new process makes these from its settings and files.
            config: _,
            server: _,
            certificates: _,
            client_authorities: _,
            link: _,
            password_check: _,
            doveadm: _,
            names: _,
            limit: _,
            time_zone: _,
            host: _,
            pools: _,
            faulty_balancers: _,
        } = self;
        writer.save(&**tickets);
        writer.write(&OwnCertificate(own_certificate));
        writer.write(&self.capabilities());
    }

    fn restore(restored: &mut RestoredServices, section: RawSection<'_>) -> bool {
        let RestoredServices {
            penalties,
            ticket_secrets,
            own_certificate,
            capabilities,
        } = restored;
        SharedPenalties::restore(penalties, section)
            || TicketKeys::restore(ticket_secrets, section)
            || section
                .read_with(|OwnCertificate(pem)| *own_certificate = Some(Pem::new(pem.into())))
            || section.read_with(|stored| *capabilities = stored)
    }
}

impl ServiceBuilder {
    fn capabilities(&self) -> Capabilities {
        let group = |((protocol, backends), common): (&Group, &Common)| GroupCapabilities {
            protocol: protocol.name().to_owned(),
            backends: backends.clone(),
            mechanisms: common.mechanisms.iter().map(store).collect(),
            features: common.features.lines(),
        };
        let mut kinds = self
            .config
            .listeners
            .iter()
            .map(|listener| listener.kind.routed());
        let has_lmtp = kinds.any(|kind| kind == Some(RoutedProtocol::Lmtp));
        Capabilities {
            groups: self.offers.iter().map(group).collect(),
            auth: self.passed.iter().map(store).collect(),
            smtputf8: has_lmtp.then_some(self.offers_utf8),
        }
    }

    /// Offers clients what the process before has offered, until the first probes are answered.
    pub(crate) fn restore_capabilities(&mut self, capabilities: Capabilities) {
        let groups = self.groups();
        for stored in capabilities.groups {
            let group = Protocol::of(&stored.protocol).map(|protocol| (protocol, stored.backends));
            let Some(group) = group.filter(|group| groups.contains_key(group)) else {
                continue;
            };
            let mut features = Features::default();
            for line in &stored.features {
                let (name, value) = line.split_once(' ').unwrap_or((line, ""));
                features.note(group.0, name.as_bytes(), value.as_bytes());
            }
            let common = Common {
                mechanisms: stored.mechanisms.iter().filter_map(restore).collect(),
                features,
            };
            self.offer(group, common);
        }
        self.passed = capabilities.auth.iter().filter_map(restore).collect();
        self.offers_utf8 = capabilities.smtputf8.unwrap_or(true);
        self.has_restored_utf8 = capabilities.smtputf8.is_some();
    }
}

fn store(mechanism: &Mechanism) -> StoredMechanism {
    StoredMechanism {
        name: mechanism.name().to_owned(),
        is_passed: matches!(mechanism, Mechanism::Passed(_)),
        is_plain: mechanism.is_plain(),
    }
}

/// Restores a stored mechanism. `None`: this version does not have it.
fn restore(stored: &StoredMechanism) -> Option<Mechanism> {
    let name = stored.name.as_bytes();
    match stored.is_passed {
        true if stored.name == Mechanism::APOP.name() => Some(Mechanism::APOP),
        true => Passed::of(name, stored.is_plain).map(Mechanism::Passed),
        false => Mechanism::of(name),
    }
}

#[test]
fn every_kind_of_mechanism_comes_back() {
    let passed = [(&b"XOAUTH2"[..], true), (b"CRAM-MD5", false)];
    let passed = passed.map(|(name, is_plain)| Passed::of(name, is_plain).unwrap());
    let others = passed.map(Mechanism::Passed).into_iter();
    for mechanism in others.chain(Mechanism::ALL).chain([Mechanism::APOP]) {
        assert_eq!(restore(&store(&mechanism)), Some(mechanism));
    }
}
