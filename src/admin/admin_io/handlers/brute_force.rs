//! The accounts under attack, the list of bans, and their changes.

use std::time::Duration;

use super::{Handlers, newest, page};
use homing_api::attacks::{AttackRow, Attacks, ListAttacks};
use homing_api::documents::lossy;
use homing_api::outcome::Outcome;
use homing_api::requests::{
    AddBan, ApiError, BanEnded, Bans, Completed, EndBan, Handle, Handled, ListBans,
};
use homing_core::ring::Request;
use homing_core::{Wall, bans};
use homing_os::clock;
use homing_settings::BruteForce;
use homing_wire::admin::{BanRow, Network};
use homing_wire::time::Mono;
use homing_wire::upgrade_state::Attack;

impl Handle<ListAttacks> for Handlers<'_> {
    fn handle(&self, request: ListAttacks) -> Handled<Attacks> {
        let daemon = self.daemon;
        let is_slowed = daemon.user_table.config().load().brute_force == BruteForce::Slow;
        let date = |time: Duration| clock::date_of(Mono(0) + time).0;
        let attack_row = |attack: Attack| AttackRow {
            user: lossy(&attack.account),
            since: date(attack.since),
            guesses: attack.guesses,
            last: date(attack.last),
            client: attack.client,
            is_slowed,
        };
        let only = request.user.map(|user| self.setup.mailbox(&user));
        let mut rows = Vec::from_iter(
            daemon
                .mail
                .brute_force
                .attacks()
                .into_iter()
                .map(attack_row),
        );
        rows.retain(|row| only.as_ref().is_none_or(|user| *user == row.user));
        let total = rows.len();
        rows.retain(|row| Some(&row.user) > request.cursor.as_ref());
        rows.sort_by(|one, other| one.user.cmp(&other.user));
        let (rows, limit) = (rows.into_iter(), request.limit);
        let (items, next) = if request.newest {
            (newest(rows, limit, |row| row.last), None)
        } else {
            page(rows, limit, |row| row.user.clone())
        };
        Ok(Outcome::Reply(Attacks { items, total, next }))
    }
}

impl Handle<ListBans> for Handlers<'_> {
    fn handle(&self, request: ListBans) -> Handled<Bans> {
        let snapshot = self.daemon.user_table.snapshot();
        let now = clock::real();
        let all = bans::list(&snapshot.records, now).into_iter();
        let total = all.len();
        let rows = all.map(|(network, ban)| BanRow {
            network: Network(network),
            since: ban.since,
            seconds_left: (ban.expires - now.0).max(1),
            why: ban.why,
            by: ban.by,
        });
        let rest = rows.filter(|ban| Some(ban.network) > request.cursor);
        let (items, next) = if request.newest {
            (newest(rest, request.limit, |ban| ban.since), None)
        } else {
            page(rest, request.limit, |ban| ban.network)
        };
        Ok(Outcome::Reply(Bans { items, total, next }))
    }
}

impl Handle<AddBan> for Handlers<'_> {
    fn handle(&self, ban: AddBan) -> Handled<Completed> {
        let network = ban.network.0;
        if self.daemon.mail.banned.is_trusted(network) {
            return Err(ApiError::Refused(format!(
                "{network} has addresses of haproxy_trusted_networks, login_trusted_networks or \
                 mail_unlimited_networks, which are never banned"
            )));
        }
        let records = &self.daemon.user_table.snapshot().records;
        let expires = Wall(clock::real().0 + u64::from(ban.seconds));
        let change = bans::change(
            records,
            network,
            expires,
            (&ban.why, &self.operator.to_string()),
        );
        Ok(Outcome::Change(Request::Record(change)))
    }
}

impl Handle<EndBan> for Handlers<'_> {
    fn handle(&self, ban: EndBan) -> Handled<BanEnded> {
        let network = ban.network.0;
        let records = &self.daemon.user_table.snapshot().records;
        if !bans::is_banned(records, network, clock::real()) {
            return Err(ApiError::NotFound(format!("{network} is not banned")));
        }
        // An expired ban replaces the present one.
        let change = bans::change(records, network, Wall(0), ("", &self.operator.to_string()));
        Ok(Outcome::Change(Request::Record(change)))
    }
}
