//! Any answers of Dovecot's auth and of an nginx auth server. They mean the same in one piece as in many, and each
//! login is decided once. Nothing in an answer, a name or a password begins a line of its own elsewhere.

#![no_main]

use std::iter::from_fn;
use std::sync::Arc;

use homing_fuzz::{Script, auth, origin};
use homing_mail::check::{About, Verdict};
use homing_mail::nginx::{self, Server};
use homing_mail::sasl::{Credentials, Mechanism};
use homing_mail::{Protocol, Refusal};
use libfuzzer_sys::fuzz_target;

/// Logins that are open at once.
const LOGINS: u32 = 3;

// Input: a protocol and a service in one byte each. Then a name, a password and pieces of an answer, with a byte 255
// between them.
fuzz_target!(|data: &[u8]| {
    let mut script = Script(data);
    let protocol = Protocol::ALL[script.below(Protocol::ALL.len())];
    let is_nginx = script.bool();
    let mut parts = script.0.split(|&byte| byte == 255);
    let (user, password) = (parts.next(), parts.next());
    let credentials =
        |user, password| Credentials::of_password(Mechanism::Plain, b"", user, password);
    let Some(asked) = credentials(user.unwrap_or_default(), password.unwrap_or_default()) else {
        return;
    };
    let pieces: Vec<&[u8]> = parts.collect();
    let about = About {
        protocol,
        origin: Arc::new(origin(6)),
    };
    if is_nginx {
        let usual = credentials(b"ann", b"secret").expect("it can be told");
        assert_eq!(
            lines_for_nginx(&about, &asked),
            lines_for_nginx(&about, &usual)
        );
        answered_by_nginx(&asked, protocol, &pieces);
    } else {
        answered_by_dovecot(&about, &asked, &pieces);
    }
});

fn lines_for_nginx(about: &About, asked: &Credentials) -> usize {
    let server = Server {
        host: "auth",
        path: "/",
        headers: b"",
        escapes_utf8: false,
    };
    let request = nginx::request(server, about, asked, 1).expect("it has a password");
    request.split(|&byte| byte == b'\n').count()
}

fn answered_by_nginx(asked: &Credentials, protocol: Protocol, pieces: &[&[u8]]) {
    let read = |answer: &[u8]| nginx::read(answer, asked, protocol);
    let whole = pieces.concat();
    let mut so_far = Vec::new();
    for piece in pieces {
        so_far.extend_from_slice(piece);
        if let Some(verdict) = read(&so_far) {
            check(&verdict);
            return assert_eq!(read(&whole), Some(verdict));
        }
    }
}

fn answered_by_dovecot(about: &About, asked: &Credentials, pieces: &[&[u8]]) {
    let verdicts = |pieces: &[&[u8]]| {
        let mut client = auth();
        for login in 1..=LOGINS {
            assert_eq!(client.begin(about, asked), login);
        }
        let mut lines = client.out().split_inclusive(|&byte| byte == b'\n');
        assert!(lines.all(|line| line.starts_with(b"AUTH\t") && line.ends_with(b"\n")));
        let failed = pieces.iter().find_map(|piece| client.receive(piece).err());
        assert!(failed.is_none_or(|why| is_line(why.as_bytes())));
        from_fn(|| client.next_verdict()).collect::<Vec<_>>()
    };
    let all = verdicts(pieces);
    assert_eq!(all, verdicts(&[&pieces.concat()]));
    let is_last = |verdict: &Verdict| !matches!(verdict, Verdict::Challenge(_));
    for login in 1..=LOGINS {
        let own = all.iter().filter(|(id, _)| *id == login);
        let mut decided = own.skip_while(|(_, verdict)| !is_last(verdict));
        assert!(decided.nth(1).is_none(), "nothing follows a decision");
    }
    all.iter().for_each(|(_, verdict)| check(verdict));
}

/// What goes on to a backend, to the client and to the log.
fn check(verdict: &Verdict) {
    match verdict {
        Verdict::Accepted(grant) => {
            assert!(is_line(&grant.credentials.user));
            assert!(grant.last.as_deref().is_none_or(is_line));
        }
        Verdict::Refused(denial) => {
            assert!(is_line(denial.words.as_bytes()));
            assert!(denial.last.as_deref().is_none_or(is_line));
            match &denial.refusal {
                Refusal::Other { code, text } => assert!(is_line(code) && is_line(text)),
                Refusal::Temporary(Some(text)) | Refusal::Malformed(text) => {
                    assert!(is_line(text));
                }
                Refusal::Temporary(None) | Refusal::Credentials | Refusal::Broken => {}
            }
        }
        Verdict::Challenge(text) => assert!(is_line(text)),
        Verdict::Failed(why) => assert!(is_line(why.as_bytes()), "{why:?}"),
        Verdict::Later(_) => {}
    }
}

fn is_line(text: &[u8]) -> bool {
    !text.iter().any(|byte| b"\r\n".contains(byte))
}
