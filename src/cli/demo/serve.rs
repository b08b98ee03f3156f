//! `--serve`: after the tour the tier goes on under light load, for a look at the dashboard and for trying commands.

use std::path::Path;
use std::thread;
use std::time::Duration;

use super::client::{PASSWORD, deliver};
use super::dashboard::Dashboard;
use super::error::{DemoError, cannot};
use super::load::{self, LIGHT_USERS};
use super::tier::Tier;
use super::tour::ANN;
use crate::shell;
use homing_os::threads::{self, Cpus};

/// Between two deliveries, and between two runs of the load generator.
const PAUSE: Duration = Duration::from_secs(1);
const MAIL: &str = "Subject: News\r\n\r\nThe demo delivers a mail each second.\r\n";

/// Says how to reach the tier, and keeps up the load until the process ends.
///
/// Nothing is checked any more: the operator may disable backends and drain proxies.
pub(super) fn run(tier: &Tier, dashboard: &Dashboard) -> Result<(), DemoError> {
    let plan = load::light_plan(tier);
    let log_in = move || {
        loop {
            let _ = loadgen::run(&plan, |_| {});
            thread::sleep(PAUSE);
        }
    };
    threads::spawn::<()>("demo-load", Cpus::All, log_in).map_err(cannot("start a thread"))?;
    print_directions(tier, dashboard);
    let recipients = (0..LIGHT_USERS).map(load::user_name).cycle();
    for (recipient, proxy) in recipients.zip(tier.proxies().iter().cycle()) {
        let _ = deliver(proxy.lmtp(), &recipient, MAIL);
        thread::sleep(PAUSE);
    }
    Ok(())
}

fn print_directions(tier: &Tier, dashboard: &Dashboard) {
    let [proxy, ..] = tier.proxies();
    // After `cargo run` there is no `homing` in PATH.
    let program = std::env::args_os().next().unwrap_or("homing".into());
    println!("\nAll checks passed. The tier goes on under light load, until you press Ctrl-C.");
    println!("   Dashboard  http://{}/", dashboard.address());
    println!("   Its token  {}", dashboard.token());
    println!(
        "   Commands   {} -c {} status",
        shell::word(Path::new(&program)),
        shell::word(&proxy.config())
    );
    println!(
        "   A client   curl -u {ANN}:{PASSWORD} 'imap://{}/INBOX;MAILINDEX=1'",
        proxy.imap()
    );
}
