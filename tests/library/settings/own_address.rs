//! Ring and health listeners without an address, and the example files.

use homing::settings::{Config, ListenerKind, place_text};

use super::errors::errors;
use super::good::settings;

fn file(servers: &str, ring: &str) -> String {
    format!(
        "director_servers = '{servers}'\ndirector_mail_servers = '10.2.0.11'\n\
         [[listener]]\ntype = 'ring'\n{ring}\n[[listener]]\ntype = 'health'\n"
    )
}

fn places(settings: &Config) -> String {
    let all = settings.listeners.iter().map(|it| place_text(&it.place));
    all.collect::<Vec<_>>().join(" ")
}

#[test]
fn a_list_of_proxies_implies_both_listeners_unless_the_ring_has_one() {
    let health = "[[listener]]\ntype = 'health'\naddress = '10.1.0.2:7002'\n";
    for (servers, tables, want) in [
        ("10.1.0.1 10.1.0.2", "", "10.1.0.2:9090 10.1.0.2:9092"),
        (
            "10.1.0.1:7000 10.1.0.2:7001",
            health,
            "10.1.0.2:7002 10.1.0.2:7001",
        ),
        (
            "10.1.0.1 10.1.0.2",
            "[[listener]]\ntype = 'ring'\n",
            "10.1.0.2:9090",
        ),
        ("", "", ""),
    ] {
        let text = format!(
            "director_servers = '{servers}'\ndirector_mail_servers = '10.2.0.11'\n{tables}"
        );
        assert_eq!(places(&settings(&text)), want, "{text}");
    }
}

#[test]
fn each_machine_finds_itself() {
    for (servers, ring, want) in [
        ("10.1.0.1 10.1.0.2", "", "10.1.0.2:9090 10.1.0.2:9092"),
        (
            "10.1.0.1:7000 10.1.0.2:7001",
            "",
            "10.1.0.2:7001 10.1.0.2:9092",
        ),
        ("one.example.org proxy-a", "", "10.1.0.2:9090 10.1.0.2:9092"),
        (
            "proxy-a 10.1.0.2 10.1.0.3",
            "",
            "10.1.0.2:9090 10.1.0.2:9092",
        ),
        (
            "2001:db8::1 2001:db8::2",
            "",
            "[2001:db8::2]:9090 [2001:db8::2]:9092",
        ),
        (
            "10.1.0.2 10.1.9.2",
            "address = '10.1.9.2:7000'",
            "10.1.9.2:7000 10.1.9.2:9092",
        ),
        (
            "10.1.0.1 10.1.0.2",
            "address = '*:7000'",
            "0.0.0.0:7000 10.1.0.2:9092",
        ),
    ] {
        let found = settings(&file(servers, ring));
        assert_eq!(places(&found), want, "{servers}");
        let health = found.listeners[1].place.tcp().map(|it| it.ip());
        assert_eq!(found.own_member.map(|it| it.ip()), health);
    }
}

#[test]
fn a_machine_that_cannot_find_itself_says_why() {
    for (servers, want) in [
        (
            "10.1.0.3 one.example.org",
            "No entry is an address of this machine: 10.1.0.3:9090, 10.3.0.9:9090 (one.example.org)",
        ),
        (
            "10.1.0.2 10.1.0.3 10.1.9.2",
            "Several entries are addresses of this machine: 10.1.0.2:9090, 10.1.9.2:9090",
        ),
        (
            "this-host 10.1.0.3",
            "this-host is 127.0.1.1 here (take that line out of /etc/hosts",
        ),
        ("dual 10.1.0.3", "IPv4 and IPv6 proxies in one ring"),
        ("unknown 10.1.0.2", "Unknown proxy host: unknown"),
        (
            "",
            "listener: It has no address, and director_servers is empty",
        ),
    ] {
        let said = errors(&file(servers, ""));
        assert!(said.len() == 1 && said[0].contains(want), "{said:?}");
    }
    let taken = "[[listener]]\ntype = 'imap'\naddress = '10.1.0.2:7000'\n";
    let said = errors(&(file("10.1.0.2:7000", "") + taken));
    assert!(
        said[0].contains("Two listeners on the same address"),
        "{said:?}"
    );
}

#[test]
fn the_file_for_a_tier_is_short_and_whole() {
    let text = include_str!("../../../dist/tier.toml");
    let is_setting = |line: &&str| !line.is_empty() && !line.starts_with('#');
    assert!(text.lines().filter(is_setting).count() <= 20);
    let tier = settings(text);
    assert!(
        places(&tier).ends_with("0.0.0.0:8080 10.1.0.2:9090 10.1.0.2:9092"),
        "{}",
        places(&tier)
    );
    assert!(tier.director_fencing && tier.director_servers.len() == 3);
    assert_eq!(settings(&text.replace("\n#h", "\nh")).health_quorum, 1);
}

#[test]
fn the_file_for_a_director_has_dovecots_listeners() {
    use ListenerKind::{Admin, Login, Notify, Userdb};
    let director = settings(include_str!("../../../dist/director.toml"));
    let kinds: Vec<_> = director.listeners.iter().map(|it| it.kind).collect();
    assert_eq!(kinds, [Login, Notify, Userdb, Admin]);
    assert_eq!(director.user.as_deref(), Some("dovecot"));
}
