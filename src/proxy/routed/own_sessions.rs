//! Answers doveadm's `proxy list` and `proxy kick` from the sessions of this proxy.

use homing_core::ring::Kick;
use homing_mail::routed::{Event, OwnCommand};

use super::client::Client;
use super::context::RoutedContext;
use crate::registry::{ListPosition, LiveSession};

/// Sessions in one page of a list, and pages in one turn. Other clients are served between turns.
const PAGE: usize = 256;
pub(super) const PAGES_A_TURN: usize = 16;

impl Client {
    pub fn run_own(&mut self, command: OwnCommand, env: &mut RoutedContext<'_>) {
        let OwnCommand::Kick(users) = command else {
            return self.listing = Some(ListPosition::default());
        };
        let kick = |user| env.link.registry.kick(&Kick::User(user)).len();
        let count: usize = users.into_iter().map(kick).sum();
        self.tell(Event::Values(vec![count.to_string()], true), env);
    }

    /// Gives the dialogue the next page of its list.
    pub fn list_next(&mut self, env: &mut RoutedContext<'_>) {
        let Some(after) = self.listing.take() else {
            return;
        };
        let page = env.link.registry.sessions.page(None, None, &after, PAGE);
        self.listing = page.last().map(|it| it.position.clone());
        let logins = page.iter().filter(|it| !it.about.protocol.is_task());
        let values = logins.flat_map(|it| columns(it)).collect();
        self.tell(Event::Values(values, page.is_empty()), env);
    }
}

/// A session's columns, as in Dovecot 2.3: username, proto, src ip, dest ip, port.
fn columns(live: &LiveSession) -> [String; 5] {
    let (row, port) = (live.row(), live.about.port);
    let client = row.client.to_string();
    let backend = row.backend.wire_text();
    [row.user, row.protocol, client, backend, port.to_string()]
}
