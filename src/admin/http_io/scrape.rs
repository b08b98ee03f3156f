//! A scrape: it asks each part of the process for its metrics.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::call::{Call, blocking};
use super::{App, process};
use homing_api::http::logins::Logins;
use homing_api::http::metrics;
use homing_api::http::problem::Problem;
use homing_api::operator::Conversation;
use homing_api::rows;
use homing_core::stats::{Counted, Stats};
use homing_os::clock;
use homing_wire::admin::Command;
use homing_wire::metrics::{Exposition, Format, Kind};

/// What the cores counted. Waits for them, on another thread. One that does not answer in time is told as it was
/// the last time: a counter that goes back looks to Prometheus like a new process, and its return like news.
pub(super) async fn counted(app: &Arc<App>) -> Result<Counted, Problem> {
    let cores = Arc::clone(&app.daemon.cores);
    let counted = blocking(move || cores.counted()).await?;
    Ok(completed(&mut app.counted.lock(), counted))
}

fn completed(last: &mut BTreeMap<usize, Stats>, counted: Counted) -> Counted {
    last.extend(counted.by_core);
    let of = |(&core, stats): (&usize, &Stats)| (core, stats.clone());
    Counted::new(last.iter().map(of).collect())
}

/// Whether everybody can log in. Waits for the ring thread, on another thread.
pub(super) async fn logins(app: &Arc<App>) -> Result<Logins, Problem> {
    let daemon = Arc::clone(&app.daemon);
    let facts = blocking(move || daemon.login_facts()).await?;
    Ok(Logins::of(&facts, clock::real()))
}

/// The text of all metrics. It walks neither the sessions nor the user table.
pub(super) async fn scrape(call: &Call, format: Format) -> Result<String, Problem> {
    let app = Arc::clone(&call.app);
    let (counted, logins) = (counted(&app).await?, logins(&app).await?);
    let mut proxy = call.proxy().await?;
    let peers = proxy.rows(&Command::DirectorList { tls: true }).await?;
    let drains = proxy.rows(&Command::DrainList).await?;
    let health = proxy.rows(&Command::HealthList).await?;
    let verdict = proxy.recent_verdict().await;
    let write = move || {
        let mut text = Exposition::new(format);
        let out = &mut text;
        out.family(
            "homing_build_info",
            Kind::Gauge,
            "The running version, and its commit.",
        );
        let (version, commit) = (homing_os::release::VERSION, homing_os::release::commit());
        out.sample(&[("version", version), ("commit", commit)], true);
        let snapshot = app.daemon.user_table.snapshot();
        let users = app
            .daemon
            .user_table
            .counted_per_backend(snapshot.backends.len());
        metrics::verdict::write_metrics(verdict.as_deref(), out);
        metrics::logins::write_metrics(&logins, verdict.as_deref(), out);
        counted.write_metrics(out);
        app.daemon.user_table.failures.lock().write_metrics(out);
        write_user_table(&app, out);
        metrics::backends::write_metrics(&rows::hosts(&snapshot, &users), &drains, out);
        metrics::health::write_metrics(&health, out);
        metrics::ring::write_metrics(&snapshot, &peers, out);
        app.daemon.ring_history.lock().counts().write_metrics(out);
        app.daemon.mail.write_metrics(out);
        app.daemon.user_map.write_metrics(out);
        app.write_metrics(out);
        homing_os::metrics::write_metrics(out);
        let cores = counted.by_core.iter().map(|it| it.0);
        process::write_metrics(
            app.started,
            app.descriptors.get(app.connections()),
            cores,
            out,
        );
        text.finish()
    };
    blocking(write).await
}

fn write_user_table(app: &App, out: &mut Exposition) {
    let help = "Users in the user table, including those that are about to expire.";
    out.gauge("homing_users", help, app.daemon.user_table.users());
    let help = "Maximum size of the user table (user_table_limit).";
    out.gauge(
        "homing_users_limit",
        help,
        app.daemon.user_table.config().load().user_table_limit,
    );
    let help = "Memory of the user table.";
    out.gauge(
        "homing_user_table_bytes",
        help,
        app.daemon.user_table.memory(),
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_core_that_does_not_answer_keeps_its_counts() {
        let told = |core, created| {
            let stats = Stats {
                created,
                ..Stats::default()
            };
            (core, stats)
        };
        let mut last = BTreeMap::new();
        let both = Counted::new(vec![told(0, 5), told(1, 7)]);
        assert_eq!(completed(&mut last, both).sum.created, 12);
        let one = completed(&mut last, Counted::new(vec![told(1, 8)]));
        assert_eq!((one.sum.created, one.by_core.len()), (13, 2));
    }
}
