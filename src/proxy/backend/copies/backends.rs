//! Commands at the doveadm ports of backends. Each has a connection of its own, and those of one call run side by side.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use homing_core::Mono;
use homing_mail::check::Route;
use homing_mail::doveadm::{CommandAnswer, DoveadmError, DoveadmReply};
use homing_net::{TlsPeer, clock};
use homing_shared::backend::{TlsPlan, UpstreamError, inquire_while};
use homing_wire::identity::BackendId;

use super::hold::PlaceHold;
use super::privacy::{BackendPrivacy, PortTls};
use super::{CopyError, Tier};
use crate::backend::kicks::{DoveadmAccess, tag_of};

/// Between two renewals of the holds.
const RENEWAL: u64 = Mono::SECOND / 10;

/// A backend whose doveadm port is configured.
pub(super) struct CopyBackend {
    pub id: BackendId,
    pub tag: Box<[u8]>,
    pub port: u16,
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
    pub fn failure(&self, why: impl fmt::Display) -> CopyError {
        CopyError::Failed(format!("{self}, doveadm port {}: {why}", self.port))
    }

    /// The values of a command that has succeeded.
    pub fn values<'a>(&self, answer: &'a CommandAnswer) -> Result<&'a [u8], CopyError> {
        match answer.is_ok() {
            true => Ok(&answer.values),
            false => Err(self.failure(answer.error())),
        }
    }

    /// Gives `read` the values of a command that has succeeded.
    pub fn read<T>(
        &self,
        answer: &CommandAnswer,
        read: impl FnOnce(&[u8]) -> Result<T, DoveadmError>,
    ) -> Result<T, CopyError> {
        read(self.values(answer)?).map_err(|error| self.failure(error))
    }
}

/// One command.
pub(super) struct Call<'a> {
    pub backend: &'a CopyBackend,
    /// Empty: it is about the whole server.
    pub user: &'a str,
    pub words: &'a [&'a str],
}

/// Runs the commands of one step.
pub(super) struct Caller<'t> {
    tier: &'t Tier,
    access: Arc<DoveadmAccess>,
    deadline: Mono,
    /// A command is given up when one of them is lost.
    pub holds: Vec<PlaceHold>,
}

impl<'t> Caller<'t> {
    pub fn new(tier: &'t Tier, limit: Duration) -> Result<Caller<'t>, CopyError> {
        let access = tier.registry.backend_kicks.access().ok_or_else(|| {
            CopyError::Failed(
                "this proxy has no doveadm_backend_port: set it, and doveadm_password_file"
                    .to_owned(),
            )
        })?;
        Ok(Caller {
            tier,
            access,
            deadline: clock::mono().after(clock::nanos(limit)),
            holds: Vec::new(),
        })
    }

    pub fn backend(&self, id: BackendId) -> Result<CopyBackend, CopyError> {
        let failure = |why: &str| CopyError::Failed(format!("backend {id}: {why}"));
        let snapshot = self.tier.user_table.snapshot();
        let tag = tag_of(id, &snapshot).ok_or_else(|| failure("there is no such backend"))?;
        let dial = self.access.dial_for_copy(id, tag, &snapshot);
        let dial = dial
            .map_err(|_| failure("its tag needs doveadm_backend_port, and a doveadm password"))?;
        let address = snapshot
            .locators
            .of(id)
            .ok_or_else(|| failure("it has no address"))?;
        let address = SocketAddr::new(address, dial.plan.port);
        let location = match &dial.plan.tls {
            TlsPlan::Implicit(tls) => match &tls.name {
                Some(name) => format!("tcps:{name}:{}", address.port()),
                None => format!("tcps:{address}"),
            },
            TlsPlan::Never | TlsPlan::OnRequest(_) => format!("tcp:{address}"),
        };
        let tls = match dial.plan.tls {
            TlsPlan::Implicit(_) => PortTls::Implicit,
            _ if dial.has_tls => PortTls::StartTls,
            _ => PortTls::Never,
        };
        Ok(CopyBackend {
            id,
            tag: tag.into(),
            port: address.port(),
            tls,
            location,
        })
    }

    /// `route`: what the auth service says of the user.
    pub fn privacy(&self, backend: &CopyBackend, route: Option<&Route>) -> BackendPrivacy {
        BackendPrivacy {
            id: backend.id,
            logins_need_tls: self.access.logins_need_tls(backend.id, &backend.tag, route),
            port: backend.tls,
        }
    }

    pub fn have_same_password(&self, one: &CopyBackend, other: &CopyBackend) -> bool {
        self.access.have_same_password(&one.tag, &other.tag)
    }

    /// Fails if the step must not go on.
    pub fn check(&self) -> Result<(), CopyError> {
        if self.tier.registry.backend_kicks.access().is_none() {
            return Err(CopyError::Failed(
                "the proxy was upgraded or reloaded during the copy".to_owned(),
            ));
        }
        self.holds.iter().try_for_each(|hold| hold.renew(self.tier))
    }

    /// The answers, in the order of the calls. A command that has failed has one too.
    pub fn call<const COUNT: usize>(
        &self,
        calls: [Call<'_>; COUNT],
    ) -> Result<[CommandAnswer; COUNT], CopyError> {
        self.check()?;
        let snapshot = self.tier.user_table.snapshot();
        let (mut inquiries, mut dialer) = (Vec::new(), None);
        for Call {
            backend,
            user,
            words,
        } in &calls
        {
            let dial = self
                .access
                .dial_for_copy(backend.id, &backend.tag, &snapshot);
            let dial = dial.map_err(|error| backend.failure(error))?;
            inquiries.push((dial.client.with_command(user.as_bytes(), words), dial.plan));
            dialer = Some(dial.dialer);
        }
        let mut answers = std::array::from_fn(|_| CommandAnswer::default());
        let Some(dialer) = dialer else {
            return Ok(answers);
        };
        let mut renewed = clock::mono();
        let is_wanted = || {
            let now = clock::mono();
            if now.since(renewed) < RENEWAL {
                return true;
            }
            renewed = now;
            self.check().is_ok()
        };
        let limit = Duration::from_nanos(self.deadline.since(clock::mono()));
        let results = inquire_while(inquiries, dialer, limit, is_wanted)
            .map_err(|error| CopyError::Failed(format!("this proxy cannot connect: {error}")))?;
        self.check()?;
        for ((call, result), answer) in calls.iter().zip(results).zip(&mut answers) {
            *answer = match result.map(|(reply, _)| reply) {
                Ok(Ok(DoveadmReply::Answer(answer))) => answer,
                Ok(Ok(_)) => return Err(call.backend.failure(DoveadmError::Garbled)),
                Ok(Err(error)) => return Err(call.backend.failure(error)),
                Err(error) => return Err(call.backend.failure(explain(&error, call.words[0]))),
            };
        }
        Ok(answers)
    }
}

fn explain(error: &UpstreamError, command: &str) -> String {
    match error {
        UpstreamError::Connect(error) => format!("cannot connect: {error}"),
        UpstreamError::Closed => {
            format!(
                "it has closed the connection during `{command}`: see its log, and doveadm_allowed_commands"
            )
        }
        UpstreamError::TimedOut => format!("`{command}` has not ended within the time limit"),
        UpstreamError::Tls(error) => error.explain(TlsPeer::Backend),
        other => other.to_string(),
    }
}
