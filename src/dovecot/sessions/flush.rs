//! Flush scripts (docs/reference/flush-scripts.md), each on a thread of its own: a script may do
//! what it likes, and looking up a name or connecting to a socket may take a while.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use socket2::{Domain, SockAddr, Socket, Type};

use super::{Answer, Answers, Ticket};
use homing_core::Mono;
use homing_core::locators::Locators;
use homing_core::ring::{Flush, FlushResult};
use homing_os::io::read_until;
use homing_os::program::running::{Handle, Running, register};
use homing_os::program::{Invocation, ProgramError};
use homing_os::{clock, known_names, sandbox};
use homing_settings::FlushUri;
use homing_settings::network::{Network, SystemNetwork};
use homing_wire::script::{Arguments, UnsafeBackendName, arguments, expand, request};

/// Scripts that run at a time. Each costs a thread, and perhaps a program.
const RUNNING_MAX: usize = 32;
/// How long connecting may take.
const CONNECT_LIMIT: Duration = Duration::from_secs(10);

/// Why a flush script has not succeeded. `output` is the beginning of what it has printed.
#[derive(Debug, thiserror::Error)]
pub(super) enum FlushError {
    #[error("a reload has removed it")]
    Unconfigured,
    #[error(transparent)]
    BackendName(#[from] UnsafeBackendName),
    #[error("connect({0}): {1}")]
    Connect(String, io::Error),
    #[error("{0}: {1}")]
    Io(String, io::Error),
    #[error("failed: {output}")]
    Failed { output: String },
    #[error("it did not say whether it succeeded: {output}")]
    NoResult { output: String },
    #[error("{path}: ended, the move has taken too long: {output}")]
    TimedOut { path: String, output: String },
    #[error(transparent)]
    Program(#[from] ProgramError),
}

struct Job {
    ticket: Ticket,
    flush: Flush,
    /// The script's arguments, with the addresses that the backends had when the script was asked for.
    arguments: Arguments,
    /// The script's URI, with the variables replaced.
    place: Result<FlushUri, FlushError>,
    /// How long it may run if nobody aborts it, since its user was forgotten: as long as a move, nanoseconds.
    limit: u64,
}

/// What runs and what waits.
#[derive(Default)]
struct FlushQueue {
    waiting: VecDeque<Job>,
    running: BTreeMap<Ticket, Handle>,
}

pub(super) struct Flushes {
    answers: Answers,
    queue: Arc<Mutex<FlushQueue>>,
}

impl Flushes {
    pub fn new(answers: Answers) -> Flushes {
        Flushes {
            answers,
            queue: Arc::default(),
        }
    }

    /// Runs a script, now or when others have ended.
    pub fn begin(
        &self,
        ticket: Ticket,
        flush: Flush,
        locators: &Locators,
        script: Option<&FlushUri>,
        limit: u64,
    ) {
        let told = |backend| known_names::for_script(backend, locators.of(backend));
        let [old, new] = [flush.old, flush.new].map(told);
        let hash = flush.key.hash.0;
        let arguments = arguments(hash, &old, &new, flush.old_down, flush.old_weight);
        let place = match script {
            Some(script) => place(script, &new.address, flush.new_name.as_deref()),
            None => Err(FlushError::Unconfigured),
        };
        let job = Job {
            ticket,
            flush,
            arguments,
            place,
            limit,
        };
        self.queue.lock().waiting.push_back(job);
        start(&self.queue, &self.answers);
    }

    /// Ends a script, and whatever it has started.
    pub fn abort(&self, ticket: Ticket) {
        let mut queue = self.queue.lock();
        queue.waiting.retain(|job| job.ticket != ticket);
        let Some(handle) = queue.running.get(&ticket).cloned() else {
            return;
        };
        drop(queue);
        // The caller may send no signal. Without a thread the script ends at its own limit.
        if let Err(error) = sandbox::run_unconfined(move || handle.lock().end()) {
            tracing::error!("cannot end a flush script: {error}");
        }
    }
}

fn start(queue: &Arc<Mutex<FlushQueue>>, answers: &Answers) {
    let mut locked = queue.lock();
    while locked.running.len() < RUNNING_MAX {
        let Some(job) = locked.waiting.pop_front() else {
            return;
        };
        let handle: Handle = Arc::new(Mutex::new(Running::Nothing));
        let (ticket, key) = (job.ticket, job.flush.key);
        locked.running.insert(ticket, Arc::clone(&handle));
        let (theirs, answer) = (Arc::clone(queue), Arc::clone(answers));
        let spawned = sandbox::spawn_unconfined("flush", move || {
            let result = run(job, &handle);
            theirs.lock().running.remove(&ticket);
            answer(Answer::Flush(ticket, key, result));
            start(&theirs, &answer);
        });
        if let Err(error) = spawned {
            tracing::error!("cannot run a flush script: {error}");
            locked.running.remove(&ticket);
            answers(Answer::Flush(ticket, key, FlushResult::Failed));
        }
    }
}

/// Runs it and says in the log why it failed.
fn run(job: Job, handle: &Handle) -> FlushResult {
    let hash = job.flush.key.hash.0;
    let done = job.place.and_then(|place| {
        let until = clock::mono().after(job.limit);
        carry_out(&place, &job.arguments, handle, until)
    });
    if matches!(*handle.lock(), Running::Aborted) {
        tracing::error!("flush script for user hash {hash}: ended, the move has taken too long");
        return FlushResult::Failed;
    }
    match done {
        Ok(()) => FlushResult::Succeeded,
        Err(why) => {
            tracing::error!("flush script for user hash {hash}: {why}");
            FlushResult::Failed
        }
    }
}

fn carry_out(
    place: &FlushUri,
    arguments: &Arguments,
    handle: &Handle,
    until: Mono,
) -> Result<(), FlushError> {
    let (name, stream) = match place {
        FlushUri::Exec(path) => return run_program(path, arguments, handle, until),
        FlushUri::Unix(path) => (path.clone(), connect_unix(path)),
        FlushUri::Tcp(host, port) => (format!("{host}:{port}"), connect_tcp(host, *port)),
    };
    let stream = stream.map_err(|error| FlushError::Connect(name.clone(), error))?;
    let fault = |error| FlushError::Io(name.clone(), error);
    register(handle, Running::Stream(stream.try_clone().map_err(fault)?))?;
    let dots = matches!(place, FlushUri::Tcp(..));
    let answer = ask(stream, arguments, dots, until).map_err(fault)?;
    let output = answer.text();
    match answer.result(dots) {
        Some(true) => Ok(()),
        Some(false) => Err(FlushError::Failed { output }),
        None => Err(FlushError::NoResult { output }),
    }
}

fn run_program(
    path: &str,
    arguments: &Arguments,
    handle: &Handle,
    until: Mono,
) -> Result<(), FlushError> {
    let invocation = Invocation {
        path: path.into(),
        arguments: arguments.to_vec(),
        environment: Vec::new(),
        until,
    };
    invocation.run(handle).map_err(|error| match error {
        ProgramError::TimedOut { output, .. } => FlushError::TimedOut {
            path: path.to_owned(),
            output,
        },
        other => other.into(),
    })
}

fn connect_unix(path: &str) -> io::Result<Socket> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    // Connecting waits while the backlog is full, as long as writing would.
    socket.set_write_timeout(Some(CONNECT_LIMIT))?;
    socket.connect(&SockAddr::unix(path)?)?;
    Ok(socket)
}

fn connect_tcp(host: &str, port: u16) -> io::Result<Socket> {
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
    for ip in SystemNetwork.addresses(host)? {
        match TcpStream::connect_timeout(&(ip, port).into(), CONNECT_LIMIT) {
            Ok(stream) => return Ok(stream.into()),
            Err(error) => last = error,
        }
    }
    Err(last)
}

fn ask(
    mut stream: Socket,
    arguments: &Arguments,
    dots: bool,
    until: Mono,
) -> io::Result<homing_wire::script::Answer> {
    stream.write_all(&request(arguments, dots))?;
    stream.shutdown(Shutdown::Write)?;
    let mut answer = homing_wire::script::Answer::default();
    read_until(&stream, until, |bytes| {
        answer.push(bytes);
        Ok(bytes.is_empty().then_some(()))
    })?;
    Ok(answer)
}

/// Replaces the variables by the address and the host name of the new backend.
fn place(uri: &FlushUri, address: &str, name: Option<&str>) -> Result<FlushUri, FlushError> {
    let fill = |text: &str| expand(text, address, name);
    Ok(match uri {
        FlushUri::Unix(path) => FlushUri::Unix(fill(path)?),
        FlushUri::Tcp(host, port) => FlushUri::Tcp(fill(host)?, *port),
        FlushUri::Exec(path) => FlushUri::Exec(fill(path)?),
    })
}
