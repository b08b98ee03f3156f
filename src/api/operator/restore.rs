//! The backends as a dump, and back.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::backends::{unsaved_cause, unsaved_warning};
use super::conversation::Conversation;
use super::{Operation, guards};
use crate::Response;
use crate::dump::{Dump, Step, independent, with_operators_weights};
use crate::http::{Arguments, Document, Problem};
use crate::requests::ApiError;
use homing_wire::admin::{Command, HealthRow, Host, RemovedHost, Reply};
use homing_wire::dns_name::DnsName;
use homing_wire::identity::BackendId;

/// One difference between a dump and a proxy.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Difference {
    /// The backend.
    pub address: String,
    /// What to do, in words.
    pub step: String,
    /// The proxy's reply, `OK` or why not; null in a dry run, or when no command would help.
    pub reply: Option<String>,
}

/// What came of a restore.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Restored {
    /// Each difference and what was done about it, in order.
    pub steps: Vec<Difference>,
    /// Backends that are not in the dump and stay.
    pub others: usize,
}

/// The backends, with the weights that operators have given them.
async fn hosts<C: Conversation>(proxy: &mut C) -> Result<Vec<Host>, C::Fault> {
    let backends = proxy.hosts().await?;
    // Dovecot's director gives no weight by itself, and does not know the question.
    if !proxy.features()?.is_homing {
        return Ok(backends);
    }
    let health = proxy.rows::<HealthRow>(&Command::HealthList).await?;
    Ok(with_operators_weights(backends, &health))
}

/// Lists the backends in the form that [`RestoreBackends`] takes. A tag that is no text is rejected.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DumpBackends {}

impl Operation for DumpBackends {
    type Reply = Result<Dump, ApiError>;

    async fn run<C: Conversation>(&self, proxy: &mut C) -> Result<Self::Reply, C::Fault> {
        let backends = hosts(proxy).await?;
        let removed = proxy.rows::<RemovedHost>(&Command::HostListRemoved).await?;
        Ok(Dump::of(&backends, &removed).map_err(|error| ApiError::Refused(error.to_string())))
    }

    fn document(&self, dump: Self::Reply, _: &Arguments) -> Result<Document, Problem> {
        Document::new(&dump.map_err(Problem::proxy)?)
    }
}

/// Makes a proxy's backends those of a dump.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RestoreBackends {
    /// The backends as they should be.
    #[serde(deserialize_with = "Dump::deserialize_checked")]
    pub dump: Dump,
    /// Also removes the backends that the dump does not have.
    pub remove_others: bool,
    /// Only finds the differences.
    pub dry_run: bool,
}

/// A step of a restore that has ended, or a backend of a range that has gone down.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoredStep {
    /// The difference, and its remedy.
    pub step: Step,
    /// The name of a backend that the proxy had before. A client cannot ask for names during its operation.
    pub name: Option<DnsName>,
    /// `None` in a dry run, or when no command would help.
    pub response: Option<Response>,
}

impl RestoredStep {
    /// The step as a document shows it. `text` puts the response into words.
    pub fn difference(&self, text: impl FnOnce(&Response) -> String) -> Difference {
        Difference {
            address: self.step.backend().to_string(),
            step: self.step.to_string(),
            reply: self.response.as_ref().map(text),
        }
    }
}

/// Sends a batch of changes. A backend that comes up is then left to its health checks, as by `backend enable`, since
/// HOST-UP alone is a manual override. Its response is that of the release.
async fn carry_out<C: Conversation>(
    proxy: &mut C,
    commands: &[Command],
) -> Result<Vec<Response>, C::Fault> {
    let mut responses = proxy.ask_batch(commands).await?;
    if !proxy.features()?.is_homing {
        return Ok(responses);
    }
    let (releases, of_ups): (Vec<_>, Vec<_>) = (commands.iter().zip(&mut responses))
        .filter_map(|(command, response)| match command {
            Command::HostUp(backend) if *response == Response::OK => {
                Some((Command::HealthRelease(*backend), response))
            }
            _ => None,
        })
        .unzip();
    if !releases.is_empty() {
        for (response, released) in of_ups.into_iter().zip(proxy.ask_batch(&releases).await?) {
            *response = released;
        }
    }
    Ok(responses)
}

impl RestoreBackends {
    /// Takes these steps in batches. A backend with a refusal gets that as its response, and no command.
    async fn take<C: Conversation>(
        &self,
        proxy: &mut C,
        all: &[Step],
        before: &[Host],
        refusals: &BTreeMap<BackendId, Response>,
    ) -> Result<Vec<RestoredStep>, C::Fault> {
        let most = proxy.batch_size(C::MAX_BATCH)?;
        let refusal = |step: &Step| refusals.get(&step.backend());
        let command = |step: &Step| {
            step.command()
                .filter(|_| !self.dry_run && refusal(step).is_none())
        };
        let mut steps = Vec::new();
        while steps.len() < all.len() {
            let left = &all[steps.len()..];
            let batch = &left[..independent(left, most)];
            let commands = Vec::from_iter(batch.iter().filter_map(command));
            let mut responses = carry_out(proxy, &commands).await?.into_iter();
            for step in batch {
                let response = match (step, command(step).and_then(|_| responses.next())) {
                    // Somebody was faster.
                    (Step::Remove(_), Some(Response::Status(Reply::NotFound))) => {
                        Some(Response::OK)
                    }
                    (_, response) => response.or_else(|| refusal(step).cloned()),
                };
                let before = before.iter().find(|backend| backend.id == step.backend());
                let restored = RestoredStep {
                    step: step.clone(),
                    name: before.and_then(|backend| backend.name.clone()),
                    response,
                };
                proxy.restored(&restored)?;
                steps.push(restored);
            }
        }
        Ok(steps)
    }
}

impl Operation for RestoreBackends {
    /// The steps, and how many backends stay that the dump does not have.
    type Reply = (Vec<RestoredStep>, usize);

    async fn run<C: Conversation>(&self, proxy: &mut C) -> Result<Self::Reply, C::Fault> {
        let now = hosts(proxy).await?;
        let all = self.dump.steps(&now, self.remove_others);
        // The users of removed backends may need the added ones.
        let first_removal = all.iter().position(|step| step.removed().is_some());
        let (early, late) = all.split_at(first_removal.unwrap_or(all.len()));
        let mut steps = self.take(proxy, early, &now, &BTreeMap::new()).await?;
        let removed = BTreeSet::from_iter(late.iter().filter_map(Step::removed));
        let refusals = if self.dry_run || removed.is_empty() || !proxy.features()?.guards_backends {
            BTreeMap::new()
        } else {
            guards::vacate_all(proxy, &removed).await?
        };
        steps.extend(self.take(proxy, late, &now, &refusals).await?);
        if steps.iter().any(|step| step.response.is_some())
            && let Some(cause) = unsaved_cause(proxy).await
        {
            proxy.remark(&unsaved_warning(&cause));
        }
        let others = match self.remove_others {
            true => 0,
            false => self.dump.others(&now),
        };
        Ok((steps, others))
    }
}
