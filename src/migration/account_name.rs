//! Finds the name by which the old backend knows a mailbox.
//!
//! Homing's own name for a mailbox is in lower case and has the default domain. It is the key of records and holds,
//! and a backend need not know it. A static userdb even opens a new, empty mailbox for it, whose copy would compare as
//! equal. So the backend is asked about each spelling, and the one with mail is the account.

use std::cmp::Reverse;

use homing_mail::name::Rules;
use homing_wire::copy::CopyMethod;

use super::CopyError;
use super::account::{Account, MailboxProbe, ProbeMethod};
use super::backends::CopyBackend;

/// Most aliases of one mailbox that are tried. Each may cost a rejected login, and its delay.
const MAX_ALIASES: usize = 100;
/// What makes Homing take two names for one mailbox.
pub(super) const NAME_SETTINGS: &str =
    "auth_default_domain, auth_username_translation, recipient_delimiter and username_alias_file";

/// A name that the old backend knows, and the mailbox that it opens.
struct KnownName {
    name: String,
    mailbox: MailboxProbe,
}

/// The search for one mailbox's account.
pub(super) struct AccountSearch<'a> {
    /// The old backend, with Homing's name for the mailbox.
    source: Account<'a>,
    probe_method: ProbeMethod,
    rules: &'a Rules,
    tried: Vec<String>,
    known: Vec<KnownName>,
    /// Why a spelling could not be read. A made-up name may have a home that Dovecot cannot create.
    unreadable: Option<CopyError>,
}

impl<'a> AccountSearch<'a> {
    pub fn new(source: Account<'a>, probe_method: ProbeMethod, rules: &'a Rules) -> Self {
        AccountSearch {
            source,
            probe_method,
            rules,
            tried: Vec::new(),
            known: Vec::new(),
            unreadable: None,
        }
    }

    /// Returns the name for both backends and for the operator's command. If the old backend knows no spelling, that is
    /// Homing's own name, and the step then fails with the backend's reason.
    ///
    /// Refuses the user if a copy under one name would leave mail behind, or would be hidden from some logins.
    pub fn run(mut self, method: CopyMethod, target: &CopyBackend) -> Result<String, CopyError> {
        self.probe_spellings()?;
        let Some(chosen) = self
            .known
            .iter()
            .min_by_key(|known| Reverse(self.likelihood(known)))
        else {
            return Ok(self.source.mailbox.to_owned());
        };
        let (mut names, others): (Vec<_>, Vec<_>) =
            (self.known.iter()).partition(|known| known.mailbox.is_same(&chosen.mailbox));
        let backend = self.source.backend;
        if let Some(other) = others.iter().find(|other| other.mailbox.has_mail) {
            return Err(CopyError::Refused(format!(
                "{backend} has mail for both {} and {}, which are one mailbox for Homing, so one would lose its mail: \
                 merge them, or correct {NAME_SETTINGS}",
                chosen.name, other.name
            )));
        }
        if !names.iter().any(|known| self.is_requested(&known.name))
            && let Some(empty) = others.iter().find(|known| self.is_requested(&known.name))
        {
            return Err(CopyError::Refused(format!(
                "the mailbox {} at {backend} is empty, but {name} is in use there: migrate the user as {name}",
                empty.name,
                name = chosen.name
            )));
        }
        // The name that the userdb itself uses comes first.
        names.sort_by_key(|known| known.mailbox.user != known.name);
        let names = Vec::from_iter(names.iter().map(|known| &*known.name));
        if method == CopyMethod::Command || names.len() == 1 {
            return Ok(names[0].to_owned());
        }
        self.name_at_target(&names, target).map(str::to_owned)
    }

    /// Sorts the likeliest account last. The given name decides between unused mailboxes, unless it is an alias or has
    /// an address extension.
    fn likelihood(&self, known: &KnownName) -> impl Ord + use<> {
        let spellings = self
            .rules
            .with_and_without_default_domain(self.source.mailbox.as_bytes());
        let is_spelling = spellings.contains(&known.name.to_ascii_lowercase().into_bytes());
        (
            known.mailbox.has_mail,
            known.mailbox.usage,
            is_spelling && known.name == self.given(),
        )
    }

    /// Whether this is the operator's name for the user, or Homing's.
    fn is_requested(&self, name: &str) -> bool {
        name == self.given() || name == self.source.mailbox
    }

    fn given(&self) -> &'a str {
        self.source.request.user.trim()
    }

    fn has_found_mail(&self) -> bool {
        self.known.iter().any(|known| known.mailbox.has_mail)
    }

    /// Tries spellings until one has mail. Fails if none has, and that leaves a doubt.
    fn probe_spellings(&mut self) -> Result<(), CopyError> {
        let (mailbox, given) = (self.source.mailbox, self.given());
        self.probe([mailbox, given].map(Vec::from))?;
        // Servers delay a rejected login, but not the lookup of an unknown name.
        if self.probe_method == ProbeMethod::Doveadm || !self.has_found_mail() {
            self.probe(self.rules.domain_spellings(given.as_bytes()))?;
        }
        if self.has_found_mail() {
            return Ok(());
        }
        let aliases = self.rules.aliases.leading_to(mailbox.as_bytes());
        if aliases.len() > MAX_ALIASES {
            return Err(self.doubt(&format!("it has more than {MAX_ALIASES} aliases")));
        }
        for alias in aliases {
            self.probe(self.rules.with_and_without_default_domain(&alias))?;
        }
        if !self.has_found_mail() && self.probe_method == ProbeMethod::Doveadm {
            self.probe_capitals()?;
        }
        match self.unreadable.take() {
            Some(error) if !self.has_found_mail() => Err(error),
            _ => Ok(()),
        }
    }

    fn probe(&mut self, names: impl IntoIterator<Item = Vec<u8>>) -> Result<(), CopyError> {
        for name in names {
            let name = String::from_utf8_lossy(&name).into_owned();
            // doveadm would take such a name for a pattern, and IMAP for that of a master login.
            if name.contains(['*', '?']) || self.tried.contains(&name) {
                continue;
            }
            self.tried.push(name.clone());
            match self.source.named(&name).probe(self.probe_method) {
                Ok(Some(mailbox)) => self.known.push(KnownName { name, mailbox }),
                Ok(None) => {}
                Err(error) if name == self.given() => return Err(error),
                Err(error) => {
                    let remedy = format!("That concerns {name}, another name of the user");
                    self.unreadable.get_or_insert(error.with_remedy(&remedy));
                }
            }
        }
        Ok(())
    }

    /// At a backend that keeps capitals, any of them may be the account's. Only its list of users can tell.
    fn probe_capitals(&mut self) -> Result<(), CopyError> {
        let Some(empty) = self.known.first() else {
            return Ok(());
        };
        let in_other_case = if empty
            .name
            .contains(|letter: char| letter.is_ascii_lowercase())
        {
            empty.name.to_ascii_uppercase()
        } else {
            empty.name.to_ascii_lowercase()
        };
        // A backend that cannot open that spelling does not take it for the same mailbox.
        let other = self.source.named(&in_other_case).probe(self.probe_method);
        if matches!(other, Ok(Some(other)) if other.is_same(&empty.mailbox)) {
            return Ok(());
        }
        let listed = (self.source.doveadm()).and_then(|mut session| session.list_users());
        let listed = listed.unwrap_or_default().into_iter().map(Vec::from);
        let mailbox = self.source.mailbox.as_bytes();
        let spellings = Vec::from_iter(listed.filter(|name| *self.rules.mailbox(name) == *mailbox));
        if spellings.is_empty() {
            return Err(self.doubt("the backend keeps capitals, and does not list the user"));
        }
        self.probe(spellings)
    }

    fn doubt(&self, why: &str) -> CopyError {
        CopyError::Refused(format!(
            "{} has no mail for {}, but may have some under another spelling: {why}. Give the name as the user logs \
             in. If the account has no mail, set its home by `homing user home`",
            self.source.backend,
            self.given()
        ))
    }

    /// The first name that the new backend knows. All `names` open one mailbox at the old backend.
    fn name_at_target<'n>(
        &self,
        names: &[&'n str],
        target: &CopyBackend,
    ) -> Result<&'n str, CopyError> {
        let mut first: Option<(&str, MailboxProbe)> = None;
        for &name in names {
            let account = Account {
                backend: target,
                name,
                ..self.source
            };
            match (account.probe(ProbeMethod::Doveadm)?, &first) {
                (Some(mailbox), None) => first = Some((name, mailbox)),
                (Some(mailbox), Some((other, theirs))) if !mailbox.is_same(theirs) => {
                    return Err(CopyError::Refused(format!(
                        "{other} and {name} are one mailbox at {}, but two at {target}, so some logins would find no \
                         mail: give both backends the same auth_username_format and default domain",
                        self.source.backend
                    )));
                }
                _ => {}
            }
        }
        Ok(first.map_or(names[0], |(name, _)| name))
    }
}
