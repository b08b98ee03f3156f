//! A login with a wrong password, which shows whether passwords are checked (docs/guides/password-test.md).
//!
//! It needs a real account: a passdb that lists its users with `nopassword` still rejects an unknown name.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use crate::back::BackendLogin;
use crate::backend_dialogue::{BackendDialogue, DialogueError, Inquiry, Progress};
use crate::dialogue::backend::{Outcome, StartTls};
use crate::name::Rules;
use crate::origin::Origin;
use crate::outbound::Word;
use crate::sasl::{Credentials, Mechanism, Proof};
use crate::text::shown;
use crate::{Protocol, Refusal};

/// How each wrong password of Homing's begins. An operator knows it by that in a backend's debug log.
pub const PREFIX: &str = "wrong-";
/// The longest name that is repeated: that of the longest mail address. The whole login then fits a record.
const MAX_NAME: usize = 320;
/// Stands for a client that has asked for no server in TLS. No host name has this character.
const NO_SERVER_NAME: &str = "*";

/// A password that no account has.
pub fn wrong_password(random: u64) -> String {
    format!("{PREFIX}{random:016x}")
}

/// What the response to a wrong password shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WrongPasswordResult {
    /// The password is not checked.
    Accepted,
    /// The password is checked.
    Rejected,
    /// Nothing: the login has failed for another reason, such as a limit.
    Unclear,
}

impl WrongPasswordResult {
    /// The result of a login that was refused.
    pub fn of_refusal(refusal: &Refusal) -> WrongPasswordResult {
        match refusal {
            Refusal::Credentials => WrongPasswordResult::Rejected,
            _ => WrongPasswordResult::Unclear,
        }
    }
}

/// All of a client's login by which a backend may choose its passdb, but for the client's address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RepeatedLogin {
    /// The client's protocol.
    pub protocol: Protocol,
    /// The address that the client has connected to.
    pub local: SocketAddr,
    /// The server that the client has asked for in TLS.
    pub server_name: Option<Word>,
    /// The name as it was typed.
    pub user: String,
}

impl RepeatedLogin {
    /// The repetition of an accepted login. `None`: a wrong password would show nothing there, or do harm.
    ///
    /// * The account of a token or of SCRAM may have no password that a backend could check.
    /// * A master user has a passdb of its own, and its lockout would concern many.
    /// * By convention `anonymous` has any password, as in Cyrus.
    pub fn of(
        protocol: Protocol,
        credentials: &Credentials,
        origin: &Origin,
        names: &Rules,
    ) -> Option<RepeatedLogin> {
        if !matches!(credentials.proof, Proof::Password(_)) || !credentials.mailbox.is_empty() {
            return None;
        }
        let user = str::from_utf8(&credentials.user).ok()?;
        let (_, is_master) = names.account(&credentials.user);
        let fits_record = user.len() <= MAX_NAME && !user.contains(char::is_control);
        let is_usable = fits_record && !is_master && !user.eq_ignore_ascii_case("anonymous");
        is_usable.then(|| RepeatedLogin {
            protocol,
            local: SocketAddr::new(origin.local.ip().to_canonical(), origin.local.port()),
            server_name: origin.name.clone(),
            user: user.to_owned(),
        })
    }

    /// Reads what [`fmt::Display`] has written. `None`: it is another text.
    pub fn parse(text: &str) -> Option<RepeatedLogin> {
        let mut words = text.splitn(4, ' ');
        let protocol = words.next()?;
        let mut protocols = Protocol::ALL.into_iter();
        Some(RepeatedLogin {
            protocol: protocols.find(|known| known.name() == protocol)?,
            local: words.next()?.parse().ok()?,
            server_name: Word::host(words.next()?.as_bytes()),
            user: words.next()?.to_owned(),
        })
    }
}

/// The form in records.
impl fmt::Display for RepeatedLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let server_name = self.server_name.as_deref().unwrap_or(NO_SERVER_NAME);
        let protocol = self.protocol.name();
        write!(f, "{protocol} {} {server_name} {}", self.local, self.user)
    }
}

/// Logs in at a backend with a wrong password. A mutable reference is the [`Inquiry`], so the owner can ask afterwards
/// whether the password was sent.
#[derive(Debug)]
pub struct WrongPasswordDialogue {
    login: BackendLogin,
    is_temporary_failure: bool,
}

impl WrongPasswordDialogue {
    /// Waits for the greeting. `None`: no protocol can carry this name.
    pub fn new(
        repeated: &RepeatedLogin,
        origin: Origin,
        starttls: StartTls,
        random: u64,
    ) -> Option<WrongPasswordDialogue> {
        let (user, password) = (repeated.user.as_bytes(), wrong_password(random));
        let wrong = Credentials::of_password(Mechanism::Plain, b"", user, password.as_bytes())?;
        let (wrong, origin) = (Arc::new(wrong), Arc::new(origin));
        Some(WrongPasswordDialogue {
            login: BackendLogin::new(repeated.protocol, wrong, origin, starttls),
            is_temporary_failure: false,
        })
    }

    /// Whether the backend may have counted a wrong password against the account, unless it has accepted it.
    pub fn may_have_counted(&mut self) -> bool {
        self.login.context().has_credentials && !self.is_temporary_failure
    }
}

impl Inquiry for &mut WrongPasswordDialogue {
    /// The result, and the backend's words for the log.
    type Answer = (WrongPasswordResult, String);

    fn receive(&mut self, bytes: &[u8]) -> Result<Progress<Self::Answer>, DialogueError> {
        self.login.receive(bytes);
        Ok(Progress::Done(match self.login.next_outcome() {
            None => return Ok(Progress::Pending),
            Some(Outcome::StartTls) => return Ok(Progress::StartTls),
            Some(Outcome::Accepted(..)) => {
                self.login.dialogue().log_out();
                (WrongPasswordResult::Accepted, String::new())
            }
            Some(Outcome::Refused(refusal, words)) => {
                self.is_temporary_failure = matches!(refusal, Refusal::Temporary(_));
                (WrongPasswordResult::of_refusal(&refusal), shown(&words))
            }
            Some(Outcome::NoMethod(_, why) | Outcome::Failed { why, .. }) => {
                (WrongPasswordResult::Unclear, why)
            }
            Some(Outcome::Challenge(text)) => (WrongPasswordResult::Unclear, shown(&text)),
        }))
    }

    fn dialogue(&mut self) -> Option<&mut BackendDialogue> {
        Some(self.login.dialogue())
    }

    fn secured(&mut self) {
        self.login.secured();
    }
}

#[cfg(test)]
mod tests {
    use super::WrongPasswordResult::{Accepted, Rejected, Unclear};
    use super::*;
    use crate::Secret;

    fn password(mailbox: &str, user: &[u8]) -> Credentials {
        Credentials::of_password(Mechanism::Login, mailbox.as_bytes(), user, b"secret").unwrap()
    }

    fn repeated(credentials: &Credentials) -> Option<RepeatedLogin> {
        let names = Rules {
            master_separator: Some('*'),
            ..Rules::default()
        };
        RepeatedLogin::of(Protocol::Imap, credentials, &Origin::sample(), &names)
    }

    #[test]
    fn only_the_password_of_an_ordinary_user_is_repeated() {
        assert!(repeated(&password("", b"ann")).is_some());
        let with = |proof| Credentials {
            proof,
            ..password("", b"ann")
        };
        for credentials in [
            password("ann", b"admin"),
            password("", b"ann*admin"),
            password("", b"Anonymous"),
            password("", &[b'a'; MAX_NAME + 1]),
            with(Proof::Token(Mechanism::XOauth2, Secret::default())),
            with(Proof::First(Mechanism::ScramSha256, Secret::default())),
        ] {
            assert_eq!(repeated(&credentials), None, "{credentials:?}");
        }
    }

    #[test]
    fn a_login_is_read_as_it_was_written() {
        let mut login = repeated(&password("", b"Ann Lee")).unwrap();
        for server_name in [None, Some("mail.example.org".into())] {
            login.server_name = server_name;
            let read = RepeatedLogin::parse(&login.to_string());
            assert_eq!(read.as_ref(), Some(&login));
        }
    }

    #[test]
    fn only_a_rejection_of_the_password_shows_that_it_is_checked() {
        let login = repeated(&password("", b"ann")).unwrap();
        let greeting = "* OK [CAPABILITY IMAP4rev1] ready\r\n";
        for (response, result, may_have_counted) in [
            ("L OK in", Accepted, true),
            ("L NO [AUTHENTICATIONFAILED] no", Rejected, true),
            ("L NO [LIMIT] too many", Unclear, true),
            ("L NO [UNAVAILABLE] later", Unclear, false),
        ] {
            let mut dialogue =
                &mut WrongPasswordDialogue::new(&login, Origin::sample(), StartTls::Never, 255)
                    .unwrap();
            assert!(!dialogue.may_have_counted());
            assert_eq!(dialogue.receive(greeting.as_bytes()), Ok(Progress::Pending));
            let sent = b"L LOGIN \"ann\" \"wrong-00000000000000ff\"\r\n";
            assert_eq!(dialogue.take_output().as_slice(), sent);
            let answer = dialogue.receive(format!("{response}\r\n").as_bytes());
            assert!(
                matches!(answer, Ok(Progress::Done((found, _))) if found == result),
                "{response}: {answer:?}"
            );
            assert_eq!(dialogue.may_have_counted(), may_have_counted, "{response}");
        }
    }
}
