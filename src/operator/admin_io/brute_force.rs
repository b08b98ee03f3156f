//! The accounts under attack, the list of bans, and their changes, which the ring thread makes.

use std::time::Duration;

use super::AdminIo;
use super::handlers::{Handlers, page};
use homing_api::attacks::{AttackRow, Attacks, ListAttacks};
use homing_api::documents::lossy;
use homing_api::requests::{
    AddBan, ApiError, ApiRequest, Bans, Completed, EndBan, Handle, ListBans,
};
use homing_core::records::RecordChange;
use homing_core::{Wall, bans};
use homing_net::clock;
use homing_settings::BruteForce;
use homing_wire::admin::{BanRow, Network};
use homing_wire::carry_over::Attack;

impl Handle<ListAttacks> for Handlers<'_> {
    fn handle(&self, request: ListAttacks) -> Result<Attacks, ApiError> {
        let (daemon, wall) = (&self.setup.daemon, clock::wall().0);
        let is_slowed = daemon.user_table.config().load().brute_force == BruteForce::Slow;
        let now = Duration::from_nanos(clock::mono().0);
        let time = |at: Duration| wall.saturating_sub(now.saturating_sub(at).as_secs());
        let row = |attack: Attack| AttackRow {
            user: lossy(&attack.account),
            since: time(attack.since),
            guesses: attack.guesses,
            last: time(attack.last),
            client: attack.client,
            is_slowed,
        };
        let only = request.user.map(|it| self.setup.mailbox(&it));
        let mut all = Vec::from_iter(daemon.mail.attacks().into_iter().map(row));
        all.retain(|it| only.as_ref().is_none_or(|user| *user == it.user));
        all.sort_by(|a, b| a.user.cmp(&b.user));
        let rest = all
            .into_iter()
            .filter(|it| Some(&it.user) > request.cursor.as_ref());
        let (items, next) = page(rest, request.limit, |it| it.user.clone());
        Ok(Attacks { items, next })
    }
}

impl Handle<ListBans> for Handlers<'_> {
    fn handle(&self, request: ListBans) -> Result<Bans, ApiError> {
        let (snapshot, now) = (self.setup.daemon.user_table.snapshot(), clock::wall());
        let all = bans::list(&snapshot.records, now).into_iter();
        let rows = all.map(|(network, ban)| BanRow {
            network: Network(network),
            since: ban.since,
            seconds_left: (ban.expires - now.0).max(1),
            why: ban.why,
            by: ban.by,
        });
        let rest = rows.filter(|ban| Some(ban.network) > request.cursor);
        let (items, next) = page(rest, request.limit, |ban| ban.network);
        Ok(Bans { items, next })
    }
}

/// It only checks the ban. [`AdminIo::ban_change`] has the rest.
impl Handle<AddBan> for Handlers<'_> {
    fn handle(&self, ban: AddBan) -> Result<Completed, ApiError> {
        let network = ban.network.0;
        match self.setup.daemon.mail.banned.is_trusted(network) {
            false => Ok(Completed::Done),
            true => Err(ApiError::Refused(format!(
                "{network} has addresses of haproxy_trusted_networks, login_trusted_networks or \
                 mail_unlimited_networks, which are never banned"
            ))),
        }
    }
}

/// As for [`AddBan`].
impl Handle<EndBan> for Handlers<'_> {
    fn handle(&self, ban: EndBan) -> Result<Completed, ApiError> {
        let (network, snapshot) = (ban.network.0, self.setup.daemon.user_table.snapshot());
        match bans::is_banned(&snapshot.records, network, clock::wall()) {
            true => Ok(Completed::Done),
            false => Err(ApiError::NotFound(format!("{network} is not banned"))),
        }
    }
}

impl AdminIo {
    /// The record that a request about a ban asks for. `None`: it is another request.
    pub(super) fn ban_change(&self, id: u32, request: &ApiRequest) -> Option<RecordChange> {
        let (network, expires, why) = match request {
            ApiRequest::AddBan(ban) => {
                let expires = clock::wall().0 + u64::from(ban.seconds);
                (ban.network, expires, &*ban.why)
            }
            ApiRequest::EndBan(ban) => (ban.network, 0, ""),
            _ => return None,
        };
        let (snapshot, words) = (
            self.setup.daemon.user_table.snapshot(),
            (why, self.operator(id)),
        );
        Some(bans::change(
            &snapshot.records,
            network.0,
            Wall(expires),
            words,
        ))
    }
}
