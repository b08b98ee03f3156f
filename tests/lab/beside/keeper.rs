//! A keeper outlives upgrades, so it reads certificates for the programs of other releases.

use std::fs;
use std::path::Path;

use homing_kit::authority::Pem;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::secret_files;

use crate::e2e::dovecot::HOMING;
use crate::rig::wait_until;
use crate::rolling::{start_with_settings, upgrade_to};
use crate::{released, too_old};

const NAME: &str = "imap.example.org";

/// Replaces `file` by a new certificate with its key, and returns the certificate.
fn renew(file: &Path) -> Vec<u8> {
    let made = rcgen::generate_simple_self_signed([NAME.to_owned()]).unwrap();
    let new = file.with_extension("new");
    secret_files::write(&new, &(made.cert.pem() + &made.signing_key.pem()));
    fs::rename(new, file).unwrap();
    made.cert.der().to_vec()
}

#[test]
fn certificates_are_served_and_renewed_under_the_keeper_of_another_release() {
    let (released, too_old) = (released(), too_old());
    for (first, later) in [
        (released.as_str(), [HOMING].as_slice()),
        (HOMING, &[&released]),
        (&too_old, &[&released, HOMING]),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("imap.pem");
        let certificate = renew(&file);
        let settings = [("ssl_server_cert_file", format!("{file:?}"))];
        let mut tier = start_with_settings(first, 1, &settings);
        for program in later {
            upgrade_to(program, &mut tier.proxies[0]);
        }
        let shown = || Client::connect(tier.imap(0)).0.start_tls(NAME).1;
        assert!(shown() == certificate, "the keeper of {first}");
        let renewed = renew(&file);
        wait_until("the renewal", || shown() == renewed);
    }
}
