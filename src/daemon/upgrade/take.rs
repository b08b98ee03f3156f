//! The new process: takes everything in, and waits until the old one commits.

use std::fs::OpenOptions;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

use nix::unistd::dup2_stdin;

use super::first_lease;
use super::give::is_fallback;
use super::upgrade_state::RestoredParts;
use homing_core::first_lease::NoLease;
use homing_core::ring::Ring;
use homing_core::state::{Decoder, Saved};
use homing_dovecot::upgrade::TransferredRelay;
use homing_os::clock;
use homing_os::process_channel::{Channel, ChannelError};
use homing_settings::Config;
use homing_settings::mail::serves_mail;
use homing_wire::upgrade::{
    End, Fault, Follows, Kind, Listeners, Offer, Permit, SESSION_FORMAT, decode,
};

/// How long the old process may take with anything before it commits: it waits until no user is being moved.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(120);
/// How long it may take to leave the proxy ring.
const LEAVE_LIMIT: Duration = Duration::from_secs(30);

/// An upgrade that switches fencing on has no lease to inherit. Sessions go on for so long while the first one is asked for.
const FIRST_LEASE: Duration = Duration::from_secs(10);

/// The process that this one takes over from.
#[derive(Debug)]
pub struct OldProcess {
    channel: Channel,
    permit: Option<Permit>,
    restored: RestoredParts,
    has_strict_defaults: bool,
}

/// Everything that it had.
#[derive(Debug)]
pub struct ReceivedState {
    old: OldProcess,
    /// The old process's sockets.
    pub listeners: Descriptors,
    /// Connections.
    pub relays: Vec<TransferredRelay>,
    /// Bans, penalties, keys and commands that are not done.
    pub(crate) restored: RestoredParts,
}

impl OldProcess {
    /// The process at the other end of the standard input, which is taken away.
    ///
    /// # Errors
    /// There is none, or none that this one can take over from. One that is too old is told so.
    pub fn at_stdin() -> Result<OldProcess, ChannelError> {
        let take = || -> io::Result<OwnedFd> {
            let socket = io::stdin().as_fd().try_clone_to_owned()?;
            // Children would inherit it.
            dup2_stdin(OpenOptions::new().read(true).open("/dev/null")?)?;
            Ok(socket)
        };
        let mut old = OldProcess {
            channel: Channel::new(take().map_err(ChannelError::Io)?, COMMIT_TIMEOUT),
            permit: None,
            restored: RestoredParts::default(),
            has_strict_defaults: false,
        };
        let greeted = old.channel.expect_hello();
        if let Err(ChannelError::Fault(fault @ Fault::TooOld)) = &greeted {
            old.refuse(&fault.to_string());
        }
        old.has_strict_defaults = greeted?.has_strict_defaults;
        old.channel.send_hello()?;
        Ok(old)
    }

    /// Whether it trusts backends by the same defaults as this program.
    pub fn has_strict_defaults(&self) -> bool {
        self.has_strict_defaults
    }

    /// What must be known before anything stops. The keeper's socket comes along, if there is a keeper.
    ///
    /// # Errors
    /// [`ChannelError`].
    pub fn offer(&mut self) -> Result<(Offer, Option<OwnedFd>), ChannelError> {
        let mut frame = self.channel.expect(Kind::Offer)?;
        let keeper = frame.descriptors.pop_front();
        Ok((decode(Kind::Offer, &frame.payload)?, keeper))
    }

    /// Tells the old process why this one does not take over. The old one may be gone.
    pub fn refuse(&mut self, why: &str) {
        let _ = self.channel.send(Kind::Refused, why.as_bytes(), &[]);
    }

    /// Says that all is ready, and takes in what comes. Nothing of it may be touched before
    /// [`ReceivedState::wait_for_commit`].
    ///
    /// # Errors
    /// The old process has thought better of it, or sent what cannot be used, which it was told.
    pub fn take_all(mut self, settings: &Config) -> Result<(ReceivedState, Saved), ChannelError> {
        let taken = self.take_in(settings);
        let (listeners, saved, relays) = taken.inspect_err(|why| self.refuse(&why.to_string()))?;
        let restored = std::mem::take(&mut self.restored);
        let old = self;
        Ok((
            ReceivedState {
                old,
                listeners,
                relays,
                restored,
            },
            saved,
        ))
    }

    fn take_in(
        &mut self,
        settings: &Config,
    ) -> Result<(Descriptors, Saved, Vec<TransferredRelay>), ChannelError> {
        let unusable =
            |fault| ChannelError::Refused(format!("the state of the old process: {fault}"));
        self.channel.allow(COMMIT_TIMEOUT);
        let formats = serves_mail(settings).then_some(SESSION_FORMAT);
        self.channel.send(Kind::Willing, formats.as_slice(), &[])?;
        let mut listeners = None;
        // A table can exceed `user_table_limit`: when it is full, or after the limit was lowered.
        let mut state = Decoder::new(u64::MAX);
        let mut relays: Vec<TransferredRelay> = Vec::new();
        let mut seen = End::default();
        loop {
            let frame = self.channel.receive()?;
            self.channel.allow(COMMIT_TIMEOUT);
            match frame.kind {
                Kind::Listeners => listeners = Some(Descriptors::of(frame)?),
                Kind::State => state.feed(&frame.payload).map_err(unusable)?,
                Kind::Relay => {
                    relays.push(TransferredRelay::new(frame)?);
                    seen.relays += 1;
                }
                Kind::Parked => {
                    let relay = relays.last_mut().ok_or(Fault::Damaged(frame.kind));
                    relay.and_then(|relay| relay.park(frame))?;
                    seen.parked += 1;
                }
                Kind::Permit => {
                    self.permit = Some(decode(frame.kind, &frame.payload)?);
                }
                Kind::UpgradeState => self.restored.read(frame),
                Kind::End => {
                    let end: End = decode(frame.kind, &frame.payload)?;
                    let listeners = listeners.filter(|_| end == seen);
                    let listeners = listeners.ok_or(Fault::Damaged(frame.kind))?;
                    let saved = state.finish().map_err(unusable)?;
                    return Ok((listeners, saved, relays));
                }
                kind => return Err(ChannelError::OutOfTurn(kind)),
            }
        }
    }
}

/// The descriptors of listeners, sorted.
#[derive(Debug)]
pub struct Descriptors {
    /// The keeper's socket. Not yet to be used, and never to be shut down.
    pub keeper: Option<OwnedFd>,
    /// Listeners by their place in [`Offer::kept`].
    pub kept: Vec<(usize, OwnedFd)>,
    /// Listeners by their place in [`Offer::handed`].
    pub handed: Vec<(usize, OwnedFd)>,
}

impl Descriptors {
    fn of(frame: homing_os::process_channel::Frame) -> Result<Descriptors, Fault> {
        let which: Listeners = decode(frame.kind, &frame.payload)?;
        let mut fds = frame.descriptors.into_iter();
        let keeper = if which.keeper { fds.next() } else { None };
        let mut sort = |places: &[u32]| -> Vec<(usize, OwnedFd)> {
            let places = places.iter().map(|&place| place as usize);
            places.zip(&mut fds).collect()
        };
        let (kept, handed) = (sort(&which.kept), sort(&which.handed));
        let all = keeper.is_some() == which.keeper
            && kept.len() == which.kept.len()
            && handed.len() == which.handed.len();
        if !all {
            return Err(Fault::Damaged(frame.kind));
        }
        Ok(Descriptors {
            keeper,
            kept,
            handed,
        })
    }
}

impl ReceivedState {
    /// When the old process's lease ends, by [`clock::boot`].
    pub fn lease(&self) -> u64 {
        let lease = self.old.permit.filter(|permit| permit.is_lease);
        lease.map_or_else(|| clock::boot() + clock::nanos(FIRST_LEASE), |it| it.until)
    }

    /// Refuses the upgrade if `ring` would get no lease. A process that stands in for a dead one has no choice.
    ///
    /// # Errors
    /// Too few proxies run. The old process was told.
    pub fn require_lease(&mut self, ring: &Ring, has_state: bool) -> Result<(), NoLease> {
        let Some(permit) = self.old.permit.filter(|_| !is_fallback()) else {
            return Ok(());
        };
        first_lease::check(ring, has_state, permit, &self.restored.ring.rules)
            .inspect_err(|why| self.old.refuse(&why.to_string()))
    }

    /// See [`OldProcess::refuse`].
    pub fn refuse(&mut self, why: &str) {
        self.old.refuse(why);
    }

    /// Says that everything is here, and waits until the old process says that it will never touch it
    /// again.
    ///
    /// # Errors
    /// The old process goes on serving.
    pub fn wait_for_commit(&mut self) -> Result<(), ChannelError> {
        let channel = &mut self.old.channel;
        channel.allow(COMMIT_TIMEOUT);
        channel.send(Kind::Taken, &[], &[])?;
        channel.expect(Kind::Go).map(drop)
    }

    /// What is left when the rest was used: see [`LeavingProcess::wait`].
    pub fn leaving(self) -> LeavingProcess {
        LeavingProcess(self.old.channel)
    }
}

/// The old process, which is about to leave the proxy ring.
pub struct LeavingProcess(Channel);

/// What the old process has left behind.
#[derive(Default)]
pub struct Departure {
    /// What it has sent after the commit.
    pub(crate) restored: RestoredParts,
    /// `Some`: the old process still has sessions of mail clients, and will list them.
    pub sessions: Option<(Channel, Follows)>,
}

impl LeavingProcess {
    /// Waits until the old process has left the ring. If it does not say so, it is gone or hangs, and the ring will see
    /// to that.
    pub fn wait(mut self) -> Departure {
        self.0.allow(LEAVE_LIMIT);
        let mut restored = RestoredParts::default();
        let follows = self.read_until_gone(&mut restored).unwrap_or_else(|error| {
            tracing::warn!(
                "upgrade: the old process did not say that it has left the ring: {error}"
            );
            Follows::Nothing
        });
        let sessions = (follows != Follows::Nothing).then_some((self.0, follows));
        Departure { restored, sessions }
    }

    fn read_until_gone(&mut self, restored: &mut RestoredParts) -> Result<Follows, ChannelError> {
        loop {
            let frame = self.0.receive()?;
            match frame.kind {
                Kind::UpgradeState => restored.read(frame),
                Kind::Gone => return Ok(Follows::of(&frame.payload)),
                kind => return Err(ChannelError::OutOfTurn(kind)),
            }
        }
    }
}
