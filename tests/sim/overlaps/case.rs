//! What happens to the backends of one tag. Times are in seconds, from the beginning of the case.

use std::ops::Range;

use crate::farm::{Defect, Mount};
use crate::ordinary_days::OrdinaryEvent;
use crate::rng::Rng;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    Two,
    Three,
    Ten,
    /// The outage is the primary's, and the other backend is its standby.
    Pair,
}

/// A fault that keeps users from their mail until it is repaired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outage {
    /// Dovecot stops, and the host refuses connections.
    Crash,
    Freeze,
    LostMount,
    /// The mount hangs, and the stuck processes soon reach their limit.
    HungMount,
    EmptyPassdb,
    /// All backends of the tag lose their passdb.
    CommonPassdb,
}

const LAYOUTS: [Layout; 4] = [Layout::Two, Layout::Three, Layout::Ten, Layout::Pair];
const OUTAGES: [Outage; 6] = [
    Outage::Crash,
    Outage::Freeze,
    Outage::LostMount,
    Outage::HungMount,
    Outage::EmptyPassdb,
    Outage::CommonPassdb,
];
const EVENTS: [OrdinaryEvent; 9] = [
    OrdinaryEvent::ExpiredAccount,
    OrdinaryEvent::AccountExpiredEverywhere,
    OrdinaryEvent::Stall,
    OrdinaryEvent::Restart,
    OrdinaryEvent::LoginLimit,
    OrdinaryEvent::SessionLimit,
    OrdinaryEvent::PowerCut,
    OrdinaryEvent::Reboot,
    OrdinaryEvent::ProxiesRestart,
];
/// The number of combinations of layout, outage, event and its place. Consecutive seeds cycle through them.
pub const COMBINATIONS: usize = LAYOUTS.len() * OUTAGES.len() * EVENTS.len() * 2;
/// Has no factor in common with [`COMBINATIONS`], and makes neighbouring seeds differ in all parts.
const STRIDE: usize = 245;
/// How much later each backend is back after a power cut than the one before it.
const BOOT_GAP: u64 = 12;

impl Layout {
    pub fn backends(self) -> usize {
        match self {
            Layout::Two | Layout::Pair => 2,
            Layout::Three => 3,
            Layout::Ten => 10,
        }
    }
}

impl Outage {
    pub fn mount(self) -> Option<Mount> {
        match self {
            Outage::LostMount => Some(Mount::Lost),
            Outage::HungMount => Some(Mount::Hung),
            _ => None,
        }
    }
}

/// Of several defects of a backend, the one with the lowest rank shows.
pub fn rank(defect: Defect) -> u8 {
    match defect {
        Defect::Frozen => 0,
        Defect::Stopped | Defect::ServiceStopped(_) => 1,
        Defect::NoGreeting => 2,
        Defect::SessionLimit => 3,
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Case {
    pub layout: Layout,
    pub outage: Outage,
    pub event: OrdinaryEvent,
    /// The event happens at the backend with the outage.
    pub is_same_backend: bool,
    /// The storage check may cause a failover.
    pub is_armed: bool,
    /// Nobody logs in. Only users show an emptied passdb, so that happens by day.
    pub is_night: bool,
    pub outage_begins: u64,
    pub event_begins: u64,
    /// 0 for an event that lasts until the repair.
    pub event_lasts: u64,
    /// How long a hung mount takes to fill the process limit.
    fills_in: u64,
}

impl Case {
    pub fn draw(seed: u64, rng: &mut Rng) -> Case {
        let mut rest = seed as usize % COMBINATIONS * STRIDE;
        let mut next = |count: usize| {
            let index = rest % count;
            rest /= count;
            index
        };
        let layout = LAYOUTS[next(LAYOUTS.len())];
        let outage = OUTAGES[next(OUTAGES.len())];
        let event = EVENTS[next(EVENTS.len())];
        let outage_begins = 90;
        let offset = rng.pick(&[5, 30, 90]);
        Case {
            layout,
            outage,
            event,
            is_same_backend: next(2) == 0,
            is_armed: rng.percent(75),
            is_night: !matches!(outage, Outage::EmptyPassdb | Outage::CommonPassdb)
                && rng.percent(30),
            outage_begins,
            event_begins: rng.between(outage_begins - offset, outage_begins + offset.min(40)),
            event_lasts: match event {
                OrdinaryEvent::Stall => rng.between(3, 14),
                OrdinaryEvent::Restart => rng.between(3, 28),
                OrdinaryEvent::PowerCut | OrdinaryEvent::Reboot => rng.between(60, 120),
                // The ring is whole again by then.
                OrdinaryEvent::ProxiesRestart => 30,
                _ => 0,
            },
            fills_in: rng.between(1, 40),
        }
    }

    /// When the event disturbs the backend at this `place` of the tag. The first place is the broken backend's.
    fn event_time(&self, place: usize) -> Range<u64> {
        let later = (self.layout.backends() - 1 - place) as u64;
        let lasts = match self.event {
            OrdinaryEvent::PowerCut => self.event_lasts + later * BOOT_GAP,
            _ if self.event_lasts == 0 => u64::from(u32::MAX),
            _ => self.event_lasts,
        };
        self.event_begins..self.event_begins + lasts
    }

    /// When the last backend is back from the event. An event that lasts ends nothing, and counts from its beginning.
    pub fn event_ends(&self) -> u64 {
        match self.event_lasts {
            0 => self.event_begins,
            _ => self.event_time(0).end,
        }
    }

    /// Whether the event has cut a backend's power in this second.
    pub fn is_off(&self, second: u64, place: usize, is_disturbed: bool) -> bool {
        let is_hit = self.event == OrdinaryEvent::PowerCut
            || self.event == OrdinaryEvent::Reboot && is_disturbed && !self.reboots_primary();
        is_hit && self.event_time(place).contains(&second)
    }

    /// A primary cannot be drained, so the operator puts its reboot off.
    pub fn reboots_primary(&self) -> bool {
        self.event == OrdinaryEvent::Reboot && self.layout == Layout::Pair && self.is_same_backend
    }

    /// What the event does to a backend in this second.
    pub fn event_defect(&self, second: u64, place: usize, is_disturbed: bool) -> Option<Defect> {
        match self.event {
            _ if self.is_off(second, place, is_disturbed) => Some(Defect::Frozen),
            _ if !is_disturbed || !self.event_time(place).contains(&second) => None,
            OrdinaryEvent::Stall => Some(Defect::Frozen),
            OrdinaryEvent::Restart => Some(Defect::Stopped),
            OrdinaryEvent::LoginLimit => Some(Defect::NoGreeting),
            OrdinaryEvent::SessionLimit => Some(Defect::SessionLimit),
            _ => None,
        }
    }

    /// What the outage does to the broken backend's processes, once it has begun.
    pub fn outage_defect(&self, second: u64) -> Option<Defect> {
        match self.outage {
            Outage::Crash => Some(Defect::Stopped),
            Outage::Freeze => Some(Defect::Frozen),
            Outage::HungMount if second >= self.outage_begins + self.fills_in => {
                Some(Defect::SessionLimit)
            }
            _ => None,
        }
    }

    /// Whether the check's account expires at a backend.
    pub fn expires_account(&self, is_disturbed: bool) -> bool {
        self.event == OrdinaryEvent::AccountExpiredEverywhere
            || self.event == OrdinaryEvent::ExpiredAccount && is_disturbed
    }
}

#[test]
fn seeds_in_a_row_have_each_combination() {
    let combination = |seed| {
        let case = Case::draw(seed, &mut Rng::new(seed));
        let parts = (case.layout, case.outage, case.event, case.is_same_backend);
        format!("{parts:?}")
    };
    let seen = std::collections::BTreeSet::from_iter((0..COMBINATIONS as u64).map(combination));
    assert_eq!(seen.len(), COMBINATIONS);
}
