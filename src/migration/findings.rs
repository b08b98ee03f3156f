//! Compares an account with its copy, corrects what no mirror does, and gives the verdict.

use std::collections::{BTreeMap, BTreeSet};

use homing_mail::shown;
use homing_wire::copy::DifferenceKind::{self, Acl, Metadata, Sieve, Subscriptions, Uidls};
use homing_wire::copy::{AcceptedDifference, CopyMethod, CopyStatus, StartCopy};
use homing_wire::words::first_few;

use super::CopyError;
use super::account::{Compilation, View, both};
use super::sieve;
use crate::inventory::doveadm::Detail;
use crate::inventory::{Comparison, Correction, Difference, Properties, Property};

/// Each kind of properties, and the words for a run that has not seen it.
const PROPERTIES: [(DifferenceKind, &str); 5] = [
    (
        Uidls,
        "POP3 UIDLs (Homing has no POP3 login at the old backend)",
    ),
    (Subscriptions, "subscriptions (the old backend shows none)"),
    (
        Sieve,
        "Sieve scripts (the old backend offers no access to them)",
    ),
    (Acl, "ACLs (the old backend offers no access to them)"),
    (
        Metadata,
        "METADATA (the old backend offers no access to it)",
    ),
];
const OLD_NAMES: &str =
    "where Sieve files mail (a script names a folder by the old prefix or separator): correct it";
const SCRIPT_FILE: &str = "the text of an active Sieve script that is a plain file (dsync keeps the newer one), and whether it compiles";
const UNTRIED_SCRIPT: &str =
    "whether the active Sieve script compiles (the new backend has not let Homing try it)";
/// `--accept messages` would migrate the user without the folder's mail.
const WHOLE_FOLDER: &str = "A whole folder is missing: remove the cause, or leave out a folder that links to \
    another with --exclude";
/// Most folders that a status names for accepted differences, since users create folders.
const MAX_ACCEPTED: usize = 1000;

/// The result of one comparison, by all views.
#[derive(Default)]
pub(super) struct Findings {
    differences: Vec<Difference>,
    /// Where the differences of the latest view begin.
    latest_view: usize,
    /// The kinds of properties that some view has shown at the source.
    seen: BTreeSet<DifferenceKind>,
    messages: u64,
    /// Further things that were not compared.
    gaps: BTreeSet<&'static str>,
    /// The target has judged the active Sieve script.
    has_tried_script: bool,
}

impl Findings {
    /// The result of a comparison that has looked only for these differences.
    pub fn of(differences: Vec<Difference>) -> Findings {
        Findings {
            differences,
            ..Findings::default()
        }
    }

    /// Compares by one more view of the source and of the target.
    pub fn compare(&mut self, views: [&dyn View; 2], method: CopyMethod) -> Result<(), CopyError> {
        self.latest_view = self.differences.len();
        let mut kinds = BTreeSet::from(PROPERTIES.map(|(kind, _)| kind));
        // IMAP shows less of an ACL than doveadm, and cannot always tell a global one.
        kinds.retain(|kind| *kind != Acl || !self.seen.contains(kind));
        let [(original, wanted), (copy, found)] = both(views, |view| {
            let mail = view.mail(Detail::States)?;
            let properties = view.properties(&mail, &kinds)?;
            Ok((mail, properties))
        })?;
        let comparison = Comparison::new(&original, &copy);
        self.differences.extend(comparison.differences());
        self.gaps.extend(
            wanted
                .contains(&Property::ScriptFile)
                .then_some(SCRIPT_FILE),
        );
        self.gaps.extend(
            comparison
                .has_script_with_old_name(&wanted)
                .then_some(OLD_NAMES),
        );
        self.seen.extend(wanted.seen());
        self.messages = self.messages.max(copy.message_count());

        // An operator's command may have converted the scripts on purpose.
        let may_correct = |correction: &Correction| match correction.difference.kind {
            Uidls => false,
            Sieve if sieve::is_left_by_probe(correction, &found) => true,
            kind => kind == Subscriptions || method != CopyMethod::Command,
        };
        let all = comparison.corrections(&wanted, &found).into_iter();
        let (tried, left): (Vec<_>, Vec<_>) = all.partition(may_correct);
        self.differences.extend(
            left.into_iter()
                .map(|correction| uncorrected(correction.difference, method)),
        );
        let [_, target] = views;
        if !tried.is_empty() {
            self.correct(target, &tried, &comparison, &wanted)?;
        }
        // A script that Homing has stored or activated was compiled for that.
        match wanted.active_script() {
            Some((name, text)) if found.active_script() == Some((name, text)) => {
                self.try_script(target, name, text)
            }
            _ => Ok(()),
        }
    }

    /// dsync copies a script without compiling it, and one that does not compile filters nothing.
    fn try_script(&mut self, target: &dyn View, name: &[u8], text: &[u8]) -> Result<(), CopyError> {
        // ManageSieve rejects an empty script, although it is valid.
        if self.has_tried_script || text.is_empty() {
            return Ok(());
        }
        match sieve::compile(target, name, text)? {
            Compilation::Succeeded => {}
            Compilation::Rejected(why) => {
                let text = format!(
                    "Sieve script {}: the new backend cannot compile it ({why})",
                    shown(name)
                );
                self.differences.push(Difference::new(Sieve, text));
            }
            Compilation::Untried => {
                self.gaps.insert(UNTRIED_SCRIPT);
                return Ok(());
            }
        }
        self.has_tried_script = true;
        self.gaps.remove(UNTRIED_SCRIPT);
        Ok(())
    }

    /// Makes corrections, and notes what still differs from the `wanted` properties.
    fn correct(
        &mut self,
        target: &dyn View,
        tried: &[Correction],
        comparison: &Comparison<'_>,
        wanted: &Properties,
    ) -> Result<(), CopyError> {
        let rejections = target.correct(tried)?;
        let kinds = BTreeSet::from_iter(tried.iter().map(|correction| correction.difference.kind));
        let mut remaining =
            comparison.corrections(wanted, &target.properties(comparison.copy(), &kinds)?);
        remaining.retain(|correction| kinds.contains(&correction.difference.kind));
        let outcomes = BTreeMap::from_iter(
            tried
                .iter()
                .map(|correction| &correction.property)
                .zip(&rejections),
        );
        // What is still there after its removal has succeeded comes from the target's configuration.
        let is_configured = |correction: &Correction| {
            correction.wanted.is_none() && outcomes.get(&correction.property) == Some(&&None)
        };
        let has_default_script = remaining.iter().any(|correction| {
            correction.property == Property::ActiveScript && is_configured(correction)
        });
        for mut correction in remaining
            .into_iter()
            .filter(|correction| !is_configured(correction))
        {
            if let Some(Some(why)) = outcomes.get(&correction.property) {
                if why.contains("delete the default Sieve")
                    || has_default_script && why.contains("delete the active Sieve")
                {
                    continue;
                }
                correction.difference.text += &format!(" ({why})");
            }
            self.differences.push(correction.difference);
        }
        Ok(())
    }

    /// The differences that fail the user.
    pub fn unaccepted(&self, request: &StartCopy) -> impl Iterator<Item = &Difference> {
        (self.differences.iter()).filter(|difference| !request.accept.contains(&difference.kind))
    }

    /// The differences in folders and messages. Accepted ones count too, since another mirror may still avoid that loss.
    pub fn due_for_mirror(&self) -> Vec<&Difference> {
        let is_of_mail =
            |difference: &&Difference| PROPERTIES.iter().all(|(kind, _)| *kind != difference.kind);
        self.differences.iter().filter(is_of_mail).collect()
    }

    /// The differences that fail the user unless their folder is copied again.
    pub fn damaged(&self, request: &StartCopy) -> Vec<&Difference> {
        self.unaccepted(request)
            .filter(|difference| difference.damaged.is_some())
            .collect()
    }

    /// Whether the size of a message fails the user. Dovecot saves some line ends shorter, in each copy alike.
    pub fn has_other_size(&self, request: &StartCopy) -> bool {
        self.unaccepted(request)
            .any(|difference| difference.kind == DifferenceKind::Sizes)
    }

    /// Whether the user's active Sieve script is a plain file, whose text only dsync can read.
    pub fn has_script_file(&self) -> bool {
        self.gaps.contains(SCRIPT_FILE)
    }

    /// The differences by kind and folder. What both views show counts once.
    fn counts(&self) -> Vec<AcceptedDifference> {
        let mut counts: BTreeMap<_, [usize; 2]> = BTreeMap::new();
        for (position, difference) in self.differences.iter().enumerate() {
            let mut key = (difference.kind, difference.place.as_ref());
            if counts.len() >= MAX_ACCEPTED && !counts.contains_key(&key) {
                key = (difference.kind, None);
            }
            let view = usize::from(position >= self.latest_view);
            counts.entry(key).or_default()[view] += difference.count;
        }
        let counts = counts.into_iter();
        Vec::from_iter(
            counts.map(|((kind, folder), [earlier, latest])| AcceptedDifference {
                kind,
                folder: folder.cloned(),
                count: earlier.max(latest),
            }),
        )
    }

    /// Fails unless the operator has accepted each difference.
    pub fn verdict(&self, request: &StartCopy) -> Result<CopyStatus, CopyError> {
        let kinds = BTreeSet::from_iter(self.differences.iter().map(|difference| difference.kind));
        let texts = Vec::from_iter(self.unaccepted(request).map(|difference| &difference.text));
        if !texts.is_empty() {
            let needed = BTreeSet::from_iter(kinds.iter().chain(&request.accept));
            let names = Vec::from_iter(needed.iter().map(|kind| kind.name()));
            let remedy = match self.unaccepted(request).any(|it| it.lacks_whole_folder) {
                true => WHOLE_FOLDER.to_owned(),
                false => format!("Remove the cause, or use --accept {}", names.join(",")),
            };
            return Err(CopyError::Failed(format!(
                "the copy differs: {}. {remedy}",
                first_few(&texts, "; ")
            )));
        }
        let unseen = PROPERTIES
            .iter()
            .filter(|(kind, _)| !self.seen.contains(kind));
        Ok(CopyStatus {
            messages: self.messages,
            accepted: kinds.into_iter().collect(),
            accepted_differences: self.counts(),
            not_compared: unseen
                .map(|(_, words)| *words)
                .chain(self.gaps.iter().copied())
                .map(str::to_owned)
                .collect(),
            ..CopyStatus::default()
        })
    }
}

/// A difference in a property that Homing cannot set. Only imapc stores the UIDLs that POP3 shows, so only it can bring
/// them by another copy.
pub(super) fn uncorrected(difference: Difference, method: CopyMethod) -> Difference {
    Difference {
        damaged: difference.damaged.filter(|_| method == CopyMethod::Imapc),
        ..difference
    }
}
