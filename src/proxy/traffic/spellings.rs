//! Notices when mailboxes are in use both with and without a domain.

use std::sync::atomic::{AtomicU64, Ordering};

use homing_core::Mono;
use homing_settings::Config;
use homing_wire::traffic::NameSpellings;
use parking_lot::Mutex;

use super::Traffic;
use crate::registry::{LiveSession, SessionIndex};

/// An example is replaced at most this often, so nearly all logins only compare a time.
const RENEWAL: u64 = 60 * Mono::SECOND;
/// An example counts for this long. Phones keep a session for hours without a new login.
const LIFETIME: u64 = 24 * 3600 * Mono::SECOND;

/// The last mailbox of one spelling.
#[derive(Debug, Default)]
struct Example {
    /// When the example is next renewed, in monotonic nanoseconds.
    next_renewal: AtomicU64,
    mailbox: Mutex<Option<(Vec<u8>, Mono)>>,
}

/// An example without a domain, and one with a domain.
#[derive(Debug, Default)]
pub(super) struct SpellingExamples([Example; 2]);

impl SpellingExamples {
    fn like(&self, name: &[u8]) -> &Example {
        &self.0[usize::from(name.contains(&b'@'))]
    }
}

impl Traffic {
    /// A backend has accepted the login or the delivery of this session.
    pub(crate) fn note_spelling(&self, live: &LiveSession, index: &SessionIndex, now: Mono) {
        let examples = &self.spellings;
        let is_due = now.0
            >= examples
                .like(&live.about.user)
                .next_renewal
                .load(Ordering::Relaxed);
        if !is_due || live.about.tag.is_none() {
            return;
        }
        let naming = index.naming();
        if !naming.rules.default_domain.is_empty() {
            return;
        }
        let mailbox = live.mailbox(&naming.rules).into_owned();
        let example = examples.like(&mailbox);
        if !mailbox.is_empty() && now.0 >= example.next_renewal.load(Ordering::Relaxed) {
            example
                .next_renewal
                .store(now.after(RENEWAL).0, Ordering::Relaxed);
            *example.mailbox.lock() = Some((mailbox, now));
        }
    }

    /// The spellings that are in use. There are none where the configuration has decided what a name without a domain
    /// means, or where the domain does not change a user's hash.
    pub(crate) fn spellings(
        &self,
        index: &SessionIndex,
        config: &Config,
        now: Mono,
    ) -> NameSpellings {
        let naming = index.naming();
        if config.distinct_domainless_names
            || naming.hash(b"ann") == naming.hash(b"ann@example.org")
        {
            return NameSpellings::default();
        }
        let [without_domain, with_domain] = self.spellings.0.each_ref().map(|example| {
            let (mailbox, seen) = example.mailbox.lock().clone()?;
            let is_current = now.since(seen) < LIFETIME && naming.rules.default_domain.is_empty();
            is_current.then(|| homing_mail::log::shown(&mailbox))
        });
        NameSpellings {
            without_domain,
            with_domain,
        }
    }
}
