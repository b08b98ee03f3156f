//! Sessions of master users (`ann*admin`) at the login processes of Dovecot 2.3.
//!
//! These hash the whole login name, while the director cuts it before `auth_master_user_separator`. So a kick of
//! ann's hash does not find them. They are found in a list of all sessions, and ended by the hash that their login
//! process computes. One list does for all kicks that were answered before it was asked for.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{KickId, Sent};
use crate::locators::Locators;
use crate::ring::Kick;
use crate::user_hash::{Template, cut_master_user};
use crate::{Mono, UserHash, UserKey};
use homing_wire::identity::BackendId;
use homing_wire::ipc::Listing;

/// Kicks that one list may serve.
const BATCH: usize = 100;

/// How login names are read.
#[derive(Clone, Debug)]
pub struct Names {
    /// `director_username_hash`, which login processes have too.
    pub template: Arc<Template>,
    /// `auth_master_user_separator`.
    pub separator: u8,
}

impl Names {
    /// The hash by which the proxy knows a master user's session, and that by which its login process does;
    /// `None`: it is no master user's.
    fn hashes(&self, name: &[u8]) -> Option<(UserHash, UserHash)> {
        let user = cut_master_user(name, Some(self.separator));
        let hash = |name| self.template.hash(name, &mut Vec::new());
        let both = (user.len() < name.len()).then(|| (hash(user), hash(name)))?;
        (both.0 != both.1).then_some(both)
    }
}

/// A kick whose user may have such sessions.
#[derive(Debug)]
struct Check {
    sent: Sent,
    /// The list under way reports the user's sessions.
    is_listed: bool,
    /// Hashes of such sessions, as their login processes compute them.
    found: BTreeSet<UserHash>,
    /// Kicks of these that are not answered.
    left: usize,
    /// Why one of the kicks has failed.
    fault: Option<String>,
}

/// One more kick for a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct More {
    /// The command.
    pub id: KickId,
    pub hash: UserHash,
    pub except: Option<BackendId>,
}

/// Kicks that were answered, and are not over yet.
#[derive(Debug, Default)]
pub(super) struct Masters {
    checks: Vec<Check>,
    listing: Option<Listing>,
}

/// What a kick is for: a hash, and a backend that it spares.
fn meant(kick: &Kick) -> Option<(UserHash, Option<BackendId>)> {
    match kick {
        Kick::Moved(UserKey { hash, .. }) | Kick::Departing(hash) => Some((*hash, None)),
        Kick::Hash(hash, except) => Some((*hash, Some(*except))),
        Kick::User(_) | Kick::AtDovecot(_) | Kick::Alt(..) | Kick::AtAddress { .. } => None,
    }
}

impl Masters {
    /// A kick was answered. Given back: it is over.
    pub fn look_after(&mut self, sent: Sent) -> Result<(), Sent> {
        if meant(&sent.kick).is_none() {
            return Err(sent);
        }
        self.checks.push(Check {
            sent,
            is_listed: false,
            found: BTreeSet::new(),
            left: 0,
            fault: None,
        });
        Ok(())
    }

    pub fn is_empty(&self) -> bool {
        self.checks.is_empty()
    }

    pub fn deadline(&self) -> Option<Mono> {
        self.checks.iter().map(|check| check.sent.until).min()
    }

    pub fn abort(&mut self, id: KickId) {
        self.checks.retain(|check| check.sent.id != id);
    }

    pub fn unanswered(self) -> impl Iterator<Item = Sent> {
        self.checks.into_iter().map(|check| check.sent)
    }

    /// Whether all sessions must be listed now.
    pub fn begin_list(&mut self) -> bool {
        if self.listing.is_some() {
            return false;
        }
        let waiting = self.checks.iter_mut().filter(|check| !check.is_listed);
        let mut any = false;
        for check in waiting.take(BATCH) {
            check.is_listed = true;
            any = true;
        }
        if any {
            self.listing = Some(Listing::default());
        }
        any
    }

    /// A row of the list.
    pub fn row(&mut self, row: &[u8], names: &Names, locators: &Locators) {
        let session = self.listing.as_mut().and_then(|listing| listing.row(row));
        let hashes = session.as_ref().and_then(|it| names.hashes(&it.user));
        let (Some(session), Some((user, whole))) = (session, hashes) else {
            return;
        };
        for check in self.checks.iter_mut().filter(|it| it.is_listed) {
            if let Some((hash, except)) = meant(&check.sent.kick)
                && hash == user
                && except.and_then(|backend| locators.of(backend)) != Some(session.backend)
            {
                check.found.insert(whole);
            }
        }
    }

    /// The list is complete: what must be ended as well, and which commands are over.
    pub fn end_list(&mut self) -> (Vec<More>, Vec<Sent>) {
        self.listing = None;
        let (mut more, mut over, mut checks) = (Vec::new(), Vec::new(), Vec::new());
        for mut check in std::mem::take(&mut self.checks) {
            if !check.is_listed || check.left > 0 {
                checks.push(check);
                continue;
            }
            let found = std::mem::take(&mut check.found);
            if found.is_empty() {
                over.push(check.sent);
                continue;
            }
            check.left = found.len();
            let except = meant(&check.sent.kick).and_then(|(_, except)| except);
            let id = check.sent.id;
            more.extend(found.into_iter().map(|hash| More { id, hash, except }));
            checks.push(check);
        }
        self.checks = checks;
        (more, over)
    }

    /// One of these kicks was answered. Returns the command if that was the last, and why one of them has failed.
    pub fn ended(&mut self, id: KickId, fault: Option<String>) -> Option<(Sent, Option<String>)> {
        let at = self.checks.iter().position(|check| check.sent.id == id)?;
        let check = &mut self.checks[at];
        check.left = check.left.saturating_sub(1);
        check.fault = check.fault.take().or(fault);
        (check.left == 0).then(|| {
            let check = self.checks.swap_remove(at);
            (check.sent, check.fault)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sessions::{Input, Output, REPLY_LIMIT, Service, Sessions};
    use crate::{TagId, UserKey};

    const NOW: Mono = Mono(1_000_000_000_000);
    const HEADER: &str = ":username\tservice\tsrc-ip\tdest-ip\tdest-port\n";

    fn names() -> Names {
        let template = Template::parse("%Lu", &|_| None).unwrap();
        Names {
            template: Arc::new(template),
            separator: b'*',
        }
    }

    fn hash(name: &str) -> UserHash {
        names().template.hash(name.as_bytes(), &mut Vec::new())
    }

    /// What was sent, and which commands are over.
    fn did(machine: &mut Sessions, input: Input<'_>) -> (String, Vec<u64>) {
        machine.handle(input, NOW);
        let (mut sent, mut over) = (String::new(), Vec::new());
        for output in machine.take_outputs() {
            match output {
                Output::Send(bytes) => sent.push_str(&String::from_utf8(bytes).unwrap()),
                Output::Over(id) => over.push(id.0),
                Output::Log(_, _, text) => sent.push_str(&text),
                _ => {}
            }
        }
        (sent, over)
    }

    fn machine(kicks: Vec<Kick>) -> Sessions {
        let mut machine = Sessions::new(REPLY_LIMIT).with_names(Some(names()));
        for (id, kick) in (1..).zip(kicks) {
            machine.handle(Input::Command(KickId(id), kick), NOW);
        }
        machine
    }

    fn moved(name: &str) -> Kick {
        let hash = hash(name);
        Kick::Moved(UserKey {
            tag: TagId(0),
            hash,
        })
    }

    fn kick(name: &str, except: &str) -> String {
        format!("proxy\t*\tKICK-DIRECTOR-HASH\t{}{except}\n", hash(name).0)
    }

    #[test]
    fn a_move_ends_the_sessions_of_master_users_too() {
        let spared: BackendId = "10.0.0.2".parse().unwrap();
        let mut machine = machine(vec![
            moved("ann"),
            Kick::Hash(hash("bob"), spared),
            moved("eve"),
        ]);
        let first = kick("ann", "") + &kick("bob", "\t10.0.0.2") + &kick("eve", "");
        assert_eq!(
            did(&mut machine, Input::Connected(Service::Ipc)),
            (first, vec![])
        );
        let list = "proxy\t*\tLIST-FULL\n".to_owned();
        assert_eq!(
            did(&mut machine, Input::Received(b"+1\n+0\n+0\n")),
            (list, vec![])
        );
        let rows = format!(
            "{HEADER}:Ann*admin\timap\t192.0.2.1\t10.0.0.1\t143\n:Ann*admin\timap\t192.0.2.2\t10.0.0.1\t143\n\
             :bob*admin\timap\t192.0.2.1\t10.0.0.2\t143\n:bob*other\timap\t192.0.2.1\t10.0.0.1\t143\n\
             :cid*admin\timap\t192.0.2.1\t10.0.0.1\t143\n:ann\timap\t192.0.2.1\t10.0.0.1\t143\n+\n"
        );
        let more = kick("ann*admin", "") + &kick("bob*other", "\t10.0.0.2");
        assert_eq!(
            did(&mut machine, Input::Received(rows.as_bytes())),
            (more, vec![3])
        );
        assert_eq!(
            did(&mut machine, Input::Received(b"+2\n+1\n")),
            (String::new(), vec![1, 2])
        );
    }

    #[test]
    fn a_kick_that_fails_is_told_and_nobody_waits_for_ever() {
        let mut machine = machine(vec![moved("ann")]);
        did(&mut machine, Input::Connected(Service::Ipc));
        did(&mut machine, Input::Received(b"+1\n"));
        let row = format!("{HEADER}:ann*a\timap\t192.0.2.1\t10.0.0.1\t143\n+\n");
        assert_eq!(
            did(&mut machine, Input::Received(row.as_bytes())),
            (kick("ann*a", ""), vec![])
        );
        let (said, over) = did(&mut machine, Input::Received(b"-no\n"));
        assert!(said.contains("could not be ended: no"), "{said}");
        assert_eq!((over, machine.counts().failed), (vec![1], 1));
        // The connection ends while the sessions are listed.
        did(&mut machine, Input::Command(KickId(2), moved("bob")));
        did(&mut machine, Input::Received(b"+1\n"));
        assert_eq!(did(&mut machine, Input::Ended).1, [2]);
    }

    #[test]
    fn a_command_that_was_taken_back_is_not_answered() {
        let mut machine = machine(vec![moved("ann")]);
        did(&mut machine, Input::Connected(Service::Ipc));
        did(&mut machine, Input::Received(b"+1\n"));
        did(&mut machine, Input::Abort(KickId(1)));
        let row = format!("{HEADER}:ann*a\timap\t192.0.2.1\t10.0.0.1\t143\n+\n");
        assert_eq!(
            did(&mut machine, Input::Received(row.as_bytes())),
            (String::new(), vec![])
        );
    }
}
