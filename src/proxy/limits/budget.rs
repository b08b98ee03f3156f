//! One thread's share of the memory for buffers: those of logins, and those of sessions that move much data.
//!
//! A session with *wide* buffers runs at the speed of its link. One with *narrow* buffers holds a few packets, in the
//! kernel and here. Sessions get wide ones while the budget is far from used up, so that the rest is enough for all others.

use homing_mail::routed::RecipientRoom;

/// What wide buffers count as until they are measured: 64 KB here, and 128 KB for each socket with room to grow.
pub(crate) const WIDE_COST: usize = 512 * 1024;
/// What the deep buffers of a fast transfer count as until they are measured.
pub(crate) const DEEP_COST: usize = 2 * 1024 * 1024;
/// What narrow buffers count as.
pub(crate) const NARROW_COST: usize = 24 * 1024;
/// What a user of a routed client counts as without its name: the hold, the session, and the line for the log.
pub(crate) const HOLD_COST: usize = 2 * 1024;
/// Under a cap, wide and deep buffers get one of this many parts of the budget.
const STRICT_PARTS: usize = 8;
/// The least budget under a cap that has room for one session with wide buffers.
pub(crate) const LEAST_STRICT_BUDGET: usize = STRICT_PARTS * WIDE_COST;

/// What a connection counts as.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Charge {
    pub bytes: u32,
    /// Nobody has logged in there.
    pub is_login: bool,
}

/// The sum of the charges, and its limit.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Budget {
    limit: usize,
    used: usize,
    /// The part of logins.
    logins: usize,
    /// The part of LMTP's recipients.
    recipients: usize,
    /// The limit is that of a control group. On a whole machine the kernel bounds its own part (`tcp_mem`).
    is_strict: bool,
    connections: usize,
}

impl Budget {
    pub fn new(is_strict: bool) -> Budget {
        Budget {
            is_strict,
            ..Budget::default()
        }
    }

    /// The thread has this many connections, and this many bytes for their buffers.
    pub fn resize(&mut self, connections: usize, limit: usize) {
        (self.connections, self.limit) = (connections, limit);
    }

    /// Replaces the charge of a connection.
    pub fn charge(&mut self, charged: &mut Charge, new: Charge) {
        let of_login = |it: Charge| if it.is_login { it.bytes as usize } else { 0 };
        let old = std::mem::replace(charged, new);
        self.used = self.used - old.bytes as usize + new.bytes as usize;
        self.logins = self.logins - of_login(old) + of_login(new);
    }

    /// Replaces the bytes that are charged for the recipients of an LMTP client.
    pub fn charge_recipients(&mut self, charged: &mut usize, new: usize) {
        let old = std::mem::replace(charged, new);
        self.used = self.used - old + new;
        self.recipients = self.recipients - old + new;
    }

    /// Long lists of recipients end at a quarter of the budget, and new transactions at half of it. So deliveries leave
    /// room for logins and sessions, and a list server leaves room for other mail.
    pub fn recipient_room(&self) -> RecipientRoom {
        if self.recipients > self.limit / 2 {
            RecipientRoom::Exhausted
        } else if self.recipients > self.limit / 4 || self.is_exceeded() {
            RecipientRoom::Short
        } else {
            RecipientRoom::Ample
        }
    }

    /// Bytes in use, and the limit.
    pub fn usage(&self) -> (usize, usize) {
        (self.used, self.limit)
    }

    /// New clients get a temporary failure, and all senders are held back.
    pub fn is_exceeded(&self) -> bool {
        self.used > self.limit
    }

    /// Logins have taken their half: new clients wait for them.
    pub fn is_full_of_logins(&self) -> bool {
        self.logins > self.limit / 2
    }

    /// Whether one more session may have wide buffers.
    pub fn may_widen(&self) -> bool {
        self.has_room_for(WIDE_COST)
    }

    /// Whether one more session may have deep buffers.
    pub fn may_deepen(&self) -> bool {
        self.has_room_for(DEEP_COST)
    }

    fn has_room_for(&self, cost: usize) -> bool {
        self.used - self.logins + cost <= self.wide_share() && !self.is_exceeded()
    }

    /// Whether sessions that have wide buffers lose them.
    pub fn must_narrow(&self) -> bool {
        self.used - self.logins > self.wide_share() / 2 * 3 || self.is_exceeded()
    }

    /// Whether idle connections have narrow buffers. Their first windows would be too much if all were filled at once, and
    /// a window cannot be taken back.
    pub fn starts_narrow(&self) -> bool {
        self.is_strict && self.connections * WIDE_COST > self.limit
    }

    fn wide_share(&self) -> usize {
        self.limit / if self.is_strict { STRICT_PARTS } else { 2 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn charge(bytes: usize, is_login: bool) -> Charge {
        let bytes = u32::try_from(bytes).unwrap();
        Charge { bytes, is_login }
    }

    #[test]
    fn wide_buffers_leave_most_of_a_strict_budget_to_the_others() {
        let mut budget = Budget::new(true);
        budget.resize(100, 64 << 20);
        let mut wide = 0;
        while budget.may_widen() && wide < 1000 {
            budget.charge(&mut Charge::default(), charge(WIDE_COST, false));
            wide += 1;
        }
        assert_eq!(wide, 16);
        assert!(!budget.must_narrow() && !budget.starts_narrow());
        budget.resize(2000, 64 << 20);
        budget.charge(&mut Charge::default(), charge(2000 * NARROW_COST, false));
        assert!(budget.must_narrow() && budget.starts_narrow() && !budget.is_exceeded());
    }

    #[test]
    fn recipients_yield_before_the_budget_is_exceeded() {
        let mut budget = Budget::new(true);
        budget.resize(1, 8 << 20);
        let mut own = 0;
        for (mebibytes, room) in [
            (2, RecipientRoom::Ample),
            (4, RecipientRoom::Short),
            (5, RecipientRoom::Exhausted),
            (0, RecipientRoom::Ample),
        ] {
            budget.charge_recipients(&mut own, mebibytes << 20);
            assert_eq!(budget.recipient_room(), room);
            assert_eq!(budget.usage().0, mebibytes << 20);
        }
        budget.charge(&mut Charge::default(), charge(9 << 20, false));
        assert_eq!(budget.recipient_room(), RecipientRoom::Short);
    }

    #[test]
    fn logins_have_half_and_give_it_back() {
        let mut budget = Budget::new(false);
        budget.resize(1, 8 << 20);
        let mut own = Charge::default();
        budget.charge(&mut own, charge(5 << 20, true));
        assert!(budget.is_full_of_logins() && budget.may_widen());
        budget.charge(&mut own, charge(9 << 20, false));
        assert!(!budget.is_full_of_logins() && budget.is_exceeded());
        budget.charge(&mut own, Charge::default());
        assert_eq!(budget.usage(), (0, 8 << 20));
    }
}
