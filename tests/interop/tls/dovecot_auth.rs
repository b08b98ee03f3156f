//! Dovecot's auth demands a client certificate that Homing has verified, and takes the user's name from it.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use homing_kit::authority::Authority;

use crate::interop::rig::cases::{ALL_23, ALL_24};
use homing_kit::e2e::{
    Case, DirectorPlacement, DirectorTier, DirectorTierSpec, PATIENCE, User, wait_until,
};

#[test]
fn auth_takes_the_user_from_a_client_certificate_23() {
    takes_the_user(ALL_23, "ssl_verify_client_cert = yes\nssl_ca = <@CA@\n");
}

#[test]
fn auth_takes_the_user_from_a_client_certificate_24() {
    takes_the_user(
        ALL_24,
        "ssl_server_request_client_cert = yes\nssl_server_ca_file = @CA@\n",
    );
}

/// `asking`: what this Dovecot wants beside the settings of its auth.
fn takes_the_user(case: Case, asking: &str) {
    let (authority, dir) = (Authority::new(), tempfile::tempdir().unwrap());
    fs::set_permissions(dir.path(), Permissions::from_mode(0o755)).unwrap();
    let ca = dir.path().join("ca.pem");
    fs::write(&ca, authority.pem() + &authority.crl(2, 2100)).unwrap();
    fs::write(dir.path().join("ann.pem"), authority.give_client("ann", 1)).unwrap();
    let settings = format!(
        "mail_auth = 'dovecot'\nimap_backend_port = 10143\nssl_server_ca_file = {ca:?}\n\
         [[listener]]\ntype = 'imap'\naddress = '@ADDRESS@:993'\nclient_certificate = 'optional'\n"
    );
    let tier = DirectorTier::start(&DirectorTierSpec {
        director_settings: settings.leak(),
        ..DirectorTierSpec::new(
            case.homing(DirectorPlacement::SystemdLike),
            vec![User::proxied("ann")],
        )
    });
    // Dovecot 2.4 sees only the site's directory.
    let copy = tier.site.path().join("clients-ca.pem");
    fs::copy(&ca, &copy).unwrap();
    let config = fs::read_to_string(tier.proxy.config()).unwrap()
        + &asking.replace("@CA@", copy.to_str().unwrap())
        + "auth_ssl_require_client_cert = yes\nauth_ssl_username_from_cert = yes\n";
    fs::write(tier.proxy.config(), config).unwrap();
    tier.proxy.reload();
    let log_in = |user: &str, options: &[&str]| {
        let commands = dir.path().join("commands");
        fs::write(
            &commands,
            format!("a LOGIN {user} {}\r\nb LOGOUT\r\n", tier.site.password),
        )
        .unwrap();
        let output = Command::new("timeout")
            .args(["60", "openssl", "s_client", "-quiet", "-connect"])
            .arg(format!("{}:993", tier.site.address(31)))
            .args(options)
            .current_dir(dir.path())
            .stdin(File::open(&commands).unwrap())
            .output();
        String::from_utf8_lossy(&output.expect("openssl").stdout).into_owned()
    };
    wait_until("auth demands a certificate", PATIENCE, || {
        log_in("ann", &[]).contains("certificate")
    });
    let said = log_in("somebody", &["-cert", "ann.pem"]);
    assert!(said.contains("a OK"), "{said}{}", tier.proxy.log_text());
}
