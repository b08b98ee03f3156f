//! Two Postfixes, two proxies in a ring, and three Dovecots behind taps. Postfix and the proxies have the lines of
//! docs/guides/delivery.md.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Stdio};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use homing_kit::e2e::config::Ports;
use homing_kit::manual::block;
use homing_kit::standalone::{self, line::Line};
use homing_kit::tier::Tier;

use super::taps::{Service, Taps};
use homing_kit::e2e::{
    self, BACKENDS, Case, DirectorKind, DirectorPlacement, DirectorTierSpec, Dovecot, LoginMode,
    PATIENCE, PostfixInstance, Site, Version, admin, backend_address, wait_until,
};

const DOVECOTS: Ports = Ports::at(10_000);
const TAPS: Ports = Ports::at(20_000);
const VERSIONS: [Version; 3] = [Version::V23, Version::V24, Version::V23];
/// Deferred mail is tried again within seconds, not minutes.
const IMPATIENT: &str = "
mynetworks = 127.0.0.0/8
smtpd_peername_lookup = no
in_flow_delay = 0
minimal_backoff_time = 1s
maximal_backoff_time = 1s
queue_run_delay = 1s
";

/// The way of a mail: from the MTAs through the tier to the taps before its backends.
pub struct MailPath {
    // Dropped from first to last.
    pub mtas: [PostfixInstance; 2],
    pub tier: Tier<Dovecot, Line>,
    pub taps: Arc<Taps>,
}

pub fn mta_address(site: &Site, number: usize) -> SocketAddr {
    (site.address([41, 42][number]), 2525).into()
}

/// Each prefers another proxy, as the page advises.
fn start_mta(tier: &Tier<Dovecot, Line>, number: usize) -> PostfixInstance {
    let [first, second] = [number, 1 - number].map(|it| tier.proxy_ip(it).to_string());
    let lines = block("docs/guides/delivery.md", "postfix", "virtual_transport");
    let lines = lines
        .replace(", [10.1.0.4]:24", "")
        .replace("10.1.0.2", &first);
    // The name stands in its Received header, and so tells which address the later headers must have.
    let own = mta_address(&tier.site, number).ip();
    let identity = format!("lmtp_bind_address = {own}\nmail_name = mta-{own}\n");
    let settings = lines.replace("10.1.0.3", &second) + IMPATIENT + &identity;
    let servers = [(mta_address(&tier.site, number), "")];
    PostfixInstance::start(&tier.site, &format!("mta{number}"), &settings, &servers)
}

impl MailPath {
    pub fn start() -> MailPath {
        let taps = Arc::default();
        let tier = Tier::builder()
            .proxies(2)
            .backends(BACKENDS.len(), |site, number| {
                start_backend(site, &taps, number)
            })
            .listener("imap", 143, "")
            .set("log_level", "\"info\"")
            .set("director_user_kick_delay", "0")
            .set("imap_backend_port", &TAPS.imap.to_string())
            .set("lmtp_backend_port", &TAPS.lmtp.to_string())
            .set("health_slow_start", "0")
            .set("health_relapse_wait", "0")
            // Only a kill fails a check of TCP. A busy machine could fail any other, and a failover may double mail.
            .tcp_check(DOVECOTS.imap, "fall = 2\nrise = 1")
            .configure(|site, proxy| {
                let own = proxy.ip.to_string();
                let lmtp = block("docs/guides/delivery.md", "toml", ":24").replace('*', &own);
                site.set("login_source_ips", &format!("{own:?}"))
                    .append(&lmtp.replace("10.3.0.0/24", "127.0.0.0/8"))
            })
            .start_upgradable();
        let mtas = [0, 1].map(|number| start_mta(&tier, number));
        let path = MailPath { mtas, tier, taps };
        path.wait_ring();
        path
    }

    /// Whether both proxies have a row like this in their answer.
    fn both_list(&self, command: &str, is_it: impl Fn(&[String]) -> bool) -> bool {
        self.tier.proxies.iter().all(|proxy| {
            let rows = admin::try_rows(&proxy.site.path("admin"), command);
            rows.unwrap_or_default().iter().any(|row| is_it(row))
        })
    }

    pub fn wait_ring(&self) {
        wait_until("the ring is synced", PATIENCE, || {
            let has = |state| self.both_list("DIRECTOR-LIST", |row| row[4] == state);
            has("synced") && has("ring synced")
        });
    }

    /// `state` is `U` or `D`.
    pub fn wait_backend(&self, number: usize, state: &str) {
        let address = self.tier.backend(number);
        wait_until(&format!("{address} is {state}"), PATIENCE, || {
            self.both_list("HOST-LIST", |row| row[0] == address && row[4] == state)
        });
    }

    /// Makes all mails that the MTAs still have due, and counts them. Postfix postpones a mail by a minute if its retry
    /// comes while it is "still being delivered", which the short backoff provokes.
    pub fn flush_queues(&self) -> usize {
        let queues = ["deferred", "incoming", "active"];
        let of_mta = |mta| queues.map(|queue| self.tier.path(&format!("mta{mta}/spool/{queue}")));
        (0..2).flat_map(of_mta).map(|it| make_due(&it)).sum()
    }

    /// Begins an operator's command.
    pub fn begin(&self, proxy: usize, words: &[&str]) -> RunningCommand {
        let mut command = self.tier.command(proxy, words);
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        standalone::homing::end_with_us(&mut command);
        RunningCommand(command.spawn().expect("homing"))
    }

    /// Starts a backend that was killed. Its locks would keep mailboxes closed for two minutes.
    pub fn restart_backend(&mut self, number: usize) {
        remove_locks(&self.tier.path(&format!("{}.mail", BACKENDS[number])));
        self.tier.backends[number].run();
    }
}

pub struct RunningCommand(Child);

impl RunningCommand {
    /// Waits for its success.
    #[track_caller]
    pub fn finish(mut self) {
        standalone::homing::wait_end(&mut self.0);
        let output = self.0.wait_with_output().expect("its output");
        assert!(output.status.success(), "{output:?}");
    }
}

/// Each has its own storage, so a user's mail is the sum of all.
fn start_backend(site: &Site, taps: &Arc<Taps>, number: usize) -> Dovecot {
    let case = Case {
        director: DirectorKind::Homing,
        proxy: VERSIONS[number],
        backends: VERSIONS[number],
        mode: LoginMode::ManyPerProcess,
        placement: DirectorPlacement::Standalone,
    };
    let address = backend_address(site, number);
    for (service, ports) in [
        (Service::Imap, [TAPS.imap, DOVECOTS.imap]),
        (Service::Lmtp, [TAPS.lmtp, DOVECOTS.lmtp]),
    ] {
        taps.serve(service, number, ports.map(|port| (address, port).into()));
    }
    let (spec, no_relay) = (DirectorTierSpec::new(case, Vec::new()), (address, 1).into());
    e2e::start_backend(site, &spec, number, DOVECOTS, no_relay)
}

/// Dates all files at or below a path back, and counts them. One may just have moved on.
fn make_due(path: &Path) -> usize {
    if let Ok(entries) = fs::read_dir(path) {
        return entries.flatten().map(|it| make_due(&it.path())).sum();
    }
    let _ = fs::File::open(path).and_then(|file| file.set_modified(UNIX_EPOCH));
    1
}

fn remove_locks(storage: &Path) {
    let mailboxes = fs::read_dir(storage).expect("a storage").flatten();
    let files = mailboxes.flat_map(|it| fs::read_dir(it.path())).flatten();
    for path in files.flatten().map(|file| file.path()) {
        let ending = path.extension().unwrap_or_default();
        if ending == "lock" || ending == "newlock" {
            fs::remove_file(path).expect("root may");
        }
    }
}
