use homing_wire::copy::DifferenceKind::{self, *};

use super::doveadm::Detail;
use super::imap::Namespaces;
use super::*;
use crate::mailbox_client::Reply;

/// Values are separated by `|`.
fn values(text: &str) -> Vec<u8> {
    text.replace('|', "\t").into_bytes()
}

fn folders(text: &str) -> MailInventory {
    MailInventory::of_status(&values(text), &["Virtual/*".to_owned()]).unwrap()
}

fn fetched(detail: Detail, status: &str, messages: &str) -> MailInventory {
    let mut inventory = folders(status);
    inventory.add_fetched(detail, &values(messages)).unwrap();
    inventory
}

fn differences(original: &MailInventory, copy: &MailInventory) -> Vec<(DifferenceKind, String)> {
    let all = Comparison::new(original, copy).differences().into_iter();
    all.map(|difference| (difference.kind, difference.text))
        .collect()
}

fn reply(text: &str) -> Reply {
    Reply {
        responses: text.lines().map(Vec::from).collect(),
        ..Reply::default()
    }
}

/// Each folder has one message. Its UIDVALIDITY stands beside its name.
fn by_imap(namespace: &str, names: &[(&str, u32)], date: &str) -> MailInventory {
    let namespaces = Namespaces::of(
        &reply(&format!("* NAMESPACE {namespace}")),
        &Reply::default(),
    );
    let folder = |(name, validity): &(&str, u32)| {
        let examined = reply(&format!("* 1 EXISTS\n* OK [UIDVALIDITY {validity}] :-)"));
        let mut folder = Folder::examined((*name).to_owned(), &examined).unwrap();
        let fetch = format!(
            "* 1 FETCH (UID 4 FLAGS (\\Seen) INTERNALDATE \"{date}\" RFC822.SIZE 9)\n* 1 FETCH (FLAGS ())"
        );
        folder.add_fetched(&reply(&fetch)).unwrap();
        folder
    };
    MailInventory::of_examined(&namespaces.unwrap(), names.iter().map(folder).collect()).unwrap()
}

const COURIER: &str = r#"(("INBOX." ".")) NIL (("shared." "."))"#;
const DOVECOT: &str = r#"(("" "/")) NIL NIL"#;
const DATE: &str = "01-Feb-2020 10:00:00 +0000";

#[test]
fn mail_that_the_source_has_deleted_is_not_foreign_and_all_other_mail_is() {
    let source = fetched(Detail::Origins, "INBOX|1|4|7|i|", "|i|2|b|10|");
    let foreign = |status, messages, history| {
        Comparison::new(&source, &fetched(Detail::Origins, status, messages)).foreign_mail(history)
    };
    let never = History::default();
    let left = |time| History {
        left: Some(time),
        ..never
    };
    assert_eq!(
        foreign("INBOX|2|3|7|i|", "|i|1|a|10||i|2|b|10|", never),
        [""; 0]
    );
    let one = ["folder INBOX: 1 message"];
    assert_eq!(foreign("INBOX|1|5|7|i|", "|i|4|x|10|", never), one);
    assert_eq!(foreign("INBOX|1|3|7|i|", "|i|2|x|10|", never), one);
    assert_eq!(
        foreign("INBOX|1|2|7|other|", "|other|1|x|10|", left(20)),
        one
    );

    let status = "INBOX|0|2|7|i|Old|1|2|9|o|";
    let before = fetched(Detail::Origins, status, "|o|1|x|10|");
    for history in [
        left(20),
        History {
            before_mirror: Some(&before),
            ..never
        },
    ] {
        assert_eq!(
            Comparison::new(&source, &before).foreign_mail(history),
            [""; 0]
        );
    }
    for history in [never, left(5)] {
        assert_eq!(
            foreign(status, "|o|1|x|10|", history),
            ["folder Old: 1 message"]
        );
    }
}

#[test]
fn each_difference_has_its_kind_and_names_its_folder() {
    let states = |status: &str, messages| {
        fetched(Detail::States, &format!("INBOX|0|1|7|i|{status}"), messages)
    };
    let source = states("a.b|1|3|7|g|", "|g|1|\\Seen \\Recent zz|u|90|5|");
    let folder = "a/b|1|3|7|g|";
    let message = "|g|1|zz \\Seen|u|90|5|";
    assert_eq!(
        differences(&source, &states("a/b|1|3|7|g|Junk|0|1|9|j|", message)),
        []
    );
    for (status, messages, kind, what) in [
        ("a/b|1|3|8|g|", message, Uids, "UIDVALIDITY is 8, not 7"),
        ("a/b|1|2|7|g|", message, Uids, "UIDNEXT is 2, not 3"),
        ("a_b|1|3|7|g|", message, Folders, "its name is a_b"),
        (
            "a/b|0|3|7|g|",
            "",
            Messages,
            "the number of messages is 0, not 1",
        ),
        ("", "", Messages, "it is missing"),
        (folder, "|g|2|zz \\Seen|u|90|5|", Uids, "UID 1 is missing"),
        (folder, "|g|1|zz|u|90|5|", Flags, "UID 1 has other flags"),
        (
            folder,
            "|g|1|zz \\Seen||90|5|",
            Uidls,
            "UID 1 has another UIDL",
        ),
        (
            folder,
            "|g|1|zz \\Seen|u|89|5|",
            Sizes,
            "UID 1 has another size",
        ),
        (
            folder,
            "|g|1|zz \\Seen|u|90|6|",
            Dates,
            "UID 1 has another arrival date",
        ),
    ] {
        let expected = [(kind, format!("folder a.b: {what}"))];
        assert_eq!(differences(&source, &states(status, messages)), expected);
    }
    let expected = [(Messages, "folder a.b: only the copy has it".to_owned())];
    assert_eq!(differences(&states("", ""), &source), expected);
    let renumbered = states("a/b|1|3|8|g|", "|g|2|zz \\Seen|u|89|5|");
    let kinds = differences(&source, &renumbered)
        .into_iter()
        .map(|(kind, _)| kind);
    assert_eq!(Vec::from_iter(kinds), [Uids, Sizes]);
}

#[test]
fn prefixes_separators_accents_and_time_zones_may_differ() {
    let names = [("INBOX", 1), ("INBOX.Entwu&Awg-rfe.2020", 2)];
    let source = by_imap(COURIER, &names, " 1-Feb-2020 11:00:00 +0100");
    for name in ["Entw&APw-rfe/2020", "INBOX/Entw&APw-rfe/2020"] {
        assert_eq!(
            differences(&source, &by_imap(DOVECOT, &[("INBOX", 1), (name, 2)], DATE)),
            []
        );
    }
    let flattened = by_imap(DOVECOT, &[("INBOX", 1), ("Entw&APw-rfe.2020", 2)], DATE);
    assert_eq!(differences(&source, &flattened)[0].0, Folders);
}

#[test]
fn a_second_name_of_a_folder_counts_once() {
    for text in ["Mail|1|2|7|i|INBOX|1|2|7|i|", "INBOX|1|2|7|i|Mail|1|2|7|i|"] {
        let inventory = fetched(Detail::Origins, text, "Mail|i|1|a|10|INBOX|i|1|a|10|");
        assert!(inventory.inbox().is_ok());
        assert_eq!(inventory.message_count(), 1);
    }
    let names = [
        ("INBOX", 1),
        ("Sent", 2),
        ("INBOX/Sent", 2),
        ("Work", 3),
        ("INBOX/Work", 4),
    ];
    assert_eq!(by_imap(DOVECOT, &names, DATE).message_count(), 4);
}

#[test]
fn a_list_without_inbox_cannot_be_true_and_equals_nothing() {
    for text in ["", "INBOX.Sent|0|1|7|s|"] {
        let inventory = folders(text);
        assert_eq!(inventory.inbox(), Err(InventoryError::NoInbox));
        assert_eq!(differences(&inventory, &inventory)[0].0, Messages);
    }
    let excluded = MailInventory::of_status(&values("INBOX|1|2|7|i|"), &["IN*".to_owned()]);
    assert_eq!(excluded.unwrap().inbox(), Err(InventoryError::NoInbox));
}

#[test]
fn messages_must_fit_the_folders() {
    use InventoryError::{Incomplete, Malformed, SharedGuid, UnknownFolder, Virtual};
    let incomplete = |shown| Incomplete {
        folder: "INBOX".to_owned(),
        shown,
        count: 2,
    };
    for (messages, expected) in [
        ("|i|1|a|10||i|2|b|10|", Ok(())),
        ("|i|1|a|10||i|2|b|10||i|3|c|10|INBOX|v|1|a|10|", Ok(())),
        ("", Err(incomplete(0))),
        ("|i|1|a|10|", Err(incomplete(1))),
        ("|i|1|a|", Err(Malformed)),
        ("|x|1|c|10|", Err(UnknownFolder("x".to_owned()))),
        ("|i|2|b|10||i|2|c|10|", Err(SharedGuid("INBOX".to_owned()))),
        ("INBOX|f|1|a|10|", Err(Virtual("Flagged".to_owned()))),
    ] {
        let mut listed = folders("INBOX|2|3|7|i|Virtual/All|2|3|7|v|Flagged|0|1|7|f|");
        assert_eq!(
            listed.add_fetched(Detail::Origins, &values(messages)),
            expected,
            "{messages}"
        );
    }
    let namespaces =
        Namespaces::of(&Reply::default(), &reply(r#"* LIST (\Noselect) "/" """#)).unwrap();
    let inbox = Folder::examined(INBOX.to_owned(), &reply("* 2 EXISTS\n* OK [UIDVALIDITY 7]"));
    assert_eq!(
        MailInventory::of_examined(&namespaces, vec![inbox.unwrap()]),
        Err(incomplete(0))
    );
    assert_eq!(
        Folder::examined(INBOX.to_owned(), &Reply::default()),
        Err(Malformed)
    );
}

#[test]
fn a_folder_that_only_an_alias_shows_is_unlisted() {
    let inventory = folders("INBOX|0|1|7|i|Sent|0|1|7|s|Virtual/All|0|1|7|v|");
    let check = |text| inventory.check_listed(&values(text));
    assert_eq!(check("INBOX.Sent|0|1|7|s|INBOX.All|0|1|7|v|"), Ok(()));
    assert_eq!(
        check("INBOX.Work|1|2|7|w|"),
        Err(InventoryError::Unlisted("INBOX.Work".to_owned()))
    );
}

#[test]
fn corrections_go_both_ways_and_leave_alone_what_the_source_has_not_shown() {
    let original = by_imap(COURIER, &[("INBOX", 1), ("INBOX.a.b", 2)], DATE);
    let copy = by_imap(DOVECOT, &[("INBOX", 1), ("a/b", 2), ("Junk", 3)], DATE);
    let mut wanted = Properties::default();
    for name in ["INBOX.a.b", "INBOX.gone.x"] {
        wanted.subscribe(name.to_owned(), &original, &[]);
    }
    let metadata = r#"* METADATA INBOX.a.b (/private/comment "x" /shared/comment NIL /shared/vendor/cmu/size "9")"#;
    wanted
        .add_imap_metadata("INBOX.a.b", &reply(metadata))
        .unwrap();
    for kind in [Subscriptions, Metadata, Sieve] {
        wanted.complete(kind);
    }
    let mut found = Properties::default();
    for name in ["a/b", "Junk", "INBOX"] {
        found.subscribe(name.to_owned(), &copy, &[]);
    }
    found.insert(Property::Script("stock".to_owned()), "keep;");
    found.insert(Property::ActiveScript, "stock");
    found
        .add_imap_acl("a/b", "ann", &reply("* ACL a/b ben lr"))
        .unwrap();
    let corrections = Comparison::new(&original, &copy).corrections(&wanted, &found);
    assert_eq!(
        Vec::from_iter(
            corrections
                .iter()
                .map(|correction| &correction.difference.text)
        ),
        [
            "subscription gone/x: it is missing",
            "folder a/b, METADATA /private/comment: it is missing",
            "the activation of a Sieve script: only the copy has it",
            "Sieve script stock: only the copy has it",
            "subscription INBOX: only the copy has it",
        ]
    );
}

#[test]
fn guests_are_those_who_may_read_or_write_and_owners_are_found_among_dots() {
    let mut acls = Properties::default();
    let response = reply("* ACL INBOX ann@x lrswa anyone p ben lr -cleo r dora l group:staff lri");
    acls.add_imap_acl(INBOX, "ann@x", &response).unwrap();
    let guests =
        Vec::from_iter(acls.guests(by_imap(DOVECOT, &[("INBOX", 1)], DATE).naming(), "ann@x"));
    assert_eq!(guests.len(), 2);
    assert_eq!(
        guests[0].otherwise.as_deref(),
        Some("'group:staff' in an ACL")
    );
    assert_eq!(guests[1].candidates, ["ben@x", "ben"]);
    for (below_prefix, separator) in [
        ("b.lee@x.org.Team", '.'),
        ("b^lee.Team", '.'),
        ("b.lee/Team", '/'),
    ] {
        let owner = Sharer::of_folder("", below_prefix, separator, "ann@x.org");
        assert_eq!(owner.candidates[0], "b.lee@x.org");
    }
}

#[test]
fn the_work_of_a_user_alters_no_message() {
    let states = |messages| fetched(Detail::States, "INBOX|3|5|7|i|", messages);
    let source = states("|i|2|\\Seen||20|5||i|3|||30|5||i|4|||40|5|");
    let altered = |messages| Comparison::new(&source, &states(messages)).altered_messages();
    assert_eq!(altered("|i|1|||10|5||i|2|||20|5||i|3|||30|5|"), []);
    let found = altered("|i|1|||10|5||i|2|||19|5||i|3|||29|6|");
    assert_eq!(
        Vec::from_iter(
            found
                .iter()
                .map(|difference| (&*difference.text, difference.count))
        ),
        [
            ("folder INBOX: UIDs 2, 3 have another size", 2),
            ("folder INBOX: UID 3 has another arrival date", 1)
        ]
    );
}

#[test]
fn only_a_uidl_that_outlasts_the_mirror_can_be_altered() {
    let listing = |uidls: &str| {
        let mut all = Properties::default();
        all.add_uidls(&Vec::from_iter(
            uidls.chars().map(|uidl| format!("1 {uidl}").into_bytes()),
        ));
        all
    };
    let altered = |copy| listing(copy).altered_uidls(&listing("abc"), &listing("bcd"));
    for copy in ["abc", "bcd", "bcx", "ab"] {
        assert_eq!(altered(copy), None, "{copy}");
    }
    assert_eq!(
        altered("abx").unwrap().text,
        "1 of 2 POP3 UIDLs have changed (c)"
    );
}

#[test]
fn only_a_folder_without_uidnext_and_old_mail_needs_a_select() {
    for (text, expected) in [
        ("* 2 EXISTS\n* 2 RECENT", true),
        ("* 0 EXISTS\n* 0 RECENT", true),
        ("* 2 EXISTS\n* 1 RECENT", false),
        ("* 2 EXISTS\n* 2 RECENT\n* OK [UIDNEXT 3]", false),
    ] {
        let examined = Reply {
            is_ok: true,
            ..reply(text)
        };
        assert_eq!(imap::seems_never_selected(&examined), expected, "{text}");
    }
}

#[test]
fn each_name_of_a_linked_folder_needs_an_equal_copy() {
    let source = |directory: fn(&str) -> &str| {
        let listed = fetched(
            Detail::States,
            "INBOX|0|1|7|i|Sent|1|2|8|s|Out|1|2|8|s|",
            "Sent|s|1|||9|5|Out|s|1|||9|5|",
        );
        listed
            .with_links(|name| Ok::<_, ()>(directory(name).into()))
            .unwrap()
    };
    let copy = |status, messages| {
        fetched(
            Detail::States,
            &format!("INBOX|0|1|7|i|Sent|1|2|8|s|{status}"),
            &format!("|s|1|||9|5|{messages}"),
        )
    };
    let linked = source(|name| name);
    assert_eq!(
        differences(&linked, &copy("Out|1|2|8|o|", "|o|1|||9|5|")),
        []
    );
    assert_eq!(
        differences(&linked, &copy("Out|1|2|8|o|", "|o|1|||8|5|"))[0].0,
        Sizes
    );
    assert_eq!(differences(&linked, &copy("", ""))[0].0, Messages);
    assert_eq!(differences(&source(|_| "Sent"), &copy("", "")), []);
}
