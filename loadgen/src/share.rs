//! The part of the users that one of several generators logs in.

use std::str::FromStr;

use serde::Serialize;

/// Generator `number` of `of` has every `of`th user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Share {
    number: u16,
    of: u16,
}

/// The text is no share.
#[derive(Debug, thiserror::Error)]
#[error("expected this generator's number and the count of all, such as 2/3")]
pub struct InvalidShare;

impl FromStr for Share {
    type Err = InvalidShare;

    fn from_str(text: &str) -> Result<Self, InvalidShare> {
        let (number, of) = text.split_once('/').ok_or(InvalidShare)?;
        let (number, of) = number
            .parse()
            .ok()
            .zip(of.parse().ok())
            .ok_or(InvalidShare)?;
        (1..=of)
            .contains(&number)
            .then_some(Self { number, of })
            .ok_or(InvalidShare)
    }
}

impl Share {
    /// The number among all users of one of this generator's.
    pub(crate) fn user(self, own: u32) -> u64 {
        u64::from(own) * u64::from(self.of) + u64::from(self.number - 1)
    }

    /// This generator's items of a list.
    pub(crate) fn of<T>(self, all: impl Iterator<Item = T>) -> impl Iterator<Item = T> {
        all.skip(usize::from(self.number - 1))
            .step_by(self.of.into())
    }
}

#[test]
fn shares_have_no_user_in_common() {
    let shares = ["1/3", "2/3", "3/3"].map(|text| text.parse::<Share>().unwrap());
    assert_eq!(
        shares.map(|it| [it.user(0), it.user(1)]),
        [[0, 3], [1, 4], [2, 5]]
    );
    assert_eq!(
        shares.map(|it| Vec::from_iter(it.of(0..4))),
        [vec![0, 3], vec![1], vec![2]]
    );
    for wrong in ["0/3", "4/3", "3", "1/0", "a/b"] {
        assert!(wrong.parse::<Share>().is_err(), "{wrong}");
    }
}
