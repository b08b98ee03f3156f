//! What a mock backend needs to pass Homing's test with a wrong password. One that accepts it gets no client.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

const PREFIX: &str = "wrong-";

/// Whether a line of any protocol ends with such a password, in clear text or in a message of PLAIN.
pub fn is_in(line: &str) -> bool {
    let last = line.split_whitespace().next_back().unwrap_or_default();
    let last = last.trim_matches('"');
    let message = STANDARD.decode(last).unwrap_or_default();
    let password = message.split(|byte| *byte == 0).nth(2).unwrap_or_default();
    last.starts_with(PREFIX) || password.starts_with(PREFIX.as_bytes())
}

/// The whole response to an IMAP command, if that has such a password.
pub fn imap_rejection(line: &str) -> Option<String> {
    let (tag, _) = line.split_once(' ').filter(|_| is_in(line))?;
    Some(format!(
        "{tag} NO [AUTHENTICATIONFAILED] Wrong password\r\n"
    ))
}
