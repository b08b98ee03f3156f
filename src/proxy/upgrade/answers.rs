//! The new process's answers to the logins that are still in the old one.

use std::sync::Arc;

use homing_core::{Mono, UserHash};
use homing_mail::name::MailboxName;
use homing_wire::upgrade::{MailboxAnswer, MailboxQuestion, PlaceAnswer};

use crate::placement::Placement;
use crate::placement::confirm::{SecondLook, TableAccess};
use crate::placement::home_gate::{Closed, HomeGate, Wanted};
use crate::registry::LiveSession;
use crate::thread_link::ThreadLink;

/// How long the search for a home may last. The login has given up by then, unless its timeout was raised.
const SEARCH_TIMEOUT: u64 = 30 * Mono::SECOND;

/// A question that is not answered yet.
pub(super) struct OpenQuestion {
    pub serial: u64,
    pub question: MailboxQuestion,
    /// The session that is to begin.
    pub live: Option<Arc<LiveSession>>,
    gate: HomeGate,
    until: Mono,
}

impl OpenQuestion {
    pub fn new(
        serial: u64,
        question: MailboxQuestion,
        live: Option<Arc<LiveSession>>,
        now: Mono,
    ) -> OpenQuestion {
        OpenQuestion {
            serial,
            question,
            live,
            gate: HomeGate::default(),
            until: now.after(SEARCH_TIMEOUT),
        }
    }

    /// Answers a question of the old process. `None`: the map or the ring has not answered yet, and will wake the
    /// thread of `link`.
    pub fn answer(
        &mut self,
        placement: &mut Placement,
        link: &ThreadLink,
        now: Mono,
    ) -> Option<MailboxAnswer> {
        let MailboxQuestion {
            place,
            mailbox,
            is_fixed,
        } = &self.question;
        let wanted = Wanted {
            typed: None,
            mailbox: &MailboxName::normalised(mailbox.as_slice()),
            tag: &place.tag,
            is_fixed: *is_fixed,
        };
        let passed = self
            .gate
            .pass(wanted, || link.question_waker(), placement, now);
        let live = self.live.as_deref();
        let tag = match passed {
            Ok(tag) => tag,
            Err(Closed::Refused(failure)) => return Some(Err(failure)),
            Err(Closed::Pending) if now >= self.until => {
                return Some(Err(self.gate.timeout_failure()));
            }
            // The ring waits for the end of this very session, which is at the old tag.
            Err(Closed::Pending) if live.is_some_and(LiveSession::is_kicked) => {
                return Some(Ok((place.tag.clone(), PlaceAnswer::Moving)));
            }
            Err(Closed::Pending) => return None,
        };
        let answer = match (placement.identity(tag, UserHash(place.hash)), live) {
            _ if *is_fixed => PlaceAnswer::Granted,
            (None, _) => PlaceAnswer::Refused,
            (Some(key), None) => placement.peek(key).into(),
            (Some(_), Some(entered)) => {
                let access = TableAccess::Claim;
                SecondLook { entered, access }.confirm_under(tag, placement, now)
            }
        };
        let backend = match answer {
            PlaceAnswer::At(backend) => Some(backend),
            _ => live.map(|live| live.about.backend),
        };
        // The old process has left the ring, so it knows only the former address.
        match backend.is_some_and(|backend| link.registry.is_relocated(backend)) {
            true => Some(Ok((tag.to_vec(), PlaceAnswer::Refused))),
            false => Some(Ok((tag.to_vec(), answer))),
        }
    }
}
