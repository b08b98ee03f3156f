//! Starts the backends of a tier, writes the settings of its proxies, and starts these.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};

use super::{HEALTH_PORT, IMAP_BACKEND_PORT, IMAP_PORT, LMTP_BACKEND_PORT, LMTP_PORT, RING_PORT};
use super::{Proxy, Tier};
use crate::e2e::{self, Dovecot, LoginMode, Version, backend_address};
use crate::imap_backend::{Backend, OFFER};
use crate::standalone::Site;
use crate::standalone::homing::{open_to_all, without_root};
use crate::standalone::line::Line;

/// Collects the backends and the settings of a [`Tier`], and starts its proxies. The configuration follows the order
/// of the calls, so a later value replaces an earlier one.
#[must_use]
pub struct Builder<B> {
    backends: Vec<B>,
    site: e2e::Site,
    template: Template,
}

impl Builder<()> {
    pub(super) fn new() -> Self {
        Builder {
            backends: Vec::new(),
            site: e2e::Site::unprivileged(),
            template: Template {
                proxies: 1,
                backends: 0,
                addresses: None,
                steps: Vec::new(),
            },
        }
    }

    /// Starts built-in IMAP backends, and lets the proxies serve IMAP.
    pub fn imap_backends(self, count: usize) -> Builder<Backend> {
        let start = |site: &e2e::Site, number| {
            let address = (backend_address(site, number), IMAP_BACKEND_PORT);
            Backend::start(address.into(), OFFER, number)
        };
        self.backends(count, start).imap()
    }

    /// Starts a real Dovecot for each version, as [`e2e::start_dovecot`] does. Needs root.
    pub fn dovecots(self, versions: &[Version]) -> Builder<Dovecot> {
        self.backends(versions.len(), |site, number| {
            let mode = LoginMode::ManyPerProcess;
            e2e::start_dovecot(site, number, versions[number], mode, str::to_owned)
        })
    }

    /// Starts backends of any kind. `start` gets the number of each, which must listen at its [`backend_address`].
    pub fn backends<B>(self, count: usize, start: impl Fn(&e2e::Site, usize) -> B) -> Builder<B> {
        let backends = (0..count).map(|number| start(&self.site, number)).collect();
        self.running_backends(backends)
    }

    /// Takes backends that the test has started on [`Builder::site`].
    pub fn running_backends<B>(self, backends: Vec<B>) -> Builder<B> {
        Builder {
            template: Template {
                backends: backends.len(),
                ..self.template
            },
            backends,
            site: self.site,
        }
    }
}

impl<B> Builder<B> {
    /// The network and the directory, for what must be there before the proxies start.
    pub fn site(&self) -> &e2e::Site {
        &self.site
    }

    /// Two proxies or more form a ring.
    pub fn proxies(mut self, count: usize) -> Self {
        self.template.proxies = count;
        self
    }

    /// For hosts in network namespaces: the address of each proxy and of each backend, by its number.
    pub fn addresses(mut self, proxy: AddressOf, backend: AddressOf) -> Self {
        self.template.addresses = Some(Addresses { proxy, backend });
        self
    }

    /// Changes the settings of each proxy in any way. The other methods for settings are short forms of this one.
    pub fn configure(
        mut self,
        step: impl Fn(Site, &Member<'_>) -> Site + Send + Sync + 'static,
    ) -> Self {
        self.template.steps.push(Box::new(step));
        self
    }

    /// Sets a key at all proxies. `value` is TOML, so a string needs its quotes.
    pub fn set(self, key: &str, value: &str) -> Self {
        let (key, value) = (key.to_owned(), value.to_owned());
        self.configure(move |settings, _| settings.set(&key, &value))
    }

    /// Leaves out a key that the builder sets, such as `user`.
    pub fn unset(self, key: &'static str) -> Self {
        self.configure(move |mut settings, _| {
            settings.remove(key);
            settings
        })
    }

    /// Sets a key to the path of `name` in each proxy's own directory.
    pub fn set_path(self, key: &'static str, name: &'static str) -> Self {
        self.configure(move |settings, _| {
            let path = format!("{:?}", settings.path(name));
            settings.set(key, &path)
        })
    }

    /// As [`Builder::set_path`], and writes the file.
    pub fn set_file(self, key: &'static str, name: &'static str, text: &str) -> Self {
        let text = text.to_owned();
        self.set_path(key, name).configure(move |settings, _| {
            fs::write(settings.path(name), &text).expect("a file");
            settings
        })
    }

    /// Adds tables, such as `[[health_check]]`, to the configuration of all proxies.
    pub fn append(self, tables: &str) -> Self {
        let tables = tables.to_owned();
        self.configure(move |settings, _| settings.append(&tables))
    }

    /// Gives backend `n` the tag `tags[n]`.
    pub fn tags(self, tags: &'static [&'static str]) -> Self {
        self.configure(move |settings, proxy| {
            let tagged = |number| format!("{}@{}", proxy.backend_ip(number), tags[number]);
            settings.set("director_mail_servers", &list(tags.len(), tagged))
        })
    }

    /// Adds a listener at each proxy's address. `keys` are further lines of its table.
    pub fn listener(self, kind: &'static str, port: u16, keys: &'static str) -> Self {
        self.configure(move |settings, proxy| settings.listen(kind, proxy.at(port), keys))
    }

    /// Serves IMAP at [`Tier::imap`], from backends at [`IMAP_BACKEND_PORT`].
    pub fn imap(self) -> Self {
        self.listener("imap", IMAP_PORT, "")
            .set("imap_backend_port", &IMAP_BACKEND_PORT.to_string())
    }

    /// Serves LMTP for 127.0.0.1 at [`Tier::lmtp`], from backends at [`LMTP_BACKEND_PORT`].
    pub fn lmtp(self) -> Self {
        self.listener("lmtp", LMTP_PORT, "allow = \"127.0.0.1\"")
            .set("lmtp_backend_port", &LMTP_BACKEND_PORT.to_string())
    }

    /// Checks each backend once a second by a TCP connection, and lets the proxies vote. `keys` are further lines of
    /// the check's table.
    pub fn tcp_check(self, port: u16, keys: &str) -> Self {
        self.listener("health", HEALTH_PORT, "").append(&format!(
            "[[health_check]]\nprotocol = \"tcp\"\nport = {port}\ninterval = \"1 s\"\n{keys}\n"
        ))
    }

    /// Starts the proxies, and waits until their ring is whole.
    pub fn start(self) -> Tier<B> {
        self.start_with(|settings, _| settings.start())
    }

    /// As [`Builder::start`], with proxies that can be upgraded.
    pub fn start_upgradable(self) -> Tier<B, Line> {
        self.start_with(|settings, _| {
            let command = settings.command();
            Line::begin(settings, command)
        })
    }

    /// As [`Builder::start`], for proxies with a special command. `start` gets the settings and the number of each.
    /// A [`Line`] must come from [`Line::begin`], since a proxy is ready only when it has met the others.
    pub fn start_with<P: Proxy>(self, mut start: impl FnMut(Site, usize) -> P) -> Tier<B, P> {
        let mut tier = self.into_tier();
        for number in 0..tier.template.proxies {
            tier.proxies.push(start(tier.settings(number), number));
        }
        tier.proxies.iter().for_each(P::wait_ready);
        if tier.proxies.len() > 1 {
            tier.wait_for_ring();
        }
        tier
    }

    /// Starts no proxy. The test does so itself, with [`Tier::settings`].
    pub fn without_proxies(self) -> Tier<B> {
        self.into_tier()
    }

    fn into_tier<P: Proxy>(self) -> Tier<B, P> {
        Tier {
            proxies: Vec::new(),
            backends: self.backends,
            site: self.site,
            template: self.template,
        }
    }
}

/// The proxy whose settings a step of [`Builder::configure`] changes.
pub struct Member<'a> {
    pub number: usize,
    pub ip: Ipv4Addr,
    pub site: &'a e2e::Site,
    template: &'a Template,
}

impl Member<'_> {
    /// A port at the proxy's address.
    pub fn at(&self, port: u16) -> SocketAddr {
        (self.ip, port).into()
    }

    pub fn backend_ip(&self, backend: usize) -> Ipv4Addr {
        self.template.backend_ip(self.site, backend)
    }
}

type Step = Box<dyn Fn(Site, &Member<'_>) -> Site + Send + Sync>;
type AddressOf = fn(usize) -> Ipv4Addr;

struct Addresses {
    proxy: AddressOf,
    backend: AddressOf,
}

/// All that the settings of any proxy are made from.
pub(super) struct Template {
    proxies: usize,
    backends: usize,
    /// Without them the hosts are on the site's loopback network.
    addresses: Option<Addresses>,
    steps: Vec<Step>,
}

impl Template {
    pub(super) fn proxy_ip(&self, site: &e2e::Site, proxy: usize) -> Ipv4Addr {
        if let Some(addresses) = &self.addresses {
            return (addresses.proxy)(proxy);
        }
        assert!(proxy < 10, "the backends have the addresses from 11 on");
        site.address(1 + proxy as u8)
    }

    pub(super) fn backend_ip(&self, site: &e2e::Site, backend: usize) -> Ipv4Addr {
        match &self.addresses {
            Some(addresses) => (addresses.backend)(backend),
            None => backend_address(site, backend),
        }
    }

    pub(super) fn settings(&self, site: &e2e::Site, number: usize) -> Site {
        let member = Member {
            number,
            ip: self.proxy_ip(site, number),
            site,
            template: self,
        };
        let backends = list(self.backends, |other| member.backend_ip(other).to_string());
        let mut settings = without_root(Site::new())
            .alone()
            .set("cores", "2")
            .set("director_mail_servers", &backends)
            .listen_unix("admin", "admin")
            .listen_unix("http", "http");
        open_to_all(&settings);
        if self.proxies > 1 {
            let in_ring = |other| format!("{}:{RING_PORT}", self.proxy_ip(site, other));
            settings = settings
                .set("director_servers", &list(self.proxies, in_ring))
                .listen("ring", member.at(RING_PORT), "");
        }
        for step in &self.steps {
            settings = step(settings, &member);
        }
        settings
    }
}

/// The value of a setting that lists `count` hosts.
fn list(count: usize, host: impl Fn(usize) -> String) -> String {
    let hosts: Vec<String> = (0..count).map(host).collect();
    format!("{:?}", hosts.join(" "))
}
