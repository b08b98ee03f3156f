//! systemd's journal with fields: each event is one datagram (systemd.journal-fields(7)).
//!
//! tracing-journald would do the same, but sends from the thread that logs, which then waits for a journal that
//! nobody reads.

use std::fmt::{Debug, Write};
use std::io;
use std::os::unix::net::UnixDatagram;
use std::path::PathBuf;

use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

use super::log_queue::LogQueue;
use homing_wire::escape::escape_controls;

const SOCKET: &str = "/run/systemd/journal/socket";
/// `LOG_MAIL`, by which rsyslog sorts the lines beside those of Postfix and Dovecot.
const MAIL_FACILITY: &str = "2";

/// What sends datagrams to the journal. Does not wait for a journal that is stalled.
///
/// # Errors
/// There is none, or it does not listen.
pub fn connect() -> io::Result<impl FnMut(&[u8]) -> io::Result<()> + Send + 'static> {
    connect_to(SOCKET.into())
}

fn connect_to(path: PathBuf) -> io::Result<impl FnMut(&[u8]) -> io::Result<()> + Send + 'static> {
    // Fails if nobody listens. Unlike a datagram it needs no room in the journal's queue.
    UnixDatagram::unbound()?.connect(&path)?;
    let socket = UnixDatagram::unbound()?;
    // By its path each time: the journal may be started again.
    Ok(move |datagram: &[u8]| socket.send_to(datagram, &path).map(drop))
}

/// The layer that makes a datagram of each event.
pub struct JournalLayer(pub LogQueue);

impl<S: Subscriber> Layer<S> for JournalLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        self.0.put(datagram(event), event.metadata().target());
    }
}

fn datagram(event: &Event<'_>) -> Vec<u8> {
    let meta = event.metadata();
    let mut fields = Fields(Vec::with_capacity(256));
    let priority = match *meta.level() {
        Level::ERROR => "3",
        Level::WARN => "4",
        Level::INFO => "5",
        Level::DEBUG => "6",
        Level::TRACE => "7",
    };
    fields.put("PRIORITY", priority);
    fields.put("SYSLOG_FACILITY", MAIL_FACILITY);
    fields.put("SYSLOG_IDENTIFIER", "homing");
    fields.put("TARGET", meta.target());
    if let (Some(file), Some(line)) = (meta.file(), meta.line()) {
        fields.put("CODE_FILE", file);
        fields.put("CODE_LINE", &line.to_string());
    }
    event.record(&mut fields);
    fields.0
}

struct Fields(Vec<u8>);

impl Fields {
    /// With its length before it a value may hold anything, line ends too.
    fn put(&mut self, name: &str, value: &str) {
        self.0.extend_from_slice(name.as_bytes());
        self.0.push(b'\n');
        self.0
            .extend_from_slice(&(value.len() as u64).to_le_bytes());
        self.0.extend_from_slice(value.as_bytes());
        self.0.push(b'\n');
    }
}

impl Visit for Fields {
    fn record_str(&mut self, field: &Field, value: &str) {
        let value = &escape_controls(value);
        match field.name() {
            "message" => self.put("MESSAGE", value),
            name => {
                let letter = |c: char| if c.is_ascii_alphanumeric() { c } else { '_' };
                let name: String = name.chars().map(letter).collect();
                self.put(&format!("HOMING_{}", name.to_ascii_uppercase()), value);
            }
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        let mut text = String::new();
        // Only a Debug that fails by itself could.
        let _ = write!(text, "{value:?}");
        self.record_str(field, &text);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    #[test]
    fn a_stalled_journal_does_not_block_the_start() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("socket");
        assert!(connect_to(path.clone()).is_err(), "there is no journal");
        let _journal = UnixDatagram::bind(&path).unwrap();
        // The queue is full when not even a new sender, whose own buffer is empty, can send.
        let is_full = (0..100_000).any(|_| {
            let service = UnixDatagram::unbound().unwrap();
            service.set_nonblocking(true).unwrap();
            service.send_to(b"MESSAGE=x", &path).is_err()
        });
        assert!(is_full);
        let (sender, connected) = crossbeam::channel::unbounded();
        std::thread::spawn(move || sender.send(connect_to(path).is_ok()));
        assert_eq!(connected.recv_timeout(Duration::from_secs(60)), Ok(true));
    }

    #[test]
    fn an_event_has_its_fields() {
        let (sender, sent) = crossbeam::channel::unbounded();
        let queue = LogQueue::start(0, move |line| {
            sender.send(line.to_vec()).map_err(io::Error::other)
        });
        let queue = queue.unwrap();
        let subscriber = tracing_subscriber::registry().with(JournalLayer(queue.clone()));
        tracing::subscriber::with_default(subscriber, || {
            tracing::warn!(session = "AbC+1\u{202e}", peer.port = 7, "two\nlines");
        });
        assert!(queue.flush(Duration::from_secs(60)));
        let datagram = sent.recv().unwrap();
        for (name, value) in [
            ("PRIORITY", "4"),
            ("SYSLOG_FACILITY", "2"),
            ("SYSLOG_IDENTIFIER", "homing"),
            ("MESSAGE", "two\nlines"),
            ("HOMING_SESSION", "AbC+1\\u202e"),
            ("HOMING_PEER_PORT", "7"),
        ] {
            let mut field = Fields(Vec::new());
            field.put(name, value);
            let found = memchr::memmem::find(&datagram, &field.0);
            assert!(
                found.is_some(),
                "{name}: {}",
                String::from_utf8_lossy(&datagram)
            );
        }
    }
}
