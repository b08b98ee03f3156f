//! Whether a user can log in, and all that the tier knows of the user: `homing user show`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::why::ExplainUser;
use super::{Conversation, Operation};
use crate::documents::Why;
use crate::http::{Arguments, Document, Problem};
use crate::plan::ListTooLarge;
use crate::requests::{ApiError, RingWhy};
use crate::ring_report::{RingFailure, RingReport, UNLISTED_SESSIONS, shown_proxy};
use homing_core::Wall;
use homing_core::words::{counted, rough_duration};
use homing_mail::routed::RoutedProtocol;
use homing_wire::admin::LOCKED_OUT;

/// Gathers all that a [`UserSummary`] rests on.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ShowUser {
    /// The user, and the tags to explain.
    pub explain: ExplainUser,
    /// Asks only this proxy.
    pub local: bool,
}

/// The reply to [`ShowUser`].
#[derive(Debug, Serialize, Deserialize)]
pub struct UserFindings {
    /// Where the user is and why, under each tag.
    pub places: Result<Vec<Why>, ListTooLarge>,
    /// The user's sessions, failures and deliveries.
    pub report: Result<RingReport, ApiError>,
}

impl Operation for ShowUser {
    type Reply = UserFindings;

    async fn run<C: Conversation>(&self, proxy: &mut C) -> Result<Self::Reply, C::Fault> {
        let places = self.explain.run(proxy).await?;
        let question = RingWhy {
            user: Some(self.explain.user.clone()),
            local: self.local,
        };
        let report = proxy.typed(question).await?;
        Ok(UserFindings { places, report })
    }

    fn document(&self, found: UserFindings, args: &Arguments) -> Result<Document, Problem> {
        let summary = UserSummary::new(&self.explain.user, found.places?, found.report?, args.now);
        Document::new(&summary)
    }
}

impl ShowUser {
    pub(crate) fn read(args: &Arguments) -> Result<Self, Problem> {
        Ok(ShowUser {
            explain: ExplainUser::read(args)?,
            local: args.flag("local")?,
        })
    }
}

/// A user in the tier.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct UserSummary {
    /// In a sentence or two: whether the user is logged in, and if not, what is known of the cause.
    pub answer: String,
    /// The answer for a terminal: the last login or a failed delivery comes first.
    #[serde(skip)]
    pub headline: String,
    /// Where the user is and why, under each tag.
    pub places: Vec<Why>,
    /// The user's sessions, failures and deliveries at all proxies.
    #[serde(flatten)]
    pub report: RingReport,
}

impl UserSummary {
    /// `user`: the name as the operator has typed it.
    pub fn new(user: &str, places: Vec<Why>, report: RingReport, now: Wall) -> UserSummary {
        let state = Some(state(user, &places, &report));
        let login = login_sentence(&report, now);
        let unknown = unknown_failures_sentence(&report, now);
        let mut attacks = places.iter().filter_map(|place| place.attack.as_ref());
        let attack = attacks.any(|attack| attack.is_slowed).then(|| {
            "The account is under a brute force attack, so logins from new addresses are slowed.".to_owned()
        });
        let delivery = failed_delivery_sentence(&report, now);
        let mailbox = mailbox_sentence(user, &report);
        let answer = [
            state.clone(),
            login.clone(),
            attack.clone(),
            mailbox.clone(),
            unknown.clone(),
        ];
        let headline = [login, attack, delivery, state, mailbox, unknown];
        UserSummary {
            answer: Vec::from_iter(answer.into_iter().flatten()).join(" "),
            headline: Vec::from_iter(headline.into_iter().flatten()).join(" "),
            places,
            report,
        }
    }
}

pub(super) fn is_login(protocol: &str) -> bool {
    RoutedProtocol::of(protocol).is_none()
}

fn state(user: &str, places: &[Why], report: &RingReport) -> String {
    let home = places.iter().find_map(|place| place.home.as_ref());
    if let Some(why) = home.and_then(|home| home.suspension.as_ref()) {
        return format!("{user} cannot log in: the user is suspended: {why}.");
    }
    if home.is_some_and(|home| home.lacks_domain) {
        return format!(
            "{user} cannot log in: names without a domain are refused until the settings say what they mean. \
             See docs/guides/user-names.md."
        );
    }
    if let Some(problem) = home
        .filter(|home| !home.auth_may_override)
        .and_then(|home| home.problem())
    {
        return format!("{user} cannot log in: {problem}.");
    }
    let is_locked_out = |place: &&Why| place.extra.iter().any(|(name, _)| name == LOCKED_OUT);
    let locked_out = places.iter().find(is_locked_out);
    if let Some(backend) =
        locked_out.and_then(|place| place.current.as_ref().or(place.hashed.as_ref()))
    {
        return format!(
            "{user} cannot log in: the user must stay at backend {backend}, which is disabled. See `homing status`."
        );
    }
    let logins = report
        .sessions
        .iter()
        .map(|session| &session.row)
        .filter(|row| is_login(&row.protocol));
    let mut backends = Vec::from_iter(logins.map(|row| row.backend.to_string()));
    let sessions = counted(backends.len(), "session");
    backends.sort();
    backends.dedup();
    let next = Vec::from_iter(
        places
            .iter()
            .filter_map(|place| place.current.as_deref().or(place.hashed.as_deref())),
    );
    match (backends.as_slice(), next.as_slice()) {
        ([], []) => format!("{user} cannot log in: no backend is in service for the user."),
        ([], next) => without_session(user, next, report),
        _ => format!(
            "{user} is logged in: {sessions} on backend {}.",
            backends.join(" and ")
        ),
    }
}

/// Claims no more than the proxies have seen. `next`: the backend of the next login, under each tag.
fn without_session(user: &str, next: &[&str], report: &RingReport) -> String {
    let place = if report.unanswered.is_empty() {
        ""
    } else {
        " at the proxies that have responded"
    };
    let next = match next {
        [backend] => format!("The next login goes to backend {backend}."),
        _ => "The backend of the next login depends on the user's tag.".to_owned(),
    };
    if report.serves_dovecot {
        format!("Homing has no session of {user}{place}. {next} {UNLISTED_SESSIONS}.")
    } else {
        format!("{user} has no session{place}. {next}")
    }
}

/// `None`: the auth service has not replaced the name, as far as the proxies have seen.
fn mailbox_sentence(user: &str, report: &RingReport) -> Option<String> {
    let mailboxes = Vec::from_iter(report.mailboxes.iter().map(String::as_str)).join(" and ");
    (!mailboxes.is_empty()).then(|| {
        format!("The auth service gives {user} the mailbox {mailboxes}, which has its own placement and suspension.")
    })
}

/// The last failed login, or the success that has followed it. `None`: the user's sessions say enough.
fn login_sentence(report: &RingReport, now: Wall) -> Option<String> {
    let failure = last_failed_login(report)?;
    Some(
        match report.last_login.filter(|&at| at > failure.row.last) {
            Some(at) => format!(
                "The last login succeeded {} ago, after a failed one.",
                rough_duration(now.0.saturating_sub(at))
            ),
            None => failure_sentence(failure, now),
        },
    )
}

/// For a user of whom no login is known: the list of failures is short, so the user may have tried all the same.
fn unknown_failures_sentence(report: &RingReport, now: Wall) -> Option<String> {
    let is_unseen = report.failures.is_empty() && report.sessions.is_empty();
    let since = report.failures_since.filter(|_| is_unseen)?;
    Some(format!(
        "No failed login is known from the last {}; older failures are only in the log.",
        rough_duration(now.0.saturating_sub(since))
    ))
}

/// The newest one, unless a session has begun after it.
fn last_failed_login(report: &RingReport) -> Option<&RingFailure> {
    let failures = report
        .failures
        .iter()
        .filter(|failure| is_login(&failure.row.protocol));
    let last = failures.max_by_key(|failure| failure.row.last)?;
    let mut logins = report
        .sessions
        .iter()
        .filter(|session| is_login(&session.row.protocol));
    logins
        .all(|session| session.row.since <= last.row.last)
        .then_some(last)
}

fn failure_sentence(failure: &RingFailure, now: Wall) -> String {
    let ago = rough_duration(now.0.saturating_sub(failure.row.last));
    format!(
        "A login failed {ago} ago at proxy {}: {}.",
        shown_proxy(&failure.proxy),
        failure.row.text
    )
}

/// `None`: the last delivery has succeeded, or there was none.
fn failed_delivery_sentence(report: &RingReport, now: Wall) -> Option<String> {
    let oldest_first = report.deliveries.iter().rev().map(|delivery| &delivery.row);
    let last = oldest_first
        .max_by_key(|row| row.at)
        .filter(|row| row.result != "ok")?;
    let ago = rough_duration(now.0.saturating_sub(last.at));
    Some(format!(
        "The last delivery failed {ago} ago: {}.",
        last.detail.trim_end_matches('.')
    ))
}
