//! Commands that show what all proxies say.
//!
//! | module | what |
//! |---|---|
//! | `backends` | `backend list` |
//! | `backend_details` | `backend show` |
//! | `proxies` | `proxy list`, and the certificates |
//! | `top` | `top` |
//! | `events` | `events` |
//! | `settings` | `config show` |
//! | `status_notes` | what `status` says of drains and of other proxies |
//! | `verdict` | whether everybody can log in, and `status --check` |
//! | `figures` | traffic in the cells of a table |

pub(super) mod backend_details;
pub(super) mod backends;
pub(super) mod events;
mod figures;
pub(super) mod proxies;
pub(super) mod settings;
pub(super) mod status_notes;
pub(super) mod top;
pub(super) mod verdict;

use clap::Args;

use crate::operator::connection::client::Client;
use crate::operator::connection::source::AdminOptions;
use crate::operator::display::output::{self, safe};
use crate::operator::failure::{Failure, Outcome};
use crate::operator::ring::ring_report::no_answer;
use homing_api::requests::{ApiError, TypedRequest};
use homing_api::ring_report::NoAnswer;
use homing_api::tier::{ShowTier, SilentProxy, TierReport};
use homing_api::verdict::Verdict;

/// What every command takes that asks all proxies.
#[derive(Args, Debug)]
pub(crate) struct TierOptions {
    #[command(flatten)]
    pub(crate) common: AdminOptions,
    /// Ask only this proxy, not all.
    #[arg(long)]
    pub(crate) local: bool,
}

impl TierOptions {
    fn request(&self) -> ShowTier {
        ShowTier { local: self.local }
    }

    /// The verdict on the tier. `--local` does without, since the verdict waits for the other proxies.
    fn verdict(&self, client: &mut Client) -> Option<Verdict> {
        match self.local {
            true => None,
            false => verdict::ask(client),
        }
    }
}

/// Whether the daemon is older than the request. Its reply says so only in the words of its JSON parser.
fn is_unknown_request(error: &ApiError) -> bool {
    matches!(error, ApiError::Invalid(text) if text.starts_with("unknown variant"))
}

/// Sends a request, and turns a rejection into the failure of the command.
pub(crate) fn call<R: TypedRequest>(client: &mut Client, request: R) -> Result<R::Reply, Failure> {
    client.call(request)?.map_err(|error| match error {
        _ if is_unknown_request(&error) => Failure::temporary(format!(
            "{}: this Homing is older than the command: run `homing upgrade` there",
            client.place()
        )),
        ApiError::Invalid(text) => Failure::usage(safe(&text)),
        other => other.into(),
    })
}

/// Says on standard error whose figures are missing. A proxy without an answer makes the outcome a temporary failure.
pub(crate) fn name_silent(tier: &TierReport, outcome: &mut Outcome) {
    for proxy in &tier.truncated {
        eprintln!(
            "homing: the response of {} has no room for all backends or certificates",
            safe(proxy)
        );
    }
    for silent in &tier.unanswered {
        outcome.report(&match silent.unreachable_since {
            Some(_) => Failure::temporary(format!(
                "no response from {}: {}",
                safe(&silent.proxy),
                silence_text(silent)
            )),
            None => no_answer(&silent.proxy, silent.reason),
        });
    }
}

/// The state of a proxy that has not answered.
fn silence_text(silent: &SilentProxy) -> String {
    match (silent.unreachable_since, silent.reason) {
        (Some(since), _) => format!("unreachable since {}", output::time(since)),
        (None, NoAnswer::Unsupported) => "Dovecot, no figures".to_owned(),
        (None, _) => "no response".to_owned(),
    }
}
