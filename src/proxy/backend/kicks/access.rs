//! How the doveadm port of a backend is reached: as for a command of a doveadm client.

use std::io;
use std::sync::Arc;

use homing_mail::doveadm::{DoveadmClient, DoveadmPasswords};
use homing_mail::routed::RoutedProtocol;
use homing_mail::session::Destination;
use homing_settings::Config;
use homing_settings::mail::uses_backend_doveadm;

use crate::auth::doveadm_passwords::doveadm_passwords;
use crate::backend::link::{BackendLink, Caller};
use crate::backend::secured::Secured;
use crate::backend::tls_choice::with_starttls;
use crate::config::ServiceBuilder;
use homing_core::snapshot::Snapshot;
use homing_shared::backend::{DialPlan, Dialer};
use homing_wire::identity::BackendId;
use homing_wire::identity::BackendService;

/// The ports, passwords and TLS of all backends, in one version of the configuration.
pub(crate) struct DoveadmAccess {
    link: Arc<BackendLink>,
    passwords: Arc<DoveadmPasswords>,
    secured: Arc<Secured>,
}

/// All that a connection to one backend needs.
pub(in crate::backend) struct DoveadmDial<'a> {
    pub client: DoveadmClient,
    pub dialer: Dialer<'a>,
    pub plan: DialPlan,
}

impl DoveadmAccess {
    /// `None`: no backend has a doveadm port.
    pub fn new(
        link: &Arc<BackendLink>,
        passwords: &Arc<DoveadmPasswords>,
        secured: &Arc<Secured>,
    ) -> Option<DoveadmAccess> {
        uses_backend_doveadm(link.config()).then(|| DoveadmAccess {
            link: Arc::clone(link),
            passwords: Arc::clone(passwords),
            secured: Arc::clone(secured),
        })
    }

    /// For a mail proxy, which has read the files already.
    pub fn of_services(services: &ServiceBuilder) -> Option<DoveadmAccess> {
        DoveadmAccess::new(&services.link, &services.doveadm, &services.secured)
    }

    /// For a director without mail listeners. A file that cannot be used is logged.
    pub fn read(config: &Config) -> Option<DoveadmAccess> {
        if !uses_backend_doveadm(config) {
            return None;
        }
        let link = BackendLink::of(config)
            .inspect_err(|error| tracing::warn!("{error}; users are not kicked at backends"))
            .ok()?;
        let passwords = doveadm_passwords(config).ok()?;
        DoveadmAccess::new(&Arc::new(link), &Arc::new(passwords), &Arc::default())
    }

    /// Whether the backends of a tag have a port and a password.
    pub(super) fn reaches(&self, tag: &[u8]) -> bool {
        self.link_and_port(tag).is_some()
    }

    /// Whether the backends of two tags have the same password.
    pub(in crate::backend) fn have_same_password(&self, one: &[u8], other: &[u8]) -> bool {
        let [one, other] = [one, other].map(|tag| {
            let link = self.link.of_tag(str::from_utf8(tag).ok());
            self.passwords.of_backend(link.tag())
        });
        one[..] == other[..]
    }

    /// Prepares a connection. `snapshot` has the backend's locator and host name.
    ///
    /// # Errors
    /// The tag has no port or no password.
    pub(in crate::backend) fn dial<'a>(
        &'a self,
        backend: BackendId,
        tag: &[u8],
        snapshot: &'a Snapshot,
    ) -> io::Result<DoveadmDial<'a>> {
        let unconfigured = || io::Error::other("its port or password is not configured");
        let (link, port) = self.link_and_port(tag).ok_or_else(unconfigured)?;
        let address = BackendService::new(backend, port);
        let starttls = self.secured.starttls_by(link.config(), address);
        let destination = with_starttls(None, link.config(), Destination { address, starttls });
        let passwords = Arc::clone(&self.passwords);
        Ok(DoveadmDial {
            client: DoveadmClient::new(passwords, link.tag(), destination.starttls),
            dialer: self.link.inquiry_dialer(&snapshot.locators),
            plan: link.plan(address, Caller::Homing, || {
                link.name(snapshot.host_name(backend))
            }),
        })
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
