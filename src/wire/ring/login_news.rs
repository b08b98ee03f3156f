//! `LOGIN`: what proxies tell each other against brute force (docs/protocol/ring-extensions.md, brute force).

use std::net::IpAddr;

use super::fields::Fields;
use super::query::{push_proxy, push_text};
use super::{MemberId, RingError};
use crate::ip_text::ip_text;
use crate::line::push_field;

/// Most bytes of an account's name. With every byte escaped the line still fits.
pub const MAX_ACCOUNT: usize = 320;

/// A `LOGIN` line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoginLine {
    /// The proxy whose client it is about, or that answers.
    pub origin: MemberId,
    /// Higher than that of the origin's earlier lines.
    pub number: u64,
    /// What the line says.
    pub news: LoginNews,
}

/// News of an account and a client's address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoginNews {
    /// An IPv4 address, the first one of an IPv6 /64, or one address of a prefix for NAT64.
    pub network: IpAddr,
    /// Whose password it is: at most [`MAX_ACCOUNT`] bytes, none of them NUL. Empty: the name is not known.
    pub account: Vec<u8>,
    /// The account logs in to the mailbox of another user.
    pub is_master: bool,
    /// What has happened.
    pub kind: NewsKind,
}

/// See [`LoginNews`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewsKind {
    /// A password was wrong.
    Wrong(WrongPassword),
    /// A login waits. Has the account lately logged in from there at another proxy?
    Ask,
    /// The account has lately logged in from this address.
    Known,
    /// The account has just logged in from this address, which forgives its wrong passwords from there.
    Accepted,
}

/// A wrong password, without the password.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WrongPassword {
    /// Milliseconds since its check began.
    pub age: u32,
    /// Seconds by which it delays its address.
    pub delay: u32,
    /// Eight bits of a hash of account and password. `None`: the mechanism hides the password.
    pub fingerprint: Option<u8>,
    /// The origin has had this password for this account before.
    pub is_repeated: bool,
    /// The account has lately logged in from this address.
    pub is_known: bool,
    /// The check has used a turn of its penalised address.
    pub had_address_turn: bool,
    /// The check has used a turn of its account, which is under attack.
    pub had_account_turn: bool,
    /// The origin has `brute_force = "slow"`.
    pub origin_slows: bool,
}

/// In place of a fingerprint.
const NO_FINGERPRINT: u32 = 256;

impl NewsKind {
    /// The kind's number in the line.
    pub fn number(self) -> usize {
        match self {
            NewsKind::Wrong(_) => 0,
            NewsKind::Ask => 1,
            NewsKind::Known => 2,
            NewsKind::Accepted => 3,
        }
    }
}

impl WrongPassword {
    fn read(fields: &mut Fields<'_>) -> Result<WrongPassword, RingError> {
        let (age, delay) = (fields.u32("age")?, fields.u32("delay")?);
        let (fingerprint, flags) = (fields.u32("fingerprint")?, fields.u32("flags")?);
        Ok(WrongPassword {
            age,
            delay,
            fingerprint: u8::try_from(fingerprint).ok(),
            is_repeated: flags & 1 != 0,
            is_known: flags & 2 != 0,
            had_address_turn: flags & 4 != 0,
            had_account_turn: flags & 8 != 0,
            origin_slows: flags & 16 != 0,
        })
    }

    fn push(&self, out: &mut Vec<u8>) {
        let flags = u32::from(self.is_repeated)
            | (u32::from(self.is_known) << 1)
            | (u32::from(self.had_address_turn) << 2)
            | (u32::from(self.had_account_turn) << 3)
            | (u32::from(self.origin_slows) << 4);
        let fingerprint = self.fingerprint.map_or(NO_FINGERPRINT, u32::from);
        for number in [self.age, self.delay, fingerprint, flags] {
            push_field(number, out);
        }
    }
}

impl LoginLine {
    pub(super) fn read(fields: Fields<'_>) -> Result<LoginLine, RingError> {
        let mut fields = fields.at_least(7)?;
        let (origin, number) = (fields.proxy()?, fields.u64("number")?);
        let (network, account) = (fields.ip("client")?, fields.string().into_owned());
        if account.len() > MAX_ACCOUNT {
            return Err(fields.bad("account", b"(too long)"));
        }
        let is_master = fields.u32("master")? != 0;
        let kind = match fields.u32("kind")? {
            0 => NewsKind::Wrong(WrongPassword::read(&mut fields)?),
            1 => NewsKind::Ask,
            2 => NewsKind::Known,
            3 => NewsKind::Accepted,
            other => return Err(fields.bad("kind", other.to_string().as_bytes())),
        };
        let news = LoginNews {
            network,
            account,
            is_master,
            kind,
        };
        Ok(LoginLine {
            origin,
            number,
            news,
        })
    }

    pub(super) fn push(&self, out: &mut Vec<u8>) {
        let news = &self.news;
        out.extend_from_slice(b"LOGIN");
        push_proxy(self.origin, out);
        push_field(self.number, out);
        push_text(ip_text(news.network).as_bytes(), out);
        push_text(&news.account, out);
        push_field(news.is_master, out);
        push_field(news.kind.number() as u64, out);
        if let NewsKind::Wrong(wrong) = news.kind {
            wrong.push(out);
        }
    }
}
