//! The envelope of a mail that is never sent: MAIL and RCPT, by submission and by LMTP.

use super::connection::{Connection, MailError};
use homing_mail::{Refusal, SmtpReply};

/// Whether a login is a mail address that an envelope can carry without quotes or SMTPUTF8. A master login is none.
pub(super) fn is_address(login: &str) -> bool {
    let consists_of = |text: &str, signs: &str| {
        !text.is_empty()
            && text
                .chars()
                .all(|sign| sign.is_ascii_alphanumeric() || signs.contains(sign))
    };
    login.split_once('@').is_some_and(|(local, domain)| {
        consists_of(local, ".!#$%&'+-/=?^_`{|}~") && consists_of(domain, ".-")
    })
}

/// Sends MAIL after a login, with the null sender if `user` is no address. Returns a policy's rejection.
pub(super) fn try_sender(
    connection: &mut Connection,
    user: &str,
) -> Result<Option<String>, MailError> {
    let sender = if is_address(user) { user } else { "" };
    let response = connection.ask(&format!("MAIL FROM:<{sender}>"), is_last)?;
    judge(response.last, is_sender_policy)
}

/// Sends RCPT for the user's own address, after an accepted MAIL. Postfix applies its restrictions only now. Returns a
/// policy's rejection.
pub(super) fn try_own_address(
    connection: &mut Connection,
    address: &str,
) -> Result<Option<String>, MailError> {
    let response = connection.ask(&format!("RCPT TO:<{address}>"), is_last)?;
    judge(response.last, is_relay_policy)
}

/// Goes from LMTP's greeting to RCPT, and quits. Returns a policy's rejection.
pub(super) fn try_recipient(
    mut connection: Connection,
    address: &str,
) -> Result<Option<String>, MailError> {
    judge(connection.response(is_last)?.last, |_| false)?;
    for command in ["LHLO homing.invalid", "MAIL FROM:<>"] {
        judge(connection.ask(command, is_last)?.last, |_| false)?;
    }
    let response = connection.ask(&format!("RCPT TO:<{address}>"), is_last)?;
    connection.close("QUIT");
    judge(response.last, is_recipient_policy)
}

fn is_last(line: &str) -> bool {
    SmtpReply::of(line.as_bytes()).is_none_or(|reply| reply.is_last)
}

/// Whether a rejection is about the sender. Codes such as 421, 451 and 530 are about the server or its relay.
fn is_sender_policy(reply: SmtpReply<'_>) -> bool {
    matches!(reply.code, b"450" | b"504" | b"550" | b"553" | b"554")
        && !matches!(reply.enhanced().0, [_, b'.', b'3' | b'4', ..])
}

/// Whether a relay rejects this envelope, and not all mail: for greylisting, a quota, a login that is no address of the
/// site, or the test's client address, which has no name in DNS. "Access denied" is 454 or 554 with X.7.1.
fn is_relay_policy(reply: SmtpReply<'_>) -> bool {
    match reply.enhanced().0 {
        [_, b'.', b'3' | b'4', ..] => false,
        [_, b'.', b'1' | b'2', ..] | b"5.7.25" => true,
        _ => matches!(
            reply.code,
            b"450" | b"451" | b"452" | b"504" | b"552" | b"553"
        ),
    }
}

/// A full or disabled mailbox, or X.7.Y (RFC 3463). Dovecot's 4.2.0 is an internal error.
fn is_recipient_policy(reply: SmtpReply<'_>) -> bool {
    matches!(
        reply.enhanced().0,
        [_, b'.', b'7', ..] | [_, b'.', b'2', b'.', b'1' | b'2']
    )
}

fn judge(line: String, is_policy: fn(SmtpReply<'_>) -> bool) -> Result<Option<String>, MailError> {
    match SmtpReply::of(line.as_bytes()) {
        Some(reply) if reply.code[0] == b'2' => Ok(None),
        Some(reply) if is_policy(reply) => Ok(Some(line)),
        Some(reply) if reply.code[0] == b'4' => {
            Err(MailError::Refused(Refusal::Temporary(None), line))
        }
        _ => Err(MailError::Refused(Refusal::Broken, line)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_plain_address_enters_a_command() {
        assert!(is_address("ann.o'neil+x@mail-1.example.org"));
        for login in [
            "ann",
            "ann@",
            "ann@example.org*admin",
            "a> SIZE=1 <b@example.org",
        ] {
            assert!(!is_address(login), "{login}");
        }
    }

    #[test]
    fn a_relay_that_refuses_all_mail_differs_from_a_policy() {
        for (line, passes) in [
            ("554 5.7.1 Relay access denied", false),
            ("454 4.7.1 Relay access denied", false),
            ("451 4.3.5 Server configuration problem", false),
            ("530 5.7.0 Must issue a STARTTLS command first", false),
            ("450 4.2.0 Greylisted", true),
            ("451 4.7.1 Greylisting in action", true),
            ("554 5.2.2 Quota exceeded", true),
            ("550 5.1.1 User unknown", true),
            ("553 5.7.1 Sender address rejected: not owned by user", true),
            ("550 5.7.25 cannot find your hostname", true),
        ] {
            let judged = judge(line.to_owned(), is_relay_policy);
            assert_eq!(judged.is_ok(), passes, "{line}");
        }
    }

    #[test]
    fn a_policy_differs_from_a_fault() {
        for (line, for_sender, for_recipient) in [
            ("553 5.7.1 not owned by user", true, true),
            ("550 5.1.1 User doesn't exist", true, false),
            ("552 5.2.2 Quota exceeded", false, true),
            ("451 4.2.0 Internal error", false, false),
            ("421 4.4.0 Failed to connect to relay server", false, false),
            ("554 5.3.5 Server configuration error", false, false),
            ("nonsense", false, false),
        ] {
            let passes = |is_policy| judge(line.to_owned(), is_policy).is_ok();
            assert_eq!(
                [is_sender_policy, is_recipient_policy].map(passes),
                [for_sender, for_recipient],
                "{line}"
            );
        }
    }
}
