//! Certificates of the mail proxy: several, of which each reader sees the one for the server that it asks for.

use std::collections::{BTreeSet, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use rustls::ServerConfig;
use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::Ticketer;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use zeroize::Zeroizing;

use crate::certificate_files::Content;
use homing_core::Wall;
use homing_net::clock;
use homing_net::key_exchange::{ServerConfigs, all_groups};
use homing_wire::text;

/// One certificate that can be used.
#[derive(Debug)]
struct ServerCertificate {
    /// The file that it was in.
    file: PathBuf,
    key: Arc<CertifiedKey>,
    /// From then on readers refuse it.
    ends: Wall,
}

/// All of them at one time.
#[derive(Debug, Default)]
pub struct CertificateSet {
    /// The first is for readers that ask for no server, or for one that none is for.
    all: Vec<ServerCertificate>,
    /// By name in lower case; `*.example.org` is `.example.org`. Of several for one name the first is taken that the reader
    /// understands.
    by_name: HashMap<String, Vec<usize>>,
}

impl CertificateSet {
    /// Those that can be used, and what is wrong with the others. Where a file was good in `before`, its certificate stays.
    pub fn of(
        contents: &[Content],
        before: Option<&CertificateSet>,
    ) -> (CertificateSet, Vec<Fault>) {
        let provider = all_groups();
        let mut set = CertificateSet::default();
        let mut faults = Vec::new();
        for content in contents {
            let file = &content.pair.cert;
            match certified(content, &provider) {
                Ok(key) => set.add(file, Arc::new(key)),
                Err(sentence) => {
                    let found = content.found;
                    faults.push(Fault { sentence, found });
                    let known = before.iter().flat_map(|before| &before.all);
                    if let Some(one) = known.into_iter().find(|one| one.file == *file) {
                        set.add(file, Arc::clone(&one.key));
                    }
                }
            }
        }
        (set, faults)
    }

    /// Whether there is one for a server of this name.
    pub fn is_for(&self, name: &str) -> bool {
        self.by_name.contains_key(&name.to_lowercase())
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.all.len()
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    fn add(&mut self, file: &Path, key: Arc<CertifiedKey>) {
        for name in names(&key) {
            self.by_name.entry(name).or_default().push(self.all.len());
        }
        self.all.push(ServerCertificate {
            file: file.to_owned(),
            ends: ends(&key),
            key,
        });
    }

    /// Those for a server, its own before a wildcard's.
    fn named(&self, server: &str) -> impl Iterator<Item = &ServerCertificate> + Clone {
        let domain = server.find('.').map_or("", |at| &server[at..]);
        let all = [self.by_name.get(server), self.by_name.get(domain)];
        let all = all.into_iter().flatten().flatten();
        all.filter_map(|&at| self.all.get(at))
    }

    /// Those that last longest for each server, and for readers that name none.
    fn last_ones(&self) -> impl Iterator<Item = &ServerCertificate> {
        let names = self.by_name.keys();
        let of_names = names.filter_map(|name| self.named(name).max_by_key(|one| one.ends));
        of_names.chain(self.all.iter().max_by_key(|one| one.ends))
    }

    /// From when on some server has no certificate that is still valid. `None`: there are none.
    pub fn ends(&self) -> Option<Wall> {
        self.last_ones().map(|one| one.ends).min()
    }

    /// Sentences on those that have ended, where there is no other one for a server.
    pub fn ended(&self, now: Wall) -> BTreeSet<String> {
        let ended = self.last_ones().filter(|one| one.ends <= now);
        let sentence = |one: &ServerCertificate| {
            let days = (now.0 - one.ends.0) / DAY;
            let file = one.file.display();
            format!("{file}: this certificate has ended {days} days ago: mail readers refuse it")
        };
        ended.map(sentence).collect()
    }

    /// The one for a reader that asks for `server` and understands what `can_sign` says. One that has ended counts behind
    /// the others for the same server.
    fn choose(
        &self,
        server: Option<&str>,
        can_sign: impl Fn(&CertifiedKey) -> bool,
        now: Wall,
    ) -> Option<Arc<CertifiedKey>> {
        let server = server.map(str::to_lowercase).unwrap_or_default();
        let is_usable = |one: &&ServerCertificate| can_sign(&one.key);
        let of_server = valid_or_first(self.named(&server).filter(is_usable), now);
        let of_all = || valid_or_first(self.all.iter().filter(is_usable), now);
        let one = of_server.or_else(of_all).or(self.all.first());
        one.map(|one| Arc::clone(&one.key))
    }
}

/// The first that has not ended, or else the first.
fn valid_or_first<'c>(
    mut all: impl Iterator<Item = &'c ServerCertificate> + Clone,
    now: Wall,
) -> Option<&'c ServerCertificate> {
    let valid = all.clone().find(|one| one.ends > now);
    valid.or_else(|| all.next())
}

/// A certificate that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// Which file is at fault, and why.
    pub sentence: String,
    /// A pattern has found it: others count without it.
    pub found: bool,
}

fn certified(content: &Content, provider: &CryptoProvider) -> Result<CertifiedKey, String> {
    let pair = &content.pair;
    let fault = |file: &Path, what: &dyn std::fmt::Display| format!("{}: {what}", file.display());
    let (cert, key) = content.files.as_ref().map_err(String::clone)?;
    // As an editor has saved them. Copies of the key are wiped.
    let cert = text::utf8(cert).map_err(|error| fault(&pair.cert, &error))?;
    let key = text::utf8(key).map(|key| Zeroizing::new(key.into_owned()));
    let key = key.map_err(|error| fault(&pair.key, &error))?;
    let chain = CertificateDer::pem_slice_iter(&cert)
        .collect::<Result<Vec<_>, _>>()
        .map_err(|error| fault(&pair.cert, &error))?;
    if chain.is_empty() {
        return Err(fault(&pair.cert, &"there is no certificate in it"));
    }
    let key = PrivateKeyDer::from_pem_slice(&key).map_err(|error| fault(&pair.key, &error))?;
    CertifiedKey::from_der(chain, key, provider).map_err(|error| match error {
        rustls::Error::InconsistentKeys(_) => {
            let what = format!("it is not the key of {}", pair.cert.display());
            fault(&pair.key, &what)
        }
        error => fault(&pair.key, &error),
    })
}

/// The servers that a certificate is for.
fn names(key: &CertifiedKey) -> Vec<String> {
    let Some(Ok(certificate)) = key.cert.first().map(webpki::EndEntityCert::try_from) else {
        return Vec::new();
    };
    let name = |name: &str| name.strip_prefix('*').unwrap_or(name).to_lowercase();
    certificate.valid_dns_names().map(name).collect()
}

/// When a certificate ends. The library says it where it refuses one.
fn ends(key: &CertifiedKey) -> Wall {
    let certificate = key.cert.first().map(webpki::EndEntityCert::try_from);
    let refused = certificate.and_then(Result::ok).map(|certificate| {
        let provider = all_groups();
        let algorithms = provider.signature_verification_algorithms.all;
        let late = UnixTime::since_unix_epoch(Duration::from_secs(NEVER.0));
        let usage = webpki::KeyUsage::server_auth();
        let verified = certificate.verify_for_usage(algorithms, &[], &[], late, usage, None, None);
        verified.err()
    });
    match refused.flatten() {
        Some(webpki::Error::CertExpired { not_after, .. }) => Wall(not_after.as_secs()),
        _ => NEVER,
    }
}

/// 9999-12-31: certificates without an end have this one.
const NEVER: Wall = Wall(253_402_300_799);
/// Seconds.
const DAY: u64 = 24 * 60 * 60;

/// What readers see now.
#[derive(Debug)]
pub struct Certificates(ArcSwap<CertificateSet>);

impl Certificates {
    /// Begins with these.
    pub fn new(set: CertificateSet) -> Certificates {
        Certificates(ArcSwap::from_pointee(set))
    }

    /// When the first of them ends. `None`: there are none.
    pub fn ends(&self) -> Option<Wall> {
        self.0.load().ends()
    }

    /// Takes others for handshakes from now on. Faults are logged.
    pub fn renew(&self, contents: &[Content]) {
        let before = self.0.load_full();
        let (set, faults) = CertificateSet::of(contents, Some(&before));
        for fault in &faults {
            tracing::error!(
                "the certificate for mail readers stays as it was: {}",
                fault.sentence
            );
        }
        if !set.is_empty() {
            tracing::info!("certificates for mail readers: {}", set.len());
            let ended = set.ended(clock::wall());
            ended
                .iter()
                .for_each(|sentence| tracing::warn!("{sentence}"));
            self.0.store(Arc::new(set));
        }
    }
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let schemes = hello.signature_schemes();
        let can_sign = |key: &CertifiedKey| key.key.choose_scheme(schemes).is_some();
        self.0
            .load()
            .choose(hello.server_name(), can_sign, clock::wall())
    }
}

/// TLS 1.2 and 1.3 for clients. A resumed session needs no signature, and in TLS 1.2 no key exchange either.
///
/// # Errors
/// The library has none of the versions that it says it has, or the system no random numbers.
pub fn server(certificates: Arc<Certificates>) -> Result<ServerConfigs, String> {
    let ticketer = Ticketer::new().map_err(|error| error.to_string())?;
    let configure = |provider| {
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_cert_resolver(certificates.clone());
        config.ticketer = Arc::clone(&ticketer);
        // A client has several connections, and each of them brings one.
        config.send_tls13_tickets = 1;
        Ok(config)
    };
    ServerConfigs::new(configure).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use homing_settings::Certificate;

    fn content(file: &str, names: &[&str]) -> Content {
        let names: Vec<String> = names.iter().map(|&name| name.to_owned()).collect();
        let made = rcgen::generate_simple_self_signed(names).unwrap();
        let key = made.signing_key.serialize_pem();
        Content {
            pair: Certificate {
                cert: file.into(),
                key: format!("{file}.key").into(),
            },
            found: false,
            files: Ok((made.cert.pem().into_bytes(), key.into_bytes())),
        }
    }

    fn file_for(set: &CertificateSet, server: Option<&str>) -> PathBuf {
        let key = set.choose(server, |_| true, Wall(0)).unwrap();
        let one = set.all.iter().find(|one| Arc::ptr_eq(&one.key, &key));
        one.unwrap().file.clone()
    }

    #[test]
    fn each_server_has_its_certificate() {
        let mut contents = [
            content("first", &["mail.example.org", "IMAP.example.org"]),
            content("second", &["*.example.net"]),
        ];
        // As some editors save them.
        if let Ok((cert, key)) = &mut contents[1].files {
            cert.splice(..0, *b"\xef\xbb\xbf");
            key.splice(..0, *b"\xef\xbb\xbf");
        }
        let (set, faults) = CertificateSet::of(&contents, None);
        assert_eq!(faults, []);
        for (server, file) in [
            (Some("imap.example.org"), "first"),
            (Some("Pop.Example.net"), "second"),
            (Some("a.b.example.net"), "first"),
            (Some("other.example"), "first"),
            (None, "first"),
        ] {
            assert_eq!(file_for(&set, server), Path::new(file), "{server:?}");
        }
        assert!(
            set.choose(None, |_| false, Wall(0)).is_some(),
            "better than none"
        );
    }

    /// certbot leaves the old one behind when the names of a certificate change.
    #[test]
    fn one_that_has_ended_makes_way_for_another_of_its_server() {
        let until = |file: &str, name: &str, year| {
            let mut params = rcgen::CertificateParams::new([name.to_owned()]).unwrap();
            params.not_after = rcgen::date_time_ymd(year, 1, 1);
            let key = rcgen::KeyPair::generate().unwrap();
            let made = params.self_signed(&key).unwrap();
            let mut content = content(file, &[name]);
            content.files = Ok((made.pem().into_bytes(), key.serialize_pem().into_bytes()));
            content
        };
        let (first, second) = (Wall(1_577_836_800), Wall(1_893_456_000)); // 2020 and 2030
        let set = |all: &[Content]| CertificateSet::of(all, None).0;
        let both = set(&[
            until("old", "a.b.example", 2020),
            until("new", "a.b.example", 2030),
        ]);
        let now = Wall(first.0 + 10 * DAY);
        let file = |set: &CertificateSet, server, now| {
            let key = set.choose(server, |_| true, now).unwrap();
            let one = set.all.iter().find(|one| Arc::ptr_eq(&one.key, &key));
            one.unwrap().file.clone()
        };
        let server = Some("a.b.example");
        assert_eq!(file(&both, server, Wall(first.0 - 1)), Path::new("old"));
        assert_eq!(file(&both, server, now), Path::new("new"));
        assert_eq!(
            file(&both, server, second),
            Path::new("old"),
            "better than none"
        );
        assert_eq!((both.ends(), both.ended(now).len()), (Some(second), 0));
        let other = set(&[
            until("old", "a.b.example", 2020),
            until("new", "b.example", 2030),
        ]);
        assert_eq!(other.ends(), Some(first));
        // Readers that name no server, or have a wildcard's.
        assert_eq!(file(&both, None, now), Path::new("new"));
        let wildcard = set(&[
            until("old", "a.b.example", 2020),
            until("new", "*.b.example", 2030),
        ]);
        assert_eq!(
            (wildcard.ends(), wildcard.ended(now).len()),
            (Some(second), 0)
        );
        assert_eq!(file(&wildcard, Some("a.b.example"), now), Path::new("new"));
        let sentence = "old: this certificate has ended 10 days ago: mail readers refuse it";
        assert_eq!(other.ended(now), BTreeSet::from([sentence.to_owned()]));
    }

    #[test]
    fn a_key_that_is_not_there_yet_changes_nothing() {
        let old = content("a.pem", &["a.example"]);
        let (before, _) = CertificateSet::of(std::slice::from_ref(&old), None);
        let mut half = content("a.pem", &["a.example"]);
        let (_, old_key) = old.files.clone().unwrap();
        let (new_cert, _) = half.files.clone().unwrap();
        half.files = Ok((new_cert, old_key));
        let (set, faults) = CertificateSet::of(std::slice::from_ref(&half), Some(&before));
        assert_eq!(faults[0].sentence, "a.pem.key: it is not the key of a.pem");
        assert!(Arc::ptr_eq(&set.all[0].key, &before.all[0].key));
        assert!(CertificateSet::of(&[half], None).0.is_empty());
    }
}
