//! What the driver tells the machine.

use std::net::{IpAddr, SocketAddr};

use super::basics::ConnId;
use super::ending::FlushResult;
use super::query::QueryInput;
use super::request::{Request, Ticket};
use crate::UserKey;
use homing_wire::audit::AuditEntry;
use homing_wire::dns_name::DnsName;
use homing_wire::ring::MemberId;

/// What can happen to the machine.
#[derive(Clone, Copy, Debug)]
pub enum Input<'a> {
    /// The process is ready to listen and to dial. The first input, once.
    Start,
    /// Somebody connected to the ring listener. `conn` is from [`crate::ring::Ring::next_conn`].
    Accepted {
        /// The connection's number from now on.
        conn: ConnId,
        /// Where the connection comes from.
        source: IpAddr,
    },
    /// A connection of [`crate::ring::Output::Dial`] is there.
    Connected(ConnId),
    /// A connection of [`crate::ring::Output::Dial`] could not be made.
    DialFailed(ConnId),
    /// Bytes from the other end: what one read gave, of any length.
    Received(ConnId, &'a [u8]),
    /// TLS has begun, for [`crate::ring::Output::Secure`] or because the dialler at the other end wanted it, and the
    /// other side's certificate is that of a proxy at its address, or has a name.
    Secured(ConnId),
    /// Before [`Input::Secured`] in a ring of named proxies: the other side's certificate has these members' names.
    Proven(ConnId, &'a [MemberId]),
    /// TLS has failed. [`Input::Ended`] follows.
    TlsFailed {
        /// The connection.
        conn: ConnId,
        /// The other side has rejected our certificate.
        refuses_us: bool,
    },
    /// DNS has this address for a named proxy, which may be this one.
    Located(MemberId, SocketAddr),
    /// DNS seems to be behind, so a start goes on looking for the others before it serves alone.
    NamesIncomplete,
    /// An operator is about to add the proxy of this name.
    MemberName(&'a DnsName),
    /// The other end closed, or reading or writing failed. Not told for what [`crate::ring::Output::Close`] ended.
    Ended(ConnId),
    /// Bytes were written; this many that were taken from [`crate::ring::Ring::unwritten`] still wait.
    Written(ConnId, usize),
    /// The time of [`crate::ring::Ring::next_deadline`] has come, or any other time.
    Tick,
    /// Serving cores have noted something about users ([`crate::users::Note`]).
    Notes(&'a [UserKey]),
    /// Notes about users of this shard were lost, since the queue was full.
    NotesLost(usize),
    /// All shards have been swept since the last time that this was said.
    Swept,
    /// The sessions of this user are ended here ([`crate::ring::Kick::Moved`]).
    Kicked(UserKey),
    /// Another [`crate::ring::Output::Kick`] has been carried out, or could not be. Once for each that has an answer.
    KickOver,
    /// The flush script of a move has ended ([`crate::ring::Output::Flush`]).
    Flushed(UserKey, FlushResult),
    /// The command of [`crate::ring::Output::Promote`] for this tag has ended. The error says why it has failed.
    Promoted(&'a [u8], Result<(), &'a str>),
    /// An operator asks for something; [`crate::ring::Output::Answer`] will be the answer.
    Request(Ticket, &'a Request),
    /// Several requests at once: lookups see what they change, and the others are told about it, in one go. The hash
    /// rings of a thousand backends take as long to make as ten thousand lookups.
    Requests(&'a [(Ticket, Request)]),
    /// An operator has given this proxy a command: who and what, for the logs of others.
    Audit(&'a AuditEntry),
    /// An operator asks all proxies, or this one answers.
    Query(QueryInput<'a>),
    /// The user map or the settings have changed, or logins have left [`crate::ring::LocalProxy::take_home_questions`].
    Homes,
    /// The proxy has left [`crate::ring::LocalProxy::take_login_news`].
    LoginNews,
    /// The proxy has left [`crate::ring::LocalProxy::take_quiet_inquiries`].
    QuietInquiries,
    /// The proxy has left [`crate::ring::BackendConnections::take_given_up`].
    GivenUp,
    /// Dovecot's login processes relay sessions that will outlive this process. It comes before [`Input::Leave`].
    SessionsRemain,
    /// The records of this [`crate::records::Records::version`] are on disk.
    RecordsSaved(u64),
    /// The home records of this [`crate::home_records::HomeRecords::version`] are on disk.
    HomesSaved(u64),
    /// The [`crate::ring::Output::SaveVotes`] with this serial is carried out.
    VotesSaved(u64),
    /// This proxy refuses mail clients after `homing leave`, or accepts them again.
    HasLeft(bool),
    /// The driver is about to ask about the placement rules, which must be judged as of now.
    Rules,
    /// The driver has not had a turn for this many nanoseconds ([`crate::ring::Permission::Watched`]). It comes before all that
    /// has happened meanwhile.
    Stalled(u64),
    /// The machine was suspended for this many nanoseconds, which [`crate::ring::Now::mono`] does not count.
    Suspended(u64),
    /// True: commands that wait are set aside for the next process ([`crate::ring::Ring::waiting_commands`]). False: they go
    /// on here, because the upgrade has failed or this is the new process.
    Upgrading(bool),
    /// The process will end soon: graceful commands about single users that wait here are carried out now.
    Hurry,
    /// The process is about to end, with its sessions unless [`crate::ring::Ring::save_for_upgrade`] came before. The last
    /// input; nobody is accepted any more.
    Leave,
}
