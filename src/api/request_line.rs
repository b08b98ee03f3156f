//! A typed request as a line of the admin socket, and as the words of the log.

use serde::de::DeserializeOwned;
use serde_json::json;

use crate::requests::{ApiError, ApiRequest, ApiResult, Completed};
use crate::response::Response;
use homing_wire::admin::{Command, Reply};

impl ApiRequest {
    /// Reads the argument of `HOMING-REQUEST`.
    ///
    /// # Errors
    /// The request is unknown or malformed.
    pub fn from_json(json: &[u8]) -> Result<ApiRequest, ApiError> {
        serde_json::from_slice(json).map_err(|error| ApiError::Invalid(error.to_string()))
    }

    /// The `HOMING-REQUEST` that carries the request.
    pub fn command(&self) -> Command {
        Command::Request((&json!(self).to_string()).into())
    }

    /// What the log and the audit trail show. Filters of the log know some requests by words of their own.
    pub fn logged_command(&self) -> Command {
        match self {
            ApiRequest::AddBan(ban) => Command::Ban {
                network: ban.network,
                seconds: ban.seconds,
                why: (&ban.why).into(),
            },
            ApiRequest::EndBan(ban) => Command::BanEnd(ban.network),
            ApiRequest::Leave(leave) => Command::Leave(leave.graceful),
            ApiRequest::Join(_) => Command::Join,
            _ => self.command(),
        }
    }
}

/// As [`result`], with the reply in its own type.
///
/// # Errors
/// The reply is not of that type. The inner error is the handler's.
pub fn typed<T: DeserializeOwned>(response: Response) -> serde_json::Result<Result<T, ApiError>> {
    match result(response) {
        Ok(reply) => serde_json::from_value(reply).map(Ok),
        Err(error) => Ok(Err(error)),
    }
}

/// The result in the response to a typed request.
///
/// # Errors
/// The errors of the handler. A job that cannot begin, and an upgrade in mid-request, answer in plain words.
pub fn result(response: Response) -> ApiResult {
    match response {
        Response::Api(result) => result,
        Response::OK => Ok(json!(Completed::Done)),
        Response::Status(Reply::NotFound) => Err(ApiError::NotFound(response.text())),
        Response::Status(Reply::TryAgain) => Err(ApiError::TryAgain(response.text())),
        _ => Err(ApiError::Invalid(response.text())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bans_and_maintenance_keep_their_words_in_the_log() {
        for (json, logged) in [
            (
                r#"{"AddBan":{"network":"192.0.2.0/24","seconds":60,"why":"guesses"}}"#,
                "HOMING-BAN\t192.0.2.0/24\t60\tguesses",
            ),
            (
                r#"{"EndBan":{"network":"2001:db8::/32"}}"#,
                "HOMING-BAN-END\t2001:db8::/32",
            ),
            (r#"{"Leave":{}}"#, "HOMING-LEAVE"),
            (r#"{"Leave":{"gentle":600}}"#, "HOMING-LEAVE\t600"),
            (r#"{"Join":{}}"#, "HOMING-JOIN"),
            (r#"{"Reload":{}}"#, "HOMING-REQUEST\t{\"Reload\":{}}"),
        ] {
            let request = ApiRequest::from_json(json.as_bytes()).expect(json);
            assert_eq!(request.logged_command().line(), logged.as_bytes());
        }
    }

    #[test]
    fn an_unknown_or_malformed_request_is_rejected_with_a_reason() {
        for (json, reason) in [
            (r#"{"Dance":{}}"#, "unknown variant `Dance`"),
            (r#"{"Join":{"now":true}}"#, "unknown field `now`"),
            (r#"{"EndBan":{"network":"x"}}"#, "a network is needed"),
            ("{", "EOF"),
        ] {
            let request = ApiRequest::from_json(json.as_bytes());
            let Err(ApiError::Invalid(detail)) = request else {
                panic!("{json}: {request:?}");
            };
            assert!(detail.contains(reason), "{detail}");
        }
    }
}
