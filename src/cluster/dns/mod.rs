//! Looks up names again and again, so that no login waits for DNS.
//!
//! | module | what it does |
//! |---|---|
//! | `scheduler` | runs the lookups of the next five |
//! | `host_names` | host names of which each address is a backend |
//! | `named_backends` | backends that keep their identity at a new address, and SRV sets |
//! | `candidate_names` | named backends that wait to join the ring |
//! | `member_names` | named proxies |
//! | `named_servers` | the auth server, the socketmap and relays |
//! | `ring_question` | asks the ring thread without waiting for it |
//! | `resolver_files` | saves the search domains and addresses of host names for the next start |

mod candidate_names;
mod host_names;
mod member_names;
mod named_backends;
mod named_servers;
mod resolver_files;
mod ring_question;
mod scheduler;

use std::sync::Arc;

use crossbeam::channel::{Sender, never, unbounded};

pub use member_names::{MemberNames, read_saved};

use crate::messages::ring::Message;
use candidate_names::CandidateWatcher;
use homing_core::host_names::HostNames;
use homing_os::mailbox::Mailbox;
use homing_proxy::MailProxy;
use homing_settings::network::Network;
use homing_user_table::UserTable;
use host_names::{HostNameWatcher, Reloaded};
use member_names::MemberWatcher;
use named_backends::BackendWatcher;
use named_servers::ServerWatcher;
use resolver_files::ResolverFile;
use scheduler::Scheduler;

/// Control's handle on the DNS lookups, which end when it is dropped. A proxy without names has no thread for them.
pub struct Dns {
    scheduler: Scheduler,
    user_table: Arc<UserTable>,
    mail: Arc<MailProxy>,
    ring: Arc<Mailbox<Message>>,
    reloads: Sender<Reloaded>,
    watches_backends: bool,
    watches_servers: bool,
    files: Vec<ResolverFile>,
}

impl Dns {
    /// Begins to watch the names of backends. `network` resolves `host_names`, and `ring` gets the changes that follow.
    pub fn start(
        host_names: HostNames,
        network: Arc<dyn Network + Send + Sync>,
        user_table: Arc<UserTable>,
        mail: Arc<MailProxy>,
        ring: Arc<Mailbox<Message>>,
    ) -> Dns {
        let mut scheduler = Scheduler::default();
        let (reloads, reloaded) = unbounded();
        if let Some(watcher) = HostNameWatcher::new(host_names, network, &user_table, &ring)
            && let Err(error) = scheduler.add(watcher, reloaded)
        {
            tracing::error!("host names are not looked up again: no thread: {error}");
        }
        if let Some(watcher) = CandidateWatcher::new(&user_table)
            && let Err(error) = scheduler.add(watcher, never())
        {
            tracing::error!("new named backends are not looked up: no thread: {error}");
        }
        let files = ResolverFile::all(&user_table.config().current());
        let mut dns = Dns {
            scheduler,
            user_table,
            mail,
            ring,
            reloads,
            watches_backends: false,
            watches_servers: false,
            files,
        };
        dns.watch_backends();
        dns
    }

    /// Begins to watch the names of proxies, if they are named. The ring dials as soon as it has their addresses.
    pub fn watch_members(&mut self, handle: &Arc<MemberNames>) {
        if let Some(watcher) = MemberWatcher::new(handle, self.user_table.config(), &self.ring)
            && let Err(error) = self.scheduler.add(watcher, handle.requests())
        {
            tracing::error!("the names of proxies are not looked up: no thread: {error}");
        }
    }

    /// Plans the next lookups of host names by the new `resolve_interval`.
    pub fn reloaded(&self) {
        // Without host names nobody listens.
        let _ = self.reloads.send(Reloaded);
    }

    /// Notices the first named backend or server, which a command or a reload may add, and saves what the resolver has
    /// learnt. Must be called each second. Never waits, and repeats what has failed.
    pub fn poll(&mut self) {
        self.watch_backends();
        if !self.watches_servers
            && let Some(watcher) = ServerWatcher::new(self.user_table.config())
        {
            self.watches_servers = self.scheduler.add(watcher, never()).is_ok();
        }
        self.files.iter_mut().for_each(ResolverFile::update);
    }

    fn watch_backends(&mut self) {
        if !self.watches_backends
            && let Some(watcher) = BackendWatcher::new(&self.user_table, &self.mail, &self.ring)
        {
            match self.scheduler.add(watcher, never()) {
                Ok(()) => self.watches_backends = true,
                Err(error) => tracing::error!("cannot start a thread for DNS lookups: {error}"),
            }
        }
    }
}
