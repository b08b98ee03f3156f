//! A client's message, until all its backends have it: in memory while it is small, and else in a file.

use std::collections::BTreeMap;
use std::mem::take;

use homing_mail::routed::{Event, SpoolError, UpstreamId};
use homing_os::tcp;

use super::client::{Client, MAX_WAITING};
use super::context::RoutedContext;
use crate::limits::budget::WIDE_COST;
use crate::metrics::routed_counts::SpoolShare;
use crate::spool_files::{Done, Job, Spooled};

/// One message may have this part of `lmtp_spool_memory`.
const MEMORY_PARTS: u64 = 8;
/// Bytes of one write to a file, and of one read.
const BLOCK: usize = 128 * 1024;
/// While more bytes wait for the disk, the client is not read.
const MAX_UNWRITTEN: usize = 2 * BLOCK;
/// Shorter pieces are joined, so that a client cannot make the list long.
const SHORT: usize = 4096;

/// How far one backend has got.
#[derive(Default)]
struct Replay {
    /// The next piece in memory, or the next byte of the file.
    next: u64,
    is_reading: bool,
}

/// One client's message. It counts against `lmtp_spool_limit` until it fails or is dropped.
pub(super) struct Message {
    /// Names the message to the spool's thread.
    number: u64,
    share: SpoolShare,
    /// All of the message, or what is not yet given to the spool's thread.
    pieces: Vec<Vec<u8>>,
    /// The bytes of the message that are held in memory.
    held: usize,
    has_file: bool,
    /// Bytes that the spool's thread has still to write.
    unwritten: usize,
    /// The rest of the message is dropped.
    error: Option<SpoolError>,
    /// The dialogue waits for [`Event::Sealed`].
    is_sealing: bool,
    replays: BTreeMap<UpstreamId, Replay>,
}

impl Message {
    /// What the message counts as in the budget for buffers. A large one fills those of its `sockets` in the kernel
    /// too.
    pub fn memory(&self, sockets: usize) -> usize {
        let buffers = (self.share.bytes() as usize).min(WIDE_COST / 2);
        self.held + self.unwritten + sockets * buffers
    }

    /// Whether the disk has to catch up with the client.
    pub fn is_behind(&self) -> bool {
        self.unwritten >= MAX_UNWRITTEN
    }

    /// Frees the memory and the file at once: others may need them while the client goes on sending.
    fn fail(&mut self, error: SpoolError, env: &mut RoutedContext<'_>) {
        self.error.get_or_insert(error);
        self.share.clear();
        if take(&mut self.has_file) {
            env.common.files.close(self.number, self.unwritten);
        }
        (self.pieces, self.held, self.unwritten) = (Vec::new(), 0, 0);
    }
}

impl Client {
    fn message(&mut self, env: &mut RoutedContext<'_>) -> &mut Message {
        self.message.get_or_insert_with(|| Message {
            number: env.common.files.next_number(),
            share: SpoolShare::new(&env.link.proxy.routed),
            pieces: Vec::new(),
            held: 0,
            has_file: false,
            unwritten: 0,
            error: None,
            is_sealing: false,
            replays: BTreeMap::new(),
        })
    }

    pub fn store(&mut self, bytes: Vec<u8>, env: &mut RoutedContext<'_>) {
        let (most, memory) = (
            self.service.config.lmtp_spool_limit,
            self.service.config.lmtp_spool_memory,
        );
        let message = self.message(env);
        if message.error.is_some() {
            return;
        }
        let Some(in_memory) = message.share.grow(bytes.len() as u64, most) else {
            return message.fail(SpoolError::Limit, env);
        };
        message.held += bytes.len();
        match message.pieces.last_mut() {
            Some(last) if last.len() < SHORT && bytes.len() < SHORT => {
                last.extend_from_slice(&bytes)
            }
            _ => message.pieces.push(bytes),
        }
        let is_large = message.share.bytes() > memory / MEMORY_PARTS;
        // A block is held in any case.
        let is_short_of_memory = message.held >= BLOCK && !env.budget.may_widen();
        if !message.has_file && (is_large || in_memory > memory || is_short_of_memory) {
            message.has_file = true;
            message.share.move_to_file();
        }
        if message.has_file && message.held >= BLOCK {
            self.write(env);
        }
    }

    /// Gives the spool's thread what the message has in memory.
    fn write(&mut self, env: &mut RoutedContext<'_>) {
        let Some(message) = &mut self.message else {
            return;
        };
        message.unwritten += take(&mut message.held);
        let job = Job::Write(self.service.config.clone(), take(&mut message.pieces));
        if let Err(error) = env
            .common
            .files
            .begin((self.key, message.number), job, || env.link.spool_results())
        {
            message.fail(error, env);
        }
    }

    pub fn seal(&mut self, env: &mut RoutedContext<'_>) {
        let message = self.message(env);
        message.is_sealing = true;
        if message.has_file && message.held > 0 {
            self.write(env);
        }
        self.tell_if_sealed(env);
    }

    fn tell_if_sealed(&mut self, env: &mut RoutedContext<'_>) {
        if let Some(message) = self
            .message
            .as_mut()
            .filter(|it| it.is_sealing && it.unwritten == 0)
        {
            message.is_sealing = false;
            let result = message.error.clone().map_or(Ok(()), Err);
            if result.is_err() {
                env.link.proxy.routed.count_spool_failure();
            }
            self.tell(Event::Sealed(result), env);
        }
    }

    pub fn replay(&mut self, id: UpstreamId, env: &mut RoutedContext<'_>) {
        if let (Some(message), Some(link)) = (&mut self.message, self.links.get(&id)) {
            message.replays.insert(id, Replay::default());
            // The kernel would take megabytes for a backend that hangs.
            if message.share.bytes() > BLOCK as u64 {
                tcp::bound_unsent(env.io.fd(link.sock()));
            }
        }
    }

    /// Gives the dialogue the next piece for a backend that has room, or the end. False: there is none now.
    pub fn replay_next(&mut self, env: &mut RoutedContext<'_>) -> bool {
        let Some(message) = self.message.as_mut().filter(|it| !it.replays.is_empty()) else {
            return false;
        };
        message
            .replays
            .retain(|id, _| self.links.get(id).is_some_and(|it| !it.is_parting()));
        let is_only = self.links.values().filter(|it| !it.is_parting()).count() == 1;
        let end = if message.has_file {
            message.share.bytes()
        } else {
            message.pieces.len() as u64
        };
        let mut event = None;
        for (&id, replay) in message.replays.iter_mut().filter(|(_, it)| !it.is_reading) {
            let mut has_room = |most| {
                self.links
                    .get_mut(&id)
                    .is_some_and(|it| it.has_room(most, env.io))
            };
            if replay.next >= end {
                event = Some(Event::Replayed(id, Ok(())));
            } else if message.has_file && has_room(BLOCK) {
                replay.is_reading = true;
                let length = (end - replay.next).min(BLOCK as u64) as usize;
                let job = Job::Read(id, replay.next, length);
                let begun = env
                    .common
                    .files
                    .begin((self.key, message.number), job, || env.link.spool_results());
                event = begun.err().map(|error| Event::Replayed(id, Err(error)));
            } else if !message.has_file && has_room(MAX_WAITING) {
                let piece = &mut message.pieces[replay.next as usize];
                replay.next += 1;
                event = Some(Event::Piece(
                    id,
                    if is_only { take(piece) } else { piece.clone() },
                ));
            }
            if event.is_some() {
                break;
            }
        }
        if let Some(Event::Replayed(id, _)) = &event {
            message.replays.remove(id);
        }
        event.map(|event| self.tell(event, env)).is_some()
    }

    /// The spool's thread has done a job.
    pub fn spooled(&mut self, spooled: Spooled, env: &mut RoutedContext<'_>) {
        let is_meant = |it: &&mut Message| it.number == spooled.message && it.error.is_none();
        let Some(message) = self.message.as_mut().filter(is_meant) else {
            return;
        };
        match spooled.done {
            Done::Written(Ok(count)) => message.unwritten -= count,
            Done::Written(Err(error)) => message.fail(error, env),
            Done::Read(id, Ok(piece)) => {
                if let Some(replay) = message.replays.get_mut(&id) {
                    (replay.next, replay.is_reading) = (replay.next + piece.len() as u64, false);
                    self.tell(Event::Piece(id, piece), env);
                }
            }
            Done::Read(id, Err(error)) => {
                message.replays.remove(&id);
                env.link.proxy.routed.count_spool_failure();
                self.tell(Event::Replayed(id, Err(error)), env);
            }
        }
        self.tell_if_sealed(env);
    }

    pub fn discard(&mut self, env: &mut RoutedContext<'_>) {
        if let Some(message) = self.message.take().filter(|it| it.has_file) {
            env.common.files.close(message.number, message.unwritten);
        }
    }
}
