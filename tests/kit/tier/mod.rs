//! Proxies before backends, on a loopback network of their own. A new test of whole processes starts here.
//! docs/testing.md has an example.
//!
//! Proxies and backends are numbered from 0. Proxy 0 has address 1 of the network, and backend 0 has address 11.

mod builder;
mod proxy;

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::Command;

use serde_json::Value;

use crate::e2e;
use crate::imap_backend::Backend;
use crate::standalone::client::Client;
use crate::standalone::homing::run;
use crate::standalone::{Homing, Site, wait_until};
pub use builder::{Builder, Member};
pub use proxy::Proxy;

pub const IMAP_PORT: u16 = 1143;
pub const LMTP_PORT: u16 = 1024;
pub const RING_PORT: u16 = 19_190;
pub const HEALTH_PORT: u16 = 19_192;
pub const IMAP_BACKEND_PORT: u16 = 10_143;
pub const LMTP_BACKEND_PORT: u16 = 10_024;

/// Running proxies of type `P` before backends of type `B`. Dropping the tier kills its processes.
pub struct Tier<B = Backend, P: Proxy = Homing> {
    // Fields are dropped from first to last, the site when all processes are gone.
    pub proxies: Vec<P>,
    pub backends: Vec<B>,
    /// The network, a directory for the files of the test, and the password of real Dovecots.
    pub site: e2e::Site,
    template: builder::Template,
}

impl Tier {
    /// Begins with one proxy that has an admin socket and an HTTP socket, and with no backend.
    pub fn builder() -> Builder<()> {
        Builder::new()
    }
}

impl<B, P: Proxy> Tier<B, P> {
    /// The settings of a proxy in a new directory, for a test that starts this proxy itself.
    pub fn settings(&self, proxy: usize) -> Site {
        self.template.settings(&self.site, proxy)
    }

    /// Waits until every running proxy has a neighbour, and is synced.
    pub fn wait_for_ring(&self) {
        let is_synced = |proxy: &P| proxy.ring_state().contains("synced=true alone=false");
        wait_until("the ring is whole", || self.proxies.iter().all(is_synced));
    }

    /// Waits until every running proxy has both of its neighbours.
    pub fn wait_for_neighbours(&self) {
        let has_both = |proxy: &P| !proxy.ring_state().contains("=none");
        wait_until("each proxy has both neighbours", || {
            self.proxies.iter().all(has_both)
        });
    }

    /// A file in the directory of the test, in which commands run.
    pub fn path(&self, name: &str) -> PathBuf {
        self.site.path().join(name)
    }

    /// The text of a file in the directory of the test. A missing file is empty.
    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    /// Waits until `homing status` at the first proxy has this text. A verdict may be a second old.
    #[track_caller]
    pub fn wait_status(&self, text: &str) {
        wait_until(text, || self.answer(0, &["status"]).contains(text));
    }

    pub fn proxy_ip(&self, proxy: usize) -> Ipv4Addr {
        self.template.proxy_ip(&self.site, proxy)
    }

    pub fn backend_ip(&self, backend: usize) -> Ipv4Addr {
        self.template.backend_ip(&self.site, backend)
    }

    /// A proxy as commands and logs name it: by its address in the ring.
    pub fn proxy(&self, proxy: usize) -> String {
        format!("{}:{RING_PORT}", self.proxy_ip(proxy))
    }

    /// A backend as commands and logs name it.
    pub fn backend(&self, backend: usize) -> String {
        self.backend_ip(backend).to_string()
    }

    pub fn imap(&self, proxy: usize) -> SocketAddr {
        (self.proxy_ip(proxy), IMAP_PORT).into()
    }

    pub fn lmtp(&self, proxy: usize) -> SocketAddr {
        (self.proxy_ip(proxy), LMTP_PORT).into()
    }

    /// An operator's command at a proxy, not yet started.
    pub fn command(&self, proxy: usize, words: &[&str]) -> Command {
        let mut command = self.proxies[proxy].site().admin_command(words);
        command.current_dir(self.site.path());
        command
    }

    /// Runs a command, and returns its exit status, its output and its errors. Several may run at once.
    pub fn run(&self, proxy: usize, words: &[&str]) -> (i32, String, String) {
        run(self.command(proxy, words))
    }

    /// Runs a command that must succeed, and returns its output followed by its warnings.
    #[track_caller]
    pub fn answer(&self, proxy: usize, words: &[&str]) -> String {
        let (status, output, errors) = self.run(proxy, words);
        assert_eq!(status, 0, "{words:?}: {output}{errors}");
        output + &errors
    }

    /// As [`Tier::answer`], with `--json`. The command must print one document, and no warning.
    #[track_caller]
    pub fn json(&self, proxy: usize, words: &[&str]) -> Value {
        let said = self.answer(proxy, &[words, &["--json"]].concat());
        serde_json::from_str(&said).expect(&said)
    }

    /// Runs a command at proxy 0 that must end with `status` and say `text`. Returns its output and its errors.
    #[track_caller]
    pub fn expect(&self, words: &[&str], status: i32, text: &str) -> String {
        let (found, output, errors) = self.run(0, words);
        let said = output + &errors;
        assert!(
            found == status && said.contains(text),
            "{words:?}: {found}: {said}"
        );
        said
    }

    /// The number of the backend to which a proxy has assigned a user, if it knows the user.
    #[track_caller]
    pub fn backend_of(&self, proxy: usize, user: &str) -> Option<usize> {
        let status = self.json(proxy, &["status", user]);
        let current = status[0]["current"].as_str()?;
        let number = (0..self.backends.len()).find(|number| self.backend(*number) == current);
        Some(number.expect("a backend of the tier"))
    }
}

/// Logins with the password of the built-in IMAP backends.
impl<P: Proxy> Tier<Backend, P> {
    /// Opens a session. The login must succeed.
    #[track_caller]
    pub fn log_in(&self, proxy: usize, user: &str) -> Client {
        Client::log_in(self.imap(proxy), user)
    }

    /// Returns the client and the response to its login. A backend's response ends with the backend's number.
    pub fn try_login(&self, proxy: usize, user: &str) -> (Client, String) {
        let (mut client, _) = Client::connect(self.imap(proxy));
        let response = client.ask(&format!("a LOGIN {user} secret"));
        (client, response)
    }

    /// Sends a login with the tag `a`, and does not wait for the response.
    pub fn begin_login(&self, proxy: usize, user: &str) -> Client {
        let (mut client, _) = Client::connect(self.imap(proxy));
        client.send(format!("a LOGIN {user} secret\r\n").as_bytes());
        client
    }
}

impl<B, P: Proxy> Drop for Tier<B, P> {
    /// Gives the logs to the site, which prints them after a failure, and otherwise searches them for its password.
    fn drop(&mut self) {
        for (number, proxy) in self.proxies.iter().enumerate() {
            let copy = self.path(&format!("homing-{number}.log"));
            fs::copy(proxy.site().path("log"), copy).expect("a copy of the log");
        }
    }
}
