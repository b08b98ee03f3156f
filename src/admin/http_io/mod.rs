//! The HTTP listeners: one thread with a tokio runtime of its own, which serves no login.
//!
//! | module | what it does |
//! |---|---|
//! | `accept` | who may connect, how many, TLS, and how slow a client may be |
//! | `write_timeout` | a connection whose client must take what it is sent |
//! | `credentials` | tokens and the certificate |
//! | `router` | from a request to its answer: rate, token, body |
//! | `endpoints` | all routes, each with what serves it |
//! | `call` | what an endpoint is given, and what it gives back |
//! | `proxy` | commands for the admin thread, and their responses |
//! | `backends`, `users`, `mail`, `ring`, `overview` | the views: lists in pages, and the dashboard |
//! | `readiness` | `/healthz` and `/readyz` |
//! | `user_names` | names of users, which auth lists |
//! | `scrape`, `process` | a scrape of all metrics; those that the kernel gives |
//! | `sampler` | what the dashboard draws |
//!
//! Commands and most questions go to the admin thread as values. It carries them out as it does those of the admin
//! socket: they wait for the ring in the same way, and the log names the operator.

mod accept;
mod backends;
mod call;
mod credentials;
mod endpoints;
mod mail;
mod overview;
mod process;
mod proxy;
mod readiness;
mod ring;
mod router;
mod sampler;
mod scrape;
mod user_names;
mod users;
mod write_timeout;

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

pub use credentials::HttpCredentials;
pub use readiness::Phase;

use super::admin_io::admin_thread::AdminHandle;
use super::lazy_thread::LazyThread;
use crate::DaemonHandles;
use homing_api::http::history::History;
use homing_api::http::rate::Rates;
use homing_core::Wall;
use homing_core::log_limit::LogLimit;
use homing_core::stats::Stats;
use homing_os::clock;
use homing_os::sandbox::{self, Files};
use homing_os::threads::{self, Cpus};
use homing_settings::bound_listener::{BoundListener, Gate, Service};
use proxy::AdminLink;

/// Threads for what waits or takes long: counts of cores, walks through the user table.
const BLOCKING_THREADS: usize = 4;
/// Bytes of stack for each of them. They start on demand, so all must fit into the reserve below `LimitDATA=`.
const BLOCKING_STACK: usize = 512 << 10;
/// How long open connections are served after an upgrade. A load balancer's check takes a few round trips.
const LINGER: Duration = Duration::from_millis(500);
const LINGER_PAUSE: Duration = Duration::from_millis(10);

/// What all requests share.
struct App {
    daemon: Arc<DaemonHandles>,
    credentials: Arc<ArcSwap<HttpCredentials>>,
    admin: AdminLink,
    started: Wall,
    phase: Arc<Mutex<Phase>>,
    history: Mutex<History>,
    rates: Mutex<Rates>,
    conns: accept::Conns,
    refused: Mutex<LogLimit>,
    /// Who may have auth list its users.
    naming: Arc<Semaphore>,
    /// Responses by the first digit of their status.
    answers: [AtomicU64; 6],
    descriptors: process::DescriptorCount,
    /// What each serving core has told last.
    counted: Mutex<BTreeMap<usize, Stats>>,
}

impl App {
    /// Mail sessions, and connections of login processes.
    fn connections(&self) -> usize {
        self.daemon.mail.registry.sessions.len() + self.daemon.cores.connections()
    }
}

enum Message {
    Listen(usize, OwnedFd, Gate),
    Unlisten(usize),
    Retire,
    Leave,
}

/// The thread, as seen by control.
pub struct HttpThread {
    messages: UnboundedSender<Message>,
    thread: LazyThread,
    phase: Arc<Mutex<Phase>>,
}

impl HttpThread {
    /// The thread starts with its first listener. A reload replaces the `credentials`.
    pub fn new(
        daemon: Arc<DaemonHandles>,
        admin: AdminHandle,
        credentials: Arc<ArcSwap<HttpCredentials>>,
    ) -> HttpThread {
        let (messages, receiver) = unbounded_channel();
        let phase = Arc::default();
        let app = Arc::new(App {
            phase: Arc::clone(&phase),
            admin: AdminLink::new(admin, Arc::clone(&daemon)),
            daemon,
            credentials,
            started: clock::real(),
            history: Mutex::default(),
            rates: Mutex::default(),
            conns: accept::Conns::new(),
            refused: Mutex::default(),
            naming: Arc::new(Semaphore::new(1)),
            answers: Default::default(),
            descriptors: process::DescriptorCount::default(),
            counted: Mutex::default(),
        });
        let spawn = move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_io()
                .enable_time()
                .max_blocking_threads(BLOCKING_THREADS)
                .thread_stack_size(BLOCKING_STACK)
                .thread_name("http-work")
                .build()?;
            threads::spawn("http", Cpus::All, move || {
                // For the metrics of the process.
                sandbox::confine(Files::Read("/proc".as_ref()), None);
                runtime.block_on(serve(app, receiver));
                // Requests that still wait for a core or a client are cut off.
                runtime.shutdown_background();
            })
        };
        let thread = LazyThread::new("HTTP", Box::new(spawn));
        HttpThread {
            messages,
            thread,
            phase,
        }
    }

    /// The process has come this far, unless it is further already.
    pub fn advance(&self, to: Phase) {
        let mut phase = self.phase.lock();
        *phase = to.max(*phase);
    }

    /// Another process has taken over, and accepts from now on. Open connections get a moment for their answers,
    /// then the thread ends.
    pub fn retire(&self) {
        self.send(Message::Retire);
    }

    /// The process ends: everything is closed, and the thread ends. Waits for that.
    pub fn leave(&self) {
        // After `retire` it may have ended already.
        let _ = self.messages.send(Message::Leave);
        self.thread.join();
    }

    fn send(&self, message: Message) {
        if self.messages.send(message).is_err() {
            tracing::error!("the thread of the HTTP listeners has ended");
        }
    }
}

impl Service for HttpThread {
    fn listen(&self, number: usize, listener: BoundListener) -> io::Result<()> {
        let BoundListener { fd, gate, .. } = listener;
        self.thread.start()?;
        self.send(Message::Listen(number, fd, gate));
        Ok(())
    }

    fn unlisten(&self, number: usize) {
        self.send(Message::Unlisten(number));
    }
}

async fn serve(app: Arc<App>, mut messages: UnboundedReceiver<Message>) {
    let router = router::router(Arc::clone(&app));
    let mut listeners = HashMap::new();
    app.descriptors.refresh(app.connections());
    tokio::spawn(sampler::count_descriptors(Arc::clone(&app)));
    let mut sampler = None;
    while let Some(message) = messages.recv().await {
        match message {
            Message::Listen(number, fd, gate) => {
                sampler.get_or_insert_with(|| tokio::spawn(sampler::run(Arc::clone(&app))));
                let accepting = accept::run(Arc::clone(&app), router.clone(), fd, gate);
                listeners.insert(number, tokio::spawn(accepting));
            }
            Message::Unlisten(number) => {
                if let Some(accepting) = listeners.remove(&number) {
                    accepting.abort();
                }
            }
            Message::Retire => {
                listeners.drain().for_each(|(_, it)| it.abort());
                let end = tokio::time::Instant::now() + LINGER;
                while app.conns.count() > 0 && tokio::time::Instant::now() < end {
                    tokio::time::sleep(LINGER_PAUSE).await;
                }
                // A connection that is kept alive would go on asking a process that has left its ring.
                return;
            }
            Message::Leave => return,
        }
    }
}
