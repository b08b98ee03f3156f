//! The old process after the commit of an upgrade: it leaves the ring, and transfers its mail clients.

use std::time::Duration;

use homing_os::process_channel::{Channel, ChannelError};
use homing_os::threads::{self, Cpus};
use homing_proxy::SessionTransfer;
use homing_wire::upgrade::Follows;
use homing_wire::words::counted;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::Shared;
use super::upgrade::{Succession, Successor, UpgradeError};
use crate::signals::{ControlSource, Notice};
use crate::systemd;
use crate::upgrade::give::NewProcess;

impl Shared {
    /// Ends everything that the other process does not do already.
    ///
    /// # Errors
    /// The new process has died while sessions moved, and nobody serves in its place.
    pub(super) fn complete_upgrade(
        &self,
        mut successor: Successor,
        how: &Succession,
        source: &mut ControlSource,
    ) -> Result<(), UpgradeError> {
        let next = &mut successor.next;
        let moves = self.mail.commit_upgrade(next.takes_sessions());
        if !moves {
            self.step_down(next);
        }
        let clients = self.mail.retire(Duration::MAX);
        self.ring.stop_listening();
        self.http.retire();
        self.health.leave();
        self.leave_ring_to(next, successor.admin);
        let mut transfer = self.mail.transfer(self.lookups.user_table());
        let served = if moves {
            self.move_or_fall_back(next, &mut transfer, how, source)
        } else if clients.is_some() || self.mail.has_unclosed_connections() {
            next.gone(Follows::Sessions);
            self.see_clients_off(next, &mut transfer, |transfer, channel| {
                transfer.begin(channel, next.features())
            });
            Ok(())
        } else {
            next.gone(Follows::Nothing);
            Ok(())
        };
        self.mail.leave();
        self.http.leave();
        served.inspect(|()| tracing::info!("upgrade: done, this process ends"))
    }

    /// Until here this process can start another one, and systemd takes no notice if the new one dies.
    fn step_down(&self, next: &NewProcess) {
        let pid = next.pid();
        // Before it says that it is ready, or systemd would not believe it.
        if let Err(error) = systemd::notify(&format!("MAINPID={pid}")) {
            tracing::warn!("cannot tell systemd that process {pid} has taken over: {error}");
        }
        if let Some(keeper) = self.keeper.borrow_mut().take() {
            keeper.let_go();
        }
        self.held.borrow_mut().clear();
    }

    fn move_or_fall_back(
        &self,
        next: &mut NewProcess,
        transfer: &mut SessionTransfer,
        how: &Succession,
        source: &mut ControlSource,
    ) -> Result<(), UpgradeError> {
        let mut moved = move_sessions(next, transfer);
        if let Err(error) = moved {
            let why = next.end(error);
            if self.is_told_to_end(source) {
                return Ok(());
            }
            tracing::error!("upgrade: given up, the old program goes on in another process: {why}");
            // The other process has told the watchdog until it failed, which may be long ago.
            let _ = systemd::notify("WATCHDOG=1");
            *next = self.fall_back(how)?;
            moved = move_sessions(next, transfer);
        }
        let (count, pid) = (moved.map_err(|error| next.end(error))?, next.pid());
        tracing::info!(
            "upgrade: process {pid} has taken over {}",
            counted(count, "mail session")
        );
        self.step_down(next);
        self.pass_signals_on(pid, source);
        self.see_clients_off(next, transfer, SessionTransfer::settle);
        Ok(())
    }

    /// Passes pending signals to the new process. This process was still the main one when it got them.
    fn pass_signals_on(&self, pid: u32, source: &mut ControlSource) {
        self.is_told_to_end(source);
        for notice in self.put_off.take() {
            let signal = match notice {
                Notice::Reload => Signal::SIGHUP,
                Notice::Terminate | Notice::Interrupt => Signal::SIGTERM,
                _ => continue,
            };
            // It is our child, so the number is still its own.
            let _ = kill(Pid::from_raw(pid.cast_signed()), signal);
        }
    }

    /// Lets this program take over once more. The threads of this process cannot rejoin the ring, but a fresh start can.
    fn fall_back(&self, how: &Succession) -> Result<NewProcess, UpgradeError> {
        let (program, offer) = (how.program.running(), self.offer()?);
        let start = threads::spawn("upgrade", Cpus::All, move || {
            NewProcess::start(&program, &offer)
        });
        let started = start.ok().and_then(|thread| thread.join().ok());
        let mut next = started.ok_or(UpgradeError::NoFallback)??;
        if !next.takes_sessions() {
            return Err(UpgradeError::NoFallback);
        }
        next.send_ahead(&self.parts())?;
        // The connections of login processes have gone with the process that died.
        self.show_all(&mut next, &how.head, None)?;
        next.go()?;
        Ok(next)
    }

    /// Looks after the clients that stay here, until they have ended.
    fn see_clients_off(
        &self,
        next: &NewProcess,
        transfer: &mut SessionTransfer,
        first: impl FnOnce(&mut SessionTransfer, &mut Channel) -> Result<(), ChannelError>,
    ) {
        if !self.mail.is_idle() {
            let seconds = self.mail.shutdown_timeout().as_secs();
            tracing::info!(
                "upgrade: mail clients may go on here for {seconds} s at most, and deliveries until they have a \
                 response"
            );
        }
        let channel = &mut *next.channel().lock();
        let mut told = first(transfer, channel);
        while told.is_ok() && !self.mail.have_ended() {
            told = transfer.turn(channel);
        }
        if let Err(error) = told.and_then(|()| transfer.finish(channel)) {
            tracing::info!("mail clients must reconnect now: {error}");
        }
    }
}

/// Returns how many sessions have moved, when all have that can.
fn move_sessions(
    next: &mut NewProcess,
    transfer: &mut SessionTransfer,
) -> Result<usize, ChannelError> {
    next.gone(Follows::Moves);
    let _ = systemd::notify("WATCHDOG=1");
    let channel = &mut *next.channel().lock();
    transfer.begin(channel, next.features())?;
    loop {
        match transfer.moved() {
            Some(count) => return Ok(count),
            None => transfer.turn(channel)?,
        }
    }
}
