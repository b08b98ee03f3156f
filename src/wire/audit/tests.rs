use proptest::prelude::*;

use super::*;
use crate::admin::parse_logged;
use crate::identity::MemberId;

#[test]
fn each_kind_of_client_is_decoded_and_has_its_short_form() {
    let proxy = MemberId::new([10, 1, 0, 3].into(), 9090);
    for (text, operator) in [
        ("pid 7 uid 0 (root)", "root"),
        ("pid 7 uid 0 (root), logged in as ann", "ann as root"),
        ("pid 7 uid 5, logged in as uid 6", "uid 6 as uid 5"),
        ("http pid 7 uid 1000", "uid 1000"),
        ("http token deploy at 10.0.0.5:4711", "token deploy"),
        ("http token deploy at pid 7 uid 0 (root)", "token deploy"),
        ("10.0.0.5:4711", "admin client 10.0.0.5:4711"),
        ("http a path", "admin client a path"),
    ] {
        let client = AdminClient::decode(text);
        assert_eq!(client.to_string(), text);
        assert_eq!(client.operator_at(proxy), format!("{operator} at 10.1.0.3"));
    }
}

#[test]
fn an_entry_is_decoded_as_it_was_written() {
    let from = Endpoint::Tcp("[2001:db8::5]:4711".parse().unwrap());
    for line in [
        "HOST-SET\t10.2.0.11@TEXT",
        "HOST-UPDATE\tname:imap-0.example.org@TEXT\t50",
        "HOST-RESET-USERS\t\t100",
        "DIRECTOR-ADD\t2001:db8::1\t9090",
        "HOMING-GENTLY\t60\tUSER-MOVE\tTEXT\t10.2.0.12",
        "USER-KICK\tTEXT",
        "USER-KICK\tTEXT\tnowait",
        "USER-KICK-ALT\tfield\tTEXT\tnowait",
        "HOMING-BAN\t192.0.2.0/24\t60\tTEXT",
        "HOMING-REQUEST\tTEXT",
        "HOMING-JOIN",
    ] {
        for text in ["nowait", "müller: \x01t", "o'neill \"x\" \\x41\\", ""] {
            let line = line.replace("TEXT", text).into_bytes();
            let entry = AuditEntry {
                client: AdminClient::Token("deploy".to_owned(), from.clone()),
                command: LoggedCommand::spelled(&line, parse_logged(&line).unwrap()),
                invocation: None,
            };
            assert_eq!(AuditEntry::decode(&entry.to_string()), entry);
        }
    }
}

proptest! {
    #[test]
    fn an_unknown_or_truncated_entry_keeps_its_text(
        text in r"(http )?pid 0?7 uid [0-9 ()é]{0,4}: (USER-KICK|NEWER) [\\x4é ]{0,6}"
    ) {
        prop_assert_eq!(AuditEntry::decode(&text).to_string(), text);
    }
}
