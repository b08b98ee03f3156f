//! ManageSieve, as far as a login needs it (RFC 5804).

pub mod back;
pub mod front;

use crate::imap::command::text;

/// `"NAME" "value"`, or `"NAME"` alone: the name in upper case, and the value. `None`: the line is none of a list.
pub fn capability(line: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    let (name, rest) = text(line).ok().filter(|_| line.starts_with(b"\""))?;
    let value = rest.strip_prefix(b" ").and_then(|it| text(it).ok());
    let value = value.map_or(Vec::new(), |(value, _)| value.to_vec());
    Some((name.to_ascii_uppercase(), value))
}

/// The line that ends an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// It is done.
    Ok,
    /// It is not.
    No,
    /// And the server hangs up.
    Bye,
}

/// The end of an answer, and what stands behind its first word. `None`: the answer goes on.
pub fn status(line: &[u8]) -> Option<(Status, &[u8])> {
    let end = memchr::memchr(b' ', line).unwrap_or(line.len());
    let status = match line[..end].to_ascii_uppercase().as_slice() {
        b"OK" => Status::Ok,
        b"NO" => Status::No,
        b"BYE" => Status::Bye,
        _ => return None,
    };
    Some((status, line[end..].trim_ascii_start()))
}
