//! Debian's Postfix, whose users Dovecot's auth knows.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use homing_kit::authority::Pem;
use rcgen::{CertifiedKey, generate_simple_self_signed};

use homing_kit::e2e::{Dovecot, PostfixInstance, Site, Version};

/// Connections that one client may have at a time where Postfix knows it.
pub const CONNECTIONS: usize = 2;

/// A running Postfix, which is killed when this is dropped.
pub struct Postfix {
    /// Knows the client of each proxy that it trusts.
    pub trusting: SocketAddr,
    /// The address of the smtpd that trusts no proxy.
    pub other: SocketAddr,
    instance: PostfixInstance,
    _auth: Dovecot,
}

impl Postfix {
    /// Starts Postfix, with Dovecot's auth. It trusts the proxy at `proxy`, and sends mail to `relay`.
    pub fn start(site: &Site, proxy: Ipv4Addr, relay: SocketAddr) -> Postfix {
        let [trusting, other] = [41, 42].map(|host| SocketAddr::from((site.address(host), 2587)));
        let (auth, socket) = start_auth(site);
        let CertifiedKey { cert, signing_key } =
            generate_simple_self_signed(["postfix.example.org".to_owned()]).expect("a certificate");
        let certificate = site.path().join("postfix.pem");
        fs::write(&certificate, signing_key.pem() + &cert.pem()).expect("a file");
        let settings = format!(
            "relayhost = [{}]:{}
smtpd_tls_security_level = may
smtpd_tls_auth_only = yes
smtpd_tls_chain_files = {}
smtpd_sasl_auth_enable = yes
smtpd_sasl_type = dovecot
smtpd_sasl_path = {}
smtpd_relay_restrictions = permit_sasl_authenticated, reject
",
            relay.ip(),
            relay.port(),
            certificate.display(),
            socket.display()
        );
        let trust = format!(
            "-o smtpd_authorized_xclient_hosts={proxy} -o smtpd_client_connection_count_limit={CONNECTIONS} \
             -o smtpd_client_event_limit_exceptions="
        );
        let servers = [(trusting, trust.as_str()), (other, "")];
        Postfix {
            trusting,
            other,
            instance: PostfixInstance::start(site, "postfix", &settings, &servers),
            _auth: auth,
        }
    }

    /// Postfix's log so far.
    pub fn log(&self) -> String {
        self.instance.log()
    }
}

/// A Dovecot that has no mailboxes, and the socket for Postfix.
fn start_auth(site: &Site) -> (Dovecot, PathBuf) {
    let auth = Dovecot::start(site, "sasl", Version::V23, |dovecot| {
        format!(
            "base_dir = {base}\nstate_dir = {base}/state\nlog_path = {}\nprotocols =\nssl = no\n\
             auth_mechanisms = plain login\nservice auth {{\n  unix_listener auth-postfix {{\n    user = postfix\n    mode = 0600\n  }}\n}}\n\
             passdb {{\n  driver = static\n  args = password={}\n}}\n",
            dovecot.log().display(),
            site.password,
            base = dovecot.base().display(),
        )
    });
    let socket = auth.base().join("auth-postfix");
    (auth, socket)
}
