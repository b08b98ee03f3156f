//! What an operator must do before this program can serve a site as the last release does.
//!
//! `homing check --upgrade` prints the steps, and an upgrade from that release is refused while there is one. That
//! release still runs while the operator takes them. So no step has a setting or a notation that it rejects, and none
//! changes whom it serves.

use std::collections::BTreeSet;
use std::fmt;

use homing_proxy::{SurveyError, survey};
use homing_settings::Config;
use homing_settings::mail::serves_mail;

use super::backend_steps::{BackendStep, backend_steps};
use super::known_backends::{KnownBackend, NotLocated, known_backends, locate_all};
use crate::start::faults::{CREATE_ACCOUNT, lacks_own_account};

/// One thing that a site lacks. It displays as the cause, and on further lines what to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UpgradeStep {
    /// A backend or a relay would get no password.
    Backend(BackendStep),
    /// The proxy runs as `nobody`, and its next start as root would be refused.
    CreateAccount,
    /// Names without a domain would be refused.
    ChooseDomain,
}

impl fmt::Display for UpgradeStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            UpgradeStep::Backend(step) => step.fmt(f),
            UpgradeStep::CreateAccount => write!(
                f,
                "any process of nobody can give commands, so root no longer starts Homing as that user\n  \
                 {CREATE_ACCOUNT}"
            ),
            UpgradeStep::ChooseDomain => f.write_str(
                "names without a domain are refused until the settings say what they mean. Choose one:\n  \
                 if the backends add a domain: auth_default_domain = \"DOMAIN\". Drain all proxies for that\n  \
                 if they drop every domain: director_username_hash = \"%Ln\". Drain and restart all proxies for that\n  \
                 if such names are mailboxes of their own, or nobody has one, a reload is enough. Then \
                 set above the first table: distinct_domainless_names = true",
            ),
        }
    }
}

/// All steps that are missing at this proxy. Connects to backends and relays, and blocks for some seconds.
///
/// # Errors
/// A file of CAs or pins cannot be used, or descriptors are short.
pub fn missing_steps(config: &Config) -> Result<Vec<UpgradeStep>, SurveyError> {
    let (backends, not_located) = known_backends(config);
    let of_backends = of_backends(config, &backends, not_located)?;
    let mut steps = Vec::from_iter(of_backends.into_iter().map(UpgradeStep::Backend));
    steps.extend(refuses_domainless_names(config, &backends).then_some(UpgradeStep::ChooseDomain));
    steps.extend(lacks_own_account(config).then_some(UpgradeStep::CreateAccount));
    Ok(steps)
}

fn refuses_domainless_names(config: &Config, backends: &[KnownBackend]) -> bool {
    let is_standby = |id| config.tags.iter().any(|tag| tag.standby == Some(id));
    let serving = backends.iter().filter(|backend| !is_standby(backend.id));
    let tags = BTreeSet::from_iter(serving.clone().map(|backend| &backend.tag));
    let template = config.username_template();
    serves_mail(config)
        && tags.len() < serving.count()
        && template.is_ok_and(|template| config.has_ambiguous_names(&template))
}

fn of_backends(
    config: &Config,
    backends: &[KnownBackend],
    mut not_located: Vec<NotLocated>,
) -> Result<Vec<BackendStep>, SurveyError> {
    let servers = locate_all(backends, &mut not_located);
    let mut steps = backend_steps(config, &survey(config, &servers)?);
    // A backend that is out of service gets no client, so it need not respond.
    let is_down = |id| {
        backends
            .iter()
            .any(|backend| backend.id == id && backend.is_down)
    };
    steps.retain(|step| !matches!(step, BackendStep::Start { server, .. } if is_down(*server)));
    steps.extend(not_located.into_iter().map(BackendStep::Locate));
    Ok(steps)
}
