//! From the names and defaults in a command to what the ring is asked.

use std::net::IpAddr;
use std::sync::Arc;

use homing_core::UserHash;
use homing_core::ring::{DrainPace, Graceful, Request, TierCommand};
use homing_core::user_hash::Template;
use homing_mail::name::{Rules, hashed};
use homing_wire::admin::{Command, User, Weight};
use homing_wire::ring::MemberId;

/// The configuration that gives a command its meaning.
#[derive(Clone, Debug)]
pub struct Context {
    /// The port of a proxy that is added without one: ours.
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

    /// What the ring is asked. `None`: the command is none for the ring, or it moves user hash 0, of which no proxy
    /// can tell another.
    pub fn ring_request(&self, command: &Command) -> Option<Request> {
        let proxy =
            |ip: IpAddr, port: Option<u16>| MemberId::new(ip, port.unwrap_or(self.ring_port));
        let parts = |it: &Weight| (it.backend, it.tag.as_deref().map(Vec::from), it.weight);
        let tier_command = match *command {
            Command::Graceful {
                seconds,
                ref command,
            } => return self.graceful_request(command, seconds),
            Command::Confirmations => return Some(Request::Confirmations),
            Command::HostFlush(None) => return Some(Request::ForgetAll),
            Command::HostResetUsers {
                backend,
                last,
                max_parallel,
                ..
            } => {
                let max = max_parallel.map(|max| max.get() as usize);
                return Some(match backend.zip(last.0) {
                    Some((first, last)) => Request::ResetRange {
                        backends: first..=last,
                        max,
                    },
                    None => Request::ResetUsers { backend, max },
                });
            }
            Command::DirectorAdd { ip, port } => TierCommand::AddProxy(proxy(ip, port)),
            Command::DirectorRemove {
                ip,
                port,
                force: true,
            } => TierCommand::ForceRemoveProxy { ip, port },
            Command::DirectorRemove { ip, port: None, .. } => TierCommand::RemoveProxyAt(ip),
            Command::DirectorRemove { ip, port, .. } => TierCommand::RemoveProxy(proxy(ip, port)),
            Command::HostSet(ref arguments) => {
                let (ip, tag, weight) = parts(arguments);
                match arguments.name.clone() {
                    Some(name) => TierCommand::SetNamed { name, tag, weight },
                    None => TierCommand::SetBackend {
                        backend: ip,
                        tag,
                        weight,
                    },
                }
            }
            Command::HostUpdate(ref arguments) => {
                let (ip, tag, weight) = parts(arguments);
                TierCommand::UpdateBackend {
                    backend: ip,
                    tag,
                    weight,
                }
            }
            Command::HostUp(ip) => TierCommand::Up(ip),
            Command::HostDown(ip) => TierCommand::Down(ip),
            Command::HostRemove(ip) => TierCommand::Remove(ip),
            Command::HostFlush(Some(ip)) => TierCommand::ForgetUsers(ip),
            Command::DrainBegin {
                backend,
                rate,
                paced,
                deferred,
            } => TierCommand::Drain(
                backend,
                DrainPace {
                    rate,
                    is_paced: paced,
                    is_deferred: deferred,
                },
            ),
            Command::DrainCancel(ip) => TierCommand::CancelDrain(ip),
            Command::UserMove { ref user, backend } => match self.hash(user) {
                UserHash(0) => return None,
                hash => TierCommand::Move(hash, backend),
            },
            Command::UserKick { ref user, .. } => TierCommand::KickUser(user.to_vec()),
            Command::UserKickAlt {
                ref field,
                ref value,
                ..
            } => TierCommand::KickAlt(field.to_vec(), value.to_vec()),
            _ => return None,
        };
        Some(match command {
            Command::UserKick { nowait: true, .. } | Command::UserKickAlt { nowait: true, .. } => {
                Request::KickNoWait(tier_command)
            }
            _ => Request::Command(tier_command),
        })
    }

    fn graceful_request(&self, command: &Command, seconds: u32) -> Option<Request> {
        let user = match command {
            Command::UserMove { user, .. } => self.hash(user),
            Command::UserKick { user, .. } => self.hash(&User::Name(user.clone())),
            _ => UserHash(0),
        };
        let rate = match command {
            Command::HostResetUsers { rate, .. } => rate.map(|rate| rate.0),
            _ => None,
        };
        let request = Box::new(self.ring_request(command)?);
        Some(Request::Graceful(Graceful {
            request,
            user,
            seconds,
            rate,
        }))
    }
}
