//! Backends: the list, changes, drains, plans, dumps.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::http::StatusCode;

use super::call::{Answer, Call, blocking, json, json_text, json_with};
use super::proxy::{AdminCalls, judge};
use homing_api::Response;
use homing_api::documents::{Backend, BackendHealth, Drain};
use homing_api::dump::{Dump, Step};
use homing_api::http::addresses::{cursor_address, explicit_name, listed_name};
use homing_api::http::documents as doc;
use homing_api::http::paging::Wanted;
use homing_api::http::problem::{Fault, Problem};
use homing_api::operator::backends::{Done, NewBackend, NewWeight};
use homing_api::operator::drain::{self, DrainRequest};
use homing_api::operator::flush::{self, FlushRequest};
use homing_api::operator::{self, Conversation, backends, restore};
use homing_api::plan::{Change, PlanError};
use homing_api::shares::Shares;
use homing_core::ip_text::{ip_order, ip_text};
use homing_core::ring::MAX_RATE;
use homing_core::snapshot::Snapshot;
use homing_core::times::Took;
use homing_os::{clock, known_names};
use homing_wire::admin::{Command, DrainRow, HealthRow, Host, MAX_WEIGHT, Reply};
use homing_wire::identity::BackendId;
use homing_wire::name_text::replace_ids;

pub(super) async fn list(call: Call) -> Answer {
    let limit = call.limit()?;
    let after = call.query("cursor").map(cursor_address).transpose()?;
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
        .map(|backend| ip_text(backend.id));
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
            ..Backend::of(backend, &self.shares)
        }
    }
}

fn find(backends: &[Host], backend: BackendId) -> Result<&Host, Problem> {
    let row = backends.iter().find(|row| row.id == backend);
    row.ok_or_else(|| Problem::of_reply(Reply::NotFound, &name(backend)))
}

pub(super) fn name(backend: BackendId) -> String {
    format!("backend {}", ip_text(backend))
}

pub(super) async fn show(call: Call) -> Answer {
    let backend = call.backend()?;
    let mut proxy = call.proxy().await?;
    let backends = proxy.hosts().await?;
    let row = find(&backends, backend)?;
    let details = Details::gather(&call, &mut proxy, &backends).await?;
    json(&details.of(row))
}

pub(super) async fn health(call: Call) -> Answer {
    let wanted = call.wanted()?;
    let rows = call.proxy().await?.rows(&Command::HealthList).await?;
    let (items, next) = wanted.part(rows, |row: &HealthRow| Some(row.backend.released_form()));
    json(&doc::HealthRows { items, next })
}

pub(super) async fn health_of_one(call: Call) -> Answer {
    let backend = call.backend()?;
    let mut proxy = call.proxy().await?;
    find(&proxy.hosts().await?, backend)?;
    let mut items = proxy.rows::<HealthRow>(&Command::HealthList).await?;
    items.retain(|row| row.backend == backend);
    json(&doc::HealthRows { items, next: None })
}

fn answer(backend: BackendId, done: &Done) -> Answer {
    json_with(judge(&done.ended.reply, &name(backend))?, done)
}

async fn change(call: &Call, backend: BackendId, command: Command) -> Answer {
    let mut proxy = call.proxy().await?;
    answer(
        backend,
        &backends::change(&mut proxy, backend, command).await?,
    )
}

/// Sends a command whose only argument is the backend of the path.
pub(super) async fn command(call: Call, command: fn(BackendId) -> Command) -> Answer {
    let backend = call.backend()?;
    change(&call, backend, command(backend)).await
}

pub(super) async fn add(call: Call) -> Answer {
    let text = call.part("address");
    let listed = listed_name(&call.app.daemon.user_table.snapshot().backends, text);
    let name = explicit_name(text)?.or(listed);
    let backend = match &name {
        Some(name) => BackendId::of_name(name),
        None => BackendId::new(call.address()?),
    };
    let new: NewBackend = call.document()?;
    if new
        .tag
        .iter()
        .any(|it| it.contains(['@', '\n', '\r', '\0']))
    {
        return Err(Problem::bad("a tag has neither '@' nor line breaks"));
    }
    new.weight.map(valid_weight).transpose()?;
    change(&call, backend, new.command(backend, name)).await
}

fn valid_weight(weight: u32) -> Result<u32, Problem> {
    match weight <= MAX_WEIGHT {
        true => Ok(weight),
        false => Err(Problem::of_reply(Reply::WeightTooHigh, "vhosts")),
    }
}

pub(super) async fn update(call: Call) -> Answer {
    let (backend, new): (_, NewWeight) = (call.backend()?, call.document()?);
    valid_weight(new.weight)?;
    change(&call, backend, new.command(backend)).await
}

pub(super) async fn up(call: Call) -> Answer {
    let backend = call.backend()?;
    answer(
        backend,
        &backends::up(&mut call.proxy().await?, backend).await?,
    )
}

/// Of one backend or of all.
pub(super) async fn flush(call: Call, all: bool) -> Answer {
    let backend = (!all).then(|| call.backend()).transpose()?;
    let request: FlushRequest = call.document()?;
    if request.force && request.max_parallel.is_some() {
        let what = "max_parallel has no meaning with force: nobody is moved";
        return Err(Problem::bad(what));
    }
    if request.force && request.graceful.is_some() {
        let what = "`gentle` has no meaning with `force`: no session ends";
        return Err(Problem::bad(what));
    }
    let counts = call.counts()?;
    let mut proxy = call.proxy().await?;
    let mut flush = flush::flush(&mut proxy, backend, &request, counts).await?;
    let what = backend.map_or_else(|| "the backends".to_owned(), name);
    let status = judge(&flush.ended.reply, &what)?;
    if status == StatusCode::ACCEPTED {
        flush.after = call.proxy().await?.hosts().await?;
    }
    let mut flushed = flush.of(backend);
    // A backend that is removed meanwhile has no users.
    flushed.users_before.get_or_insert_default();
    flushed.users_after.get_or_insert_default();
    json_with(status, &flushed)
}

async fn some_drains(call: &Call, wanted: Wanted) -> Result<doc::Drains, Problem> {
    let mut proxy = call.proxy().await?;
    let rows = proxy.rows::<DrainRow>(&Command::DrainList).await?;
    let (rows, next) = wanted.part(rows, |row| Some(row.backend.released_form()));
    let backends = proxy.hosts().await?;
    Ok(doc::Drains {
        items: rows
            .iter()
            .map(|row| Drain::of(row.backend, &rows, &backends, clock::wall().0))
            .collect(),
        next,
    })
}

pub(super) async fn drains(call: Call) -> Answer {
    json(&some_drains(&call, call.wanted()?).await?)
}

pub(super) async fn drain(call: Call) -> Answer {
    let address = ip_text(call.backend()?);
    let drains = some_drains(&call, Wanted::ALL).await?.items;
    let drain = drains.iter().find(|drain| drain.address == address);
    match drain {
        Some(drain) => json(drain),
        None => Err(Problem::not_found(format!(
            "{address} is not being drained"
        ))),
    }
}

pub(super) async fn drain_begin(call: Call) -> Answer {
    let backend = call.backend()?;
    let request: DrainRequest = call.document()?;
    if request.rate.is_some_and(|rate| rate.get() > MAX_RATE) {
        let what = format!("rate: 1 to {MAX_RATE} users a second");
        return Err(Problem::bad(what));
    }
    let needed = || Problem::bad("`rate` or `gentle` is needed: how fast users leave");
    let pace = request.pace().ok_or_else(needed)?;
    let mut proxy = call.proxy().await?;
    answer(
        backend,
        &drain::begin(&mut proxy, backend, pace, request.graceful).await?,
    )
}

pub(super) async fn plan(call: Call) -> Answer {
    let backend = call.query("backend");
    let backend = backend.ok_or_else(|| Problem::bad("backend: an address is needed"))?;
    let explicit = explicit_name(backend)?;
    let backend_id = match &explicit {
        Some(name) if call.query("change") == Some("add") => BackendId::of_name(name),
        _ => call.known_backend(backend)?,
    };
    let weight = call.number("vhosts")?.map(valid_weight).transpose()?;
    let tag = call.query("tag").filter(|tag| !tag.is_empty());
    let change = match (call.query("change"), weight) {
        (Some("add"), weight) => {
            let tag = tag.map(|tag| tag.as_bytes().to_vec());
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
    let lists = operator::plan::lists(&mut call.proxy().await?).await?;
    // There may be millions of users.
    let planned = blocking(move || lists.plan(&[backend_id], &change)).await?;
    let planned = planned.map_err(|error| match error {
        PlanError::UnknownBackend(backend_id) => {
            Problem::of_reply(Reply::NotFound, &name(backend_id))
        }
        PlanError::OtherTag(..) => Problem::new(409, Fault::Client, error),
        PlanError::TooLarge(_) => Problem::new(422, Fault::Client, error),
    })?;
    // The name may be new. A caller that may only read must not fill the table of known names.
    let name_of = |id| {
        explicit
            .clone()
            .filter(|_| id == backend_id.released_form())
    };
    let document = serde_json::to_string(&planned).map_err(Problem::proxy)?;
    json_text(StatusCode::OK, &replace_ids(&document, name_of))
}

pub(super) async fn dump(call: Call) -> Answer {
    let dump = restore::dump(&mut call.proxy().await?).await?;
    json(&dump.map_err(Problem::proxy)?)
}

pub(super) async fn restore(call: Call) -> Answer {
    let (dry, others) = (call.flag("dry_run")?, call.flag("remove_others")?);
    let dump =
        Dump::parse_json(&call.body).map_err(|what| Problem::bad(format!("the dump: {what}")))?;
    dump.names().for_each(|name| known_names::learn(&name));
    let tell = |step: &Step, reply: Option<Response>| {
        let text = |reply: Response| match judge(&reply, &name(step.ip())) {
            Ok(_) => reply.text(),
            Err(problem) => problem.detail,
        };
        Ok(reply.map(text))
    };
    let restored = restore::restore(|| call.proxy(), &dump, others, dry, tell).await?;
    json(&restored)
}
