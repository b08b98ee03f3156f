//! What the ring did: the ring thread writes it, and operators' threads read it.

/// The record that all threads share.
pub type RingHistory = parking_lot::Mutex<homing_api::http::ring_record::RingRecord>;
