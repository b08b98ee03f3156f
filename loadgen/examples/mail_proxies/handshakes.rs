//! Many TLS handshakes begin at the same moment, while running sessions send NOOP.
//!
//! All clients send the same prepared ClientHello and only look at the first bytes of the answer. The proxy does the key
//! exchange and the signature for each, and the load costs nearly nothing.

use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token};

use super::clients::Clients;
use super::wire::{self, connect, is_later, own_address, wait};

/// Running sessions at each proxy.
const SESSIONS: usize = 10;
/// Between two NOOPs of a session. A stall can be this much longer than the longest NOOP.
const PAUSE: Duration = Duration::from_millis(10);
/// Time for the proxy to accept the connections before they send. The kernel repeats a lost SYN after a second.
const SETTLE: Duration = Duration::from_millis(1500);
/// The timeout for all answers: several times what 4,000 signatures take.
const TIME_LIMIT: Duration = Duration::from_secs(30);
/// The first bytes of the random value that makes a ServerHello a HelloRetryRequest (RFC 8446, 4.1.3).
const RETRY_REQUEST: [u8; 4] = [0xcf, 0x21, 0xad, 0x74];

/// What the handshakes came to.
#[derive(Debug, serde::Serialize)]
pub struct Outcome {
    /// The time from the first ClientHello to the last answer, or to the time limit.
    seconds: f64,
    /// Clients that got a ServerHello.
    answered: usize,
    longest_noop_ms: f64,
    /// The longest NOOP at the proxy that got no handshakes, in milliseconds.
    control_noop_ms: f64,
}

/// Sends NOOP in all sessions until `stop`, and returns the longest wait in milliseconds.
fn longest_noop(mut clients: Clients, stop: &AtomicBool) -> io::Result<f64> {
    let mut longest = Duration::ZERO;
    while !stop.load(Ordering::Relaxed) {
        let asked = Instant::now();
        clients.ask(SESSIONS, b"n NOOP\r\n", b"n OK done\r\n".len())?;
        longest = longest.max(asked.elapsed());
        thread::sleep(PAUSE);
    }
    Ok(longest.as_secs_f64() * 1000.0)
}

fn sessions(at: SocketAddr) -> io::Result<Clients> {
    let mut clients = Clients::new(at, Some(wire::tls(false)))?;
    clients.sessions(SESSIONS)?;
    Ok(clients)
}

/// Whether the proxy has answered with a ServerHello. `None`: nothing has come yet.
fn answer(mut stream: &TcpStream) -> Option<bool> {
    // The record's header has 5 bytes, the message's header 4, and the version 2.
    let mut head = [0; 15];
    match stream.read(&mut head) {
        Err(error) if is_later(&error) => None,
        Ok(15) => Some(head[0] == 22 && head[5] == 2 && head[11..] != RETRY_REQUEST),
        _ => Some(false),
    }
}

/// Connects `count` clients, then sends all hellos. Returns the seconds until the last answer, and the ServerHellos.
///
/// The connections stay in `streams`, so that their end is no part of the measurement.
fn burst(to: SocketAddr, count: usize, streams: &mut Vec<TcpStream>) -> io::Result<(f64, usize)> {
    let (mut poll, mut events) = (Poll::new()?, Events::with_capacity(1024));
    let hello = wire::client_hello()?;
    for number in 0..count {
        streams.push(connect(own_address(to, number)?, to)?);
    }
    thread::sleep(SETTLE);
    let start = Instant::now();
    let (mut open, mut answered) = (0, 0);
    for (number, stream) in streams.iter_mut().enumerate() {
        // A connection that the proxy has closed or not accepted stays without an answer.
        if stream.write_all(&hello).is_ok() {
            poll.registry()
                .register(stream, Token(number), Interest::READABLE)?;
            open += 1;
        }
    }
    while open > 0 && start.elapsed() < TIME_LIMIT {
        wait(&mut poll, &mut events, Some(start + TIME_LIMIT))?;
        for event in &events {
            let stream = &mut streams[event.token().0];
            if let Some(is_hello) = answer(stream) {
                poll.registry().deregister(stream)?;
                answered += usize::from(is_hello);
                open -= 1;
            }
        }
    }
    Ok((start.elapsed().as_secs_f64(), answered))
}

/// `count` handshakes at `to`. Sessions run there and at `control`, another proxy, from the first connection on.
pub fn run(to: SocketAddr, control: SocketAddr, count: usize) -> io::Result<Outcome> {
    let stop = &AtomicBool::new(false);
    let running = [sessions(to)?, sessions(control)?];
    let mut streams = Vec::new();
    thread::scope(|scope| {
        let threads = running.map(|clients| scope.spawn(move || longest_noop(clients, stop)));
        let done = burst(to, count, &mut streams);
        stop.store(true, Ordering::Relaxed);
        let [longest, control] = threads.map(|thread| thread.join().expect("no NOOP panics"));
        let (seconds, answered) = done?;
        Ok(Outcome {
            seconds,
            answered,
            longest_noop_ms: longest?,
            control_noop_ms: control?,
        })
    })
}
