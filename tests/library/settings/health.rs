//! `[[health_check]]` tables and what belongs to them.

use std::path::Path;
use std::time::Duration;

use homing::settings::table::{HEALTH_KEYS, Reload};
use homing::settings::{
    CheckTls, Config, HealthCheck, Loaded, Problem, Sockets, diff, manual_page, parse,
};
use homing_mail::health_check::Protocol;
use homing_mail::sasl::Mechanism;

use super::support::Lab;

fn read(text: &str) -> Result<Loaded, Vec<Problem>> {
    let text = format!("director_mail_servers = '10.2.0.11'\n{text}\n");
    parse(Path::new("t.toml"), &text, &Lab, &Sockets::FromSettings)
}

fn check(lines: &str) -> HealthCheck {
    let loaded = read(&format!("[[health_check]]\n{lines}"));
    let loaded = loaded.unwrap_or_else(|problems| panic!("{lines}\n{problems:?}"));
    loaded.settings.health_checks[0].clone()
}

/// The one error of a table that begins on line 2.
fn error(lines: &str) -> String {
    let problems = read(&format!("[[health_check]]\n{lines}")).unwrap_err();
    assert_eq!(problems.len(), 1, "{problems:?}");
    let text = problems[0].to_string();
    text.lines().next().unwrap().to_owned()
}

#[test]
fn lmtp_only_alerts_unless_a_table_checks_its_port() {
    let checks = |tables: &str| {
        let text = format!(
            "lmtp_backend_port = 2424\nmail_backend_haproxy = true\n[[listener]]\ntype = 'imap'\n\
             [[listener]]\ntype = 'lmtp'\npath = '/run/homing/lmtp'\n{tables}"
        );
        let settings = read(&text).unwrap().settings;
        let reloaded = settings.clone().in_place_of(&settings);
        assert_eq!(reloaded.health_checks, settings.health_checks);
        let shown =
            |it: &HealthCheck| format!("{} {} {}", it.name, it.failover, it.haproxy == Some(true));
        settings.health_checks.iter().map(shown).collect::<Vec<_>>()
    };
    assert_eq!(checks(""), ["imap-143 true true", "lmtp-2424 false true"]);
    let pop3 = "[[health_check]]\nprotocol = 'pop3'\nfailover = false";
    assert_eq!(
        checks(pop3),
        ["pop3-110 false false", "lmtp-2424 false true"]
    );
    let lmtp = "[[health_check]]\nprotocol = 'lmtp'\nport = 2424";
    assert_eq!(checks(lmtp), ["lmtp-2424 true true"]);
}

#[test]
fn a_check_has_defaults() {
    let imap = check("protocol = 'imap'");
    assert_eq!((imap.name.as_str(), imap.port), ("imap-143", 143));
    assert_eq!(imap.protocol, Protocol::Imap);
    assert_eq!((imap.tls, imap.tls_verify), (CheckTls::No, true));
    assert_eq!((imap.rise, imap.fall, imap.fall_share), (2, 3, 60));
    assert_eq!(imap.interval, Duration::from_secs(10));
    assert_eq!(imap.timeout, Duration::from_secs(5));
    assert_eq!(imap.mechanism, Mechanism::Plain);
    assert!(imap.user.is_none() && imap.tag.is_none() && imap.backends.is_empty());
    let ports = [
        ("protocol = 'imap'\ntls = 'yes'\ntls_verify = false", 993),
        (
            "protocol = 'imap'\ntls = 'starttls'\ntls_verify = false",
            143,
        ),
        ("protocol = 'pop3'", 110),
        ("protocol = 'pop3'\ntls = 'yes'\ntls_ca = '/ca'", 995),
        ("protocol = 'lmtp'", 24),
        ("protocol = 'lmtp'\nport = 2424", 2424),
        ("protocol = 'tcp'\nport = '99'", 99),
    ];
    for (lines, port) in ports {
        assert_eq!(check(lines).port, port, "{lines}");
    }
    assert_eq!(
        check("protocol = 'lmtp'\ninterval = '2 s'").timeout,
        Duration::from_secs(2),
        "never above interval"
    );
}

#[test]
fn with_mail_readers_their_services_are_checked_unless_the_settings_say_what() {
    let names = |text: &str| -> Vec<String> {
        let loaded = read(text).unwrap_or_else(|problems| panic!("{text}\n{problems:?}"));
        let checks = loaded.settings.health_checks.into_iter();
        checks.map(|check| check.name).collect()
    };
    let imap = "[[listener]]\ntype = 'imap'\n";
    let both = format!("imap_backend_port = 1143\n{imap}[[listener]]\ntype = 'pop3'\n");
    assert_eq!(names(&both), ["imap-1143", "pop3-110"]);
    let own = format!("{imap}[[health_check]]\nprotocol = 'lmtp'\n");
    assert_eq!(names(&own), ["lmtp-24"]);
    assert!(names("[[listener]]\ntype = 'login'\npath = '/a'\n").is_empty());

    let ring = "director_servers = '10.1.0.2 10.1.0.3'\n\
                [[listener]]\ntype = 'ring'\naddress = '10.1.0.2:9090'\n";
    let warnings = |text: &str| read(text).expect("it is right").warnings.len();
    assert_eq!(
        warnings(&format!("{ring}{imap}")),
        1,
        "nobody hears of the checks"
    );
    let votes = "[[listener]]\ntype = 'health'\naddress = '10.1.0.2:9092'\n";
    assert_eq!(warnings(&format!("{ring}{imap}{votes}")), 0);
}

fn serving(protocols: &[&str], tables: &str) -> Config {
    let listener = |protocol| format!("[[listener]]\ntype = '{protocol}'\n");
    let listeners = String::from_iter(protocols.iter().map(listener));
    read(&(listeners + tables)).unwrap().settings
}

/// The names of the checks that cause no failover.
fn only_alerting(checks: &[HealthCheck]) -> Vec<&str> {
    let alerting = checks.iter().filter(|check| !check.failover);
    alerting.map(|check| check.name.as_str()).collect()
}

#[test]
fn the_default_check_of_submission_only_alerts_beside_imap_or_pop3() {
    let tag = "[[tag]]\nname = 'new'\nsubmission_backend_port = 465\n";
    let written =
        "[[health_check]]\nprotocol = 'imap'\n[[health_check]]\nprotocol = 'submission'\n";
    for (other, tables, expected) in [
        ("imap", "", &["submission-587"][..]),
        ("pop3", tag, &["submission-587", "submission-465@new"]),
        ("managesieve", "", &[]),
        ("imap", written, &[]),
    ] {
        let checks = serving(&["submission", other], tables).health_checks;
        assert_eq!(only_alerting(&checks), expected, "{other} {tables}");
    }
}

#[test]
fn a_witness_votes_on_submission_only_where_it_is_served_alone() {
    let witness = "director_servers = '10.1.0.2 10.1.0.3'\n\
                   [[listener]]\ntype = 'ring'\naddress = '10.1.0.2:9090'\n\
                   [[listener]]\ntype = 'health'\naddress = '10.1.0.2:9092'\n";
    let witness = read(witness).unwrap().settings;
    let told = |protocols: &[&str]| serving(protocols, "").default_checks();
    // A witness of 1.1.0 votes on all that it is told.
    assert_eq!(told(&["imap", "submission"]), told(&["imap"]));
    let alone = witness.checks_after(&told(&["submission"]));
    assert!(alone[0].protocol == Protocol::Submission && alone[0].failover);
    // A proxy of 1.1.0 tells both.
    let both = witness.checks_after(&[told(&["imap"]), told(&["submission"])].concat());
    assert_eq!(only_alerting(&both), ["submission-587"]);
}

#[test]
fn checks_begin_with_a_header_where_logins_do() {
    let headers = |text: &str| -> Vec<Option<bool>> {
        let text = format!("mail_backend_haproxy = true\n{text}");
        let loaded = read(&text).unwrap_or_else(|problems| panic!("{text}\n{problems:?}"));
        let checks = loaded.settings.health_checks.into_iter();
        checks.map(|check| check.haproxy).collect()
    };
    let imap = "imap_backend_port = 1143\n[[listener]]\ntype = 'imap'\n";
    assert_eq!(headers(imap), [Some(true)]);
    let own =
        "[[health_check]]\nprotocol = 'imap'\nport = 1143\n[[health_check]]\nprotocol = 'lmtp'\n";
    let own = format!("{imap}{own}");
    assert_eq!(headers(&own), [Some(true), Some(false)]);
    assert_eq!(headers(&format!("{own}haproxy = true")), [Some(true); 2]);
    assert_eq!(check("protocol = 'imap'").haproxy, Some(false));
}

#[test]
fn checks_begin_with_tls_where_logins_do_and_contradictions_are_warned_of() {
    let own = "[[health_check]]\nprotocol = 'imap'\nport = 1993\n";
    for (mode, port, checks, tls, warning) in [
        ("auto", 143, "", CheckTls::No, None),
        ("auto", 993, "", CheckTls::Yes, None),
        ("implicit", 1993, own, CheckTls::Yes, None),
        (
            "implicit",
            143,
            "",
            CheckTls::Yes,
            Some("143 usually begins without TLS"),
        ),
        (
            "starttls",
            993,
            "",
            CheckTls::No,
            Some("993 usually has TLS from the first byte"),
        ),
    ] {
        let text = format!(
            "mail_backend_tls = '{mode}'\nimap_backend_port = {port}\n[[listener]]\ntype = 'imap'\n{checks}"
        );
        let loaded = read(&text).unwrap_or_else(|problems| panic!("{text}\n{problems:?}"));
        assert_eq!(loaded.settings.health_checks[0].tls, tls, "{text}");
        let said = format!("{:?}", loaded.warnings);
        assert!(said.contains(warning.unwrap_or("[]")), "{text}{said}");
    }
    let by_port = check("protocol = 'pop3'\nport = 995");
    assert_eq!((by_port.tls, by_port.tls_verify), (CheckTls::Yes, false));
    assert!(check("protocol = 'pop3'\nport = 995\ntls_ca = '/ca.pem'").tls_verify);
    assert_eq!(check("protocol = 'tcp'\nport = 995").tls, CheckTls::No);
}

#[test]
fn the_password_of_a_check_is_protected_as_those_of_logins() {
    let of = |settings: &str, keys: &str| {
        let port = "mail_backend_tls = 'implicit'\nimap_backend_port = 1993";
        let text =
            format!("{port}\n{settings}\n[[health_check]]\nprotocol = 'imap'\nport = 1993\n{keys}");
        read(&text).map(|mut loaded| loaded.settings.health_checks.remove(0))
    };
    let (login, ca) = (
        "user = 'u'\npassword_file = '/p'",
        "ssl_client_ca_file = '/ca'",
    );
    let verified = of(&format!("{ca}\nmail_backend_tls_name = 'a.example'"), login).unwrap();
    let trust = verified.tls_trust.as_ref().unwrap();
    assert!(verified.verifies_as_logins() && trust.ca_file == Some("/ca".into()));
    assert_eq!(verified.tls_name.as_deref(), Some("a.example"));
    assert!(of("", login).unwrap().verifies_as_logins() && !of(ca, "").unwrap().tls_verify);
    let at_143 = |keys: &str| check(&format!("protocol = 'imap'\n{login}\n{keys}"));
    assert!(at_143("").tls == CheckTls::StartTls && at_143("").verifies_as_logins());
    assert!(at_143("tls = 'no'").tls == CheckTls::No && !at_143("tls_verify = false").tls_verify);
    assert!(of("", "tls_ca = '/other'").unwrap().tls_verify);
    assert_eq!(of(ca, "tls = 'no'").unwrap().tls, CheckTls::No);
}

#[test]
fn everything_can_be_set() {
    let all = check(
        "name = 'x'\nprotocol = 'pop3'\nport = 1\ntls = 'starttls'\ntls_verify = true\ntls_ca = '/ca'\n\
         tls_name = 'mail'\nuser = 'u'\npassword_file = '/p'\nmechanism = 'login'\ninterval = '1 min'\n\
         timeout = '7 s'\nrise = 4\nfall = '5'\nfall_share = 70\ntag = ''\nbackends = ['10.0.0.1', '::1']\n\
         source = '10.1.0.2'\nhaproxy = true\nfailover = false",
    );
    assert_eq!((all.name.as_str(), all.rise, all.fall), ("x", 4, 5));
    assert_eq!((all.fall_share, all.failover), (70, false));
    assert_eq!(
        (all.tag.as_deref(), all.tls_name.as_deref()),
        (Some(""), Some("mail"))
    );
    assert_eq!((all.backends.len(), all.haproxy), (2, Some(true)));
    assert_eq!(all.source, Some("10.1.0.2".parse().unwrap()));
    let keys = HEALTH_KEYS.len();
    assert_eq!(keys, 20, "the table above has them all");
    for key in HEALTH_KEYS.iter() {
        assert!(manual_page().contains(&format!("### `health_check.{}`", key.name)));
    }
}

#[test]
fn errors_say_what_is_wrong() {
    let cases = [
        ("", "2: health_check.protocol: It is missing"),
        (
            "protocol = 'smtp'",
            "3: health_check.protocol: Unknown protocol 'smtp'",
        ),
        (
            "protocol = 'tcp'",
            "2: health_check.port: A check of type tcp needs a port",
        ),
        (
            "protocol = 'imap'\nport = 0",
            "4: health_check.port: Invalid port number 0",
        ),
        (
            "protocol = 'tcp'\nport = 1\ntls = 'starttls'",
            "2: health_check.tls: There is no STARTTLS without a protocol",
        ),
        (
            "protocol = 'imap'\ntls_ca = '/ca'",
            "2: health_check.tls: It is no, and tls_verify, tls_ca or tls_name is set",
        ),
        (
            "protocol = 'imap'\nuser = 'x'",
            "2: health_check.user: One of user and password_file is missing",
        ),
        (
            "protocol = 'lmtp'\nuser = 'x'\npassword_file = '/x'",
            "2: health_check.user: Only imap and pop3 have a login",
        ),
        (
            "protocol = 'imap'\ninterval = '2 s'\ntimeout = '3 s'",
            "2: health_check.timeout: It is above interval: a probe must end before the next one begins",
        ),
        (
            "protocol = 'imap'\ninterval = '0'",
            "4: health_check.interval: It is 0",
        ),
        (
            "protocol = 'imap'\nfall = 0",
            "4: health_check.fall: It is 0",
        ),
        (
            "protocol = 'imap'\nfall_share = 101",
            "4: health_check.fall_share: Invalid number 101: Number too large",
        ),
        (
            "protocol = 'imap'\nrise = 101",
            "4: health_check.rise: Invalid number 101: Number too large",
        ),
        (
            "protocol = 'imap'\nbackends = 'mail'",
            "4: health_check.backends: Invalid address 'mail'",
        ),
        (
            "protocol = 'imap'\nintervall = '1 s'",
            "4: health_check.intervall: Unknown setting: intervall",
        ),
        (
            "protocol = 'imap'\n[[health_check]]\nprotocol = 'imap'",
            "4: health_check.name: Two checks are named 'imap-143'",
        ),
        (
            "protocol = 'imap'\npassword_file = 'x'",
            "4: health_check.password_file: The path 'x' is not absolute",
        ),
    ];
    for (lines, want) in cases {
        assert_eq!(error(lines), format!("t.toml:{want}"), "{lines}");
    }
    let many = "[[health_check]]\nprotocol = 'tcp'\nport = PORT\n";
    let many: String = (1..=17)
        .map(|n| many.replace("PORT", &n.to_string()))
        .collect();
    let problems = read(&many).unwrap_err();
    assert!(
        problems[0].to_string().contains("Too many checks"),
        "{problems:?}"
    );
    let problems = read("health_floor = 101").unwrap_err();
    assert!(
        problems[0].to_string().contains("Number too large"),
        "{problems:?}"
    );
}

#[test]
fn what_is_probably_not_meant_is_told() {
    let warnings = |text: &str| -> Vec<String> {
        let warnings = read(text).unwrap().warnings;
        warnings.iter().map(ToString::to_string).collect()
    };
    let listener = "[[listener]]\ntype = 'ring'\naddress = '10.1.0.2:9090'\n";
    let servers = "director_servers = '10.1.0.2 10.1.0.3'\n";
    let check = "[[health_check]]\nprotocol = 'imap'\n";
    let said = warnings(&format!("{servers}{listener}{check}"));
    assert!(said.iter().any(|it| it.contains("type health")), "{said:?}");
    let votes = "[[listener]]\ntype = 'health'\naddress = '10.1.0.2:9092'\n";
    assert!(warnings(&format!("{servers}{listener}{votes}{check}")).is_empty());
}

#[test]
fn a_health_listener_is_one_of_proxies() {
    let error = |lines: &str| {
        let problems = read(&format!("[[listener]]\ntype = 'health'\n{lines}")).unwrap_err();
        problems[0].to_string()
    };
    assert!(error("path = '/x'").contains("A health listener needs an address"));
    let said = error("address = '10.1.0.2:1'\nallow = ['::1']");
    assert!(
        said.contains("A health listener accepts only the addresses in proxies"),
        "{said}"
    );
}

#[test]
fn a_reload_tells_what_changes() {
    let settings = |text: &str| read(text).unwrap().settings;
    let old =
        settings("[[health_check]]\nprotocol = 'imap'\n[[health_check]]\nprotocol = 'lmtp'\n");
    let new = settings(
        "health_quorum = 2\n[[health_check]]\nprotocol = 'imap'\nrise = 1\n[[health_check]]\nprotocol = 'pop3'\n",
    );
    let changes: Vec<String> = diff(&old, &new).iter().map(ToString::to_string).collect();
    let expected = [
        "health_quorum: 0 -> 2: changed",
        "health_check: other imap-143: changed",
        "health_check: new pop3-110: changed",
        "health_check: gone lmtp-24: changed",
    ];
    for line in expected {
        assert!(changes.contains(&line.to_owned()), "{line}: {changes:?}");
    }
    assert!(
        diff(&old, &new)
            .iter()
            .all(|it| it.reload != Reload::Restart || it.key == "listener")
    );
    assert!(diff(&old, &old).is_empty());
}

/// Logins go on to the old port until a restart, and so do the checks that nobody has written.
#[test]
fn checks_without_settings_follow_logins() {
    let with = |lines: &str| {
        read(&format!("{lines}\n[[listener]]\ntype = 'imap'"))
            .unwrap()
            .settings
    };
    let (old, new) = (with(""), with("imap_backend_port = 1143"));
    assert_eq!(new.health_checks[0].port, 1143);
    let changes = diff(&old, &new);
    assert!(
        changes.iter().all(|change| change.key != "health_check"),
        "{changes:?}"
    );
    // This takes effect at once, for logins too.
    let live = with("imap_backend_port = 1143\nmail_backend_haproxy = true").in_place_of(&old);
    assert_eq!(
        (live.health_checks[0].port, live.health_checks[0].haproxy),
        (143, Some(true))
    );
    let written =
        with("imap_backend_port = 1143\n[[health_check]]\nprotocol = 'imap'\nport = 1144");
    assert_eq!(written.in_place_of(&old).health_checks[0].port, 1144);
}

#[test]
fn a_check_without_a_port_gets_a_warning_where_a_backend_is_a_proxy_too() {
    let login = "[[listener]]\ntype = 'login'\npath = '/run/homing/login'\n";
    let ring = format!("proxies = '10.1.0.2 10.1.0.3'\n{login}[[listener]]\ntype = 'ring'\n");
    for (backends, listeners, port, warns) in [
        ("10.1.0.3 10.2.0.11", &*ring, "", true),
        ("10.1.0.2", login, "", true),
        ("10.1.0.3", &ring, "port = 143", false),
        ("10.2.0.11", &ring, "", false),
        (
            "10.1.0.2",
            "[[listener]]\ntype = 'pop3'\naddress = '*:1110'\n",
            "",
            false,
        ),
    ] {
        let text = format!(
            "backends = '{backends}'\n{listeners}[[health_check]]\nprotocol = 'imap'\n{port}\n"
        );
        let loaded = parse("t.toml".as_ref(), &text, &Lab, &Sockets::FromSettings).unwrap();
        let mut warnings = loaded.warnings.iter();
        assert_eq!(
            warnings.any(|it| it.key == "health_check.port"),
            warns,
            "{text}"
        );
    }
}
