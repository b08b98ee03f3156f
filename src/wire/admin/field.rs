//! How each kind of field in a row is read and written. [`row_codec`] makes a row's codec from its list of fields.

use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use serde::{Serialize, Serializer};

use super::Network;
use crate::dns_name::DnsName;
use crate::identity::{BackendId, MemberId};
use crate::ip_text::{AddressShaped, ip_text, parse_lenient};
use crate::line::{escape_into, unescape};
use crate::name_text::{decode_text, host_text, is_in_named};

/// The form of a `T` in a row.
pub(super) trait FieldCodec<T> {
    fn write(&self, value: &T, out: &mut Vec<u8>);

    /// `None`: the field is malformed.
    fn read(&self, field: &[u8]) -> Option<T>;
}

/// The usual form of a type. An empty field is `None`.
pub(super) struct Plain;

macro_rules! plain_fields {
    ($($($type:ty),+: $write:expr, $read:expr;)*) => {$($(
        impl FieldCodec<$type> for Plain {
            fn write(&self, value: &$type, out: &mut Vec<u8>) {
                escape_into($write(value).as_ref(), out);
            }

            fn read(&self, field: &[u8]) -> Option<$type> {
                $read(field)
            }
        }
    )+)*};
}

plain_fields! {
    u32, u64: ToString::to_string, number;
    IpAddr: |ip: &IpAddr| ip_text(*ip), address;
    BackendId: |id: &BackendId| id.wire_text(), |field| address(field).map(BackendId::new);
    MemberId: |id: &MemberId| id.wire_form().to_string(),
        |field| text(field).parse::<SocketAddr>().ok().map(MemberId::from);
    Network, DnsName: ToString::to_string, |field| text(field).parse().ok();
    String: String::as_bytes, |field| Some(text(field));
    Vec<u8>: Vec::as_slice, |field| Some(unescape(field).into_owned());
}

impl<T> FieldCodec<Option<T>> for Plain
where
    Plain: FieldCodec<T>,
{
    fn write(&self, value: &Option<T>, out: &mut Vec<u8>) {
        value.iter().for_each(|it| self.write(it, out));
    }

    fn read(&self, field: &[u8]) -> Option<Option<T>> {
        match field {
            b"" => Some(None),
            field => self.read(field).map(Some),
        }
    }
}

/// The words for false and for true. If the first is empty, any unknown word means false.
pub(super) struct Flag(pub(super) &'static str, pub(super) &'static str);

impl FieldCodec<bool> for Flag {
    fn write(&self, value: &bool, out: &mut Vec<u8>) {
        out.extend_from_slice(if *value { self.1 } else { self.0 }.as_bytes());
    }

    fn read(&self, field: &[u8]) -> Option<bool> {
        let is_set = field == self.1.as_bytes();
        (is_set || self.0.is_empty() || field == self.0.as_bytes()).then_some(is_set)
    }
}

/// A time for which 0 stands for `None`.
pub(super) struct ZeroIsNone;

impl FieldCodec<Option<u64>> for ZeroIsNone {
    fn write(&self, value: &Option<u64>, out: &mut Vec<u8>) {
        FieldCodec::<u64>::write(&Plain, &value.unwrap_or(0), out);
    }

    fn read(&self, field: &[u8]) -> Option<Option<u64>> {
        number(field).map(|time| Some(time).filter(|it| *it > 0))
    }
}

/// Gives a struct `write` and `read`, from its fields in the order of the line. A field is [`Plain`], unless another
/// codec follows its name. Older proxies lack the fields behind `;`, so the last of these are left out while empty.
macro_rules! row_codec {
    (@codec) => { $crate::admin::field::Plain };
    (@codec $codec:expr) => { $codec };
    ($row:ident, $command:literal: $($field:ident $(= $codec:expr)?),+ $(; $($later:ident $(= $later_codec:expr)?),+)?) => {
        impl $row {
            /// Appends the row.
            pub fn write(&self, out: &mut Vec<u8>) {
                $(
                    row_codec!(@codec $($codec)?).write(&self.$field, out);
                    out.push(b'\t');
                )+
                let end = out.len() - 1;
                $($(
                    row_codec!(@codec $($later_codec)?).write(&self.$later, out);
                    out.push(b'\t');
                )+)?
                let last = out[end..].iter().rposition(|byte| *byte != b'\t');
                out.truncate(last.map_or(end, |at| end + at + 1));
                out.push(b'\n');
            }

            /// Reads a row. Fields of a later version are ignored.
            ///
            /// # Errors
            /// A field is missing or malformed.
            pub fn read(line: &[u8]) -> Result<$row, Unexpected> {
                let mut fields = $crate::line::fields(line);
                let mut read = || Some($row {
                    $($field: row_codec!(@codec $($codec)?).read(fields.next()?)?,)+
                    $($($later: match fields.next() {
                        Some(field) => row_codec!(@codec $($later_codec)?).read(field)?,
                        None => Default::default(),
                    },)+)?
                });
                read().ok_or_else(|| Unexpected::new(concat!("row of ", $command), line))
            }
        }
    };
}

pub(super) use row_codec;

pub(super) fn text(field: &[u8]) -> String {
    String::from_utf8_lossy(&unescape(field)).into_owned()
}

/// Digits only, with any number of leading zeros.
pub(super) fn number<T: FromStr>(field: &[u8]) -> Option<T> {
    let digits = Some(field).filter(|it| it.iter().all(u8::is_ascii_digit));
    str::from_utf8(digits?).ok()?.parse().ok()
}

pub(super) fn address(field: &[u8]) -> Option<IpAddr> {
    parse_lenient(str::from_utf8(field).ok()?)
}

/// An address or a backend's id, which may be optional.
pub trait JsonAddress {
    /// The address, or the wire form of the id.
    fn address(&self) -> Option<IpAddr>;
}

impl<T: AddressShaped> JsonAddress for T {
    fn address(&self) -> Option<IpAddr> {
        Some(self.shape())
    }
}

impl<T: AddressShaped> JsonAddress for Option<T> {
    fn address(&self) -> Option<IpAddr> {
        self.map(T::shape)
    }
}

/// Writes an address, or an optional one, into JSON as [`ip_text`] does into lines. An operator gets an id's name.
///
/// # Errors
/// The errors of the serializer.
pub fn ip_json<S: Serializer>(ip: &impl JsonAddress, serializer: S) -> Result<S::Ok, S::Error> {
    let text = if is_in_named() { host_text } else { ip_text };
    ip.address().map(text).serialize(serializer)
}

/// Writes the words of an audited command into JSON. An operator gets names for their ids.
pub(super) fn command_json<S: Serializer>(
    words: &Option<String>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    match is_in_named() {
        true => words.as_deref().map(decode_text).serialize(serializer),
        false => words.serialize(serializer),
    }
}

/// Names and tags in JSON: a string if they are UTF-8, else an array of their bytes.
pub(super) mod bytes_json {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
        match str::from_utf8(bytes) {
            Ok(text) => text.serialize(serializer),
            Err(_) => bytes.serialize(serializer),
        }
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged, expecting = "a string or an array of bytes is needed")]
        enum TextOrBytes {
            Text(String),
            Bytes(Vec<u8>),
        }
        Ok(match TextOrBytes::deserialize(deserializer)? {
            TextOrBytes::Text(text) => text.into_bytes(),
            TextOrBytes::Bytes(bytes) => bytes,
        })
    }
}
