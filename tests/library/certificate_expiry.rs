//! Which certificate of a server's chain decides its expiry, and when warnings begin.

use std::time::Duration;

use homing::tls::expiry::ChainExpiry;
use homing::tls::inspection::{Dates, Inspector};
use homing::tls::key_exchange::all_groups;
use homing::tls::trust;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd,
};
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::UnixTime;

const DAY: u64 = 86_400;
const SERVER: &str = "imap.example.org";
/// The day of each handshake, counted from 1970 as all days here.
const TODAY: u64 = 100;

type Issued = CertifiedIssuer<'static, KeyPair>;

/// A certificate that is valid from day 0 on. All but those for [`SERVER`] are CAs.
fn issue(name: &str, days: u64, issuer: Option<&Issued>) -> Issued {
    let mut params = CertificateParams::new([name.to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = date_time_ymd(1970, 1, 1);
    params.not_after = params.not_before + Duration::from_secs(days * DAY);
    if name != SERVER {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    }
    let key = KeyPair::generate().unwrap();
    match issuer {
        Some(issuer) => CertifiedIssuer::signed_by(params, key, issuer).unwrap(),
        None => CertifiedIssuer::self_signed(params, key).unwrap(),
    }
}

/// Whether a check accepts `chain` for `name`, and what it has seen.
fn inspect(
    chain: &[&Issued],
    trusted: &[&Issued],
    name: &str,
    dates: Dates,
) -> (bool, ChainExpiry) {
    let encoded = |all: &[&Issued]| Vec::from_iter(all.iter().map(|one| one.der().clone()));
    let config = trust::client(all_groups(), Some(encoded(trusted))).unwrap();
    let inspection = Inspector::new(&config, Some(encoded(trusted)))
        .unwrap()
        .begin(dates);
    let now = UnixTime::since_unix_epoch(Duration::from_secs(TODAY * DAY));
    let name = name.try_into().unwrap();
    let result =
        inspection.verify_server_cert(chain[0].der(), &encoded(&chain[1..]), &name, &[], now);
    (result.is_ok(), inspection.shown().unwrap().clone())
}

#[test]
fn warnings_begin_after_an_acme_client_would_have_renewed() {
    for (life_days, notice_hours) in [(365, 504), (90, 504), (45, 270), (6, 36)] {
        let chain = [issue(SERVER, life_days, None).der().clone()];
        let expiry = ChainExpiry::of(&chain, &[]).unwrap().chain;
        assert_eq!(
            expiry.expires.0 - expiry.renew_by.0,
            notice_hours * 3600,
            "{life_days}"
        );
    }
}

#[test]
fn only_the_path_to_the_trusted_ca_counts() {
    let unused = issue("unused", 10, None);
    let root = issue("root", 900, None);
    let cross_signed = issue("root", 10, Some(&unused));
    let intermediate = issue("intermediate", 200, Some(&root));
    let server = issue(SERVER, 300, Some(&intermediate));
    let chain = [&server, &cross_signed, &intermediate];
    let (is_accepted, shown) = inspect(&chain, &[&unused, &root], SERVER, Dates::Enforced);
    assert!(is_accepted);
    assert_eq!(shown.chain.expires.0, 200 * DAY);
    assert_eq!(shown.chain.intermediate.as_deref(), Some("CN=intermediate"));
    assert_eq!(shown.authority.unwrap().expires.0, 900 * DAY);
}

#[test]
fn a_check_that_ignores_dates_still_needs_the_name_and_the_ca() {
    let root = issue("root", 900, None);
    let other = issue("other", 900, None);
    let expired = issue(SERVER, TODAY - 1, Some(&root));
    for (trusted, name, dates, expected) in [
        (&root, SERVER, Dates::Enforced, false),
        (&root, SERVER, Dates::Ignored, true),
        (&root, "pop.example.org", Dates::Ignored, false),
        (&other, SERVER, Dates::Ignored, false),
    ] {
        let (is_accepted, shown) = inspect(&[&expired], &[trusted], name, dates);
        assert_eq!(is_accepted, expected, "{name} {dates:?}");
        assert_eq!(shown.chain.expires.0, (TODAY - 1) * DAY);
    }
}
