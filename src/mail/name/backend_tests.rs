//! Names that a backend takes for one mailbox get one backend.
//!
//! The models read what Homing sends. tests/lab/other_servers.py and tests/interop/login/user_names.rs show that the real servers read it so.

use proptest::prelude::*;
use proptest::sample::select;

use super::Rules;
use crate::sasl::{Credentials, Exchange, Mechanism, Step, decode};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Server {
    Dovecot,
    Cyrus,
    Courier,
}

impl Server {
    /// With the settings that the documentation asks for.
    fn rules(self) -> Rules {
        Rules {
            master_separator: (self == Server::Dovecot).then_some('*'),
            detail_delimiters: "+".into(),
            translation: if self == Server::Cyrus { "%@" } else { "" }.into(),
            refuses_master_logins: self == Server::Courier,
            ..Rules::default()
        }
    }

    /// The mailbox that it opens if the password is right.
    fn opens(self, credentials: &Credentials) -> String {
        let message = decode(&credentials.initial_response()).unwrap();
        let message = String::from_utf8(message.to_vec()).unwrap();
        let last = |separator: char, key: &str| {
            let mut parts = message.rsplit(separator);
            parts.find_map(|it| it.strip_prefix(key)).unwrap_or("")
        };
        let (authorized, user) = match credentials.backend_mechanism() {
            Mechanism::Plain => {
                let parts: Vec<&str> = message.split('\0').collect();
                (parts[0], parts[1])
            }
            Mechanism::XOauth2 => ("", last('\x01', "user=")),
            Mechanism::OauthBearer => ("", last(',', "a=")),
            _ => (last(',', "a="), last(',', "n=")),
        };
        let is_own = authorized.is_empty() || self == Server::Courier;
        let name = if is_own { user } else { authorized };
        match self {
            Server::Dovecot => name.split('*').next().unwrap().to_ascii_lowercase(),
            Server::Cyrus => match name.trim_matches(' ').to_ascii_lowercase() {
                name if name.contains('@') => name,
                name => name.replace('%', "@"),
            },
            Server::Courier => name.to_owned(),
        }
    }
}

fn name() -> impl Strategy<Value = String> {
    " ?(ann|Ann|ben|Ömer|ömer)(@x|@X|%x)?(\\*admin)? {0,2}"
}

fn message() -> impl Strategy<Value = (Mechanism, String)> {
    (name(), name(), 0..8).prop_map(|(a, b, form)| match form {
        0 => (Mechanism::Plain, format!("\0{a}\0secret")),
        1 => (Mechanism::Plain, format!("{b}\0{a}\0secret")),
        2 => (
            Mechanism::XOauth2,
            format!("user={a}\x01auth=Bearer T\x01\x01"),
        ),
        3 => (
            Mechanism::XOauth2,
            format!("user={a}\x01auth=Bearer T\x01user={b}\x01\x01"),
        ),
        4 => (
            Mechanism::OauthBearer,
            format!("n,a={a},\x01auth=Bearer T\x01\x01"),
        ),
        5 => (
            Mechanism::OauthBearer,
            format!("n,a={a},a={b},\x01auth=Bearer T\x01\x01"),
        ),
        6 => (Mechanism::ScramSha256, format!("n,a={b},n={a},r=x")),
        _ => (Mechanism::ScramSha256, format!("n,,n={a},r=x,n={b}")),
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn a_login_is_placed_as_the_mailbox_that_it_opens(
        server in select(&[Server::Dovecot, Server::Cyrus, Server::Courier]),
        (mechanism, message) in message(),
    ) {
        let rules = server.rules();
        match Exchange::begin(mechanism, Some(message.as_bytes())).1 {
            Step::Done(credentials) if rules.admits(&credentials) => {
                let opened = server.opens(&credentials);
                let placed = rules.mailbox(credentials.mailbox());
                prop_assert_eq!(&placed, &rules.mailbox(opened.as_bytes()));
                // A lookup for LMTP or doveadm hashes the name that Dovecot has made.
                if server == Server::Dovecot {
                    prop_assert_eq!(&*placed, opened.as_bytes());
                }
            }
            // A password without a second name is never ambiguous.
            _ => prop_assert!(!message.starts_with('\0')),
        }
    }
}
