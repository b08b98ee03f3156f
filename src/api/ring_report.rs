//! What all proxies of the ring say to one question (docs/protocol/ring-extensions.md, queries).
//!
//! Each proxy makes a report of its own, as JSON. The proxy that asks joins them.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::answer_encoding::decode;
use crate::homes::{HomesReport, ProxyHomes};
use crate::outcome::RingQuery;
use crate::verdict::{TierEvidence, UnknownProxy};
use homing_core::{Mono, Wall};
use homing_wire::admin::{FailureRow, MailSessionRow};
use homing_wire::identity::BackendId;
use homing_wire::ring::{AnswerPart, MemberId};
use homing_wire::traffic::DeliveryRow;

/// How long answers are waited for. A proxy that runs answers within milliseconds for each hop.
pub const ANSWER_TIMEOUT: u64 = 3 * Mono::SECOND;
/// Most sessions in the report of one proxy, as in a page over HTTP.
pub const MAX_SESSIONS: usize = 1000;
/// Most bytes of its rows: room for that many usual sessions.
pub(crate) const MAX_ROW_BYTES: usize = 256 * 1024;
/// Most bytes of that report, with its few other fields.
const MAX_REPORT_BYTES: usize = MAX_ROW_BYTES + 1024;
/// Most bytes of a proxy's settings, once expanded. A file has up to 4 MiB and its variables as much again, ranges are
/// written out, and one table can make four listeners.
const MAX_SETTINGS_BYTES: usize = 32 << 20;
/// What a text says in place of "no session" where Dovecot's login processes may have some.
pub const UNLISTED_SESSIONS: &str = "Sessions at Dovecot's login processes are not listed here: run \
                                     `doveadm proxy list` on those hosts";
/// The name of a proxy without a ring.
const ALONE: &str = "localhost";

/// Sessions and failed logins at the proxies of a ring. Each proxy is named by its ring address and port.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RingReport {
    /// The sessions by proxy; of each the oldest first.
    pub sessions: Vec<RingSession>,
    /// The failed logins by proxy; of each the faults of the tier first, then rejected users.
    pub failures: Vec<RingFailure>,
    /// The last deliveries to the user, if one was named. By proxy; of each the newest first.
    #[serde(default)]
    pub deliveries: Vec<RingDelivery>,
    /// The proxies that have responded.
    pub answered: Vec<String>,
    /// The proxies that have more rows than their responses hold.
    pub truncated: Vec<String>,
    /// The proxies that have not responded.
    pub unanswered: Vec<Unanswered>,
    /// A proxy serves Dovecot's login processes, whose sessions are not listed. Absent if none does.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub serves_dovecot: bool,
    /// The mailboxes of another name that the auth service has chosen for the named user. Absent if none is known.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub mailboxes: BTreeSet<String>,
    /// Some other names that have sessions and the named user's hash, as with a hash without the domain. Absent if none
    /// has, or if a whole domain has one hash.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub other_names: BTreeSet<String>,
    /// The time of the named user's last successful login, with the list of failures. Absent if none is remembered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_login: Option<u64>,
    /// The time since which `failures` is complete. Earlier ones may be only in the log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failures_since: Option<u64>,
    /// Backends that the auth service has named, with their numbers of such sessions. Each proxy adds its own.
    /// Only a question with the limit 0 gets this.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(skip)]
    pub fixed: Vec<(BackendId, u64)>,
}

/// A session at some proxy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RingSession {
    /// The proxy that has the session.
    #[serde(rename = "director")]
    pub proxy: String,
    /// The session.
    #[serde(flatten)]
    pub row: MailSessionRow,
}

/// A failed login at some proxy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RingFailure {
    /// The proxy that has seen the login.
    #[serde(rename = "director")]
    pub proxy: String,
    /// The login.
    #[serde(flatten)]
    pub row: FailureRow,
}

/// A delivery through some proxy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RingDelivery {
    /// The proxy.
    #[serde(rename = "director")]
    pub proxy: String,
    /// The delivery.
    #[serde(flatten)]
    pub row: DeliveryRow,
}

/// A proxy whose response is missing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Unanswered {
    /// The proxy's ring address and port.
    #[serde(rename = "director")]
    pub proxy: String,
    /// Why the proxy has not responded.
    pub reason: NoAnswer,
}

/// Why a proxy has not responded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum NoAnswer {
    /// The proxy is Dovecot's director, as only its neighbours know, or its release lacks the question.
    Unsupported,
    /// The proxy's response has not come in time.
    Timeout,
    /// Parts of its response are lost, or it cannot be read.
    Invalid,
}

/// What reports of the tier call a proxy.
pub fn proxy_name(proxy: MemberId) -> String {
    match proxy.wire_form().port() {
        0 => ALONE.to_owned(),
        _ => proxy.to_string(),
    }
}

/// A proxy of a [`RingReport`], where one without a ring has port 0, as [`proxy_name`] calls it.
pub fn shown_proxy(name: &str) -> &str {
    if name.ends_with(":0") { ALONE } else { name }
}

/// The first rows that fit into `room` as JSON, and whether those are all.
pub(crate) fn fitting<T: Serialize>(
    rows: impl Iterator<Item = T>,
    room: &mut usize,
) -> (Vec<T>, bool) {
    let mut kept = Vec::new();
    for row in rows {
        let length = serde_json::to_vec(&row).map_or(usize::MAX, |it| it.len() + 1);
        let Some(left) = room.checked_sub(length) else {
            return (kept, false);
        };
        *room = left;
        kept.push(row);
    }
    (kept, true)
}

impl RingReport {
    /// The report of one proxy, with at most `limit` sessions.
    pub fn of(
        proxy: MemberId,
        sessions: Vec<MailSessionRow>,
        limit: usize,
        failures: Vec<FailureRow>,
        deliveries: Vec<DeliveryRow>,
    ) -> RingReport {
        let (proxy, mut room) = (proxy.to_string(), MAX_ROW_BYTES);
        let is_within_limit = sessions.len() <= limit;
        let failures = failures.into_iter().map(|row| RingFailure {
            proxy: proxy.clone(),
            row,
        });
        let (failures, has_all_failures) = fitting(failures, &mut room);
        let deliveries = deliveries.into_iter().map(|row| RingDelivery {
            proxy: proxy.clone(),
            row,
        });
        let (deliveries, _) = fitting(deliveries, &mut room);
        let sessions = sessions.into_iter().take(limit).map(|row| RingSession {
            proxy: proxy.clone(),
            // No document has this field.
            row: MailSessionRow {
                is_fixed: false,
                command: None,
                ..row
            },
        });
        let (sessions, has_all_sessions) = fitting(sessions, &mut room);
        let is_whole = is_within_limit && has_all_failures && has_all_sessions;
        RingReport {
            sessions,
            failures,
            deliveries,
            truncated: Vec::from_iter((!is_whole).then(|| proxy.clone())),
            answered: vec![proxy],
            unanswered: Vec::new(),
            serves_dovecot: false,
            mailboxes: BTreeSet::new(),
            other_names: BTreeSet::new(),
            last_login: None,
            failures_since: None,
            fixed: Vec::new(),
        }
    }
}

#[derive(Debug)]
enum Progress {
    /// The index of the next part, and the bytes so far.
    Reading(u32, Vec<u8>),
    Over(Result<Vec<u8>, NoAnswer>),
}

impl Progress {
    fn read<T>(self, parse: fn(&[u8]) -> serde_json::Result<T>) -> Result<T, NoAnswer> {
        match self {
            Progress::Reading(..) => Err(NoAnswer::Timeout),
            Progress::Over(Err(reason)) => Err(reason),
            // It reads queries, but does not know this one.
            Progress::Over(Ok(bytes)) if bytes.is_empty() => Err(NoAnswer::Unsupported),
            Progress::Over(Ok(bytes)) => parse(&bytes).map_err(|_| NoAnswer::Invalid),
        }
    }
}

/// The answers to one query, as far as they have come.
#[derive(Debug)]
pub struct Answers {
    proxies: BTreeMap<MemberId, Progress>,
    /// Most bytes of one answer.
    limit: usize,
}

impl Answers {
    /// `proxies`: all of the ring, each with false if it cannot answer.
    pub fn expect(proxies: &[(MemberId, bool)]) -> Answers {
        let begin = |&(proxy, can_answer): &(MemberId, bool)| match can_answer {
            true => (proxy, Progress::Reading(0, Vec::new())),
            false => (proxy, Progress::Over(Err(NoAnswer::Unsupported))),
        };
        Answers {
            proxies: proxies.iter().map(begin).collect(),
            limit: MAX_REPORT_BYTES,
        }
    }

    /// As [`Answers::expect`], with room for the answers to this query.
    pub fn expect_to(query: &RingQuery, proxies: &[(MemberId, bool)]) -> Answers {
        let mut answers = Answers::expect(proxies);
        if matches!(query, RingQuery::Settings(_)) {
            answers.limit = MAX_SETTINGS_BYTES;
        }
        answers
    }

    /// Takes the next part of an answer. Those of proxies that were not asked are ignored.
    pub fn add(&mut self, part: &AnswerPart) {
        let Some(progress) = self.proxies.get_mut(&part.from) else {
            return;
        };
        let Progress::Reading(next, bytes) = progress else {
            return;
        };
        if part.index != *next || bytes.len() + part.bytes.len() > self.limit {
            *progress = Progress::Over(Err(NoAnswer::Invalid));
            return;
        }
        *next = next.saturating_add(1);
        bytes.extend_from_slice(&part.bytes);
        if part.is_last {
            let json = decode(std::mem::take(bytes), self.limit);
            *progress = Progress::Over(json.ok_or(NoAnswer::Invalid));
        }
    }

    /// Whether nothing more is expected.
    pub fn are_complete(&self) -> bool {
        self.proxies
            .values()
            .all(|it| matches!(it, Progress::Over(_)))
    }

    /// The proxies whose answers are still expected.
    pub fn awaited(&self) -> impl Iterator<Item = MemberId> {
        let awaited = self
            .proxies
            .iter()
            .filter(|(_, progress)| matches!(progress, Progress::Reading(..)));
        awaited.map(|(proxy, _)| *proxy)
    }

    /// As [`Answers::read`], with the names of [`proxy_name`].
    pub(crate) fn of_proxies<T: DeserializeOwned>(self) -> (Vec<(String, T)>, Vec<Unanswered>) {
        let (answers, unanswered) = self.read();
        let named = |(proxy, answer)| (proxy_name(proxy), answer);
        (answers.into_iter().map(named).collect(), unanswered)
    }

    /// The answers that have come, each with its proxy; and the other proxies.
    fn read<T: DeserializeOwned>(self) -> (Vec<(MemberId, T)>, Vec<Unanswered>) {
        let (mut answers, mut unanswered) = (Vec::new(), Vec::new());
        for (proxy, progress) in self.proxies {
            match progress.read(|json| serde_json::from_slice(json)) {
                Ok(answer) => answers.push((proxy, answer)),
                Err(reason) => unanswered.push(Unanswered {
                    proxy: proxy.to_string(),
                    reason,
                }),
            }
        }
        (answers, unanswered)
    }

    /// The input of the verdict. `unreachable`: the proxies that the ring does not hear, and since when.
    pub fn into_evidence(self, unreachable: &BTreeMap<MemberId, Wall>, now: Wall) -> TierEvidence {
        let mut tier = TierEvidence {
            has_deaf_neighbour: self
                .proxies
                .values()
                .any(|progress| matches!(progress, Progress::Over(Err(NoAnswer::Unsupported)))),
            now: now.0,
            ..TierEvidence::default()
        };
        for (id, progress) in self.proxies {
            let proxy = proxy_name(id);
            match progress.read(|json| serde_json::from_slice(json)) {
                Ok(evidence) => tier.proxies.push((proxy, evidence)),
                Err(reason) => {
                    let since = unreachable.get(&id).map(|since| since.0);
                    // The ring cannot tell the release of a proxy that it does not hear.
                    let reason = since.map_or(reason, |_| NoAnswer::Timeout);
                    tier.unknown.push((UnknownProxy { proxy, reason }, since));
                }
            }
        }
        tier
    }

    /// Joins the reports that have come, and names the other proxies.
    pub fn into_report(self) -> RingReport {
        let (reports, unanswered) = self.read::<RingReport>();
        let mut all = RingReport {
            unanswered,
            ..RingReport::default()
        };
        for (proxy, report) in reports {
            all.sessions.extend(report.sessions);
            all.failures.extend(report.failures);
            all.deliveries.extend(report.deliveries);
            all.mailboxes.extend(report.mailboxes);
            all.other_names.extend(report.other_names);
            all.serves_dovecot |= report.serves_dovecot;
            all.last_login = all.last_login.max(report.last_login);
            all.failures_since = all.failures_since.max(report.failures_since);
            all.fixed.extend(report.fixed);
            if !report.truncated.is_empty() {
                all.truncated.push(proxy.to_string());
            }
            all.answered.push(proxy.to_string());
        }
        all
    }

    /// Joins the answers to a question about homes, and names the proxies that have not responded.
    pub fn into_homes(self) -> HomesReport {
        let (answers, unanswered) = self.of_proxies();
        let named = |(proxy, answer)| ProxyHomes { proxy, ..answer };
        HomesReport {
            proxies: answers.into_iter().map(named).collect(),
            unanswered,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use homing_wire::ring::QueryId;

    fn proxy(last: u8) -> MemberId {
        let ip = [10, 0, 0, last].into();
        MemberId::new(ip, 9090)
    }

    fn parts(from: MemberId, json: &[u8]) -> Vec<AnswerPart> {
        let (asker, count) = (proxy(1), json.len().div_ceil(800));
        let part = |(index, bytes): (usize, &[u8])| AnswerPart {
            id: QueryId { asker, number: 7 },
            from,
            index: index as u32,
            is_last: index + 1 == count,
            bytes: bytes.to_vec(),
        };
        json.chunks(800).enumerate().map(part).collect()
    }

    #[test]
    fn an_empty_answer_is_that_of_an_older_homing() {
        let mut answers = Answers::expect(&[(proxy(2), true)]);
        let mut part = parts(proxy(2), b" ").remove(0);
        part.bytes.clear();
        answers.add(&part);
        let obstacle = answers.into_homes().unsupported().expect("an obstacle");
        assert!(
            obstacle
                .to_string()
                .contains("10.0.0.2:9090 is Dovecot's director")
        );
    }

    #[test]
    fn answers_are_bounded_and_each_missing_one_has_its_reason() {
        let row = FailureRow {
            user: "\u{1}".repeat(200),
            ..FailureRow::default()
        };
        let report = RingReport::of(proxy(1), Vec::new(), 0, vec![row; 512], Vec::new());
        assert!((100..512).contains(&report.failures.len()));
        let json = serde_json::to_vec(&report).expect("JSON");
        let mut answers = Answers::expect(&[1, 2, 3, 4, 5].map(|it| (proxy(it), it != 5)));
        let mut with_gap = parts(proxy(2), &json);
        with_gap.remove(1);
        let too_long = parts(proxy(3), &[json.clone(), vec![b' '; 4096]].concat());
        let stranger = parts(proxy(9), &json);
        let all = [parts(proxy(1), &json), with_gap, too_long, stranger];
        all.iter().flatten().for_each(|part| answers.add(part));
        assert!(!answers.are_complete());
        let joined = answers.into_report();
        assert_eq!(joined.failures, report.failures);
        assert_eq!(joined.answered, ["10.0.0.1:9090"]);
        assert_eq!(joined.truncated, joined.answered);
        let reasons: Vec<_> = joined.unanswered.iter().map(|it| it.reason).collect();
        use NoAnswer::{Invalid, Timeout, Unsupported};
        assert_eq!(reasons, [Invalid, Invalid, Timeout, Unsupported]);
    }
}
