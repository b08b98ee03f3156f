//! Any bytes as a map file, and as the reply of a socketmap.

use std::io::Read;

use homing_mail::name::Rules;
use homing_mail::user_map::{KnownTags, MapChanges, MapParser, MovedUser, socketmap};
use homing_wire::text::TextReader;

use super::SEPARATOR;
use super::allocations::within;

/// The decoder changes nothing in UTF-8 but the mark, and the same text in UTF-16 gives the same bytes.
fn check_decoder(file: &[u8]) {
    let decoded = |file: &[u8]| {
        let mut text = Vec::new();
        TextReader::new(file).ok()?.read_to_end(&mut text).ok()?;
        Some(text)
    };
    let text = decoded(file);
    assert!(!text.iter().any(|text| text.contains(&0)));
    // The decoder takes U+FFFD for broken UTF-16, and skips a second mark there.
    let Some(utf8) = str::from_utf8(file)
        .ok()
        .filter(|utf8| !utf8.contains(['\u{fffd}', '\u{feff}']))
    else {
        return;
    };
    assert!(text.iter().all(|text| text == file));
    let units = [0xfeff].into_iter().chain(utf8.encode_utf16());
    assert_eq!(
        decoded(&Vec::from_iter(units.flat_map(u16::to_le_bytes))),
        text
    );
}

/// A file means the same in any pieces, takes memory by its size, and gives only known tags. A reply is complete only
/// with its last byte. Returns whether `input` is a map.
pub fn user_map(input: &[u8]) -> bool {
    let pieces = || input.split(|&it| it == SEPARATOR);
    let whole = pieces().collect::<Vec<_>>().concat();
    if let Ok(Some(_)) = socketmap::reply(&whole) {
        assert_eq!(socketmap::reply(&whole[..whole.len() - 1]), Ok(None));
        assert!(socketmap::reply(&[&whole[..], b"0"].concat()).is_err());
    }
    check_decoder(&whole);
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
