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

    /// The answer of one proxy: as many of its newest events as the ring carries.
    pub fn of_proxy(events: Vec<Event>) -> Vec<TierEvent> {
        let newest_first = events.into_iter().rev().map(|event| TierEvent {
            at: event.at,
            until: event.until,
            count: event.count,
            level: event.level.to_owned(),
            cause: event.cause.to_owned(),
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
            events.into_iter().for_each(|event| tier.add(&proxy, event));
            tier.answered.push(proxy);
        }
        tier.items.sort_by_key(|event| event.until);
        tier
    }

    fn add(&mut self, proxy: &str, event: TierEvent) {
        let is_same = |known: &&mut TierEvent| {
            known.at.abs_diff(event.at) <= SAME_MOMENT
                && known.text == event.text
                && known.proxies.iter().all(|seen| seen != proxy)
        };
        match self.items.iter_mut().find(is_same) {
            Some(known) => {
                known.count = known.count.max(event.count);
                known.proxies.push(proxy.to_owned());
            }
            None => self.items.push(TierEvent {
                proxies: vec![proxy.to_owned()],
                ..event
            }),
        }
    }
}
