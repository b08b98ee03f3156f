//! Counts the sessions that a kick or a move ends at the other proxies of the ring.

use std::collections::BTreeSet;

use super::conversation::Conversation;
use super::sessions::{Ended, FIRST_PAUSE, STEADY_COUNTS};
use crate::Response;
use crate::requests::{ApiRequest, RingSessions};
use crate::ring_report::{RingReport, RingSession};
use homing_wire::admin::{Command, MAX_LINE, MailSessionRow, Peer};
use homing_wire::ring::MemberId;

/// One user's sessions at the other proxies, as they were before a command.
pub(super) struct RemoteSessions {
    question: RingSessions,
    /// The proxy that was asked. The operation counts the sessions there by itself.
    own: String,
    sessions: Vec<RingSession>,
    /// The proxies that have not listed all sessions of the user.
    uncounted: BTreeSet<String>,
}

/// What the ring knows of a user before a command.
#[derive(Default)]
pub(super) struct SessionsBefore {
    /// `None`: the proxy is alone, or cannot ask the others.
    pub remote: Option<RemoteSessions>,
    /// See [`RingReport::mailboxes`].
    pub mailboxes: BTreeSet<String>,
    /// See [`RingReport::other_names`].
    pub other_names: BTreeSet<String>,
}

impl SessionsBefore {
    /// Asks all proxies, and keeps the sessions that are to end.
    pub(super) async fn list<C: Conversation>(
        proxy: &mut C,
        user: &str,
        is_to_end: impl Fn(&MailSessionRow) -> bool,
    ) -> Result<SessionsBefore, C::Fault> {
        if !proxy.features()?.is_homing || user.is_empty() {
            return Ok(SessionsBefore::default());
        }
        let question = RingSessions {
            user: Some(user.to_owned()),
            ..RingSessions::default()
        };
        // A name may fit into the line of a kick, but not into that of a query.
        if ApiRequest::from(question.clone()).command().line().len() >= MAX_LINE {
            return Ok(SessionsBefore::default());
        }
        let Ok(mut report) = proxy.typed(question.clone()).await? else {
            return Ok(SessionsBefore::default());
        };
        Ok(SessionsBefore {
            mailboxes: std::mem::take(&mut report.mailboxes),
            other_names: std::mem::take(&mut report.other_names),
            remote: RemoteSessions::of(proxy, question, report, is_to_end).await?,
        })
    }
}

impl RemoteSessions {
    async fn of<C: Conversation>(
        proxy: &mut C,
        question: RingSessions,
        report: RingReport,
        is_to_end: impl Fn(&MailSessionRow) -> bool,
    ) -> Result<Option<RemoteSessions>, C::Fault> {
        let is_alone = report.answered.len() + report.unanswered.len() < 2;
        // The lists lack the sessions at Dovecot's login processes, so an empty one says nothing there.
        if is_alone || !proxy.features()?.is_mail_only && report.sessions.is_empty() {
            return Ok(None);
        }
        let Some(own) = own_name(proxy)
            .await?
            .filter(|own| report.answered.contains(own))
        else {
            return Ok(None);
        };
        let uncounted = incomplete(&report).collect();
        let mut sessions = report.sessions;
        sessions.retain(|session| session.proxy != own && is_to_end(&session.row));
        Ok(Some(RemoteSessions {
            question,
            own,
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
        self.uncounted.remove(&self.own);
        ended.uncounted_proxies = Some(Vec::from_iter(self.uncounted));
    }

    /// Returns how many sessions have ended. Only a complete list shows that: a session that is missing from a
    /// truncated one, or whose proxy is silent, counts neither as ended nor as survived.
    fn remove_ended(&mut self, report: &RingReport) -> usize {
        self.uncounted.extend(incomplete(report));
        let live = BTreeSet::from_iter(
            report
                .sessions
                .iter()
                .map(|session| (&session.proxy, &session.row.session)),
        );
        self.sessions
            .extract_if(.., |session| {
                !live.contains(&(&session.proxy, &session.row.session))
            })
            .filter(|missing| {
                report.answered.contains(&missing.proxy)
                    && !report.truncated.contains(&missing.proxy)
            })
            .count()
    }
}

/// What reports call the proxy that is asked.
async fn own_name<C: Conversation>(proxy: &mut C) -> Result<Option<String>, C::Fault> {
    let peers: Vec<Peer> = proxy.rows(&Command::DirectorList { tls: false }).await?;
    let own = peers.iter().find(|peer| peer.kind == "self");
    Ok(own.and_then(|peer| Some(MemberId::new(peer.address?, peer.port?).to_string())))
}

fn incomplete(report: &RingReport) -> impl Iterator<Item = String> {
    let silent = report.unanswered.iter().map(|silent| &silent.proxy);
    silent.chain(&report.truncated).cloned()
}

#[test]
fn only_a_complete_list_shows_that_a_session_has_ended() {
    let session = |proxy: &str, id: &str| -> RingSession {
        let json = serde_json::json!({
            "director": proxy, "session": id, "user": "ann", "protocol": "imap", "client": "10.0.0.1",
            "backend": "10.2.0.1", "since": 0, "idle_seconds": 0, "bytes_to_backend": 0, "bytes_to_client": 0,
            "tls": false,
        });
        serde_json::from_value(json).expect("a session")
    };
    let mut remote = RemoteSessions {
        question: RingSessions::default(),
        own: "own".to_owned(),
        sessions: vec![
            session("whole", "a"),
            session("cut", "b"),
            session("cut", "c"),
            session("silent", "d"),
        ],
        uncounted: BTreeSet::new(),
    };
    let report = RingReport {
        sessions: vec![session("cut", "b")],
        answered: vec!["whole".to_owned(), "cut".to_owned()],
        truncated: vec!["cut".to_owned()],
        ..RingReport::default()
    };
    assert_eq!(remote.remove_ended(&report), 1);
    assert_eq!(remote.sessions, report.sessions);
    assert!(remote.uncounted.contains("cut"));
}
