//! Compares distinguished names, and applies name constraints (RFC 5280, 4.2.1.10) as OpenSSL does.

use x509_cert::attr::AttributeTypeAndValue;
use x509_cert::der::oid::ObjectIdentifier;
use x509_cert::der::oid::db::{rfc3280, rfc4519};
use x509_cert::ext::pkix::NameConstraints;
use x509_cert::ext::pkix::constraints::name::GeneralSubtrees;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::name::{Name, RelativeDistinguishedName};

use super::certificate::Certificate;
use crate::client_identity::text;

/// The otherName of a mail address in UTF-8 (RFC 8398).
const UTF8_MAILBOX: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.8.9");

/// A distinguished name without what does not tell names apart: types of strings, ASCII case, and repeated spaces.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CanonicalName(Vec<Vec<(ObjectIdentifier, Vec<u8>)>>);

impl CanonicalName {
    pub fn of(name: &Name) -> CanonicalName {
        let part = |part: &RelativeDistinguishedName| {
            let mut fields = Vec::from_iter(part.iter().map(|field| (field.oid, canonical(field))));
            fields.sort();
            fields
        };
        CanonicalName(name.iter_rdn().map(part).collect())
    }
}

fn canonical(field: &AttributeTypeAndValue) -> Vec<u8> {
    let Some(text) = text(field) else {
        return field.value.value().to_vec();
    };
    let words = Vec::from_iter(text.split_ascii_whitespace());
    words.join(" ").to_ascii_lowercase().into_bytes()
}

/// A name of a certificate, or the base of a constraint. Only those of one kind concern each other.
enum TypedName {
    Directory(CanonicalName),
    /// A mail address. `None`: an address that cannot be compared.
    Mail(Option<String>),
    Host(String),
    Uri(String),
    /// An IP address. In a constraint the mask follows the address.
    Address(Vec<u8>),
    /// A name that cannot be compared. With the type of an otherName.
    Other(Option<ObjectIdentifier>),
}

impl TypedName {
    fn of(name: &GeneralName) -> TypedName {
        match name {
            GeneralName::DirectoryName(name) => TypedName::Directory(CanonicalName::of(name)),
            GeneralName::Rfc822Name(address) => TypedName::Mail(Some(address.to_string())),
            GeneralName::DnsName(host) => TypedName::Host(host.to_string()),
            GeneralName::UniformResourceIdentifier(uri) => TypedName::Uri(uri.to_string()),
            GeneralName::IpAddress(octets) => TypedName::Address(octets.as_bytes().to_vec()),
            GeneralName::OtherName(other) if other.type_id == UTF8_MAILBOX => TypedName::Mail(None),
            GeneralName::OtherName(other) => TypedName::Other(Some(other.type_id)),
            GeneralName::EdiPartyName(_) | GeneralName::RegisteredId(_) => TypedName::Other(None),
        }
    }

    fn is_of_kind(&self, base: &TypedName) -> bool {
        match (self, base) {
            (TypedName::Other(own), TypedName::Other(other)) => own == other,
            _ => std::mem::discriminant(self) == std::mem::discriminant(base),
        }
    }

    /// Whether the name is in the subtree of `base`. `None`: that cannot be decided.
    fn is_within(&self, base: &TypedName) -> Option<bool> {
        use TypedName::{Address, Directory, Host, Mail, Uri};
        match (self, base) {
            (Directory(name), Directory(base)) => Some(name.0.starts_with(&base.0)),
            (Mail(Some(address)), Mail(Some(base))) => {
                let (user, domain) = address.rsplit_once('@')?;
                let (wanted, base) = base.rsplit_once('@').unwrap_or(("", base));
                Some((wanted.is_empty() || wanted == user) && is_domain_of(domain, base))
            }
            (Host(host), Host(base)) => {
                let is_below = || is_domain_of(host, &format!(".{base}"));
                Some(base.is_empty() || is_domain_of(host, base) || is_below())
            }
            (Uri(uri), Uri(base)) => {
                let host = uri.split_once("://")?.1.split([':', '/']).next()?;
                (!host.is_empty()).then(|| is_domain_of(host, base))
            }
            (Address(address), Address(base)) => {
                let (network, mask) = base.split_at(base.len() / 2);
                let is_same = |at: usize| (address[at] ^ network[at]) & mask[at] == 0;
                Some(address.len() * 2 == base.len() && (0..address.len()).all(is_same))
            }
            _ => None,
        }
    }

    /// The name must be in one of the permitted subtrees of its kind, if there are any, and in no excluded one.
    fn is_allowed_by(&self, constraints: &NameConstraints) -> bool {
        let permitted = self.matches(constraints.permitted_subtrees.as_ref());
        let excluded = self.matches(constraints.excluded_subtrees.as_ref());
        (permitted.is_empty() || permitted.contains(&Some(true)))
            && excluded.iter().all(|is_within| *is_within == Some(false))
    }

    /// [`TypedName::is_within`] for each subtree of its kind.
    fn matches(&self, subtrees: Option<&GeneralSubtrees>) -> Vec<Option<bool>> {
        let mut found = Vec::new();
        for subtree in subtrees.into_iter().flatten() {
            let base = TypedName::of(&subtree.base);
            // RFC 5280 forbids other distances.
            let is_whole = subtree.minimum == 0 && subtree.maximum.is_none();
            if self.is_of_kind(&base) {
                found.push(self.is_within(&base).filter(|_| is_whole));
            }
        }
        found
    }
}

/// A `base` with a leading dot stands for all names below it, any other for itself.
fn is_domain_of(domain: &str, base: &str) -> bool {
    match base.starts_with('.') {
        true => domain
            .to_ascii_lowercase()
            .ends_with(&base.to_ascii_lowercase()),
        false => domain.eq_ignore_ascii_case(base),
    }
}

/// The values of one field of the subject. `None` stands for one that is no text.
fn subject_fields(
    certificate: &Certificate,
    oid: ObjectIdentifier,
) -> impl Iterator<Item = Option<String>> {
    let fields = certificate.fields.subject.iter();
    fields.filter(move |field| field.oid == oid).map(text)
}

/// About how many comparisons it takes to apply all name constraints of a chain.
pub(super) fn comparisons(chain: &[&Certificate]) -> usize {
    let mut names_below = 0;
    let mut count = 0;
    for certificate in chain {
        if let Some(constraints) = &certificate.name_constraints {
            let permitted = constraints.permitted_subtrees.as_ref().map_or(0, Vec::len);
            let excluded = constraints.excluded_subtrees.as_ref().map_or(0, Vec::len);
            count += names_below * (permitted + excluded);
        }
        names_below +=
            certificate.alternative_names.len() + certificate.fields.subject.iter().count();
    }
    count
}

/// Whether the constraints allow the subject, the mail addresses in it, and all alternative names.
pub(super) fn allows(constraints: &NameConstraints, certificate: &Certificate) -> bool {
    let listed = certificate.alternative_names.iter();
    let names: Option<Vec<TypedName>> = listed
        .map(|name| name.as_ref().map(TypedName::of))
        .collect();
    // A name that cannot be decoded may be an excluded one.
    let Some(mut names) = names else {
        return false;
    };
    names.extend(subject_fields(certificate, rfc3280::EMAIL_ADDRESS).map(TypedName::Mail));
    if !certificate.subject.0.is_empty() {
        names.push(TypedName::Directory(certificate.subject.clone()));
    }
    names.iter().all(|name| name.is_allowed_by(constraints))
}

/// As [`allows`]. If there is no host name among the alternative names, a common name that looks like one counts as one.
pub(super) fn allows_client(constraints: &NameConstraints, certificate: &Certificate) -> bool {
    let mut listed = certificate.alternative_names.iter();
    let has_host = listed.any(|name| matches!(name, Some(GeneralName::DnsName(_))));
    let common = subject_fields(certificate, rfc4519::COMMON_NAME).flatten();
    let mut hosts = common.filter(|name| !has_host && looks_like_host(name));
    allows(constraints, certificate)
        && hosts.all(|host| TypedName::Host(host).is_allowed_by(constraints))
}

fn looks_like_host(name: &str) -> bool {
    let is_label = |label: &str| {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        !label.is_empty() && label.trim_matches('-') == label && label.bytes().all(is_plain)
    };
    name.contains('.') && name.split('.').all(is_label)
}
