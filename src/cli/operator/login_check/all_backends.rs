//! `--all-backends`: a test account visits the other backends of its tag, by moves of the ring.
//!
//! A move ends the user's sessions at all proxies before the next login, so the mailbox is never open twice.

use std::thread::sleep;
use std::time::Duration;

use super::listeners::MailListener;
use super::logins::{Logins, note};
use super::recipient::Recipient;
use super::verdict::Verdict;
use crate::operator::connection::client::Client;
use crate::operator::connection::source::Source;
use crate::operator::display::output;
use crate::operator::failure::Failure;
use homing_api::Response;
use homing_api::operator::users::MoveUser;
use homing_api::requests::RingSessions;
use homing_wire::admin::{Host, PairRole, Reply};
use homing_wire::identity::BackendId;

/// How often a move is tried while the one before is under way.
const MOVE_ATTEMPTS: usize = 120;
const MOVE_PAUSE: Duration = Duration::from_millis(250);

const SHARE_STORAGE: &str = "  fix: the backends of a tag must see the same mail storage: check their mounts. Servers \
    with their own disks need a user map, see docs/guides/local-disks.md\n";

/// Refuses if the moves might end the session of a real user. Returns the user's hash.
pub(super) fn admit(source: &Source<'_>, admin: &mut Client, user: &str) -> Result<u32, Failure> {
    let template = source.template()?;
    let [ann, ben] = ["ann@example.org", "ben@example.org"]
        .map(|name| template.hash(name.as_bytes(), &mut Vec::new()));
    if ann == ben {
        return Err(Failure::usage(
            "--all-backends: with this director_username_hash a move takes the whole domain along. Leave the option \
             out, and test a user of each backend",
        ));
    }
    require_no_sessions(admin, user)?;
    source.hash(admin, user)
}

/// Every proxy must say that the user has none.
fn require_no_sessions(admin: &mut Client, user: &str) -> Result<(), Failure> {
    let question = RingSessions {
        user: Some(user.to_owned()),
        ..RingSessions::default()
    };
    let report = admin.call(question)?.map_err(Failure::temporary)?;
    let shown = output::safe(user);
    if let Some(silent) = report.unanswered.first() {
        return Err(Failure::temporary(format!(
            "--all-backends: the proxy {} has not said whether {shown} has sessions. See `homing proxy list`",
            silent.proxy
        )));
    }
    match report.sessions.is_empty() {
        true => Ok(()),
        false => Err(Failure::temporary(format!(
            "--all-backends: {shown} has sessions, which the moves would end. Use a test account"
        ))),
    }
}

/// The backends that are visited after the user's own.
pub(super) struct Tour {
    /// The user's hash.
    hash: u32,
    own: BackendId,
    pub others: Vec<BackendId>,
}

impl Tour {
    /// Plans the visits after the logins at the user's own backend, and names the backends that are left out. `None`:
    /// the user cannot be moved, and the output says why.
    pub fn plan(logins: &mut Logins<'_>, hash: u32) -> Result<Option<Tour>, Failure> {
        let backends = logins.admin.hosts()?;
        let session = logins.last_session.as_ref().filter(|row| !row.is_fixed);
        let own = session.and_then(|row| backends.iter().find(|backend| backend.id == row.backend));
        let Some(own) = own else {
            let why = "--all-backends: the ring does not choose this user's backend, so no other one is tested";
            return logins.report(Verdict::Unknown, why).map(|()| None);
        };
        if let Some(renamed) = session.filter(|row| !row.user.eq_ignore_ascii_case(logins.user)) {
            let why = format!(
                "--all-backends needs the name that the auth service gives: {}",
                renamed.user
            );
            return logins.report(Verdict::Unknown, &why).map(|()| None);
        }
        let mut others = Vec::new();
        for backend in backends.iter().filter(|backend| backend.id != own.id) {
            match obstacle(backend, own) {
                None => others.push(backend.id),
                Some(why) => logins.skip(&format!("backend {}", backend.id), why)?,
            }
        }
        Ok(Some(Tour {
            hash,
            own: own.id,
            others,
        }))
    }

    /// Tries both passwords and the `recipient` at each backend, moves the user back, and compares the INBOXes.
    pub fn make(
        &self,
        logins: &mut Logins<'_>,
        listeners: &[MailListener],
        recipient: Option<&Recipient<'_>>,
    ) -> Result<(), Failure> {
        if self.others.is_empty() {
            return Ok(());
        }
        output::print(&format!(
            "note: if this is interrupted, move the user back to backend {} with `homing user move`\n",
            self.own
        ))?;
        for &backend in &self.others {
            if move_user(logins, self.hash, backend)?
                && logins.try_right_password(listeners, Some(backend))?
            {
                if let Some(recipient) = recipient {
                    recipient.test(logins)?;
                }
                logins.try_wrong_password(listeners, Some(backend))?;
            }
        }
        move_user(logins, self.hash, self.own)?;
        compare_inboxes(logins)
    }
}

/// A Dovecot without its mount may create an empty INBOX, which has a new UIDVALIDITY.
fn compare_inboxes(logins: &mut Logins<'_>) -> Result<(), Failure> {
    let seen = &logins.uid_validities;
    if seen.len() < 2 {
        return note(
            "the INBOXes are not compared: IMAP has not shown a UIDVALIDITY at two backends",
        );
    }
    if seen.values().min() == seen.values().max() {
        let text = format!("INBOX has one UIDVALIDITY at {} backends", seen.len());
        return logins.report(Verdict::Passed, &text);
    }
    let each = Vec::from_iter(
        seen.iter()
            .map(|(backend, value)| format!("{value} at {backend}")),
    );
    let text = format!("the UIDVALIDITY of INBOX differs: {}", each.join(", "));
    logins.report(Verdict::Failed, &text)?;
    output::print(SHARE_STORAGE)
}

/// Why a user of `own` must not visit `backend`. A backend with weight 0 may be tested before it gets users.
fn obstacle(backend: &Host, own: &Host) -> Option<&'static str> {
    if backend.tag != own.tag {
        Some("it has another tag. Use a test account of that tag")
    } else if backend.down {
        Some("it is down")
    } else {
        (!PairRole::serves(backend.role)).then_some("it does not serve its tag now")
    }
}

/// Returns whether the user is at `backend` now. Otherwise the output says why not.
fn move_user(logins: &mut Logins<'_>, hash: u32, backend: BackendId) -> Result<bool, Failure> {
    let request = MoveUser {
        user: logins.user.to_owned(),
        hash,
        backend,
        graceful: None,
        counts: false,
        dry_run: false,
    };
    let mut reply = Response::Status(Reply::TryAgain);
    for _ in 0..MOVE_ATTEMPTS {
        reply = logins.admin.run(&request)?.ended.reply;
        match reply {
            Response::OK => return Ok(true),
            Response::Status(Reply::TryAgain) => sleep(MOVE_PAUSE),
            _ => break,
        }
    }
    let user = logins.user;
    let why = reply.text();
    let text = format!("{user} cannot be moved to backend {backend}: {why}");
    logins.report(Verdict::Unknown, &text).map(|()| false)
}
