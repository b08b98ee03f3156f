//! What the ring thread passes to other threads.

use super::*;

#[test]
fn kicks_and_flush_scripts_are_answered_while_nothing_can_carry_them_out() {
    let mut rig = Rig::new();
    rig.output(Output::Kick(Kick::Moved(user(7))));
    assert!(rig.has_recorded(&Recorded::Kicked(user(7))));
    assert!(!rig.has_recorded(&Recorded::KickOver));
    rig.output(Output::Kick(Kick::User(b"joe".to_vec())));
    assert!(rig.has_recorded(&Recorded::KickOver));
    rig.output(Output::AbortKick(user(7)));
    rig.output(Output::Flush(Flush {
        key: user(8),
        old: OWN.parse().unwrap(),
        old_down: false,
        old_weight: 100,
        new: OWN.parse().unwrap(),
        new_name: None,
    }));
    assert!(rig.has_recorded(&Recorded::Flushed(user(8), FlushResult::Failed)));
}

#[test]
fn operators_are_replied_to_by_their_tickets() {
    let mut rig = Rig::new();
    let request = Request::Command(TierCommand::KickUser(b"joe".to_vec()));
    let (first, second) = (Ticket(1), Ticket(2));
    rig.mailbox.send(Message::Request(first, request.clone()));
    rig.until_recorded(&Recorded::Asked(first, request));
    rig.mailbox.send(Message::Report(second));
    rig.quiet();
    assert!(is_readable(&rig.replies));
    // Commands are not overtaken, but lists wait for nobody.
    let listed = (second, Reply::Report(vec![row()]));
    assert_eq!(rig.replies.take(), [listed]);
    assert!(!is_readable(&rig.replies));
    rig.output(Output::Answer(first, Answer::Done));
    let done = (first, Reply::Answer(Answer::Done));
    assert_eq!(rig.replies.take(), [done]);
}

#[test]
fn news_go_to_the_cores_where_somebody_waits_and_snapshots_to_all() {
    let mut rig = Rig::new();
    rig.io
        .machine
        .outputs
        .extend([Output::Wake(user(1)), Output::Wake(user(2))]);
    rig.cores.waits_of(1).set(true);
    rig.poke();
    assert!(rig.cores.mailbox_of(0).take().is_empty());
    match &rig.cores.mailbox_of(1).take()[..] {
        [News::Woken(users)] => assert_eq!(**users, [user(1), user(2)]),
        _ => panic!("one message for both"),
    }
    rig.io.machine.published = true;
    rig.poke();
    for core in 0..2 {
        assert!(is_readable(rig.cores.mailbox_of(core)));
    }
}
