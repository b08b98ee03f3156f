//! The backends of a step, and the ways in which each can be reached.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use homing_core::Mono;
use homing_dial::backend::TlsPlan;
use homing_mail::check::Route;
use homing_os::clock;
use homing_proxy::{DoveadmAccess, tag_of};
use homing_wire::identity::BackendId;

use super::hold::PlaceHold;
use super::login::MigrationLogin;
use super::privacy::{BackendPrivacy, PortTls};
use super::{CopyError, Tier};

/// A backend that takes part in a copy.
pub(super) struct CopyBackend {
    pub id: BackendId,
    pub tag: Box<[u8]>,
    pub address: IpAddr,
    pub logins_need_tls: bool,
    /// The backend's doveadm port. `None`: its tag has no doveadm port, or no password for it.
    pub doveadm: Option<DoveadmPort>,
    /// The backend's login for migrations. `None`: its tag has no `migration_password_file`.
    pub login: Option<MigrationLogin>,
}

/// The doveadm listener of a backend.
pub(super) struct DoveadmPort {
    pub number: u16,
    tls: PortTls,
    /// How another backend's dsync reaches it.
    pub location: String,
}

impl fmt::Display for CopyBackend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "backend {}", self.id)
    }
}

impl CopyBackend {
    /// Fails if none is configured.
    pub fn doveadm_port(&self) -> Result<&DoveadmPort, CopyError> {
        self.doveadm.as_ref().ok_or_else(|| {
            CopyError::Failed(format!(
                "{self}: its tag needs doveadm_backend_port, and a doveadm password"
            ))
        })
    }

    /// Fails if none is configured.
    pub fn migration_login(&self) -> Result<&MigrationLogin, CopyError> {
        self.login.as_ref().ok_or_else(|| {
            CopyError::Failed(format!(
                "{self}: its tag needs migration_password_file, since Homing compares both sides by IMAP"
            ))
        })
    }

    /// The TLS that its doveadm port needs and has.
    pub fn privacy(&self) -> Result<BackendPrivacy, CopyError> {
        Ok(BackendPrivacy {
            id: self.id,
            logins_need_tls: self.logins_need_tls,
            port: self.doveadm_port()?.tls,
        })
    }
}

/// What all connections of one step share.
pub(super) struct Caller<'t> {
    pub tier: &'t Tier,
    pub access: Arc<DoveadmAccess>,
    deadline: Mono,
    /// A command is given up when one of them is lost.
    holds: Vec<PlaceHold>,
}

impl<'t> Caller<'t> {
    pub fn new(tier: &'t Tier, limit: Duration) -> Result<Caller<'t>, CopyError> {
        let access = tier.copies.backend_kicks.access().ok_or_else(|| {
            CopyError::Failed(
                "this proxy has no doveadm_backend_port: set it, and doveadm_password_file"
                    .to_owned(),
            )
        })?;
        Ok(Caller {
            tier,
            access,
            deadline: clock::mono() + limit,
            holds: Vec::new(),
        })
    }

    /// When the step has failed.
    pub fn deadline(&self) -> Mono {
        self.deadline
    }

    /// `route`: what the auth service says of the user.
    pub fn backend(&self, id: BackendId, route: Option<&Route>) -> Result<CopyBackend, CopyError> {
        let failure = |why: &str| CopyError::Failed(format!("backend {id}: {why}"));
        let snapshot = self.tier.user_table.snapshot();
        let tag = tag_of(id, &snapshot).ok_or_else(|| failure("there is no such backend"))?;
        let address = (snapshot.locators.of(id)).ok_or_else(|| failure("it has no address"))?;
        let doveadm = self
            .access
            .dial_for_copy(id, tag, &snapshot)
            .ok()
            .map(|dial| {
                let listener = SocketAddr::new(address, dial.plan.port);
                DoveadmPort {
                    number: listener.port(),
                    location: match &dial.plan.tls {
                        TlsPlan::Implicit(tls) => match &tls.name {
                            Some(name) => format!("tcps:{name}:{}", listener.port()),
                            None => format!("tcps:{listener}"),
                        },
                        TlsPlan::Never | TlsPlan::OnRequest(_) => format!("tcp:{listener}"),
                    },
                    tls: match dial.plan.tls {
                        TlsPlan::Implicit(_) => PortTls::Implicit,
                        _ if dial.has_tls => PortTls::StartTls,
                        _ => PortTls::Never,
                    },
                }
            });
        Ok(CopyBackend {
            id,
            tag: tag.into(),
            address,
            logins_need_tls: self.access.logins_need_tls(id, tag, route, &snapshot),
            doveadm,
            login: MigrationLogin::read(self.access.config(tag))
                .map_err(|error| failure(&error.to_string()))?,
        })
    }

    /// Keeps a user at a backend until the step ends.
    pub fn hold(&mut self, user: &str, backend: &CopyBackend) -> Result<(), CopyError> {
        self.holds.push(PlaceHold::take(self.tier, user, backend)?);
        Ok(())
    }

    /// Fails if the step must not go on.
    pub fn check(&self) -> Result<(), CopyError> {
        if self.tier.copies.backend_kicks.access().is_none() {
            return Err(CopyError::Failed(
                "the proxy was upgraded or reloaded during the copy".to_owned(),
            ));
        }
        self.holds.iter().try_for_each(|hold| hold.renew(self.tier))
    }
}
