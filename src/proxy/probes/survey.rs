//! Finds out which ports of backends and relays would get a password, and why the others would not. It needs no running
//! proxy, and sends no password.

use std::io;
use std::sync::Arc;

use homing_core::locators::Locators;
use homing_dial::backend::{TlsPlan, UpstreamError, Verification, inquire_all};
use homing_mail::Protocol;
use homing_mail::backend_dialogue::{Awaited, DialogueError};
use homing_mail::dialogue::backend::StartTls;
use homing_settings::files::SetupError;
use homing_settings::{Config, HealthCheck, OwnBackend};
use homing_tls::TlsErrorKind;
use homing_tls::inspection::{Dates, Inspection, ServerIdentity};
use rustls::CertificateError;

use super::port_checks::{PortCheck, PortChecks, Server};
use crate::backend::link::{BackendLink, Caller};
use crate::backend::probed::{PROBE_TIMEOUT, ProbeFailure};

/// Connections in progress at a time: a quarter of the descriptors that a shell allows.
const AT_ONCE: usize = 256;

/// Why there is no survey.
#[derive(Debug, thiserror::Error)]
pub enum SurveyError {
    /// The CAs, the pins or Homing's own certificate cannot be used.
    #[error(transparent)]
    Setup(#[from] SetupError),
    /// Descriptors or memory are short.
    #[error("backends cannot be tried now: {0}")]
    Io(#[from] io::Error),
}

/// Whether a port would get a password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PortTrust {
    /// The port's certificate comes from a trusted CA, its key is pinned, or the settings accept any.
    Accepted,
    /// The port offers no TLS, and the settings make no exception for it.
    NoTls,
    /// The port's certificate comes from no trusted CA.
    UnknownIssuer(String),
    /// Its certificate comes from a trusted CA, and lacks the expected name.
    WrongName(String),
    /// Its certificate is rejected for another cause.
    Rejected(String),
    /// Its TLS fails whatever the certificate.
    BrokenTls(String),
    /// It does not come as far as TLS.
    Unreachable(String),
}

/// One port that was tried.
#[derive(Clone, Debug)]
pub struct SurveyedPort {
    /// The backend or relay. Its tag is `None` unless that has settings of its own.
    pub server: Server,
    /// The port's number.
    pub port: u16,
    /// What is spoken there.
    pub protocol: &'static str,
    /// The result.
    pub trust: PortTrust,
    /// What its certificate says. `None`: it has shown none.
    pub identity: Option<ServerIdentity>,
    /// The host name or address that its certificate must have.
    pub expected_name: String,
    /// `mail_backend_tls_name` does not apply: a relay keeps its host name.
    pub has_fixed_name: bool,
    /// Some key of the server is pinned.
    pub has_pin: bool,
    /// The key that this port has shown is pinned.
    pub is_key_pinned: bool,
}

impl SurveyedPort {
    /// Whether the port's certificate is rejected, and a pin of its key would end that.
    pub fn lacks_pin(&self) -> bool {
        use PortTrust::{Rejected, UnknownIssuer, WrongName};
        let is_rejected = matches!(self.trust, UnknownIssuer(_) | WrongName(_) | Rejected(_));
        is_rejected && self.identity.is_some() && !self.is_key_pinned
    }
}

/// A check that is due, with what is known before its result.
struct Pending {
    check: PortCheck,
    inspection: Arc<Inspection>,
    port: SurveyedPort,
}

/// Tries the ports of `backends` and of all relays. It leaves out those that need neither TLS nor a trusted
/// certificate. Blocks for some seconds.
///
/// # Errors
/// A file cannot be used, or descriptors are short.
pub fn survey(config: &Config, backends: &[Server]) -> Result<Vec<SurveyedPort>, SurveyError> {
    let general = BackendLink::of(config)?;
    let mut pending = Vec::new();
    for backend in backends {
        let checks = PortChecks::new(backend, &general);
        let mut all = checks.of_clients();
        all.extend(checks.of_doveadm());
        for health in &config.health_checks {
            if all.iter().all(|check| check.plan.port != health.port) {
                all.extend(of_health_check(health, backend, &checks));
            }
        }
        let prepared = all
            .into_iter()
            .map(|check| prepare(check, backend, checks.link));
        pending.extend(prepared.flatten());
    }
    pending.extend(of_relays(config, &general));

    let no_names = Locators::default();
    let mut ports = Vec::new();
    for batch in pending.chunks_mut(AT_ONCE) {
        let checks = batch.iter_mut().map(|pending| &mut pending.check);
        let inquiries = checks.map(|check| (&mut check.dialogue, check.plan.clone()));
        let results = inquire_all(inquiries, general.inquiry_dialer(&no_names), PROBE_TIMEOUT)?;
        for (pending, result) in batch.iter().zip(results) {
            ports.push(SurveyedPort {
                trust: pending.judge(result.err()),
                identity: pending.inspection.identity(),
                is_key_pinned: pending.inspection.is_pinned(),
                ..pending.port.clone()
            });
        }
    }
    Ok(ports)
}

/// The check that stands for a health check which sends its password to this backend as a login does.
fn of_health_check(
    health: &HealthCheck,
    backend: &Server,
    checks: &PortChecks<'_>,
) -> Option<PortCheck> {
    let tag = backend.tag.as_deref().unwrap_or_default();
    let applies = health.tag.as_deref().is_none_or(|own| own == tag)
        && !health.except_tags.contains(tag)
        && (health.backends.is_empty() || health.backends.contains(&backend.id));
    let follows_logins = health.tls_follows_logins && health.verifies_as_logins();
    let protocol = Protocol::of(health.protocol.name()).filter(|_| applies && follows_logins)?;
    let mut check = checks.login(protocol, health.port);
    check.plan.source = health.source;
    check.plan.header = Caller::Homing.header(health.haproxy == Some(true));
    Some(check)
}

fn of_relays(config: &Config, general: &BackendLink) -> Vec<Pending> {
    let mut pending: Vec<Pending> = Vec::new();
    for listener in &config.listeners {
        let Some(protocol) = listener.kind.mail() else {
            continue;
        };
        for OwnBackend { address, name } in OwnBackend::present(&listener.backends, &config.relays)
        {
            if pending
                .iter()
                .any(|known| known.check.endpoint.service == address)
            {
                continue;
            }
            let relay = Server {
                id: address.id(),
                address: address.id().default_locator(),
                host_name: name.map(Box::from),
                tag: None,
            };
            let mut check = PortChecks::new(&relay, general).login(protocol, address.port());
            if let TlsPlan::OnRequest(tls) | TlsPlan::Implicit(tls) = &mut check.plan.tls {
                tls.name = relay.host_name.clone().or(tls.name.take());
            }
            if let Some(mut prepared) = prepare(check, &relay, general) {
                prepared.port.has_fixed_name = relay.host_name.is_some();
                pending.push(prepared);
            }
        }
    }
    pending
}

/// `None`: the port needs neither TLS nor a trusted certificate.
fn prepare(mut check: PortCheck, server: &Server, link: &BackendLink) -> Option<Pending> {
    let (TlsPlan::OnRequest(tls) | TlsPlan::Implicit(tls)) = &mut check.plan.tls else {
        return None;
    };
    let verifies = link.config().tls_exceptions().verifies(check.endpoint);
    if !verifies && check.starttls != StartTls::Required {
        return None;
    }
    let inspector = &link.trust().client(check.endpoint).inspector;
    let inspection = inspector.begin(Dates::Enforced);
    tls.verification = Verification::By(inspection.config());
    let name = tls.name.as_deref();
    let port = SurveyedPort {
        server: Server {
            tag: link.tag().map(str::to_owned),
            ..server.clone()
        },
        port: check.plan.port,
        protocol: check.protocol,
        trust: PortTrust::Unreachable(String::new()),
        identity: None,
        expected_name: name.map_or_else(|| server.address.to_string(), str::to_owned),
        has_fixed_name: false,
        is_key_pinned: false,
        has_pin: link.trust().has_pin(server.id),
    };
    Some(Pending {
        check,
        inspection,
        port,
    })
}

impl Pending {
    fn judge(&self, error: Option<UpstreamError>) -> PortTrust {
        let Some(error) = error else {
            return PortTrust::Accepted;
        };
        let is_handshaking = self.check.dialogue.is_handshaking();
        // doveadm cannot reject STARTTLS. Without a certificate it hangs up.
        let has_hung_up = is_handshaking && self.check.protocol == "doveadm";
        let trust = match &error {
            UpstreamError::Dialogue(
                DialogueError::NoTls
                | DialogueError::Response {
                    awaited: Awaited::StartTls,
                    ..
                },
            ) => return PortTrust::NoTls,
            UpstreamError::Closed if has_hung_up => return PortTrust::NoTls,
            UpstreamError::Tls(error) => match error.kind() {
                TlsErrorKind::NotTls if has_hung_up => return PortTrust::NoTls,
                TlsErrorKind::UntrustedPeer => match error.certificate_error() {
                    Some(CertificateError::UnknownIssuer) => PortTrust::UnknownIssuer,
                    Some(CertificateError::NotValidForNameContext { .. }) => PortTrust::WrongName,
                    _ => PortTrust::Rejected,
                },
                _ => PortTrust::BrokenTls,
            },
            _ if is_handshaking => PortTrust::BrokenTls,
            _ => PortTrust::Unreachable,
        };
        trust(ProbeFailure::from(error).to_string())
    }
}
