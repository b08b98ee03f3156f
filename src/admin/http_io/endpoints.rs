//! All routes. Typed requests bring their own; the table here has the dashboard, the probes and the pages of lists.

use std::pin::Pin;

use super::call::{Answer, Call, json, respond};
use super::{backends, mail, overview, readiness, ring, users};
use homing_api::documents::{Backend, Drain};
use homing_api::dump::Dump;
use homing_api::http::routes::Answers::{Json, Other};
use homing_api::http::routes::{CURSOR, LIMIT, Method, Route, TAG, schema};
use homing_api::http::{documents as doc, page};
use homing_api::operator::{plan::PlannedChange, restore::Restored};
use homing_api::requests::{OPERATION_ROUTES, REQUEST_ROUTES, ReadOperation};

/// Longest dump: 16,384 backends with long tags.
const DUMP_MAX: usize = 4 * 1024 * 1024;

/// What serves a route.
#[derive(Clone, Copy)]
pub(super) enum Endpoint {
    /// The handler of the typed request that has the route's name.
    Request,
    /// The operation that this function makes.
    Operation(ReadOperation),
    /// A function of this thread.
    View(fn(Call) -> Pin<Box<dyn Future<Output = Answer> + Send>>),
}

impl Endpoint {
    pub(super) async fn serve(self, call: Call) -> Answer {
        match self {
            Endpoint::Request => {
                let request = call.args.typed_request()?;
                json(&call.proxy().await?.request(request).await?)
            }
            Endpoint::Operation(read) => {
                let operation = read(&call.args)?;
                respond(call.proxy().await?.run(&operation, &call.args).await?)
            }
            Endpoint::View(view) => view(call).await,
        }
    }
}

/// Every route, with what serves it.
pub(super) fn all() -> impl Iterator<Item = (&'static Route, Endpoint)> {
    let views = VIEWS.iter().map(|(route, view)| (route, *view));
    let operations = OPERATION_ROUTES
        .iter()
        .map(|(route, read)| (route, Endpoint::Operation(*read)));
    let requests = REQUEST_ROUTES
        .iter()
        .map(|route| (route, Endpoint::Request));
    views.chain(operations).chain(requests)
}

pub(super) fn routes() -> impl Iterator<Item = &'static Route> {
    all().map(|(route, _)| route)
}

macro_rules! views {
    ($($name:ident: $method:ident $path:literal -> $answers:expr, $serve:expr, $about:literal $(, $(.$with:ident $args:tt)+)?;)*) => {
        static VIEWS: &[(Route, Endpoint)] = &[$((
            Route::new(stringify!($name), Method::$method, $path, $about, $answers)$($(.$with $args)+)?,
            Endpoint::View(|call| Box::pin($serve(call))),
        ),)*];
    };
}

views! {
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
    Health: Get "/api/v1/health" -> Json(schema::<doc::HealthRows>), backends::health,
        "What each check says of each backend, and what was decided.",
        .query(&[LIMIT, CURSOR]);
    BackendHealth: Get "/api/v1/backends/{address}/health" -> Json(schema::<doc::HealthRows>),
        backends::health_of_one,
        "The checks of one backend; empty where none concerns it.";
    Drains: Get "/api/v1/drains" -> Json(schema::<doc::Drains>), backends::drains,
        "Backends that are being drained.",
        .query(&[LIMIT, CURSOR]);
    DrainShow: Get "/api/v1/backends/{address}/drain" -> Json(schema::<Drain>), backends::drain,
        "One drain.";
    Users: Get "/api/v1/users" -> Json(schema::<doc::Users>), users::list,
        "The user table, by hashes.",
        .query(&[
            ("backend", "Only users on this backend."),
            ("names", "true: with the login names, of those that auth lists; a user with several is there several times, ten at most."),
            LIMIT,
            CURSOR,
        ]);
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
    Plan: Get "/api/v1/plan" -> Json(schema::<PlannedChange>), backends::plan,
        "What a change of backends would move. Changes nothing.",
        .query(&[
            ("change", "add, update, up, down or remove."),
            ("backend", "The backend's address."),
            ("vhosts", "Its weight, for add and update."),
            ("tag", "Its tag, for add."),
        ]);
    Restore: Post "/api/v1/restore" -> Json(schema::<Restored>), backends::restore,
        "Makes the backends those of a dump.",
        .query(&[
            ("dry_run", "true: dry run."),
            ("remove_others", "true: remove backends that are not in the dump."),
        ]).body(schema::<Dump>).body_max(DUMP_MAX);
    Histograms: Get "/api/v1/histograms" -> Json(schema::<doc::Histograms>), overview::histograms,
        "How long logins, deliveries and lookups took, since the start.",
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
