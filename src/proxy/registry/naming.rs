//! From a name to its user hash, and to the key under which its sessions are indexed.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use homing_core::user_hash::Template;
use homing_core::{Mono, UserHash};
use homing_mail::name::{MailboxName, Rules};
use homing_os::clock;

use super::mailbox_id::{MailboxId, NameKey};
use super::session::LiveSession;

/// The keys of [`LiveSession::login_names`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct NameKeys {
    pub user: NameKey,
    /// Without a typed name it equals the session's user hash, which needs no entry.
    pub typed: NameKey,
}

/// The rules for names that are in force.
#[derive(Default)]
pub(crate) struct Naming {
    pub rules: Rules,
    /// Counts the changes of the rules.
    pub version: u32,
    /// When the rules last changed.
    pub since: Mono,
    /// The user hash covers only a part of the name, such as its domain.
    pub(super) shares_hashes: bool,
    /// The template for user hashes. `None`: there is no mail proxy.
    template: Option<Arc<Template>>,
    /// The key of an empty name, if hashes are shared.
    unknown_mailbox: Option<NameKey>,
}

impl Naming {
    /// The version that follows this one.
    pub(super) fn next(&self, rules: Rules, template: &Arc<Template>) -> Naming {
        let shares_hashes = !template.hashes_whole_name();
        Naming {
            rules,
            version: self.version + 1,
            since: clock::mono(),
            shares_hashes,
            template: Some(Arc::clone(template)),
            unknown_mailbox: shares_hashes.then(|| NameKey::of_whole(b"")),
        }
    }

    /// The user hash of a login name.
    pub(crate) fn hash(&self, name: &[u8]) -> UserHash {
        self.hash_of_mailbox(&self.mailbox(name))
    }

    /// The key of a login name.
    pub(super) fn key(&self, name: &[u8]) -> NameKey {
        self.key_of_mailbox(&self.mailbox(name))
    }

    /// The keys of a session's names. `hashed`: the mailbox of which it has its user hash, if the caller knows it.
    pub(super) fn keys_of(&self, live: &LiveSession, hashed: Option<&[u8]>) -> NameKeys {
        let own = NameKey::of_user(live.about.hash);
        let mailbox = self.mailbox(&live.about.user);
        let is_hashed = hashed == Some(&*mailbox) && !self.shares_hashes;
        NameKeys {
            user: if is_hashed {
                own
            } else {
                self.key_of_mailbox(&mailbox)
            },
            typed: live.typed_name().map_or(own, |name| self.key(name)),
        }
    }

    /// The key of the mailbox of a session that is in the index.
    #[inline]
    pub(crate) fn mailbox_key(&self, live: &LiveSession) -> NameKey {
        if !self.shares_hashes {
            NameKey::of_user(live.about.hash)
        } else if live.about.follows_rules {
            NameKey(live.name_hash.load(Relaxed))
        } else {
            NameKey::of_whole(&live.mailbox(&self.rules))
        }
    }

    /// The mailbox of exactly this name.
    pub(super) fn id_of(&self, mailbox: &[u8]) -> MailboxId {
        let user = self.hash_of_mailbox(mailbox);
        if !self.shares_hashes {
            return MailboxId::of_user(user);
        }
        let key = NameKey::of_whole(mailbox);
        MailboxId { user, key }
    }

    /// The key of sessions whose mailbox is not known. `None`: they are found by their user hash.
    pub(super) fn unknown_mailbox(&self) -> Option<NameKey> {
        self.unknown_mailbox
    }

    /// A name that is not UTF-8 counts as lists show it, which is how an operator will type it.
    fn mailbox(&self, name: &[u8]) -> MailboxName {
        if name.is_ascii() {
            self.rules.mailbox(name)
        } else {
            self.rules.mailbox(String::from_utf8_lossy(name).as_bytes())
        }
    }

    fn key_of_mailbox(&self, mailbox: &MailboxName) -> NameKey {
        if self.shares_hashes {
            NameKey::of_whole(mailbox)
        } else {
            NameKey::of_user(self.hash_of_mailbox(mailbox))
        }
    }

    pub(crate) fn hash_of_mailbox(&self, mailbox: &[u8]) -> UserHash {
        let hash = |template: &Arc<Template>| template.hash(mailbox, &mut Vec::new());
        self.template.as_ref().map_or(UserHash(0), hash)
    }
}
