//! The certificates that backends show to health checks with TLS.

use std::collections::{BTreeMap, BTreeSet};

use homing_certificates::watch::{CertificateInUse, CertificateWatch, Impact, Purpose, Reporter};
use homing_core::health::Probe;
use homing_core::snapshot::Snapshot;
use homing_settings::HealthCheck;
use homing_tls::inspection::Inspection;
use homing_wire::identity::BackendId;

/// What each backend has shown last, by the number of the check.
#[derive(Default)]
pub(super) struct ShownCertificates {
    shown: BTreeMap<(BackendId, usize), Vec<CertificateInUse>>,
    /// A probe with TLS has ended since the last report.
    has_news: bool,
}

impl ShownCertificates {
    /// Takes the chain of a probe that has ended.
    pub fn note(&mut self, probe: Probe, check: &HealthCheck, inspection: &Inspection) {
        let of_logins = check
            .tls_trust
            .as_ref()
            .and_then(|trust| trust.ca_file.as_deref());
        let ca_file = check.tls_ca.as_deref().or(of_logins);
        let shown = CertificateInUse::shown_by(
            probe.backend,
            inspection,
            Purpose::Backend,
            Impact::Operations,
            ca_file,
        );
        if !shown.is_empty() {
            self.shown.insert((probe.backend, probe.check), shown);
        }
        self.has_news = true;
    }

    /// Forgets everything, for when the numbers of the checks change.
    pub fn clear(&mut self, watch: &CertificateWatch) {
        self.shown.clear();
        watch.report(Reporter::HealthChecks, Vec::new());
    }

    /// Reports the certificates of the backends that are up, if anything has changed.
    pub fn report(&mut self, snapshot: &Snapshot, watch: &CertificateWatch) {
        let count = self.shown.len();
        if count > 0 {
            let up = snapshot
                .backends
                .iter()
                .flatten()
                .filter(|backend| !backend.shown.down);
            let up = BTreeSet::from_iter(up.map(|backend| backend.id));
            self.shown.retain(|(backend, _), _| up.contains(backend));
        }
        if std::mem::take(&mut self.has_news) || self.shown.len() < count {
            watch.report(
                Reporter::HealthChecks,
                self.shown.values().flatten().cloned().collect(),
            );
        }
    }
}
