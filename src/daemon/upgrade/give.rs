//! The old process: starts the new one, and shows it everything.

use std::ffi::OsString;
use std::io::{self, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::bounded;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, socketpair};
use parking_lot::Mutex;

use super::upgrade_state::Parts;
use crate::systemd;
use homing_admin::admin_io::transfer::TransferredOperator;
use homing_cluster::state::{time_for_users, write_to};
use homing_core::Mono;
use homing_core::ring::LEASE;
use homing_core::state::Head;
use homing_dovecot::cores::{Cores, Message};
use homing_os::clock;
use homing_os::process_channel::{Channel, ChannelError};
use homing_wire::health::MarkLine;
use homing_wire::upgrade::{
    End, Features, Follows, Kind, Listeners, MAX_PAYLOAD, Offer, Permit, SESSION_FORMAT, encode,
};
use homing_wire::upgrade_state::{SectionWriter, Stage, write};
use homing_wire::wiping::Secret;

/// How long the new process may take until it is ready to take everything: it looks up names of servers.
const START_LIMIT: Duration = Duration::from_secs(60);
/// How long the new process may make no progress while logins stand still: less than any client waits for an answer,
/// and systemd's watchdog for a sign of life. The time in which it loads the users is added.
const STILL_LIMIT: Duration = Duration::from_secs(10);
/// How long a core may take to stop: a turn takes some milliseconds.
const FREEZE_LIMIT: Duration = Duration::from_secs(2);
/// How long the new process may take to read the last words.
const WORD_LIMIT: Duration = Duration::from_secs(5);

/// How long one that has hung up may take to end, and how often that is looked at.
const END_LIMIT: u64 = 2 * Mono::SECOND;
const END_PAUSE: u64 = 10_000_000;

/// The option that tells a process to take over from the one at its standard input.
pub const OPTION: &str = "--take-over";

/// Set for a process that stands in for one that has died in an upgrade: the path of the program for the next upgrade.
const FALLBACK: &str = "HOMING_FALLBACK_FOR";

/// Whether this process stands in for one that has died in an upgrade.
pub fn is_fallback() -> bool {
    std::env::var_os(FALLBACK).is_some()
}

/// Why the new process has not taken over.
#[derive(Debug, thiserror::Error)]
pub enum TransferError {
    /// The program at this path does not start.
    #[error("{} cannot be started: {}", .0.display(), .1)]
    Spawn(PathBuf, io::Error),
    /// The exchange with it has failed, or it has refused.
    #[error(transparent)]
    Channel(#[from] ChannelError),
    /// The new process has ended.
    #[error("the new process has ended ({0}); its own lines say why")]
    Exited(ExitStatus),
    /// The new process has closed the channel, and still runs.
    #[error("the new process has hung up")]
    HungUp,
    /// This core of the old process does not stop.
    #[error("core {0} does not stop within {FREEZE_LIMIT:?}")]
    CoreBusy(usize),
}

/// What the next process is: this program, as it is on the disk by then, with the same command line.
#[derive(Clone, Debug)]
pub struct Program {
    path: PathBuf,
    args: Vec<OsString>,
    /// The running executable is meant, not the file at its path.
    is_running: bool,
}

impl Program {
    /// To be called at the start, while the path still leads to this very file.
    ///
    /// # Errors
    /// No /proc.
    pub fn this() -> io::Result<Program> {
        let mut args: Vec<OsString> = std::env::args_os().skip(1).collect();
        args.retain(|arg| arg != OPTION);
        args.push(OPTION.into());
        let path = match std::env::var_os(FALLBACK) {
            Some(path) => {
                // It would be `exe` in lists of processes.
                let _ = nix::sys::prctl::set_name(c"homing");
                path.into()
            }
            None => path_of_start()?,
        };
        Ok(Program {
            path,
            args,
            is_running: false,
        })
    }

    /// Where the next process is started from.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The program that runs, even if another one has replaced it on the disk.
    pub fn running(&self) -> Program {
        Program {
            is_running: true,
            ..self.clone()
        }
    }

    fn spawn(&self, stdin: OwnedFd) -> io::Result<Child> {
        let mut command = Command::new(if self.is_running {
            "/proc/self/exe".as_ref()
        } else {
            self.path.as_path()
        });
        match self.is_running {
            true => command.env(FALLBACK, &self.path),
            false => command.env_remove(FALLBACK),
        };
        command
            .arg0(&self.path)
            .args(&self.args)
            .stdin(Stdio::from(stdin))
            // They name this process.
            .env_remove("WATCHDOG_PID")
            .env_remove("LISTEN_PID")
            .spawn()
    }
}

/// The path by which this program was started, with its symbolic links: an operator may switch one to a new release.
/// A starter may pass any name, so a path counts only if it leads to the program that runs.
fn path_of_start() -> io::Result<PathBuf> {
    let running = std::env::current_exe()?;
    let name = PathBuf::from(std::env::args_os().next().unwrap_or_default());
    let candidates = match name.components().count() {
        1 => {
            let search_path = std::env::var_os("PATH").unwrap_or_default();
            let directories = std::env::split_paths(&search_path);
            directories.map(|directory| directory.join(&name)).collect()
        }
        _ => vec![name],
    };
    // A path below /proc would name another program in another process.
    let is_it = |path: &PathBuf| {
        !path.starts_with("/proc") && path.canonicalize().is_ok_and(|real| real == running)
    };
    let mut candidates = candidates.into_iter().flat_map(std::path::absolute);
    Ok(candidates.find(is_it).unwrap_or(running))
}

/// What the new process learns of the listeners before anything stops.
#[derive(Debug)]
pub struct ListenerOffer {
    /// The listeners that this process has.
    pub listeners: Offer,
    /// A copy of the keeper's socket, by which it asks for others.
    pub keeper: Option<OwnedFd>,
}

/// The new process. Ended when this is dropped, unless it was told to go.
#[derive(Debug)]
pub struct NewProcess {
    child: Child,
    serves: bool,
    /// The new process reads the sessions of this process.
    takes_sessions: bool,
    features: Features,
    channel: Arc<Mutex<Channel>>,
}

impl NewProcess {
    /// Starts it, and waits until it is ready to take everything. For a thread that has all CPUs: the new
    /// process inherits them.
    ///
    /// # Errors
    /// The new process will not take over. Nothing has changed.
    pub fn start(program: &Program, offer: &ListenerOffer) -> Result<NewProcess, TransferError> {
        let cannot = |error| TransferError::Spawn(program.path.clone(), error);
        let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
        let (ours, theirs) = socketpair(AddressFamily::Unix, SockType::Stream, None, flags)
            .map_err(|errno| cannot(errno.into()))?;
        let child = program.spawn(theirs).map_err(cannot)?;
        let channel = Channel::new(ours, START_LIMIT);
        let mut next = NewProcess {
            child,
            serves: false,
            takes_sessions: false,
            features: Features::default(),
            channel: Arc::new(Mutex::new(channel)),
        };
        let met = next.meet(offer);
        met.map_err(|error| next.explain(error))?;
        Ok(next)
    }

    /// The new process's ID.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Whether mail sessions can move there.
    pub fn takes_sessions(&self) -> bool {
        self.takes_sessions
    }

    /// The frames that the new process reads.
    pub fn features(&self) -> Features {
        self.features
    }

    fn meet(&mut self, offer: &ListenerOffer) -> Result<(), ChannelError> {
        let mut channel = self.channel.lock();
        channel.send_hello()?;
        self.features = channel.expect_hello()?;
        let keeper = offer.keeper.as_ref().map(AsFd::as_fd);
        channel.send(Kind::Offer, &encode(&offer.listeners), keeper.as_slice())?;
        self.takes_sessions = channel
            .expect(Kind::Willing)?
            .payload
            .contains(&SESSION_FORMAT);
        Ok(())
    }

    /// An error, with how the new process has ended, if it has.
    fn explain(&mut self, error: ChannelError) -> TransferError {
        if !matches!(error, ChannelError::Ended) {
            return error.into();
        }
        // If it hung up while we were writing, its last message was not read yet.
        if let Err(refused @ ChannelError::Refused(_)) = self.channel.lock().receive() {
            return refused.into();
        }
        let end = clock::mono().after(END_LIMIT);
        while clock::mono() < end {
            if let Ok(Some(status)) = self.child.try_wait() {
                return TransferError::Exited(status);
            }
            clock::sleep_until(clock::mono().after(END_PAUSE));
        }
        TransferError::HungUp
    }

    /// Sends what `parts` save while logins go on, before [`NewProcess::show_all`].
    pub(crate) fn send_ahead(&mut self, parts: &Parts<'_>) -> Result<(), TransferError> {
        let sent = self.send_stage(parts, Stage::Serving, STILL_LIMIT);
        sent.map_err(|error| self.explain(error))
    }

    /// Sends what is final once this process has left the ring, between [`NewProcess::go`] and [`NewProcess::gone`].
    pub(crate) fn send_late(
        &self,
        parts: &Parts<'_>,
        operators: &[TransferredOperator],
    ) -> Result<(), ChannelError> {
        self.send_stage(parts, Stage::Committed, WORD_LIMIT)?;
        let mut channel = self.channel.lock();
        for operator in operators {
            let mut payload = Secret::default();
            write(&operator.state, &mut payload);
            channel.allow(WORD_LIMIT);
            match channel.send(Kind::UpgradeState, &payload, &[operator.fd.as_fd()]) {
                Err(ChannelError::TooLarge) => {
                    let peer = &operator.state.peer;
                    tracing::warn!(
                        "admin client {peer}: too much waits for it, closing the connection"
                    );
                }
                sent => sent?,
            }
        }
        Ok(())
    }

    fn send_stage(
        &self,
        parts: &Parts<'_>,
        stage: Stage,
        limit: Duration,
    ) -> Result<(), ChannelError> {
        let mut channel = self.channel.lock();
        channel.allow(limit);
        let mut sent = Ok(());
        SectionWriter::run(parts, stage, |payload| {
            if sent.is_ok() {
                sent = send_sections(&mut channel, &payload);
            }
        });
        sent
    }

    /// Shows the new process everything, while no core does anything. It has everything when this returns, and has to
    /// be told to go ([`NewProcess::go`]).
    ///
    /// # Errors
    /// The new process has not received everything. The cores go on.
    pub fn show_all(&mut self, shown: &TransferredState<'_>) -> Result<End, TransferError> {
        // Before the cores stop, so that logins do not wait for it.
        let mut payloads = Vec::new();
        SectionWriter::run(&shown.parts, Stage::Paused, |payload| {
            payloads.push(payload)
        });
        let thaw = || shown.cores.into_iter().for_each(Cores::thaw);
        if let Some(core) = shown.cores.and_then(|it| it.freeze(FREEZE_LIMIT)) {
            thaw();
            return Err(TransferError::CoreBusy(core));
        }
        self.channel.lock().allow(STILL_LIMIT);
        self.show(shown, &payloads).map_err(|error| {
            thaw();
            self.explain(error)
        })
    }

    fn show(&self, shown: &TransferredState<'_>, payloads: &[Secret]) -> Result<End, ChannelError> {
        let mut channel = self.channel.lock();
        let listeners = encode(&shown.listeners);
        channel.send(Kind::Listeners, &listeners, &shown.descriptors)?;
        let mut pieces = StateFrames(&mut channel);
        let head = shown.head.at(clock::wall());
        // A writer wraps what the channel says.
        let fault = |error: io::Error| error.downcast().unwrap_or_else(ChannelError::Io);
        let users =
            write_to(&mut pieces, &head, shown.parts.user_table, shown.marks).map_err(fault)?;
        drop(channel);
        let mut all = End::default();
        let cores = shown.cores.into_iter();
        for (cores, core) in cores.flat_map(|all| (0..all.count()).map(move |core| (all, core))) {
            let (sender, receiver) = bounded(1);
            let channel = Arc::clone(&self.channel);
            cores.send(core, Message::Show(channel, sender));
            let limit = STILL_LIMIT + FREEZE_LIMIT;
            let of_core = receiver.recv_timeout(limit);
            let of_core = of_core.map_err(|_| ChannelError::TooLate)??;
            all.relays += of_core.relays;
            all.parked += of_core.parked;
        }
        let mut channel = self.channel.lock();
        for payload in payloads {
            send_sections(&mut channel, payload)?;
        }
        let own = &shown.parts.user_table.permit;
        let (mut until, is_lease) = (own.until(), own.is_lease());
        // The lease of one of two proxies has no end. The next process finds out by itself whether that holds for it.
        if is_lease {
            until = until.min(clock::boot() + clock::nanos(LEASE));
        }
        channel.send(Kind::Permit, &encode(&Permit { until, is_lease }), &[])?;
        channel.send(Kind::End, &encode(&all), &[])?;
        channel.allow(STILL_LIMIT + time_for_users(users));
        // Nothing can be done when systemd does not listen.
        let _ = systemd::notify("WATCHDOG=1");
        channel.expect(Kind::Taken)?;
        Ok(all)
    }

    /// The word: from now on the new process serves, and nobody else may.
    ///
    /// # Errors
    /// The new process has ended before it could hear that, and has served nobody.
    pub fn go(&mut self) -> Result<(), TransferError> {
        let mut channel = self.channel.lock();
        channel.allow(WORD_LIMIT);
        channel.send(Kind::Go, &[], &[])?;
        self.serves = true;
        Ok(())
    }

    /// Ends a new process that has failed after [`NewProcess::go`]. Returns why, once it touches nothing any more.
    pub fn end(&mut self, error: ChannelError) -> TransferError {
        let why = self.explain(error);
        self.kill();
        why
    }

    fn kill(&mut self) {
        // It may have ended by itself.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// We have left the proxy ring, and it may join. What `follows` is said by [`NewProcess::channel`].
    pub fn gone(&self, follows: Follows) {
        let mut channel = self.channel.lock();
        channel.allow(WORD_LIMIT);
        if let Err(error) = channel.send(Kind::Gone, follows.payload(), &[]) {
            tracing::error!("upgrade: the process that has taken over is gone again: {error}");
        }
    }

    /// What is said after [`NewProcess::gone`].
    pub fn channel(&self) -> &Mutex<Channel> {
        &self.channel
    }
}

/// A payload that exceeds a frame is no reason to fail an upgrade.
fn send_sections(channel: &mut Channel, payload: &[u8]) -> Result<(), ChannelError> {
    // The sections before the cut are still read.
    let payload = &payload[..payload.len().min(MAX_PAYLOAD)];
    channel.send(Kind::UpgradeState, payload, &[])
}

impl Drop for NewProcess {
    fn drop(&mut self) {
        if !self.serves {
            self.kill();
        }
    }
}

/// What the new process is given.
pub struct TransferredState<'a> {
    /// The cores, with the connections. `None`: another process has had those already.
    pub cores: Option<&'a Cores>,
    /// The settings that say what users mean.
    pub head: &'a Head,
    /// Who has set which backend's state.
    pub marks: &'a [MarkLine],
    /// Backends, users, and all that is sent in sections.
    pub(crate) parts: Parts<'a>,
    /// Listeners.
    pub listeners: Listeners,
    /// The listeners' descriptors, in the same order.
    pub descriptors: Vec<BorrowedFd<'a>>,
}

/// The state as frames. Each one that is sent renews the timeout, so a table of any size gets through.
struct StateFrames<'a>(&'a mut Channel);

impl Write for StateFrames<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.0.send(Kind::State, bytes, &[]);
        sent.map_err(io::Error::other)?;
        self.0.allow(STILL_LIMIT);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
