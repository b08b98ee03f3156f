//! The clients of a mail proxy that is measured before `loadgen mock-backends`. `benches/proxies.py` and
//! `benches/storms.py` start them.
//!
//! ```text
//! mail_proxies storm ADDRESS N              N clients log in at once; prints the outcome as JSON
//! mail_proxies handshakes ADDRESS CONTROL N N handshakes at once, and NOOPs at both proxies; prints the outcome as JSON
//! mail_proxies clients ADDRESS [TLS]        answers each line on standard input when it is done, with the number
//!                                           of TLS sessions that were resumed. TLS: tls, resume or mlkem
//!   sessions N     log in until there are N sessions
//!   logins N       log in, and hang up
//!   visits N       log in, make three exchanges, and hang up
//!   exchanges N    a command of 30 bytes, an answer of 200; one at a time in each session
//!   checks N       the same, in only 64 sessions at a time
//!   bodies N       an answer of 10 MB; one at a time in each session
//!   uploads N      an APPEND of 10 MB; one at a time in each session
//! mail_proxies ordinary plain|tls ADDRESS...  one request at a time, at all proxies in turns; answers each line with
//!                                           their latencies as JSON
//!   sessions N         log in until each proxy has N sessions
//!   logins N RATE      log in and hang up, RATE times a second at each proxy
//!   exchanges N RATE   the same for exchanges, each in the next session
//! ```

#![expect(clippy::disallowed_methods, reason = "a bench reads the real clock")]

mod clients;
mod handshakes;
mod ordinary;
mod storm;
mod wire;

use std::io::{self, BufRead, Write};
use std::net::SocketAddr;

fn clients(to: SocketAddr, tls: Option<&str>) -> io::Result<()> {
    let tls = match tls {
        None => None,
        Some("tls") => Some(wire::tls(false)),
        Some("resume") => Some(wire::tls(true)),
        Some("mlkem") => Some(wire::post_quantum_tls()),
        Some(other) => {
            return Err(io::Error::other(format!(
                "tls, resume or mlkem, not {other}"
            )));
        }
    };
    let mut clients = clients::Clients::new(to, tls)?;
    for line in io::stdin().lock().lines() {
        let line = line?;
        let (what, count) = line.split_once(' ').unwrap_or((&line, "0"));
        let count = number(count)?;
        match what {
            "sessions" => clients.sessions(count)?,
            "logins" => clients.logins(count)?,
            "visits" => clients.visits(count)?,
            "uploads" => clients.ask(count, wire::append(), wire::DONE)?,
            "exchanges" => clients.ask(count, wire::ASK, wire::ANSWER)?,
            "checks" => clients.checks(count)?,
            "bodies" => clients.ask(count, wire::FETCH, wire::fetched())?,
            other => return Err(io::Error::other(format!("no such order: {other}"))),
        }
        println!("{}", clients.resumed);
        io::stdout().flush()?;
    }
    Ok(())
}

fn ordinary(addresses: &[SocketAddr], has_tls: bool) -> io::Result<()> {
    let tls = has_tls.then(|| wire::tls(false));
    let mut load = ordinary::OrdinaryLoad::new(addresses, tls.as_ref())?;
    for line in io::stdin().lock().lines() {
        let line = line?;
        let latencies = match Vec::from_iter(line.split(' ')).as_slice() {
            ["sessions", count] => load.sessions(number(count)?).map(|()| Vec::new()),
            ["logins", count, rate] => {
                load.run(number(count)?, number(rate)?, |it, _| it.logins(1))
            }
            ["exchanges", count, rate] => {
                load.run(number(count)?, number(rate)?, clients::Clients::exchange)
            }
            _ => Err(io::Error::other(format!("no such order: {line}"))),
        };
        print(&latencies?)?;
    }
    Ok(())
}

fn address(text: &str) -> io::Result<SocketAddr> {
    text.parse().map_err(io::Error::other)
}

fn number(text: &str) -> io::Result<usize> {
    text.parse().map_err(io::Error::other)
}

fn print(outcome: &impl serde::Serialize) -> io::Result<()> {
    writeln!(io::stdout(), "{}", serde_json::to_string(outcome)?)
}

fn main() -> io::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match words.as_slice() {
        ["storm", to, count] => print(&storm::run(address(to)?, number(count)?)?),
        ["handshakes", to, control, count] => print(&handshakes::run(
            address(to)?,
            address(control)?,
            number(count)?,
        )?),
        ["clients", to] => clients(address(to)?, None),
        ["clients", to, tls] => clients(address(to)?, Some(tls)),
        ["ordinary", kind @ ("plain" | "tls"), proxies @ ..] => {
            let addresses = proxies.iter().map(|it| address(it));
            ordinary(&addresses.collect::<io::Result<Vec<_>>>()?, *kind == "tls")
        }
        _ => Err(io::Error::other(
            "clients ADDRESS [tls|resume|mlkem], ordinary plain|tls ADDRESS..., storm ADDRESS N \
             or handshakes ADDRESS CONTROL N",
        )),
    }
}
