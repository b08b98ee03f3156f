//! Typed requests that had an admin line of their own before `HOMING-REQUEST` existed.
//!
//! Released clients send these lines, and released daemons know no others. The log shows a request in this form too.
//! A new request needs nothing here.

use serde::Deserialize;
use serde_json::json;

use crate::documents::Ban;
use crate::requests::{
    AddBan, ApiError, ApiRequest, ApiResult, Bans, Completed, EndBan, Join, Leave, ListBans,
};
use crate::response::Response;
use homing_wire::admin::{BanCommand, Command, Network, Presence, Reply};

impl From<BanCommand<'_>> for ApiRequest {
    fn from(command: BanCommand<'_>) -> ApiRequest {
        match command {
            BanCommand::Add {
                network,
                seconds,
                why,
            } => ApiRequest::AddBan(AddBan {
                network: Network(network),
                seconds,
                why: String::from_utf8_lossy(&why).into_owned(),
            }),
            BanCommand::End(network) => EndBan {
                network: Network(network),
            }
            .into(),
            BanCommand::List => ListBans::default().into(),
        }
    }
}

impl From<Presence> for ApiRequest {
    fn from(presence: Presence) -> ApiRequest {
        match presence {
            Presence::Leave(gentle) => Leave { gentle }.into(),
            Presence::Join => Join {}.into(),
        }
    }
}

impl ApiRequest {
    /// The line that every request has.
    pub fn generic_command(&self) -> Command<'static> {
        Command::Request(json!(self).to_string().into_bytes().into())
    }

    /// The line that released daemons know, if there is one.
    pub fn released_command(&self) -> Option<Command<'_>> {
        Some(match self {
            ApiRequest::ListBans(list) if *list == ListBans::default() => {
                Command::Bans(BanCommand::List)
            }
            ApiRequest::AddBan(ban) => Command::Bans(BanCommand::Add {
                network: ban.network.0,
                seconds: ban.seconds,
                why: ban.why.as_bytes().into(),
            }),
            ApiRequest::EndBan(ban) => Command::Bans(BanCommand::End(ban.network.0)),
            ApiRequest::Leave(leave) => Command::Presence(Presence::Leave(leave.gentle)),
            ApiRequest::Join(_) => Command::Presence(Presence::Join),
            _ => return None,
        })
    }
}

/// The response to a released line. The list of bans is the only one with rows.
pub(crate) fn response(result: &ApiResult) -> Response {
    Response::Status(match result {
        Ok(reply) => match Bans::deserialize(reply) {
            Ok(bans) => return Response::Bans(bans.items.into_iter().map(Ban::into_row).collect()),
            Err(_) => Reply::Ok,
        },
        Err(ApiError::NotFound(_)) => Reply::NotFound,
        Err(ApiError::Refused(_)) => Reply::Trusted,
        Err(ApiError::Invalid(_) | ApiError::TryAgain(_)) => Reply::TryAgain,
    })
}

/// The result that a response means, be it to the generic line or to a released one.
///
/// # Errors
/// Those of the handler. A released line gives only their kind, and its own words.
pub fn result(response: Response) -> ApiResult {
    let text = || response.first_line();
    match response {
        Response::Api(result) => result,
        Response::Bans(rows) => Ok(json!(Bans {
            items: rows.into_iter().map(Ban::of).collect(),
            next: None,
        })),
        Response::Status(Reply::Ok) => Ok(json!(Completed::Done)),
        Response::Status(Reply::NotFound) => Err(ApiError::NotFound(text())),
        Response::Status(Reply::Trusted) => Err(ApiError::Refused(text())),
        Response::Status(Reply::TryAgain) => Err(ApiError::TryAgain(text())),
        _ => Err(ApiError::Invalid(text())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use homing_wire::admin::{BanRow, network, parse};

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
            let request: ApiRequest = match command.clone() {
                Command::Bans(command) => command.into(),
                Command::Presence(presence) => presence.into(),
                other => panic!("{other:?}"),
            };
            assert_eq!(request.released_command(), Some(command));
        }
    }

    #[test]
    fn a_released_response_survives_the_typed_reply() {
        let row = BanRow {
            network: network("192.0.2.0/24").expect("a network"),
            since: 5,
            left: 60,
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
