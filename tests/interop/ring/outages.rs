//! A member goes and comes back while users log in all the time.

use std::net::TcpListener;
use std::thread;
use std::time::Duration;

use crate::interop::ring::rig::{Change, Ring, RingSpec, backend};
use homing_kit::e2e::{Heartbeat, PATIENCE, now, wait_until};

for_each_ring!(
    a_killed_member_comes_back_under_load,
    super::killed,
    [hdd "HDD", hhd "HHD", hhh "HHH"]
);
for_each_ring!(
    a_stopped_member_comes_back_under_load,
    super::stopped,
    [hdd "HDD", hhd "HHD", hhh "HHH"]
);
for_each_ring!(
    a_silent_member_is_left_out_and_comes_back,
    super::silent,
    [hdd "HDD", hhd "HHD", hhh "HHH"]
);

// Dovecot's directors have nothing like it.
for_each_ring!(
    a_homing_is_upgraded_under_load,
    super::upgraded,
    [hd "HD", hdh "HDH", hhh "HHH"]
);

// Dovecot's 30 and 60 s are not Homing's, so it is no control.
for_each_ring!(
    a_homing_dials_a_homing_again_within_seconds,
    super::dialled_again,
    [hhd "HHD", hdh "HDH"]
);
for_each_ring!(
    a_member_that_has_had_many_rounds_starts_again,
    super::many_rounds,
    [hdd "HDD", hhd "HHD", hhh "HHH"]
);

// Dovecot's directors keep nothing.
for_each_ring!(
    after_a_power_cut_of_all_everybody_is_where_they_were,
    super::power_cut,
    [hhh "HHH"]
);

const USERS: usize = 300;
/// Changes of backends, each a round of the ring, in a few seconds. A process that starts again then may
/// begin with a lower number of SYNC than the one before had.
const ROUNDS: u32 = 100;
/// Less than the time for which a lower number is taken for old news.
const STARTED_AGAIN: Duration = Duration::from_secs(20);
/// Attempts to reach one that is gone, which have pauses of up to five seconds.
const TRIES: usize = 5;
/// Some logins in each state.
const A_WHILE: Duration = Duration::from_secs(1);

fn killed(members: &'static str) {
    away_and_back(members, Ring::kill);
}

fn stopped(members: &'static str) {
    away_and_back(members, Ring::stop);
}

fn away_and_back(members: &'static str, end: impl Fn(&mut Ring, usize)) {
    let mut ring = Ring::start_skewed(RingSpec::of(members), USERS);
    let load = ring.load();
    for number in 0..members.len() {
        thread::sleep(A_WHILE);
        end(&mut ring, number);
        ring.agree();
        ring.start_member(number);
        ring.whole_again(&[]);
    }
    let tally = load.finish();
    assert!(tally.elsewhere > 0, "nobody has missed a member: {tally:?}");
    ring.check_logs(&[]);
}

/// The logins of an upgraded Homing go on, in the place that it had in the ring.
fn upgraded(members: &'static str) {
    let mut ring = Ring::start_skewed(RingSpec::of(members), USERS);
    let load = ring.load();
    for _ in 0..2 {
        for (number, _) in members.match_indices('H') {
            thread::sleep(A_WHILE);
            ring.upgrade(number);
            ring.whole_again(&[]);
        }
    }
    let tally = load.finish();
    assert_eq!(tally.elsewhere, 0, "somebody was away: {tally:?}");
    eprintln!(
        "{members}: {} logins, the slowest took {:?}",
        tally.logins, tally.slowest
    );
    ring.check_logs(&[]);
}

/// Nothing tells the others that it is away but its silence.
fn silent(members: &'static str) {
    let spec = RingSpec {
        ping_idle: 4,
        ..RingSpec::of(members)
    };
    let mut ring = Ring::start_skewed(spec, USERS);
    // Each takes its time: nobody is asked for a sign of life before 15 s have passed.
    for number in [0, members.len() - 1] {
        ring.pause(number);
        // Users may be sent on meanwhile; new ones wait until the ring is closed without it.
        ring.agree();
        ring.resume(number);
        ring.whole_again(&["this process stalled"]);
    }
    ring.check_logs(&[]);
}

/// A Homing dials the Homing that is gone, and a Dovecot is beside both.
fn dialled_again(members: &'static str) {
    let mut ring = Ring::start_skewed(RingSpec::of(members), USERS);
    let (gone, dials) = if members == "HHD" { (1, 0) } else { (0, 2) };
    let [place, from] = [gone, dials].map(|number| ring.addresses()[number]);
    ring.kill(gone);
    // Somebody else is there, and hangs up. A program that another test starts may have the old listener for a moment.
    let mut listener = None;
    wait_until("the director's place is free", PATIENCE, || {
        listener = TcpListener::bind((place, 9090)).ok();
        listener.is_some()
    });
    let listener = listener.expect("it was free");
    listener.set_nonblocking(true).expect("a socket");
    let mut tries = 0;
    // With pauses of half a minute there would be three of them in the time that is waited.
    wait_until("it is tried again and again", PATIENCE, || {
        while let Ok((_, peer)) = listener.accept() {
            tries += usize::from(peer.ip() == from);
        }
        tries >= TRIES
    });
    drop(listener);
    ring.start_member(gone);
    ring.agree();
    ring.check_logs(&[]);
}

fn many_rounds(members: &'static str) {
    let mut ring = Ring::start(RingSpec::of(members));
    for _ in 0..2 {
        for number in 1..=4 {
            let weights: Vec<u32> = (1..=ROUNDS / 4).collect();
            ring.change_in_a_row(0, backend(number), &weights);
        }
        ring.kill(0);
        let heartbeat = Heartbeat::start();
        let began = now();
        ring.start_member(0);
        ring.settle();
        heartbeat.in_time("coming back", began.elapsed(), STARTED_AGAIN);
        ring.whole_again(&[]);
    }
}

/// Backends and users are not as the settings and the hash ring would have them, and no member is left to ask.
fn power_cut(members: &'static str) {
    let spec = RingSpec {
        state: true,
        ..RingSpec::of(members)
    };
    let mut ring = Ring::start_skewed(spec, USERS);
    ring.change(Change::Update(backend(1), 50));
    ring.change(Change::Remove(backend(6)));
    ring.agree();
    ring.wait_saved();
    ring.cut_power();
    ring.start_all();
    ring.whole_again(&[]);
}
