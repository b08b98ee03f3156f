//! The loop of one serving core: hears from its driver what has happened, and lets the relay do the work.
//!
//! It has a thread that is pinned to the core. Whatever else needs tasks, timers or files runs in control.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::Sender;
use nix::poll::PollFlags;

use crate::Relay;
use crate::cores::{Cores, Message};
use crate::login_process::Role;
use homing_core::log_limit::{LogLimit, left_out};
use homing_core::say;
use homing_os::acceptor::Early;
use homing_os::driver::{Event, quiesce, take_turns};
use homing_os::io::wait;
use homing_os::refusal;
use homing_os::sandbox::{self, Files};
use homing_settings::bound_listener::Gate;

/// Longest wait without events; keeps the clocks of an idle core honest.
const IDLE: Duration = Duration::from_secs(1);
/// Longest wait while nothing can be accepted, because a limit was reached.
const FULL: Duration = Duration::from_millis(20);
/// Longest wait for a message while frozen, milliseconds.
const FROZEN_MS: u16 = 1000;

struct Listener {
    role: Role,
    gate: Gate,
}

struct Server {
    core: usize,
    cores: Arc<Cores>,
    relay: Relay,
    listeners: BTreeMap<usize, Listener>,
    early: Early<Role>,
    log: LogLimit,
    /// Nothing is read or accepted, since another process may be about to do it.
    frozen: bool,
    /// Gets an answer between two turns, when all that was begun is done.
    freezing: Option<Sender<usize>>,
    stop: bool,
}

/// Serves until told to stop.
pub fn serve(core: usize, cores: Arc<Cores>, mut relay: Relay) {
    sandbox::confine(Files::None, relay.io().ring());
    let mut server = Server {
        core,
        cores,
        relay,
        listeners: BTreeMap::new(),
        early: Early::default(),
        log: LogLimit::default(),
        frozen: false,
        freezing: None,
        stop: false,
    };
    take_turns("serve lookups", || {
        if let Some(sender) = server.freezing.take() {
            server.freeze(&sender)?;
        }
        if server.frozen {
            server.wait_frozen();
        } else {
            server.turn()?;
        }
        Ok(!server.stop)
    });
    server.relay.close_all();
    server.cores.set_connections(core, 0);
}

impl Server {
    /// Waits for messages, and for nothing else: what happens to connections is told later.
    fn wait_frozen(&mut self) {
        let mailbox = self.cores.mailbox_of(self.core);
        // An error is nothing to wait for longer.
        let _ = wait(mailbox, PollFlags::POLLIN, FROZEN_MS);
        self.read_mailbox();
    }

    /// Comes to rest. Operations of the kernel are finished or cancelled first.
    fn freeze(&mut self, sender: &Sender<usize>) -> io::Result<()> {
        self.frozen = true;
        if !quiesce(self, |it| it.relay.io(), Server::hear)? {
            // The other thread goes on without the answer.
            return Ok(());
        }
        for (fd, role) in self.early.take_all() {
            self.relay.adopt(role, fd);
        }
        // A full or closed channel means that nobody waits for the answer any more.
        let _ = sender.try_send(self.core);
        Ok(())
    }

    fn thaw(&mut self) {
        if std::mem::take(&mut self.frozen) {
            self.relay.io().resume();
        }
    }

    fn hear(&mut self, longest: Duration) -> io::Result<()> {
        self.relay.wait(longest)?;
        while let Some(event) = self.relay.next_event() {
            self.happened(event);
        }
        self.relay.end_turn();
        Ok(())
    }

    fn turn(&mut self) -> io::Result<()> {
        self.hear(if self.early.is_full() { FULL } else { IDLE })?;
        self.cores
            .set_connections(self.core, self.relay.connections());
        while self.early.is_full()
            && let Some((fd, role)) = self.early.next(self.cores.has_room(), self.relay.io())
        {
            self.take(fd, role);
        }
        Ok(())
    }

    fn happened(&mut self, event: Event) {
        match event {
            // Frozen, messages are read when all is still.
            Event::Woken if !self.frozen => self.read_mailbox(),
            Event::Accepted(number, fd) => self.accepted(number, fd),
            Event::Refused(error) => {
                if let Some(more) = self.log.allow(self.relay.now()) {
                    say!(Level::Error, refusal("a connection", &error), more);
                }
            }
            Event::Unlistened(number) => drop(self.listeners.remove(&number)),
            _ => {}
        }
    }

    fn accepted(&mut self, number: usize, fd: OwnedFd) {
        let Some(listener) = self.listeners.get(&number) else {
            return;
        };
        if listener.gate.admit(fd.as_fd()).is_err() {
            return;
        }
        let role = listener.role;
        if self.early.is_full() || !self.cores.has_room() {
            self.keep_waiting(fd, role);
        } else {
            self.take(fd, role);
        }
    }

    fn read_mailbox(&mut self) {
        for message in self.cores.mailbox_of(self.core).take() {
            match message {
                Message::Listen(number, fd, role, gate) => {
                    self.listeners.insert(number, Listener { role, gate });
                    self.relay.io().listen(number, fd);
                }
                Message::Unlisten(number) => self.relay.io().unlisten(number),
                Message::Adopt(fd, role) => {
                    self.relay.adopt(role, fd);
                    self.cores.has_arrived(self.core, self.relay.connections());
                }
                Message::Woken(users) => self.relay.wake(&users),
                Message::TryAll => self.relay.wake_all(),
                Message::Report(sender) => {
                    // A full or closed channel means that nobody waits for the answer any more.
                    let _ = sender.try_send((self.core, self.relay.stats().clone()));
                }
                Message::Alive(sender) => {
                    // As above.
                    let _ = sender.try_send(self.core);
                }
                Message::Freeze(sender) => self.freezing = Some(sender),
                Message::Thaw => self.thaw(),
                Message::Show(channel, sender) => {
                    // As above.
                    let _ = sender.try_send(self.relay.show(&mut channel.lock()));
                }
                Message::Restore(transferred) => {
                    self.relay.restore_relay(*transferred);
                    self.cores
                        .set_connections(self.core, self.relay.connections());
                }
                Message::Stop => self.stop = true,
            }
        }
    }

    fn take(&mut self, fd: OwnedFd, role: Role) {
        self.relay.stats().accepted += 1;
        let to = self.cores.place(self.core, self.relay.connections());
        if to == self.core {
            self.relay.adopt(role, fd);
            self.cores
                .set_connections(self.core, self.relay.connections());
        } else {
            self.relay.stats().handed_over += 1;
            self.cores.send(to, Message::Adopt(fd, role));
        }
    }

    fn keep_waiting(&mut self, fd: OwnedFd, role: Role) {
        self.early.keep((fd, role), self.relay.io());
        if let Some(more) = self.log.allow(self.relay.now()) {
            let left = left_out(more);
            tracing::warn!("client_limit reached; new connections wait in the backlog{left}");
        }
    }
}
