//! Questions of an operator to all proxies (docs/protocol/ring-extensions.md, queries).
//!
//! A query spreads in both directions, so one proxy that is stopped or cannot read it hides no other. Each answer
//! goes back the way that its query came. Answers have a queue of their own, and yield to all other lines.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::driver::{ConnId, Output, QueryEvent, QueryInput};
use super::mesh::{Mesh, PeerConnection};
use crate::Mono;
use homing_wire::ring::{AnswerPart, Command, MemberId, Query, QueryId, Segment};

/// How long the way back is remembered: longer than an asker waits.
const ROUTE_LIFETIME: Duration = Duration::from_secs(5);
/// Most queries of one asker within [`ROUTE_LIFETIME`]. Further ones are dropped, which bounds the work that they cause.
/// A busy asker takes nothing from another.
const MAX_ROUTES: usize = 256;
/// No useful ring has more proxies.
const MAX_HOPS: u32 = 64;
/// Parts are written while fewer bytes wait for a connection: an eighth of the smallest `director_output_buffer_size`.
const MAX_BACKLOG: usize = 8 * 1024;
/// Most parts that wait for one connection: 7 MB, or the longest answers of 26 proxies.
const MAX_QUEUED: usize = 8192;

/// The way back to the asker of a query.
#[derive(Debug)]
struct QueryRoute {
    id: QueryId,
    /// The connection that brought the query first. `None`: the query is ours.
    back: Option<ConnId>,
    since: Mono,
}

/// The queries that have passed lately: of each asker, the oldest first.
#[derive(Debug, Default)]
struct QueryRoutes(BTreeMap<MemberId, VecDeque<QueryRoute>>);

impl QueryRoute {
    fn has_expired(&self, now: Mono) -> bool {
        now.duration_since(self.since) >= ROUTE_LIFETIME
    }
}

impl QueryRoutes {
    fn get(&self, id: QueryId, now: Mono) -> Option<&QueryRoute> {
        let mut routes = self.0.get(&id.asker)?.iter();
        routes.rfind(|route| route.id == id && !route.has_expired(now))
    }

    /// Returns false if the query was here before, or its asker has too many.
    fn admit(&mut self, id: QueryId, back: Option<ConnId>, since: Mono) -> bool {
        self.0.retain(|_, routes| {
            routes.drain(..routes.partition_point(|route| route.has_expired(since)));
            !routes.is_empty()
        });
        let routes = self.0.entry(id.asker).or_default();
        let is_new = routes.len() < MAX_ROUTES && routes.iter().all(|route| route.id != id);
        if is_new {
            routes.push_back(QueryRoute { id, back, since });
        }
        is_new
    }
}

/// Spreads queries, and routes their answers.
#[derive(Debug, Default)]
pub(super) struct Queries {
    routes: QueryRoutes,
    /// Parts of answers that wait for a connection. No queue is empty.
    queued: BTreeMap<ConnId, VecDeque<AnswerPart>>,
}

impl Queries {
    pub fn handle(&mut self, input: QueryInput<'_>, mesh: &mut Mesh) {
        match input {
            QueryInput::Ask(number, question) => self.ask_all(number, question, mesh),
            QueryInput::AskSelf(number, question) => ask_self(number, question, mesh),
            QueryInput::Answer(id, answer) => self.answer(id, answer, mesh),
        }
    }

    fn ask_all(&mut self, number: u64, question: &[u8], mesh: &mut Mesh) {
        let asker = mesh.me();
        let id = QueryId { asker, number };
        if !self.routes.admit(id, None, mesh.now().mono) {
            return tell_driver(QueryEvent::Dropped(number), mesh);
        }
        let may_read = |member| {
            !mesh.has_connection(|peer| {
                peer.member() == Some(member) && !peer.awaits_version() && !peer.is_homing()
            })
        };
        let members = mesh
            .listed()
            .map(|member| (member, may_read(member)))
            .collect();
        tell_driver(QueryEvent::Sent(number, members), mesh);
        let query = Query {
            id,
            hops: MAX_HOPS,
            question: question.to_vec(),
        };
        spread(query, None, mesh);
    }

    /// Handles a received QUERY line.
    pub fn query_received(&mut self, id: ConnId, query: &Query, mesh: &mut Mesh) {
        let asker = query.id.asker;
        if asker != mesh.me()
            && mesh.is_listed(asker)
            && mesh.connection(id).is_some_and(reads_queries)
            && self.routes.admit(query.id, Some(id), mesh.now().mono)
        {
            spread(query.clone(), mesh.member_at(id), mesh);
        }
    }

    fn answer(&mut self, id: QueryId, mut rest: &[u8], mesh: &mut Mesh) {
        for index in 0.. {
            let (bytes, more) = rest.split_at(Segment::room_for(rest));
            let part = AnswerPart {
                id,
                from: mesh.me(),
                index,
                is_last: more.is_empty(),
                bytes: bytes.to_vec(),
            };
            match id.asker == mesh.me() {
                true => tell_driver(QueryEvent::Part(part), mesh),
                false => self.route_answer(part, mesh),
            }
            if more.is_empty() {
                return;
            }
            rest = more;
        }
    }

    /// Handles a received ANSWER line.
    pub fn answer_received(&mut self, id: ConnId, part: &AnswerPart, mesh: &mut Mesh) {
        if mesh.connection(id).is_some_and(reads_queries) && part.from != mesh.me() {
            self.route_answer(part.clone(), mesh);
        }
    }

    /// A part without a way back or without room is dropped. The asker then names its proxy.
    fn route_answer(&mut self, part: AnswerPart, mesh: &mut Mesh) {
        let Some(route) = self.routes.get(part.id, mesh.now().mono) else {
            return;
        };
        let Some(back) = route.back else {
            return tell_driver(QueryEvent::Part(part), mesh);
        };
        let queue = self.queued.entry(back).or_default();
        if queue.len() < MAX_QUEUED {
            queue.push_back(part);
        }
    }

    /// Writes as many answers as the connections have room for. Each write of the driver makes room for more.
    pub fn write_answers(&mut self, mesh: &mut Mesh) {
        self.queued.retain(|&id, queue| {
            while let Some(peer) = mesh.connection(id) {
                if peer.waiting() >= MAX_BACKLOG {
                    return !queue.is_empty();
                }
                let Some(part) = queue.pop_front() else {
                    break;
                };
                // Nobody waits for an old part.
                if self.routes.get(part.id, mesh.now().mono).is_some() {
                    mesh.send(id, &Command::Answer(part));
                }
            }
            false
        });
    }
}

fn ask_self(number: u64, question: &[u8], mesh: &mut Mesh) {
    let asker = mesh.me();
    tell_driver(QueryEvent::Sent(number, vec![(asker, true)]), mesh);
    let query = Query {
        id: QueryId { asker, number },
        hops: 0,
        question: question.to_vec(),
    };
    tell_driver(QueryEvent::Asked(query, asker), mesh);
}

fn reads_queries(peer: &PeerConnection) -> bool {
    peer.is_established() && peer.is_homing()
}

/// Passes a query on to all but its sender, and has the driver answer it.
fn spread(query: Query, sender: Option<MemberId>, mesh: &mut Mesh) {
    if let Some(hops) = query.hops.checked_sub(1) {
        let onward = Command::Query(Query {
            hops,
            ..query.clone()
        });
        mesh.multicast(&onward, |peer| {
            reads_queries(peer) && peer.member() != sender
        });
    }
    tell_driver(QueryEvent::Asked(query, mesh.me()), mesh);
}

fn tell_driver(event: QueryEvent, mesh: &mut Mesh) {
    mesh.emit(Output::Query(Box::new(event)));
}
