//! The list of protocols. Each has a folder, which supplies all that is special to it.

use std::time::Duration;

use crate::Refusal;
use crate::backend_dialogue::BackendSyntax;
use crate::dialogue::{BackendExtensions, backend, client};
use crate::scanner::Framing;

/// Makes both enums from one list. A served protocol's folder has a `DESCRIPTOR`, and every folder has a `SYNTAX`.
macro_rules! protocols {
    (served { $($served:ident: $folder:ident,)* } checked_only { $($checked:ident: $checked_folder:ident,)* }) => {
        /// A protocol in which the proxy serves clients.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
        pub enum Protocol {
            $(#[doc = concat!("`", stringify!($folder), "`")] $served,)*
        }

        impl Protocol {
            /// Every protocol; each stands at its own number.
            pub const ALL: [Protocol; [$(Protocol::$served),*].len()] = [$(Protocol::$served),*];

            pub(crate) fn descriptor(self) -> &'static Descriptor {
                match self {
                    $(Protocol::$served => &crate::$folder::DESCRIPTOR,)*
                }
            }

            pub(crate) fn syntax(self) -> &'static BackendSyntax {
                match self {
                    $(Protocol::$served => &crate::$folder::SYNTAX,)*
                }
            }
        }

        /// What a health check speaks.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum CheckProtocol {
            /// Nothing: a connection is enough.
            Tcp,
            $(#[doc = concat!("`", stringify!($folder), "`")] $served,)*
            $(#[doc = concat!("`", stringify!($checked_folder), "`")] $checked,)*
        }

        impl CheckProtocol {
            /// Every protocol of health checks.
            pub const ALL: &[CheckProtocol] = &[CheckProtocol::Tcp, $(CheckProtocol::$served,)* $(CheckProtocol::$checked,)*];

            pub(crate) fn syntax(self) -> Option<&'static BackendSyntax> {
                match self {
                    CheckProtocol::Tcp => None,
                    $(CheckProtocol::$served => Some(&crate::$folder::SYNTAX),)*
                    $(CheckProtocol::$checked => Some(&crate::$checked_folder::SYNTAX),)*
                }
            }
        }
    };
}

protocols! {
    served {
        Imap: imap,
        Pop3: pop3,
        ManageSieve: managesieve,
        Submission: submission,
    }
    checked_only {
        Lmtp: lmtp,
    }
}

/// What the proxy needs to serve the clients of one protocol.
pub(crate) struct Descriptor {
    /// See [`Protocol::title`].
    pub title: &'static str,
    /// The protocol's name in Dovecot's auth.
    pub service: &'static str,
    /// The name of Dovecot's login processes for the protocol.
    pub process: &'static str,
    /// See [`Protocol::alpn_names`].
    pub alpn: &'static [&'static str],
    /// Greets a client, and returns the dialogue up to its login.
    pub greet: fn(&mut client::ClientContext) -> Box<dyn client::Dialogue>,
    /// The login at a backend.
    pub login: fn() -> Box<dyn backend::LoginDialogue>,
    /// Whether clients are told the backends' capability of this name before their login.
    pub advertised: fn(&[u8]) -> bool,
    /// Names and values that clients are told until a backend has answered.
    pub usual_features: &'static [(&'static str, &'static str)],
    /// The whole response to a client for which there is no room.
    pub full: &'static str,
    /// The response code of a refusal, from IMAP's code and the text.
    pub refusal_code: fn(&'static [u8], &[u8]) -> &'static [u8],
    /// The response code for a user with too many sessions.
    pub limit_code: &'static [u8],
    /// Sends a user to another server: from the user, `HOST` or `HOST:PORT`, and the reason.
    pub referral: fn(&[u8], &[u8], &[u8]) -> Refusal,
    /// How the commands of a session are followed.
    pub framing: fn(BackendExtensions) -> Framing,
    /// Commands that end a session, for [`Framing::Commands`]. A backend that starts TLS would hide all later commands.
    pub forbidden: &'static [&'static str],
    /// See [`Protocol::pause`].
    pub pause: Duration,
}

/// After this silence a user's action is over. Its commands follow each other faster, also on a slow link.
pub const ACTION_PAUSE: Duration = Duration::from_secs(3);

impl Protocol {
    /// The protocol's name, as in settings, logs and metrics.
    pub fn name(self) -> &'static str {
        self.syntax().name
    }

    /// The protocol's name, as it is written in a sentence.
    pub fn title(self) -> &'static str {
        self.descriptor().title
    }

    /// The protocol's name in Dovecot's auth.
    pub fn service(self) -> &'static str {
        self.descriptor().service
    }

    /// The protocol of this name.
    pub fn of(name: &str) -> Option<Protocol> {
        Protocol::ALL.into_iter().find(|it| it.name() == name)
    }

    /// The name of Dovecot's login processes for the protocol.
    pub fn process_name(self) -> &'static str {
        self.descriptor().process
    }

    /// The names by which a TLS client may ask for it.
    pub fn alpn_names(self) -> &'static [&'static str] {
        self.descriptor().alpn
    }

    /// The response for a client that finds no room: it tries again later, and keeps its password.
    pub fn full(self) -> &'static str {
        self.descriptor().full
    }

    /// The port without TLS from the first byte.
    pub fn port(self) -> u16 {
        self.syntax().port
    }

    /// The port where TLS begins with the first byte; `None`: there is none.
    pub fn tls_port(self) -> Option<u16> {
        self.syntax().tls_port
    }

    /// Whether TLS begins with the first byte at a listener with this port. `ssl` is the listener's own setting.
    pub fn has_implicit_tls(self, port: u16, ssl: Option<bool>) -> bool {
        ssl.unwrap_or(self.tls_port() == Some(port))
    }

    /// After a silence of this length nothing is under way in a session that seems to be answered.
    pub fn pause(self) -> Duration {
        self.descriptor().pause
    }
}

impl CheckProtocol {
    /// The protocol's name, as in settings.
    pub fn name(self) -> &'static str {
        self.syntax().map_or("tcp", |syntax| syntax.name)
    }

    /// The port of a check that names none. `None`: it must name one.
    pub fn usual_port(self, has_implicit_tls: bool) -> Option<u16> {
        let syntax = self.syntax()?;
        Some(
            syntax
                .tls_port
                .filter(|_| has_implicit_tls)
                .unwrap_or(syntax.port),
        )
    }
}
