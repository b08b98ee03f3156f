//! Users are told about together.

use super::scripted::{Scripted, Setup, between, from};
use super::*;
use homing_wire::ring::RingLevel;

/// Logins at a node, of which the ring hears at once.
fn login_all(world: &mut World, node: usize, hashes: &[u32]) {
    let now = world.now();
    let Node { ring, users, .. } = &mut world.nodes[node];
    let snapshot = Arc::clone(ring.snapshot());
    let mut noted = Vec::new();
    for key in hashes.iter().map(|&hash| key(hash)) {
        let shard = &mut users.shards[shard_of(key.hash)];
        let login = shard.login(Via::Proxy, key, now.wall, &snapshot, || Ok(()));
        assert_eq!(login.note, Note::Announce);
        noted.push(key);
    }
    world.lines.clear();
    world.input(node, Input::Notes(&noted));
    world.settle();
}

fn words<'a>(world: &'a World, word: &'a str) -> impl Iterator<Item = &'a str> {
    let lines = world.lines.iter().map(|(_, _, line)| &**line);
    lines.filter(move |line| line.split('\t').next() == Some(word))
}

#[test]
fn many_users_take_few_lines_and_reach_everybody() {
    let hashes: Vec<u32> = (1..=500).map(|n| n * 8_000_011).collect();
    let mut bytes = Vec::new();
    for plain in [true, false] {
        let mut world = World::new(4, 3);
        world.plain = plain;
        for node in 0..4 {
            world.start(node);
        }
        world.pass(30);
        login_all(&mut world, 0, &hashes);
        for &hash in &hashes {
            let home = world.home(0, hash);
            assert!(home.is_some());
            for node in 1..4 {
                assert_eq!(world.home(node, hash), home, "user {hash} at {node}");
            }
        }
        let (wanted, other) = match plain {
            true => ("USER", "USERS"),
            false => ("USERS", "USER"),
        };
        assert_eq!(words(&world, other).count(), 0);
        let lines: Vec<&str> = words(&world, wanted).collect();
        bytes.push(lines.iter().map(|line| line.len()).sum::<usize>());
        if !plain {
            // 500 users are told four at a time of 128, each for three backends, to and fro in a ring of four.
            assert!(lines.len() <= 4 * 3 * 6, "{} lines", lines.len());
        }
    }
    assert!(bytes[1] * 3 < bytes[0], "{bytes:?}");
}

#[test]
fn who_does_not_know_the_form_gets_lines_of_one_user() {
    let (mut s, left, right) = between();
    let mut hashes = 100..;
    for (level, wanted) in [(RingLevel::Dovecot, 20), (RingLevel::OWN, 1)] {
        s.ring.tier.mesh.connection_mut(right).pretend_level(level);
        let lines: Vec<String> = { &mut hashes }.take(20).map(|n| s.user(n, 1, 0)).collect();
        let read: Vec<&str> = lines.iter().map(String::as_str).collect();
        s.batch(left, &read);
        let told = s.sent(right);
        assert_eq!(told.len(), wanted, "{level:?}: {told:?}");
        if level == RingLevel::Dovecot {
            assert_eq!(told, lines);
        }
        assert!(s.sent(left).is_empty(), "it has said so itself");
    }
}

#[test]
fn nothing_overtakes_what_is_told_of_users() {
    let (mut s, left, right) = between();
    s.ring
        .tier
        .mesh
        .connection_mut(right)
        .pretend_level(RingLevel::OWN);
    let (first, last) = (s.user(1, 1, 0), s.user(2, 2, 0));
    let kick = from("USER-KICK", 31, 1, "a");
    s.batch(left, &[&first, &kick, &last, "NONSENSE"]);
    let told = s.sent(right);
    let words = told.iter().map(|line| line.split('\t').next().unwrap());
    let words: Vec<&str> = words.take(3).collect();
    assert_eq!(words, ["USERS", "USER-KICK", "USERS"]);
    assert!(told[0].contains("10.0.0.1") && told[2].contains("10.0.0.2"));
}

#[test]
fn lines_of_many_users_are_checked() {
    let (mut s, left, right) = between();
    let users = |s: &mut Scripted, packed: &str| {
        let line = format!("USERS\t10.0.0.1\t{}\t{packed}", s.clock());
        s.say(left, &line);
    };
    users(&mut s, "\"!!!!!!$!!!!!!");
    assert!(s.known(1).is_some() && s.known(3).is_some());
    assert_eq!(s.sent(right).len(), 2, "they are passed on");
    users(&mut s, "\"!!!!!!$!!!!!!");
    assert!(s.sent(right).is_empty(), "they are known");
    s.say(left, &format!("USERS\t10.9.9.9\t{}\t\"!!!!!!", s.clock()));
    assert!(!s.is_closed(left), "a backend that is not known here");
    users(&mut s, "\"!!!!!!$!!!!!");
    assert!(s.is_closed(left) && s.garbage(31));
}

/// What a proxy hears for the second time it knows, unless users were changed in between: then it looks.
#[test]
fn what_is_repeated_is_looked_at_again_after_a_change() {
    let (mut s, left, right) = between();
    let line = s.user(1, 1, 0);
    s.say(left, &line);
    assert_eq!(s.sent(right).len(), 1);
    s.say(right, &line);
    assert!(s.sent(left).is_empty(), "both have said it");
    // It is being confirmed, which the same line ends.
    s.say(right, &from("USER-WEAK", 33, 1, "1\t10.0.0.1"));
    let recent = s.known(1);
    assert_eq!(
        recent.map(|(_, _, weak)| weak),
        Some(false),
        "it was here a moment ago"
    );
    s.forget_written();
    // It is moving: the old line is older than that, and changes nothing; nobody is told about it.
    s.say(left, &from("USER-MOVE", 31, 1, "1\t10.0.0.2"));
    s.forget_written();
    s.say(right, &line);
    assert_eq!(
        s.known(1).map(|(backend, ..)| backend.to_string()),
        Some("10.0.0.2".into())
    );
    assert!(s.sent(left).is_empty());
    // Its backend goes and comes back: the user is unknown, and the same line is news.
    s.say(left, &from("HOST-REMOVE", 31, 2, "10.0.0.2"));
    s.say(left, &from("HOST", 31, 3, "10.0.0.2\t100"));
    assert!(s.known(1).is_none());
    s.forget_written();
    s.say(right, &line);
    assert!(s.known(1).is_some());
    let told = s.sent(left);
    assert_eq!(told, [line], "it is passed on again");
}

/// Lines about one user are followed together, whatever their form.
#[test]
fn of_lines_about_one_user_the_last_counts() {
    let (mut s, left, right) = between();
    let clock = s.clock();
    let many = format!("USERS\t10.0.0.1\t{}\t\"!!!!!!#!!!!!!", clock - 2);
    let (two, three) = (s.user(2, 1, 1), s.user(1, 1, 0));
    s.batch(left, &[&many, &two, &three]);
    for hash in [1, 2] {
        let age = u64::from(hash - 1);
        assert_eq!(s.known(hash), Some((backend(1), age, false)));
    }
    assert!(s.sent(left).is_empty() && s.sent(right).len() == 4);
    // What comes behind a line of another kind finds them followed.
    let kick = from("USER-KICK-HASH", 31, 1, "3\t0.0.0.0");
    s.batch(left, &[&s.user(3, 1, 0), &kick, "NONSENSE"]);
    assert!(s.known(3).is_some() && s.is_closed(left));
}

#[test]
fn lookups_wait_for_the_ring_while_it_is_not_whole_and_users_are_confirmed_or_moved() {
    let (mut s, left, _) = between();
    assert!(!s.ring.is_awaited());
    let line = s.user(1, 1, 40);
    s.say(left, &line);
    s.say(left, &from("USER-WEAK", 31, 1, "1\t10.0.0.1"));
    assert!(s.ring.is_awaited());
    s.pass(2);
    s.input(Input::Tick);
    assert!(!s.ring.is_awaited(), "the line is lost, or on a slow way");
    s.say(left, &from("USER-MOVE", 31, 2, "1\t10.0.0.2"));
    assert!(s.ring.is_awaited());
    let (mut s, left, _) = between();
    s.lost(left);
    assert!(!s.synced() && s.ring.is_awaited());
}

/// Each of them has new hash rings made, unless they are looked at together.
#[test]
fn commands_that_come_together_are_shown_and_told_together() {
    let weights: Vec<_> = (1..=2)
        .map(|n| {
            let command = TierCommand::UpdateBackend {
                backend: backend(n),
                tag: None,
                weight: Some(7),
            };
            (Ticket(n.into()), Request::Command(command))
        })
        .collect();
    let done = [(1, Answer::Done), (2, Answer::Done)];
    let mut alone = Scripted::started(&Setup {
        proxies: vec![32],
        ..Setup::default()
    });
    let before = alone.ring.snapshot().generation;
    alone.input(Input::Requests(&weights));
    assert_eq!(alone.answered_to(), done);
    assert_eq!(alone.ring.snapshot().generation, before + 1);

    let (mut s, left, right) = between();
    s.forget_written();
    s.input(Input::Requests(&weights));
    let told = s.read(right);
    let count = |word: &str| told.iter().filter(|line| line.starts_with(word)).count();
    assert_eq!((count("HOST\t"), count("SYNC\t")), (2, 1), "{told:?}");
    s.say(left, told.last().expect("a SYNC"));
    assert_eq!(s.answered_to(), done);
}
