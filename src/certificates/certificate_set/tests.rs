use std::path::Path;
use std::sync::LazyLock;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, CustomExtension, DnType, IsCa, KeyPair,
    date_time_ymd,
};

use super::*;
use crate::certificate_files::Content;
use crate::keys::Key;
use crate::watch::Impact;
use homing_core::availability::CertificateDefect;
use homing_kit::authority::Pem;
use homing_settings::Certificate;
use homing_tls::skim::{Outline, Skimmer};

/// 2020-01-01, 2025-01-01 and 2030-01-01.
const Y2020: Wall = Wall(1_577_836_800);
const NOW: Wall = Wall(1_735_689_600);
const Y2030: Wall = Wall(1_893_456_000);
/// Authority Information Access.
const ISSUER_URL: [u64; 9] = [1, 3, 6, 1, 5, 5, 7, 1, 1];

type Issuer = CertifiedIssuer<'static, KeyPair>;

/// The only root that the tests trust.
static KNOWN: LazyLock<Issuer> = LazyLock::new(|| ca("known", 2040, None));

fn roots() -> Roots {
    Roots::new(vec![KNOWN.der().clone()])
}

fn params(name: &str, (from, until): (i32, i32)) -> CertificateParams {
    let mut params = CertificateParams::new([name.to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = date_time_ymd(from, 1, 1);
    params.not_after = date_time_ymd(until, 1, 1);
    params
}

fn ca(name: &str, until: i32, above: Option<&Issuer>) -> Issuer {
    let (mut params, key) = (params(name, (2000, until)), KeyPair::generate().unwrap());
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    match above {
        Some(above) => CertifiedIssuer::signed_by(params, key, above).unwrap(),
        None => CertifiedIssuer::self_signed(params, key).unwrap(),
    }
}

/// `more` follows the certificate in its file.
fn issued(file: &str, params: &CertificateParams, by: Option<&Issuer>, more: &str) -> Content {
    let key = KeyPair::generate().unwrap();
    let made = by.map_or_else(|| params.self_signed(&key), |by| params.signed_by(&key, by));
    let cert = made.unwrap().pem() + more;
    Content {
        pair: Certificate {
            cert: file.into(),
            key: format!("{file}.key").into(),
        },
        found: false,
        files: Ok((cert.into_bytes(), key.pem().into_bytes())),
    }
}

fn content(file: &str, name: &str, years: (i32, i32)) -> Content {
    issued(file, &params(name, years), None, "")
}

fn renewed(before: &CertificateSet, contents: &[Content]) -> CertificateSet {
    let mut judge = ChainJudge::trusting(roots);
    let mut set = before.clone();
    for (source, content) in contents.iter().enumerate() {
        let place = Place {
            source,
            file: content.pair.cert.as_path().into(),
        };
        let read = content.chain().map(|chain| judge.resident(&place, chain));
        set.update(place, 0, read, NOW);
    }
    set.use_survey(Survey::of(&set, NOW));
    set
}

fn set(contents: &[Content]) -> CertificateSet {
    renewed(&CertificateSet::default(), contents)
}

fn chosen<'s>(set: &'s CertificateSet, server: Option<&str>, now: Wall) -> &'s ServerCertificate {
    set.choose(server, |_| true, now).unwrap()
}

fn warnings(set: &CertificateSet, now: Wall) -> Vec<String> {
    set.warnings(now).iter().map(ToString::to_string).collect()
}

#[test]
fn each_server_has_its_certificate() {
    let years = (2020, 2030);
    let set = set(&[
        content("first", "IMAP.example.org", years),
        content("second", "*.example.net", years),
        content("third", "pop.example.org", years),
    ]);
    for (server, file) in [
        (Some("imap.example.org"), "first"),
        (Some("Pop.Example.net"), "second"),
        (Some("pop.example.org"), "third"),
        (Some("a.b.example.net"), "first"),
        (None, "first"),
    ] {
        assert_eq!(
            &*chosen(&set, server, NOW).place.file,
            Path::new(file),
            "{server:?}"
        );
    }
    let unusable = set.choose(None, |_| false, NOW);
    assert!(unusable.is_some(), "better than none");
    assert_eq!(warnings(&set, NOW), [""; 0]);
}

/// certbot leaves the old one behind when the names of a certificate change.
#[test]
fn an_expired_one_makes_way_for_another_of_its_server() {
    let old = || content("old", "a.b.example", (2010, 2020));
    for name in ["a.b.example", "*.b.example"] {
        let both = set(&[old(), content("new", name, (2010, 2030))]);
        let file = |server, now| chosen(&both, server, now).place.file.to_str().unwrap();
        let server = Some("a.b.example");
        assert_eq!(file(server, Wall(Y2020.0 - 1)), "old");
        assert_eq!([file(server, NOW), file(None, NOW)], ["new", "new"]);
        assert_eq!(file(server, Y2030), "old", "better than none");
        assert_eq!(
            (both.expires(), warnings(&both, NOW)),
            (Some(Y2030), vec![])
        );
    }
    let other = set(&[old(), content("new", "b.example", (2010, 2030))]);
    assert_eq!(other.expires(), Some(Y2020));
    let expired = "certificate old: it expired on 2020-01-01 00:00 UTC: renew it";
    assert_eq!(warnings(&other, NOW), [expired]);
}

#[test]
fn a_chain_is_judged_by_its_issuers() {
    let (known, private) = (ca("known", 2040, None), ca("private", 2040, None));
    let middle = ca("middle", 2040, Some(&private));
    let outdated = ca("outdated", 2020, Some(&known));
    let leaf = params("a.example", (2020, 2030));
    let mut public = leaf.clone();
    public.custom_extensions = vec![CustomExtension::from_oid_content(&ISSUER_URL, vec![48, 0])];
    let defect = |params, by: &Issuer, more: &str| {
        let set = set(&[issued("a", params, Some(by), more)]);
        set.warnings(NOW).pop_first().map(|it| it.defect)
    };
    let missing = |issuer: &str, is_certain| {
        let issuer = format!("CN={issuer}");
        Some(CertificateDefect::MissingIssuer { issuer, is_certain })
    };
    assert_eq!(defect(&leaf, &known, ""), None);
    assert_eq!(defect(&leaf, &private, &private.pem()), None);
    assert_eq!(defect(&leaf, &middle, &middle.pem()), None);
    assert_eq!(defect(&leaf, &middle, ""), missing("middle", false));
    assert_eq!(
        defect(&leaf, &middle, &private.pem()),
        missing("middle", false)
    );
    assert_eq!(defect(&public, &middle, ""), missing("middle", true));
    let (on, issuer) = (date(Y2020), Some("CN=outdated".to_owned()));
    let expired = CertificateDefect::Expired { on, issuer };
    assert_eq!(
        defect(&leaf, &outdated, &outdated.pem()),
        Some(expired.clone())
    );
    let below = ca("below", 2040, Some(&outdated));
    assert_eq!(
        defect(&leaf, &below, &(below.pem() + &outdated.pem())),
        Some(expired)
    );
    let cross_signed = ca("known", 2020, Some(&private));
    assert_eq!(defect(&leaf, &known, &cross_signed.pem()), None);
    let mut names_key = leaf.clone();
    names_key.use_authority_key_identifier_extension = true;
    let other_key = ca("middle", 2040, Some(&private));
    assert_eq!(defect(&names_key, &middle, &middle.pem()), None);
    assert_eq!(
        defect(&names_key, &middle, &other_key.pem()),
        missing("middle", false)
    );
}

#[test]
fn an_unusable_renewal_never_replaces_a_good_certificate() {
    let root = ca("root", 2040, None);
    let middle = ca("middle", 2040, Some(&root));
    let file = |years, more: &str| issued("a", &params("a.example", years), Some(&middle), more);
    let whole = |years| file(years, &middle.pem());
    let good = set(&[whole((2020, 2030))]);
    let mut other_key = whole((2020, 2031));
    other_key.files.as_mut().unwrap().1 = KeyPair::generate().unwrap().pem().into();
    for (renewal, why) in [
        (other_key, "a.key: it is not the key of a"),
        (whole((2010, 2020)), "it expired on 2020-01-01"),
        (
            whole((2026, 2031)),
            "it is not yet valid, only from 2026-01-01",
        ),
        (file((2020, 2031), ""), "its chain lacks the intermediate"),
    ] {
        // The files are read again whenever any of them changes.
        let renewal = std::slice::from_ref(&renewal);
        let after = renewed(&renewed(&good, renewal), renewal);
        for server in [None, Some("a.example")] {
            assert_eq!(chosen(&after, server, NOW).expires, Y2030, "{why}");
        }
        let said = warnings(&after, NOW);
        let kept = "certificate a: clients get the earlier one until 2030-01-01 00:00 UTC";
        assert!(
            matches!(&said[..], [it] if it.starts_with(kept) && it.contains(why)),
            "{said:?}"
        );
        let mended = renewed(&after, &[whole((2020, 2032))]);
        assert_eq!((mended.iter().count(), warnings(&mended, NOW)), (1, vec![]));
    }
}

#[test]
fn a_leftover_without_its_intermediate_makes_way_only_for_its_own_name() {
    let middle = ca("middle", 2040, Some(&ca("root", 2040, None)));
    let file = |file, name, more| issued(file, &params(name, (2020, 2030)), Some(&middle), more);
    let chain = middle.pem();
    let set = set(&[
        file("default", "mail.example", ""),
        file("leftover", "a.example", ""),
        file("complete", "a.example", &chain),
    ]);
    let served = |server| chosen(&set, server, NOW).place.file.to_str().unwrap();
    assert_eq!(served(Some("a.example")), "complete");
    assert_eq!(served(None), "default");
    let warned = Vec::from_iter(set.warnings(NOW).into_iter().map(|it| it.file));
    assert_eq!(warned, ["default"]);
}

#[test]
fn a_renewal_that_came_early_serves_once_it_is_valid() {
    let good = set(&[content("a", "a.example", (2020, 2030))]);
    let after = renewed(&good, &[content("a", "a.example", (2026, 2036))]);
    let later = Wall(Y2030.0 - 1);
    assert!(chosen(&after, None, later).expires > Y2030);
    assert_eq!(warnings(&after, later), [""; 0]);
}

#[test]
fn a_renewal_by_a_private_root_is_taken() {
    let self_signed = set(&[content("a", "a.example", (2020, 2036))]);
    let root = ca("private", 2040, None);
    let new = issued("a", &params("a.example", (2020, 2030)), Some(&root), "");
    assert_eq!(
        chosen(&renewed(&self_signed, &[new]), None, NOW).expires,
        Y2030
    );
}

#[test]
fn an_expired_one_is_named_beside_a_valid_one_with_another_type_of_key() {
    let mut other = content("other", "a.example", (2010, 2020));
    let key = KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
    let mut params = params("a.example", (2010, 2020));
    // Longer than RFC 5280 allows.
    params.serial_number = Some(vec![1; 23].into());
    other.files = Ok((
        params.self_signed(&key).unwrap().pem().into(),
        key.pem().into(),
    ));
    let both = set(&[content("valid", "a.example", (2020, 2030)), other]);
    let expired = "certificate other: it expired on 2020-01-01 00:00 UTC: renew it";
    assert_eq!(warnings(&both, NOW), [expired]);
}

#[test]
fn an_unusual_field_hides_no_expiry() {
    let mut params = params("a.example", (2010, 2020));
    let long_oid = [2, 25, u64::MAX];
    params.custom_extensions = vec![CustomExtension::from_oid_content(&long_oid, vec![5, 0])];
    params
        .distinguished_name
        .push(DnType::from_oid(&long_oid), "x");
    let mut odd = issued("a", &params, None, "");
    let said = |content: &Content| {
        let (cert, key) = content.files.as_ref().unwrap();
        let loaded = Outline::from(&content.chain().unwrap());
        assert_eq!(loaded.names, "a.example");
        assert_eq!(Skimmer::default().outline(cert, key), Some(loaded));
        warnings(&set(std::slice::from_ref(content)), NOW).concat()
    };
    assert!(said(&odd).contains("it expired on 2020-01-01"));

    let mut der = odd.chain().unwrap().key.cert[0].to_vec();
    let end = der
        .windows(8)
        .position(|bytes| bytes == b"20010100")
        .unwrap();
    der[end..][..4].copy_from_slice(b"2013");
    odd.files.as_mut().unwrap().0 = homing_tls::pem::of_certificate(&der).into();
    assert!(said(&odd).contains("its dates cannot be read"));
}

/// A site that names the file `site` before a pattern, which finds all other files. Each comes in a round of its own.
fn hoster(contents: &[Content]) -> CertificateSet {
    let pairs = ["site", "/*"].map(|file| Certificate {
        cert: file.into(),
        key: file.into(),
    });
    let mut set = CertificateSet::new(&pairs);
    let mut judge = ChainJudge::trusting(roots);
    let mut contests = Contests::default();
    for content in contents {
        let place = Place {
            source: usize::from(content.pair.cert != pairs[0].cert),
            file: content.pair.cert.as_path().into(),
        };
        let one = judge.resident(&place, content.chain().unwrap());
        contests.add(&set.update(place, 0, Ok(one), NOW).unwrap());
        contests.decide(&set, &judge, Contests::AT_ONCE);
        if set.needs_survey(NOW) {
            set.use_survey(Survey::of(&set, NOW));
        }
    }
    set
}

fn below(root: &Issuer, file: &str, name: &str) -> Content {
    let middle = ca("middle", 2040, Some(root));
    issued(
        file,
        &params(name, (2021, 2030)),
        Some(&middle),
        &middle.pem(),
    )
}

fn file_for<'s>(set: &'s CertificateSet, server: &str) -> &'s str {
    chosen(set, Some(server), NOW).place.file.to_str().unwrap()
}

#[test]
fn what_a_pattern_finds_yields_to_a_certificate_with_verified_signatures() {
    let name = "mail.a.example";
    let self_signed = content("first", name, (2020, 2036));
    let staging = below(&ca("staging", 2040, None), "first", name);
    let forged = below(&ca("known", 2040, None), "first", name);
    for first in [self_signed, staging, forged] {
        for real in [name, "*.a.example"].map(|name| below(&KNOWN, "real", name)) {
            for order in [[&first, &real], [&real, &first]] {
                let set = hoster(&order.map(Content::clone));
                assert_eq!(file_for(&set, name), "real");
                assert_eq!(file_for(&set, "unknown.example"), "real");
                let hidden = Vec::from_iter(set.hidden(NOW).map(|hidden| hidden.to_string()));
                let expected = "certificate first: for mail.a.example it is hidden by real, which is from a CA";
                assert!(
                    matches!(&hidden[..], [only] if only.starts_with(expected)),
                    "{hidden:?}"
                );
            }
        }
    }
}

#[test]
fn only_contested_names_are_verified_and_only_once() {
    let site = below(&KNOWN, "site", "mail.example");
    let mut copy = site.clone();
    copy.pair.cert = "copy".into();
    let set = hoster(&[
        site,
        copy,
        below(&KNOWN, "a", "a.example"),
        below(&KNOWN, "a-0001", "a.example"),
        below(&KNOWN, "b", "b.example"),
    ]);
    for one in set.iter() {
        let is_verified = one.trust.load() == certificate::Trust::Verified;
        assert_eq!(is_verified, one.names().eq(["a.example"]));
        set.examine(one, &ChainJudge::trusting(roots), |_| {
            panic!("verified again")
        });
    }
    assert_eq!(file_for(&set, "a.example"), "a");
    assert_eq!(set.hidden(NOW).count(), 1);
}

#[test]
fn a_valid_file_before_the_pattern_keeps_the_sites_names_but_no_customers_subdomain() {
    for (name, until, expected) in [
        ("imap.example.org", 2030, "site"),
        ("*.example.org", 2030, "site"),
        ("*.example.org", 2021, "imap"),
    ] {
        let mut contents = vec![
            content("site", name, (2020, until)),
            below(&KNOWN, "imap", "imap.example.org"),
        ];
        let customers = (0..13).map(|number| format!("c{number}.example.org"));
        contents.extend(customers.map(|name| content(&name, &name, (2020, 2030))));
        let set = hoster(&contents);
        assert_eq!(file_for(&set, "imap.example.org"), expected);
        assert_eq!(file_for(&set, "c7.example.org"), "c7.example.org");
    }
}

#[test]
fn an_untrusted_file_neither_hides_an_expiry_nor_causes_an_outage() {
    let name = "mail.a.example";
    let set = hoster(&[
        content("expired", name, (2010, 2020)),
        content("lasting", name, (2021, 2036)),
        below(&KNOWN, "real", name),
    ]);
    let impacts = Vec::from_iter(set.status(NOW).files().map(|file| file.impact));
    assert_eq!(impacts[..2], [Impact::None, Impact::Logins]);
    assert_eq!(set.expires(), Some(Y2030));
    assert!(warnings(&set, Y2030).concat().contains("real: it expired"));
}

#[test]
fn a_handful_of_names_beside_the_default_are_the_sites_own() {
    let own = |names: &str| {
        let contents = Vec::from_iter(
            names
                .split(' ')
                .map(|name| content(name, name, (2020, 2030))),
        );
        let status = set(&contents).status(NOW);
        let files = status.files();
        Vec::from_iter(
            files
                .filter(|file| file.impact == Impact::Logins)
                .flat_map(|file| file.expiry.names),
        )
        .join(" ")
    };
    let site = "imap.example.org pop.example.org post.example.org example.org";
    assert_eq!(own(&format!("{site} imap.example.net")), site);
    assert_eq!(own("example.co.uk other.co.uk"), "example.co.uk");
    let customers =
        Vec::from_iter((0..12).map(|number| format!("c{number}.example.org"))).join(" ");
    assert_eq!(
        own(&format!("{site} {customers}")),
        "imap.example.org pop.example.org"
    );
}

#[test]
fn an_amended_survey_gives_the_status_of_a_new_one() {
    const DAY: u64 = 24 * 3600;
    let chain = content("a", "a.example", (2020, 2030)).chain().unwrap();
    let mut judge = ChainJudge::trusting(Roots::none);
    let place = |number: u64| Place {
        source: 0,
        file: Path::new(&format!("{number:04}")).into(),
    };
    let mut issue = |set: &mut CertificateSet, number: u64, names: String, expires: u64| {
        let mut facts = chain.path[0].clone();
        facts.not_before = expires - 90 * DAY;
        facts.not_after = expires;
        let outline = Outline {
            kind: KeyKind::P256,
            names,
            path: vec![Arc::new(facts)],
        };
        let one = judge.certificate(&place(number), outline, Key::Discarded);
        set.update(place(number), 0, Ok(one), NOW);
    };
    let host = |number: u64| format!("mail.c{number}.example");
    let mut set = CertificateSet::default();
    for number in 0..5300 {
        issue(&mut set, number, host(number), NOW.0 + 60 * DAY + number);
    }
    set.use_survey(Survey::of(&set, NOW));

    set.prefer(Some(place(0)));
    // Renewed, overdue, expired, too early, new, and repaired.
    for (number, days) in [
        (20, 90),
        (5290, 2),
        (21, 0),
        (22, 91),
        (6000, 0),
        (6001, 50),
        (21, 89),
    ] {
        issue(&mut set, number, host(number), NOW.0 + days * DAY);
    }
    issue(&mut set, 6002, "pop.c0.example".into(), NOW.0 + 90 * DAY);
    set.remove(&place(23));
    for number in [24, 6003] {
        let error = CertificateFileError::of_stored_key(&place(number).file, "damaged");
        set.update(place(number), 0, Err(error), NOW);
    }
    assert!(!set.needs_survey(NOW));
    let amended = set.status(NOW);
    set.use_survey(Survey::of(&set, NOW));
    let new = set.status(NOW);
    assert!(amended.files().eq(new.files()));
    assert_eq!(amended.warnings, new.warnings);
    assert_eq!(
        (amended.count, amended.warning_count),
        (set.iter().count(), 4)
    );
    assert_eq!(amended.expires, Some(NOW));

    assert!(set.needs_survey(Wall(NOW.0 + DAY)));
    set.remove(&place(1));
    assert!(set.needs_survey(NOW), "a fallback is gone");
}
