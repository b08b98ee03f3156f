//! Sessions that stay with the old process after an upgrade, until they end (docs/protocol/takeover.md). The new process
//! knows them as its own: it shows them, looks after their users, and has them ended when a user moves.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use homing_mail::Protocol;
use homing_mail::routed::RoutedProtocol;
use parking_lot::Mutex;

use super::link::{ThreadCommand, ThreadLink};
use super::placement::{PlaceCheck, Placement, UserBackend};
use super::registry::{LiveSession, Registry, SessionGuard, SessionInfo, SessionProtocol};
use homing_core::{Mono, UserHash, UserKey};
use homing_net::clock;
use homing_net::process_channel::{Channel, ChannelError};
use homing_user_table::permit::{Lapse, Permit};
use homing_wire::takeover::{self, Kind, MailHome, MailSession, decode, encode};

/// How often each side looks for something to say. A user who moves loses the old session as late as this.
const PAUSE: Duration = Duration::from_millis(50);
/// How often the old process looks who has ended: there may be some hundred thousand.
const LOOK: u64 = Mono::SECOND / 4;
/// How long a frame may take.
const LIMIT: Duration = Duration::from_secs(5);
/// Sessions in a frame.
const AT_ONCE: usize = 1000;
/// How often it is looked whether users have moved.
const ROUND: u64 = Mono::SECOND;

/// How often the old process is sent the permit, which lasts 2 s at least.
const RENEWAL: u64 = Mono::SECOND / 2;

/// The old process: tells the new one of its sessions until there are none, and ends those that it names. It has left the
/// ring, so the new one renews its `permit`.
///
/// # Errors
/// The new process is gone, or knows nothing of them: nobody can have them ended any more.
pub(super) fn tell(
    registry: &Registry,
    permit: &Permit,
    channel: &Mutex<Channel>,
    is_over: impl Fn() -> bool,
) -> Result<(), ChannelError> {
    let mut channel = channel.lock();
    if !channel.knows_permits && !permit.is_lease() {
        permit.set(u64::MAX, Lapse::Pause);
    }
    registry.close_all_gates();
    let (homes, sessions) = frames(&registry.sessions.all());
    let mut known: BTreeSet<u64> = sessions.iter().map(|it| it.number).collect();
    channel.allow(LIMIT);
    // An older process does not know this frame, nor the setting without which there is none.
    for some in homes.chunks(AT_ONCE) {
        channel.send(Kind::Homes, &encode(&some), &[])?;
    }
    for some in sessions.chunks(AT_ONCE) {
        channel.send(Kind::Sessions, &encode(&some), &[])?;
    }
    // A frame that is not full tells the new process that it knows all.
    if sessions.len() % AT_ONCE == 0 {
        channel.send(Kind::Sessions, &encode(&&sessions[..0]), &[])?;
    }
    let mut next_look = clock::mono();
    // A permit counts a moment after it has come: sessions that were to end before it are gone by then.
    let mut renewed: Option<(Mono, takeover::Permit)> = None;
    while !is_over() {
        if channel.has_more(PAUSE)? {
            channel.allow(LIMIT);
            let frame = channel.receive()?;
            match frame.kind {
                Kind::EndSessions => {
                    let numbers: BTreeSet<u64> = decode(frame.kind, &frame.payload)?;
                    let mut meant = registry.sessions.all();
                    meant.retain(|live| numbers.contains(&live.position.number));
                    registry.end(&meant);
                }
                Kind::Permit => {
                    let from = clock::mono().after(clock::nanos(PAUSE));
                    renewed = Some((from, decode(frame.kind, &frame.payload)?));
                }
                kind => return Err(ChannelError::OutOfTurn(kind)),
            }
        }
        if let Some((_, new)) = renewed.take_if(|(from, _)| clock::mono() >= *from) {
            permit.set(
                new.until,
                if new.is_lease {
                    Lapse::Fence
                } else {
                    Lapse::Pause
                },
            );
        }
        if clock::mono() < next_look {
            continue;
        }
        next_look = clock::mono().after(LOOK);
        let all = registry.sessions.all().into_iter();
        let live: BTreeSet<u64> = all.map(|live| live.position.number).collect();
        let ended: Vec<u64> = known.difference(&live).copied().collect();
        if !ended.is_empty() {
            channel.allow(LIMIT);
            channel.send(Kind::Ended, &encode(&ended), &[])?;
        }
        known = live;
    }
    Ok(())
}

/// What the new process learns. Only sessions with a tag, or without a place, have homes.
fn frames(sessions: &[Arc<LiveSession>]) -> (Vec<MailHome>, Vec<MailSession>) {
    let mut homes = Vec::new();
    for live in sessions
        .iter()
        .filter(|it| it.about.tag.as_deref() != Some(b""))
    {
        let number = live.position.number;
        let home = |tag| MailHome { number, tag };
        homes.extend(live.about.is_relayed.then(|| home(Some(Vec::new()))));
        homes.push(home(live.about.tag.as_deref().map(<[u8]>::to_vec)));
    }
    (homes, sessions.iter().map(|it| it.to_takeover()).collect())
}

/// A session of the old process.
struct InheritedSession {
    /// `None`: its user is not placed.
    key: Option<UserKey>,
    entered: SessionGuard,
    refreshed: Mono,
    /// As in [`Placement::is_renamed`].
    names_seen: u32,
    /// The old process was told to end it.
    is_ending: bool,
}

/// Where the backend of a session comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct BackendSource {
    /// The tag of the user's backends. `None`: the user is not placed.
    tag: Option<Vec<u8>>,
    /// The listener has backends of its own.
    is_relayed: bool,
}

/// Reads the homes of [`frames`]. A session of a listener's own backend has two rows there: older processes go by the last.
fn learn(homes: &mut BTreeMap<u64, BackendSource>, rows: Vec<MailHome>) {
    for MailHome { number, tag } in rows {
        let is_relayed = homes.contains_key(&number);
        homes.insert(number, BackendSource { tag, is_relayed });
    }
}

/// When the new process does what next.
#[derive(Default)]
struct Due {
    round: Mono,
    renewal: Mono,
    /// The end of the last permit that was sent.
    sent_until: u64,
    /// The old process has listed all its tasks.
    knows_all: bool,
}

/// The new process's side, on a thread of its own.
pub(super) struct InheritedSessions {
    pub channel: Channel,
    pub placement: Placement,
    /// What is known already of sessions that are still to come.
    pub homes: BTreeMap<u64, BackendSource>,
    /// It gets only kicks. Their keys are the old process's numbers.
    pub link: ThreadLink,
    /// This process ends too.
    pub stop: Arc<AtomicBool>,
    /// The next process looks after users.
    pub is_succeeded: Arc<AtomicBool>,
}

impl InheritedSessions {
    /// Until the old process has none.
    pub fn look_after(mut self) {
        let mut inherited = BTreeMap::new();
        let mut due = Due::default();
        while !self.stop.load(Ordering::Relaxed) {
            match self.turn(&mut inherited, &mut due) {
                Ok(()) => {}
                Err(ChannelError::Ended) => break,
                Err(error) => {
                    // It ends them all when it finds that nobody listens.
                    tracing::error!("upgrade: mail clients of the old process: {error}");
                    break;
                }
            }
        }
        if !due.knows_all {
            self.link.registry.set_misses_tasks(false);
        }
    }

    fn turn(
        &mut self,
        inherited: &mut BTreeMap<u64, InheritedSession>,
        due: &mut Due,
    ) -> Result<(), ChannelError> {
        if self.channel.has_more(PAUSE)? {
            self.channel.allow(LIMIT);
            let frame = self.channel.receive()?;
            match frame.kind {
                Kind::Homes => {
                    learn(&mut self.homes, decode(frame.kind, &frame.payload)?);
                }
                Kind::Sessions => {
                    let sessions: Vec<MailSession> = decode(frame.kind, &frame.payload)?;
                    let is_last = sessions.len() < AT_ONCE;
                    for session in sessions {
                        inherited.insert(session.number, self.enter(session));
                    }
                    if is_last && !std::mem::replace(&mut due.knows_all, true) {
                        self.link.registry.set_misses_tasks(false);
                    }
                }
                Kind::Ended => {
                    let ended: Vec<u64> = decode(frame.kind, &frame.payload)?;
                    ended
                        .iter()
                        .for_each(|number| drop(inherited.remove(number)));
                }
                kind => return Err(ChannelError::OutOfTurn(kind)),
            }
        }
        let key = |command| match command {
            ThreadCommand::Kick(kick) => Some(kick.key),
            _ => None,
        };
        let mut ends: Vec<u64> = self
            .link
            .commands
            .take()
            .into_iter()
            .filter_map(key)
            .collect();
        let now = clock::mono();
        // Read before the sessions are looked at. After a lapse they all are, before they may go on.
        let own = self.placement.permit();
        let (until, is_lease) = (own.until(), own.is_lease());
        let permit = takeover::Permit { until, is_lease };
        let renews = self.channel.knows_permits && now >= due.renewal;
        let has_lapsed = renews && due.sent_until <= clock::boot();
        if (now >= due.round || has_lapsed) && !self.is_succeeded.load(Ordering::Relaxed) {
            due.round = now.after(ROUND);
            ends.extend(self.moved(inherited, now));
        }
        if !ends.is_empty() {
            for number in &ends {
                if let Some(session) = inherited.get_mut(number) {
                    self.log_cause(session, now);
                }
            }
            self.channel.allow(LIMIT);
            self.channel.send(Kind::EndSessions, &encode(&ends), &[])?;
        }
        if renews {
            (due.renewal, due.sent_until) = (now.after(RENEWAL), permit.until);
            self.channel.allow(LIMIT);
            self.channel.send(Kind::Permit, &encode(&permit), &[])?;
        }
        Ok(())
    }

    /// The old process logs the end of the session, but only this one knows the cause.
    fn log_cause(&mut self, session: &mut InheritedSession, now: Mono) {
        let live = session.entered.live();
        if !std::mem::replace(&mut session.is_ending, true)
            && let Some(cause) = self.placement.kick_cause(session.key, &live.about, now)
        {
            let (user, id) = (live.row().user, &live.position.id);
            tracing::info!(
                "upgrade: ending a session of the old process (cause: {cause}): user=<{user}>, session=<{id}>"
            );
        }
    }

    fn enter(&mut self, session: MailSession) -> InheritedSession {
        let hash = UserHash(session.hash);
        let usual = BackendSource {
            tag: Some(Vec::new()),
            is_relayed: false,
        };
        let BackendSource { tag, is_relayed } = self.homes.remove(&session.number).unwrap_or(usual);
        let key = tag
            .as_deref()
            .and_then(|tag| self.placement.identity(tag, hash));
        let mut activity = session.protocol.splitn(2, ' ');
        let (protocol, command) = (activity.next(), activity.next());
        let protocol = protocol.and_then(SessionProtocol::of);
        let about = SessionInfo {
            protocol: protocol.unwrap_or(Protocol::Imap.into()),
            hash,
            tag: tag.map(Into::into),
            is_relayed,
            user: session.user.into(),
            follows_rules: session.follows_rules,
            client: session.client,
            backend: session.backend.ip(),
            port: session.backend.port(),
            tls: session.tls,
        };
        let (owner, since) = ((self.link.thread, session.number), Mono(session.since));
        let registry = &self.link.registry;
        let entered = registry.enter_with(owner, (about, command), &session.id, since);
        entered.touch(Mono(session.active), session.bytes.0, session.bytes.1);
        InheritedSession {
            key,
            entered,
            // Its user may be near expiry.
            refreshed: Mono(0),
            // The old process may have had other rules.
            names_seen: u32::MAX,
            is_ending: false,
        }
    }

    /// Sessions whose users live elsewhere by now, or may.
    fn moved(&mut self, inherited: &mut BTreeMap<u64, InheritedSession>, now: Mono) -> Vec<u64> {
        let every = self.placement.refresh_every();
        self.placement.begin_round();
        let mut moved = Vec::new();
        for (number, session) in inherited {
            let refresh = now.since(session.refreshed) >= every;
            if refresh {
                session.refreshed = now;
            }
            let Some(key) = session.key else {
                continue;
            };
            let about = &session.entered.live().about;
            if self.placement.is_renamed(about, &mut session.names_seen) {
                moved.push(*number);
                continue;
            }
            let backend = session.entered.backend();
            // Anyone can choose the name in a quota check or a RCPT. Logins and commands always had an entry.
            let may_be_unknown = matches!(
                about.protocol,
                SessionProtocol::Task(RoutedProtocol::Lmtp | RoutedProtocol::QuotaStatus)
            );
            let has_left = if may_be_unknown && !self.placement.has_entry(key) {
                // `peek` waits while this process joins its ring: the entry may still come.
                matches!(self.placement.peek(key, 0), UserBackend::At(it) if it.address.ip() != backend)
            } else {
                self.placement.look_after(key, backend, refresh, now) == PlaceCheck::Elsewhere
            };
            if has_left {
                moved.push(*number);
            }
        }
        moved
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_at_a_listeners_own_backend_stay_so() {
        let registry = Arc::new(Registry::default());
        let enter = |tag: Option<&[u8]>, is_relayed| {
            let about = SessionInfo {
                protocol: Protocol::Submission.into(),
                hash: UserHash(7),
                tag: tag.map(Into::into),
                is_relayed,
                user: (*b"ann").into(),
                follows_rules: true,
                client: [192, 0, 2, 7].into(),
                backend: [10, 0, 0, 1].into(),
                port: 587,
                tls: true,
            };
            registry.enter((0, 1), about, "SID", Mono(5))
        };
        let all = [
            enter(Some(b""), false),
            enter(Some(b"gold"), false),
            enter(None, false),
            enter(None, true),
        ];
        let [_, tagged, named, relayed] = all.each_ref().map(SessionGuard::number);
        let rows = frames(&registry.sessions.all()).0;
        let mut homes = BTreeMap::new();
        // Frames end anywhere.
        for row in rows.clone() {
            learn(&mut homes, vec![row]);
        }
        let home = |tag: Option<&[u8]>, is_relayed| BackendSource {
            tag: tag.map(Into::into),
            is_relayed,
        };
        let expected = [
            (tagged, home(Some(b"gold"), false)),
            (named, home(None, false)),
            (relayed, home(None, true)),
        ];
        assert_eq!(homes, BTreeMap::from(expected));
        let older: BTreeMap<_, _> = rows.into_iter().map(|it| (it.number, it.tag)).collect();
        assert_eq!(older[&relayed], None, "the last row counts");
    }
}
