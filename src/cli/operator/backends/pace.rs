//! The warning for a drain or a rebalance whose time the tier cannot keep.

use std::num::NonZeroU32;

use crate::operator::connection::client::Client;
use crate::operator::failure::Failure;
use homing_api::move_rates::{MoveRates, ShowMoveRates};
use homing_api::operator::drain::users_of;
use homing_core::words::counted;
use homing_wire::admin::{Command, DrainRow};
use homing_wire::identity::BackendId;
use homing_wire::words::rough_duration;

/// What an operator is about to ask of the tier.
pub(super) struct PlannedMoves {
    pub users: u64,
    /// The time in which they are to move.
    pub seconds: u64,
    /// The operator has given that time, or a rate.
    pub is_paced: bool,
    /// The command's own limit on parallel moves.
    pub max_parallel: Option<NonZeroU32>,
}

impl PlannedMoves {
    /// Warns if the users cannot move in time, beside the drains of other backends than `drained`.
    pub(super) fn warn_if_late(
        &self,
        drained: &[BackendId],
        client: &mut Client,
    ) -> Result<(), Failure> {
        if self.users == 0 {
            return Ok(());
        }
        let (drains, backends) = (
            client.rows::<DrainRow>(&Command::DrainList)?,
            client.hosts()?,
        );
        let others = drains
            .iter()
            .filter(|drain| !drained.contains(&drain.backend));
        let others = others.map(|drain| {
            let left = users_of(&backends, drain.backend).unwrap_or(0);
            left.min(u64::from(drain.rate).saturating_mul(self.seconds))
        });
        let others = others.sum();
        let rates = client.call(ShowMoveRates {})?.map_err(Failure::temporary)?;
        if let Some(warning) = self.warning(others, rates) {
            eprintln!("homing: warning: {warning}");
        }
        Ok(())
    }

    /// `others`: the users whom other drains move meanwhile.
    fn warning(&self, others: u64, rates: MoveRates) -> Option<String> {
        let (rate, remedy) = match self.max_parallel {
            Some(most) => (
                rates.limited * u64::from(most.get()) / rates.max_parallel_moves.max(1),
                "Raise --max-parallel, or leave it out",
            ),
            None if rates.paced == rates.limited => (
                rates.limited,
                "The limit on parallel moves holds if director_max_parallel_moves or a flush script is set, behind \
                 Dovecot's login processes, during a failover, and beside Dovecot's director or a missing proxy",
            ),
            None if self.is_paced => (rates.paced, "Give more time, or fewer backends"),
            None => (rates.limited, "With --within it moves them faster"),
        };
        let rate = rate.max(1);
        let needed = (self.users + others) / rate;
        let beside = match others {
            0 => String::new(),
            _ => format!(" and {others} of other drains"),
        };
        (needed > self.seconds).then(|| {
            format!(
                "{}{beside} need about {}, not {}: the tier moves {rate} a second. {remedy}",
                counted(self.users, "user"),
                rough_duration(needed),
                rough_duration(self.seconds),
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_time_that_cannot_be_kept_gets_a_warning() {
        let warning = |is_paced, max_parallel, paced, others| {
            let moves = PlannedMoves {
                users: 500_000,
                seconds: 1800,
                is_paced,
                max_parallel: NonZeroU32::new(max_parallel),
            };
            moves.warning(
                others,
                MoveRates {
                    max_parallel_moves: 100,
                    limited: 50,
                    paced,
                },
            )
        };
        assert_eq!(warning(true, 0, 1000, 0), None);
        assert_eq!(warning(true, 1000, 50, 0), None);
        for (warning, expected) in [
            (
                warning(false, 0, 1000, 0),
                "500000 users need about 2 hours, not 30 min: the tier moves 50 a second. With --within",
            ),
            (
                warning(true, 0, 50, 0),
                "moves 50 a second. The limit on parallel moves holds if",
            ),
            (
                warning(true, 200, 1000, 0),
                "83 min, not 30 min: the tier moves 100 a second. Raise",
            ),
            (
                warning(true, 0, 1000, 2_500_000),
                "and 2500000 of other drains need about 50 min",
            ),
        ] {
            assert!(
                warning.as_ref().is_some_and(|text| text.contains(expected)),
                "{warning:?}"
            );
        }
    }
}
