//! The messages of XOAUTH2 and OAUTHBEARER (RFC 7628). They name the user, and have a bearer token.

use super::{Credentials, Mechanism, Proof, Secret, is_name, scram};
use crate::text::{strip_prefix_ignore_case, without_blanks};

/// The separator between the fields of a message.
const SEPARATOR: u8 = 1;

impl Credentials {
    /// A bearer token in the form of a mechanism. `None`: it is not one for tokens, or the name is none.
    pub fn of_token(mechanism: Mechanism, user: &[u8], token: &[u8]) -> Option<Credentials> {
        let is_carried = !token.is_empty() && !token.iter().any(u8::is_ascii_control);
        let field = Secret::new([b"auth=Bearer ", token].concat());
        compose(mechanism, without_blanks(user), [&field[..]].into_iter()).filter(|_| is_carried)
    }

    /// The token of XOAUTH2 or OAUTHBEARER. `None`: the proof is of another kind.
    pub(crate) fn token(&self) -> Option<&[u8]> {
        let Proof::Token(_, message) = &self.proof else {
            return None;
        };
        let fields = message.split(|&byte| byte == SEPARATOR);
        let mut tokens =
            fields.filter_map(|field| strip_prefix_ignore_case(field, b"auth=Bearer "));
        tokens.find(|token| !token.is_empty())
    }
}

/// Reads a client's message. `None`: it has no token, or does not name exactly one user.
///
/// Backends differ in the shapes that they take, and in where they look for the name. So they get the standard shape.
pub(super) fn read(mechanism: Mechanism, message: &[u8]) -> Option<Credentials> {
    let mut fields = message.split(|&byte| byte == SEPARATOR);
    let user = match mechanism {
        Mechanism::XOauth2 => fields
            .clone()
            .find_map(|it| it.strip_prefix(b"user="))?
            .to_vec(),
        _ => authorization_name(fields.next()?)?,
    };
    let name = |field| strip_prefix_ignore_case(field, b"user=");
    let token = |field| strip_prefix_ignore_case(field, b"auth=Bearer ");
    // Dovecot takes the last of several names, and other servers the first.
    let is_ambiguous = message.contains(&0) || fields.clone().filter_map(name).any(|it| it != user);
    let has_token = fields.clone().filter_map(token).any(|it| !it.is_empty());
    let others = fields.filter(|it| !it.is_empty() && name(it).is_none());
    compose(mechanism, &user, others).filter(|_| has_token && !is_ambiguous)
}

/// The name in the GS2 header `n,a=NAME,` (RFC 5801). As in Dovecot, the flag may be `y` or missing, and commas may be
/// missing or doubled. A flag behind the name may be a part of it, whose comma was not escaped.
fn authorization_name(header: &[u8]) -> Option<Vec<u8>> {
    let parts = header
        .split(|&byte| byte == b',')
        .filter(|it| !it.is_empty());
    let mut names = parts.skip_while(|it| matches!(it, [b'n' | b'y']));
    let first = names.next()?;
    scram::name(first.strip_prefix(b"a=")?).filter(|_| names.all(|it| it == first))
}

/// The message for a backend: the name, and then `fields`.
fn compose<'a>(
    mechanism: Mechanism,
    user: &[u8],
    fields: impl Iterator<Item = &'a [u8]> + Clone,
) -> Option<Credentials> {
    // Made large enough at once: a vector that grows leaves parts of the token behind.
    let length: usize = fields.clone().map(|it| it.len() + 1).sum();
    let mut message = Secret::new(Vec::with_capacity(3 * user.len() + length + 8));
    match mechanism {
        Mechanism::XOauth2 => {
            message.extend_from_slice(b"user=");
            message.extend_from_slice(user);
        }
        Mechanism::OauthBearer => {
            message.extend_from_slice(b"n,a=");
            for &byte in user {
                match byte {
                    b',' => message.extend_from_slice(b"=2C"),
                    b'=' => message.extend_from_slice(b"=3D"),
                    _ => message.push(byte),
                }
            }
            message.push(b',');
        }
        _ => return None,
    }
    for field in fields {
        message.push(SEPARATOR);
        message.extend_from_slice(field);
    }
    message.extend_from_slice(&[SEPARATOR; 2]);
    is_name(user).then(|| Credentials {
        user: user.to_vec(),
        mailbox: Vec::new(),
        proof: Proof::Token(mechanism, message),
        mechanism,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use Mechanism::{OauthBearer, XOauth2};

    /// What a backend gets for a message. Both have `|` for the separator.
    fn passed_on(mechanism: Mechanism, message: &str) -> Option<String> {
        let credentials = read(mechanism, message.replace('|', "\x01").as_bytes())?;
        assert_eq!(credentials.user, b"ann");
        let Proof::Token(_, message) = credentials.proof else {
            panic!("no token");
        };
        Some(String::from_utf8_lossy(&message).replace('\x01', "|"))
    }

    #[test]
    fn backends_get_the_standard_shape() {
        for message in [
            "auth=Bearer T|user=ann||",
            "|user=ann|auth=Bearer T|",
            "user=ann|USER=ann||auth=Bearer T",
        ] {
            let standard = "user=ann|auth=Bearer T||";
            assert_eq!(passed_on(XOauth2, message).unwrap(), standard);
        }
        for header in [
            "y,a=ann,",
            "n,a=ann",
            "a=ann,",
            "n,,a=ann,,",
            "n,a=ann,a=ann,",
            "n,a=ann,|user=ann",
        ] {
            let message = format!("{header}|port=143|auth=bearer T||");
            let standard = "n,a=ann,|port=143|auth=bearer T||";
            assert_eq!(passed_on(OauthBearer, &message).unwrap(), standard);
        }
    }

    #[test]
    fn a_message_names_exactly_one_user() {
        for (mechanism, start) in [
            (XOauth2, "user=ann|user=ben"),
            (XOauth2, "USER=ben|user=ann"),
            (XOauth2, "user=ann|user=Ann"),
            (XOauth2, "user=ann|x=\0"),
            (XOauth2, "host=h"),
            (OauthBearer, "n,a=ann,a=ben,"),
            (OauthBearer, "n,a=ann,|user=ben"),
            (OauthBearer, "n,a=ann,n,"),
            (OauthBearer, "n,,"),
            (OauthBearer, "p=tls-unique,a=ann,"),
        ] {
            let message = format!("{start}|auth=Bearer T||");
            assert_eq!(passed_on(mechanism, &message), None, "{start}");
        }
    }
}
