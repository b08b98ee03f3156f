//! Base64 of RFC 4648, with padding.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

pub fn base64(bytes: impl AsRef<[u8]>) -> String {
    STANDARD.encode(bytes)
}

/// Panics if `text` is not base64.
#[track_caller]
pub fn unbase64(text: &str) -> Vec<u8> {
    let bytes = STANDARD.decode(text);
    bytes.unwrap_or_else(|error| panic!("{error}: {text:?}"))
}
