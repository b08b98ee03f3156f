use super::command::CommandRefusal::{self, *};
use super::frames::{Channel, DotScanner, FrameReader};
use super::options::OptionError::*;
use super::*;
use crate::dialogue::backend::StartTls;
use crate::routed::transcript::{Transcript, placed, target};
use crate::routed::{HoldId, Target, Unplaced, UpstreamFailure, UpstreamId};

type Talk = Transcript<DoveadmDialogue>;

/// The password is `front`.
const PLAIN: &str = "PLAIN|AGRvdmVhZG0AZnJvbnQ=\n";
const PURGE: &str = "|ann|purge|-A|--\n";

fn begin() -> Talk {
    let passwords = DoveadmPasswords {
        client: vec![b"front".to_vec().into()],
        backend: vec![b"back".to_vec().into()],
        ..DoveadmPasswords::default()
    };
    Transcript::begin(DoveadmDialogue::new(Arc::new(passwords)))
}

/// A script of minor 0, which gets neither frames nor log lines.
fn script() -> Talk {
    let mut it = begin();
    let said = it.client(&format!("VERSION|doveadm-server|1|0\n{PLAIN}"));
    assert_eq!(said, "C -\n+\n");
    it
}

fn frame(channel: char, data: &str) -> String {
    format!("{channel}\0\0\0{}{data}", char::from(data.len() as u8))
}

/// A backend of 2.4 accepts the login; what it is sent then.
fn log_in(it: &mut Talk, id: u64) -> String {
    let version = it.tell(Event::Connected(UpstreamId(id)));
    assert_eq!(version, format!("B{id} VERSION|doveadm-server|1|2\n"));
    let plain = it.backend(id, "VERSION|doveadm-client|1|3\n-\n");
    assert_eq!(plain, format!("B{id} PLAIN|AGRvdmVhZG0AYmFjaw==\n"));
    it.backend(id, "+\n")
}

/// Hold 1 gets its place, and then its entry.
fn place(it: &mut Talk, target: Target) {
    assert_eq!(it.tell(placed(1, target)), "keep");
    assert_eq!(it.tell(Event::Kept(HoldId(1))), "dial B2");
}

/// Upstream 2 has the command; what it was sent.
fn running(command: &str) -> (Talk, String) {
    let mut it = script();
    assert_eq!(it.client(command), "hold ann");
    place(&mut it, target(1));
    let sent = log_in(&mut it, 2);
    (it, sent)
}

/// The line for a backend, between a client and a backend of these minor versions.
fn rewritten(line: &str, [client, backend]: [u32; 2]) -> Result<String, CommandRefusal> {
    let mut command = Command::parse(line.replace('|', "\t").as_bytes()).unwrap();
    command.admit(client)?;
    let line = String::from_utf8(command.line(backend)?).unwrap();
    Ok(line.trim_end().replace('\t', "|"))
}

#[test]
fn during_a_rotation_a_client_may_say_either_password_and_a_backend_gets_one_after_the_other() {
    let passwords = |all: [&str; 2]| Vec::from(all.map(|one| one.as_bytes().to_vec().into()));
    for (second, is_accepted) in [("back", true), ("wrong", false)] {
        let mut it = Transcript::begin(DoveadmDialogue::new(Arc::new(DoveadmPasswords {
            client: passwords(["old", "front"]),
            backend: passwords(["old", second]),
            ..DoveadmPasswords::default()
        })));
        let said = it.client(&format!("VERSION|doveadm-server|1|0\n{PLAIN}"));
        assert_eq!(said, "C -\n+\n");
        assert_eq!(it.client(PURGE), "hold ann");
        place(&mut it, target(1));
        let reject = |it: &mut Talk, id| {
            it.tell(Event::Connected(UpstreamId(id)));
            it.backend(id, "VERSION|doveadm-client|1|3\n-\n");
            it.backend(id, "-\n")
        };
        assert_eq!(reject(&mut it, 2), "close B2 & dial B3");
        if is_accepted {
            assert_eq!(log_in(&mut it, 3), "B3 |ann|purge|--\n");
        } else {
            let said = reject(&mut it, 3);
            assert!(
                said.contains("-TEMPFAIL") && !said.contains("dial"),
                "{said}"
            );
        }
    }
}

#[test]
fn options_that_select_users_go_in_every_form() {
    for (given, sent) in [
        ("purge|-A|--", "purge|--"),
        ("purge|-F||--", "purge|--"),
        ("purge|-F/x|-Aubob", "purge"),
        ("purge|--user|a*|--user=b", "purge"),
        ("purge|\x01-A", "purge"),
        (
            "mailbox|status|all|-tAu|bob|INBOX",
            "mailbox|status|all|-t|INBOX",
        ),
        ("mailbox status|-tfA|-A", "mailbox status|-t|-f|A"),
        ("save|-m|-A|-A", "save|-m|-A"),
        ("save|-m|--|-A", "save|-m|--"),
        ("purge|-u|--|-A", "purge"),
        ("expunge|-d|--|subject|-A", "expunge|-d|--|subject|-A"),
        ("sync|-uann|-1|ssh|-u|bob", "sync|-1|ssh|-u|bob"),
        ("plugin do|-A|-x|y|--|z\x01t", "plugin do|-x|y|--|z\x01t"),
        ("user delete|-A", "user delete"),
    ] {
        let line = rewritten(&format!("v|ann|{given}"), [3, 3]);
        assert_eq!(line, Ok(format!("v|ann|{sent}")), "{given}");
    }
}

#[test]
fn what_is_ambiguous_or_for_one_machine_is_refused() {
    for (line, refusal) in [
        ("|ann|purge|--all-users", Options(LongSelector)),
        ("|ann|purge|--a", Options(LongSelector)),
        ("|ann|purge|--user-f=x", Options(LongSelector)),
        ("|ann|purge|-S|x", Options(SocketPath)),
        ("|ann|purge|--so=x", Options(SocketPath)),
        ("|ann|purge|-u", Options(MissingValue)),
        ("|ann|plugin|-xA", Options(Ambiguous)),
        ("|ann|plugin|-x|--|-A", Options(Ambiguous)),
        ("|ann|save|--mailbox|--|--all", Options(Ambiguous)),
        ("|ann|expunge|-d-", Options(Ambiguous)),
        ("|ann|sieve|-A|put", SplitName),
        ("||purge|-A", NoUser),
        ("|a*|purge", BadUser),
        ("|ann|stop", OneMachine),
        ("|ann|fs|get|posix|x", OneMachine),
        ("||service stop|imap", OneMachine),
        ("||director status", OwnCommand),
    ] {
        assert_eq!(rewritten(line, [3, 3]), Err(refusal), "{line}");
    }
}

#[test]
fn the_letters_of_a_cluster_count_as_arguments() {
    let expunge = |letters| rewritten(&format!("|ann|expunge|-{}", "d".repeat(letters)), [3, 3]);
    let sent = format!("|ann|expunge{}", "|-d".repeat(10_000));
    assert_eq!(expunge(10_000), Ok(sent));
    assert_eq!(expunge(10_001), Err(Options(TooMany)));
}

/// Else a client that never reads could pile up answers, by ending each packet in the data of a command.
#[test]
fn data_that_no_backend_gets_are_read_only_while_the_client_reads() {
    for unfinished in ["||save\nFrom: ann", "|ann|save\n"] {
        let mut talk = script();
        talk.client(unfinished);
        assert_eq!(
            talk.dialogue.reads(Peer::Client),
            Reading::For(Peer::Client)
        );
    }
}

#[test]
fn only_a_backend_of_23_prints_the_column_for_a_client_of_23() {
    for selector in ["-A", "-F|", "-u|a*"] {
        let line = format!("|ann|mailbox|list|{selector}|--");
        let plain = Ok("|ann|mailbox|list|--".to_owned());
        assert_eq!(rewritten(&line, [2, 2]).unwrap(), "|ann|mailbox|list|-A|--");
        assert_eq!(rewritten(&line, [2, 3]), Err(NoUserColumn));
        assert_eq!(rewritten(&line, [3, 2]), plain);
        assert_eq!(rewritten(&line, [3, 3]), plain);
    }
}

#[test]
fn commands_without_rows_need_no_column() {
    for (name, rest) in [
        ("purge", "--"),
        ("backup", "--|maildir:~/copy"),
        ("sync", "-1|-m|-s|--|ssh|-s"),
        ("acl debug", "--|INBOX"),
        ("fts lookup", "--|all"),
        ("fts expand", "--|all"),
    ] {
        let line = rewritten(&format!("|ann|{name}|-A|{rest}"), [2, 3]);
        assert_eq!(line, Ok(format!("|ann|{name}|{rest}")));
    }
    for asks_for_state in ["-s|", "-1sAQ==", "--state=", "--sta|"] {
        let line = format!("|ann|sync|-A|{asks_for_state}|--|maildir:~/copy");
        assert_eq!(rewritten(&line, [2, 3]), Err(NoUserColumn), "{line}");
    }
}

#[test]
fn only_the_right_password_admits() {
    let version = "VERSION|doveadm-server|1|3\n";
    for wrong in [
        "\0doveadm\0",
        "\0doveadm\0fron",
        "\0doveadm\0frontfront",
        "\0ann\0front",
        "\0doveadm\0back",
    ] {
        let plain = crate::sasl::encode(wrong.as_bytes());
        let mut it = begin();
        let said = it.client(&format!("{version}PLAIN|{}\n{PURGE}", plain.escape_ascii()));
        assert_eq!(said, "C VERSION|doveadm-client|1|2\n-\n & log");
        assert_eq!(it.client(PLAIN), "");
        assert_eq!(it.expire(), "C -\n & close C");
        assert_eq!(it.context.now, FAILURE_DELAY);
    }
    assert!(!DoveadmPasswords::default().admit(b"PLAIN\tAGRvdmVhZG0A"));
    assert_eq!(
        begin().client("POST /doveadm/v1 HTTP/1.1\r\n"),
        "log & close C"
    );
    assert_eq!(begin().client(&"x".repeat(5000)), "log & close C");
    assert_eq!(begin().expire(), "log & close C");
}

#[test]
fn bytes_behind_starttls_belong_to_tls() {
    let mut it = begin();
    let said = it.client("VERSION|doveadm-server|1|0\nSTARTTLS\n\x16\n");
    assert_eq!(said, "C -\n & StartTls(Client, [22, 10])");
    it.context.origin.tls = true;
    it.tell(Event::Secured(Peer::Client));
    assert_eq!(it.client(&format!("{PLAIN}{PURGE}")), "C +\n & hold ann");
    let mut secure = target(1);
    secure.starttls = StartTls::Required;
    place(&mut it, secure);
    let said = it.backend(2, "VERSION|doveadm-client|1|2\n-\n");
    assert_eq!(
        said,
        "B2 STARTTLS\n & StartTls(Upstream(UpstreamId(2)), [])"
    );
    let said = it.tell(Event::Secured(Peer::Upstream(UpstreamId(2))));
    assert!(said.starts_with("B2 PLAIN|"), "{said}");
}

#[test]
fn a_command_is_a_session_until_its_status() {
    let (mut it, sent) = running(&format!("{PURGE}|bob|purge\n"));
    assert_eq!(sent, "B2 |ann|purge|--\n");
    assert_eq!(it.backend(2, &frame('L', "\x04\n+\n")), "");
    let said = it.backend(2, &frame('\0', "\n+\n0|"));
    assert_eq!(said, "close B2 & release Ok & C \n+\n & hold bob");
    let moving = it.tell(Event::Placed(HoldId(3), Err(Unplaced::Moving)));
    assert_eq!(moving, "release Failed & C \n-TEMPFAIL\n");
}

#[test]
fn no_backend_hears_of_a_user_without_an_entry() {
    let mut it = script();
    it.client(PURGE);
    assert_eq!(it.tell(placed(1, target(1))), "keep");
    let refused = it.tell(Event::Revoked(HoldId(1), "the table is full"));
    assert_eq!(refused, "release Failed & C \n-TEMPFAIL\n");
    assert_eq!(it.tell(Event::Kept(HoldId(1))), "");
}

#[test]
fn a_new_name_is_looked_up_before_it_is_entered() {
    let asked = || {
        let mut it = script();
        it.client(PURGE);
        let mut event = placed(1, target(1));
        if let Event::Placed(_, Ok(place)) = &mut event {
            place.is_unproven = true;
        }
        assert_eq!(it.tell(event), "dial B2");
        assert_eq!(log_in(&mut it, 2), "B2 |ann|mailbox path|INBOX\n");
        it
    };
    let unknown = asked().backend(2, &frame('\0', "{}\n-NOUSER\n"));
    assert_eq!(unknown, "close B2 & release Refused & C \n-NOUSER\n");
    let forbidden = asked().tell(Event::Finished(Peer::Upstream(UpstreamId(2))));
    assert_eq!(forbidden, "close B2 & keep");
    let mut it = asked();
    assert_eq!(it.backend(2, &frame('\0', "{}\n+\n")), "close B2 & keep");
    assert_eq!(it.tell(Event::Kept(HoldId(1))), "dial B3");
    assert_eq!(log_in(&mut it, 3), "B3 |ann|purge|--\n");
}

#[test]
fn the_proxy_answers_for_its_own_sessions() {
    let mut it = script();
    assert_eq!(it.client("||proxy|list\n"), "RunOwn(List)");
    assert_eq!(
        it.tell(Event::Values(vec!["a\nb".into()], false)),
        "C a\x01nb|"
    );
    assert_eq!(it.tell(Event::Values(vec![], true)), "log & C \n+\n");
    assert_eq!(it.client("||proxy kick|--|-\n"), "RunOwn(Kick([[45]]))");
    for wrong in ["||proxy kick\n", "||proxy kick|-h|x\n", "||proxy list|x\n"] {
        assert_eq!(script().client(wrong), "log & C \n-USAGE\n", "{wrong}");
    }
}

#[test]
fn only_a_client_for_which_no_backend_works_is_idle() {
    let (mut it, _) = running(PURGE);
    assert_eq!(it.dialogue.deadline(), None);
    it.context.now = 2 * IDLE_TIMEOUT;
    it.backend(2, &frame('\0', "\n+\n"));
    assert_eq!(it.expire(), "log & close C");
    assert_eq!(it.context.now, 3 * IDLE_TIMEOUT);
    for unfinished in ["|ann|pur", "|ann|save\n", "||save\nrefused"] {
        let mut it = script();
        it.client(unfinished);
        assert!(it.expire().starts_with("log & close C"), "{unfinished}");
        assert_eq!(it.dialogue.deadline(), None);
    }
}

#[test]
fn data_that_begin_like_a_command_reach_no_backend() {
    let long = "v".repeat(2000);
    for first in [
        "|ann|purge|-A",
        "||stop",
        "Dvx|a|b",
        "\x010z|ann|purge",
        &long,
    ] {
        let mut it = script();
        assert_eq!(it.client(&format!("|ann|save|-Z\n{}", &first[..1])), "");
        let said = it.client(&format!("{}\n.\n", &first[1..]));
        assert_eq!(said, "log & C \n-USAGE\n", "{first}");
    }
    for first in ["\n", "\r\n", ".\n", "|keep;\n", "Date:|a|b", "S"] {
        let said = script().client(&format!("|ann|sieve put|x\n{first}"));
        assert_eq!(said, "hold ann", "{first}");
    }
    let mut it = script();
    it.client("|ann|save\n|");
    assert_eq!(it.tell(Event::Finished(Peer::Client)), "close C & log");
}

#[test]
fn a_status_is_passed_on_and_a_referral_is_not() {
    let answer = |text: &str| running(PURGE).0.backend(2, &frame('\0', text));
    assert_eq!(
        answer("\n-NOUSER\n"),
        "close B2 & release Refused & C \n-NOUSER\n"
    );
    assert_eq!(answer("x|"), "C x|");
    assert_eq!(
        answer("\n-REFERRAL ann@192.0.2.9\n"),
        "close B2 & release Failed & C \n-TEMPFAIL\n"
    );
}

#[test]
fn a_command_outlives_its_client_and_an_upgrade() {
    let done = frame('\0', "\n+\n");
    let (mut it, _) = running(PURGE);
    assert_eq!(it.tell(Event::ClientLost), "");
    assert_eq!(it.backend(2, &done), "close B2 & release Ok");
    let (mut it, _) = running(&PURGE.repeat(2));
    assert_eq!(it.tell(Event::Retire), "");
    assert_eq!(
        it.backend(2, &done),
        "close B2 & release Ok & C \n+\n & close C"
    );
}

#[test]
fn a_failure_is_never_repeated_nor_passed_off_as_whole() {
    let lost = || Event::Failed(UpstreamId(2), UpstreamFailure::Lost("reset".into()));
    let (mut it, _) = running(PURGE);
    assert_eq!(
        it.tell(lost()),
        "close B2 & release InDoubt & C \n-TEMPFAIL\n"
    );
    let (mut it, _) = running(PURGE);
    it.backend(2, &frame('\0', "half a val"));
    assert_eq!(it.tell(lost()), "close C & close B2 & release InDoubt");
    for words in ["* OK IMAP\r\n", "VERSION|doveadm-client|1|2\n-\n-\n"] {
        let mut it = script();
        it.client(PURGE);
        place(&mut it, target(1));
        assert!(
            it.backend(2, words)
                .ends_with("close B2 & release Failed & C \n-TEMPFAIL\n")
        );
    }
}

#[test]
fn the_data_of_save_are_never_read_as_commands() {
    let (mut it, sent) = running("|ann|save\nx:\n|bob|purge\r\n");
    assert_eq!(sent, "B2 |ann|save\nx:\n|bob|purge\r\n");
    assert_eq!(
        it.backend(2, &frame('\0', "\n-USAGE\n")),
        "close B2 & release Refused"
    );
    assert_eq!(it.client("..\n.\n|eve|purge\n"), "C \n-USAGE\n & hold eve");
    let refused = script().client("||sieve|put|x\n|bob|purge\n.\r\n");
    assert_eq!(refused, "log & C \n-USAGE\n");
    let (mut it, _) = running("|ann|save\nhalf");
    let cut = it.tell(Event::Finished(Peer::Client));
    assert_eq!(cut, "close C & close B2 & release Cancelled");
}

#[test]
fn dsync_is_relayed_until_the_backend_closes() {
    let (mut it, sent) = running("|ann|dsync-server|-uann\n");
    assert_eq!(sent, "B2 |ann|dsync-server\n");
    assert_eq!(it.backend(2, &frame('\0', "\n+\nV\n\n")), "C \n+\nV\n\n");
    assert_eq!(it.client("|bob|purge\n"), "B2 |bob|purge\n");
    assert_eq!(
        it.tell(Event::Finished(Peer::Client)),
        "Finish(Upstream(UpstreamId(2)))"
    );
    assert_eq!(it.backend(2, &frame('\0', "\n-\n")), "C \n-\n");
    let end = it.tell(Event::Finished(Peer::Upstream(UpstreamId(2))));
    assert_eq!(end, "close C & close B2 & release Ok");
}

#[test]
fn rows_of_all_backends_are_joined() {
    let down = |id| Event::Failed(UpstreamId(id), UpstreamFailure::Connect("refused".into()));
    let asked = |command| {
        let mut it = script();
        assert_eq!(it.client(command), "ListBackends");
        assert_eq!(
            it.tell(Event::Backends(vec![target(1), target(2)])),
            "dial B1"
        );
        it
    };
    let mut it = asked("||kick|ann\n");
    assert_eq!(log_in(&mut it, 1), "B1 ||kick|ann\n");
    assert_eq!(
        it.backend(1, &frame('\0', "ann|\n+\n")),
        "C ann| & log & close B1 & dial B2"
    );
    log_in(&mut it, 2);
    assert_eq!(
        it.backend(2, &frame('\0', "\n-NOTFOUND\n")),
        "log & close B2 & C \n+\n"
    );
    for (command, status) in [("||who\n", "C \n-TEMPFAIL\n"), ("||user|ann\n", "C \n+\n")] {
        let mut it = asked(command);
        assert_eq!(it.tell(down(1)), "log & close B1 & dial B2");
        log_in(&mut it, 2);
        assert!(it.backend(2, &frame('\0', "\n+\n")).ends_with(status));
    }
}

#[test]
fn frames_and_data_may_be_cut_anywhere() {
    let frames = [frame('\0', "ab"), frame('\0', ""), frame('L', "c")].concat();
    let data = b"a\r.\r\n..\n.\rx\n.\r\r\n.\r\nrest";
    for size in 1..frames.len() {
        let (mut reader, mut read) = (FrameReader::default(), Vec::new());
        for mut piece in frames.as_bytes().chunks(size) {
            while let Some((channel, bytes)) = reader.next(&mut piece).unwrap() {
                read.extend(bytes.iter().map(|byte| (channel, *byte)));
            }
        }
        let wanted = [
            (Channel::Answers, b'a'),
            (Channel::Answers, b'b'),
            (Channel::Log, b'c'),
        ];
        assert_eq!(read, wanted);
        let mut scanner = DotScanner::default();
        let mut pieces = data.chunks(size).enumerate();
        let end = pieces.find_map(|(at, piece)| Some(at * size + scanner.end(piece)?));
        assert_eq!(&data[end.unwrap()..], b"rest");
    }
    assert!(FrameReader::default().next(&mut &b"* OK"[..]).is_err());
}
