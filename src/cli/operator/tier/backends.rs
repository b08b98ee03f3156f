//! `homing backend list`: each backend's state, and its traffic at all proxies.

use clap::Args;
use serde::Serialize;

use super::{TierOptions, figures, verdict};
use crate::operator::connection::client::Client;
use crate::operator::display::output::{self, Table, safe};
use crate::operator::failure::{Failure, Outcome};
use crate::operator::{Done, connect};
use homing_api::disabled::Disabled;
use homing_api::documents::{Backend, Drain};
use homing_api::shares::Shares;
use homing_api::tier::{ProtocolSummary, TierReport, TrafficSummary};
use homing_api::verdict::Verdict;
use homing_core::ip_text::ip_order;
use homing_os::clock;
use homing_wire::admin::{Command, DrainRow, Host};
use homing_wire::identity::BackendId;

#[derive(Args, Debug)]
pub(crate) struct BackendListArgs {
    #[command(flatten)]
    options: TierOptions,
    /// A row for each protocol of each backend.
    #[arg(long)]
    by_protocol: bool,
}

/// A backend, with all that the tier says of it.
#[derive(Serialize)]
pub(super) struct BackendRow {
    #[serde(skip)]
    pub id: BackendId,
    #[serde(flatten)]
    pub backend: Backend,
    drain: Option<Drain>,
    /// Who has begun the drain.
    drained_by: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disabled: Option<Disabled>,
    pub traffic: TrafficSummary,
    protocols: Vec<ProtocolSummary>,
    /// The backend may have sessions of Dovecot's login processes, which `traffic` lacks.
    #[serde(skip)]
    serves_dovecot: bool,
}

impl BackendRow {
    /// All backends, by name and address.
    pub(super) fn all(
        client: &mut Client,
        backends: &[Host],
        tier: &TierReport,
        verdict: Option<&Verdict>,
    ) -> Result<Vec<BackendRow>, Failure> {
        let drains = client.rows::<DrainRow>(&Command::DrainList)?;
        let shares = Shares::of(backends);
        let mut sorted = Vec::from_iter(backends);
        sorted.sort_by(|one, other| one.name.cmp(&other.name).then(ip_order(one.id, other.id)));
        let row = |backend: &Host| {
            let summary = tier.backend(backend.id);
            let drain = Some(Drain::of(backend.id, &drains, backends, clock::real().0))
                .filter(|drain| drain.state.is_some());
            BackendRow {
                id: backend.id,
                backend: Backend {
                    login_p99_us: summary.login_p99_us,
                    condition: verdict
                        .and_then(|verdict| verdict.backend(backend.id))
                        .cloned(),
                    ..Backend::of(backend, &shares)
                },
                drained_by: summary.drained_by.filter(|_| drain.is_some()),
                disabled: summary.disabled.filter(|_| backend.down),
                drain,
                traffic: summary.traffic,
                protocols: summary.protocols,
                serves_dovecot: tier.serves_dovecot(),
            }
        };
        Ok(sorted.into_iter().map(row).collect())
    }

    pub(super) fn state(&self) -> &'static str {
        match &self.drain {
            _ if self.backend.state != "up" => self.backend.state,
            Some(_) if self.backend.users == 0 => "drained",
            Some(_) => "draining",
            None => self.backend.state,
        }
    }

    /// The backend's drain and the progress, in a sentence.
    pub(super) fn drain_text(&self) -> Option<String> {
        let drain = self.drain.as_ref()?;
        let (moved, left) = (
            drain.users_moved.unwrap_or(0),
            drain.users_left.unwrap_or(0),
        );
        let mut text = match left {
            0 => format!("Backend {} is drained", drain.address),
            _ => format!(
                "Backend {} is draining: {moved} of {} users have moved",
                drain.address,
                moved + left
            ),
        };
        text.extend(
            drain
                .ends
                .filter(|_| left > 0)
                .map(|ends| format!(", the rest by about {}", output::time(ends))),
        );
        text.extend(
            drain
                .begun
                .map(|begun| format!(". Begun {}", output::time(begun))),
        );
        text.extend(
            self.drained_by
                .as_ref()
                .map(|operator| format!(" by {operator}")),
        );
        if drain.is_held() {
            text += ". The drain is held, since old processes may still run: `homing status` has the cause";
        }
        Some(safe(&text) + ".")
    }
}

pub(crate) fn list(args: &BackendListArgs) -> Done {
    let common = &args.options.common;
    let mut client = connect(common)?;
    let tier = super::call(&mut client, args.options.request())?;
    let backends = client.hosts()?;
    let verdict = args.options.verdict(&mut client);
    let rows = BackendRow::all(&mut client, &backends, &tier, verdict.as_ref())?;
    output::list(common.json, &rows, || match args.by_protocol {
        true => protocol_table(&rows).wide(common.wide),
        false => table(&rows).wide(common.wide),
    })?;
    for text in rows
        .iter()
        .filter_map(BackendRow::drain_text)
        .filter(|_| !common.json)
    {
        output::print(&format!(
            "{}\n",
            output::folded(&text, 0, output::terminal())
        ))?;
    }
    if !common.json {
        verdict::warn(verdict.as_ref());
    }
    let mut outcome = Outcome::default();
    super::name_silent(&tier, &mut outcome);
    Ok(outcome)
}

pub(super) fn table(rows: &[BackendRow]) -> Table {
    let titles = [
        &["backend", "tag", "state", "weight#", "users#"],
        &figures::TITLES[..],
        &["login p99#"],
    ]
    .concat();
    let mut table = Table::new(&titles).leaving(&["tag", "weight", "in/s", "users", "mails/s"]);
    for row in rows {
        let backend = &row.backend;
        let state = [
            backend.address.clone(),
            backend.tag.clone(),
            verdict::state_cell(row.state(), "up", backend.condition.as_ref()),
            backend.weight.to_string(),
            backend.users.to_string(),
        ];
        let login = backend
            .login_p99_us
            .map(|micros| output::duration(micros.saturating_mul(1000)).replace(' ', ""));
        table.row(
            state
                .into_iter()
                .chain(figures::known_cells(&row.traffic, row.serves_dovecot))
                .chain([output::cell(login)]),
        );
        table.problem(row.state() != "up" || backend.condition.is_some());
    }
    table
}

pub(super) fn protocol_table(rows: &[BackendRow]) -> Table {
    let mut table = Table::new(&[&["backend", "protocol"], &figures::TITLES[..]].concat());
    for row in rows {
        for ProtocolSummary { protocol, traffic } in &row.protocols {
            table.row(
                [row.backend.address.clone(), protocol.clone()]
                    .into_iter()
                    .chain(figures::summary_cells(traffic)),
            );
        }
    }
    table
}
