//! Proxies with health checks, and what they say of them.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::net::Ipv4Addr;
use std::os::unix::net::UnixStream;

use homing_kit::e2e::{PATIENCE, admin, wait_until};
use homing_kit::tier::{Builder, HEALTH_PORT, Proxy, Tier};

use super::backends::{Mock, PORTS};

/// Proxies that vote and kick nobody. They have neither backends nor checks yet.
pub fn proxies() -> Builder<()> {
    Tier::builder()
        .set("cores", "1")
        .set("log_level", "\"info\"")
        .set("kick_service", "\"none\"")
        .set("director_user_kick_delay", "\"0\"")
        .configure(|settings, _| settings.listen_unix("login", "login-socket"))
        .listener("health", HEALTH_PORT, "")
}

/// [`proxies`] that check mock backends by [`quick`].
pub fn checked_mocks(count: usize) -> Builder<Mock> {
    proxies().backends(count, Mock::start).append(&quick())
}

/// The check `imap`, which finds a fault within two seconds.
pub fn quick() -> String {
    format!(
        "[[health_check]]\nname = \"imap\"\nprotocol = \"imap\"\nport = {}\ninterval = \"1 s\"\n\
         timeout = \"1 s\"\nrise = 1\nfall = 2\n",
        PORTS.imap
    )
}

/// Waits until each proxy has a good vote of every proxy for a backend.
pub fn wait_votes<B, P: Proxy>(tier: &Tier<B, P>, backend: usize) {
    for proxy in &tier.proxies {
        wait_until("all proxies vote", PATIENCE, || {
            proxy.health(tier.backend_ip(backend), "imap").good as usize == tier.proxies.len()
        });
    }
}

/// What a row of HOMING-HEALTH says.
#[derive(Clone, Debug, Default)]
pub struct Health {
    pub state: String,
    pub failed: u32,
    pub good: u32,
    pub decision: String,
    pub reason: String,
    pub by: String,
    pub current_weight: u32,
    pub full_weight: u32,
    pub error: String,
    pub order: String,
    pub ordered_by: String,
}

impl<P: Proxy> Checker for P {}

/// Health at a proxy's admin socket.
pub trait Checker: Proxy {
    /// Says lines to the admin socket and hangs up, as poolmon does.
    fn say_and_leave(&self, lines: &str) {
        let mut stream = UnixStream::connect(self.site().path("admin")).unwrap();
        let text = format!("VERSION\tdirector-doveadm\t1\t0\n{lines}");
        stream.write_all(text.as_bytes()).unwrap();
    }

    /// Backends that are down, their weights and users.
    fn hosts(&self) -> BTreeMap<Ipv4Addr, (bool, u32, u64)> {
        let rows = admin::rows(&self.site().path("admin"), "HOST-LIST");
        let row = |row: Vec<String>| {
            let ip = row[0].parse().unwrap();
            let (weight, users) = (row[1].parse().unwrap(), row[2].parse().unwrap());
            (ip, (row[4] == "D", weight, users))
        };
        rows.into_iter().map(row).collect()
    }

    fn is_down(&self, ip: Ipv4Addr) -> bool {
        self.hosts()[&ip].0
    }

    fn down(&self) -> Vec<Ipv4Addr> {
        let hosts = self.hosts().into_iter();
        hosts.filter(|(_, host)| host.0).map(|(ip, _)| ip).collect()
    }

    /// What a check says of a backend.
    fn health(&self, ip: Ipv4Addr, check: &str) -> Health {
        let rows = admin::rows(&self.site().path("admin"), "HOMING-HEALTH");
        let ip = ip.to_string();
        let found = rows.iter().find(|row| row[0] == ip && row[2] == check);
        let Some(row) = found else {
            return Health::default();
        };
        let number = |at: usize| row[at].parse().unwrap();
        Health {
            state: row[3].clone(),
            failed: number(5),
            good: number(6),
            decision: row[8].clone(),
            reason: row[9].clone(),
            by: row[10].clone(),
            current_weight: number(11),
            full_weight: number(12),
            error: row[13].clone(),
            order: row[18].clone(),
            ordered_by: row[19].clone(),
        }
    }

    /// Whether everybody can log in, in its words.
    fn everybody(&self) -> String {
        let mut list = self
            .site()
            .admin_command(&["proxy", "list", "--local", "--json"]);
        let output = list.output().expect("homing");
        let tier: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
        tier["proxies"][0]["summary"]
            .as_str()
            .expect("a summary")
            .to_owned()
    }

    #[track_caller]
    fn wait_state(&self, ip: Ipv4Addr, check: &str, state: &str) {
        let what = format!("check {check} of {ip} is {state}");
        wait_until(&what, PATIENCE, || self.health(ip, check).state == state);
    }

    #[track_caller]
    fn wait_down(&self, ip: Ipv4Addr, down: bool) {
        let what = format!("{ip} is down: {down}");
        wait_until(&what, PATIENCE, || self.is_down(ip) == down);
    }
}
