//! What a doveadm client is sent after its login.

use super::frames::{Channel, write_frames};
use crate::routed::{Action, Context, Peer};

/// The byte before a log line that the client prints as an error.
const ERROR_LEVEL: u8 = 4;

/// The sending side of the client's connection.
#[derive(Debug, Default)]
pub(super) struct ClientOutput {
    /// The client's own version. With 0 it gets no frames, and no log lines.
    pub minor: u32,
    pub is_closed: bool,
    /// A backend's log line has been passed on in part.
    is_inside_log_line: bool,
}

impl ClientOutput {
    pub fn send(&mut self, channel: Channel, data: &[u8], context: &mut Context) {
        let Some(&last) = data.last().filter(|_| !self.is_closed) else {
            return;
        };
        if channel == Channel::Log {
            self.is_inside_log_line = last != b'\n';
        }
        if self.minor > 0 {
            let mut frames = Vec::new();
            write_frames(channel, data, &mut frames);
            context.send(Peer::Client, &frames);
        } else if channel == Channel::Answers {
            context.send(Peer::Client, data);
        }
    }

    /// Tells the person at the client why something fails.
    pub fn explain(&mut self, why: &str, context: &mut Context) {
        let start: &[u8] = if self.is_inside_log_line { b"\n" } else { b"" };
        let why = crate::text::clean(why.as_bytes());
        let line = [start, &[ERROR_LEVEL], b"homing: ", &why, b"\n"].concat();
        self.send(Channel::Log, &line, context);
    }

    /// Sends values of the proxy's own.
    pub fn values(&mut self, values: &[String], context: &mut Context) {
        let mut data = Vec::new();
        for value in values {
            homing_wire::line::escape_into(value.as_bytes(), &mut data);
            data.push(b'\t');
        }
        self.send(Channel::Answers, &data, context);
    }

    /// Ends the values of an answer, and the answer.
    pub fn status(&mut self, status: &[u8], context: &mut Context) {
        self.send(Channel::Answers, &[b"\n", status, b"\n"].concat(), context);
    }

    pub fn close(&mut self, context: &mut Context) {
        if !std::mem::replace(&mut self.is_closed, true) {
            context.act(Action::Close(Peer::Client));
        }
    }
}
