//! Tries the backends of a run before its first user, and keeps what later steps need to know of them.

use std::collections::BTreeMap;

use super::MigrateArgs;
use super::copier::finish_at_proxy;
use super::copy_command::Route;
use super::failures::FailureLog;
use super::preflight::{Plan, PlannedUser, ask};
use super::selection::is_in_service;
use crate::operator::connection::client::Client;
use crate::operator::display::output::safe;
use crate::operator::failure::Failure;
use homing_api::homes::RingHomes;
use homing_wire::admin::Host;
use homing_wire::copy::{CopyMethod, CopyState, CopyStatus, CopyStep, DifferenceKind, StartCopy};
use homing_wire::identity::BackendId;

/// The last copy takes at most this many seconds, since the user is suspended meanwhile.
const LAST_COPY_LIMIT: u32 = 900;
/// The trial is made with up to this many users, since one broken mailbox must not stop all others.
const TRIAL_USERS: usize = 3;

/// The results of the checks.
pub(super) struct BackendChecks<'a> {
    args: &'a MigrateArgs,
    /// The results of the checks, by the old and the new tag.
    tags: BTreeMap<[String; 2], CopyStatus>,
    /// What each old backend has no service for.
    unserved: BTreeMap<BackendId, Vec<DifferenceKind>>,
}

impl<'a> BackendChecks<'a> {
    /// Tries each backend of the tags that users leave or go to, with the name of one such user.
    pub fn run(
        plan: &Plan,
        client: &mut Client,
        hosts: &[Host],
        args: &'a MigrateArgs,
    ) -> Result<Self, Failure> {
        let of_tag = |tag: &String| {
            let hosts = hosts
                .iter()
                .filter(|backend| backend.tag == tag.as_bytes() && is_in_service(backend));
            Vec::from_iter(hosts.map(|backend| backend.id))
        };
        let mut checks = BackendChecks {
            args,
            tags: BTreeMap::new(),
            unserved: BTreeMap::new(),
        };
        for user in plan.users.iter().filter(|user| user.must_move()) {
            let tags = user.tags();
            if checks.tags.contains_key(&tags) {
                continue;
            }
            let [old, new] = tags.each_ref().map(of_tag);
            let pairs = old.iter().cycle().zip(new.iter().cycle());
            for (&old_backend, &new_backend) in pairs.take(old.len().max(new.len())) {
                let route = Route {
                    old_tag: tags[0].clone(),
                    old_backend,
                    new_backend,
                };
                let request = checks.request(CopyStep::Check, &user.home.user, &route);
                let status = finish_at_proxy(client, request)?;
                if status.state == CopyState::Failed {
                    return Err(Failure::temporary(safe(&status.detail)));
                }
                checks.unserved.insert(old_backend, status.unserved.clone());
                checks.tags.insert(tags.clone(), status);
            }
        }
        Ok(checks)
    }

    /// Whether the proxy can look into the mailboxes that go from one tag to another.
    pub fn can_inspect(&self, old_tag: &str, new_tag: &str) -> bool {
        let status = self.tags.get(&[old_tag, new_tag].map(str::to_owned));
        status.is_some_and(|status| status.method.is_some())
    }

    /// Whether the proxy cannot do that, but can ask the old backends for the name of an account.
    pub fn finds_accounts(&self, old_tag: &str, new_tag: &str) -> bool {
        let status = self.tags.get(&[old_tag, new_tag].map(str::to_owned));
        status.is_some_and(|status| status.finds_accounts)
    }

    /// The request for a step, without the result of an earlier one.
    pub fn request(&self, step: CopyStep, user: &str, route: &Route) -> StartCopy {
        let args = self.args;
        let method = args.run.as_ref().map(|_| CopyMethod::Command);
        StartCopy {
            user: user.to_owned(),
            step,
            from: route.old_backend,
            to: route.new_backend,
            seconds: match step {
                CopyStep::Check => args.timeout.get(),
                CopyStep::Last => args.copy_timeout.get().min(LAST_COPY_LIMIT),
                _ => args.copy_timeout.get(),
            },
            overwrite: args.overwrite,
            allow_clear_text: args.allow_clear_text,
            exclude: args.exclude.clone(),
            target_state: None,
            method: method
                .or(args.imapc.then_some(CopyMethod::Imapc))
                .filter(|_| step != CopyStep::Auth),
            accept: args.accept.clone(),
            unserved: self
                .unserved
                .get(&route.old_backend)
                .cloned()
                .unwrap_or_default(),
        }
    }

    /// Says what a copy by IMAP cannot do, and asks.
    pub fn confirm(&self) -> Result<(), Failure> {
        if !self
            .tags
            .values()
            .any(|status| status.method == Some(CopyMethod::Imapc))
        {
            return Ok(());
        }
        eprintln!(
            "homing: the mail is copied by imapc, which carries no ACLs, quotas or public folders. There is no way back: \
             Homing cannot copy mail to such an old backend"
        );
        for (backend, kinds) in &self.unserved {
            for kind in kinds {
                let (service, what) = match kind {
                    DifferenceKind::Sieve => ("ManageSieve", "filters"),
                    _ => ("POP3", "UIDLs"),
                };
                eprintln!("homing: backend {backend} has no {service}, so no {what} are copied");
            }
        }
        ask("Copy by imapc", self.args)
    }

    /// Makes a trial for each pair of tags that has logins. A refusal concerns its user alone, and is reported in its turn.
    /// So does the failure of a user who has failed before, unless the trial has covered all users.
    pub fn trial(
        &self,
        plan: &Plan,
        client: &mut Client,
        failures: &mut FailureLog,
    ) -> Result<(), Failure> {
        'tags: for (tags, _) in self.tags.iter().filter(|(_, status)| status.has_logins) {
            let is_fit = |user: &&PlannedUser| {
                user.must_move() && user.home.suspension.is_none() && user.tags() == *tags
            };
            let mut first_failure = None;
            let is_untried =
                |user: &&PlannedUser| failures.rank(&user.wanted.user, &user.wanted.tag).is_none();
            let (untried, failed): (Vec<_>, Vec<_>) =
                plan.users.iter().filter(is_fit).partition(is_untried);
            let covers_all = untried.len() + failed.len() <= TRIAL_USERS;
            // From the end, since the users whom earlier runs have refused stand at the start of a list.
            for (position, user) in untried
                .iter()
                .rev()
                .chain(&failed)
                .take(TRIAL_USERS)
                .enumerate()
            {
                // The copy of a killed run may still go on.
                let Ok(status) = self.finish_step(CopyStep::Trial, user, client) else {
                    continue;
                };
                match status.state {
                    CopyState::Done => continue 'tags,
                    CopyState::Failed => {
                        let text = format!(
                            "the trial with {} has failed: {}",
                            user.home.user, status.detail
                        );
                        failures.add(&user.wanted.user, &user.wanted.tag);
                        if covers_all || position < untried.len() {
                            first_failure.get_or_insert(text);
                        }
                    }
                    CopyState::Refused | CopyState::Running => {}
                }
            }
            if let Some(text) = first_failure {
                return Err(Failure::temporary(safe(&text)));
            }
        }
        Ok(())
    }

    /// Runs a step at the backends at which the ring places a user.
    pub fn finish_step(
        &self,
        step: CopyStep,
        user: &PlannedUser,
        client: &mut Client,
    ) -> Result<CopyStatus, Failure> {
        match find_route(user, client)? {
            Some(route) => finish_at_proxy(client, self.request(step, &user.wanted.user, &route)),
            None => Ok(CopyStatus {
                state: CopyState::Failed,
                detail:
                    "a tag has no backend in service, or the proxies disagree: see `homing status`"
                        .to_owned(),
                ..CopyStatus::default()
            }),
        }
    }
}

/// Where the ring places a user in both tags. `None`: it cannot tell now.
pub(super) fn find_route(
    user: &PlannedUser,
    client: &mut Client,
) -> Result<Option<Route>, Failure> {
    let [old_tag, new_tag] = user.tags();
    let report = client.call(RingHomes {
        users: vec![user.home.user.clone()],
        tag: Some(new_tag),
        reread: false,
    })??;
    let backends = report
        .placement(0)
        .ok()
        .and_then(|placement| placement.backend.zip(placement.target));
    Ok(backends.map(|(old_backend, new_backend)| Route {
        old_tag,
        old_backend,
        new_backend,
    }))
}
