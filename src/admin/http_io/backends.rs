//! Backends: the lists of backends, checks and drains; plans and restores.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::call::{Answer, Call, blocking, json};
use super::proxy::AdminCalls;
use homing_api::documents::{Backend, BackendHealth, Drain};
use homing_api::dump::Dump;
use homing_api::http::addresses::{cursor_address, explicit_name};
use homing_api::http::documents as doc;
use homing_api::http::problem::{Fault, Problem};
use homing_api::operator::backends::{subject, valid_weight};
use homing_api::operator::fixed_sessions::FixedSessions;
use homing_api::operator::plan::PlanChange;
use homing_api::operator::restore::{RestoreBackends, Restored};
use homing_api::operator::{Conversation, Operation};
use homing_api::plan::{Change, PlanError};
use homing_api::shares::Shares;
use homing_api::verdict::Verdict;
use homing_core::ip_text::ip_order;
use homing_core::snapshot::Snapshot;
use homing_core::times::Took;
use homing_os::{clock, known_names};
use homing_wire::admin::{Command, DrainRow, HealthRow, Host, Reply};
use homing_wire::identity::BackendId;

pub(super) async fn list(call: Call) -> Answer {
    let limit = call.args.limit()?;
    let after = call.args.query("cursor").map(cursor_address).transpose()?;
    let mut proxy = call.proxy().await?;
    let all = proxy.hosts().await?;
    let mut backends: Vec<_> = all.iter().collect();
    if let Some(after) = after {
        backends.retain(|backend| ip_order(backend.id, BackendId::new(after)).is_gt());
    }
    let more = backends.len() > limit;
    backends.truncate(limit);
    let next = backends
        .last()
        .filter(|_| more)
        .map(|backend| backend.id.to_string());
    let details = Details::gather(&call, &mut proxy, &all).await?;
    json(&doc::Backends {
        items: backends
            .into_iter()
            .map(|backend| details.of(backend))
            .collect(),
        next,
    })
}

/// What the list of backends does not have.
struct Details<'a> {
    snapshot: Arc<Snapshot>,
    health: Vec<HealthRow>,
    shares: Shares<'a>,
    logins: BTreeMap<BackendId, Took>,
    verdict: Option<Arc<Verdict>>,
}

impl<'a> Details<'a> {
    async fn gather(
        call: &Call,
        proxy: &mut AdminCalls,
        all: &'a [Host],
    ) -> Result<Details<'a>, Problem> {
        Ok(Details {
            shares: Shares::of(all),
            snapshot: call.app.daemon.user_table.snapshot(),
            health: proxy.rows::<HealthRow>(&Command::HealthList).await?,
            logins: call.app.daemon.mail.counts.times(),
            verdict: proxy.recent_verdict().await,
        })
    }

    fn of(&self, backend: &Host) -> Backend {
        let mut backends = self.snapshot.backends.iter().flatten();
        let known = backends.find(|it| it.id == backend.id);
        let logins = self.logins.get(&backend.id);
        Backend {
            login_us: logins.map(|it| it.last),
            login_p99_us: logins.map(|it| it.p99),
            name: known.and_then(|it| it.name.as_deref().map(str::to_owned)),
            health: BackendHealth::of(backend.id, &self.health),
            condition: self
                .verdict
                .as_ref()
                .and_then(|verdict| verdict.backend(backend.id))
                .cloned(),
            ..Backend::of(backend, &self.shares)
        }
    }
}

fn find(backends: &[Host], backend: BackendId) -> Result<&Host, Problem> {
    let row = backends.iter().find(|row| row.id == backend);
    row.ok_or_else(|| Problem::of_reply(Reply::NotFound, &subject(backend)))
}

pub(super) async fn show(call: Call) -> Answer {
    let backend = call.args.backend()?;
    let mut proxy = call.proxy().await?;
    let backends = proxy.hosts().await?;
    let row = find(&backends, backend)?;
    let details = Details::gather(&call, &mut proxy, &backends).await?;
    json(&details.of(row))
}

pub(super) async fn health(call: Call) -> Answer {
    let wanted = call.args.wanted()?;
    let rows = call.proxy().await?.rows(&Command::HealthList).await?;
    let (items, next) = wanted.part(rows, |row: &HealthRow| Some(row.backend.wire_form()));
    json(&doc::HealthRows { items, next })
}

pub(super) async fn health_of_one(call: Call) -> Answer {
    let backend = call.args.backend()?;
    let mut proxy = call.proxy().await?;
    find(&proxy.hosts().await?, backend)?;
    let mut items = proxy.rows::<HealthRow>(&Command::HealthList).await?;
    items.retain(|row| row.backend == backend);
    json(&doc::HealthRows { items, next: None })
}

pub(super) async fn drains(call: Call) -> Answer {
    let wanted = call.args.wanted()?;
    let mut proxy = call.proxy().await?;
    let rows = proxy.rows::<DrainRow>(&Command::DrainList).await?;
    let (rows, next) = wanted.part(rows, |row| Some(row.backend.wire_form()));
    let backends = proxy.hosts().await?;
    let drain = |row: &DrainRow| Drain::of(row.backend, &rows, &backends, clock::real().0);
    let items = rows.iter().map(drain).collect();
    json(&doc::Drains { items, next })
}

pub(super) async fn drain(call: Call) -> Answer {
    let backend = call.args.backend()?;
    let mut proxy = call.proxy().await?;
    let rows = proxy.rows::<DrainRow>(&Command::DrainList).await?;
    let mut drain = Drain::of(backend, &rows, &proxy.hosts().await?, clock::real().0);
    if drain.state.is_none() {
        let what = format!("{} is not being drained", drain.address);
        return Err(Problem::not_found(what));
    }
    if rows
        .iter()
        .any(|row| row.backend == backend && row.is_done())
    {
        let fixed = FixedSessions::count(&mut proxy, &[backend]).await;
        drain.sessions_fixed = fixed.at(backend);
    }
    json(&drain)
}

pub(super) async fn plan(call: Call) -> Answer {
    let backend = call.args.query("backend");
    let backend = backend.ok_or_else(|| Problem::bad("backend: an address is needed"))?;
    let explicit = explicit_name(backend)?;
    let backend_id = match &explicit {
        Some(name) if call.args.query("change") == Some("add") => BackendId::of_name(name),
        _ => call.args.known_backend(backend)?,
    };
    let weight = call.args.number("vhosts")?.map(valid_weight).transpose()?;
    let tag = call.args.query("tag").filter(|tag| !tag.is_empty());
    let change = match (call.args.query("change"), weight) {
        (Some("add"), weight) => {
            let tag = tag.map(str::to_owned);
            Change::Add { tag, weight }
        }
        (Some("update"), Some(weight)) => Change::Update(weight),
        (Some("update"), None) => return Err(Problem::bad("vhosts: a number is needed")),
        (Some("up"), None) => Change::Up,
        (Some("down"), None) => Change::Down,
        (Some("remove"), None) => Change::Remove,
        _ => {
            let what = "change: add, update, up, down or remove; vhosts only with the first two";
            return Err(Problem::bad(what));
        }
    };
    let backends = vec![backend_id];
    let request = PlanChange { backends, change };
    let census = request.run(&mut call.proxy().await?).await?;
    let plan = move || request.planned(census).map(|planned| json(&planned));
    // The name may be new.
    let planned = blocking(move || match explicit {
        Some(name) => known_names::assuming(&name, plan),
        None => plan(),
    });
    planned.await?.map_err(|error| match error {
        PlanError::UnknownBackend(backend_id) => {
            Problem::of_reply(Reply::NotFound, &subject(backend_id))
        }
        PlanError::OtherTag(..) | PlanError::OtherSpelling(..) => {
            Problem::new(409, Fault::Client, error)
        }
        PlanError::TooLarge(_) => Problem::new(422, Fault::Client, error),
    })?
}

pub(super) async fn restore(call: Call) -> Answer {
    let dry_run = call.args.flag("dry_run")?;
    let remove_others = call.args.flag("remove_others")?;
    let dump = Dump::parse_json(&call.args.body)
        .map_err(|what| Problem::bad(format!("the dump: {what}")))?;
    dump.names().for_each(|name| known_names::learn(&name));
    let request = RestoreBackends {
        dump,
        remove_others,
        dry_run,
    };
    let (steps, others) = request.run(&mut call.proxy().await?).await?;
    let steps = Vec::from_iter(steps.iter().map(|restored| {
        let subject = subject(restored.step.backend());
        restored.difference(|reply| match Problem::check(reply, &subject) {
            Ok(()) => reply.text(),
            Err(problem) => problem.detail,
        })
    }));
    json(&Restored { steps, others })
}
