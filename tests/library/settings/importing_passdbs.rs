//! An import keeps the password check of Dovecot's proxy, unless it can see that there was none.

use std::fs;

use homing::settings::import::{Imported, NoteKind, Way, import_with};
use homing::settings::mail_auth::MailAuth;

use crate::library::settings::importing_logins::{has, import, import_text, load};

const PROXY_23: &str = "protocols = imap\n";
const DIRECTOR: &str = "protocols = imap\ndirector_mail_servers = 10.2.0.1\n";
const PROXY_24: &str = "dovecot_config_version = 2.4.0\nprotocols = imap\n";
/// The passdbs of proxies that leave the password to the backend.
const OPEN_23: &str = "passdb {;driver = static;args = proxy=y nopassword=y;};";
const OPEN_24: &str = "passdb static {;fields {;proxy = yes;nopassword = yes;};};";

/// Imports a configuration in whose `rest` a semicolon ends a line.
fn imported(head: &str, rest: &str) -> Imported {
    import_text(&format!("{head}{}\n", rest.replace(';', "\n"))).unwrap()
}

fn mail_auth(imported: &Imported) -> MailAuth {
    load(&imported.toml).settings.mail_auth
}

#[track_caller]
fn assert_kept(head: &str, rest: &str, reason: &str) {
    let imported = imported(head, rest);
    assert_eq!(mail_auth(&imported), MailAuth::Dovecot, "{head}{rest}");
    has(&imported, NoteKind::Notice, reason);
    assert!(!imported.toml.contains("sesame"), "{}", imported.toml);
}

#[test]
fn every_other_driver_keeps_the_check_wherever_it_stands() {
    let drivers =
        "passwd-file sql ldap pam lua checkpassword imap oauth2 dict passwd shadow unknown";
    for driver in drivers.split(' ') {
        // Their fields do not show whether a password is compared.
        let of_23 =
            format!("passdb {{;driver = {driver};default_fields = proxy=y nopassword=y;}};");
        let misnamed =
            format!("passdb static {{;driver = {driver};fields {{;nopassword = yes;}};}};");
        for (head, open, own) in [
            (PROXY_23, OPEN_23, &of_23),
            (DIRECTOR, OPEN_23, &of_23),
            (PROXY_24, OPEN_24, &format!("passdb {driver} {{;}};")),
            (
                PROXY_24,
                &OPEN_24.replace("static {", "a {;driver = static"),
                &misnamed,
            ),
        ] {
            for rest in [
                own.clone(),
                format!("{own}{open}"),
                format!("{open}{own}"),
                format!("{open}protocol imap {{;{own}}}"),
                format!("{open}local 10.1.0.2 {{;protocol imap {{;{own}}};}}"),
            ] {
                assert_kept(head, &rest, &format!("passdb {driver} may check"));
            }
        }
    }
}

#[test]
fn a_static_passdb_that_does_more_than_accept_all_keeps_the_check() {
    let reason = "passdb static may check";
    for lines in [
        "args = proxy=y",
        "args = proxy=y password=sesame",
        "args = proxy=y nopassword=y password=sesame",
        "args = proxy=y nopassword=y password=#hidden_use-P_to_show#",
        "args = proxy=y nopassword=n",
        "args = proxy=y nopassword=%{passdb:open}",
        "args = proxy=y nopassword=y allow_nets=10.0.0.0/8",
        "args = proxy=y nopassword=y master=proxy pass=sesame",
        "args = proxy=y nopassword=y director_tag=eu",
        "args = proxy=y nopassword=y host=10.2.0.1",
        "args = proxy=y nopassword=y starttls=yes",
        "args = proxy=y nopassword=y $ENV:MORE",
        "args = <fields",
        "args = proxy=y nopassword=y;default_fields = port=1143",
        "args = proxy=y nopassword=y;override_fields = password=sesame",
        "args = proxy=y nopassword=y;deny = yes",
        "args = proxy=y nopassword=y;master = yes",
        "args = proxy=y nopassword=y;username_filter = *@example.org",
        "args = proxy=y nopassword=y;result_success = continue-fail",
    ] {
        let passdb = format!("passdb {{;driver = static;{lines};}};");
        assert_kept(PROXY_23, &passdb, reason);
        assert_kept(DIRECTOR, &format!("{passdb}{OPEN_23}"), reason);
    }
    for lines in [
        "password = sesame",
        "passdb_static_password = sesame",
        "password = # hidden, use -P to show it",
        "static {;password = sesame;}",
        "fields {;password = sesame;}",
        "fields {;host = 10.2.0.1;}",
        "fields/allow_nets = 10.0.0.0/8",
        "deny = yes",
        "passdb_master = yes",
    ] {
        let more = format!("{OPEN_24}passdb static {{;{lines};}}");
        assert_kept(PROXY_24, &more, reason);
    }
}

#[test]
fn a_check_outside_the_passdb_is_kept() {
    for (lines, name) in [
        (
            "auth_policy_server_url = http://[::1]/",
            "auth_policy_server_url",
        ),
        (
            "auth_policy {;server_url = http://[::1]/;}",
            "auth_policy_server_url",
        ),
        (
            "auth_ssl_require_client_cert = yes",
            "auth_ssl_require_client_cert",
        ),
        ("auth_mechanisms = gssapi", "auth_mechanisms"),
        ("auth_mechanisms {;gssapi = yes;}", "auth_mechanisms_gssapi"),
        (
            "protocol imap {;auth_mechanisms = plain,external;}",
            "auth_mechanisms",
        ),
        (
            "oauth2 {;introspection_mode = local;}",
            "oauth2_introspection_mode",
        ),
        ("passdb_static_password = sesame", "passdb_static_password"),
        (
            "passdb_static_password = # hidden",
            "passdb_static_password",
        ),
        (
            "passdb_fields {;password = sesame;}",
            "passdb_fields_password",
        ),
        ("passdb/static/driver = pam", "passdb/static/driver"),
    ] {
        let reason = format!(": {name} may check logins");
        assert_kept(PROXY_24, &format!("{OPEN_24}{lines}"), &reason);
    }
}

#[test]
fn auth_is_asked_where_it_changes_names_beyond_lower_case() {
    for (head, open) in [(DIRECTOR, OPEN_23), (PROXY_24, OPEN_24)] {
        for lines in [
            "auth_username_format = %Ln",
            "auth_username_format = %{user | username | lower}",
            "auth_username_format = %u;director_username_hash = %u",
            "protocol lmtp {;auth_username_format = %Ln;}",
            "auth_default_realm = example.org",
            "local 10.1.0.2 {;auth_default_domain = example.org;}",
            "auth_username_translation = %@",
        ] {
            assert_kept(head, &format!("{open}{lines}"), "changes user names");
        }
        for lines in [
            "auth_username_format = %Lu",
            "auth_username_format = %{user | lower}",
            "auth_username_format = %u",
            "auth_username_format =;director_username_hash = %Ln",
            "auth_default_realm =",
        ] {
            let imported = imported(head, &format!("{open}{lines}"));
            assert_eq!(mail_auth(&imported), MailAuth::Backend, "{head}{lines}");
        }
    }
}

#[test]
fn a_default_domain_that_the_format_removes_is_not_imported() {
    for (format, domain) in [
        ("%Ln", ""),
        ("%{user | username | lower}", ""),
        ("%Lu", "example.org"),
    ] {
        let lines = format!("auth_default_realm = example.org;auth_username_format = {format}");
        let imported = imported(DIRECTOR, &format!("{OPEN_23}{lines}"));
        let settings = load(&imported.toml).settings;
        assert_eq!(settings.auth_default_domain, domain);
        assert_eq!(settings.distinct_domainless_names, domain.is_empty());
        assert_eq!(mail_auth(&imported), MailAuth::Dovecot, "{format}");
    }
}

#[test]
fn a_note_asks_what_names_without_a_domain_mean_unless_dovecot_says_it() {
    for (line, is_asked) in [
        ("", true),
        ("auth_username_format = %Ln", false),
        ("auth_default_realm = example.org", false),
        ("director_username_hash = %Ln", false),
    ] {
        let imported = imported(DIRECTOR, &format!("{OPEN_23}{line}"));
        assert_eq!(
            imported.toml.contains("names without a domain"),
            is_asked,
            "{line}"
        );
    }
}

#[test]
fn an_incomplete_configuration_keeps_the_check() {
    assert_kept(PROXY_23, "", "no global passdb");
    let for_lmtp = format!("protocol lmtp {{;{OPEN_23}}}");
    assert_kept(DIRECTOR, &for_lmtp, "no global passdb");
    let missing = format!("!include_try auth.conf;{OPEN_23}");
    assert_kept(PROXY_23, &missing, "dovecot.conf:2: !include_try names");
}

#[test]
fn included_files_and_doveconf_each_show_a_check() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("dovecot.conf");
    let included = dir.path().join("auth.conf");
    let open = format!("{PROXY_23}{}", OPEN_23.replace(';', "\n"));
    let pam = "passdb {\n  driver = pam\n}\n";
    fs::write(&file, format!("{open}!include_try auth.conf\n")).unwrap();
    let with_doveconf = |said: &str| {
        let imported = import_with(&file, Way::Proxy, &|_| Some(Ok(said.to_owned())));
        mail_auth(&imported.unwrap())
    };

    fs::write(&included, "").unwrap();
    assert_eq!(mail_auth(&import(&file).unwrap()), MailAuth::Backend);
    assert_eq!(with_doveconf(&open), MailAuth::Backend);
    assert_eq!(with_doveconf(&format!("{open}{pam}")), MailAuth::Dovecot);

    fs::write(&included, pam).unwrap();
    assert_eq!(mail_auth(&import(&file).unwrap()), MailAuth::Dovecot);
    assert_eq!(with_doveconf(&open), MailAuth::Dovecot);

    // Root cannot read a file that is too long either.
    let long = fs::File::create(&included).unwrap();
    long.set_len(65 << 20).unwrap();
    assert_eq!(with_doveconf(&open), MailAuth::Dovecot);
}

#[test]
fn backends_check_passwords_where_the_proxy_has_checked_none() {
    for (head, rest) in [
        (PROXY_23, OPEN_23),
        (DIRECTOR, OPEN_23),
        (PROXY_24, OPEN_24),
        (
            PROXY_23,
            "passdb {;driver = static;args = nopassword proxy proxy_timeout=5;}",
        ),
        (PROXY_23, &format!("{OPEN_23}protocol lmtp {{;{OPEN_23}}}")),
        (
            PROXY_23,
            &format!("{OPEN_23}auth_mechanisms = PLAIN login;auth_ssl_require_client_cert = no"),
        ),
        (
            PROXY_24,
            &format!("{OPEN_24}auth_mechanisms {{;plain = yes;gssapi = no;}}"),
        ),
        (
            PROXY_24,
            "passdb all {;passdb_driver = static;passdb_fields {;nopassword = yes;};}",
        ),
    ] {
        let imported = imported(head, rest);
        assert_eq!(mail_auth(&imported), MailAuth::Backend, "{head}{rest}");
        has(&imported, NoteKind::Notice, "backend checks it, as before");
    }
}

#[test]
fn homing_finds_the_sockets_of_auth_and_may_use_them() {
    let own = "base_dir = /run/front;default_internal_user = front;passdb {;driver = pam;};";
    for head in [PROXY_23, DIRECTOR, PROXY_24] {
        let with = |listeners: &str| {
            let imported = imported(head, &format!("{own}service auth {{;{listeners}}}"));
            let settings = load(&imported.toml).settings;
            assert_eq!(settings.user.as_deref(), Some("front"));
            let paths = [settings.auth_login_path, settings.auth_userdb_path];
            (paths.map(|path| path.display().to_string()), imported)
        };
        let (paths, _) = with("unix_listener auth-userdb {;user = $default_internal_user;};");
        assert_eq!(paths, ["/run/front/auth-login", "/run/front/auth-userdb"]);

        let (paths, imported) = with(
            "unix_listener auth-login {;mode = 0;};unix_listener auth-userdb {;user = vmail;};",
        );
        let names = ["auth-homing-login", "auth-homing-userdb"];
        assert_eq!(paths, names.map(|name| format!("/run/front/{name}")));
        for name in names {
            let listener = format!("unix_listener {name} {{");
            has(&imported, NoteKind::Change, &listener);
        }
        has(&imported, NoteKind::Change, "user = front\n");
    }
}
