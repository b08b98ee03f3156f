//! What an endpoint is given, and what it gives back.

use std::sync::Arc;

use axum::body::Body;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderValue, StatusCode};
use axum::response::Response;
use serde::Serialize;

use super::App;
use super::proxy::AdminCalls;
use homing_api::http::problem::MEDIA_TYPE;
use homing_api::http::tokens::Role;
use homing_api::http::{Arguments, Document, Problem};
use homing_wire::audit::AdminClient;

/// Who asks.
#[derive(Clone, Debug)]
pub(super) struct Caller {
    /// What the caller may do.
    pub(super) role: Role,
    /// For the log: the token's name, and where it comes from.
    pub(super) client: AdminClient,
}

/// One request.
pub(super) struct Call {
    pub(super) app: Arc<App>,
    pub(super) caller: Caller,
    pub(super) args: Arguments,
    pub(super) accept: String,
}

/// What is answered.
pub(super) type Answer = Result<Response, Problem>;

impl Call {
    /// Speaks with the proxy on behalf of the caller.
    pub(super) async fn proxy(&self) -> Result<AdminCalls, Problem> {
        self.app.admin.open(&self.caller).await
    }
}

/// A response with a JSON document.
pub(super) fn json(document: &impl Serialize) -> Answer {
    respond(Document::new(document)?)
}

/// The response that carries a document.
pub(super) fn respond(document: Document) -> Answer {
    let status = match document.is_under_way {
        true => StatusCode::ACCEPTED,
        false => StatusCode::OK,
    };
    Ok(text(status, "application/json", document.json))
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

/// A response with a problem document.
pub(super) fn problem(problem: &Problem) -> Response {
    let status = StatusCode::from_u16(problem.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let document = serde_json::to_string(problem).unwrap_or_default();
    text(status, MEDIA_TYPE, document)
}

/// Does work that waits or takes long, on another thread.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Problem> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(Problem::proxy)
}
