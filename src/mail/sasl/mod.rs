//! SASL: the mechanisms that a password or a token can be told by (RFC 4616, RFC 7628, and LOGIN and XOAUTH2, which
//! have none), and those by which a client proves to its backend that it knows the password.

use base64::engine::general_purpose::{GeneralPurpose, PAD, STANDARD};
use base64::{Engine, alphabet};

use super::Secret;
use super::text::without_blanks;

mod bearer;
mod echo;
mod scram;

/// How a mail client says who it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Mechanism {
    /// Name and password in one message.
    Plain,
    /// Name and password in two messages.
    Login,
    /// A bearer token, in the form of some large providers.
    XOauth2,
    /// A bearer token, in the standard's form.
    OauthBearer,
    /// Client and backend prove to each other that they know the password (RFC 5802).
    ScramSha1,
    /// SCRAM with SHA-256: client and backend prove to each other that they know the password (RFC 7677).
    ScramSha256,
    /// One that an auth service speaks with the client. Homing only passes messages on.
    Passed(Passed),
}

/// See [`Mechanism::Passed`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Passed {
    /// The mechanism's place in [`PASSED`]. Every session has a mechanism, so it is small.
    index: u8,
    /// Somebody who listens learns a password or a token.
    is_plain: bool,
}

/// What Dovecot's auth can speak in addition to `PLAIN` and `LOGIN`. Those that are bound to a TLS connection would
/// have to know ours, and EXTERNAL a certificate of the client's: they are left out. Three more names follow them,
/// which [`Passed::of`] does not take.
const PASSED: [&str; 16] = [
    "XOAUTH2",
    "OAUTHBEARER",
    "SCRAM-SHA-1",
    "SCRAM-SHA-256",
    "CRAM-MD5",
    "DIGEST-MD5",
    "GSSAPI",
    "GSS-SPNEGO",
    "NTLM",
    "OTP",
    "SKEY",
    "RPA",
    "ANONYMOUS",
    "PLAIN",
    "LOGIN",
    "APOP",
];

impl Passed {
    /// The mechanism of this name. `None`: Homing cannot pass it on.
    pub fn of(name: &[u8], is_plain: bool) -> Option<Passed> {
        let mut known = (0..PASSED.len() as u8 - 3).zip(PASSED);
        let (index, _) = known.find(|(_, known)| known.as_bytes().eq_ignore_ascii_case(name))?;
        Some(Passed { index, is_plain })
    }
}

impl Mechanism {
    /// POP3's own command, which only an auth service can check. No list for clients has it: the greeting shows it.
    pub const APOP: Mechanism = Mechanism::Passed(Passed {
        index: PASSED.len() as u8 - 1,
        is_plain: false,
    });

    /// All that Homing itself knows, in the order in which they are offered.
    pub const ALL: [Mechanism; 6] = [
        Mechanism::Plain,
        Mechanism::Login,
        Mechanism::XOauth2,
        Mechanism::OauthBearer,
        Mechanism::ScramSha1,
        Mechanism::ScramSha256,
    ];

    /// The mechanism's name, as it is written in protocols and logs.
    pub fn name(self) -> &'static str {
        match self {
            Mechanism::Plain => "PLAIN",
            Mechanism::Login => "LOGIN",
            Mechanism::XOauth2 => "XOAUTH2",
            Mechanism::OauthBearer => "OAUTHBEARER",
            Mechanism::ScramSha1 => "SCRAM-SHA-1",
            Mechanism::ScramSha256 => "SCRAM-SHA-256",
            Mechanism::Passed(passed) => PASSED[usize::from(passed.index)],
        }
    }

    /// Whether somebody who listens learns a password or a token.
    pub fn is_plain(self) -> bool {
        match self {
            Mechanism::Passed(passed) => passed.is_plain,
            _ => !self.is_proof(),
        }
    }

    /// Whether the backend asks for a proof that only the client can give, and that works once.
    pub fn is_proof(self) -> bool {
        matches!(self, Mechanism::ScramSha1 | Mechanism::ScramSha256)
    }

    /// The user whom a message for the auth service names. `None`: it names none, or Homing cannot read the mechanism.
    pub fn user_in(self, message: &[u8]) -> Option<Vec<u8>> {
        match self.name() {
            "CRAM-MD5" => Some(message[..memchr::memrchr(b' ', message)?].to_vec()),
            name if name.starts_with("SCRAM-") => scram::user_in(message),
            _ => None,
        }
    }

    /// The mechanism of this name, in any letter case.
    pub fn of(name: &[u8]) -> Option<Mechanism> {
        Mechanism::ALL
            .into_iter()
            .find(|known| known.name().as_bytes().eq_ignore_ascii_case(name))
    }

    /// Whether Homing can tell a backend the same by another mechanism. The others need a backend that offers them.
    pub fn is_translated(self) -> bool {
        matches!(self, Mechanism::Plain | Mechanism::Login)
    }
}

/// A mechanism's name from a client or a backend, for the log. `None`: it is neither known nor of the form of RFC 4422,
/// section 3.1, and may be a misplaced password.
pub(crate) fn loggable_name(name: &[u8]) -> Option<Box<str>> {
    let is_known = PASSED
        .iter()
        .any(|known| known.as_bytes().eq_ignore_ascii_case(name));
    let is_valid = (1..=20).contains(&name.len())
        && name
            .iter()
            .all(|byte| matches!(byte, b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_'));
    (is_known || is_valid).then(|| String::from_utf8_lossy(name).to_ascii_uppercase().into())
}

/// What proves that somebody is who they say.
#[derive(Clone, PartialEq, Eq)]
pub enum Proof {
    /// A password, without NUL, CR and LF.
    Password(Secret),
    /// The mechanism's whole message, with a token in it.
    Token(Mechanism, Secret),
    /// The client's first message, which proves nothing yet. The backend asks for the rest.
    First(Mechanism, Secret),
    /// A message for the auth service. `None`: the client has only named the mechanism.
    Message(Option<Secret>),
}

/// Who wants to log in.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    /// The name as it was typed, without blanks around it. It has no control characters. Empty: only the auth
    /// service can read it.
    pub user: Vec<u8>,
    /// Whose mailbox, if another one's: a master user logs in for somebody. Empty: the user's own.
    pub mailbox: Vec<u8>,
    /// The password or token.
    pub proof: Proof,
    /// The mechanism that carried the credentials, for the log.
    pub mechanism: Mechanism,
}

/// Nothing of the password.
impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let user = String::from_utf8_lossy(&self.user);
        write!(f, "Credentials({user:?}, {})", self.mechanism.name())
    }
}

impl Credentials {
    /// The password; empty where the proof is of another kind.
    pub(crate) fn password(&self) -> &[u8] {
        match &self.proof {
            Proof::Password(password) => password,
            _ => b"",
        }
    }

    /// The credentials of a name and a password. `None`: one of them has characters that no protocol can carry, or
    /// there is no name.
    ///
    /// Phones add blanks to names, and some backends drop them. So they are dropped here, for placement and backend alike.
    pub fn of_password(
        mechanism: Mechanism,
        mailbox: &[u8],
        user: &[u8],
        password: &[u8],
    ) -> Option<Credentials> {
        let (mailbox, user) = (without_blanks(mailbox), without_blanks(user));
        // Some clients say their own name twice.
        let mailbox = if mailbox == user { b"" } else { mailbox };
        let mut bytes = password.iter();
        let is_carried = !bytes.any(|byte| matches!(byte, 0 | b'\r' | b'\n'));
        (is_name(user) && (mailbox.is_empty() || is_name(mailbox)) && is_carried).then(|| {
            Credentials {
                user: user.to_vec(),
                mailbox: mailbox.to_vec(),
                proof: Proof::Password(Secret::new(password.to_vec())),
                mechanism,
            }
        })
    }

    /// Whether the password is empty, as in a mail program that has none stored. Nobody can log in with it.
    pub fn lacks_password(&self) -> bool {
        matches!(&self.proof, Proof::Password(password) if password.is_empty())
    }

    /// The credentials of POP3's APOP: the greeting's timestamp, a name, and MD5 of timestamp and password. `None`: the
    /// name is none.
    pub fn of_apop(timestamp: &str, user: &[u8], digest: [u8; 16]) -> Option<Credentials> {
        let message = [timestamp.as_bytes(), user, &digest].join(&0);
        is_name(user).then(|| Credentials {
            user: user.to_vec(),
            ..Credentials::of_message(Mechanism::APOP, Some(&message))
        })
    }

    /// A message for the auth service.
    fn of_message(mechanism: Mechanism, message: Option<&[u8]>) -> Credentials {
        // For the log: these two begin with the name.
        let named = match mechanism.name() {
            "XOAUTH2" => message.and_then(|it| bearer::read(Mechanism::XOauth2, it)),
            "OAUTHBEARER" => message.and_then(|it| bearer::read(Mechanism::OauthBearer, it)),
            _ => None,
        };
        Credentials {
            user: named.map(|it| it.user).unwrap_or_default(),
            mailbox: Vec::new(),
            proof: Proof::Message(message.map(|it| Secret::new(it.to_vec()))),
            mechanism,
        }
    }

    /// Whose mailbox is opened.
    pub fn mailbox(&self) -> &[u8] {
        if self.mailbox.is_empty() {
            &self.user
        } else {
            &self.mailbox
        }
    }

    /// The first message of `PLAIN`, or of the token's mechanism, in base64.
    pub fn initial_response(&self) -> Secret {
        match &self.proof {
            Proof::Password(password) => {
                let mut message = Secret::new(Vec::with_capacity(
                    self.mailbox.len() + self.user.len() + password.len() + 2,
                ));
                message.extend_from_slice(&self.mailbox);
                message.push(0);
                message.extend_from_slice(&self.user);
                message.push(0);
                message.extend_from_slice(password);
                encode(&message)
            }
            Proof::Token(_, message) | Proof::First(_, message) | Proof::Message(Some(message)) => {
                encode(message)
            }
            Proof::Message(None) => Secret::default(),
        }
    }

    /// The mechanism by which a backend is told.
    pub fn backend_mechanism(&self) -> Mechanism {
        match self.proof {
            Proof::Password(_) => Mechanism::Plain,
            Proof::Token(mechanism, _) | Proof::First(mechanism, _) => mechanism,
            Proof::Message(_) => self.mechanism,
        }
    }
}

/// Whether `name` can be a user's name. A line feed would begin a new command at the backend, and backends disagree on
/// blanks around a name.
pub(crate) fn is_name(name: &[u8]) -> bool {
    !name.is_empty() && !name.iter().any(u8::is_ascii_control) && without_blanks(name) == name
}

/// Base64 with padding.
pub fn encode(bytes: &[u8]) -> Secret {
    // Made large enough at once: a string that grows leaves pieces behind.
    let mut text = vec![0; bytes.len().div_ceil(3) * 4];
    let count = STANDARD
        .encode_slice(bytes, &mut text)
        .unwrap_or_else(|_| unreachable!("base64 takes four bytes for three"));
    text.truncate(count);
    Secret::new(text)
}

/// What base64 stands for. `None`: it is none.
///
/// As in Dovecot, white space and the spare bits of the last digit mean nothing, and padding is required.
pub fn decode(text: &[u8]) -> Option<Secret> {
    const DECODER: GeneralPurpose = GeneralPurpose::new(
        &alphabet::STANDARD,
        PAD.with_decode_allow_trailing_bits(true),
    );
    let mut digits = Secret::new(text.to_vec());
    digits.retain(|byte| !b" \t\r\n".contains(byte));
    let mut bytes = Secret::new(vec![0; digits.len().div_ceil(4) * 3]);
    let count = DECODER.decode_slice(&digits[..], &mut bytes).ok()?;
    bytes.truncate(count);
    Some(bytes)
}

/// What follows a message of the client.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Send this, in base64, and wait for the next message.
    Challenge(&'static [u8]),
    /// The exchange is complete, with these credentials.
    Done(Credentials),
    /// No credentials can be made of it: the login fails like one with a wrong password.
    Invalid,
    /// The client wants the login bound to its TLS connection, which ends at this proxy.
    Unbound,
}

/// A login that takes several messages.
#[derive(Debug)]
pub struct Exchange {
    mechanism: Mechanism,
    /// `LOGIN`: the name that has come.
    user: Option<Vec<u8>>,
}

impl Exchange {
    /// `initial`: the first message, where the command had one.
    pub fn begin(mechanism: Mechanism, initial: Option<&[u8]>) -> (Exchange, Step) {
        let mut exchange = Exchange {
            mechanism,
            user: None,
        };
        let step = match (initial, mechanism) {
            (message, Mechanism::Passed(_)) => {
                Step::Done(Credentials::of_message(mechanism, message))
            }
            (None | Some([]), Mechanism::Login) => Step::Challenge(b"Username:"),
            (Some(message), _) => exchange.respond(message),
            (None, _) => Step::Challenge(b""),
        };
        (exchange, step)
    }

    /// One that the auth service goes on with: the client's next message is for it.
    pub fn passing(mechanism: Mechanism) -> Exchange {
        let index = PASSED.iter().position(|name| *name == mechanism.name());
        let passed = Passed {
            index: index.expect("every mechanism is listed") as u8,
            is_plain: mechanism.is_plain(),
        };
        Exchange {
            mechanism: Mechanism::Passed(passed),
            user: None,
        }
    }

    /// Whether the auth service waits for the client's next message.
    pub fn is_passed(&self) -> bool {
        matches!(self.mechanism, Mechanism::Passed(_))
    }

    /// Takes the client's next message, decoded.
    pub fn respond(&mut self, message: &[u8]) -> Step {
        let credentials = match self.mechanism {
            Mechanism::Plain => plain(message),
            Mechanism::Login => match self.user.take() {
                None if !is_name(without_blanks(message)) => None,
                None => {
                    self.user = Some(message.to_vec());
                    return Step::Challenge(b"Password:");
                }
                Some(user) => Credentials::of_password(Mechanism::Login, b"", &user, message),
            },
            Mechanism::XOauth2 | Mechanism::OauthBearer => bearer::read(self.mechanism, message),
            Mechanism::ScramSha1 | Mechanism::ScramSha256 => {
                return scram::begin(self.mechanism, message);
            }
            Mechanism::Passed(_) => Some(Credentials::of_message(self.mechanism, Some(message))),
        };
        credentials.map_or(Step::Invalid, Step::Done)
    }
}

fn plain(message: &[u8]) -> Option<Credentials> {
    let mut parts = message.split(|&byte| byte == 0);
    let (mailbox, user, password) = (parts.next()?, parts.next()?, parts.next()?);
    if parts.next().is_some() {
        return None;
    }
    Credentials::of_password(Mechanism::Plain, mailbox, user, password)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn done(mechanism: Mechanism, message: &[u8]) -> Credentials {
        match Exchange::begin(mechanism, Some(message)).1 {
            Step::Done(credentials) => credentials,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn plain_has_a_mailbox_a_name_and_a_password() {
        let own = done(Mechanism::Plain, b"\0ann\0secret");
        assert_eq!(own.mailbox(), b"ann");
        assert_eq!(**own.initial_response(), *b"AGFubgBzZWNyZXQ=");
        assert_eq!(done(Mechanism::Plain, b"ann\0ann\0secret"), own);
        let master = done(Mechanism::Plain, b"ann\0admin\0sesame");
        assert_eq!(master.mailbox(), b"ann");
        assert_eq!(master.user, b"admin");
        assert_eq!(
            decode(&master.initial_response()).unwrap().as_slice(),
            b"ann\0admin\0sesame"
        );
    }

    #[test]
    fn login_asks_twice_or_once() {
        let (mut exchange, step) = Exchange::begin(Mechanism::Login, None);
        assert_eq!(step, Step::Challenge(b"Username:"));
        assert_eq!(exchange.respond(b"ann"), Step::Challenge(b"Password:"));
        let Step::Done(credentials) = exchange.respond(b"secret") else {
            panic!("no credentials");
        };
        assert_eq!(credentials.user, b"ann");
        let (_, step) = Exchange::begin(Mechanism::Login, Some(b"ann"));
        assert_eq!(step, Step::Challenge(b"Password:"));
        let (mut exchange, step) = Exchange::begin(Mechanism::Login, Some(b""));
        assert_eq!(step, Step::Challenge(b"Username:"));
        assert_eq!(exchange.respond(b""), Step::Invalid);
    }

    #[test]
    fn tokens_go_on_as_they_came() {
        let message = b"user=ann@example.org\x01auth=Bearer TOKEN\x01\x01";
        let credentials = done(Mechanism::XOauth2, message);
        assert_eq!(credentials.user, b"ann@example.org");
        assert_eq!(*credentials.initial_response(), *encode(message));
        let message = b"n,a=a=2Cn=3Dn,\x01host=h\x01port=143\x01auth=Bearer T\x01\x01";
        assert_eq!(done(Mechanism::OauthBearer, message).user, b"a,n=n");
    }

    #[test]
    fn what_another_protocol_would_misread_is_refused() {
        let bad: [(Mechanism, &[u8]); 8] = [
            (Mechanism::Plain, b"\0ann\0a\r\nDELE 1"),
            (Mechanism::Plain, b"\0an\nn\0secret"),
            (Mechanism::Plain, b"\0ann\0secret\0more"),
            (Mechanism::Plain, b"\0\0secret"),
            (Mechanism::Plain, b""),
            (Mechanism::XOauth2, b"user=ann\x01\x01"),
            (Mechanism::XOauth2, b"user=a\nb\x01auth=Bearer T\x01\x01"),
            (Mechanism::OauthBearer, b"n,a=a=2,\x01auth=Bearer T\x01\x01"),
        ];
        for (mechanism, message) in bad {
            let (_, step) = Exchange::begin(mechanism, Some(message));
            assert_eq!(step, Step::Invalid, "{}", message.escape_ascii());
        }
    }

    #[test]
    fn base64_may_have_white_space_and_spare_bits() {
        for text in ["YW5uYQ==", " YW5u\tYQ= =\r\n", "YW5uYR=="] {
            assert_eq!(**decode(text.as_bytes()).unwrap(), *b"anna", "{text}");
        }
    }

    #[test]
    fn base64_needs_its_padding_and_its_alphabet() {
        assert_eq!(decode(b"c2VjcmV0").unwrap().as_slice(), b"secret");
        assert_eq!(decode(b"").unwrap().as_slice(), b"");
        assert_eq!(decode(b"!!!!"), None);
        assert_eq!(decode(b"c2VjcmV"), None);
    }
}
