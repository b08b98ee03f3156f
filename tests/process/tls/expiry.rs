//! What operators learn of certificates, of TLS with backends and of missing backends while no client logs in.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use homing::tls::chain::Chain;
use homing::tls::key_exchange::all_groups;
use homing_kit::authority::{Authority, expired};
use homing_kit::e2e::Relay;
use homing_kit::imap_backend::Backend;
use homing_kit::standalone::{Site, wait_until};
use rcgen::{CertificateParams, SanType};
use rustls::sign::SingleCertAndKey;
use rustls::{ServerConfig, ServerConnection};

use crate::process::rig::stage::{Stage, list, lone, metric, open_to_all, order};

const LOCALHOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
const FAILING: &str = "homing_mail_tls_checks_failing";

fn in_two_days(params: &mut CertificateParams) {
    let end = homing::os::clock::real().0 + 2 * 86_400;
    params.not_after = (UNIX_EPOCH + Duration::from_secs(end)).into();
}

fn server((certificate, key): (String, String)) -> Arc<ServerConfig> {
    let chain = Chain::of("", certificate.as_bytes(), key.as_bytes()).unwrap();
    let config = ServerConfig::builder_with_provider(all_groups())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(chain.key)));
    Arc::new(config)
}

/// One backend, whose certificate has these `dates`.
fn stage(
    issuer: &Authority,
    dates: fn(&mut CertificateParams),
    settings: impl FnOnce(Site) -> Site,
) -> Stage {
    let backend = |_, address: SocketAddr| {
        Backend::with_tls(address, server(issuer.give_with(address.ip(), dates)))
    };
    Stage::with_backends(1, backend, |site| {
        open_to_all(&site);
        settings(lone(site))
    })
}

/// Writes a file that is named as its setting.
fn with_file(site: Site, setting: &str, text: &str) -> Site {
    let file = site.path(setting);
    fs::write(&file, text).unwrap();
    site.set(setting, &format!("{file:?}"))
}

/// Waits until `status --check` exits with `code`, and has `text` in its line.
fn wait_for_verdict(stage: &Stage, code: i32, text: &str) {
    wait_until(&format!("exit status {code} with {text:?}"), || {
        let (status, said) = order(&stage.homing.site, &["status", "--check"]);
        status == code && said.contains(text)
    });
}

/// The purpose and the impact of each listed certificate, once one of a backend is among them.
fn listed(stage: &Stage) -> Vec<String> {
    let rows = || list(&stage.homing, &["proxy", "certificates"]);
    wait_until("a backend's certificate", || {
        rows().iter().any(|row| row["purpose"] == "backend")
    });
    rows()
        .iter()
        .map(|row| format!("{} {}", row["purpose"], row["impact"]).replace('"', ""))
        .collect()
}

#[test]
fn a_fault_of_tls_and_its_repair_show_without_a_login_and_are_no_vote() {
    let issuer = Authority::new();
    let stage = stage(
        &issuer,
        |_| {},
        |site| with_file(site, "ssl_client_ca_file", &Authority::new().pem()),
    );
    let site = &stage.homing.site;
    wait_until("a failing check", || metric(site, FAILING) > 0.0);
    let (status, said) = order(site, &["proxy", "certificates"]);
    let fault = format!(
        "the TLS check of imap at {}:10143 fails",
        stage.network.address(11)
    );
    assert!(status == 0 && said.contains(&fault), "{said}");
    stage.homing.wait_said(&fault);
    wait_for_verdict(&stage, 2, &stage.network.address(11).to_string());
    let checks = order(site, &["backend", "health"]).1;
    assert!(
        checks.contains("imap-10143") && !checks.contains("TLS"),
        "{checks}"
    );

    fs::write(site.path("ssl_client_ca_file"), issuer.pem()).unwrap();
    wait_until("the repair", || metric(site, FAILING) < 1.0);
    wait_for_verdict(&stage, 0, "");
    assert!(!stage.backends[0].has_read("LOGIN"));
}

#[test]
fn an_expired_certificate_is_a_fault_only_where_logins_verify_it() {
    let issuer = Authority::new();
    let verifying = stage(&issuer, expired, |site| {
        with_file(site, "ssl_client_ca_file", &issuer.pem())
    });
    let trusting = stage(&issuer, expired, |site| site);
    assert_eq!(
        listed(&verifying),
        ["backend logins", "backend-ca operations"]
    );
    wait_until("a failing check", || {
        metric(&verifying.homing.site, FAILING) > 0.0
    });
    assert_eq!(listed(&trusting), ["backend none"]);
    trusting
        .homing
        .wait_said("expired on 2002-01-01 00:00 UTC, which stops nothing");
    wait_for_verdict(&trusting, 0, "");
}

#[test]
fn each_kind_of_certificate_is_listed_and_announced() {
    let issuer = Authority::new();
    let for_name = |name: &str| {
        let (certificate, key) = issuer.give_with(LOCALHOST, |params| {
            params.subject_alt_names = vec![SanType::DnsName(name.try_into().unwrap())];
            in_two_days(params);
        });
        certificate + &key
    };
    let auth = TcpListener::bind((LOCALHOST, 0)).unwrap();
    let url = format!("'https://{}/'", auth.local_addr().unwrap());
    let tls = server(issuer.give_with(LOCALHOST, in_two_days));
    std::thread::spawn(move || {
        for mut socket in auth.incoming().flatten() {
            // The check leaves without a word.
            let _ = ServerConnection::new(Arc::clone(&tls))
                .unwrap()
                .complete_io(&mut socket);
        }
    });
    let stage = stage(&issuer, in_two_days, |mut site| {
        let own = for_name("proxy.example.org");
        for setting in ["http_tls_cert", "http_tls_key", "ssl_client_cert_file"] {
            site = with_file(site, setting, &own);
        }
        for setting in ["ssl_client_ca_file", "ssl_server_ca_file"] {
            site = with_file(site, setting, &issuer.pem());
        }
        let mail = ["mail.example.org", "a.example.net", "b.example.net"].map(|name| {
            fs::write(site.path(name), for_name(name)).unwrap();
            site.path(name)
        });
        let address = site
            .text()
            .lines()
            .find(|line| line.ends_with(":1143\""))
            .unwrap()
            .replace(":1143", ":1144");
        site.set("ssl_server_cert_file", &format!("{mail:?}"))
            .set("ssl_server_require_crl", "false")
            .set("mail_auth", &url)
            .append(&format!(
                "[[listener]]\ntype = 'imap'\n{address}\nclient_certificate = 'required'\n"
            ))
    });
    for purpose in ["mail", "http", "client", "backend", "auth"] {
        stage
            .homing
            .wait_said(&format!("the {purpose} certificate "));
    }
    let expected = [
        "mail logins",
        "http operations",
        "client operations",
        "backend logins",
        "auth logins",
        "backend-ca operations",
        "client-ca operations",
        "mail customer",
        "mail customer",
    ];
    assert_eq!(listed(&stage), expected);
    wait_for_verdict(&stage, 1, "must be renewed");
    assert!(!stage.homing.log().contains("-ca certificate "));
    for name in [
        "homing_certificate_expiry_seconds",
        "homing_certificate_renew_by_seconds",
    ] {
        assert_eq!(
            stage.metrics(name).len(),
            expected.len() - 1,
            "all customers share a sample"
        );
    }
}

#[test]
fn a_backend_that_only_the_file_has_is_a_risk_but_a_customers_expired_certificate_is_none() {
    let issuer = Authority::new();
    let mut stage = stage(
        &issuer,
        |_| {},
        |site| {
            let files = [site.path("own.pem"), site.path("customer.pem")];
            let (certificate, key) = issuer.give(LOCALHOST);
            fs::write(&files[0], certificate + &key).unwrap();
            let (certificate, key) = issuer.give_with(LOCALHOST, |params| {
                params.subject_alt_names =
                    vec![SanType::DnsName("a.example.net".try_into().unwrap())];
                expired(params);
            });
            fs::write(&files[1], certificate + &key).unwrap();
            site.set("ssl_server_cert_file", &format!("{files:?}"))
        },
    );
    let [present, absent] = [11, 12].map(|host| stage.network.address(host));
    stage.homing.reload_with(|site| {
        site.change(
            "director_mail_servers",
            &format!("'{present} {absent}@new'"),
        )
    });
    wait_for_verdict(&stage, 1, &format!("{absent} --tag 'new'"));
    wait_for_verdict(
        &stage,
        1,
        "add it, or take it out of the configuration file",
    );
    stage
        .homing
        .reload_with(|site| site.change("director_mail_servers", &format!("'{present}'")));
    wait_for_verdict(&stage, 0, "");
}

#[test]
fn overdue_certificates_of_many_customers_are_a_risk() {
    let issuer = Authority::new();
    let stage = stage(
        &issuer,
        |_| {},
        |site| {
            let files = Vec::from_iter((0..6).map(|number| {
                let name = format!("mail.c{number}.example");
                let (certificate, key) = issuer.give_with(LOCALHOST, |params| {
                    params.subject_alt_names =
                        vec![SanType::DnsName(name.as_str().try_into().unwrap())];
                    if number > 0 {
                        in_two_days(params);
                    }
                });
                fs::write(site.path(&name), certificate + &key).unwrap();
                site.path(&name)
            }));
            site.set("ssl_server_cert_file", &format!("{files:?}"))
        },
    );
    wait_for_verdict(&stage, 1, "5 customers' certificates are overdue");
}

#[test]
fn a_dead_auth_server_or_relay_shows_without_a_login() {
    // Nothing listens at port 1144 of the stage's own address.
    let own = |site: &Site, port: &str| {
        let text = site.text();
        let line = text.lines().find(|line| line.ends_with(":1143\"")).unwrap();
        line.split('"').nth(1).unwrap().replace(":1143", port)
    };
    let with_relays = |site: Site, spare: &str| {
        let address = own(&site, ":1145");
        let relays = own(&site, ":1144") + spare;
        lone(site).append(&format!(
            "[[listener]]\ntype = 'submission'\naddress = '{address}'\nbackends = '{relays}'\n"
        ))
    };
    let on_tcp = Stage::start(|site| {
        let url = format!("'http://{}/'", own(&site, ":1144"));
        lone(site).set("mail_auth", &url)
    });
    let on_unix = Stage::start(|site| {
        let url = format!("'unix:{}:/'", site.path("absent").display());
        lone(site).set("mail_auth", &url)
    });
    let only_relay = Stage::start(|site| with_relays(site, ""));
    let spare = format!(" {}", Relay::start(Ipv4Addr::LOCALHOST).address);
    let one_of_two = Stage::start(|site| with_relays(site, &spare));
    wait_for_verdict(&on_tcp, 2, "the auth service fails");
    wait_for_verdict(&on_unix, 2, "the auth service fails");
    wait_for_verdict(&only_relay, 2, "fail or hang");
    wait_for_verdict(&one_of_two, 1, "fail or hang");
}
