//! Typed requests that had an admin line of their own before `HOMING-REQUEST` existed, and ids in released answers.
//!
//! Released clients send these lines, and released daemons know no others. The log shows a request in this form too.
//! A new request needs nothing here.

use std::net::SocketAddr;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};

use crate::documents::lossy;
use crate::requests::{
    AddBan, ApiError, ApiRequest, ApiResult, Bans, Completed, EndBan, Join, Leave, ListBans,
};
use crate::response::Response;
use homing_wire::admin::{Command, Reply};
use homing_wire::identity::{BackendId, MemberId};
use homing_wire::name_text::{decode_text, may_have_id};

impl ApiRequest {
    /// The request of a released line, or of the generic one.
    ///
    /// # Errors
    /// The request is unknown or malformed.
    pub fn of_command(command: &Command) -> Result<ApiRequest, ApiError> {
        Ok(match *command {
            Command::BanList => ListBans::default().into(),
            Command::Ban {
                network,
                seconds,
                ref why,
            } => {
                let why = lossy(why);
                AddBan {
                    network,
                    seconds,
                    why,
                }
                .into()
            }
            Command::BanEnd(network) => EndBan { network }.into(),
            Command::Leave(graceful) => Leave { graceful }.into(),
            Command::Join => Join {}.into(),
            Command::Request(ref json) => serde_json::from_slice(json)
                .map_err(|error| ApiError::Invalid(error.to_string()))?,
            _ => {
                return Err(ApiError::Invalid(format!(
                    "{} is not a typed request",
                    command.word()
                )));
            }
        })
    }

    /// The line that every request has.
    pub fn generic_command(&self) -> Command {
        Command::Request((&json!(self).to_string()).into())
    }

    /// The line that released daemons know, or else the generic one.
    pub fn oldest_command(&self) -> Command {
        match self {
            ApiRequest::ListBans(list) if *list == ListBans::default() => Command::BanList,
            ApiRequest::AddBan(ban) => Command::Ban {
                network: ban.network,
                seconds: ban.seconds,
                why: (&ban.why).into(),
            },
            ApiRequest::EndBan(ban) => Command::BanEnd(ban.network),
            ApiRequest::Leave(leave) => Command::Leave(leave.graceful),
            ApiRequest::Join(_) => Command::Join,
            _ => self.generic_command(),
        }
    }
}

/// The response to a released line. The list of bans is the only one with rows.
pub fn response(result: &ApiResult) -> Response {
    Response::Status(match result {
        Ok(reply) => match Bans::deserialize(reply) {
            Ok(bans) => return Response::Bans(bans.items),
            Err(_) => Reply::Ok,
        },
        Err(ApiError::NotFound(_)) => Reply::NotFound,
        Err(ApiError::Refused(_)) => Reply::Trusted,
        Err(ApiError::Invalid(_) | ApiError::TryAgain(_)) => Reply::TryAgain,
    })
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

/// The result that a response means, be it to the generic line or to a released one.
///
/// # Errors
/// The errors of the handler. A released line gives only their kind, and its own words.
pub fn result(response: Response) -> ApiResult {
    let text = || response.text();
    match response {
        Response::Api(result) => result,
        Response::Bans(items) => Ok(json!(Bans { items, next: None })),
        Response::Status(Reply::Ok) => Ok(json!(Completed::Done)),
        Response::Status(Reply::NotFound) => Err(ApiError::NotFound(text())),
        Response::Status(Reply::Trusted) => Err(ApiError::Refused(text())),
        Response::Status(Reply::TryAgain) => Err(ApiError::TryAgain(text())),
        _ => Err(ApiError::Invalid(text())),
    }
}

/// Shows a proxy of the reply to `HOMING-CONFIRMED`, which has ids for names.
pub(crate) fn shown_proxy(field: String) -> String {
    match field.parse::<SocketAddr>() {
        Ok(address) => MemberId::new(address.ip(), address.port()).to_string(),
        Err(_) => field,
    }
}

/// Reads the value of a setting, which travels with ids for names so that all releases can compare it.
pub(crate) fn decode_value<'de, D: Deserializer<'de>>(json: D) -> Result<String, D::Error> {
    String::deserialize(json).map(|value| decode_text(&value))
}

/// Reads the answer to a query of the ring that 1.0.0 knows too. An answer does not say which release wrote it.
pub(crate) fn read_answer<T: DeserializeOwned>(json: &[u8]) -> serde_json::Result<T> {
    if !may_have_id(json) {
        return serde_json::from_slice(json);
    }
    let mut answer = serde_json::from_slice(json)?;
    decode_texts(&mut answer);
    // A typed id with a port looks like a proxy in the text of 1.0.0. Only later releases have such fields.
    serde_json::from_value(answer).or_else(|_| serde_json::from_slice(json))
}

/// The JSON fields with the text of a user or an operator. Proxies compare it, so it must not change.
const TYPED_BY_PEOPLE: [&str; 5] = ["user", "suspension", "tag", "map_tag", "record"];

/// Reads the sentences and the proxies in JSON that 1.0.0 may have written, with ids for names. A string that is only
/// an id belongs to a typed field, and stays.
pub fn decode_texts(json: &mut Value) {
    match json {
        Value::String(text) if text.parse::<BackendId>().is_err() => *text = decode_text(text),
        Value::Array(items) => items.iter_mut().for_each(decode_texts),
        Value::Object(fields) => fields
            .iter_mut()
            .filter(|(name, _)| !TYPED_BY_PEOPLE.contains(&name.as_str()))
            .for_each(|(_, value)| decode_texts(value)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use homing_wire::admin::{BanRow, parse};
    use homing_wire::dns_name::DnsName;
    use homing_wire::identity::BackendId;
    use homing_wire::name_text::set_lookup;

    #[test]
    fn an_id_in_the_reason_of_a_suspension_stays() {
        set_lookup(|id| {
            let name: DnsName = "repaired.example.org".parse().ok()?;
            (BackendId::of_name(&name).released_form() == id).then_some(name)
        });
        let name: DnsName = "repaired.example.org".parse().unwrap();
        let text = format!("repair of {}", BackendId::of_name(&name).released_form());
        let mut answer = json!([{"suspension": text, "summary": text}]);
        decode_texts(&mut answer);
        assert_eq!(
            answer,
            json!([{"suspension": text, "summary": format!("repair of {name}")}])
        );
    }

    #[test]
    fn a_released_line_and_its_request_mean_the_same() {
        for line in [
            "HOMING-BAN\t192.0.2.0/24\t60\tguesses",
            "HOMING-BAN-END\t2001:db8::/32",
            "HOMING-BAN-LIST",
            "HOMING-LEAVE",
            "HOMING-LEAVE\t600",
            "HOMING-JOIN",
        ] {
            let command = parse(line.as_bytes()).expect("a released line");
            let request = ApiRequest::of_command(&command).expect("a typed request");
            assert_eq!(request.oldest_command(), command);
            let generic = parse(&request.generic_command().line()).expect("the generic line");
            assert_eq!(ApiRequest::of_command(&generic), Ok(request));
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
            let request = ApiRequest::of_command(&Command::Request(json.into()));
            let Err(ApiError::Invalid(detail)) = request else {
                panic!("{json}: {request:?}");
            };
            assert!(detail.contains(reason), "{detail}");
        }
    }

    #[test]
    fn a_released_response_survives_the_typed_reply() {
        let row = BanRow {
            network: "192.0.2.0/24".parse().expect("a network"),
            since: 5,
            seconds_left: 60,
            why: "guesses".to_owned(),
            by: "ann".to_owned(),
        };
        let statuses = [Reply::Ok, Reply::NotFound, Reply::Trusted, Reply::TryAgain];
        let lists = [vec![], vec![row]].map(Response::Bans);
        for sent in statuses.map(Response::Status).into_iter().chain(lists) {
            assert_eq!(response(&result(sent.clone())), sent);
        }
    }
}
