//! What a mail client is told before its login.

use std::sync::Arc;

use super::client_id::ClientId;
use super::dialogue::client::{ClientContext, ClientRequest, Dialogue, End, Offer, Protection};
use super::dialogue::{BackendExtensions, Welcome};
use super::forwarded::Forwarded;
use super::origin::Hello;
use super::sasl::{Exchange, Mechanism};
use super::scanner::Scanner;
use super::{Protocol, Refusal, Secret};

/// The dialogue with one mail client.
#[derive(Debug)]
pub struct Front {
    talk: ClientContext,
    dialogue: Box<dyn Dialogue>,
    is_waiting: bool,
    /// The extensions of the backend that has accepted the login.
    extensions: BackendExtensions,
}

impl Front {
    /// Greets the client. `timestamp`: see [`Session::new`](super::session::Session::new).
    pub fn new(
        protocol: Protocol,
        offer: Arc<Offer>,
        protection: Protection,
        timestamp: Option<String>,
    ) -> Front {
        let mut talk = ClientContext::new(protocol, offer, protection, timestamp);
        let dialogue = (protocol.descriptor().greet)(&mut talk);
        Front {
            talk,
            dialogue,
            is_waiting: false,
            extensions: BackendExtensions::default(),
        }
    }

    /// Takes what the client has sent.
    pub fn receive(&mut self, bytes: &[u8]) {
        self.talk.input.push(bytes);
    }

    /// Bytes that wait to be understood. The driver stops reading while there are more than
    /// [`MAX_COMMAND`](super::dialogue::client::MAX_COMMAND).
    pub fn waiting(&self) -> usize {
        self.talk.input.len()
    }

    /// How the client has introduced itself, where the protocol has that.
    pub fn hello(&self) -> Hello {
        self.dialogue.hello(&self.talk)
    }

    /// The program that the client has named, with [`Offer::keeps_client_id`].
    pub(crate) fn client_id(&self) -> Option<&ClientId> {
        self.talk.client_id.as_ref()
    }

    /// What a proxy that may do so has said of its client.
    pub(crate) fn forwarded(&self) -> Option<&Forwarded> {
        self.talk.forwarded.as_deref()
    }

    /// What a client that may not name others has said of the number of proxies that may follow.
    pub(crate) fn ttl(&self) -> Option<u8> {
        self.talk.ttl
    }

    /// Answers what can be answered, up to the next wish. `None`: more must come.
    pub fn next_wish(&mut self) -> Option<ClientRequest> {
        if self.is_waiting {
            return None;
        }
        let wish = self.dialogue.next_wish(&mut self.talk);
        if self.talk.is_flooded() {
            return Some(ClientRequest::Close(End::TooManyFaults));
        }
        self.is_waiting = matches!(wish, Some(ClientRequest::Login(_)));
        wish
    }

    /// TLS has begun, from the first byte or after [`ClientRequest::StartTls`].
    pub fn secured(&mut self) {
        self.talk.protection = Protection {
            tls: true,
            private: true,
            ..self.talk.protection
        };
        self.dialogue.secured(&mut self.talk);
    }

    /// The auth service asks the client something, in base64. The answer is a [`ClientRequest::Login`] with a message.
    pub fn challenge(&mut self, mechanism: Mechanism, text: &[u8]) {
        self.is_waiting = false;
        self.talk.exchange = Some(Exchange::passing(mechanism));
        self.dialogue.challenge(&mut self.talk, text);
    }

    /// Logins that wanted to tell a password where others can listen.
    pub fn exposures(&self) -> u32 {
        self.talk.exposures
    }

    /// The name of the first such login that has one. It is returned once.
    pub(crate) fn take_exposed_user(&mut self) -> Option<Vec<u8>> {
        let user = self.talk.exposed_user.as_mut().map(std::mem::take);
        user.filter(|it| !it.is_empty())
    }

    /// The first mechanism that the client has asked for in vain. It is returned once.
    pub(crate) fn take_unsupported(&mut self) -> Option<Box<str>> {
        self.talk.unsupported.take()
    }

    /// Logins that nobody had to check.
    pub fn refusals(&self) -> u32 {
        self.talk.refusals
    }

    /// The login has failed. The client may try again.
    pub fn refuse(&mut self, why: &Refusal) {
        self.is_waiting = false;
        self.dialogue.refuse(&mut self.talk, why);
    }

    /// The login has succeeded. Gives what the client has sent behind it, which belongs to the backend.
    pub fn accept(&mut self, welcome: &Welcome) -> Secret {
        self.dialogue.accept(&mut self.talk, welcome);
        self.extensions = welcome.extensions;
        self.take_rest()
    }

    /// For all that the client sends after [`Front::accept`], beginning with what that returns.
    pub fn scanner(&self) -> Scanner {
        Scanner::new(self.talk.protocol, self.extensions)
    }

    /// Says why the connection ends, where it has been silent for too long.
    pub fn expire(&mut self) {
        let during = if self.is_waiting {
            " during authentication"
        } else {
            ""
        };
        let words = format!("Disconnected for inactivity{during}.");
        self.dialogue.part(&mut self.talk, &words);
    }

    /// What came and was not looked at.
    pub fn take_rest(&mut self) -> Secret {
        self.talk.input.take_all()
    }

    /// What to send to the client. The driver empties it.
    pub fn out(&mut self) -> &mut Vec<u8> {
        &mut self.talk.out
    }
}

#[cfg(test)]
mod tests;
