//! Released names or today's, for the few sentences that exist with both.

/// The names with which a sentence is made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wording {
    /// For released lines and JSON, whose words clients match.
    Released,
    /// For people, in the terms of the manual.
    Current,
}

impl Wording {
    /// Chooses between two forms of one phrase.
    pub fn pick<'a>(self, released: &'a str, current: &'a str) -> &'a str {
        match self {
            Wording::Released => released,
            Wording::Current => current,
        }
    }
}
