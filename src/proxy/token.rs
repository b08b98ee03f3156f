//! What each socket of a mail thread belongs to. The driver carries this as one number.

/// The kind stands in the low bits, then the number of an upstream, then the key. That leaves room for 33 million
/// connections a thread.
const KIND_BITS: u32 = 2;
/// A connection may have 32 upstreams at a time.
const UPSTREAM_BITS: u32 = 5;

/// The owner of a socket. Each key is an index into that kind's own table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Token {
    /// The client's side of a connection.
    Client(usize),
    /// One of its upstreams, by their number. A login and a relayed session have only the first.
    Backend(usize, u8),
    /// A load balancer that has not sent its PROXY header yet.
    Balancer(usize),
    /// A connection to the auth service.
    Auth(usize),
}

impl From<Token> for u32 {
    fn from(token: Token) -> u32 {
        let (kind, key, upstream) = match token {
            Token::Client(key) => (0, key, 0),
            Token::Backend(key, upstream) => (1, key, u32::from(upstream)),
            Token::Balancer(key) => (2, key, 0),
            Token::Auth(key) => (3, key, 0),
        };
        debug_assert!(upstream < 1 << UPSTREAM_BITS);
        ((key as u32) << UPSTREAM_BITS | upstream) << KIND_BITS | kind
    }
}

impl From<u32> for Token {
    fn from(number: u32) -> Token {
        let key = (number >> (KIND_BITS + UPSTREAM_BITS)) as usize;
        let upstream = (number >> KIND_BITS) & ((1 << UPSTREAM_BITS) - 1);
        match number & ((1 << KIND_BITS) - 1) {
            0 => Token::Client(key),
            1 => Token::Backend(key, upstream as u8),
            2 => Token::Balancer(key),
            _ => Token::Auth(key),
        }
    }
}

#[test]
fn a_token_comes_back_from_the_driver_as_it_went() {
    for key in [0, 1, 33_000_000] {
        let upstreams = (0..32).map(|upstream| Token::Backend(key, upstream));
        for token in upstreams.chain([Token::Client(key), Token::Balancer(key), Token::Auth(key)]) {
            assert_eq!(Token::from(u32::from(token)), token);
        }
    }
}
