//! Settings of the mail proxy.

use homing::settings::mail_auth::{AuthServerAddress, MailAuth};
use homing_mail::Protocol;

use super::errors::{check, errors};
use super::good::settings;

#[test]
fn a_backend_is_not_the_proxy_itself() {
    let text = |more: &str| {
        format!(
            "director_mail_servers = '10.2.0.11 10.1.0.2'\n{more}\n[[listener]]\ntype = 'imap'\n"
        )
    };
    assert_eq!(
        errors(&text("")),
        [
            "t.toml:1: director_mail_servers: Backend 10.1.0.2 is this proxy itself: it has a listener at port 143"
        ]
    );
    assert_eq!(
        settings(&text("imap_backend_port = 10143")).backend_port(Protocol::Imap),
        10143
    );
}

#[test]
fn each_certificate_has_its_key() {
    let both = |certs: &str, keys: &str| {
        format!("ssl_server_cert_file = {certs}\nssl_server_key_file = {keys}\n")
    };
    let text = format!(
        "director_mail_servers = '10.2.0.11'\n{}",
        both("['/a.pem', '/live/*/cert.pem']", "'/a.key /live/*/key.pem'")
    );
    let found = settings(&text).server_certificates();
    assert_eq!(found.len(), 2);
    assert_eq!(found[1].key.to_str(), Some("/live/*/key.pem"));
    let text =
        "director_mail_servers = '10.2.0.11'\nssl_server_cert_file = '/my  certs/a b.pem  /c.pem '";
    let found = settings(text).server_certificates();
    let files = found.iter().flat_map(|it| [&it.cert, &it.key]);
    let (with_blanks, other) = ("/my  certs/a b.pem", "/c.pem");
    assert!(
        files
            .map(|it| it.to_str().unwrap())
            .eq([with_blanks, with_blanks, other, other])
    );
    check(
        "ssl_server_cert_file = '/a.pem /b.pem'\nssl_server_key_file = '/a.key'",
        "ssl_server_cert_file: ssl_server_key_file has fewer files",
    );
    let wrong = |certs: &str, keys: &str| {
        errors(&format!(
            "director_mail_servers = '10.2.0.11'\n{}",
            both(certs, keys)
        ))
    };
    assert_eq!(
        wrong("'a.pem'", "'/a.key'"),
        ["t.toml:2: ssl_server_cert_file: 'a.pem' is not an absolute path"]
    );
    assert_eq!(
        wrong("'/*/a.pem'", "'/a.key'"),
        ["t.toml:3: ssl_server_key_file: '/*/a.pem' and '/a.key' do not go together"]
    );
    for (cert, key) in [("'/*/*.pem'", "'/*.key'"), ("'/a.pem'", "'/*.key'")] {
        let error = format!("t.toml:3: ssl_server_key_file: {cert} and {key} do not go together");
        assert_eq!(wrong(cert, key), [error]);
    }
    assert_eq!(
        wrong("'/**/a.pem'", "'/*/*.key'"),
        ["t.toml:2: ssl_server_cert_file: '/**/a.pem' has more than one * in a name"]
    );
}

#[test]
fn our_addresses_towards_backends_are_as_in_dovecot() {
    let read = |value: &str| {
        let text = format!("director_mail_servers = '10.2.0.11'\nlogin_source_ips = {value}\n");
        settings(&text).login_source_ips
    };
    let own = |text: &str| text.parse::<std::net::IpAddr>().unwrap();
    assert_eq!(read("'10.1.0.2'"), [own("10.1.0.2")]);
    // Others' are left out behind a question mark.
    assert_eq!(read("'? 10.1.0.2 10.1.0.99'"), [own("10.1.0.2")]);
    assert!(read("['?10.1.0.99']").is_empty());
    assert_eq!(read("'10.1.0.99 10.1.0.2'").len(), 2);
}

#[test]
fn names_and_addresses_are_checked() {
    check(
        "auth_username_translation = '%@#'",
        "auth_username_translation: '%@#' is not a list of pairs",
    );
    check(
        "recipient_delimiter = '+x'",
        "recipient_delimiter: 'x' cannot be a recipient delimiter",
    );
    check(
        "mail_backends_without_tls = '10.2.0.11 mail1'",
        "mail_backends_without_tls: 'mail1' is not an IP address",
    );
    assert!(
        errors("director_mail_servers = '::1'\nmail_unlimited_networks = 'x'")[0]
            .starts_with("t.toml:2: ")
    );
}

#[test]
fn passwords_are_checked_by_one_of_three() {
    let of = |value: &str| {
        let text = format!("director_mail_servers = '10.2.0.11'\nmail_auth = '{value}'\n");
        settings(&text).mail_auth
    };
    assert_eq!(of("backend"), MailAuth::Backend);
    assert_eq!(of("dovecot"), MailAuth::Dovecot);
    let MailAuth::Server(server) = of("unix:/run/auth.sock:/mail?a=1") else {
        panic!("it is a server");
    };
    assert_eq!(
        server.place,
        AuthServerAddress::Unix("/run/auth.sock".into())
    );
    assert_eq!(server.path, "/mail?a=1");
    for (url, address, tls, path) in [
        ("https://10.2.0.9/mail", "10.2.0.9:443", true, "/mail"),
        ("http://127.0.0.1:9000", "127.0.0.1:9000", false, "/"),
        ("http://[::1]/", "[::1]:80", false, "/"),
    ] {
        let MailAuth::Server(server) = of(url) else {
            panic!("{url} is a server");
        };
        let AuthServerAddress::Tcp {
            server: at,
            tls: has_tls,
        } = &server.place
        else {
            panic!("{url} is no socket");
        };
        assert_eq!(
            (at.addresses()[0].to_string(), *has_tls),
            (address.to_owned(), tls)
        );
        assert_eq!((server.path.as_str(), server.url.as_str()), (path, url));
    }
}

#[test]
fn passwords_cross_no_network_in_clear_text_unless_that_is_meant() {
    let text = "director_mail_servers = '10.2.0.11'\nmail_auth = 'http://10.2.0.9/mail'\n";
    assert_eq!(
        errors(text),
        ["t.toml:2: mail_auth: Passwords would cross the network in clear text"]
    );
    let meant = settings(&format!("{text}mail_auth_tls_required = false\n"));
    assert!(matches!(meant.mail_auth, MailAuth::Server(_)));
    for (value, fault) in [
        ("nobody", "Unknown value 'nobody'"),
        ("ftp://10.2.0.9/", "Unknown value 'ftp://10.2.0.9/'"),
        (
            "https://ann:secret@10.2.0.9/",
            "An auth server's address has no user",
        ),
        ("unix:auth.sock", "'auth.sock' is not an absolute path"),
        ("unix:/auth.sock:mail", "'mail' is not a valid URL path"),
    ] {
        check(
            &format!("mail_auth = '{value}'"),
            &format!("mail_auth: {fault}"),
        );
    }
}

#[test]
fn submission_may_have_backends_of_its_own() {
    let text = |kind: &str, backends: &str| {
        format!(
            "director_mail_servers = '10.2.0.11'\n[[listener]]\ntype = '{kind}'\nbackends = {backends}\n"
        )
    };
    let found = settings(&text("submission", "'10.3.0.2 [fd00::1]:25'"));
    for listener in &found.listeners {
        let addresses = listener.backends.iter().map(|it| it.address.to_string());
        assert_eq!(
            addresses.collect::<Vec<_>>(),
            ["10.3.0.2:587", "[fd00::1]:25"]
        );
    }
    assert!(
        found.health_checks.is_empty(),
        "they are none of the director's backends"
    );
    for (kind, backends, what) in [
        (
            "imap",
            "'10.3.0.2'",
            "Only a submission listener can have its own backends",
        ),
        ("submission", "''", "It is empty"),
        ("submission", "[1]", "It has an item that is not a string"),
        ("submission", "'10.3.0.2:0'", "port"),
        (
            "submission",
            "'10.1.0.2'",
            "10.1.0.2:587 is this proxy itself: it has a listener there",
        ),
    ] {
        let errors = errors(&text(kind, backends));
        assert!(errors.len() == 1 && errors[0].contains(what), "{errors:?}");
    }
}

#[test]
fn senders_go_without_a_password_only_behind_an_auth_service() {
    let text = "director_mail_servers = '10.2.0.11'\nmail_backend_smtp_auth = false\n";
    let listener = "[[listener]]\ntype = 'submission'\n";
    assert_eq!(
        errors(&format!("{text}{listener}")),
        ["t.toml:2: mail_backend_smtp_auth: Nobody would check the passwords of senders"]
    );
    let checked = format!("{text}mail_auth = 'unix:/run/auth.sock'\n{listener}");
    assert!(!settings(&checked).mail_backend_smtp_auth);
}
