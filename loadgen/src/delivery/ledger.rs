//! Which mails of a mixed day were sent, acknowledged, noticed in IDLE, and found in their mailboxes afterwards.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

pub(crate) use super::message::RunId;

/// What has become of the mails of a mixed day. A mail counts once for each of its recipients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct Arrivals {
    /// Mails that the target has acknowledged.
    pub acknowledged: u64,
    /// Those among them that were in their INBOX exactly once.
    pub found: u64,
    /// Acknowledged mails that were not in their INBOX.
    pub missing: u64,
    /// Mails that were in their INBOX more than once.
    pub duplicated: u64,
    /// Mails that were in the INBOX of a user who was not their recipient.
    pub misdelivered: u64,
    /// Mails that were in their INBOX, but of which a session in IDLE was never told.
    pub unnoticed: u64,
    /// Acknowledged mails whose INBOX could not be read.
    pub unchecked: u64,
    /// Mails that were in their INBOX without an acknowledgement. An MTA would send them again.
    pub unacknowledged: u64,
    /// Mails that the generator has deleted.
    pub deleted: u64,
}

impl Arrivals {
    /// The counts that fail a run, each with what it means.
    pub fn faults(&self) -> [(&'static str, u64); 5] {
        [
            (
                "acknowledged mails missing from their mailbox",
                self.missing,
            ),
            ("mails that appeared twice", self.duplicated),
            ("mails in another user's mailbox", self.misdelivered),
            (
                "mails that a session in IDLE was not told of",
                self.unnoticed,
            ),
            ("mails whose mailbox could not be checked", self.unchecked),
        ]
    }

    /// Whether mails of the run are, or may be, still in the mailboxes.
    pub fn has_leftovers(&self) -> bool {
        let seen = self.found + 2 * self.duplicated + self.misdelivered + self.unacknowledged;
        self.unchecked > 0 || self.deleted < seen
    }

    /// The sum of the faults.
    pub fn total_faults(&self) -> u64 {
        self.faults().iter().map(|(_, count)| count).sum()
    }
}

/// `UIDVALIDITY` and `UIDNEXT` of a mailbox. Later mails have at least that UID, while the validity lasts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Uids {
    pub(crate) validity: u32,
    pub(crate) next: u32,
}

struct Mail {
    began: u64,
    /// The further recipients are the users after this one.
    first_recipient: u32,
    /// The acknowledgement is only that of a queue.
    is_queued: bool,
}

/// A mail at one of its recipients.
#[derive(Clone, Copy, Default)]
struct Copy {
    is_acknowledged: bool,
    /// The recipient's sessions in IDLE when the mail was sent.
    watchers: u8,
    notices: u8,
    found: u8,
}

#[derive(Clone, Copy, Default)]
struct Inbox {
    watchers: u8,
    has_mail: bool,
    is_checked: bool,
    /// The UIDs before the user's first mail.
    before: Option<Uids>,
}

struct Entries {
    recipients: u32,
    mails: Vec<Mail>,
    /// Each mail has `recipients` of them.
    copies: Vec<Copy>,
    inboxes: Vec<Inbox>,
    /// No copy before this one is awaited any more.
    first_awaited: usize,
    misdelivered: u64,
    deleted: u64,
}

impl Entries {
    fn users(&self) -> u32 {
        self.inboxes.len() as u32
    }

    fn copy(&mut self, number: u64, user: u32) -> Option<&mut Copy> {
        let mail = self.mails.get(usize::try_from(number).ok()?)?;
        let position = (user + self.users() - mail.first_recipient) % self.users();
        let at = number as usize * self.recipients as usize + position as usize;
        self.copies
            .get_mut(at)
            .filter(|_| position < self.recipients)
    }

    fn mail_and_inbox(&self, copy: usize) -> (&Mail, &Inbox) {
        let mail = &self.mails[copy / self.recipients as usize];
        let position = (copy % self.recipients as usize) as u32;
        let user = (mail.first_recipient + position) % self.users();
        (mail, &self.inboxes[user as usize])
    }

    /// Sessions that were lost meanwhile owe no notice.
    fn lacks_notice(&self, copy: usize) -> bool {
        let (
            Copy {
                watchers, notices, ..
            },
            (_, inbox),
        ) = (self.copies[copy], self.mail_and_inbox(copy));
        notices < watchers.min(inbox.watchers)
    }

    fn is_awaited(&self, copy: usize) -> bool {
        let may_be_queued = self.mail_and_inbox(copy).0.is_queued && self.copies[copy].notices == 0;
        self.copies[copy].is_acknowledged && (may_be_queued || self.lacks_notice(copy))
    }
}

/// The mails of a mixed day, shared by its senders and its sessions.
pub(crate) struct Ledger {
    pub(crate) run: RunId,
    entries: Mutex<Entries>,
    /// Threads whose sessions are all in IDLE, or have failed.
    ready_threads: AtomicU32,
    is_closed: AtomicBool,
}

impl Ledger {
    /// Each mail has `recipients` of the `users`.
    pub(crate) fn new(users: u32, recipients: u32) -> Self {
        Self {
            run: RunId::new(),
            entries: Mutex::new(Entries {
                recipients,
                mails: Vec::new(),
                copies: Vec::new(),
                inboxes: vec![Inbox::default(); users as usize],
                first_awaited: 0,
                misdelivered: 0,
                deleted: 0,
            }),
            ready_threads: AtomicU32::new(0),
            is_closed: AtomicBool::new(false),
        }
    }

    /// The sessions of one more thread are ready for mail.
    pub(crate) fn add_ready_thread(&self) {
        self.ready_threads.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn ready_threads(&self) -> u32 {
        self.ready_threads.load(Ordering::Relaxed)
    }

    /// A mail is about to be sent. Returns its number.
    pub(super) fn begin(&self, first_recipient: u32, is_queued: bool, began: u64) -> u64 {
        let entries = &mut *self.entries.lock();
        for position in 0..entries.recipients {
            let user = (first_recipient + position) % entries.users();
            let inbox = &mut entries.inboxes[user as usize];
            inbox.has_mail = true;
            entries.copies.push(Copy {
                watchers: inbox.watchers,
                ..Copy::default()
            });
        }
        entries.mails.push(Mail {
            began,
            first_recipient,
            is_queued,
        });
        entries.mails.len() as u64 - 1
    }

    /// The target has acknowledged a mail for this recipient.
    pub(super) fn acknowledge(&self, number: u64, user: u32) {
        if let Some(copy) = self.entries.lock().copy(number, user) {
            copy.is_acknowledged = true;
        }
    }

    /// A session is in IDLE, in an INBOX that had these UIDs when it was opened.
    pub(super) fn watch(&self, user: u32, uids: Uids) {
        let inbox = &mut self.entries.lock().inboxes[user as usize];
        inbox.watchers += 1;
        if !inbox.has_mail {
            inbox.before.get_or_insert(uids);
        }
    }

    /// A session that was in IDLE is lost.
    pub(super) fn unwatch(&self, user: u32) {
        self.entries.lock().inboxes[user as usize].watchers -= 1;
    }

    /// A session has been told of a mail. Returns when that was sent, if it is for this user.
    pub(super) fn notice(&self, number: u64, user: u32) -> Option<u64> {
        let mut entries = self.entries.lock();
        let copy = entries.copy(number, user)?;
        copy.notices = copy.notices.saturating_add(1);
        Some(entries.mails[number as usize].began)
    }

    /// Whether an acknowledged mail may still be on its way to a mailbox or a session. Call it after the last delivery.
    pub(crate) fn awaits_mail(&self) -> bool {
        let mut entries = self.entries.lock();
        let rest = entries.first_awaited..entries.copies.len();
        let first = rest.into_iter().find(|copy| entries.is_awaited(*copy));
        entries.first_awaited = first.unwrap_or(entries.copies.len());
        first.is_some()
    }

    /// No mail is sent or awaited any more.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Relaxed)
    }

    /// The lowest UID that a mail of this run can have in a user's INBOX.
    pub(super) fn first_uid(&self, user: u32, validity: u32) -> u32 {
        let before = self.entries.lock().inboxes[user as usize].before;
        let before = before.filter(|before| before.validity == validity);
        before.map_or(1, |before| before.next)
    }

    /// A user's INBOX has been read to its end, and has the mails with these numbers.
    pub(super) fn check(&self, user: u32, numbers: impl Iterator<Item = u64>) {
        let mut entries = self.entries.lock();
        entries.inboxes[user as usize].is_checked = true;
        for number in numbers {
            match entries.copy(number, user) {
                Some(copy) => copy.found = copy.found.saturating_add(1),
                None => entries.misdelivered += 1,
            }
        }
    }

    pub(super) fn count_deleted(&self, count: usize) {
        self.entries.lock().deleted += count as u64;
    }

    pub(crate) fn arrivals(&self) -> Arrivals {
        let entries = self.entries.lock();
        let mut sum = Arrivals {
            misdelivered: entries.misdelivered,
            deleted: entries.deleted,
            ..Arrivals::default()
        };
        for (at, copy) in entries.copies.iter().enumerate() {
            sum.acknowledged += u64::from(copy.is_acknowledged);
            let count = match (copy.is_acknowledged, copy.found) {
                (_, 2..) => &mut sum.duplicated,
                (true, 1) => &mut sum.found,
                (false, 1) => &mut sum.unacknowledged,
                (true, 0) if entries.mail_and_inbox(at).1.is_checked => &mut sum.missing,
                (true, 0) => &mut sum.unchecked,
                (false, 0) => continue,
            };
            *count += 1;
            sum.unnoticed +=
                u64::from(copy.is_acknowledged && copy.found > 0 && entries.lacks_notice(at));
        }
        sum
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_fate_of_a_mail_is_counted() {
        let ledger = Ledger::new(4, 2);
        ledger.watch(3, Uids::default());
        // For users 3 and 0, for 1 and 2, and for 0 and 1.
        let [a, b, c] = [3, 1, 0].map(|first| ledger.begin(first, false, 10));
        for (number, user) in [(a, 3), (a, 0), (b, 1), (b, 2), (c, 1)] {
            ledger.acknowledge(number, user);
        }
        ledger.check(0, [a, c, b].into_iter());
        ledger.check(1, [c, c].into_iter());
        ledger.check(3, [a].into_iter());
        let expected = Arrivals {
            acknowledged: 5,
            found: 2,
            missing: 1,
            duplicated: 1,
            misdelivered: 1,
            unnoticed: 1,
            unchecked: 1,
            unacknowledged: 1,
            deleted: 0,
        };
        assert_eq!(ledger.arrivals(), expected);
    }

    #[test]
    fn a_mail_is_awaited_until_each_session_is_told_or_lost() {
        let ledger = Ledger::new(2, 1);
        (0..2).for_each(|_| ledger.watch(0, Uids::default()));
        let number = ledger.begin(0, false, 10);
        ledger.acknowledge(number, 0);
        assert_eq!(
            [0, 1].map(|user| ledger.notice(number, user)),
            [Some(10), None]
        );
        assert!(ledger.awaits_mail());
        ledger.unwatch(0);
        assert!(!ledger.awaits_mail());
        ledger.acknowledge(ledger.begin(1, true, 20), 1);
        assert!(
            ledger.awaits_mail(),
            "nobody can tell that it has left the queue"
        );
    }

    #[test]
    fn older_mail_is_skipped_only_by_uids_from_before_the_first_delivery() {
        let (ledger, uids) = (
            Ledger::new(2, 1),
            Uids {
                validity: 7,
                next: 50,
            },
        );
        ledger.begin(1, false, 10);
        (0..2).for_each(|user| ledger.watch(user, uids));
        let first =
            [(0, 7), (0, 8), (1, 7)].map(|(user, validity)| ledger.first_uid(user, validity));
        assert_eq!(first, [50, 1, 1]);
    }
}
