//! The judge of R1: every user is served, and every backend that works is in service with its whole weight.
//!
//! It reads what logins would: the backends and the users of each proxy. Each exception follows from what the seed has
//! done to the world. Health is only asked whether it names that exception.

use homing_core::health::{Decision, Policy, Row};
use homing_core::pairs::PairRole;
use homing_core::users::Home;
use homing_wire::health::RecoveryException;
use homing_wire::identity::BackendId;

use crate::farm::{Defect, Response};
use crate::health_operator::Intentions;
use crate::node::Process;
use crate::sickness::Sickness;
use crate::world::World;

/// What a backend does for the proxies that run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    /// The backend works for a majority of all proxies.
    Works,
    /// The backend fails for a majority.
    Fails,
    /// The backend greets nobody, and serves the sessions that it has.
    Full,
    /// Neither side is a majority.
    Tied,
}

/// Why a backend may be left as it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Exception {
    Operator,
    OnlyReports,
    Tie,
    Full,
    /// The floor, a shared failure, or a tag without a substitute.
    Floor,
    FenceCommand,
    StaleStandby,
    RejectedCheck,
}

/// Whether no check of a proxy has a reason to vote against a backend.
pub fn passes(world: &World, policy: &Policy, n: usize, backend: BackendId) -> bool {
    let mut voting = policy.checks.iter().filter(|check| check.failover);
    voting.all(|check| {
        let response = world.farm.probe(n, backend, check);
        matches!(response, Response::Greeting | Response::Rejection)
    })
}

pub fn service(world: &World, policy: &Policy, backend: BackendId) -> Service {
    let has_sessions = |n| world.sessions_at(n, backend).next().is_some();
    let sees_life =
        |n| !world.farm.is_cut(n, backend) && (policy.checks.len() > 1 || has_sessions(n));
    let is_heard = |&n: &usize| world.farm.sickness(n).is_none_or(Sickness::is_heard);
    let heard = || world.running_proxies().filter(is_heard);
    let lacks_greeting = world.farm.defects.get(&backend) == Some(&Defect::NoGreeting);
    let good = world
        .sound_proxies()
        .filter(|&n| passes(world, policy, n, backend))
        .count();
    if lacks_greeting && heard().any(has_sessions) && heard().any(sees_life) {
        Service::Full
    } else if good >= world.majority() {
        Service::Works
    } else if world.sound_proxies().count() - good >= world.majority() {
        Service::Fails
    } else {
        Service::Tied
    }
}

/// A backend in the list of one proxy, and in the world.
#[derive(Clone, Copy, Debug)]
struct Listed {
    id: BackendId,
    tag: u16,
    role: Option<PairRole>,
    is_down: bool,
    weight: u32,
    service: Service,
    is_held: bool,
    wanted_weight: u32,
}

impl Listed {
    fn takes_users(&self) -> bool {
        !self.is_down && self.weight > 0
    }
}

/// Judges one proxy, in a tier that has a quorum.
pub struct Judge<'a> {
    world: &'a World,
    policy: &'a Policy,
    process: &'a Process,
    backends: Vec<Listed>,
}

impl<'a> Judge<'a> {
    pub fn of(
        world: &'a World,
        policy: &'a Policy,
        intentions: &Intentions,
        n: usize,
    ) -> Judge<'a> {
        let process = world.nodes[n].process.as_ref().unwrap();
        let backends = process
            .table
            .snapshot
            .backends
            .iter()
            .flatten()
            .map(|backend| Listed {
                id: backend.id,
                tag: backend.shown.tag.0,
                role: backend.shown.role,
                is_down: backend.shown.down,
                weight: backend.shown.weight,
                service: service(world, policy, backend.id),
                is_held: intentions.held.contains(&backend.id),
                wanted_weight: intentions.weights[&backend.id],
            });
        Judge {
            world,
            policy,
            process,
            backends: backends.collect(),
        }
    }

    /// What has not recovered, although no exception holds.
    pub fn unrecovered(&self) -> Option<String> {
        let backend = self
            .unsettled()
            .find(|backend| self.exceptions(backend).is_empty());
        let backend = backend.map(|backend| format!("{backend:?}"));
        backend.or_else(|| (0..self.world.users.len()).find_map(|user| self.unserved(user)))
    }

    /// A backend for which the `rows` of all proxies name none of the exceptions that hold, or an override that nobody
    /// has begun.
    pub fn unexplained(&self, rows: &[Row]) -> Option<String> {
        let is_named = |backend: &Listed, exception| {
            rows.iter()
                .any(|row| row.backend == backend.id && names(row, exception))
        };
        let mut all = self.backends.iter();
        let wrong_override =
            all.find(|backend| is_named(backend, Exception::Operator) != backend.is_held);
        let unnamed = self.unsettled().find(|backend| {
            !self
                .exceptions(backend)
                .into_iter()
                .any(|exception| is_named(backend, exception))
        });
        let backend = wrong_override.or(unnamed)?;
        let row = rows.iter().find(|row| row.backend == backend.id);
        Some(format!(
            "{backend:?} is shown as {:?}",
            row.map(|row| &row.decision)
        ))
    }

    /// The backends that neither work with their whole weight nor are down for a failure.
    fn unsettled(&self) -> impl Iterator<Item = &Listed> {
        self.backends
            .iter()
            .filter(|backend| match backend.service {
                Service::Works => backend.is_down || backend.weight != backend.wanted_weight,
                Service::Fails | Service::Full => !backend.is_down,
                Service::Tied => true,
            })
    }

    fn exceptions(&self, backend: &Listed) -> Vec<Exception> {
        let service = backend.service;
        let serves = PairRole::serves(backend.role);
        let is_at_floor = serves && self.is_at_floor(backend.tag, service);
        let all = [
            (Exception::Operator, backend.is_held),
            (Exception::OnlyReports, !self.policy.act),
            (Exception::Tie, service == Service::Tied),
            (
                Exception::Full,
                service == Service::Full
                    && if backend.weight == 0 {
                        backend.wanted_weight == 0 || self.has_open_backend(backend.tag)
                    } else {
                        !serves || is_at_floor || !self.policy.act
                    },
            ),
            (
                Exception::Floor,
                service == Service::Fails && is_at_floor && !self.can_fail_over(backend.tag),
            ),
            (
                Exception::FenceCommand,
                service != Service::Works
                    && serves
                    && self.world.farm.unfenceable.contains(&backend.id),
            ),
            (Exception::StaleStandby, self.is_stale_standby(backend)),
            (
                Exception::RejectedCheck,
                backend.is_down && self.world.farm.expired_accounts.contains(&backend.id),
            ),
        ];
        all.into_iter()
            .filter_map(|(exception, holds)| holds.then_some(exception))
            .collect()
    }

    /// The backends of a tag, or of the side of a pair that serves.
    fn side(&self, tag: u16) -> impl Iterator<Item = &Listed> + Clone {
        self.backends
            .iter()
            .filter(move |backend| backend.tag == tag && PairRole::serves(backend.role))
    }

    fn has_open_backend(&self, tag: u16) -> bool {
        self.side(tag).any(Listed::takes_users)
    }

    /// Whether too few backends would be left without all that fail. Beside one that is `Full`, full ones are lost too.
    fn is_at_floor(&self, tag: u16, judged: Service) -> bool {
        let counted = self.side(tag).filter(|backend| {
            if backend.is_held {
                backend.takes_users()
            } else {
                backend.wanted_weight > 0
            }
        });
        let needed = (counted.clone().count() * self.policy.floor as usize).div_ceil(100);
        let left = counted.filter(|backend| match backend.service {
            Service::Works => true,
            Service::Tied => backend.takes_users(),
            Service::Full if judged == Service::Fails => !backend.is_down,
            Service::Fails | Service::Full => backend.is_held,
        });
        left.count() < needed.max(1)
    }

    /// Whether a standby is ready, and no primary can or must stay.
    fn can_fail_over(&self, tag: u16) -> bool {
        let is_ready = |backend: &Listed| {
            backend.tag == tag
                && backend.role == Some(PairRole::Standby)
                && backend.service == Service::Works
                && backend.takes_users()
        };
        let goes = |primary: &Listed| {
            primary.is_down || primary.service == Service::Fails && !primary.is_held
        };
        self.backends.iter().any(is_ready) && self.side(tag).all(goes)
    }

    fn is_stale_standby(&self, backend: &Listed) -> bool {
        let is_source = |primary: &Listed| !primary.is_down && primary.service == Service::Works;
        backend.role == Some(PairRole::Standby)
            && backend.is_down
            && !self.side(backend.tag).any(is_source)
    }

    fn unserved(&self, user: usize) -> Option<String> {
        let who = self.world.users[user];
        let table = &self.process.table;
        let key = Process::key(&table.snapshot, who.hash, who.tag).unwrap();
        let tag = key.tag.0;
        let has_substitute = self
            .side(tag)
            .any(|backend| backend.service == Service::Works && backend.takes_users())
            || self.can_fail_over(tag) && self.side(tag).all(|primary| primary.is_down);
        let home = Home::of(table.peek(key).as_ref(), key, &table.snapshot);
        let is_stranded = match home {
            // A backend that is up has been judged by itself.
            Home::At(id) => self.backends.iter().any(|backend| {
                let keeps_users = |exception: &Exception| {
                    matches!(
                        exception,
                        Exception::Operator
                            | Exception::OnlyReports
                            | Exception::FenceCommand
                            | Exception::Tie
                    )
                };
                backend.id == id
                    && backend.is_down
                    && !self.exceptions(backend).iter().any(keeps_users)
            }),
            Home::Wait(_) | Home::Nowhere => true,
        };
        (is_stranded && has_substitute).then(|| format!("user {user} is not served: {home:?}"))
    }
}

/// Whether the status that follows from a row names the exception.
fn names(row: &Row, exception: Exception) -> bool {
    use RecoveryException::{
        Floor, HeldDown, HeldUp, NoSubstitute, Pair, Passive, SharedFailure, SplitVote,
    };
    match exception {
        Exception::Operator => matches!(row.exception, Some(HeldUp | HeldDown)),
        Exception::OnlyReports => row.exception == Some(Passive),
        Exception::Tie => row.exception == Some(SplitVote),
        Exception::Floor => matches!(
            row.exception,
            Some(Floor | SharedFailure | NoSubstitute | Pair)
        ),
        Exception::RejectedCheck => row.exception == Some(RecoveryException::RejectedCheck),
        Exception::Full => matches!(row.decision, Decision::NotAccepting { .. }),
        Exception::FenceCommand => matches!(row.decision, Decision::Unfenced(_)),
        Exception::StaleStandby => row.decision == Decision::StaleStandby,
    }
}
