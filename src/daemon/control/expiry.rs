//! Warns in the log of certificates whose renewal is overdue, and reports those of the ring and of HTTP.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use super::Shared;
use crate::tasks::next_period;
use homing_certificates::watch::{CertificateInUse, Impact, Purpose, Reporter};
use homing_cluster::ring_tls::Certificates;
use homing_core::{Mono, Wall};
use homing_os::clock;
use homing_tls::certificate_date;

/// How often the dates are compared with the clock.
const PAUSE: Duration = Duration::from_secs(2);
/// A warning is repeated after this time.
const REPEAT_AFTER: u64 = 86_400 * Mono::SECOND;

impl Shared {
    /// Reports the certificates of the `ring` and of HTTP. Call it when a configuration has come into force.
    pub(super) fn report_certificates(&self, ring: Option<&Certificates>) {
        let ring = ring.into_iter().flat_map(Certificates::in_use).cloned();
        let http = self.http_credentials.load().certificate.clone();
        self.own
            .tls
            .watch
            .report(Reporter::Configuration, ring.chain(http).collect());
    }
}

/// Until the end: logs each overdue certificate once a day, and at its expiry.
pub(super) async fn warn_daily(shared: Rc<Shared>) {
    let mut logged = BTreeMap::<String, Mono>::new();
    while !shared.stop.get() {
        let now = clock::mono();
        logged.retain(|_, at| now.since(*at) < REPEAT_AFTER);
        for certificate in shared.own.tls.watch.list() {
            let Some(line) = warning(&certificate, clock::real()) else {
                continue;
            };
            logged.entry(line).or_insert_with_key(|line| {
                match certificate.impact {
                    Impact::None => tracing::info!("{line}, which stops nothing"),
                    _ => tracing::warn!("{line}: renew it (docs/guides/tls.md)"),
                }
                now
            });
        }
        next_period(PAUSE).await;
    }
}

fn warning(certificate: &CertificateInUse, now: Wall) -> Option<String> {
    let CertificateInUse {
        purpose, expiry, ..
    } = certificate;
    if expiry.has_unreadable_dates && *purpose != Purpose::Mail {
        let purpose = purpose.name();
        return Some(format!(
            "the {purpose} certificate {certificate} has unreadable dates"
        ));
    }
    let has_expired = expiry.expires < now;
    // The ring thread and the status of the certificates for mail clients have lines of their own.
    let is_logged_elsewhere =
        *purpose == Purpose::Ring || (*purpose == Purpose::Mail && has_expired);
    if now < expiry.renew_by || is_logged_elsewhere {
        return None;
    }
    let verb = if has_expired { "expired" } else { "expires" };
    let date = certificate_date(expiry.expires.0);
    Some(format!(
        "the {} certificate {certificate} {verb} on {date}",
        purpose.name()
    ))
}
