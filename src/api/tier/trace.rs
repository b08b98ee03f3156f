//! The dialogues of one user at all proxies. A caller starts a trace, and then reads it several times a second.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ring_report::{MAX_ROW_BYTES, Unanswered, fitting};
use homing_wire::audit::AdminClient;
use homing_wire::trace::TraceLine;

/// Begins a trace. It ends after 15 minutes, or when it has not been read for 8 s.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StartTrace {
    /// The login name, however it is typed.
    pub user: String,
    /// Also show the arguments of commands and the text of responses. The ring must have TLS, unless `local` is true.
    #[serde(default)]
    pub arguments: bool,
    /// Trace only at this proxy.
    #[serde(default)]
    pub local: bool,
}

/// A trace that has begun.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TraceStarted {
    /// The id by which the trace is read, at this proxy. The other proxies begin with the first read.
    pub id: String,
    /// After how many seconds the trace ends.
    pub seconds: u64,
}

/// Takes the lines since the last read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ReadTrace {
    /// The id from the reply that has begun the trace.
    pub id: String,
}

/// A read on the ring. It has the whole trace command, so a proxy that has just started needs no earlier query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceQuery {
    /// The trace.
    pub id: u64,
    /// What the operator has asked for.
    pub order: StartTrace,
    /// Who that is, for the logs.
    pub operator: AdminClient,
}

/// One proxy's answer to a read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProxyTrace {
    lines: Vec<TraceLine>,
    lost: u64,
    /// Why the proxy has no lines, or no arguments.
    problem: Option<String>,
}

impl ProxyTrace {
    /// Lines for which an answer has no room count as lost.
    pub fn new(lines: Vec<TraceLine>, lost: u64, problem: Option<String>) -> ProxyTrace {
        let (all, mut room) = (lines.len(), MAX_ROW_BYTES);
        let (lines, _) = fitting(lines.into_iter(), &mut room);
        let lost = lost + (all - lines.len()) as u64;
        ProxyTrace {
            lines,
            lost,
            problem,
        }
    }
}

/// A line at some proxy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TierTraceLine {
    /// The proxy.
    pub proxy: String,
    /// The line.
    #[serde(flatten)]
    pub line: TraceLine,
}

/// What has happened since the last read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TraceReport {
    /// The lines, oldest first.
    pub lines: Vec<TierTraceLine>,
    /// Lines that were dropped, since they came faster than they were read.
    pub lost: u64,
    /// Why a proxy sends no lines, or no arguments.
    pub problems: Vec<String>,
    /// The proxies that have not responded. Their lines may be missing.
    pub unanswered: Vec<Unanswered>,
}

impl TraceReport {
    /// Joins the answers of the proxies.
    pub fn join(answers: Vec<(String, ProxyTrace)>, unanswered: Vec<Unanswered>) -> TraceReport {
        let mut report = TraceReport {
            unanswered,
            ..TraceReport::default()
        };
        for (proxy, answer) in answers {
            report.lost = report.lost.saturating_add(answer.lost);
            report.problems.extend(
                answer
                    .problem
                    .map(|problem| format!("proxy {proxy}: {problem}")),
            );
            let lines = answer.lines.into_iter();
            report.lines.extend(lines.map(|line| TierTraceLine {
                proxy: proxy.clone(),
                line,
            }));
        }
        report.lines.sort_by_key(|line| line.line.at_us);
        report
    }
}
