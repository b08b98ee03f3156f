//! `[[tag]]` tables.

use std::path::Path;

use homing::settings::{
    CheckTls, Config, HealthCheck, Loaded, Problem, Sockets, diff, parse, table,
};

use crate::library::settings::support::Lab;

const BACKENDS: &str =
    "director_mail_servers = '10.2.0.11@old 10.2.0.31@pair 10.2.0.32@pair 10.2.0.41'\n";
const STATE: &str = "state_path = '/var/lib/homing/state'\n";

fn read(text: &str) -> Result<Loaded, Vec<Problem>> {
    let text = format!("{BACKENDS}{text}");
    parse(Path::new("t.toml"), &text, &Lab, &Sockets::FromSettings)
}

fn settings(text: &str) -> Config {
    read(text).unwrap().settings
}

fn lines(items: &[impl ToString]) -> Vec<String> {
    items.iter().map(ToString::to_string).collect()
}

#[test]
fn a_tag_has_a_name_and_may_have_a_standby() {
    let text = "[[tag]]\nname = 'old'\n[[tag]]\nname = 'pair'\nstandby = '10.2.0.32'";
    let tags = settings(&format!("{STATE}{text}")).tags;
    let tags = Vec::from_iter(tags.iter().map(|it| (it.name.as_str(), it.standby)));
    let standby = Some([10, 2, 0, 32].into());
    assert_eq!(tags, [("old", None), ("pair", standby)]);
}

#[test]
fn a_wrong_table_is_named_with_line_cause_and_remedy() {
    for (text, cause, remedy) in [
        (
            "[[tag]]\nname = 'old'\n[[tag]]\nname = 'old'",
            "6: tag.name: Two [[tag]] tables are named 'old'",
            "one table for each tag",
        ),
        ("[[tag]]\n", "3: tag.name: It is missing", "behind @"),
        ("[[tag]]\nname = ''", "4: tag.name: It is empty", "behind @"),
        (
            "[[tag]]\nname = 'pair'\nstandby = '10.2.0.11'",
            "5: tag.standby: 10.2.0.11 is not a backend of the tag 'pair'",
            "10.2.0.11@pair in director_mail_servers",
        ),
        (
            "[[tag]]\nname = 'old'\nstandby = '10.2.0.11'",
            "5: tag.standby: 10.2.0.11 is the only backend of the tag 'old'",
            "a primary ADDRESS@old",
        ),
        (
            "[[tag]]\nname = 'pair'\nstandby = 'two'",
            "5: tag.standby: Invalid address 'two'",
            "the address or name:HOST of a backend",
        ),
        (
            "[[tag]]\nname = 'pair'\nfailover = 'manual'",
            "5: tag.failover: The tag 'pair' has no standby",
            "standby = \"ADDRESS\"",
        ),
        (
            "[[tag]]\nname = 'pair'\nstandy = '10.2.0.32'",
            "5: tag.standy: Unknown setting",
            "did you mean standby?",
        ),
        (
            "[tag]\nname = 'old'",
            "3: tag: It is not an array of tables",
            "[[tag]]",
        ),
        (
            "[tag]\nname = 'old'\n[tag]\nname = 'pair'",
            "3: tag: It is not an array of tables",
            "[[tag]]",
        ),
        ("[[tags]]\nname = 'old'", "3: tags: Unknown", "[[tag]]"),
    ] {
        let told = lines(&read(&format!("{STATE}{text}")).unwrap_err());
        let is_right = |it: &str| it.starts_with(&format!("t.toml:{cause}")) && it.contains(remedy);
        assert!(told.len() == 1 && is_right(&told[0]), "{text}: {told:?}");
    }
    let told = lines(&read("[[tag]]\nname = 'pair'\nstandby = '10.2.0.32'").unwrap_err());
    assert!(told[0].starts_with("t.toml:4: tag.standby: state_path is empty"));
}

/// The tag's backends may have been added by a command.
#[test]
fn a_tag_without_backends_is_a_fault_that_does_not_stop_a_start() {
    let warnings = read("[[tag]]\nname = 'Old'").unwrap().warnings;
    assert!(warnings[0].is_fault);
    let told = "t.toml:3: tag.name: No backend of director_mail_servers has the tag 'Old'\n    \
                accepted: a backend ADDRESS@Old there, or another name: did you mean old?";
    assert_eq!(lines(&warnings), [told]);
    let untagged = read("[[tag]]\nname = '-'").unwrap().warnings;
    assert!(lines(&untagged)[0].contains("without a tag above the first table"));
}

#[test]
fn a_reload_names_what_changes_in_a_tag() {
    let pair = |more: &str| settings(&format!("{STATE}[[tag]]\nname = 'pair'\n{more}"));
    let (plain, with) = (pair(""), pair("standby = '10.2.0.32'"));
    let told = "tag: pair: standby: (none) -> 10.2.0.32: changed";
    assert_eq!(lines(&diff(&plain, &with)), [told]);
    let told = "tag: pair: standby: 10.2.0.32 -> (none): changed";
    assert_eq!(lines(&diff(&with, &settings(STATE))), [told]);
}

#[test]
fn a_witness_checks_imap_by_default_and_is_warned_if_it_has_no_vote() {
    let witness = |more: &str| {
        let text = format!(
            "{STATE}proxies = '10.1.0.2 10.1.0.3 10.1.0.9'\n[[tag]]\nname = 'pair'\nstandby = '10.2.0.32'\n\
             [[listener]]\ntype = 'ring'\naddress = '10.1.0.2:9090'\n{more}"
        );
        let loaded = read(&text).unwrap();
        let checks = Vec::from_iter(
            loaded
                .settings
                .health_checks
                .iter()
                .map(|check| check.name.clone()),
        );
        (checks, lines(&loaded.warnings).concat().contains("no vote"))
    };
    assert_eq!(witness(""), (vec![], true));
    let health = "[[listener]]\ntype = 'health'\naddress = '10.1.0.2:9192'\n";
    assert_eq!(witness(health), (vec!["imap-143".to_owned()], false));
}

const IMAP: &str = "[[listener]]\ntype = 'imap'\naddress = '10.1.0.2:143'\n";

#[test]
fn the_global_settings_are_the_defaults_of_a_tag() {
    let all = settings(
        "pop3_backend_port = 1110\nssl_client_ca_file = '/ca'\nmail_backends_without_tls = '10.2.0.41'\n\
         [[tag]]\nname = 'old'\nimap_backend_port = 993\nssl_client_ca_file = ''\n\
         mail_backends_without_tls = ['10.2.0.11']\n[[tag]]\nname = 'pair'",
    );
    let shown = |tag: &str| {
        let names = [
            "imap_backend_port",
            "pop3_backend_port",
            "ssl_client_ca_file",
            "mail_backends_without_tls",
        ];
        names.map(|it| table::find(it).unwrap().show(&all.of_tag(tag)))
    };
    assert_eq!(shown("old"), ["993", "1110", "", "10.2.0.11"]);
    for tag in ["pair", "other", ""] {
        assert_eq!(shown(tag), ["143", "1110", "/ca", "10.2.0.41"]);
    }
}

#[test]
fn the_values_of_a_tag_are_checked_as_the_global_ones() {
    for (line, cause) in [
        ("imap_backend_port = 0", "imap_backend_port is too low"),
        ("mail_backend_tls = 'yes'", "Unknown value 'yes'"),
        ("ssl_client_ca_file = 'ca.pem'", "is not absolute"),
        ("mail_backend_tls_name = 'a b'", "is not a valid name"),
        ("mail_backend_smtp_auth = false", "Nobody would check"),
        ("imap_backend_prot = 993", "did you mean imap_backend_port?"),
        ("hostname = 'a'", "hostname stands below [[tag]]"),
    ] {
        let told = lines(&read(&format!("[[tag]]\nname = 'old'\n{line}")).unwrap_err());
        let is_right = |it: &str| it.starts_with("t.toml:4: ") && it.contains(cause);
        assert!(told.len() == 1 && is_right(&told[0]), "{line}: {told:?}");
    }
    let text = format!(
        "mail_backend_tls = 'starttls'\n{IMAP}[[tag]]\nname = 'old'\nimap_backend_port = 993"
    );
    let told = lines(&read(&text).unwrap().warnings);
    let cause = "t.toml:8: mail_backend_tls: It is starttls, but port 993";
    assert!(told.len() == 1 && told[0].starts_with(cause), "{told:?}");
}

#[test]
fn a_backend_is_this_proxy_by_the_port_of_its_tag() {
    let read = |general: u16, own: u16| {
        let text = format!(
            "director_mail_servers = '10.1.0.2@here 10.2.0.11'\nimap_backend_port = {general}\n{IMAP}\
             [[tag]]\nname = 'here'\nimap_backend_port = {own}"
        );
        parse(Path::new("t.toml"), &text, &Lab, &Sockets::FromSettings)
    };
    assert!(read(143, 1143).is_ok());
    let told = lines(&read(1143, 143).unwrap_err());
    assert!(told[0].contains("Backend 10.1.0.2 is this proxy itself"));
}

/// Name, tag or exceptions, port, TLS, CA and PROXY header of each check.
fn checks(config: &Config) -> Vec<String> {
    let shown = |it: &HealthCheck| {
        let except = String::from_iter(it.except_tags.iter().map(|it| format!("-{it}")));
        let (name, tag) = (&it.name, it.tag.as_ref().unwrap_or(&except));
        let of_logins = it
            .tls_trust
            .as_ref()
            .and_then(|trust| trust.ca_file.clone());
        let ca = it
            .tls_ca
            .clone()
            .or(of_logins)
            .filter(|_| it.tls != CheckTls::No && it.tls_verify)
            .unwrap_or_default();
        let header = if it.haproxy == Some(true) { "+" } else { "" };
        format!(
            "{name} {tag} {} {:?}{}{header}",
            it.port,
            it.tls,
            ca.display()
        )
    };
    config.health_checks.iter().map(shown).collect()
}

#[test]
fn a_tag_with_settings_has_its_own_checks() {
    let lmtp = "[[listener]]\ntype = 'lmtp'\naddress = '10.1.0.2:24'\nallow = '10.0.0.0/8'\n";
    let with = |tables: &str| {
        checks(&settings(&format!(
            "{IMAP}{lmtp}{tables}\n[[tag]]\nname = 'pair'\n[[tag]]\nname = 'old'\nimap_backend_port = 993\n\
             lmtp_backend_port = 2003\nmail_backend_haproxy = true\nssl_client_ca_file = '/old'"
        )))
    };
    let [lmtp, own_lmtp] = ["lmtp-24 -old 24 No", "lmtp-2003@old old 2003 No+"];
    let usual = [
        "imap-143 -old 143 No",
        lmtp,
        "imap-993@old old 993 Yes+",
        own_lmtp,
    ];
    assert_eq!(with(""), usual);
    let check = "[[health_check]]\nprotocol = 'imap'\n";
    assert_eq!(with(check), usual);
    for (keys, general, own) in [
        (
            "name = 'a'\ntls = 'starttls'\ntls_ca = '/ca'",
            "a -old 143 StartTls/ca",
            "a@old old 993 Yes/old+",
        ),
        (
            "port = 1143",
            "imap-1143 -old 1143 No",
            "imap-1143@old old 1143 No",
        ),
    ] {
        assert_eq!(
            with(&format!("{check}{keys}")),
            [general, lmtp, own, own_lmtp]
        );
    }
    for (keys, own) in [
        ("", "imap-993 old 993 Yes+"),
        ("tls = 'yes'", "imap-993 old 993 Yes/old+"),
        ("tls_ca = '/ca'", "imap-993 old 993 Yes/ca+"),
        ("tls = 'no'", "imap-143 old 143 No"),
    ] {
        assert_eq!(
            with(&format!("{check}tag = 'old'\n{keys}")),
            [lmtp, own, own_lmtp]
        );
    }
    let two = with(&format!("{check}{check}tls = 'yes'\ntls_verify = false"));
    assert!(
        two[3].starts_with("imap-993@old ") && two[4].starts_with("imap-993-2@old "),
        "{two:?}"
    );
}

#[test]
fn a_reload_changes_the_port_of_a_tag_but_not_the_global_one() {
    let old = settings(&format!(
        "{IMAP}[[tag]]\nname = 'old'\nmail_backend_haproxy = true"
    ));
    let new = settings(&format!(
        "pop3_backend_port = 1110\n{IMAP}[[tag]]\nname = 'old'\nimap_backend_port = 993"
    ));
    assert_eq!(
        lines(&diff(&old, &new)),
        [
            "pop3_backend_port: 110 -> 1110: needs a restart, or an upgrade: run homing upgrade",
            "tag: old: imap_backend_port: 143 -> 993: changed",
            "tag: old: mail_backend_haproxy: yes -> no: changed",
            "health_check: new imap-993@old: changed",
            "health_check: gone imap-143@old: changed",
        ]
    );
    let live = new.in_place_of(&old);
    assert_eq!(live.of_tag("old").backend_port[..2], [993, 110]);
    assert_eq!(
        checks(&live),
        ["imap-143 -old 143 No", "imap-993@old old 993 Yes"]
    );
}
