//! The serial numbers that a CRL revokes.

use std::ops::Range;

/// A sorted set in two allocations. It takes 8 bytes beside each number, and the entry of a CRL at least 19. So the
/// memory for a CRL is known from the size of its file.
#[derive(Debug)]
pub(super) struct Serials {
    bytes: Vec<u8>,
    /// The range of each serial number in `bytes`, sorted by serial number.
    index: Vec<Range<u32>>,
}

impl Serials {
    /// `None`: an entry is malformed.
    pub fn of(crl: &webpki::BorrowedCertRevocationList<'_>) -> Option<Serials> {
        let mut count = 0;
        let mut length = 0;
        for entry in crl {
            count += 1;
            length += entry.ok()?.serial_number.len();
        }
        let mut bytes = Vec::with_capacity(length);
        let mut index = Vec::with_capacity(count);
        for entry in crl {
            let start = u32::try_from(bytes.len()).ok()?;
            bytes.extend_from_slice(entry.ok()?.serial_number);
            index.push(start..u32::try_from(bytes.len()).ok()?);
        }
        index.sort_unstable_by_key(|place| number(&bytes, place));
        Some(Serials { bytes, index })
    }

    pub fn contains(&self, serial: &[u8]) -> bool {
        self.index
            .binary_search_by_key(&serial, |place| number(&self.bytes, place))
            .is_ok()
    }
}

fn number<'a>(bytes: &'a [u8], place: &Range<u32>) -> &'a [u8] {
    &bytes[place.start as usize..place.end as usize]
}
