//! From the names and defaults in a command to what the ring is asked.

use std::net::IpAddr;
use std::sync::Arc;

use homing_core::UserHash;
use homing_core::ring::{Gently, Order, Request};
use homing_core::user_hash::Template;
use homing_mail::name::{Rules, hashed};
use homing_wire::admin::{Command, User, Weight};
use homing_wire::ring::MemberId;

/// The configuration that gives a command its meaning.
#[derive(Clone, Debug)]
pub struct Context {
    /// The port of a director that is added without one: ours.
    pub ring_port: u16,
    /// `director_username_hash`.
    pub username_hash: Arc<Template>,
    /// Which names are one mailbox. `None`: no mail clients are served, and names are hashed as they are.
    pub names: Option<Rules>,
}

impl Context {
    /// The hash of a user. It may be 0, which nobody has.
    pub fn hash(&self, user: &User) -> UserHash {
        match user {
            User::Hash(hash) => UserHash(*hash),
            User::Name(name) => {
                let name = hashed(self.names.as_ref(), name);
                self.username_hash.hash(&name, &mut Vec::new())
            }
        }
    }

    /// What the ring is asked. `None`: the command is none for the ring, or it moves user hash 0, of which no director
    /// can tell another.
    pub fn ring_request(&self, command: &Command) -> Option<Request> {
        let director =
            |ip: IpAddr, port: Option<u16>| MemberId::new(ip, port.unwrap_or(self.ring_port));
        let parts = |it: &Weight| (it.ip, it.tag.as_deref().map(Vec::from), it.vhosts);
        let order = match *command {
            Command::Gently {
                seconds,
                ref command,
            } => return self.gentle_request(command, seconds),
            Command::Confirmations => return Some(Request::Confirmations),
            Command::HostFlush(None) => return Some(Request::ForgetAll),
            Command::HostResetUsers { host, max_parallel } => {
                let max = max_parallel.map(|max| max.get() as usize);
                return Some(Request::ResetUsers { host, max });
            }
            Command::DirectorAdd { ip, port } => Order::AddDirector(director(ip, port)),
            Command::DirectorRemove { ip, port: None } => Order::RemoveDirectorAt(ip),
            Command::DirectorRemove { ip, port } => Order::RemoveDirector(director(ip, port)),
            Command::HostSet(ref weight) => {
                let (ip, tag, vhosts) = parts(weight);
                match weight.name.clone() {
                    Some(name) => Order::SetNamed { name, tag, vhosts },
                    None => Order::SetBackend { ip, tag, vhosts },
                }
            }
            Command::HostUpdate(ref weight) => {
                let (ip, tag, vhosts) = parts(weight);
                Order::UpdateBackend { ip, tag, vhosts }
            }
            Command::HostUp(ip) => Order::Up(ip),
            Command::HostDown(ip) => Order::Down(ip),
            Command::HostRemove(ip) => Order::Remove(ip),
            Command::HostFlush(Some(ip)) => Order::ForgetUsers(ip),
            Command::DrainBegin { ip, rate } => Order::Drain(ip, rate),
            Command::DrainCancel(ip) => Order::CancelDrain(ip),
            Command::UserMove { ref user, host } => match self.hash(user) {
                UserHash(0) => return None,
                hash => Order::Move(hash, host),
            },
            Command::UserKick { ref user, .. } => Order::KickUser(user.to_vec()),
            Command::UserKickAlt {
                ref field,
                ref value,
                ..
            } => Order::KickAlt(field.to_vec(), value.to_vec()),
            _ => return None,
        };
        Some(match command {
            Command::UserKick { nowait: true, .. } | Command::UserKickAlt { nowait: true, .. } => {
                Request::KickNoWait(order)
            }
            _ => Request::Order(order),
        })
    }

    fn gentle_request(&self, command: &Command, seconds: u32) -> Option<Request> {
        let user = match command {
            Command::UserMove { user, .. } => self.hash(user),
            Command::UserKick { user, .. } => self.hash(&User::Name(user.clone())),
            _ => UserHash(0),
        };
        let request = Box::new(self.ring_request(command)?);
        Some(Request::Gently(Gently {
            request,
            user,
            seconds,
        }))
    }
}
