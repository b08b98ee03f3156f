//! A connection to Dovecot 2.3's ipc: commands are sent without waiting, and answered in order.

use std::collections::VecDeque;

use super::masters::{Masters, More};
use super::{KickId, Output, Sent, SharedKickState};
use crate::locators::Locators;
use crate::ring::{Kick, Level};
use crate::{Mono, UserKey};
use homing_wire::ipc::{Command, Reply, process_has_ended};

/// Commands sent and not answered. More would wait in ipc, which works on one at a time.
const PIPELINE: usize = 64;

/// What ipc was asked last, and has not answered.
#[derive(Debug)]
enum IpcRequest {
    /// A command.
    Kick(Sent),
    /// All sessions; an answer must have come by then.
    List(Mono),
    /// One more kick for a command whose first one was answered.
    More(KickId, Mono),
}

#[derive(Debug, Default)]
pub(super) struct Ipc {
    asked: VecDeque<IpcRequest>,
    more: VecDeque<More>,
    masters: Masters,
}

fn command<'k>(kick: &'k Kick, locators: &Locators) -> Command<'k> {
    match kick {
        Kick::Moved(UserKey { hash, .. }) | Kick::Departing(hash) => Command::KickHash {
            hash: hash.0,
            except: None,
        },
        Kick::Hash(hash, except) => Command::KickHash {
            hash: hash.0,
            except: locators.of(*except),
        },
        Kick::User(name) | Kick::AtDovecot(name) => Command::KickUser(name),
        Kick::Alt(field, value) => Command::KickAlt { field, value },
        Kick::AtAddress { name, .. } => Command::KickBackend(name.as_bytes()),
    }
}

impl Ipc {
    pub fn deadline(&self) -> Option<Mono> {
        let first = self.asked.front().map(|asked| match asked {
            IpcRequest::Kick(sent) => sent.until,
            IpcRequest::List(until) | IpcRequest::More(_, until) => *until,
        });
        first.into_iter().chain(self.masters.deadline()).min()
    }

    /// Something is not answered, or looked after.
    pub fn is_busy(&self) -> bool {
        !self.asked.is_empty() || !self.masters.is_empty()
    }

    pub fn abort(&mut self, id: KickId) {
        for asked in &mut self.asked {
            if let IpcRequest::Kick(sent) = asked
                && sent.id == id
            {
                sent.aborted = true;
            }
        }
        self.masters.abort(id);
    }

    pub fn unanswered(self) -> Vec<Sent> {
        let asked = self.asked.into_iter().filter_map(|asked| match asked {
            IpcRequest::Kick(sent) => Some(sent),
            IpcRequest::List(_) | IpcRequest::More(..) => None,
        });
        asked.chain(self.masters.unanswered()).collect()
    }

    pub fn go_on(&mut self, now: Mono, common: &mut SharedKickState) {
        let mut bytes = Vec::new();
        let until = now.after(common.reply_limit);
        while self.asked.len() < PIPELINE {
            if let Some(More { id, hash, except }) = self.more.pop_front() {
                let hash = hash.0;
                let except = except.and_then(|backend| common.locators.of(backend));
                Command::KickHash { hash, except }.write(&mut bytes);
                self.asked.push_back(IpcRequest::More(id, until));
            } else if let Some((id, kick)) = common.waiting.pop_front() {
                command(&kick, &common.locators).write(&mut bytes);
                self.asked.push_back(IpcRequest::Kick(Sent {
                    id,
                    kick,
                    until,
                    aborted: false,
                }));
            } else if self.masters.begin_list() {
                Command::List.write(&mut bytes);
                self.asked.push_back(IpcRequest::List(until));
            } else {
                break;
            }
        }
        if !bytes.is_empty() {
            common.outputs.push(Output::Send(bytes));
        }
    }

    /// One line. Errors: it makes no sense, and nothing that follows would.
    pub fn line(&mut self, line: &[u8], common: &mut SharedKickState) -> Result<(), String> {
        let reply = Reply::parse(line).map_err(|error| error.to_string())?;
        if let Reply::Row(row) = reply {
            match (self.asked.front(), &common.names) {
                (Some(IpcRequest::List(_)), Some(names)) => {
                    self.masters.row(row, names, &common.locators)
                }
                (Some(IpcRequest::List(_)), None) => {}
                _ => {
                    let text = "the response to a kick was a list".to_owned();
                    common.log(Level::Warning, "kick row", text);
                }
            }
            return Ok(());
        }
        // The sessions of a login process that ends have ended with it (docs/protocol/kicks.md, ipc).
        let error = match reply {
            Reply::Failed(error) if !process_has_ended(error) => {
                Some(String::from_utf8_lossy(error).escape_debug().to_string())
            }
            _ => None,
        };
        if let Reply::Done(Some(count)) = reply
            && !matches!(self.asked.front(), Some(IpcRequest::List(_)))
        {
            common.counts.ended += count;
        }
        match self.asked.pop_front() {
            None => return Err("ipc sent an unsolicited reply".to_owned()),
            Some(IpcRequest::Kick(sent)) => self.kicked(sent, error, common),
            Some(IpcRequest::More(id, _)) => {
                if let Some((sent, error)) = self.masters.ended(id, error) {
                    finish(sent, error, common);
                }
            }
            Some(IpcRequest::List(_)) => {
                let (more, over) = self.masters.end_list();
                self.more.extend(more);
                over.into_iter()
                    .for_each(|sent| finish(sent, error.clone(), common));
            }
        }
        Ok(())
    }

    fn kicked(&mut self, sent: Sent, error: Option<String>, common: &mut SharedKickState) {
        if sent.aborted {
            return;
        }
        // Where there are master users the kick may not have found all of the user's sessions.
        let left = match error.is_none() && common.names.is_some() {
            true => self.masters.look_after(sent).err(),
            false => Some(sent),
        };
        if let Some(sent) = left {
            finish(sent, error, common);
        }
    }
}

fn finish(sent: Sent, error: Option<String>, common: &mut SharedKickState) {
    match error {
        Some(error) => common.give_up(sent.id, &sent.kick, &error),
        None => common.over(sent.id),
    }
}

#[test]
fn a_kick_names_the_spared_backend_by_its_locator() {
    let spared = homing_wire::identity::BackendId::of_name(&"imap-0".parse().unwrap());
    let state = crate::locators::LocatorState::Confirmed([192, 0, 2, 7].into());
    let locators = Locators::from_iter([(spared, state)]);
    let mut line = Vec::new();
    command(&Kick::Hash(crate::UserHash(5), spared), &locators).write(&mut line);
    assert!(
        line.ends_with(b"\t5\t192.0.2.7\n"),
        "{}",
        line.escape_ascii()
    );
    assert_eq!(locators.backend_at([192, 0, 2, 7].into()), spared);
}
