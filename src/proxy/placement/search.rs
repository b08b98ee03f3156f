//! A login's questions about its user's place. This process answers them, or after an upgrade the new one.

use std::sync::atomic::{AtomicU64, Ordering};

use homing_core::Mono;
use homing_mail::name::TypedName;
use homing_mail::session::Session;
use homing_wire::home::HomeFailure;
use homing_wire::upgrade::{MailboxAnswer, MailboxQuestion, PlaceAnswer, PlaceQuestion};

use super::Placement;
use super::confirm::{SecondLook, TableAccess};
use super::home_gate::{Closed, HomeGate, Wanted};
use crate::messages::upgrade::{Asker, Outgoing, Successor};
use crate::registry::SessionGuard;
use crate::thread_link::ThreadLink;
use crate::token::Token;

/// The login that asks.
#[derive(Clone, Copy)]
pub(crate) struct Seeker<'a> {
    pub link: &'a ThreadLink,
    pub now: Mono,
    /// The key of its connection, which is woken when an answer has come.
    pub key: usize,
    /// As [`Wanted::is_fixed`].
    pub is_fixed: bool,
}

impl Seeker<'_> {
    fn wanted(self, session: &Session) -> Wanted<'_> {
        let login_name = session.credentials().map(|login| login.mailbox());
        Wanted {
            mailbox: session.mailbox(),
            typed: session.typed_name().or(login_name).map(|text| TypedName {
                text,
                rules: session.names(),
            }),
            tag: session.given_tag(),
            is_fixed: self.is_fixed,
        }
    }
}

struct SentQuestion {
    serial: u64,
    question: MailboxQuestion,
    answer: Option<MailboxAnswer>,
}

/// The search for the place of a connection's latest login.
#[derive(Default)]
pub(crate) struct PlaceSearch {
    gate: HomeGate,
    /// For which of [`Session::attempts`] the gate is.
    attempt: u32,
    /// The last question to the new process.
    sent: Option<Box<SentQuestion>>,
}

impl PlaceSearch {
    /// Finds the user's home, and sets it in `session`. [`PlaceAnswer::Granted`]: the login's route and the user table
    /// say the rest. [`PlaceAnswer::Later`]: an answer is outstanding.
    #[inline]
    pub fn find(
        &mut self,
        seeker: Seeker<'_>,
        session: &mut Session,
        placement: &mut Placement,
    ) -> Result<PlaceAnswer, HomeFailure> {
        let link = seeker.link;
        let wanted = seeker.wanted(session);
        if let Some(successor) = link.succession.successor() {
            let answer = self.ask(successor, seeker, wanted, None, placement);
            let Some((tag, answer)) = answer.transpose()? else {
                return Ok(PlaceAnswer::Later);
            };
            session.set_home(&tag);
            return Ok(answer);
        }
        let gate = self.gate(session);
        let wake = || link.waker(Token::Client(seeker.key));
        if let Err(closed) = gate.pass(wanted, wake, placement, seeker.now) {
            return answer_of(closed);
        }
        if let Some(tag) = gate.tag() {
            session.set_home(tag);
        }
        Ok(PlaceAnswer::Granted)
    }

    /// Takes the second look. `claimant` is the session that a claim is for. `None`: the answer is outstanding, and
    /// the entry must stay in the registry until it comes.
    #[inline]
    pub fn confirm(
        &mut self,
        seeker: Seeker<'_>,
        session: &Session,
        look: SecondLook<'_>,
        claimant: Option<&SessionGuard>,
        placement: &mut Placement,
    ) -> Option<Result<PlaceAnswer, HomeFailure>> {
        let link = seeker.link;
        let wanted = seeker.wanted(session);
        let Some(successor) = link.succession.successor() else {
            let gate = self.gate(session);
            let wake = || link.waker(Token::Client(seeker.key));
            let answer = look.confirm(gate, wanted, wake, placement, seeker.now);
            return Some(answer.or_else(answer_of));
        };
        let answer = self.ask(successor, seeker, wanted, claimant, placement)?;
        Some(answer.map(|(_, place)| match place {
            // The kick may have come before the answer, and found no session to end.
            PlaceAnswer::Granted if look.entered.is_kicked() => PlaceAnswer::Moving,
            PlaceAnswer::At(backend)
                if look.access == TableAccess::Peek && backend == look.entered.about.backend =>
            {
                PlaceAnswer::Granted
            }
            other => other,
        }))
    }

    /// The gate at which the present login of `session` waits for the map or the ring, if it does.
    pub fn pending_gate(&self, session: &Session) -> Option<&HomeGate> {
        (self.gate.is_pending() && self.attempt == session.attempts()).then_some(&self.gate)
    }

    /// Keeps an answer of the new process until the login asks again, if it is to the open question.
    pub fn set_answer(&mut self, serial: u64, answer: MailboxAnswer) {
        if let Some(sent) = self.sent.as_mut().filter(|sent| sent.serial == serial) {
            sent.answer = Some(answer);
        }
    }

    /// No answer to an earlier question counts from now on.
    #[inline]
    pub fn forget_question(&mut self) {
        self.sent = None;
    }

    /// The gate for the present login of `session`. The next one may have come in the same packet as the last.
    fn gate(&mut self, session: &Session) -> &mut HomeGate {
        if self.attempt != session.attempts() {
            self.attempt = session.attempts();
            self.gate = HomeGate::default();
        }
        &mut self.gate
    }

    /// Asks where the user lives, unless this question is open. With a session that is `entered`, the
    /// new process claims the place for it. Each answer is returned once.
    #[cold]
    fn ask(
        &mut self,
        successor: &Successor,
        seeker: Seeker<'_>,
        wanted: Wanted<'_>,
        entered: Option<&SessionGuard>,
        placement: &mut Placement,
    ) -> Option<MailboxAnswer> {
        static SERIAL: AtomicU64 = AtomicU64::new(0);
        let question = MailboxQuestion {
            place: PlaceQuestion {
                tag: wanted.tag.to_vec(),
                hash: placement.key(wanted.mailbox).hash.0,
                session: entered.map(SessionGuard::number),
            },
            mailbox: wanted.mailbox.to_vec(),
            is_fixed: wanted.is_fixed,
        };
        if self
            .sent
            .as_ref()
            .is_some_and(|sent| sent.question == question)
        {
            return self.sent.take_if(|sent| sent.answer.is_some())?.answer;
        }
        let serial = SERIAL.fetch_add(1, Ordering::Relaxed);
        let asker = Asker {
            thread: seeker.link.thread,
            key: seeker.key as u64,
            serial,
        };
        let live = entered.map(SessionGuard::share);
        successor.send(Outgoing::Question(asker, question.clone(), live));
        self.sent = Some(Box::new(SentQuestion {
            serial,
            question,
            answer: None,
        }));
        None
    }
}

fn answer_of(closed: Closed) -> Result<PlaceAnswer, HomeFailure> {
    match closed {
        Closed::Pending => Ok(PlaceAnswer::Later),
        Closed::Refused(failure) => Err(failure),
    }
}
