//! What is known of each kind of listener. A new kind is one row of [`listener_kinds`](crate::listener_kinds). The keeper
//! makes every listener of the settings, whatever its kind.

use homing_mail::Protocol as MailProtocol;
use homing_mail::routed::RoutedProtocol;

use Clients::{Directors, Dovecot, Operators};
use ListenerKind::*;

/// Who connects to a listener. The rules for its place and its list of networks follow from that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clients {
    /// Dovecot's processes, at a path or an address.
    Dovecot,
    /// Other proxies. They are known by their addresses, so there is neither a path nor a list.
    Directors,
    /// Operators and their programs, at a path, or at an address with a list.
    Operators,
    /// Mail clients, at an address; without one at the usual ports of the protocol.
    Mail,
    /// MTAs and doveadm, which name any user without a login: at a path, or at an address with a list.
    Servers,
}

/// How clients reach a listener of Dovecot's director service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    /// `unix_listener`.
    Unix,
    /// `fifo_listener`.
    Fifo,
    /// `inet_listener`.
    Tcp,
}

/// All kinds of listeners but those for mail clients. Each has the kind, its name, who connects, its names in Dovecot's
/// director service, and the field of the daemon's control whose threads accept from it. `None`: Dovecot's own director
/// has no such listener, and Homing in its place knows it by its own name.
///
/// `$make` is a macro that makes something of the table.
#[macro_export]
macro_rules! listener_kinds {
    ($make:ident) => {
        $make! {
            /// Auth client protocol, for login processes.
            Login: "login", Dovecot, Some(&["auth"]), lookups;
            /// Auth master protocol, for lmtp and doveadm.
            Userdb: "userdb", Dovecot, Some(&["userdb"]), lookups;
            /// Auth replies only, for programs that talk to auth themselves.
            Authreply: "authreply", Dovecot, Some(&["authreply"]), lookups;
            /// Keep-alive lines of login processes: a FIFO or a stream socket.
            Notify: "notify", Dovecot, Some(&["notify"]), lookups;
            /// Other proxies.
            Ring: "ring", Directors, Some(&["ring"]), ring;
            /// `doveadm director`.
            Admin: "admin", Operators, Some(&["admin", "doveadm"]), admin;
            /// Other Homing proxies: the health of backends.
            Health: "health", Directors, None, health;
            /// HTTP.
            Http: "http", Operators, None, http;
        }
    };
}

macro_rules! kinds {
    ($($(#[$doc:meta])* $kind:ident: $name:literal, $clients:ident, $words:expr, $service:ident;)*) => {
        /// What a listener speaks.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum ListenerKind {
            $($(#[$doc])* $kind,)*
            /// Mail clients.
            Mail(MailProtocol),
            /// LMTP, doveadm or quota-status.
            Routed(RoutedProtocol),
        }

        /// The kinds that a listener of Dovecot's director service can have.
        const IN_SERVICE: [ListenerKind; [$($name),*].len()] = [$($kind),*];

        impl ListenerKind {
            /// The kind's name, who connects, and the names for it in Dovecot's director service.
            fn facts(self) -> (&'static str, Clients, Option<&'static [&'static str]>) {
                match self {
                    $($kind => ($name, $clients, $words),)*
                    Mail(protocol) => (protocol.name(), Clients::Mail, None),
                    Routed(protocol) => (protocol.name(), Clients::Servers, None),
                }
            }
        }
    };
}
listener_kinds!(kinds);

impl ListenerKind {
    /// The kind's name in settings and messages.
    pub fn name(self) -> &'static str {
        self.facts().0
    }

    /// Who connects.
    pub fn clients(self) -> Clients {
        self.facts().1
    }

    /// Whether a listener on TCP needs `allow`: any client could give commands, deliver mail, change the user table,
    /// or read the passwords in auth's replies.
    pub fn needs_allow(self) -> bool {
        use Clients::{Dovecot, Operators, Servers};
        matches!(self.clients(), Dovecot | Operators | Servers)
    }

    /// Every kind, in the order of the settings reference.
    pub(crate) fn all() -> impl Iterator<Item = ListenerKind> {
        let with_logins = IN_SERVICE.into_iter().chain(MailProtocol::ALL.map(Mail));
        with_logins.chain(RoutedProtocol::ALL.map(Routed))
    }

    /// The kind of this name, in any letter case.
    pub fn of(name: &str) -> Option<ListenerKind> {
        ListenerKind::all().find(|kind| kind.name().eq_ignore_ascii_case(name))
    }

    /// The kind of a listener of Dovecot's director service (docs/protocol/configuration.md, listener classification).
    ///
    /// `name` is the section's name: a path for unix sockets and FIFOs, any word or nothing for TCP. `is_ours`: Homing
    /// is the director there, not Dovecot's own.
    pub fn in_service(name: &str, transport: Transport, is_ours: bool) -> ListenerKind {
        let word = name.rsplit(['/', '-']).next().unwrap_or(name);
        let is_it = |kind: &ListenerKind| match kind.facts().2 {
            Some(words) => words.contains(&word),
            None => is_ours && kind.name() == word,
        };
        let named = IN_SERVICE.into_iter().find(is_it);
        match transport {
            Transport::Fifo => Notify,
            Transport::Tcp => named.unwrap_or(Ring),
            Transport::Unix => named.unwrap_or(Login),
        }
    }

    /// Whether the mail threads serve the listener.
    pub fn is_proxied(self) -> bool {
        matches!(self, Mail(_) | Routed(_))
    }

    /// The protocol of a listener whose clients name users without a login.
    pub fn routed(self) -> Option<RoutedProtocol> {
        match self {
            Routed(protocol) => Some(protocol),
            _ => None,
        }
    }

    /// What mail clients speak there; `None`: none come.
    pub fn mail(self) -> Option<MailProtocol> {
        match self {
            Mail(protocol) => Some(protocol),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Transport::*;
    use super::*;
    use crate::table::LISTENER_KEYS;

    #[test]
    fn the_name_in_dovecots_service_decides() {
        let rows = [
            ("login/director", Unix, Login),
            ("plainname", Unix, Login),
            ("login/foo", Unix, Login),
            ("auth", Unix, Login),
            ("director-userdb", Unix, Userdb),
            ("a-b-userdb", Unix, Userdb),
            ("director-authreply", Unix, Authreply),
            ("director-admin", Unix, Admin),
            ("x-doveadm", Unix, Admin),
            ("Director-Admin", Unix, Login),
            ("director-admin-old", Unix, Login),
            ("x-imap", Unix, Login),
            ("my-notify", Unix, Notify),
            ("my-ring", Unix, Ring),
            ("login/proxy-notify", Fifo, Notify),
            ("login/anything", Fifo, Notify),
            ("proxy-userdb", Fifo, Notify),
            ("x-admin", Tcp, Admin),
            ("doveadm", Tcp, Admin),
            ("notify", Tcp, Notify),
            ("", Tcp, Ring),
            ("a-ring", Tcp, Ring),
            ("x-login", Tcp, Ring),
            ("admin-foo", Tcp, Ring),
            ("auth", Tcp, Login),
            ("my-userdb", Tcp, Userdb),
            ("x-authreply", Tcp, Authreply),
        ];
        for (name, transport, kind) in rows {
            for is_ours in [false, true] {
                let found = ListenerKind::in_service(name, transport, is_ours);
                assert_eq!(found, kind, "{name} {transport:?}");
            }
        }
        for (name, transport, dovecots, ours) in [
            ("x-http", Unix, Login, Http),
            ("http", Tcp, Ring, Http),
            ("health", Tcp, Ring, Health),
        ] {
            assert_eq!(ListenerKind::in_service(name, transport, false), dovecots);
            assert_eq!(ListenerKind::in_service(name, transport, true), ours);
        }
    }

    #[test]
    fn the_settings_reference_names_every_kind() {
        let names = LISTENER_KEYS[0].accepts.replace(" or ", ", ");
        let named: Vec<_> = names.split(", ").map(ListenerKind::of).collect();
        let all = IN_SERVICE.into_iter().chain(MailProtocol::ALL.map(Mail));
        let all = all.chain(RoutedProtocol::ALL.map(Routed));
        assert_eq!(named, all.map(Some).collect::<Vec<_>>());
    }
}
