//! Backends whose certificates are verified.

use std::fs;
use std::net::SocketAddr;
use std::sync::Arc;

use homing_kit::authority::Pem;
use rcgen::{CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use rustls::ServerConfig;
use rustls::pki_types::PrivatePkcs8KeyDer;

use crate::process::rig::stage::{Stage, lone, open_to_all};
use homing_kit::imap_backend::Backend;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::wait_until;

pub struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    pub fn new() -> Authority {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        Authority(CertifiedIssuer::self_signed(params, key).unwrap())
    }

    pub fn pem(&self) -> String {
        self.0.pem()
    }

    /// A server with a certificate for this name or address.
    pub fn server(&self, name: &str) -> Arc<ServerConfig> {
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new([name.to_owned()]).unwrap();
        let made = params.signed_by(&key, &self.0).unwrap();
        let key = PrivatePkcs8KeyDer::from(key.serialize_der());
        let config = ServerConfig::builder_with_provider(homing::tls::key_exchange::all_groups())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![made.der().clone()], key.into());
        Arc::new(config.unwrap())
    }
}

/// One backend, and a file with an authority.
fn stage(
    authority: &Authority,
    server: impl Fn(SocketAddr) -> Arc<ServerConfig>,
    name: &str,
) -> Stage {
    let backend = |_, address| Backend::with_tls(address, server(address));
    Stage::with_backends(1, backend, |site| {
        let file = site.path("ca.pem");
        fs::write(&file, authority.pem()).unwrap();
        open_to_all(&site);
        lone(site)
            .set("ssl_client_ca_file", &format!("{file:?}"))
            .set("mail_backend_tls_name", &format!("{name:?}"))
    })
}

fn log_in(stage: &Stage) -> String {
    let (mut reader, _) = Client::connect(stage.imap);
    reader.ask("a LOGIN ann secret")
}

/// Whether the backend has got a login, by either command.
fn has_password(stage: &Stage) -> bool {
    ["LOGIN", "AUTHENTICATE"]
        .iter()
        .any(|it| stage.backends[0].has_read(it))
}

const UNAVAILABLE: &str = "a NO [UNAVAILABLE] Account is temporarily unavailable.";

#[test]
fn a_backend_of_another_authority_gets_no_password_until_the_file_has_changed() {
    let (right, wrong) = (Authority::new(), Authority::new());
    let stage = stage(
        &wrong,
        |address| right.server(&address.ip().to_string()),
        "",
    );
    assert_eq!(log_in(&stage), UNAVAILABLE);
    assert!(!has_password(&stage));
    stage.homing.wait_said("invalid peer certificate: ");
    let metric = "homing_mail_backend_failures_total{protocol=\"imap\",reason=\"certificate\"}";
    assert_eq!(stage.metrics(metric), [format!("{metric} 1.0")]);

    fs::write(stage.homing.site.path("ca.pem"), right.pem()).unwrap();
    wait_until("the new authority", || log_in(&stage).starts_with("a OK"));
    assert!(has_password(&stage));
}

#[test]
fn a_certificate_is_for_the_address_or_for_the_name_of_the_settings() {
    let authority = Authority::new();
    let server = |_| authority.server("imap.example.org");
    assert_eq!(log_in(&stage(&authority, server, "")), UNAVAILABLE);
    let answer = log_in(&stage(&authority, server, "imap.example.org"));
    assert!(answer.starts_with("a OK"), "{answer}");
}

#[test]
fn with_authorities_no_password_goes_without_tls() {
    let authority = Authority::new();
    let stage = Stage::start(|site| {
        let file = site.path("ca.pem");
        fs::write(&file, authority.pem()).unwrap();
        open_to_all(&site);
        site.set("ssl_client_ca_file", &format!("{file:?}"))
    });
    let answer = log_in(&stage);
    assert_eq!(
        answer,
        "a NO [SERVERBUG] Account is temporarily unavailable."
    );
    stage
        .homing
        .wait_said("give it a certificate. If that is meant, add it to mail_backends_without_tls");
}
