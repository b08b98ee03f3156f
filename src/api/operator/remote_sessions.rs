//! Counts the sessions that a kick or a move ends at the other proxies of the ring.

use std::collections::BTreeSet;

use super::conversation::Conversation;
use super::sessions::{Ended, FIRST_PAUSE, STEADY_COUNTS};
use crate::Response;
use crate::requests::{ApiRequest, RingSessions, RingWhy};
use crate::ring_report::{RingReport, RingSession};
use homing_wire::admin::{MAX_LINE, MailSessionRow};

/// One user's sessions at the other proxies, as they were before a command.
pub(super) struct RemoteSessions {
    question: RingSessions,
    sessions: Vec<RingSession>,
    /// The proxies that have not listed all sessions of the user.
    uncounted: BTreeSet<String>,
}

impl RemoteSessions {
    /// Lists the sessions that are to end. `None`: the proxy is alone, or cannot ask the others.
    pub(super) async fn list<C: Conversation>(
        proxy: &mut C,
        user: &str,
        is_to_end: impl Fn(&MailSessionRow) -> bool,
    ) -> Result<Option<RemoteSessions>, C::Fault> {
        let features = proxy.features()?;
        if !features.reads_requests || user.is_empty() {
            return Ok(None);
        }
        let question = RingSessions {
            user: Some(user.to_owned()),
            ..RingSessions::default()
        };
        // A name may fit into the line of a kick, but not into that of a query.
        if ApiRequest::from(question.clone())
            .generic_command()
            .line()
            .len()
            >= MAX_LINE
        {
            return Ok(None);
        }
        let Ok(report) = proxy.typed(question.clone()).await? else {
            return Ok(None);
        };
        let is_alone = report.answered.len() + report.unanswered.len() < 2;
        // The lists lack the sessions at Dovecot's login processes, so an empty one says nothing there.
        if is_alone || !features.is_mail_only && report.sessions.is_empty() {
            return Ok(None);
        }
        // Only for this proxy's name in reports. The operation counts the sessions here by itself.
        let Ok(own) = proxy
            .typed(RingWhy {
                user: question.user.clone(),
                local: true,
            })
            .await?
        else {
            return Ok(None);
        };
        let uncounted = incomplete(&report)
            .filter(|name| !own.answered.contains(name))
            .collect();
        let mut sessions = report.sessions;
        sessions
            .retain(|session| !own.answered.contains(&session.proxy) && is_to_end(&session.row));
        Ok(Some(RemoteSessions {
            question,
            sessions,
            uncounted,
        }))
    }

    /// Adds the sessions that have ended, and those that have survived, to the counts of this proxy.
    pub(super) async fn add_to<C: Conversation>(mut self, ended: &mut Ended, proxy: &mut C) {
        if ended.reply != Response::OK {
            return;
        }
        let mut gone = 0;
        for round in 0..STEADY_COUNTS {
            if self.sessions.is_empty() {
                break;
            }
            proxy.pause(FIRST_PAUSE * round).await;
            // The command is done, whatever comes of this question.
            let Ok(Ok(report)) = proxy.typed(self.question.clone()).await else {
                self.uncounted
                    .extend(self.sessions.drain(..).map(|session| session.proxy));
                break;
            };
            gone += self.remove_ended(&report);
        }
        *ended.sessions_ended.get_or_insert(0) += gone as u64;
        *ended.sessions_survived.get_or_insert(0) += self.sessions.len() as u64;
        ended.uncounted_proxies = Some(Vec::from_iter(self.uncounted));
    }

    /// Returns how many sessions have ended. Those of a silent proxy count neither as ended nor as survived.
    fn remove_ended(&mut self, report: &RingReport) -> usize {
        self.uncounted.extend(incomplete(report));
        self.sessions
            .retain(|session| report.answered.contains(&session.proxy));
        let before = self.sessions.len();
        let live = BTreeSet::from_iter(
            report
                .sessions
                .iter()
                .map(|session| (&session.proxy, &session.row.session)),
        );
        self.sessions
            .retain(|session| live.contains(&(&session.proxy, &session.row.session)));
        before - self.sessions.len()
    }
}

fn incomplete(report: &RingReport) -> impl Iterator<Item = String> {
    let silent = report.unanswered.iter().map(|silent| &silent.proxy);
    silent.chain(&report.truncated).cloned()
}
