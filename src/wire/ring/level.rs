//! The levels of Homing's extensions (docs/protocol/ring.md, between Homing proxies).

/// The extensions that a peer understands. Only levels that a release has announced exist.
///
/// Code asks for the constant of the feature that it needs. All new features of one release share one new level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum RingLevel {
    /// No extensions.
    #[default]
    Dovecot = 0,
    /// Many users in one line.
    V2 = 2,
    /// Stamps of backends, drains and graceful commands.
    V4 = 4,
    /// Roll calls, tunnels, queries and records.
    V8 = 8,
    /// Names and home records.
    V12 = 12,
    /// Placement rules, and reverse roll calls.
    V16 = 16,
    /// Proxies join without opening the ring.
    V20 = 20,
}

impl RingLevel {
    /// The level that this program announces.
    pub const OWN: Self = Self::V20;

    /// USERS, UU and ASK.
    pub const USERS: Self = Self::V2;
    /// Stamps in HOST; HOST-GONE, SETTINGS, JOINED, ORDERED, DRAIN and RING-OPEN.
    pub const STAMPS: Self = Self::V4;
    /// QUIET and NOT-ASKED.
    pub const QUIET: Self = Self::V4;
    /// A stamp in USER-MOVE; MOVED, ROLL and VIA.
    pub const ROLL: Self = Self::V8;
    /// QUERY and ANSWER.
    pub const QUERY: Self = Self::V8;
    /// ASK-FIRST and MAY-MOVE.
    pub const TASKS: Self = Self::V8;
    /// RECORD and HOMES.
    pub const HOMES: Self = Self::V8;
    /// LOGIN, and records of bans.
    pub const LOGINS: Self = Self::V8;
    /// QUIET-IF, which carries any [`super::QuietTest`].
    pub const QUIET_IF: Self = Self::V12;
    /// Remarks, older proxies and detours in ROLL.
    pub const REMARKS: Self = Self::V12;
    /// Named proxies and backends; LOCATE, VOTERS and BALLOT.
    pub const NAMES: Self = Self::V12;
    /// HOME, HOME-SUMS, and records of promotions.
    pub const HOME_RECORDS: Self = Self::V12;
    /// EVACUATE and MOVE-FIRST.
    pub const EVACUATIONS: Self = Self::V16;
    /// PEEK and UNPLACED.
    pub const PEEK: Self = Self::V16;
    /// RULES.
    pub const RULES: Self = Self::V16;
    /// ROLL from left to left, for the extension of a lease.
    pub const REVERSE_ROLL: Self = Self::V16;
    /// KEEPALIVE.
    pub const KEEPALIVE: Self = Self::V16;
    /// A joining proxy holds its DONE back, and says in VERSION how it joins.
    pub const HELD_DONE: Self = Self::V20;
    /// PACE.
    pub const PACE: Self = Self::V20;

    /// The highest known level that the number in a peer's VERSION includes.
    pub fn announced(number: u32) -> RingLevel {
        match number {
            0..2 => RingLevel::Dovecot,
            2..4 => RingLevel::V2,
            4..8 => RingLevel::V4,
            8..12 => RingLevel::V8,
            12..16 => RingLevel::V12,
            16..20 => RingLevel::V16,
            20.. => RingLevel::V20,
        }
    }
}
