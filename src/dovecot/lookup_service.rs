//! The running proxy: the shared user table and the serving cores.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;

use parking_lot::Mutex;

use super::serving_core::serve;
use crate::cores::{Cores, Message};
use crate::login_process::{Greeting, Role};
use crate::{Relay, Setup};
use homing_core::lookup::Socket;
use homing_core::snapshot::Snapshot;
use homing_os::io::UnixAddress;
use homing_os::{driver, executor, threads};
use homing_settings::bound_listener::{BoundListener, Service};
use homing_settings::{Config, ListenerKind, SharedConfig, key};
use homing_user_table::UserTable;

/// Why the cores could not be started; the environment is at fault.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A descriptor or thread could not be made.
    #[error("cannot start the serving cores: {0}")]
    Io(#[from] io::Error),
    /// A socket path is too long.
    #[error("{setting} is longer than the 107 bytes that a unix socket's path may have")]
    PathTooLong {
        /// The setting that names the path.
        setting: &'static str,
    },
}

/// The serving cores and what they share.
pub struct LookupService {
    cores: Arc<Cores>,
    user_table: Arc<UserTable>,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

impl LookupService {
    /// Starts a thread for each of `count` cores; none unless `has_listeners` for Dovecot's processes.
    /// Nothing is listened on yet. `seed` should be random.
    pub fn start(
        config: &SharedConfig,
        snapshot: Arc<Snapshot>,
        count: usize,
        has_listeners: bool,
        seed: u64,
    ) -> Result<LookupService, StartError> {
        let settings = config.current();
        check_auth_paths(&settings)?;
        let user_table = UserTable::new(snapshot, config.clone(), seed as u32)?;
        let user_table = Arc::new(user_table);
        let cores = Cores::new(count.max(1), settings.client_limit as usize)?;
        let (count, cores) = match has_listeners {
            true => (cores.count(), cores),
            false => (0, cores.without_threads()),
        };
        let mut service = LookupService {
            cores: Arc::new(cores),
            user_table,
            threads: Mutex::default(),
        };
        for core in 0..count {
            let cores = Arc::clone(&service.cores);
            let setup = Setup {
                io: driver::new(service.cores.mailbox_of(core).as_fd())?,
                user_table: Arc::clone(&service.user_table),
                waits: service.cores.waits_of(core),
                waker: Arc::new(move |user| cores.send(core, Message::Woken([user].into()))),
                seed: seed.rotate_left(core as u32 % 64) ^ core as u64,
            };
            service.start_core(core, setup)?;
        }
        Ok(service)
    }

    fn start_core(&mut self, core: usize, setup: Setup) -> Result<(), StartError> {
        let cores = Arc::clone(&self.cores);
        let relay = Relay::new(setup);
        let cpu = threads::cpu_of_core(core);
        let name = format!("serve-{core}-{cpu}");
        let thread = executor::spawn(&name, cpu, move || serve(core, cores, relay))?;
        self.threads.lock().push(thread);
        Ok(())
    }

    /// What the cores share.
    pub fn user_table(&self) -> &Arc<UserTable> {
        &self.user_table
    }

    /// The cores' mailboxes.
    pub fn cores(&self) -> &Arc<Cores> {
        &self.cores
    }

    /// Ends all cores and waits for them.
    pub fn stop(&self) {
        for core in 0..self.cores.count() {
            self.cores.send(core, Message::Stop);
        }
        for thread in std::mem::take(&mut *self.threads.lock()) {
            if thread.join().is_err() {
                tracing::error!("a serving core has panicked");
            }
        }
    }
}

impl Service for LookupService {
    /// All cores accept; a FIFO is read by the first one.
    fn listen(&self, number: usize, listener: BoundListener) -> io::Result<()> {
        let role = match listener.kind {
            ListenerKind::Userdb => Role::Relay(Socket::Userdb),
            ListenerKind::Authreply => Role::Authreply(Greeting::Awaited),
            ListenerKind::Notify => Role::Notify,
            ListenerKind::Login => Role::Relay(Socket::Login),
            _ => return Err(io::ErrorKind::Unsupported.into()),
        };
        if listener.is_fifo {
            self.cores.send(0, Message::Adopt(listener.fd, role));
            return Ok(());
        }
        let own = (0..self.cores.count()).map(|_| listener.fd.try_clone());
        let own: Vec<OwnedFd> = own.collect::<io::Result<_>>()?;
        for (core, fd) in own.into_iter().enumerate() {
            let gate = listener.gate.clone();
            self.cores
                .send(core, Message::Listen(number, fd, role, gate));
        }
        Ok(())
    }

    fn unlisten(&self, number: usize) {
        for core in 0..self.cores.count() {
            self.cores.send(core, Message::Unlisten(number));
        }
    }
}

/// Checks that auth's sockets can be dialled. Dovecot's master may name a longer `base_dir` than the file does.
///
/// # Errors
/// A path that is too long.
pub fn check_auth_paths(config: &Config) -> Result<(), StartError> {
    let check =
        |path: &Path, setting| UnixAddress::new(path).ok_or(StartError::PathTooLong { setting });
    check(&config.auth_login_path, key::auth_login_path.name)?;
    check(&config.auth_userdb_path, key::auth_userdb_path.name).map(drop)
}
