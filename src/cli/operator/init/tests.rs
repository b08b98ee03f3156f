use std::path::Path;

use super::answers::{Accounts, accounts_of, addresses};
use super::layout::{Layout, Readers};
use super::site::{Secrets, Site};
use super::{instructions, postfix_file};
use homing_mail::Protocol;

fn site(proxies: &str) -> Site {
    Site {
        backend_list: "10.2.0.11".to_owned(),
        backends: addresses("", "10.2.0.11").unwrap(),
        proxies: addresses("", proxies).unwrap(),
        mtas: addresses("", "10.3.0.2").unwrap(),
        accounts: Accounts::Unknown,
        protocols: vec![Protocol::Imap],
        pins: [].into(),
        tls_name: None,
        secrets: Secrets::new().unwrap(),
    }
}

#[test]
fn lists_take_ranges_commas_and_blanks_but_no_names() {
    let listed = addresses("--proxies", "10.1.0.4, 10.1.0.2-10.1.0.3").unwrap();
    assert_eq!(listed, addresses("", "10.1.0.2 10.1.0.3 10.1.0.4").unwrap());
    assert_eq!(listed.len(), 3);
    for wrong in [
        "proxy1",
        "10.1.0.0/24",
        "10.1.0.4-10.1.0.2",
        "10.1.0.3,10.1.0.3",
    ] {
        assert!(addresses("--proxies", wrong).is_err(), "{wrong}");
    }
}

#[test]
fn an_answer_about_accounts_is_a_domain_or_no() {
    let with = |domain: &str| Ok(Accounts::WithDomain(domain.to_owned()));
    assert_eq!(accounts_of("@Example.ORG"), with("example.org"));
    assert_eq!(accounts_of("bücher.example"), with("bücher.example"));
    assert_eq!(accounts_of("No"), Ok(Accounts::WithoutDomain));
    for wrong in [
        "",
        "yes",
        "a.b c.d",
        "a.b\nssl = no",
        "$x.y",
        "a..b",
        "ann@a.b",
    ] {
        assert!(accounts_of(wrong).is_err(), "{wrong:?}");
    }
}

#[test]
fn no_secret_is_printed_or_in_a_file_that_everybody_can_read() {
    let (site, layout) = (
        site("10.1.0.2-10.1.0.4"),
        Layout::in_folder(Path::new("site")),
    );
    let Secrets {
        ring,
        doveadm,
        dashboard,
    } = &site.secrets;
    let has_secret = |text: &str| {
        [ring, doveadm, dashboard]
            .iter()
            .any(|it| text.contains(*it))
    };
    for file in layout.files(&site) {
        let is_open = file.readers == Readers::Everybody;
        assert_ne!(is_open, has_secret(&file.text), "{}", file.path.display());
    }
    assert!(!has_secret(&instructions::text(&site, &layout)));
    assert!(ring != doveadm && doveadm != dashboard && ring.len() == 64);
}

#[test]
fn proxies_on_ipv6_are_written_as_each_program_needs_them() {
    let (site, layout) = (
        site("2001:db8::2"),
        Layout::in_folder(Path::new("ann's site")),
    );
    assert!(postfix_file::settings(&site).contains("lmtp:inet:[ipv6:2001:db8::2]:24\n"));
    assert!(
        layout
            .files(&site)
            .last()
            .unwrap()
            .text
            .contains("\"[::]:24\"")
    );
    let text = instructions::text(&site, &layout);
    assert!(
        text.contains("ip6 saddr { 2001:db8::2 }") && text.contains(r"-C 'ann'\''s site/proxy' .")
    );
}
