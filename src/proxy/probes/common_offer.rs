//! What clients are offered before their login: what all backends have, in all tags.
//!
//! Another backend takes the users of one that is down, but no other tag does. Clients keep what they have read, so a
//! tag keeps its say while it is silent.

use std::collections::{BTreeMap, BTreeSet};

use homing_core::TagId;
use homing_core::snapshot::Snapshot;
use homing_mail::capability_probe::Offered;
use homing_mail::features::Features;
use homing_mail::sasl::Mechanism;
use homing_wire::identity::BackendId;

use crate::backend::pool::Group;
use crate::config::Common;

impl Common {
    /// What one backend offers, of what clients are told.
    pub fn of(offered: &Offered) -> Common {
        let is_passed = |it: &Mechanism| !it.is_translated() && offered.mechanisms.contains(it);
        Common {
            mechanisms: Mechanism::ALL.into_iter().filter(is_passed).collect(),
            features: offered.features.clone(),
        }
    }

    /// What all of these offer.
    fn of_all(offers: &[Common]) -> Common {
        let by_all = |it: &Mechanism| offers.iter().all(|offer| offer.mechanisms.contains(it));
        let features = Vec::from_iter(offers.iter().map(|it| &it.features));
        Common {
            mechanisms: Mechanism::ALL.into_iter().filter(by_all).collect(),
            features: Features::common(&features),
        }
    }
}

/// What each tag has offered last.
pub(crate) struct TagOffers {
    last: BTreeMap<Group, BTreeMap<TagId, Common>>,
    /// What the process before has offered. It stands for the tags that this one has not heard yet.
    restored: BTreeMap<Group, Common>,
    /// The groups with a tag that is silent now.
    with_absent: BTreeSet<Group>,
}

impl TagOffers {
    pub fn restoring(restored: BTreeMap<Group, Common>) -> TagOffers {
        TagOffers {
            last: BTreeMap::new(),
            restored,
            with_absent: BTreeSet::new(),
        }
    }

    /// Whether an offer rests on what a tag has said earlier.
    pub fn has_absent(&self) -> bool {
        !self.with_absent.is_empty()
    }

    /// The offer for a group whose backends in service have given these answers, at least one. Backends that have never
    /// answered have no say: nobody is logged in there.
    pub fn common(
        &mut self,
        group: &Group,
        answers: Vec<(BackendId, Common)>,
        snapshot: &Snapshot,
    ) -> Common {
        // The backends of a listener have no tag.
        let backends = snapshot
            .backends
            .iter()
            .flatten()
            .filter(|_| group.1.is_empty());
        let tags = BTreeMap::from_iter(backends.clone().map(|it| (it.id, it.shown.tag)));
        let mut heard: BTreeMap<TagId, Vec<Common>> = BTreeMap::new();
        for (backend, offer) in answers {
            let tag = tags.get(&backend).copied().unwrap_or_default();
            heard.entry(tag).or_default().push(offer);
        }
        // A tag that was emptied gets nobody any more.
        let wanted = backends.filter(|it| it.shown.weight > 0 || it.shown.down);
        let mut absent = BTreeSet::from_iter(wanted.map(|it| it.shown.tag));
        absent.retain(|it| !heard.contains_key(it));
        let last = self.last.entry(group.clone()).or_default();
        last.retain(|tag, _| absent.contains(tag));
        last.extend(heard.iter().map(|(tag, all)| (*tag, Common::of_all(all))));
        if absent.iter().all(|it| last.contains_key(it)) {
            self.restored.remove(group);
        }
        match absent.is_empty() {
            true => self.with_absent.remove(group),
            false => self.with_absent.insert(group.clone()),
        };
        let all = last.values().chain(self.restored.get(group));
        Common::of_all(&Vec::from_iter(all.cloned()))
    }
}

#[test]
fn only_what_all_have_is_common() {
    let offer = |mechanisms: &[Mechanism]| {
        Common::of(&Offered {
            mechanisms: mechanisms.to_vec(),
            ..Offered::default()
        })
    };
    let both = offer(&[Mechanism::Plain, Mechanism::XOauth2, Mechanism::OauthBearer]);
    let one = offer(&[Mechanism::Plain, Mechanism::OauthBearer]);
    assert_eq!(both.mechanisms.len(), 2);
    assert_eq!(
        Common::of_all(&[both, one]).mechanisms,
        [Mechanism::OauthBearer]
    );
}
