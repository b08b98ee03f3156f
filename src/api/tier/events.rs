//! The events of all proxies, in one list.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::http::events::{COMMAND, Event};
use crate::ring_report::{MAX_ROW_BYTES, Unanswered, fitting};

/// Equal events of two proxies are one if they began within this many seconds.
const SAME_MOMENT: u64 = 3;

/// Asks all proxies for their latest events.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ListTierEvents {
    /// Ask only this proxy.
    #[serde(default)]
    pub local: bool,
}

/// Something that happened, once or often.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TierEvent {
    /// When the event happened first, seconds since 1970.
    pub at: u64,
    /// When the event happened last.
    pub until: u64,
    /// How often the event happened.
    pub count: u64,
    /// `info`, `warning` or `error`.
    pub level: String,
    /// What kind of thing; `order` for a command of an operator.
    pub cause: String,
    /// The event, in words.
    pub text: String,
    /// The proxies that have seen the event.
    pub proxies: Vec<String>,
}

impl TierEvent {
    /// Whether the event is the command of an operator.
    pub fn is_command(&self) -> bool {
        self.cause == COMMAND
    }

    /// Whether two reports are about one event, although the clocks of their proxies may differ a little.
    pub fn is_same(&self, other: &TierEvent) -> bool {
        self.at.abs_diff(other.at) <= SAME_MOMENT && self.text == other.text
    }

    /// The answer of one proxy: as many of its newest events as the ring carries.
    pub fn of_proxy(events: Vec<Event>) -> Vec<TierEvent> {
        let newest_first = events.into_iter().rev().map(|event| TierEvent {
            at: event.at,
            until: event.until,
            count: event.count,
            level: event.level,
            cause: event.cause,
            text: event.text,
            proxies: Vec::new(),
        });
        let mut room = MAX_ROW_BYTES;
        let (mut kept, _) = fitting(newest_first, &mut room);
        kept.reverse();
        kept
    }
}

/// The latest events of the tier.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TierEvents {
    /// The events, oldest first.
    pub items: Vec<TierEvent>,
    /// The proxies that have responded.
    pub answered: Vec<String>,
    /// The proxies that have not responded.
    pub unanswered: Vec<Unanswered>,
}

impl TierEvents {
    /// Joins the answers of the proxies.
    pub fn join(answers: Vec<(String, Vec<TierEvent>)>, unanswered: Vec<Unanswered>) -> TierEvents {
        let mut tier = TierEvents {
            unanswered,
            ..TierEvents::default()
        };
        for (proxy, events) in answers {
            tier.add(&proxy, events);
            tier.answered.push(proxy);
        }
        tier.items.sort_by_key(|event| event.until);
        tier
    }

    /// Times have whole seconds, so a new event goes behind the one that its proxy has seen before it.
    fn add(&mut self, proxy: &str, events: Vec<TierEvent>) {
        let mut next = 0;
        for event in events {
            let is_same = |known: &TierEvent| {
                known.is_same(&event) && known.proxies.iter().all(|seen| seen != proxy)
            };
            if let Some(position) = self.items.iter().position(is_same) {
                let known = &mut self.items[position];
                if event.count > known.count {
                    known.count = event.count;
                    known.until = event.until;
                }
                known.proxies.push(proxy.to_owned());
                next = next.max(position + 1);
            } else {
                let proxies = vec![proxy.to_owned()];
                self.items.insert(next, TierEvent { proxies, ..event });
                next += 1;
            }
        }
    }
}
