use std::sync::Arc;

use parking_lot::Mutex;

use homing_core::homes::{HomeVerdict, HomesState, MapAgreement};
use homing_core::records::{RecordChange, RecordKind};
use homing_core::snapshot::{RingState, Snapshot};
use homing_core::snapshot_builder::SnapshotBuilder;
use homing_core::{Mono, UserHash, UserKey, Via};
use homing_kit::user_table::{room_for, snapshot_builder};
use homing_os::clock;
use homing_wire::ring::{HomeQuestion, Objection};

use super::HomeStatus::{At, Pending, Refused};
use super::{HomeRefusal, HomeSearch, HomeStatus, MapResult, UserMap};
use crate::UserTable;

const HASH: UserHash = UserHash(7);

/// A socketmap that answers at once, with one tag for everybody.
struct OneTag(Mutex<&'static str>);

impl UserMap for OneTag {
    fn digest(&self) -> u64 {
        1
    }

    fn look_up(&self, _: &[u8]) -> Option<MapResult> {
        None
    }

    fn ask(&self, _: &[u8], done: Box<dyn FnOnce(MapResult) + Send>) {
        let tag = *self.0.lock();
        done(Ok((!tag.is_empty()).then(|| tag.as_bytes().into())));
    }
}

struct Proxy {
    builder: SnapshotBuilder,
    table: UserTable,
    map: Arc<OneTag>,
    maps: MapAgreement,
}

impl Proxy {
    fn new() -> Proxy {
        let mut builder =
            snapshot_builder(&[([10, 0, 0, 1].into(), "old"), ([10, 0, 0, 2].into(), "new")]);
        let snapshot = Arc::new(builder.snapshot(RingState::alone()));
        let table = UserTable::new(snapshot, room_for(10), 1).unwrap();
        let map = Arc::new(OneTag(Mutex::new("old")));
        table.homes.set_map(Some(map.clone()));
        let maps = MapAgreement::Agree;
        Proxy {
            builder,
            table,
            map,
            maps,
        }
    }

    fn poll<'a>(&mut self, search: &'a mut HomeSearch) -> HomeStatus<'a> {
        let snapshot = Snapshot {
            homes: HomesState {
                maps: self.maps,
                digest: 1,
                ..HomesState::default()
            },
            ..self.builder.snapshot(RingState::alone())
        };
        search.poll(&self.table, &snapshot, Mono(1))
    }

    fn enter(&self, tag: &str) {
        let snapshot = self.table.snapshot();
        let tag = snapshot.tag(tag.as_bytes()).unwrap();
        let key = UserKey { tag, hash: HASH };
        self.table
            .login(Via::Proxy, key, clock::wall(), Mono(1), &snapshot);
    }

    /// Answers the one question as the ring does, and returns its tag.
    fn answer(&self, verdict: HomeVerdict) -> Option<String> {
        let [(number, question)] = &self.table.homes.take_questions()[..] else {
            panic!("there is not one question");
        };
        assert!(
            !self
                .table
                .homes
                .disputes(question, true, &self.table.snapshot())
        );
        self.table.homes.decide(*number, verdict);
        question
            .tag
            .clone()
            .map(|it| String::from_utf8(it).unwrap())
    }

    fn suspend(&mut self, text: Option<&str>) {
        let change = RecordChange {
            kind: RecordKind::Suspension,
            key: b"ann".to_vec(),
            text: text.map(str::to_owned),
        };
        let records = self.builder.change_records();
        records.take(&records.line_of(&change, clock::wall()).unwrap());
    }
}

fn search(mailbox: &str, given: &str) -> HomeSearch {
    HomeSearch::new(
        homing_mail::name::MailboxName::normalised(mailbox),
        HASH,
        given.as_bytes(),
        Arc::new(|| ()),
    )
}

#[test]
fn a_changed_home_waits_for_the_ring_once() {
    let (mut proxy, mut ann) = (Proxy::new(), search("ann", ""));
    proxy.enter("old");
    assert_eq!(proxy.poll(&mut search("ann", "")), At(b"old"));
    *proxy.map.0.lock() = "new";
    for verdict in [HomeVerdict::AskAgain, HomeVerdict::Clear] {
        assert_eq!(
            [
                proxy.poll(&mut ann) == Pending,
                proxy.poll(&mut ann) == Pending
            ],
            [true; 2]
        );
        assert_eq!(proxy.answer(verdict).as_deref(), Some("new"));
    }
    assert_eq!(proxy.poll(&mut ann), At(b"new"));
    assert_eq!(proxy.poll(&mut search("ann", "")), At(b"new"));
    assert_eq!(proxy.poll(&mut search("same hash", "")), Pending);
}

#[test]
fn a_slow_login_does_not_begin_at_the_old_tag() {
    let announce = |proxy: &mut Proxy| {
        let question = HomeQuestion {
            mailbox: b"ann".to_vec(),
            tag: Some(b"new".to_vec()),
            is_from_map: true,
            name: None,
            objection: Objection::None,
        };
        assert!(
            !proxy
                .table
                .homes
                .disputes(&question, true, &proxy.table.snapshot())
        );
    };
    let migrate = |proxy: &mut Proxy| {
        [Some("why"), None]
            .into_iter()
            .for_each(|it| proxy.suspend(it))
    };
    let reload = |proxy: &mut Proxy| proxy.table.homes.set_map(proxy.table.homes.map());
    let signs: [fn(&mut Proxy); 4] = [announce, migrate, reload, |proxy| proxy.enter("new")];
    for (number, sign) in signs.into_iter().enumerate() {
        let (mut proxy, mut ann) = (Proxy::new(), search("ann", ""));
        assert_eq!(proxy.poll(&mut ann), At(b"old"));
        *proxy.map.0.lock() = "new";
        sign(&mut proxy);
        assert_eq!(proxy.poll(&mut ann), At(b"new"), "sign {number}");
    }
}

#[test]
fn while_maps_differ_only_the_ring_says_that_a_user_has_no_home() {
    let mut proxy = Proxy::new();
    *proxy.map.0.lock() = "";
    assert_eq!(
        proxy.poll(&mut search("ann", "")),
        Refused(HomeRefusal::NoHome)
    );
    proxy.maps = MapAgreement::Unknown;
    assert_eq!(proxy.poll(&mut search("ann", "old")), At(b"old"));
    for (verdict, refusal) in [
        (HomeVerdict::Disputed, HomeRefusal::Disputed),
        (HomeVerdict::Clear, HomeRefusal::NoHome),
    ] {
        let mut ann = search("ann", "");
        assert_eq!(proxy.poll(&mut ann), Pending);
        assert_eq!(proxy.answer(verdict), None);
        assert_eq!(proxy.poll(&mut ann), Refused(refusal));
    }
    let mut ann = search("ann", "");
    assert_eq!(proxy.poll(&mut ann), Pending);
    proxy.table.homes.close();
    assert!(matches!(
        proxy.poll(&mut ann),
        Refused(HomeRefusal::MapFailed(_))
    ));
}

#[test]
fn a_suspension_is_by_the_full_name_and_also_stops_a_tag_from_auth() {
    let mut proxy = Proxy::new();
    proxy.suspend(Some("why"));
    assert_eq!(
        proxy.poll(&mut search("ann", "new")),
        Refused(HomeRefusal::Suspended)
    );
    assert_eq!(proxy.poll(&mut search("same hash", "")), At(b"old"));
}

#[test]
fn a_login_waits_through_the_suspension_of_a_migration_and_finds_the_recorded_home() {
    let (mut proxy, mut ann) = (Proxy::new(), search("ann", ""));
    proxy.suspend(Some("migration from old to new, process 812 on admin1"));
    assert_eq!(proxy.poll(&mut ann), Pending);
    let records = proxy.builder.change_home_records();
    records.take(
        &records
            .line_of(b"ann", Some(b"new"), clock::wall())
            .unwrap(),
    );
    assert_eq!(proxy.poll(&mut ann), Pending);
    proxy.suspend(None);
    assert_eq!(proxy.poll(&mut ann), At(b"new"));
    assert_eq!(proxy.poll(&mut search("ANN", "")), At(b"new"));
    assert_eq!(proxy.poll(&mut search("ann", "old")), At(b"old"));
}

#[test]
fn the_wait_for_a_migration_has_a_limit() {
    let (mut proxy, mut ann) = (Proxy::new(), search("ann", ""));
    proxy.suspend(Some("migration from old to new, process 812 on admin1"));
    assert_eq!(proxy.poll(&mut ann), Pending);
    let snapshot = proxy.builder.snapshot(RingState::alone());
    let late = ann.poll(
        &proxy.table,
        &snapshot,
        Mono(1).after(super::MIGRATION_WAIT),
    );
    assert_eq!(late, Refused(HomeRefusal::Suspended));
    proxy.suspend(Some(
        "failed migration from old to new, process 812 on admin1",
    ));
    assert_eq!(
        proxy.poll(&mut search("ann", "")),
        Refused(HomeRefusal::Suspended)
    );
}
