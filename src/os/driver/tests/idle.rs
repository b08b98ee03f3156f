//! A thread that has slept for a while.

use std::thread;

use super::*;

/// Longer than a thread lingers in its ring.
const PAUSE: Duration = Duration::from_millis(20);
const LONGEST: Duration = Duration::from_mins(1);

/// The next event, without the short waits that would hide a missed wake-up.
fn after_long_waits(rig: &mut Rig) -> Event {
    let began = clock::mono();
    let event = (0..100).find_map(|_| {
        rig.io.wait(LONGEST).unwrap();
        rig.io.next()
    });
    let waited = clock::mono().duration_since(began);
    assert!(waited < LONGEST, "{}: it was not woken", rig.name);
    event.expect(rig.name)
}

#[test]
fn a_line_and_a_wake_up_each_end_the_sleep() {
    both(|mut rig| {
        let (sock, mut peer) = rig.pair(1);
        let waker = rig.wake.as_fd().try_clone_to_owned().unwrap();
        let mut waker = std::fs::File::from(waker);
        // Some lines come just when the thread goes to sleep.
        for pause in (0..12).map(|turn| PAUSE * turn / 32).chain([PAUSE]) {
            rig.read(sock);
            thread::scope(|scope| {
                scope.spawn(|| {
                    thread::sleep(pause);
                    peer.write_all(b"a NOOP\r\n").unwrap();
                });
                assert!(matches!(after_long_waits(&mut rig), Event::Received(1)));
            });
            thread::scope(|scope| {
                scope.spawn(|| {
                    thread::sleep(pause);
                    waker.write_all(&1u64.to_ne_bytes()).unwrap();
                });
                assert!(matches!(after_long_waits(&mut rig), Event::Woken));
            });
            rig.wake.clear();
        }
    });
}
