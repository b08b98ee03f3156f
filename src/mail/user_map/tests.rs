use std::sync::Arc;

use super::socketmap::{self, SocketmapReply};
use super::*;
use crate::name::{Aliases, Rules};

const PLAIN: &str = "ann@example.org new\nJürgen@example.org pair\n@example.org old\n* old2\n";

fn rules() -> Rules {
    Rules {
        default_domain: "example.org".into(),
        detail_delimiters: "+".into(),
        ..Rules::default()
    }
}

fn known() -> KnownTags {
    ["", "new", "old", "old2", "Pair"]
        .map(str::as_bytes)
        .into_iter()
        .collect()
}

fn read_in_pieces(text: &[u8], rules: Rules, size: usize) -> Result<MapTable, MapFault> {
    let mut parser = MapParser::new(rules, known(), size as u64);
    text.chunks(size).try_for_each(|piece| parser.push(piece))?;
    let mut table = parser.finish()?;
    table.bind_tags(&known())?;
    Ok(table)
}

fn read(text: &str) -> MapTable {
    read_in_pieces(text.as_bytes(), rules(), 4096).unwrap()
}

fn home(table: &MapTable, name: &str) -> Option<String> {
    table.tag_of(name.as_bytes()).map(shown)
}

#[test]
fn a_home_is_found_by_mailbox_then_domain_then_star() {
    let table = read(&format!("{PLAIN}untagged -\n"));
    for (name, tag) in [
        ("ann@example.org", "new"),
        ("Ann+lists", "new"),
        ("jürgen@example.org", "Pair"),
        ("JÜRGEN@example.org", "Pair"),
        ("an@example.org", "old"),
        ("ann@example.org.uk", "old2"),
        ("ann@example.org@x", "old2"),
        ("untagged@example.org", ""),
    ] {
        assert_eq!(home(&table, name).as_deref(), Some(tag), "{name}");
    }
    assert_eq!(home(&read("ann new\n"), "ben@example.org"), None);
}

#[test]
fn a_line_of_an_alias_is_one_of_its_mailbox() {
    let aliases = "sales ann\n@old.example @example.org\nown@old.example own@old.example\n";
    let aliases = Arc::new(Aliases::parse(aliases, &rules()).unwrap());
    let read = |text: &str| {
        let aliases = Arc::clone(&aliases);
        read_in_pieces(text.as_bytes(), Rules { aliases, ..rules() }, 9)
    };
    let table = read("sales new\n@old.example old\n* old2\n").unwrap();
    for (name, tag) in [
        ("ann@example.org", "new"),
        ("ben@example.org", "old"),
        ("own@old.example", "old"),
    ] {
        assert_eq!(home(&table, name).as_deref(), Some(tag), "{name}");
    }
    let fault = read("sales new\nann old\n").unwrap_err().to_string();
    assert!(fault.starts_with("line 2: ann@example.org has"), "{fault}");
}

#[test]
fn all_forms_of_an_export_are_the_same_map() {
    let digest = read(PLAIN).digest();
    // Proxies of different versions compare it.
    assert_eq!(format!("{digest:016x}"), "ac141e9851130f39");
    let each = |form: fn(&str, &str) -> String| -> String {
        let pairs = PLAIN.lines().filter_map(|it| it.split_once(' '));
        pairs.map(|(name, tag)| form(name, tag)).collect()
    };
    let csv = PLAIN.replace(' ', ",");
    let mut forms = vec![
        PLAIN.to_uppercase(),
        PLAIN.trim_end().to_owned(),
        PLAIN.replace("ann@example.org", "ann"),
        PLAIN.lines().rev().map(|it| format!("{it}\n")).collect(),
        format!("\u{feff}{PLAIN}\u{feff}{PLAIN}\u{1a}"),
        format!("\u{feff}# users\n\n  \n{PLAIN}  # end"),
        format!("sep=,\n{csv},\n\"\",\"\"\n"),
        format!("user,tag\n{csv}user,tag\n{csv}"),
        each(|name, tag| format!("\"{name}\",\"{tag}\"\n")),
        each(|name, tag| format!("'{name}'; ' {tag}'\n")),
        each(|name, tag| format!("<{name}> {tag}\n")),
        each(|name, tag| format!(",{name},{tag},,\n")),
        each(|name, tag| format!("  {name} {tag}\t # a, b\n\n")),
        each(|name, tag| format!("\u{200b}{name}\u{a0},{tag}\u{a0}\n")),
    ];
    forms.extend(
        ["\t", "\t\t", "   ", ",", ", ", ";", " | ", ": ", "\u{a0}"]
            .map(|it| PLAIN.replace(' ', it)),
    );
    forms.extend(["\r\n", "\r\r\n"].map(|it| PLAIN.replace('\n', it)));
    let headers = [
        "USER TAG",
        "E-Mail\tHome server",
        "\"User name\";\"Tag\"",
        "user_id,home",
    ];
    forms.extend(headers.map(|it| format!("{it}\n{PLAIN}")));
    for (form, size) in forms.iter().flat_map(|it| [(it, 1), (it, 4096)]) {
        let table = read_in_pieces(form.as_bytes(), rules(), size);
        let table = table.unwrap_or_else(|fault| panic!("{form:?}: {fault}"));
        assert_eq!((table.names(), table.digest()), (4, digest), "{form:?}");
    }
    let comment = [b"# J\xfcrgen\n", PLAIN.as_bytes()].concat();
    assert_eq!(
        read_in_pieces(&comment, rules(), 7).unwrap().digest(),
        digest
    );
    assert_ne!(
        read("a new\nb old\n").digest(),
        read("a old\nb new\n").digest()
    );
    assert_eq!(read("user old\na#b new\n").names(), 2);
}

#[test]
fn only_a_title_makes_a_bare_name_a_domain() {
    let lines = "example.net,new\n@example.com,new\n*,old\n";
    for title in ["domain", "Domain name", "\"mail_domain\""] {
        let table = read(&format!("{title},server\n{lines}"));
        assert_eq!(home(&table, "ann@example.net").as_deref(), Some("new"));
        assert!(table.bare_names().is_empty());
    }
    for header in ["", "user,tag\n", "user or domain,tag\n"] {
        let table = read(&format!("{header}john.doe,new\n{lines}"));
        assert_eq!(home(&table, "john.doe").as_deref(), Some("new"));
        assert_eq!(home(&table, "ann@example.net").as_deref(), Some("old"));
        let line = |name: &str| table.bare_names().line_of_domain(name.as_bytes());
        assert_eq!(line("ann@Example.net"), Some(header.lines().count() + 2));
        assert_eq!([line("ann@example.com"), line("john.doe")], [None; 2]);
    }
    assert_eq!(read("o'brien old\nEXAMPLE\\bob old\na%b old\n").names(), 3);
}

#[test]
fn a_wrong_line_is_named_with_its_cause() {
    let long_name = format!("{} old\n", "a".repeat(256));
    let tags: String = (0..5000).map(|it| format!("old u{it}\n")).collect();
    for (text, fault) in [
        (&b""[..], "it has no entry"),
        (b"user,tag\n# none\n", "it has no entry"),
        (
            b"a old\r\n\r\nb",
            "line 3: expected two columns, a name and a tag, but found 'b'",
        ),
        (b"a,\n", "line 1: expected two columns"),
        (b"a,\"\"\n", "line 1: expected two columns"),
        (b"a,,old\n", "line 1: expected two columns"),
        (b"1,a,old\n", "line 1: expected two columns"),
        (b"Export of 2026\na old\n", "line 1: expected two columns"),
        (b"a old\nTotal,1\n", "line 2: no backend has the tag '1'"),
        (
            b"a old\nb ne",
            "line 2: no backend has the tag 'ne'; the tags are: - Pair new old old2",
        ),
        (b"ismail olt\n", "line 1: no backend has the tag 'olt'"),
        (b"old,a\nold,b\n", "line 1: no backend has the tag 'a'"),
        (
            b"ju\xcc\x88rgen old\n",
            "line 1: 'ju\u{308}rgen' has an accent as a character",
        ),
        (
            b"a new\nb old",
            "line 2: it has no line end, and 'old' may be the tag 'old2' cut off",
        ),
        (b"a old\nj\xfcrgen old\n", "line 2: it is not UTF-8"),
        (
            b"*@example.org old\n",
            "line 1: '*@example.org' is not a mailbox or @DOMAIN",
        ),
        (
            b"@example.org. old\n",
            "line 1: '@example.org.' ends with a dot",
        ),
        (
            b"%@example.org old\n",
            "line 1: '%@example.org' is a pattern",
        ),
        (
            b"EXAMPLE\\\\bob old\n",
            "line 1: 'EXAMPLE\\\\bob' has a doubled",
        ),
        (b"o''brien old\n", "line 1: 'o''brien' has a doubled"),
        (b"j?rg old\n", "line 1: 'j?rg' has a question mark"),
        (b"NULL old\n", "line 1: 'NULL' is not"),
        (b".example.org old\n", "line 1: '.example.org' is not"),
        (b"Ann <a@x>,old\n", "line 1: 'Ann <a@x>' is not"),
        (b"\"a old\"\n", "line 1: '\"a' is not"),
        (b"'a@x,old\n", "line 1: ''a@x' is not"),
        (b"a\x1b[m old\n", "line 1: 'a?[m' is not"),
        (
            b"x new\n\na old\nx new\nA+b new\n",
            "line 5: a@example.org has the tag 'new', but 'old' in line 3",
        ),
        (long_name.as_bytes(), "line 1: it is too long"),
        (&[0; 20_000], "line 1: it is too long"),
        (
            tags.as_bytes(),
            "line 4097: the file has too many different tags",
        ),
    ] {
        let found = read_in_pieces(text, rules(), 5).unwrap_err().to_string();
        assert!(found.starts_with(fault), "{}: {found}", shown(text));
    }
    let twins: KnownTags = [&b"old"[..], b"Old"].into_iter().collect();
    assert_eq!(twins.find(b"old"), Err(TagFault::Ambiguous("old".into())));
}

#[test]
fn over_a_hundredth_of_a_large_map_needs_confirmation() {
    let lines = |range: std::ops::Range<u32>, form: &str| -> String {
        range.map(|it| form.replace('N', &it.to_string())).collect()
    };
    let users = |range| lines(range, "uN old\n");
    let judge = |old: &str, new: &str| {
        let changes = MapChanges::between(&read(old), &read(new), |name| name.starts_with(b"u7"));
        changes.need_confirmation().then(|| changes.to_string())
    };
    let (all, rest) = (users(0..2000), "@a old\n* old\n");
    let old = format!("{all}{rest}");
    for (new, counts) in [
        (users(0..1980) + rest, None),
        (users(0..5000) + rest, None),
        (users(0..700) + &users(800..2000) + rest, None),
        (
            users(0..1979) + &lines(1979..1990, "uN new\n") + rest,
            Some("drops 10 and changes 11 of 2000 users"),
        ),
        (
            format!("{all}@a old\n* new\n"),
            Some("changes the line for *"),
        ),
        (
            all.clone(),
            Some("drops 1 and changes 0 of 1 domain, and drops the line for *"),
        ),
    ] {
        assert_eq!(judge(&old, &new).as_deref(), counts);
    }
    assert_eq!(judge(&users(0..99), "* new\n"), None);
    assert_eq!(judge(&users(0..200), &users(0..190)), None);
    assert!(judge(&users(0..200), &users(0..189)).is_some());
    assert_eq!(
        judge(&lines(0..500, "@N old\n"), &lines(0..495, "@N old\n")),
        None
    );
    // A default domain renames all users, and drops none.
    let bare = read_in_pieces(all.as_bytes(), Rules::default(), 4096).unwrap();
    assert!(!MapChanges::between(&bare, &read(&all), |_| false).need_confirmation());
}

#[test]
fn a_user_has_moved_if_both_maps_give_a_home_and_not_the_same() {
    for (old, new, moved) in [
        ("a old\n", "b new\n", None),
        ("* old\n", "* old\na old\n", None),
        ("a old\n", "a old\n* new\n", None),
        ("a old\n", "a new\n", Some("a@example.org")),
        ("* old\n", "* old\na new\n", Some("a@example.org")),
        ("a old\n* new\n", "* new\n", Some("a@example.org")),
        ("* old\n", "* old\n@x new\n", Some("@x")),
        ("* old\n", "* new\n", Some("*")),
    ] {
        let expected = moved.map(|it| format!("it moves {it} from the tag 'old' to 'new'"));
        let found = MovedUser::between(&read(old), &read(new));
        assert_eq!(
            found.map(|it| it.to_string()),
            expected,
            "{old:?} to {new:?}"
        );
    }
}

#[test]
fn a_socketmap_is_asked_as_postfix_asks() {
    assert_eq!(
        socketmap::request("transport", b"zed@example.org"),
        b"25:transport zed@example.org,"
    );
    assert_eq!(socketmap::keys(b"Ann@X"), [&b"ann@x"[..], b"@x", b"*"]);
    assert_eq!(socketmap::keys(b"ann"), [&b"ann"[..], b"*"]);
    for hostile in [&b""[..], b"ann\0@x", b"a\nb", &[b'a'; 256]] {
        assert!(socketmap::keys(hostile).is_empty());
    }
    for (bytes, reply) in [
        (&b"7:OK new\n,"[..], SocketmapReply::Found(b"new".to_vec())),
        (b"9:NOTFOUND ,", SocketmapReply::NotFound),
        (b"8:NOTFOUND,", SocketmapReply::NotFound),
        (b"8:TEMP a\nb,", SocketmapReply::Failed("TEMP a?b".into())),
        (b"5:PERM ,", SocketmapReply::Failed("PERM".into())),
    ] {
        assert_eq!(socketmap::reply(bytes), Ok(Some(reply)));
        assert!((0..bytes.len()).all(|end| socketmap::reply(&bytes[..end]) == Ok(None)));
    }
    for bytes in [
        "200 new\n",
        ":",
        "2:OK;",
        "4:OK a,4:OK b,",
        "4:ok a,",
        "0:,",
        "100001:",
        "1234567",
    ] {
        assert!(socketmap::reply(bytes.as_bytes()).is_err(), "{bytes}");
    }
}
