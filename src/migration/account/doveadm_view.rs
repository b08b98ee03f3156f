//! Reads and corrects an account by doveadm.

use std::collections::BTreeSet;

use homing_mail::doveadm::CommandAnswer;
use homing_mail::name::home_key;
use homing_mail::shown;
use homing_wire::copy::DifferenceKind;
use homing_wire::words::first_few;
use serde_json::Value;

use super::maildir_faults::misnamed_folder;
use super::{Account, Compilation, DoveadmSession, PROBE, Rejection, View};
use crate::CopyError;
use crate::account_name::NAME_SETTINGS;
use crate::inventory::doveadm::{
    BELOW_INBOX, Detail, PERSONAL_FOLDERS, STATUS, column, metadata_property, rows, single_value,
};
use crate::inventory::imap::Namespaces;
use crate::inventory::{
    Correction, INBOX, InventoryError, MailInventory, Naming, Properties, Property, Sharer,
};

/// An account as doveadm shows it.
pub(crate) struct DoveadmView<'a> {
    pub account: Account<'a>,
    /// Patterns for each further personal namespace that IMAP has named. Only so doveadm finds one with `list = no`.
    patterns: Vec<String>,
}

impl<'a> DoveadmView<'a> {
    pub fn new(account: Account<'a>, namespaces: Option<&Namespaces>) -> DoveadmView<'a> {
        let patterns = namespaces.into_iter().flat_map(|namespaces| {
            let further = namespaces.all()[1..]
                .iter()
                .filter(|namespace| namespace.is_personal);
            further.flat_map(|namespace| {
                let pattern = namespaces.naming().decoded(&namespace.prefix) + "*";
                // doveadm may have a separator of its own.
                [".", "/"].map(|separator| pattern.replace(namespace.separator, separator))
            })
        });
        DoveadmView {
            account,
            patterns: patterns.collect(),
        }
    }

    /// Fails unless the backend opens the mailbox that Homing means by the user's name.
    pub fn check_userdb(&self) -> Result<(), CopyError> {
        let Account {
            caller,
            backend,
            mailbox,
            name,
            ..
        } = self.account;
        let Some(theirs) = self.userdb_name()? else {
            return Err(CopyError::Refused(format!(
                "the userdb of {backend} does not know the user {name}: give the name as the user logs in"
            )));
        };
        let rules = caller.tier.copies.registry.names().unwrap_or_default();
        if home_key(&rules.mailbox(theirs.as_bytes())) == home_key(mailbox.as_bytes()) {
            return Ok(());
        }
        Err(CopyError::Failed(format!(
            "{backend} opens the mailbox {} for {name}, which is another one for Homing: compare {NAME_SETTINGS} \
             with its settings",
            shown(theirs.as_bytes())
        )))
    }

    /// The account's name as the userdb rewrites it. `None`: the userdb does not know the name.
    pub fn userdb_name(&self) -> Result<Option<String>, CopyError> {
        let name = self.account.name;
        // Without that field the backend keeps the name.
        let rewritten = |fields: Value| fields[name]["user"].as_str().unwrap_or(name).to_owned();
        Ok(self.look_up(name)?.map(rewritten))
    }

    /// The answer of the userdb. `None`: it does not know the name.
    fn look_up(&self, name: &str) -> Result<Option<Value>, CopyError> {
        let mut session = self.account.doveadm()?;
        let answer = session.ask_server(&["user", "--", name])?;
        if answer.status == "-NOUSER" {
            return Ok(None);
        }
        Ok(Some(
            serde_json::from_slice(&session.values_of(answer)?).unwrap_or_default(),
        ))
    }

    /// The folders as they are listed, without messages, and perhaps without an INBOX.
    pub fn folders(&self) -> Result<MailInventory, CopyError> {
        let session = &mut self.account.doveadm()?;
        self.read_folders(session)?
            .with_links(|name| directory(session, name))
    }

    /// The folders, checked against a second listing.
    ///
    /// A missing INBOX is created first. dsync cannot mirror without one, Sieve scripts travel with it, and its place in
    /// the list shows that doveadm lists its namespace.
    pub fn checked_folders(&self) -> Result<MailInventory, CopyError> {
        let session = &mut self.account.doveadm()?;
        status(session, &[INBOX])?;
        let below_inbox = BELOW_INBOX.map(|pattern| status(session, &[pattern]));
        let inventory = self.read_folders(session)?;
        self.account.judge(inventory.inbox())?;
        for values in below_inbox {
            self.account.judge(inventory.check_listed(&values?))?;
        }
        Ok(inventory)
    }

    /// Refuses the user if the name of a directory is not in modified UTF-7. dsync would copy such a folder, but no other
    /// command opens it, so its copy would pass for foreign mail.
    pub fn check_names(&self) -> Result<(), CopyError> {
        const MISSING: &str = "Mailbox doesn't exist: ";
        let session = &mut self.account.doveadm()?;
        let answer = session.ask(&[&STATUS[..], &PERSONAL_FOLDERS].concat())?;
        for line in answer.lines_with(MISSING) {
            let (_, name) = line.split_once(MISSING).unwrap_or_default();
            let needs_encoding = !name.is_ascii() || name.contains('&');
            if !needs_encoding || Naming::Doveadm.is_excluded(name, &self.account.request.exclude) {
                continue;
            }
            // A deleted parent cannot be opened either.
            let listed = Vec::from_iter(column(&session.values(&[
                "mailbox list",
                "--",
                &format!("{name}*"),
            ])?));
            let mut endings = listed.iter().filter_map(|other| other.strip_prefix(name));
            if endings.clone().any(str::is_empty)
                && !endings.any(|ending| ending.starts_with(['/', '.']))
            {
                return Err(misnamed_folder(
                    self.account.backend,
                    name,
                    &directory(session, name)?,
                ));
            }
        }
        Ok(())
    }

    /// Refuses the user if different messages of a folder have one GUID, since dsync would give all the text of the
    /// first. mbox derives GUIDs from a few headers. `mail` needs its origins.
    pub fn check_guids(&self, mail: &MailInventory) -> Result<(), CopyError> {
        let session = &mut self.account.doveadm()?;
        for folder in mail.folders() {
            let guid = folder.guid.as_deref().unwrap_or_default();
            for uids in folder.duplicate_guids() {
                let mut texts = BTreeSet::new();
                for uid in &uids {
                    let text = session.values(&[
                        "fetch",
                        "--",
                        "text",
                        "mailbox-guid",
                        guid,
                        "uid",
                        &uid.to_string(),
                    ])?;
                    // An expunged message has none.
                    texts.extend(Some(text).filter(|text| !text.is_empty()));
                    if texts.len() > 1 {
                        return Err(CopyError::Refused(format!(
                            "folder {} at {} has different messages with one GUID (UIDs {}), which dsync would mix up: \
                             use --imapc, or move them into different folders",
                            shown(folder.name.as_bytes()),
                            self.account.backend,
                            first_few(&uids, ", ")
                        )));
                    }
                }
            }
        }
        Ok(())
    }

    fn read_folders(&self, session: &mut DoveadmSession<'_>) -> Result<MailInventory, CopyError> {
        let mut values = status(session, &PERSONAL_FOLDERS)?;
        for pattern in &self.patterns {
            values.extend(status(session, &[pattern])?);
        }
        self.account.judge(MailInventory::of_status(
            &values,
            &self.account.request.exclude,
        ))
    }

    /// This and the next methods return whether the backend has such properties at all.
    fn read_subscriptions(
        &self,
        session: &mut DoveadmSession<'_>,
        mail: &MailInventory,
        all: &mut Properties,
    ) -> Result<bool, CopyError> {
        let mut values = session.values(&["mailbox list", "-s"])?;
        for pattern in &self.patterns {
            values.extend(session.values(&["mailbox list", "-s", "--", pattern])?);
        }
        for name in column(&values) {
            all.subscribe(name, mail, &self.account.request.exclude);
        }
        Ok(true)
    }

    fn read_scripts(
        &self,
        session: &mut DoveadmSession<'_>,
        all: &mut Properties,
    ) -> Result<bool, CopyError> {
        let answer = session.ask(&["sieve list"])?;
        let has_no_storage = answer.status == "-NOTFOUND" || !answer.is_ok() && lacks_home(&answer);
        if answer.is_unknown_command() || has_no_storage {
            return Ok(false);
        }
        if answer.mentions("is no symlink") {
            all.insert(Property::ScriptFile, []);
        }
        for row in rows(&session.values_of(answer)?) {
            let [name, active] = self.account.judge(row)?;
            let text = single_value(&session.values(&["sieve get", "--", &name])?);
            if !active.is_empty() {
                all.insert(Property::ActiveScript, name.clone());
            }
            all.insert(Property::Script(name), text);
        }
        Ok(true)
    }

    fn read_acls(
        &self,
        session: &mut DoveadmSession<'_>,
        mail: &MailInventory,
        all: &mut Properties,
    ) -> Result<bool, CopyError> {
        for folder in mail.folders() {
            let answer = session.ask(&["acl get", "--", &folder.name])?;
            if answer.is_unknown_command() || answer.mentions("ACL not enabled") {
                return Ok(false);
            }
            self.account
                .judge(all.add_doveadm_acl(&folder.name, &session.values_of(answer)?))?;
        }
        Ok(true)
    }
}

/// Whether a command has failed because the userdb names no home directory, where it would store its data.
fn lacks_home(answer: &CommandAnswer) -> bool {
    [
        "no home directory",
        "home directory is not available",
        "Could not find storage root",
    ]
    .iter()
    .any(|words| answer.mentions(words))
}

fn read_metadata(
    session: &mut DoveadmSession<'_>,
    mail: &MailInventory,
    all: &mut Properties,
) -> Result<bool, CopyError> {
    for folder in mail.folders() {
        let answer = session.ask(&["mailbox metadata list", "-p", "--", &folder.name])?;
        if lacks_home(&answer) {
            return Ok(false);
        }
        let keys = Vec::from_iter(column(&session.values_of(answer)?));
        // Dovecot lists this key wherever it can store METADATA.
        if folder.name == INBOX && !keys.iter().any(|key| key == "/private/comment") {
            return Ok(false);
        }
        for key in keys {
            if let Some(property) = metadata_property(&folder.name, &key) {
                let values = session.values(&["mailbox metadata get", "--", &folder.name, &key])?;
                all.insert(property, single_value(&values));
            }
        }
    }
    Ok(true)
}

/// The status of the folders that fit.
fn status(session: &mut DoveadmSession<'_>, patterns: &[&str]) -> Result<Vec<u8>, CopyError> {
    status_values(session, &[&STATUS[..], patterns].concat())
}

/// Runs a `mailbox status`. A parent that cannot be selected is "not found", and the others are still shown.
pub(super) fn status_values(
    session: &mut DoveadmSession<'_>,
    command: &[&str],
) -> Result<Vec<u8>, CopyError> {
    let answer = session.ask(command)?;
    if answer.status == "-NOTFOUND" {
        return Ok(answer.values);
    }
    session.values_of(answer)
}

/// Where the backend looks for a folder. It resolves no links.
fn directory(session: &mut DoveadmSession<'_>, name: &str) -> Result<Vec<u8>, CopyError> {
    Ok(single_value(&session.values(&[
        "mailbox path",
        "-t",
        "dir",
        "--",
        name,
    ])?))
}

fn put_script(
    session: &mut DoveadmSession<'_>,
    name: &str,
    script: &[u8],
) -> Result<CommandAnswer, CopyError> {
    // A backend without Sieve would take the script's lines for commands.
    let listing = session.ask(&["sieve list"])?;
    if !listing.is_ok() {
        return Ok(listing);
    }
    session.ask_with_input(&["sieve put", "--", name], script)
}

/// Applies one correction. `None`: doveadm cannot set that.
fn correct(
    session: &mut DoveadmSession<'_>,
    correction: &Correction,
) -> Result<Option<CommandAnswer>, CopyError> {
    let wanted = correction.wanted.as_deref();
    let text = String::from_utf8_lossy(wanted.unwrap_or_default());
    let answer = match (&correction.property, wanted) {
        (Property::Subscription(name), Some(_)) => session.ask(&["mailbox subscribe", "--", name]),
        (Property::Subscription(name), None) => session.ask(&["mailbox unsubscribe", "--", name]),
        (Property::Script(name), Some(script)) => put_script(session, name, script),
        (Property::Script(name), None) => session.ask(&["sieve delete", "--", name]),
        (Property::ActiveScript, Some(_)) => session.ask(&["sieve activate", "--", &text]),
        (Property::ActiveScript, None) => session.ask(&["sieve deactivate"]),
        (Property::Acl { folder, identifier }, _) => {
            let removal = session.ask(&["acl delete", "--", folder, identifier])?;
            let words = ["acl set", "--", folder, identifier].into_iter();
            match text.is_empty() {
                true => Ok(removal),
                false => session.ask(&Vec::from_iter(words.chain(text.split(' ')))),
            }
        }
        (Property::Metadata { folder, entry }, Some(_)) => {
            session.ask(&["mailbox metadata set", "-s", "--", folder, entry, &text])
        }
        (Property::Metadata { folder, entry }, None) => {
            session.ask(&["mailbox metadata unset", "-s", "--", folder, entry])
        }
        (Property::ScriptFile | Property::Uidls, _) => return Ok(None),
    };
    answer.map(Some)
}

impl View for DoveadmView<'_> {
    fn outline(&self) -> Result<MailInventory, CopyError> {
        self.folders()
    }

    fn mail(&self, detail: Detail) -> Result<MailInventory, CopyError> {
        let session = &mut self.account.doveadm()?;
        let mut inventory = self.read_folders(session)?;
        self.account.judge(inventory.inbox())?;
        let fetch = ["fetch", "--", detail.fields()];
        let mut result =
            inventory.add_fetched(detail, &session.values(&[&fetch[..], &["all"]].concat())?);
        // Where a listed alias has the prefix `INBOX.`, Dovecot 2.3 opens the INBOX only by its name.
        for pattern in self.patterns.iter().map(String::as_str).chain([INBOX]) {
            if matches!(result, Err(InventoryError::Incomplete { .. })) {
                let values = session.values(&[&fetch[..], &["mailbox", pattern]].concat())?;
                result = inventory.add_fetched(detail, &values);
            }
        }
        self.account.judge(result)?;
        inventory.with_links(|name| directory(session, name))
    }

    fn properties(
        &self,
        mail: &MailInventory,
        kinds: &BTreeSet<DifferenceKind>,
    ) -> Result<Properties, CopyError> {
        let session = &mut self.account.doveadm()?;
        let mut all = Properties::default();
        for kind in kinds {
            let is_shown = match kind {
                DifferenceKind::Subscriptions => {
                    self.read_subscriptions(session, mail, &mut all)?
                }
                DifferenceKind::Sieve => self.read_scripts(session, &mut all)?,
                DifferenceKind::Acl => self.read_acls(session, mail, &mut all)?,
                DifferenceKind::Metadata => read_metadata(session, mail, &mut all)?,
                _ => false,
            };
            if is_shown {
                all.complete(*kind);
            }
        }
        Ok(all)
    }

    fn correct(&self, corrections: &[Correction]) -> Result<Vec<Rejection>, CopyError> {
        let session = &mut self.account.doveadm()?;
        let mut rejections = Vec::new();
        for correction in corrections {
            rejections.push(match correct(session, correction)? {
                Some(answer) => (!answer.is_ok()).then(|| answer.error()),
                None => Some("doveadm cannot set that".to_owned()),
            });
        }
        Ok(rejections)
    }

    /// doveadm compiles only what it stores. A probe that an interrupted step leaves is deleted by the next comparison.
    fn compile(&self, script: &[u8]) -> Result<Compilation, CopyError> {
        const REJECTIONS: [&str; 3] = [
            "parse failed",
            "validation failed",
            "code generation failed",
        ];
        let session = &mut self.account.doveadm()?;
        let answer = put_script(session, PROBE, script)?;
        Ok(if answer.is_ok() {
            session.values(&["sieve delete", "--", PROBE])?;
            Compilation::Succeeded
        } else if REJECTIONS.iter().any(|words| answer.mentions(words)) {
            Compilation::Rejected(answer.error().replace(&format!("{PROBE}: "), ""))
        } else {
            Compilation::Untried
        })
    }

    fn owners(&self, mail: &MailInventory) -> Result<BTreeSet<Sharer>, CopyError> {
        let request = self.account.request;
        let session = &mut self.account.doveadm()?;
        let listed = [
            session.values(&["mailbox list"])?,
            session.values(&["mailbox list", "-s"])?,
        ];
        let mut others = BTreeSet::from_iter(column(&listed.concat()));
        for folder in mail.folders() {
            others.remove(&folder.name);
        }
        let mut found = Vec::new();
        for name in others
            .iter()
            .filter(|name| !mail.naming().is_excluded(name, &request.exclude))
        {
            // A name that cannot be opened is a parent, or a stale subscription.
            found.push(session.ask(&[&STATUS[..], &[name]].concat())?.values);
        }
        // That has created the personal folders that the backend makes at their first use.
        let mail = self.read_folders(session)?;
        let mut owners = BTreeSet::new();
        for values in found {
            if let Some(name) = self.account.judge(mail.first_unknown(&values))? {
                let separator = if name.contains('/') { '/' } else { '.' };
                let (_, below_prefix) = name.split_once(separator).unwrap_or_default();
                owners.insert(Sharer::of_folder(
                    &name,
                    below_prefix,
                    separator,
                    self.account.name,
                ));
            }
        }
        Ok(owners)
    }

    fn has_account(&self, name: &str) -> Result<bool, CopyError> {
        Ok(self.look_up(name)?.is_some())
    }
}
