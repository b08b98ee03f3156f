//! What the ring did ([`homing_api::http::ring_record`]): the ring thread writes it, anyone who asks reads it.

use parking_lot::Mutex;

use homing_api::http::events;
use homing_api::http::ring_record::{Counts, RingRecord};
use homing_api::last_order::LastOrders;
use homing_core::ring::{Event, Kick, Level};
use homing_core::{Mono, Wall};

/// The record that all threads share, with the methods of [`RingRecord`].
#[derive(Debug, Default)]
pub struct RingHistory(Mutex<RingRecord>);

#[expect(missing_docs, reason = "those of RingRecord are described there")]
impl RingHistory {
    pub fn kicked(&self, kick: &Kick, wall: Wall) {
        self.0.lock().kicked(kick, wall);
    }

    pub fn flushed(&self) {
        self.0.lock().flushed();
    }

    pub fn not_ended(&self, more: u64, why: String) {
        self.0.lock().not_ended(more, why);
    }

    pub fn unended(&self) -> (u64, String) {
        self.0.lock().unended()
    }

    pub fn ordered(&self, text: &str, wall: Wall, mono: Mono) {
        self.0.lock().ordered(text, wall, mono);
    }

    pub fn orders(&self) -> LastOrders {
        self.0.lock().orders()
    }

    pub fn happened(&self, event: &Event, wall: Wall, mono: Mono) {
        self.0.lock().happened(event, wall, mono);
    }

    pub fn say(&self, level: Level, cause: &'static str, text: &str, wall: Wall, mono: Mono) {
        self.0.lock().say(level, cause, text, wall, mono);
    }

    pub fn add(
        &self,
        wall: Wall,
        mono: Mono,
        level: &'static str,
        cause: &'static str,
        text: String,
    ) {
        self.0.lock().add(wall, mono, level, cause, text);
    }

    pub fn counts(&self) -> Counts {
        self.0.lock().counts()
    }

    pub fn events(&self, after: u64) -> (Vec<events::Event>, u64) {
        self.0.lock().events(after)
    }
}
