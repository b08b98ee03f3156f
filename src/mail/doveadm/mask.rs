//! The argument of `doveadm kick` is a mask or a network, and has no escapes. So some users cannot be named in it.

use super::options::has_wildcard;

/// Why a kick of one user would end the sessions of others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnsafeKick {
    /// The name has `*` or `?`, or is empty, or has a NUL at which Dovecot would cut it.
    #[error("doveadm kick would take the name for a mask of other users")]
    Wildcard,
    /// Dovecot would kick all clients from that address or network.
    #[error("doveadm kick would take the name for an address")]
    Address,
    /// Dovecot 2.3 ignores the case of letters, and ends whole processes.
    #[error(
        "Dovecot 2.3 would also kick users who live there: they share a process with it, or their names differ only in case"
    )]
    Bystander,
}

/// A name that `doveadm kick` reads as that of one user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserMask(Vec<u8>);

impl UserMask {
    /// # Errors
    /// Dovecot would read the name in another way.
    pub(super) fn new(name: &[u8]) -> Result<UserMask, UnsafeKick> {
        if name.is_empty() || name.contains(&0) || has_wildcard(name) {
            return Err(UnsafeKick::Wildcard);
        }
        if may_be_network(name) {
            return Err(UnsafeKick::Address);
        }
        Ok(UserMask(name.to_vec()))
    }

    /// The name as the backend has listed it.
    pub fn name(&self) -> &[u8] {
        &self.0
    }
}

/// Dovecot asks `getaddrinfo`, which also accepts `10.1`, `0x7f.1` and `fe80::1%eth0`. Only digits are a user's name.
fn may_be_network(name: &[u8]) -> bool {
    if name.iter().all(u8::is_ascii_digit) {
        return false;
    }
    let ends_address = |byte: &u8| b"/\x0b".contains(byte) || byte.is_ascii_whitespace();
    let address = name.split(ends_address).next().unwrap_or_default();
    if address.contains(&b':') {
        let mut before_scope = address.iter().take_while(|byte| **byte != b'%');
        return before_scope.all(|byte| byte.is_ascii_hexdigit() || b":.[]".contains(byte));
    }
    address.split(|byte| *byte == b'.').all(is_c_number)
}

fn is_c_number(text: &[u8]) -> bool {
    match text {
        [] => false,
        [b'0', b'x' | b'X', digits @ ..] => digits.iter().all(u8::is_ascii_hexdigit),
        digits => digits.iter().all(u8::is_ascii_digit),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_means_others_is_no_mask() {
        for name in ["", "*", "a*", "an?@example.org", "ann\0x"] {
            assert_eq!(UserMask::new(name.as_bytes()), Err(UnsafeKick::Wildcard));
        }
        let ipv4 = ["10.0.0.1", "10.0.0.0/8", "10.1", "0/0", "0x7f.1", "0X7F"];
        let ipv6 = ["::1", "[::1]", "::/0", "fe80::1%eth0", "::ffff:10.0.0.1"];
        for name in ipv4.into_iter().chain(ipv6) {
            let mask = UserMask::new(name.as_bytes());
            assert_eq!(mask, Err(UnsafeKick::Address), "{name}");
        }
    }

    #[test]
    fn usual_names_are_masks() {
        let with_digits = ["4711", "10.1@example.org", "1und1", "1.x", "1%example.org"];
        let others = ["ann", "-f", "abe.fee", "sales:ann", "a/b", "a\tb"];
        for name in with_digits.into_iter().chain(others) {
            let mask = UserMask::new(name.as_bytes());
            assert_eq!(mask.expect(name).name(), name.as_bytes());
        }
    }
}
