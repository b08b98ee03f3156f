//! Logins through the proxy, before and after the password.

use super::*;
use crate::DelayReason;
use homing_wire::identity::BackendId;

/// What becomes of a login that this backend has accepted.
fn claim(shard: &mut Shard, backend: BackendId, snapshot: &Snapshot) -> Verdict {
    let login = shard.login(Via::Proxy, USER, Wall(NOW), snapshot, || Ok(()));
    Verdict::of(login.decision, backend, snapshot)
}

#[test]
fn a_login_goes_where_its_user_is_and_waits_while_it_moves() {
    let snapshot = ring();
    let ip = |slot| snapshot.backend(slot).expect("a backend").id;
    let (hashed, other) = (snapshot.choose(USER).unwrap(), other_backend(&snapshot));
    assert_eq!(Home::of(None, USER, &snapshot), Home::At(ip(hashed)));
    assert_eq!(Home::of(None, key(2, 77), &snapshot), Home::Nowhere);
    let mut unknown = Shard::new(5);
    assert_eq!(claim(&mut unknown, ip(hashed), &snapshot), Verdict::Granted);

    let mut entry = Entry::new(USER, other, Wall(NOW));
    assert_eq!(Home::of(Some(&entry), USER, &snapshot), Home::At(ip(other)));
    let mut moved = shard_with(entry);
    let elsewhere = Verdict::Elsewhere(ip(other));
    assert_eq!(claim(&mut moved, ip(hashed), &snapshot), elsewhere);
    assert_eq!(claim(&mut moved, ip(other), &snapshot), Verdict::Granted);

    entry.set_killing(true);
    assert_eq!(
        Home::of(Some(&entry), USER, &snapshot),
        Home::Wait(DelayReason::Killing)
    );
    let mut moving = shard_with(entry);
    assert_eq!(claim(&mut moving, ip(other), &snapshot), Verdict::Moving);
}

#[test]
fn no_password_goes_to_a_backend_before_the_proxy_knows_where_its_user_lives() {
    let synced = ring();
    let told = Entry::new(USER, other_backend(&synced), Wall(NOW));
    let home = Home::At(synced.backend(told.backend()).unwrap().id);
    let mut saved = told;
    saved.set_remembered(true);
    let joining = Home::Wait(DelayReason::NotHandshaked);
    for (handshaked, asks, known, expected) in [
        (false, false, None, joining),
        (false, false, Some(told), joining),
        (false, true, None, joining),
        (false, true, Some(saved), joining),
        (false, true, Some(told), home),
        (true, false, None, Home::Wait(DelayReason::NotSynced)),
        (true, false, Some(saved), home),
    ] {
        let snapshot = Snapshot {
            handshaked,
            asks,
            synced: false,
            ..ring()
        };
        assert_eq!(Home::of(known.as_ref(), USER, &snapshot), expected);
    }
}
