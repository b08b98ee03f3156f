//! The state of the record layer as bytes, for the next process. `docs/protocol/tls-records.md` has the layout.

use homing_wire::wiping::{Secret, append, make_room};

use super::keys::{Cipher, Keys, MAX_RECORDS, Suite};
use super::rules::{MESSAGE_HEADER, Rules};
use super::{Partial, Receiving, Records, Sending};

/// All but a partial record.
const FIXED: usize = 218;

/// The ciphers, in the order of their numbers in the format.
const CIPHERS: [Cipher; 3] = [
    Cipher::Aes128Gcm,
    Cipher::Aes256Gcm,
    Cipher::ChaCha20Poly1305,
];
const SENDING: [Sending; 3] = [Sending::Open, Sending::OwesUpdate, Sending::Closed];
const RECEIVING: [Receiving; 2] = [Receiving::Open, Receiving::Closed];

/// Why the exported state of a connection cannot be used. The messages show none of its bytes but the version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ImportError {
    /// Another release has written it.
    #[error("the state of a connection has the unknown version {0}")]
    Version(u8),
    /// The exported state is cut short, too long, or has a value that cannot be.
    #[error("the state of a connection is damaged")]
    Damaged,
}

/// Takes the next `N` bytes.
pub(crate) fn field<'a, const N: usize>(bytes: &mut &'a [u8]) -> Result<&'a [u8; N], ImportError> {
    let (field, rest) = bytes.split_first_chunk().ok_or(ImportError::Damaged)?;
    *bytes = rest;
    Ok(field)
}

fn number<T: PartialEq>(all: &[T], one: T) -> Option<u8> {
    Some(all.iter().position(|it| *it == one)? as u8)
}

fn choice<T: Copy>(all: &[T], bytes: &mut &[u8]) -> Result<T, ImportError> {
    let &[number] = field(bytes)?;
    all.get(usize::from(number))
        .copied()
        .ok_or(ImportError::Damaged)
}

impl Records {
    /// Appends the state to `out`. `None`: it has failed. The caller must drop it, and seal nothing more.
    pub fn export(&self, out: &mut Vec<u8>) -> Option<()> {
        let partial = self.partial.as_ref().map_or(&[][..], |it| &it.bytes[..]);
        let rules = &self.rules;
        make_room(out, FIXED + partial.len());
        let small = [
            self.suite.is_tls13.into(),
            number(&CIPHERS, self.suite.cipher)?,
            number(&SENDING, self.sending)?,
            number(&RECEIVING, self.receiving)?,
            rules.is_client.into(),
            rules.empty_records,
            rules.key_updates,
            rules.warnings,
            rules.renegotiations,
            rules.of_header,
        ];
        append(out, &small);
        append(out, &rules.header);
        append(out, &rules.body_left.to_be_bytes());
        for keys in [&self.ours, &self.theirs] {
            for part in [
                &keys.secret[..],
                &keys.key,
                &keys.iv,
                &keys.sequence.to_be_bytes(),
            ] {
                append(out, part);
            }
        }
        append(out, &(partial.len() as u16).to_be_bytes());
        append(out, partial);
        Some(())
    }

    /// The opposite of [`Records::export`].
    pub fn import(mut bytes: &[u8]) -> Result<Records, ImportError> {
        let bytes = &mut bytes;
        let suite = Suite {
            is_tls13: choice(&[false, true], bytes)?,
            cipher: choice(&CIPHERS, bytes)?,
        };
        let (sending, receiving) = (choice(&SENDING, bytes)?, choice(&RECEIVING, bytes)?);
        let is_client = choice(&[false, true], bytes)?;
        let &[
            empty_records,
            key_updates,
            warnings,
            renegotiations,
            of_header,
        ] = field(bytes)?;
        let rules = Rules {
            is_client,
            empty_records,
            key_updates,
            warnings,
            renegotiations,
            of_header,
            header: *field(bytes)?,
            body_left: u16::from_be_bytes(*field(bytes)?),
        };
        let (ours, theirs) = (import_keys(bytes)?, import_keys(bytes)?);
        let length = usize::from(u16::from_be_bytes(*field(bytes)?));
        let is_partial = suite
            .length(bytes)
            .is_ok_and(|it| it.is_none_or(|whole| length < whole));
        let is_possible = of_header <= MESSAGE_HEADER
            && (of_header == MESSAGE_HEADER) == (rules.body_left > 0)
            && (suite.is_tls13 || sending != Sending::OwesUpdate)
            && ours.sequence.max(theirs.sequence) <= MAX_RECORDS;
        if length != bytes.len() || !is_partial || !is_possible {
            return Err(ImportError::Damaged);
        }
        let partial = (length > 0).then(|| {
            let bytes = Secret::new(bytes.to_vec());
            Box::new(Partial { bytes, since: None })
        });
        Ok(Records {
            suite,
            ours,
            theirs,
            sending,
            receiving,
            rules,
            partial,
        })
    }
}

fn import_keys(bytes: &mut &[u8]) -> Result<Keys, ImportError> {
    Ok(Keys {
        secret: *field(bytes)?,
        key: *field(bytes)?,
        iv: *field(bytes)?,
        sequence: u64::from_be_bytes(*field(bytes)?),
    })
}
