//! How the doveadm port of a backend is reached: as for a command of a doveadm client.

use std::io;
use std::sync::Arc;

use homing_mail::Protocol;
use homing_mail::check::Route;
use homing_mail::dialogue::backend::StartTls;
use homing_mail::doveadm::{DoveadmClient, DoveadmPasswords};
use homing_mail::routed::RoutedProtocol;
use homing_settings::Config;
use homing_settings::backend_tls::Endpoint;
use homing_settings::mail::administers_backends;

use crate::backend::doveadm_passwords::doveadm_passwords;
use crate::backend::link::{BackendLink, Caller};
use crate::backend::tls_choice::{logins_need_tls, with_starttls};
use homing_core::snapshot::Snapshot;
use homing_dial::backend::{DialPlan, Dialer, TlsPlan, UpstreamTls, Verification};
use homing_wire::identity::{BackendId, BackendService};

/// The ports, passwords and TLS of all backends, in one version of the configuration.
pub struct DoveadmAccess {
    link: Arc<BackendLink>,
    passwords: Arc<DoveadmPasswords>,
}

/// All that a connection to one backend needs.
pub struct DoveadmDial<'a> {
    /// The dialogue, which has the password.
    pub client: DoveadmClient,
    /// Opens the connection.
    pub dialer: Dialer<'a>,
    /// The port, the PROXY header and the TLS.
    pub plan: DialPlan,
    /// The password is sent only within TLS.
    pub has_tls: bool,
}

impl DoveadmAccess {
    /// Sets up the access to backends. `None`: no backend has a doveadm port, or a login for migrations.
    pub(crate) fn new(
        link: &Arc<BackendLink>,
        passwords: &Arc<DoveadmPasswords>,
    ) -> Option<DoveadmAccess> {
        administers_backends(link.config()).then(|| DoveadmAccess {
            link: Arc::clone(link),
            passwords: Arc::clone(passwords),
        })
    }

    /// The same access by `new`. `None`: this one does not go by `old`.
    pub(super) fn with_link(
        &self,
        old: &Arc<BackendLink>,
        new: &Arc<BackendLink>,
    ) -> Option<DoveadmAccess> {
        DoveadmAccess::new(new, &self.passwords).filter(|_| Arc::ptr_eq(&self.link, old))
    }

    /// Reads the doveadm settings for a proxy without mail listeners. A file that cannot be used is logged.
    pub(crate) fn read(config: &Config) -> Option<DoveadmAccess> {
        if !administers_backends(config) {
            return None;
        }
        let link = BackendLink::of(config)
            .inspect_err(|error| tracing::warn!("{error}; users are not kicked at backends"))
            .ok()?;
        let passwords = doveadm_passwords(config).ok()?;
        DoveadmAccess::new(&Arc::new(link), &Arc::new(passwords))
    }

    /// Whether the backends of a tag have a port and a password.
    pub(super) fn reaches(&self, tag: &[u8]) -> bool {
        self.link_and_port(tag).is_some()
    }

    /// The `doveadm_backend_port` of a tag that has no password for it.
    pub(super) fn port_without_password(&self, tag: &[u8]) -> Option<u16> {
        let link = self.link.of_tag(str::from_utf8(tag).ok());
        let port = link.config().doveadm_backend_port;
        (port > 0 && !self.reaches(tag)).then_some(port)
    }

    /// Whether the backends of two tags have a password in common.
    pub fn have_same_password(&self, one: &[u8], other: &[u8]) -> bool {
        let [one, other] = [one, other].map(|tag| {
            let link = self.link.of_tag(str::from_utf8(tag).ok());
            self.passwords.of_backend(link.tag())
        });
        one.iter()
            .any(|password| other.iter().any(|it| it[..] == password[..]))
    }

    /// Prepares a connection. `snapshot` has the backend's locator and host name.
    ///
    /// # Errors
    /// The tag has no port or no password.
    pub(super) fn dial<'a>(
        &'a self,
        backend: BackendId,
        tag: &[u8],
        snapshot: &'a Snapshot,
    ) -> io::Result<DoveadmDial<'a>> {
        let (link, port) = self.link_and_port(tag).ok_or_else(unconfigured)?;
        let address = BackendService::new(backend, port);
        let (plan, starttls) = plan(link, address, false, snapshot);
        Ok(self.dial_by(link, plan, starttls, snapshot))
    }

    /// Prepares a connection for a migration: to `doveadm_backend_tls_port` if the tag has one. Otherwise STARTTLS is
    /// required wherever the settings require TLS for logins, unless they list this port.
    ///
    /// # Errors
    /// The tag has no port or no password.
    pub fn dial_for_copy<'a>(
        &'a self,
        backend: BackendId,
        tag: &[u8],
        snapshot: &'a Snapshot,
    ) -> io::Result<DoveadmDial<'a>> {
        let (link, port) = self.link_and_port(tag).ok_or_else(unconfigured)?;
        let tls_port = link.config().doveadm_backend_tls_port;
        if tls_port == 0 {
            let address = BackendService::new(backend, port);
            let endpoint = Endpoint::of(address, &snapshot.locators);
            let needs_tls = self.logins_need_tls(backend, tag, None, snapshot)
                && !link.config().tls_exceptions().is_listed(endpoint);
            let (plan, starttls) = plan(link, address, needs_tls, snapshot);
            return Ok(self.dial_by(link, plan, starttls, snapshot));
        }
        let address = BackendService::new(backend, tls_port);
        // Without a PROXY header, since dsync sends none to the same listener.
        let plan = DialPlan {
            tls: TlsPlan::Implicit(UpstreamTls {
                verification: Verification::of(link.trust(), address),
                name: link.name(snapshot.host_name(backend)),
            }),
            ..DialPlan::plain(address)
        };
        Ok(self.dial_by(link, plan, StartTls::Never, snapshot))
    }

    /// How kicks and migrations reach a backend, as far as they use TLS.
    pub(crate) fn plans_with_tls(&self, backend: BackendId, snapshot: &Snapshot) -> Vec<DialPlan> {
        let link = self.link.to(backend, snapshot);
        let tag = link.tag().unwrap_or_default().as_bytes();
        let mut dials = vec![self.dial(backend, tag, snapshot)];
        if link.config().doveadm_backend_tls_port != 0 {
            dials.push(self.dial_for_copy(backend, tag, snapshot));
        }
        let with_tls = dials.into_iter().flatten().filter(|dial| dial.has_tls);
        with_tls.map(|dial| dial.plan).collect()
    }

    /// The settings for the backends of a tag.
    pub fn config(&self, tag: &[u8]) -> &Config {
        self.link.of_tag(str::from_utf8(tag).ok()).config()
    }

    /// The dialer of all these connections.
    pub fn dialer<'a>(&'a self, snapshot: &'a Snapshot) -> Dialer<'a> {
        self.link.inquiry_dialer(&snapshot.locators)
    }

    /// How a migration reaches a mail protocol of a backend: as a client's login does. `needs_tls`: whether any does.
    pub fn plan_login(
        &self,
        backend: BackendId,
        protocol: Protocol,
        needs_tls: bool,
        snapshot: &Snapshot,
    ) -> (DialPlan, StartTls) {
        let link = self.link.to(backend, snapshot);
        let address = BackendService::new(backend, link.config().backend_port(protocol));
        plan(link, address, needs_tls, snapshot)
    }

    /// Whether a login fails at this backend without TLS. `route`: what the auth service says of the user.
    pub fn logins_need_tls(
        &self,
        backend: BackendId,
        tag: &[u8],
        route: Option<&Route>,
        snapshot: &Snapshot,
    ) -> bool {
        logins_need_tls(route, self.config(tag), backend, &snapshot.locators)
    }

    fn dial_by<'a>(
        &'a self,
        link: &BackendLink,
        plan: DialPlan,
        starttls: StartTls,
        snapshot: &'a Snapshot,
    ) -> DoveadmDial<'a> {
        DoveadmDial {
            client: DoveadmClient::new(Arc::clone(&self.passwords), link.tag(), starttls),
            dialer: self.dialer(snapshot),
            has_tls: starttls == StartTls::Required || matches!(plan.tls, TlsPlan::Implicit(_)),
            plan,
        }
    }

    fn link_and_port(&self, tag: &[u8]) -> Option<(&BackendLink, u16)> {
        let link = self.link.of_tag(str::from_utf8(tag).ok());
        let listener = (self.link.config().listeners.iter())
            .filter(|listener| listener.kind.routed() == Some(RoutedProtocol::Doveadm))
            .find_map(|listener| listener.place.tcp());
        let port = (link.config()).routed_backend_port(RoutedProtocol::Doveadm, listener)?;
        let has_password = !self.passwords.of_backend(link.tag()).is_empty();
        has_password.then_some((link, port))
    }
}

/// `needs_tls`: STARTTLS is required also where the settings make an exception.
fn plan(
    link: &BackendLink,
    address: BackendService,
    needs_tls: bool,
    snapshot: &Snapshot,
) -> (DialPlan, StartTls) {
    let endpoint = Endpoint::of(address, &snapshot.locators);
    let starttls = match with_starttls(None, link.config(), endpoint).starttls {
        StartTls::IfOffered if needs_tls => StartTls::Required,
        usual => usual,
    };
    let name = || link.name(snapshot.host_name(address.id()));
    (link.plan(address, Caller::Homing, name), starttls)
}

fn unconfigured() -> io::Error {
    io::Error::other("its port or password is not configured")
}
