//! The dialogues of a mail proxy, without sockets: a mail reader before its login, the login at a backend, and
//! what lies between.
//!
//! Pure: no socket, clock, random number, thread, lock, async or unsafe code. Bytes and times come in as values; bytes
//! to send and [`session::Action`]s go out.
//!
//! | module | what it is about |
//! |---|---|
//! | [`session`] | one connection of a mail reader, from the greeting to the relay |
//! | [`front`] | what a mail reader is told before its login |
//! | [`back`] | how a backend is logged in to |
//! | `imap`, `pop3`, `managesieve`, `submission` | what both say in the words of one protocol |
//! | [`scanner`] | a client's commands after its login, and which of them end the session |
//! | [`dialogue`] | what the dialogues of all protocols have in common |
//! | `input`, `text` | what has come and is not understood yet; text that others send |
//! | [`outbound`] | the checked type and the line writer for all that goes to a backend or an auth service |
//! | [`origin`] | where a login comes from |
//! | `forwarded` | what another proxy in front says of its client |
//! | [`check`] | who checks the password, if not the backend |
//! | [`dovecot`] | a client of Dovecot's auth |
//! | [`nginx`] | the protocol of nginx's auth servers |
//! | `last_word` | whether a backend has answered, for sessions that are to end when they are quiet |
//! | `denial` | what readers read whom Dovecot's auth refuses |
//! | [`sasl`] | mechanisms, and the credentials that they carry |
//! | [`capability_probe`], [`features`] | what a backend offers |
//! | [`health_check`] | how a backend is tried |
//! | [`name`] | the name by which a mailbox is placed |
//! | [`hello`] | which versions of TLS a reader knows |
//! | [`unnamed_proxy`] | a load balancer that hides all clients |
//! | [`login_slots`] | who has to go when there are too many connections before their login |
//! | [`bans`] | whom operators have had turned away |
//! | [`penalty`] | how late wrong passwords are answered |
//! | [`proxy_protocol`] | how a load balancer names its client |
//! | [`log`] | the lines that Dovecot's login processes would log |

#![forbid(unsafe_code)]

use std::time::Duration;

pub mod back;
pub mod bans;
pub mod capability_probe;
pub mod check;
mod denial;
pub mod dialogue;
pub mod dovecot;
pub mod features;
mod forwarded;
pub mod front;
pub mod health_check;
pub mod hello;
pub mod log;
pub mod login_slots;
pub mod name;
pub mod nginx;
pub mod origin;
pub mod outbound;
pub mod penalty;
pub mod proxy_protocol;
pub mod sasl;
pub mod scanner;
pub mod session;
pub mod unnamed_proxy;

mod imap;
mod input;
mod last_word;
mod managesieve;
mod pop3;
mod submission;
mod text;

/// What is spoken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Protocol {
    /// IMAP4rev1.
    Imap,
    /// POP3.
    Pop3,
    /// ManageSieve.
    ManageSieve,
    /// SMTP for mail programs that send.
    Submission,
}

/// What is known of a protocol.
struct Facts {
    name: &'static str,
    process: &'static str,
    full: &'static str,
    port: u16,
    tls_port: Option<u16>,
    pause: Duration,
}

/// Silence in a session that is to end gently.
const GENTLE_PAUSE: Duration = Duration::from_secs(2);

impl Protocol {
    /// Every protocol; each stands at its own number.
    pub const ALL: [Protocol; 4] = [
        Protocol::Imap,
        Protocol::Pop3,
        Protocol::ManageSieve,
        Protocol::Submission,
    ];

    const fn facts(self) -> Facts {
        match self {
            Protocol::Imap => Facts {
                name: "imap",
                process: "imap-login",
                full: "* BYE [UNAVAILABLE] Too many connections. Try again later.\r\n",
                port: 143,
                tls_port: Some(993),
                pause: Duration::from_millis(200),
            },
            Protocol::Pop3 => Facts {
                name: "pop3",
                process: "pop3-login",
                full: "-ERR [SYS/TEMP] Too many connections. Try again later.\r\n",
                port: 110,
                tls_port: Some(995),
                // Without QUIT a reader's deletions do not count.
                pause: Duration::from_secs(5),
            },
            Protocol::ManageSieve => Facts {
                name: "managesieve",
                process: "managesieve-login",
                full: "BYE (TRYLATER) \"Too many connections. Try again later.\"\r\n",
                port: 4190,
                tls_port: None,
                pause: Duration::from_millis(200),
            },
            Protocol::Submission => Facts {
                name: "submission",
                process: "submission-login",
                full: "421 4.3.2 Too many connections. Try again later.\r\n",
                port: 587,
                tls_port: Some(465),
                // The message comes after an answer.
                pause: Duration::from_secs(5),
            },
        }
    }

    /// As in settings, logs and metrics.
    pub fn name(self) -> &'static str {
        self.facts().name
    }

    /// As Dovecot's auth calls it.
    pub fn service(self) -> &'static str {
        match self {
            Protocol::ManageSieve => "sieve",
            _ => self.name(),
        }
    }

    /// The protocol of this name.
    pub fn of(name: &str) -> Option<Protocol> {
        Protocol::ALL.into_iter().find(|it| it.name() == name)
    }

    /// As Dovecot calls its login processes.
    pub fn process_name(self) -> &'static str {
        self.facts().process
    }

    /// For a reader that finds no place: it tries again later, and keeps its password.
    pub fn full(self) -> &'static str {
        self.facts().full
    }

    /// The port without TLS from the first byte.
    pub fn port(self) -> u16 {
        self.facts().port
    }

    /// The port where TLS begins with the first byte; `None`: there is none.
    pub fn tls_port(self) -> Option<u16> {
        self.facts().tls_port
    }

    /// After a silence of this length nothing is under way in a session: its backend has said the last word.
    pub fn pause(self) -> Duration {
        self.facts().pause
    }

    /// The same where there is time: a backend with slow disks may stop for longer between two lines of an answer.
    pub fn gentle_pause(self) -> Duration {
        self.pause().max(GENTLE_PAUSE)
    }
}

pub use homing_wire::wiping::Secret;
pub use last_word::LastWord;

/// How a login was answered. The text has no line end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// Name or password are wrong. The reader gets one text that does not say which.
    Credentials,
    /// Something fails that another try may find working. The reader must not ask for a new password.
    Temporary(Option<Vec<u8>>),
    /// The backend's own reason, with its code: a limit, an expired password, a locked mailbox.
    Other {
        /// Code without brackets, as `LIMIT` or `IN-USE`.
        code: Vec<u8>,
        /// Words for a person.
        text: Vec<u8>,
    },
    /// What the reader has sent is no login at all: why.
    Malformed(Vec<u8>),
    /// The configuration is at fault, and no other try will help.
    Broken,
}
