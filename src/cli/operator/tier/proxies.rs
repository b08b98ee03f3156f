//! `homing proxy list`, and the certificates of all proxies.

use serde::Serialize;

use super::{TierOptions, figures, silence_text, verdict};
use crate::operator::display::output::{self, Table, safe};
use crate::operator::failure::Outcome;
use crate::operator::{Done, connect};
use homing_api::tier::{CertificateRow, ProxyState, TierReport};
use homing_api::verdict::{Answer, Verdict};
use homing_os::clock;
use homing_wire::name_text::Named;
use homing_wire::words::first_few;

/// A proxy without an answer is a row of this list, so it is no failure.
pub(crate) fn list(options: &TierOptions) -> Done {
    let mut client = connect(&options.common)?;
    let tier = super::call(&mut client, options.request())?;
    let verdict = options.verdict(&mut client);
    if options.common.json {
        output::json(&serde_json::json!({
            "asked": tier.asked,
            "proxies": Named(&tier.proxies),
            "unanswered": tier.unanswered,
            "verdict": Named(&verdict),
        }))?;
        return Ok(Outcome::default());
    }
    output::print(
        &table(&tier, verdict.as_ref())
            .wide(options.common.wide)
            .render(output::terminal()),
    )?;
    // Scripts get a line for each proxy in trouble. People would read it as a second verdict.
    let has_answers = verdict.is_none() || output::terminal().is_none();
    let answers = trouble_lines(&tier, verdict.as_ref()).filter(|_| has_answers);
    for line in unreachable_lines(&tier).chain(answers) {
        output::print(&format!(
            "{}\n",
            output::folded(&line, 0, output::terminal())
        ))?;
    }
    verdict::warn(verdict.as_ref());
    Ok(Outcome::default())
}

/// A sentence for each proxy that has not answered.
pub(super) fn unreachable_lines(tier: &TierReport) -> impl Iterator<Item = String> {
    tier.unanswered
        .iter()
        .map(|silent| format!("Proxy {}: {}.", safe(&silent.proxy), silence_text(silent)))
}

/// A line for each proxy that finds something wrong. A proxy knows only its own view, so the verdict's answer counts
/// where there is one.
fn trouble_lines(tier: &TierReport, verdict: Option<&Verdict>) -> impl Iterator<Item = String> {
    let is_well = verdict.is_some_and(|verdict| verdict.answer == Answer::Yes);
    let troubled =
        (tier.proxies.iter()).filter(move |proxy| !is_well && proxy.state.summary != "Yes");
    troubled.map(move |proxy| {
        let answer = verdict.map_or(&proxy.state.summary, |verdict| &verdict.summary);
        safe(&format!(
            "Can everybody log in at {}? {answer}",
            proxy.proxy
        ))
    })
}

pub(super) fn table(tier: &TierReport, verdict: Option<&Verdict>) -> Table {
    let titles = [
        &["proxy", "state"],
        &figures::TITLES[..],
        &["full#", "can stop", "version", "commit", "started@"],
    ]
    .concat();
    let mut table =
        Table::new(&titles).leaving(&["started", "commit", "version", "in/s", "mails/s"]);
    for proxy in &tier.proxies {
        let state = &proxy.state;
        let can_stop = proxy
            .stop_obstacles
            .as_ref()
            .map(|obstacles| if obstacles.is_empty() { "yes" } else { "no" });
        let rest = [
            output::cell(
                state
                    .connections
                    .saturating_mul(100)
                    .checked_div(state.connection_limit)
                    .map(|used| format!("{used}%")),
            ),
            output::cell(can_stop),
            state.version.clone(),
            state.commit.clone(),
            output::time(state.started),
        ];
        let condition = verdict.and_then(|verdict| verdict.proxy(&proxy.proxy));
        let start = [
            proxy.proxy.clone(),
            // A proxy that has lost all others reports that it is starting, also when it is fenced.
            match state.state.as_str() {
                ProxyState::STARTING => {
                    verdict::state_cell(&state.state, ProxyState::STARTING, condition)
                }
                word => verdict::state_cell(word, ProxyState::SERVING, condition),
            },
        ];
        table.row(
            start
                .into_iter()
                .chain(figures::known_cells(&proxy.traffic, state.serves_dovecot))
                .chain(rest),
        );
        table.problem(state.state != ProxyState::SERVING || condition.is_some());
    }
    for silent in &tier.unanswered {
        let state = if silent.unreachable_since.is_some() {
            "unreachable"
        } else {
            "unknown"
        };
        let cells = [silent.proxy.clone(), state.to_owned()]
            .into_iter()
            .chain(std::iter::repeat(String::new()));
        table.row(cells.take(titles.len()));
        table.problem(true);
    }
    table
}

#[derive(Serialize)]
struct ProxyCertificate<'t> {
    proxy: &'t str,
    #[serde(flatten)]
    certificate: &'t CertificateRow,
}

pub(crate) fn certificates(options: &TierOptions) -> Done {
    let tier = super::call(&mut connect(&options.common)?, options.request())?;
    let mut rows = Vec::new();
    for summary in &tier.proxies {
        let own = summary.state.certificates.iter();
        rows.extend(own.map(|certificate| ProxyCertificate {
            proxy: &summary.proxy,
            certificate,
        }));
    }
    output::list(options.common.json, &rows, || {
        let titles = ["proxy", "for", "days left#", "expires@", "names", "file"];
        let mut table = Table::new(&titles)
            .leaving(&["expires"])
            .wide(options.common.wide);
        for ProxyCertificate { proxy, certificate } in &rows {
            let days = certificate
                .expires
                .cast_signed()
                .saturating_sub(clock::real().0.cast_signed())
                .div_euclid(86_400);
            let [days_left, expires] = if certificate.has_unreadable_dates {
                ["?", "unreadable"].map(str::to_owned)
            } else {
                [days.to_string(), output::time(certificate.expires)]
            };
            table.row([
                (*proxy).to_owned(),
                certificate.purpose.clone(),
                days_left,
                expires,
                certificate.names.join(","),
                place(certificate),
            ]);
            let is_overdue = certificate.has_unreadable_dates
                || certificate
                    .renew_by
                    .is_some_and(|time| time <= clock::real().0);
            table.problem(is_overdue && certificate.impact.as_deref() != Some("none"));
        }
        table
    })?;
    for summary in &tier.proxies {
        for fault in &summary.state.tls_faults {
            eprintln!("homing: proxy {}: {}", safe(&summary.proxy), safe(fault));
        }
    }
    let mut outcome = Outcome::default();
    super::name_silent(&tier, &mut outcome);
    Ok(outcome)
}

/// The file of a certificate, or the servers that show it.
fn place(certificate: &CertificateRow) -> String {
    if let Some(other) = &certificate.hidden_by {
        return format!("{} (hidden by {other})", certificate.file);
    }
    if certificate.servers.is_empty() {
        return certificate.file.clone();
    }
    let mut place = format!("at {}", first_few(&certificate.servers, ", "));
    if let Some(subject) = &certificate.intermediate {
        place += &format!(" (intermediate {subject})");
    }
    if certificate.impact.as_deref() == Some("none") {
        place += " (its expiry stops no login)";
    }
    place
}
