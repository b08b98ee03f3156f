//! What systemd and `/readyz` hear when logins are answered.

use std::rc::Rc;
use std::time::Duration;

use super::Shared;
use crate::systemd;
use crate::tasks::sleep;
use homing_admin::http_io::Phase;
use homing_core::placement_rules::RulesGate;
use homing_os::clock;

/// A ring that has not come together by then is no reason to fail a start, which systemd would after 90 s.
const LIMIT: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(10);

/// Tells systemd as soon as a login that comes now is answered now: a proxy that joins a ring knows no users
/// before its neighbours have told it of them, or can be asked.
pub(super) async fn tell(shared: Rc<Shared>) {
    let limit = clock::mono().after(clock::nanos(LIMIT));
    while !shared.answers() {
        if clock::mono() >= limit {
            tracing::info!("the ring is not complete yet: logins wait for it");
            break;
        }
        sleep(PAUSE).await;
    }
    // systemd takes the old process for the main one until its sessions are here.
    while shared.own.registry.predecessor.is_moving() && !shared.stop.get() {
        sleep(PAUSE).await;
    }
    // A process that stops, or makes way for another one, has nothing more to say.
    if shared.stop.get() {
        return;
    }
    if let Err(error) = systemd::notify("READY=1") {
        tracing::warn!("cannot tell systemd that we are ready: {error}");
    }
}

/// Has `/readyz` succeed as soon as a login waits neither for the ring, nor for its greeting, nor for an old process.
pub(super) async fn end_start(shared: Rc<Shared>) {
    let is_held = || shared.own.registry.are_logins_held() || shared.own.presence.holds_greetings();
    while !shared.stop.get() && (!shared.answers() || is_held()) {
        sleep(PAUSE).await;
    }
    shared.http.advance(Phase::Serving);
}

impl Shared {
    fn answers(&self) -> bool {
        let snapshot = self.lookups.user_table().snapshot();
        let is_in_ring = snapshot.handshaked || snapshot.asks;
        // A proxy that waits for other rules to end has started. `/readyz` fails meanwhile.
        self.stop.get() || is_in_ring && snapshot.rules_gate != RulesGate::Pending
    }
}
