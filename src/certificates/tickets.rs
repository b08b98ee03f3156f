//! TLS session tickets: who has the secret can resume the session.
//!
//! A ticket is its period, a random nonce, and the session under ChaCha20-Poly1305. The key of a period comes from a
//! secret by HKDF-SHA256. The secret is a line of `ssl_ticket_secret_file`, which a tier shares. Without that setting
//! each period has a random secret, which is wiped when its tickets have expired.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};
use aws_lc_rs::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};
use aws_lc_rs::rand;
use homing_mail::Secret;
use homing_os::clock;
use homing_settings::Config;
use homing_settings::mail::serves_mail;
use homing_tls::trust::read_secret;
use homing_wire::secret_file;
use homing_wire::tls::TlsPolicy;
use homing_wire::upgrade_state::{RawSection, SectionWriter, TicketSecret, Transfer};
use parking_lot::Mutex;
use rustls::server::ProducesTickets;

use homing_settings::files::SetupError;

/// Seconds in which one key seals. Random nonces are safe for 2^32 tickets of a key: a million a second.
const PERIOD: u64 = 3600;
/// A ticket is accepted in this many periods after its own. That covers a night without network.
const LIFETIME_PERIODS: u64 = 12;
/// Tickets of this many periods ahead are accepted, since another proxy's clock may be fast.
const SKEW_PERIODS: u64 = 1;
/// Separates these keys from other uses of the secret. Another form of tickets needs another label.
const LABEL: &[u8] = b"Homing TLS session ticket 1";
/// Bytes of a random secret, and the fewest characters of a configured one: 128 bits in hexadecimal.
const SECRET_LENGTH: usize = 32;
/// Each secret of the file is tried on a foreign ticket. A replacement needs two or three.
const MAX_SECRETS: usize = 8;
/// Longer tickets are not ours, and cost no decryption. A session with the longest server name has 400 bytes.
const MAX_TICKET: usize = 1024;

/// What is wrong with the text of `ssl_ticket_secret_file`.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum SecretsError {
    #[error("it has no secret")]
    Empty,
    #[error("the secret in line {0} has fewer than {SECRET_LENGTH} characters")]
    TooShort(usize),
    #[error("it has more than {MAX_SECRETS} secrets")]
    TooMany,
}

/// The secrets of `ssl_ticket_secret_file`, in their order. Without a mail listener no file is read.
///
/// # Errors
/// The file cannot be read, or has no usable secret.
pub fn read_secrets(config: &Config) -> Result<Vec<Secret>, SetupError> {
    let file = config.ssl_ticket_secret_file.as_deref();
    let Some(file) = file.filter(|_| serves_mail(config)) else {
        return Ok(Vec::new());
    };
    let fault = |what| SetupError::TicketSecrets(file.into(), what);
    let text = read_secret(file).map_err(|error| fault(error.into()))?;
    parse_secrets(&text).map_err(|error| fault(error.into()))
}

fn parse_secrets(text: &[u8]) -> Result<Vec<Secret>, SecretsError> {
    let mut secrets = Vec::new();
    for line in secret_file::entries(text) {
        if line.trimmed().len() < SECRET_LENGTH {
            return Err(SecretsError::TooShort(line.number));
        }
        secrets.push(Secret::new(line.trimmed().to_vec()));
    }
    match secrets.len() {
        0 => Err(SecretsError::Empty),
        1..=MAX_SECRETS => Ok(secrets),
        _ => Err(SecretsError::TooMany),
    }
}

#[derive(Clone, Default)]
struct Secrets {
    /// The secrets of the file. The first one seals.
    shared: Vec<Secret>,
    /// Random secrets, by period. They still open their tickets after a reload has named a file.
    random: BTreeMap<u64, Secret>,
    /// The period in which a ticket was last sealed, and its key.
    sealing: Option<(u64, Arc<LessSafeKey>)>,
}

impl Secrets {
    fn sealing_key(&self, period: u64) -> Option<&LessSafeKey> {
        let (its_period, key) = self.sealing.as_ref()?;
        (*its_period == period).then_some(key)
    }

    /// Derives the key that seals in this period. Without a file it draws the period's secret. If that fails, no key
    /// seals.
    fn begin(&mut self, period: u64) {
        if self.shared.is_empty() && !self.random.contains_key(&period) {
            let mut secret = Secret::new(vec![0; SECRET_LENGTH]);
            if rand::fill(&mut secret).is_ok() {
                self.random.insert(period, secret);
            }
        }
        let secret = self.shared.first().or(self.random.get(&period));
        let key = secret.and_then(|secret| key(secret, period));
        self.sealing = key.map(|key| (period, Arc::new(key)));
    }
}

/// Seals and opens the tickets of all mail threads. Only the first ticket of a period takes a lock.
#[derive(Default)]
pub struct TicketKeys {
    secrets: ArcSwap<Secrets>,
    changing: Mutex<()>,
}

impl fmt::Debug for TicketKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TicketKeys")
    }
}

impl Transfer for TicketKeys {
    /// The random secrets, by period. The new process reads the shared ones from their file.
    type Restored = BTreeMap<u64, Secret>;

    fn save(&self, writer: &mut SectionWriter<'_>) {
        let secrets = self.secrets.load();
        let random = secrets.random.iter();
        let random = random.map(|(&period, secret)| TicketSecret { period, secret });
        writer.write(&Vec::from_iter(random));
    }

    fn restore(restored: &mut Self::Restored, section: RawSection<'_>) -> bool {
        let owned = |TicketSecret { period, secret }| (period, Secret::new(secret.to_vec()));
        section.read_with(|secrets: Vec<_>| *restored = secrets.into_iter().map(owned).collect())
    }
}

fn current_period() -> u64 {
    clock::real().0 / PERIOD
}

fn accepted_periods(now: u64) -> RangeInclusive<u64> {
    now.saturating_sub(LIFETIME_PERIODS)..=now + SKEW_PERIODS
}

fn key(secret: &[u8], period: u64) -> Option<LessSafeKey> {
    let info: [&[u8]; 1] = [&period.to_be_bytes()];
    let extracted = Salt::new(HKDF_SHA256, LABEL).extract(secret);
    let expanded = extracted.expand(&info, &CHACHA20_POLY1305).ok()?;
    Some(LessSafeKey::new(expanded.into()))
}

impl TicketKeys {
    /// `shared`: from [`read_secrets`]. `random`: the secrets of the process before this one, by period.
    pub fn new(shared: Vec<Secret>, random: BTreeMap<u64, Secret>) -> TicketKeys {
        TicketKeys {
            secrets: ArcSwap::from_pointee(Secrets {
                shared,
                random,
                sealing: None,
            }),
            changing: Mutex::default(),
        }
    }

    /// Returns the secrets after the change.
    fn change(&self, change: impl FnOnce(&mut Secrets)) -> Arc<Secrets> {
        let _alone = self.changing.lock();
        let mut secrets = Secrets::clone(&self.secrets.load());
        change(&mut secrets);
        let secrets = Arc::new(secrets);
        self.secrets.store(Arc::clone(&secrets));
        secrets
    }

    /// Follows a reload.
    pub fn set_shared(&self, shared: Vec<Secret>) {
        self.change(|it| (it.shared, it.sealing) = (shared, None));
    }

    /// Wipes the random secrets whose tickets have expired. To be called regularly, also while no client comes.
    pub fn expire(&self) {
        self.expire_at(current_period());
    }

    fn expire_at(&self, now: u64) {
        let accepted = accepted_periods(now);
        let has_expired = |period| !accepted.contains(period);
        if self.secrets.load().random.keys().any(has_expired) {
            self.change(|secrets| {
                secrets.random.retain(|it, _| accepted.contains(it));
                secrets.sealing = None;
            });
        }
    }

    fn seal(&self, scope: &[u8], session: &[u8], period: u64) -> Option<Vec<u8>> {
        let mut secrets = self.secrets.load();
        if secrets.sealing_key(period).is_none() {
            secrets = Guard::from_inner(self.change(|it| it.begin(period)));
        }
        let key = secrets.sealing_key(period)?;
        let mut nonce = [0; NONCE_LEN];
        rand::fill(&mut nonce).ok()?;
        let mut ticket = [&period.to_be_bytes()[..], &nonce, session].concat();
        let sealed = &mut ticket[size_of_val(&period) + NONCE_LEN..];
        let nonce = Nonce::assume_unique_for_key(nonce);
        let tag = key.seal_in_place_separate_tag(nonce, Aad::from(scope), sealed);
        ticket.extend(tag.ok()?.as_ref());
        Some(ticket)
    }

    /// A changed period gives another key, so it needs no protection of its own.
    fn open(&self, scope: &[u8], ticket: &[u8], now: u64) -> Option<Vec<u8>> {
        let (period, rest) = ticket.split_first_chunk()?;
        let (nonce, sealed) = rest.split_first_chunk()?;
        let period = u64::from_be_bytes(*period);
        if ticket.len() > MAX_TICKET || !accepted_periods(now).contains(&period) {
            return None;
        }
        let open_with = |key: &LessSafeKey| {
            let (nonce, mut session) = (Nonce::assume_unique_for_key(*nonce), sealed.to_vec());
            let opened = key.open_in_place(nonce, Aad::from(scope), &mut session);
            let length = opened.ok()?.len();
            session.truncate(length);
            Some(session)
        };
        let secrets = self.secrets.load();
        let recent = secrets.sealing_key(period).and_then(open_with);
        let mut candidates = secrets.shared.iter().chain(secrets.random.get(&period));
        recent.or_else(|| candidates.find_map(|secret| open_with(&key(secret, period)?)))
    }
}

/// The tickets of one list of groups. TLS 1.2 resumes without a key exchange, so other lists must not accept them.
#[derive(Debug)]
pub(crate) struct Ticketer {
    keys: Arc<TicketKeys>,
    /// Authenticated with each ticket. Empty by default.
    scope: Vec<u8>,
}

impl Ticketer {
    pub(crate) fn new(keys: &Arc<TicketKeys>, policy: &TlsPolicy) -> Arc<Ticketer> {
        let groups = policy.excluded_groups.iter();
        Arc::new(Ticketer {
            keys: Arc::clone(keys),
            scope: groups.flat_map(|it| it.to_be_bytes()).collect(),
        })
    }
}

impl ProducesTickets for Ticketer {
    fn enabled(&self) -> bool {
        true
    }

    fn lifetime(&self) -> u32 {
        (LIFETIME_PERIODS * PERIOD) as u32
    }

    fn encrypt(&self, session: &[u8]) -> Option<Vec<u8>> {
        self.keys.seal(&self.scope, session, current_period())
    }

    fn decrypt(&self, ticket: &[u8]) -> Option<Vec<u8>> {
        self.keys.open(&self.scope, ticket, current_period())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: &str = "0123456789abcdef0123456789abcdef";
    const NEW: &str = "fedcba9876543210fedcba9876543210";
    const NOW: u64 = 500_000;

    fn shared(text: &str) -> TicketKeys {
        TicketKeys::new(parse_secrets(text.as_bytes()).unwrap(), BTreeMap::new())
    }

    #[test]
    fn a_ticket_is_valid_for_its_lifetime_and_at_a_slow_clock() {
        for keys in [shared(OLD), TicketKeys::default()] {
            let ticket = keys.seal(b"", b"session", NOW).unwrap();
            let opens = |now: &u64| {
                keys.open(b"", &ticket, *now)
                    .is_some_and(|it| it == b"session")
            };
            let valid: Vec<u64> = (NOW - 20..NOW + 20).filter(opens).collect();
            assert_eq!(valid, Vec::from_iter(NOW - 1..=NOW + 12));
        }
    }

    #[test]
    fn a_changed_or_cut_ticket_is_refused() {
        let keys = shared(OLD);
        let ticket = keys.seal(b"", b"session", NOW).unwrap();
        assert_ne!(ticket, keys.seal(b"", b"session", NOW).unwrap());
        for at in 0..ticket.len() {
            let mut changed = ticket.clone();
            changed[at] ^= 1;
            assert_eq!(keys.open(b"", &changed, NOW), None, "byte {at}");
            assert_eq!(keys.open(b"", &ticket[..at], NOW), None, "{at} bytes");
        }
    }

    /// Python's `cryptography` has sealed it. Proxies of different versions must agree.
    #[test]
    fn the_form_of_tickets_stays() {
        let hex = "000000000007a120000102030405060708090a0b9b6f6aa3d1be543a3c01fb70cd45e25c7f77c8449548bc";
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        let ticket: Vec<u8> = (0..hex.len()).step_by(2).map(byte).collect();
        assert_eq!(shared(OLD).open(b"", &ticket, NOW).unwrap(), b"session");
    }

    #[test]
    fn the_first_secret_seals_and_all_open() {
        let (old, new, both) = (shared(OLD), shared(NEW), shared(&format!("{NEW}\n{OLD}")));
        let opens = |sealer: &TicketKeys| {
            let ticket = sealer.seal(b"", b"session", NOW).unwrap();
            [&old, &new, &both].map(|it| it.open(b"", &ticket, NOW).is_some())
        };
        assert_eq!(opens(&old), [true, false, true]);
        assert_eq!(opens(&both), [false, true, true]);
        assert_eq!(opens(&TicketKeys::default()), [false; 3]);
    }

    #[test]
    fn a_secret_that_a_reload_removes_neither_seals_nor_opens() {
        let keys = shared(OLD);
        let before = keys.seal(b"", b"session", NOW).unwrap();
        keys.set_shared(parse_secrets(NEW.as_bytes()).unwrap());
        assert_eq!(keys.open(b"", &before, NOW), None);
        let after = keys.seal(b"", b"session", NOW).unwrap();
        assert!(shared(NEW).open(b"", &after, NOW).is_some());
    }

    #[test]
    fn a_random_secret_is_forgotten_with_its_tickets() {
        let keys = TicketKeys::default();
        let [first, second] = [NOW, NOW + 1].map(|now| keys.seal(b"", b"session", now).unwrap());
        keys.set_shared(parse_secrets(OLD.as_bytes()).unwrap());
        keys.expire_at(NOW + 13);
        // Not even a clock that is set back opens it.
        assert_eq!(keys.open(b"", &first, NOW), None);
        assert!(keys.open(b"", &second, NOW + 13).is_some());
    }

    #[test]
    fn files_are_read_as_people_save_them() {
        let expected = Ok([NEW, OLD].map(|it| Secret::new(it.into())).to_vec());
        for text in [
            format!("{NEW}\n{OLD}"),
            format!("# since May\r\n\r\n  {NEW} \r\n\t{OLD}\r\n"),
        ] {
            assert_eq!(parse_secrets(text.as_bytes()), expected, "{text:?}");
        }
        for (text, error) in [
            (format!("#{OLD}\n"), SecretsError::Empty),
            (format!("{OLD}\r\n\r\nshort"), SecretsError::TooShort(3)),
            (format!("{OLD}\n").repeat(9), SecretsError::TooMany),
        ] {
            assert_eq!(parse_secrets(text.as_bytes()), Err(error));
        }
    }
}
