//! SCRAM, as far as a proxy reads it: the first message names the user (RFC 5802, section 7). The rest is between the
//! client and its backend, which prove to each other that they know the password.

use super::{Credentials, Mechanism, Proof, Secret, Step, is_name};

/// Reads `n,a=MAILBOX,n=USER,r=NONCE`.
pub(crate) fn begin(mechanism: Mechanism, message: &[u8]) -> Step {
    // Both ends of a binding would have to see one TLS connection. Here are two.
    if message.starts_with(b"p=") {
        return Step::Unbound;
    }
    named(message).map_or(Step::Invalid, |(mailbox, user)| {
        Step::Done(Credentials {
            user,
            mailbox,
            proof: Proof::First(mechanism, Secret::new(message.to_vec())),
            mechanism,
        })
    })
}

/// The user of a first message, whatever else it has. An auth service may accept more than [`begin`] does.
pub(super) fn user_in(message: &[u8]) -> Option<Vec<u8>> {
    let user = message.split(|&byte| byte == b',').nth(2)?;
    name(user.strip_prefix(b"n=")?)
}

/// Whose mailbox it is, if not the user's own; and the user.
fn named(message: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    let mut parts = message.splitn(4, |&byte| byte == b',');
    let (binding, mailbox, user, rest) =
        (parts.next()?, parts.next()?, parts.next()?, parts.next()?);
    let user = name(user.strip_prefix(b"n=")?)?;
    let mailbox = match mailbox {
        b"" => Vec::new(),
        given => name(given.strip_prefix(b"a=")?)?,
    };
    // Some clients say their own name twice.
    let mailbox = if mailbox == user { Vec::new() } else { mailbox };
    let is_right = matches!(binding, b"n" | b"y") && rest.starts_with(b"r=");
    let mut others = rest.split(|&byte| byte == b',');
    let names_another = others.any(|it| matches!(it, [b'n' | b'a', b'=', ..]));
    (is_right && !names_another).then_some((mailbox, user))
}

/// A name in which `=2C` is a comma and `=3D` an equals sign. `None`: it is none. A backend would end the name at
/// a raw comma.
pub(crate) fn name(text: &[u8]) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some((&byte, after)) = rest.split_first() {
        rest = after;
        if byte == b'=' {
            let code = rest.get(..2)?;
            out.push(match code.to_ascii_uppercase().as_slice() {
                b"2C" => b',',
                b"3D" => b'=',
                _ => return None,
            });
            rest = &rest[2..];
        } else {
            out.push(byte);
        }
    }
    (is_name(&out) && !text.contains(&b',')).then_some(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn begun(message: &str) -> Step {
        begin(Mechanism::ScramSha256, message.as_bytes())
    }

    #[test]
    fn the_first_message_names_the_user() {
        for (message, mailbox, user) in [
            ("n,,n=ann,r=fyko", "ann", "ann"),
            ("y,,n=ann,r=fyko,x=more", "ann", "ann"),
            ("n,a=ann,n=ann,r=fyko", "ann", "ann"),
            ("n,a=ann,n=admin,r=fyko", "ann", "admin"),
            ("n,,n=a=2Cb=3Dc=3d,r=fyko", "a,b=c=", "a,b=c="),
        ] {
            let Step::Done(credentials) = begun(message) else {
                panic!("{message}");
            };
            assert_eq!(credentials.mailbox(), mailbox.as_bytes(), "{message}");
            assert_eq!(credentials.user, user.as_bytes(), "{message}");
            let first = crate::sasl::decode(&credentials.initial_response()).unwrap();
            assert_eq!(
                **first,
                *message.as_bytes(),
                "the backend reads it as it came"
            );
        }
    }

    #[test]
    fn what_names_nobody_is_refused() {
        for message in [
            "",
            "n,,",
            "n,,n=ann",
            "n,,n=,r=fyko",
            "n,,n=a=2Xb,r=fyko",
            "n,,n=a=2,r=fyko",
            "n,,n=a\nb,r=fyko",
            "n,ann,n=ann,r=fyko",
            "n,a=,n=ann,r=fyko",
            "x,,n=ann,r=fyko",
            // An extension that nobody knows must end the login.
            "n,,m=more,n=ann,r=fyko",
            "n,,n=ann,c=biws",
            // The proof covers the message, so it cannot be corrected.
            "n,,n=ann ,r=fyko",
            "n,,n=ann,r=fyko,n=ben",
        ] {
            assert_eq!(begun(message), Step::Invalid, "{message}");
        }
        let bound = "p=tls-exporter,,n=ann,r=fyko";
        assert_eq!(begun(bound), Step::Unbound);
    }
}
