//! One connection to a backend, for one transaction.
//!
//! A reused connection gets all commands up to RCPT in one write. It is on trial until it has decided about a
//! recipient. If it fails before that, a new connection takes its place, and the client sees only that one's answers.

use std::collections::VecDeque;
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use super::body::Encoder;
use super::command::{MAX_LINE, Sender};
use super::reuse::{ClientFields, IdleSession};
use super::verdict::{Answer, Failure, Verdict, Verdicts};
use super::{BackendTimeout, Policy, SYNTAX};
use crate::backend_dialogue::{BackendDialogue, Purpose, Step};
use crate::log::Level;
use crate::origin::Origin;
use crate::routed::{Action, Context, FailureSource, HoldId, Peer, Target, UpstreamId};
use crate::submission::Reply;
use crate::submission::back::{address_field, xclient, xclient_fields, xtext};
use crate::text::{clean, shown};

/// Bytes of a reply's text that are kept. The backend's reason stands behind the recipient's address.
const MAX_KEPT_TEXT: usize = 2 * MAX_LINE;
/// How long a backend that has the message is heard out behind its timeout. It outlasts the failover of an NFS server.
const MAX_OVERDUE: Duration = Duration::from_mins(10);
/// How long a reused connection may take for its first answer. A needless replacement costs only a connection.
const TRIAL_TIMEOUT: Duration = Duration::from_secs(2);

/// A RCPT for a backend.
#[derive(Debug)]
pub(super) struct Rcpt {
    pub hold: HoldId,
    pub address: Vec<u8>,
    pub orcpt: Option<Vec<u8>>,
    /// The value for XRCPTFORWARD.
    pub forward: Vec<u8>,
}

#[derive(Debug)]
enum Stage {
    /// Up to the last list of capabilities.
    Greeting,
    /// The answers to this many XCLIENT are due.
    Xclient(usize),
    /// A reused connection owes the answers to this many XCLIENT, and then perhaps that to LHLO. MAIL is sent too.
    Resuming {
        xclients: usize,
        has_lhlo: bool,
    },
    /// A reused connection without XCLIENT owes the answer to LHLO. Like XCLIENT's 220, its list shows that no surplus
    /// 250 of the last transaction has shifted the answers. Otherwise RCPT's could pass for that to the message.
    Probing {
        has_list: bool,
    },
    /// A reused connection has failed its trial, and a new one is being dialled.
    Redialling,
    /// The answer to MAIL is due.
    Mail,
    Recipients,
    /// MAIL was refused, which answers each recipient.
    Refused(Answer),
    /// The answer to DATA is due.
    Data,
    /// The message is on its way: by BDAT, or behind DATA.
    Sending(Option<Encoder>),
    /// The answers to the message are due.
    Sent,
    /// The message is saved for all recipients. [`Backend::hand_over`] follows.
    Saved,
    /// The connection is closed: why, if it has failed.
    Over(Option<Failure>),
}

/// The LMTP client.
#[derive(Debug)]
pub(super) struct Backend {
    pub id: UpstreamId,
    pub target: Target,
    /// When the step that is under way has taken too long.
    pub deadline: Option<Duration>,
    /// This connection has given [`Verdict::Overdue`].
    pub is_overdue: bool,
    timeout: BackendTimeout,
    /// When the client has sent the end of its message.
    message_ended: Duration,
    dialogue: BackendDialogue,
    stage: Stage,
    sender: Arc<Sender>,
    /// The name of the session for XCLIENT.
    session: String,
    has_sent_xclient: bool,
    /// `Some` while the connection may serve another transaction.
    reusable_for: Option<ClientFields>,
    /// The connection is a reused one, and has decided about no recipient yet.
    is_on_trial: bool,
    /// The recipients that are not sent yet.
    queued: VecDeque<Rcpt>,
    /// Sent, and not answered.
    asked: VecDeque<Rcpt>,
    /// The accepted recipients, in the order of their answers to the message.
    accepted: VecDeque<HoldId>,
    /// No RCPT with ORCPT was refused for its syntax. Dovecot takes it without offering DSN, and Cyrus does not.
    takes_orcpt: bool,
    /// The first lines of a reply.
    text: Vec<u8>,
}

fn new_dialogue(target: &Target, origin: &Origin) -> BackendDialogue {
    let purpose = Purpose::Delivery(Arc::new(origin.clone()));
    let syntax = match target.route.is_smtp {
        true => &crate::submission::SYNTAX,
        false => &SYNTAX,
    };
    BackendDialogue::new(syntax, purpose, target.starttls)
}

impl Backend {
    /// A client without a connection. [`Backend::dial`] follows.
    pub fn new(
        (id, target): (UpstreamId, Target),
        (sender, session): (Arc<Sender>, String),
        timeout: BackendTimeout,
        context: &Context,
    ) -> Backend {
        Backend {
            id,
            dialogue: new_dialogue(&target, &context.origin),
            target,
            deadline: Some(context.now + timeout.of_step()),
            is_overdue: false,
            timeout,
            message_ended: context.now,
            stage: Stage::Greeting,
            sender,
            session,
            has_sent_xclient: false,
            reusable_for: None,
            is_on_trial: false,
            queued: VecDeque::new(),
            asked: VecDeque::new(),
            accepted: VecDeque::new(),
            takes_orcpt: true,
            text: Vec::new(),
        }
    }

    /// Asks the shell for a connection. One to an SMTP server is never reused: Postfix takes no second XCLIENT.
    pub fn dial(&mut self, hold: HoldId, policy: &Policy, context: &mut Context) {
        if policy.reuses_connections && !self.target.route.is_smtp {
            self.reusable_for = Some(ClientFields::of(&context.origin));
        }
        context.act(match self.reusable_for {
            Some(fields) => Action::Reuse(self.id, hold, fields),
            None => Action::Dial(self.id, hold),
        });
    }

    pub fn connected(&mut self) {
        if matches!(self.stage, Stage::Redialling) {
            self.stage = Stage::Greeting;
        }
    }

    /// Begins the transaction on a connection that was idle.
    pub fn resume(&mut self, idle: IdleSession, verdicts: &mut Verdicts, context: &mut Context) {
        if !matches!(self.stage, Stage::Greeting) {
            return;
        }
        let knows_name = idle.knows_name(&context.origin);
        self.dialogue.capabilities = idle.capabilities;
        self.dialogue.pause();
        self.is_on_trial = true;
        self.deadline = Some(context.now + TRIAL_TIMEOUT.min(self.timeout.of_step()));
        let origin = &context.origin;
        let name = if knows_name {
            ""
        } else {
            origin.hello.xclient_name()
        };
        let xclients = self.send_xclient(origin, name);
        // Behind XCLIENT's HELO it keeps Dovecot's Received header as it is on a new connection.
        let has_lhlo = !knows_name || xclients == 0;
        if has_lhlo {
            self.dialogue.say(&[b"LHLO ", origin.hello.own.as_bytes()]);
        }
        if xclients == 0 {
            self.stage = Stage::Probing { has_list: false };
        } else if let Err(failure) = self.send_mail() {
            self.fail(failure, verdicts, context);
        } else {
            self.stage = Stage::Resuming { xclients, has_lhlo };
        }
        self.go_on(verdicts, context);
    }

    /// Begins again on a new connection. False: this one is not on trial, or no recipient waits for it.
    fn redial(&mut self, context: &mut Context) -> bool {
        let first = self.asked.front().or(self.queued.front());
        let Some(first) = first.filter(|_| self.is_on_trial) else {
            return false;
        };
        context.act(Action::Redial(self.id, first.hold));
        self.asked.append(&mut self.queued);
        self.queued = take(&mut self.asked);
        self.dialogue = new_dialogue(&self.target, &context.origin);
        self.text.clear();
        self.has_sent_xclient = false;
        self.is_on_trial = false;
        self.stage = Stage::Redialling;
        self.deadline = Some(context.now + self.timeout.of_step());
        true
    }

    /// Gives the connection to the shell for another transaction, if this one has ended well.
    pub fn hand_over(&mut self, context: &mut Context) {
        if !matches!(self.stage, Stage::Saved) {
            return;
        }
        // A backend may stop trusting the connection once that has a client's address.
        let can_resume = self.pipelines()
            && (!self.has_sent_xclient || self.dialogue.capabilities.has("XCLIENT"));
        match self.reusable_for {
            Some(fields) if can_resume && self.dialogue.input.len() == 0 => {
                let session = IdleSession {
                    capabilities: take(&mut self.dialogue.capabilities),
                    fields,
                    client_name: context.origin.hello.client.clone(),
                };
                context.act(Action::Cache(self.id, session));
                self.stage = Stage::Over(None);
            }
            _ => self.quit(context),
        }
    }

    /// Asks for a recipient. A backend that has failed once costs this transaction no second timeout.
    pub fn add(&mut self, rcpt: Rcpt, verdicts: &mut Verdicts, context: &mut Context) {
        match &self.stage {
            Stage::Over(failure) => {
                let failure = failure.clone().unwrap_or(Failure::Closed);
                verdicts.push((rcpt.hold, Verdict::Failed(failure, false)));
            }
            _ => {
                self.queued.push_back(rcpt);
                self.go_on(verdicts, context);
            }
        }
    }

    pub fn receive(&mut self, bytes: &[u8], verdicts: &mut Verdicts, context: &mut Context) {
        if matches!(self.stage, Stage::Redialling) {
            return;
        }
        self.dialogue.input.push(bytes);
        while !matches!(self.stage, Stage::Saved | Stage::Over(_)) {
            let done = match self.dialogue.next_step() {
                Ok(None) => break,
                Ok(Some(step)) => self.step(step, verdicts, context),
                Err(error) => Err(error.into()),
            };
            if let Err(failure) = done {
                self.fail(failure, verdicts, context);
            }
        }
        self.go_on(verdicts, context);
    }

    pub fn secured(&mut self, context: &mut Context) {
        self.dialogue.secured();
        self.flush(context);
    }

    fn step(
        &mut self,
        step: Step,
        verdicts: &mut Verdicts,
        context: &mut Context,
    ) -> Result<(), Failure> {
        match step {
            Step::Listed => {}
            Step::StartTls => context.act(Action::StartTls(Peer::Upstream(self.id), Vec::new())),
            Step::Ready => {
                if let Some(reply) = self.dialogue.tls_refusal.take() {
                    // The next delivery asks for TLS again.
                    self.reusable_for = None;
                    let address = self.target.address;
                    let words =
                        format!("backend {address} rejects STARTTLS, using no TLS: {reply}");
                    context.act(Action::Log(Level::Warning, words));
                }
                return self.begin(&context.origin);
            }
            Step::Line(line) => {
                let reply = Reply::of(&line).ok_or_else(|| Failure::Protocol(shown(&line)))?;
                if !reply.is_last && matches!(self.stage, Stage::Resuming { .. }) {
                    return Ok(());
                }
                if let Stage::Probing { has_list } = &mut self.stage {
                    *has_list |= line
                        .get(4..)
                        .is_some_and(|name| name.trim_ascii().eq_ignore_ascii_case(b"PIPELINING"));
                }
                let (enhanced, text) = reply.enhanced();
                self.text.extend((!self.text.is_empty()).then_some(b' '));
                self.text.extend(clean(text));
                self.text.truncate(MAX_KEPT_TEXT);
                if reply.is_last {
                    let answer = Answer {
                        code: [reply.code[0], reply.code[1], reply.code[2]],
                        enhanced: enhanced.to_vec(),
                        text: take(&mut self.text),
                    };
                    self.dialogue.renew_allowance();
                    return self.answered(answer, verdicts, context);
                }
            }
        }
        Ok(())
    }

    /// The capabilities are known: sends XCLIENT if that is still due, or else MAIL.
    fn begin(&mut self, origin: &Origin) -> Result<(), Failure> {
        if !self.has_sent_xclient
            && let commands @ 1.. = self.send_xclient(origin, origin.hello.xclient_name())
        {
            self.stage = Stage::Xclient(commands);
            return Ok(());
        }
        self.send_mail()
    }

    /// Names the client, as far as the backend offers that. An empty `name` is omitted. Returns the number of commands.
    fn send_xclient(&mut self, origin: &Origin, name: &str) -> usize {
        let ttl = origin.ttl.to_string();
        let port = origin
            .client_port()
            .map_or_else(String::new, |port| port.to_string());
        let address = address_field(origin.client.ip());
        let all = [
            ("HELO", name.as_bytes()),
            ("PROTO", b"LMTP"),
            ("SESSION", self.session.as_bytes()),
            ("CLIENT-TRANSPORT", origin.transport().as_bytes()),
            ("TTL", ttl.as_bytes()),
            ("PORT", port.as_bytes()),
            ("ADDR", address.as_bytes()),
        ];
        let fields = xclient_fields(&self.dialogue.capabilities, &all);
        if fields.is_empty() {
            return 0;
        }
        let commands = xclient(&fields);
        for command in &commands {
            self.dialogue.say(&[command.as_bytes()]);
        }
        self.has_sent_xclient = true;
        commands.len()
    }

    fn send_mail(&mut self) -> Result<(), Failure> {
        let list = &self.dialogue.capabilities;
        let sender = &self.sender;
        let mut parameters = String::new();
        if let Some(body) = sender.body.filter(|_| list.has("8BITMIME")) {
            parameters += &format!(" BODY={body}");
        }
        if let Some(size) = sender.size.filter(|_| list.has("SIZE")) {
            parameters += &format!(" SIZE={size}");
        }
        if sender.is_utf8 && list.has("SMTPUTF8") {
            parameters += " SMTPUTF8";
        }
        if self.lacks_utf8(&sender.address) {
            return Err(Failure::NoUtf8);
        }
        let command = [
            b"MAIL FROM:<",
            &sender.address[..],
            b">",
            parameters.as_bytes(),
        ];
        self.dialogue.say(&command);
        self.stage = Stage::Mail;
        Ok(())
    }

    /// Whether the client has sent this address only because it was offered SMTPUTF8. The backend's refusal would bounce it.
    fn lacks_utf8(&self, address: &[u8]) -> bool {
        self.sender.is_utf8 && !address.is_ascii() && !self.dialogue.capabilities.has("SMTPUTF8")
    }

    fn answered(
        &mut self,
        answer: Answer,
        verdicts: &mut Verdicts,
        context: &mut Context,
    ) -> Result<(), Failure> {
        let is_refusal = matches!(answer.code[0], b'4' | b'5') && &answer.code != b"421";
        // A greeting or a goodbye accepts nothing.
        let is_accepted = answer.code.starts_with(b"25");
        let is_answer = is_refusal || is_accepted;
        if self.is_on_trial {
            self.deadline = Some(context.now + self.timeout.of_step());
        }
        if matches!(self.stage, Stage::Xclient(_)) && &answer.code != b"220" {
            self.reusable_for = None;
        }
        match &self.stage {
            Stage::Xclient(1) if answer.is_positive() => {
                self.stage = Stage::Greeting;
                self.dialogue.ask_for_capabilities();
            }
            Stage::Xclient(count) if answer.is_positive() => self.stage = Stage::Xclient(count - 1),
            Stage::Resuming { xclients: 0, .. } if is_accepted => self.stage = Stage::Mail,
            &Stage::Resuming {
                xclients: count @ 1..,
                has_lhlo,
            } if &answer.code == b"220" => {
                self.stage = match count - 1 {
                    0 if !has_lhlo => Stage::Mail,
                    xclients => Stage::Resuming { xclients, has_lhlo },
                };
            }
            Stage::Probing { has_list: true } if is_accepted => return self.send_mail(),
            // The backend may limit the messages of a connection.
            Stage::Mail if self.is_on_trial && !is_accepted => {
                return Err(Failure::Protocol(answer.shown()));
            }
            // A process that has outlived a restart of its server may have lost its userdb.
            Stage::Recipients
                if self.is_on_trial && answer.source() == Some(FailureSource::Backend) =>
            {
                return Err(Failure::Protocol(answer.shown()));
            }
            Stage::Mail if is_accepted => self.stage = Stage::Recipients,
            Stage::Mail if is_refusal => self.stage = Stage::Refused(answer),
            Stage::Refused(refusal) if is_answer && !self.asked.is_empty() => {
                let refused = |it: Rcpt| (it.hold, Verdict::Answered(refusal.clone()));
                verdicts.extend(self.asked.pop_front().map(refused));
            }
            Stage::Recipients if is_answer && !self.asked.is_empty() => {
                self.judged(answer, verdicts)
            }
            Stage::Data if &answer.code == b"354" => {
                self.stage = Stage::Sending(Some(Encoder::default()));
                context.act(Action::Replay(self.id));
            }
            Stage::Data if is_refusal => {
                let refused = |hold| (hold, Verdict::Answered(answer.clone()));
                verdicts.extend(self.accepted.drain(..).map(refused));
                self.quit(context);
            }
            // It cannot have saved what it has not got.
            Stage::Sending(_) if is_refusal => self.delivered(answer, verdicts, context),
            Stage::Sent if is_refusal || &answer.code == b"250" => {
                self.delivered(answer, verdicts, context)
            }
            _ => return Err(Failure::Protocol(answer.shown())),
        }
        Ok(())
    }

    /// The answer to the oldest RCPT.
    fn judged(&mut self, answer: Answer, verdicts: &mut Verdicts) {
        let Some(mut rcpt) = self.asked.pop_front() else {
            return;
        };
        self.is_on_trial = false;
        if answer.is_positive() {
            self.accepted.push_back(rcpt.hold);
            verdicts.push((rcpt.hold, Verdict::Accepted));
        } else if matches!(&answer.code, b"500" | b"501" | b"555") && rcpt.orcpt.take().is_some() {
            self.takes_orcpt = false;
            self.queued.push_back(rcpt);
        } else {
            verdicts.push((rcpt.hold, Verdict::Answered(answer)));
        }
    }

    /// The next answer to the message.
    fn delivered(&mut self, answer: Answer, verdicts: &mut Verdicts, context: &mut Context) {
        if self.renews_timeout() {
            self.deadline = Some(context.now + self.timeout.of_answer());
        }
        if !answer.is_positive() || self.is_overdue {
            self.reusable_for = None;
        }
        // SMTP has one answer for all recipients.
        let count = match self.target.route.is_smtp {
            true => self.accepted.len(),
            false => self.accepted.len().min(1),
        };
        let holds = self.accepted.drain(..count);
        verdicts.extend(holds.map(|hold| (hold, Verdict::Answered(answer.clone()))));
        match self.stage {
            _ if !self.accepted.is_empty() => {}
            Stage::Sent if self.reusable_for.is_some() => self.stage = Stage::Saved,
            Stage::Sent if self.is_overdue && self.pipelines() => self.part(context),
            _ => self.quit(context),
        }
    }

    /// Whether the answer that is due restarts the time for the next one. One that overtakes an earlier recipient's does
    /// not: it cannot reach the client yet, whose timeout runs on. Holds are numbered in the client's order.
    fn renews_timeout(&self) -> bool {
        self.timeout.follows_client()
            && self.has_message()
            && !self.is_overdue
            && self.accepted.front() == self.accepted.iter().min()
    }

    fn pipelines(&self) -> bool {
        self.dialogue.capabilities.has("PIPELINING")
    }

    /// Sends the recipients that can go now, and starts the timeout if an answer is due.
    fn go_on(&mut self, verdicts: &mut Verdicts, context: &mut Context) {
        while !self.queued.is_empty() {
            let may_ask = match &self.stage {
                Stage::Resuming { .. } | Stage::Mail => self.pipelines(),
                Stage::Recipients => self.asked.is_empty() || self.pipelines(),
                Stage::Refused(refusal) => {
                    let refused = |it: Rcpt| (it.hold, Verdict::Answered(refusal.clone()));
                    verdicts.extend(self.queued.drain(..).map(refused));
                    false
                }
                _ => false,
            };
            let Some(rcpt) = may_ask.then(|| self.queued.pop_front()).flatten() else {
                break;
            };
            self.ask(rcpt, verdicts);
        }
        self.flush(context);
        let waits = match self.stage {
            Stage::Recipients | Stage::Refused(_) => !self.asked.is_empty(),
            Stage::Saved | Stage::Over(_) => false,
            _ => true,
        };
        let new_deadline = context.now + self.timeout.of_step();
        self.deadline = waits.then(|| self.deadline.unwrap_or(new_deadline));
    }

    fn ask(&mut self, mut rcpt: Rcpt, verdicts: &mut Verdicts) {
        if self.lacks_utf8(&rcpt.address) {
            return verdicts.push((rcpt.hold, Verdict::Failed(Failure::NoUtf8, false)));
        }
        rcpt.orcpt.take_if(|_| !self.takes_orcpt);
        let mut line = [b"RCPT TO:<", &rcpt.address[..], b">"].concat();
        if let Some(orcpt) = &rcpt.orcpt {
            line.extend([b" ORCPT=", &orcpt[..]].concat());
        }
        if !rcpt.forward.is_empty() && self.dialogue.capabilities.has("XRCPTFORWARD") {
            line.extend(format!(" XRCPTFORWARD={}", xtext(&rcpt.forward)).bytes());
        }
        self.dialogue.say(&[&line]);
        self.asked.push_back(rcpt);
    }

    fn flush(&mut self, context: &mut Context) {
        if !self.dialogue.output.is_empty() {
            context.send(Peer::Upstream(self.id), &take(&mut self.dialogue.output));
        }
    }

    /// The message has this size, and is whole since `ended`. Announces it, or says goodbye if there is no recipient here.
    pub fn announce(&mut self, size: u64, ended: Duration, context: &mut Context) {
        if self.accepted.is_empty() {
            return self.quit(context);
        }
        self.message_ended = ended;
        self.deadline = Some(context.now + self.timeout.of_step());
        if self.dialogue.capabilities.has("CHUNKING") {
            self.stage = Stage::Sending(None);
            context.send(
                Peer::Upstream(self.id),
                format!("BDAT {size} LAST\r\n").as_bytes(),
            );
            context.act(Action::Replay(self.id));
        } else {
            self.stage = Stage::Data;
            context.send(Peer::Upstream(self.id), b"DATA\r\n");
        }
    }

    /// Whether the backend still owes this recipient an answer.
    pub fn knows(&self, hold: HoldId) -> bool {
        let mut open = self.asked.iter().chain(&self.queued);
        self.accepted.contains(&hold) || open.any(|it| it.hold == hold)
    }

    /// Whether the backend has had the whole message, and owes answers.
    pub fn has_message(&self) -> bool {
        matches!(self.stage, Stage::Sent)
    }

    pub fn piece(&mut self, piece: Vec<u8>, context: &mut Context) {
        let piece = match &mut self.stage {
            Stage::Sending(None) => piece,
            Stage::Sending(Some(encoder)) => encoder.piece(piece),
            _ => return,
        };
        context.act(Action::Send(Peer::Upstream(self.id), piece));
    }

    /// All pieces are sent. QUIT waits for the answers, or its own could pass for one that the backend has left out.
    pub fn end_message(&mut self, context: &mut Context) {
        let Stage::Sending(encoder) = &self.stage else {
            return;
        };
        if let Some(encoder) = encoder {
            context.send(Peer::Upstream(self.id), encoder.end());
        }
        let start = match self.timeout.follows_client() {
            true => self.message_ended,
            false => context.now,
        };
        self.stage = Stage::Sent;
        self.deadline = Some(start + self.timeout.of_answer());
    }

    /// Acts on the deadline, if it has passed.
    pub fn tick(&mut self, verdicts: &mut Verdicts, context: &mut Context) {
        if self.deadline.is_none_or(|at| at > context.now) {
            return;
        }
        if matches!(self.stage, Stage::Resuming { .. } | Stage::Probing { .. })
            && self.redial(context)
        {
            return;
        }
        let failure = Failure::Timeout(match self.has_message() {
            true => self.timeout.of_answer(),
            false => self.timeout.of_step(),
        });
        if self.is_overdue || !self.has_message() {
            return self.fail(failure, verdicts, context);
        }
        (self.is_overdue, self.deadline) = (true, Some(context.now + MAX_OVERDUE));
        let address = self.target.address;
        let words = format!("backend {address} has the message, and may still save it: {failure}");
        context.act(Action::Log(Level::Warning, words));
        let overdue = |hold: &HoldId| (*hold, Verdict::Overdue(failure.clone()));
        verdicts.extend(self.accepted.iter().map(overdue));
        // No answer reaches the client any more. A backend that has left some out ends here.
        if self.pipelines() {
            self.dialogue.log_out();
            self.flush(context);
        }
    }

    /// Closes the connection. Answers that have come stay as they are; all other recipients fail, unless a new connection
    /// replaces one on trial.
    pub fn fail(&mut self, failure: Failure, verdicts: &mut Verdicts, context: &mut Context) {
        if matches!(self.stage, Stage::Over(_)) {
            return;
        }
        if failure.is_of_connection()
            && (matches!(self.stage, Stage::Redialling) || self.redial(context))
        {
            return;
        }
        let has_message = self.has_message();
        let open = self.asked.drain(..).chain(self.queued.drain(..));
        let holds = self.accepted.drain(..).chain(open.map(|it| it.hold));
        verdicts.extend(holds.map(|hold| (hold, Verdict::Failed(failure.clone(), has_message))));
        (self.stage, self.deadline) = (Stage::Over(Some(failure)), None);
        self.dialogue.output.clear();
        context.act(Action::Close(Peer::Upstream(self.id)));
    }

    /// Says goodbye. A connection with something under way is closed without one.
    pub fn quit(&mut self, context: &mut Context) {
        match self.stage {
            Stage::Over(_) => {}
            Stage::Recipients | Stage::Refused(_) | Stage::Data | Stage::Sent | Stage::Saved
                if self.asked.is_empty() =>
            {
                self.dialogue.log_out();
                self.flush(context);
                self.part(context);
            }
            _ => self.fail(Failure::ClientLost, &mut Vec::new(), context),
        }
    }

    fn part(&mut self, context: &mut Context) {
        (self.stage, self.deadline) = (Stage::Over(None), None);
        self.accepted.clear();
        context.act(Action::Part(self.id));
    }
}
