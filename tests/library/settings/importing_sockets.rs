//! Import of the director's sockets: which are first, and which move.

use homing::settings::import::{Imported, Way, import_text, import_with};

const HEAD: &str = "director_mail_servers = 10.2.0.1\ndirector_servers = 10.1.0.2\n";

/// Every place of the listeners of one type, in their order.
fn places(imported: &Imported, kind: &str) -> Vec<String> {
    let table: toml::Table = imported.toml.parse().expect("TOML");
    let listeners = table["listener"].as_array().expect("listeners");
    let of_kind = listeners
        .iter()
        .filter(|it| it["type"].as_str() == Some(kind));
    of_kind
        .filter_map(|it| it.get("address").or(it.get("path"))?.as_str())
        .map(str::to_owned)
        .collect()
}

fn notes(imported: &Imported) -> String {
    let notes = imported.notes.iter();
    notes.map(|note| format!("{note}\n")).collect()
}

/// The first one is the director's own port, and that of neighbours without one.
#[test]
fn ring_listeners_have_the_order_of_the_files() {
    let listener = |name: &str, port: u16| {
        format!("  inet_listener {name} {{\n    address = 10.1.0.2\n    port = {port}\n  }}\n")
    };
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("dovecot.conf");
    for [first, second] in [["director", ""], ["b", "a"]] {
        let (first, second) = (listener(first, 19090), listener(second, 19092));
        let text = |one: &str, other: &str| format!("{HEAD}service director {{\n{one}{other}}}\n");
        std::fs::write(&file, text(&first, &second)).expect("a file");
        let said = format!("# 2.3.19.1 (9b53102964): x\n{}", text(&second, &first));
        let imported = import_with(&file, Way::Alone, &|_| Some(Ok(said.clone())));
        let imported = imported.expect("an import");
        let want = ["10.1.0.2:19090", "10.1.0.2:19092"];
        assert_eq!(places(&imported, "ring"), want, "{said}");
        assert!(!notes(&imported).contains("sorted"), "{said}");
        // What doveconf says does not show it.
        let imported = import_text("t", &said).expect("an import");
        let word = "doveconf has sorted them by name";
        assert!(notes(&imported).contains(word), "{}", notes(&imported));
    }
}

/// Dovecot's master does not start where Homing answers directly in its `login` directory.
#[test]
fn a_socket_in_the_login_directory_moves_by_whatever_path_it_is_written() {
    let change = "login processes find Homing at another socket:\nservice imap-login {\n  executable = imap-login \
                  director/auth\n}";
    for base in ["/run/dovecot", "/var/run/dovecot", "/srv/dovecot"] {
        let mut names = vec![
            "login/director".to_owned(),
            format!("{base}/login/director"),
        ];
        if let Some((_, name)) = base.split_once("run/") {
            names.extend(["/run", "/var/run"].map(|run| format!("{run}/{name}/login/director")));
        }
        for name in names {
            let text = format!(
                "{HEAD}base_dir = {base}\nservice director {{\n  unix_listener {name} {{\n    mode = 0666\n  }}\n}}\n\
                 service imap-login {{\n  executable = imap-login director\n}}\n"
            );
            let imported = import_text("t", &text).expect("an import");
            let want = format!("{base}/login/director/auth");
            assert_eq!(places(&imported, "login"), [want], "{name}");
            assert!(notes(&imported).contains(change), "{}", notes(&imported));
        }
    }
    // Another Dovecot's directory is nobody's business.
    let text = format!(
        "{HEAD}service director {{\n  unix_listener /run/dovecot2/login/director {{\n    mode = 0666\n  }}\n}}\n"
    );
    let imported = import_text("t", &text).expect("an import");
    assert_eq!(places(&imported, "login"), ["/run/dovecot2/login/director"]);
}

/// The built-in socket of administrators, by its whole path.
#[test]
fn the_admin_socket_is_one_by_any_path() {
    for name in [
        "director-admin",
        "/run/dovecot/director-admin",
        "/var/run/dovecot/director-admin",
    ] {
        let text = format!(
            "director_mail_servers = 10.2.0.1\nservice director {{\n  unix_listener {name} {{\n    mode = 0660\n  }}\n}}\n"
        );
        let imported = import_text("t", &text).expect("an import");
        assert_eq!(places(&imported, "admin").len(), 1, "{name}");
        assert!(
            !notes(&imported).contains("by hand"),
            "{}",
            notes(&imported)
        );
    }
}

/// The settings of the package, which an import replaces, have it too.
#[test]
fn backends_and_users_outlive_a_power_cut_after_an_import() {
    let imported = import_text("t", HEAD).expect("an import");
    let table: toml::Table = imported.toml.parse().expect("TOML");
    assert_eq!(table["state_path"].as_str(), Some("/var/lib/homing/state"));
}

/// Dovecot's master hands them over, and knows no networks.
#[test]
fn administrators_of_other_machines_are_thought_of_in_a_service() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("dovecot.conf");
    let text = format!(
        "{HEAD}service director {{\n  inet_listener x-doveadm {{\n    port = 24246\n  }}\n  inet_listener {{\n    \
         port = 9090\n  }}\n}}\n"
    );
    std::fs::write(&file, text).expect("a file");
    let imported = import_with(&file, Way::DovecotService, &|_| None).expect("an import");
    assert_eq!(places(&imported, "admin"), ["*:24246", "[::]:24246"]);
    assert_eq!(places(&imported, "ring"), [""; 0]);
    assert!(notes(&imported).contains("it is this machine only until you change it"));
}
