//! Questions of an operator to all directors (docs/protocol/ring.md, queries).
//!
//! A query spreads in both directions, so one director that is stopped or cannot read it hides no other. Each answer
//! goes back the way that its query came. Answers have a queue of their own, and yield to all other lines.

use std::collections::{BTreeMap, VecDeque};

use super::{Conn, ConnId, Output, Ring};
use crate::Mono;
use homing_wire::ring::{AnswerPart, Command, HOMING_QUERY, MemberId, Query, QueryId, Segment};

/// How long the way back is remembered: longer than an asker waits.
const ROUTE_LIFETIME: u64 = 5 * Mono::SECOND;
/// Most queries within that time. Further ones are dropped, which bounds the work that they cause.
const MAX_ROUTES: usize = 256;
/// No useful ring has more directors.
const MAX_HOPS: u32 = 64;
/// Parts are written while fewer bytes wait for a connection: an eighth of the smallest `director_output_buffer_size`.
const MAX_BACKLOG: usize = 8 * 1024;
/// Most parts that wait for one connection: 7 MB, or the longest answers of 26 directors.
const MAX_QUEUED: usize = 8192;

/// What the driver does for a query.
#[derive(Clone, Copy, Debug)]
pub enum QueryInput<'a> {
    /// Asks all directors, this one included. The question must fit [`Segment::room_for`].
    Ask(u64, &'a [u8]),
    /// This director's answer to [`QueryEvent::Asked`], without NUL bytes.
    Answer(QueryId, &'a [u8]),
}

/// What the driver learns of a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QueryEvent {
    /// Our query with this number is sent. Each director of the ring, and false if it is known not to read queries.
    Sent(u64, Vec<(MemberId, bool)>),
    /// Our query with this number is dropped: there are too many.
    Dropped(u64),
    /// A question for this director, which has this name in the ring.
    Asked(Query, MemberId),
    /// A part of an answer to a query of ours.
    Part(AnswerPart),
}

#[derive(Debug)]
struct Route {
    id: QueryId,
    /// The connection that brought the query first. `None`: the query is ours.
    back: Option<ConnId>,
    since: Mono,
}

#[derive(Debug, Default)]
pub(super) struct Queries {
    /// The oldest first.
    routes: VecDeque<Route>,
    /// No queue is empty.
    queued: BTreeMap<ConnId, VecDeque<AnswerPart>>,
}

impl Queries {
    fn route(&mut self, id: QueryId, now: Mono) -> Option<&Route> {
        let is_old = |it: &Route| now.since(it.since) >= ROUTE_LIFETIME;
        let old = self.routes.partition_point(is_old);
        self.routes.drain(..old);
        self.routes.iter().rfind(|it| it.id == id)
    }

    /// False: the query was here before, or there are too many.
    fn admit(&mut self, id: QueryId, back: Option<ConnId>, since: Mono) -> bool {
        let is_new = self.route(id, since).is_none() && self.routes.len() < MAX_ROUTES;
        if is_new {
            self.routes.push_back(Route { id, back, since });
        }
        is_new
    }
}

fn reads_queries(conn: &Conn) -> bool {
    conn.established.is_some() && conn.homing >= HOMING_QUERY
}

impl Ring {
    pub(super) fn query_input(&mut self, input: QueryInput<'_>) {
        match input {
            QueryInput::Ask(number, question) => self.ask_all(number, question),
            QueryInput::Answer(id, answer) => self.answer_query(id, answer),
        }
    }

    fn ask_all(&mut self, number: u64, question: &[u8]) {
        let asker = self.members.me();
        let id = QueryId { asker, number };
        if !self.queries.admit(id, None, self.now.mono) {
            return self.tell_driver(QueryEvent::Dropped(number));
        }
        let may_read = |director| {
            let mut conns = self.conns.map.values();
            !conns.any(|it| it.director == Some(director) && it.homing < HOMING_QUERY)
        };
        let members = self.members.iter().filter(|it| !it.removed);
        let members = members.map(|it| (it.id, may_read(it.id))).collect();
        self.tell_driver(QueryEvent::Sent(number, members));
        let (hops, question) = (MAX_HOPS, question.to_vec());
        self.spread(Query { id, hops, question }, None);
    }

    /// QUERY.
    pub(super) fn query_received(&mut self, conn: ConnId, query: &Query) {
        let asker = self.members.get(query.id.asker);
        if asker.is_some_and(|it| !it.removed && it.id != self.members.me())
            && self.conns.get(conn).is_some_and(reads_queries)
            && self.queries.admit(query.id, Some(conn), self.now.mono)
        {
            self.spread(query.clone(), self.conns.director(conn));
        }
    }

    fn spread(&mut self, query: Query, sender: Option<MemberId>) {
        if let Some(hops) = query.hops.checked_sub(1) {
            let onward = Command::Query(Query {
                hops,
                ..query.clone()
            });
            let wanted = |conn: &Conn| reads_queries(conn) && conn.director != sender;
            self.conns
                .write_to(wanted, &onward, self.standing.min_version);
        }
        self.tell_driver(QueryEvent::Asked(query, self.members.me()));
    }

    fn answer_query(&mut self, id: QueryId, mut rest: &[u8]) {
        let from = self.members.me();
        for index in 0.. {
            let (bytes, more) = rest.split_at(Segment::room_for(rest));
            let (bytes, is_last) = (bytes.to_vec(), more.is_empty());
            self.route_answer(AnswerPart {
                id,
                from,
                index,
                is_last,
                bytes,
            });
            if is_last {
                return;
            }
            rest = more;
        }
    }

    /// ANSWER.
    pub(super) fn answer_received(&mut self, conn: ConnId, part: &AnswerPart) {
        if self.conns.get(conn).is_some_and(reads_queries) && part.from != self.members.me() {
            self.route_answer(part.clone());
        }
    }

    /// A part without a way back or without room is dropped. The asker then names its director.
    fn route_answer(&mut self, part: AnswerPart) {
        match self.queries.route(part.id, self.now.mono).map(|it| it.back) {
            None => {}
            Some(None) => self.tell_driver(QueryEvent::Part(part)),
            Some(Some(conn)) => {
                let queue = self.queries.queued.entry(conn).or_default();
                if queue.len() < MAX_QUEUED {
                    queue.push_back(part);
                }
            }
        }
    }

    /// The end of every input, behind the ring's own lines. Each write of the driver makes room for more.
    pub(super) fn write_answers(&mut self) {
        let mut queued = std::mem::take(&mut self.queries.queued);
        queued.retain(|&id, queue| {
            while let Some(conn) = self.conns.get(id) {
                if conn.waiting() >= MAX_BACKLOG {
                    return !queue.is_empty();
                }
                let Some(part) = queue.pop_front() else {
                    break;
                };
                // Nobody waits for an old part.
                if self.queries.route(part.id, self.now.mono).is_some() {
                    self.send(id, &Command::Answer(part));
                }
            }
            false
        });
        self.queries.queued = queued;
    }

    fn tell_driver(&mut self, event: QueryEvent) {
        self.outputs.push(Output::Query(Box::new(event)));
    }
}
