//! What proxies tell each other of wrong passwords and of known addresses.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use homing_core::Mono;
use homing_core::admission::Rate;
use homing_mail::attacks::{Attack, Checked, Guess};
use homing_mail::penalty::{Attempt, MAX_DELAY};
use homing_os::clock;
use homing_os::metrics::Counter;
use homing_user_table::homes::Wake;
use homing_wire::metrics::Exposition;
use homing_wire::ring::{LoginNews, MemberId, NewsKind, WrongPassword};
use parking_lot::Mutex;

use super::SharedPenalties;
use super::accounts::{ATTACKS, SLOWED};
use crate::timers::since;

/// Lines of each kind that a proxy sends in a second. A flood of one kind leaves room for the others.
const PER_SECOND: u32 = 500;
/// Lines that wait for the ring's thread.
const MAX_QUEUED: usize = 4096;
/// The delays of other proxies end this much earlier here. Else the proxy of the last guess would get every turn.
const HEAD_START: Duration = Duration::from_millis(500);

static UNSHARED: Counter = Counter::new(
    "homing_mail_wrong_passwords_unshared",
    "Wrong passwords beyond 500 a second, which count only at this proxy.",
);

#[derive(Debug, Default)]
struct Queued {
    news: Vec<LoginNews>,
    /// The state for [`Rate`], by [`NewsKind::number`].
    schedules: [Mono; 4],
}

/// The news of the mail threads, until the ring's thread takes it.
#[derive(Default)]
pub struct NewsOutbox {
    queued: Mutex<Queued>,
    wake_ring: OnceLock<Wake>,
}

impl std::fmt::Debug for NewsOutbox {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("NewsOutbox")
    }
}

impl NewsOutbox {
    /// `wake` is called when there is news. Only the first call counts.
    pub fn attach_ring(&self, wake: Wake) {
        let _ = self.wake_ring.set(wake);
    }

    /// Takes all queued news.
    pub fn take(&self) -> Vec<LoginNews> {
        std::mem::take(&mut self.queued.lock().news)
    }

    /// Queues news. False: there is too much of this kind.
    fn put(&self, kind: NewsKind, news: impl FnOnce() -> LoginNews, now: Duration) -> bool {
        let mut queued = self.queued.lock();
        let next =
            Rate::new(PER_SECOND).arrive(queued.schedules[kind.number()], Mono(clock::nanos(now)));
        let Some(next) = next.filter(|_| queued.news.len() < MAX_QUEUED) else {
            return false;
        };
        queued.schedules[kind.number()] = next;
        queued.news.push(news());
        let is_first = queued.news.len() == 1;
        drop(queued);
        self.wake_ring
            .get()
            .filter(|_| is_first)
            .inspect(|wake| wake());
        true
    }
}

impl SharedPenalties {
    /// Tells the other proxies about an account and an address. False: the limit of traffic forbids it now.
    pub(super) fn tell(
        &self,
        kind: NewsKind,
        (network, account, is_master): (IpAddr, &[u8], bool),
        now: Duration,
    ) -> bool {
        let news = || LoginNews {
            network,
            account: account.to_vec(),
            is_master,
            kind,
        };
        let is_sent = self.outbox.get().is_none_or(|it| it.put(kind, news, now));
        if !is_sent && matches!(kind, NewsKind::Wrong(_)) {
            UNSHARED.add(1);
        }
        is_sent
    }

    /// Takes the news of another proxy. `origin` tells it from the others.
    pub(super) fn hear(&self, origin: u32, news: &LoginNews, now: Duration) {
        let attempt = Attempt {
            network: news.network,
            user: self.user(news.network, &news.account, news.is_master),
            password: None,
        };
        let shard = self.shard_of(news.network);
        match (news.kind, attempt.user) {
            (NewsKind::Wrong(wrong), _) => self.hear_wrong((origin, news, wrong), &attempt, now),
            (NewsKind::Ask, Some(user)) => {
                if self.lock(shard).penalties.is_known(user) {
                    self.tell(
                        NewsKind::Known,
                        (news.network, &news.account, news.is_master),
                        now,
                    );
                }
            }
            (NewsKind::Known, Some(user)) => self.lock(shard).penalties.learn(user, now),
            (NewsKind::Accepted, _) => _ = self.lock(shard).penalties.accepted(&attempt, now),
            (_, None) => {}
        }
    }

    fn hear_wrong(
        &self,
        (origin, news, wrong): (u32, &LoginNews, WrongPassword),
        attempt: &Attempt,
        now: Duration,
    ) {
        let age = Duration::from_millis(wrong.age.into()).min(MAX_DELAY);
        let asked = now.saturating_sub(age + HEAD_START);
        if wrong.delay > 0 && !self.is_unlimited(news.network) {
            let penalties = &mut self.lock(self.shard_of(news.network)).penalties;
            if let Some(user) = attempt.user.filter(|_| wrong.is_known) {
                penalties.learn(user, now);
            }
            let delay = Duration::from_secs(wrong.delay.into());
            penalties.refused_elsewhere(attempt, asked, delay, wrong.had_address_turn);
        }
        if !news.account.is_empty() {
            self.note_guess(&Guess {
                account: &news.account,
                client: news.network,
                checked: Checked::Elsewhere(origin, wrong.is_repeated),
                fingerprint: wrong.fingerprint,
                asked,
                had_turn: wrong.had_account_turn,
            });
        }
    }
}

/// The defence against brute force, as the ring and operators see it. It is empty where no mail is served.
#[derive(Default)]
pub struct BruteForceWatch {
    /// What the other proxies are to learn of wrong passwords.
    pub news: Arc<NewsOutbox>,
    penalties: OnceLock<Arc<SharedPenalties>>,
}

impl BruteForceWatch {
    /// Connects the tables of the mail threads to the ring and to operators. Only the first call counts.
    pub(crate) fn attach(&self, penalties: &Arc<SharedPenalties>) {
        let _ = penalties.outbox.set(Arc::clone(&self.news));
        let _ = self.penalties.set(Arc::clone(penalties));
        [&ATTACKS, &SLOWED, &UNSHARED]
            .into_iter()
            .for_each(Counter::publish);
    }

    /// Takes the news of another proxy. A proxy without mail listeners only passes it on.
    pub fn hear(&self, origin: MemberId, news: &LoginNews) {
        let (Some(penalties), now) = (self.penalties.get(), clock::mono()) else {
            return;
        };
        if let NewsKind::Wrong(wrong) = news.kind
            && !wrong.origin_slows
            && penalties.slows()
            && penalties.mismatches.lock().allow(now).is_some()
        {
            tracing::warn!(
                "brute force: proxy {origin} does not slow attacks, and this proxy does: \
                 set brute_force = \"slow\" there too"
            );
        }
        let origin = penalties.hash(&[
            &super::octets(origin.wire_form().ip()),
            &origin.wire_form().port().to_le_bytes(),
        ]);
        penalties.hear(origin as u32, news, since(now));
    }

    /// The accounts under attack, in no order.
    pub fn attacks(&self) -> Vec<Attack> {
        self.penalties
            .get()
            .map_or_else(Vec::new, |penalties| penalties.attacks())
    }

    /// How many accounts are under attack. `None`: no mail is served.
    pub fn count_attacks(&self) -> Option<usize> {
        Some(self.penalties.get()?.count_attacks())
    }

    pub(crate) fn write_metrics(&self, out: &mut Exposition) {
        let help =
            "Accounts with 10 different wrong passwords in 10 minutes, at all proxies together.";
        out.gauge(
            "homing_mail_accounts_under_attack",
            help,
            self.count_attacks(),
        );
    }
}
