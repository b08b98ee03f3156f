//! Two Postfixes, two proxies in a ring, and three Dovecots behind taps. Postfix and the proxies have the lines of
//! docs/guides/delivery.md.

use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use homing_kit::e2e::config::Ports;
use homing_kit::manual::block;
use homing_kit::standalone::{self, line::Line};

use super::taps::{Service, Taps};
use homing_kit::e2e::{
    self, BACKENDS, Case, DirectorKind, DirectorPlacement, Dovecot, HOMING, LoginMode, PATIENCE,
    PostfixInstance, Site, TierSpec, Version, admin, backend_address, wait_until,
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

pub struct Tier {
    // Dropped from first to last.
    pub mtas: Vec<PostfixInstance>,
    pub proxies: Vec<Line>,
    pub backends: Vec<Dovecot>,
    pub taps: Arc<Taps>,
    pub site: Site,
}

impl Tier {
    pub fn start() -> Tier {
        let (site, taps) = (Site::new(), Arc::default());
        let backends = (0..BACKENDS.len()).map(|number| start_backend(&site, &taps, number));
        let mut tier = Tier {
            mtas: Vec::new(),
            proxies: Vec::new(),
            backends: backends.collect(),
            taps,
            site,
        };
        tier.proxies = [0, 1].map(|number| tier.start_proxy(number)).into();
        tier.mtas = [0, 1].map(|number| tier.start_mta(number)).into();
        for proxy in &tier.proxies {
            proxy.hear("READY=1");
        }
        tier.wait_ring();
        tier
    }

    pub fn proxy_address(&self, number: usize) -> IpAddr {
        self.site.address([21, 22][number]).into()
    }

    pub fn mta_address(&self, number: usize) -> SocketAddr {
        (self.site.address([41, 42][number]), 2525).into()
    }

    pub fn backend_address(&self, number: usize) -> String {
        backend_address(&self.site, number).to_string()
    }

    /// It waits for nothing: a proxy is ready only when it has met the other.
    pub fn start_proxy(&self, number: usize) -> Line {
        let [own, first, second] = [number, 0, 1].map(|it| self.proxy_address(it));
        let backends = [0, 2].map(|it| self.backend_address(it)).join("-");
        let lmtp = block("docs/guides/delivery.md", "toml", ":24").replace('*', &own.to_string());
        let site = standalone::Site::new().alone();
        // Only a kill fails a check of TCP. A busy machine could fail any other, and a failover may double mail.
        let (admin, checked) = (site.path("admin"), DOVECOTS.imap);
        let site = site
            .set("user", "\"nobody\"")
            .set("cores", "2")
            .set("log_level", "\"info\"")
            .set("director_servers", &format!("\"{first} {second}\""))
            .set("director_mail_servers", &format!("{backends:?}"))
            .set("director_user_kick_delay", "0")
            .set("login_source_ips", &format!("\"{own}\""))
            .set("imap_backend_port", &TAPS.imap.to_string())
            .set("lmtp_backend_port", &TAPS.lmtp.to_string())
            .set("health_slow_start", "0")
            .set("health_relapse_wait", "0")
            .append(&lmtp.replace("10.3.0.0/24", "127.0.0.0/8"))
            .append(&format!(
                "[[listener]]\ntype = \"admin\"\npath = {admin:?}\n\
                 [[listener]]\ntype = \"ring\"\naddress = \"{own}:9090\"\n\
                 [[listener]]\ntype = \"health\"\naddress = \"{own}:9092\"\n\
                 [[listener]]\ntype = \"imap\"\naddress = \"{own}:143\"\n\
                 [[health_check]]\nprotocol = \"tcp\"\nport = {checked}\nfall = 2\nrise = 1\ninterval = \"1 s\"\n"
            ));
        let command = site.command();
        Line::begin(site, command)
    }

    /// Each prefers another proxy, as the page advises.
    fn start_mta(&self, number: usize) -> PostfixInstance {
        let [first, second] = [number, 1 - number].map(|it| self.proxy_address(it).to_string());
        let lines = block("docs/guides/delivery.md", "postfix", "virtual_transport");
        let lines = lines.replace("10.1.0.2", &first);
        let settings = lines.replace("10.1.0.3", &second) + IMPATIENT;
        let servers = [(self.mta_address(number), "")];
        PostfixInstance::start(&self.site, &format!("mta{number}"), &settings, &servers)
    }

    /// Whether both proxies have a row like this in their answer.
    fn both_list(&self, command: &str, is_it: impl Fn(&[String]) -> bool) -> bool {
        self.proxies.iter().all(|proxy| {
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
        let address = self.backend_address(number);
        wait_until(&format!("{address} is {state}"), PATIENCE, || {
            self.both_list("HOST-LIST", |row| row[0] == address && row[4] == state)
        });
    }

    /// Makes all mails that the MTAs still have due, and counts them. Postfix postpones a mail by a minute if its retry
    /// comes while it is "still being delivered", which the short backoff provokes.
    pub fn flush_queues(&self) -> usize {
        let queues = ["deferred", "incoming", "active"];
        let of_mta =
            |mta| queues.map(|queue| self.site.path().join(format!("mta{mta}/spool/{queue}")));
        (0..2).flat_map(of_mta).map(|it| make_due(&it)).sum()
    }

    /// Begins an operator's command.
    pub fn begin(&self, proxy: usize, words: &[&str]) -> RunningCommand {
        let mut command = Command::new(HOMING);
        let admin = self.proxies[proxy].site.path("admin");
        command.args(words).arg("-a").arg(admin);
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        standalone::homing::end_with_us(&mut command);
        RunningCommand(command.spawn().expect("homing"))
    }

    /// Starts a backend that was killed. Its locks would keep mailboxes closed for two minutes.
    pub fn restart_backend(&mut self, number: usize) {
        remove_locks(&self.site.path().join(format!("{}.mail", BACKENDS[number])));
        self.backends[number].run();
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
    let (spec, no_relay) = (TierSpec::new(case, Vec::new()), (address, 1).into());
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
