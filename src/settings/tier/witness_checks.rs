//! A witness has no listeners from which default checks could follow. So the proxies tell it theirs.

use std::collections::BTreeSet;

use homing_wire::health::DefaultCheck;

use super::health::{new, only_alert_for_submission, protocol};
use crate::{CheckTls, Config, HealthCheck};

impl Config {
    /// What a witness is to check. Empty for a witness itself, and for a file with `[[health_check]]` tables.
    pub fn default_checks(&self) -> Vec<DefaultCheck> {
        if !self.has_usual_checks || self.is_witness() {
            return Vec::new();
        }
        let with_votes = self.health_checks.iter().filter(|check| check.failover);
        let told = with_votes.map(|check| DefaultCheck {
            protocol: check.protocol.name().to_owned(),
            port: check.port,
            tls: check.tls,
            haproxy: check.haproxy.unwrap_or(false),
            tag: check.tag.clone(),
        });
        told.collect()
    }

    /// The checks of this proxy after another one has `told` its default checks. Only a witness without
    /// `[[health_check]]` tables takes them.
    pub fn checks_after(&self, told: &[DefaultCheck]) -> Vec<HealthCheck> {
        if told.is_empty() || !self.has_usual_checks || !self.is_voting_witness() {
            return self.health_checks.clone();
        }
        let own_tags = BTreeSet::from_iter(told.iter().filter_map(|check| check.tag.clone()));
        let adopt = |told: &DefaultCheck| {
            let mut check = new(protocol(&told.protocol).ok()?, told.port);
            check.haproxy = Some(told.haproxy);
            self.adopt_tls(&mut check, told);
            match &told.tag {
                Some(tag) => check.name = format!("{}@{tag}", check.name),
                None => check.except_tags.clone_from(&own_tags),
            }
            check.tag.clone_from(&told.tag);
            Some(check)
        };
        let mut checks = Vec::from_iter(told.iter().filter_map(adopt));
        // A proxy of 1.1.0 tells its check of submission too.
        only_alert_for_submission(&mut checks);
        checks
    }

    /// Certificates are files of this machine. So they are verified and shown as the witness's own settings say.
    fn adopt_tls(&self, check: &mut HealthCheck, told: &DefaultCheck) {
        check.tls = told.tls;
        check.tls_policy = self.tls_policy();
        check.tls_certificate = self.certificate_for_backends();
        check.tls_verify = false;
        let mut own = self.health_checks.iter();
        if let Some(own) = own.find(|own| own.tag == told.tag && own.tls != CheckTls::No) {
            check.tls_verify = own.tls_verify;
            check.tls_ignores_dates = own.tls_ignores_dates;
            check.tls_ca.clone_from(&own.tls_ca);
            check.tls_trust.clone_from(&own.tls_trust);
            check.tls_name.clone_from(&own.tls_name);
            check.tls_policy.clone_from(&own.tls_policy);
            check.tls_certificate.clone_from(&own.tls_certificate);
        }
    }
}
