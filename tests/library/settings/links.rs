//! Listeners whose paths lead to a place by way of links.

use std::os::unix::fs::symlink;
use std::path::Path;

use homing::settings::network::SystemNetwork;
use homing::settings::{Sockets, parse};

/// `/var/run` is a link to `/run`, and Dovecot's master looks into its directory by either name.
#[test]
fn a_link_to_the_login_directory_is_that_directory() {
    let dir = tempfile::tempdir().expect("a directory");
    let real = dir.path().join("run");
    std::fs::create_dir(&real).expect("a directory");
    symlink(&real, dir.path().join("link")).expect("a link");
    // Dovecot makes `login` at its first start.
    for is_there in [false, true] {
        if is_there {
            std::fs::create_dir(real.join("login")).expect("a directory");
        }
        for (base, other) in [("run", "link"), ("link", "run")] {
            let check = |paths: &[&str]| {
                let [base, other] = [base, other].map(|name| dir.path().join(name));
                let mut text = format!("director_mail_servers = '10.2.0.1'\nbase_dir = {base:?}\n");
                for path in paths {
                    let path = path.replace("BASE", &base.display().to_string());
                    let path = path.replace("OTHER", &other.display().to_string());
                    text += &format!("[[listener]]\ntype = 'login'\npath = '{path}'\n");
                }
                let name = Path::new("t");
                let loaded = parse(name, &text, &SystemNetwork, &Sockets::FromSettings);
                let problems = loaded.err().unwrap_or_default();
                problems
                    .iter()
                    .map(|it| it.what.clone())
                    .collect::<String>()
            };
            let what = check(&["OTHER/login/director"]);
            assert!(what.starts_with("Dovecot's master tries"), "{what}");
            let what = check(&["OTHER/auth-login"]);
            assert!(what.starts_with("This is the socket"), "{what}");
            let what = check(&["OTHER/x", "BASE/x"]);
            assert!(
                what.starts_with("Two listeners on the same address or path"),
                "{what}"
            );
            assert_eq!(check(&["OTHER/login/director/auth", "BASE/x"]), "");
        }
    }
}
