//! Whether the other proxies can do without one.

use super::proxy_report::ProxyState;
use super::report::{ProxySummary, TierReport};
use crate::ring_report::NoAnswer;
use homing_core::words::counted;

/// What speaks against stopping `proxy`. A drained proxy and a witness still vote. So does Dovecot's director, but
/// its room for clients is unknown. One of two leaves its vote to the other with its goodbye.
pub(super) fn stop_obstacles(tier: &TierReport, proxy: &ProxySummary) -> Vec<String> {
    let mut obstacles = Vec::new();
    let others = || {
        tier.proxies
            .iter()
            .filter(|other| other.proxy != proxy.proxy)
    };
    let directors = tier
        .unanswered
        .iter()
        .filter(|silent| silent.reason == NoAnswer::Unsupported)
        .count();
    let (left, all) = (
        others().count() + directors,
        tier.proxies.len() + tier.unanswered.len(),
    );
    let is_pair = (left, all) == (1, 2)
        && directors == 0
        && tier.proxies.iter().all(|each| each.state.says_goodbye);
    if 2 * left <= all && !is_pair {
        obstacles.push(format!(
            "{left} of {all} proxies would be left, which is no majority"
        ));
    }
    if !proxy.state.serves_mail {
        return obstacles;
    }
    let accepting = others().map(|other| &other.state);
    let accepting = Vec::from_iter(accepting.filter(|state| {
        state.serves_mail && state.state == ProxyState::SERVING && !state.reaches_no_backend
    }));
    let free = accepting
        .iter()
        .map(|state| state.connection_limit.saturating_sub(state.connections));
    let (room, clients) = (free.fold(0, u64::saturating_add), proxy.state.connections);
    if accepting.is_empty() {
        obstacles.push("no other proxy is known to accept clients".to_owned());
    } else if room < clients {
        obstacles.push(format!(
            "it has {}, and the other proxies have room for {room}",
            counted(clients, "client")
        ));
    }
    obstacles
}
