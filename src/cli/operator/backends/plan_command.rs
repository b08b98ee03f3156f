//! `--dry-run`: what a change of backends would move.

use crate::operator::connection::backends::{Target, backends_to_add};
use crate::operator::connection::client::Client;
use crate::operator::connection::source::AdminOptions;
use crate::operator::display::output::{self, Table, lossy};
use crate::operator::failure::{Code, Failure, Outcome};
use crate::operator::options::args::AddArgs;
use crate::operator::{Done, connect};
use homing_api::operator::plan::{PlanChange, PlannedChange};
use homing_api::plan::{Change, Flow, Plan, PlanError};
use homing_core::words::counted;
use homing_wire::admin::MAX_WEIGHT;
use homing_wire::identity::BackendId;
use homing_wire::name_text::Named;

/// Says what a new backend would move.
pub(crate) fn show_add(args: &AddArgs) -> Done {
    let (host, tag) = args.host_and_tag()?;
    let change = Change::Add {
        tag: tag.filter(|tag| !tag.is_empty()).map(str::to_owned),
        weight: args.weight,
    };
    show(&args.common, &Target::Host(host), &change)
}

/// The dry run of `backend weight`. Like that command it exits with 75 for an address that is no backend.
pub(crate) fn show_weight(common: &AdminOptions, target: &Target<'_>, weight: u32) -> Done {
    let known = Target::Range(target.ids(|| connect(common)?.hosts())?);
    show(common, &known, &Change::Update(weight)).map_err(|failure| match failure.code {
        Code::NotFound => Failure::temporary(failure.text),
        _ => failure,
    })
}

/// Says what a change of `target` would move, at once and later.
pub(crate) fn show(common: &AdminOptions, target: &Target<'_>, change: &Change) -> Done {
    if let Some(weight) = change.weight().filter(|weight| *weight > MAX_WEIGHT) {
        let what = format!("weight {weight} is too large: proxies accept at most {MAX_WEIGHT}");
        return Err(Failure::temporary(what));
    }
    let mut client = connect(common)?;
    let backends = match (change, target) {
        (Change::Add { .. }, Target::Host(host)) => backends_to_add(host, &mut client)?.0,
        _ => target.ids(|| client.hosts())?,
    };
    let document = ask(&mut client, backends, change.clone())?;
    if common.json {
        output::json(&document)?;
    } else {
        let room = output::terminal().map(|room| if common.wide { usize::MAX } else { room });
        let weight = document
            .weight
            .map(|weight| format!(" with weight {weight}"));
        let names = document.addresses.join(" ");
        let title = format!("{} {names}{}", document.change, weight.unwrap_or_default());
        output::print(&text(&title, &document.plan, room))?;
    }
    Ok(Outcome::default())
}

fn ask(
    client: &mut Client,
    backends: Vec<BackendId>,
    change: Change,
) -> Result<PlannedChange, Failure> {
    let request = PlanChange { backends, change };
    let census = client.run(&request)?;
    request.planned(census).map_err(|error| match error {
        PlanError::UnknownBackend(_) => Failure::not_found(error),
        PlanError::OtherTag(..) | PlanError::OtherSpelling(..) | PlanError::TooLarge(_) => {
            Failure::temporary(error)
        }
    })
}

/// Says which users would leave `target` after `change`, or all backends, if they were moved at once.
pub(crate) fn show_moves(
    common: &AdminOptions,
    target: Option<&Target<'_>>,
    change: Option<Change>,
) -> Done {
    let mut client = connect(common)?;
    let ids = target
        .map(|target| target.ids(|| client.hosts()))
        .transpose()?;
    let moves = moves(&mut client, ids.as_deref(), change)?;
    let users: u64 = moves.iter().map(|flow| flow.users).sum();
    match common.json {
        true => output::json(&serde_json::json!({ "users": users, "moves": Named(moves) })),
        false => output::print(&format!(
            "Dry run: {} would move. Nothing was changed.\n{}",
            counted(users, "user"),
            flows(&moves, false, output::terminal())
        )),
    }?;
    Ok(Outcome::default())
}

/// The users who would leave `backends`, or any, after `change`.
pub(super) fn moves(
    client: &mut Client,
    backends: Option<&[BackendId]>,
    change: Option<Change>,
) -> Result<Vec<Flow>, Failure> {
    let ids = backends.unwrap_or_default();
    let plan = match change {
        Some(change) => ask(client, ids.to_vec(), change)?.plan,
        None => ask(client, Vec::new(), Change::Up)?.plan,
    };
    let is_listed = |id: &BackendId| plan.loads.iter().any(|load| load.id == *id);
    if let Some(&unknown) = ids.iter().find(|id| !is_listed(id)) {
        return Err(Failure::not_found(PlanError::UnknownBackend(unknown)));
    }
    let mut moves = plan.flush;
    moves.retain(|flow| backends.is_none() || flow.from.is_some_and(|from| ids.contains(&from)));
    moves.extend(plan.failover);
    Ok(moves)
}

/// A plan for people.
fn text(title: &str, plan: &Plan, room: Option<usize>) -> String {
    let total = |flows: &[Flow]| flows.iter().map(|flow| flow.users).sum::<u64>();
    let say = |text: String| format!("{}:\n", output::folded(&text, 0, room));
    let mut out = format!("Plan: {title}. Nothing was changed.\n\n");
    out += &loads(plan).render(room);
    let (later, active) = (total(&plan.placement), plan.active);
    out += "\n";
    out += &say(format!(
        "New users would go elsewhere, and {later} of {active} active ones once they have expired"
    ));
    out += &flows(&plan.placement, true, room);
    let (moved, today) = (total(&plan.flush), plan.flush_today);
    out += "\n";
    out += &say(format!(
        "Active users stay where they are until they expire. Of {active} a flush of all backends after the \
         change\nwould move {moved}; without the change it would move {today}"
    ));
    out += &flows(&plan.flush, false, room);
    if !plan.failover.is_empty() {
        out += "\n";
        out += &say(format!(
            "The tag would fail over until `homing failback`. The sessions of {} active users would end at once",
            total(&plan.failover)
        ));
        out += &flows(&plan.failover, false, room);
    }
    if !plan.forgotten.is_empty() {
        out += "\n";
        out += &say(format!(
            "At once {} active users would be disconnected; at their next login they would go to",
            total(&plan.forgotten)
        ));
        out += &flows(&plan.forgotten, false, room);
    }
    out
}

fn loads(plan: &Plan) -> Table {
    Table::of(&plan.loads)
        .column("backend", |load| load.id)
        .column("tag", |load| lossy(&load.tag))
        .column("new users#", |load| percent(load.share))
        .column("then#", |load| percent(load.share_after))
        .column("active users#", |load| load.users)
        .column("after a flush#", |load| load.flushed)
        .build()
}

fn flows(flows: &[Flow], is_placement: bool, room: Option<usize>) -> String {
    if flows.is_empty() {
        return "(nobody)\n".to_owned();
    }
    let name = |backend: Option<BackendId>| {
        backend.map_or_else(|| "nowhere".to_owned(), |id| id.to_string())
    };
    let table = Table::of(flows)
        .column("from@", |flow| name(flow.from))
        .column("to@", |flow| name(flow.to))
        .column("tag", |flow| lossy(&flow.tag));
    let table = match is_placement {
        true => table
            .column("new users#", |flow| percent(flow.share.unwrap_or(0.0)))
            .column("of the active#", |flow| flow.users),
        false => table.column("active users#", |flow| flow.users),
    };
    table.build().render(room)
}

fn percent(share: f64) -> String {
    format!("{:.2} %", share * 100.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use homing_api::plan::Load;

    fn flow(to: Option<BackendId>, users: u64, share: f64) -> Flow {
        Flow {
            from: Some(BackendId::from([10, 0, 0, 1])),
            to,
            tag: Vec::new(),
            users,
            share: Some(share),
        }
    }

    #[test]
    fn a_plan_says_what_moves_when() {
        let to = Some(BackendId::from([10, 0, 0, 2]));
        let plan = Plan {
            failover: Vec::new(),
            active: 9,
            loads: vec![Load {
                id: BackendId::from([10, 0, 0, 1]),
                tag: b"t".to_vec(),
                users: 9,
                flushed: 4,
                share: 1.0,
                share_after: 0.5,
            }],
            placement: vec![flow(to, 3, 0.5)],
            flush: vec![flow(to, 4, 0.0), flow(None, 1, 0.0)],
            flush_today: 2,
            forgotten: Vec::new(),
        };
        let said = text("add 10.0.0.2", &plan, None);
        assert_eq!(
            said,
            "Plan: add 10.0.0.2. Nothing was changed.\n\n\
             backend   tag  new users     then  active users  after a flush\n\
             10.0.0.1  t     100.00 %  50.00 %             9              4\n\n\
             New users would go elsewhere, and 3 of 9 active ones once they have expired:\n\
             from      to        tag  new users  of the active\n\
             10.0.0.1  10.0.0.2  -      50.00 %              3\n\n\
             Active users stay where they are until they expire. Of 9 a flush of all backends after the change\n\
             would move 5; without the change it would move 2:\n\
             from      to        tag  active users\n\
             10.0.0.1  10.0.0.2  -               4\n\
             10.0.0.1  nowhere   -               1\n"
        );
        let quiet = Plan {
            flush: Vec::new(),
            forgotten: vec![flow(to, 7, 0.0)],
            ..plan
        };
        let said = text("remove 10.0.0.1", &quiet, None);
        assert!(said.contains("would move 0; without the change it would move 2:\n(nobody)\n"));
        assert!(said.contains("At once 7 active users would be disconnected"));
    }
}
