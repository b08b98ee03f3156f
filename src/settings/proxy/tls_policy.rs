//! `ssl_min_protocol`, and the lists of cipher suites and groups in OpenSSL's syntax.
//!
//! A list chooses among what Homing has. Names of what it lacks are skipped, so that Dovecot's lines work as they are.
//! OpenSSL also skips names that nobody knows. Here they are errors: a misspelt exclusion would leave a suite on.

use homing_wire::tls::TlsPolicy;

use crate::loading::document::Document;
use crate::loading::problem::Problems;
use crate::schema::table::{self, Spec};
use crate::schema::value::{self, FromText, InvalidValue, SettingType};
use crate::{Certificate, Config, key};

value::choice! {
    /// The oldest version of TLS that is spoken.
    MinProtocol, "TLSv1.2 or TLSv1.3; Homing has no older version" {
        /// Both versions.
        Tls12 = "TLSv1.2",
        /// Only the newer one.
        Tls13 = "TLSv1.3",
    }
}

value::choice! {
    /// Whether a listener asks its clients for a certificate.
    CertificateDemand, "no, optional or required" {
        /// The listener asks for no certificate.
        No = "no",
        /// A client may show none.
        Optional = "optional",
        /// No login without one.
        Required = "required",
    }
}

value::choice! {
    /// Dovecot's `ssl_options`, as far as Homing has them.
    SslOptions, "no_ticket, or empty" {
        /// Clients get session tickets.
        None = "",
        /// Clients get no session tickets.
        NoTicket = "no_ticket",
    }
}

value::choice! {
    /// The field of a certificate's subject that names the user.
    UsernameField, "commonName, emailAddress, userId, serialNumber or x500UniqueIdentifier" {
        /// `CN`.
        CommonName = "commonName",
        /// The e-mail address attribute of PKCS #9.
        EmailAddress = "emailAddress",
        /// `UID`.
        UserId = "userId",
        /// The subject's, not the certificate's.
        SerialNumber = "serialNumber",
        /// The one that Dovecot's manual suggests.
        UniqueIdentifier = "x500UniqueIdentifier",
    }
}

/// An IANA number, and the words that stand for it.
type Entry = (u16, &'static str);

/// What one kind of list can name. All words are separated by blanks.
struct Catalog {
    entries: &'static [Entry],
    /// Words for all entries.
    all: &'static str,
    /// Words for nothing that Homing has.
    absent: &'static str,
    accepted: &'static str,
}

const TLS12: Catalog = Catalog {
    entries: &[
        (
            0xc02b,
            "ECDHE-ECDSA-AES128-GCM-SHA256 ECDSA aECDSA AES AESGCM AES128 FIPS",
        ),
        (
            0xc02c,
            "ECDHE-ECDSA-AES256-GCM-SHA384 ECDSA aECDSA AES AESGCM AES256 FIPS",
        ),
        (
            0xcca9,
            "ECDHE-ECDSA-CHACHA20-POLY1305 ECDSA aECDSA CHACHA20",
        ),
        (
            0xc02f,
            "ECDHE-RSA-AES128-GCM-SHA256 aRSA AES AESGCM AES128 FIPS",
        ),
        (
            0xc030,
            "ECDHE-RSA-AES256-GCM-SHA384 aRSA AES AESGCM AES256 FIPS",
        ),
        (0xcca8, "ECDHE-RSA-CHACHA20-POLY1305 aRSA CHACHA20"),
    ],
    all: "ALL DEFAULT HIGH TLSv1.2 ECDH ECDHE EECDH kECDHE kEECDH",
    // RSA is the key exchange. SHA256 and SHA384 are the MACs of suites with CBC.
    absent: "COMPLEMENTOFALL COMPLEMENTOFDEFAULT MEDIUM LOW EXP EXPORT EXPORT40 EXPORT56 NULL eNULL aNULL RSA kRSA DH \
             DHE EDH ADH AECDH kDH kDHr kDHd kDHE kEDH aDH kECDH kECDHr kECDHe aECDH DSS aDSS PSK kPSK aPSK kECDHEPSK \
             kDHEPSK kRSAPSK SRP kSRP aSRP KRB5 GOST kGOST aGOST SSLv2 SSLv3 TLSv1 TLSv1.0 DES 3DES RC2 RC4 IDEA SEED \
             CAMELLIA CAMELLIA128 CAMELLIA256 ARIA ARIA128 ARIA256 ARIAGCM AESCCM AESCCM8 CBC MD5 SHA SHA1 SHA256 SHA384",
    accepted: "OpenSSL's names and keywords for TLS 1.2, with at least one suite of ECDHE with AES-GCM or ChaCha20, as \
               ECDHE+AESGCM; suites of TLS 1.3 belong in ssl_cipher_suites",
};

/// Parts of the names of other suites of TLS 1.2.
const NAME_PARTS: &str = "ECDHE ECDH DHE DH EDH ADH AECDH EXP RSA ECDSA DSS PSK SRP KRB5 AES AES128 AES256 128 256 ARIA128 \
                          ARIA256 CAMELLIA128 CAMELLIA256 CHACHA20 POLY1305 DES 3DES EDE RC2 RC4 IDEA SEED NULL GCM CCM \
                          CCM8 CBC CBC3 MD5 SHA SHA256 SHA384";

const TLS13: Catalog = Catalog {
    entries: &[
        (0x1301, "TLS_AES_128_GCM_SHA256"),
        (0x1302, "TLS_AES_256_GCM_SHA384"),
        (0x1303, "TLS_CHACHA20_POLY1305_SHA256"),
    ],
    all: "ALL DEFAULT",
    absent: "TLS_AES_128_CCM_SHA256 TLS_AES_128_CCM_8_SHA256",
    accepted: "at least one of TLS_AES_128_GCM_SHA256, TLS_AES_256_GCM_SHA384 and TLS_CHACHA20_POLY1305_SHA256; suites \
               of TLS 1.2 belong in ssl_cipher_list",
};

/// TLS 1.2 does not have this group.
const POST_QUANTUM: u16 = 0x11ec;

const GROUPS: Catalog = Catalog {
    entries: &[
        (POST_QUANTUM, "X25519MLKEM768"),
        (29, "X25519"),
        (23, "P-256 prime256v1 secp256r1"),
        (24, "P-384 secp384r1"),
        (25, "P-521 secp521r1"),
    ],
    all: "ALL DEFAULT",
    absent: "X448 secp256k1 secp224r1 P-224 sect571r1 sect409r1 ffdhe2048 ffdhe3072 ffdhe4096 ffdhe6144 ffdhe8192 \
             brainpoolP256r1 brainpoolP384r1 brainpoolP512r1 brainpoolP256r1tls13 brainpoolP384r1tls13 \
             brainpoolP512r1tls13 SecP256r1MLKEM768 SecP384r1MLKEM1024 MLKEM512 MLKEM768 MLKEM1024",
    accepted: "at least one of X25519MLKEM768, X25519, P-256 (prime256v1), P-384 (secp384r1) and P-521 (secp521r1)",
};

fn has_word(words: &str, word: &str) -> bool {
    words.split(' ').any(|it| it.eq_ignore_ascii_case(word))
}

/// Whether this is the name of a suite of TLS 1.2 that Homing lacks, and not a misspelling of one that it has.
fn is_absent_suite(name: &str) -> bool {
    let name = name.to_ascii_uppercase();
    let cipher = ["ECDHE-RSA-", "ECDHE-ECDSA-"]
        .iter()
        .find_map(|it| name.strip_prefix(it));
    let is_like_ours =
        |it: &str| it.starts_with("CHACHA") || it.starts_with("AES") && it.contains("GCM");
    name.contains('-')
        && name.split('-').all(|it| has_word(NAME_PARTS, it))
        && !cipher.is_some_and(is_like_ours)
}

impl Catalog {
    fn numbers(&self) -> impl Iterator<Item = u16> {
        self.entries.iter().map(|it| it.0)
    }

    fn refusal(&self, what: String) -> InvalidValue {
        let accepted = Some(self.accepted);
        InvalidValue { what, accepted }
    }

    /// The entries that have all words of `A+B`. `None`: a word is unknown.
    fn matching(&self, term: &str) -> Option<Vec<u16>> {
        let mut found = Vec::from_iter(self.entries);
        for word in term.split('+').filter(|it| !has_word(self.all, it)) {
            let is_known = self.entries.iter().any(|it| has_word(it.1, word))
                || has_word(self.absent, word)
                || self.entries == TLS12.entries && is_absent_suite(word);
            if !is_known {
                return None;
            }
            found.retain(|it| has_word(it.1, word));
        }
        Some(found.iter().map(|it| it.0).collect())
    }

    /// The entries that a list leaves out.
    fn excluded(&self, list: &str) -> Result<Vec<u16>, InvalidValue> {
        let (mut chosen, mut banned) = (Vec::new(), Vec::new());
        let list = list.replace('@', ":@");
        for item in list
            .split([':', ',', ';', '/', ' '])
            .filter(|it| !it.is_empty())
        {
            // The order is the client's, and all that Homing has meets these levels.
            if has_word("@STRENGTH @SECLEVEL=0 @SECLEVEL=1 @SECLEVEL=2", item) {
                continue;
            }
            let term = item.trim_start_matches(['!', '-', '+', '*', '?']);
            let signs = &item[..item.len() - term.len()];
            let found = self.matching(term).or(signs.contains('?').then(Vec::new));
            let found = found.ok_or_else(|| self.refusal(format!("Unknown name '{term}'")))?;
            if signs.contains('!') {
                banned.extend(found);
            } else if signs.contains('-') {
                chosen.retain(|it| !found.contains(it));
            } else if !signs.contains('+') {
                chosen.extend(found);
            }
        }
        chosen.retain(|it| !banned.contains(it));
        if chosen.is_empty() {
            let what = "The list leaves nothing that Homing has (exclusions need ALL before them)";
            return Err(self.refusal(what.to_owned()));
        }
        Ok(self.numbers().filter(|it| !chosen.contains(it)).collect())
    }
}

/// A list of suites or groups. An empty one excludes nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsList {
    text: String,
    excluded: Vec<u16>,
}

impl SettingType for TlsList {
    const ACCEPTED: Option<&'static str> = Some("OpenSSL's names, separated by colons");

    fn show(&self, _: &Spec) -> String {
        self.text.clone()
    }
}

impl FromText for TlsList {
    fn set(&mut self, spec: &Spec, text: &str) -> Result<(), InvalidValue> {
        spec.check(text)?;
        let excluded = match spec.name {
            _ if text.is_empty() => Vec::new(),
            "ssl_cipher_list" => TLS12.excluded(text)?,
            "ssl_cipher_suites" => TLS13.excluded(text)?,
            _ => GROUPS.excluded(text)?,
        };
        let text = text.to_owned();
        *self = TlsList { text, excluded };
        Ok(())
    }
}

impl Config {
    /// What the settings exclude from TLS with clients and backends. It leaves a suite of TLS 1.3 and a group.
    pub fn tls_policy(&self) -> TlsPolicy {
        let mut excluded_suites = match self.ssl_min_protocol {
            MinProtocol::Tls12 => self.ssl_cipher_list.excluded.clone(),
            MinProtocol::Tls13 => TLS12.numbers().collect(),
        };
        excluded_suites.extend(&self.ssl_cipher_suites.excluded);
        TlsPolicy {
            excluded_suites,
            excluded_groups: self.ssl_curve_list.excluded.clone(),
        }
    }

    /// The certificate that Homing shows to backends.
    pub fn certificate_for_backends(&self) -> Option<Certificate> {
        let cert = self.ssl_client_cert_file.clone()?;
        let key = self.ssl_client_key_file.as_ref().unwrap_or(&cert).clone();
        Some(Certificate { cert, key })
    }
}

/// Checks the settings against each other. `document` may be that of a tag, which is silent on what it only inherits.
pub(crate) fn check(document: &Document, config: &Config, problems: &mut Problems<'_>) {
    let (curves, version) = (key::ssl_curve_list, key::ssl_min_protocol);
    let mut classical = GROUPS.numbers().filter(|it| *it != POST_QUANTUM);
    if config.ssl_min_protocol == MinProtocol::Tls12
        && classical.all(|it| config.ssl_curve_list.excluded.contains(&it))
        && let Some(at) = document.place(curves).or(document.place(version))
    {
        let accepted = "another group too, or ssl_min_protocol = \"TLSv1.3\"";
        problems.error(
            Some(at),
            curves.name,
            "The list leaves no group for TLS 1.2",
            accepted,
        );
    }
    let private = key::ssl_client_key_file;
    if config.ssl_client_cert_file.is_none() && !document.text(private).is_empty() {
        let accepted = "its certificate in ssl_client_cert_file";
        problems.error(
            document.place(private),
            private.name,
            "It has no certificate",
            accepted,
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_mean_what_they_mean_to_openssl() {
        let dovecots = "ALL:!kRSA:!SRP:!kDHd:!DSS:!aNULL:!eNULL:!EXPORT:!DES:!3DES:!MD5:!PSK:!RC4:!ADH:!LOW@STRENGTH";
        let named = "ECDHE-RSA-AES128-GCM-SHA256:DHE-RSA-AES128-GCM-SHA256:ECDHE-RSA-AES128-SHA:DES-CBC3-SHA";
        for (catalog, list, left) in [
            (
                &TLS12,
                dovecots,
                &[0xc02b, 0xc02c, 0xcca9, 0xc02f, 0xc030, 0xcca8][..],
            ),
            (&TLS12, named, &[0xc02f]),
            (
                &TLS12,
                "EECDH+AESGCM:EDH+AESGCM:!AES128:!RSA:!SHA384",
                &[0xc02c, 0xc030],
            ),
            (
                &TLS12,
                "HIGH:-AES:ECDSA+AES256:+AES128:!aRSA:aRSA",
                &[0xc02c, 0xcca9],
            ),
            (
                &TLS13,
                "TLS_AES_256_GCM_SHA384:TLS_AES_128_CCM_SHA256",
                &[0x1302],
            ),
            (&GROUPS, "X25519:prime256v1:secp384r1:X448", &[29, 23, 24]),
            (
                &GROUPS,
                "?*X25519MLKEM768 / ?future:P-521",
                &[POST_QUANTUM, 25],
            ),
        ] {
            let excluded = catalog.excluded(list).unwrap();
            let found = Vec::from_iter(catalog.numbers().filter(|it| !excluded.contains(it)));
            assert_eq!(found, left, "{list}");
        }
    }

    #[test]
    fn a_misspelt_name_and_an_empty_result_are_refused() {
        for (list, what) in [
            ("ALL:!AES12", "Unknown name 'AES12'"),
            ("ALL:!ECDHE-RSA-AES128-GCM-SHA384", "Unknown name"),
            ("TLS_AES_128_GCM_SHA256", "Unknown name"),
            ("ALL:@SECLEVEL=4", "Unknown name"),
            ("!AES128", "leaves nothing"),
            ("AES256-SHA", "leaves nothing"),
        ] {
            let error = TLS12.excluded(list).unwrap_err();
            assert!(error.what.contains(what), "{list}: {error}");
        }
    }
}
