//! Three proxies with their default checks before three Dovecots, with verified TLS on both sides.

use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};

use rcgen::CertificateParams;
use rustls::client::Resumption;

use super::clients::{Clients, IMAPS_PORT, MailClient, USERS, user_name};
use super::views::{self, Expected};
use crate::interop::http::browser::Browser;
use crate::interop::http::on_call::rig::{dashboard, place, with_dashboard};
use homing_kit::authority::Authority;
use homing_kit::e2e::{
    Dovecot, Heartbeat, LoginMode, PATIENCE, Site, Version, backend_address, now, start_dovecot,
};
use homing_kit::situations::situation;
use homing_kit::tier::{Builder, HEALTH_PORT, Tier};
use homing_kit::tls_client;

/// By then all views agree with the clients.
const AGREEMENT: Duration = Duration::from_secs(30);
/// Each look starts several processes.
const PAUSE: Duration = Duration::from_secs(1);
/// All clients have one address, at which Dovecot would delay the logins after a repair.
const NO_PENALTY: &str =
    "service anvil {\n  unix_listener anvil-auth-penalty {\n    mode = 0\n  }\n}\n";

pub struct Rig {
    // The clients stop before the tier does.
    clients: Clients,
    pub client: MailClient,
    pub browser: Browser,
    pub tier: Tier<Dovecot>,
    authority: Authority,
    heartbeat: Heartbeat,
}

impl Rig {
    pub fn start() -> Rig {
        Rig::start_with(|builder| builder)
    }

    /// Returns when all users are served, and all views say so. User `n` is on backend `n % 3`.
    pub fn start_with(configure: impl FnOnce(Builder<Dovecot>) -> Builder<Dovecot>) -> Rig {
        let authority = Authority::new();
        let builder = Tier::builder().proxies(3);
        for host in [1, 2, 3, 11, 12, 13] {
            let site = builder.site();
            write_certificate(&authority, site.path(), site.address(host), |_| {});
        }
        let builder = with_dashboard(builder.backends(3, dovecot_with_tls))
            .imap()
            .lmtp()
            .listener("imap", IMAPS_PORT, "ssl = true")
            .listener("health", HEALTH_PORT, "")
            .set("cores", "1")
            .set("log_level", "\"info\"")
            .set_file("ssl_client_ca_file", "ca.pem", &authority.pem())
            .configure(|settings, proxy| {
                let file = proxy.site.path().join(format!("{}.pem", proxy.ip));
                settings.set("ssl_server_cert_file", &format!("{file:?}"))
            });
        let tier = configure(builder).start();
        tier.wait_for_neighbours();
        for number in 0..USERS {
            place(&tier, &user_name(number), number % 3);
        }
        let trusted = homing_tls::pem::certificates(authority.pem().as_bytes()).unwrap();
        let mut tls = tls_client::verifying(trusted).unwrap();
        tls.resumption = Resumption::disabled();
        let client = MailClient {
            proxies: [0, 1, 2].map(|proxy| tier.proxy_ip(proxy)),
            source: Ipv4Addr::LOCALHOST,
            tls: Arc::new(tls),
            password: tier.site.password.clone(),
        };
        let mut rig = Rig {
            browser: dashboard(&tier),
            clients: Clients::start(&client),
            client,
            tier,
            authority,
            heartbeat: Heartbeat::start(),
        };
        rig.expect("healthy", &[]);
        rig
    }

    /// Waits until exactly the `failing` users fail, and then until all views show this row of the table of situations.
    #[track_caller]
    pub fn expect(&mut self, row: &str, failing: &[usize]) {
        let expected = Expected::new(situation(row), failing.len(), &mut self.tier);
        let noticed = retry(row, || self.clients.check(failing));
        let agreed = retry(row, || {
            self.clients.check(failing)?;
            views::check_all(&self.tier, &self.browser, &expected)
        });
        let took = agreed - noticed;
        println!("{row}: all views agree with the clients after {took:.0?}");
        self.heartbeat.in_time(row, took, AGREEMENT);
    }

    /// As [`Rig::expect`], for trouble that must not change the verdict at any moment. Calls `trouble` once a second.
    #[track_caller]
    pub fn expect_throughout(&mut self, row: &str, failing: &[usize], mut trouble: impl FnMut()) {
        let expected = Expected::new(situation(row), failing.len(), &mut self.tier);
        let began = now();
        while began.elapsed() < AGREEMENT {
            trouble();
            views::check_api(&self.tier, 0, &expected).unwrap();
            sleep(PAUSE);
        }
        self.expect(row, failing);
    }

    /// Replaces the certificate file of a proxy or backend.
    pub fn issue_certificate(&self, host: Ipv4Addr, adjust: fn(&mut CertificateParams)) {
        write_certificate(&self.authority, self.tier.site.path(), host, adjust);
    }

    /// Reloads a Dovecot with these lines at the end of its configuration, in place of earlier ones.
    pub fn reconfigure(&self, backend: usize, lines: &str) {
        fs::write(self.tier.path(&format!("fault-{backend}.conf")), lines).unwrap();
        self.tier.backends[backend].reload();
    }
}

/// Repeats `check` until it passes, and returns when that attempt began. Fails with the last objection.
#[track_caller]
fn retry(what: &str, check: impl Fn() -> Result<(), String>) -> Instant {
    let deadline = now() + PATIENCE;
    loop {
        let began = now();
        match check() {
            Ok(()) => return began,
            Err(objection) => assert!(began < deadline, "{what}: {objection}"),
        }
        sleep(PAUSE);
    }
}

fn write_certificate(
    authority: &Authority,
    directory: &Path,
    host: Ipv4Addr,
    adjust: fn(&mut CertificateParams),
) {
    let (certificate, key) = authority.give_with(host.into(), adjust);
    let file = directory.join(format!("{host}.pem"));
    fs::write(file, certificate + &authority.pem() + &key).unwrap();
}

fn dovecot_with_tls(site: &Site, number: usize) -> Dovecot {
    let directory = site.path().display();
    let file = format!("{directory}/{}.pem", backend_address(site, number));
    start_dovecot(
        site,
        number,
        Version::V23,
        LoginMode::ManyPerProcess,
        |template| {
            format!(
                "{template}{NO_PENALTY}ssl = yes\nssl_cert = <{file}\nssl_key = <{file}\n!include_try {directory}/fault-{number}.conf\n"
            )
        },
    )
}
