//! What all proxies say about one user.

use homing_api::homes::{HomesReport, Obstacle, Placement, UserHome};

/// One user's part of a report about several.
#[derive(Clone, Copy)]
pub(super) struct UserReport<'a> {
    pub(super) ring: &'a HomesReport,
    pub(super) index: usize,
}

impl<'a> UserReport<'a> {
    /// The user as each proxy sees it.
    pub(super) fn homes(self) -> impl Iterator<Item = &'a UserHome> {
        self.ring.user(self.index).map(|(_, home)| home)
    }

    /// The tag in the home record of each proxy that has one.
    pub(super) fn records(self) -> impl Iterator<Item = &'a str> {
        self.homes().filter_map(|home| home.record.as_deref())
    }

    /// The reason at the first proxy that has a suspension.
    pub(super) fn suspension(self) -> Option<&'a str> {
        self.homes().find_map(|home| home.suspension.as_deref())
    }

    pub(super) fn placement(self) -> Result<Placement<'a>, Obstacle> {
        self.ring.placement(self.index)
    }

    /// Fails until all proxies have saved a record with this tag.
    pub(super) fn confirm_record(self, tag: &str) -> Result<(), Obstacle> {
        let obstacle = self.ring.unconfirmed_record(self.index, Some(tag));
        obstacle.map_or(Ok(()), Err)
    }

    /// Fails until all proxies have saved this suspension and ended the sessions. `None`: have saved its end.
    pub(super) fn confirm_suspension(self, why: Option<&str>) -> Result<(), Obstacle> {
        let obstacles = self.ring.unconfirmed(self.index, why);
        obstacles.into_iter().next().map_or(Ok(()), Err)
    }
}
