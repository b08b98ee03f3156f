//! What searches ask the ring, and which tags proxies have announced in their questions.

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use super::{Homes, Wake};
use homing_core::Mono;
use homing_core::homes::HomeVerdict;
use homing_core::snapshot::Snapshot;
use homing_wire::ring::HomeQuestion;

/// Most questions that wait for the ring. A round takes milliseconds, so more wait only while the ring is broken.
const MAX_OPEN: usize = 65_536;
/// Most users in each of the two generations of [`Questions::announced`]: 10 MB in all.
const MAX_ANNOUNCED: usize = 32_768;
/// How long a cleared way spares further logins their question. A partition may hide an announcement meanwhile.
const CLEAR_FOR: u64 = 60 * Mono::SECOND;

/// Where another thread leaves an answer.
pub(super) type AnswerSlot<T> = Arc<OnceLock<T>>;

/// The last tag at which some proxy was about to begin a session of a user.
struct Announced {
    tag: Vec<u8>,
    /// [`Homes::announcements`] after this announcement.
    number: u64,
    /// Until then no proxy has sessions of the user at another tag.
    clear_until: Mono,
}

#[derive(Default)]
pub(super) struct Questions {
    last: u64,
    unsent: Vec<(u64, HomeQuestion)>,
    /// `None` in a slot: the ring has ended.
    open: HashMap<u64, (AnswerSlot<Option<HomeVerdict>>, Wake)>,
    /// The newer generation first.
    announced: [HashMap<Vec<u8>, Announced>; 2],
    is_closed: bool,
}

impl Questions {
    fn announced(&mut self, mailbox: &[u8]) -> Option<&mut Announced> {
        self.announced.iter_mut().find_map(|it| it.get_mut(mailbox))
    }
}

impl Homes {
    /// Leaves a question for the ring. The slot gets `None` if the ring cannot take it.
    pub(super) fn ask_ring(
        &self,
        question: HomeQuestion,
        wake: &Wake,
    ) -> AnswerSlot<Option<HomeVerdict>> {
        let mut questions = self.questions.lock();
        if questions.is_closed || questions.open.len() >= MAX_OPEN {
            return Arc::new(None.into());
        }
        questions.last += 1;
        let (number, slot) = (questions.last, AnswerSlot::default());
        questions
            .open
            .insert(number, (Arc::clone(&slot), Arc::clone(wake)));
        questions.unsent.push((number, question));
        let is_first = questions.unsent.len() == 1;
        drop(questions);
        self.wake_ring
            .get()
            .filter(|_| is_first)
            .inspect(|wake| wake());
        slot
    }

    /// For the ring: the new questions, each with a number for [`Homes::decide`].
    pub fn take_questions(&self) -> Vec<(u64, HomeQuestion)> {
        std::mem::take(&mut self.questions.lock().unsent)
    }

    /// For the ring: the answer to a question.
    pub fn decide(&self, number: u64, verdict: HomeVerdict) {
        let open = self.questions.lock().open.remove(&number);
        if let Some((slot, wake)) = open {
            let _ = slot.set(Some(verdict));
            wake();
        }
    }

    /// For the ring, at its end: no question will be answered.
    pub fn close(&self) {
        let mut questions = self.questions.lock();
        questions.is_closed = true;
        let open = std::mem::take(&mut questions.open);
        drop(questions);
        for (slot, wake) in open.into_values() {
            let _ = slot.set(None);
            wake();
        }
    }

    /// For the ring: whether this proxy's aliases give the question's name another mailbox.
    pub fn has_other_mailbox(&self, question: &HomeQuestion) -> bool {
        question.name.as_ref().is_some_and(|asked| {
            *self.former_names().rules().resolve(asked.name.clone()) != *question.mailbox
        })
    }

    /// For the ring: whether this proxy's map gives another answer. If not, searches that have found another tag
    /// begin again. The caller looks for sessions afterwards, so either it sees a login or the login sees this.
    pub fn disputes(
        &self,
        question: &HomeQuestion,
        places_users: bool,
        snapshot: &Snapshot,
    ) -> bool {
        let own = match self.map() {
            // It serves nobody yet, and its answer may be outdated.
            Some(_) if snapshot.homes.awaits_records => None,
            Some(map) => map.home(&question.mailbox, snapshot).and_then(Result::ok),
            None => places_users.then(|| Some(Box::default())),
        };
        if question.is_from_map && own.is_some_and(|it| it.as_deref() != question.tag.as_deref()) {
            return true;
        }
        let is_open =
            |map: Arc<dyn super::UserMap>| map.is_in_open_dispute(&question.mailbox, snapshot);
        if question.is_from_map && self.map().is_some_and(is_open) {
            return true;
        }
        let (Some(tag), mut questions) = (&question.tag, self.questions.lock()) else {
            return false;
        };
        if questions
            .announced(&question.mailbox)
            .is_none_or(|it| it.tag != *tag)
        {
            let [newer, older] = &mut questions.announced;
            if newer.len() >= MAX_ANNOUNCED {
                *older = std::mem::take(newer);
            }
            let announced = Announced {
                tag: tag.clone(),
                number: self.announcements.fetch_add(1, Ordering::SeqCst) + 1,
                clear_until: Mono::default(),
            };
            newer.insert(question.mailbox.clone(), announced);
        }
        false
    }

    /// Whether another tag was announced for the user since `seen`, which is brought up to date.
    pub(super) fn is_superseded(&self, mailbox: &[u8], tag: &[u8], seen: &mut u64) -> bool {
        let before = std::mem::replace(seen, self.announcements.load(Ordering::SeqCst));
        before != *seen && {
            let mut questions = self.questions.lock();
            let announced = questions.announced(mailbox);
            announced.is_some_and(|it| it.number > before && it.tag != tag)
        }
    }

    /// Whether the ring has lately cleared the way for this tag.
    pub(super) fn is_clear(&self, mailbox: &[u8], tag: &[u8], now: Mono) -> bool {
        let mut questions = self.questions.lock();
        let announced = questions.announced(mailbox);
        announced.is_some_and(|it| it.tag == tag && now < it.clear_until)
    }

    pub(super) fn note_clear(&self, mailbox: &[u8], tag: &[u8], now: Mono) {
        let mut questions = self.questions.lock();
        if let Some(announced) = questions.announced(mailbox).filter(|it| it.tag == tag) {
            announced.clear_until = now.after(CLEAR_FOR);
        }
    }
}
