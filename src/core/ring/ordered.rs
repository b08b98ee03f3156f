//! Orders of operators, for the logs of all: each Homing director says once to the others who has ordered what
//! (docs/protocol/ring.md, between Homing directors).

use super::{ConnId, Event, Ring};
use homing_wire::ring::{Command, MemberId};

/// Longest text that is told, in bytes: with every byte escaped the line still fits.
const TEXT_MAX: usize = 400;

impl Ring {
    /// An operator has given this director an order.
    pub(super) fn tell_ordered(&mut self, text: &str) {
        let director = self.members.me();
        let now = self.now.wall;
        let Some(member) = self.members.get_mut(director) else {
            return;
        };
        let ordered = Command::Ordered {
            director,
            number: member.next_ordered(now),
            text: text.as_bytes()[..text.floor_char_boundary(TEXT_MAX)].into(),
        };
        self.broadcast(&ordered, None);
    }

    /// An operator has given another director an order.
    pub(super) fn ordered_elsewhere(
        &mut self,
        id: ConnId,
        director: MemberId,
        number: u32,
        text: &[u8],
    ) {
        if director == self.members.me() {
            return;
        }
        let member = self.members.get_mut(director);
        if !member.is_some_and(|member| member.has_ordered(number)) {
            return;
        }
        let text = &text[..text.len().min(TEXT_MAX)];
        let ordered = Command::Ordered {
            director,
            number,
            text: text.into(),
        };
        self.broadcast(&ordered, self.conns.director(id));
        // Nobody's line may look like several in our log.
        let words = String::from_utf8_lossy(text).replace(char::is_control, " ");
        self.say(Event::OrderedAt(director, words));
    }
}
