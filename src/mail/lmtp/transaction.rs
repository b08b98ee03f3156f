//! One message and its recipients. Each recipient has its own place, and its own answer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use homing_wire::home::HomeFault;

use super::backend::{Backend, Rcpt};
use super::command::{Recipient, Sender, address_of};
use super::overdue::Overdue;
use super::replies::{Replies, Slot};
use super::verdict::{Answer, Failure, Verdict, Verdicts};
use super::{BackendTimeout, Policy, received};
use crate::forwarded::joined;
use crate::name::split_detail;
use crate::routed::{
    Action, Context, Event, FailureSource, HoldId, Outcome, Peer, Place, Unplaced, UpstreamFailure,
    UpstreamId, Wanted,
};
use crate::submission::back::xtext;

/// How long a recipient waits while its user moves. A move takes a few seconds, and may itself wait for this message.
const PATIENCE: Duration = Duration::from_secs(10);

/// Bytes of a backend's reason that a client gets. With a usual address they fit into the line that Postfix reads.
const MAX_REASON: usize = 400;

/// How often a recipient's address is in memory at most: here, in the hold, twice in the session, in the RCPT for the
/// backend, and in the answer.
const ADDRESS_COPIES: usize = 6;

/// Refusals that speak of the proxy's commands or rights. They are a mistake in a configuration, and bounce no mail.
const NOT_ABOUT_THE_MAIL: [&[u8]; 8] = [
    b"500", b"502", b"503", b"504", b"523", b"530", b"538", b"555",
];
/// Enhanced codes that bounce no mail: an incorrectly configured system, and a routing loop (RFC 3463).
const MISCONFIGURED: [&[u8]; 2] = [b"5.3.5", b"5.4.6"];
/// How long the spool's disk may take for the end of a message, which is a few blocks.
const SEAL_TIMEOUT: Duration = Duration::from_mins(1);

/// The end of a recipient.
#[derive(Clone, Debug)]
pub(super) struct Ending {
    pub outcome: Outcome,
    /// The reply code, with the enhanced code.
    pub code: String,
    /// What the client reads behind the address.
    pub text: Vec<u8>,
    /// What the log says.
    pub words: String,
    /// What has caused a failure; `None`: the connection to the backend, or the user's place.
    pub source: Option<FailureSource>,
}

impl Ending {
    /// One that the proxy decides.
    pub fn own(code: &str, text: &str, words: impl ToString) -> Ending {
        let outcome = match code.starts_with('5') {
            true => Outcome::Refused,
            false => Outcome::Failed,
        };
        let (code, text, words) = (code.to_owned(), text.into(), words.to_string());
        Ending {
            outcome,
            code,
            text,
            words,
            source: None,
        }
    }

    /// `id`: the recipient's name in the logs.
    fn of_answer(answer: &Answer, id: &str) -> Ending {
        let class = char::from(answer.code[0]);
        let enhanced = match answer.enhanced.first() == Some(&answer.code[0]) {
            true => String::from_utf8_lossy(&answer.enhanced).into_owned(),
            false => format!("{class}.0.0"),
        };
        // The backend names the recipient as it has got it.
        let behind = answer.text.strip_prefix(b"<").and_then(|it| {
            let end = memchr::memmem::find(it, b"> ")?;
            Some(&it[end + 2..])
        });
        let mut text = behind.unwrap_or(&answer.text).to_vec();
        text.truncate(MAX_REASON);
        let (outcome, code, text) = match class {
            '2' => (
                Outcome::Ok,
                format!("250 {enhanced}"),
                format!("{id} Saved").into_bytes(),
            ),
            _ if NOT_ABOUT_THE_MAIL.contains(&&answer.code[..])
                || MISCONFIGURED.contains(&&answer.enhanced[..]) =>
            {
                (Outcome::Failed, "451 4.3.5".to_owned(), text)
            }
            _ => (
                Outcome::Refused,
                format!("{} {enhanced}", String::from_utf8_lossy(&answer.code)),
                text,
            ),
        };
        Ending {
            outcome,
            code,
            text,
            words: answer.shown(),
            source: answer.source(),
        }
    }

    fn of_failure(failure: &Failure, has_message: bool, id: &str) -> Ending {
        let text = format!("Proxy failed ({}, session={id})", failure.word());
        let mut ending = Ending::own("451 4.4.0", &text, failure);
        ending.source = failure.source();
        if has_message {
            ending.outcome = Outcome::InDoubt;
        }
        ending
    }

    fn of_spool(why: impl ToString) -> Ending {
        Ending {
            source: Some(FailureSource::Spool),
            ..Ending::own("452 4.3.1", "Insufficient system storage", why)
        }
    }

    fn of_unplaced(why: &Unplaced) -> Ending {
        let (code, text) = match why {
            Unplaced::Unknown => ("550 5.1.1", "User doesn't exist"),
            Unplaced::Disabled => ("550 5.3.5", "Login disabled"),
            Unplaced::Moving => ("451 4.2.1", "Mailbox is being moved"),
            Unplaced::NotHome(failure) if failure.fault == HomeFault::Suspended => {
                ("451 4.2.1", "Mailbox is temporarily unavailable")
            }
            Unplaced::Failed(_) | Unplaced::NotHome(_) => {
                ("451 4.3.0", "Temporary user lookup failure")
            }
        };
        Ending::own(code, text, why)
    }
}

#[derive(Debug)]
struct Entry {
    recipient: Recipient,
    /// The delivery's name in the logs.
    id: String,
    /// The answer that the client waits for: to RCPT, or to the message.
    slot: Option<Slot>,
    /// The recipient has failed after its 250 to RCPT. The client reads that behind the message.
    ending: Option<Ending>,
}

/// What a transaction needs of its connection.
pub(super) struct Shared<'a> {
    pub replies: &'a mut Replies,
    pub context: &'a mut Context,
    /// The last number of a hold or an upstream.
    pub numbers: &'a mut u64,
    pub overdue: &'a mut Overdue,
}

/// One mail transaction, from MAIL to the last answer.
#[derive(Debug)]
pub(super) struct Transaction {
    policy: Arc<Policy>,
    /// The transaction's name in the logs.
    id: String,
    sender: Arc<Sender>,
    /// The recipients that are accepted or under way, in the order of RCPT.
    recipients: BTreeMap<HoldId, Entry>,
    /// All RCPT so far.
    count: u64,
    /// The bytes of the addresses and parameters of `recipients`.
    recipient_bytes: usize,
    backends: Vec<Backend>,
    /// Bytes in the spool.
    size: u64,
    /// When the client has sent the end of its message, while [`Event::Sealed`] is due.
    sealing_since: Option<Duration>,
}

impl Transaction {
    pub fn new(policy: Arc<Policy>, id: String, sender: Sender) -> Transaction {
        Transaction {
            policy,
            id,
            sender: Arc::new(sender),
            recipients: BTreeMap::new(),
            count: 0,
            recipient_bytes: 0,
            backends: Vec::new(),
            size: 0,
            sealing_since: None,
        }
    }

    /// How many recipients have no last answer yet.
    pub fn len(&self) -> usize {
        self.recipients.len()
    }

    /// About the bytes of memory that its recipients take.
    pub fn memory(&self) -> usize {
        self.len() * size_of::<Entry>() + ADDRESS_COPIES * self.recipient_bytes
    }

    pub fn deadline(&self) -> Option<Duration> {
        let backends = self.backends.iter().filter_map(|it| it.deadline);
        backends.chain(self.seal_deadline()).min()
    }

    /// When [`Event::Sealed`] has taken too long.
    fn seal_deadline(&self) -> Option<Duration> {
        self.sealing_since.map(|since| since + SEAL_TIMEOUT)
    }

    /// Begins to look for a recipient's backend.
    pub fn add(&mut self, recipient: Recipient, shared: &mut Shared<'_>) {
        self.count += 1;
        self.recipient_bytes += recipient.bytes();
        *shared.numbers += 1;
        let hold = HoldId(*shared.numbers);
        let wanted = Wanted {
            user: recipient.user(),
            command: None,
            patience: PATIENCE,
        };
        shared.context.act(Action::Hold(hold, wanted));
        let entry = Entry {
            recipient,
            id: match self.count {
                1 => self.id.clone(),
                count => format!("{}:R{count}", self.id),
            },
            slot: Some(shared.replies.reserve()),
            ending: None,
        };
        self.recipients.insert(hold, entry);
    }

    /// The first bytes of the message are about to come.
    pub fn begin_message(&mut self, context: &mut Context) {
        if self.policy.adds_received {
            let only = self.recipients.values().next().filter(|_| self.len() == 1);
            let only = only.map(|it| &it.recipient.address[..]);
            self.store(
                received::header(context, &self.id, &self.sender.address, only),
                context,
            );
        }
    }

    pub fn store(&mut self, bytes: Vec<u8>, context: &mut Context) {
        if !bytes.is_empty() {
            self.size += bytes.len() as u64;
            context.act(Action::Store(bytes));
        }
    }

    /// The client has sent the whole message: each recipient is owed an answer. `refusal`: that of all.
    pub fn end_message(&mut self, refusal: Option<&Ending>, shared: &mut Shared<'_>) {
        let mut failed = Vec::new();
        for (hold, entry) in &mut self.recipients {
            entry.slot = Some(shared.replies.reserve());
            failed.extend(entry.ending.is_some().then_some(*hold));
        }
        for hold in failed {
            self.answer(hold, shared);
        }
        match refusal {
            Some(refusal) => self.end_all(refusal, shared),
            None => {
                self.sealing_since = Some(shared.context.now);
                shared.context.act(Action::Seal);
            }
        }
    }

    /// Ends all recipients without a delivery.
    pub fn end_all(&mut self, ending: &Ending, shared: &mut Shared<'_>) {
        for backend in &mut self.backends {
            backend.quit(shared.context);
        }
        for hold in Vec::from_iter(self.recipients.keys().copied()) {
            self.end(hold, ending.clone(), shared);
        }
        self.recipients.clear();
        self.recipient_bytes = 0;
    }

    /// Closes the connections to backends, but for those that are `spared`.
    pub fn abort(
        &mut self,
        failure: &Failure,
        spared: fn(&Backend) -> bool,
        shared: &mut Shared<'_>,
    ) {
        let mut verdicts = Verdicts::new();
        for backend in self.backends.iter_mut().filter(|it| !spared(it)) {
            backend.fail(failure.clone(), &mut verdicts, shared.context);
        }
        self.settle(verdicts, shared);
    }

    /// Takes an event of the shell that is not about the client.
    pub fn handle(&mut self, event: Event<'_>, shared: &mut Shared<'_>) {
        let mut verdicts = Verdicts::new();
        match event {
            Event::Placed(hold, Ok(place)) => self.placed(hold, place, &mut verdicts, shared),
            Event::Placed(hold, Err(why)) => self.end(hold, Ending::of_unplaced(&why), shared),
            Event::Kept(hold) => {
                let entry = self.recipients.get_mut(&hold);
                if let Some(slot) = entry.and_then(|it| it.slot.take()) {
                    shared
                        .replies
                        .fill(slot, (b"250 2.1.5 OK".to_vec(), false), shared.context);
                }
            }
            // If its backend knows of it, the failure of that connection follows, and says whether it is in doubt.
            Event::Revoked(hold, why) if !self.backends.iter().any(|it| it.knows(hold)) => {
                verdicts.push((
                    hold,
                    Verdict::Failed(UpstreamFailure::Aborted(why).into(), false),
                ));
            }
            Event::Sealed(Ok(())) => {
                let ended = self.sealing_since.take().unwrap_or(shared.context.now);
                for backend in &mut self.backends {
                    backend.announce(self.size, ended, shared.context);
                }
            }
            Event::Sealed(Err(error)) => self.end_all(&Ending::of_spool(error), shared),
            Event::Tick
                if self
                    .seal_deadline()
                    .is_some_and(|at| at <= shared.context.now) =>
            {
                let why = "the disk of lmtp_spool_dir does not respond";
                self.end_all(&Ending::of_spool(why), shared);
            }
            Event::Tick => {
                for backend in &mut self.backends {
                    backend.tick(&mut verdicts, shared.context);
                }
                let overdue = self.backends.extract_if(.., |it| it.is_overdue);
                shared.overdue.backends.extend(overdue);
            }
            event => self.tell_backend(event, &mut verdicts, shared.context),
        }
        self.settle(verdicts, shared);
        // Only now, since the release of a recipient counts the bytes of its connection.
        for backend in &mut self.backends {
            backend.hand_over(shared.context);
        }
    }

    fn tell_backend(&mut self, event: Event<'_>, verdicts: &mut Verdicts, context: &mut Context) {
        let (Event::Received(Peer::Upstream(id), _)
        | Event::Finished(Peer::Upstream(id))
        | Event::Secured(Peer::Upstream(id))
        | Event::Connected(id)
        | Event::Reused(id, _)
        | Event::Failed(id, _)
        | Event::Piece(id, _)
        | Event::Replayed(id, _)) = event
        else {
            return;
        };
        let Some(backend) = self.backends.iter_mut().find(|it| it.id == id) else {
            return;
        };
        match event {
            Event::Received(_, bytes) => backend.receive(bytes, verdicts, context),
            Event::Connected(_) => backend.connected(),
            Event::Reused(_, idle) => backend.resume(idle, verdicts, context),
            Event::Secured(_) => backend.secured(context),
            Event::Piece(_, piece) => backend.piece(piece, context),
            Event::Replayed(_, Ok(())) => backend.end_message(context),
            Event::Replayed(_, Err(error)) => backend.fail(error.into(), verdicts, context),
            Event::Failed(_, failure) => backend.fail(failure.into(), verdicts, context),
            _ => backend.fail(Failure::Closed, verdicts, context),
        }
    }

    fn placed(
        &mut self,
        hold: HoldId,
        place: Place,
        verdicts: &mut Verdicts,
        shared: &mut Shared<'_>,
    ) {
        let Some(entry) = self.recipients.get(&hold) else {
            return;
        };
        let Some(rcpt) = self.rcpt(hold, &entry.recipient, &place) else {
            let why =
                Unplaced::Failed("the passdb has given a name that no address can have".to_owned());
            return self.end(hold, Ending::of_unplaced(&why), shared);
        };
        let known = self
            .backends
            .iter()
            .position(|it| it.target == place.target);
        let at = known.unwrap_or_else(|| {
            *shared.numbers += 1;
            let id = UpstreamId(*shared.numbers);
            let session = format!("{}:P{}", self.id, self.backends.len() + 1);
            let of_passdb = place.timeout.map(BackendTimeout::Configured);
            let timeout = of_passdb.unwrap_or(self.policy.backend_timeout);
            let mail = (Arc::clone(&self.sender), session);
            let mut backend = Backend::new((id, place.target), mail, timeout, shared.context);
            backend.dial(hold, &self.policy, shared.context);
            self.backends.push(backend);
            self.backends.len() - 1
        });
        self.backends[at].add(rcpt, verdicts, shared.context);
    }

    /// The recipient as its backend gets it. Another name from the passdb keeps the detail, and ORCPT keeps the old one.
    fn rcpt(&self, hold: HoldId, recipient: &Recipient, place: &Place) -> Option<Rcpt> {
        let mut rcpt = Rcpt {
            hold,
            address: recipient.address.clone(),
            orcpt: recipient.orcpt.clone(),
            forward: match place.forward.is_empty() {
                true => recipient.forward.clone(),
                false => joined(&place.forward),
            },
        };
        if let Some(user) = &place.user {
            let typed = recipient.user();
            let (_, detail) = split_detail(&typed, &self.policy.detail_delimiters);
            rcpt.address = address_of(user, detail)?;
            let original = || format!("rfc822;{}", xtext(&recipient.address)).into_bytes();
            rcpt.orcpt.get_or_insert_with(original);
        }
        Some(rcpt)
    }

    fn settle(&mut self, verdicts: Verdicts, shared: &mut Shared<'_>) {
        for (hold, verdict) in verdicts {
            let Some(Entry { id, .. }) = self.recipients.get(&hold) else {
                continue;
            };
            match verdict {
                Verdict::Accepted => shared.context.act(Action::Keep(hold)),
                Verdict::Answered(answer) => self.end(hold, Ending::of_answer(&answer, id), shared),
                Verdict::Failed(failure, has_message) => {
                    self.end(hold, Ending::of_failure(&failure, has_message, id), shared);
                }
                Verdict::Overdue(failure) => {
                    let ending = Ending::of_failure(&failure, true, id);
                    shared.overdue.ids.insert(hold, id.clone());
                    shared.context.act(Action::CountDuplicate);
                    self.recipients
                        .entry(hold)
                        .and_modify(|it| it.ending = Some(ending));
                    self.answer(hold, shared);
                }
            }
        }
    }

    /// Releases a recipient's place, and answers if the client waits for that.
    fn end(&mut self, hold: HoldId, ending: Ending, shared: &mut Shared<'_>) {
        let Some(entry) = self
            .recipients
            .get_mut(&hold)
            .filter(|it| it.ending.is_none())
        else {
            return;
        };
        let words = match ending.outcome {
            Outcome::Ok => format!(
                "Sent message: {} (id={}, size={})",
                ending.words, entry.id, self.size
            ),
            Outcome::InDoubt => {
                shared.context.act(Action::CountDuplicate);
                format!(
                    "Message may be saved, and may come twice: {} (id={})",
                    ending.words, entry.id
                )
            }
            _ => format!("Failed to send message: {} (id={})", ending.words, entry.id),
        };
        if let Some(source) = ending.source {
            shared.context.act(Action::Attribute(hold, source));
        }
        shared
            .context
            .act(Action::Release(hold, ending.outcome, words));
        entry.ending = Some(ending);
        if entry.slot.is_some() {
            self.answer(hold, shared);
        }
    }

    /// Gives a recipient that has ended its last answer.
    fn answer(&mut self, hold: HoldId, shared: &mut Shared<'_>) {
        let Some(entry) = self.recipients.remove(&hold) else {
            return;
        };
        self.recipient_bytes -= entry.recipient.bytes();
        if let Entry {
            recipient,
            slot: Some(slot),
            ending: Some(ending),
            ..
        } = entry
        {
            let line = [
                ending.code.as_bytes(),
                b" <",
                &recipient.address,
                b"> ",
                &ending.text,
            ]
            .concat();
            shared
                .replies
                .fill(slot, (line, ending.outcome == Outcome::Ok), shared.context);
        }
    }
}
