//! The control of the judge. If it passes a tier that lacks a guard, the other tests prove nothing.

use super::rig::{BACKENDS, Rig, Spec};
use crate::interop::chaos::network::address;

#[test]
fn the_judge_reports_a_user_on_two_backends_if_a_move_ends_no_session() {
    let rig = Rig::start(Spec {
        lacks_guard: true,
        ..Spec::FENCED
    });
    let old = BACKENDS[0];
    let (mut forgotten, login) = rig.log_in_at(2, old, "ann");
    assert!(!rig.judge.is_anybody_split());
    rig.judge.assert_nothing_late();
    rig.command(0, &format!("down {}", address(old)));
    rig.command(0, &format!("flush {}", address(old)));
    let (_moved, later) = rig.log_in(0, &login.user);
    assert!(rig.judge.is_anybody_split());
    forgotten.ask("NOOP").unwrap();
    let expected = format!("NOOP of {} reached host {old}", login.user);
    let other = format!("after a login at host {}", later.backend);
    let late = rig.judge.late();
    assert!(
        late.iter()
            .any(|line| line.starts_with(&expected) && line.contains(&other)),
        "{late:#?}"
    );
}
