//! Notices an alias file that a failed export has emptied or cut. Its names would reach other backends than their mailbox.

use super::Aliases;

/// A file with fewer aliases is edited by hand, and may well lose half of them.
const MANY: usize = 100;

/// What a new alias file lacks, as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AliasLoss {
    /// The number of aliases has dropped by more than half.
    #[error(
        "username_alias_file has only {left} of {before} aliases left: if its export has failed, restore it and reload"
    )]
    Most {
        /// The number of aliases in force.
        before: usize,
        /// The number of aliases in the new file.
        left: usize,
    },
    /// No alias is left. This counts for any number, since one line may rename a whole domain.
    #[error(
        "username_alias_file has no alias, in place of {before}: restore the file, or remove the setting to do without \
         aliases"
    )]
    All {
        /// The number of aliases in force.
        before: usize,
    },
}

impl AliasLoss {
    /// `None`: the change is an ordinary one.
    pub fn between(old: &Aliases, new: &Aliases) -> Option<AliasLoss> {
        AliasLoss::of_counts(old.len(), new.len())
    }

    fn of_counts(before: usize, left: usize) -> Option<AliasLoss> {
        match (before, left) {
            (1.., 0) => Some(AliasLoss::All { before }),
            (MANY.., _) if 2 * left < before => Some(AliasLoss::Most { before, left }),
            _ => None,
        }
    }
}

#[test]
fn a_loss_is_all_aliases_or_over_half_of_many() {
    for (before, left) in [(0, 0), (0, 5), (99, 1), (100, 50), (100, 300)] {
        assert_eq!(AliasLoss::of_counts(before, left), None, "{before} {left}");
    }
    let (before, left) = (100, 49);
    assert_eq!(
        AliasLoss::of_counts(before, left),
        Some(AliasLoss::Most { before, left })
    );
    assert_eq!(
        AliasLoss::of_counts(1, 0),
        Some(AliasLoss::All { before: 1 })
    );
}
