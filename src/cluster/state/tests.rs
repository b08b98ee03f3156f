//! Files that were written by each release open whole.

use std::path::{Path, PathBuf};

use super::read;
use homing_core::Wall;
use homing_core::state::{Encoder, Placed, Saved};
use homing_wire::identity::BackendId;

fn golden(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../tests/golden/state")
        .join(name)
}

fn encode(saved: &Saved) -> Vec<u8> {
    let mut out = Vec::new();
    let mut encoder = Encoder::begin(&saved.head, &mut out);
    encoder.backends(&saved.backends, &mut out);
    encoder.gone(&saved.gone, &mut out);
    encoder.flushing(&saved.flushing, &mut out);
    encoder.drains(&saved.drains, &mut out);
    for (backend, users) in (0..).zip(&saved.users) {
        let mut placed: Vec<_> = users.iter().map(|&user| Placed { backend, user }).collect();
        encoder.users(&mut placed, &mut out);
    }
    encoder.end(&mut out);
    out
}

/// No stamps, and no list of the settings.
#[test]
fn the_file_of_the_first_release_opens_whole() {
    let saved = read(&golden("first-release.state")).unwrap();
    assert_eq!(saved.head.created, Wall(1_797_766_264));
    assert_eq!((saved.head.expire_secs, &saved.head.listed), (900, &None));
    assert!(saved.gone.is_empty() && saved.flushing.is_empty());
    let rows = saved.backends.iter().zip(&saved.users);
    let rows = rows.map(|(it, users)| (it.id, it.weight, it.down, users.len()));
    let wanted = [
        (1, 100, true, 1),
        (2, 30, false, 3),
        (3, 100, false, 0),
        (9, 70, false, 0),
    ];
    let wanted = wanted.map(|(n, weight, down, users)| ([10, 0, 0, n].into(), weight, down, users));
    assert_eq!(rows.collect::<Vec<(BackendId, _, _, _)>>(), wanted);
    assert_eq!(saved.backends[2].tag, b"east");
    assert_eq!(saved.backends[0].stamps.ordered, 1_797_766_261);
}

#[test]
fn a_file_with_stamps_opens_whole_and_is_written_as_it_was() {
    let file = golden("stamped.state");
    let saved = read(&file).unwrap();
    assert_eq!((saved.backends.len(), saved.user_count()), (2, 6));
    assert_eq!((saved.gone.len(), saved.flushing.len()), (2, 1));
    assert_eq!(saved.head.listed.as_ref().map(Vec::len), Some(1));
    assert_eq!(encode(&saved), std::fs::read(&file).unwrap());
}

#[test]
fn a_file_says_whether_clocks_differed() {
    let file = golden("clocks-differ.state");
    let saved = read(&file).unwrap();
    assert!(saved.head.clocks_differ);
    assert_eq!(encode(&saved), std::fs::read(&file).unwrap());
    assert!(!read(&golden("stamped.state")).unwrap().head.clocks_differ);
}

#[test]
fn a_file_names_the_other_proxy_of_two() {
    let file = golden("partner.state");
    let saved = read(&file).unwrap();
    let partner = saved.head.partner.map(|partner| partner.to_string());
    assert_eq!(partner.as_deref(), Some("10.1.0.3:9090"));
    assert_eq!(encode(&saved), std::fs::read(&file).unwrap());
}

#[test]
fn a_file_with_a_paced_drain_opens_whole() {
    let saved = read(&golden("paced-drain.state")).unwrap();
    let drains = saved.drains.iter();
    let drains = Vec::from_iter(drains.map(|it| (it.weight, it.rate, it.is_paced)));
    assert_eq!(drains, [(Some(70), 1, true)]);
    assert_eq!((saved.backends.len(), saved.user_count()), (2, 12));
}
