//! From a command to what to do.

use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::Arc;

use homing_mail::name::{Rules, hashed};

use super::Whose;
use super::requests::{ApiError, ApiRequest};
use homing_core::UserHash;
use homing_core::ring::{Gently, Order, Request};
use homing_core::user_hash::Template;
use homing_wire::admin::{self, Command, User, Weight};
use homing_wire::ring::DirectorId;

/// What the commands of a connection are understood by.
#[derive(Clone, Debug)]
pub struct Context {
    /// The port of a director that is added without one: ours.
    pub ring_port: u16,
    /// `director_username_hash`.
    pub username_hash: Arc<Template>,
    /// Which names are one mailbox. `None`: no mail readers are served, and names are hashed as they are.
    pub names: Option<Rules>,
}

/// What a command asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Work {
    /// To be asked of the ring.
    Ask(Request),
    /// HOST-LIST.
    Hosts,
    /// HOST-LIST-REMOVED.
    RemovedHosts,
    /// DIRECTOR-LIST.
    Directors,
    /// The same, with what is encrypted.
    DirectorsTls,
    /// USER-LOOKUP.
    Lookup {
        /// The user; 0, which nobody has, is possible.
        hash: UserHash,
        /// Its tag, empty for none.
        tag: Vec<u8>,
        /// The answer also has the ring's knowledge of the user.
        why: bool,
    },
    /// HOMING-DRAIN-LIST.
    Drains,
    /// HOMING-LOGINS.
    Logins,
    /// HOMING-FAILURES, of this user or of all.
    Failures(Option<UserHash>),
    /// HOMING-HEALTH.
    Health,
    /// HOMING-MAIL-SESSIONS, of this login name, at this backend.
    MailSessions(Option<Vec<u8>>, Option<IpAddr>),
    /// HOMING-MAIL-TRUST.
    MailTrust,
    /// A typed request, for its handler.
    Request(ApiRequest),
    /// A HOMING-REQUEST that is unknown or malformed. The client gets the error, and stays connected.
    Reject(ApiError),
    /// HOMING-HEALTH-HOLD if true, else HOMING-HEALTH-RELEASE.
    Hold(IpAddr, bool),
    /// HOMING-HISTOGRAMS, of one serving core or of all.
    Histograms(Option<usize>),
    /// HOMING-SESSIONS.
    Sessions(Whose),
    /// HOMING-SESSIONS-LEFT.
    SessionsLeft,
    /// The same, of those only that should have ended.
    SessionsAstray,
    /// USER-LIST, of one backend or of all.
    Users(Option<IpAddr>),
}

impl Work {
    /// `None`: nothing can be done. The only such command is the move of user hash 0, which no director
    /// can tell another of.
    pub fn of(command: Command<'_>, context: &Context) -> Option<Work> {
        let director = |ip, port: Option<u16>| DirectorId {
            ip,
            port: port.unwrap_or(context.ring_port),
        };
        let order = match command {
            Command::HostList => return Some(Work::Hosts),
            Command::HostListRemoved => return Some(Work::RemovedHosts),
            Command::DirectorList => return Some(Work::Directors),
            Command::DirectorListTls => return Some(Work::DirectorsTls),
            Command::UserList(host) => return Some(Work::Users(host)),
            Command::DrainList => return Some(Work::Drains),
            Command::Gently { seconds, order } => return gently(*order, seconds, context),
            Command::Logins => return Some(Work::Logins),
            Command::Failures(whose) => return Some(failures(whose, context)),
            Command::HealthList => return Some(Work::Health),
            Command::MailSessions { user, host } => return Some(mail_sessions(user, host)),
            Command::Confirmations => return Some(Work::Ask(Request::Confirmations)),
            Command::MailTrust => return Some(Work::MailTrust),
            Command::Bans(command) => return Some(Work::Request(command.into())),
            Command::Presence(presence) => return Some(Work::Request(presence.into())),
            Command::Request(json) => return Some(request(&json)),
            Command::HealthHold(ip) => return Some(Work::Hold(ip, true)),
            Command::HealthRelease(ip) => return Some(Work::Hold(ip, false)),
            Command::Histograms(core) => return Some(histograms(core)),
            Command::Sessions(whose) => return Some(sessions(whose, context)),
            Command::SessionsLeft => return Some(Work::SessionsLeft),
            Command::SessionsAstray => return Some(Work::SessionsAstray),
            Command::UserLookup { user, tag, why } => {
                return Some(lookup(&user, tag, why, context));
            }
            Command::HostFlush(None) => return Some(Work::Ask(Request::ForgetAll)),
            Command::HostResetUsers { host, max_parallel } => {
                let max = max_parallel.map(|max| max.get() as usize);
                return Some(Work::Ask(Request::ResetUsers { host, max }));
            }
            Command::DirectorAdd { ip, port } => Order::AddDirector(director(ip, port)),
            Command::DirectorRemove { ip, port: None } => Order::RemoveDirectorAt(ip),
            Command::DirectorRemove { ip, port } => Order::RemoveDirector(director(ip, port)),
            Command::HostSet(weight) => set_backend(weight),
            Command::HostUpdate(Weight { ip, tag, vhosts }) => {
                let tag = tag.map(|tag| tag.into_owned());
                Order::UpdateBackend { ip, tag, vhosts }
            }
            Command::HostUp(ip) => Order::Up(ip),
            Command::HostDown(ip) => Order::Down(ip),
            Command::HostRemove(ip) => Order::Remove(ip),
            Command::HostFlush(Some(ip)) => Order::ForgetUsers(ip),
            Command::DrainBegin { ip, rate } => Order::Drain(ip, rate),
            Command::DrainCancel(ip) => Order::CancelDrain(ip),
            Command::UserMove { user, host } => match hash(&user, context) {
                UserHash(0) => return None,
                hash => Order::Move(hash, host),
            },
            Command::UserKick { user, nowait } => {
                return Some(kick(Order::KickUser(user.into_owned()), nowait));
            }
            Command::UserKickAlt {
                field,
                value,
                nowait,
            } => {
                return Some(kick(Order::KickAlt(field.into(), value.into()), nowait));
            }
        };
        Some(Work::Ask(Request::Order(order)))
    }
}

fn request(json: &[u8]) -> Work {
    match serde_json::from_slice(json) {
        Ok(request) => Work::Request(request),
        Err(error) => Work::Reject(ApiError::Invalid(error.to_string())),
    }
}

fn set_backend(Weight { ip, tag, vhosts }: Weight<'_>) -> Order {
    let tag = tag.map(Cow::into_owned);
    Order::SetBackend { ip, tag, vhosts }
}

fn hash(user: &User<'_>, context: &Context) -> UserHash {
    match user {
        User::Hash(hash) => UserHash(*hash),
        User::Name(name) => {
            let name = hashed(context.names.as_ref(), name);
            context.username_hash.hash(&name, &mut Vec::new())
        }
    }
}

/// `None`: as [`Work::of`] says.
fn gently(order: Command<'_>, seconds: u32, context: &Context) -> Option<Work> {
    let user = match &order {
        Command::UserMove { user, .. } => hash(user, context),
        Command::UserKick { user, .. } => hash(&User::Name(user.clone()), context),
        _ => UserHash(0),
    };
    let request = match Work::of(order, context)? {
        Work::Ask(request) => Box::new(request),
        work => return Some(work),
    };
    Some(Work::Ask(Request::Gently(Gently {
        request,
        user,
        seconds,
    })))
}

fn lookup(user: &User<'_>, tag: Cow<'_, [u8]>, why: bool, context: &Context) -> Work {
    Work::Lookup {
        hash: hash(user, context),
        tag: tag.into_owned(),
        why,
    }
}

fn failures(whose: Option<User<'_>>, context: &Context) -> Work {
    Work::Failures(whose.map(|user| hash(&user, context)))
}

fn mail_sessions(user: Option<Cow<'_, [u8]>>, host: Option<IpAddr>) -> Work {
    let user = user.filter(|name| !name.is_empty());
    Work::MailSessions(user.map(Cow::into_owned), host)
}

fn sessions(whose: admin::Whose<'_>, context: &Context) -> Work {
    Work::Sessions(Whose::of(whose, |user| hash(user, context)))
}

fn histograms(core: Option<u32>) -> Work {
    Work::Histograms(core.map(|core| core as usize))
}

fn kick(order: Order, nowait: bool) -> Work {
    Work::Ask(match nowait {
        false => Request::Order(order),
        true => Request::KickNoWait(order),
    })
}
