//! The backends as a dump, and back.

use schemars::JsonSchema;
use serde::Serialize;

use super::conversation::{Answer, Conversation};
use crate::dump::{Dump, Step, independent, with_operators_weights};
use homing_core::ip_text::ip_text;
use homing_wire::admin::read::Host;
use homing_wire::admin::{Command, HealthRow, Reply};

/// One difference between a dump and a director.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Difference {
    /// The backend.
    pub address: String,
    /// What to do, in words.
    pub step: String,
    /// The director's reply, `OK` or why not; null in a dry run, or when no order would help.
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
async fn hosts<C: Conversation>(director: &mut C) -> Result<Vec<Host>, C::Fault> {
    let hosts = director.hosts().await?;
    // Dovecot's director gives no weight by itself, and does not know the question.
    if !director.is_homing().await? {
        return Ok(hosts);
    }
    let health = director.rows::<HealthRow>(&Command::HealthList).await?;
    Ok(with_operators_weights(hosts, &health))
}

/// The backends as a dump. The inner error: a tag is no text.
pub async fn dump<C: Conversation>(director: &mut C) -> Result<Result<Dump, String>, C::Fault> {
    let hosts = hosts(director).await?;
    let question = Command::HostListRemoved;
    let removed = director.rows(&question).await?;
    Ok(Dump::of(&hosts, &removed))
}

/// Makes a director's backends those of a dump. `dry_run`: only finds the differences. `tell` gets each step with the
/// director's reply, and returns the reply as text. `None`: nothing was sent. The inner error: the dump is wrong.
pub async fn restore<C: Conversation, F: Future<Output = Result<C, C::Fault>>>(
    connect: impl Fn() -> F,
    dump: &Dump,
    remove_others: bool,
    dry_run: bool,
    mut tell: impl FnMut(&Step, Option<Answer>) -> Result<Option<String>, C::Fault>,
) -> Result<Result<Restored, String>, C::Fault> {
    let mut director = connect().await?;
    let now = hosts(&mut director).await?;
    let (all, others) = match (dump.steps(&now, remove_others), dump.others(&now)) {
        (Ok(steps), Ok(others)) => (steps, others),
        (Err(what), _) | (_, Err(what)) => return Ok(Err(what)),
    };
    // Dovecot's director takes one order at a time.
    let most = match dry_run || !director.is_homing().await? {
        true => 1,
        false => C::RESTORES_BY.min(all.len()),
    };
    let mut directors = vec![director];
    while directors.len() < most
        && let Ok(another) = connect().await
    {
        directors.push(another);
    }
    let mut restored = Restored {
        steps: Vec::new(),
        others: if remove_others { 0 } else { others },
    };
    let mut left = &all[..];
    while !left.is_empty() {
        // Those of different backends together: the director has them agreed on in one round of its ring.
        let (next, later) = left.split_at(independent(left, directors.len()));
        left = later;
        let orders = next.iter().map(|step| step.command().filter(|_| !dry_run));
        let orders: Vec<_> = orders.collect();
        for (order, director) in orders.iter().zip(&mut directors) {
            if let Some(order) = order {
                director.say(order).await?;
            }
        }
        for ((step, order), director) in next.iter().zip(&orders).zip(&mut directors) {
            let reply = match order {
                Some(order) => Some(director.reply(order).await?.into()),
                None => None,
            };
            let reply = match (step, reply) {
                // Somebody was faster.
                (Step::Remove(_), Some(Answer::Known(Reply::NotFound))) => Some(Answer::OK),
                (_, reply) => reply,
            };
            restored.steps.push(Difference {
                address: ip_text(step.ip()),
                step: step.to_string(),
                reply: tell(step, reply)?,
            });
        }
    }
    Ok(Ok(restored))
}
