//! A login at the gate to its user's home. The backends of a listener's own pool relay outbound mail and open no
//! mailbox, so their logins are not asked.

use std::net::IpAddr;

use homing_mail::session::Claim;
use homing_wire::home::HomeFailure;

use super::{Login, SessionContext, checked, since};
use crate::config::Service;
use crate::placement::home_gate::{Closed, HomeGate, Wanted};
use crate::placement::{Claimed, UserBackend};

impl Login {
    /// Gives the session its user's tag. Returns whether it had another one.
    fn pass_gate(
        &mut self,
        key: usize,
        service: &Service,
        context: &mut SessionContext<'_>,
    ) -> Result<bool, Closed> {
        let (session, (attempt, gate)) = (&mut self.session, &mut self.home);
        // The next login may have come in the same packet.
        if std::mem::replace(attempt, session.attempts()) != *attempt {
            *gate = HomeGate::default();
        }
        let wanted = Wanted {
            mailbox: session.mailbox(),
            tag: session.given_tag(),
            is_fixed: checked::is_fixed(session, service),
        };
        let wake = || context.link.waker(key);
        gate.pass(wanted, wake, context.placement, context.now)?;
        Ok(gate.tag().is_some_and(|tag| session.set_home(tag)))
    }

    /// Where the user of connection `key` is logged in, by this process. Until the home is known, the user counts as
    /// moving.
    pub(super) fn find_backend_here(
        &mut self,
        key: usize,
        service: &Service,
        context: &mut SessionContext<'_>,
    ) -> Result<UserBackend, HomeFailure> {
        if service.pool.is_none() {
            match self.pass_gate(key, service, context) {
                Ok(_) => {}
                Err(Closed::Pending) => return Ok(UserBackend::Moving),
                Err(Closed::Refused(failure)) => return Err(failure),
            }
        }
        let (placement, now) = (&mut *context.placement, context.now);
        Ok(checked::place(&self.session, service, placement, now))
    }

    /// Enters the user of a session that is in the registry, and that `backend` has accepted.
    pub(super) fn claim_here(
        &mut self,
        (key, service): (usize, &Service),
        (backend, port): (IpAddr, u16),
        context: &mut SessionContext<'_>,
    ) -> Result<Claimed, HomeFailure> {
        Ok(match self.pass_gate(key, service, context) {
            Err(Closed::Refused(failure)) => return Err(failure),
            Err(Closed::Pending) => Claimed::Later,
            Ok(true) => Claimed::Now(Claim::Moving),
            Ok(false) if checked::is_fixed(&self.session, service) => Claimed::Now(Claim::Granted),
            Ok(false) => match checked::key(&self.session, context.placement) {
                Some(user) => context.placement.claim(user, backend, port, context.now),
                None => Claimed::Now(Claim::Refused),
            },
        })
    }

    /// Fails a login whose time is over while it waits for its home, so that the log names the cause.
    pub(super) fn expire_at_gate(&mut self, context: &SessionContext<'_>) {
        let (now, (attempt, gate)) = (since(context.now), &self.home);
        let waits = gate.is_pending() && *attempt == self.session.attempts();
        if waits && self.session.deadline().is_some_and(|it| now >= it) {
            self.session.refuse_home(HomeFailure::timed_out(), now);
        }
    }
}
