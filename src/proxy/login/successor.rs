//! A login that is under way in an upgrade. This process has left the ring, so the new one says where its user lives.

use std::sync::atomic::{AtomicU64, Ordering};

use homing_wire::upgrade::{MailboxAnswer, MailboxQuestion, PlaceQuestion};

use crate::placement::home_gate::Wanted;
use crate::registry::SessionGuard;
use crate::upgrade::{Asker, Outgoing, Successor};
use crate::worker::context::SessionContext;

struct SentQuestion {
    serial: u64,
    question: MailboxQuestion,
    answer: Option<MailboxAnswer>,
}

/// A login's last question to the new process.
#[derive(Default)]
pub(super) struct SuccessorQuestion(Option<Box<SentQuestion>>);

impl SuccessorQuestion {
    /// Asks where the user of connection `key` lives, unless this question is open. With a session that is `entered`, the
    /// new process claims the place for it. Each answer is returned once.
    pub fn ask(
        &mut self,
        successor: &Successor,
        key: usize,
        wanted: Wanted<'_>,
        entered: Option<&SessionGuard>,
        context: &mut SessionContext<'_>,
    ) -> Option<MailboxAnswer> {
        static SERIAL: AtomicU64 = AtomicU64::new(0);
        let question = MailboxQuestion {
            place: PlaceQuestion {
                tag: wanted.tag.to_vec(),
                hash: context.placement.key(wanted.mailbox).hash.0,
                session: entered.map(SessionGuard::number),
            },
            mailbox: wanted.mailbox.to_vec(),
            is_fixed: wanted.is_fixed,
        };
        if self
            .0
            .as_ref()
            .is_some_and(|sent| sent.question == question)
        {
            return self.0.take_if(|sent| sent.answer.is_some())?.answer;
        }
        let serial = SERIAL.fetch_add(1, Ordering::Relaxed);
        let asker = Asker {
            thread: context.link.thread,
            key: key as u64,
            serial,
        };
        let live = entered.map(SessionGuard::share);
        successor.send(Outgoing::Question(asker, question.clone(), live));
        self.0 = Some(Box::new(SentQuestion {
            serial,
            question,
            answer: None,
        }));
        None
    }

    /// Keeps an answer for the next [`SuccessorQuestion::ask`], if it is to the open question.
    pub fn set_answer(&mut self, serial: u64, answer: MailboxAnswer) {
        if let Some(sent) = self.0.as_mut().filter(|sent| sent.serial == serial) {
            sent.answer = Some(answer);
        }
    }

    /// No answer to an earlier question counts from now on.
    pub fn forget(&mut self) {
        self.0 = None;
    }
}
