//! What the dashboard draws: logins and latencies, looked at every two seconds, and changes of backends,
//! no matter who made them.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{MissedTickBehavior, interval, sleep};

use super::{App, scrape};
use homing_api::http::backend_events::changes;
use homing_api::http::history::{self, STEP, Totals};
use homing_os::clock;
use homing_settings::mail::serves_mail;

/// Keeps the number of descriptors fresh on kernels that do not count them. It has a task of its own, since a listing
/// may take seconds.
pub(super) async fn count_descriptors(app: Arc<App>) {
    loop {
        sleep(Duration::from_secs(STEP)).await;
        let app = Arc::clone(&app);
        // It fails only when the runtime ends.
        let _ =
            tokio::task::spawn_blocking(move || app.descriptors.refresh(app.connections())).await;
    }
}

/// Takes samples for the history, for ever.
pub(super) async fn run(app: Arc<App>) {
    let mut tick = interval(Duration::from_secs(STEP));
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut before = app.daemon.user_table.snapshot();
    loop {
        tick.tick().await;
        if let Ok(counted) = scrape::counted(&app).await {
            let mail = &app.daemon.mail.counts;
            let bands = history::bands(serves_mail(&app.daemon.user_table.config().load()));
            let totals = Totals::of(
                &counted.sum,
                &mail.timer.read(None),
                mail.failed_logins(),
                bands,
            );
            app.history.lock().add(clock::real(), clock::mono(), totals);
        }
        let now = app.daemon.user_table.snapshot();
        if now.generation != before.generation {
            for (level, text) in changes(&before, &now, &app.daemon.health.marks()) {
                app.daemon.ring_history.lock().add(
                    clock::real(),
                    clock::mono(),
                    level,
                    "backend",
                    text,
                );
            }
            before = now;
        }
    }
}
