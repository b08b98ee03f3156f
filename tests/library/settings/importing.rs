//! Import of Dovecot configurations, against golden files (tests/golden/import/README.md).

use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use homing::settings::import::{
    DoveconfError, ImportError, Imported, NoteKind, Way, import_dovecot, import_text, import_with,
};
use homing::settings::network::Network;
use homing::settings::{Config, ListenAddress, ListenerKind, Sockets, diff, parse};

/// The machine on which the golden configurations are at home.
struct Home;

impl Network for Home {
    fn addresses(&self, _: &str) -> io::Result<Vec<IpAddr>> {
        Ok(vec!["2001:db8::99".parse().unwrap()])
    }

    fn is_local(&self, ip: IpAddr) -> bool {
        ["10.1.0.2", "2001:db8:1::2"].contains(&ip.to_string().as_str())
    }
}

fn load(toml: &str) -> Config {
    parse(
        Path::new("imported.toml"),
        toml,
        &Home,
        &Sockets::FromSettings,
    )
    .unwrap_or_else(|problems| panic!("{toml}\n{problems:?}"))
    .settings
}

fn check_golden(input: &Path) -> Config {
    let imported = import_dovecot(input).unwrap();
    let golden = PathBuf::from(format!("{}.toml", input.display()));
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(&golden, &imported.toml).unwrap();
    }
    let want = std::fs::read_to_string(&golden).unwrap();
    assert_eq!(imported.toml, want, "{}", input.display());
    load(&imported.toml)
}

#[test]
fn imports_are_golden_and_load_alike() {
    for name in ["shipped", "full", "alone6", "ring6"] {
        let file = |suffix: &str| PathBuf::from(format!("tests/golden/import/{name}.{suffix}"));
        let (from_files, from_doveconf) =
            (check_golden(&file("conf")), check_golden(&file("doveconf")));
        let mut changes = diff(&from_files, &from_doveconf);
        changes.retain(|c| c.key != "listener");
        assert_eq!(changes, [], "{name}");
        // The output of doveconf alone has them sorted by their names.
        let sorted = |s: &Config| {
            let mut all: Vec<_> = s.listeners.iter().map(|l| format!("{l:?}")).collect();
            all.sort();
            all
        };
        assert_eq!(sorted(&from_files), sorted(&from_doveconf), "{name}");
        let said = std::fs::read_to_string(file("doveconf")).unwrap();
        let from_both = import_with(&file("conf"), Way::Alone, &|_| Some(Ok(said.clone())));
        let from_both = load(&from_both.unwrap().toml);
        assert_eq!(diff(&from_files, &from_both), [], "{name}");
        assert_eq!(from_files.listeners, from_both.listeners, "{name}");
    }
}

#[test]
fn no_consistent_hashing_is_refused() {
    let error = import_dovecot(Path::new("tests/golden/import/refused.conf")).unwrap_err();
    assert!(matches!(error, ImportError::NotConsistent { .. }));
    assert!(
        error
            .to_string()
            .starts_with("tests/golden/import/refused.conf:1: ")
    );
}

#[test]
fn a_configuration_of_2_4_is_refused() {
    let text =
        "# 2.4.1-4 (7d8c0e5759): /etc/dovecot/dovecot.conf\ndovecot_config_version = 2.4.0\n";
    let error = import_text("t", text).unwrap_err();
    assert!(matches!(error, ImportError::NoProxy { .. }));
    assert!(error.to_string().starts_with("t:2: "), "{error}");
}

#[test]
fn the_user_is_that_of_dovecots_director() {
    let user = |text: &str| import_text("t", &format!("director_mail_servers = ::1\n{text}"));
    let user = |text: &str| load(&user(text).unwrap().toml).user;
    let service = "service director {\n  user = ";
    assert_eq!(user("").as_deref(), Some("dovecot"));
    assert_eq!(
        user("default_internal_user = dov\n").as_deref(),
        Some("dov")
    );
    assert_eq!(
        user(&format!("{service}other\n}}\n")).as_deref(),
        Some("other")
    );
    // Never root: with no user Homing would stay what it is started as.
    let root = format!("{service}root\n}}\n");
    assert_eq!(user(&root).as_deref(), Some("dovecot"));
}

#[test]
fn the_built_in_admin_socket_is_there_and_the_others_are_off() {
    let imported = import_text("t", "director_mail_servers = 10.0.0.1\n").unwrap();
    let s = load(&imported.toml);
    assert_eq!(s.listeners.len(), 1);
    assert_eq!(s.listeners[0].kind, ListenerKind::Admin);
    // Where doveadm looks, and where a group can reach it.
    let place = ListenAddress::Unix("/run/dovecot/director-admin".into());
    assert_eq!(s.listeners[0].place, place);
    // Section names do not care for case, their type does.
    let text =
        "director_mail_servers = ::1\nservice director {\nunix_listener Director-Admin {\n}\n}\n";
    let s = load(&import_text("t", text).unwrap().toml);
    assert_eq!(s.listeners.len(), 1);
    assert_eq!(s.listeners[0].kind, ListenerKind::Login);
}

#[test]
fn notes_name_what_is_lost() {
    let text = "director_mail_servers = ::1\ndirector_doveadm_port = 5\nmaster_user_separator = *\n\
                director_user_expire = 5 s\ndirector_flush_script = unix:/x\n\
                protocol lmtp {\n director_username_hash = %u\n}\ndirector_consistent_hashing = yes\n";
    let imported = import_text("t", text).unwrap();
    let has = |kind: NoteKind, part: &str| {
        let found = imported
            .notes
            .iter()
            .any(|n| n.kind == kind && n.text.contains(part));
        assert!(found, "{part}: {:#?}", imported.notes);
    };
    has(NoteKind::Dropped, "t:2: director_doveadm_port = 5");
    has(
        NoteKind::Dropped,
        "t:4: director_user_expire = 5 s: director_user_expire is too low",
    );
    has(
        NoteKind::Dropped,
        "t:7: director_username_hash = %u inside protocol lmtp",
    );
    has(
        NoteKind::Notice,
        "t:3: master_user_separator is called auth_master_user_separator",
    );
    has(NoteKind::Notice, "is written as unix:/run/dovecot/x");
    has(
        NoteKind::Change,
        "unix_listener director-admin {\n    mode = 0",
    );
    assert_eq!(load(&imported.toml).auth_master_user_separator, Some(b'*'));
}

#[test]
fn the_language() {
    let value = |line: &str| {
        let text = format!("director_mail_servers = ::1\n{line}\n");
        load(&import_text("t", &text).unwrap().toml).director_username_hash
    };
    assert_eq!(value("director_username_hash = %u # comment"), "%u");
    assert_eq!(value("director_username_hash = \"%u # x\""), "%u # x");
    assert_eq!(value("director_username_hash = '%u \"q\"'"), "%u \"q\"");
    assert_eq!(
        value("director_username_hash = \"%u \\\"q\\\"\""),
        "%u \"q\""
    );
    assert_eq!(value("director_username_hash = \\\n  %d"), "%d");
    assert_eq!(
        value("director_username_hash = %u\ndirector_username_hash = %d"),
        "%d"
    );
    assert_eq!(value("x = %n\ndirector_username_hash = $x"), "%n");
}

#[test]
fn faulty_input() {
    for (text, want) in [
        ("a {", "t:1: Missing '}' (a begins at t:1)"),
        ("\n}", "t:2: Unexpected '}'"),
        ("a { b = c }", "t:1: Garbage after '{'"),
        ("word", "t:1: Expecting '{' or '=' behind word"),
        ("!what x", "t:1: Unknown directive !what"),
        (
            "\u{a0}director_user_expire = 7 min",
            "t:1: Unknown setting: there is no ordinary space beside director_user_expire: retype it",
        ),
        (
            "!include /nonexistent/x.conf",
            "t:1: No file matches /nonexistent/x.conf",
        ),
    ] {
        assert_eq!(import_text("t", text).unwrap_err().to_string(), want);
    }
    let text = "!include_try /nonexistent/x.conf\ndirector_servers = 10.0.0.1";
    assert!(import_text("t", text).is_ok());
    assert!(
        import_text("t", &"a {\n".repeat(100))
            .unwrap_err()
            .to_string()
            .contains("deeply")
    );
    let dir = tempfile::tempdir().unwrap();
    let own = dir.path().join("loop.conf");
    std::fs::write(&own, "!include loop.conf\n").unwrap();
    assert!(
        import_dovecot(&own)
            .unwrap_err()
            .to_string()
            .contains("include each other")
    );
}

#[test]
fn control_characters_do_no_harm_to_the_comments() {
    let text = "director_mail_servers = ::1\nverbose_proctitle = a\x06b\x07\x7f\r c\nservice director {\n  \
                unix_listener login/d\x06 {\n    mode = 0666\x06\n  }\n}\n";
    let imported = import_text("t", text).unwrap();
    let read = imported.toml.parse::<toml::Table>();
    assert!(read.is_ok(), "{read:?}");
    assert!(imported.toml.contains("a\\u{6}b"), "{}", imported.toml);
}

#[test]
fn numbers_lose_their_leading_zeros() {
    let text = "director_mail_servers = ::1\ndefault_client_limit = 05000\n";
    let imported = import_text("t", text).unwrap();
    assert!(imported.toml.contains("\nclient_limit = 5000\n"));
    assert!(imported.toml.parse::<toml::Table>().is_ok());
}

/// What the configuration file says of one key; empty when nothing.
fn value(imported: &Imported, key: &str) -> String {
    let table: toml::Table = imported.toml.parse().unwrap();
    table.get(key).map(|it| it.to_string()).unwrap_or_default()
}

fn changes(imported: &Imported) -> String {
    let changes = imported.notes.iter().filter(|n| n.kind == NoteKind::Change);
    changes.map(|n| format!("{}\n", n.text)).collect()
}

const ONE: &str = "director_mail_servers = 10.2.0.1\n";

#[test]
fn two_listeners_without_a_name_are_two() {
    let text = format!(
        "{ONE}director_servers = 10.1.0.2\nservice director {{\n  inet_listener {{\n    port = 9090\n  }}\n  \
         inet_listener {{\n    port = 9091\n  }}\n  inet_listener x-admin {{\n    port = 9092\n  }}\n}}\n"
    );
    let imported = import_text("t", &text).unwrap();
    let ports: Vec<u16> = load(&imported.toml)
        .listeners
        .iter()
        .filter_map(|l| match l.place {
            ListenAddress::Tcp(at) if at.is_ipv4() => Some(at.port()),
            _ => None,
        })
        .collect();
    assert_eq!(ports, [9090, 9091, 9092]);
    let changes = changes(&imported);
    assert!(
        changes
            .contains("t:5: an inet_listener without a name has port = 9090: write port = 0 there")
    );
    assert!(changes.contains("t:8: an inet_listener without a name has port = 9091"));
    // In a block elsewhere it would be a third listener.
    assert!(!changes.contains("inet_listener {"), "{changes}");
    assert!(changes.contains("inet_listener x-admin {\n    port = 0"));
}

#[test]
fn variables_have_their_value_at_that_line() {
    let text = "x = 10.2.0.1\ndirector_mail_servers = $x\nx = 10.2.0.9\n\
                director_mail_servers = $director_mail_servers 10.2.0.2\n";
    let imported = import_text("t", text).unwrap();
    let servers = value(&imported, "director_mail_servers");
    assert_eq!(servers, "[\"10.2.0.1\", \"10.2.0.2\"]");
}

#[test]
fn comments_and_blanks_behind_a_backslash() {
    let text = "director_mail_servers = \\ \t\r\n  10.2.0.1 \\  # imap1\r\n  10.2.0.2\r\n";
    let imported = import_text("t", text).unwrap();
    let servers = value(&imported, "director_mail_servers");
    assert_eq!(servers, "[\"10.2.0.1\", \"10.2.0.2\"]");
}

#[test]
fn files_are_those_that_dovecot_reads() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    let write = |name: &str, text: &str| std::fs::write(path(name), text).unwrap();
    for name in ["conf.d/folder.conf", "many"] {
        std::fs::create_dir_all(path(name)).unwrap();
    }
    write("conf.d/.10-old.conf", "director_username_hash = %Ld\n");
    std::os::unix::fs::symlink("me@host.1", path("conf.d/.#10.conf")).unwrap();
    write("a.inc", "director_user_expire = 20 min\n");
    write("b.inc", "client_limit = 5000\n");
    for n in 0..1_200 {
        write(
            &format!("many/{n:04}.conf"),
            &format!("x = 10.2.0.{}\n", n % 200),
        );
    }
    let main = "!include conf.d/*.conf\n!include_try conf.d/*\n!include many/*.conf\n\
                director_mail_servers = $x\n!include {a,c}.inc\nservice director {\n!include b.inc\n}\n";
    write("dovecot.conf", main);
    write("c.inc", "");
    let imported = import_dovecot(&path("dovecot.conf")).unwrap();
    assert_eq!(value(&imported, "director_username_hash"), "");
    assert_eq!(value(&imported, "director_user_expire"), "\"20 min\"");
    assert_eq!(value(&imported, "client_limit"), "5000");
    let servers = value(&imported, "director_mail_servers");
    assert_eq!(servers, "[\"10.2.0.199\"]");
}

#[test]
fn a_director_of_2_2_without_consistent_hashing_is_refused() {
    let head = "# 2.2.36 (1f10bfa63): /etc/dovecot/dovecot.conf\n";
    let error = import_text("t", &format!("{head}{ONE}")).unwrap_err();
    assert!(matches!(error, ImportError::NotYetConsistent { .. }));
    let error = error.to_string();
    assert!(error.starts_with("t:1: Dovecot 2.2.36 has "), "{error}");
    assert!(error.contains("delete it if"), "{error}");
    let yes = format!("{head}{ONE}director_consistent_hashing = yes\n");
    assert!(import_text("t", &yes).is_ok());
    // Files have no such head. Dovecot 2.3 does not start with this setting.
    let port = format!("{ONE}director_doveadm_port = 9091\n");
    let error = import_text("t", &port).unwrap_err();
    assert!(matches!(error, ImportError::OfOldProxy { .. }));
    assert!(
        error
            .to_string()
            .starts_with("t:2: director_doveadm_port is"),
        "{error}"
    );
    assert!(import_text("t", &format!("{port}director_consistent_hashing = yes\n")).is_ok());
    let head = head.replace("2.2.36", "2.3.19.1");
    assert!(import_text("t", &format!("{head}{ONE}")).is_ok());
}

#[test]
fn a_username_hash_is_understood_or_refused() {
    let hash = |hash: &str| import_text("t", &format!("{ONE}director_username_hash = {hash}\n"));
    let imported = hash("%{user | lower}").unwrap();
    let text = value(&imported, "director_username_hash");
    assert_eq!(text, "\"%{user | lower}\"");
    let error = hash("%{if;%d;==;a;b;c}").unwrap_err().to_string();
    assert!(
        error.starts_with("t:2: director_username_hash = "),
        "{error}"
    );
}

#[test]
fn sockets_outside_of_login_stay_where_they_are() {
    // Whatever names the userdb socket, at the top level or by another path, goes on naming it.
    let text = format!(
        "{ONE}service director {{\n  unix_listener director-userdb {{\n    mode = 0600\n  }}\n  \
         unix_listener director-admin {{\n    mode = 0660\n    group = mail\n  }}\n}}\n"
    );
    let imported = import_text("t", &text).unwrap();
    let listeners = load(&imported.toml).listeners;
    let places: Vec<_> = listeners.iter().map(|l| l.place.clone()).collect();
    let place = |name: &str| ListenAddress::Unix(format!("/run/dovecot/{name}").into());
    assert_eq!(
        places[..2],
        [place("director-userdb"), place("director-admin")]
    );
    assert!(!changes(&imported).contains("auth_socket_path"));
}

#[test]
fn lmtp_of_dovecot_24_finds_its_socket_with_the_rights_of_the_old_one() {
    let include = std::fs::read_to_string("dist/dovecot/dovecot-2.4.conf").unwrap();
    let (_, rest) = include.split_once("auth_socket_path = ").unwrap();
    let path = Path::new("/run/dovecot").join(rest.lines().next().unwrap());
    let place = ListenAddress::Unix(path);
    let with = |listener: &str, lines: &str| {
        let text =
            format!("{ONE}service director {{\nunix_listener {listener} {{\n{lines}\n}}\n}}\n");
        let mut listeners = load(&import_text("t", &text).unwrap().toml).listeners;
        listeners.retain(|listener| listener.place == place);
        assert_eq!(listeners.len(), 1, "{text}");
        assert_eq!(listeners[0].kind, ListenerKind::Userdb);
        (listeners[0].mode, listeners[0].group.clone())
    };
    let of_mail = (0o660, Some("mail".to_owned()));
    let rights = "mode = 0660\ngroup = mail";
    assert_eq!(with("director-userdb", rights), of_mail);
    assert_eq!(with("login/director-userdb", rights), of_mail);
    // Everybody's right to log in is no right to look users up.
    assert_eq!(with("login/director", "mode = 0666"), (0o600, None));
}

fn notice_with(imported: &Imported, part: &str) -> Option<String> {
    let notes = imported.notes.iter();
    let mut notices = notes.filter(|note| note.kind == NoteKind::Notice);
    let found = notices.find(|note| note.text.contains(part));
    found.map(|note| note.text.clone())
}

#[test]
fn a_format_that_the_include_would_take_from_lmtp_is_named() {
    let lmtp = |format: &str| format!("protocol lmtp {{\nauth_username_format = {format}\n}}\n");
    let global = |format: &str| format!("auth_username_format = {format}\n");
    for (text, start) in [
        (global("%Ln"), Some("t:2: auth_username_format = %Ln:")),
        (lmtp("%n"), Some("t:3: auth_username_format = %n:")),
        (global("%Lu"), None),
        (global("%Ln") + &lmtp("%Lu"), None),
        (String::new(), None),
    ] {
        let imported = import_text("t", &format!("{ONE}{text}")).unwrap();
        let notice = notice_with(&imported, "protocol lmtp behind that include");
        let is_right = notice.map(|notice| start.is_some_and(|start| notice.starts_with(start)));
        assert_eq!(is_right, start.map(|_| true), "{text}");
    }
}

#[test]
fn every_host_keeps_the_separator_unless_it_would_move_users() {
    let with = |version: &str, setting: &str, field: &str| {
        let text = format!(
            "# {version} (9b53102964): dovecot.conf\n{ONE}{setting} = *\n\
             passdb {{\ndriver = static\nargs = proxy=y {field}\n}}\n"
        );
        import_text("t", &text)
    };
    let (new, old) = ("auth_master_user_separator", "master_user_separator");
    let destuser = "destuser=%u*proxy";
    for (version, setting, field) in [
        ("2.3.19.1", new, "master=proxy"),
        ("2.3.19.1", old, destuser),
        ("2.3.20", new, destuser),
    ] {
        let imported = with(version, setting, field).unwrap();
        assert_eq!(value(&imported, new), "\"*\"", "{version} {setting}");
    }
    let imported = with("2.3.19.1", new, "").unwrap();
    assert!(notice_with(&imported, "keep it at all hosts").is_some());
    for version in ["2.3.4.1", "2.3.19.1"] {
        let error = with(version, new, destuser).unwrap_err();
        assert!(matches!(error, ImportError::UncutDestuser { .. }));
        assert!(error.to_string().starts_with("t:6: "), "{error}");
    }
}

#[test]
fn this_machine_may_use_an_admin_listener_at_its_own_address() {
    let text = format!(
        "{ONE}listen = 10.1.0.2\nservice director {{\ninet_listener x-admin {{\nport = 9091\n}}\n}}\n"
    );
    let listeners = load(&import_text("t", &text).unwrap().toml).listeners;
    let allow = &listeners.last().unwrap().allow;
    let allows = |ip: &str| {
        let ip: IpAddr = ip.parse().unwrap();
        allow.iter().any(|network| network.contains(&ip))
    };
    assert_eq!(["10.1.0.2", "10.1.0.3"].map(allows), [true, false]);
}

#[test]
fn nothing_to_import_is_an_error() {
    // The last is what Dovecot ships: listeners without a mode or a port.
    let shipped = "service director {\n  unix_listener login/director {\n  }\n  fifo_listener login/proxy-notify {\n  }\n  \
                   unix_listener director-userdb {\n  }\n  inet_listener {\n  }\n}\nprotocol lmtp {\n}\n";
    for text in [
        "",
        "protocols = imap\n",
        "service imap-login {\n}\n",
        shipped,
    ] {
        let error = import_text("t", text).unwrap_err();
        assert!(matches!(error, ImportError::Nothing(_)), "{error}");
        assert!(error.to_string().starts_with("t: there is no director"));
    }
    let turned_on = shipped.replace("inet_listener {\n", "inet_listener {\n    port = 9090\n");
    assert!(import_text("t", &turned_on).is_ok());
}

#[test]
fn files_as_editors_save_them() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("dovecot.conf");
    let utf16: Vec<u8> = format!("\u{feff}{ONE}")
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    for bytes in [format!("\u{feff}{ONE}").into_bytes(), utf16] {
        std::fs::write(&file, bytes).unwrap();
        let imported = import_dovecot(&file).unwrap();
        let servers = value(&imported, "director_mail_servers");
        assert_eq!(servers, "[\"10.2.0.1\"]");
    }
    // An optional file that cannot be decoded may have a restriction.
    std::fs::write(&file, format!("{ONE}\n!include_try local.conf\n")).unwrap();
    std::fs::write(dir.path().join("local.conf"), "# TLS\rssl = required\r").unwrap();
    let error = import_dovecot(&file).err().unwrap().to_string();
    assert!(error.contains("line 1 ends with CR alone"), "{error}");
}

#[test]
fn as_a_service_of_dovecot_one_line_changes() {
    let file = Path::new("tests/golden/import/full.conf");
    let imported = import_with(file, Way::DovecotService, &|_| None).unwrap();
    let listeners = imported.toml.matches("[[listener]]").count();
    let with_networks = imported.toml.matches("allow = ").count();
    assert_eq!((listeners, with_networks), (2, 2), "{}", imported.toml);
    let changes = changes(&imported);
    assert!(changes.contains("executable = /usr/bin/homing dovecot-service"));
    assert!(!changes.contains("mode = 0"), "{changes}");
}

#[test]
fn doveconf_gives_the_values_and_the_file_their_places() {
    let file = Path::new("tests/golden/import/full.conf");
    let said = std::fs::read_to_string("tests/golden/import/full.doveconf").unwrap();
    let said = said.replace(
        "director_user_expire = 20 mins",
        "director_user_expire = 30 mins",
    );
    let imported = import_with(file, Way::Alone, &|_| Some(Ok(said.clone()))).unwrap();
    assert_eq!(value(&imported, "director_user_expire"), "\"30 mins\"");
    // A variable, which doveconf -n leaves as it is.
    assert!(imported.toml.contains("owner = \"nobody\""));
    assert!(changes(&imported).contains("full.conf:54: an inet_listener without a name"));
    let refused = import_with(file, Way::Alone, &|_| {
        Some(Err(DoveconfError::Refused("a reason".into())))
    })
    .unwrap();
    let notes = refused.notes.iter();
    assert!(
        notes
            .map(|n| &n.text)
            .any(|text| text.ends_with(": a reason"))
    );
}

#[test]
fn listeners_without_a_name_may_share_a_port() {
    let listener = |address: &str| {
        format!("  inet_listener {{\n    address = {address}\n    port = 9090\n  }}\n")
    };
    let [one, other] = ["10.1.0.2", "10.1.0.3"].map(listener);
    let text = |first: &str, second: &str| format!("{ONE}service director {{\n{first}{second}}}\n");
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("dovecot.conf");
    std::fs::write(&file, text(&one, &other)).unwrap();
    // doveconf may have them in another order, and with a variable.
    let variable = listener("$x");
    for said in [
        text(&one, &other),
        text(&other, &one),
        text(&variable, &other),
    ] {
        let imported = import_with(&file, Way::Alone, &|_| Some(Ok(said.clone()))).unwrap();
        let changes = changes(&imported);
        for line in [5, 9] {
            let place = format!("{}:{line}: an inet_listener without", file.display());
            assert!(changes.contains(&place), "{said}{changes}");
        }
        for address in ["10.1.0.2:9090", "10.1.0.3:9090"] {
            assert!(imported.toml.contains(address), "{said}{}", imported.toml);
        }
    }
}

#[test]
fn a_namespace_that_opens_other_users_files_gets_a_warning() {
    let namespace = |lines: &str| format!("namespace {{\n{lines}\n}}\n");
    let shared = namespace("type = shared\nlocation = maildir:%%h/Maildir");
    for (text, line) in [
        (shared.clone(), Some(3)),
        (format!("protocol imap {{\n{shared}}}\n"), Some(4)),
        (namespace("type = public"), Some(3)),
        (namespace("type = private"), None),
        (namespace("type = shared\nlocation = imapc:~/shared"), None),
        (namespace("type = shared\nmail_driver = imapc"), None),
        (namespace("type = shared\ndisabled = yes"), None),
    ] {
        let imported = import_text("dovecot.conf", &format!("{ONE}{text}")).unwrap();
        let mut notes = imported.notes.iter().map(|note| &note.text);
        let warning = notes.find(|note| note.contains("docs/guides/shared-folders.md"));
        let place = warning.and_then(|warning| warning.split(": ").next());
        let expected = line.map(|line| format!("dovecot.conf:{line}"));
        assert_eq!(place, expected.as_deref(), "{text}");
    }
}
