//! What operators learn of logins: lines of the log, counts, and the list of those that have failed.

use homing_mail::Protocol;
use homing_mail::log::{BackendFailureKind, Event, Level, TLS_REQUIRED};
use homing_mail::session::Session;

use super::config::Service;
use super::context::SessionContext;
use homing_core::Via;
use homing_core::failures::{Failure, Reason, Trouble};

/// Tells what has happened to a session since the last time.
pub(super) fn report(session: &mut Session, service: &Service, context: &SessionContext<'_>) {
    let protocol = service.policy.protocol;
    let name = protocol.process_name();
    for event in session.take_events() {
        let link = context.link;
        link.counts().login(link.thread, protocol, &event);
        if let Some(pool) = &service.pool {
            pool.note(&event, context.now);
        }
        // Monitoring, port scans and load balancers connect and say nothing.
        if matches!(
            event,
            Event::Aborted {
                failures: 0,
                exposures: 0,
                ..
            }
        ) {
            continue;
        }
        let line = event.line(session.credentials(), session.origin());
        match event.level() {
            Level::Error => tracing::error!("{name}: {line}"),
            Level::Warning => tracing::warn!("{name}: {line}"),
            Level::Info => tracing::info!("{name}: {line}"),
        }
        if let Some(failure) = failure(&event, session, protocol) {
            context.placement.failed(failure, context.now);
        }
    }
}

/// `None`: the login has not failed, or another try follows.
fn failure(event: &Event, session: &Session, protocol: Protocol) -> Option<Failure> {
    let (backend, reason, why) = match event {
        Event::Failed {
            backend,
            trouble,
            why,
        } => (backend, Reason::Backend(trouble_of(*trouble)), why.clone()),
        Event::GivenUp { backend, after } => {
            let why = format!("the client waited for {} s and left", after.as_secs());
            (backend, Reason::Backend(Trouble::Connection), why)
        }
        Event::Refused { backend, words, .. } => (backend, Reason::Credentials, words.clone()),
        Event::NotHome { failure, .. } => (&None, Reason::Home(failure.fault), failure.why.clone()),
        Event::TlsRequired { .. } => (&None, Reason::ClientNoTls, TLS_REQUIRED.to_owned()),
        _ => return None,
    };
    let user = match event {
        Event::TlsRequired { user } => user.as_slice(),
        _ => session.credentials()?.mailbox(),
    };
    let origin = session.origin();
    Some(Failure {
        user: String::from_utf8_lossy(user).into_owned(),
        tag: String::from_utf8_lossy(session.tag()).into_owned(),
        reason,
        why,
        protocol: protocol.name().to_owned(),
        client: Some(origin.client.ip().to_canonical()),
        server: Some(origin.local.ip().to_canonical()),
        backend: backend.map(|it| it.ip()),
        via: Via::Proxy,
    })
}

fn trouble_of(seen: BackendFailureKind) -> Trouble {
    match seen {
        BackendFailureKind::Certificate => Trouble::Certificate,
        BackendFailureKind::NoTls => Trouble::NoTls,
        BackendFailureKind::Connection => Trouble::Connection,
        BackendFailureKind::Placement => Trouble::Placement,
        BackendFailureKind::Other => Trouble::Other,
    }
}
