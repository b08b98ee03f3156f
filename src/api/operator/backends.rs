//! Changes of one backend.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Operation;
use super::conversation::Conversation;
use super::drain::{DrainBody, Pace};
use super::guards;
use super::restore::RestoredStep;
use super::sessions::Ended;
use crate::Response;
use crate::documents::lossy;
use crate::dump::Step;
use crate::http::addresses::{explicit_name, listed_name};
use crate::http::{Arguments, Document, Problem};
use crate::in_service::{left_without, tags_in_service, takes_users};
use crate::names::WrittenName;
use crate::probe::ProbeBackend;
use homing_wire::admin::{Command, DrainRow, MAX_WEIGHT, Reply, Weight};
use homing_wire::identity::BackendId;

/// Changes one backend, and names the tags that this leaves without a backend for new users.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ChangeBackend {
    /// The backend's address, or the id of its name.
    pub backend: BackendId,
    /// What happens to the backend.
    pub change: BackendChange,
}

/// What an operator can do to a backend.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum BackendChange {
    /// Adds the backend, or changes the weight of a known one.
    Add {
        /// The name of a named backend.
        name: Option<WrittenName>,
        /// An empty tag is none.
        tag: Option<String>,
        /// `None`: the present weight, or 100.
        weight: Option<u32>,
        /// Refuses a new backend that would get users and fails a probe.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        probes: bool,
    },
    /// Changes the weight of a known backend.
    Weight(u32),
    /// Gives the backend new users again, and cancels its drain.
    Up {
        /// Leaves the backend to its health checks afterwards.
        release: bool,
    },
    /// Gives the backend no new users.
    Down,
    /// Removes the backend, and forgets its users.
    Remove,
    /// Disables the backend, moves its users, and removes it if none is left.
    MoveAndRemove,
    /// Keeps the backend as it is, whatever its health.
    Hold,
    /// Leaves the backend to its health checks.
    Release,
    /// Begins a drain, or changes its pace.
    Drain {
        /// How fast the users leave.
        pace: Pace,
        /// Waits until each user's sessions are idle, this many seconds at most.
        graceful: Option<NonZeroU32>,
        /// The operator has set the pace, so it may exceed what the limit on parallel moves allows.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        paced: bool,
        /// The users stay until the change is repeated, for a minute at most.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        deferred: bool,
    },
    /// Ends a drain, and restores the backend's weight.
    CancelDrain,
}

/// A backend's weight and tag.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewBackend {
    /// The backend's weight, 0 to 1000; without: the one that it has, or 100.
    #[serde(rename = "vhosts")]
    pub weight: Option<u32>,
    /// The backend's tag; without: none, or the one that it has.
    pub tag: Option<String>,
    /// Adds the backend without a probe.
    #[serde(default)]
    pub force: bool,
}

/// Another weight.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewWeight {
    /// The new weight, 0 to 1000.
    #[serde(rename = "vhosts")]
    pub weight: u32,
}

/// What came of a command about a backend.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Done {
    /// The backend's address, or its name.
    pub address: String,
    /// Sessions are counted only if the command ends any.
    #[serde(flatten)]
    pub ended: Ended,
    /// Tags whose last backend for new users the command took out of service; empty for backends without a tag.
    pub tags_without_backend: Vec<String>,
    /// Why the change is in force but not on this proxy's disk. Absent if it is saved, or if no state is kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_saved: Option<String>,
}

/// The question of a client that has changed backends, since `OK` has no room for a warning.
#[derive(Debug, Serialize, Deserialize)]
pub enum SaveQuery {
    /// Asks why a confirmed change is not saved. The reply is a text, or null if all are.
    Unsaved {},
}

/// Why the changes up to now are not on the proxy's disk. They are made, whatever comes of this question.
pub(super) async fn unsaved_cause<C: Conversation>(proxy: &mut C) -> Option<String> {
    if !proxy.features().ok()?.saves_changes {
        return None;
    }
    let json = serde_json::json!(SaveQuery::Unsaved {}).to_string();
    let command = Command::Request((&json).into());
    match proxy.ask(&command).await {
        Ok(Response::Api(Ok(cause))) => cause.as_str().map(str::to_owned),
        _ => None,
    }
}

/// The line for the operator about a change that is not saved.
pub(super) fn unsaved_warning(cause: &str) -> String {
    format!("homing: the change is in force, but not saved, so a restart may undo it: {cause}")
}

impl Operation for ChangeBackend {
    type Reply = Done;

    async fn run<C: Conversation>(&self, proxy: &mut C) -> Result<Self::Reply, C::Fault> {
        let backend = self.backend;
        if let Some(refusal) = self.guard(proxy).await? {
            return Ok(Done {
                address: backend.to_string(),
                ended: Ended::of(refusal),
                tags_without_backend: Vec::new(),
                not_saved: None,
            });
        }
        let command = match self.change.clone() {
            BackendChange::Add {
                name, tag, weight, ..
            } => {
                let tag = tag.as_ref().filter(|tag| !tag.is_empty()).map(Into::into);
                Command::HostSet(Weight {
                    backend,
                    name: name.map(|name| name.0),
                    tag,
                    weight,
                })
            }
            BackendChange::Weight(weight) => Command::HostUpdate(Weight {
                backend,
                name: None,
                tag: None,
                weight: Some(weight),
            }),
            BackendChange::Up { release } => return up(proxy, backend, release).await,
            BackendChange::Down => Command::HostDown(backend),
            BackendChange::Remove | BackendChange::MoveAndRemove => Command::HostRemove(backend),
            BackendChange::Hold => Command::HealthHold(backend),
            BackendChange::Release => Command::HealthRelease(backend),
            BackendChange::Drain {
                pace,
                graceful,
                paced,
                deferred,
            } => {
                let rate = pace.rate(proxy, backend).await?;
                Command::DrainBegin {
                    backend,
                    rate,
                    paced,
                    deferred,
                }
                .gracefully(graceful.map(u32::from))
            }
            BackendChange::CancelDrain => Command::DrainCancel(backend),
        };
        change(proxy, backend, command).await
    }

    fn document(&self, done: Done, _: &Arguments) -> Result<Document, Problem> {
        Document::of_change(&done, &done.ended.reply, &subject(self.backend))
    }
}

impl ChangeBackend {
    /// Takes the steps that come before the change. Returns the refusal, if there is one.
    async fn guard<C: Conversation>(&self, proxy: &mut C) -> Result<Option<Response>, C::Fault> {
        match self.change.clone() {
            BackendChange::Add {
                name,
                tag,
                weight,
                probes,
            } if probes && weight != Some(0) => {
                let address = self.backend;
                guards::probe_new(proxy, ProbeBackend { address, name, tag }).await
            }
            BackendChange::Up { release: true } => {
                guards::probe_returning(proxy, self.backend).await
            }
            BackendChange::MoveAndRemove => guards::vacate(proxy, self.backend).await,
            _ => Ok(None),
        }
    }

    pub(crate) fn read(args: &Arguments, change: BackendChange) -> Result<Self, Problem> {
        let backend = args.backend()?;
        Ok(ChangeBackend { backend, change })
    }

    pub(crate) fn read_add(args: &Arguments) -> Result<Self, Problem> {
        let text = args.part("address");
        let name = explicit_name(text)?.or(listed_name(&args.snapshot.backends, text));
        let backend = match &name {
            Some(name) => BackendId::of_name(name),
            None => BackendId::new(args.address()?),
        };
        let NewBackend { weight, tag, force } = args.document()?;
        if tag.iter().any(|tag| tag.contains(['@', '\n', '\r', '\0'])) {
            return Err(Problem::bad("a tag has neither '@' nor line breaks"));
        }
        let weight = weight.map(valid_weight).transpose()?;
        let name = name.map(WrittenName);
        let change = BackendChange::Add {
            name,
            tag,
            weight,
            probes: !force,
        };
        Ok(ChangeBackend { backend, change })
    }

    pub(crate) fn read_weight(args: &Arguments) -> Result<Self, Problem> {
        let backend = args.backend()?;
        let NewWeight { weight } = args.document()?;
        let change = BackendChange::Weight(valid_weight(weight)?);
        Ok(ChangeBackend { backend, change })
    }

    pub(crate) fn read_drain(args: &Arguments) -> Result<Self, Problem> {
        let backend = args.backend()?;
        let change = args.document::<DrainBody>()?.change()?;
        Ok(ChangeBackend { backend, change })
    }
}

/// A line for the operator about each tag that these changes have left without a backend, and one if they are not
/// saved.
pub fn warnings(replies: &[Done]) -> impl Iterator<Item = String> {
    let tags = replies.iter().flat_map(|done| &done.tags_without_backend);
    let unsaved = replies
        .iter()
        .rev()
        .find_map(|done| done.not_saved.as_deref());
    let of_tags = BTreeSet::from_iter(tags).into_iter().map(|tag| {
        let of = match tag.as_str() {
            "" => String::new(),
            tag => format!(" with tag {tag}"),
        };
        format!(
            "homing: this leaves no backend{of} in service: new users cannot log in until one is up"
        )
    });
    of_tags.chain(unsaved.map(unsaved_warning))
}

/// How a [`Problem`] names a backend.
pub fn subject(backend: BackendId) -> String {
    format!("backend {backend}")
}

/// Rejects a weight above [`MAX_WEIGHT`].
pub fn valid_weight(weight: u32) -> Result<u32, Problem> {
    match weight <= MAX_WEIGHT {
        true => Ok(weight),
        false => Err(Problem::of_reply(Reply::WeightTooHigh, "vhosts")),
    }
}

/// Sends a command about a backend, and names the tags that it leaves without one for new users.
async fn change<C: Conversation>(
    proxy: &mut C,
    backend: BackendId,
    command: Command,
) -> Result<Done, C::Fault> {
    let before = tags_in_service(&proxy.hosts().await?);
    let ended = Ended::of(proxy.ask(&command).await?);
    // The change is made, whatever comes of this question.
    let left = match proxy.hosts().await {
        Ok(after) => left_without(&before, &after),
        Err(_) => Vec::new(),
    };
    let mut not_saved = None;
    if ended.reply == Response::OK {
        not_saved = unsaved_cause(proxy).await;
    }
    Ok(Done {
        address: backend.to_string(),
        ended,
        tags_without_backend: left.iter().map(|tag| lossy(tag)).collect(),
        not_saved,
    })
}

/// Takes backends down, and returns the reply for each. The backends are listed twice in all, and the ring agrees on a
/// whole batch in one round.
pub async fn take_down<C: Conversation>(
    proxy: &mut C,
    backends: &[BackendId],
) -> Result<Vec<Done>, C::Fault> {
    let before = proxy.hosts().await?;
    let mut responses = Vec::new();
    for batch in backends.chunks(proxy.batch_size(C::MAX_RANGE_BATCH)?) {
        let commands = Vec::from_iter(batch.iter().copied().map(Command::HostDown));
        for (&backend, response) in batch.iter().zip(proxy.ask_batch(&commands).await?) {
            // A client that resumes the operation must not undo an `enable` by sending the command again.
            proxy.restored(&RestoredStep {
                step: Step::Down(backend),
                name: None,
                response: Some(response.clone()),
            })?;
            responses.push(response);
        }
    }
    // The changes are made, whatever comes of this question.
    let mut left = match proxy.hosts().await {
        Ok(after) => BTreeSet::from_iter(left_without(&tags_in_service(&before), &after)),
        Err(_) => BTreeSet::new(),
    };
    let not_saved = unsaved_cause(proxy).await;
    let serving = before.iter().filter(|backend| takes_users(backend));
    let tags = BTreeMap::from_iter(serving.map(|backend| (backend.id, &backend.tag)));
    // Backwards, since the reply for a tag's last backend names the tag.
    let replies = backends.iter().zip(responses).rev();
    let mut replies = Vec::from_iter(replies.map(|(backend, response)| {
        let tag = tags.get(backend).and_then(|tag| left.take(*tag));
        Done {
            address: backend.to_string(),
            ended: Ended::of(response),
            tags_without_backend: Vec::from_iter(tag.map(|tag| lossy(&tag))),
            not_saved: not_saved.clone(),
        }
    }));
    replies.reverse();
    Ok(replies)
}

async fn up<C: Conversation>(
    proxy: &mut C,
    backend: BackendId,
    release: bool,
) -> Result<Done, C::Fault> {
    // HOST-UP leaves a drain alone: poolmon, which knows of no drains, sends it when a backend answers again.
    let drains = match proxy.features()?.is_homing {
        true => proxy.rows::<DrainRow>(&Command::DrainList).await?,
        false => Vec::new(),
    };
    if drains.iter().any(|drain| drain.backend == backend) {
        let done = change(proxy, backend, Command::DrainCancel(backend)).await?;
        // A drain that another command has just ended is no obstacle.
        if !matches!(
            done.ended.reply,
            Response::OK | Response::Status(Reply::NotFound)
        ) {
            return Ok(done);
        }
    }
    let mut done = change(proxy, backend, Command::HostUp(backend)).await?;
    if release && done.ended.reply == Response::OK {
        done.ended = Ended::of(proxy.ask(&Command::HealthRelease(backend)).await?);
        done.not_saved = unsaved_cause(proxy).await;
    }
    Ok(done)
}
