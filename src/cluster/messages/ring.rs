//! Messages to the ring thread, and its replies.

use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::{Sender, bounded};

use crate::ring_tls::Certificates;
use homing_core::UserHash;
use homing_core::pairs::Standbys;
use homing_core::placement_rules::{ConfiguredRules, Refusal};
use homing_core::ring::{
    Answer, Draining, Input, QueryEvent, Report, Request, RingView, Ticket, Whereabouts,
};
use homing_dovecot::sessions;
use homing_os::mailbox::Mailbox;
use homing_settings::Config;
use homing_wire::audit::AuditEntry;
use homing_wire::dns_name::DnsName;
use homing_wire::ring::{QueryId, RulesLine};
use homing_wire::upgrade_state::{RingKnowledge, WaitingCommand};

/// What the ring tells those who asked, by their tickets.
pub type Replies = Mailbox<(Ticket, Reply)>;

/// The ring thread's reply to one ticket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// Answers [`Message::Request`]: now or later, unless the process ends before.
    Answer(Answer),
    /// Answers [`Message::Report`]: at once.
    Report(Report),
    /// Answers [`Message::ReportTls`]: at once, with our certificate's expiry and the proxies that have left.
    ReportTls(Report, Box<RingView>),
    /// Answers [`Message::Drains`]: at once.
    Drains(Vec<Draining>),
    /// Answers [`Message::Why`]: at once. `None`: no backend ever had the tag.
    Why(WhyQuestion, Option<Whereabouts>),
    /// News of a query, ours or another proxy's. Its ticket means nothing.
    Query(Box<QueryEvent>),
}

/// A message to the ring thread.
pub enum Message {
    /// Accept from this listener, to be called by this number.
    Listen(usize, OwnedFd),
    /// No longer accept from a listener.
    Unlisten(usize),
    /// No longer accept from any listener.
    StopListening,
    /// Pass this input to the ring's state machine.
    Input(Input<'static>),
    /// An operator is about to add the proxy of this name.
    MemberName(DnsName),
    /// The `promote_command` of this tag has ended.
    Promoted(Box<[u8]>, Result<(), String>),
    /// An operator asks for something.
    Request(Ticket, Request),
    /// An operator has given a command: who and what.
    Audit(Box<AuditEntry>),
    /// An operator asks all proxies: the number of the query, and the question.
    Ask(u64, Vec<u8>),
    /// An operator asks only this proxy: the number of the query, and the question.
    AskSelf(u64, Vec<u8>),
    /// This proxy's answer to a query.
    AnswerQuery(QueryId, Vec<u8>),
    /// An operator asks how the ring is.
    Report(Ticket),
    /// An operator asks how the ring is, and which connections are encrypted.
    ReportTls(Ticket),
    /// An operator asks which backends are being drained.
    Drains(Ticket),
    /// An operator asks why a user is where it is under a tag.
    Why(Ticket, WhyQuestion),
    /// A command of the ring's is over.
    Over(sessions::Answer),
    /// A reload has put this configuration in force, and has read its certificates for new connections.
    Reloaded(Arc<Config>, Option<Arc<Certificates>>),
    /// Send whether the placement rules permit this.
    CheckRules(Box<RulesQuestion>, Sender<Result<(), Refusal>>),
    /// Send what the next process must know of the placement rules.
    RulesLines(Sender<Vec<RulesLine>>),
    /// Send a line for the log.
    Summary(Sender<String>),
    /// Send the commands that are set aside for the next process.
    WaitingCommands(Sender<Vec<WaitingCommand>>),
    /// The process before this one knew this. It comes before [`Input::Start`].
    RestoreKnowledge(Box<RingKnowledge>),
    /// The last votes of the process before this one. They come before [`Input::Start`].
    RestoreVotes(Box<homing_wire::ring::SavedVotes>),
    /// At [`Message::Leave`] send what the next process inherits.
    LeaveForUpgrade(Sender<RingKnowledge>),
    /// Send our place among the proxies by address, from 0.
    Rank(Sender<usize>),
    /// Send where we stand.
    RingView(Sender<RingView>),
    /// Send when a roll call has gone round the ring, behind all lines so far.
    RollCall(Sender<()>),
    /// The process ends: say goodbye.
    Leave,
}

/// A step that the placement rules of other proxies may forbid.
pub enum RulesQuestion {
    /// A reload or an upgrade would put these settings in force.
    Change(ConfiguredRules, Standbys),
    /// The proxy would accept clients again. If it may, the ring counts it as resumed before it answers.
    Resume,
}

/// The user of a [`Message::Why`], which its reply repeats.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WhyQuestion {
    /// The user's hash.
    pub hash: UserHash,
    /// The user's tag.
    pub tag: Vec<u8>,
    /// How many of the user's logins have failed lately. Only the asker has the name to count them by.
    pub failed_logins: u64,
}

/// Why the step of a [`RulesQuestion`] is not taken.
#[derive(Debug, thiserror::Error)]
pub enum RulesError {
    /// The ring has refused it.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The ring thread has not answered.
    #[error(
        "the thread of the ring is too busy to compare the settings of the whole ring: try again"
    )]
    RingBusy,
}

impl RulesQuestion {
    /// A turn of the ring thread takes milliseconds, and asks no other proxy for this.
    const LIMIT: Duration = Duration::from_secs(2);

    /// Waits for the answer of the ring thread.
    ///
    /// # Errors
    /// [`RulesError`].
    pub fn ask(self, ring: &Mailbox<Message>) -> Result<(), RulesError> {
        let (sender, receiver) = bounded(1);
        ring.send(Message::CheckRules(Box::new(self), sender));
        let answer = receiver.recv_timeout(Self::LIMIT);
        Ok(answer.map_err(|_| RulesError::RingBusy)??)
    }
}
