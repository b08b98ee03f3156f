//! What the proxy carries over an upgrade in addition to sessions. [`homing_wire::upgrade_state`] has the form.
//!
//! Writing changes nothing, and also works after the mail threads have retired.

use homing_mail::features::Features;
use homing_mail::routed::RoutedProtocol;
use homing_mail::sasl::{Mechanism, Passed};
use homing_mail::{Protocol, Secret};
use homing_wire::upgrade_state::{
    Capabilities, GroupCapabilities, Leave, OwnCertificate, PenaltyShard, RawSection, StoredBan,
    StoredMechanism, TicketSecret, write,
};
use zeroize::Zeroizing;

use super::inherited_services::InheritedServices;
use crate::MailThreads;
use crate::backend::pool::Group;
use crate::config::{Common, ServiceBuilder};

/// What the proxy of the process before this one has sent.
#[derive(Default)]
pub struct InheritedProxy {
    /// For [`ServiceBuilder::inheriting`].
    pub services: InheritedServices,
    /// For [`homing_core::ring::Ring::inherit_bans`].
    pub bans: Vec<StoredBan>,
    /// For [`crate::listen::maintenance::Maintenance::stay_out`].
    pub leave: Option<Leave>,
}

impl InheritedProxy {
    /// Takes a section. False: it is not the proxy's, or cannot be used.
    pub fn read(&mut self, section: RawSection<'_>) -> bool {
        let services = &mut self.services;
        if let Some(shard) = section.read() {
            return services.penalties.add(&shard);
        } else if let Some(of_older_version) = section.read::<PenaltyShard<'_>>() {
            return services.penalties.add(&of_older_version.into());
        } else if let Some(attacks) = section.read() {
            services.penalties.attacks = attacks;
        } else if let Some(bans) = section.read() {
            self.bans = bans;
        } else if let Some(leave) = section.read() {
            self.leave = Some(leave);
        } else if let Some(secrets) = section.read::<Vec<TicketSecret<'_>>>() {
            let owned = |it: &TicketSecret<'_>| (it.period, Secret::new(it.secret.to_vec()));
            services.ticket_secrets = secrets.iter().map(owned).collect();
        } else if let Some(OwnCertificate(pem)) = section.read() {
            services.own_certificate = Some(Zeroizing::new(pem.to_owned()));
        } else if let Some(capabilities) = section.read() {
            services.capabilities = capabilities;
        } else {
            return false;
        }
        true
    }
}

impl MailThreads {
    /// The penalties and known users, in payloads that are made one at a time. They may be large, so they are sent while
    /// logins go on. Each locks the addresses of one shard while it is made.
    pub fn penalty_payloads(&self) -> impl Iterator<Item = Secret> {
        let penalties = self.listeners.as_ref().map(|_| &self.link.penalties);
        penalties.into_iter().flat_map(|it| it.payloads())
    }

    /// Appends all other sections to a payload. Operators' commands must be paused.
    pub fn write_upgrade_state(&self, payload: &mut Secret) {
        if let Some(leave) = self.proxy.presence.leave() {
            write(&leave, payload);
        }
        if let Some(listeners) = &self.listeners {
            listeners.with_services(|services| {
                services.tickets.write_section(payload);
                write(&OwnCertificate(&services.own_certificate), payload);
                write(&services.capabilities(), payload);
            });
        }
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
        let mut kinds = self.config.listeners.iter().map(|it| it.kind.routed());
        let has_lmtp = kinds.any(|it| it == Some(RoutedProtocol::Lmtp));
        Capabilities {
            groups: self.offers.iter().map(group).collect(),
            auth: self.passed.iter().map(store).collect(),
            smtputf8: has_lmtp.then_some(self.offers_utf8),
        }
    }

    /// Offers clients what the process before has offered, until the first probes are answered.
    pub(crate) fn inherit_capabilities(&mut self, capabilities: Capabilities) {
        let groups = self.groups();
        for stored in capabilities.groups {
            let group = Protocol::of(&stored.protocol).map(|it| (it, stored.backends));
            let Some(group) = group.filter(|it| groups.contains_key(it)) else {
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
        self.has_inherited_utf8 = capabilities.smtputf8.is_some();
    }
}

fn store(mechanism: &Mechanism) -> StoredMechanism {
    StoredMechanism {
        name: mechanism.name().to_owned(),
        is_passed: matches!(mechanism, Mechanism::Passed(_)),
        is_plain: mechanism.is_plain(),
    }
}

/// `None`: this version does not have it.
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
