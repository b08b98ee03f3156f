//! What a check needs of the machine: authorities, the password.

use std::io;
use std::sync::Arc;

use homing_mail::dialogue::backend::StartTls;
use homing_mail::health_check::HealthDialogue;
use homing_mail::sasl::{Credentials, Proof};
use parking_lot::Mutex;

use super::probe::Probing;
use homing_core::Mono;
use homing_core::health::Probe;
use homing_core::locators::Locators;
use homing_dial::backend::{
    BackendTrust, DialPlan, Dialer, ProxyHeader, RunningInquiry, SourceAddresses, TlsPlan,
    UpstreamTls, Verification, tls_client, trust_files,
};
use homing_os::clock;
use homing_os::driver::Driver;
use homing_os::files::{Mark, mark};
use homing_os::sandbox::run_unconfined;
use homing_settings::backend_tls::Endpoint;
use homing_settings::files::{SetupError, read_password};
use homing_settings::{CheckTls, HealthCheck};
use homing_tls::TlsPeer;
use homing_tls::inspection::{Dates, Inspector};
use homing_tls::trust::certificates;
use homing_wire::identity::BackendService;

/// Judges the certificates that a check is shown.
#[derive(Debug)]
enum Verifier {
    /// By the check's `tls_ca`, or not at all.
    Own(Arc<Inspector>),
    /// As logins do.
    OfLogins(Box<BackendTrust>),
}

/// A check that can be made.
#[derive(Debug)]
pub struct Target {
    /// The check as the settings have it.
    pub check: HealthCheck,
    /// With the marks that its files had before they were read.
    client: Option<Mutex<(Vec<Mark>, Verifier)>>,
    login: Option<Credentials>,
}

impl Target {
    /// Reads what the settings name.
    ///
    /// # Errors
    /// A file cannot be used; in words that name it, and nothing of what is in it.
    pub fn load(check: &HealthCheck) -> Result<Target, SetupError> {
        let client = match check.tls {
            CheckTls::No => None,
            CheckTls::Yes | CheckTls::StartTls => Some(Mutex::new((marks(check), client(check)?))),
        };
        let login = match (&check.user, &check.password_file) {
            (Some(user), Some(file)) => Some(Credentials {
                user: user.clone().into_bytes(),
                mailbox: Vec::new(),
                proof: Proof::Password(read_password("password_file", file)?),
                mechanism: check.mechanism,
            }),
            _ => None,
        };
        Ok(Target {
            check: check.clone(),
            client,
            login,
        })
    }

    /// Follows new pins and CAs of logins, and a renewal of Homing's certificate. The old one would expire, and all
    /// backends would fail the check.
    fn renewed_client(&self, endpoint: Endpoint) -> Option<Arc<Inspector>> {
        let marks = marks(&self.check);
        let mut known = self.client.as_ref()?.lock();
        // The proxy logs why changed files cannot be used.
        if known.0 != marks
            && let check = self.check.clone()
            && let Ok(Ok(new)) = run_unconfined(move || client(&check))
        {
            *known = (marks, new);
        }
        Some(Arc::clone(match &known.1 {
            Verifier::Own(inspector) => inspector,
            Verifier::OfLogins(trust) => &trust.client(endpoint).inspector,
        }))
    }

    fn dialogue(&self, endpoint: Endpoint) -> HealthDialogue {
        let (check, login) = (&self.check, self.login.as_ref());
        let starttls = check.tls == CheckTls::StartTls;
        match (&check.tls_trust, login) {
            (Some(trust), Some(login)) if starttls && check.tls_follows_logins => {
                let starttls = if trust.exceptions.allows_clear_text(endpoint) {
                    StartTls::IfOffered
                } else {
                    StartTls::Required
                };
                HealthDialogue::as_login(check.protocol, starttls, login)
            }
            _ => HealthDialogue::new(check.protocol, starttls, login),
        }
    }

    /// Dials a backend. `name`: its host name, if it has one. The events of `owner` belong to the result.
    ///
    /// # Errors
    /// The kernel refuses to begin, for want of something or since there is no way to the backend.
    pub(super) fn start(
        &self,
        probe: Probe,
        name: Option<&str>,
        io: &mut dyn Driver,
        owner: u32,
        locators: &Locators,
        now: Mono,
    ) -> io::Result<Probing> {
        let check = &self.check;
        let name = check.tls_name.as_deref().or(name).map(Box::from);
        let dates = if check.tls_ignores_dates {
            Dates::Ignored
        } else {
            Dates::Enforced
        };
        let endpoint = Endpoint::of(BackendService::new(probe.backend, check.port), locators);
        let inspection = self
            .renewed_client(endpoint)
            .map(|inspector| inspector.begin(dates));
        let tls = inspection.as_ref().map(|inspection| UpstreamTls {
            verification: Verification::By(inspection.config()),
            name,
        });
        let plan = DialPlan {
            backend: probe.backend,
            port: check.port,
            source: check.source,
            header: match check.haproxy {
                Some(true) => ProxyHeader::Local,
                _ => ProxyHeader::None,
            },
            tls: match tls {
                Some(tls) if check.tls == CheckTls::Yes => TlsPlan::Implicit(tls),
                Some(tls) => TlsPlan::OnRequest(tls),
                None => TlsPlan::Never,
            },
        };
        let dialogue = self.dialogue(endpoint);
        let sources = SourceAddresses::default();
        let dialer = Dialer::for_inquiries(&sources, locators);
        let deadline = now.after(clock::nanos(check.timeout));
        Ok(Probing {
            probe,
            running: RunningInquiry::start(dialogue, dialer, plan, deadline, owner, io)?,
            timeout: check.timeout,
            inspection,
            follows_logins: check.tls_follows_logins,
            peer: if check.verifies_as_logins() {
                TlsPeer::Backend
            } else {
                TlsPeer::CheckedBackend
            },
        })
    }
}

fn marks(check: &HealthCheck) -> Vec<Mark> {
    if let Some(trust) = &check.tls_trust {
        return trust_files(trust).into_iter().map(mark).collect();
    }
    let files = check
        .tls_certificate
        .iter()
        .flat_map(|pair| [&pair.cert, &pair.key]);
    files.cloned().map(mark).collect()
}

fn client(check: &HealthCheck) -> Result<Verifier, SetupError> {
    if let Some(trust) = check
        .tls_trust
        .clone()
        .filter(|_| check.verifies_as_logins())
    {
        return BackendTrust::read(trust).map(|trust| Verifier::OfLogins(trust.into()));
    }
    let with = |roots: Option<Vec<_>>| {
        let config = tls_client(
            &check.tls_policy,
            check.tls_certificate.as_ref(),
            roots.clone(),
        )?;
        let inspector = Inspector::new(&config, roots).ok_or(SetupError::NoAuthority)?;
        Ok(Verifier::Own(inspector))
    };
    match (&check.tls_ca, check.tls_verify) {
        (Some(file), true) => {
            let authorities =
                certificates(file).map_err(|error| SetupError::file("tls_ca", file, error))?;
            with(Some(authorities)).map_err(|error| match error {
                SetupError::NoAuthority => {
                    SetupError::file("tls_ca", file, "none of its certificates can be used")
                }
                other => other,
            })
        }
        (None, true) => with(Some(Vec::new())),
        (_, false) => with(None),
    }
}
