//! Logs the program of an IMAP client that sends `ID` only after its login.

use std::ops::ControlFlow::{Break, Continue};

use homing_mail::Protocol;
use homing_mail::client_id::IdSearch;
use homing_mail::log::{ClientDetails, named};

use super::session::Relay;

/// Belongs to a session during its first commands, with `login_log_client`. An upgrade ends the watch.
#[derive(Debug)]
pub(crate) struct IdWatch {
    search: IdSearch,
    details: ClientDetails,
}

impl IdWatch {
    /// `None`: the client has named its program before the login, or its protocol has no `ID`.
    pub fn of(protocol: Protocol, details: ClientDetails) -> Option<Box<IdWatch>> {
        let may_follow = protocol == Protocol::Imap && details.id.is_none();
        may_follow.then(|| {
            Box::new(IdWatch {
                search: IdSearch::default(),
                details,
            })
        })
    }
}

impl Relay {
    /// Shows plain text of the client to the watch, if there is one. A session gets at most one line.
    pub(super) fn watch_for_id(&mut self, plain: &[u8]) {
        let Some(extras) = &mut self.extras else {
            return;
        };
        let Some(mut watch) = extras.id_watch.take() else {
            return;
        };
        match watch.search.receive(plain) {
            Continue(()) => extras.id_watch = Some(watch),
            Break(None) => {}
            Break(id) => {
                watch.details.id = id;
                let line = self.log_line(format_args!("Client identified"));
                let line = named(Protocol::Imap, format!("{line}, {}", watch.details));
                tracing::info!(message = line);
            }
        }
        self.extras.take_if(|extras| extras.is_empty());
    }
}
