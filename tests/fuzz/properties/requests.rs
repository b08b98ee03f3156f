//! Clients of doveadm and of quota-status that send anything, before backends that answer anything.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use homing_mail::check::Route;
use homing_mail::dialogue::backend::StartTls;
use homing_mail::doveadm::{DoveadmDialogue, DoveadmPasswords};
use homing_mail::origin::{Hello, Origin};
use homing_mail::quota_status::QuotaStatusDialogue;
use homing_mail::routed::{
    Action, Context, Dialogue, Event, HoldId, Peer, Place, RecipientRoom, Target, UpstreamFailure,
    UpstreamId,
};

use super::SEPARATOR;

/// The proxy's part: it places every user, and connects at once.
struct Shell<D> {
    dialogue: D,
    context: Context,
    /// What a backend says to the first and the second bytes that it gets.
    handshake: &'static [&'static [u8]],
    hold: Option<HoldId>,
    /// The upstream, with the number of its writes.
    upstream: Option<(UpstreamId, usize)>,
    used: BTreeSet<u64>,
    is_closed: bool,
    has_kept: bool,
    /// The first write behind the handshake, of each upstream that a hold has dialled.
    requests: Vec<Vec<u8>>,
    to_client: Vec<u8>,
}

fn target() -> Target {
    Target {
        address: ([192, 0, 2, 9], 24245).into(),
        starttls: StartTls::Never,
        route: Route::default(),
        tag: None,
    }
}

/// The context of a client that has just connected.
pub(super) fn context() -> Context {
    let [client, local] = [([192, 0, 2, 7], 51322).into(), ([192, 0, 2, 1], 24).into()];
    let origin = Origin {
        client,
        local,
        socket: [client, local],
        proxy_header: None,
        session: "SID".into(),
        ttl: 5,
        tls: false,
        is_private: true,
        suite: None,
        certificate: Default::default(),
        name: None,
        hello: Hello::default(),
        forward: Vec::new(),
    };
    Context {
        now: Duration::ZERO,
        wall: 0,
        origin,
        recipient_room: RecipientRoom::Ample,
        actions: VecDeque::new(),
    }
}

impl<D: Dialogue> Shell<D> {
    fn new(dialogue: D, handshake: &'static [&'static [u8]]) -> Self {
        let mut shell = Shell {
            dialogue,
            context: context(),
            handshake,
            hold: None,
            upstream: None,
            used: BTreeSet::new(),
            is_closed: false,
            has_kept: false,
            requests: Vec::new(),
            to_client: Vec::new(),
        };
        shell.tell(Event::Begin);
        shell
    }

    fn tell(&mut self, event: Event<'_>) {
        self.dialogue.handle(event, &mut self.context);
        let mut results = VecDeque::new();
        loop {
            while let Some(action) = self.context.actions.pop_front() {
                results.extend(self.carry_out(action));
            }
            let Some(result) = results.pop_front() else {
                return;
            };
            self.dialogue.handle(result, &mut self.context);
        }
    }

    fn carry_out(&mut self, action: Action) -> Option<Event<'static>> {
        match action {
            Action::Hold(id, _) => {
                assert_eq!(self.hold.replace(id), None, "two holds at once");
                let place = Place {
                    target: target(),
                    user: None,
                    forward: Vec::new(),
                    timeout: None,
                    is_unproven: false,
                };
                return Some(Event::Placed(id, Ok(place)));
            }
            Action::Release(id, ..) => {
                assert_eq!(self.hold.take(), Some(id));
                assert_eq!(self.upstream, None, "the backend outlives the session");
            }
            Action::Keep(id) => {
                self.has_kept = true;
                return Some(Event::Kept(id));
            }
            Action::RunOwn(_) => return Some(Event::Values(vec!["1".into()], true)),
            Action::ListBackends => return Some(Event::Backends(vec![target(); 2])),
            Action::Dial(id, _) | Action::DialBackend(id, _) => {
                assert!(self.used.insert(id.0) && self.upstream.replace((id, 0)).is_none());
                return Some(Event::Connected(id));
            }
            Action::Send(peer @ Peer::Upstream(id), bytes) => {
                let (open, writes) = self.upstream.as_mut().expect("an upstream");
                assert_eq!(*open, id);
                *writes += 1;
                if *writes == self.handshake.len() + 1 && self.hold.is_some() {
                    self.requests.push(bytes);
                }
                return Some(Event::Received(peer, self.handshake.get(*writes - 1)?));
            }
            Action::Send(Peer::Client, bytes) => self.to_client.extend(bytes),
            Action::Close(Peer::Client) => self.is_closed = true,
            Action::Close(Peer::Upstream(_)) => self.upstream = None,
            _ => {}
        }
        None
    }

    /// The first byte of each piece says what happens. In the end nothing may be left open.
    fn play(&mut self, script: &[u8]) {
        for piece in script.split(|&byte| byte == SEPARATOR) {
            let [kind, bytes @ ..] = piece else { continue };
            let id = self.upstream.map_or(UpstreamId(0), |(id, _)| id);
            let event = match kind {
                b'b' => Event::Received(Peer::Upstream(id), bytes),
                b'e' => Event::Finished(Peer::Upstream(id)),
                b'f' => Event::Failed(id, UpstreamFailure::Aborted("failed")),
                b'h' => Event::Finished(Peer::Client),
                b'l' => Event::ClientLost,
                b'm' => Event::Revoked(self.hold.unwrap_or(HoldId(0)), "moved"),
                b'r' => Event::Retire,
                b't' => Event::Tick,
                _ => Event::Received(Peer::Client, bytes),
            };
            self.is_closed |= event == Event::ClientLost;
            if event == Event::Tick {
                self.context.now = self.dialogue.deadline().unwrap_or(self.context.now);
            }
            self.tell(event);
        }
        self.tell(Event::Stop);
        assert_eq!((self.hold, self.upstream), (None, None));
    }
}

/// Whether `getopt_long` finds an option that selects users or a server. `valued`: the command's letters with a value.
fn selects(arguments: &[&[u8]], valued: &[u8], long_takes_value: bool) -> bool {
    let mut arguments = arguments.iter();
    while let Some(argument) = arguments.next() {
        let takes_value = match argument {
            [b'-', b'-'] => return false,
            [b'-', b'-', option @ ..] => {
                let name = option.split(|&byte| byte == b'=').next().unwrap_or(option);
                let names = ["all-users", "user-file", "socket-path"];
                if names.iter().any(|it| it.as_bytes().starts_with(name)) {
                    return true;
                }
                long_takes_value && name == option
            }
            [b'-', letters @ ..] => {
                let end = letters.iter().position(|letter| valued.contains(letter));
                let read = &letters[..end.unwrap_or(letters.len())];
                if read.iter().any(|letter| b"AFSu".contains(letter)) {
                    return true;
                }
                end == Some(letters.len().wrapping_sub(1))
            }
            _ => false,
        };
        if takes_value {
            arguments.next();
        }
    }
    false
}

/// A client that has logged in, before backends of Dovecot 2.4. None may read an option that selects users, whichever
/// options a plugin's command has. Returns whether a backend has got a command.
pub fn doveadm(script: &[u8]) -> bool {
    let passwords = DoveadmPasswords {
        client: vec![b"x".to_vec().into()],
        backend: vec![b"y".to_vec().into()],
        ..DoveadmPasswords::default()
    };
    let dialogue = DoveadmDialogue::new(Arc::new(passwords));
    let mut shell = Shell::new(dialogue, &[b"VERSION\tdoveadm-client\t1\t3\n-\n", b"+\n"]);
    // Any other script has to log in by itself.
    if script.starts_with(b"c") {
        let login = b"VERSION\tdoveadm-server\t1\t2\nPLAIN\tAGRvdmVhZG0AeA==\n";
        shell.tell(Event::Received(Peer::Client, login));
    }
    shell.play(script);
    assert!(shell.is_closed);
    for request in &shell.requests {
        let line = request
            .split(|&byte| byte == b'\n')
            .next()
            .unwrap_or_default();
        let fields: Vec<&[u8]> = line.split(|&byte| byte == b'\t').collect();
        assert!(!line.contains(&0) && !fields[1].is_empty());
        let readings: &[&[u8]] = match fields[2] {
            b"save" => &[b"gmrU"],
            b"mailbox status" => &[b"f"],
            b"purge" | b"expunge" => &[b""],
            b"plugin" => &[b"", b"m", b"t", b"fmt"],
            _ => &[],
        };
        for (valued, long) in readings.iter().flat_map(|it| [(it, false), (it, true)]) {
            assert!(
                !selects(&fields[3..], valued, long),
                "{}",
                line.escape_ascii()
            );
        }
    }
    !shell.requests.is_empty()
}

/// A backend reads one request on each connection, no name is kept, and no OK is made up. Returns whether a backend has
/// got a request.
pub fn quota_status(script: &[u8]) -> bool {
    let mut shell = Shell::new(QuotaStatusDialogue::default(), &[]);
    shell.play(script);
    assert!(!shell.has_kept);
    for request in &shell.requests {
        let lines = request.split_inclusive(|&byte| byte == b'\n');
        let ends = lines.filter(|line| matches!(*line, b"\n" | b"\r\n" | [0, ..]));
        assert_eq!(ends.count(), 1, "{}", request.escape_ascii());
    }
    let mut pieces = script.split(|&byte| byte == SEPARATOR);
    if !pieces.any(|piece| piece.starts_with(b"b")) {
        let dunno = b"action=DUNNO\n\n";
        assert!(shell.to_client.chunks(dunno.len()).all(|it| it == dunno));
    }
    !shell.requests.is_empty()
}
