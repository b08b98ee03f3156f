//! The serving cores as seen from outside: a mailbox each, and how many connections each has.

use std::io;
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::Sender;
use crossbeam::utils::CachePadded;
use parking_lot::Mutex;

use crate::login_process::Role;
use crate::upgrade::TransferredRelay;
use crate::waits::Waits;
use homing_core::stats::{Counted, Stats};
use homing_core::{Mono, UserKey};
use homing_os::clock;
use homing_os::mailbox::Mailbox;
use homing_os::process_channel::{Channel, ChannelError};
use homing_os::spread::{self, Load};
use homing_settings::bound_listener::Gate;
use homing_wire::upgrade::End;

/// A message to a serving core.
pub enum Message {
    /// Accept from this listener; it has the same number on every core.
    Listen(usize, OwnedFd, Role, Gate),
    /// No longer accept from this listener.
    Unlisten(usize),
    /// Serve this connection.
    Adopt(OwnedFd, Role),
    /// Something has changed for these users: try their lookups that wait.
    Woken(Arc<[UserKey]>),
    /// Try all lookups that wait.
    TryAll,
    /// Send a copy of what you counted.
    Report(Sender<(usize, Stats)>),
    /// Say that you are there, by your number.
    Alive(Sender<usize>),
    /// Neither read nor accept anything until [`Message::Thaw`], and say so, by your number.
    Freeze(Sender<usize>),
    /// Resume reading and accepting after a freeze.
    Thaw,
    /// Show all connections to the process at the other end, and say how many that were.
    Show(Arc<Mutex<Channel>>, Sender<Result<End, ChannelError>>),
    /// Serve this connection of the process before us.
    Restore(Box<TransferredRelay>),
    /// Close everything and end.
    Stop,
}

struct Core {
    mailbox: Mailbox<Message>,
    load: Load,
    /// Whether lookups wait at this core.
    waits: Arc<Waits>,
}

/// All serving cores.
pub struct Cores {
    cores: Box<[CachePadded<Core>]>,
    /// Most connections over all cores; beyond it nothing is accepted.
    client_limit: usize,
    /// Whether the cores have threads for lookups. A proxy without listeners for Dovecot has none.
    has_threads: bool,
}

/// How long cores are waited for that are asked what they counted. An idle one answers at once; one
/// that takes longer is stuck or has no CPU.
const REPORT_LIMIT: u64 = Mono::SECOND;

impl Cores {
    /// Mailboxes for `count` cores.
    pub fn new(count: usize, client_limit: usize) -> io::Result<Cores> {
        let core = || -> io::Result<CachePadded<Core>> {
            Ok(CachePadded::new(Core {
                mailbox: Mailbox::new()?,
                load: Load::default(),
                waits: Arc::new(Waits::default()),
            }))
        };
        let cores = (0..count).map(|_| core()).collect::<io::Result<_>>()?;
        Ok(Cores {
            cores,
            client_limit,
            has_threads: true,
        })
    }

    /// Marks the cores as having no threads for lookups. Each answers as a core that has no connection.
    pub fn without_threads(self) -> Cores {
        Cores {
            has_threads: false,
            ..self
        }
    }

    /// How many cores serve.
    pub fn count(&self) -> usize {
        self.cores.len()
    }

    /// Sends a message to one core.
    pub fn send(&self, core: usize, message: Message) {
        if !self.has_threads {
            return answer_without_thread(core, message);
        }
        let core = &self.cores[core];
        if matches!(message, Message::Adopt(..)) {
            core.load.send();
        }
        core.mailbox.send(message);
    }

    /// Makes a core look at its mailbox and at the snapshot.
    pub fn wake(&self, core: usize) {
        self.cores[core].mailbox.wake();
    }

    /// Wakes every core, after a snapshot was published.
    pub fn wake_all(&self) {
        if self.has_threads {
            (0..self.count()).for_each(|core| self.wake(core));
        }
    }

    /// Has lookups that wait for news of these users tried again.
    pub fn wake_users(&self, users: Vec<UserKey>) {
        let users: Arc<[UserKey]> = users.into();
        for core in self.waiting() {
            self.send(core, Message::Woken(Arc::clone(&users)));
        }
    }

    /// Has all lookups that wait tried again.
    pub fn try_all(&self) {
        for core in self.waiting() {
            self.send(core, Message::TryAll);
        }
    }

    fn waiting(&self) -> impl Iterator<Item = usize> {
        (0..self.count()).filter(|&core| self.cores[core].waits.get())
    }

    /// Where a core says whether lookups wait on it.
    pub fn waits_of(&self, core: usize) -> Arc<Waits> {
        Arc::clone(&self.cores[core].waits)
    }

    /// A core's mailbox: readable when the core was woken.
    pub fn mailbox_of(&self, core: usize) -> &Mailbox<Message> {
        &self.cores[core].mailbox
    }

    /// Says how many connections a core has.
    pub fn set_connections(&self, core: usize, connections: usize) {
        self.cores[core].load.set(connections);
    }

    /// Says that a core has taken over a connection sent to it, and how many it now has.
    pub fn has_arrived(&self, core: usize, connections: usize) {
        self.cores[core].load.arrive(connections);
    }

    /// Connections over all cores.
    pub fn connections(&self) -> usize {
        self.cores.iter().map(|core| core.load.get()).sum()
    }

    /// Whether another connection may be accepted.
    pub fn has_room(&self) -> bool {
        self.connections() < self.client_limit
    }

    /// Which core should serve a connection that `core`, which has `own`, has just accepted.
    pub fn place(&self, core: usize, own: usize) -> usize {
        spread::place(core, own, self.cores.iter().map(|core| &core.load))
    }

    /// The first core that does not say within `limit` that it is there.
    pub fn silent(&self, limit: Duration) -> Option<usize> {
        self.silent_to(Message::Alive, limit)
    }

    /// Stops all cores, without a connection being touched, until [`Cores::thaw`]. `Some`: this one did not
    /// within `limit`.
    pub fn freeze(&self, limit: Duration) -> Option<usize> {
        self.silent_to(Message::Freeze, limit)
    }

    /// All cores go on.
    pub fn thaw(&self) {
        (0..self.count()).for_each(|core| self.send(core, Message::Thaw));
    }

    /// The first core that does not answer within `limit`.
    fn silent_to(&self, ask: fn(Sender<usize>) -> Message, limit: Duration) -> Option<usize> {
        let (sender, receiver) = crossbeam::channel::bounded(self.count());
        for core in 0..self.count() {
            self.send(core, ask(sender.clone()));
        }
        drop(sender);
        let end = crossbeam::channel::after(limit);
        let mut heard = vec![false; self.count()];
        while heard.contains(&false) {
            crossbeam::channel::select! {
                recv(receiver) -> core => heard[core.ok()?] = true,
                recv(end) -> _ => break,
            }
        }
        heard.iter().position(|heard| !heard)
    }

    /// What every core has counted until now, and the sum. Any thread may ask; it waits for the
    /// cores for a second at most, so one that must not wait asks on a thread of its own. The cores
    /// write what they count without a lock, and each sends a copy between two turns: some 0.2 ms
    /// of its time.
    pub fn counted(&self) -> Counted {
        self.ask(0..self.count())
    }

    /// What one core has counted until now; empty if there is no such core.
    pub fn counted_by(&self, core: usize) -> Counted {
        self.ask(core..self.count().min(core.saturating_add(1)))
    }

    fn ask(&self, cores: Range<usize>) -> Counted {
        // One more, since a channel of none would wait for its reader.
        let (sender, receiver) = crossbeam::channel::bounded(cores.len() + 1);
        for core in cores {
            self.send(core, Message::Report(sender.clone()));
        }
        drop(sender);
        let until = clock::mono().after(REPORT_LIMIT);
        let mut by_core = Vec::new();
        let left = || Duration::from_nanos(until.since(clock::mono()));
        // It also ends when every core has answered and dropped its end.
        while let Ok(stats) = receiver.recv_timeout(left()) {
            by_core.push(stats);
        }
        Counted::new(by_core)
    }
}

/// A full or closed channel means that nobody waits for the answer any more.
fn answer_without_thread(core: usize, message: Message) {
    match message {
        Message::Report(sender) => _ = sender.try_send((core, Stats::default())),
        Message::Alive(sender) | Message::Freeze(sender) => _ = sender.try_send(core),
        Message::Show(_, sender) => _ = sender.try_send(Ok(End::default())),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_cores_counted_is_told_one_by_one_and_as_a_sum() {
        let cores = Arc::new(Cores::new(3, 10).expect("mailboxes"));
        // The last core never answers.
        let answer = |core: usize| {
            let cores = Arc::clone(&cores);
            move || loop {
                for message in cores.mailbox_of(core).take() {
                    match message {
                        Message::Report(sender) => {
                            let stats = Stats {
                                created: 10 + core as u64,
                                ..Stats::default()
                            };
                            let _ = sender.try_send((core, stats));
                        }
                        _ => return,
                    }
                }
                std::thread::sleep(Duration::from_millis(1));
            }
        };
        let threads = [0, 1].map(|core| std::thread::spawn(answer(core)));
        let of = |counted: &Counted| -> Vec<(usize, u64)> {
            let by_core = counted.by_core.iter();
            by_core
                .map(|(core, stats)| (*core, stats.created))
                .collect()
        };
        let all = cores.counted();
        assert_eq!(of(&all), [(0, 10), (1, 11)]);
        assert_eq!(all.sum.created, 21);
        let one = cores.counted_by(1);
        assert_eq!((of(&one), one.sum.created), (vec![(1, 11)], 11));
        assert!(cores.counted_by(3).by_core.is_empty());
        assert!(cores.counted_by(usize::MAX).by_core.is_empty());
        (0..2).for_each(|core| cores.send(core, Message::Stop));
        for thread in threads {
            thread.join().expect("no panic");
        }
    }
}
