//! One login's way to its password check: through the queue of its account, then through that of its address.
//!
//! It never waits for its account while it has a place at its address. So it holds up no bystander there.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use homing_mail::attacks::{Checked, Guess};
use homing_mail::name::Rules;
use homing_mail::penalty::{Attempt, Lane, MAX_DELAY, Penalties, network};
use homing_mail::sasl::{Credentials, Mechanism, Proof};
use homing_wire::ring::{MAX_ACCOUNT, NewsKind, WrongPassword};
use parking_lot::MutexGuard;

use super::accounts::SLOWED;
use super::queue::{Position, Queue};
use super::{Shard, SharedPenalties, hash};
use crate::limits::Waker;

/// A client that leaves a challenge unanswered for this long gives way, if its address has no room for more logins.
pub(super) const CHALLENGE_TIMEOUT: Duration = Duration::from_secs(5);
/// By then another proxy has said that it knows the address. Until then the login may be the owner's.
const ANSWER_TIME: Duration = Duration::from_secs(1);
/// A question to the other proxies is repeated after this time.
const FIRST_REPEAT: Duration = Duration::from_millis(500);

/// Whether a login may have its password checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TurnAnswer {
    Granted,
    /// The login waits for other logins of its address or its account; `is_penalty`: because of a wrong password.
    Waits {
        is_penalty: bool,
    },
}

/// The account whose password a login has.
#[derive(Debug, Default)]
struct Account {
    /// The account's name, as the ring can carry it. Empty: only the auth service can read it.
    name: Vec<u8>,
    is_master: bool,
    /// A keyed hash of the password, and the fingerprint that all proxies share.
    password: Option<(u32, u8)>,
    /// The key of the account's queue, and the place there.
    place: Option<(u64, Position)>,
    /// When the login has joined its account's queue, or got its turn.
    since: Duration,
    had_turn: bool,
    /// The login has waited longer than [`ANSWER_TIME`].
    was_slowed: bool,
}

impl Account {
    fn of(typed: &[u8], names: &Rules) -> Account {
        let named = (!typed.is_empty()).then(|| names.account(typed));
        let (name, is_master) = named.unwrap_or_default();
        let mut name = name.into_bytes();
        name.truncate(
            name.iter()
                .take(MAX_ACCOUNT)
                .take_while(|it| **it != 0)
                .count(),
        );
        Account {
            name,
            is_master,
            ..Account::default()
        }
    }
}

/// One login's places in the queues. Dropping it lets the next login go.
#[derive(Debug)]
pub(crate) struct PasswordTurn {
    shared: Arc<SharedPenalties>,
    pub(super) shard: usize,
    client: IpAddr,
    pub(super) attempt: Attempt,
    account: Account,
    place: Option<(Lane, Position)>,
    /// Since when the login runs, or is challenged.
    since: Duration,
    /// The login has got a turn while its address was penalised.
    had_turn: bool,
    /// When the other proxies were last asked whether they know its address, and the pause after that.
    asked_ring: Option<(Duration, Duration)>,
    /// The password was wrong, and has this delay.
    delay: Option<Duration>,
    /// The wrong password was a repetition when it was counted.
    was_repetition: bool,
    /// Since when the login waits behind other logins of its address.
    held_since: Option<Duration>,
    /// The sum of such waits that have ended with a turn.
    held_for: Duration,
}

impl SharedPenalties {
    /// The check of one login, which has no turn yet.
    pub fn check(
        self: &Arc<Self>,
        client: IpAddr,
        credentials: &Credentials,
        names: &Rules,
    ) -> PasswordTurn {
        let (network, mut account) = (network(client), Account::of(&credentials.user, names));
        let other = &credentials.mailbox;
        account.is_master |= !other.is_empty() && *names.mailbox(other) != *account.name;
        let user = self.user(network, &account.name, account.is_master);
        let password = match &credentials.proof {
            Proof::Password(secret) | Proof::Token(_, secret) => Some(&secret[..]),
            Proof::First(..) | Proof::Message(_) => None,
        };
        account.password = password.map(|it| {
            let parts = [&account.name[..], it];
            (self.hash(&parts) as u32, hash([0; 2], &parts) as u8)
        });
        // A backend may tell names apart that are one account here. A repetition must be no new guess there.
        let is_as_typed = credentials.user.eq_ignore_ascii_case(&account.name)
            && other.is_empty()
            && !account.is_master;
        let typed = user.unwrap_or(0).to_le_bytes();
        let password = password.map(|it| match is_as_typed {
            true => self.hash(&[&typed, it]),
            false => self.hash(&[&typed, &credentials.user, &credentials.mailbox, it]),
        });
        let mut turn = PasswordTurn {
            shard: self.shard_of(network),
            attempt: Attempt {
                network,
                user,
                password,
            },
            account,
            shared: Arc::clone(self),
            client,
            place: None,
            since: Duration::ZERO,
            had_turn: false,
            asked_ring: None,
            delay: None,
            was_repetition: false,
            held_since: None,
            held_for: Duration::ZERO,
        };
        if let Proof::Message(Some(message)) = &credentials.proof {
            turn.read_name(credentials.mechanism, message, names, Duration::ZERO);
        }
        turn
    }
}

impl PasswordTurn {
    /// Asks for the turn. A login that must wait is woken by what `waker` makes when its turn may have come. The end of a
    /// delay and news of other proxies wake nobody: it asks again from time to time.
    pub fn ask(&mut self, now: Duration, waker: impl Fn() -> Waker) -> TurnAnswer {
        if matches!(self.place, Some((_, Position::Running))) {
            return TurnAnswer::Granted;
        }
        if !self.passes_account(now, &waker) {
            if matches!(self.place, Some((_, Position::Waiting(_)))) {
                self.leave_address();
            }
            self.ask_ring(now);
            let is_penalty = now >= self.account.since + ANSWER_TIME;
            if is_penalty && !std::mem::replace(&mut self.account.was_slowed, true) {
                SLOWED.add(1);
            }
            return TurnAnswer::Waits { is_penalty };
        }
        self.since = now;
        if self.shared.is_unlimited(self.client) {
            self.leave_address();
            return TurnAnswer::Granted;
        }
        let answer = self.ask_at_address(now, waker);
        if answer != TurnAnswer::Granted {
            self.held_since.get_or_insert(now);
        } else if let Some(since) = self.held_since.take() {
            self.held_for += now.saturating_sub(since);
        }
        if answer == (TurnAnswer::Waits { is_penalty: true })
            && matches!(self.place, Some((Lane::Address, _)))
        {
            self.ask_ring(now);
        }
        answer
    }

    fn ask_at_address(&mut self, now: Duration, waker: impl Fn() -> Waker) -> TurnAnswer {
        let network = self.attempt.network;
        let shard = &mut *self.shared.lock(self.shard);
        // Meanwhile its user may have become known, or have lost that lane.
        if let Some((lane, position @ Position::Waiting(number))) = self.place
            && number.is_new
            && shard.penalties.lane(&self.attempt) != lane
        {
            shard.change((network, lane), |it| it.leave(position));
            self.place = None;
        }
        let first = || (shard.penalties.lane(&self.attempt), Position::New);
        let (lane, position) = self.place.unwrap_or_else(first);
        if lane == Lane::Repeated && position == Position::New {
            shard.penalties.note_repetition(&self.attempt, now);
        }
        let limit = shard.penalties.limit(network, lane, now);
        let room = (limit.checks, shard.has_room((network, lane)));
        let position = shard.change((network, lane), |it| it.ask(position, room, waker));
        self.place = Some((lane, position));
        if position != Position::Running {
            let is_penalty = limit.is_penalty;
            return TurnAnswer::Waits { is_penalty };
        }
        self.had_turn = limit.is_penalty;
        TurnAnswer::Granted
    }

    /// Whether the login's account has room for it: it has the turn there, or needs none.
    fn passes_account(&mut self, now: Duration, waker: impl Fn() -> Waker) -> bool {
        if let Some((_, Position::Running)) = self.account.place {
            if now < self.account.since + MAX_DELAY || !self.is_waiting() {
                return true;
            }
            // Its address has kept it from using the turn.
            self.leave_account();
        }
        let Some((key, next_turn)) = self.attack() else {
            self.leave_account();
            return true;
        };
        let shard = self.lock();
        let is_known = shard.penalties.known_user(&self.attempt).is_some();
        let first = match shard.penalties.is_penalised(self.attempt.network, now) {
            true => Position::Suspect,
            false => Position::New,
        };
        drop(shard);
        if is_known {
            self.leave_account();
            return true;
        }
        // Else one address could queue many guesses while it is clean, and all would go before the owner.
        if let Some((_, Position::Waiting(number))) = self.account.place
            && number.is_new
            && number.is_suspect != (first == Position::Suspect)
        {
            self.leave_account();
        }
        let before = self.account.place.map_or(first, |it| it.1);
        let room = (usize::from(now >= next_turn), true);
        let ask = |queue: &mut Queue| queue.ask(before, room, waker);
        let position = self.shared.lock_account(key).change(key, ask);
        let is_granted = position == Position::Running;
        if position != before {
            self.account.since = now;
        }
        self.account.place = Some((key, position));
        self.account.had_turn |= is_granted;
        is_granted
    }

    /// The key of its account and the time of the next turn, if that is under attack and slowed.
    fn attack(&self) -> Option<(u64, Duration)> {
        let is_slowed = self.attempt.user.is_some() && self.shared.slows();
        let key = is_slowed.then(|| self.shared.account_key(&self.account.name))?;
        Some((
            key,
            self.shared
                .lock_account(key)
                .accounts
                .attack(key)?
                .next_turn,
        ))
    }

    fn tell(&self, kind: NewsKind, now: Duration) -> bool {
        let about = (
            self.attempt.network,
            &*self.account.name,
            self.account.is_master,
        );
        self.shared.tell(kind, about, now)
    }

    /// Another proxy may know the user at this address. A question is lost while the ring changes, as in an upgrade. So
    /// it is repeated, at growing intervals.
    fn ask_ring(&mut self, now: Duration) {
        let is_due = self.asked_ring.is_none_or(|(at, pause)| now >= at + pause);
        if is_due && self.attempt.user.is_some() && self.tell(NewsKind::Ask, now) {
            let pause = self.asked_ring.map_or(FIRST_REPEAT, |it| 2 * it.1);
            self.asked_ring = Some((now, pause));
        }
    }

    /// Whether the login has asked, and has no turn yet.
    pub fn is_waiting(&self) -> bool {
        let positions = [self.place.map(|it| it.1), self.account.place.map(|it| it.1)];
        positions
            .iter()
            .any(|it| matches!(it, Some(Position::Waiting(_))))
    }

    /// How long the login has waited behind other logins of its address. A wait for its account does not count.
    pub fn held_for(&self) -> Duration {
        self.held_for
    }

    /// The client must answer a challenge. Others have their turn meanwhile, and the answer needs a new one.
    pub fn challenged(&mut self, now: Duration) {
        if let Some((key, Position::Running)) = self.account.place
            && !self.is_waiting()
        {
            let position = self.shared.lock_account(key).change(key, Queue::challenged);
            self.account.place = Some((key, position));
        }
        if let Some((lane, Position::Running)) = self.place {
            let key = (self.attempt.network, lane);
            let position = self.lock().change(key, Queue::challenged);
            (self.place, self.since) = (Some((lane, position)), now);
        }
    }

    /// Lets others have their turn if this check is overdue, as at a backend that hangs.
    pub fn yield_if_overdue(&mut self, now: Duration) {
        if now >= self.since + MAX_DELAY {
            self.challenged(now);
        }
    }

    /// Whether the login's challenge has been open for long, and its address has no room for another login.
    pub fn is_in_the_way(&self, now: Duration) -> bool {
        matches!(self.place, Some((lane, Position::Challenged))
            if now >= self.since + CHALLENGE_TIMEOUT && !self.lock().has_room((self.attempt.network, lane)))
    }

    /// A later message or the auth service has named the user. Only the first name counts.
    pub fn name(&mut self, user: &[u8], names: &Rules) {
        if self.attempt.user.is_none() {
            self.account = Account::of(user, names);
            let (network, account) = (self.attempt.network, &self.account);
            self.attempt.user = self.shared.user(network, &account.name, account.is_master);
        }
    }

    /// A message for the auth service is about to go out. If it is the first to name the user, and that account is
    /// slowed, the login must ask for its turn again.
    pub fn read_name(
        &mut self,
        mechanism: Mechanism,
        message: &[u8],
        names: &Rules,
        now: Duration,
    ) {
        if self.attempt.user.is_none()
            && let Some(user) = mechanism.user_in(message)
        {
            self.name(&user, names);
            if self.attack().is_some() {
                self.challenged(now);
            }
        }
    }

    /// Whether an earlier login from this address was refused with the same account and password.
    pub fn is_repetition(&self) -> bool {
        match self.delay {
            // By now the tables have this login too.
            Some(_) => self.was_repetition,
            None => self.lock().penalties.is_repetition(&self.attempt),
        }
    }

    /// The password, which came at `asked`, was wrong. Returns how long after that its answer is due. It counts once.
    pub fn refused(&mut self, asked: Duration, now: Duration) -> Duration {
        self.was_repetition = self.is_repetition();
        let delay = self.delay.unwrap_or_else(|| self.count(asked, now));
        self.delay = Some(delay);
        self.leave();
        delay
    }

    /// Counts a wrong password for its address and its account, here and at the other proxies.
    fn count(&self, asked: Duration, now: Duration) -> Duration {
        let is_limited = !self.shared.is_unlimited(self.client);
        let mut shard = self.lock();
        let penalties = &mut shard.penalties;
        let is_known = penalties.known_user(&self.attempt).is_some();
        let delay = is_limited.then(|| penalties.refused(&self.attempt, asked, self.had_turn));
        drop(shard);
        let (delay, account) = (delay.flatten(), &self.account);
        let guess = Guess {
            account: &account.name,
            client: self.attempt.network,
            checked: Checked::Here(account.password.map(|it| it.0)),
            fingerprint: account.password.map(|it| it.1),
            asked,
            had_turn: account.had_turn,
        };
        let is_new = !account.name.is_empty() && !self.shared.note_guess(&guess).is_repeated;
        if is_new || delay.is_some() || account.had_turn {
            let wrong = WrongPassword {
                age: u32::try_from(now.saturating_sub(asked).as_millis()).unwrap_or(u32::MAX),
                delay: delay.map_or(0, |it| it.as_secs() as u32),
                fingerprint: guess.fingerprint,
                is_repeated: !is_new,
                is_known,
                had_address_turn: self.had_turn,
                had_account_turn: account.had_turn,
                origin_slows: self.shared.slows(),
            };
            self.tell(NewsKind::Wrong(wrong), now);
        }
        delay.unwrap_or(Penalties::least())
    }

    /// The user is logged in.
    pub fn accepted(self, now: Duration) {
        let has_forgiven = self.lock().penalties.accepted(&self.attempt, now);
        if has_forgiven {
            self.tell(NewsKind::Accepted, now);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Shard> {
        self.shared.lock(self.shard)
    }

    /// Gives the turn up. It must ask again before its password goes out.
    pub fn leave(&mut self) {
        self.leave_address();
        self.leave_account();
    }

    fn leave_address(&mut self) {
        self.held_since = None;
        if let Some((lane, position)) = self.place.take() {
            let key = (self.attempt.network, lane);
            self.lock().change(key, |queue| queue.leave(position));
        }
    }

    fn leave_account(&mut self) {
        if let Some((key, position)) = self.account.place.take() {
            let leave = |queue: &mut Queue| queue.leave(position);
            self.shared.lock_account(key).change(key, leave);
        }
    }
}

impl Drop for PasswordTurn {
    fn drop(&mut self) {
        self.leave();
    }
}
