//! A mail relay: for the backends' submission service, which closes sessions without one, and for Postfix.

use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

use parking_lot::Mutex;

/// A relay that listens until the test program ends. It remembers what it is told.
pub struct Relay {
    /// Where the relay listens.
    pub address: SocketAddr,
    lines: Arc<Mutex<Vec<String>>>,
}

impl Relay {
    /// Listens on some port of `address`.
    pub fn start(address: Ipv4Addr) -> Relay {
        let listener = TcpListener::bind((address, 0)).expect("a port for the relay");
        let relay = Relay {
            address: listener.local_addr().expect("its address"),
            lines: Arc::default(),
        };
        let lines = Arc::clone(&relay.lines);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let lines = Arc::clone(&lines);
                thread::spawn(move || serve(&stream, &lines));
            }
        });
        relay
    }

    /// Whether it has read a line with this text, be it a command or a part of a message.
    pub fn has_read(&self, text: &str) -> bool {
        self.lines.lock().iter().any(|line| line.contains(text))
    }
}

/// Serves one session. The peer may go away at any time, which ends it.
fn serve(mut stream: &TcpStream, said: &Mutex<Vec<String>>) {
    let mut lines = BufReader::new(stream);
    let mut read = || {
        let mut line = String::new();
        let is_there = matches!(lines.read_line(&mut line), Ok(1..));
        said.lock().push(line.clone());
        is_there.then_some(line)
    };
    let mut reply = "220 relay ready";
    while stream.write_all(format!("{reply}\r\n").as_bytes()).is_ok() {
        let Some(mut line) = read() else {
            return;
        };
        if reply.starts_with("354") {
            // Lines of a message have no answer of their own.
            while line.trim_end() != "." {
                let Some(next) = read() else {
                    return;
                };
                line = next;
            }
            reply = "250 taken by the relay";
            continue;
        }
        reply = match line.trim_end().to_ascii_uppercase().as_str() {
            hello if hello.starts_with("EHLO") => "250 relay",
            "DATA" => "354 go on",
            "QUIT" => "221 bye",
            _ => "250 ok", // the backend asks NOOP before it answers its own client's EHLO
        };
    }
}
