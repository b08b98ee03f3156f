//! Requests that all proxies of the ring answer.

use super::Handlers;
use homing_api::homes::{HomesReport, RingHomes};
use homing_api::outcome::{Outcome, RingQuery};
use homing_api::requests::{Handle, Handled, RingSessions, RingWhy};
use homing_api::ring_report::RingReport;
use homing_api::tier::{
    ListTierEvents, ListTierSettings, ShowTier, TierEvents, TierReport, TierSettings,
};
use homing_api::verdict::{ShowVerdict, Verdict};

impl Handle<RingSessions> for Handlers<'_> {
    fn handle(&self, request: RingSessions) -> Handled<RingReport> {
        Ok(Outcome::Query(RingQuery::Sessions(request)))
    }
}

impl Handle<RingWhy> for Handlers<'_> {
    fn handle(&self, request: RingWhy) -> Handled<RingReport> {
        Ok(Outcome::Query(RingQuery::Why(request)))
    }
}

impl Handle<RingHomes> for Handlers<'_> {
    fn handle(&self, mut request: RingHomes) -> Handled<HomesReport> {
        // A witness has no rules for names, so the query names mailboxes.
        for user in &mut request.users {
            *user = self.setup.mailbox(user);
        }
        Ok(Outcome::Query(RingQuery::Homes(request)))
    }
}

impl Handle<ShowVerdict> for Handlers<'_> {
    fn handle(&self, _: ShowVerdict) -> Handled<Verdict> {
        Ok(Outcome::Verdict)
    }
}

impl Handle<ShowTier> for Handlers<'_> {
    fn handle(&self, request: ShowTier) -> Handled<TierReport> {
        Ok(Outcome::Query(RingQuery::Tier(request)))
    }
}

impl Handle<ListTierEvents> for Handlers<'_> {
    fn handle(&self, request: ListTierEvents) -> Handled<TierEvents> {
        Ok(Outcome::Query(RingQuery::Events(request)))
    }
}

impl Handle<ListTierSettings> for Handlers<'_> {
    fn handle(&self, request: ListTierSettings) -> Handled<TierSettings> {
        Ok(Outcome::Query(RingQuery::Settings(request)))
    }
}
