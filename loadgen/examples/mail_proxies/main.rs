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
//! ```

#![expect(clippy::disallowed_methods, reason = "a bench reads the real clock")]

mod clients;
mod handshakes;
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
        let count = count.parse().map_err(io::Error::other)?;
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

fn print(outcome: &impl serde::Serialize) -> io::Result<()> {
    writeln!(io::stdout(), "{}", serde_json::to_string(outcome)?)
}

fn main() -> io::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let address = |text: &str| text.parse::<SocketAddr>().map_err(io::Error::other);
    let number = |text: &str| text.parse::<usize>().map_err(io::Error::other);
    match words.as_slice() {
        ["storm", to, count] => print(&storm::run(address(to)?, number(count)?)?),
        ["handshakes", to, control, count] => print(&handshakes::run(
            address(to)?,
            address(control)?,
            number(count)?,
        )?),
        ["clients", to] => clients(address(to)?, None),
        ["clients", to, tls] => clients(address(to)?, Some(tls)),
        _ => Err(io::Error::other(
            "clients ADDRESS [tls|resume|mlkem], storm ADDRESS N or handshakes ADDRESS CONTROL N",
        )),
    }
}
