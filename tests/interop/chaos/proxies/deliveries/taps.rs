//! A tap stands before each port of a real backend. It passes everything on, and reports it to the judge.
//!
//! Each accepted recipient is a session for the judge, until its answer is on the way to the proxy.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{IpAddr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;
use std::time::Instant;

use homing_kit::base64::unbase64;
use homing_kit::wrong_password;
use nix::sys::socket::{MsgFlags, recv};
use parking_lot::Mutex;

use super::super::judge::Judge;
use super::mails;
use homing_kit::e2e::{PATIENCE, now};

/// A whole message has reached a backend, for one recipient.
#[derive(Clone, Debug)]
pub struct Attempt {
    pub mail: usize,
    pub user: String,
    pub backend: usize,
    /// The proxy that the attempt came through.
    pub via: IpAddr,
    pub at: Instant,
}

/// A delivery that its backend has stored. The proxy gets the answer when this is dropped.
pub struct Held {
    pub attempt: Attempt,
    _release: Sender<()>,
}

type Wish = (Box<dyn Fn(&Attempt) -> bool + Send>, Sender<Held>);

#[derive(Default)]
pub struct Taps {
    pub judge: Judge,
    attempts: Mutex<Vec<Attempt>>,
    wish: Mutex<Option<Wish>>,
}

/// A proxy's connection, and the one to the real backend.
struct Tap {
    taps: Arc<Taps>,
    backend: usize,
    via: SocketAddr,
    proxy: BufReader<TcpStream>,
    server: BufReader<TcpStream>,
    /// Bytes that were read from the proxy.
    read: u64,
}

#[derive(Clone, Copy)]
pub enum Service {
    Imap,
    Lmtp,
}

impl Taps {
    /// Listens at `at` for the server at `to`, until this program ends.
    pub fn serve(self: &Arc<Self>, service: Service, backend: usize, [at, to]: [SocketAddr; 2]) {
        let (taps, listener) = (Arc::clone(self), TcpListener::bind(at).expect("a port"));
        let converse = move |taps, proxy: TcpStream| {
            let server = TcpStream::connect(to)?;
            proxy.set_nodelay(true)?;
            server.set_nodelay(true)?;
            let tap = Tap {
                taps,
                backend,
                via: proxy.peer_addr()?,
                proxy: BufReader::new(proxy),
                server: BufReader::new(server),
                read: 0,
            };
            match service {
                Service::Imap => tap.imap(),
                Service::Lmtp => tap.lmtp(),
            }
        };
        thread::spawn(move || {
            for proxy in listener.incoming().flatten() {
                let taps = Arc::clone(&taps);
                // An error means that one side has gone. The other side sees the end too.
                thread::spawn(move || converse(taps, proxy));
            }
        });
    }

    /// All so far, the oldest first.
    pub fn attempts(&self) -> Vec<Attempt> {
        self.attempts.lock().clone()
    }

    pub fn attempt_count(&self) -> usize {
        self.attempts.lock().len()
    }

    /// Waits for the next such delivery, and holds its answer back.
    pub fn hold(&self, is_wanted: impl Fn(&Attempt) -> bool + Send + 'static) -> Held {
        let (sender, held) = mpsc::channel();
        *self.wish.lock() = Some((Box::new(is_wanted), sender));
        held.recv_timeout(PATIENCE).expect("a delivery to hold")
    }

    /// `Some`: the test wants to hold this delivery. The channel closes when it may go on.
    fn offer(&self, attempt: &Attempt) -> Option<Receiver<()>> {
        let (_, sender) = self.wish.lock().take_if(|wish| wish.0(attempt))?;
        let (_release, released) = mpsc::channel();
        let attempt = attempt.clone();
        sender.send(Held { attempt, _release }).ok()?;
        Some(released)
    }
}

impl Tap {
    /// The proxy's next line.
    fn line(&mut self) -> io::Result<String> {
        let line = whole_line(&mut self.proxy)?;
        self.read += line.len() as u64;
        Ok(line)
    }

    fn pass(&mut self, text: &str) -> io::Result<()> {
        self.server.get_ref().write_all(text.as_bytes())
    }

    /// Enters a session. The judge counts it as open until the result is dropped.
    fn log_in(&self, user: &str) -> io::Result<(usize, Arc<TcpStream>)> {
        let stream = Arc::new(self.proxy.get_ref().try_clone()?);
        let judge = &self.taps.judge;
        Ok((judge.log_in(user, self.backend, self.via, &stream), stream))
    }

    fn imap(mut self) -> io::Result<()> {
        let mut from = self.server.get_ref().try_clone()?;
        let mut to = self.proxy.get_ref().try_clone()?;
        thread::spawn(move || {
            let _ = io::copy(&mut from, &mut to);
            to.shutdown(Shutdown::Both)
        });
        let mut session = None;
        while let Ok(line) = self.line() {
            let words: Vec<&str> = line.split_whitespace().skip(1).collect();
            match (&session, &words[..]) {
                (Some((number, _)), [name, ..]) => self.taps.judge.run(*number, name, self.read),
                // The backend rejects it, so no session begins.
                (None, _) if wrong_password::is_in(&line) => {}
                (None, ["LOGIN", user, ..]) => session = Some(self.log_in(user.trim_matches('"'))?),
                (None, ["AUTHENTICATE", "PLAIN", response]) => {
                    let response = String::from_utf8(unbase64(response)).expect("UTF-8");
                    session = Some(self.log_in(response.split('\0').nth(1).expect("a name"))?);
                }
                _ => {}
            }
            self.pass(&line)?;
        }
        self.server.get_ref().shutdown(Shutdown::Both)
    }

    /// One command at a time, however the proxy pipelines them.
    fn lmtp(mut self) -> io::Result<()> {
        self.pass_reply()?;
        let (mut recipients, mut message) = (Vec::new(), String::new());
        loop {
            let line = self.line()?;
            let words: Vec<&str> = line.split_whitespace().collect();
            if let ["BDAT", size, rest @ ..] = &words[..] {
                let (size, start) = (size.parse().expect("a size"), message.len());
                let mut chunk = (&mut self.proxy).take(size);
                self.read += chunk.read_to_string(&mut message)? as u64;
                if chunk.limit() > 0 {
                    return Ok(());
                }
                self.pass(&(line.clone() + &message[start..]))?;
                match rest {
                    [] => drop(self.pass_reply()?),
                    _ => self.store(&std::mem::take(&mut message), &mut recipients)?,
                }
                continue;
            }
            let recipient = line.strip_prefix("RCPT TO:<");
            let user = recipient.and_then(|rest| Some(rest.split_once('>')?.0));
            let session = user.map(|user| self.log_in(user)).transpose()?;
            self.pass(&line)?;
            let reply = self.pass_reply()?;
            match (user.zip(session), words.first().copied()) {
                (Some((user, session)), _) if reply.starts_with('2') => {
                    recipients.push((user.to_owned(), session));
                }
                (_, Some("DATA")) if reply.starts_with('3') => {
                    while !message.ends_with("\r\n.\r\n") {
                        message += &self.line()?;
                    }
                    self.pass(&message)?;
                    self.store(&std::mem::take(&mut message), &mut recipients)?;
                }
                (_, Some("RSET")) => recipients.clear(),
                _ => {}
            }
        }
    }

    fn reply(&mut self) -> io::Result<String> {
        let mut reply = String::new();
        loop {
            let line = whole_line(&mut self.server)?;
            reply += &line;
            if line.as_bytes().get(3) != Some(&b'-') {
                return Ok(reply);
            }
        }
    }

    fn pass_reply(&mut self) -> io::Result<String> {
        let reply = self.reply()?;
        self.proxy.get_ref().write_all(reply.as_bytes())?;
        Ok(reply)
    }

    /// The backend has the whole message. Passes its answers on.
    fn store(
        &mut self,
        message: &str,
        recipients: &mut Vec<(String, (usize, Arc<TcpStream>))>,
    ) -> io::Result<()> {
        let attempt = |user: &str| Attempt {
            mail: mails::number(message),
            user: user.to_owned(),
            backend: self.backend,
            via: self.via.ip(),
            at: now(),
        };
        let attempts: Vec<Attempt> = recipients.iter().map(|it| attempt(&it.0)).collect();
        self.taps.attempts.lock().extend(attempts.iter().cloned());
        for (_, (session, _)) in recipients.iter() {
            self.taps.judge.run(*session, "a message", self.read);
        }
        for (attempt, (_, (session, stream))) in attempts.iter().zip(recipients.drain(..)) {
            let reply = self.reply()?;
            if let Some(released) = self.taps.offer(attempt) {
                let _ = released.recv();
            }
            // The backend has worked in the mailbox until now. A proxy that is gone could not wait for that.
            if is_open(&stream) {
                self.taps.judge.run(session, "a delivery's end", u64::MAX);
            }
            drop(stream);
            self.proxy.get_ref().write_all(reply.as_bytes())?;
        }
        Ok(())
    }
}

fn whole_line(from: &mut impl BufRead) -> io::Result<String> {
    let mut line = String::new();
    from.read_line(&mut line)?;
    match line.ends_with('\n') {
        true => Ok(line),
        false => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}

/// Whether the other side has not closed it.
fn is_open(stream: &TcpStream) -> bool {
    let flags = MsgFlags::MSG_PEEK | MsgFlags::MSG_DONTWAIT;
    let peeked = recv(stream.as_raw_fd(), &mut [0], flags);
    matches!(peeked, Ok(1..) | Err(nix::errno::Errno::EAGAIN))
}
