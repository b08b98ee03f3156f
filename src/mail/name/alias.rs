//! Names that lead to another mailbox, from a file.

use std::collections::BTreeSet;

use super::alias_line::{AliasLineFault, Entry, FaultKind, LONGEST, entries, filled_lines};
use super::alias_table::{Alias, AliasTable};
use super::{Rules, home_key};
use crate::export::{BareNames, check_name};

/// The aliases of a site. All names are as [`Rules::mailbox`] makes them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Aliases {
    /// The target of each alias, by [`home_key`]. `@example.org` stands for all names of a domain.
    targets: AliasTable,
    ignored: Vec<AliasLineFault>,
    bare_names: BareNames,
    digest: u64,
}

impl Aliases {
    /// Reads a text of lines `ALIAS MAILBOX`, or `@DOMAIN @DOMAIN` for all names of a domain. The lines may be
    /// those of Postfix or of an export. The mailbox may be an alias itself. `rules` makes one name of all ways to type it.
    ///
    /// # Errors
    /// Which line is wrong, and what would be right.
    pub fn parse(text: &str, rules: &Rules) -> Result<Aliases, AliasLineFault> {
        let size = TableSize::of(text, rules);
        let mut aliases = Aliases {
            targets: AliasTable::with_capacity(size.lines, size.bytes),
            ignored: Vec::with_capacity(size.lines),
            ..Aliases::default()
        };
        let read = aliases.add_all(text, rules);
        // A conflict is in an earlier line than the one that has ended the reading.
        aliases.drop_repeated().and(read)?;
        aliases.check_chains()?;
        aliases.ignored.sort_unstable_by_key(|fault| fault.line);
        aliases.ignored.shrink_to_fit();
        aliases.bare_names.sort();
        aliases.digest = aliases.compute_digest();
        Ok(aliases)
    }

    /// The bytes that [`Aliases::parse`] allocates for this text.
    pub fn memory_for(text: &str, rules: &Rules) -> usize {
        let size = TableSize::of(text, rules);
        size.bytes
            + size.lines * (AliasTable::OVERHEAD + size_of::<AliasLineFault>())
            + BareNames::memory_for(size.lines)
    }

    /// Equal for files that differ only in order, comments or notation. 0 without aliases.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// FNV-1a over the FNV-1a of each pair. Other releases compare it, so it must never change.
    fn compute_digest(&self) -> u64 {
        const BASIS: u64 = 0xcbf2_9ce4_8422_2325;
        const PRIME: u64 = 0x0100_0000_01b3;
        let hashes = self.targets.pairs().map(|(alias, target)| {
            let bytes = alias.iter().chain(b" ").chain(target).chain(b"\n");
            bytes.fold(BASIS, |hash, &byte| {
                (hash ^ u64::from(byte)).wrapping_mul(PRIME)
            })
        });
        hashes.fold(0, |digest, hash| (digest ^ hash).wrapping_mul(PRIME))
    }

    /// Takes the lines up to the first that is wrong by itself.
    fn add_all(&mut self, text: &str, rules: &Rules) -> Result<(), AliasLineFault> {
        for (line, entry) in entries(text) {
            match entry.and_then(|entry| self.add(line, &entry, rules)) {
                Ok(()) => {}
                Err(kind @ (FaultKind::NoMailbox | FaultKind::Pattern | FaultKind::Detail)) => {
                    self.ignored.push(kind.at(line))
                }
                Err(kind) => return Err(kind.at(line)),
            }
        }
        Ok(())
    }

    fn add(&mut self, line: usize, entry: &Entry, rules: &Rules) -> Result<(), FaultKind> {
        let Entry { alias, target } = entry;
        let is_domain = alias.starts_with('@');
        if alias.starts_with('/') || alias.contains('*') {
            return Err(FaultKind::Pattern);
        }
        for name in [alias, target] {
            check_name(name).map_err(|fault| FaultKind::Name(fault.into()))?;
        }
        if is_domain != target.starts_with('@') {
            return Err(FaultKind::Mixed);
        }
        if !is_domain && rules.cuts(alias.as_bytes()) {
            return Err(FaultKind::Detail);
        }
        self.bare_names.push(alias, line);
        let [alias, target] = [alias, target].map(|name| match is_domain {
            true => name.to_ascii_lowercase().into_bytes(),
            false => rules.plain(name.as_bytes()),
        });
        self.targets.push(Alias {
            line,
            name: &home_key(&alias),
            target: &target,
        });
        Ok(())
    }

    fn drop_repeated(&mut self) -> Result<(), AliasLineFault> {
        let mut conflict = None;
        self.targets.sort(|first, later| {
            if home_key(first.target) == home_key(later.target) {
                self.ignored.push(FaultKind::Repeated.at(later.line));
            } else if conflict.is_none_or(|line| later.line < line) {
                conflict = Some(later.line);
            }
        });
        conflict.map_or(Ok(()), |line| Err(FaultKind::Conflict.at(line)))
    }

    /// Notes the aliases that lead nowhere else, and rejects the first that leads too far.
    fn check_chains(&mut self) -> Result<(), AliasLineFault> {
        let mut circle = None;
        for Alias { line, name, target } in self.targets.iter() {
            // A name that leads to itself may join capitals outside ASCII, or be exempt from its domain's alias.
            let is_same = name == target && name.is_ascii();
            if is_same && (name.starts_with(b"@") || self.by_domain(name).is_none()) {
                self.ignored.push(FaultKind::Same.at(line));
            }
            if circle.is_none_or(|first| line < first)
                && self.walk(target.to_vec(), LONGEST - 1).is_none()
            {
                circle = Some(line);
            }
        }
        circle.map_or(Ok(()), |line| Err(FaultKind::Circle.at(line)))
    }

    /// The lines that have no effect, in their order.
    pub fn ignored(&self) -> &[AliasLineFault] {
        &self.ignored
    }

    /// The aliases that may be domains without their `@`.
    pub fn bare_names(&self) -> &BareNames {
        &self.bare_names
    }

    /// Whether a line has this name, or its domain, as its alias.
    pub(super) fn has_line_for(&self, name: &[u8]) -> bool {
        self.targets.get(&home_key(name)).is_some() || self.by_domain(name).is_some()
    }

    /// How many lines have an effect.
    pub fn len(&self) -> usize {
        self.targets.len()
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.targets.is_empty()
    }

    /// The domains that are aliases, each with its `@`.
    pub(super) fn domains(&self) -> impl Iterator<Item = &[u8]> {
        let aliases = self.targets.iter().map(|alias| alias.name);
        aliases.filter(|alias| alias.starts_with(b"@"))
    }

    /// The names that lead to a mailbox, sorted. Each link of a chain costs a pass over all aliases.
    pub fn leading_to(&self, mailbox: &[u8]) -> Vec<Vec<u8>> {
        let mut found = BTreeSet::new();
        let mailbox = home_key(mailbox);
        let mut targets = BTreeSet::from([mailbox.to_vec()]);
        while !targets.is_empty() {
            let mut names = BTreeSet::new();
            for (alias, target) in self.targets.pairs() {
                let target = &*home_key(target);
                if target.starts_with(b"@") {
                    let local_parts = targets.iter().filter_map(|name| name.strip_suffix(target));
                    names.extend(local_parts.map(|local_part| [local_part, alias].concat()));
                } else if targets.contains(target) {
                    names.insert(alias.to_vec());
                }
            }
            names.retain(|name| {
                **name != *mailbox && home_key(&self.resolve(name.clone())) == mailbox
            });
            names.retain(|name| found.insert(name.clone()));
            targets = names;
        }
        Vec::from_iter(found)
    }

    /// The mailbox that `name` leads to.
    pub(crate) fn resolve(&self, name: Vec<u8>) -> Vec<u8> {
        if self.is_empty() {
            return name;
        }
        // Domains may lead to an alias, which has a chain of its own.
        let found = self.walk(name.clone(), 2 * LONGEST);
        found.unwrap_or(name)
    }

    /// Follows a name, or a domain, from alias to alias. `None`: there are more than `most`.
    fn walk(&self, mut name: Vec<u8>, most: usize) -> Option<Vec<u8>> {
        for _ in 0..=most {
            match self.next(&name) {
                Some(target) => name = target,
                None => return Some(name),
            }
        }
        None
    }

    /// Where an alias leads. One of the name itself counts before one of its domain. `None`: `name` is none.
    fn next(&self, name: &[u8]) -> Option<Vec<u8>> {
        let own = self
            .targets
            .get(&home_key(name))
            .map(|target| target.to_vec());
        let target = own.or_else(|| self.by_domain(name))?;
        Some(target).filter(|target| target != name)
    }

    fn by_domain(&self, name: &[u8]) -> Option<Vec<u8>> {
        let at = name.iter().rposition(|&byte| byte == b'@')?;
        let domain = self.targets.get(&home_key(&name[at..]))?;
        Some([&name[..at], domain].concat())
    }
}

/// What the table of a file must have room for.
#[derive(Default)]
struct TableSize {
    lines: usize,
    /// All names, with the default domain where they have none.
    bytes: usize,
}

impl TableSize {
    fn of(text: &str, rules: &Rules) -> TableSize {
        let mut size = TableSize::default();
        for (_, line) in filled_lines(text) {
            let bare_names = 2 - line.matches('@').take(2).count();
            size.lines += 1;
            size.bytes += line.len() + bare_names * (1 + rules.default_domain.len());
        }
        size
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules() -> Rules {
        Rules {
            default_domain: "example.org".into(),
            ..Rules::default()
        }
    }

    #[test]
    fn aliases_lead_to_one_mailbox() {
        let text = "# who is who\n\
                    sales: ann\n\
                    Info@Old.example\tBEN@example.org  # his\n\
                    \n\
                    @old.example @example.org\n\
                    @older.example @old.example\n\
                    postmaster: \"the\"@example.org\n\
                    webmaster: postmaster\n\
                    ben ben\n";
        let aliases = Aliases::parse(text, &rules()).unwrap();
        assert_eq!(aliases.targets.iter().count(), 7);
        for (name, mailbox) in [
            ("sales@example.org", "ann@example.org"),
            ("info@old.example", "ben@example.org"),
            ("cleo@old.example", "cleo@example.org"),
            ("sales@old.example", "ann@example.org"),
            ("sales@older.example", "ann@example.org"),
            ("info@older.example", "ben@example.org"),
            ("webmaster@example.org", "\"the\"@example.org"),
            ("ann@example.org", "ann@example.org"),
            ("sales", "sales"),
        ] {
            let found = aliases.resolve(name.into());
            assert_eq!(String::from_utf8(found).unwrap(), mailbox, "{name}");
        }
    }

    #[test]
    fn an_alias_matches_capitals_outside_ascii() {
        let aliases = Aliases::parse("Ömer ömer\nåsa Åsa\n", &rules()).unwrap();
        for (names, mailbox) in [(["Ömer", "ömer"], "ömer"), (["Åsa", "åsa"], "Åsa")] {
            for name in names {
                let found = aliases.resolve(rules().plain(name.as_bytes()));
                assert_eq!(found, format!("{mailbox}@example.org").as_bytes());
            }
        }
    }

    #[test]
    fn the_simple_lines_of_postfix_and_sendmail_are_taken() {
        for text in [
            "a b",
            "a: b",
            "a:b",
            "a :b",
            "\u{feff}a: <b@example.org>",
            "a : b",
            "a:\tb\r\n",
            "  a:b # c",
            "a:\n# c\n\tb",
            "a\n b",
            "a: \\b",
        ] {
            let aliases = Aliases::parse(text, &rules()).unwrap();
            assert_eq!(
                aliases.resolve("a@example.org".into()),
                b"b@example.org",
                "{text:?}"
            );
            assert_eq!(aliases.ignored(), [], "{text:?}");
        }
    }

    #[test]
    fn all_forms_of_an_export_are_the_same_aliases() {
        const PLAIN: &str = "sales ann\njürgen@example.net a#b\n@old.example @example.org\n";
        let digest = |text: &str| Aliases::parse(text, &rules()).unwrap().digest();
        let each = |form: fn(&str, &str) -> String| -> String {
            let pairs = PLAIN.lines().filter_map(|line| line.split_once(' '));
            pairs.map(|(alias, mailbox)| form(alias, mailbox)).collect()
        };
        let csv = PLAIN.replace(' ', ",");
        let mut forms = vec![
            format!("\u{feff}sep=,\n{csv},\n\"\",\"\"\n\u{1a}"),
            format!("alias,mailbox\n{csv}alias,mailbox\n"),
            csv.replace("@old.example,@", "alias_domain,target_domain\nold.example,"),
            PLAIN.replace('\n', "\r\n"),
            each(|alias, mailbox| format!("\"{alias}\",\"{mailbox}\"\n")),
            each(|alias, mailbox| format!("\"{alias}\" \"{mailbox}\"\n")),
            each(|alias, mailbox| format!("'{alias}'; ' {mailbox}'\n")),
            each(|alias, mailbox| format!(",{alias},{mailbox},,\n")),
            each(|alias, mailbox| format!("\u{200b}{alias}\u{a0},{mailbox} # a, b\n")),
        ];
        forms.extend(["\t", ", ", ";", "|", " | ", "\u{a0}"].map(|gap| PLAIN.replace(' ', gap)));
        let headers = [
            "address\tgoto",
            "\"Alias\";\"E-Mail address\"",
            "source destination",
        ];
        forms.extend(headers.map(|header| format!("{header}\n{PLAIN}")));
        for form in forms {
            assert_eq!(digest(&form), digest(PLAIN), "{form:?}");
        }
        for header in headers {
            assert!(Aliases::parse(header, &rules()).unwrap().is_empty());
        }
        let bare = Aliases::parse(
            "mail: user\nmail2 user\nold.example example.org\n",
            &rules(),
        )
        .unwrap();
        assert_eq!(bare.len(), 3);
        assert_eq!(
            bare.bare_names().line_of_domain(b"ann@old.example"),
            Some(3)
        );
    }

    #[test]
    fn a_line_without_effect_is_named() {
        let rules = Rules {
            detail_delimiters: "+".into(),
            ..rules()
        };
        let start = "ann ben\n@old.example @example.org\nown@old.example own@old.example\n";
        for (line, kind) in [
            ("list: \"|/usr/bin/list post\"", FaultKind::NoMailbox),
            ("list:|/usr/bin/list post", FaultKind::NoMailbox),
            ("list |list", FaultKind::NoMailbox),
            ("spam: /dev/null", FaultKind::NoMailbox),
            ("gone error:nouser No such user", FaultKind::NoMailbox),
            ("all: :include:/etc/all", FaultKind::NoMailbox),
            ("all :include:/etc/all", FaultKind::NoMailbox),
            ("*@example.org ben", FaultKind::Pattern),
            ("/^info/ ben", FaultKind::Pattern),
            ("sales+eu ben", FaultKind::Detail),
            ("Ann: Ben", FaultKind::Repeated),
            ("Cleo cleo@example.org", FaultKind::Same),
            ("@a.example @A.example", FaultKind::Same),
        ] {
            let aliases = Aliases::parse(&format!("{start}{line}\n"), &rules).unwrap();
            assert_eq!(
                aliases.ignored(),
                [AliasLineFault { line: 4, kind }],
                "{line}"
            );
            assert_eq!(
                aliases.resolve("sales@example.org".into()),
                b"sales@example.org"
            );
        }
    }

    #[test]
    fn a_wrong_line_is_named() {
        for (text, fault) in [
            ("a b\nc\n", "line 2: expected an alias and one mailbox"),
            ("a b c\n", "line 1: expected an alias and one mailbox"),
            (
                "@a b\n",
                "line 1: expected two names, or two domains that both begin with @ or stand below a title with domain",
            ),
            (
                "a b\nA b\na c\n",
                "line 3: this alias has led to another mailbox before",
            ),
            (
                "a b\n\"c d\"\n",
                "line 2: '\"c' is not a mailbox or @DOMAIN",
            ),
            ("a\tNULL\n", "line 1: 'NULL' is not a mailbox or @DOMAIN"),
            ("a\t\\N\n", "line 1: '\\N' is not a mailbox or @DOMAIN"),
            (
                "@a.example. @b.example\n",
                "line 1: '@a.example.' ends with a dot, which no login has: delete it",
            ),
            ("a,b,1\n", "line 1: expected an alias and one mailbox"),
            (
                "goto,address\nb,a\n",
                "line 1: the titles say that the mailbox comes first: swap the columns",
            ),
            ("a: b,c\n", "line 1: expected an alias and one mailbox"),
            ("a:b, c\n", "line 1: expected an alias and one mailbox"),
            ("a: b,\n  c\n", "line 1: expected an alias and one mailbox"),
            ("a:\nb c\n", "line 1: expected an alias and one mailbox"),
            (
                "a b\nx y\ny z\nz x\n",
                "line 2: this alias forms a loop, or a chain of more than 16 others",
            ),
            (
                "@a.example @b.example\n@b.example @A.example\n",
                "line 1: this alias forms a loop, or a chain of more than 16 others",
            ),
            (
                "@a.example @b.example\nx@b.example x@a.example\n",
                "line 2: this alias forms a loop, or a chain of more than 16 others",
            ),
        ] {
            assert_eq!(
                Aliases::parse(text, &rules()).unwrap_err().to_string(),
                fault
            );
        }
    }
}
