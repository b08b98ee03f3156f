//! A name as it was typed, and the name of its mailbox. Only the second may be hashed, compared or indexed.

use std::ops::Deref;

use homing_wire::ring::AskedName;

use super::Rules;
use super::idn::is_international;

/// A login name or a recipient as the client has sent it, with the rules of the listener at which it came.
#[derive(Clone, Copy, Debug)]
pub struct TypedName<'a> {
    /// The name.
    pub text: &'a [u8],
    /// The rules that were in force when the client connected.
    pub rules: &'a Rules,
}

/// The one name of a mailbox, which [`Rules`] have made or an auth service has given.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct MailboxName(Vec<u8>);

impl TypedName<'_> {
    /// Whether the mailbox has another spelling of an international domain than the aliases give it.
    #[inline]
    pub fn is_respelled(self, mailbox: &MailboxName) -> bool {
        is_international(mailbox)
            && self.rules.mailbox(self.text) == *mailbox
            && self.rules.aliases.resolve(self.rules.plain(self.text)) != **mailbox
    }

    /// What other proxies must make `mailbox` of too. `None`: not the rules have made it of this name.
    pub fn question(self, mailbox: &MailboxName) -> Option<AskedName> {
        (self.rules.mailbox(self.text) == *mailbox).then(|| AskedName {
            name: self.rules.plain(self.text),
            is_respelled: self.is_respelled(mailbox),
        })
    }
}

impl MailboxName {
    /// The name of a login that has not said who it is.
    pub const UNKNOWN: &'static MailboxName = &MailboxName(Vec::new());

    /// Takes a name that is that of a mailbox already, as one from a record, another proxy or the process before.
    pub fn normalised(name: impl Into<Vec<u8>>) -> MailboxName {
        MailboxName(name.into())
    }

    /// Whether the name is known, and has no domain.
    #[inline]
    pub fn lacks_domain(&self) -> bool {
        !self.is_empty() && memchr::memrchr(b'@', self).is_none()
    }

    /// The name as bytes.
    pub fn into_bytes(self) -> Vec<u8> {
        self.0
    }
}

impl Deref for MailboxName {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}
