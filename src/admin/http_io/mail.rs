//! Sessions of clients at Homing itself.

use super::call::{Answer, Call, json};
use homing_api::documents::MailSession;
use homing_api::http::documents::MailSessions;
use homing_api::http::problem::Problem;
use homing_proxy::registry::ListPosition;
use homing_wire::admin::{MailSessionRow, TextArg};

/// The cursor behind a session. A plus in a URL would be read as a blank, and names of sessions have no underscore.
fn cursor_behind(row: &MailSessionRow) -> String {
    format!("{}-{}", row.since, row.session.replace('+', "_"))
}

fn position(cursor: &str) -> Result<ListPosition, Problem> {
    let read = || {
        let (since, session) = cursor.split_once('-')?;
        Some(ListPosition::behind(
            since.parse().ok()?,
            &session.replace('_', "+"),
        ))
    };
    read().ok_or_else(|| Problem::bad("invalid cursor"))
}

/// One page, in the order in which the sessions began.
pub(super) async fn sessions(call: Call) -> Answer {
    let limit = call.args.limit()?;
    let after = call.args.query("cursor").map(position).transpose()?;
    let backend = call.args.backend_filter()?;
    // An empty name means all users, as on the admin socket.
    let user = call.args.query("user").map(TextArg::from);
    let user = user.as_deref().filter(|name| !name.is_empty());
    let sessions = &call.app.daemon.mail.registry.sessions;
    let page = sessions.page(user, backend, &after.unwrap_or_default(), limit + 1);
    let rows: Vec<_> = page.iter().take(limit).map(|it| it.row()).collect();
    let last = rows.last().filter(|_| page.len() > limit);
    json(&MailSessions {
        next: last.map(cursor_behind),
        items: rows
            .into_iter()
            .map(|row| MailSession::of(row, None))
            .collect(),
    })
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
            command: None,
        }
    }

    #[test]
    fn a_cursor_has_no_plus_and_leads_back_to_its_session() {
        let cursor = cursor_behind(&row(7, "b+/"));
        assert_eq!(cursor, "7-b_/");
        assert_eq!(
            position(&cursor).expect("ours"),
            ListPosition::behind(7, "b+/")
        );
        assert!(position("7").is_err() && position("a-b").is_err());
    }
}
