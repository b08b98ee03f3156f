//! A login that is under way in an upgrade. This process has left the ring, so the new one says where its user lives.

use std::sync::atomic::{AtomicU64, Ordering};

use homing_mail::session::Claim;
use homing_wire::home::HomeFailure;
use homing_wire::takeover::{MailboxAnswer, MailboxQuestion, PlaceAnswer, PlaceQuestion};

use super::{Conn, Login, SessionContext, Stage, checked};
use crate::config::Service;
use crate::placement::{Claimed, UserBackend};
use crate::registry::SessionGuard;
use crate::upgrade::{Asker, Outgoing, Successor};

/// A login's last question.
pub(super) struct Asked {
    serial: u64,
    question: MailboxQuestion,
    answer: Option<MailboxAnswer>,
}

impl Conn {
    /// The new process has answered. The next [`Conn::drive`] goes on with it.
    pub fn answered(&mut self, serial: u64, answer: MailboxAnswer) {
        if let Stage::Login(login) = &mut self.stage
            && let Some(asked) = login.asked.as_mut().filter(|it| it.serial == serial)
        {
            asked.answer = Some(answer);
        }
    }
}

impl Login {
    /// Where the user of connection `key` is logged in. Until the new process has said so, the user counts as moving.
    pub(super) fn find_backend(
        &mut self,
        key: usize,
        service: &Service,
        context: &mut SessionContext<'_>,
    ) -> Result<UserBackend, HomeFailure> {
        let successor = context.link.successor.get();
        let Some(successor) = successor.filter(|_| service.pool.is_none()) else {
            return self.find_backend_here(key, service, context);
        };
        let answer = self.ask((successor, key), None, service, context);
        let Some((tag, answer)) = answer.transpose()? else {
            return Ok(UserBackend::Moving);
        };
        self.session.set_home(&tag);
        let session = &self.session;
        Ok(match answer {
            PlaceAnswer::Granted => {
                checked::place(session, service, context.placement, context.now)
            }
            PlaceAnswer::At(ip) => {
                let place = context
                    .placement
                    .at((ip, checked::port(&self.session, service)).into());
                UserBackend::At(checked::reached(
                    &self.session,
                    service,
                    context.placement,
                    place,
                ))
            }
            PlaceAnswer::Refused => UserBackend::Nowhere,
            PlaceAnswer::Moving | PlaceAnswer::Later => UserBackend::Moving,
        })
    }

    /// Has the new process enter the user of a session that a backend has accepted. `None`: the answer has not come, and
    /// the session must stay in the registry until then.
    pub(super) fn claim_at(
        &mut self,
        to: (&Successor, usize),
        (entered, port): (&SessionGuard, u16),
        service: &Service,
        context: &mut SessionContext<'_>,
    ) -> Option<Result<Claimed, HomeFailure>> {
        let answer = self.ask(to, Some(entered), service, context)?;
        Some(answer.map(|(_, answer)| {
            Claimed::Now(match answer {
                // A kick that finds no session yet ends nothing.
                PlaceAnswer::Granted if !entered.is_kicked() => Claim::Granted,
                PlaceAnswer::Granted | PlaceAnswer::Moving => Claim::Moving,
                PlaceAnswer::At(ip) => Claim::Elsewhere(context.placement.at((ip, port).into())),
                PlaceAnswer::Refused => Claim::Refused,
                PlaceAnswer::Later => return Claimed::Later,
            })
        }))
    }

    /// Asks, unless this question is open. Each answer is returned once.
    fn ask(
        &mut self,
        (successor, key): (&Successor, usize),
        entered: Option<&SessionGuard>,
        service: &Service,
        context: &mut SessionContext<'_>,
    ) -> Option<MailboxAnswer> {
        static SERIAL: AtomicU64 = AtomicU64::new(0);
        let question = MailboxQuestion {
            place: PlaceQuestion {
                tag: self.session.given_tag().to_vec(),
                hash: context.placement.key(self.session.mailbox()).hash.0,
                session: entered.map(SessionGuard::number),
            },
            mailbox: self.session.mailbox().to_vec(),
            is_fixed: checked::is_fixed(&self.session, service),
        };
        if self
            .asked
            .as_ref()
            .is_some_and(|it| it.question == question)
        {
            return self.asked.take_if(|it| it.answer.is_some())?.answer;
        }
        let serial = SERIAL.fetch_add(1, Ordering::Relaxed);
        let (thread, key) = (context.link.thread, key as u64);
        let live = entered.map(SessionGuard::share);
        successor.send(Outgoing::Question(
            Asker {
                thread,
                key,
                serial,
            },
            question.clone(),
            live,
        ));
        self.asked = Some(Box::new(Asked {
            serial,
            question,
            answer: None,
        }));
        None
    }
}
