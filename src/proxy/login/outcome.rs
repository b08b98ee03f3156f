//! What a login adds to the verdict of the tier: a success, a failure, or a long wait.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use homing_core::Mono;
use homing_core::availability::LONG_WAIT;
use homing_core::delayed_logins::LEAST_WAIT;
use homing_core::failures::{Failure, Reason};
use homing_core::listener_faults::{Ends, ListenerFault};
use homing_core::outcomes::Attempt;
use homing_mail::log::{BackendFailureKind, elements, named};
use homing_mail::penalty::network;
use homing_os::clock;
use homing_settings::Haproxy;
use homing_wire::identity::BackendId;
use homing_wire::outcomes::{Fault, UserOutcome, sample_hash};

use super::state::Login;
use crate::thread::context::SessionContext;

/// A server that owes its response to a password for this long hangs. Dovecot delays a wrong one by up to 17 s.
const HUNG: Duration = Duration::from_secs(20);
/// A graceful move can hold a login for this long: open sessions get 3 s to end, and `director_user_kick_delay` follows.
const GRACEFUL_MOVE: Duration = Duration::from_secs(5);
/// A listener for load balancers records one login in this time, so that the others take no lock.
const LOGIN_SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

impl Login {
    /// Records a login that the backend has accepted, `took` after the password.
    pub(super) fn record_success(&self, took: Duration, context: &SessionContext<'_>) {
        let outcomes = &context.placement.user_table().outcomes;
        let attempt = self.attempt();
        outcomes.record_login(attempt, self.client_ip(), context.now);
        let mailbox_logins = &context.placement.user_table().mailbox_logins;
        mailbox_logins.record(self.session.mailbox(), clock::real());
        if self.time_at_backend(took, context.now) > LONG_WAIT
            && !self.session.is_delay_provokable()
        {
            outcomes.record(attempt, UserOutcome::Failed(Fault::Slow), context.now);
        }
        let service = &self.client.service;
        if service.haproxy != Haproxy::No
            && context.now.0 >= service.next_login_sample.load(Relaxed)
        {
            self.record_working_listener(context);
        }
    }

    #[cold]
    fn record_working_listener(&self, context: &SessionContext<'_>) {
        let service = &self.client.service;
        let next = context.now + LOGIN_SAMPLE_INTERVAL;
        service.next_login_sample.store(next.0, Relaxed);
        let [peer, listener] = self.session.origin().socket;
        let ends = Ends {
            peer: peer.ip(),
            listener,
        };
        let header = service
            .is_balancer(ends.peer)
            .then(|| Mono(0) + self.session.began());
        let faults = &context.placement.user_table().outcomes.listener_faults;
        faults.lock().record_login(ends, header, context.now);
    }

    /// Records and logs a right password that has waited for long behind other logins of its address.
    pub(super) fn record_wait_at_address(&self, context: &SessionContext<'_>) {
        let waited = self.password.held_for();
        if waited >= LEAST_WAIT {
            let who = elements(self.session.credentials(), self.session.origin());
            // Without `proxy(` in front, no name can make this line match fail2ban's filter.
            let line = format!(
                "Login waited {} secs behind other logins of its address: {who}",
                waited.as_secs()
            );
            tracing::info!(message = named(self.client.service.policy.protocol, line));
            let address = network(self.client_ip());
            let logins = &context.placement.user_table().outcomes.delayed_logins;
            logins
                .lock()
                .record(address, self.attempt().user, waited, context.now);
        }
    }

    /// Records that the client has rejected this proxy's certificate.
    pub(super) fn record_rejected_certificate(&self, context: &SessionContext<'_>) {
        let [_, listener] = self.session.origin().socket;
        let ends = Ends {
            peer: self.client_ip(),
            listener,
        };
        let faults = &context.placement.user_table().outcomes.listener_faults;
        faults
            .lock()
            .record(ListenerFault::CertificateRejected, ends, context.now);
    }

    /// Notes why a login is tried again. Dovecot delays each temporary failure, and many clients leave before the last.
    pub(super) fn record_retry(
        &mut self,
        kind: BackendFailureKind,
        context: &mut SessionContext<'_>,
    ) {
        self.has_backend_error =
            matches!(kind, BackendFailureKind::Other) && self.session.backend().is_some();
        if self.has_backend_error {
            self.record_wait(context);
        }
    }

    /// Records a right password that the auth service has taken long for. The backend's time begins only now.
    pub(super) fn record_grant(&self, context: &mut SessionContext<'_>) {
        if self.waited(context) > LONG_WAIT && !self.session.is_delay_provokable() {
            self.record_fault(Fault::Slow, context);
        }
    }

    /// Records a failed login, if the tier may be at fault.
    pub(super) fn record_failure(&self, failure: &Failure, context: &mut SessionContext<'_>) {
        let outcomes = &context.placement.user_table().outcomes;
        if let Some(fault) = outcomes.fault_of(failure.reason) {
            self.record_fault(fault, context);
        } else if matches!(failure.reason, Reason::Credentials | Reason::Denied) {
            let attempt = Attempt {
                backend: failure.backend,
                ..self.attempt()
            };
            outcomes.record_rejected_login(attempt, self.client_ip(), context.now);
        } else if matches!(failure.reason, Reason::UserLimit { .. }) {
            self.record_session_limit(failure.backend, context);
        }
    }

    /// Records that the user has too many sessions, also if another try follows: the client may leave before the last.
    pub(super) fn record_session_limit(
        &self,
        backend: Option<BackendId>,
        context: &SessionContext<'_>,
    ) {
        let attempt = Attempt {
            backend,
            ..self.attempt()
        };
        let outcomes = &context.placement.user_table().outcomes;
        outcomes.record_session_limit(attempt, self.client_ip(), context.now);
    }

    fn record_fault(&self, fault: Fault, context: &mut SessionContext<'_>) {
        let fault = match fault {
            // The retries have used up the time, and the backend has responded to each.
            Fault::BackendUnreachable if self.has_backend_error => Fault::BackendError,
            other => other,
        };
        let user = self.user_hash(context.placement);
        context.placement.user_table().record_failure(
            user,
            self.attempt(),
            Some(self.client_ip()),
            fault,
            context.now,
        );
    }

    /// Records a login that has waited for long as failed. Its timeout comes too late, or after the client has left.
    pub(super) fn record_wait(&self, context: &mut SessionContext<'_>) {
        let session = &self.session;
        let waited = self.waited(context);
        let hangs = |time| time > HUNG && !session.is_delay_provokable();
        let at_backend = self.time_at_backend(waited, context.now);
        let is_backend_slow = at_backend > LONG_WAIT;
        let fault = match &self.stalled {
            Some(_) if self.has_waited_for_move && waited <= LONG_WAIT => None,
            Some(stalled) => (context.placement.user_table().outcomes).fault_of(stalled.reason()),
            None if self.has_backend_error && !session.is_delay_provokable() => {
                is_backend_slow.then_some(Fault::BackendError)
            }
            None if self.is_in_backend_queue() => is_backend_slow.then_some(Fault::Slow),
            None if session.awaits_greeting() => {
                is_backend_slow.then_some(Fault::BackendUnreachable)
            }
            None if session.is_at_backend() => {
                hangs(at_backend).then_some(Fault::BackendUnreachable)
            }
            None if session.is_at_auth() && !self.password.holds_request() => {
                hangs(waited).then_some(Fault::Auth)
            }
            None => None,
        };
        if let Some(fault) = fault {
            self.record_fault(fault, context);
        }
    }

    /// The part of a login's time that an ordinary move does not explain. Planned maintenance must not page.
    fn waited(&self, context: &SessionContext<'_>) -> Duration {
        let asked = self.session.asked();
        let took = asked.map_or(Duration::ZERO, |asked| context.time().saturating_sub(asked));
        if self.has_waited_for_move {
            took.saturating_sub(GRACEFUL_MOVE)
        } else {
            took
        }
    }

    fn attempt(&self) -> Attempt {
        Attempt {
            user: sample_hash(self.session.mailbox()),
            backend: self.session.backend().map(|address| address.id()),
            protocol: self.client.service.policy.protocol.name(),
        }
    }
}
