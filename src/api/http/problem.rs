//! What is answered instead of a document (RFC 9457), and whose fault it is.

use schemars::JsonSchema;
use serde::Serialize;

use crate::Response;
use crate::requests::ApiError;
use homing_wire::admin::Reply;

/// Media type of a [`Problem`].
pub const MEDIA_TYPE: &str = "application/problem+json";

/// Who must do something about the problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Fault {
    /// The request is wrong; it will be the next time.
    Client,
    /// Something is as it cannot be changed now; another time it may work.
    State,
    /// The proxies do not agree, or one does not respond.
    Ring,
    /// This proxy.
    Director,
}

/// Why something was not done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Problem {
    /// Always `about:blank`: the status says which kind it is.
    #[serde(rename = "type")]
    kind: &'static str,
    /// The status in words.
    pub title: &'static str,
    /// The status of the response.
    pub status: u16,
    /// What is wrong, and what would be right.
    pub detail: String,
    /// Whose fault the problem is.
    pub fault: Fault,
}

impl Problem {
    /// A problem with this HTTP status.
    pub fn new(status: u16, fault: Fault, detail: impl ToString) -> Problem {
        Problem {
            kind: "about:blank",
            title: title(status),
            status,
            detail: detail.to_string(),
            fault,
        }
    }

    /// The request is wrong.
    pub fn bad(detail: impl ToString) -> Problem {
        Problem::new(400, Fault::Client, detail)
    }

    /// What was asked for is not there.
    pub fn not_found(detail: impl ToString) -> Problem {
        Problem::new(404, Fault::Client, detail)
    }

    /// A problem that is this proxy's fault.
    pub fn proxy(detail: impl ToString) -> Problem {
        Problem::new(500, Fault::Director, detail)
    }

    /// Fails unless the command about `subject` is carried out, or under way.
    pub fn check(reply: &Response, subject: &str) -> Result<(), Problem> {
        match *reply {
            Response::OK | Response::UnderWay => Ok(()),
            Response::Status(reply) => Err(Problem::of_reply(reply, subject)),
            _ => Err(Problem::new(
                409,
                Fault::State,
                format!("{subject}: {}", reply.text()),
            )),
        }
    }

    /// The problem for a reply that is not OK. `what`: what the command is about.
    pub fn of_reply(reply: Reply, what: &str) -> Problem {
        let text = reply.text();
        match reply {
            Reply::Ok => Problem::proxy("a command succeeded and was taken for a failure"),
            Reply::NotFound => Problem::not_found(format!("{what}: not found")),
            Reply::TryAgain => Problem::new(
                409,
                Fault::State,
                format!("{what}: another such operation is in progress; try again later"),
            ),
            Reply::SyncTimedOut => Problem::new(
                503,
                Fault::Ring,
                format!(
                    "{what}: {text}: the proxies did not agree for 30 s, and the change may have been \
                     made or not; /api/v1/backends and /api/v1/ring show it"
                ),
            ),
            Reply::WeightTooHigh => {
                Problem::new(422, Fault::Client, format!("{what}: {text}: at most 1000"))
            }
            Reply::TagCannotChange => Problem::new(
                409,
                Fault::Client,
                format!("{what}: {text}: remove it first, then add it with the other tag"),
            ),
            Reply::BeingUpdated => Problem::new(409, Fault::State, format!("{what}: {text}")),
        }
    }
}

impl From<ApiError> for Problem {
    fn from(error: ApiError) -> Problem {
        match error {
            ApiError::Invalid(detail) => Problem::bad(detail),
            ApiError::NotFound(detail) => Problem::not_found(detail),
            ApiError::Refused(detail) => Problem::new(409, Fault::Client, detail),
            ApiError::TryAgain(detail) => Problem::new(503, Fault::Director, detail),
        }
    }
}

fn title(status: u16) -> &'static str {
    match status {
        400 => "Bad Request",
        401 => "Unauthorized",
        403 => "Forbidden",
        404 => "Not Found",
        405 => "Method Not Allowed",
        408 => "Request Timeout",
        409 => "Conflict",
        413 => "Content Too Large",
        422 => "Unprocessable Content",
        429 => "Too Many Requests",
        503 => "Service Unavailable",
        504 => "Gateway Timeout",
        _ => "Internal Server Error",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_refusal_of_the_proxy_has_a_status_that_is_none_of_success() {
        for reply in [
            Reply::NotFound,
            Reply::TryAgain,
            Reply::SyncTimedOut,
            Reply::WeightTooHigh,
            Reply::TagCannotChange,
            Reply::BeingUpdated,
        ] {
            let problem = Problem::of_reply(reply, "10.0.0.1");
            assert!(
                problem.status >= 400 && problem.status != 500,
                "{problem:?}"
            );
            assert!(problem.detail.starts_with("10.0.0.1"), "{problem:?}");
            assert_ne!(problem.title, "Internal Server Error");
        }
    }
}
