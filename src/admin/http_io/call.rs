//! What an endpoint is given, and what it gives back.

use std::net::IpAddr;
use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderValue, StatusCode};
use axum::response::Response;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use super::App;
use super::proxy::AdminCalls;
use homing_api::http::addresses::{address, explicit_name, named};
use homing_api::http::paging::{Wanted, cursor};
use homing_api::http::problem::{MEDIA_TYPE, Problem};
use homing_api::http::routes::Route;
use homing_api::http::tokens::Role;
use homing_api::requests::ApiRequest;
use homing_core::ip_text::ip_text;
use homing_os::known_names::with_names;
use homing_wire::admin::Reply;
use homing_wire::audit::AdminClient;
use homing_wire::identity::BackendId;

/// Items of a list when nothing is said.
const LIMIT_DEFAULT: usize = 100;
/// Most items of a list.
const LIMIT_MAX: usize = 1000;

/// Who asks.
#[derive(Clone, Debug)]
pub(super) struct Caller {
    /// What it may do.
    pub(super) role: Role,
    /// For the log: the token's name, and where it comes from.
    pub(super) client: AdminClient,
}

/// One request.
pub(super) struct Call {
    pub(super) app: Arc<App>,
    pub(super) route: &'static Route,
    pub(super) caller: Caller,
    pub(super) path: Vec<(String, String)>,
    pub(super) query: Vec<(String, String)>,
    pub(super) accept: String,
    pub(super) body: Bytes,
}

/// What is answered.
pub(super) type Answer = Result<Response, Problem>;

impl Call {
    /// A part of the path; the router knows that it is there.
    pub(super) fn part(&self, name: &str) -> &str {
        let part = self.path.iter().find(|(own, _)| own == name);
        part.map_or("", |(_, value)| value)
    }

    /// A value of the query.
    pub(super) fn query(&self, name: &str) -> Option<&str> {
        let value = self.query.iter().find(|(own, _)| own == name);
        value.map(|(_, value)| value.as_str())
    }

    /// A number of the query.
    pub(super) fn number<T: std::str::FromStr>(&self, name: &str) -> Result<Option<T>, Problem> {
        let parse = |text: &str| {
            text.parse()
                .map_err(|_| Problem::bad(format!("{name}: a number is needed, not '{text}'")))
        };
        self.query(name).map(parse).transpose()
    }

    /// A switch of the query that is off when nothing is said.
    pub(super) fn flag(&self, name: &str) -> Result<bool, Problem> {
        self.said(name).map(|said| said.unwrap_or(false))
    }

    /// A switch of the query, if it is there.
    pub(super) fn said(&self, name: &str) -> Result<Option<bool>, Problem> {
        match self.query(name) {
            None => Ok(None),
            Some("false") => Ok(Some(false)),
            Some("true") => Ok(Some(true)),
            Some(other) => Err(Problem::bad(format!(
                "{name}: true or false is needed, not '{other}'"
            ))),
        }
    }

    /// Whether sessions that end are counted.
    pub(super) fn counts(&self) -> Result<bool, Problem> {
        Ok(self.said("count")?.unwrap_or(true))
    }

    /// How many items are wanted.
    pub(super) fn limit(&self) -> Result<usize, Problem> {
        match self.number("limit")? {
            None => Ok(LIMIT_DEFAULT),
            Some(limit @ 1..=LIMIT_MAX) => Ok(limit),
            Some(_) => Err(Problem::bad(format!("limit: 1 to {LIMIT_MAX} is needed"))),
        }
    }

    /// Which part of a list is wanted.
    pub(super) fn wanted(&self) -> Result<Wanted, Problem> {
        Ok(Wanted {
            after: self.query("cursor").map(cursor).transpose()?,
            limit: self.limit()?,
        })
    }

    /// The address in the path.
    pub(super) fn address(&self) -> Result<IpAddr, Problem> {
        address(self.part("address"))
    }

    /// The backend in the path.
    pub(super) fn backend(&self) -> Result<BackendId, Problem> {
        self.known_backend(self.part("address"))
    }

    /// A backend, by its address or the host name that it was configured by.
    pub(super) fn known_backend(&self, text: &str) -> Result<BackendId, Problem> {
        if let Some(found) = named(&self.app.daemon.user_table.snapshot().backends, text) {
            return found;
        }
        match explicit_name(text)? {
            Some(name) => Err(Problem::of_reply(
                Reply::NotFound,
                &format!("backend {name}"),
            )),
            None => address(text).map(BackendId::new),
        }
    }

    /// The user in the path.
    pub(super) fn user(&self) -> Result<&str, Problem> {
        match self.part("user") {
            "" => Err(Problem::bad("the user's name is empty")),
            user => Ok(user),
        }
    }

    /// The document that was sent; nothing at all is an empty one.
    pub(super) fn document<T: DeserializeOwned>(&self) -> Result<T, Problem> {
        let bytes: &[u8] = match self.body.is_empty() {
            true => b"{}",
            false => &self.body,
        };
        serde_json::from_slice(bytes).map_err(|error| Problem::bad(format!("the body: {error}")))
    }

    /// The typed request of the route. The body, the path and the query give its fields.
    pub(super) fn typed_request(&self) -> Result<ApiRequest, Problem> {
        let mut fields: Map<String, Value> = self.document()?;
        for (field, text) in self.path.iter().chain(&self.query) {
            let is_backend = matches!(field.as_str(), "address" | "backend");
            let text = match is_backend && address(text).is_err() {
                true => ip_text(self.known_backend(text)?),
                false => text.clone(),
            };
            let value = match field.as_str() {
                "local" => self.flag(field)?.into(),
                _ => Value::from(text),
            };
            if fields.insert(field.clone(), value).is_some() {
                return Err(Problem::bad(format!("'{field}' is given twice")));
            }
        }
        if self.route.query.iter().any(|(field, _)| *field == "limit") {
            fields.insert("limit".to_owned(), self.limit()?.into());
        }
        serde_json::from_value(serde_json::json!({ self.route.name: fields })).map_err(Problem::bad)
    }

    /// Speaks with the proxy on behalf of the caller.
    pub(super) async fn proxy(&self) -> Result<AdminCalls, Problem> {
        self.app.admin.open(&self.caller).await
    }
}

/// A document.
pub(super) fn json(document: &impl Serialize) -> Answer {
    json_with(StatusCode::OK, document)
}

/// A document with another status.
pub(super) fn json_with(status: StatusCode, document: &impl Serialize) -> Answer {
    let document = serde_json::to_string(document)
        .map_err(|error| Problem::proxy(format!("a document cannot be written: {error}")))?;
    json_text(status, &document)
}

/// A document that is JSON already.
pub(super) fn json_text(status: StatusCode, document: &str) -> Answer {
    let body = with_names(document).into_owned();
    Ok(text(status, "application/json", body))
}

/// A text of any media type.
pub(super) fn text(
    status: StatusCode,
    media_type: &'static str,
    body: impl Into<Body>,
) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    let nosniff = HeaderValue::from_static("nosniff");
    headers.insert(X_CONTENT_TYPE_OPTIONS, nosniff);
    response
}

/// A problem.
pub(super) fn problem(problem: &Problem) -> Response {
    let status = StatusCode::from_u16(problem.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let document = serde_json::to_string(problem).unwrap_or_default();
    text(status, MEDIA_TYPE, with_names(&document).into_owned())
}

/// Does work that waits or takes long, on another thread.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Problem> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(Problem::proxy)
}
