//! Which files a pattern of certificates matches, and what its search reports.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use homing_certificates::certificate_pattern::{Found, Pattern, is_absent};
use homing_settings::Certificate;

fn pair(cert: impl AsRef<Path>, key: impl AsRef<Path>) -> Certificate {
    Certificate {
        cert: cert.as_ref().to_owned(),
        key: key.as_ref().to_owned(),
    }
}

#[test]
fn the_key_follows_from_the_certificate() {
    for [certs, keys, cert, key] in [
        ["/c/x-*.pem", "/k/*/key", "/c/x-a.pem", "/k/a/key"],
        ["/[c]/*/?", "/k/*", "/[c]/.a/?", "/k/.a"],
        ["/*/c/*.crt", "/*/k/*.key", "/a/c/b.crt", "/a/k/b.key"],
        ["/*/cert", "/*/key", "/a_ecc/cert", "/a_ecc/key"],
        ["/*/cert", "/*/*.key", "/*.a_ecc/cert", "/*.a_ecc/*.a.key"],
        ["/*_ecc/cert", "/*_ecc/*.key", "/a_ecc/cert", "/a_ecc/a.key"],
    ] {
        let pattern = Pattern::new(&pair(certs, keys)).unwrap();
        assert_eq!(pattern.pair_of(cert.as_ref()), Some(pair(cert, key)));
    }
    let pattern = Pattern::new(&pair("/c/*/cert", "/c/*/key")).unwrap();
    for other in [
        "/c/a",
        "/c/a/b/cert",
        "/c/a/cert/b",
        "/d/a/cert",
        "/c/../cert",
        "/c/..data/cert",
    ] {
        assert_eq!(pattern.pair_of(other.as_ref()), None, "{other}");
    }
}

#[test]
fn a_search_tells_unreadable_folders_from_empty_ones() {
    let root = tempfile::tempdir().unwrap();
    let at = |name: &str| root.path().join("live").join(name);
    let pattern = Pattern::new(&pair(at("*/*.crt"), at("*/*.key"))).unwrap();
    let search = || {
        let mut found = Vec::from_iter(pattern.walk().filter_map(|found| match found {
            Found::Pair(pair) => Some(Ok(pair.cert)),
            Found::Unreadable(folder, _) => Some(Err(folder)),
            _ => None,
        }));
        found.sort();
        found
    };
    assert_eq!(search(), [Err(at(""))]);
    fs::create_dir_all(at("a")).unwrap();
    assert_eq!(search(), []);

    for file in [
        "README",
        "a/ca.issuer.crt",
        "a/own.issuer.crt",
        "a/own.issuer.key",
    ] {
        fs::write(at(file), "").unwrap();
    }
    symlink("nowhere", at("a/dangling.crt")).unwrap();
    // Root can list a folder whatever its mode, but not this one.
    symlink("loop", at("loop")).unwrap();
    assert_eq!(
        search(),
        [
            Ok(at("a/dangling.crt")),
            Ok(at("a/own.issuer.crt")),
            Err(at("loop"))
        ]
    );
    assert!(is_absent(&at("README/a.crt")) && !is_absent(&at("a/dangling.crt")));
}
