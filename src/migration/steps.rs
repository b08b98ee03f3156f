//! What each step of a user's migration does.

use std::collections::BTreeMap;
use std::time::Duration;

use homing_core::pairs::PairRole;
use homing_mail::check::Route;
use homing_settings::mail::administers_backends;
use homing_wire::copy::{CopyMethod, CopyStatus, CopyStep, StartCopy};
use homing_wire::identity::BackendId;

use super::account::{Account, ClientView, DoveadmSession, DoveadmView, ProbeMethod, View, both};
use super::account_name::AccountSearch;
use super::backends::{Caller, CopyBackend};
use super::first_passes::FirstPass;
use super::transfer::{Transfer, repeated};
use super::{CopyError, Tier, auth, home, privacy, sharing};
use crate::inventory::doveadm::Detail;

/// A large directory takes minutes to list its users.
const LISTING_LIMIT: Duration = Duration::from_secs(600);

/// `mailbox` is Homing's name for the user of the request.
pub(super) fn run(
    tier: &Tier,
    mailbox: &str,
    request: &StartCopy,
) -> Result<CopyStatus, CopyError> {
    let config = tier.user_table.config().current();
    let is_by_command = request.method == Some(CopyMethod::Command);
    if request.step == CopyStep::Account {
        return find_account_for_command(tier, mailbox, request);
    }
    let route = match auth::route_of_any([mailbox, request.user.trim()], &config) {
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
        return Ok(CopyStatus {
            finds_accounts: DoveadmSession::open(&caller, &source, "").is_ok(),
            ..CopyStatus::default()
        });
    }
    let method = request
        .method
        .unwrap_or(match (&source.doveadm, &source.login) {
            (None, Some(_)) => CopyMethod::Imapc,
            _ => CopyMethod::Dsync,
        });
    if request.step != CopyStep::Check {
        caller.hold(mailbox, &source)?;
        caller.hold(mailbox, &target)?;
    }
    let mut step = Step {
        request,
        mailbox,
        name: mailbox.to_owned(),
        route,
        method,
        caller,
        source,
        target,
    };
    step.check_settings(&step.target)?;
    if request.step != CopyStep::Check {
        step.name = step.find_account()?;
    }
    let status = match request.step {
        CopyStep::Account | CopyStep::Auth | CopyStep::Check => return step.check_backends(),
        CopyStep::Inspect => step
            .check_userdbs(&step.target)
            .and_then(|()| step.find_sharers()),
        CopyStep::Trial => step
            .transfer(&step.target)?
            .trial()
            .map(|()| CopyStatus::default()),
        CopyStep::First => step.first_pass(),
        CopyStep::Last => step.last_pass(),
    }?;
    Ok(CopyStatus {
        account: Some(step.name),
        ..status
    })
}

/// Asks the doveadm port of the old backend, which is all that Homing can reach without logins.
fn find_account_for_command(
    tier: &Tier,
    mailbox: &str,
    request: &StartCopy,
) -> Result<CopyStatus, CopyError> {
    let mut caller = Caller::new(tier, Duration::from_secs(request.seconds.into()))?;
    let source = caller.backend(request.from, None)?;
    let target = caller.backend(request.to, None)?;
    caller.hold(mailbox, &source)?;
    let account = Account {
        caller: &caller,
        backend: &source,
        request,
        mailbox,
        name: mailbox,
    };
    let rules = tier.copies.registry.names().unwrap_or_default();
    let search = AccountSearch::new(account, ProbeMethod::Doveadm, &rules);
    Ok(CopyStatus {
        account: Some(search.run(CopyMethod::Command, &target)?),
        ..CopyStatus::default()
    })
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
    Ok(CopyStatus {
        users: DoveadmSession::open(&caller, &backend, "")?.list_users()?,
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
    /// Homing's name for the user.
    mailbox: &'a str,
    /// The name that the backends get.
    name: String,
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
            mailbox: self.mailbox,
            name: &self.name,
        }
    }

    /// The name by which the backends know the user. The last pass keeps that of a first one which has found mail,
    /// since each rejected login would prolong the suspension.
    fn find_account(&self) -> Result<String, CopyError> {
        let copies = &self.caller.tier.copies;
        let first_pass = self.request.target_state.as_deref();
        let copied =
            first_pass.and_then(|id| copies.first_passes.account_with_mail(id, self.mailbox));
        if let Some(name) = copied {
            return Ok(name);
        }
        let probe_method = match self.method {
            CopyMethod::Dsync => ProbeMethod::Doveadm,
            CopyMethod::Imapc | CopyMethod::Command => ProbeMethod::Imap,
        };
        let rules = copies.registry.names().unwrap_or_default();
        let source = self.account(&self.source);
        // Mail that arrives between two probes makes one mailbox look like two.
        repeated(|| AccountSearch::new(source, probe_method, &rules).run(self.method, &self.target))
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
            _ if self.name.contains(['*', '?']) => Err(CopyError::Refused(
                "doveadm cannot name a user with * or ?".to_owned(),
            )),
            CopyMethod::Imapc => check(target),
            CopyMethod::Dsync => both([&self.source, target], check).map(drop),
        }
    }

    fn find_sharers(&self) -> Result<CopyStatus, CopyError> {
        let account = self.account(&self.source);
        let user = &self.name;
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
        tier.copies.first_passes.keep(FirstPass {
            id: tier.job.clone(),
            mailbox: self.mailbox.to_owned(),
            account: self.name.clone(),
            states,
        });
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
