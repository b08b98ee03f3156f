//! The commands of an LMTP client. Pipelined recipients are looked up at the same time; any other command waits for the
//! answers before it.

use std::mem::{replace, take};
use std::sync::Arc;
use std::time::Duration;

use super::Policy;
use super::backend::Backend;
use super::body::{Decoder, up_to_dot_line};
use super::command::{self, Fault, MAX_LINE, Recipient, Sender};
use super::overdue::Overdue;
use super::replies::Replies;
use super::transaction::{Ending, Shared, Transaction};
use super::verdict::Failure;
use crate::forwarded::{Forwarded, Heard, hear_xclient};
use crate::input::Input;
use crate::log::Level;
use crate::outbound::Word;
use crate::routed::{Action, Context, Dialogue, Event, Outcome, Peer, Reading, RecipientRoom};
use crate::submission::front::plain;
use crate::text::{begins, split_word};

/// Answers that may be owed before the next RCPT waits.
const MAX_PIPELINED: usize = 256;
/// The recipients of one message that a server must accept (RFC 5321, section 4.5.3.1.8).
const ASSURED_RECIPIENTS: usize = 100;
/// How many proxies may follow, as in Dovecot.
const TTL: u8 = 5;
/// Bad commands in a row, as in Dovecot.
const MAX_FAULTS: u8 = 10;
/// How long a client may be silent when it is its turn (RFC 5321, section 4.5.3.2.7).
const IDLE: Duration = Duration::from_mins(5);

const TOO_LARGE: &str = "Message size exceeds fixed maximum message size";
const SENDER_OK: &str = "250 2.1.0 OK";
const NO_MAIL: &str = "503 5.5.0 MAIL needed first";

/// What the client's next bytes are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Commands,
    /// The message behind DATA.
    Data,
    /// This many bytes of a chunk. They are dropped if there is a `refusal`.
    Chunk {
        left: u64,
        is_last: bool,
        refusal: Option<&'static str>,
    },
    /// The client's bytes wait until the message has its answers.
    Delivering,
    /// The client's bytes belong to TLS.
    Handshake,
    Closed,
}

/// The message that is coming.
#[derive(Debug, Default)]
struct Incoming {
    decoder: Decoder,
    size: u64,
}

/// The LMTP dialogue with one client.
#[derive(Debug)]
pub struct Lmtp {
    policy: Arc<Policy>,
    /// The client may send XCLIENT and XRCPTFORWARD.
    is_trusted: bool,
    /// The client may send messages, and not only name recipients.
    may_deliver: bool,
    has_tls: bool,
    input: Input,
    mode: Mode,
    replies: Replies,
    forwarded: Option<Box<Forwarded>>,
    transaction: Option<Transaction>,
    overdue: Overdue,
    incoming: Option<Incoming>,
    /// Transactions so far.
    count: u64,
    numbers: u64,
    faults: u8,
    /// When the client has last sent something, or had all its answers.
    active: Duration,
    /// The client sends no more.
    has_finished: bool,
    is_retiring: bool,
    has_logged_shortage: bool,
}

impl Lmtp {
    /// `is_trusted`: the client is in `login_trusted_networks`.
    pub fn new(policy: Arc<Policy>, is_trusted: bool) -> Lmtp {
        Lmtp {
            policy,
            is_trusted,
            may_deliver: true,
            has_tls: false,
            input: Input::default(),
            mode: Mode::Commands,
            replies: Replies::default(),
            forwarded: None,
            transaction: None,
            overdue: Overdue::default(),
            incoming: None,
            count: 0,
            numbers: 0,
            faults: 0,
            active: Duration::ZERO,
            has_finished: false,
            is_retiring: false,
            has_logged_shortage: false,
        }
    }

    /// For `homing check --login`, which need not be in `allow`: it may name recipients, but sends no message.
    pub fn without_delivery(policy: Arc<Policy>) -> Lmtp {
        Lmtp {
            may_deliver: false,
            ..Lmtp::new(policy, false)
        }
    }

    fn with_transaction(
        &mut self,
        context: &mut Context,
        act: impl FnOnce(&mut Transaction, &mut Shared<'_>),
    ) {
        if let Some(transaction) = &mut self.transaction {
            let (replies, numbers) = (&mut self.replies, &mut self.numbers);
            act(
                transaction,
                &mut Shared {
                    replies,
                    context,
                    numbers,
                    overdue: &mut self.overdue,
                },
            );
        }
    }

    fn recipients(&self) -> usize {
        self.transaction.as_ref().map_or(0, Transaction::len)
    }

    /// Ends the transaction, if there is one. `why`: for the log of recipients that are left.
    fn reset(&mut self, why: &str, context: &mut Context) {
        let ending = Ending {
            outcome: Outcome::Cancelled,
            ..Ending::own("451 4.3.0", "Transaction aborted", why)
        };
        self.with_transaction(context, |it, shared| it.end_all(&ending, shared));
        self.transaction = None;
        if self.incoming.take().is_some() {
            context.act(Action::Discard);
        }
    }

    /// Closes, with a 421 that has this enhanced code and these words.
    fn dismiss(&mut self, code: &str, words: &str, context: &mut Context) {
        self.reset(words, context);
        self.replies
            .say(format!("421 {code} {} {words}", self.policy.host), context);
        self.close(context);
    }

    fn close(&mut self, context: &mut Context) {
        self.mode = Mode::Closed;
        context.act(Action::Close(Peer::Client));
    }

    /// Backends that have the whole message are heard out: the session must last as long as they write to the mailbox.
    fn client_lost(&mut self, context: &mut Context) {
        (self.replies.is_unheard, self.has_finished) = (true, true);
        self.input = Input::default();
        if self.mode != Mode::Delivering {
            self.reset("the client has gone", context);
            return self.close(context);
        }
        self.with_transaction(context, |it, shared| {
            it.abort(&Failure::ClientLost, Backend::has_message, shared);
        });
    }

    /// Goes through the input as far as answers allow.
    fn go_on(&mut self, context: &mut Context) {
        loop {
            let mode = self.mode;
            match mode {
                Mode::Delivering if self.recipients() == 0 => {
                    self.reset("", context);
                    self.mode = Mode::Commands;
                }
                // A client that still listens has sent QUIT.
                Mode::Delivering
                    if self.has_finished && self.input.len() == 0 && !self.replies.is_unheard =>
                {
                    self.client_lost(context);
                }
                Mode::Commands
                    if self.is_retiring && self.recipients() == 0 && !self.is_quitting() =>
                {
                    return self.dismiss("4.3.2", "Server shutting down", context);
                }
                Mode::Commands if self.next_command(context) => {}
                Mode::Data | Mode::Chunk { .. }
                    if self.input.len() > 0 || self.is_chunk_whole() =>
                {
                    self.take_message_from_input(context);
                }
                Mode::Commands | Mode::Data | Mode::Chunk { .. }
                    if self.has_finished && self.replies.is_empty() =>
                {
                    self.reset("the client has gone", context);
                    return self.close(context);
                }
                _ => return,
            }
        }
    }

    fn is_quitting(&self) -> bool {
        begins(self.input.bytes(), "QUIT\r\n")
    }

    fn is_chunk_whole(&self) -> bool {
        matches!(self.mode, Mode::Chunk { left: 0, .. })
    }

    /// Takes bytes of the client. Those of a message go to the spool with one copy.
    fn receive(&mut self, bytes: &[u8], context: &mut Context) {
        let used = self.take_message(bytes, context);
        self.input.push(&bytes[used..]);
    }

    /// Takes the bytes of a message that came behind their command. The rest of the input stays in its place: it may
    /// hold thousands of further chunks or messages.
    fn take_message_from_input(&mut self, context: &mut Context) {
        let mut input = take(&mut self.input);
        let bytes = match self.mode {
            Mode::Data => up_to_dot_line(input.bytes()),
            _ => input.bytes(),
        };
        let used = self.take_message(bytes, context);
        input.discard(used);
        self.input = input;
    }

    /// Takes those of `bytes` that belong to the message or chunk that is coming. Returns how many they are.
    fn take_message(&mut self, bytes: &[u8], context: &mut Context) -> usize {
        match self.mode {
            Mode::Data => {
                let end = self.store(bytes.len(), context, |decoder, out| {
                    decoder.data(bytes, out)
                });
                if end.is_some() {
                    self.end_message(context);
                }
                end.unwrap_or(bytes.len())
            }
            Mode::Chunk {
                left,
                is_last,
                refusal,
            } => {
                let used = bytes.len().min(usize::try_from(left).unwrap_or(usize::MAX));
                if refusal.is_none() {
                    self.store(used, context, |decoder, out| {
                        decoder.chunk(&bytes[..used], out)
                    });
                }
                let left = left - used as u64;
                self.mode = Mode::Chunk {
                    left,
                    is_last,
                    refusal,
                };
                if left == 0 {
                    self.end_chunk(is_last, refusal, context);
                }
                used
            }
            _ => 0,
        }
    }

    /// Stores what `decode` makes of `length` bytes, unless the message is too large.
    fn store<T>(
        &mut self,
        length: usize,
        context: &mut Context,
        decode: impl FnOnce(&mut Decoder, &mut Vec<u8>) -> T,
    ) -> T {
        let incoming = self.incoming.get_or_insert_default();
        // With room for what ends it at a backend.
        let mut out = Vec::with_capacity(length + 16);
        let result = decode(&mut incoming.decoder, &mut out);
        let fitted = incoming.size <= self.policy.max_size;
        incoming.size += out.len() as u64;
        match &mut self.transaction {
            Some(transaction) if incoming.size <= self.policy.max_size => {
                transaction.store(out, context)
            }
            _ if fitted => context.act(Action::Discard),
            _ => {}
        }
        result
    }

    fn is_too_large(&self) -> bool {
        self.incoming
            .as_ref()
            .is_some_and(|it| it.size > self.policy.max_size)
    }

    fn end_chunk(&mut self, is_last: bool, refusal: Option<&'static str>, context: &mut Context) {
        self.mode = Mode::Commands;
        match refusal {
            Some(refusal) => self.replies.say(refusal, context),
            None if is_last => self.end_message(context),
            None if self.is_too_large() => {
                self.with_transaction(context, |it, shared| it.end_all(&too_large(), shared));
                self.reset("", context);
                self.replies.say(format!("552 5.3.4 {TOO_LARGE}"), context);
            }
            None => self.replies.say("250 2.0.0 Added chunk", context),
        }
    }

    fn end_message(&mut self, context: &mut Context) {
        self.mode = Mode::Delivering;
        let refusal = self.is_too_large().then(too_large);
        self.with_transaction(context, |it, shared| {
            it.end_message(refusal.as_ref(), shared)
        });
    }

    /// Carries out the next command. False: it is not whole, or has to wait.
    fn next_command(&mut self, context: &mut Context) -> bool {
        let may_overtake =
            begins(self.input.bytes(), "RCPT ") && self.replies.len() < MAX_PIPELINED;
        if !self.replies.is_empty() && !may_overtake {
            return false;
        }
        if self.input.exceeds(0, MAX_LINE) {
            if self.replies.is_empty() {
                self.dismiss("4.5.2", "Line too long", context);
            }
            return false;
        }
        let Some(line) = self.input.take_line() else {
            return false;
        };
        let (name, argument) = split_word(&line);
        let argument = argument.unwrap_or_default().trim_ascii();
        match self.obey(&name.to_ascii_uppercase(), argument, context) {
            Ok(()) => self.faults = 0,
            Err(_) if self.faults >= MAX_FAULTS && self.replies.is_empty() => {
                self.dismiss("4.7.0", "Too many invalid commands.", context);
            }
            Err(Fault(reply)) => {
                self.faults = self.faults.saturating_add(1);
                self.replies.say(reply, context);
            }
        }
        true
    }

    fn obey(&mut self, name: &[u8], argument: &[u8], context: &mut Context) -> Result<(), Fault> {
        match name {
            b"LHLO" => return self.hello(argument, context),
            b"MAIL" => return self.mail(argument, context),
            b"RCPT" => return self.rcpt(argument, context),
            b"DATA" => self.data(context),
            b"BDAT" => self.bdat(argument, context),
            b"XCLIENT" => return self.xclient(argument, context),
            b"STARTTLS" => self.start_tls(context),
            b"RSET" => {
                self.reset("the client has sent RSET", context);
                self.replies.say("250 2.0.0 OK", context);
            }
            b"NOOP" => self.replies.say("250 2.0.0 OK", context),
            b"VRFY" => self.replies.say("252 2.3.3 Try RCPT instead", context),
            b"QUIT" => {
                self.reset("the client has sent QUIT", context);
                self.replies.say("221 2.0.0 Bye", context);
                self.close(context);
            }
            // An MTA that has this port as an SMTP relay. It would bounce its mail after a 5xx.
            b"EHLO" | b"HELO" => {
                let words =
                    "a client speaks SMTP at the LMTP port; in Postfix use the transport lmtp:";
                context.act(Action::Log(Level::Warning, words.to_owned()));
                self.dismiss("4.3.5", "This is an LMTP server: use LHLO", context);
            }
            _ => return Err(Fault::from("500 5.5.1 Unknown command")),
        }
        Ok(())
    }

    fn greet(&mut self, context: &mut Context) {
        self.replies.say(
            format!("220 {} {}", self.policy.host, self.policy.greeting),
            context,
        );
    }

    fn hello(&mut self, name: &[u8], context: &mut Context) -> Result<(), Fault> {
        if name.is_empty() {
            return Err("501 5.5.4 Missing hostname".into());
        }
        self.reset("the client has sent LHLO", context);
        let forwarded = self.forwarded.as_ref().and_then(|it| it.hello.clone());
        context.origin.hello.client = forwarded.or_else(|| Word::host(name)).unwrap_or_default();
        let offer = self.policy.offer(self.has_tls, self.is_trusted);
        self.replies.say(offer, context);
        Ok(())
    }

    fn start_tls(&mut self, context: &mut Context) {
        if self.has_tls {
            return self
                .replies
                .say("502 5.5.1 TLS is already active.", context);
        }
        // They came in clear text, and would count as protected.
        if self.input.len() > 0 {
            return self.dismiss("4.5.0", "Commands behind STARTTLS", context);
        }
        self.reset("the client has sent STARTTLS", context);
        self.replies
            .say("220 2.0.0 Begin TLS negotiation now.", context);
        context.act(Action::StartTls(Peer::Client, Vec::new()));
        (self.mode, self.has_tls) = (Mode::Handshake, true);
        context.origin.hello.client = Word::default();
    }

    fn xclient(&mut self, argument: &[u8], context: &mut Context) -> Result<(), Fault> {
        if !self.is_trusted {
            return Err("450 4.7.14 You are not from trusted IP".into());
        }
        if self.transaction.is_some() {
            return Err("503 5.5.0 XCLIENT not permitted during a mail transaction".into());
        }
        // Postfix says so where it has no address or port.
        let is_known =
            |word: &&[u8]| !word.ends_with(b"UNAVAILABLE]") && !word.ends_with(b"[TEMPUNAVAIL]");
        let words = argument.split(|&byte| byte == b' ').filter(is_known);
        let heard = hear_xclient(&mut self.forwarded, words.map(plain));
        let Some(forwarded) = self.forwarded.as_ref().filter(|_| heard == Heard::Taken) else {
            return Err("501 5.5.4 Invalid parameters".into());
        };
        forwarded.apply(&mut context.origin);
        if let Some(name) = &forwarded.hello {
            context.origin.hello.client = name.clone();
        }
        self.count = 0;
        self.greet(context);
        Ok(())
    }

    fn mail(&mut self, argument: &[u8], context: &mut Context) -> Result<(), Fault> {
        if self.transaction.is_some() {
            return Err("503 5.5.0 MAIL already given".into());
        }
        let sender = Sender::parse(argument)?;
        if sender.size.is_some_and(|size| size > self.policy.max_size) {
            self.replies.say(format!("552 5.3.4 {TOO_LARGE}"), context);
            return Ok(());
        }
        if context.recipient_room == RecipientRoom::Exhausted {
            self.replies
                .say("452 4.3.1 Insufficient system resources", context);
            self.log_shortage(context);
            return Ok(());
        }
        self.count += 1;
        let id = match self.count {
            1 => context.origin.session.to_string(),
            count => format!("{}:T{count}", context.origin.session),
        };
        self.transaction = Some(Transaction::new(Arc::clone(&self.policy), id, sender));
        self.replies.say(SENDER_OK, context);
        Ok(())
    }

    /// Only a syntax error counts as a fault: a pipeline may have hundreds of RCPT behind a refused MAIL.
    fn rcpt(&mut self, argument: &[u8], context: &mut Context) -> Result<(), Fault> {
        let recipient = Recipient::parse(argument, self.is_trusted);
        let refusal = match recipient {
            _ if self.transaction.is_none() => NO_MAIL,
            _ if self.incoming.is_some() => "503 5.5.0 RCPT not permitted after BDAT",
            Err(error) => return Err(error.into()),
            _ if self.recipients() >= self.policy.max_recipients => "452 4.5.3 Too many recipients",
            _ if self.recipients() >= ASSURED_RECIPIENTS
                && context.recipient_room != RecipientRoom::Ample =>
            {
                self.log_shortage(context);
                "452 4.5.3 Too many recipients for the free memory"
            }
            _ if self.is_retiring => "451 4.3.2 Server shutting down",
            _ if context.origin.ttl == 0 => {
                let words = "proxies appear to be looping (TTL=0); check lmtp_backend_port";
                context.act(Action::Log(Level::Error, words.to_owned()));
                "451 4.4.6 Proxying appears to be looping (TTL=0)"
            }
            Ok(recipient) => {
                self.with_transaction(context, |it, shared| it.add(recipient, shared));
                return Ok(());
            }
        };
        self.replies.say(refusal, context);
        Ok(())
    }

    /// Logs once for the connection that recipients are deferred: one message may have thousands.
    fn log_shortage(&mut self, context: &mut Context) {
        if !replace(&mut self.has_logged_shortage, true) {
            let words = "recipients are deferred, since the memory for buffers is short; raise the memory limit, or add a proxy";
            context.act(Action::Log(Level::Warning, words.to_owned()));
        }
    }

    /// Why no message can come now. Otherwise it has begun.
    fn begin_message(&mut self, context: &mut Context) -> Option<&'static str> {
        if !self.may_deliver {
            return Some("451 4.7.1 A test connection delivers no mail");
        }
        let Some(transaction) = &mut self.transaction else {
            return Some(NO_MAIL);
        };
        if transaction.len() == 0 {
            return Some("503 5.5.0 No valid recipients");
        }
        if self.incoming.is_none() {
            self.incoming = Some(Incoming::default());
            transaction.begin_message(context);
        }
        None
    }

    fn data(&mut self, context: &mut Context) {
        let refusal = match self.incoming {
            Some(_) => Some("503 5.5.0 DATA not permitted after BDAT"),
            None => self.begin_message(context),
        };
        if refusal.is_none() {
            self.mode = Mode::Data;
        }
        self.replies.say(refusal.unwrap_or("354 OK"), context);
    }

    fn bdat(&mut self, argument: &[u8], context: &mut Context) {
        // Without its size the chunk would be read as commands.
        let Ok((left, is_last)) = command::chunk(argument) else {
            return self.dismiss("4.5.4", "Invalid BDAT parameters", context);
        };
        let refusal = self.begin_message(context);
        self.mode = Mode::Chunk {
            left,
            is_last,
            refusal,
        };
    }
}

fn too_large() -> Ending {
    Ending::own(
        "552 5.3.4",
        TOO_LARGE,
        "the message exceeds lmtp_max_message_size",
    )
}

impl Dialogue for Lmtp {
    fn handle(&mut self, event: Event<'_>, context: &mut Context) {
        self.overdue.handle(&event, context);
        if self.mode == Mode::Closed {
            return;
        }
        if !self.replies.is_empty()
            || matches!(event, Event::Begin | Event::Received(Peer::Client, _))
        {
            self.active = context.now;
        }
        match event {
            Event::Begin => {
                context.origin.hello.own.clone_from(&self.policy.host);
                context.origin.ttl = TTL;
                self.has_tls = context.origin.tls;
                self.greet(context);
            }
            Event::Received(Peer::Client, bytes) => self.receive(bytes, context),
            Event::Finished(Peer::Client) => self.has_finished = true,
            Event::ClientLost => self.client_lost(context),
            Event::Secured(Peer::Client) => self.mode = Mode::Commands,
            Event::Retire => self.is_retiring = true,
            Event::Stop => {
                self.with_transaction(context, |it, shared| {
                    it.abort(&Failure::Stopped, |_| false, shared)
                });
                self.dismiss("4.3.2", "Server shutting down", context);
            }
            Event::Tick if self.replies.is_empty() && context.now >= self.active + IDLE => {
                self.dismiss("4.4.2", "Disconnected for inactivity", context);
            }
            event => self.with_transaction(context, |it, shared| it.handle(event, shared)),
        }
        self.go_on(context);
    }

    fn reads(&self, from: Peer) -> Reading {
        match from {
            Peer::Client if self.input.len() > MAX_LINE => Reading::No,
            Peer::Client => Reading::For(Peer::Client),
            Peer::Upstream(_) => Reading::Yes,
        }
    }

    fn memory(&self) -> usize {
        let transaction = self.transaction.as_ref();
        self.input.memory() + transaction.map_or(0, Transaction::memory)
    }

    fn is_delivering(&self) -> bool {
        self.mode == Mode::Delivering || !self.overdue.backends.is_empty()
    }

    /// Only the answer to MAIL waits, for that to a pipelined RCPT (RFC 2920, section 3.2). A late answer to a message
    /// could double it.
    fn may_delay(&self, unsent: &[u8]) -> bool {
        !self.replies.is_empty() && unsent.strip_suffix(b"\r\n") == Some(SENDER_OK.as_bytes())
    }

    fn deadline(&self) -> Option<Duration> {
        let own = match self.replies.is_empty() {
            _ if self.mode == Mode::Closed => None,
            true => Some(self.active + IDLE),
            false => self.transaction.as_ref().and_then(Transaction::deadline),
        };
        own.into_iter().chain(self.overdue.deadline()).min()
    }
}
