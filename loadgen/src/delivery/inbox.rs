//! An IMAP session from its login on that looks for the mails of this run, as a function from lines to lines.
//!
//! It reads only the mark of each mail, by `BODY.PEEK`. It deletes only by `UID EXPUNGE`, which leaves other mails alone
//! even if they are flagged as deleted.

use std::io::Write;
use std::sync::Arc;

use super::ledger::{Ledger, Uids};
use super::message::MARK;

/// Longer header fields are no mark.
const FIELDS_MAX: usize = 256;
/// UIDs in one command, so that its line stays below 8 KB.
const UIDS_AT_ONCE: usize = 500;

/// Why the INBOX is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// To wait in IDLE, and to see which mail each notice is about.
    Watch,
    /// To count the mails after the run.
    Check,
    /// To count the mails, and to delete them.
    CheckAndDelete,
}

/// What a line means to the session's owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InboxEvent {
    Opened,
    /// The session is in IDLE for the first time, or has nothing more to do.
    Settled,
    /// The server has announced a mail this many nanoseconds after its delivery began.
    Noticed(u64),
    /// The server has refused a command. The session has nothing more to do.
    Refused,
}

/// The command whose answer is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Open,
    StartIdle,
    Idle,
    Fetch,
    Flag,
    Expunge,
    Done,
}

/// A `FETCH` response as far as it has come.
#[derive(Default)]
struct Fetched {
    sequence: u32,
    uid: Option<u32>,
    fields: Vec<u8>,
}

pub(crate) struct InboxReader {
    ledger: Arc<Ledger>,
    user: u32,
    purpose: Purpose,
    state: State,
    is_watching: bool,
    /// `next` is the lowest UID that has not been fetched.
    uids: Uids,
    /// The number of mails in the mailbox.
    exists: u32,
    /// The notices whose mails have not been fetched: the number of mails, and the time.
    notices: Vec<(u32, u64)>,
    /// How many of them had come when the last `FETCH` was sent.
    notices_asked: usize,
    fetched: Option<Fetched>,
    /// UID and number of the mails of this run.
    found: Vec<(u32, u64)>,
}

impl InboxReader {
    pub(crate) fn new(ledger: Arc<Ledger>, user: u32, purpose: Purpose) -> Self {
        Self {
            ledger,
            user,
            purpose,
            state: State::Open,
            is_watching: false,
            uids: Uids {
                validity: 0,
                next: 1,
            },
            exists: 0,
            notices: Vec::new(),
            notices_asked: 0,
            fetched: None,
            found: Vec::new(),
        }
    }

    /// The first command.
    pub(crate) fn open(&self) -> &'static [u8] {
        match self.purpose {
            Purpose::Watch | Purpose::Check => b"m EXAMINE INBOX\r\n",
            Purpose::CheckAndDelete => b"m SELECT INBOX\r\n",
        }
    }

    pub(crate) fn is_settled(&self) -> bool {
        self.is_watching || self.state == State::Done
    }

    /// Whether the next command must follow a `DONE`.
    pub(crate) fn is_idling(&self) -> bool {
        matches!(self.state, State::StartIdle | State::Idle)
    }

    /// The session is lost, and owes no notices any more.
    pub(crate) fn lose(&mut self) {
        if std::mem::take(&mut self.is_watching) {
            self.ledger.unwatch(self.user);
        }
    }

    /// Takes bytes of a literal.
    pub(crate) fn literal(&mut self, bytes: &[u8]) {
        if let Some(Fetched { fields, .. }) = &mut self.fetched {
            let room = (FIELDS_MAX + 1).saturating_sub(fields.len());
            fields.extend_from_slice(&bytes[..bytes.len().min(room)]);
        }
    }

    /// Takes a line that has come at the time `now`. `goes_on`: it ends with the length of a literal.
    pub(crate) fn line(
        &mut self,
        line: &[u8],
        goes_on: bool,
        now: u64,
        out: &mut Vec<u8>,
    ) -> Option<InboxEvent> {
        if let Some(fetched) = self.fetched.take() {
            return self.fetch_items(fetched, line, goes_on, now);
        }
        let (tag, rest) = first_word(line);
        match tag {
            b"*" => self.untagged(rest, goes_on, now, out),
            b"+" if self.state == State::StartIdle => self.idle(out),
            b"m" if first_word(rest).0.eq_ignore_ascii_case(b"OK") => self.proceed(out),
            b"m" => {
                self.state = State::Done;
                Some(InboxEvent::Refused)
            }
            // A server without IDLE: the session is held in silence.
            b"d" if self.state == State::StartIdle => {
                self.state = State::Done;
                Some(if self.is_watching {
                    InboxEvent::Refused
                } else {
                    InboxEvent::Settled
                })
            }
            _ => None,
        }
    }

    fn untagged(
        &mut self,
        line: &[u8],
        goes_on: bool,
        now: u64,
        out: &mut Vec<u8>,
    ) -> Option<InboxEvent> {
        let (first, rest) = first_word(line);
        let (name, rest) = first_word(rest);
        let is = |wanted: &str| name.eq_ignore_ascii_case(wanted.as_bytes());
        match (number(first), self.state) {
            (None, State::Open) if is("[UIDVALIDITY") => self.uids.validity = number(rest)?,
            (None, State::Open) if is("[UIDNEXT") => self.uids.next = number(rest)?.max(1),
            (Some(count), state) if is("EXISTS") => {
                if state != State::Open && count > self.exists {
                    self.notices.push((count, now));
                }
                self.exists = count;
                self.fetch_announced(out);
            }
            (Some(sequence), _) if is("EXPUNGE") => {
                self.exists = self.exists.saturating_sub(1);
                for (count, _) in &mut self.notices {
                    *count -= u32::from(*count >= sequence.max(1));
                }
            }
            (Some(sequence), State::Fetch) if is("FETCH") => {
                let fetched = Fetched {
                    sequence,
                    ..Fetched::default()
                };
                return self.fetch_items(fetched, rest.strip_prefix(b"(")?, goes_on, now);
            }
            _ => {}
        }
        None
    }

    /// Takes the items of a `FETCH` response up to a literal, or after one.
    fn fetch_items(
        &mut self,
        mut fetched: Fetched,
        items: &[u8],
        goes_on: bool,
        now: u64,
    ) -> Option<InboxEvent> {
        fetched.uid = fetched.uid.or_else(|| uid_among(items));
        if goes_on {
            self.fetched = Some(fetched);
            return None;
        }
        // `n:*` has the last mail even if its UID is below n.
        let uid = fetched.uid.filter(|uid| *uid >= self.uids.next)?;
        let fields =
            Some(&fetched.fields).filter(|fields| (1..=FIELDS_MAX).contains(&fields.len()))?;
        let number = self.ledger.run.number_in(fields);
        if self.purpose != Purpose::Watch {
            self.found.extend(number.map(|number| (uid, number)));
            return None;
        }
        self.uids.next = uid.saturating_add(1);
        let began = self.ledger.notice(number?, self.user)?;
        let notice = self
            .notices
            .iter()
            .find(|(count, _)| *count >= fetched.sequence);
        let told = notice.map_or(now, |(_, time)| *time);
        Some(InboxEvent::Noticed(told.saturating_sub(began)))
    }

    fn idle(&mut self, out: &mut Vec<u8>) -> Option<InboxEvent> {
        self.state = State::Idle;
        let is_first = !std::mem::replace(&mut self.is_watching, true);
        if is_first {
            self.ledger.watch(self.user, self.uids);
        }
        self.fetch_announced(out);
        is_first.then_some(InboxEvent::Settled)
    }

    fn fetch_announced(&mut self, out: &mut Vec<u8>) {
        if self.state == State::Idle && !self.notices.is_empty() {
            out.extend_from_slice(b"DONE\r\n");
            self.fetch(out);
        }
    }

    fn fetch(&mut self, out: &mut Vec<u8>) {
        self.state = State::Fetch;
        self.notices_asked = self.notices.len();
        // A vector takes all.
        let _ = write!(
            out,
            "m UID FETCH {}:* (BODY.PEEK[HEADER.FIELDS ({MARK})])\r\n",
            self.uids.next
        );
    }

    /// A command has succeeded.
    fn proceed(&mut self, out: &mut Vec<u8>) -> Option<InboxEvent> {
        let opened = (self.state == State::Open).then_some(InboxEvent::Opened);
        match (self.state, self.purpose) {
            (State::Open | State::Fetch, Purpose::Watch) => {
                self.notices
                    .drain(..std::mem::take(&mut self.notices_asked));
                self.state = State::StartIdle;
                out.extend_from_slice(b"d IDLE\r\n");
            }
            // Some servers refuse `*` in an empty mailbox.
            (State::Open, _) if self.exists > 0 => {
                self.uids.next = self.ledger.first_uid(self.user, self.uids.validity);
                self.fetch(out);
            }
            (State::Open | State::Fetch, _) => {
                self.ledger
                    .check(self.user, self.found.iter().map(|(_, number)| *number));
                self.flag_found(out);
            }
            (State::Flag, _) => {
                self.state = State::Expunge;
                let _ = write!(out, "m UID EXPUNGE {}\r\n", self.next_uids());
            }
            (State::Expunge, _) => {
                let count = self.found.len().min(UIDS_AT_ONCE);
                self.ledger.count_deleted(self.found.drain(..count).len());
                self.flag_found(out);
            }
            (State::StartIdle | State::Idle | State::Done, _) => return None,
        }
        opened.or((self.state == State::Done).then_some(InboxEvent::Settled))
    }

    fn flag_found(&mut self, out: &mut Vec<u8>) {
        if self.purpose != Purpose::CheckAndDelete || self.found.is_empty() {
            self.state = State::Done;
            return;
        }
        self.state = State::Flag;
        let _ = write!(
            out,
            "m UID STORE {} +FLAGS.SILENT (\\Deleted)\r\n",
            self.next_uids()
        );
    }

    fn next_uids(&self) -> String {
        let uids = self.found.iter().take(UIDS_AT_ONCE);
        Vec::from_iter(uids.map(|(uid, _)| uid.to_string())).join(",")
    }
}

fn first_word(line: &[u8]) -> (&[u8], &[u8]) {
    memchr::memchr(b' ', line).map_or((line, &[]), |at| (&line[..at], &line[at + 1..]))
}

/// The number with which `text` begins.
fn number(text: &[u8]) -> Option<u32> {
    let digits = text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    str::from_utf8(&text[..digits]).ok()?.parse().ok()
}

/// The value of the item `UID`. Within a list, such as that of flags, the word is no item.
fn uid_among(mut items: &[u8]) -> Option<u32> {
    let mut depth = 0_usize;
    while !items.is_empty() {
        let (word, rest) = first_word(items);
        if depth == 0 && word.eq_ignore_ascii_case(b"UID") {
            return number(rest);
        }
        let count = |bracket| memchr::memchr_iter(bracket, word).count();
        depth = (depth + count(b'(')).saturating_sub(count(b')'));
        items = rest;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::super::message::Composer;
    use super::*;

    struct Session {
        reader: InboxReader,
        ledger: Arc<Ledger>,
    }

    impl Session {
        /// Its INBOX has two mails, and UID 10 is next.
        fn open(purpose: Purpose, answer: &str) -> Self {
            let ledger = Arc::new(Ledger::new(1, 1));
            let reader = InboxReader::new(Arc::clone(&ledger), 0, purpose);
            let mut session = Self { reader, ledger };
            for line in [
                "* 2 EXISTS",
                "* OK [UIDVALIDITY 5] x",
                "* OK [UIDNEXT 10] x",
            ] {
                session.expect(line, 0, None, "");
            }
            session.expect("m OK", 0, Some(InboxEvent::Opened), answer);
            session
        }

        #[track_caller]
        fn expect(&mut self, line: &str, now: u64, event: Option<InboxEvent>, answer: &str) {
            let mut out = Vec::new();
            let found = self
                .reader
                .line(line.as_bytes(), line.ends_with('}'), now, &mut out);
            assert_eq!(
                (found, str::from_utf8(&out).unwrap()),
                (event, answer),
                "{line}"
            );
        }

        /// The mark of a mail that is sent and acknowledged at this time.
        fn deliver(&self, time: u64) -> String {
            let number = self.ledger.begin(0, false, time);
            self.ledger.acknowledge(number, 0);
            let mut header = Vec::new();
            Composer::new(self.ledger.run.clone(), &[0], jiff::Timestamp::UNIX_EPOCH).header(
                number,
                b"",
                b"",
                &mut header,
            );
            let header = String::from_utf8(header).unwrap();
            header[header.find(MARK).unwrap()..].to_owned()
        }

        #[track_caller]
        fn fetched(&mut self, [before, fields, after]: [&str; 3], event: Option<InboxEvent>) {
            self.expect(
                &format!(
                    "{before}BODY[HEADER.FIELDS (X-LOADGEN)] {{{}}}",
                    fields.len()
                ),
                900,
                None,
                "",
            );
            self.reader.literal(fields.as_bytes());
            self.expect(after, 900, event, "");
        }
    }

    fn fetch(from: u32) -> String {
        format!("m UID FETCH {from}:* (BODY.PEEK[HEADER.FIELDS (X-Loadgen)])\r\n")
    }

    #[test]
    fn each_mail_counts_until_its_own_notice() {
        let mut session = Session::open(Purpose::Watch, "d IDLE\r\n");
        session.expect("+ idling", 0, Some(InboxEvent::Settled), "");
        let [first, second, third] = [100, 110, 120].map(|time| session.deliver(time));
        session.expect("* 3 EXISTS", 150, None, &format!("DONE\r\n{}", fetch(10)));
        session.expect("* 1 EXPUNGE", 160, None, "");
        session.expect("* 3 EXISTS", 170, None, "");
        session.expect("d OK", 180, None, "");
        session.fetched(
            ["* 2 FETCH (UID 10 ", &first, ")"],
            Some(InboxEvent::Noticed(50)),
        );
        session.fetched(
            ["* 3 FETCH (", &second, " UID 11)"],
            Some(InboxEvent::Noticed(60)),
        );
        session.expect("* 4 EXISTS", 200, None, "");
        session.expect("m OK", 210, None, "d IDLE\r\n");
        session.expect("+ idling", 220, None, &format!("DONE\r\n{}", fetch(12)));
        session.fetched(["* 3 FETCH (UID 11 ", &second, ")"], None);
        session.fetched(
            ["* 4 FETCH (UID 12 ", &third, ")"],
            Some(InboxEvent::Noticed(80)),
        );
        assert!(!session.ledger.awaits_mail());
    }

    #[test]
    fn only_marked_mails_are_deleted() {
        let mut session = Session::open(Purpose::CheckAndDelete, &fetch(1));
        let own = session.deliver(0);
        session.fetched(["* 1 FETCH (UID 3 ", "\r\n", ")"], None);
        session.fetched(
            ["* 2 FETCH (UID 4 ", "X-Loadgen: 0123 0\r\n\r\n", ")"],
            None,
        );
        session.fetched(["* 3 FETCH (FLAGS (a UID 3) UID 9 ", &own, ")"], None);
        session.expect("* 1 FETCH (UID 3 FLAGS (\\Deleted))", 0, None, "");
        session.expect(
            "m OK",
            0,
            None,
            "m UID STORE 9 +FLAGS.SILENT (\\Deleted)\r\n",
        );
        session.expect("m OK", 0, None, "m UID EXPUNGE 9\r\n");
        session.expect("m OK", 0, Some(InboxEvent::Settled), "");
        let arrivals = session.ledger.arrivals();
        assert_eq!(
            (arrivals.found, arrivals.deleted, arrivals.total_faults()),
            (1, 1, 0)
        );
    }

    #[test]
    fn a_server_without_idle_owes_no_notice() {
        let mut session = Session::open(Purpose::Watch, "d IDLE\r\n");
        session.expect("d BAD unknown", 0, Some(InboxEvent::Settled), "");
        session.deliver(0);
        assert!(!session.ledger.awaits_mail() && !session.reader.is_idling());
    }

    #[test]
    fn a_refused_fetch_leaves_the_mailbox_unchecked() {
        let mut session = Session::open(Purpose::Check, &fetch(1));
        session.deliver(0);
        session.expect("m NO [SERVERBUG] error", 0, Some(InboxEvent::Refused), "");
        let arrivals = session.ledger.arrivals();
        assert_eq!((arrivals.unchecked, arrivals.missing), (1, 0));
    }
}
