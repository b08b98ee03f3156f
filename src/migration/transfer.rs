//! The two passes from the source to one target.

use std::collections::BTreeSet;

use homing_wire::copy::{CopyMethod, CopyStatus, DifferenceKind, StartCopy};
use homing_wire::words::first_few;

use super::account::{Account, ClientView, DoveadmView, View, both};
use super::findings::{Findings, uncorrected};
use super::first_passes::TargetState;
use super::mirror::{Mirror, Scope, further_namespaces, top_level};
use super::{CopyError, home};
use crate::inventory::doveadm::Detail;
use crate::inventory::{Comparison, Difference, Folder, History, INBOX, MailInventory, Properties};

/// How often a mailbox is read whose answers do not fit each other. A user who works may delete mail between two of them.
const READINGS: usize = 3;

/// An account at the source and at one target.
pub(super) struct Transfer<'a> {
    request: &'a StartCopy,
    method: CopyMethod,
    /// The source's is used only for dsync, and neither for an operator's command.
    doveadm: [DoveadmView<'a>; 2],
    /// Source and target as a mail client sees them. `None`: there are no logins for migrations.
    clients: Option<[ClientView<'a>; 2]>,
}

impl<'a> Transfer<'a> {
    /// `accounts`: at the source and at the target.
    pub fn open(accounts: [Account<'a>; 2], method: CopyMethod) -> Result<Transfer<'a>, CopyError> {
        let clients = match accounts
            .iter()
            .all(|account| account.backend.login.is_some())
        {
            true => Some(both(accounts, ClientView::open)?),
            false => None,
        };
        if let Some([source, _]) = &clients
            && method == CopyMethod::Imapc
        {
            source.settle_uids()?;
        }
        let doveadm = [0, 1].map(|side| {
            DoveadmView::new(
                accounts[side],
                clients.as_ref().map(|views| &views[side].namespaces),
            )
        });
        Ok(Transfer {
            request: accounts[0].request,
            method,
            doveadm,
            clients,
        })
    }

    /// The source and the target, in the view that the copy itself has.
    fn views(&self) -> [&dyn View; 2] {
        match &self.clients {
            Some([source, target]) if self.method != CopyMethod::Dsync => [source, target],
            _ => [&self.doveadm[0], &self.doveadm[1]],
        }
    }

    /// `with_uidls`: imapc also reads by POP3, which only new mail in the INBOX needs.
    fn mirror(&self, with_uidls: bool) -> Result<Mirror<'_>, CopyError> {
        match &self.clients {
            Some(clients) if self.method == CopyMethod::Imapc => {
                Mirror::by_imapc(clients, &self.doveadm[1], with_uidls)
            }
            _ => Mirror::by_dsync(&self.doveadm),
        }
    }

    /// Tries each login, and with imapc copies the INBOX.
    pub fn trial(&self) -> Result<(), CopyError> {
        let Some(clients) = &self.clients else {
            return Ok(());
        };
        clients[0].account.allows_pop3()?;
        let kinds = BTreeSet::from([DifferenceKind::Sieve, DifferenceKind::Uidls]);
        both(clients.each_ref(), |view| {
            view.properties(&MailInventory::default(), &kinds)
        })?;
        if self.method == CopyMethod::Imapc {
            let mirror = self.mirror(true)?;
            self.prepare(&mirror)?;
            mirror.probe_imapc()?;
            mirror.run(Scope::Inbox, &[])?;
        }
        Ok(())
    }

    /// Copies while the user works. What the user changes meanwhile is left to the last pass.
    ///
    /// A folder with altered messages is copied once more, since an earlier copy may be at fault. If that does not help,
    /// the user fails here, and is never suspended.
    pub fn first_pass(&self) -> Result<TargetState, CopyError> {
        let mirror = self.mirror(true)?;
        let before = self.prepare(&mirror)?;
        let was_empty = self.doveadm[1].folders()?.message_count() == 0;
        let uidls = self.uidls(0);
        let mut state = self.mirror_in_use(&mirror, &before)?;
        let mut findings = self.altered_messages(&uidls)?;
        let damaged = findings.damaged(self.request);
        let is_futile = was_empty && findings.has_other_size(self.request);
        if !damaged.is_empty() && !is_futile {
            let before = self.refuse_foreign_mail(History::after_mirror_of(&before))?;
            discard_damaged(&mirror, &damaged)?;
            state = self.mirror_in_use(&mirror, &before)?;
            findings = self.altered_messages(&uidls)?;
        }
        findings.verdict(self.request)?;
        Ok(TargetState {
            has_compared: true,
            ..state
        })
    }

    /// Compares what the user cannot change. That also fills Dovecot's caches of sizes and dates, which could take
    /// minutes during the suspension. `uidls`: those of the source before the mirror.
    fn altered_messages(&self, uidls: &Properties) -> Result<Findings, CopyError> {
        let [original, copy] = repeated(|| both(self.views(), |view| view.mail(Detail::States)))?;
        let mut altered = Comparison::new(&original, &copy).altered_messages();
        let by_pop3 = self.uidls(1).altered_uidls(uidls, &self.uidls(0));
        altered.extend(by_pop3.map(|difference| uncorrected(difference, self.method)));
        Ok(Findings::of(altered))
    }

    /// The UIDLs of one side, if POP3 shows them now. The user's own session may hold the lock, so only the last pass
    /// insists on them.
    fn uidls(&self, side: usize) -> Properties {
        let kinds = BTreeSet::from([DifferenceKind::Uidls]);
        let view = self.clients.as_ref().map(|views| &views[side]);
        view.and_then(|view| view.properties(&MailInventory::default(), &kinds).ok())
            .unwrap_or_default()
    }

    /// Mirrors an account whose user works. `before`: what the source had at the check for foreign mail.
    fn mirror_in_use(
        &self,
        mirror: &Mirror<'_>,
        before: &MailInventory,
    ) -> Result<TargetState, CopyError> {
        let tier = self.doveadm[0].account.caller.tier;
        tier.show_progress(|status| status.total_messages = before.message_count());
        let apart = match self.method {
            CopyMethod::Dsync => self.mirror_all_namespaces(mirror, before)?,
            _ => mirror.run(Scope::All, &[]).map(|()| Vec::new())?,
        };
        // The last pass trusts this digest, and the target may have got mail by another way meanwhile.
        let folders = self.doveadm[1].folders()?;
        tier.show_progress(|status| status.messages = folders.message_count());
        self.refuse_foreign_mail(History::after_mirror_of(before))?;
        Ok(TargetState {
            digest: folders.state(),
            apart,
            unused: (before.folders().iter())
                .filter(|folder| folder.is_unused())
                .filter_map(|folder| folder.guid.clone())
                .collect(),
            messages: folders.message_count(),
            has_compared: false,
        })
    }

    /// Copies the rest while the user is suspended, and compares.
    pub fn last_pass(&self, state: &TargetState) -> Result<CopyStatus, CopyError> {
        let findings = match self.method {
            CopyMethod::Command => self.compare()?,
            CopyMethod::Dsync | CopyMethod::Imapc => self.mirror_until_equal(state)?,
        };
        let mut status = findings.verdict(self.request)?;
        status.method = Some(self.method);
        if self.method != CopyMethod::Dsync {
            status.not_compared.push(
                "special-use marks of folders, and filters that ManageSieve does not show"
                    .to_owned(),
            );
        }
        status.not_compared.push(match self.clients {
            Some(_) => "any namespace that is both hidden and unlisted".to_owned(),
            None => "any namespace with list = no (Homing has no IMAP login: set migration_password_file)".to_owned(),
        });
        Ok(status)
    }

    /// Each round is more thorough and slower than the one before.
    fn mirror_until_equal(&self, state: &TargetState) -> Result<Findings, CopyError> {
        let checked_copy = self.mirror_changes(state)?;
        let mut findings = self.compare()?;
        for discards in [false, true] {
            let due = match discards {
                false => findings.due_for_mirror(),
                true if state.has_compared && findings.has_other_size(self.request) => break,
                true => findings.damaged(self.request),
            };
            // Only a full mirror brings the edit of a script that no comparison can see.
            if due.is_empty() && (discards || !findings.has_script_file()) {
                continue;
            }
            if due
                .iter()
                .any(|difference| difference.kind != DifferenceKind::Flags)
            {
                self.refuse_foreign_mail(History {
                    checked_copy: Some(&checked_copy),
                    sizes_may_differ: true,
                    ..History::default()
                })?;
            }
            let mirror = self.mirror(true)?;
            if discards {
                discard_damaged(&mirror, &due)?;
            }
            self.mirror_account(
                &mirror,
                &self.views()[0].outline()?,
                Scope::All,
                &state.apart,
            )?;
            for folder in BTreeSet::from_iter(
                due.iter()
                    .filter_map(|difference| difference.folder.as_ref()),
            ) {
                mirror.run_folder(folder)?;
            }
            findings = self.compare()?;
        }
        Ok(findings)
    }

    /// The quick mirror of the last pass. Returns the target's folders before it, which had no foreign mail.
    fn mirror_changes(&self, state: &TargetState) -> Result<MailInventory, CopyError> {
        let [original, copy] = both([self.views()[0], &self.doveadm[1]], View::outline)?;
        let inboxes = original.inbox().ok().zip(copy.inbox().ok());
        // A source that has lost its storage shows a new INBOX, and the mirror would delete the only good copy.
        let inboxes = inboxes.filter(|(original, copy)| copy.mirrors(original));
        let has_new_mail =
            inboxes.is_none_or(|(original, copy)| original.uid_next != copy.uid_next);
        let mirror = self.mirror(has_new_mail)?;
        if inboxes.is_none() || copy.state() != state.digest {
            self.prepare(&mirror)?;
        }
        // The comparison would take these for folders that the target has created by itself.
        for folder in Comparison::new(&original, &copy).surplus() {
            if folder
                .guid
                .as_ref()
                .is_some_and(|guid| state.unused.contains(guid))
            {
                mirror.delete_if_empty(&folder.name)?;
            }
        }
        self.mirror_account(&mirror, &original, Scope::Changed, &state.apart)?;
        Ok(copy)
    }

    /// dsync crashes on some trees of renamed and deleted folders. As long as it can mirror the INBOX alone, the later
    /// steps mirror each folder that still differs.
    fn mirror_account(
        &self,
        mirror: &Mirror<'_>,
        original: &MailInventory,
        scope: Scope,
        apart: &[String],
    ) -> Result<(), CopyError> {
        let links = mirror.run_links(original)?;
        let error = match mirror.run(scope, &[apart, &links].concat()) {
            Err(error) if self.method == CopyMethod::Dsync => error,
            result => return result,
        };
        match original.inbox().ok().and_then(Folder::id) {
            Some(inbox) => mirror.run_folder(&inbox).map_err(|_| error),
            None => Err(error),
        }
    }

    fn compare(&self) -> Result<Findings, CopyError> {
        let mut findings = Findings::default();
        findings.compare(self.views(), self.method)?;
        if let Some([source, target]) = &self.clients
            && self.method == CopyMethod::Dsync
            && findings.unaccepted(self.request).next().is_none()
        {
            findings.compare([source, target], self.method)?;
        }
        Ok(findings)
    }

    /// Refuses a target with mail of its own, and makes its INBOX fit the source's. Returns what the source has.
    fn prepare(&self, mirror: &Mirror<'_>) -> Result<MailInventory, CopyError> {
        if self.method == CopyMethod::Dsync {
            repeated(|| self.doveadm[0].checked_folders())?;
            self.doveadm[0].check_names()?;
        }
        let copy = self.doveadm[1].checked_folders()?;
        let original = self.refuse_foreign_mail(History {
            sizes_may_differ: self.request.accept.contains(&DifferenceKind::Sizes),
            ..History::default()
        })?;
        if self.method == CopyMethod::Dsync {
            self.doveadm[0].check_guids(&original)?;
        }
        if copy.inbox().is_ok_and(|inbox| inbox.is_unused()) {
            mirror.adopt_inbox(&original)?;
        }
        Ok(original)
    }

    /// Fails if the target has mail that the source never had. Returns what the source has.
    fn refuse_foreign_mail(&self, history: History<'_>) -> Result<MailInventory, CopyError> {
        if self.request.overwrite {
            return repeated(|| self.views()[0].mail(Detail::Origins));
        }
        let [original, copy] = repeated(|| both(self.views(), |view| view.mail(Detail::Origins)))?;
        let [source, target] = self.doveadm.each_ref().map(|view| view.account);
        let comparison = Comparison::new(&original, &copy);
        let history = History {
            left: home::last_migration(source),
            ..history
        };
        let mut foreign = comparison.foreign_mail(history);
        let of_any_size = History {
            sizes_may_differ: true,
            ..history
        };
        if self.method == CopyMethod::Imapc
            && self.doveadm[1].folders()?.message_count() > copy.message_count()
        {
            foreign.push("in folders that IMAP does not show".to_owned());
        } else if !foreign.is_empty() && comparison.foreign_mail(of_any_size).is_empty() {
            let altered = comparison.altered_messages();
            let texts = Vec::from_iter(altered.iter().map(|difference| &difference.text));
            return Err(CopyError::Refused(format!(
                "{} has mail that differs from that of {} ({}), as an earlier copy of odd line ends does: check it, \
                 and use --accept sizes to keep it, or --overwrite to copy it again",
                target.backend,
                source.backend,
                first_few(&texts, "; ")
            )));
        }
        match foreign.is_empty() {
            true => Ok(original),
            false => Err(CopyError::Refused(format!(
                "{} has mail that {} never had ({}): merge or remove it, or use --overwrite to delete it",
                target.backend,
                source.backend,
                first_few(&foreign, "; ")
            ))),
        }
    }

    /// Mirrors the account, and then each folder that the source had `before`, and that is still behind. dsync copies only
    /// one namespace, and doveadm does not tell to which a folder belongs. Returns patterns for the further ones.
    fn mirror_all_namespaces(
        &self,
        mirror: &Mirror<'_>,
        before: &MailInventory,
    ) -> Result<Vec<String>, CopyError> {
        let patterns = |roots: &BTreeSet<&str>| {
            Vec::from_iter(
                roots
                    .iter()
                    .flat_map(|root| [format!("{root}/*"), format!("{root}.*")]),
            )
        };
        let names = before
            .folders()
            .iter()
            .filter_map(|folder| top_level(&folder.name));
        let mut roots =
            BTreeSet::from_iter(further_namespaces(&self.doveadm[1], names)?.into_keys());
        self.mirror_account(mirror, before, Scope::All, &patterns(&roots))?;

        let [original, copy] = both(self.doveadm.each_ref(), DoveadmView::folders)?;
        let known = BTreeSet::from_iter(before.folders().iter().map(|folder| &folder.guid));
        let comparison = Comparison::new(&original, &copy);
        let missing = comparison
            .missing()
            .iter()
            .filter(|folder| known.contains(&folder.guid));
        roots.extend(missing.filter_map(|folder| top_level(&folder.name)));
        let outdated = comparison
            .outdated()
            .filter(|folder| known.contains(&folder.guid));
        // The last pass brings the INBOX's new mail, after a check for foreign mail.
        for folder in outdated
            .filter(|folder| folder.name != INBOX)
            .filter_map(Folder::id)
        {
            mirror.run_folder(&folder)?;
        }
        Ok(patterns(&roots))
    }
}

/// Empties the folders of the target in which only another copy can remove these differences.
fn discard_damaged(mirror: &Mirror<'_>, differences: &[&Difference]) -> Result<(), CopyError> {
    let damaged = differences
        .iter()
        .filter_map(|difference| difference.damaged.as_ref());
    BTreeSet::from_iter(damaged)
        .into_iter()
        .try_for_each(|folder| mirror.discard(folder))
}

/// Reads again after an error, up to [`READINGS`] times in all.
pub(super) fn repeated<T>(read: impl Fn() -> Result<T, CopyError>) -> Result<T, CopyError> {
    (1..READINGS).fold(read(), |result, _| result.or_else(|_| read()))
}
