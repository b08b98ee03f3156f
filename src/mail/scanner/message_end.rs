//! Where the message of DATA ends, and what is still certain when servers differ on that.
//!
//! All servers end a message at CR LF, a dot and CR LF. Dovecot 2.3 also ends it where a bare LF stands for either line
//! end, and Dovecot 2.4 does not.

use serde::{Deserialize, Serialize};

/// How much of the end of a message has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Position {
    Text,
    Cr,
    CrLf,
    BareLf,
    /// A dot at the start of a line. The flag: CR LF stood before it.
    Dot(bool),
    DotCr(bool),
}

/// A line that consists of a dot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MessageEnd {
    /// The line ends the message at every server.
    Certain,
    /// The line ends the message at some servers.
    Possible,
}

impl Position {
    /// The end that `byte` completes here, if any.
    pub fn end_at(self, byte: u8) -> Option<MessageEnd> {
        match (self, byte) {
            (Position::DotCr(true), b'\n') => Some(MessageEnd::Certain),
            (Position::DotCr(_), _) | (Position::Dot(_), b'\n' | 0) => Some(MessageEnd::Possible),
            _ => None,
        }
    }

    /// The position behind `byte`.
    pub fn behind(self, byte: u8) -> Position {
        match (self, byte) {
            (Position::Dot(is_exact), b'\r') => Position::DotCr(is_exact),
            (Position::CrLf, b'.') => Position::Dot(true),
            (Position::Cr | Position::DotCr(_) | Position::BareLf, b'.') => Position::Dot(false),
            (Position::Cr | Position::DotCr(_), b'\n') => Position::CrLf,
            (_, b'\n') => Position::BareLf,
            (_, b'\r') => Position::Cr,
            _ => Position::Text,
        }
    }
}

/// What the backend reads after it has said 354.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AfterGoAhead {
    /// A message, of which the client's bytes have reached this position.
    Message(Position),
    /// The client has already sent what may end that message.
    InDoubt,
    /// The client has sent no DATA that this could answer.
    Unexplained,
}

/// Follows a session whose backend may read the client's lines as commands or as a message, until one of the two is
/// certain again. It does not rely on the number of replies, since nobody knows how many of the lines get one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Doubt {
    position: Position,
    /// The backend has said 354, and may not have found the end of that message.
    may_be_in_message: bool,
    /// Lines that may be a DATA whose 354 is still to come.
    open_data: u8,
    /// A possible end of a message has followed one of those lines.
    has_end_behind_data: bool,
}

impl Doubt {
    /// The client's next byte may end its message, of which this much has come.
    pub fn within_message(position: Position) -> Doubt {
        Doubt {
            position,
            may_be_in_message: true,
            open_data: 0,
            has_end_behind_data: false,
        }
    }

    /// The client goes on before it has the reply to its DATA.
    pub fn behind_data() -> Doubt {
        Doubt {
            position: Position::CrLf,
            open_data: 1,
            ..Doubt::within_command()
        }
    }

    /// The client has spelled a command so that only some servers recognise it.
    pub fn within_command() -> Doubt {
        Doubt {
            may_be_in_message: false,
            ..Doubt::within_message(Position::Text)
        }
    }

    /// Whether every server reads the client's next line as a command.
    pub fn is_among_commands(&self) -> bool {
        !self.may_be_in_message && self.open_data == 0
    }

    /// Notes the next bytes of the client.
    pub fn read(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            let end = self.position.end_at(byte);
            self.position = self.position.behind(byte);
            // A server that ends lines at CR does not wait for the next byte.
            let may_end = end.is_some() || matches!(self.position, Position::DotCr(_));
            self.has_end_behind_data |= may_end && self.open_data > 0;
            self.may_be_in_message &= end != Some(MessageEnd::Certain);
        }
    }

    /// The doubt after a line that may be a DATA. `None`: there are too many to count.
    pub fn with_data(self) -> Option<Doubt> {
        let open_data = self.open_data.checked_add(1)?;
        Some(Doubt { open_data, ..self })
    }

    /// The backend has said 354.
    pub fn go_ahead(&mut self) -> AfterGoAhead {
        if self.open_data == 0 {
            return AfterGoAhead::Unexplained;
        }
        if !self.has_end_behind_data {
            return AfterGoAhead::Message(self.position);
        }
        self.open_data -= 1;
        self.has_end_behind_data = self.open_data > 0;
        self.may_be_in_message = true;
        AfterGoAhead::InDoubt
    }

    /// The backend has given another reply. `is_last`: no line is without a reply now.
    pub fn replied(&mut self, is_positive: bool, is_last: bool) {
        // A server may reject a message before its end, but cannot accept it.
        self.may_be_in_message &= !is_positive;
        if is_last && !self.may_be_in_message {
            self.open_data = 0;
            self.has_end_behind_data = false;
        }
    }
}
