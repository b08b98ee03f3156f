//! What `homing status` says above its table: drains, rebalances, unreachable proxies, and what only several proxies
//! together know.

use std::io::{self, IsTerminal};

use super::backends::BackendRow;
use super::proxies::unreachable_lines;
use crate::operator::connection::client::Client;
use crate::operator::display::output::{self, safe};
use crate::operator::failure::Failure;
use homing_api::tier::{ProxySummary, ShowTier, TierReport};
use homing_core::words::counted;
use homing_wire::admin::Host;

/// In a pipe, and on a terminal without a size, the table stands alone and the notes go to standard error. If that is no
/// terminal either, it gets only the warnings. Dovecot's director has no notes.
pub(crate) fn tell(client: &mut Client, backends: &[Host]) -> Result<(), Failure> {
    if !client.features()?.is_homing {
        return Ok(());
    }
    let Ok(tier) = client.call(ShowTier::default())? else {
        return Ok(());
    };
    let Some(room) = output::terminal() else {
        let lines = match io::stderr().is_terminal() {
            true => notes(&tier, &BackendRow::all(client, backends, &tier, None)?),
            false => tier.warnings,
        };
        for line in lines {
            eprintln!("homing: {}", safe(&line));
        }
        return Ok(());
    };
    let notes = notes(&tier, &BackendRow::all(client, backends, &tier, None)?);
    let text = String::from_iter(
        notes
            .iter()
            .map(|note| output::folded(note, 2, Some(room)) + "\n"),
    );
    match text.is_empty() {
        true => Ok(()),
        false => output::print(&(text + "\n")),
    }
}

fn notes(tier: &TierReport, backends: &[BackendRow]) -> Vec<String> {
    let warnings = tier
        .warnings
        .iter()
        .map(|warning| format!("Warning: {}.", safe(warning)));
    let drains = backends.iter().filter_map(BackendRow::drain_text);
    warnings
        .chain(unreachable_lines(tier))
        .chain(drains)
        .chain(tier.proxies.iter().filter_map(rebalance_text))
        .collect()
}

fn rebalance_text(proxy: &ProxySummary) -> Option<String> {
    let left = counted(proxy.state.rebalance_backends_left?, "backend");
    Some(format!(
        "A rebalance is running at proxy {}, with {left} left. A restart of that proxy ends it.",
        safe(&proxy.proxy)
    ))
}
