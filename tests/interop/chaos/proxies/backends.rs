//! Mock IMAP and POP3 servers. They accept every password, have no mail, and report to the judge.
//!
//! | command | answer |
//! |---|---|
//! | `APPEND INBOX {n+}`, a literal without a line end | `OK n` |
//! | `FETCH n` | n untagged lines of [`FETCH_LINE`] bytes |
//! | `SEARCH` | none: it runs for ever |
//! | `LOGOUT`, `QUIT` | the usual one, and the server closes |

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use socket2::{SockRef, TcpKeepalive};

use super::judge::Judge;
use homing_kit::wrong_password;

pub const FETCH_LINE: usize = 1024;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    Imap,
    Pop3,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum State {
    Serving,
    /// The backend reads and answers nothing. Its kernel still accepts and acknowledges.
    Stalled,
    /// The backend has reset its sessions, and closes new connections at once.
    Dead,
}

#[derive(Clone)]
pub struct Backend {
    host: usize,
    judge: Arc<Judge>,
    state: Arc<(Mutex<State>, Condvar)>,
}

impl Backend {
    pub fn new(host: usize, judge: &Arc<Judge>) -> Backend {
        Backend {
            host,
            judge: Arc::clone(judge),
            state: Arc::new((Mutex::new(State::Serving), Condvar::new())),
        }
    }

    pub fn set(&self, state: State) {
        *self.state.0.lock() = state;
        self.state.1.notify_all();
        if state == State::Dead {
            self.judge.reset_sessions(self.host);
        }
    }

    /// Accepts connections until this program ends.
    pub fn serve(&self, listener: TcpListener, protocol: Protocol) {
        // A reset that is lost in a black hole must not leave the session open. The probes outlast every black hole.
        let pause = Duration::from_secs(4);
        let probes = TcpKeepalive::new().with_time(pause).with_interval(pause);
        let set = SockRef::from(&listener).set_tcp_keepalive(&probes.with_retries(127));
        set.expect("keepalive");
        let backend = self.clone();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let backend = backend.clone();
                thread::spawn(move || backend.converse(&Arc::new(stream), protocol));
            }
        });
    }

    /// Waits while the backend is stalled. `false`: it is dead.
    fn may_go_on(&self) -> bool {
        let mut state = self.state.0.lock();
        self.state
            .1
            .wait_while(&mut state, |it| *it == State::Stalled);
        *state == State::Serving
    }

    /// Runs all complete commands that have arrived, even if the answers cannot be sent.
    fn converse(&self, stream: &Arc<TcpStream>, protocol: Protocol) {
        let (Ok(via), true) = (stream.peer_addr(), self.may_go_on()) else {
            return;
        };
        let say = |text: &str| drop((&**stream).write_all(text.as_bytes()));
        say(match protocol {
            Protocol::Imap => "* OK [CAPABILITY IMAP4rev1 LITERAL+] ready\r\n",
            Protocol::Pop3 => "+OK ready\r\n",
        });
        let (mut reader, mut end, mut session) = (BufReader::new(&**stream), 0, None);
        while let Some(command) = self.read_command(&mut reader) {
            end += command.len() as u64;
            if wrong_password::is_in(&command) {
                say(&match protocol {
                    Protocol::Imap => wrong_password::imap_rejection(&command).expect("a tag"),
                    Protocol::Pop3 => "-ERR [AUTH] Wrong password\r\n".to_owned(),
                });
                continue;
            }
            let mut words = command.split_whitespace();
            let mut word = || words.next().unwrap_or_default();
            let tag = if protocol == Protocol::Imap {
                word()
            } else {
                ""
            };
            let (name, argument) = (word(), word().trim_matches('"'));
            match (session, name) {
                (None, "LOGIN" | "USER") => {
                    session = Some(self.judge.log_in(argument, self.host, via, stream));
                }
                (None, _) | (_, "PASS") => {}
                (Some(session), _) => self.judge.run(session, name, end),
            }
            say(&match (protocol, name) {
                (Protocol::Pop3, "CAPA") => "+OK\r\nUSER\r\n.\r\n".to_owned(),
                (Protocol::Pop3, _) => "+OK\r\n".to_owned(),
                (_, "APPEND") => format!("{tag} OK {}\r\n", literal(&command).len()),
                (_, "FETCH") => {
                    let line = format!("* {}\r\n", "x".repeat(FETCH_LINE - 4));
                    line.repeat(argument.parse().expect("a count")) + tag + " OK done\r\n"
                }
                (_, "SEARCH") => String::new(),
                (_, "LOGOUT") => format!("* BYE\r\n{tag} OK done\r\n"),
                _ => format!("{tag} OK done\r\n"),
            });
            if ["LOGOUT", "QUIT"].contains(&name) {
                break;
            }
        }
    }

    /// A line, or two with a literal. `None`: the connection has ended before that.
    fn read_command(&self, reader: &mut impl BufRead) -> Option<String> {
        let mut command = String::new();
        while command.is_empty() || command.ends_with("+}\r\n") {
            let is_read = reader.read_line(&mut command).ok()? > 0 && command.ends_with('\n');
            if !is_read || !self.may_go_on() {
                return None;
            }
        }
        Some(command)
    }
}

fn literal(command: &str) -> &str {
    command.lines().nth(1).unwrap_or_default()
}
