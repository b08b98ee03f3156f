//! Any bytes in any pieces from a client of the admin socket, and any answers: no panic, bounded memory,
//! one reply for each command, and a client that is sent away hears nothing more.

#![no_main]

use std::sync::{Arc, LazyLock};

use homing::api::{Context, Fault, Response, Session};
use homing::core::backends::BackendError;
use homing::core::ring::{Answer, CommandError, RequestError};
use homing::core::user_hash::Template;
use homing::wire::admin::{Command, GREETING, Reply};
use homing::wire::audit::AuditEntry;
use homing::wire::identity::BackendId;
use homing_mail::name::Rules;
use libfuzzer_sys::fuzz_target;

/// Far above what may wait to be worked on.
const MOST: usize = 64 * 1024;
/// A restore has all backends in one line, so it may be longer.
const MOST_OF_RESTORE: usize = 256 * 1024;

static CONTEXT: LazyLock<Context> = LazyLock::new(|| Context {
    ring_port: 9090,
    username_hash: Arc::new(Template::parse("%Lu", &|_| None).unwrap()),
    names: Some(Rules::default()),
});

// Input: pieces, each a byte with its length and whether it is answered at once, then the piece. The
// client is a good one at first if the first byte is even.
fuzz_target!(|data: &[u8]| {
    let mut session = Session::default();
    let mut rest = data;
    if rest.first().is_some_and(|first| first % 2 == 0) {
        session.receive(GREETING);
    }
    let mut replies = lines(session.out()) - 1;
    let mut works = 0;
    let mut sent = Vec::new();
    while let Some((&head, more)) = rest.split_first() {
        let length = usize::from(head >> 1).min(more.len()).min(session.room());
        let (piece, after) = more.split_at(length);
        session.receive(piece);
        sent.extend_from_slice(piece);
        rest = after;
        if head & 1 == 0 {
            works += run(&mut session, head);
        }
        let room = session.room();
        assert!(room <= MOST || (room <= MOST_OF_RESTORE && has_restore(&sent)));
        replies += lines(session.out());
    }
    session.end();
    works += run(&mut session, 0);
    replies += lines(session.out());
    assert!(session.is_over() && !session.is_busy());
    assert_eq!(works, replies, "one reply for each command");
    assert_eq!(session.room(), 0);
    let fault = session.fault().map(ToString::to_string);
    assert!(fault.is_none_or(|text| text.is_ascii() && text.len() < 400));
});

fn has_restore(sent: &[u8]) -> bool {
    let mut lines = sent.split(|byte| *byte == b'\n');
    lines.any(|line| line.starts_with(b"HOMING-REQUEST\t{\"RestoreBackends\":"))
}

/// Does all that there is to do; returns how much that was.
fn run(session: &mut Session, head: u8) -> usize {
    let mut works = 0;
    while let Some(command) = session.next_command() {
        assert!(session.is_busy() && session.next_command().is_none());
        let audit = format!("pid 7 uid 0: {}", session.logged(command.clone()));
        assert!(audit.is_ascii());
        assert_eq!(AuditEntry::decode(&audit).to_string(), audit);
        match (CONTEXT.ring_request(&command), command) {
            (Some(_), _) => {
                session.respond(&Response::from(&answer(head.wrapping_add(works as u8))))
            }
            (None, Command::UserMove { .. }) => {
                session.refuse(Fault::NoUser);
                continue;
            }
            (None, Command::UserLookup { .. }) => {
                session.respond(&Response::Status(Reply::TryAgain))
            }
            _ => session.end_list(),
        }
        works += 1;
    }
    works
}

fn answer(choice: u8) -> Answer {
    let backend: BackendId = [10, 0, 0, 1].into();
    let order = match choice % 6 {
        0 => return Answer::Done,
        1 => return Answer::Failed(RequestError::TimedOut),
        2 => return Answer::Failed(RequestError::Busy),
        3 => BackendError::Unknown(backend).into(),
        4 => BackendError::TooManyTags(b"a\nb\r".to_vec()).into(),
        _ => CommandError::TooLong,
    };
    Answer::Failed(RequestError::Command(order))
}

/// Takes the lines out.
fn lines(out: &mut Vec<u8>) -> usize {
    assert!(out.is_empty() || out.ends_with(b"\n"));
    let count = out.iter().filter(|byte| **byte == b'\n').count();
    out.clear();
    count
}
