//! Users leave a backend, or all, for where they belong.

use std::num::NonZeroU32;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Operation;
use super::backends::subject;
use super::conversation::Conversation;
use super::drain::users_of;
use super::fixed_sessions::FixedSessions;
use super::sessions::{Ended, end_sessions, end_sessions_at};
use crate::Response;
use crate::http::{Arguments, Document, Problem};
use crate::in_service::takes_users;
use homing_wire::admin::{Command, Host, RangeEnd, Rate, Whose};
use homing_wire::identity::BackendId;

/// Moves users to the backends that the hash ring gives them.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FlushUsers {
    /// Only the users of this backend.
    pub backend: Option<BackendId>,
    /// How the users leave.
    pub options: FlushOptions,
    /// Counts the sessions that end, which takes Dovecot a list of all.
    pub counts: bool,
    /// Users a second, if the operator has set the pace of a graceful flush.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate: Option<NonZeroU32>,
}

/// How users leave a backend.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "FlushOrder")]
pub struct FlushOptions {
    /// Forget the users at once instead of moving them. Their sessions stay, so that the same users may
    /// get sessions on two backends.
    #[serde(default)]
    pub force: bool,
    /// Maximum number of concurrent moves; without: `director_max_parallel_moves`.
    pub max_parallel: Option<NonZeroU32>,
    /// Graceful: wait until each user's sessions are idle, this many seconds at most.
    #[serde(rename = "gentle")]
    pub graceful: Option<NonZeroU32>,
}

/// The reply to [`FlushUsers`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Flush {
    /// The backends before the flush.
    pub before: Vec<Host>,
    /// The backends afterwards; empty if an upgrade has ended the conversation.
    pub after: Vec<Host>,
    /// What the proxy said, and what has become of sessions.
    pub ended: Ended,
    /// As [`Flushed::sessions_fixed`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sessions_fixed: Option<u64>,
}

/// The result of a flush of one backend or of all.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Flushed {
    /// The backend; null: all.
    pub address: Option<String>,
    /// Users on the backend before the flush.
    #[schemars(with = "u64")]
    pub users_before: Option<u64>,
    /// Users on the backend after the flush, including those that have logged in meanwhile.
    #[schemars(with = "u64")]
    pub users_after: Option<u64>,
    /// Sessions that survive are of users who belong there, but for misplaced ones.
    #[serde(flatten)]
    pub ended: Ended,
    /// Sessions at all proxies that go on, because the auth service names their backend. They count as survived too.
    /// Absent if none was found. Those at a backend that is in service are not counted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sessions_fixed: Option<u64>,
}

impl Operation for FlushUsers {
    type Reply = Flush;

    async fn run<C: Conversation>(&self, proxy: &mut C) -> Result<Self::Reply, C::Fault> {
        let backend = self.backend;
        let command = match self.options.force {
            true => Command::HostFlush(backend),
            false => Command::HostResetUsers {
                backend,
                last: RangeEnd(None),
                max_parallel: self.options.max_parallel,
                rate: self.rate.map(Rate),
            },
        };
        let before = proxy.hosts().await?;
        let counts = self.counts && !self.options.force;
        let whose = counts.then_some(Whose::Backend(backend));
        let ended = end_sessions(proxy, command, self.options.graceful, whose).await?;
        let mut flush = Flush {
            before,
            after: hosts_after(&ended, proxy).await?,
            ended,
            sessions_fixed: None,
        };
        let is_emptied = |row: &&Host| Some(row.id) == backend && !takes_users(row);
        if let Some(emptied) = flush.after.iter().find(is_emptied).map(|row| row.id)
            && counts
            && flush.ended.reply == Response::OK
        {
            let fixed = FixedSessions::count(proxy, &[emptied]).await;
            flush.add_fixed(fixed.at(emptied));
        }
        Ok(flush)
    }

    fn document(&self, flush: Flush, _: &Arguments) -> Result<Document, Problem> {
        let mut flushed = flush.of(self.backend);
        flushed.ended.misplaced = None;
        // A backend that is removed meanwhile has no users.
        flushed.users_before.get_or_insert_default();
        flushed.users_after.get_or_insert_default();
        let subject = self.backend.map_or("the backends".to_owned(), subject);
        Document::of_change(&flushed, &flushed.ended.reply, &subject)
    }
}

impl FlushUsers {
    pub(crate) fn read(args: &Arguments, backend: Option<BackendId>) -> Result<Self, Problem> {
        let options: FlushOptions = args.document()?;
        if options.force && options.max_parallel.is_some() {
            let what = "max_parallel has no meaning with force: nobody is moved";
            return Err(Problem::bad(what));
        }
        if options.force && options.graceful.is_some() {
            let what = "`gentle` has no meaning with `force`: no session ends";
            return Err(Problem::bad(what));
        }
        Ok(FlushUsers {
            backend,
            options,
            counts: args.counts()?,
            rate: None,
        })
    }
}

/// Empties backends that are down in one flush. They are sorted, and no other backend has an address between them.
/// Returns the result for each. The first has the list of backends before the flush, and the last the one after it: a
/// copy in each would grow with the square of the range.
pub(super) async fn flush_range<C: Conversation>(
    proxy: &mut C,
    backends: &[BackendId],
    before: &[Host],
) -> Result<Vec<Flush>, C::Fault> {
    let command = Command::HostResetUsers {
        backend: backends.first().copied(),
        last: RangeEnd(backends.last().copied()),
        max_parallel: None,
        rate: None,
    };
    let all = end_sessions_at(proxy, command, backends).await?;
    let Some(first) = all.first() else {
        return Ok(Vec::new());
    };
    let after = hosts_after(first, proxy).await?;
    let fixed = match first.reply {
        Response::OK => FixedSessions::count(proxy, backends).await,
        _ => FixedSessions::default(),
    };
    let flushes = all.into_iter().zip(backends).map(|(ended, &backend)| {
        let mut flush = Flush {
            before: Vec::new(),
            after: Vec::new(),
            ended,
            sessions_fixed: None,
        };
        flush.add_fixed(fixed.at(backend));
        flush
    });
    let mut flushes = Vec::from_iter(flushes);
    if let Some(first) = flushes.first_mut() {
        first.before = before.to_vec();
    }
    if let Some(last) = flushes.last_mut() {
        last.after = after;
    }
    Ok(flushes)
}

async fn hosts_after<C: Conversation>(ended: &Ended, proxy: &mut C) -> Result<Vec<Host>, C::Fault> {
    match ended.reply {
        // The last words of a process that is being upgraded.
        Response::Text(_) if ended.reply.is_under_way() => Ok(Vec::new()),
        _ => proxy.hosts().await,
    }
}

impl Flush {
    fn add_fixed(&mut self, count: Option<u64>) {
        self.sessions_fixed = count;
        if let Some(count) = count {
            *self.ended.sessions_survived.get_or_insert(0) += count;
        }
    }

    /// The effect on one backend, or on all together.
    fn of(&self, backend: Option<BackendId>) -> Flushed {
        let users = |rows: &[Host]| match backend {
            Some(backend) => users_of(rows, backend),
            None => Some(rows.iter().map(|row| row.users).sum()),
        };
        Flushed {
            address: backend.map(|id| id.to_string()),
            users_before: users(&self.before),
            users_after: users(&self.after),
            ended: self.ended.clone(),
            sessions_fixed: self.sessions_fixed,
        }
    }

    /// The effect on each flushed backend. Sessions of all are counted together.
    pub fn of_each(&self, backend: Option<BackendId>) -> Vec<Flushed> {
        let of = |row: &Host| Flushed {
            ended: Ended {
                unconfirmed_proxies: self.ended.unconfirmed_proxies.clone(),
                ..Ended::of(self.ended.reply.clone())
            },
            ..self.of(Some(row.id))
        };
        match backend {
            Some(_) => vec![self.of(backend)],
            None => self.before.iter().map(of).collect(),
        }
    }
}
