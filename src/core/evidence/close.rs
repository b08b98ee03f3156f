//! Whether the end of a connection shows that its process has ended.

use std::time::Duration;

use super::Doubt;

/// A reset that follows the backend's own bytes within this time comes from a process that has left input unread. A
/// firewall resets a connection after a long silence, or in response to a command.
const RESET_AFTER_RESPONSE: Duration = Duration::from_secs(1);

/// How the backend's side of a connection has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackendEnd {
    /// The backend has closed the connection.
    Closed,
    /// A reset has arrived.
    Reset,
    /// Packets got no answer.
    Silence,
}

/// The state of a session's dialogue at its end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LastWords {
    /// The backend has said BYE.
    pub has_said_bye: bool,
    /// The connection has TLS, and a command has no response. Dovecot's login process closes such a connection whatever
    /// the process behind it does.
    pub is_cut_short: bool,
    /// For how long the backend has been silent after a response. `None`: the client has sent the last bytes.
    pub since_response: Option<Duration>,
}

impl BackendEnd {
    /// Why the connection is given up. `None`: its process has closed the mailbox.
    pub fn doubt(self, last: LastWords) -> Option<Doubt> {
        let follows_response =
            (last.since_response).is_some_and(|time| time < RESET_AFTER_RESPONSE);
        match self {
            _ if last.has_said_bye => None,
            BackendEnd::Silence => Some(Doubt::Reset),
            _ if last.is_cut_short => Some(Doubt::Dropped),
            BackendEnd::Reset if !follows_response => Some(Doubt::Dropped),
            BackendEnd::Reset | BackendEnd::Closed => None,
        }
    }
}

#[test]
fn only_a_close_in_order_is_evidence() {
    use BackendEnd::{Closed, Reset, Silence};

    let after = |seconds| LastWords {
        since_response: Some(Duration::from_secs(seconds)),
        ..LastWords::default()
    };
    let cut_short = LastWords {
        is_cut_short: true,
        ..after(0)
    };
    let bye = LastWords {
        has_said_bye: true,
        ..cut_short
    };
    for (end, last, doubt) in [
        (Closed, LastWords::default(), None),
        (Closed, cut_short, Some(Doubt::Dropped)),
        (Closed, bye, None),
        (Reset, after(0), None),
        (Reset, after(600), Some(Doubt::Dropped)),
        (Reset, LastWords::default(), Some(Doubt::Dropped)),
        (Reset, bye, None),
        (Silence, after(0), Some(Doubt::Reset)),
    ] {
        assert_eq!(end.doubt(last), doubt, "{end:?} after {last:?}");
    }
}
