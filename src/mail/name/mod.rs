//! One mailbox has one name for placement, however its user has typed it.

use std::borrow::Cow;
use std::sync::Arc;

use crate::sasl::Credentials;
use crate::text::without_blanks;

mod alias;
mod alias_line;
mod alias_loss;
mod alias_table;
#[cfg(test)]
mod backend_tests;
mod history;
mod idn;
mod types;

pub use alias::Aliases;
pub use alias_line::AliasLineFault;
pub use alias_loss::AliasLoss;
pub use history::DomainHistory;
pub use idn::{home_key, other_spellings};
pub use types::{MailboxName, TypedName};

/// What differs between names that mean the same mailbox.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rules {
    /// Added to names without a domain. Empty: nothing is.
    pub default_domain: String,
    /// The separator between a user and the master user who logs in for them, as `*` in `ann*admin`. `None`: there are
    /// none.
    pub master_separator: Option<char>,
    /// The settings name no separator, so backends may not know it.
    pub is_separator_assumed: bool,
    /// Each of these characters may stand between a user and a detail, as `+` in `ann+lists@example.org`. Empty: there
    /// are no details.
    pub detail_delimiters: String,
    /// Pairs of ASCII characters: the first of each counts as the second, as `%@` for Cyrus. It must be what the backends
    /// do, since lookups hash the name that Dovecot's auth has made.
    pub translation: String,
    /// Names that lead to another mailbox.
    pub aliases: Arc<Aliases>,
    /// Both spellings of an international domain are one name.
    pub joins_international_domains: bool,
    /// Backends may ignore the authorization name of SASL, so nobody can say whose mailbox a login with one opens.
    pub refuses_master_logins: bool,
}

/// What is hashed of a name that an operator has typed: the name of its mailbox, or without rules the name as it is.
pub fn hashed<'n>(rules: Option<&Rules>, typed: &'n [u8]) -> Cow<'n, [u8]> {
    match rules {
        Some(rules) => Cow::Owned(rules.mailbox(typed).into_bytes()),
        None => Cow::Borrowed(typed),
    }
}

/// Where the detail of a name stands, with its delimiter. A name that begins with a delimiter is no user's detail.
fn detail(name: &[u8], delimiters: &str) -> std::ops::Range<usize> {
    let local = memchr::memrchr(b'@', name).unwrap_or(name.len());
    let is_delimiter = |byte: &u8| delimiters.as_bytes().contains(byte);
    let start = name[..local].iter().position(is_delimiter);
    start.filter(|&at| at > 0).unwrap_or(local)..local
}

/// A name without its detail, and the detail with its delimiter.
pub fn split_detail<'n>(name: &'n [u8], delimiters: &str) -> (Vec<u8>, &'n [u8]) {
    let detail = detail(name, delimiters);
    (
        [&name[..detail.start], &name[detail.end..]].concat(),
        &name[detail],
    )
}

impl Rules {
    /// Normalises a login name or a recipient, and resolves aliases.
    pub fn mailbox(&self, typed: &[u8]) -> MailboxName {
        self.resolve(self.plain(typed))
    }

    /// The mailbox of a name that another proxy has normalised already.
    pub fn resolve(&self, plain: Vec<u8>) -> MailboxName {
        let mut name = self.aliases.resolve(plain);
        if self.joins_international_domains && idn::is_international(&name) {
            self.respell(&mut name);
        }
        MailboxName::normalised(name)
    }

    /// Spells an international domain in Punycode, as nearly all clients and MTAs send it. The spelling of the default
    /// domain stays, and so does one that an alias asks for.
    #[cold]
    fn respell(&self, name: &mut Vec<u8>) {
        let Some(at) = memchr::memrchr(b'@', name).filter(|_| !self.aliases.has_line_for(name))
        else {
            return;
        };
        let default = format!("@{}", self.default_domain.to_ascii_lowercase()).into_bytes();
        let domain = if home_key(&name[at..]) == home_key(&default) {
            Some(default)
        } else {
            idn::in_punycode(&name[at..])
        };
        if let Some(domain) = domain {
            name.splice(at.., domain);
        }
    }

    /// The names that a backend may have for this one if it has no default domain, or no domains at all: the name as it
    /// was typed and that of its mailbox, each with and without the default domain.
    pub fn domain_spellings(&self, typed: &[u8]) -> Vec<Vec<u8>> {
        let names = [&*self.mailbox(typed), typed];
        names
            .map(|name| self.with_and_without_default_domain(name))
            .concat()
    }

    /// The name itself, and its other spelling if it has the default domain or none. Capitals stay.
    pub fn with_and_without_default_domain(&self, name: &[u8]) -> Vec<Vec<u8>> {
        let domain = self.default_domain.to_ascii_lowercase().into_bytes();
        let other = match memchr::memrchr(b'@', name) {
            _ if domain.is_empty() => None,
            Some(at) => (name[at + 1..].eq_ignore_ascii_case(&domain)).then(|| name[..at].to_vec()),
            None => Some([name, b"@", &domain].concat()),
        };
        [name.to_vec()].into_iter().chain(other).collect()
    }

    /// Whose password a login with this name has, and whether that is a master user's.
    pub fn account(&self, typed: &[u8]) -> (MailboxName, bool) {
        let separator = self.master_separator.map_or(0, char::len_utf8);
        let own = self.cut_master(typed).len();
        match own < typed.len() {
            true => (self.mailbox(&typed[own + separator..]), true),
            false => (self.mailbox(typed), false),
        }
    }

    /// Whether placement and backends agree on whose mailbox this login opens.
    pub fn admits(&self, credentials: &Credentials) -> bool {
        !self.refuses_master_logins || credentials.mailbox.is_empty()
    }

    /// The mailbox that an auth service has named. As in lookups, no rule but the separator applies.
    pub fn without_master(&self, name: &[u8]) -> MailboxName {
        MailboxName::normalised(self.cut_master(name))
    }

    /// Whether [`Rules::plain`] removes a master user or a detail from this name.
    fn cuts(&self, name: &[u8]) -> bool {
        let local = name.rsplitn(2, |&byte| byte == b'@').last().unwrap_or(name);
        let is_delimiter = |byte: &u8| self.detail_delimiters.as_bytes().contains(byte);
        self.cut_master(name) != name || local.iter().skip(1).any(is_delimiter)
    }

    fn cut_master<'n>(&self, name: &'n [u8]) -> &'n [u8] {
        let end = self.master_separator.and_then(|separator| {
            memchr::memmem::find(name, separator.encode_utf8(&mut [0; 4]).as_bytes())
        });
        &name[..end.unwrap_or(name.len())]
    }

    /// Translated, in lower case, with a domain, without blanks around it, master user and detail.
    ///
    /// Only ASCII letters are lowered, as Dovecot's auth and director do it: lookups must lead to the same backend.
    pub(crate) fn plain(&self, typed: &[u8]) -> Vec<u8> {
        let mut name = without_blanks(self.cut_master(typed)).to_vec();
        if !self.translation.is_empty() {
            for byte in &mut name {
                // As in Dovecot, the last pair for a character wins.
                let mut pairs = self.translation.as_bytes().as_chunks::<2>().0.iter();
                let pair = pairs.rfind(|pair| pair[0] == *byte);
                *byte = pair.map_or(*byte, |pair| pair[1]);
            }
        }
        name.make_ascii_lowercase();
        name.drain(detail(&name, &self.detail_delimiters));
        if !name.contains(&b'@') && !self.default_domain.is_empty() {
            name.push(b'@');
            name.extend_from_slice(self.default_domain.to_ascii_lowercase().as_bytes());
        }
        name
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_ways_to_type_a_name_are_one_mailbox() {
        let rules = Rules {
            default_domain: "Example.org".into(),
            master_separator: Some('*'),
            detail_delimiters: "+-".into(),
            translation: "#@%@".into(),
            ..Rules::default()
        };
        for typed in [
            "ann",
            "ANN",
            "ann@example.org",
            "Ann+lists@Example.ORG",
            "ann+lists",
            "ann-lists",
            "ann-a+b",
            " ann ",
            "ann+lists%example.org",
            "ann*admin",
            "ann@example.org*admin@example.org",
        ] {
            let name = rules.mailbox(typed.as_bytes());
            assert_eq!(String::from_utf8_lossy(&name), "ann@example.org", "{typed}");
        }
        assert_eq!(
            &*rules.mailbox("JÜRGEN@x".as_bytes()),
            "jÜrgen@x".as_bytes()
        );
        assert_eq!(
            rules.account(b"Ann+x"),
            (MailboxName::normalised("ann@example.org"), false)
        );
        assert_eq!(
            rules.account(b"ann*Admin"),
            (MailboxName::normalised("admin@example.org"), true)
        );
        assert_eq!(&*rules.mailbox(b"+x@y"), b"+x@y");
        assert_eq!(&*rules.mailbox(b"J\xdcRGEN@x"), b"j\xdcrgen@x");
    }

    #[test]
    fn only_the_default_domain_is_added_or_dropped_in_other_spellings() {
        let mut rules = Rules {
            default_domain: "Example.org".into(),
            ..Rules::default()
        };
        let spellings = |rules: &Rules, typed: &str| {
            String::from_utf8(rules.domain_spellings(typed.as_bytes()).join(&b' ')).unwrap()
        };
        assert_eq!(
            spellings(&rules, "Ann"),
            "ann@example.org ann Ann Ann@example.org"
        );
        assert_eq!(
            spellings(&rules, "Ann@EXAMPLE.org"),
            "ann@example.org ann Ann@EXAMPLE.org Ann"
        );
        assert_eq!(spellings(&rules, "Ann@x"), "ann@x Ann@x");
        rules.default_domain.clear();
        assert_eq!(spellings(&rules, "Ann"), "ann Ann");
    }

    #[test]
    fn aliases_are_found_by_their_mailbox() {
        let text = "sales@x ann@x\ninfo@x sales@x\n@old @x\ninfo@old ben@x\nshop@x ben@x\n";
        let aliases = Aliases::parse(text, &Rules::default()).unwrap();
        let found = String::from_utf8(aliases.leading_to(b"ann@x").join(&b' ')).unwrap();
        assert_eq!(found, "ann@old info@x sales@old sales@x");
        assert!(aliases.leading_to(b"cem@y").is_empty());
    }

    #[test]
    fn both_spellings_of_an_international_domain_are_one_mailbox() {
        const UNICODE: &str = "Ann@BÜCHER.example";
        const ASCII: &str = "ann@xn--bcher-kva.example";
        for (default_domain, aliases, mailbox) in [
            ("", "", ASCII),
            ("Bücher.example", "", "ann@bücher.example"),
            (
                "",
                "@xn--bcher-kva.example @bücher.example",
                "ann@bücher.example",
            ),
            ("", "@bücher.example @xn--bcher-kva.example", ASCII),
            ("", "@bücher.example @example.org", "ann@example.org"),
            (
                "",
                "ann@xn--bcher-kva.example ben@bücher.example",
                "ben@xn--bcher-kva.example",
            ),
        ] {
            let mut rules = Rules {
                default_domain: default_domain.into(),
                joins_international_domains: true,
                ..Rules::default()
            };
            rules.aliases = Arc::new(Aliases::parse(aliases, &rules).unwrap());
            for typed in [UNICODE, ASCII] {
                assert_eq!(
                    &*rules.mailbox(typed.as_bytes()),
                    mailbox.as_bytes(),
                    "{aliases}"
                );
            }
        }
        let joining = Rules {
            joins_international_domains: true,
            ..Rules::default()
        };
        let is_respelled = |rules: &Rules, text: &str| {
            let text = text.as_bytes();
            TypedName { text, rules }.is_respelled(&rules.mailbox(text))
        };
        let beside_directors = Rules::default();
        assert!(is_respelled(&joining, UNICODE) && !is_respelled(&beside_directors, UNICODE));
        assert!(!is_respelled(&joining, ASCII) && !is_respelled(&joining, "jürgen@example.org"));
    }

    #[test]
    fn without_rules_only_letter_case_goes() {
        let rules = Rules::default();
        assert_eq!(&*rules.mailbox(b"Ann+x*y@Z"), b"ann+x*y@z");
        assert_eq!(&*rules.mailbox(b"Ann"), b"ann");
        assert_eq!(&*rules.mailbox(b"Ann%sales"), b"ann%sales");
    }
}
