//! Which user names there are: a file, auth's list of its users, or the sessions of a proxy
//! (docs/protocol/admin.md, names of users).

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use crate::operator::connection::client::Client;
use crate::operator::connection::source::Source;
use crate::operator::failure::{Failure, Outcome};
use crate::operator::ring::ring_report;
use homing_admin::auth_users::{self, next_line};
use homing_api::requests::RingSessions;
use homing_settings::text_file;
use homing_wire::admin::{Command, MailSessionRow};
use homing_wire::identity::BackendId;
use homing_wire::text::{self, TextReader};

/// Most memory for names, in bytes: enough for 25 million users, more than one proxy is made for.
const MAX_BYTES: usize = 2 << 30;
/// What a name costs beside its own bytes: a vector, and what the allocator adds.
const NAME_COST: usize = 48;

/// The names of a file (`-` is standard input), or those that auth lists.
pub(crate) fn read(file: Option<&Path>, source: &Source<'_>) -> Result<Vec<Vec<u8>>, Failure> {
    match file {
        Some(path) => {
            let read = if path == Path::new("-") {
                of_lines(io::stdin().lock(), MAX_BYTES)
            } else {
                File::open(path).and_then(|file| of_lines(file, MAX_BYTES))
            };
            let name = text_file::name(path).display();
            let list = read.map_err(|error| Failure::temporary(format!("{name}: {error}")))?;
            for notice in list.notices() {
                eprintln!("homing: {name}: {notice}");
            }
            Ok(list.names)
        }
        None => {
            let socket = source.auth_userdb()?;
            let mut names = Names::within(MAX_BYTES);
            let listed = auth_users::each(&socket, |name| names.add(name));
            listed.map(|()| names.all).map_err(|error| {
                let socket = socket.display();
                Failure::temporary(format!("auth cannot list the users ({socket}): {error}"))
            })
        }
    }
}

/// The login name of each session at a proxy, at `backend` or at any. `ring`: also of those that the other proxies
/// name.
pub(crate) fn of_sessions(
    client: &mut Client,
    ring: bool,
    backend: Option<BackendId>,
    outcome: &mut Outcome,
) -> Result<Vec<Vec<u8>>, Failure> {
    let mut rows: Vec<MailSessionRow> = Vec::new();
    if client.features()?.is_homing {
        rows = client.rows(&Command::MailSessions {
            user: None,
            backend,
        })?;
    }
    if ring {
        let question = RingSessions {
            backend,
            ..RingSessions::default()
        };
        let report = ring_report::ask(client, question, outcome)?;
        rows.extend(report.sessions.into_iter().map(|it| it.row));
    }
    Ok(rows.into_iter().map(|it| it.user.into_bytes()).collect())
}

/// One name on each line; empty lines are none. All together take `max` bytes at most.
fn of_lines(input: impl Read, max: usize) -> io::Result<List> {
    let mut reader = TextReader::new(input)?;
    let mut names = Names::within(max);
    let mut list = List::default();
    let mut number = 0;
    while let Some(line) = next_line(&mut reader)? {
        number += 1;
        let name = line.trim_ascii();
        if !name.is_empty() {
            list.look_at(number, name);
            names.add(name)?;
        }
    }
    list.names = names.all;
    Ok(list)
}

/// The names of a file, and what is odd about its lines.
#[derive(Debug, Default)]
struct List {
    names: Vec<Vec<u8>>,
    /// The first line that is not UTF-8, from 1.
    not_utf8: Option<usize>,
    /// The first line that stands in quotes.
    quoted: Option<usize>,
    /// The first line with a separator of tables, and how many names have one.
    separated: (usize, usize),
}

impl List {
    /// Looks at the name of a line.
    fn look_at(&mut self, line: usize, name: &[u8]) {
        if self.not_utf8.is_none() && std::str::from_utf8(name).is_err() {
            self.not_utf8 = Some(line);
        }
        if self.quoted.is_none() && text::in_quotes(name).is_some() {
            self.quoted = Some(line);
        }
        if name.iter().any(|byte| b",;:\t ".contains(byte)) {
            let (first, count) = self.separated;
            self.separated = (if count == 0 { line } else { first }, count + 1);
        }
    }

    /// What may keep names from being found, and what would be right. A name may have any bytes, so nothing is refused.
    fn notices(&self) -> Vec<String> {
        let not_utf8 = self.not_utf8.map(|line| {
            format!("line {line} is not UTF-8, as names nearly always are: save the file as UTF-8")
        });
        let (first, count) = self.separated;
        // One such name among others may be somebody's.
        let is_table = count > 0 && count == self.names.len();
        let cell = self.quoted.or(is_table.then_some(first));
        let cell = cell.map(|line| {
            format!("line {line} is one of a table: write each name on a line of its own, without quotes")
        });
        not_utf8.into_iter().chain(cell).collect()
    }
}

/// Names, and how many bytes more of them may take.
struct Names {
    all: Vec<Vec<u8>>,
    max: usize,
    room: usize,
}

impl Names {
    fn within(max: usize) -> Names {
        Names {
            all: Vec::new(),
            max,
            room: max,
        }
    }

    fn add(&mut self, name: &[u8]) -> io::Result<()> {
        let Some(room) = self.room.checked_sub(name.len() + NAME_COST) else {
            let (count, max) = (self.all.len(), self.max);
            let what =
                format!("more than {count} names: they would take over {max} bytes of memory");
            return Err(io::Error::other(what));
        };
        self.room = room;
        self.all.push(name.to_owned());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_lines(text: &[u8]) -> io::Result<Vec<Vec<u8>>> {
        super::of_lines(text, MAX_BYTES).map(|list| list.names)
    }

    fn notices(text: &[u8]) -> Vec<String> {
        super::of_lines(text, MAX_BYTES).expect("names").notices()
    }

    #[test]
    fn a_file_has_a_name_on_each_line() {
        let names = of_lines(&b"alice\r\n\nbob@example\nlast"[..]).expect("names");
        assert_eq!(names, [&b"alice"[..], b"bob@example", b"last"]);
        let saved = of_lines(&b"\xef\xbb\xbfalice \t\r\n \nbob"[..]).expect("names");
        assert_eq!(saved, [&b"alice"[..], b"bob"]);
        let utf16: Vec<u8> = "\u{feff}a\r\nb\r\n"
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect();
        assert_eq!(of_lines(&utf16[..]).expect("names"), [b"a", b"b"]);
        let error = of_lines(&b"alice\rb\rc"[..]).unwrap_err().to_string();
        assert!(error.starts_with("line 1 ends with CR alone"), "{error}");
        assert_eq!(of_lines(&b""[..]).expect("none"), [b""; 0]);
        let long = vec![b'a'; 8192];
        assert!(of_lines(&long[..]).is_err());
    }

    #[test]
    fn what_may_be_misread_is_noticed() {
        for (text, says) in [
            (
                &b"alice\r\n\r\nM\xfcller@example.org\r\n\xe9"[..],
                "line 3 is not UTF-8",
            ),
            (b"abc\r\nJos\xe9\n", "line 2 is not UTF-8"),
            (b"\xef\xbb\xbf\n\"alice\"\n", "line 2 is one of a table"),
            (b"alice\n\"bob\",\"1\"\n", "line 2 is one of a table"),
            (b"alice;1\nbob;2\n", "line 1 is one of a table"),
            (b"\nuser\tquota\nbob\t2\n", "line 2 is one of a table"),
            (
                b"alice:{PLAIN}x:1000\nbob:x:1001\n",
                "line 1 is one of a table",
            ),
            (b"alice Alice\nbob Bob\n", "line 1 is one of a table"),
        ] {
            let found = notices(text);
            assert!(found.len() == 1 && found[0].starts_with(says), "{found:?}");
        }
        assert_eq!(notices(b"\"M\xfcller\"\n").len(), 2);
        for right in [
            &b""[..],
            "Müller@example.org\r\nalice*master\n".as_bytes(),
            b"\"john doe\"@example.org\no'neill\n\"\n",
            b"alice\na;b\n",
        ] {
            assert_eq!(notices(right), [""; 0]);
        }
    }

    #[test]
    fn names_without_an_end_are_refused() {
        let endless = io::repeat(b'a').take(20).chain(Endless);
        let error = super::of_lines(endless, 1 << 20).unwrap_err().to_string();
        assert!(error.ends_with("over 1048576 bytes of memory"), "{error}");
        // Three fit exactly.
        let each = 1 + NAME_COST;
        assert!(super::of_lines(&b"a\nb\nc\n"[..], 3 * each).is_ok());
        assert!(super::of_lines(&b"a\nb\nc\n"[..], 3 * each - 1).is_err());
    }

    /// A name on each line, for ever.
    struct Endless;

    impl Read for Endless {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            let names = buffer.as_chunks_mut::<2>().0.iter_mut();
            let count = names.len() * 2;
            names.for_each(|it| it.copy_from_slice(b"\na"));
            Ok(count)
        }
    }
}
