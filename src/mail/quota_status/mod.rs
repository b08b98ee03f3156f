//! The proxy for Dovecot's quota-status: each of Postfix's policy requests goes to its recipient's backend.
//!
//! When in doubt the answer is DUNNO, since the delivery checks the quota again. It is never a made-up OK, which would end
//! Postfix's list of restrictions. Anyone can choose these names, so none is kept in the user table.
//!
//! | module | what it is about |
//! |---|---|
//! | `request` | requests and answers of the policy protocol |

mod request;
#[cfg(test)]
mod tests;

use std::fmt::Display;
use std::time::Duration;

use crate::log::Level;
use crate::routed::{
    Action, Context, Dialogue, Event, HoldId, Outcome, Peer, Reading, Unplaced, UpstreamId, Wanted,
};
use crate::text::{begins, shown};
use request::MessageReader;

/// The timeout for one request. An SMTP client waits meanwhile; Postfix itself would wait 100 s, and then defer the
/// mail.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout between requests: twice the time after which Postfix closes an idle connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);

const DUNNO: &[u8] = b"action=DUNNO\n\n";

/// A request that is under way. Its hold and its upstream have its number.
#[derive(Debug)]
struct Query {
    number: u64,
    request: Vec<u8>,
    is_dialled: bool,
    answer: MessageReader,
}

/// One connection of Postfix.
#[derive(Debug, Default)]
pub struct QuotaStatusDialogue {
    requests: MessageReader,
    query: Option<Query>,
    last_number: u64,
    /// The deadline of the query, or else of the idle connection.
    deadline: Duration,
    /// The client sends no more. Requests that it has sent ahead are still answered.
    has_finished: bool,
    is_retiring: bool,
    is_closed: bool,
}

impl QuotaStatusDialogue {
    /// Begins the next request that needs a backend, and answers those before it.
    fn advance(&mut self, context: &mut Context) {
        while self.query.is_none() && !self.is_closed {
            let request = match self.requests.take() {
                Ok(Some(request)) => request,
                Ok(None) if self.has_finished || (self.is_retiring && self.requests.is_empty()) => {
                    return self.close(context);
                }
                Ok(None) => return,
                Err(error) => {
                    context.act(Action::Log(Level::Warning, error.to_string()));
                    context.send(Peer::Client, DUNNO);
                    return self.close(context);
                }
            };
            let Some(user) = request::recipient(&request).filter(|_| !self.is_retiring) else {
                context.send(Peer::Client, DUNNO);
                self.deadline = context.now + IDLE_TIMEOUT;
                continue;
            };
            self.last_number += 1;
            let wanted = Wanted {
                user,
                command: None,
                patience: Duration::ZERO,
            };
            context.act(Action::Hold(HoldId(self.last_number), wanted));
            self.deadline = context.now + REQUEST_TIMEOUT;
            self.query = Some(Query {
                number: self.last_number,
                request,
                is_dialled: false,
                answer: MessageReader::default(),
            });
        }
    }

    /// Takes an event while a request is under way.
    fn follow(&mut self, event: Event<'_>, context: &mut Context) {
        let Some(query) = &mut self.query else {
            return;
        };
        let (hold, upstream) = (HoldId(query.number), UpstreamId(query.number));
        let peer = Peer::Upstream(upstream);
        match event {
            Event::Placed(id, Ok(place)) if id == hold => {
                if let Some(user) = place.user {
                    let Some(request) = request::renamed(&query.request, &user) else {
                        let why = "the passdb's name for the user is no plain address";
                        return self.dunno(Outcome::Failed, &why, context);
                    };
                    query.request = request;
                }
                query.is_dialled = true;
                context.act(Action::Dial(upstream, hold));
            }
            Event::Placed(id, Err(why)) if id == hold => match why {
                Unplaced::Unknown | Unplaced::Disabled => {
                    self.dunno(Outcome::Refused, &why, context)
                }
                // Spam has many recipients without a home.
                Unplaced::NotHome(ref failure) if failure.fault.is_intended() => {
                    self.dunno(Outcome::Refused, &why, context)
                }
                _ => self.dunno(Outcome::Failed, &why, context),
            },
            Event::Connected(id) if id == upstream => {
                context.act(Action::Send(peer, std::mem::take(&mut query.request)));
            }
            Event::Received(from, bytes) if from == peer => {
                query.answer.push(bytes);
                match query.answer.take() {
                    Ok(Some(answer)) => self.answered(&answer, context),
                    Ok(None) => {}
                    Err(error) => self.dunno(Outcome::Failed, &error, context),
                }
            }
            Event::Finished(from) if from == peer => {
                self.dunno(
                    Outcome::Failed,
                    &"the backend has closed the connection",
                    context,
                );
            }
            Event::Failed(id, why) if id == upstream => self.dunno(Outcome::Failed, &why, context),
            Event::Revoked(id, why) if id == hold => self.dunno(Outcome::Failed, &why, context),
            Event::Tick if self.deadline <= context.now => {
                self.dunno(
                    Outcome::Failed,
                    &"the backend has not responded in time",
                    context,
                );
            }
            Event::Stop => self.dunno(Outcome::Failed, &"the proxy stops", context),
            _ => {}
        }
    }

    fn answered(&mut self, answer: &[u8], context: &mut Context) {
        let Some(action) = request::action(answer) else {
            let why = "the response has no action; check quota_status_backend_port, and the backend's \
                       quota_status_toolarge";
            return self.dunno(Outcome::Failed, &why, context);
        };
        let is_any = |starts: &[&str]| starts.iter().any(|start| begins(action, start));
        let outcome = if is_any(&["5", "REJECT"]) {
            Outcome::Refused
        } else if is_any(&["4", "DEFER"]) {
            Outcome::Failed
        } else {
            Outcome::Ok
        };
        self.end(answer, outcome, shown(action), context);
    }

    fn dunno(&mut self, outcome: Outcome, why: &dyn Display, context: &mut Context) {
        self.end(DUNNO, outcome, format!("DUNNO: {why}"), context);
    }

    fn end(&mut self, answer: &[u8], outcome: Outcome, words: String, context: &mut Context) {
        let Some(query) = self.query.take() else {
            return;
        };
        if query.is_dialled {
            context.act(Action::Close(Peer::Upstream(UpstreamId(query.number))));
        }
        context.act(Action::Release(HoldId(query.number), outcome, words));
        context.send(Peer::Client, answer);
        self.deadline = context.now + IDLE_TIMEOUT;
    }

    fn close(&mut self, context: &mut Context) {
        self.is_closed = true;
        context.act(Action::Close(Peer::Client));
    }
}

impl Dialogue for QuotaStatusDialogue {
    fn handle(&mut self, event: Event<'_>, context: &mut Context) {
        self.is_retiring |= matches!(event, Event::Retire | Event::Stop);
        match event {
            Event::Begin => self.deadline = context.now + IDLE_TIMEOUT,
            Event::Received(Peer::Client, bytes) => self.requests.push(bytes),
            Event::Finished(Peer::Client) => self.has_finished = true,
            // The backend may have the mailbox open, so the session lasts until its answer.
            Event::ClientLost => self.is_closed = true,
            Event::Tick if self.query.is_none() && self.deadline <= context.now => {
                self.close(context)
            }
            event => self.follow(event, context),
        }
        self.advance(context);
    }

    fn reads(&self, from: Peer) -> Reading {
        match from {
            Peer::Client if self.query.is_some() => Reading::No,
            Peer::Client => Reading::For(Peer::Client),
            Peer::Upstream(_) => Reading::Yes,
        }
    }

    fn memory(&self) -> usize {
        let request = self.query.as_ref().map_or(0, |query| query.request.len());
        self.requests.memory() + request
    }

    fn deadline(&self) -> Option<Duration> {
        (self.query.is_some() || !self.is_closed).then_some(self.deadline)
    }
}
