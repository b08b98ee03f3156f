//! The HTTP listeners: one thread with a tokio runtime of its own, which serves no login.
//!
//! | module | what it does |
//! |---|---|
//! | `accept` | who may connect, how many, TLS, and how slow a client may be |
//! | `write_timeout` | a connection whose client must take what it is sent |
//! | `credentials` | tokens and the certificate |
//! | `router` | from a request to its answer: rate, token, body |
//! | `endpoints` | the table of routes, each with its function |
//! | `call` | what an endpoint is given, and what it gives back |
//! | `director` | commands for the admin thread, and their responses |
//! | `backends`, `users`, `mail`, `ring`, `overview` | the endpoints |
//! | `user_names` | names of users, which auth lists |
//! | `scrape`, `process` | a scrape of all metrics; those that the kernel gives |
//! | `sampler` | what the page draws |
//!
//! Commands and most questions go to the admin thread as values. It carries them out as it does those of the admin
//! socket: they wait for the ring in the same way, and the log names the operator.

mod accept;
mod backends;
mod call;
mod credentials;
mod director;
mod endpoints;
mod mail;
mod overview;
mod process;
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

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

pub use credentials::HttpCredentials;

use super::admin_io::admin_thread::AdminHandle;
use super::lazy_thread::LazyThread;
use super::login_status::LoginStatus;
use director::AdminLink;
use homing_api::http::history::History;
use homing_api::http::rate::Rates;
use homing_core::Wall;
use homing_core::log_limit::LogLimit;
use homing_core::stats::Stats;
use homing_director::cores::Cores;
use homing_director::listener::{BoundListener, Gate, Service};
use homing_director::messages::health::HealthHandle;
use homing_director::ring_history::RingHistory;
use homing_net::clock;
use homing_net::mailbox::Mailbox;
use homing_net::threads::{self, Cpus};
use homing_proxy::registry::Registry;
use homing_user_table::UserTable;

/// Threads for what waits or takes long: counts of cores, walks through the user table.
const BLOCKING_THREADS: usize = 4;

/// What the thread needs.
pub struct Setup {
    /// Tokens and certificates; a reload replaces them.
    pub credentials: Arc<ArcSwap<HttpCredentials>>,
    /// The snapshot and the user table.
    pub user_table: Arc<UserTable>,
    /// The serving cores.
    pub cores: Arc<Cores>,
    /// The thread of the admin listeners.
    pub admin: AdminHandle,
    /// What the ring did.
    pub ring_history: Arc<RingHistory>,
    /// Who has set which backend's state.
    pub health: Arc<HealthHandle>,
    /// Sessions of mail clients that are connected to Homing itself.
    pub mail: Arc<Registry>,
    /// Of the ring thread, which is asked how the ring is.
    pub ring: Arc<Mailbox<homing_director::messages::ring::Message>>,
}

/// What all requests share.
struct App {
    credentials: Arc<ArcSwap<HttpCredentials>>,
    user_table: Arc<UserTable>,
    cores: Arc<Cores>,
    ring_history: Arc<RingHistory>,
    health: Arc<HealthHandle>,
    mail: Arc<Registry>,
    login_status: Arc<LoginStatus>,
    admin: AdminLink,
    started: Wall,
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
        self.mail.sessions.len() + self.cores.connections()
    }
}

enum Message {
    Listen(usize, OwnedFd, Gate),
    Unlisten(usize),
    Leave,
}

/// The thread, as seen by control.
pub struct HttpThread {
    messages: UnboundedSender<Message>,
    thread: LazyThread,
}

impl HttpThread {
    /// The thread starts with its first listener.
    pub fn new(setup: Setup) -> HttpThread {
        let (messages, receiver) = unbounded_channel();
        let login_status = LoginStatus::new(
            Arc::clone(&setup.user_table),
            Arc::clone(&setup.health),
            setup.ring,
            Arc::clone(&setup.mail),
        );
        let app = Arc::new(App {
            credentials: setup.credentials,
            user_table: setup.user_table,
            cores: setup.cores,
            ring_history: setup.ring_history,
            health: setup.health,
            mail: setup.mail,
            login_status: Arc::new(login_status),
            admin: AdminLink::new(setup.admin),
            started: clock::wall(),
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
                .thread_name("http-work")
                .build()?;
            threads::spawn("http", Cpus::All, move || {
                runtime.block_on(serve(app, receiver));
                // Requests that still wait for a core or a client are cut off.
                runtime.shutdown_background();
            })
        };
        let thread = LazyThread::new("HTTP", Box::new(spawn));
        HttpThread { messages, thread }
    }

    /// The process ends: everything is closed, and the thread ends. Waits for that.
    pub fn leave(&self) {
        self.send(Message::Leave);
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
            Message::Leave => return,
        }
    }
}
