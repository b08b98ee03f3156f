//! What each step of a user's migration does.

use std::collections::BTreeMap;
use std::time::Duration;

use homing_core::pairs::PairRole;
use homing_mail::check::Route;
use homing_settings::mail::administers_backends;
use homing_wire::copy::{CopyMethod, CopyStatus, CopyStep, StartCopy};
use homing_wire::identity::BackendId;
use serde_json::Value;

use super::account::{Account, ClientView, DoveadmSession, DoveadmView, View, both};
use super::backends::{Caller, CopyBackend};
use super::transfer::{Transfer, repeated};
use super::{CopyError, Tier, auth, home, privacy, sharing};
use crate::inventory::doveadm::Detail;

/// A large directory takes minutes to list its users.
const LISTING_LIMIT: Duration = Duration::from_secs(600);

pub(super) fn run(tier: &Tier, request: &StartCopy) -> Result<CopyStatus, CopyError> {
    let config = tier.user_table.config().current();
    let is_by_command = request.method == Some(CopyMethod::Command);
    let route = match auth::route(&request.user, &config) {
        // The check is about the backends. What concerns this user alone is reported by the next step.
        Err(_) if request.step == CopyStep::Check => None,
        route => route?,
    };
    let is_optional = is_by_command && request.step == CopyStep::Check;
    if request.step == CopyStep::Auth || is_optional && !administers_backends(&config) {
        return Ok(CopyStatus::default());
    }
    let mut caller = Caller::new(tier, Duration::from_secs(request.seconds.into()))?;
    let source = caller.backend(request.from, route.as_ref())?;
    let target = caller.backend(request.to, route.as_ref())?;
    if is_optional && (source.login.is_none() || target.login.is_none()) {
        return Ok(CopyStatus::default());
    }
    let method = request
        .method
        .unwrap_or(match (&source.doveadm, &source.login) {
            (None, Some(_)) => CopyMethod::Imapc,
            _ => CopyMethod::Dsync,
        });
    if request.step != CopyStep::Check {
        caller.hold(&request.user, &source)?;
        caller.hold(&request.user, &target)?;
    }
    let step = Step {
        request,
        route,
        method,
        caller,
        source,
        target,
    };
    step.check_settings(&step.target)?;
    match request.step {
        CopyStep::Auth | CopyStep::Check => step.check_backends(),
        CopyStep::Inspect => step
            .check_userdbs(&step.target)
            .and_then(|()| step.find_sharers()),
        CopyStep::Trial => step
            .transfer(&step.target)?
            .trial()
            .map(|()| CopyStatus::default()),
        CopyStep::First => step.first_pass(),
        CopyStep::Last => step.last_pass(),
    }
}

/// The listing is refused if the backend is reached by IMAP alone.
pub(super) fn list_users(tier: &Tier, backend: BackendId) -> Result<CopyStatus, CopyError> {
    let caller = Caller::new(tier, LISTING_LIMIT)?;
    let backend = caller.backend(backend, None)?;
    if backend.doveadm.is_none() && backend.login.is_some() {
        return Err(CopyError::Refused(format!(
            "{backend} has no doveadm port to list its users"
        )));
    }
    let mut session = DoveadmSession::open(&caller, &backend, "")?;
    let answer = session.ask_server(&["user", "--", "*"])?;
    let unlisted = |why: &str| {
        session.failure(format!(
            "its userdb cannot list users, so use --from: {why}"
        ))
    };
    if !answer.is_ok() {
        return Err(unlisted(&answer.error()));
    }
    let list = serde_json::from_slice::<Value>(&answer.values);
    let list = list.and_then(|mut list| serde_json::from_value(list["userList"].take()));
    Ok(CopyStatus {
        users: list.map_err(|error| unlisted(&error.to_string()))?,
        ..CopyStatus::default()
    })
}

/// The other side of the target's pair.
enum Standby {
    /// The tag is no pair, or its storage replicates below Dovecot.
    None,
    /// The standby gets a copy of its own, since Dovecot's replicator does not notice what dsync writes.
    Running(CopyBackend),
    /// The standby gets no copy, for this reason.
    LeftOut(&'static str),
}

struct Step<'a> {
    request: &'a StartCopy,
    /// What the auth service says of the user.
    route: Option<Route>,
    method: CopyMethod,
    caller: Caller<'a>,
    source: CopyBackend,
    target: CopyBackend,
}

impl Step<'_> {
    fn account<'s>(&'s self, backend: &'s CopyBackend) -> Account<'s> {
        Account {
            caller: &self.caller,
            backend,
            request: self.request,
        }
    }

    /// Fails if the method lacks a port or a login, or would not be as private as the logins.
    fn check_settings(&self, target: &CopyBackend) -> Result<(), CopyError> {
        let source = &self.source;
        if self.method != CopyMethod::Dsync {
            source.migration_login()?;
            target.migration_login()?;
        }
        let privacy = match self.method {
            CopyMethod::Dsync => privacy::check(source.privacy()?, target.privacy()?),
            CopyMethod::Imapc => {
                privacy::check_imapc(source.id, source.logins_need_tls, target.privacy()?)
            }
            CopyMethod::Command => Ok(()),
        };
        if !self.request.allow_clear_text {
            privacy.map_err(|error| CopyError::Failed(error.to_string()))?;
        }
        if self.method == CopyMethod::Dsync
            && !self
                .caller
                .access
                .have_same_password(&source.tag, &target.tag)
        {
            let text = "the two tags have different doveadm passwords, but dsync logs in to the old backend with that of \
                        the new one: give both the same";
            return Err(CopyError::Failed(text.to_owned()));
        }
        Ok(())
    }

    fn check_backends(&self) -> Result<CopyStatus, CopyError> {
        let accounts = [&self.source, &self.target].map(|backend| self.account(backend));
        if let Err(error @ CopyError::Failed(_)) = self.check_userdbs(&self.target) {
            return Err(error);
        }
        if self.method == CopyMethod::Imapc && accounts[1].doveadm()?.is_dovecot_23() {
            let text = format!(
                "{} is a Dovecot 2.3, and a copy by IMAP needs 2.4 there",
                self.target
            );
            return Err(CopyError::Failed(text));
        }
        let mut status = CopyStatus {
            method: Some(self.method),
            has_logins: self.source.login.is_some() && self.target.login.is_some(),
            ..CopyStatus::default()
        };
        if status.has_logins {
            both(accounts, |account| account.prove_master_login())?;
            status.unserved = accounts[0].unserved()?;
        }
        Ok(status)
    }

    /// Fails unless each Dovecot of the copy knows the user.
    fn check_userdbs(&self, target: &CopyBackend) -> Result<(), CopyError> {
        let check = |backend| DoveadmView::new(self.account(backend), None).check_userdb();
        match self.method {
            CopyMethod::Command => Ok(()),
            // doveadm would take the name for a pattern.
            _ if self.request.user.contains(['*', '?']) => Err(CopyError::Refused(
                "doveadm cannot name a user with * or ?".to_owned(),
            )),
            CopyMethod::Imapc => check(target),
            CopyMethod::Dsync => both([&self.source, target], check).map(drop),
        }
    }

    fn find_sharers(&self) -> Result<CopyStatus, CopyError> {
        let account = self.account(&self.source);
        let user = &self.request.user;
        let has_logins = self.source.login.is_some() && self.target.login.is_some();
        let client = has_logins.then(|| ClientView::open(account)).transpose()?;
        match &client {
            Some(view) if self.method != CopyMethod::Dsync => {
                repeated(|| sharing::find(view, &view.mail(Detail::Origins)?, user))
            }
            _ => {
                let view = DoveadmView::new(account, client.as_ref().map(|view| &view.namespaces));
                repeated(|| sharing::find(&view, &view.folders()?, user))
            }
        }
    }

    fn transfer<'s>(&'s self, target: &'s CopyBackend) -> Result<Transfer<'s>, CopyError> {
        // An operator's command may have changed the map already.
        if self.method != CopyMethod::Command {
            home::check(self.account(&self.source), target)?;
        }
        self.check_userdbs(target)?;
        Transfer::open(
            [&self.source, target].map(|backend| self.account(backend)),
            self.method,
        )
    }

    fn standby(&self) -> Result<Standby, CopyError> {
        let snapshot = self.caller.tier.user_table.snapshot();
        let tag = snapshot.tag(&self.target.tag);
        let others = snapshot.backends.iter().flatten().filter(|backend| {
            let state = &backend.shown;
            Some(state.tag) == tag && !PairRole::serves(state.role) && !state.is_dormant
        });
        Ok(match Vec::from_iter(others)[..] {
            [] => Standby::None,
            _ if self.method == CopyMethod::Command => {
                Standby::LeftOut("--run copies to one backend")
            }
            [other] if other.shown.down => Standby::LeftOut("it is down"),
            [other] => {
                let standby = self.caller.backend(other.id, self.route.as_ref())?;
                self.check_settings(&standby)?;
                Standby::Running(standby)
            }
            _ => Standby::LeftOut("the tag has failed over from several primaries"),
        })
    }

    fn first_pass(&self) -> Result<CopyStatus, CopyError> {
        if self.method == CopyMethod::Command {
            return Err(CopyError::Failed(
                "an operator's command has no first pass".to_owned(),
            ));
        }
        let mut states = BTreeMap::new();
        if let Standby::Running(standby) = self.standby()? {
            states.insert(standby.id, self.transfer(&standby)?.first_pass()?);
        }
        let state = self.transfer(&self.target)?.first_pass()?;
        let messages = state.messages;
        states.insert(self.target.id, state);
        let tier = self.caller.tier;
        tier.copies.first_passes.keep(&tier.job, states);
        Ok(CopyStatus {
            messages,
            target_state: Some(tier.job.clone()),
            ..self.find_sharers()?
        })
    }

    fn last_pass(&self) -> Result<CopyStatus, CopyError> {
        let id = self.request.target_state.as_deref().unwrap_or_default();
        let mut states = self
            .caller
            .tier
            .copies
            .first_passes
            .take(id)
            .unwrap_or_default();
        let mut state = |backend: &CopyBackend| states.remove(&backend.id).unwrap_or_default();
        let standby = self.standby()?;
        if let Standby::Running(standby) = &standby {
            let result = self.transfer(standby)?.last_pass(&state(standby));
            result.map_err(|error| {
                error.with_remedy(&format!("That concerns the standby, {standby}"))
            })?;
        }
        let mut status = self
            .transfer(&self.target)?
            .last_pass(&state(&self.target))?;
        if let Standby::LeftOut(why) = standby {
            status.not_compared.push(format!(
                "the other side of the pair ({why}): replicate the mail to it"
            ));
        }
        Ok(status)
    }
}
