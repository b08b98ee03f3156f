//! The certificates for mail clients at one time: which one a client gets, and what is wrong with them.

mod site_names;

use std::cell::LazyCell;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::sign::CertifiedKey;

use super::watch::{CertificateInUse, Impact, Purpose};
use crate::tls::certificate_files::{CertificateFileError, Content};
use homing_core::Wall;
use homing_core::availability::{CertificateDefect, CertificateWarning};
use homing_tls::chain::{CertificateFacts, Chain};
use homing_tls::expiry::{Expiry, MAX_NAMES, renew_by};
use site_names::site_names;

/// 9999-12-31: certificates without an end have this one.
const NEVER: Wall = Wall(253_402_300_799);

/// A certificate with its key.
#[derive(Debug)]
pub(crate) struct ServerCertificate {
    pub file: PathBuf,
    pub key: Arc<CertifiedKey>,
    /// The servers that it is for, in lower case.
    pub names: Vec<String>,
    /// When the certificate or one of its intermediates expires.
    pub expires: Wall,
    renew_by: Wall,
    not_before: Wall,
    /// The intermediate, if that expires first.
    expiring_issuer: Option<String>,
    intermediates: Vec<String>,
    missing_issuer: Option<CertificateDefect>,
}

impl ServerCertificate {
    /// `is_root` says whether this system trusts a CA of that name.
    fn new(file: &Path, chain: Chain, is_root: &dyn Fn(&str) -> bool) -> ServerCertificate {
        let leaf = chain.path.first();
        // Clients need no cross-signed copy of a root that they have, and nothing above it.
        let above = chain.path.iter().skip(1);
        let above = above.take_while(|it| !it.is_self_issued() && !is_root(&it.subject));
        let needed: Vec<_> = leaf.into_iter().chain(above).collect();
        let has_root = needed.len() < chain.path.len();
        let expiring = needed.iter().enumerate().min_by_key(|(_, it)| it.not_after);
        ServerCertificate {
            file: file.to_owned(),
            names: names(&chain.key),
            expires: expiring.map_or(NEVER, |(_, it)| Wall(it.not_after)),
            renew_by: expiring.map_or(NEVER, |(_, first)| renew_by(first)),
            not_before: Wall(needed.iter().map(|it| it.not_before).max().unwrap_or(0)),
            expiring_issuer: expiring.and_then(|(at, it)| (at > 0).then(|| it.subject.clone())),
            intermediates: needed.iter().skip(1).map(|it| it.subject.clone()).collect(),
            missing_issuer: missing_issuer(&chain.path, is_root).filter(|_| !has_root),
            key: Arc::new(chain.key),
        }
    }

    fn is_valid(&self, now: Wall) -> bool {
        self.not_before <= now && now < self.expires
    }

    fn defect(&self, now: Wall) -> Option<CertificateDefect> {
        if self.expires <= now {
            let (on, issuer) = (date(self.expires), self.expiring_issuer.clone());
            return Some(CertificateDefect::Expired { on, issuer });
        }
        if now < self.not_before {
            let from = date(self.not_before);
            return Some(CertificateDefect::NotYetValid { from });
        }
        self.missing_issuer.clone()
    }

    /// Whether this certificate must not replace `old`.
    fn is_worse_than(&self, old: &ServerCertificate, now: Wall) -> bool {
        old.is_valid(now) && (!self.is_valid(now) || self.has_lost_chain_of(old))
    }

    /// An issuer that may be a private root is no reason to keep the old one: its key may be compromised.
    fn has_lost_chain_of(&self, old: &ServerCertificate) -> bool {
        let Some(CertificateDefect::MissingIssuer { issuer, is_certain }) = &self.missing_issuer
        else {
            return false;
        };
        old.intermediates
            .iter()
            .any(|it| *is_certain || it == issuer)
    }
}

/// Only this system's roots are known here, so a private chain with an intermediate counts as complete.
fn missing_issuer(
    path: &[CertificateFacts],
    is_root: &dyn Fn(&str) -> bool,
) -> Option<CertificateDefect> {
    let last = path.last().filter(|it| !it.is_self_issued())?;
    let is_public = last.names_issuer_url;
    let is_missing = (path.len() == 1 || is_public) && !is_root(&last.issuer);
    is_missing.then(|| CertificateDefect::MissingIssuer {
        issuer: last.issuer.clone(),
        // An intermediate's issuer may be a root that this system lacks.
        is_certain: is_public && path.len() == 1,
    })
}

fn names(key: &CertifiedKey) -> Vec<String> {
    let Some(Ok(certificate)) = key.cert.first().map(webpki::EndEntityCert::try_from) else {
        return Vec::new();
    };
    let names = certificate.valid_dns_names();
    names.map(str::to_lowercase).collect()
}

/// Formats a time as `2027-01-31 12:00 UTC`.
pub(crate) fn date(time: Wall) -> String {
    homing_tls::certificate_date(time.0)
}

/// All certificates.
#[derive(Debug, Default)]
pub struct CertificateSet {
    /// The first is for clients that ask for no server, or for an unknown one.
    all: Vec<Arc<ServerCertificate>>,
    /// The indexes of the certificates, by name; `*.example.org` is `.example.org`.
    by_name: HashMap<String, Vec<usize>>,
    /// Certificates that stay in use although their files have changed, and what is wrong with those.
    kept: Vec<(Arc<ServerCertificate>, Renewal)>,
}

/// What has taken the place of a good certificate in its file.
#[derive(Debug)]
enum Renewal {
    Unreadable(String),
    Worse(Arc<ServerCertificate>),
}

impl CertificateSet {
    /// The certificates that can be used, and what is wrong with the others. A certificate of `before` stays if its
    /// file is worse now. `roots` gives the names of the CAs that this system trusts.
    pub fn of(
        contents: &[Content],
        before: &CertificateSet,
        roots: impl FnOnce() -> HashSet<String>,
        now: Wall,
    ) -> (CertificateSet, Vec<CertificateFileError>) {
        let roots = LazyCell::new(roots);
        let is_root = |name: &str| roots.contains(name);
        let mut earlier = HashMap::<&Path, Vec<_>>::new();
        for one in &before.all {
            earlier.entry(&one.file).or_default().push(one);
        }
        let (mut set, mut faults) = (CertificateSet::default(), Vec::new());
        for content in contents {
            let file = &content.pair.cert;
            let old = earlier.get(file.as_path()).into_iter().flatten();
            let old = best(old.copied(), now);
            match (content.chain(), old) {
                (Ok(chain), old) => {
                    let new = Arc::new(ServerCertificate::new(file, chain, &is_root));
                    set.add_renewed(new, old, now);
                }
                (Err(error), old) => {
                    if let Some(old) = old {
                        set.add(old);
                        let renewal = Renewal::Unreadable(error.to_string());
                        set.kept.push((Arc::clone(old), renewal));
                    }
                    faults.push(error);
                }
            }
        }
        (set, faults)
    }

    /// Both stay if the new one is worse: it may become valid, and the old one will expire.
    fn add_renewed(
        &mut self,
        new: Arc<ServerCertificate>,
        old: Option<&Arc<ServerCertificate>>,
        now: Wall,
    ) {
        let Some(old) = old.filter(|old| new.is_worse_than(old, now)) else {
            return self.add(&new);
        };
        match new.has_lost_chain_of(old) {
            true => [old, &new].map(|one| self.add(one)),
            false => [&new, old].map(|one| self.add(one)),
        };
        self.kept.push((Arc::clone(old), Renewal::Worse(new)));
    }

    fn add(&mut self, one: &Arc<ServerCertificate>) {
        for name in &one.names {
            let name = name.strip_prefix('*').unwrap_or(name).to_owned();
            self.by_name.entry(name).or_default().push(self.all.len());
        }
        self.all.push(Arc::clone(one));
    }

    /// Whether there is one for a server of this name.
    pub fn is_for(&self, name: &str) -> bool {
        self.by_name.contains_key(&name.to_lowercase())
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// The certificates, in the order of the files.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<ServerCertificate>> {
        self.all.iter()
    }

    /// The certificates for a server, its own before a wildcard's.
    fn named(&self, server: &str) -> impl Iterator<Item = &Arc<ServerCertificate>> {
        let domain = server.find('.').map_or("", |at| &server[at..]);
        let all = [self.by_name.get(server), self.by_name.get(domain)];
        let all = all.into_iter().flatten().flatten();
        all.filter_map(|&at| self.all.get(at))
    }

    /// From when on some server has no certificate that is still valid. `None`: there are none.
    pub fn expires(&self) -> Option<Wall> {
        let last_of = |name: &String| self.named(name).map(|one| one.expires).max();
        let of_all = self.all.iter().map(|one| one.expires).max();
        self.by_name.keys().filter_map(last_of).chain(of_all).min()
    }

    /// Each certificate, the one that expires first at the front.
    pub fn files(&self) -> Vec<CertificateInUse> {
        let Some(default) = self.all.first() else {
            return Vec::new();
        };
        let of_site = site_names(&default.names, self.all.iter().flat_map(|one| &one.names));
        let mut files = Vec::from_iter(self.all.iter().map(|one| CertificateInUse {
            purpose: Purpose::Mail,
            impact: self.impact(one, &of_site),
            expiry: Expiry {
                expires: one.expires,
                renew_by: one.renew_by,
                names: one.names.iter().take(MAX_NAMES).cloned().collect(),
                intermediate: one.expiring_issuer.clone(),
            },
            file: Some(one.file.clone()),
            servers: Vec::new(),
        }));
        files.sort_by_key(|file| file.expiry.expires);
        files
    }

    /// The default certificate is the site's own, and so is any other for a name `of_site`. The rest are customers'.
    fn impact(&self, one: &Arc<ServerCertificate>, of_site: &BTreeSet<&String>) -> Impact {
        let takes_over = |other: &Arc<ServerCertificate>| {
            other.is_valid(one.expires) && other.key.key.algorithm() == one.key.key.algorithm()
        };
        if !one.names.is_empty()
            && one
                .names
                .iter()
                .all(|name| self.named(name).any(takes_over))
        {
            return Impact::None;
        }
        match Arc::ptr_eq(one, &self.all[0]) || one.names.iter().any(|name| of_site.contains(name))
        {
            true => Impact::Logins,
            false => Impact::Customer,
        }
    }

    /// How many starts and ends of validity have passed. [`CertificateSet::warnings`] changes only with this.
    pub(crate) fn dates_passed(&self, now: Wall) -> usize {
        let dates = self.all.iter().flat_map(|it| [it.not_before, it.expires]);
        dates.filter(|&date| date <= now).count()
    }

    /// The certificates that clients get, some more than once. One that another has superseded is left out.
    fn served(&self, now: Wall) -> impl Iterator<Item = &Arc<ServerCertificate>> {
        // A client may understand only one type of key.
        let of_name = move |name| {
            self.named(name).filter_map(move |one| {
                let algorithm = one.key.key.algorithm();
                best(
                    self.named(name)
                        .filter(|it| it.key.key.algorithm() == algorithm),
                    now,
                )
            })
        };
        let of_names = self.by_name.keys().map(String::as_str).flat_map(of_name);
        of_names.chain(best(self.all.iter(), now))
    }

    /// The certificates that clients get, whose renewal is overdue, and that are valid `now` but not `later`. The first
    /// to expire comes first.
    pub fn expiring(&self, now: Wall, later: Wall) -> Vec<CertificateInUse> {
        let served = BTreeSet::from_iter(self.served(now).map(|one| Some(&one.file)));
        let mut files = self.files();
        files.retain(|CertificateInUse { file, expiry, .. }| {
            served.contains(&file.as_ref())
                && expiry.renew_by <= now
                && (now..=later).contains(&expiry.expires)
        });
        files
    }

    /// What is wrong with certificates that clients get, and with renewals.
    pub fn warnings(&self, now: Wall) -> BTreeSet<CertificateWarning> {
        let served = self.served(now);
        let warning = |one: &ServerCertificate, defect| CertificateWarning {
            file: one.file.display().to_string(),
            defect,
        };
        let defects = served.filter_map(|one| Some(warning(one, one.defect(now)?)));
        let renewals = self.kept(now).map(|(old, why)| {
            let until = date(old.expires);
            warning(old, CertificateDefect::Renewal { why, until })
        });
        defects.chain(renewals).collect()
    }

    /// Valid certificates that only this process still has, each with what is wrong with its file.
    pub(crate) fn kept(&self, now: Wall) -> impl Iterator<Item = (&ServerCertificate, String)> {
        self.kept.iter().filter_map(move |(old, renewal)| {
            let why = match renewal {
                Renewal::Unreadable(why) if now < old.expires => why.clone(),
                Renewal::Worse(new) if new.is_worse_than(old, now) => new.defect(now)?.to_string(),
                _ => return None,
            };
            Some((&**old, why))
        })
    }

    /// The one for a client that asks for `server` and understands what `can_sign` says.
    pub(crate) fn choose(
        &self,
        server: Option<&str>,
        can_sign: impl Fn(&CertifiedKey) -> bool,
        now: Wall,
    ) -> Option<&Arc<ServerCertificate>> {
        let server = server.map(str::to_lowercase).unwrap_or_default();
        let is_usable = |one: &&Arc<ServerCertificate>| can_sign(&one.key);
        let of_server = best(self.named(&server).filter(is_usable), now);
        let of_all = || best(self.all.iter().filter(is_usable), now);
        of_server.or_else(of_all).or(self.all.first())
    }
}

/// The first that is valid, or else the first.
fn best<'c>(
    all: impl Iterator<Item = &'c Arc<ServerCertificate>>,
    now: Wall,
) -> Option<&'c Arc<ServerCertificate>> {
    let mut all = all.peekable();
    let first = *all.peek()?;
    all.find(|one| one.is_valid(now)).or(Some(first))
}

#[cfg(test)]
mod tests;
