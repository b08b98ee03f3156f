//! A client of Dovecot's auth, as its login processes are: lines with requests, and answers in any order.

use std::collections::{BTreeMap, VecDeque};
use std::mem::take;
use std::net::SocketAddr;
use std::time::Duration;

use homing_wire::auth::{MAX_LINE, parse_refused};
use homing_wire::line::{Splitter, escape_into, fields, number};
use homing_wire::wiping::append;

use super::check::{About, Denial, RefusalPolicy, Verdict};
use super::forwarded::joined;
use super::log::{Cause, unproven};
use super::origin::Origin;
use super::outbound::{LineEnd, UnsafeLine, write_line};
use super::sasl::{Credentials, Mechanism, Passed, Proof, encode};
use super::text::clean;
use super::{Protocol, Refusal, Secret, denial};

mod grant;
pub mod passdb;

/// A mechanism that auth has listed.
#[derive(Debug)]
struct Listed {
    name: Vec<u8>,
    is_plain: bool,
    /// The mechanism is only for Dovecot's own processes.
    is_private: bool,
}

/// A request without its answer.
#[derive(Debug)]
struct Open {
    protocol: Protocol,
    mechanism: Mechanism,
    /// The user name as the client has typed it.
    user: Vec<u8>,
    /// APOP: the timestamp of the greeting.
    timestamp: Option<Vec<u8>>,
    /// Waits for the list of mechanisms: auth hangs up on a client that names another one.
    line: Option<Secret>,
}

/// One connection to Dovecot's auth. What it has to say is in [`Client::out`].
#[derive(Default)]
pub struct Client {
    splitter: Splitter,
    out: Secret,
    listed: Vec<Listed>,
    /// How auth names its process and this connection.
    identity: [u32; 2],
    is_ready: bool,
    open: BTreeMap<u32, Open>,
    last: u32,
    verdicts: VecDeque<(u32, Verdict)>,
}

impl Client {
    /// `number` must differ from that of any other connection to this auth, and from numbers of processes.
    pub fn new(number: u32) -> Client {
        Client {
            out: Secret::new(format!("VERSION\t1\t2\nCPID\t{number}\n").into_bytes()),
            ..Client::default()
        }
    }

    /// Has a login checked. Its answers come from [`Client::next_verdict`] with this number.
    pub fn begin(&mut self, about: &About, credentials: &Credentials) -> u32 {
        // After some billions it begins again. Few are open at a time.
        loop {
            self.last = self.last.wrapping_add(1);
            if self.last != 0 && !self.open.contains_key(&self.last) {
                break;
            }
        }
        let id = self.last;
        let line = match sendable(request(id, about, credentials)) {
            Ok(line) => line,
            Err(verdict) => {
                self.verdicts.push_back((id, verdict));
                return id;
            }
        };
        let open = Open {
            protocol: about.protocol,
            mechanism: credentials.backend_mechanism(),
            user: credentials.user.clone(),
            timestamp: timestamp_of(credentials),
            line: Some(line),
        };
        self.open.insert(id, open);
        if self.is_ready {
            self.ask(id);
        }
        id
    }

    /// The client's answer to a challenge.
    pub fn answer(&mut self, id: u32, message: &[u8]) {
        if !self.open.contains_key(&id) {
            return;
        }
        let command = format!("CONT\t{id}\t");
        match sendable(line_of(&[command.as_bytes(), &encode(message)])) {
            Ok(line) => append(&mut self.out, &line),
            Err(verdict) => {
                self.withdraw(id);
                self.verdicts.push_back((id, verdict));
            }
        }
    }

    /// Nobody waits for the answer any more.
    pub fn withdraw(&mut self, id: u32) {
        if self
            .open
            .remove(&id)
            .is_some_and(|open| open.line.is_none())
        {
            self.cancel(id);
        }
    }

    /// Takes what auth has said.
    ///
    /// # Errors
    /// The connection is of no further use: why.
    pub fn receive(&mut self, bytes: &[u8]) -> Result<(), String> {
        let mut splitter = take(&mut self.splitter);
        let mut fault = None;
        let fed = splitter.feed(bytes, MAX_LINE, |line| {
            fault = fault.take().or_else(|| self.line(line).err());
        });
        self.splitter = splitter;
        fed.map_err(|error| error.to_string())?;
        fault.map_or(Ok(()), Err)
    }

    /// The next answer.
    pub fn next_verdict(&mut self) -> Option<(u32, Verdict)> {
        self.verdicts.pop_front()
    }

    /// Bytes for auth. The caller takes them out and sends them.
    pub fn out(&mut self) -> &mut Secret {
        &mut self.out
    }

    /// Whether auth has said what it offers.
    pub fn is_ready(&self) -> bool {
        self.is_ready
    }

    /// Whether nobody waits for an answer.
    pub fn is_idle(&self) -> bool {
        self.open.is_empty() && self.verdicts.is_empty()
    }

    /// What a greeting of POP3 needs for APOP: auth accepts it for logins over this connection alone. `None`: auth has
    /// not said that it offers APOP. `time`: in seconds since 1970. `nonce`: random bytes, others for each greeting.
    pub fn timestamp(&self, time: u64, nonce: [u8; 16], host: &str) -> Option<String> {
        let nonce = encode(&nonce);
        let nonce = String::from_utf8_lossy(&nonce);
        (self.is_ready && self.lists(Mechanism::APOP))
            .then(|| format!("{}{time:x}.{nonce}@{host}>", self.timestamp_prefix()))
    }

    fn timestamp_prefix(&self) -> String {
        let [process, connection] = self.identity;
        format!("<{process:x}.{connection:x}.")
    }

    /// What clients can be offered. `PLAIN` stands for `LOGIN` too.
    pub fn mechanisms(&self) -> Vec<Mechanism> {
        let plain = self.lists(Mechanism::Plain).then_some(Mechanism::Plain);
        let offered = self.listed.iter().filter(|it| !it.is_private);
        let others =
            offered.filter(|it| Mechanism::of(&it.name).is_none_or(|it| !it.is_translated()));
        let passed = others.filter_map(|it| Passed::of(&it.name, it.is_plain));
        let apop = self.lists(Mechanism::APOP).then_some(Mechanism::APOP);
        let all = plain.into_iter().chain(passed.map(Mechanism::Passed));
        all.chain(apop).collect()
    }

    fn lists(&self, mechanism: Mechanism) -> bool {
        let name = mechanism.name().as_bytes();
        let mut names = self.listed.iter().map(|it| &it.name);
        names.any(|it| it.eq_ignore_ascii_case(name))
    }

    /// Sends a request whose line has waited, if auth knows its mechanism.
    fn ask(&mut self, id: u32) {
        let Some(open) = self.open.get(&id) else {
            return;
        };
        let prefix = self.timestamp_prefix();
        let is_from_here = |it: &Vec<u8>| it.starts_with(prefix.as_bytes());
        let why = if !self.lists(open.mechanism) {
            let name = open.mechanism.name();
            format!("Dovecot's auth offers no {name}: add it to auth_mechanisms")
        } else if !open.timestamp.as_ref().is_none_or(is_from_here) {
            "Dovecot's auth has been restarted since the greeting, which APOP needs".to_owned()
        } else {
            let line = self.open.get_mut(&id).and_then(|open| open.line.take());
            append(&mut self.out, &line.unwrap_or_default());
            return;
        };
        self.open.remove(&id);
        self.verdicts.push_back((id, Verdict::Failed(why)));
    }

    fn cancel(&mut self, id: u32) {
        append(&mut self.out, format!("CANCEL\t{id}\n").as_bytes());
    }

    fn line(&mut self, line: &[u8]) -> Result<(), String> {
        let mut parts = fields(line);
        let word = parts.next().unwrap_or_default();
        match word {
            b"VERSION" if parts.next() != Some(b"1") => {
                return Err("it speaks another version of its protocol".to_owned());
            }
            b"MECH" => {
                let name = parts.next().unwrap_or_default().to_vec();
                let flags: Vec<&[u8]> = parts.collect();
                self.listed.push(Listed {
                    name,
                    is_plain: flags.contains(&&b"plaintext"[..]),
                    is_private: flags.contains(&&b"private"[..]),
                });
            }
            b"SPID" => self.identity[0] = parts.next().and_then(number).unwrap_or_default(),
            b"CUID" => self.identity[1] = parts.next().and_then(number).unwrap_or_default(),
            b"DONE" => {
                self.is_ready = true;
                let waiting: Vec<u32> = self.open.keys().copied().collect();
                waiting.into_iter().for_each(|id| self.ask(id));
            }
            b"CONT" | b"OK" | b"FAIL" => {
                let id = parts.next().and_then(number);
                // A client that has gone away needs no answer.
                if let Some(id) = id.filter(|id| self.open.contains_key(id)) {
                    self.answered(id, word, line, parts.next().unwrap_or_default());
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// `first`: the field behind the number.
    fn answered(&mut self, id: u32, word: &[u8], line: &[u8], first: &[u8]) {
        if word == b"CONT" {
            let challenge = Verdict::Challenge(clean(first));
            return self.verdicts.push_back((id, challenge));
        }
        let Some(open) = self.open.remove(&id) else {
            return;
        };
        let verdict = match word {
            b"OK" => {
                let (verdict, is_kept) = grant::read(line, open.protocol, open.user);
                if is_kept {
                    self.cancel(id);
                }
                verdict
            }
            _ => refused(line, open.protocol),
        };
        self.verdicts.push_back((id, verdict));
    }
}

/// What the message of APOP begins with.
fn timestamp_of(credentials: &Credentials) -> Option<Vec<u8>> {
    match (&credentials.proof, credentials.mechanism) {
        (Proof::Message(Some(message)), Mechanism::APOP) => {
            message.split(|&byte| byte == 0).next().map(<[u8]>::to_vec)
        }
        _ => None,
    }
}

/// The line that asks for a login.
fn request(id: u32, about: &About, credentials: &Credentials) -> Result<Secret, UnsafeLine> {
    let origin = &about.origin;
    let mechanism = credentials.backend_mechanism().name();
    let service = about.protocol.service();
    let mut line = Vec::with_capacity(512);
    line.extend_from_slice(
        format!("AUTH\t{id}\t{mechanism}\tservice={service}\tfinal-resp-ok").as_bytes(),
    );
    line.extend_from_slice(match (origin.tls, origin.is_private) {
        (true, _) => b"\tsecured=tls",
        (false, true) => b"\tsecured",
        (false, false) => b"",
    });
    if let crate::origin::ClientCertificate::Verified(identity) = &origin.certificate {
        line.extend_from_slice(b"\tvalid-client-cert");
        if let Some(user) = &identity.user {
            line.extend_from_slice(b"\tcert_username=");
            escape_into(user.as_bytes(), &mut line);
        }
    }
    line.extend_from_slice(format!("\tsession={}", origin.session).as_bytes());
    append_addresses(origin, &mut line);
    if let Some(name) = &origin.name {
        line.extend_from_slice(b"\tlocal_name=");
        escape_into(name.as_bytes(), &mut line);
    }
    if !origin.forward.is_empty() {
        line.extend_from_slice(b"\tforward_fields=");
        escape_into(&joined(&origin.forward), &mut line);
    }
    match credentials.proof {
        Proof::Message(None) => line_of(&[&line]),
        // An empty one is a message as well.
        _ => line_of(&[&line, b"\tresp=", &credentials.initial_response()]),
    }
}

fn line_of(parts: &[&[u8]]) -> Result<Secret, UnsafeLine> {
    let mut line = Secret::default();
    write_line(&mut line, parts, LineEnd::Lf).map(|()| line)
}

/// The line if auth can take it, or else the verdict on its login.
fn sendable(line: Result<Secret, UnsafeLine>) -> Result<Secret, Verdict> {
    match line {
        Ok(line) if line.len() <= MAX_LINE => Ok(line),
        Ok(_) => Err(too_long()),
        Err(error) => Err(Verdict::Failed(format!("Dovecot's auth: {error}"))),
    }
}

/// What the client sees, and then what differs from that in our own socket.
fn append_addresses(origin: &Origin, line: &mut Vec<u8>) {
    let fields = |client: SocketAddr, local: SocketAddr| {
        [
            ("lip", local.ip().to_canonical().to_string()),
            ("rip", client.ip().to_canonical().to_string()),
            ("lport", local.port().to_string()),
            ("rport", client.port().to_string()),
        ]
    };
    let seen = fields(origin.client, origin.local);
    for (name, value) in &seen {
        line.extend_from_slice(format!("\t{name}={value}").as_bytes());
    }
    let [client, local] = origin.socket;
    for ((name, value), (_, seen)) in fields(client, local).iter().zip(&seen) {
        if value != seen {
            line.extend_from_slice(format!("\treal_{name}={value}").as_bytes());
        }
    }
}

/// The verdict for a login that does not fit into a line. Auth would hang up on it, and on all other logins of this
/// connection.
fn too_long() -> Verdict {
    Verdict::Refused(Box::new(Denial {
        user: Vec::new(),
        refusal: Refusal::Credentials,
        cause: Cause::Credentials,
        words: "[AUTH] longer than Dovecot's auth accepts".to_owned(),
        manner: RefusalPolicy::After(Duration::ZERO),
        last: None,
    }))
}

fn refused(line: &[u8], protocol: Protocol) -> Verdict {
    let said = parse_refused(line).unwrap_or_default();
    let reason = String::from_utf8_lossy(&clean(&said.reason)).into_owned();
    if said.is_temporary() {
        let colon = if reason.is_empty() { "" } else { ": " };
        return Verdict::Failed(format!("Dovecot's auth has failed{colon}{reason}"));
    }
    let last = fields(line).find_map(|it| it.strip_prefix(b"resp="));
    let refusal = denial::refused(protocol, said.code, &said.reason);
    let coded = |words: String| (Cause::of(&refusal, &words), words);
    let (cause, words) = match (reason.as_str(), said.code) {
        ("", b"") => unproven(&refusal, "Authentication failed.".to_owned()),
        // With a code of its own it says more than that the password is wrong.
        (reason, b"") if !reason.starts_with('[') => unproven(&refusal, reason.to_owned()),
        ("", code) => coded(String::from_utf8_lossy(&clean(code)).into_owned()),
        (reason, _) => coded(reason.to_owned()),
    };
    Verdict::Refused(Box::new(Denial {
        user: clean(&said.user),
        refusal,
        cause,
        words,
        // Auth has waited itself.
        manner: RefusalPolicy::After(Duration::ZERO),
        last: last.map(clean),
    }))
}

#[cfg(test)]
mod tests;
