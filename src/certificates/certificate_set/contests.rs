//! Finds the certificates that share a name, and has the signatures of each verified once.
//!
//! A hoster with RSA and ECDSA for each customer has only such certificates, and no start can wait for them all. So the
//! work comes in portions. Until its turn a chain is judged by the names of its issuers, which only a forgery passes.

use std::collections::BTreeSet;
use std::mem::take;
use std::sync::{Arc, Weak};

use rustls::sign::CertifiedKey;

use super::certificate::Trust;
use super::{CertificateSet, ChainJudge, ServerCertificate};
use crate::pace::Pace;

/// The effort of loading a key and verifying its chain, in lookups of a name.
const VERIFICATION: usize = 64;

/// The certificates that have not been compared with the others yet.
#[derive(Default)]
pub(crate) struct Contests {
    /// The newest is last and taken first, so that a new file does not wait for those of the start.
    waiting: Vec<Weak<ServerCertificate>>,
    /// The domains of new wildcards. The index does not lead from a wildcard to the names below it.
    domains: BTreeSet<String>,
    has_examined: bool,
}

impl Contests {
    /// The portion for which a start and each round of changes wait: about 50 ms at most.
    pub const AT_ONCE: usize = 64 * VERIFICATION;
    /// The portion between two rounds: about a second at most.
    pub const IN_BACKGROUND: usize = 1024 * VERIFICATION;

    /// Takes a certificate that the set has gained.
    pub fn add(&mut self, one: &Arc<ServerCertificate>) {
        self.waiting.push(Arc::downgrade(one));
        if self.has_examined {
            let domains = one.names().filter_map(|name| name.strip_prefix("*."));
            self.domains.extend(domains.map(str::to_owned));
        }
    }

    /// Does one portion of the work. Returns whether it has found a contest, which may change the status.
    pub fn decide(&mut self, set: &CertificateSet, judge: &ChainJudge, portion: usize) -> bool {
        self.add_below_wildcards(set);
        let mut pace = Pace::begin();
        let mut effort = 0;
        let mut has_found = false;
        while effort < portion
            && let Some(next) = self.waiting.pop()
        {
            let Some(one) = next.upgrade() else {
                continue;
            };
            effort += one.names().count();
            set.examine(&one, judge, |rival| {
                effort += VERIFICATION;
                rival.key.load_uncached()
            });
            has_found |= one.is_contested.load();
            self.has_examined = true;
            pace.give_way();
        }
        self.waiting.shrink_to_fit();
        has_found
    }

    fn add_below_wildcards(&mut self, set: &CertificateSet) {
        let domains = take(&mut self.domains);
        if domains.is_empty() {
            return;
        }
        let is_below = |name: &str| {
            name.split_once('.')
                .is_some_and(|(_, domain)| domains.contains(domain))
        };
        let below = set.iter().filter(|one| one.names().any(is_below));
        // A wildcard that is rewritten all the time must not make the list grow.
        let queued = BTreeSet::from_iter(self.waiting.iter().map(Weak::as_ptr));
        let new = below.filter(|one| !queued.contains(&Arc::as_ptr(one)));
        self.waiting.splice(..0, new.map(Arc::downgrade));
    }
}

impl CertificateSet {
    /// Marks `one` and all that share a name with it, and verifies those for which trust can decide. `load` gives the
    /// chain as clients get it: a file may also hold somebody else's certificate.
    pub(crate) fn examine(
        &self,
        one: &ServerCertificate,
        judge: &ChainJudge,
        mut load: impl FnMut(&ServerCertificate) -> Option<Arc<CertifiedKey>>,
    ) {
        let rivals = one.names().flat_map(|name| self.named(name));
        for rival in rivals.filter(|rival| !rival.is_copy_of(one)) {
            let trust_decides = self.is_found(one) || self.is_found(rival);
            for party in [one, rival] {
                party.is_contested.store(true);
                if trust_decides && party.trust.load() == Trust::Claimed {
                    judge.verify(party, load(party).as_deref());
                }
            }
        }
    }
}
