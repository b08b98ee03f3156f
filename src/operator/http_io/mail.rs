//! Sessions of mail readers at Homing itself.

use super::call::{Answer, Call, json};
use homing_api::documents::MailSession;
use homing_api::http::documents::MailSessions;
use homing_api::http::problem::Problem;
use homing_api::operator::Conversation;
use homing_wire::admin::{Command, MailSessionRow};

/// Behind the session of this name, which began then.
type Cursor = (u64, String);

/// As it stands in an address, where a plus would be read as a blank. Names of sessions have no underscore.
fn shown((since, session): &Cursor) -> String {
    format!("{since}-{}", session.replace('+', "_"))
}

fn cursor(text: &str) -> Result<Cursor, Problem> {
    let read = || {
        let (since, session) = text.split_once('-')?;
        Some((since.parse().ok()?, session.replace('_', "+")))
    };
    read().ok_or_else(|| Problem::bad("cursor: it is none that was given out"))
}

pub(super) async fn sessions(call: Call) -> Answer {
    let limit = call.limit()?;
    let after = call.query("cursor").map(cursor).transpose()?;
    let backend = call.query("backend");
    let command = Command::MailSessions {
        user: call.query("user").map(|user| user.as_bytes().into()),
        host: backend.map(|it| call.known_backend(it)).transpose()?,
    };
    let mut director = call.director().await?;
    let rows = director.rows::<MailSessionRow>(&command).await?;
    json(&part(rows, after, limit))
}

/// One part, in the order in which the sessions began: those that begin or end meanwhile move no other.
fn part(mut rows: Vec<MailSessionRow>, after: Option<Cursor>, limit: usize) -> MailSessions {
    let place = |row: &MailSessionRow| (row.since, row.session.clone());
    rows.retain(|row| after.as_ref().is_none_or(|after| place(row) > *after));
    rows.sort_by_cached_key(place);
    let more = rows.len() > limit;
    rows.truncate(limit);
    let last = rows.last().filter(|_| more);
    MailSessions {
        next: last.map(|row| shown(&place(row))),
        items: rows
            .into_iter()
            .map(|row| MailSession::of(row, None))
            .collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(since: u64, session: &str) -> MailSessionRow {
        MailSessionRow {
            user: "ann".to_owned(),
            protocol: "imap".to_owned(),
            client: [192, 0, 2, 7].into(),
            backend: [10, 0, 0, 1].into(),
            since,
            idle: 3,
            to_backend: 10,
            to_client: 20,
            tls: true,
            session: session.to_owned(),
            is_fixed: false,
        }
    }

    #[test]
    fn the_parts_of_the_list_are_the_list_whoever_leaves_meanwhile() {
        let mut rows = vec![row(9, "c-1"), row(7, "b+/"), row(7, "a"), row(12, "d")];
        let first = part(rows.clone(), None, 2);
        let names = |part: &MailSessions| {
            let items = part.items.iter();
            items.map(|it| it.row.session.clone()).collect::<Vec<_>>()
        };
        assert_eq!(names(&first), ["a", "b+/"]);
        rows.retain(|row| row.session != "b+/");
        let next = first.next.expect("more");
        assert_eq!(next, "7-b_/");
        let after = cursor(&next).expect("ours");
        assert_eq!(after, (7, "b+/".to_owned()));
        let second = part(rows.clone(), Some(after), 1);
        assert_eq!(names(&second), ["c-1"]);
        let after = cursor(&second.next.expect("more")).expect("ours");
        let third = part(rows, Some(after), 1);
        assert_eq!((names(&third), third.next), (vec!["d".to_owned()], None));
        assert!(cursor("7").is_err() && cursor("a-b").is_err());
    }
}
