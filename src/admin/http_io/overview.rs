//! What is not about one backend, user or proxy.

use axum::http::header::{CONTENT_SECURITY_POLICY, REFERRER_POLICY};
use axum::http::{HeaderValue, StatusCode};

use super::call::{Answer, Call, json, text};
use super::{endpoints, scrape};
use homing_api::http::documents as doc;
use homing_api::http::problem::Problem;
use homing_api::http::{history, openapi, page};
use homing_settings::{mail::serves_mail, table};
use homing_wire::metrics::Format;

pub(super) async fn file(media_type: &'static str, content: &'static str) -> Answer {
    Ok(text(StatusCode::OK, media_type, content))
}

pub(super) async fn page(_: Call) -> Answer {
    let mut response = file("text/html; charset=utf-8", page::HTML).await?;
    let headers = response.headers_mut();
    headers.insert(
        CONTENT_SECURITY_POLICY,
        HeaderValue::from_static(page::POLICY),
    );
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    Ok(response)
}

pub(super) async fn openapi(_: Call) -> Answer {
    json(&openapi::document(endpoints::routes()))
}

pub(super) async fn metrics(call: Call) -> Answer {
    let format = Format::of(&call.accept);
    let body = scrape::scrape(&call, format).await?;
    Ok(text(StatusCode::OK, format.media_type(), body))
}

pub(super) async fn status(call: Call) -> Answer {
    let logins = scrape::logins(&call.app).await?;
    let snapshot = call.app.daemon.user_table.snapshot();
    let backends = || snapshot.backends.iter().flatten();
    let serves_mail = serves_mail(&call.app.daemon.user_table.config().load());
    json(&doc::Status {
        logins,
        version: homing_os::release::VERSION,
        commit: homing_os::release::commit(),
        started: call.app.started.0,
        role: call.caller.role.name(),
        handshaked: snapshot.handshaked,
        synced: snapshot.is_whole(),
        sync_since: snapshot.sync_since.map(|at| at.0),
        alone: snapshot.alone,
        users: call.app.daemon.user_table.users(),
        backends: backends().count(),
        backends_down: backends().filter(|it| it.shown.down).count(),
        connections: call.app.daemon.cores.connections(),
        mail_sessions: serves_mail.then(|| call.app.daemon.mail.registry.sessions.len()),
        mail_connections: serves_mail.then(|| call.app.daemon.mail.counts.connections()),
        not_ready: call.app.why_not_ready(),
        mail_accepts: serves_mail
            .then(|| call.app.daemon.mail.presence.is_open())
            .flatten(),
        last_event: call.app.daemon.ring_history.lock().events(u64::MAX).1,
    })
}

pub(super) async fn histograms(call: Call) -> Answer {
    let counted = scrape::counted(&call.app).await?;
    let counts = call.args.flag("counts")?;
    let core = call.args.number::<usize>("core")?;
    let sum = match core {
        None => counted.sum,
        Some(core) => {
            let mut cores = counted.by_core.into_iter();
            let found = cores.find(|(own, _)| *own == core);
            let what = || Problem::not_found(format!("there is no serving core {core}"));
            found.ok_or_else(what)?.1
        }
    };
    let logins = call.app.daemon.mail.counts.timer.read(core);
    let queued = call.app.daemon.mail.counts.queue_timer.read(core);
    let deliveries = call.app.daemon.mail.counts.delivery_timer.read(core);
    json(&doc::Histograms::of(
        &sum,
        &logins,
        &queued,
        deliveries.as_ref(),
        counts,
    ))
}

pub(super) async fn settings(call: Call) -> Answer {
    let config = call.app.daemon.user_table.config().current();
    let shown = |spec: &table::Spec| doc::Setting {
        name: spec.name,
        value: spec.show(&config),
        default: spec.default,
        reload: spec.reload().name(),
        about: spec.about,
    };
    let items = table::TABLE.iter().map(shown).collect();
    json(&doc::SettingsList { items })
}

pub(super) async fn events(call: Call) -> Answer {
    let after = call.args.number("after")?.unwrap_or(0);
    let (items, last) = call.app.daemon.ring_history.lock().events(after);
    json(&doc::Happened { items, last })
}

pub(super) async fn live(call: Call) -> Answer {
    let after = call.args.number("after")?.unwrap_or(0);
    json(&doc::Live {
        step: history::STEP,
        bands_us: history::bands(serves_mail(&call.app.daemon.user_table.config().load())).to_vec(),
        samples: call.app.history.lock().after(after),
    })
}
