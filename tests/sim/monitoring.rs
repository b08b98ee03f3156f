//! Whether an operator is paged. Users' logins go through the real outcomes of each proxy into the real verdict.

use std::collections::BTreeMap;
use std::net::IpAddr;

use homing_api::verdict::{Answer, CheckedBackend, ProxyEvidence, TierEvidence, Verdict, judge};
use homing_core::outcomes::Attempt;
use homing_core::registry::Places;
use homing_core::users::Home;
use homing_core::{Mono, UserHash, Wall};
use homing_user_table::outcomes::Outcomes;
use homing_user_table::proven::TableEntry;
use homing_wire::identity::BackendId;
use homing_wire::outcomes::Fault;

use crate::claims::ThreadPlaces;
use crate::failover::Site;
use crate::farm::Response;
use crate::health_threads::users_at;
use crate::node::tag_name;
use crate::world::{At, World};

/// The names that a brute-force attack tries at each backend in each round.
const GUESSED_NAMES: u32 = 4;

/// The outcomes of each running process, and the last verdict.
#[derive(Default)]
pub struct Monitoring {
    outcomes: BTreeMap<usize, (At, Outcomes)>,
    verdict: Option<Verdict>,
    rounds: usize,
}

/// The backend to which a proxy would send a user's login. Asking has a waiting user moved, as a login does.
pub fn home(world: &mut World, n: usize, user: usize) -> Option<BackendId> {
    let who = world.users[user];
    let mut places = ThreadPlaces::new(world, n, user);
    let key = places.identity(tag_name(who.tag).as_bytes(), UserHash(who.hash))?;
    match places.home(key) {
        Home::At(backend) => Some(backend),
        Home::Wait(_) | Home::Nowhere => None,
    }
}

fn attempt(user: u32, backend: BackendId) -> Attempt {
    Attempt {
        user,
        backend: Some(backend),
        protocol: "imap",
    }
}

impl Monitoring {
    fn outcomes_at(&mut self, n: usize, world: &World) -> &Outcomes {
        self.outcomes.retain(|_, (at, _)| world.is_current(*at));
        let fresh = || (world.nodes[n].at(n), Outcomes::default());
        &self.outcomes.entry(n).or_insert_with(fresh).1
    }

    /// Each user tries to log in once, from an address of its own and at the next proxy.
    pub fn log_in_all(&mut self, world: &mut World) {
        let proxies = Vec::from_iter(world.running_proxies());
        self.rounds += 1;
        for user in (0..world.users.len()).filter(|_| !proxies.is_empty()) {
            let n = proxies[(user + self.rounds) % proxies.len()];
            let Some(backend) = home(world, n, user) else {
                continue;
            };
            let attempt = attempt(user as u32 + 1, backend);
            let client = IpAddr::from([203, 0, 113, user as u8]);
            let now = world.nodes[n].clocks(world.now).mono;
            let outcomes = self.outcomes_at(n, world);
            match world.farm.login(n, backend) {
                Response::Greeting => outcomes.record_login(attempt, client, now),
                Response::Rejection => outcomes.record_rejected_login(attempt, client, now),
                _ => {
                    let fault = Fault::BackendUnreachable;
                    outcomes.record_failure(attempt, Some(client), fault, TableEntry::Own, now);
                }
            }
        }
    }

    /// A stranger tries a few names at a backend.
    pub fn guess_passwords(&mut self, backend: BackendId, world: &World) {
        for n in world.running_proxies() {
            if world.farm.response(n, backend, "imap") == Response::Greeting {
                let now = world.nodes[n].clocks(world.now).mono;
                for name in 0..GUESSED_NAMES {
                    let attempt = attempt(u32::MAX - name, backend);
                    let outcomes = self.outcomes_at(n, world);
                    outcomes.record_rejected_login(attempt, [198, 51, 100, 1].into(), now);
                }
            }
        }
    }

    /// Runs `homing status --check`. `None`: no proxy runs.
    pub fn status(&mut self, site: &mut Site<'_>) -> Option<&Verdict> {
        let mut tier = TierEvidence::default();
        for n in Vec::from_iter(site.world.running_proxies()) {
            tier.now = site.world.nodes[n].clocks(site.world.now).wall.0;
            let evidence = self.evidence(n, site);
            tier.proxies
                .extend(evidence.map(|evidence| (n.to_string(), evidence)));
        }
        self.verdict = judge(&tier, self.verdict.as_ref());
        self.verdict.as_ref()
    }

    /// The answer of the last verdict.
    pub fn answer(&self) -> Option<Answer> {
        self.verdict.as_ref().map(|verdict| verdict.answer)
    }

    fn evidence(&mut self, n: usize, site: &mut Site<'_>) -> Option<ProxyEvidence> {
        let world = &*site.world;
        let clocks = world.nodes[n].clocks(world.now);
        let now = clocks.mono;
        let rows = site.threads.at(n)?.rows(now);
        let outcomes = self.outcomes_at(n, world);
        let date_of = |time: Mono| Wall(clocks.wall.0 - now.duration_since(time).as_secs());
        let listed = &world.nodes[n].process.as_ref()?.table.snapshot.backends;
        let backends = listed.iter().enumerate().filter_map(|(slot, backend)| {
            let backend = backend.as_ref()?;
            let checks = Vec::from_iter(rows.iter().filter(|row| row.backend == backend.id));
            let checked = CheckedBackend {
                backend,
                users: users_at(world, n, slot),
                checks: &checks,
            };
            let failing_users = |passes| outcomes.failing_users(backend.id, passes, now);
            Some(checked.evidence(failing_users, date_of, clocks.wall))
        });
        let evidence = ProxyEvidence {
            outcomes: outcomes.rows(now),
            earlier_outcomes: outcomes.earlier_rows(now),
            rejected_logins: outcomes.rejected_logins(now),
            quiet_backends: outcomes.quiet_backends(now),
            regular_users: outcomes.regular_users(now),
            knows_clients: !outcomes.clients.is_empty(),
            proven_services: outcomes.proven_services(),
            checked_protocols: rows.iter().map(|row| row.protocol.to_owned()).collect(),
            backends: backends.collect(),
            ..ProxyEvidence::default()
        };
        Some(evidence)
    }
}
