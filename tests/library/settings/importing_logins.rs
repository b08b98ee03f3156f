//! Import of Dovecot's login processes, 2.3 and 2.4 (tests/golden/import/README.md).

use std::fs;
use std::path::{Path, PathBuf};

use homing::settings::import::{ImportError, Imported, NoteKind, Way, import_with};
use homing::settings::{Haproxy, ListenAddress, ListenerKind, Loaded, Sockets, parse};

use crate::library::settings::support::Lab;

pub fn import(file: &Path) -> Result<Imported, ImportError> {
    import_with(file, Way::Proxy, &|_| None)
}

/// Imports a text as a file.
pub fn import_text(text: &str) -> Result<Imported, ImportError> {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("dovecot.conf");
    fs::write(&file, text).unwrap();
    import(&file)
}

/// What Homing reads in it when the backends have been filled in.
pub fn load(toml: &str) -> Loaded {
    let (none, some) = ("_servers = []\n", "_servers = \"10.2.0.1\"\n");
    let toml = toml.replace(none, some);
    let loaded = parse(Path::new("t"), &toml, &Lab, &Sockets::FromSettings);
    loaded.unwrap_or_else(|problems| panic!("{toml}\n{problems:?}"))
}

/// Type and IPv4 address of each listener for mail clients. Those on IPv6 are the same.
fn listeners(toml: &str) -> Vec<(&'static str, String, Haproxy)> {
    let all = load(toml).settings.listeners;
    let all = all.into_iter().filter_map(|it| match (it.kind, it.place) {
        (ListenerKind::Mail(protocol), ListenAddress::Tcp(at)) if at.is_ipv4() => {
            Some((protocol.name(), at.to_string(), it.haproxy))
        }
        _ => None,
    });
    all.collect()
}

pub fn has(imported: &Imported, kind: NoteKind, part: &str) {
    let mut notes = imported.notes.iter();
    let found = notes.any(|n| n.kind == kind && n.text.contains(part));
    assert!(found, "{part}: {:#?}", imported.notes);
}

#[test]
fn proxies_are_golden_and_load_without_a_warning() {
    for name in ["proxy23", "proxy24"] {
        let file = PathBuf::from(format!("tests/golden/import/{name}.conf"));
        let imported = import(&file).unwrap();
        let golden = format!("{}.toml", file.display());
        if std::env::var_os("UPDATE_GOLDEN").is_some() {
            fs::write(&golden, &imported.toml).unwrap();
        }
        assert_eq!(imported.toml, fs::read_to_string(&golden).unwrap());
        assert_eq!(load(&imported.toml).warnings, []);
        let everywhere = |port: u16| format!("0.0.0.0:{port}");
        let want = [
            ("imap", everywhere(143), Haproxy::No),
            ("imap", everywhere(993), Haproxy::No),
            ("pop3", everywhere(995), Haproxy::Secured),
            ("pop3", everywhere(8110), Haproxy::Secured),
            // TLS begins there with the first byte, as on port 995.
            ("pop3", everywhere(10995), Haproxy::No),
            ("managesieve", "10.1.0.2:4190".to_owned(), Haproxy::No),
        ];
        assert_eq!(listeners(&imported.toml), want, "{name}");
        // With the values that doveconf has the file says the same. It hides where keys are, and sorts listeners.
        let said = fs::read_to_string(file.with_extension("doveconf")).unwrap();
        let asked = import_with(&file, Way::Proxy, &|_| Some(Ok(said.clone()))).unwrap();
        let sorted = |toml: &str| {
            let mut lines: Vec<_> = toml.lines().map(str::to_owned).collect();
            lines.sort();
            lines
        };
        assert_eq!(sorted(&asked.toml), sorted(&imported.toml), "{name}");
    }
}

#[test]
fn no_setting_of_a_proxy_is_dropped_in_silence() {
    let text = "protocols = imap\nlogin_proxy_timeout = 5s\nhostname = mail.example.org\n\
                protocol imap {\n  mail_max_userip_connections = 20\n}\n\
                remote 10.0.0.0/8 {\n  protocol imap {\n    hostname = sesame\n  }\n}\n\
                service imap-login {\n  executable = imap-login -R sesame\n  \
                inet_listener imap {\n    port = 1143\n    reuse_port = yes\n  }\n}\n\
                service pop3-login {\n  inet_listener pop3 {\n    port = 1110\n  }\n}\n\
                passdb {\n  driver = static\n  args = proxy=y pass=sesame\n}\n\
                doveadm_password = sesame\n";
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("dovecot.conf");
    fs::write(&file, text).unwrap();
    // doveconf omits a value that is Dovecot's default.
    let said = text.replace("login_proxy_timeout = 5s\n", "");
    let asked = import_with(&file, Way::Proxy, &|_| Some(Ok(said.clone())));
    for imported in [import(&file).unwrap(), asked.unwrap()] {
        let start = format!("{}:", file.display());
        let notes = imported.notes.iter();
        let dropped = notes.filter(|note| note.kind == NoteKind::Dropped);
        let named: Vec<_> = dropped
            .filter_map(|note| note.text.strip_prefix(&start)?.rsplit_once(": "))
            .map(|(setting, _reason)| setting)
            .collect();
        let expected = [
            "28: doveadm_password",
            "2: login_proxy_timeout",
            "5: protocol imap: mail_max_userip_connections",
            "9: remote 10.0.0.0/8: protocol imap: hostname",
            "13: service imap-login: executable",
            "16: service imap-login: inet_listener imap: reuse_port",
            "21: service pop3-login: inet_listener pop3: port",
            "26: passdb: args",
            "25: passdb: driver",
        ];
        assert_eq!(named, expected);
        assert!(!imported.toml.contains("sesame"), "{}", imported.toml);
    }
}

#[test]
fn listeners_exist_without_being_written() {
    let ports = |text: &str| -> Vec<_> {
        let toml = import_text(text).unwrap().toml;
        let all = listeners(&toml).into_iter();
        all.map(|(name, at, _)| format!("{name} {at}")).collect()
    };
    let usual = ["imap 0.0.0.0:143", "imap 0.0.0.0:993"];
    assert_eq!(ports("protocols = imap\n"), usual);
    assert_eq!(
        ports("protocols = lmtp\nservice imap-login {\n}\n"),
        [""; 0]
    );
    // Dovecot opens no port for TLS then.
    assert_eq!(ports("protocols = imap\nssl = no\n"), usual[..1]);
    assert_eq!(
        ports("protocols = imap\nlisten = 10.1.0.2\n"),
        ["imap 10.1.0.2:143", "imap 10.1.0.2:993"]
    );
    let off =
        "protocols = imap\nservice imap-login {\n  inet_listener IMAPS {\n    port = 0\n  }\n}\n";
    assert_eq!(ports(off), usual[..1]);
    let own = "protocols = pop3\nservice pop3-login {\n  inet_listener pop3 {\n    port = 0\n  }\n}\n\
               service more {\n  executable = pop3-login director\n  inet_listener x {\n    port = 1100\n  }\n}\n";
    assert_eq!(ports(own), ["pop3 0.0.0.0:995", "pop3 0.0.0.0:1100"]);
}

/// Dovecot must not give up a port at which Homing does not listen.
#[test]
fn what_cannot_be_carried_over_stays_with_dovecot() {
    let text = "protocols = imap\nservice imap-login {\n  inet_listener named {\n    port = 1143\n    \
                address = localhost\n  }\n  inet_listener tls {\n    port = 1993\n    ssl = yes\n  }\n}\n";
    let imported = import_text(text).unwrap();
    has(
        &imported,
        NoteKind::Dropped,
        "its address localhost is a name",
    );
    let changes = imported.notes.iter().filter(|n| n.kind == NoteKind::Change);
    let changes: String = changes.map(|n| n.text.as_str()).collect();
    assert!(changes.contains("inet_listener imaps {"), "{changes}");
    let gives_up = |name: &str| changes.contains(&format!("inet_listener {name} {{"));
    assert!(!gives_up("named") && gives_up("tls"), "{changes}");
    let own = "address = \"*:1993\"\nssl = true\n";
    assert!(imported.toml.contains(own), "{}", imported.toml);
}

#[test]
fn every_protocol_of_login_processes_is_served() {
    let imported = import_text("protocols = imap pop3 sieve submission\n").unwrap();
    for name in ["imap", "pop3", "managesieve", "submission"] {
        let listener = format!("type = \"{name}\"");
        assert!(imported.toml.contains(&listener), "{}", imported.toml);
    }
}

/// Type and place of each listener for LMTP, doveadm and quota-status.
fn routed(imported: &Imported) -> Vec<String> {
    let all = load(&imported.toml).settings.listeners.into_iter();
    let shown = all.filter_map(|it| match (it.kind.routed()?.name(), it.place) {
        (name, ListenAddress::Tcp(at)) => Some(format!("{name} {at}")),
        (name, ListenAddress::Unix(at) | ListenAddress::Fifo(at)) => {
            Some(format!("{name} {}", at.display()))
        }
    });
    shown.collect()
}

#[test]
fn lmtp_is_imported_where_dovecot_listens_for_it() {
    let of = |text: &str| routed(&import_text(text).unwrap());
    let debian = "service lmtp {\n  unix_listener lmtp {\n  }\n}\n";
    assert_eq!(of(&format!("protocols = imap lmtp\n{debian}")), [""; 0]);
    assert_eq!(of("protocols = imap\nlmtp_proxy = yes\n"), [""; 0]);
    let built_in = ["lmtp /run/dovecot/lmtp"];
    assert_eq!(
        of("protocols = lmtp\nprotocol lmtp {\n  lmtp_proxy = yes\n}\n"),
        built_in
    );
    let port = |more: &str| {
        let text = format!(
            "protocols = lmtp\nlisten = 10.1.0.2\nservice lmtp {{\n  inet_listener a {{\n    port = 24\n{more}  }}\n}}\n"
        );
        import_text(&text).unwrap()
    };
    assert_eq!(routed(&port("")), ["lmtp 10.1.0.2:24"]);
    has(&port(""), NoteKind::Notice, "lmtp_proxy is not yes");
    let behind = port("haproxy = yes\n");
    assert_eq!(routed(&behind), [""; 0]);
    assert!(!behind.toml.contains("service lmtp {"), "{}", behind.toml);
}

#[test]
fn the_password_of_doveadm_is_never_copied() {
    let with = |password: &str| {
        let text = format!(
            "protocols = imap\nlisten = 10.1.0.2\ndoveadm_password = {password}\nservice doveadm {{\n  \
             inet_listener {{\n    port = 24245\n  }}\n  inet_listener http {{\n    port = 8080\n  }}\n}}\n"
        );
        import_text(&text).unwrap()
    };
    let imported = with("sesame");
    assert_eq!(routed(&imported), ["doveadm 10.1.0.2:24245"]);
    assert!(!imported.toml.contains("sesame"), "{}", imported.toml);
    has(
        &imported,
        NoteKind::Notice,
        "write it into /etc/homing/doveadm-password",
    );
    has(&imported, NoteKind::Dropped, "HTTP API");
    let toml = with("</etc/dovecot/secret").toml;
    assert!(
        toml.contains("\ndoveadm_password_file = \"/etc/dovecot/secret\"\n"),
        "{toml}"
    );
}

#[test]
fn certificates_come_with_their_keys() {
    let list = |imported: &Imported| -> Vec<_> {
        let files = load(&imported.toml).settings.server_certificates();
        let name = |path: &Path| path.file_name().unwrap().to_str().unwrap().to_owned();
        files
            .iter()
            .map(|it| format!("{} {}", name(&it.cert), name(&it.key)))
            .collect()
    };
    let text = "protocols = imap\nssl_cert = <a.pem\nssl_key = <a.key\nssl_alt_cert = </b.pem\nssl_alt_key = </b.key\n\
                local 10.1.0.2 {\n  protocol imap {\n    ssl_cert = </c.pem\n  }\n}\n\
                local_name x {\n  ssl_cert = <a.pem\n}\n";
    let imported = import_text(text).unwrap();
    // A relative name begins where the file is, and a block without a key has the one around it.
    assert!(!imported.toml.contains("\"a.pem\""), "{}", imported.toml);
    assert_eq!(
        list(&imported),
        ["a.pem a.key", "b.pem b.key", "c.pem a.key"]
    );
    let hidden = "protocols = imap\nssl_cert = </a.pem\nssl_key = # hidden, use -P to show it\n";
    let imported = import_text(hidden).unwrap();
    assert_eq!(list(&imported), [""; 0]);
    has(&imported, NoteKind::Dropped, "doveconf -nP");
}

#[test]
fn a_director_and_its_login_processes_are_imported_together() {
    let file = Path::new("tests/golden/import/alone6.conf");
    let director = import_with(file, Way::Alone, &|_| None).unwrap().toml;
    let text = fs::read_to_string(file).unwrap().replace("ssl = no", "");
    let both = import_text(&text).unwrap();
    let settings = |toml: &str| toml.parse::<toml::Table>().unwrap();
    let (alone, mut both) = (settings(&director), settings(&both.toml));
    let listeners = both["listener"].as_array_mut().unwrap();
    let mail: toml::Value = settings("x.type = \"imap\"")["x"].clone();
    assert_eq!(listeners.pop(), Some(mail));
    assert_eq!(both.remove("mail_auth"), Some("dovecot".into()));
    assert_eq!(both, alone);
}

#[test]
fn no_import_begins_failovers_beside_poolmon() {
    let fails_over = |text: &str| {
        let settings = load(
            &import_text(&format!("protocols = imap\n{text}"))
                .unwrap()
                .toml,
        )
        .settings;
        let mut listeners = settings.listeners.iter();
        let has_votes = listeners.any(|listener| listener.kind == ListenerKind::Health);
        settings.health_act && (has_votes || !text.contains("director_servers"))
    };
    let alone = "director_mail_servers = 10.2.0.1\n";
    assert!(!fails_over(alone));
    let ring = "director_servers = 10.1.0.2 10.1.0.3\nservice director {\ninet_listener {\nport = 9090\n}\n}\n";
    assert!(!fails_over(&format!("{alone}{ring}")));
    // No poolmon works without a director, or without its admin socket.
    assert!(fails_over(""));
    let replaced = "service director {\nunix_listener director-admin {\nmode = 0\n}\n}\n";
    let unix = "service director {\nunix_listener director-userdb {\n}\n}\n";
    assert!(fails_over(&format!("{alone}{replaced}{unix}")));
}

const NO_PENALTY: &str = "service anvil {\nunix_listener anvil-auth-penalty {\nmode = 0\n}\n}\n";

#[test]
fn only_trusted_networks_stay_without_a_penalty() {
    let with = |trusted: &str, more: &str| {
        let text = format!("protocols = imap\nlogin_trusted_networks = {trusted}\n{more}");
        let imported = import_text(&text).unwrap();
        let networks = load(&imported.toml).settings.mail_unlimited_networks;
        let networks: Vec<_> = networks.iter().map(ToString::to_string).collect();
        (networks.join(" "), imported)
    };
    let (networks, imported) = with("10.6.0.2, 10.7.0.1/24 0.0.0.0/0", NO_PENALTY);
    assert_eq!(networks, "10.6.0.2/32 10.7.0.0/24");
    for network in ["10.6.0.2", "10.7.0.0/24"] {
        let warning = format!("network {network}. Anyone who comes from there can guess");
        has(&imported, NoteKind::Notice, &warning);
    }
    has(&imported, NoteKind::Dropped, "0.0.0.0/0 is everybody");
    assert_eq!(with("", NO_PENALTY).0, "");
    assert_eq!(with("10.6.0.2", "").0, "");
    assert_eq!(with("10.6.0.2", &NO_PENALTY.replace("= 0", "= 0600")).0, "");
}

#[test]
fn a_webmail_without_tls_keeps_its_right() {
    let plain = |text: &str| {
        let imported = import_text(&format!("protocols = imap\n{text}")).unwrap();
        let networks = load(&imported.toml).settings.login_plain_networks;
        let networks: Vec<_> = networks.iter().map(ToString::to_string).collect();
        networks.join(" ")
    };
    let remote = |line: &str| format!("remote 10.7.0.0/24 {{\n{line}\n}}\n");
    let allowed = remote("disable_plaintext_auth = no");
    let both = format!("login_trusted_networks = 10.6.0.2\n{allowed}");
    assert_eq!(plain(&both), "10.6.0.2/32 10.7.0.0/24");
    assert_eq!(plain(&remote("auth_allow_cleartext = yes")), "10.7.0.0/24");
    assert_eq!(plain(&remote("disable_plaintext_auth = yes")), "");
    assert_eq!(plain(&format!("ssl = required\n{allowed}")), "");
    assert_eq!(plain("disable_plaintext_auth = no\n"), "");
}

#[test]
fn without_login_processes_there_is_nothing_to_import() {
    for text in ["", "ssl_cert = </a.pem\n", "service director {\n}\n"] {
        let error = import_text(text).unwrap_err();
        assert!(matches!(error, ImportError::NoLogins(_)), "{error}");
    }
}

#[test]
fn debians_authorities_are_not_demanded_of_backends() {
    let with = |dir: &str| {
        let text = format!("protocols = imap\nssl_client_ca_dir = {dir}\n");
        let imported = import_text(&text).unwrap();
        load(&imported.toml).settings.ssl_client_ca_dir
    };
    assert_eq!(with("/etc/ssl/certs"), None);
    assert_eq!(with("/etc/ssl/own"), Some("/etc/ssl/own".into()));
}

#[test]
fn a_greeting_is_imported_if_it_is_plain_text() {
    let with =
        |text: &str| import_text(&format!("protocols = imap\nlogin_greeting = {text}\n")).unwrap();
    let greeting = |imported: &Imported| load(&imported.toml).settings.login_greeting;
    assert_eq!(greeting(&with("Post ready.")).as_str(), "Post ready.");
    for text in ["%{hostname} ready.", "[ALERT] Hello"] {
        let imported = with(text);
        has(&imported, NoteKind::Dropped, "login_greeting");
        assert_eq!(greeting(&imported).as_str(), "Homing ready.");
    }
}

#[test]
fn a_second_import_repeats_no_order_of_the_first() {
    let director = "protocols = imap\ndirector_servers = 10.1.0.2\ndirector_mail_servers = 10.2.0.11\n\
                    service director {\n inet_listener ring {\n  port = 9090\n }\n}\n";
    let first = import_text(director).unwrap();
    let order = first
        .notes
        .iter()
        .find(|note| note.text.contains("switch the old director off"));
    let (_, block) = order.unwrap().text.split_once('\n').unwrap();
    let second = import_text(&format!("{director}{block}\n")).unwrap();
    for done in ["switch the old director off", "correct this by hand"] {
        assert!(!second.toml.contains(done), "{}", second.toml);
    }
    has(&second, NoteKind::Change, "process_min_avail = 0");
    has(&second, NoteKind::Notice, "service_count = 0");
}
