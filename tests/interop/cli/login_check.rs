//! `homing check --login` before real Dovecots, judged in their logs.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, UNIX_EPOCH};

use homing_kit::authority::Authority;
use homing_kit::e2e::config::Ports;
use homing_kit::e2e::{
    self, Dovecot, HOMING, LoginMode, PATIENCE, PostfixInstance, Relay, Version, wait_until,
};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::homing::run;
use homing_kit::tier::{Builder, LMTP_PORT, Tier};
use socket2::{Domain, Socket, Type};

use crate::interop::rig::plain_client::PlainClient;

const USER: &str = "ann@example.org";
const BACKEND_PORTS: Ports = Ports::at(10_000);
/// The number of the logins with the right password: IMAP has two ports.
const LISTENERS: usize = 5;
const PROTOCOLS: usize = 4;

/// Dovecots whose configuration `edit` changes, behind a proxy for all protocols.
fn site(versions: &[Version], edit: fn(String) -> String) -> Builder<Dovecot> {
    let relay = Relay::start(Ipv4Addr::LOCALHOST).address.port().to_string();
    let configure = |template: &str| {
        edit(template.replace("@RELAY_PORT@", &relay)) + "auth_failure_delay = 0\n"
    };
    let start = |site: &e2e::Site, number: usize| {
        let mode = LoginMode::ManyPerProcess;
        e2e::start_dovecot(site, number, versions[number], mode, configure)
    };
    let port = |port: u16| port.to_string();
    Tier::builder()
        .backends(versions.len(), start)
        .listener("imap", 1143, "")
        // As behind a load balancer, whose header the check cannot send.
        .listener("imap", 1993, "ssl = true\nhaproxy = true")
        // The check's own address is not in the list.
        .listener("pop3", 1110, "allow = ['10.6.0.0/24']")
        .listener("managesieve", 1419, "")
        .listener("submission", 1587, "")
        .listener("lmtp", LMTP_PORT, "allow = ['10.3.0.2']")
        .set("lmtp_backend_port", &port(BACKEND_PORTS.lmtp))
        .set("haproxy_trusted_networks", "'127.0.0.0/8'")
        .set("imap_backend_port", &port(BACKEND_PORTS.imap))
        .set("pop3_backend_port", &port(BACKEND_PORTS.pop3))
        .set("managesieve_backend_port", &port(BACKEND_PORTS.sieve))
        .set("submission_backend_port", &port(BACKEND_PORTS.submission))
}

fn with_shared_storage(text: String) -> String {
    text.replace("@MAIL@", "@MAIL@/../mail-11")
}

/// The exit status, and all that it prints.
fn check(tier: &Tier<Dovecot>, password: &str, options: &[&str]) -> (i32, String) {
    check_as(tier, USER, password, options)
}

fn check_as(tier: &Tier<Dovecot>, user: &str, password: &str, options: &[&str]) -> (i32, String) {
    let file = tier.path("test-password");
    fs::write(&file, format!("{password}\r\n")).unwrap();
    let mut command = Command::new(HOMING);
    command.args(["check", "--login", user]).args(options);
    command.arg("--password-file").arg(file);
    command.arg("-c").arg(tier.proxies[0].site.config());
    let (status, output, errors) = run(command);
    let said = output + &errors;
    assert!(!said.contains(password), "{said}");
    (status, said)
}

/// Waits until a backend has logged this many logins and rejected passwords of [`USER`], all from documentation
/// addresses.
#[track_caller]
fn wait_logged(dovecot: &Dovecot, expected: [usize; 2]) {
    wait_until(&format!("{expected:?} in the log"), PATIENCE, || {
        let log = dovecot.log_text();
        let of_user = |line: &&str| line.contains(&format!("user=<{USER}>"));
        let lines = Vec::from_iter(log.lines().filter(of_user));
        let is_documented = |line: &&str| line.contains("rip=192.0.2.");
        assert!(lines.iter().all(is_documented), "{log}");
        let rejected = lines.iter().filter(|line| line.contains("auth failed"));
        let rejected = rejected.count();
        [lines.len() - rejected, rejected] == expected
    });
}

#[test]
fn a_doveadm_port_that_is_of_no_use_fails_the_check_and_takes_no_backend_down() {
    let mut tier = site(&[Version::V24, Version::V23], |text| text)
        .set("doveadm_backend_port", &BACKEND_PORTS.doveadm.to_string())
        .set_file("doveadm_backend_password_file", "doveadm", "outdated\n")
        .start();
    let password = tier.site.password.clone();
    let wait_status = |tier: &Tier<Dovecot>, expected: i32, text: &str| {
        wait_until(text, PATIENCE, || {
            let (status, said, _) = tier.run(0, &["status", "--check", "--json"]);
            status == expected && said.contains(text)
        });
    };
    let (status, said) = check(&tier, &password, &[]);
    let rejections = said.matches("kicks would fail: it rejects the password");
    assert!(status == 78 && rejections.count() == 2, "{said}");
    wait_status(&tier, 1, "doveadm_fails");
    assert!(!tier.answer(0, &["dump"]).contains("\"down\""));

    let file = tier.proxies[0].site.path("doveadm");
    fs::write(file, format!("{password}\n")).unwrap();
    tier.proxies[0].reload();
    let (status, said) = check(&tier, &password, &[]);
    assert!(
        status == 0 && said.contains("logs in at 2 backends"),
        "{said}"
    );
    wait_status(&tier, 0, "\"yes\"");

    tier.proxies[0].site.change("doveadm_backend_port", "9");
    tier.proxies[0].stop_and_start();
    let (status, said) = check(&tier, &password, &[]);
    assert!(status == 78 && said.contains("cannot connect"), "{said}");
}

#[test]
fn the_protections_are_listed_with_the_users_who_bypass_the_proxies() {
    let builder = site(&[Version::V24, Version::V23], with_shared_storage);
    let password = builder.site().password.clone();
    let mut tier = builder
        .set("doveadm_backend_port", &BACKEND_PORTS.doveadm.to_string())
        .set_file("doveadm_backend_password_file", "doveadm", &password)
        .start();
    let log_in = |server: SocketAddr, user: &str| {
        let mut client = PlainClient::connect(server);
        let said = client.ask(&format!("a LOGIN {user} {password}\r\n"), "a ");
        assert!(said.contains("a OK"), "{said}");
        client
    };
    let assert_says = |tier: &Tier<Dovecot>, status: i32, texts: &[&str]| {
        let (found, said) = check(tier, &password, &["--all-backends"]);
        let words = Vec::from_iter(said.split_whitespace()).join(" ");
        assert!(
            found == status && texts.iter().all(|it| words.contains(it)),
            "{found}: {said}"
        );
        said
    };
    let _ben = log_in(tier.imap(0), "ben@example.org");
    let defaults = [
        "each listed user is at the backend",
        "leases: on",
        "dead host: off",
        "kicks: on",
        "storage check: off",
        "TLS: on",
        "mmap_disable",
    ];
    assert_says(&tier, 0, &defaults);

    let _direct = [0, 1].map(|number| {
        let backend = (tier.backend_ip(number), BACKEND_PORTS.imap);
        log_in(backend.into(), &format!("direct{number}@example.org"))
    });
    let password_file = tier.proxies[0].site.path("doveadm");
    let site = &mut tier.proxies[0].site;
    site.change("health_fence_command", "'/nonexistent'");
    site.change("ssl_client_require_valid_cert", "false");
    let check = format!(
        "[[health_check]]\nname = 'storage'\nprotocol = 'imap'\nport = 9\ninterval = '1 s'\nfailover = false\n\
         user = 'health'\npassword_file = {password_file:?}\n[[health_check]]\nprotocol = 'imap'\n"
    );
    site.replace_tables("health_check", &check);
    site.write();
    tier.answer(0, &["reload"]);
    wait_until("the storage check fails", PATIENCE, || {
        tier.answer(0, &["backend", "health"]).contains("refused")
    });
    let bypassing = [0, 1].map(|number| {
        format!(
            "{}, or have other names there: direct{number}@example.org fix",
            tier.backend(number)
        )
    });
    let changed = [
        "dead host: broken",
        "storage check: broken",
        "TLS: off",
        "bypass: 2 listed users",
        &bypassing[0],
        &bypassing[1],
    ];
    // The file itself has a fault now: the fence command.
    let said = assert_says(&tier, 78, &changed);
    assert!(!said.contains("ben@"), "{said}");
}

#[test]
fn a_site_that_checks_passwords_passes_at_one_backend_and_at_all() {
    let tier = site(&[Version::V24, Version::V23], with_shared_storage).start();
    let password = &tier.site.password;

    let (status, said) = check(&tier, "mistyped", &[]);
    assert!(status == 78 && said.contains("is rejected"), "{said}");
    assert!(said.contains("no wrong password is tried"), "{said}");

    let (status, said) = check(&tier, password, &["--all-backends"]);
    assert_eq!(status, 0, "{said}");
    assert!(said.contains("sending 8 wrong passwords"), "{said}");
    assert!(said.ends_with("20 login tests passed\n"), "{said}");
    // The user is back where the mistyped password went.
    let own = tier.backend_of(0, USER).unwrap();
    wait_logged(&tier.backends[own], [LISTENERS, 1 + PROTOCOLS]);
    wait_logged(&tier.backends[1 - own], [PROTOCOLS, PROTOCOLS]);

    let mut client = PlainClient::connect((tier.proxy_ip(0), 1143));
    let login = client.ask(&format!("a LOGIN {USER} {password}\r\n"), "a ");
    assert!(login.contains("a OK"), "{login}");
    let (status, said) = check(&tier, password, &["--all-backends"]);
    assert!(status == 75 && said.contains("has sessions"), "{said}");
    assert!(client.ask("b NOOP\r\n", "b ").contains("b OK"));
}

#[test]
fn nopassword_for_one_protocol_fails_and_later_trouble_is_named() {
    let untidy = |text: String| {
        let open = "protocol pop3 {\n passdb {\n driver = static\n args = nopassword\n }\n}\n";
        let namespaces = "namespace inbox {\n inbox = yes\n}\n\
                          namespace public {\n type = public\n prefix = Public.\n location = maildir:@MAIL@/public\n}\n";
        text + open + namespaces
    };
    let builder = site(&[Version::V23; 2], untidy);
    let in_three_days = UNIX_EPOCH + Duration::from_secs(homing::os::clock::wall().0 + 3 * 86_400);
    let (certificate, key) =
        Authority::new().give_with(builder.site().address(1).into(), |params| {
            params.not_after = in_three_days.into();
        });
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("soon.pem"), key + &certificate).unwrap();
    let pattern = format!("{:?}", folder.path().join("*.pem"));
    let tier = builder.set("ssl_server_cert_file", &pattern).start();

    let (status, said) = check(&tier, &tier.site.password, &[]);
    assert!(
        status == 78 && said.contains("1 of 10 login tests failed"),
        "{said}"
    );
    let accepted = format!(
        "FAILED: pop3 at {}:1110: a wrong password is accepted",
        tier.proxy_ip(0)
    );
    for text in [
        "sending 4 wrong passwords",
        &accepted,
        "can get mail",
        "soon.pem expires on ",
        "has a shared or public namespace",
        // A finding of the verdict.
        "Next: homing proxy certificates",
    ] {
        assert!(said.contains(text), "{text}: {said}");
    }
    let own = tier.backend_of(0, USER).unwrap();
    wait_logged(&tier.backends[own], [LISTENERS + 1, PROTOCOLS - 1]);
    assert!(!tier.backends[1 - own].log_text().contains(USER));

    // A customer's bad certificate does not prevent the logins.
    fs::write(folder.path().join("empty.pem"), "").unwrap();
    let (_, said) = check(&tier, "mistyped", &[]);
    for text in ["empty.pem", "1 error in the configuration", "is rejected"] {
        assert!(said.contains(text), "{text}: {said}");
    }
}

#[test]
fn separate_storage_and_unknown_recipients_fail() {
    let without_recipients = "protocol lmtp {\n userdb {\n driver = passwd-file\n args = /etc/passwd\n result_failure = return-fail\n }\n}\n";
    let start = |site: &e2e::Site, number| {
        e2e::start_dovecot(
            site,
            number,
            Version::V23,
            LoginMode::ManyPerProcess,
            |text| format!("{text}{without_recipients}auth_failure_delay = 0\n"),
        )
    };
    let tier = Tier::builder().backends(2, start).imap().lmtp().start();
    let (status, said) = check(&tier, &tier.site.password, &["--all-backends"]);
    assert_eq!(
        (status, said.matches("FAILED: lmtp").count()),
        (78, 2),
        "{said}"
    );
    assert!(said.contains("FAILED: the UIDVALIDITY"), "{said}");

    let (status, said) = check_as(&tier, "ben", &tier.site.password, &[]);
    assert!(
        status == 0 && said.contains("note: lmtp is not tested"),
        "{said}"
    );
}

#[test]
fn a_login_fails_without_its_storage_or_its_relay() {
    let broken = |text: String| {
        text + "mail_location = maildir:/nonexistent/%u\nsubmission_relay_port = 1\n"
    };
    let tier = site(&[Version::V23], broken).start();
    let (status, said) = check(&tier, &tier.site.password, &[]);
    for protocol in ["imap", "pop3", "submission"] {
        assert!(
            status == 78 && !said.contains(&format!("ok: {protocol}")),
            "{said}"
        );
    }
}

#[test]
fn a_postfix_that_refuses_all_mail_fails_the_check_and_a_policy_does_not() {
    let cases = [
        ("permit", 0, "ok: submission"),
        ("reject", 78, "MAIL or RCPT fails at backend"),
        ("$greylisting", 0, "rejects the recipient: 450"),
        ("$quota", 0, "rejects the recipient: 552"),
    ];
    let tier = site(&[Version::V23], |text| {
        text + "submission_relay_port = 2525\n"
    })
    .start();
    for (number, (restriction, expected, text)) in cases.into_iter().enumerate() {
        let settings = format!(
            "relay_domains = example.org\nsmtpd_relay_restrictions = reject_unauth_destination\n\
             greylisting = check_recipient_access static:{{450 4.2.0 Greylisted}}\n\
             quota = check_recipient_access static:{{552 5.2.2 Mailbox is full}}\n\
             smtpd_recipient_restrictions = {restriction}\n"
        );
        let smtpd = (SocketAddr::from((Ipv4Addr::LOCALHOST, 2525)), "");
        let postfix =
            PostfixInstance::start(&tier.site, &format!("mta{number}"), &settings, &[smtpd]);
        let (status, said) = check(&tier, &tier.site.password, &[]);
        assert!(status == expected && said.contains(text), "{said}");
        assert!(!postfix.log().contains("message-id="));
        if expected != 0 {
            assert_eq!(check_as(&tier, "ben", &tier.site.password, &[]).0, 0);
        }
        drop(postfix);
        wait_until("Postfix has ended", PATIENCE, || {
            TcpStream::connect(smtpd.0).is_err()
        });
    }
}

#[test]
fn an_announced_lmtp_connection_passes_allow_but_delivers_nothing() {
    let tier = site(&[Version::V23], |text| text).start();
    let listener = SocketAddr::from((tier.proxy_ip(0), LMTP_PORT));
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    socket
        .bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into())
        .unwrap();
    let source = socket.local_addr().unwrap().as_socket().unwrap();
    let request = serde_json::json!({"ExpectTestLogin": {"source": source}});
    let mut admin = UnixStream::connect(tier.proxies[0].site.path("admin")).unwrap();
    admin.set_read_timeout(Some(PATIENCE)).unwrap();
    writeln!(
        admin,
        "VERSION\tdirector-doveadm\t1\t0\nHOMING-REQUEST\t{request}"
    )
    .unwrap();
    let reply = BufReader::new(admin).lines().nth(1).unwrap().unwrap();
    assert!(reply.contains("192.0.2."), "{reply}");

    let (_, to_another_port) = Client::connect(listener);
    assert!(to_another_port.starts_with("421 "), "{to_another_port}");
    socket.connect(&listener.into()).unwrap();
    let (mut client, _) = Client::over(socket.into());
    for (command, code) in [
        ("XCLIENT ADDR=10.3.0.2", "450 "),
        ("MAIL FROM:<>", "250 "),
        (&format!("RCPT TO:<{USER}>"), "250 "),
        ("DATA", "451 "),
        ("BDAT 6 LAST\r\ntext", "451 "),
        ("QUIT", "221 "),
    ] {
        let response = client.say(command);
        assert!(response.starts_with(code), "{command}: {response}");
    }
    assert!(!tier.backends[0].log_text().contains("saved mail"));
}

/// An auth server of nginx's kind, for which each name is an alias of [`USER`]. For a wrong password of
/// `unanswered@` it closes the connection.
fn start_auth_server(password: String) -> String {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let url = format!("'http://{}/auth'", listener.local_addr().unwrap());
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let request = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
            let has = |start: &str| request.iter().any(|line| line.starts_with(start));
            let status = if has(&format!("Auth-Pass: {password}")) {
                "OK"
            } else if has("Auth-User: unanswered@") {
                continue;
            } else {
                "Invalid login or password"
            };
            // The proxy may have gone.
            let _ = write!(
                stream,
                "HTTP/1.0 200 OK\r\nAuth-Status: {status}\r\nAuth-User: {USER}\r\n\r\n"
            );
        }
    });
    url
}

/// Types the password when the terminal asks for it.
fn check_at_terminal(tier: &Tier<Dovecot>, user: &str) -> (Option<i32>, String) {
    let config = tier.proxies[0].site.config();
    let line = format!("{HOMING} check --login {user} -c {}", config.display());
    let mut terminal = Command::new("timeout");
    terminal.args(["120", "script", "-qec", &line, "/dev/null"]);
    terminal.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut terminal = terminal.spawn().unwrap();
    let mut screen = BufReader::new(terminal.stdout.take().unwrap());
    let mut said = Vec::new();
    while !said.ends_with(format!("Password for {user}:").as_bytes()) {
        assert_ne!(screen.read_until(b':', &mut said).unwrap(), 0, "no prompt");
    }
    let mut keyboard = terminal.stdin.take().unwrap();
    writeln!(keyboard, "{}", tier.site.password).unwrap();
    screen.read_to_end(&mut said).unwrap();
    (
        terminal.wait().unwrap().code(),
        String::from_utf8(said).unwrap(),
    )
}

#[test]
fn nopassword_behind_mail_auth_passes_unless_the_auth_server_does_not_answer() {
    let open = |text: String| {
        text.replace(
            "password = {plain}@PASSWORD@",
            "fields {\n nopassword = yes\n }",
        )
    };
    let builder = site(&[Version::V24], open);
    let auth_server = start_auth_server(builder.site().password.clone());
    let tier = builder.set("mail_auth", &auth_server).start();
    let mut direct = PlainClient::connect((tier.backend_ip(0), BACKEND_PORTS.imap));
    assert!(direct.ask("a LOGIN ben any\r\n", "a ").contains("a OK"));

    let (status, said) = check(&tier, &tier.site.password, &[]);
    assert!(
        status == 0 && said.ends_with("10 login tests passed\n"),
        "{said}"
    );
    wait_logged(&tier.backends[0], [LISTENERS, 0]);

    let (status, said) = check_at_terminal(&tier, "unanswered@example.org");
    assert!(!said.contains(&tier.site.password), "{said}");
    assert!(said.contains("4 of 10 login tests had no result"), "{said}");
    assert_eq!(status, Some(75), "{said}");
}
