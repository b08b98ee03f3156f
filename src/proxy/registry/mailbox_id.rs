//! Tells mailboxes apart where `director_username_hash` gives a whole domain one hash.
//!
//! The user hash says which sessions move together. Limits, suspensions and graceful ends concern one mailbox, and
//! must not cost more in a large domain.

use std::sync::LazyLock;

use homing_core::UserHash;
use homing_core::user_hash::Template;
use homing_mail::name::MailboxName;

static WHOLE_NAME: LazyLock<Template> =
    LazyLock::new(|| Template::parse("%Lu", &|_| None).expect("a valid template"));

/// A hash of a whole name. It equals the user hash unless that covers only a part of the name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct NameKey(pub(super) u32);

impl NameKey {
    /// The key where the user hash covers only a part. A name that is not UTF-8 counts as lists show it.
    pub(super) fn of_whole(name: &[u8]) -> NameKey {
        let shown = String::from_utf8_lossy(name);
        NameKey(WHOLE_NAME.hash(shown.as_bytes(), &mut Vec::new()).0)
    }

    /// The key where the user hash covers the whole name. Also reverses [`NameKey::in_ring`].
    pub(crate) fn of_user(user: UserHash) -> NameKey {
        NameKey(user.0)
    }

    /// The hash by which other proxies are asked whether this mailbox is silent.
    pub(crate) fn in_ring(self) -> UserHash {
        UserHash(self.0)
    }
}

/// One mailbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct MailboxId {
    pub user: UserHash,
    pub key: NameKey,
}

impl MailboxId {
    /// `user`: the hash that `template` has made of `mailbox`.
    #[inline]
    pub fn new(mailbox: &MailboxName, user: UserHash, template: &Template) -> MailboxId {
        if template.hashes_whole_name() {
            return MailboxId::of_user(user);
        }
        let key = NameKey::of_whole(mailbox);
        MailboxId { user, key }
    }

    /// The mailbox of a user hash that covers the whole name.
    pub fn of_user(user: UserHash) -> MailboxId {
        let key = NameKey::of_user(user);
        MailboxId { user, key }
    }
}
