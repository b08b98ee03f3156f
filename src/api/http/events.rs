//! The last things that happened in the tier, for people who look at the page.

use std::collections::VecDeque;

use schemars::JsonSchema;
use serde::Serialize;

use homing_core::Wall;
use homing_wire::upgrade_state::StoredEvent;

/// Events that are kept; some hundred bytes each.
pub const EVENTS_MAX: usize = 256;

/// The cause of an event that is an operator's command.
pub const COMMAND: &str = "order";
/// An event that repeats itself within this time, in seconds, is one event with a count.
const REPEATS_WITHIN: u64 = 60;

/// Something that happened, once or often.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Event {
    /// Counts up from 1 since the start. An event that happens again gets a new number.
    pub number: u64,
    /// The number that the event had at first: it says which event has grown.
    pub first: u64,
    /// When the event happened first, seconds since 1970.
    pub at: u64,
    /// When the event happened last, seconds since 1970.
    pub until: u64,
    /// How often the event happened.
    pub count: u64,
    /// `info`, `warning` or `error`.
    pub level: String,
    /// What kind of thing, a word or two.
    pub cause: String,
    /// The event, in words.
    pub text: String,
}

impl Event {
    fn new(at: Wall, level: &'static str, cause: &'static str, text: String) -> Event {
        Event {
            number: 0,
            first: 0,
            at: at.0,
            until: at.0,
            count: 0,
            level: level.to_owned(),
            cause: cause.to_owned(),
            text,
        }
    }
}

impl From<Event> for StoredEvent {
    fn from(event: Event) -> StoredEvent {
        StoredEvent {
            number: event.number,
            first: event.first,
            at: event.at,
            until: event.until,
            count: event.count,
            level: event.level,
            cause: event.cause,
            text: event.text,
        }
    }
}

impl From<StoredEvent> for Event {
    fn from(event: StoredEvent) -> Event {
        Event {
            number: event.number,
            first: event.first,
            at: event.at,
            until: event.until,
            count: event.count,
            level: event.level,
            cause: event.cause,
            text: event.text,
        }
    }
}

/// The latest events.
#[derive(Debug, Default)]
pub struct Events {
    kept: VecDeque<Event>,
    last: u64,
}

impl Events {
    /// One more, or the same once more.
    pub fn add(&mut self, at: Wall, level: &'static str, cause: &'static str, text: String) {
        let same = |it: &Event| it.cause == cause && it.level == level && it.text == text;
        match self.take_last(at, same) {
            Some(event) => self.push(event, at),
            None => self.push(Event::new(at, level, cause, text), at),
        }
    }

    /// Adds an operator's command. Only an immediate repetition is counted, since the order of commands matters.
    pub fn add_command(&mut self, at: Wall, text: String) {
        let previous = self.kept.iter().rfind(|event| event.cause == COMMAND);
        match previous.is_some_and(|event| event.text == text) {
            true => self.add(at, "info", COMMAND, text),
            false => self.push(Event::new(at, "info", COMMAND, text), at),
        }
    }

    /// Puts the events of the process before an upgrade in front of those of this one. The numbers go on from there.
    pub fn inherit(&mut self, earlier: Vec<StoredEvent>) {
        let offset = earlier.last().map_or(0, |event| event.number);
        let own = std::mem::take(&mut self.kept)
            .into_iter()
            .map(|event| Event {
                number: event.number + offset,
                first: event.first + offset,
                ..event
            });
        for event in earlier.into_iter().map(Event::from).chain(own) {
            self.keep(event);
        }
        self.last += offset;
    }

    /// Commands and other events are each sure of half the room, so that a flood of one kind leaves the other.
    fn keep(&mut self, event: Event) {
        self.kept.push_back(event);
        if self.kept.len() <= EVENTS_MAX {
            return;
        }
        let commands = self
            .kept
            .iter()
            .filter(|kept| kept.cause == COMMAND)
            .count();
        let drops_command = commands > EVENTS_MAX / 2;
        if let Some(oldest) = self
            .kept
            .iter()
            .position(|kept| (kept.cause == COMMAND) == drops_command)
        {
            self.kept.remove(oldest);
        }
    }

    /// One more of a kind of which only the number matters; `text` describes them by their count.
    pub fn grow(&mut self, at: Wall, cause: &'static str, text: impl FnOnce(u64) -> String) {
        let event = self.take_last(at, |it| it.cause == cause);
        let mut event = event.unwrap_or_else(|| Event::new(at, "info", cause, String::new()));
        event.text = text(event.count + 1);
        self.push(event, at);
    }

    /// The last event of a kind, if it has not ended.
    fn take_last(&mut self, now: Wall, is_it: impl Fn(&Event) -> bool) -> Option<Event> {
        let goes_on = |it: &Event| is_it(it) && now.0.abs_diff(it.until) <= REPEATS_WITHIN;
        let at = self.kept.iter().rposition(goes_on)?;
        self.kept.remove(at)
    }

    fn push(&mut self, mut event: Event, at: Wall) {
        self.last += 1;
        event.number = self.last;
        if event.count == 0 {
            event.first = self.last;
        }
        event.count += 1;
        event.until = at.0;
        self.keep(event);
    }

    /// The events with a higher number, the oldest first.
    pub fn after(&self, number: u64) -> Vec<Event> {
        let after = self.kept.iter().filter(|event| event.number > number);
        after.cloned().collect()
    }

    /// The number of the last event; 0: there was none.
    pub fn last(&self) -> u64 {
        self.last
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_are_kept_and_numbers_go_on() {
        let mut events = Events::default();
        for at in 1..=EVENTS_MAX as u64 + 3 {
            events.add(Wall(at), "info", "test", format!("number {at}"));
        }
        let all = events.after(0);
        assert_eq!(all.len(), EVENTS_MAX);
        assert_eq!((all[0].number, all[0].text.as_str()), (4, "number 4"));
        assert_eq!(events.last(), EVENTS_MAX as u64 + 3);
        assert_eq!(events.after(events.last() - 1).len(), 1);
        assert!(events.after(events.last()).is_empty());
    }

    #[test]
    fn a_flood_of_commands_and_one_of_other_events_leave_each_other_room() {
        let mut events = Events::default();
        events.add(Wall(1), "error", "backend", "down".to_owned());
        for number in 0..1000 {
            events.add_command(Wall(2), format!("ban {number}"));
        }
        assert_eq!(events.after(0)[0].text, "down");
        for number in 0..1000 {
            events.add(Wall(3), "info", "test", number.to_string());
        }
        assert_eq!(events.after(0)[EVENTS_MAX / 2 - 1].text, "ban 999");
    }

    #[test]
    fn what_repeats_itself_is_one_event_that_grows() {
        let mut events = Events::default();
        events.add(Wall(10), "error", "backend", "10.0.0.1 is down".to_owned());
        for at in 10..310 {
            events.grow(Wall(at), "move", |count| format!("{count} users move"));
            events.add(Wall(at), "warning", "dial", "no answer".to_owned());
        }
        let all = events.after(0);
        let shown: Vec<_> = all.iter().map(|it| (it.text.as_str(), it.count)).collect();
        assert_eq!(
            shown,
            [
                ("10.0.0.1 is down", 1),
                ("300 users move", 300),
                ("no answer", 300)
            ]
        );
        assert_eq!((all[1].first, all[1].number), (2, 600));
        assert_eq!((all[1].at, all[1].until), (10, 309));
        // A client that has seen the event gets it again when it has grown, under the same first number.
        assert_eq!(events.after(600).len(), 1);
        events.grow(Wall(309 + REPEATS_WITHIN), "move", |count| {
            format!("{count} users move")
        });
        assert_eq!(events.after(601)[0].count, 301);
        events.grow(Wall(400 + 2 * REPEATS_WITHIN), "move", |count| {
            format!("{count} users move")
        });
        assert_eq!(events.after(602)[0].text, "1 users move");
    }
}
