//! The table of routes, each with the function that serves it. Typed requests bring their own routes.

use std::pin::Pin;

use super::call::{Answer, Call, json};
use super::{backends, mail, overview, readiness, ring, users};
use homing_api::documents::{Backend, Drain};
use homing_api::dump::Dump;
use homing_api::http::routes::Answers::{self, Json, Other};
use homing_api::http::routes::{CURSOR, LIMIT, Method, Route, schema};
use homing_api::http::{documents as doc, page};
use homing_api::operator::backends::{Done, NewBackend, NewWeight};
use homing_api::operator::drain::DrainRequest;
use homing_api::operator::flush::{FlushRequest, Flushed};
use homing_api::operator::suspensions::{SuspendRequest, SuspensionChanged};
use homing_api::operator::user_summary::UserSummary;
use homing_api::operator::users::{KickRequest, Kicked, MoveRequest, Moved};
use homing_api::operator::{plan::PlannedChange, restore::Restored, ring::ChangedProxy};
use homing_api::requests::REQUEST_ROUTES;
use homing_wire::admin::Command;

/// Longest dump: 16,384 backends with long tags.
const DUMP_MAX: usize = 4 * 1024 * 1024;
const DONE: Answers = Json(schema::<Done>);
const TAG: (&str, &str) = ("tag", "Only under this tag; without: under all.");
const COUNT: (&str, &str) = (
    "count",
    "false: do not count the sessions that end, which takes Dovecot a list of all sessions.",
);

pub(super) type Serve = fn(Call) -> Pin<Box<dyn Future<Output = Answer> + Send>>;

/// Every route, with its function.
pub(super) fn all() -> impl Iterator<Item = (&'static Route, Serve)> {
    let serve_typed: Serve = |call| Box::pin(typed_request(call));
    let typed = REQUEST_ROUTES.iter().map(move |route| (route, serve_typed));
    ENDPOINTS
        .iter()
        .map(|(route, serve)| (route, *serve))
        .chain(typed)
}

pub(super) fn routes() -> impl Iterator<Item = &'static Route> {
    all().map(|(route, _)| route)
}

async fn typed_request(call: Call) -> Answer {
    let request = call.typed_request()?;
    json(&call.proxy().await?.request(request).await?)
}

macro_rules! endpoints {
    ($($name:ident: $method:ident $path:literal -> $answers:expr, $serve:expr, $about:literal $(, $(.$with:ident $args:tt)+)?;)*) => {
        static ENDPOINTS: &[(Route, Serve)] = &[$((
            Route::new(stringify!($name), Method::$method, $path, $about, $answers)$($(.$with $args)+)?,
            |call| Box::pin($serve(call)),
        ),)*];
    };
}

endpoints! {
    Page: Get "/" -> Other("text/html"), overview::page,
        "The dashboard.",
        .open();
    PageStyle: Get "/page.css" -> Other("text/css"), |_| overview::file("text/css; charset=utf-8", page::CSS),
        "The dashboard's style sheet.",
        .open();
    PageScript: Get "/page.js" -> Other("text/javascript"),
        |_| overview::file("text/javascript; charset=utf-8", page::JS),
        "The dashboard's script.",
        .open();
    PageIcon: Get "/favicon.svg" -> Other("image/svg+xml"), |_| overview::file("image/svg+xml", page::ICON),
        "The dashboard's icon.",
        .open();
    OpenApi: Get "/api/openapi.json" -> Other("application/json"), overview::openapi,
        "This description.",
        .open();
    Healthz: Get "/healthz" -> Other("text/plain"), readiness::alive,
        "Liveness: 200 as long as the process responds.",
        .open();
    Readyz: Get "/readyz" -> Other("text/plain"), readiness::ready,
        "Readiness: 503 while this proxy is starting, has left, is stopping or is fenced. Otherwise 200.",
        .open();
    Metrics: Get "/metrics" -> Other("text/plain"), overview::metrics,
        "Metrics, as OpenMetrics or in Prometheus' older text format by Accept.";
    Status: Get "/api/v1/status" -> Json(schema::<doc::Status>), overview::status,
        "The status of this proxy and its ring.";
    Backends: Get "/api/v1/backends" -> Json(schema::<doc::Backends>), backends::list,
        "The backends.",
        .query(&[LIMIT, CURSOR]);
    Backend: Get "/api/v1/backends/{address}" -> Json(schema::<Backend>), backends::show,
        "One backend.";
    BackendAdd: Put "/api/v1/backends/{address}" -> DONE, backends::add,
        "Adds a backend, or changes its weight. Responds when all proxies know.",
        .body(schema::<NewBackend>);
    BackendUpdate: Patch "/api/v1/backends/{address}" -> DONE, backends::update,
        "Changes the weight of a known backend.",
        .body(schema::<NewWeight>);
    BackendRemove: Delete "/api/v1/backends/{address}" -> DONE, |call| backends::command(call, Command::HostRemove),
        "Removes a backend.";
    BackendUp: Post "/api/v1/backends/{address}/up" -> DONE, backends::up,
        "The backend gets new users again.";
    BackendDown: Post "/api/v1/backends/{address}/down" -> DONE, |call| backends::command(call, Command::HostDown),
        "The backend gets no new users; those that it has stay.";
    BackendFlush: Post "/api/v1/backends/{address}/flush" -> Json(schema::<Flushed>),
        |call| backends::flush(call, false),
        "Moves the backend's users to where they belong and ends their sessions. Responds with 202 while that takes \
         long; it goes on.",
        .query(&[COUNT]).body(schema::<FlushRequest>);
    FlushAll: Post "/api/v1/flush" -> Json(schema::<Flushed>), |call| backends::flush(call, true),
        "The same for all backends.",
        .query(&[COUNT]).body(schema::<FlushRequest>);
    Health: Get "/api/v1/health" -> Json(schema::<doc::HealthRows>), backends::health,
        "What each check says of each backend, and what was decided.",
        .query(&[LIMIT, CURSOR]);
    BackendHealth: Get "/api/v1/backends/{address}/health" -> Json(schema::<doc::HealthRows>),
        backends::health_of_one,
        "The checks of one backend; empty where none concerns it.";
    BackendHold: Post "/api/v1/backends/{address}/hold" -> DONE, |call| backends::command(call, Command::HealthHold),
        "The backend stays as it is, up or down, whatever its health. `up` and `down` do so as well.";
    BackendRelease: Post "/api/v1/backends/{address}/release" -> DONE,
        |call| backends::command(call, Command::HealthRelease),
        "The backend is left to health again. One that is down comes back when it is good.";
    Drains: Get "/api/v1/drains" -> Json(schema::<doc::Drains>), backends::drains,
        "Backends that are being drained.",
        .query(&[LIMIT, CURSOR]);
    DrainShow: Get "/api/v1/backends/{address}/drain" -> Json(schema::<Drain>), backends::drain,
        "One drain.";
    DrainBegin: Put "/api/v1/backends/{address}/drain" -> DONE, backends::drain_begin,
        "Starts draining the backend, or changes the rate.",
        .body(schema::<DrainRequest>);
    DrainCancel: Delete "/api/v1/backends/{address}/drain" -> DONE,
        |call| backends::command(call, Command::DrainCancel),
        "Cancels the drain, and restores the backend's weight.";
    Users: Get "/api/v1/users" -> Json(schema::<doc::Users>), users::list,
        "The user table, by hashes.",
        .query(&[
            ("backend", "Only users on this backend."),
            ("names", "true: with the login names, of those that auth lists; a user with several is there several times, ten at most."),
            LIMIT,
            CURSOR,
        ]);
    User: Get "/api/v1/users/{user}" -> Json(schema::<doc::UserPlaces>), users::places,
        "Where a user is and would go.",
        .query(&[TAG]);
    UserWhy: Get "/api/v1/users/{user}/why" -> Json(schema::<doc::Whys>), users::why,
        "Why a user is where it is.",
        .query(&[TAG]);
    UserSummary: Get "/api/v1/users/{user}/summary" -> Json(schema::<UserSummary>), users::summary,
        "Whether a user can log in, with the user's sessions, failed logins and deliveries at all proxies.",
        .query(&[("local", "true: ask only this proxy.")]);
    UserMove: Post "/api/v1/users/{user}/move" -> Json(schema::<Moved>), users::move_user,
        "Moves a user, and ends its sessions elsewhere.",
        .query(&[COUNT]).body(schema::<MoveRequest>);
    UserKick: Post "/api/v1/users/{user}/kick" -> Json(schema::<Kicked>), users::kick,
        "Ends a user's sessions everywhere.",
        .query(&[COUNT]).body(schema::<KickRequest>);
    Hash: Get "/api/v1/hashes/{hash}" -> Json(schema::<doc::Hash>), users::hash,
        "Where the user with a hash is and would go, and the login names with this hash, of those that auth lists.",
        .query(&[TAG, ("names", "false: no names, which spares auth a list of all its users."), LIMIT, CURSOR]);
    MailSessions: Get "/api/v1/sessions" -> Json(schema::<doc::MailSessions>), mail::sessions,
        "Sessions at this proxy, the oldest first.",
        .query(&[
            ("user", "Only those of this user, however the name was typed."),
            ("backend", "Only those at this backend."),
            LIMIT,
            CURSOR,
        ]);
    Ring: Get "/api/v1/ring" -> Json(schema::<doc::Directors>), ring::list,
        "The proxies of the ring.",
        .query(&[LIMIT, CURSOR]);
    RingAdd: Put "/api/v1/ring/{address}" -> Json(schema::<ChangedProxy>), |call| ring::change(call, true),
        "Adds a proxy to the ring, by its address or as name:HOST.",
        .query(&[("port", "Its port; without: the same as ours.")]);
    RingRemove: Delete "/api/v1/ring/{address}" -> Json(schema::<ChangedProxy>), |call| ring::change(call, false),
        "Removes a proxy from the ring, by its address or as name:HOST.",
        .query(&[("port", "Its port; without: the first with that address.")]);
    Suspend: Put "/api/v1/suspensions/{user}" -> Json(schema::<SuspensionChanged>), users::suspend,
        "Suspends a user. 200: all proxies have it on disk, and no session is left. 202: some have not confirmed.",
        .body(schema::<SuspendRequest>);
    Resume: Delete "/api/v1/suspensions/{user}" -> Json(schema::<SuspensionChanged>), users::resume,
        "Lifts a suspension. 202: some proxies have not confirmed.";
    Plan: Get "/api/v1/plan" -> Json(schema::<PlannedChange>), backends::plan,
        "What a change of backends would move. Changes nothing.",
        .query(&[
            ("change", "add, update, up, down or remove."),
            ("backend", "The backend's address."),
            ("vhosts", "Its weight, for add and update."),
            ("tag", "Its tag, for add."),
        ]);
    Dump: Get "/api/v1/dump" -> Json(schema::<Dump>), backends::dump,
        "The backends as a document for restore.";
    Restore: Post "/api/v1/restore" -> Json(schema::<Restored>), backends::restore,
        "Makes the backends those of a dump.",
        .query(&[
            ("dry_run", "true: dry run."),
            ("remove_others", "true: remove backends that are not in the dump."),
        ]).body(schema::<Dump>).body_max(DUMP_MAX);
    Histograms: Get "/api/v1/histograms" -> Json(schema::<doc::Histograms>), overview::histograms,
        "How long logins and lookups took, since the start.",
        .query(&[
            ("core", "Only those of this serving core, from 0 on."),
            ("counts", "true: with the counts of each step, of which differences can be taken."),
        ]);
    Settings: Get "/api/v1/settings" -> Json(schema::<doc::SettingsList>), overview::settings,
        "The active settings.";
    Failures: Get "/api/v1/failures" -> Json(schema::<doc::Failures>), users::failures,
        "The last logins that have failed at this proxy, at most 512.",
        .query(&[("user", "Only those of this user, under whatever tag.")]);
    Events: Get "/api/v1/events" -> Json(schema::<doc::Happened>), overview::events,
        "The latest events, at most 256.",
        .query(&[("after", "Only those with a higher number.")]);
    Live: Get "/api/v1/live" -> Json(schema::<doc::Live>), overview::live,
        "Logins and latencies of the last five minutes.",
        .query(&[("after", "Only samples that ended later, seconds since 1970.")]);
}

#[cfg(test)]
mod tests {
    use super::*;
    use homing_api::http::openapi::document;
    use homing_api::http::tokens::Role;
    use serde_json::json;

    #[test]
    fn every_route_is_described_once_and_every_reference_leads_somewhere() {
        let document = document(routes());
        let paths = document["paths"].as_object().expect("paths");
        let operations: usize = paths
            .values()
            .map(|path| path.as_object().expect("operations").len())
            .sum();
        assert_eq!(operations, routes().count(), "two routes are one operation");
        let text = document.to_string();
        let mut references = 0;
        for reference in text.split("\"$ref\":\"#").skip(1) {
            let pointer = reference.split('"').next().expect("a reference");
            assert!(document.pointer(pointer).is_some(), "{pointer}");
            references += 1;
        }
        assert!(references > routes().count(), "{references}");
        assert!(!text.contains("$defs"), "a schema outside of components");
    }

    #[test]
    fn the_body_of_a_typed_request_lacks_the_fields_of_its_path() {
        let operation = &document(routes())["paths"]["/api/v1/bans/{network}"]["put"];
        let body = &operation["requestBody"]["content"]["application/json"]["schema"];
        let fields = body["properties"].as_object().expect("fields");
        assert_eq!(fields.keys().collect::<Vec<_>>(), ["seconds", "why"]);
        assert_eq!(body["required"], json!(["seconds"]));
        assert_eq!(operation["operationId"], "AddBan");
    }

    #[test]
    fn what_changes_something_needs_an_admin() {
        for route in routes() {
            let changes = route.method != Method::Get;
            assert_eq!(changes, route.needs == Some(Role::Admin), "{}", route.path);
            assert!(changes || route.body.is_none(), "{}", route.path);
        }
    }
}
