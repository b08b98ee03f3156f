//! User entries have two bytes for the proxy that has placed the user. These are the numbers.

use homing_wire::ring::MemberId;

/// Proxies by their number, which begins with 1. Number 0 is this proxy.
#[derive(Debug, Default)]
pub(crate) struct Deciders(Vec<MemberId>);

impl Deciders {
    /// The number of the sender of a line. It is 0 without a sender, and when there are no more numbers.
    pub fn number_of(&mut self, sender: Option<MemberId>) -> u16 {
        let Some(sender) = sender else {
            return 0;
        };
        let at = match self.0.iter().position(|&known| known == sender) {
            Some(at) => at,
            None if self.0.len() < usize::from(u16::MAX) => {
                self.0.push(sender);
                self.0.len() - 1
            }
            None => return 0,
        };
        u16::try_from(at + 1).unwrap_or(0)
    }

    /// The proxy that has a number. `None`: this one.
    pub fn get(&self, number: u16) -> Option<MemberId> {
        self.0.get(usize::from(number).checked_sub(1)?).copied()
    }
}
