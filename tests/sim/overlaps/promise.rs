//! What docs/guides/failover.md promises for a case. It follows from the case alone, and never from what Homing says.

use homing_api::verdict::Answer;

use super::case::{Case, Layout, Outage};
use crate::ordinary_days::OrdinaryEvent as Event;

/// The fence command's run time, the votes before it and the moves after it. The manual adds these to its times.
const FENCE_AND_MOVES: u64 = 10;
/// The time in which any outage pages. The storage check takes longest.
const PAGE_TIME: u64 = 90;
/// The storage check's interval and timeout, in which a backend shows that it has returned.
const ONE_PROBE: u64 = 42;
/// The shortest time in which three probes fail.
const CHECK_GOES_DOWN: u64 = 18;
const BOOT_TIME: u64 = 300;

/// Times are in seconds, from the beginning of the case.
#[derive(Debug)]
pub struct Promise {
    /// When the broken backend's users are at other backends. `None`: a listed exception may keep them.
    pub failover: Option<u64>,
    /// From when on the status gives at least `answer`, until the users have moved.
    pub report: u64,
    pub answer: Answer,
    /// The fence command may run for the broken backend. It must never run for another.
    pub may_be_fenced: bool,
    /// The broken backend's users must stay.
    pub keeps_users: bool,
}

impl Promise {
    pub fn of(case: &Case) -> Promise {
        let is_drained = case.event == Event::Reboot && case.layout != Layout::Pair;
        if is_drained && case.is_same_backend && case.outage != Outage::CommonPassdb {
            // The broken backend has no users.
            return Promise {
                failover: None,
                report: case.event_ends(),
                answer: Answer::Yes,
                may_be_fenced: false,
                keeps_users: false,
            };
        }
        let time = failover_time(case);
        let do_logins_fail = case.outage == Outage::HungMount && !case.is_night;
        let is_unnoticed =
            case.outage.mount().is_some() && is_check_rejected(case) && !do_logins_fail;
        let standby_rejects = standby_rejects(case);
        Promise {
            failover: time
                .filter(|_| !standby_rejects && !has_exception(case))
                .map(|time| clock_starts(case) + time + FENCE_AND_MOVES),
            report: case.outage_begins.max(case.event_ends()) + PAGE_TIME,
            answer: if is_unnoticed {
                Answer::AtRisk
            } else {
                Answer::Partly
            },
            may_be_fenced: time.is_some(),
            keeps_users: time.is_none() && !is_drained
                || standby_rejects && case.event_begins + ONE_PROBE <= case.outage_begins,
        }
    }

    /// The last second that is judged.
    pub fn end(&self) -> u64 {
        self.report.max(self.failover.unwrap_or(0)) + ONE_PROBE
    }
}

/// The manual's longest time from the outage to the fence command. `None`: no check votes on it.
fn failover_time(case: &Case) -> Option<u64> {
    match case.outage {
        Outage::Crash => Some(55),
        Outage::Freeze => Some(51),
        Outage::LostMount | Outage::HungMount => case.is_armed.then_some(90),
        Outage::EmptyPassdb | Outage::CommonPassdb => None,
    }
}

/// Whether the broken backend rejects the check's account.
fn is_check_rejected(case: &Case) -> bool {
    case.expires_account(case.is_same_backend)
}

fn standby_rejects(case: &Case) -> bool {
    case.layout == Layout::Pair
        && case.is_armed
        && case.event == Event::ExpiredAccount
        && !case.is_same_backend
}

/// The manual's cases of two faults at once in which users do not move.
fn has_exception(case: &Case) -> bool {
    let is_mount = case.outage.mount().is_some();
    let hides_mount =
        is_check_rejected(case) || case.event == Event::LoginLimit && case.is_same_backend;
    let lacks_substitute = match (case.layout, case.event) {
        (Layout::Two, Event::Reboot) => true,
        // A standby that was down is behind. Without sessions it cannot be full, and so has failed.
        (Layout::Pair, Event::PowerCut) => true,
        (Layout::Pair, Event::Reboot | Event::LoginLimit) => !case.is_same_backend,
        (Layout::Pair, Event::SessionLimit) => !case.is_same_backend && case.is_armed,
        (Layout::Pair, Event::Restart) => {
            !case.is_same_backend && case.event_lasts >= CHECK_GOES_DOWN
        }
        // The primary's last answer may have been a pass.
        (Layout::Pair, Event::AccountExpiredEverywhere) => {
            case.is_armed && case.event_begins + ONE_PROBE > case.outage_begins
        }
        _ => false,
    };
    is_mount && hides_mount || lacks_substitute
}

/// When the time to the failover begins. While another backend fails too, a small tag has a shared failure.
fn clock_starts(case: &Case) -> u64 {
    let shares_failure = !case.is_same_backend && case.layout != Layout::Ten;
    let end = case.event_ends();
    let delayed = match case.event {
        Event::PowerCut => end + BOOT_TIME,
        Event::Restart if shares_failure && case.event_lasts >= CHECK_GOES_DOWN => end + BOOT_TIME,
        Event::Restart | Event::Stall if shares_failure || case.is_same_backend => end,
        Event::ProxiesRestart => end,
        _ => 0,
    };
    case.outage_begins.max(delayed)
}
