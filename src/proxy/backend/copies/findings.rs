//! Compares an account with its copy, corrects what no mirror does, and gives the verdict.

use std::collections::BTreeSet;

use homing_mail::inventory::doveadm::Detail;
use homing_mail::inventory::{Comparison, Correction, Difference};
use homing_wire::copy::DifferenceKind::{self, Acl, Metadata, Sieve, Subscriptions, Uidls};
use homing_wire::copy::{CopyMethod, CopyStatus, StartCopy};
use homing_wire::words::first_few;

use super::CopyError;
use super::account::{View, both};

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

/// The result of one comparison, by all views.
#[derive(Default)]
pub(super) struct Findings {
    pub differences: Vec<Difference>,
    /// The kinds of properties that some view has shown at the source.
    seen: BTreeSet<DifferenceKind>,
    messages: u64,
}

impl Findings {
    /// Compares by one more view of the source and of the target.
    pub fn compare(&mut self, views: [&dyn View; 2], method: CopyMethod) -> Result<(), CopyError> {
        let kinds = BTreeSet::from(PROPERTIES.map(|(kind, _)| kind));
        let [(original, wanted), (copy, found)] = both(views, |view| {
            let mail = view.mail(Detail::States)?;
            let properties = view.properties(&mail, &kinds)?;
            Ok((mail, properties))
        })?;
        let comparison = Comparison::new(&original, &copy);
        self.differences.extend(comparison.differences());
        self.seen.extend(wanted.seen());
        self.messages = self.messages.max(copy.message_count());

        // An operator's command may have converted the scripts on purpose.
        let may_correct = |correction: &Correction| match correction.difference.kind {
            Uidls => false,
            kind => kind == Subscriptions || method != CopyMethod::Command,
        };
        let all = comparison.corrections(&wanted, &found).into_iter();
        let (tried, left): (Vec<_>, Vec<_>) = all.partition(may_correct);
        self.differences.extend(
            left.into_iter()
                .map(|Correction { difference, .. }| Difference {
                    // Only imapc stores the UIDLs that POP3 shows.
                    damaged: difference.damaged.filter(|_| method == CopyMethod::Imapc),
                    ..difference
                }),
        );
        if tried.is_empty() {
            return Ok(());
        }
        let [_, target] = views;
        let rejections = target.correct(&tried)?;
        let kinds = BTreeSet::from_iter(tried.iter().map(|correction| correction.difference.kind));
        let mut remaining = comparison.corrections(&wanted, &target.properties(&copy, &kinds)?);
        remaining.retain(|correction| kinds.contains(&correction.difference.kind));
        for Correction {
            property,
            wanted,
            mut difference,
        } in remaining
        {
            let attempt = tried
                .iter()
                .position(|correction| correction.property == property);
            match attempt.map(|position| &rejections[position]) {
                Some(Some(why)) => difference.text += &format!(" ({why})"),
                // The target subscribes to this folder by its configuration.
                Some(None) if difference.kind == Subscriptions && wanted.is_none() => continue,
                _ => {}
            }
            self.differences.push(difference);
        }
        Ok(())
    }

    /// The differences that fail the user.
    pub fn unaccepted(&self, request: &StartCopy) -> impl Iterator<Item = &Difference> {
        (self.differences.iter()).filter(|difference| !request.accept.contains(&difference.kind))
    }

    /// Fails unless the operator has accepted each difference.
    pub fn verdict(&self, request: &StartCopy) -> Result<CopyStatus, CopyError> {
        let kinds = BTreeSet::from_iter(self.differences.iter().map(|difference| difference.kind));
        let texts = Vec::from_iter(self.unaccepted(request).map(|difference| &difference.text));
        if !texts.is_empty() {
            let names = Vec::from_iter(kinds.iter().map(|kind| kind.name()));
            return Err(CopyError::Failed(format!(
                "the copy differs: {}. Remove the cause, or use --accept {}",
                first_few(&texts, "; "),
                names.join(",")
            )));
        }
        let unseen = PROPERTIES
            .iter()
            .filter(|(kind, _)| !self.seen.contains(kind));
        Ok(CopyStatus {
            messages: self.messages,
            accepted: kinds.into_iter().collect(),
            not_compared: unseen.map(|(_, words)| (*words).to_owned()).collect(),
            ..CopyStatus::default()
        })
    }
}
