//! What the result of a login means.

use super::connection::MailError;
use homing_mail::Refusal;
use homing_mail::wrong_password::WrongPasswordResult;

/// The result of one check. The worst is the greatest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    Passed,
    /// Nothing was seen that proves or refutes it.
    Unknown,
    Failed,
}

impl Verdict {
    /// How its line begins.
    pub fn label(self) -> &'static str {
        match self {
            Verdict::Passed => "ok",
            Verdict::Unknown => "unknown",
            Verdict::Failed => "FAILED",
        }
    }

    /// The verdict for an error with the right password.
    pub fn of_error(error: &MailError) -> Verdict {
        match error {
            MailError::Timeout
            | MailError::NoConnection
            | MailError::Refused(Refusal::Temporary(_), _) => Verdict::Unknown,
            MailError::Refused(..) | MailError::Broken(_) | MailError::NotHoming(_) => {
                Verdict::Failed
            }
        }
    }

    /// The verdict for a login with a wrong password. A rejection for another reason, such as a limit, does not show
    /// that the password was checked.
    pub fn of_wrong_password(login: &Result<(), MailError>) -> Verdict {
        let result = match login {
            Ok(()) => WrongPasswordResult::Accepted,
            Err(MailError::Refused(refusal, _)) => WrongPasswordResult::of_refusal(refusal),
            Err(_) => WrongPasswordResult::Unclear,
        };
        match result {
            WrongPasswordResult::Accepted => Verdict::Failed,
            WrongPasswordResult::Rejected => Verdict::Passed,
            WrongPasswordResult::Unclear => Verdict::Unknown,
        }
    }
}

/// Whether the untagged responses to NAMESPACE name a namespace of other users, or a public one (RFC 2342).
pub(super) fn has_shared_namespace(responses: &str) -> bool {
    let responses = responses.to_ascii_uppercase();
    responses
        .split("\r\n* ")
        .any(|response| response.starts_with("NAMESPACE ") && !response.ends_with(" NIL NIL"))
}

/// The UIDVALIDITY in the untagged responses to EXAMINE.
pub(super) fn uid_validity(responses: &str) -> Option<u32> {
    let responses = responses.to_ascii_uppercase();
    let (_, rest) = responses.split_once("\r\n* OK [UIDVALIDITY ")?;
    rest.split_once(']')?.0.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_rejection_of_the_password_passes() {
        let refused = |refusal| Err(MailError::Refused(refusal, String::new()));
        let limit = Refusal::Other {
            code: b"LIMIT".to_vec(),
            text: Vec::new(),
        };
        for (login, verdict) in [
            (Ok(()), Verdict::Failed),
            (refused(Refusal::Credentials), Verdict::Passed),
            (refused(Refusal::Temporary(None)), Verdict::Unknown),
            (refused(limit), Verdict::Unknown),
            (Err(MailError::Timeout), Verdict::Unknown),
            (Err(MailError::Broken(String::new())), Verdict::Unknown),
        ] {
            assert_eq!(Verdict::of_wrong_password(&login), verdict, "{login:?}");
        }
    }

    #[test]
    fn shared_and_public_namespaces_are_found() {
        for (rest, is_shared) in [
            ("((\"\" \"/\")) NIL NIL", false),
            ("(({6}\r\nINBOX. \".\")) nil nil\r\n* OK still here", false),
            ("((\"\" \"/\")) ((\"Shared/\" \"/\")) NIL", true),
            ("((\"\" \"/\")) NIL ((\"Public/\" \"/\"))", true),
        ] {
            let responses = format!("\r\n* NAMESPACE {rest}");
            assert_eq!(has_shared_namespace(&responses), is_shared, "{rest}");
        }
        assert!(!has_shared_namespace(""));
    }
}
