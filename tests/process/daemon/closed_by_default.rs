//! Settings that would let a stranger in are refused, unless the operator has written down the exception.

use std::fs::{self, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;

use super::check::{both_refuse, check};
use crate::process::rig::stage::lone_site;
use crate::process::tls::certificates::make;
use homing_kit::networks::Network;
use homing_kit::standalone::Site;
use homing_kit::standalone::homing::{PLAIN_RING, open_to_all};

const SECRET: &str = "3f9a1c07d2b84e65a0c19b7e5d24f683\n";

#[track_caller]
fn assert_valid(site: &Site) {
    let (status, out, err) = check(site, &[]);
    assert_eq!(status, 0, "{out}{err}");
}

fn with_file(site: Site, key: &str) -> Site {
    let file = site.path(key);
    fs::write(&file, SECRET).unwrap();
    site.set(key, &format!("{file:?}"))
}

#[test]
fn a_ring_needs_a_secret_or_the_exception_also_at_a_reload() {
    let network = Network::claim();
    let address = SocketAddr::from((network.address(1), 9090));
    let site = Site::new()
        .set("proxies", &format!("\"{address}\""))
        .listen("ring", address, "");
    site.write();
    assert_valid(&site);
    let by_default = site.text().replace(PLAIN_RING, "");
    fs::write(site.config(), &by_default).unwrap();
    both_refuse(&site, "director_ring_secret_file");
    both_refuse(&site, PLAIN_RING.trim_end());

    let homing = with_file(site, "director_ring_secret_file").start();
    fs::write(homing.site.config(), by_default).unwrap();
    let said = homing.reload_until("nothing was changed");
    assert!(said.contains("could join the ring"), "{said}");
}

#[test]
fn lookups_on_tcp_need_a_list_of_networks() {
    let network = Network::claim();
    let address = SocketAddr::from((network.address(1), 9093));
    for kind in ["login", "userdb", "authreply", "notify"] {
        let site = Site::new().listen(kind, address, "");
        site.write();
        both_refuse(&site, "needs a list of networks");
        let site = Site::new().listen(kind, address, "allow = \"127.0.0.1\"");
        site.write();
        assert_valid(&site);
    }
}

#[test]
fn a_secret_that_every_user_can_read_is_refused_unless_its_directory_is_closed() {
    for key in [
        "director_ring_secret_file",
        "doveadm_password_file",
        "doveadm_backend_password_file",
        "ssl_ticket_secret_file",
        "migration_password_file",
    ] {
        let site = with_file(Site::new(), key);
        open_to_all(&site);
        site.write();
        assert_valid(&site);
        fs::set_permissions(site.path(key), Permissions::from_mode(0o644)).unwrap();
        both_refuse(&site, &format!("chmod o-rwx {}", site.path(key).display()));
        fs::set_permissions(site.path(""), Permissions::from_mode(0o750)).unwrap();
        assert_valid(&site);
    }
}

#[test]
fn a_private_key_that_every_user_can_read_is_refused_unless_a_pattern_finds_it() {
    for (cert, key, folder, is_refused) in [
        ("ssl_server_cert_file", "ssl_server_key_file", "own", true),
        ("ssl_client_cert_file", "ssl_client_key_file", "own", true),
        ("ssl_server_cert_file", "ssl_server_key_file", "*", false),
    ] {
        let site = lone_site(&Network::claim());
        make(&site.path(""), "own");
        let at = |name: &str| format!("{:?}", site.path(folder).join(name));
        let (cert_file, key_file) = (at("fullchain.pem"), at("privkey.pem"));
        let site = site.set(cert, &cert_file).set(key, &key_file);
        open_to_all(&site);
        site.write();
        let file = site.path("own/privkey.pem");
        fs::set_permissions(&file, Permissions::from_mode(0o644)).unwrap();
        if is_refused {
            both_refuse(&site, &format!("chmod o-rwx {}", file.display()));
        } else {
            assert_valid(&site);
        }
    }
}

#[test]
fn a_reload_refuses_a_secret_that_every_user_can_read() {
    let key = "doveadm_backend_password_file";
    let homing = with_file(Site::new(), key).start();
    open_to_all(&homing.site);
    fs::set_permissions(homing.site.path(key), Permissions::from_mode(0o644)).unwrap();
    let said = homing.reload_until("nothing was changed");
    assert!(said.contains("all local users can access it"), "{said}");
}

#[cfg(feature = "interop")]
mod interop {
    use std::process::Command;

    use super::*;
    use homing_kit::standalone::homing::{PROGRAM, run};

    #[test]
    fn root_becomes_the_account_homing_and_never_nobody() {
        let site = Site::new()
            .alone()
            .listen("imap", ([127, 0, 0, 1], 1143).into(), "");
        site.write();
        let shared = "root:x:0:0::/:/bin/sh\nnobody:x:65534:65534::/:/bin/false\n";
        for (own, status, said) in [
            ("", 78, "useradd --system"),
            (
                "homing:x:990:65534::/:/bin/false\n",
                0,
                "will run as homing",
            ),
        ] {
            fs::write(site.path("passwd"), format!("{shared}{own}")).unwrap();
            let script = r#"mount --bind "$1" /etc/passwd && exec "$0" check --config "$2""#;
            let mut command = Command::new("unshare");
            command.args(["--mount", "sh", "-c", script, PROGRAM]);
            command.args([site.path("passwd"), site.config()]);
            let (code, out, err) = run(command);
            assert!(code == status && (out + &err).contains(said), "{err}");
        }
    }
}
