//! The backends as a dump, and back.
//!
//! A restore is no operation: it sends many commands at a time, so that the ring agrees on them in one round. An
//! operation takes one step at a time, and would need a round for each. Nor does a dump fit in a request line.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Operation;
use super::conversation::Conversation;
use crate::Response;
use crate::dump::{Dump, Step, independent, with_operators_weights};
use crate::http::{Arguments, Document, Problem};
use crate::requests::ApiError;
use homing_wire::admin::{Command, HealthRow, Host, RemovedHost, Reply};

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

/// Lists the backends in the form that [`restore`] takes. A tag that is no text is rejected.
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

/// A conversation that can send a command without waiting, so that several have one under way.
pub trait Concurrent: Conversation {
    /// Most conversations by which a restore sends commands at a time.
    const RESTORES_BY: usize;

    /// Sends a command. Its reply must be read before the next one is sent.
    fn say(&mut self, command: &Command) -> Result<(), Self::Fault>;

    /// The response to the command that was sent last.
    fn reply(
        &mut self,
        command: &Command,
    ) -> impl Future<Output = Result<Response, Self::Fault>> + Send;
}

/// Makes a proxy's backends those of a dump. `dry_run`: only finds the differences. `tell` gets each step with the
/// proxy's reply, and returns the reply as text. `None`: nothing was sent.
pub async fn restore<C: Concurrent, F: Future<Output = Result<C, C::Fault>>>(
    connect: impl Fn() -> F,
    dump: &Dump,
    remove_others: bool,
    dry_run: bool,
    mut tell: impl FnMut(&Step, Option<Response>) -> Result<Option<String>, C::Fault>,
) -> Result<Restored, C::Fault> {
    let mut proxy = connect().await?;
    let now = hosts(&mut proxy).await?;
    let (all, others) = (dump.steps(&now, remove_others), dump.others(&now));
    // Dovecot's director takes one command at a time.
    let most = match dry_run || !proxy.features()?.is_homing {
        true => 1,
        false => C::RESTORES_BY.min(all.len()),
    };
    let mut proxies = vec![proxy];
    while proxies.len() < most
        && let Ok(another) = connect().await
    {
        proxies.push(another);
    }
    let mut restored = Restored {
        steps: Vec::new(),
        others: if remove_others { 0 } else { others },
    };
    let mut left = &all[..];
    while !left.is_empty() {
        // Those of different backends together: the proxy has them agreed on in one round of its ring.
        let (next, later) = left.split_at(independent(left, proxies.len()));
        left = later;
        let commands = next.iter().map(|step| step.command().filter(|_| !dry_run));
        let commands: Vec<_> = commands.collect();
        for (command, proxy) in commands.iter().zip(&mut proxies) {
            if let Some(command) = command {
                proxy.say(command)?;
            }
        }
        for ((step, command), proxy) in next.iter().zip(&commands).zip(&mut proxies) {
            let reply = match command {
                Some(command) => Some(proxy.reply(command).await?),
                None => None,
            };
            let reply = match (step, reply) {
                // Somebody was faster.
                (Step::Remove(_), Some(Response::Status(Reply::NotFound))) => Some(Response::OK),
                (_, reply) => reply,
            };
            restored.steps.push(Difference {
                address: step.backend().to_string(),
                step: step.to_string(),
                reply: tell(step, reply)?,
            });
        }
    }
    Ok(restored)
}
