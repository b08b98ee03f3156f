//! Any bytes as a PROXY header.

use homing_mail::proxy_protocol::{MAX_HEADER, read, write};

use super::allocations::within;

/// Memory is at most twice the input. A header means the same whatever follows it, and its server name is a host name.
/// Returns whether `bytes` begin with a header.
pub fn proxy_header(bytes: &[u8]) -> bool {
    let parsed = within(2 * bytes.len(), || read(bytes));
    assert!(bytes.len() < MAX_HEADER || parsed != Ok(None));
    let Ok(Some((header, length))) = parsed else {
        return false;
    };
    assert!(length <= MAX_HEADER);
    assert_eq!(read(&bytes[..length]), Ok(Some((header.clone(), length))));
    let name = header.name.as_deref().unwrap_or_default();
    let is_of_host = |c: char| c.is_ascii_alphanumeric() || ".-_:[]".contains(c);
    assert!(name.chars().all(is_of_host), "{name:?}");
    // What a backend is sent is one header, and nothing behind it.
    let sent = write(header.addresses);
    assert!(matches!(read(&sent), Ok(Some((_, length))) if length == sent.len()));
    true
}
