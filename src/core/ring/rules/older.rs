//! The placement rules of neighbours that send no RULES, as far as their SETTINGS line tells them.

use std::collections::BTreeSet;

use crate::pairs::Standbys;
use crate::placement_rules::{Contact, Peer, meaning};
use crate::ring::tier::TierState;
use crate::user_hash::Template;
use homing_wire::ring::{MemberId, PlacementRule, RingLevel, Settings, Stance};

/// SETTINGS has only a digest of the template. These are named in messages.
const USUAL_TEMPLATES: [&str; 6] = ["%Lu", "%Ln", "%Ld", "%u", "%n", "%d"];

/// The older proxies that this one is connected to. Each counts as serving, unless it is among the `drained`.
pub(super) fn peers(drained: &BTreeSet<MemberId>, tier: &TierState) -> Vec<Peer> {
    let connections = tier.mesh.connections().map(|(_, connection)| connection);
    let older = connections.filter(|connection| !connection.knows(RingLevel::RULES));
    let mut peers = Vec::from_iter(older.filter_map(|connection| {
        let proxy = connection.member()?;
        Some(Peer {
            proxy,
            stance: if drained.contains(&proxy) {
                Stance::Drained
            } else {
                Stance::Serving
            },
            contact: Contact::Heard,
            rules: rules(connection.exchange().settings?, tier),
        })
    }));
    peers.sort_by_key(|peer| peer.proxy);
    peers.dedup_by_key(|peer| peer.proxy);
    peers
}

fn rules(settings: Settings, tier: &TierState) -> Vec<PlacementRule> {
    let (hash, expiry) = (settings.username_hash, settings.user_expire);
    let template = USUAL_TEMPLATES.into_iter().find(|text| {
        Template::parse(text, &|_| None).is_ok_and(|usual| meaning::of_template(&usual) == hash)
    });
    let separator = settings.master_user_separator;
    let mut rules = vec![
        PlacementRule::new("director_user_expire", expiry, &format!("{expiry} s")),
        PlacementRule::new("director_username_hash", hash, template.unwrap_or("?")),
        PlacementRule::new(
            "auth_master_user_separator",
            meaning::of_separator(separator),
            &String::from_iter(separator.map(char::from)),
        ),
    ];
    // The digest tells the standbys only if they are ours, or none.
    let known = [tier.standbys(), &Standbys::new()].map(|standbys| tier.standby_rule(standbys));
    let mut known = known.into_iter();
    rules.extend(known.find(|rule| rule.meaning == settings.standbys));
    rules
}
