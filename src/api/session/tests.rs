//! One client's bytes, and what comes of them.

use std::num::NonZeroU32;

use proptest::prelude::*;

use super::*;
use crate::Context;
use homing_core::UserHash;
use homing_core::backends::BackendError;
use homing_core::ring::{Answer, CommandError, Graceful, Request, RequestError, TierCommand};
use homing_core::user_hash::Template;
use homing_wire::admin::Reply;
use homing_wire::identity::BackendId;
use homing_wire::ring::MemberId;
use std::sync::Arc;

const HELLO: &[u8] = b"VERSION\tdirector-doveadm\t1\t0\n";

fn ip(text: &str) -> BackendId {
    text.parse().unwrap()
}

/// A client that has said hello.
fn session() -> Session {
    let mut session = fresh();
    session.receive(HELLO);
    session
}

fn fresh() -> Session {
    let mut session = Session::default();
    assert_eq!(said(&mut session), GREETING);
    session
}

fn said(session: &mut Session) -> Vec<u8> {
    std::mem::take(session.out())
}

/// What one line asks of the ring.
fn request(line: &str) -> Option<Request> {
    let mut session = session();
    session.receive(format!("{line}\n").as_bytes());
    let context = Context {
        ring_port: 9090,
        username_hash: Arc::new(Template::parse("%Lu", &|_| None).unwrap()),
        names: None,
    };
    context.ring_request(&session.next_command().expect("a command"))
}

fn order(command: TierCommand) -> Option<Request> {
    Some(Request::Command(command))
}

fn set(host: &str, tag: Option<&str>, weight: Option<u32>) -> TierCommand {
    let (backend, tag) = (ip(host), tag.map(|tag| tag.as_bytes().to_vec()));
    TierCommand::SetBackend {
        backend,
        tag,
        weight,
    }
}

fn update(host: &str, tag: Option<&str>, weight: Option<u32>) -> TierCommand {
    let (backend, tag) = (ip(host), tag.map(|tag| tag.as_bytes().to_vec()));
    TierCommand::UpdateBackend {
        backend,
        tag,
        weight,
    }
}

fn proxy(host: &str, port: u16) -> MemberId {
    MemberId::new(ip(host).wire_form(), port)
}

#[test]
fn names_are_hashed_and_questions_are_nothing_for_the_ring() {
    let alice = Template::parse("%Lu", &|_| None)
        .unwrap()
        .hash(b"alice", &mut Vec::new());
    let reset = |backend, max| Some(Request::ResetUsers { backend, max });
    let a = "10.0.0.1";
    for (line, wanted) in [
        ("HOST-LIST", None),
        ("USER-LOOKUP\tAlice", None),
        ("USER-MOVE\t0\t10.0.0.1", None),
        ("HOMING-GENTLY\t5\tUSER-MOVE\t0\t10.0.0.1", None),
        (
            "HOMING-GENTLY\t5\tUSER-KICK\tAlice",
            Some(Request::Graceful(Graceful {
                rate: None,
                request: Box::new(Request::Command(TierCommand::KickUser(b"Alice".to_vec()))),
                user: alice,
                seconds: 5,
            })),
        ),
        (
            "USER-MOVE\tALICE\t10.0.0.1",
            order(TierCommand::Move(alice, ip(a))),
        ),
        (
            "USER-MOVE\t7\t10.0.0.1",
            order(TierCommand::Move(UserHash(7), ip(a))),
        ),
        ("HOST-RESET-USERS", reset(None, None)),
        ("HOST-RESET-USERS\t10.0.0.1\t3", reset(Some(ip(a)), Some(3))),
    ] {
        assert_eq!(request(line), wanted, "{line}");
    }
    let weight = NonZeroU32::MAX.get() as usize;
    let line = format!("HOST-RESET-USERS\t\t{weight}");
    assert_eq!(request(&line), reset(None, Some(weight)));
}

#[test]
fn every_order_is_the_one_that_was_meant() {
    let a = "10.0.0.1";
    for (line, wanted) in [
        ("HOST-SET\t10.0.0.1", order(set(a, None, None))),
        (
            "HOST-SET\t10.0.0.1@t\t1000",
            order(set(a, Some("t"), Some(1000))),
        ),
        (
            "HOST-SET\t10.0.0.1@t\t1001",
            order(set(a, Some("t"), Some(1001))),
        ),
        (
            "HOST-UPDATE\t10.0.0.1@t\t5",
            order(update(a, Some("t"), Some(5))),
        ),
        (
            "HOST-UPDATE\t10.0.0.1@t\t1001",
            order(update(a, Some("t"), Some(1001))),
        ),
        (
            "HOST-UPDATE\t10.0.0.1\t4294967295",
            order(update(a, None, None)),
        ),
        ("HOST-UP\t10.0.0.1", order(TierCommand::Up(ip(a)))),
        ("HOST-DOWN\t10.0.0.1", order(TierCommand::Down(ip(a)))),
        ("HOST-REMOVE\t10.0.0.1", order(TierCommand::Remove(ip(a)))),
        (
            "HOST-FLUSH\t10.0.0.1",
            order(TierCommand::ForgetUsers(ip(a))),
        ),
        ("HOST-FLUSH", Some(Request::ForgetAll)),
        ("HOST-FLUSH\t", Some(Request::ForgetAll)),
        (
            "DIRECTOR-ADD\t10.0.0.1",
            order(TierCommand::AddProxy(proxy(a, 9090))),
        ),
        (
            "DIRECTOR-ADD\t10.0.0.1\t1",
            order(TierCommand::AddProxy(proxy(a, 1))),
        ),
        (
            "DIRECTOR-REMOVE\t10.0.0.1\t1",
            order(TierCommand::RemoveProxy(proxy(a, 1))),
        ),
        (
            "DIRECTOR-REMOVE\t10.0.0.1",
            order(TierCommand::RemoveProxyAt(ip(a).wire_form())),
        ),
        (
            "DIRECTOR-REMOVE\t10.0.0.1\t\tforce",
            order(TierCommand::ForceRemoveProxy {
                ip: ip(a).wire_form(),
                port: None,
            }),
        ),
        (
            "USER-KICK\tal",
            order(TierCommand::KickUser(b"al".to_vec())),
        ),
        (
            "USER-KICK-ALT\tf\tv\tnowait",
            Some(Request::KickNoWait(TierCommand::KickAlt(
                b"f".to_vec(),
                b"v".to_vec(),
            ))),
        ),
    ] {
        assert_eq!(request(line), wanted, "{line}");
    }
}

#[test]
fn every_answer_of_the_ring_has_its_line() {
    let backend = ip("10.0.0.1");
    let failed = |error| Answer::Failed(RequestError::Command(error));
    let weight = u32::MAX;
    for (answer, line) in [
        (Answer::Done, "OK"),
        (
            Answer::Failed(RequestError::TimedOut),
            "Ring sync timed out",
        ),
        (Answer::Failed(RequestError::Busy), "TRYAGAIN"),
        (failed(BackendError::Unknown(backend).into()), "NOTFOUND"),
        (failed(CommandError::UnknownProxy), "NOTFOUND"),
        (failed(CommandError::Moving), "TRYAGAIN"),
        (
            failed(CommandError::OtherTag(backend)),
            "host tag can't be changed",
        ),
        (
            failed(CommandError::Updating(backend)),
            "host is already being updated - try again later",
        ),
        (
            failed(BackendError::WeightTooHigh { backend, weight }.into()),
            "vhost count too large",
        ),
        (
            failed(CommandError::WeightTooHigh(1001)),
            "vhost count too large",
        ),
        (
            failed(CommandError::TooManyProxies),
            "no room for another proxy",
        ),
    ] {
        let mut session = session();
        session.receive(b"HOST-UP\t10.0.0.1\n");
        assert!(session.next_command().is_some());
        session.respond(&Response::from(&answer));
        assert_eq!(said(&mut session), format!("{line}\n").as_bytes());
        assert!(!session.is_busy());
    }
}

#[test]
fn commands_that_come_together_are_done_one_by_one() {
    let mut session = session();
    session.receive(b"HOST-DOWN\t10.0.0.1\nHOST-FLUSH\t10.0.0.1\nHOST-L");
    let a = ip("10.0.0.1");
    assert_eq!(session.next_command(), Some(Command::HostDown(a)));
    assert_eq!(session.next_command(), None, "the first is under way");
    session.receive(b"IST\n");
    session.respond(&Response::from(&Answer::Done));
    assert_eq!(session.next_command(), Some(Command::HostFlush(Some(a))));
    session.respond(&Response::from(&Answer::Done));
    let logged = session.logged(Command::HostFlush(Some(a)));
    assert_eq!(logged.to_string(), "HOST-FLUSH 10.0.0.1");
    assert_eq!(session.next_command(), Some(Command::HostList));
    session.out().extend_from_slice(b"row\n");
    session.end_list();
    assert_eq!(said(&mut session), b"OK\nOK\nrow\n\n");
    assert_eq!(session.next_command(), None);
    assert!(!session.is_over());
}

#[test]
fn a_client_that_hangs_up_has_all_but_its_unfinished_line_done() {
    let mut session = session();
    session.receive(b"HOST-DOWN\t10.0.0.1\nHOST-FLUSH\t10.0.0.1\nHOST-FLUSH");
    session.end();
    assert_eq!(session.room(), 0);
    assert!(session.next_command().is_some());
    assert!(!session.is_over(), "the first is under way");
    session.respond(&Response::from(&Answer::Done));
    assert!(session.next_command().is_some());
    session.respond(&Response::from(&Answer::Done));
    assert_eq!(
        session.next_command(),
        None,
        "HOST-FLUSH of all was not said"
    );
    assert!(session.is_over() && session.fault().is_none());
}

#[test]
fn what_is_no_command_ends_the_connection_after_what_was_said_before() {
    for wrong in ["HOST-DOWN\t10.0.0.1@t", "HOST-PLEASE", ""] {
        let mut session = session();
        session.receive(format!("HOST-LIST\n{wrong}\nHOST-FLUSH\n").as_bytes());
        assert_eq!(session.next_command(), Some(Command::HostList), "{wrong}");
        session.end_list();
        assert_eq!(session.next_command(), None, "{wrong}");
        assert!(session.is_over() && session.fault().is_some());
        assert_eq!(said(&mut session), b"\n", "no reply");
        session.receive(b"HOST-LIST\n");
        assert_eq!((session.next_command(), session.room()), (None, 0));
    }
}

#[test]
fn the_first_line_must_be_the_handshake() {
    for (line, right) in [
        ("VERSION\tdirector-doveadm\t1\t7\r\n", true),
        ("VERSION\tdirector-doveadm\t2\t0\n", false),
        ("HOST-LIST\n", false),
    ] {
        let mut session = fresh();
        session.receive(line.as_bytes());
        assert_eq!(session.next_command(), None);
        assert_eq!(session.is_over(), !right, "{line}");
    }
}

#[test]
fn the_line_of_a_restore_has_a_limit_too() {
    for (end, is_read) in [(b"\n", true), (b" ", false)] {
        let mut session = session();
        session.receive(RESTORE);
        assert_eq!(session.next_command(), None);
        session.receive(&vec![b' '; session.room() - 1]);
        session.receive(end);
        assert_eq!(session.next_command().is_some(), is_read);
        let too_long = Fault::TooLong(TooLong { limit: MAX_RESTORE });
        assert_eq!(session.fault(), (!is_read).then_some(&too_long));
    }
}

#[test]
fn a_line_has_1024_bytes_at_most() {
    for (spaces, right) in [(1023 - 9, true), (1024 - 9, false)] {
        let mut session = session();
        session.receive(b"USER-KICK");
        session.receive(&vec![b'\t'; spaces]);
        assert_eq!(session.next_command(), None);
        let too_long = session.is_over();
        session.receive(b"\n");
        let command = session.next_command();
        // The empty name is none.
        assert!(command.is_some() || session.fault().is_some());
        let fault = session
            .fault()
            .map(|fault| matches!(fault, Fault::TooLong(_)));
        assert_eq!((too_long, fault == Some(true)), (!right, !right));
    }
}

#[test]
fn so_much_is_taken_and_no_more() {
    let mut session = session();
    session.receive(b"HOST-LIST\n");
    assert_eq!(session.next_command(), Some(Command::HostList));
    while session.room() > 0 {
        let lines = b"HOST-UP\t10.0.0.1\n".repeat(100);
        let most = session.room().min(lines.len());
        session.receive(&lines[..most]);
    }
    assert!(session.input.len() <= INPUT_MAX + HELLO.len() + 10);
    session.end_list();
    let before = session.room();
    assert!(session.next_command().is_some());
    assert!(session.room() > before);
}

proptest! {
    /// However the bytes are cut, the same is done, and one reply comes for each command.
    #[test]
    fn cuts_do_not_matter(
        commands in prop::collection::vec(prop::sample::select(vec![
            "HOST-LIST\n", "HOST-UP\t10.0.0.1\n", "USER-LOOKUP\tx\r\n", "DIRECTOR-REMOVE\t::1\n", "what\n", "x",
        ]), 0..20),
        cuts in prop::collection::vec(1usize..40, 1..20),
    ) {
        let bytes = commands.concat().into_bytes();
        let run = |pieces: &mut dyn Iterator<Item = &[u8]>| {
            let (mut session, mut done) = (session(), Vec::new());
            for piece in pieces {
                session.receive(piece);
                while let Some(command) = session.next_command() {
                    match &command {
                        Command::HostUp(_) | Command::DirectorRemove { .. } => session.respond(&Response::from(&Answer::Done)),
                        Command::UserLookup { .. } => session.respond(&Response::Status(Reply::TryAgain)),
                        _ => session.end_list(),
                    }
                    done.push(command);
                }
            }
            session.end();
            (done, said(&mut session), session.is_over(), session.fault().is_some())
        };
        let whole = run(&mut [&bytes[..]].into_iter());
        let mut cuts = cuts.iter().cycle();
        let (mut rest, mut pieces) = (&bytes[..], Vec::new());
        while !rest.is_empty() {
            let (piece, more) = rest.split_at(rest.len().min(*cuts.next().unwrap()));
            pieces.push(piece);
            rest = more;
        }
        prop_assert!(whole.2);
        prop_assert_eq!(whole, run(&mut pieces.into_iter()));
    }
}

#[test]
fn an_interrupted_session_repeats_its_command_unless_that_goes_on() {
    for goes_on in [false, true] {
        let mut old = session();
        old.receive(b"HOST-LIST\nHOST-UP\t10.0.0.1\nDIRECTOR-");
        assert_eq!(old.next_command(), Some(Command::HostList));
        old.respond(&Response::Hosts(Vec::new()));
        let under_way = old.next_command();
        let mut new = Session::resume(old.interrupt(goes_on).unwrap(), goes_on);
        new.receive(b"LIST\n");
        assert_eq!(new.next_command(), under_way.filter(|_| !goes_on));
        new.respond(&Response::OK);
        let last = new.next_command();
        assert_eq!(last, Some(Command::DirectorList { tls: false }));
        assert_eq!(said(&mut new), b"\nOK\n");
        assert!(new.is_foreign());
    }
}
