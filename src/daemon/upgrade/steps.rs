//! What an operator must do before this program can serve a site as the last release does.
//!
//! `homing check --upgrade` prints the steps, and an upgrade from that release is refused while there is one. That
//! release still runs while the operator takes them. So no step has a setting or a notation that it rejects, and none
//! changes whom it serves.

use std::fmt;

use homing_proxy::{SurveyError, survey};
use homing_settings::Config;

use super::backend_steps::{BackendStep, backend_steps};
use super::known_backends::{known_backends, locate_all};
use crate::start::faults::{CREATE_ACCOUNT, lacks_own_account};

/// One thing that a site lacks. It displays as the cause, and on further lines what to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UpgradeStep {
    /// A backend or a relay would get no password.
    Backend(BackendStep),
    /// The proxy runs as `nobody`, and its next start as root would be refused.
    CreateAccount,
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
        }
    }
}

/// All steps that are missing at this proxy. Connects to backends and relays, and blocks for some seconds.
///
/// # Errors
/// A file of CAs or pins cannot be used, or descriptors are short.
pub fn missing_steps(config: &Config) -> Result<Vec<UpgradeStep>, SurveyError> {
    let mut steps = Vec::from_iter(of_backends(config)?.into_iter().map(UpgradeStep::Backend));
    steps.extend(lacks_own_account(config).then_some(UpgradeStep::CreateAccount));
    Ok(steps)
}

fn of_backends(config: &Config) -> Result<Vec<BackendStep>, SurveyError> {
    let (backends, mut not_located) = known_backends(config);
    let servers = locate_all(&backends, &mut not_located);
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
