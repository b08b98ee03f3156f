//! RULES. The simulator has the rings of several such proxies.

use super::scripted::{Scripted, Setup, from, whole};
use super::*;
use crate::pairs::Standbys;
use crate::placement_rules::{ConfiguredRules, RulesGate, Service, meaning};
use homing_wire::ring::{PlacementRule, RingLevel};

fn rules(expiry: u32, domain: &str) -> ConfiguredRules {
    ConfiguredRules {
        service: Service::Mail,
        rules: vec![
            PlacementRule::new("director_user_expire", expiry, &format!("{expiry} s")),
            PlacementRule::new("auth_default_domain", meaning::of_domain(domain), domain),
        ],
    }
}

fn serving_between_homing() -> (Scripted, ConnId, ConnId) {
    let (mut s, left, right) = whole(&Setup::default());
    for id in [left, right] {
        s.ring
            .tier
            .mesh
            .connection_mut(id)
            .pretend_level(RingLevel::OWN);
    }
    s.ring.enable_rules(rules(900, ""));
    (s, left, right)
}

/// The line of a serving .31 that tells only its expiry.
fn expiry_line(number: u32, expiry: u32) -> String {
    let rule = format!("5\tdirector_user_expire\t{expiry}\t{expiry}\t{expiry} s");
    from("RULES", 31, number, &rule)
}

#[test]
fn only_what_a_neighbour_tells_is_a_difference() {
    let (mut s, left, _) = serving_between_homing();
    let accepts = |s: &Scripted, new| s.ring.check_rules(&new, &Standbys::new()).is_ok();
    s.say(left, &expiry_line(7, 900));
    assert!(accepts(&s, rules(900, "example.org")) && !accepts(&s, rules(600, "")));

    s.say(left, &expiry_line(8, 600));
    let logged = s.events.last().unwrap().to_string();
    assert!(
        logged.contains("(\"900 s\" here, \"600 s\" there)"),
        "{logged}"
    );
    assert_eq!(s.ring.view().rules.differences.len(), 1);
    assert_eq!(s.ring.snapshot().rules_gate, RulesGate::Open);
    assert!(accepts(&s, rules(900, "")) && accepts(&s, rules(600, "")));
}

#[test]
fn a_line_goes_on_once_and_ours_is_repeated_only_while_rules_differ() {
    let (mut s, left, right) = serving_between_homing();
    let sent = |s: &mut Scripted| {
        Vec::from_iter(
            s.all(right)
                .into_iter()
                .filter(|line| line.starts_with("RULES")),
        )
    };
    for number in [7, 7, 6] {
        s.say(left, &expiry_line(number, 900));
    }
    s.pass(2);
    assert_eq!(sent(&mut s), [expiry_line(7, 900)]);
    s.say(left, &expiry_line(8, 600));
    assert_eq!(sent(&mut s).len(), 2);
    s.pass(1);
    assert_eq!(sent(&mut s).len(), 1);
}

#[test]
fn a_former_witness_waits_for_other_rules() {
    for last_line in ["0", "0\tclients\t0\t0\tnone"] {
        let mut s = Scripted::started(&Setup::default());
        s.ring.enable_rules(ConfiguredRules {
            service: Service::Lookups,
            ..rules(900, "")
        });
        let right = s.answered(33);
        let peer = s.ring.tier.mesh.connection_mut(right);
        peer.pretend_level(RingLevel::OWN);
        s.say(
            right,
            &from("RULES", 33, 7, "5\tauth_default_domain\t1\t1\tx"),
        );
        s.say(right, &from("RULES", 32, 7, last_line));
        assert_eq!(
            s.ring.snapshot().rules_gate,
            RulesGate::Blocked,
            "{last_line}"
        );
    }
}

#[test]
fn the_digests_that_other_releases_compare_stay() {
    assert_eq!(meaning::of_domain("Example.ORG"), 2690200287);
    assert_eq!(meaning::of_delimiters("-+-"), 1920381923);
    assert_eq!(meaning::of_translation("%.%@Aa#X"), 1460565843);
}
