//! Postfix's policy protocol: lines of `name=value`, then an empty line.

use crate::input::Input;
use crate::text::is_one_of;

/// Longest request or answer. Postfix's requests have some 700 bytes, and more with a client's certificate.
pub(super) const MAX_MESSAGE: usize = 16 * 1024;

/// A request or an answer is longer than [`MAX_MESSAGE`]; its sender is at fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("more than {MAX_MESSAGE} bytes came without an empty line")]
pub(super) struct TooLong;

/// Cuts a stream into requests or answers.
#[derive(Debug, Default)]
pub(super) struct MessageReader {
    input: Input,
    /// Where the first line begins that has not been looked at.
    line: usize,
}

impl MessageReader {
    pub fn push(&mut self, bytes: &[u8]) {
        self.input.push(bytes);
    }

    pub fn is_empty(&self) -> bool {
        self.input.len() == 0
    }

    /// The bytes of memory that it holds.
    pub fn memory(&self) -> usize {
        self.input.memory()
    }

    /// The next whole message, with its empty line. As in Dovecot, a line may end with CR LF.
    pub fn take(&mut self) -> Result<Option<Vec<u8>>, TooLong> {
        while !self.input.exceeds(self.line, MAX_MESSAGE) {
            let Some(end) = self.input.line_end(self.line) else {
                return Ok(None);
            };
            let start = std::mem::replace(&mut self.line, end);
            if matches!(&self.input.bytes()[start..end], b"\n" | b"\r\n") {
                self.line = 0;
                return Ok(Some(self.input.take(end).to_vec()));
            }
        }
        Err(TooLong)
    }
}

fn values<'m>(message: &'m [u8], prefix: &'m [u8]) -> impl Iterator<Item = &'m [u8]> {
    let lines = message.split(|&byte| byte == b'\n');
    lines.filter_map(move |line| homing_wire::line::strip_cr(line).strip_prefix(prefix))
}

/// The user whose mailbox a backend opens for this request. `None`: nobody's, or that is in doubt.
pub(super) fn recipient(request: &[u8]) -> Option<Vec<u8>> {
    let is_checked = |state| is_one_of(state, &["RCPT", "END-OF-MESSAGE"]);
    // Dovecot takes a line that begins with NUL for the end of a request.
    if request.contains(&0) || !values(request, b"protocol_state=").all(is_checked) {
        return None;
    }
    let mut recipients = values(request, b"recipient=");
    let address = recipients.next().filter(|_| recipients.next().is_none())?;
    user_of(address).filter(|user| crate::sasl::is_name(user))
}

/// The request for the name that Dovecot's auth has given its recipient. `None`: a backend might read another name.
pub(super) fn renamed(request: &[u8], user: &[u8]) -> Option<Vec<u8>> {
    let own = [b"recipient=", user, b"\n"].concat();
    let lines = request.split_inclusive(|&byte| byte == b'\n');
    let lines = lines.map(|line| match line.starts_with(b"recipient=") {
        true => own.as_slice(),
        false => line,
    });
    let request = Vec::from_iter(lines).concat();
    (recipient(&request)? == user).then_some(request)
}

/// An address without the quotes around its local part. `None`: it has other syntax, which backends read in their own way.
fn user_of(address: &[u8]) -> Option<Vec<u8>> {
    let is_plain = |text: &[u8]| !text.iter().any(|byte| b"<>\"\\ ".contains(byte));
    let Some(quoted) = address.strip_prefix(b"\"") else {
        return (is_plain(address) && !address.starts_with(b"@")).then(|| address.to_vec());
    };
    let (mut user, mut bytes) = (Vec::new(), quoted.iter());
    loop {
        match bytes.next()? {
            b'"' => break,
            b'\\' => user.push(*bytes.next()?),
            byte => user.push(*byte),
        }
    }
    let domain = bytes.as_slice();
    user.extend_from_slice(domain);
    (matches!(domain, [] | [b'@', ..]) && is_plain(domain)).then_some(user)
}

/// The action of an answer. `None`: it has none, or an empty one, which Postfix would take for a broken configuration.
pub(super) fn action(answer: &[u8]) -> Option<&[u8]> {
    let action = values(answer, b"action=").next();
    action.filter(|it| !it.trim_ascii().is_empty() && !answer.contains(&0))
}
