//! Reads and corrects an account by IMAP, POP3 and ManageSieve. Reading changes no flag.

use std::collections::BTreeSet;

use homing_mail::Protocol;
use homing_wire::copy::DifferenceKind;

use super::mail_session::{LoginFailure, MailSession};
use super::maildir_faults::misnamed_folder;
use super::{Account, Compilation, Rejection, View};
use crate::CopyError;
use crate::inventory::doveadm::Detail;
use crate::inventory::imap::{self, Namespaces};
use crate::inventory::{
    Correction, Folder, INBOX, InventoryError, MailInventory, Properties, Property, Sharer,
};
use crate::mailbox_client::{Reply, Value, quoted};

/// An account as the user's clients see it.
pub(crate) struct ClientView<'a> {
    pub account: Account<'a>,
    pub namespaces: Namespaces,
    /// The IMAP port has TLS.
    pub has_tls: bool,
    /// The server's capabilities, in upper case.
    capabilities: BTreeSet<String>,
}

impl<'a> ClientView<'a> {
    /// Logs in, and fails unless the login has the owner's view.
    pub fn open(account: Account<'a>) -> Result<ClientView<'a>, CopyError> {
        let mut session = account.log_in(Protocol::Imap)?;
        let offer = session.expect(&[b"CAPABILITY"])?;
        let words = offer.untagged("CAPABILITY").flatten().flatten();
        let capabilities =
            BTreeSet::from_iter(words.filter_map(|word| Some(word.text()?.to_ascii_uppercase())));
        let namespace = match capabilities.contains("NAMESPACE") {
            true => session.expect(&[b"NAMESPACE"])?,
            false => Reply::default(),
        };
        let root = session.ask(&[br#"LIST "" """#])?;
        account.prove_owners_view(&mut session, capabilities.contains("ACL"))?;
        let has_tls = session.has_tls();
        session.log_out();
        Ok(ClientView {
            account,
            namespaces: account.judge(Namespaces::of(&namespace, &root))?,
            has_tls,
            capabilities,
        })
    }

    /// Builds a folder from the reply to EXAMINE. Courier tells UIDNEXT only by STATUS.
    fn examined(
        &self,
        session: &mut MailSession<'_>,
        name: &str,
        reply: &Reply,
    ) -> Result<Folder, CopyError> {
        let mut folder = self
            .account
            .judge(Folder::examined(name.to_owned(), reply))?;
        if folder.uid_next.is_none() {
            folder.uid_next =
                imap::uid_next(&session.ask(&[b"STATUS", &quoted(name), b"(UIDNEXT)"])?);
        }
        Ok(folder)
    }

    /// Selects the folders that Courier has never opened. Until then their UIDVALIDITY is the present time.
    ///
    /// SELECT clears only `\Recent`. EXAMINE leaves each folder again, since CLOSE would expunge `\Deleted` mail.
    pub fn settle_uids(&self) -> Result<(), CopyError> {
        let mut session = self.account.log_in(Protocol::Imap)?;
        if session
            .expect(&[b"EXAMINE INBOX"])?
            .code("UIDNEXT")
            .is_none()
        {
            for name in self.personal_folders(&mut session)?.iter().map(quoted) {
                if imap::seems_never_selected(&session.ask(&[b"EXAMINE", &name])?) {
                    session.ask(&[b"SELECT", &name])?;
                    session.ask(&[b"EXAMINE", &name])?;
                }
            }
        }
        session.log_out();
        Ok(())
    }

    /// The names at the top of the personal folders that have children. Fails if imapc would miss a folder.
    pub fn top_levels(&self) -> Result<BTreeSet<String>, CopyError> {
        let mut session = self.account.log_in(Protocol::Imap)?;
        let names = self.personal_folders(&mut session)?;
        let listed = self
            .account
            .judge(imap::selectable(&session.expect(&[br#"LIST "" "*""#])?))?;
        session.log_out();
        if let Some(name) = names.difference(&BTreeSet::from_iter(listed)).next() {
            return Err(CopyError::Refused(format!(
                "imapc cannot find folder {} at {}: its namespace needs list = children",
                self.namespaces.naming().shown(name),
                self.account.backend
            )));
        }
        let main = self.namespaces.main();
        let top_level = |name: &String| {
            let start = if name.starts_with(&main.prefix) {
                main.prefix.len()
            } else {
                0
            };
            Some(name[..start + name[start..].find(main.separator)?].to_owned())
        };
        Ok(names.iter().filter_map(top_level).collect())
    }

    fn personal_folders(
        &self,
        session: &mut MailSession<'_>,
    ) -> Result<BTreeSet<String>, CopyError> {
        let mut names = self.list(session, "LIST", imap::selectable)?;
        names.retain(|name| self.namespaces.containing(name).is_personal);
        Ok(names)
    }

    /// The names of LIST or LSUB that the operator has not left out. A namespace with `list = no` needs its prefix.
    fn list(
        &self,
        session: &mut MailSession<'_>,
        command: &str,
        read: fn(&Reply) -> Result<Vec<String>, InventoryError>,
    ) -> Result<BTreeSet<String>, CopyError> {
        let prefixes = self
            .namespaces
            .all()
            .iter()
            .map(|namespace| &*namespace.prefix);
        let mut names = BTreeSet::new();
        for prefix in BTreeSet::from_iter(prefixes.chain([""])) {
            let reply = session.expect(&[
                command.as_bytes(),
                &quoted(""),
                &quoted(format!("{prefix}*")),
            ])?;
            names.extend(self.account.judge(read(&reply))?);
        }
        let naming = self.namespaces.naming();
        names.retain(|name| !naming.is_excluded(name, &self.account.request.exclude));
        Ok(names)
    }

    fn read_imap_properties(
        &self,
        mail: &MailInventory,
        kinds: &BTreeSet<DifferenceKind>,
        all: &mut Properties,
    ) -> Result<(), CopyError> {
        let request = self.account.request;
        let mut session = self.account.log_in(Protocol::Imap)?;
        let folders = || mail.folders().iter().map(|folder| &*folder.name);
        if kinds.contains(&DifferenceKind::Subscriptions) {
            for name in self.list(&mut session, "LSUB", imap::subscribed)? {
                all.subscribe(name, mail, &request.exclude);
            }
            all.complete(DifferenceKind::Subscriptions);
        }
        if kinds.contains(&DifferenceKind::Acl) && self.capabilities.contains("ACL") {
            let mut is_whole = true;
            for folder in folders() {
                // A site may deny its users the right to administer a folder.
                let reply = session.ask(&[b"GETACL", &quoted(folder)])?;
                is_whole &= reply.is_ok;
                if reply.is_ok {
                    self.account
                        .judge(all.add_imap_acl(folder, self.account.name, &reply))?;
                }
            }
            if is_whole {
                all.complete(DifferenceKind::Acl);
            }
        }
        if kinds.contains(&DifferenceKind::Metadata) && self.capabilities.contains("METADATA") {
            for folder in folders().chain([""]) {
                let reply = session.expect(&[
                    b"GETMETADATA (DEPTH infinity)",
                    &quoted(folder),
                    b"(/private /shared)",
                ])?;
                self.account.judge(all.add_imap_metadata(folder, &reply))?;
            }
            // Dovecot finds the entries of the server only below a longer name.
            let reply = session.ask(&[br#"GETMETADATA (DEPTH infinity) "" (/private/comment /private/vendor /shared/vendor)"#])?;
            self.account.judge(all.add_imap_metadata("", &reply))?;
            all.complete(DifferenceKind::Metadata);
        }
        session.log_out();
        Ok(())
    }

    fn read_scripts(
        &self,
        session: &mut MailSession<'_>,
        all: &mut Properties,
    ) -> Result<(), CopyError> {
        let first_value = |response: Option<&Vec<u8>>| {
            let values = response
                .and_then(|response| Value::parse(response))
                .unwrap_or_default();
            let first = values.first().and_then(Value::bytes).map(<[u8]>::to_vec);
            self.account
                .judge(first.ok_or(InventoryError::Malformed))
                .map(|first| (first, values.len() > 1))
        };
        for response in &session.expect(&[b"LISTSCRIPTS"])?.responses {
            let (name, is_active) = first_value(Some(response))?;
            let (text, _) = first_value(
                session
                    .expect(&[b"GETSCRIPT", &quoted(&name)])?
                    .responses
                    .first(),
            )?;
            all.insert(
                Property::Script(String::from_utf8_lossy(&name).into_owned()),
                text,
            );
            if is_active {
                all.insert(Property::ActiveScript, name);
            }
        }
        Ok(())
    }

    /// A session for POP3 or ManageSieve. `None`: the old backend has no such service, or there is no login and the
    /// operator accepts differences of this kind.
    fn optional_session(
        &self,
        protocol: Protocol,
        kind: DifferenceKind,
    ) -> Result<Option<MailSession<'a>>, CopyError> {
        let request = self.account.request;
        if request.unserved.contains(&kind) {
            return Ok(None);
        }
        match self.account.log_in(protocol) {
            Ok(session) => Ok(Some(session)),
            Err(LoginFailure::NoService(_) | LoginFailure::Rejected(_))
                if request.accept.contains(&kind) =>
            {
                Ok(None)
            }
            Err(failure) => Err(CopyError::from(failure).with_remedy(&format!(
                "Homing needs that login to compare, unless you use --accept {}",
                kind.name()
            ))),
        }
    }
}

/// The protocol and the command of a correction. `None`: a client cannot make it. Rights mean other things at each server.
fn command(correction: &Correction) -> Option<(Protocol, Vec<Vec<u8>>)> {
    use Protocol::{Imap, ManageSieve};
    let wanted = correction.wanted.as_ref().map(quoted);
    Some(match (&correction.property, wanted) {
        (Property::Subscription(name), Some(_)) => (Imap, vec!["SUBSCRIBE".into(), quoted(name)]),
        (Property::Subscription(name), None) => (Imap, vec!["UNSUBSCRIBE".into(), quoted(name)]),
        (Property::Script(name), Some(text)) => {
            (ManageSieve, vec!["PUTSCRIPT".into(), quoted(name), text])
        }
        (Property::Script(name), None) => (ManageSieve, vec!["DELETESCRIPT".into(), quoted(name)]),
        (Property::ActiveScript, name) => (
            ManageSieve,
            vec!["SETACTIVE".into(), name.unwrap_or_else(|| quoted(""))],
        ),
        (Property::Metadata { folder, entry }, value) => {
            let value = value.unwrap_or_else(|| "NIL".into());
            let pair = [b"(", &quoted(entry)[..], b" ", &value, b")"].concat();
            (Imap, vec!["SETMETADATA".into(), quoted(folder), pair])
        }
        (Property::Acl { folder, identifier }, None) => (
            Imap,
            vec!["DELETEACL".into(), quoted(folder), quoted(identifier)],
        ),
        (Property::Acl { .. } | Property::ScriptFile | Property::Uidls, _) => return None,
    })
}

impl View for ClientView<'_> {
    fn outline(&self) -> Result<MailInventory, CopyError> {
        let mut session = self.account.log_in(Protocol::Imap)?;
        let reply = session.expect(&[b"EXAMINE INBOX"])?;
        let inbox = self.examined(&mut session, INBOX, &reply)?;
        session.log_out();
        Ok(MailInventory::of_folder(inbox))
    }

    fn mail(&self, _: Detail) -> Result<MailInventory, CopyError> {
        let mut session = self.account.log_in(Protocol::Imap)?;
        let mut folders = Vec::new();
        let names = self.personal_folders(&mut session)?;
        for name in &names {
            let examine = [b"EXAMINE", &quoted(name)[..]];
            let reply = session.ask(&examine)?;
            // Dovecot lists a deleted parent in a Maildir without \Noselect.
            if !reply.is_ok && reply.status.contains("doesn't exist") {
                let namespace = self.namespaces.containing(name);
                let below = format!("{name}{}", namespace.separator);
                if names.iter().any(|other| other.starts_with(&below)) {
                    continue;
                }
                if name.contains('&') {
                    let relative = name.strip_prefix(&namespace.prefix).unwrap_or(name);
                    let directory = format!(".{}", relative.replace(namespace.separator, "."));
                    let name = self.namespaces.naming().decoded(name);
                    return Err(misnamed_folder(
                        self.account.backend,
                        &name,
                        directory.as_bytes(),
                    ));
                }
                // After a mirror by imapc the target may list the root of an empty namespace so. If the source has such a
                // folder, the comparison reports it as missing.
                if self.account.backend.id != self.account.request.from {
                    continue;
                }
            }
            let reply = session.require(&examine, reply)?;
            let mut folder = self.examined(&mut session, name, &reply)?;
            if !folder.is_empty() {
                let reply = session.expect(&[imap::FETCH.as_bytes()])?;
                self.account.judge(folder.add_fetched(&reply))?;
            }
            folders.push(folder);
        }
        session.log_out();
        self.account
            .judge(MailInventory::of_examined(&self.namespaces, folders))
    }

    fn properties(
        &self,
        mail: &MailInventory,
        kinds: &BTreeSet<DifferenceKind>,
    ) -> Result<Properties, CopyError> {
        use DifferenceKind::{Sieve, Uidls};
        let mut all = Properties::default();
        if kinds.iter().any(|kind| !matches!(kind, Sieve | Uidls)) {
            self.read_imap_properties(mail, kinds, &mut all)?;
        }
        if kinds.contains(&Sieve)
            && let Some(mut session) = self.optional_session(Protocol::ManageSieve, Sieve)?
        {
            self.read_scripts(&mut session, &mut all)?;
            all.complete(Sieve);
            session.log_out();
        }
        if kinds.contains(&Uidls)
            && let Some(mut session) = self.optional_session(Protocol::Pop3, Uidls)?
        {
            all.add_uidls(&session.expect(&[b"UIDL"])?.responses);
            all.complete(Uidls);
            session.log_out();
        }
        Ok(all)
    }

    fn correct(&self, corrections: &[Correction]) -> Result<Vec<Rejection>, CopyError> {
        let mut rejections =
            vec![Some("Homing does not copy that by IMAP".to_owned()); corrections.len()];
        for protocol in [Protocol::Imap, Protocol::ManageSieve] {
            let mut due = Vec::new();
            for (correction, rejection) in corrections.iter().zip(&mut rejections) {
                // A server without the command would take the lines of a literal for commands.
                if correction.difference.kind == DifferenceKind::Metadata
                    && !self.capabilities.contains("METADATA")
                {
                    *rejection = Some("the backend has no METADATA".to_owned());
                } else if let Some((_, words)) =
                    command(correction).filter(|(own, _)| *own == protocol)
                {
                    due.push((words, rejection));
                }
            }
            let session = match protocol {
                _ if due.is_empty() => None,
                Protocol::Imap => Some(self.account.log_in(protocol)?),
                _ => self.optional_session(protocol, DifferenceKind::Sieve)?,
            };
            let Some(mut session) = session else {
                continue;
            };
            for (words, rejection) in due {
                let reply = session.ask(&Vec::from_iter(words.iter().map(Vec::as_slice)))?;
                *rejection = (!reply.is_ok).then_some(reply.status);
            }
            session.log_out();
        }
        Ok(rejections)
    }

    fn compile(&self, script: &[u8]) -> Result<Compilation, CopyError> {
        let Some(mut session) =
            self.optional_session(Protocol::ManageSieve, DifferenceKind::Sieve)?
        else {
            return Ok(Compilation::Untried);
        };
        let mut check = |script: &[u8]| session.ask(&[b"CHECKSCRIPT", &quoted(script)]);
        // A server without the command would reject any script, and take the lines of a literal for commands.
        let reply = check(b"keep;")?.is_ok.then(|| check(script)).transpose()?;
        session.log_out();
        Ok(match reply {
            Some(reply) if reply.is_ok => Compilation::Succeeded,
            Some(reply) => Compilation::Rejected(reply.status),
            None => Compilation::Untried,
        })
    }

    fn owners(&self, mail: &MailInventory) -> Result<BTreeSet<Sharer>, CopyError> {
        let mut session = self.account.log_in(Protocol::Imap)?;
        let names = self.list(&mut session, "LIST", imap::selectable)?;
        session.log_out();
        let owner = |name: &String| {
            let namespace = Some(self.namespaces.containing(name))
                .filter(|namespace| !namespace.is_personal)?;
            let below_prefix = name.strip_prefix(&namespace.prefix).unwrap_or_default();
            let [name, below_prefix] = [name, below_prefix].map(|text| mail.naming().decoded(text));
            Some(Sharer::of_folder(
                &name,
                &below_prefix,
                namespace.separator,
                self.account.name,
            ))
        };
        Ok(names.iter().filter_map(owner).collect())
    }

    fn has_account(&self, name: &str) -> Result<bool, CopyError> {
        self.account.opens_inbox_of(name)
    }
}
