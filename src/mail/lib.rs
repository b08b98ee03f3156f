//! The dialogues of a mail proxy, without sockets: a mail client before its login, the login at a backend, and
//! what lies between.
//!
//! Pure: no socket, clock, random number, thread, lock, async or unsafe code. Bytes and times come in as values; bytes
//! to send and [`session::Action`]s go out.
//!
//! | module | what it is about |
//! |---|---|
//! | [`session`] | one connection of a mail client, from the greeting to the relay |
//! | [`front`] | what a mail client is told before its login |
//! | [`back`] | how a backend is logged in to |
//! | [`backend_dialogue`] | greeting, capabilities and STARTTLS at a backend, for logins, probes and health checks |
//! | `protocol` | the list of protocols, and what each must supply |
//! | `imap`, `pop3`, `managesieve`, `submission`, `lmtp` | all that is special to one protocol |
//! | [`routed`] | services whose client names users without a login: what their dialogues and the proxy tell each other |
//! | [`doveadm`], [`quota_status`] | commands of doveadm and Postfix's quota checks, each for its user's backend |
//! | [`scanner`] | a session after its login: whether a command is under way, and which commands end it |
//! | [`dialogue`] | what the dialogues of all protocols have in common |
//! | `input`, `text` | what has come and is not understood yet; text that others send |
//! | [`outbound`] | the checked type and the line writer for all that goes to a backend or an auth service |
//! | [`origin`] | where a login comes from |
//! | [`client_id`] | how an IMAP client names its program |
//! | `forwarded` | what another proxy in front says of its client |
//! | [`check`] | who checks the password, if not the backend |
//! | [`dovecot`] | a client of Dovecot's auth |
//! | [`nginx`] | the protocol of nginx's auth servers |
//! | `denial` | what clients read whom Dovecot's auth refuses |
//! | [`sasl`] | mechanisms, and the credentials that they carry |
//! | [`capability_probe`], [`features`] | what a backend offers |
//! | [`health_check`], [`tls_check`] | how a backend is tried, and its TLS |
//! | [`wrong_password`] | a login that must fail, which shows whether passwords are checked |
//! | [`name`] | the name by which a mailbox is placed |
//! | [`user_map`] | the homes of users: a map file, and the socketmap protocol |
//! | [`export`] | the lines of the user map and of the alias file |
//! | [`hello`] | which versions of TLS a client knows |
//! | [`unnamed_proxy`] | a load balancer that hides all clients |
//! | [`login_slots`] | who has to go when there are too many connections before their login |
//! | [`penalty`] | how late wrong passwords are answered |
//! | [`attacks`] | which accounts are under a brute force attack |
//! | `generations` | the tables of these two, which forget by age and by size |
//! | `growth` | lets large lists grow in small steps |
//! | [`proxy_protocol`] | how a load balancer names its client |
//! | [`trace`] | what `homing user trace` shows of a dialogue |
//! | [`log`] | the lines that Dovecot's login processes would log |

#![forbid(unsafe_code)]

pub mod attacks;
pub mod back;
pub mod backend_dialogue;
pub mod capability_probe;
pub mod check;
pub mod client_id;
mod denial;
pub mod dialogue;
pub mod doveadm;
pub mod dovecot;
pub mod export;
pub mod features;
mod forwarded;
pub mod front;
pub mod health_check;
pub mod hello;
pub mod lmtp;
pub mod log;
pub mod login_slots;
pub mod name;
pub mod nginx;
pub mod origin;
pub mod outbound;
pub mod penalty;
pub mod proxy_protocol;
pub mod quota_status;
pub mod routed;
pub mod sasl;
pub mod scanner;
pub mod session;
pub mod tls_check;
pub mod trace;
pub mod unnamed_proxy;
pub mod user_map;
pub mod wrong_password;

mod generations;
mod growth;
mod imap;
mod input;
mod managesieve;
mod pop3;
mod protocol;
mod submission;
mod text;

pub use homing_wire::wiping::Secret;
pub use protocol::{ACTION_PAUSE, Protocol};
pub use submission::Reply as SmtpReply;
pub use text::{shown, strip_prefix_ignore_case};

/// How a login was answered. The text has no line end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// Name or password are wrong. The client gets one text that does not say which.
    Credentials,
    /// Something fails that another try may find working. The client must not ask for a new password.
    Temporary(Option<Vec<u8>>),
    /// The backend's own reason, with its code: a limit, an expired password, a locked mailbox.
    Other {
        /// Code without brackets, as `LIMIT` or `IN-USE`.
        code: Vec<u8>,
        /// Words for a person.
        text: Vec<u8>,
    },
    /// What the client has sent is no login at all: why.
    Malformed(Vec<u8>),
    /// The configuration is at fault, and no other try will help.
    Broken,
}
