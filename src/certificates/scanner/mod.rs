//! Finds the files of certificates, and reports each pair once and then whenever it changes. Runs in the keeper, since
//! the files may belong to root, and parses none of them.
//!
//! | module | what it does |
//! |---|---|
//! | `feed` | the stream between the scanner and the main process |
//! | `source` | the files of one pair of the settings |
//! | `notifier` | inotify, for patterns that match many files |
//! | `watches` | the path of each watch |
//! | `large_folders` | watches that spare sessions a pause |

mod feed;
mod large_folders;
mod notifier;
mod source;
mod watches;

use std::collections::BTreeSet;
use std::io;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use homing_os::clock;
use homing_os::wiping_allocator::release_free_memory;
use homing_settings::Certificate;

pub use self::feed::Feed;
use self::feed::FeedWriter;
pub(super) use self::feed::{Change, Stamp};
use self::source::Source;

/// The time between two searches for changes.
const INTERVAL: Duration = Duration::from_secs(5);

/// Reports the files of `pairs` to the [`Feed`] at the other end of `socket`, until that is closed.
pub fn run(pairs: &[Certificate], socket: UnixStream) {
    // Each error means that the other process has gone.
    let _ = scan(pairs, socket);
    release_free_memory();
}

fn scan(pairs: &[Certificate], socket: UnixStream) -> io::Result<()> {
    let mut feed = FeedWriter::open(socket, pairs)?;
    let mut sources = Vec::from_iter(
        pairs
            .iter()
            .enumerate()
            .map(|(index, pair)| Source::new(index, pair)),
    );
    let mut rejected = BTreeSet::new();
    loop {
        for source in &mut sources {
            source.scan(&mut feed, &rejected, clock::mono())?;
        }
        feed.end_round()?;
        rejected = feed.await_rejections(INTERVAL)?;
    }
}
