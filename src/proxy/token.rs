//! What each socket of a mail thread belongs to. The driver carries this as one number.

/// The kind stands in the low bits, then the key. That leaves room for 500 million connections a thread.
const KIND_BITS: u32 = 3;

/// The owner of a socket. Each key is an index into that kind's own table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Token {
    /// The client's side of a connection.
    Client(usize),
    /// The backend's side of a connection.
    Backend(usize),
    /// A load balancer that has not sent its PROXY header yet.
    Balancer(usize),
    /// A connection to the auth service.
    Auth(usize),
    /// A client of LMTP, doveadm or quota-status.
    RoutedClient(usize),
    /// A backend of such a client, which may have any number of them.
    RoutedBackend(usize),
    /// The connection on which their users are looked up.
    Passdb,
    /// A backend whose session has ended, and that has not closed yet.
    ClosingBackend(usize),
}

impl From<Token> for u32 {
    fn from(token: Token) -> u32 {
        let (kind, key) = match token {
            Token::Client(key) => (0, key),
            Token::Backend(key) => (1, key),
            Token::Balancer(key) => (2, key),
            Token::Auth(key) => (3, key),
            Token::RoutedClient(key) => (4, key),
            Token::RoutedBackend(key) => (5, key),
            Token::Passdb => (6, 0),
            Token::ClosingBackend(key) => (7, key),
        };
        (key as u32) << KIND_BITS | kind
    }
}

impl From<u32> for Token {
    fn from(number: u32) -> Token {
        let key = (number >> KIND_BITS) as usize;
        match number & ((1 << KIND_BITS) - 1) {
            0 => Token::Client(key),
            1 => Token::Backend(key),
            2 => Token::Balancer(key),
            3 => Token::Auth(key),
            4 => Token::RoutedClient(key),
            5 => Token::RoutedBackend(key),
            6 => Token::Passdb,
            _ => Token::ClosingBackend(key),
        }
    }
}

#[test]
fn a_token_comes_back_from_the_driver_as_it_went() {
    use Token::{
        Auth, Backend, Balancer, Client, ClosingBackend, Passdb, RoutedBackend, RoutedClient,
    };
    for key in [0, 1, 500_000_000] {
        let keyed = [
            Client,
            Backend,
            Balancer,
            Auth,
            RoutedClient,
            RoutedBackend,
            ClosingBackend,
        ]
        .map(|kind| kind(key));
        for token in keyed.into_iter().chain([Passdb]) {
            assert_eq!(Token::from(u32::from(token)), token);
        }
    }
}
