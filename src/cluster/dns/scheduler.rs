//! The thread `names`, which runs the DNS lookups of all kinds of names.
//!
//! The C library's resolver blocks, and cannot be cancelled. So each lookup has a thread of its own. Each kind of name
//! has its own limit of such threads, so a name server that hangs for one kind holds up no other.

use std::io;
use std::time::Duration;

use crossbeam::channel::{Receiver, Select, Sender, TryRecvError, bounded, unbounded};

use homing_core::Mono;
use homing_os::clock;
use homing_os::threads::{self, Cpus};

/// The longest wait with nothing to do.
pub(super) const IDLE: Duration = Duration::from_secs(3600);

/// One kind of names: when each is looked up, and what follows from an answer.
///
/// A turn calls the methods in the order of their declaration. All kinds share a thread, so none may wait for DNS,
/// for a disk or for the ring thread.
pub(super) trait Watcher: Send + 'static {
    /// Tells a lookup from the others of its kind.
    type Key: Clone + Send;
    /// What a lookup returns, with the resolver's errors.
    type Answer: Send;
    /// A message from another thread.
    type Event: Send;

    /// Lookups at a time. One that hangs keeps its thread until the resolver gives up, after 10 to 30 s.
    const MAX_RUNNING: usize;

    /// Called once for each lookup. An error means that it has got no thread.
    fn answered(&mut self, key: Self::Key, answer: io::Result<Self::Answer>, now: Mono);

    /// Called for each message. A message begins a turn, as an answer does.
    fn handle(&mut self, event: Self::Event, now: Mono);

    /// Acts on the answers and messages so far, and on the time.
    fn update(&mut self, now: Mono);

    /// The lookup that is due first. Called only while there is room, and the lookup begins at once.
    fn next_lookup(&mut self, now: Mono) -> Option<(Self::Key, Lookup<Self::Answer>)>;

    /// The longest wait for the next turn.
    fn pause(&self, now: Mono) -> Duration;

    /// Adds the watcher's own channels whose messages begin a turn.
    fn register<'a>(&'a self, _select: &mut Select<'a>) {}
}

/// A blocking call of the resolver.
pub(super) type Lookup<Answer> = Box<dyn FnOnce() -> Answer + Send>;

/// The owner of the thread, which starts with the first watcher and ends when this is dropped.
#[derive(Default)]
pub(super) struct Scheduler {
    thread: Option<Sender<Box<dyn Task>>>,
}

impl Scheduler {
    /// Runs `watcher` from now on. A sender of `events` must live as long as the scheduler.
    ///
    /// # Errors
    /// Out of threads.
    pub fn add<W: Watcher>(&mut self, watcher: W, events: Receiver<W::Event>) -> io::Result<()> {
        let thread = match &self.thread {
            Some(thread) => thread,
            None => {
                let (sender, added) = unbounded();
                threads::spawn("names", Cpus::All, move || run(&added))?;
                self.thread.insert(sender)
            }
        };
        let (answer_sender, answers) = bounded(W::MAX_RUNNING);
        // The thread lives as long as its sender.
        let _ = thread.send(Box::new(Scheduled {
            watcher,
            events,
            answer_sender,
            answers,
            running: 0,
            next_turn: clock::mono(),
        }));
        Ok(())
    }

    #[cfg(test)]
    pub fn has_thread(&self) -> bool {
        self.thread.is_some()
    }
}

fn run(added: &Receiver<Box<dyn Task>>) {
    let mut tasks = Vec::new();
    loop {
        match added.try_recv() {
            Ok(task) => tasks.push(task),
            Err(TryRecvError::Empty) => {}
            Err(TryRecvError::Disconnected) => return,
        }
        let next_turn = tasks.iter_mut().map(|task| task.poll()).min();
        let mut select = Select::new();
        select.recv(added);
        for task in &tasks {
            task.register(&mut select);
        }
        let wait = next_turn.map_or(IDLE, |next| Duration::from_nanos(next.since(clock::mono())));
        // Each task knows whether it is due.
        let _ = select.ready_timeout(wait);
    }
}

/// A [`Scheduled`] of any kind.
trait Task: Send {
    /// Takes a turn if one is due. Returns the latest time for the next one.
    fn poll(&mut self) -> Mono;

    /// Adds the channels whose messages make a turn due.
    fn register<'a>(&'a self, select: &mut Select<'a>);
}

/// A watcher with its running lookups.
struct Scheduled<W: Watcher> {
    watcher: W,
    events: Receiver<W::Event>,
    /// Has room for the answers of all running lookups.
    answer_sender: Sender<(W::Key, W::Answer)>,
    answers: Receiver<(W::Key, W::Answer)>,
    running: usize,
    next_turn: Mono,
}

impl<W: Watcher> Scheduled<W> {
    fn has_message(&self) -> bool {
        let mut select = Select::new();
        self.register(&mut select);
        select.try_ready().is_ok()
    }

    fn begin_lookups(&mut self, now: Mono) {
        while self.running < W::MAX_RUNNING
            && let Some((key, lookup)) = self.watcher.next_lookup(now)
        {
            let sender = self.answer_sender.clone();
            let asked = key.clone();
            // Nobody listens at the end of the process.
            let work = move || drop(sender.send((asked, lookup())));
            match threads::spawn("lookup", Cpus::All, work) {
                Ok(_) => self.running += 1,
                Err(error) => self.watcher.answered(key, Err(error), now),
            }
        }
    }
}

impl<W: Watcher> Task for Scheduled<W> {
    fn poll(&mut self) -> Mono {
        let now = clock::mono();
        if now < self.next_turn && !self.has_message() {
            return self.next_turn;
        }
        for (key, answer) in self.answers.try_iter() {
            self.running -= 1;
            self.watcher.answered(key, Ok(answer), now);
        }
        for event in self.events.try_iter().take(self.events.len()) {
            self.watcher.handle(event, now);
        }
        self.watcher.update(now);
        self.begin_lookups(now);
        self.next_turn = now + self.watcher.pause(now);
        self.next_turn
    }

    fn register<'a>(&'a self, select: &mut Select<'a>) {
        select.recv(&self.answers);
        select.recv(&self.events);
        self.watcher.register(select);
    }
}
