//! Connections that `homing check --login` has announced. Each gets a documentation address as its client.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use homing_core::Mono;
use homing_os::random;
use parking_lot::Mutex;

use crate::limits::banned::Banned;

/// How long an announcement lasts.
const LIFETIME: Duration = Duration::from_secs(10);
/// The addresses of each family that are used in turn, so that the penalty of one login does not delay the next.
const ADDRESSES: u8 = 254;

/// Why a connection cannot be announced.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum TestLoginError {
    /// Each address has an open announcement.
    #[error("too many test logins are announced: try again in 10 s")]
    TooMany,
    /// No address is left for the client.
    #[error("test logins need an address in {0}, which is banned: end that ban")]
    Banned(&'static str),
}

/// The test logins that are announced and still open.
#[derive(Debug, Default)]
pub struct TestLogins {
    /// Spares every other connection the lock.
    has_any: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    announced: Vec<Announced>,
    last_number: u8,
}

#[derive(Debug)]
struct Announced {
    source: SocketAddr,
    client: IpAddr,
    expires: Mono,
}

impl TestLogins {
    /// Announces one connection from `source`. Returns the address that will count as its client.
    ///
    /// # Errors
    /// No address is free.
    pub fn expect(
        &self,
        source: SocketAddr,
        banned: &Banned,
        now: Mono,
    ) -> Result<IpAddr, TestLoginError> {
        let source = canonical(source);
        let mut state = self.state.lock();
        state
            .announced
            .retain(|other| now < other.expires && other.source != source);
        if state.announced.len() >= usize::from(ADDRESSES) {
            return Err(TestLoginError::TooMany);
        }
        for _ in 0..ADDRESSES {
            state.last_number = state.last_number % ADDRESSES + 1;
            let client = documentation_address(source, state.last_number);
            if !banned.has(client) {
                state.announced.push(Announced {
                    source,
                    client,
                    expires: now + LIFETIME,
                });
                self.has_any.store(true, Ordering::Release);
                return Ok(client);
            }
        }
        Err(TestLoginError::Banned(match source {
            SocketAddr::V4(_) => "192.0.2.0/24",
            SocketAddr::V6(_) => "2001:db8::/32",
        }))
    }

    /// Whether a connection may be announced. It takes no lock.
    #[inline]
    pub(crate) fn has_any(&self) -> bool {
        self.has_any.load(Ordering::Acquire)
    }

    /// The client of a connection from `source`, if that was announced. An announcement counts once.
    #[inline]
    pub(crate) fn take(&self, source: SocketAddr, now: Mono) -> Option<IpAddr> {
        if !self.has_any() {
            return None;
        }
        let source = canonical(source);
        let announced = &mut self.state.lock().announced;
        announced.retain(|one| now < one.expires);
        let position = announced.iter().position(|one| one.source == source);
        let client = position.map(|position| announced.swap_remove(position).client);
        self.has_any.store(!announced.is_empty(), Ordering::Release);
        client
    }

    /// Whether [`TestLogins::take`] would return a client for this source.
    pub(crate) fn is_announced(&self, source: SocketAddr, now: Mono) -> bool {
        let source = canonical(source);
        let announced = &self.state.lock().announced;
        announced
            .iter()
            .any(|one| one.source == source && now < one.expires)
    }
}

fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

/// A client for a test that no operator has asked for. It is from the upper half, which announcements reach last.
pub(crate) fn random_documentation_address(family: SocketAddr) -> IpAddr {
    let below_last = random::seed() % u64::from(ADDRESSES / 2);
    documentation_address(family, ADDRESSES - below_last as u8)
}

/// In the family of `source`, since a PROXY header has one family. Penalties count IPv6 by network, so those differ.
fn documentation_address(source: SocketAddr, number: u8) -> IpAddr {
    match source {
        SocketAddr::V4(_) => Ipv4Addr::new(192, 0, 2, number).into(),
        SocketAddr::V6(_) => Ipv6Addr::new(0x2001, 0xdb8, number.into(), 0, 0, 0, 0, 1).into(),
    }
}

#[test]
fn an_announcement_counts_once_for_its_source_and_expires() {
    let (logins, banned, now) = (TestLogins::default(), Banned::default(), Mono(1));
    let [first, other, ipv6] = ["127.0.0.1:40000", "127.0.0.1:40001", "[::1]:40000"]
        .map(|text| text.parse::<SocketAddr>().unwrap());
    let expect = |source| logins.expect(source, &banned, now).unwrap();
    let client = expect(first);
    assert_eq!(client.to_string(), "192.0.2.1");
    assert_eq!(logins.take(other, now), None);
    assert_eq!(logins.take(first, now), Some(client));
    assert_eq!(logins.take(first, now), None);
    assert_eq!(expect(ipv6).to_string(), "2001:db8:2::1");
    assert_eq!(logins.take(ipv6, now + LIFETIME), None);
}
