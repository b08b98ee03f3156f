//! From a request to its answer: how often, who, what.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes, HttpBody, to_bytes};
use axum::extract::rejection::RawPathParamsRejection;
use axum::extract::{Query, RawPathParams, Request, State};
use axum::http::header::{ACCEPT, AUTHORIZATION, HOST, ORIGIN, WWW_AUTHENTICATE};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::Response;
use axum::routing::{MethodFilter, on};
use tokio::time::timeout;

use super::accept::Peer;
use super::call::{Call, Caller, problem};
use super::{App, endpoints};
use homing_api::http::Arguments;
use homing_api::http::problem::{Fault, Problem};
use homing_api::http::routes::{Method, Route};
use homing_api::http::tokens::{Role, bearer};
use homing_os::clock;
use homing_os::metrics::Counter;
use homing_wire::audit::AdminClient;
use homing_wire::metrics::{Exposition, Kind};

/// How long a client may take to send a document.
const BODY_LIMIT: Duration = Duration::from_secs(10);
/// Longest query of an address line.
const QUERY_MAX: usize = 4096;

static UNAUTHORIZED: Counter = Counter::new(
    "homing_http_unauthorized",
    "Requests with a wrong token, or without one.",
);
static OVER_RATE: Counter = Counter::new(
    "homing_http_over_rate",
    "Requests rejected by the rate limit.",
);

/// All routes of the table.
pub(super) fn router(app: Arc<App>) -> Router {
    UNAUTHORIZED.publish();
    OVER_RATE.publish();
    let mut router = Router::new();
    for (route, endpoint) in endpoints::all() {
        let answer = move |State(app): State<Arc<App>>,
                           parts: Result<RawPathParams, RawPathParamsRejection>,
                           request: Request| async move {
            let call = read_call(&app, route, parts, request);
            let answer = async { endpoint.serve(call.await?).await };
            let counted = answer.await.inspect(|it| app.count(it.status()));
            counted.unwrap_or_else(|problem| app.refuse(&problem))
        };
        router = router.route(route.path, on(filter(route.method), answer));
    }
    let nowhere = |State(app): State<Arc<App>>| async move {
        app.refuse(&Problem::not_found(
            "there is no such path: /api/openapi.json has all",
        ))
    };
    let otherwise = |State(app): State<Arc<App>>| async move {
        let what = "the path does not accept this method: /api/openapi.json has all";
        app.refuse(&Problem::new(405, Fault::Client, what))
    };
    router
        .fallback(nowhere)
        .method_not_allowed_fallback(otherwise)
        .with_state(app)
}

fn filter(method: Method) -> MethodFilter {
    match method {
        Method::Get => MethodFilter::GET,
        Method::Put => MethodFilter::PUT,
        Method::Patch => MethodFilter::PATCH,
        Method::Post => MethodFilter::POST,
        Method::Delete => MethodFilter::DELETE,
    }
}

async fn read_call(
    app: &Arc<App>,
    route: &'static Route,
    parts: Result<RawPathParams, RawPathParamsRejection>,
    request: Request,
) -> Result<Call, Problem> {
    let peer = request.extensions().get::<Peer>().cloned();
    let peer = peer.ok_or_else(|| Problem::proxy("a connection without its other end"))?;
    let caller = app.authorize(&peer, route, request.headers())?;
    if route.method != Method::Get {
        same_origin(request.headers())?;
    }
    let parts = parts.map_err(|_| Problem::bad("a part of the path is not UTF-8"))?;
    let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
    let path = parts.iter().map(owned).collect();
    let query = query(route, &request)?;
    let accept = request.headers().get(ACCEPT);
    let accept = accept.and_then(|it| it.to_str().ok()).unwrap_or_default();
    Ok(Call {
        app: Arc::clone(app),
        caller,
        accept: accept.to_owned(),
        args: Arguments {
            route,
            path,
            query,
            body: body(route, request.into_body()).await?.into(),
            snapshot: app.daemon.user_table.snapshot(),
            names: app.daemon.mail.registry.names(),
            now: clock::real(),
        },
    })
}

/// A page of another site must not have a browser change anything here, which only a listener that
/// needs no token could fall for.
fn same_origin(headers: &HeaderMap) -> Result<(), Problem> {
    let Some(origin) = headers.get(ORIGIN) else {
        return Ok(());
    };
    let origin = origin.to_str().ok().and_then(|it| it.split_once("://"));
    let host = headers.get(HOST).and_then(|it| it.to_str().ok());
    match origin.map(|it| it.1) == host {
        true => Ok(()),
        false => {
            let what = "cross-origin request rejected";
            Err(Problem::new(403, Fault::Client, what))
        }
    }
}

fn query(route: &Route, request: &Request) -> Result<Vec<(String, String)>, Problem> {
    let uri = request.uri();
    if uri.query().is_some_and(|query| query.len() > QUERY_MAX) {
        let what = format!("the query has more than {QUERY_MAX} bytes");
        return Err(Problem::new(414, Fault::Client, what));
    }
    let Query(query) = Query::<Vec<(String, String)>>::try_from_uri(uri)
        .map_err(|_| Problem::bad("the query is not of the form name=value"))?;
    for (name, _) in &query {
        if !route.query.iter().any(|(known, _)| known == name) {
            let known: Vec<_> = route.query.iter().map(|(known, _)| *known).collect();
            let known = match known.is_empty() {
                true => "none is known here".to_owned(),
                false => format!("known are {}", known.join(", ")),
            };
            return Err(Problem::bad(format!("unknown parameter '{name}': {known}")));
        }
        if query.iter().filter(|(other, _)| other == name).count() > 1 {
            return Err(Problem::bad(format!("'{name}' is given twice")));
        }
    }
    Ok(query)
}

/// The document, which may not be longer or slower than it should.
async fn body(route: &Route, body: Body) -> Result<Bytes, Problem> {
    let most = route.body_max;
    let too_long = || {
        let what = match most {
            0 => "this route accepts no body".to_owned(),
            most => format!("a body of more than {most} bytes"),
        };
        Problem::new(413, Fault::Client, what)
    };
    if body.size_hint().lower() > most as u64 {
        return Err(too_long());
    }
    match timeout(BODY_LIMIT, to_bytes(body, most)).await {
        Ok(Ok(bytes)) => Ok(bytes),
        Ok(Err(_)) => Err(too_long()),
        Err(_) => {
            let what = format!("the body was not sent in {} s", BODY_LIMIT.as_secs());
            Err(Problem::new(408, Fault::Client, what))
        }
    }
}

impl App {
    /// Who asks, and whether it may. Over TCP a token is needed; on a path it only narrows.
    fn authorize(
        &self,
        peer: &Peer,
        route: &Route,
        headers: &HeaderMap,
    ) -> Result<Caller, Problem> {
        let needs = route.needs;
        let header = headers.get(AUTHORIZATION);
        let credentials = self.credentials.load();
        let token = header.and_then(|header| bearer(header.as_bytes()));
        let found = token.and_then(|token| credentials.tokens.find(token));
        let (name, now) = (found.map(|it| it.0), clock::mono());
        // A load balancer takes a refusal for a dead proxy.
        let is_probe = matches!(route.path, "/healthz" | "/readyz");
        if !is_probe && !self.rates.lock().allow(peer.ip, name, now) {
            return Err(self.over_rate("too many requests: reduce the rate"));
        }
        let caller = match header {
            None if needs.is_none() => Caller {
                role: Role::Read,
                client: AdminClient::Http(peer.endpoint.clone()),
            },
            None if peer.ip.is_none() => Caller {
                role: Role::Admin,
                client: AdminClient::Http(peer.endpoint.clone()),
            },
            None => return Err(self.unauthorized("a token is needed: Authorization: Bearer …")),
            Some(_) => {
                let Some((name, role)) = found else {
                    if !self.rates.lock().allow_wrong(peer.ip, now) {
                        let what = "too many wrong tokens from this address: wait a minute";
                        return Err(self.over_rate(what));
                    }
                    self.complain(|| {
                        format!("HTTP request of {} with a wrong token", peer.endpoint)
                    });
                    return Err(self.unauthorized("the token is not in http_tokens"));
                };
                Caller {
                    role,
                    client: AdminClient::Token(name.to_owned(), peer.endpoint.clone()),
                }
            }
        };
        if needs.is_some_and(|needs| needs > caller.role) {
            let what = "the token is read-only: the role admin is needed";
            return Err(Problem::new(403, Fault::Client, what));
        }
        Ok(caller)
    }

    fn over_rate(&self, what: &str) -> Problem {
        OVER_RATE.add(1);
        Problem::new(429, Fault::Client, what)
    }

    fn unauthorized(&self, what: &str) -> Problem {
        UNAUTHORIZED.add(1);
        Problem::new(401, Fault::Client, what)
    }

    /// Answers with a problem.
    fn refuse(&self, what: &Problem) -> Response {
        let mut response = problem(what);
        if what.status == 401 {
            let bearer = HeaderValue::from_static("Bearer");
            response.headers_mut().insert(WWW_AUTHENTICATE, bearer);
        }
        self.count(response.status());
        response
    }

    pub(super) fn write_metrics(&self, out: &mut Exposition) {
        let help = "HTTP responses, by status class.";
        out.family("homing_http_answers", Kind::Counter, help);
        for (digit, count) in self.answers.iter().enumerate().skip(2) {
            out.sample(
                &[("status", &format!("{digit}xx"))],
                count.load(Ordering::Relaxed),
            );
        }
        let help = "Open HTTP connections.";
        out.gauge("homing_http_connections", help, self.conns.count());
    }

    fn count(&self, status: StatusCode) {
        let digit = usize::from(status.as_u16() / 100);
        if let Some(count) = self.answers.get(digit) {
            count.fetch_add(1, Ordering::Relaxed);
        }
    }
}
