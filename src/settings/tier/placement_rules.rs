//! The settings that decide on which backend a user is, as the ring compares them.

use crate::Config;
use crate::mail::serves_mail;
use crate::table::{Spec, TABLE};
use homing_core::placement_rules::{ConfiguredRules, Service, meaning};
use homing_wire::ring::PlacementRule;

/// Where a placement rule has an effect. Elsewhere its value is no difference.
#[derive(Clone, Copy)]
pub(crate) enum RuleScope {
    /// At Homing's own proxy. Dovecot's login processes look up the name that auth has made.
    Mail,
    /// Wherever users are placed.
    Placing,
    /// At a witness too, which passes its users on to a proxy that joins.
    Ring,
}

/// What the declaration of a placement rule adds.
#[derive(Clone, Copy)]
pub(crate) struct RuleSpec {
    pub scope: RuleScope,
    /// A digest that all ways to write the same value share.
    pub meaning: fn(&Config) -> u32,
}

/// A configuration that has been loaded has a valid template.
pub(crate) fn hash_meaning(config: &Config) -> u32 {
    let template = config.username_template();
    template.map_or(0, |template| meaning::of_template(&template))
}

impl Config {
    /// The placement rules that apply to this configuration's listeners.
    pub fn placement_rules(&self) -> ConfiguredRules {
        let service = self.role();
        let rule = |spec: &Spec| {
            let rule = spec.rule.filter(|rule| match rule.scope {
                RuleScope::Mail => serves_mail(self),
                RuleScope::Placing => service != Service::Witness,
                RuleScope::Ring => true,
            })?;
            let meaning = (rule.meaning)(self);
            Some(PlacementRule::new(spec.name, meaning, &spec.show(self)))
        };
        ConfiguredRules {
            service,
            rules: TABLE.iter().filter_map(rule).collect(),
        }
    }
}
