//! The connection to the proxy, which may restart during a run.

use crate::operator::connect;
use crate::operator::connection::client::Client;
use crate::operator::connection::source::AdminOptions;
use crate::operator::failure::Failure;
use homing_api::homes::{ChangeSuspension, HomesReport, RingHomes};
use homing_api::requests::{ApiError, TypedRequest};
use homing_wire::admin::Host;

#[derive(Debug, thiserror::Error)]
pub(super) enum LinkError {
    /// The request was not carried out.
    #[error(transparent)]
    Refused(ApiError),
    /// The request may have been carried out.
    #[error("{}", .0.text)]
    Lost(Failure),
}

pub(super) struct ReconnectingClient<'a> {
    common: &'a AdminOptions,
    client: Option<Client>,
}

impl<'a> ReconnectingClient<'a> {
    pub(super) fn new(common: &'a AdminOptions, client: Client) -> ReconnectingClient<'a> {
        let client = Some(client);
        ReconnectingClient { common, client }
    }

    pub(super) fn call<R: TypedRequest>(&mut self, request: R) -> Result<R::Reply, LinkError> {
        self.ask(|client| client.call(request))?
            .map_err(LinkError::Refused)
    }

    /// The backends.
    pub(super) fn hosts(&mut self) -> Result<Vec<Host>, LinkError> {
        self.ask(Client::hosts)
    }

    fn ask<T>(
        &mut self,
        question: impl FnOnce(&mut Client) -> Result<T, Failure>,
    ) -> Result<T, LinkError> {
        let client = self.client.take().map_or_else(|| connect(self.common), Ok);
        let mut client = client.map_err(LinkError::Lost)?;
        let reply = question(&mut client).map_err(LinkError::Lost)?;
        self.client = Some(client);
        Ok(reply)
    }

    /// Asks all proxies. Each reads its map file again if that has changed.
    pub(super) fn report(
        &mut self,
        users: Vec<String>,
        tag: &str,
    ) -> Result<HomesReport, LinkError> {
        self.call(RingHomes {
            users,
            tag: Some(tag.to_owned()),
            reread: true,
        })
    }

    /// Replaces the reason of a user's suspension, if it is the expected one. Empty and `None` are no suspension.
    pub(super) fn change(
        &mut self,
        user: &str,
        (expected, why): (String, Option<String>),
    ) -> Result<(), LinkError> {
        let (user, expected) = (user.to_owned(), Some(expected));
        self.call(ChangeSuspension {
            user,
            why,
            expected,
        })
        .map(drop)
    }
}
