//! SIGUSR2: the program is started again and takes over, or everything stays as it is.

use std::mem::ManuallyDrop;
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::time::Duration;

use super::elsewhere::{BlockingError, elsewhere};
use super::homes_in_split::ChangeInSplit;
use super::listening::Which;
use super::{Reload, Shared};
use crate::keeper::{Keeper, KeeperError, messages};
use crate::signals::{ControlSource, Notice};
use crate::systemd;
use crate::tasks::sleep;
use crate::upgrade::DEFAULT_ADMIN;
use crate::upgrade::give::{ListenerOffer, NewProcess, Program, TransferError, TransferredState};
use homing_admin::admin_io::transfer::RestingAdmin;
use homing_core::ring::{CommandsToTransfer, Input};
use homing_core::state::Head;
use homing_dovecot::cores::Cores;
use homing_os::clock;
use homing_os::pause::Paused;
use homing_settings::mail::serves_only_mail;
use homing_wire::upgrade::{Listeners, Offer};
use homing_wire::words::counted;

/// Users that are being moved are waited for, for longer than a move takes by default: the next process
/// would not know that their old sessions are still about to end.
const MOVES_LIMIT: Duration = Duration::from_secs(40);
const MOVES_PAUSE: Duration = Duration::from_millis(250);
/// How long operators may be busy: their commands take milliseconds.
const REST_LIMIT: Duration = Duration::from_secs(2);

/// What the next process is, and what it must know to read the users.
#[derive(Debug)]
pub struct Succession {
    /// The program.
    pub program: Program,
    /// The settings that say what users mean; the time in it does not count.
    pub head: Head,
    /// The configuration file, which the next process reads.
    pub config_file: PathBuf,
}

/// Why an upgrade is given up.
#[derive(Debug, thiserror::Error)]
pub(super) enum UpgradeError {
    #[error(transparent)]
    Split(#[from] ChangeInSplit),
    #[error("it is the container's first process, so its exit would stop the container")]
    InitProcess,
    #[error(
        "only a process that homing run has started can be taken over; Dovecot's master starts its own again when it \
         is reloaded"
    )]
    DovecotService,
    #[error("it was told to stop")]
    Terminated,
    #[error("the thread of the admin listeners is busy")]
    AdminBusy,
    #[error("the thread of the ring is busy")]
    RingBusy,
    #[error("writing the state file takes too long")]
    StateBusy,
    #[error("{0} users are being moved: upgrade when that is over")]
    UsersMoving(usize),
    #[error("the sessions of the last upgrade are still moving: upgrade when that is over")]
    SessionsMoving,
    #[error("the new process would lose the good certificate of {}: {why}", .file.display())]
    Certificate { file: PathBuf, why: String },
    #[error("the new process would replace the user map in use by one that is rejected: {0}")]
    UserMap(homing_cluster::user_map::UserMapError),
    #[error("the old program cannot accept the mail clients with this configuration")]
    NoFallback,
    #[error("cannot copy the socket of the keeper process: {0}")]
    KeeperSocket(std::io::Error),
    #[error(transparent)]
    Rules(#[from] homing_cluster::messages::ring::RulesError),
    #[error(transparent)]
    Listeners(#[from] KeeperError),
    #[error(transparent)]
    Thread(BlockingError),
    #[error(transparent)]
    SessionTransfer(#[from] TransferError),
}

/// Another process serves now.
pub(super) struct Successor {
    pub next: NewProcess,
    /// Must end by [`RestingAdmin::transfer`]: a thread that woke up would accept an operator and then die.
    pub admin: RestingAdmin,
    /// The state on the disk is the new process's business, so this pause lasts until the process ends.
    _state: ManuallyDrop<Option<Paused>>,
}

impl Shared {
    /// Lets the program take over. `None`: it did not, which was logged.
    pub(super) async fn upgrade(
        &self,
        how: Option<&Succession>,
        reload: &Reload,
        source: &mut ControlSource,
    ) -> Option<Successor> {
        let done = match how {
            Some(_) if std::process::id() == 1 => Err(UpgradeError::InitProcess),
            Some(how) => self.try_upgrade(how, reload, source).await,
            None => Err(UpgradeError::DovecotService),
        };
        done.inspect_err(|why| {
            self.ring.feed(Input::Upgrading(false));
            let why = why.to_string();
            tracing::error!("upgrade: given up, this process goes on: {why}");
            // An error of the configuration has several lines, and systemd reads each line as an assignment.
            let why = Vec::from_iter(why.lines().map(str::trim)).join("; ");
            self.process.fail_upgrade(why.clone());
            // Nothing can be done when systemd does not listen.
            let _ = systemd::notify(&format!("STATUS=upgrade given up: {why}"));
        })
        .ok()
    }

    async fn try_upgrade(
        &self,
        how: &Succession,
        reload: &Reload,
        source: &mut ControlSource,
    ) -> Result<Successor, UpgradeError> {
        let unusable_renewal = self.own.tls.certificates.load().unusable_renewal.clone();
        let in_use = self
            .lookups
            .user_table()
            .config()
            .current()
            .server_certificates();
        if let Some((file, why)) = unusable_renewal
            && homing_settings::certificates(&how.config_file).is_some_and(|pairs| pairs == in_use)
        {
            return Err(UpgradeError::Certificate { file, why });
        }
        let path = how.program.path().display();
        tracing::info!("upgrade: starting the new process from {path}");
        // Nothing can be done when systemd does not listen.
        let _ = systemd::notify("STATUS=upgrade: starting the new process");
        self.check_files(reload, source).await?;
        let mut next = self.start(how, source).await?;
        // Waiting commands begin no further move or kick.
        self.ring.feed(Input::Upgrading(true));
        self.wait_for_moves(source).await?;
        // More may follow.
        self.ring.feed(Input::Hurry);
        sleep(MOVES_PAUSE).await;
        self.wait_for_moves(source).await?;
        next.send_ahead(&self.parts())?;
        // From here on this executor does nothing else: what the keeper says meanwhile is for the next.
        let (admin, state) = self.rest()?;
        let began = clock::mono();
        // The new process finds late clients in the kernel's queue.
        self.mail.pause();
        let gone = self
            .show_all(&mut next, &how.head, Some(self.lookups.cores()))
            .and_then(|end| {
                let told = next.go().map(|()| end);
                told.inspect_err(|_| self.lookups.cores().thaw())
            });
        let end = gone.inspect_err(|_| self.mail.resume())?;
        let millis = clock::mono().since(began) / 1_000_000;
        let (relays, parked, pid) = (end.relays, end.parked, next.pid());
        let taken = match serves_only_mail(&self.lookups.user_table().config().load()) {
            true => "the listeners".to_owned(),
            false => format!(
                "{} and {}",
                counted(relays, "connection"),
                counted(parked, "waiting lookup")
            ),
        };
        tracing::info!(
            "upgrade: process {pid} has taken over {taken}; logins stalled for {millis} ms"
        );
        Ok(Successor {
            next,
            admin,
            _state: ManuallyDrop::new(state),
        })
    }

    /// What the new process cannot check: it has no old map to compare the file with, and is in no ring yet.
    async fn check_files(
        &self,
        reload: &Reload,
        source: &mut ControlSource,
    ) -> Result<(), UpgradeError> {
        let has_map = self.user_map.status().digest.is_some();
        let is_in_ring = self
            .lookups
            .user_table()
            .config()
            .load()
            .own_member
            .is_some();
        if !has_map && !is_in_ring {
            return Ok(());
        }
        let (read, map) = self
            .read_again(reload, source)
            .await
            .map_err(UpgradeError::Thread)?;
        let next = read.as_ref().ok().map(|loaded| &loaded.settings);
        let changes_homes = self.changes_homes(next, map.as_ref().ok().and_then(Option::as_ref));
        if has_map {
            map.map_err(UpgradeError::UserMap)?;
        }
        // The new program judges a file that this one cannot read.
        if let Ok(loaded) = read {
            self.check_rules(&loaded.settings)?;
        }
        self.confirm_homes(changes_homes).await?;
        Ok(())
    }

    async fn start(
        &self,
        how: &Succession,
        source: &mut ControlSource,
    ) -> Result<NewProcess, UpgradeError> {
        let offer = self.offer()?;
        let program = how.program.clone();
        // It is ended if nobody wants it any more.
        let start = move || NewProcess::start(&program, &offer);
        match elsewhere("upgrade", start, || self.is_told_to_end(source)).await {
            Ok(started) => Ok(started?),
            Err(BlockingError::Cancelled) => Err(UpgradeError::Terminated),
            Err(error) => Err(UpgradeError::Thread(error)),
        }
    }

    /// Keeps what this process is told meanwhile for later. Returns whether it is to end.
    pub(super) fn is_told_to_end(&self, source: &mut ControlSource) -> bool {
        let ends = self.put_off_notices(source, [Notice::Terminate, Notice::Interrupt]);
        // One at a time.
        let is_other = |notice: &Notice| *notice != Notice::Upgrade;
        self.put_off.borrow_mut().retain(is_other);
        ends
    }

    /// Nobody changes what is shown from here on, or writes where the next process will.
    fn rest(&self) -> Result<(RestingAdmin, Option<Paused>), UpgradeError> {
        // An upgrade may follow the last one at once.
        self.adopt_operators();
        let operators = self.admin.rest(REST_LIMIT);
        let operators = operators.ok_or(UpgradeError::AdminBusy)?;
        // When the ring has answered this, all earlier commands are carried out.
        let commands = self.ring.waiting_commands().ok_or(UpgradeError::RingBusy)?;
        self.waiting_commands.replace(CommandsToTransfer(commands));
        self.ring.fetch_rules().ok_or(UpgradeError::RingBusy)?;
        let users = self.lookups.user_table().users();
        let state = match &self.keep {
            Some(keep) => Some(keep.rest(users).ok_or(UpgradeError::StateBusy)?),
            None => None,
        };
        Ok((operators, state))
    }

    pub(super) fn offer(&self) -> Result<ListenerOffer, UpgradeError> {
        let kept = messages::encode_listeners(&self.kept)?;
        let kinds = self.kept.iter().map(|it| it.kind.name().to_owned());
        let listeners = Offer {
            kept,
            kinds: kinds.collect(),
            handed: self.places.borrow().clone(),
        };
        let keeper = self.keeper.borrow();
        let keeper = keeper.as_ref().map(|it| it.as_fd().try_clone_to_owned());
        let keeper = keeper.transpose().map_err(UpgradeError::KeeperSocket)?;
        Ok(ListenerOffer { listeners, keeper })
    }

    async fn wait_for_moves(&self, source: &mut ControlSource) -> Result<(), UpgradeError> {
        let nanos = clock::nanos(MOVES_LIMIT);
        let end = clock::mono().after(nanos);
        let user_table = self.lookups.user_table();
        loop {
            let mut moving = 0;
            user_table.each_shard(clock::wall(), &user_table.snapshot(), |entries| {
                moving += entries.iter().filter(|entry| entry.is_killing()).count();
            });
            if moving == 0 && !self.own.registry.predecessor.is_moving() {
                return Ok(());
            }
            if clock::mono() >= end {
                return Err(match moving {
                    0 => UpgradeError::SessionsMoving,
                    _ => UpgradeError::UsersMoving(moving),
                });
            }
            if self.is_told_to_end(source) {
                return Err(UpgradeError::Terminated);
            }
            sleep(MOVES_PAUSE).await;
        }
    }

    pub(super) fn show_all(
        &self,
        next: &mut NewProcess,
        head: &Head,
        cores: Option<&Cores>,
    ) -> Result<homing_wire::upgrade::End, TransferError> {
        let keeper = self.keeper.borrow();
        let held = self.held.borrow();
        let marks = self.handle.marks();
        let mut shown = TransferredState {
            cores,
            head,
            marks: &marks,
            parts: self.parts(),
            listeners: Listeners {
                keeper: keeper.is_some(),
                ..Listeners::default()
            },
            descriptors: keeper.iter().map(Keeper::as_fd).collect(),
        };
        for (which, fd) in &*held {
            match *which {
                Which::Kept(at) => shown.listeners.kept.push(number(at)),
                Which::Handed(at) => shown.listeners.handed.push(number(at)),
                Which::DefaultAdmin => shown.listeners.handed.push(DEFAULT_ADMIN),
            }
            shown.descriptors.push(fd.as_fd());
        }
        next.show_all(&shown)
    }
}

fn number(at: usize) -> u32 {
    u32::try_from(at).unwrap_or(u32::MAX)
}
