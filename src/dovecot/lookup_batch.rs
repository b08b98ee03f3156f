//! Lookups of one read, answered together.
//!
//! A user's entry is somewhere in a table that no cache holds: looking one up after the other, the
//! core waits for memory each time, and the shards' locks keep it from going ahead. So all lookups
//! that one read has brought are collected first, their users' hashes made together, and their shards
//! and entries asked for; then they are answered in their order, and the waits overlap.

use std::ops::Range;

use homing_wire::wiping::{append, wipe_all};

use super::login_process::LoginConnection;
use super::lookups::answer_found;
use super::requests::ClientFields;
use super::{ConnId, Context};
use homing_core::lookup::LookupRequest;
use homing_core::snapshot::Snapshot;
use homing_core::user_hash::HashBatch;

/// Lookups answered together. More than a processor can wait for at once, and few enough that what
/// was fetched first is still there.
const MOST: usize = 32;

/// A lookup that must be answered in this turn.
struct Found {
    line: Range<usize>,
    demand: LookupRequest,
    asked: ClientFields,
}

/// The lookups, with the lines of auth that asked for them.
#[derive(Default)]
pub struct LookupBatch {
    lines: Vec<u8>,
    found: Vec<Found>,
    /// The user names of the lookups.
    names: HashBatch,
}

impl LookupBatch {
    /// Adds a lookup of a user. A full batch must be settled.
    pub fn push(
        &mut self,
        line: &[u8],
        (name, demand): (&[u8], LookupRequest),
        asked: ClientFields,
        snapshot: &Snapshot,
    ) {
        let begin = self.lines.len();
        append(&mut self.lines, line);
        self.names.push(name, &snapshot.username_hash);
        self.found.push(Found {
            line: begin..self.lines.len(),
            demand,
            asked,
        });
    }

    /// Whether no more should be added.
    pub fn is_full(&self) -> bool {
        self.found.len() >= MOST
    }
}

impl Drop for LookupBatch {
    /// The lines of auth may hold passwords.
    fn drop(&mut self) {
        wipe_all(&mut self.lines);
    }
}

/// Answers what was collected; how many answers are in the output now.
pub fn settle(conn: &mut LoginConnection, id: ConnId, cx: &mut Context) -> u64 {
    if cx.batch.found.is_empty() {
        return 0;
    }
    let mut batch = std::mem::take(&mut cx.batch);
    let hashes = batch.names.hashes();
    if hashes.len() > 1 {
        hashes
            .iter()
            .for_each(|&hash| cx.user_table.fetch_shard(hash));
        let key = |(found, &hash): (&Found, _)| found.demand.key(hash, &cx.snapshot);
        let keys = batch.found.iter().zip(hashes).filter_map(key);
        keys.for_each(|key| cx.user_table.fetch_entry(key));
    }
    let mut answered = 0;
    for (found, &hash) in batch.found.drain(..).zip(hashes) {
        let line = &batch.lines[found.line];
        let question = found.demand.about(hash);
        answered += u64::from(answer_found(line, question, found.asked, conn, id, cx));
    }
    batch.names.clear();
    batch.lines.clear();
    cx.batch = batch;
    answered
}
