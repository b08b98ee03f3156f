//! How fast the tier can move users.

use super::Handlers;
use homing_api::move_rates::{MoveRates, ShowMoveRates};
use homing_api::outcome::Outcome;
use homing_api::requests::{Handle, Handled};
use homing_core::ring::Request;

impl Handle<ShowMoveRates> for Handlers<'_> {
    fn handle(&self, _: ShowMoveRates) -> Handled<MoveRates> {
        Ok(Outcome::Change(Request::MoveRates))
    }
}
