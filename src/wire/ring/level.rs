//! The levels of Homing's extensions (docs/protocol/ring-extensions.md, levels).

/// The extensions that a peer understands.
///
/// All new lines of one release share one new level. Only that level and the previous release's are kept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum RingLevel {
    /// No extensions.
    #[default]
    Dovecot = 0,
    /// A Homing of an earlier level, which is refused. It would send extensions, so it must not pass for Dovecot.
    TooOld = 1,
    /// The level of release 1.4.0.
    V20 = 20,
    /// The level of release 2.0.0: GOODBYE, MAY-LEAVE, halves, saved removals, and names in HOMES.
    V21 = 21,
}

impl RingLevel {
    /// The level that this program announces.
    pub const OWN: Self = Self::V21;
    /// The level that every Homing proxy of a ring has.
    pub const HOMING: Self = Self::V20;

    /// The highest known level that the number in a peer's VERSION includes.
    pub fn announced(number: u32) -> RingLevel {
        match number {
            0 => RingLevel::Dovecot,
            1..20 => RingLevel::TooOld,
            20 => RingLevel::V20,
            21.. => RingLevel::V21,
        }
    }
}
