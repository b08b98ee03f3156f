//! A name server's answer: the targets of its SRV records, and which other types it has (RFC 1035, section 4; RFC 2782).
//!
//! The C library's resolver sends the query and matches the answer to it, but returns the message as it came.

use std::collections::BTreeSet;

use crate::dns_name::DnsName;

/// The number of the record type SRV.
pub const TYPE_SRV: u16 = 33;
/// The longest message, over TCP.
pub const MAX_MESSAGE: usize = 65_535;
/// Labels and pointers of one name. A name has at most 127 labels, so more are a loop.
const MAX_STEPS: usize = 256;
/// The first byte of a compression pointer is at least this.
const POINTER: u8 = 0xc0;

/// The message ends within a record, or has a name that cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the name server's response is malformed")]
pub struct MalformedAnswer;

/// The targets of the SRV records among the answers. A target that is no host name is left out, such as the `.` that
/// says there is no service.
///
/// # Errors
/// The message is malformed.
pub fn targets(message: &[u8]) -> Result<BTreeSet<DnsName>, MalformedAnswer> {
    let mut targets = BTreeSet::new();
    for mut data in records(message, TYPE_SRV).ok_or(MalformedAnswer)? {
        // Behind the priority, the weight and the port.
        let labels = data.take(6).and_then(|_| data.name());
        targets.extend(host_name(&labels.ok_or(MalformedAnswer)?));
    }
    Ok(targets)
}

/// Whether a record of this type is among the answers. For an alias there may be only its CNAME.
///
/// # Errors
/// The message is malformed.
pub fn has_record(message: &[u8], kind: u16) -> Result<bool, MalformedAnswer> {
    Ok(!records(message, kind).ok_or(MalformedAnswer)?.is_empty())
}

/// Where the data of each answer of this type begins.
fn records(message: &[u8], wanted: u16) -> Option<Vec<Reader<'_>>> {
    let mut reader = Reader { message, at: 0 };
    // The id and the flags.
    reader.take(4)?;
    let questions = reader.number()?;
    let answers = reader.number()?;
    // The counts of the other sections.
    reader.take(4)?;
    for _ in 0..questions {
        reader.name()?;
        // The type and the class.
        reader.take(4)?;
    }
    let mut found = Vec::new();
    for _ in 0..answers {
        reader.name()?;
        let kind = reader.number()?;
        // The class and the TTL.
        reader.take(6)?;
        let length = reader.number()?;
        if kind == wanted {
            found.push(reader);
        }
        reader.take(length.into())?;
    }
    Some(found)
}

fn host_name(labels: &[&[u8]]) -> Option<DnsName> {
    if labels.iter().any(|label| label.contains(&b'.')) {
        return None;
    }
    str::from_utf8(&labels.join(&b'.')).ok()?.parse().ok()
}

/// A place in a message. Each method returns `None` if the message is malformed there.
#[derive(Clone, Copy)]
struct Reader<'a> {
    message: &'a [u8],
    at: usize,
}

impl<'a> Reader<'a> {
    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let bytes = self.message.get(self.at..self.at + count)?;
        self.at += count;
        Some(bytes)
    }

    fn number(&mut self) -> Option<u16> {
        Some(u16::from_be_bytes(self.take(2)?.try_into().ok()?))
    }

    /// The labels of a name, with its compression pointers followed.
    fn name(&mut self) -> Option<Vec<&'a [u8]>> {
        let mut labels = Vec::new();
        let mut behind_pointer = None;
        for _ in 0..MAX_STEPS {
            match self.take(1)?[0] {
                0 => {
                    self.at = behind_pointer.unwrap_or(self.at);
                    return Some(labels);
                }
                high @ POINTER.. => {
                    let low = self.take(1)?[0];
                    behind_pointer.get_or_insert(self.at);
                    self.at = u16::from_be_bytes([high - POINTER, low]).into();
                }
                length => labels.push(self.take(length.into())?),
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// An answer to a query for `_imap.test`, whose last label is at offset 18.
    fn message(records: &[(u16, &[u8])]) -> Vec<u8> {
        let mut message = vec![0, 1, 0x81, 0x80, 0, 1, 0, records.len() as u8, 0, 0, 0, 0];
        message.extend(b"\x05_imap\x04test\0\0\x21\0\x01");
        for (kind, target) in records {
            message.extend(b"\xc0\x0c");
            message.extend(kind.to_be_bytes());
            message.extend([0, 1, 0, 0, 0, 5, 0, 6 + target.len() as u8]);
            message.extend([0, 0, 0, 0, 0, 143]);
            message.extend(*target);
        }
        message
    }

    #[test]
    fn an_alias_alone_is_no_record_of_another_type() {
        let alias = message(&[(5, b"\x05alias\0")]);
        assert_eq!(has_record(&alias, 5), Ok(true));
        assert_eq!(has_record(&alias, TYPE_SRV), Ok(false));
    }

    fn mixed() -> Vec<u8> {
        message(&[
            (TYPE_SRV, b"\x06IMAP-1\xc0\x12"),
            (5, b"\x05alias\0"),
            (TYPE_SRV, b"\x06imap-0\x04test\0"),
            (TYPE_SRV, b"\0"),
            (TYPE_SRV, b"\x03a\tb\0"),
            (TYPE_SRV, b"\x03a.b\0"),
        ])
    }

    #[test]
    fn only_host_names_in_srv_records_are_targets() {
        let found = Vec::from_iter(targets(&mixed()).unwrap().into_iter().map(String::from));
        assert_eq!(found, ["imap-0.test", "imap-1.test"]);
    }

    #[test]
    fn a_cut_message_and_a_loop_of_pointers_are_malformed() {
        let whole = mixed();
        for length in 0..whole.len() {
            assert_eq!(targets(&whole[..length]), Err(MalformedAnswer), "{length}");
        }
        let looping = message(&[(TYPE_SRV, b"\x01a\xc0\x2e")]);
        assert_eq!(&looping[0x2e..], b"\x01a\xc0\x2e");
        assert_eq!(targets(&looping), Err(MalformedAnswer));
    }

    proptest! {
        #[test]
        fn a_damaged_message_gives_no_more_targets_than_it_has_records(
            damage in prop::collection::vec((12..mixed().len(), any::<u8>()), 1..8),
        ) {
            let mut message = mixed();
            for (at, byte) in damage {
                message[at] = byte;
            }
            prop_assert!(targets(&message).unwrap_or_default().len() <= 6);
        }
    }
}
