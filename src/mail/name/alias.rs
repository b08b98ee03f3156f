//! Names that lead to another mailbox, from a file.

use std::collections::BTreeMap;

use homing_wire::text::in_quotes;

use super::Rules;

/// Most aliases in a chain, from one to the next. Longer ones are taken for a circle.
const LONGEST: usize = 16;

/// The aliases of a site. All names are as [`Rules::mailbox`] makes them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Aliases {
    /// By [`key`]. `@example.org` stands for all names of a domain.
    targets: BTreeMap<Box<[u8]>, Box<[u8]>>,
}

impl Aliases {
    /// Reads a text of lines `ALIAS MAILBOX`, or `@DOMAIN @DOMAIN` for all names of a domain. A colon may follow the
    /// alias, and `#` begins a comment. The mailbox may be an alias itself. `rules` makes one name of all ways to type it.
    ///
    /// # Errors
    /// Which line is wrong, and what would be right.
    pub fn parse(text: &str, rules: &Rules) -> Result<Aliases, String> {
        let mut targets = BTreeMap::new();
        let mut lines = Vec::new();
        for (at, line) in text.lines().enumerate() {
            let fault = |what: &str| Err(format!("line {}: {what}", at + 1));
            let line = line.split('#').next().unwrap_or_default();
            let words: Vec<&str> = line.split_whitespace().collect();
            let (alias, target) = match words.as_slice() {
                [] => continue,
                [alias, target] => (alias.strip_suffix(':').unwrap_or(alias), *target),
                _ => return fault("expected an alias and one mailbox"),
            };
            if [alias, target]
                .iter()
                .any(|name| in_quotes(name.as_bytes()).is_some())
            {
                return fault("expected names without quotes");
            }
            if alias.contains(',') || target.contains(',') {
                return fault("expected an alias and one mailbox");
            }
            if alias.starts_with('@') != target.starts_with('@') {
                return fault("expected two names, or two domains that both begin with @");
            }
            let [alias, target] = [alias, target].map(|name| match name.starts_with('@') {
                true => name.to_ascii_lowercase().into_bytes(),
                false => rules.plain(name.as_bytes()),
            });
            lines.push((at + 1, alias.clone()));
            let before = targets.insert(key(&alias).into(), target.clone().into());
            if before.is_some_and(|before: Box<[u8]>| *before != *target) {
                return fault("this alias has led to another mailbox before");
            }
        }
        let aliases = Aliases { targets };
        for (line, alias) in lines {
            if aliases.walk(alias, LONGEST).is_none() {
                return Err(format!(
                    "line {line}: this alias leads in a circle, or over more than {LONGEST} others"
                ));
            }
        }
        Ok(aliases)
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.targets.is_empty()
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
        let target = match self.targets.get(&*key(name)) {
            Some(target) => target.to_vec(),
            None => {
                let at = name.iter().rposition(|&byte| byte == b'@')?;
                let domain = self.targets.get(&*key(&name[at..]))?;
                [&name[..at], domain].concat()
            }
        };
        Some(target).filter(|target| target != name)
    }
}

/// An alias matches in any letter case, also outside ASCII. So one line joins names for a backend that lowers all letters.
fn key(name: &[u8]) -> Vec<u8> {
    match std::str::from_utf8(name) {
        Ok(text) => text.to_lowercase().into_bytes(),
        Err(_) => name.to_vec(),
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
        assert_eq!(aliases.targets.len(), 7);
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
    fn a_wrong_line_is_named() {
        for (text, fault) in [
            ("a b\nc\n", "line 2: expected an alias and one mailbox"),
            ("a b c\n", "line 1: expected an alias and one mailbox"),
            (
                "@a b\n",
                "line 1: expected two names, or two domains that both begin with @",
            ),
            (
                "a b\nA b\na c\n",
                "line 3: this alias has led to another mailbox before",
            ),
            ("a b\n\"c\" d\n", "line 2: expected names without quotes"),
            ("a: b,c\n", "line 1: expected an alias and one mailbox"),
            ("a, b\n", "line 1: expected an alias and one mailbox"),
            (
                "a b\nx y\ny z\nz x\n",
                "line 2: this alias leads in a circle, or over more than 16 others",
            ),
            (
                "@a.example @b.example\n@b.example @A.example\n",
                "line 1: this alias leads in a circle, or over more than 16 others",
            ),
            (
                "@a.example @b.example\nx@b.example x@a.example\n",
                "line 2: this alias leads in a circle, or over more than 16 others",
            ),
        ] {
            assert_eq!(Aliases::parse(text, &rules()).unwrap_err(), fault);
        }
    }
}
