//! Any bytes as a map file, and as the reply of a socketmap.

use homing_mail::name::Rules;
use homing_mail::user_map::{KnownTags, MapChanges, MapParser, MovedUser, socketmap};

use super::SEPARATOR;
use super::allocations::within;

/// A file means the same in any pieces, takes memory by its size, and gives only known tags. A reply is complete only
/// with its last byte. Returns whether `input` is a map.
pub fn user_map(input: &[u8]) -> bool {
    let pieces = || input.split(|&it| it == SEPARATOR);
    let whole = pieces().collect::<Vec<_>>().concat();
    if let Ok(Some(_)) = socketmap::reply(&whole) {
        assert_eq!(socketmap::reply(&whole[..whole.len() - 1]), Ok(None));
        assert!(socketmap::reply(&[&whole[..], b"0"].concat()).is_err());
    }
    let known: KnownTags = [&b""[..], b"a", b"Old"].into_iter().collect();
    let read = |pieces: Vec<&[u8]>| {
        let mut parser = MapParser::new(Rules::default(), known.clone(), pieces.len() as u64);
        pieces.into_iter().try_for_each(|it| parser.push(it))?;
        let mut table = parser.finish()?;
        table.bind_tags(&known).map(|()| table)
    };
    // Every table has a checksum of 8 bytes for each of 1025 groups of names.
    let first = within(4096 + 8 * 1025 + 64 * whole.len(), || read(vec![&whole]));
    match (first, read(pieces().collect())) {
        (Ok(first), Ok(second)) => {
            assert_eq!(first.digest(), second.digest());
            assert_eq!(MovedUser::between(&first, &second), None);
            assert!(!MapChanges::between(&first, &second, |_| false).need_confirmation());
            let mut tags = whole
                .split(u8::is_ascii_whitespace)
                .filter_map(|it| first.tag_of(it));
            assert!(tags.all(|it| matches!(it, b"" | b"a" | b"Old")));
            true
        }
        (first, second) => {
            assert_eq!(first.err(), second.err());
            false
        }
    }
}
