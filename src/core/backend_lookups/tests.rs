use super::*;

fn name(text: &str) -> DnsName {
    text.parse().unwrap()
}

fn id(text: &str) -> BackendId {
    BackendId::of_name(&name(text))
}

fn at(millis: u64) -> Mono {
    Mono(0) + Duration::from_millis(millis)
}

fn list(named: &[&str]) -> BackendList {
    BackendList {
        is_synced: true,
        named: named.iter().copied().map(name).collect(),
        removed: BTreeSet::new(),
    }
}

fn with_service(list: BackendList) -> BackendLookups {
    let mut lookups = BackendLookups::default();
    lookups.add_service(name("_imap.test"), b"east".to_vec());
    lookups.follow(list);
    lookups
}

/// Gives the SRV set these targets. Returns those that the ring is asked to add.
fn answer(lookups: &mut BackendLookups, targets: &[&str]) -> Vec<String> {
    let found = Found::Targets(targets.iter().copied().map(name).collect());
    lookups.ended(
        &Query::Targets(name("_imap.test")),
        Ok::<_, &str>(found),
        at(0),
    );
    let added = |step| match step {
        Step::Ask(Request::Command(TierCommand::Discover { names, tag })) => {
            assert_eq!(tag, b"east");
            names
        }
        Step::Ask(other) => panic!("{other:?}"),
        Step::Say(..) | Step::SayOfBackend(..) => Vec::new(),
    };
    let steps = lookups.take_steps().into_iter();
    steps.flat_map(added).map(String::from).collect()
}

#[test]
fn a_name_is_looked_up_at_intervals_and_sooner_after_a_failed_connection() {
    let mut lookups = BackendLookups::default();
    lookups.follow(list(&["a"]));
    let query = lookups.begin(at(0)).unwrap();
    assert_eq!(lookups.begin(at(9000)), None, "it is still running");
    lookups.ended(&query, Err("timeout"), at(9000));
    assert_eq!(lookups.begin(at(10_999)), None);
    assert_eq!(lookups.begin(at(11_000)).as_ref(), Some(&query));
    lookups.ended(&query, Err("timeout"), at(11_000));
    lookups.connections_failed(&[id("a")].into());
    assert_eq!(lookups.begin(at(11_499)), None);
    assert_eq!(lookups.begin(at(11_500)), Some(query));
    assert_eq!(lookups.take_steps().len(), 1, "one line for both failures");
}

#[test]
fn a_set_is_looked_up_at_once_when_a_ring_without_backends_is_synced() {
    let mut lookups = with_service(BackendList::default());
    assert!(answer(&mut lookups, &["a"]).is_empty());
    assert_eq!(lookups.begin(at(1)), None);
    lookups.follow(list(&[]));
    let query = Query::Targets(name("_imap.test"));
    assert_eq!(lookups.begin(at(1)), Some(query));
}

#[test]
fn only_new_targets_are_added_and_only_in_a_synced_ring() {
    let mut known = list(&["a"]);
    known.removed.insert(id("b"));
    let mut lookups = with_service(known.clone());
    assert_eq!(answer(&mut lookups, &["a", "b", "c"]), ["c"]);
    assert!(answer(&mut lookups, &[]).is_empty());
    known.is_synced = false;
    lookups.follow(known);
    assert!(answer(&mut lookups, &["c"]).is_empty());
}

#[test]
fn a_target_is_added_only_when_it_is_trusted() {
    let mut lookups = with_service(list(&["a"]));
    let untried = BTreeMap::from([(name("b"), Distrust::Untried)]);
    lookups.set_untrusted(&name("_imap.test"), untried);
    assert!(lookups.take_steps().is_empty());
    assert!(answer(&mut lookups, &["a", "b"]).is_empty());
    let cause = Distrust::Proven("its key is not pinned".to_owned());
    let untrusted = || BTreeMap::from([(name("b"), cause.clone())]);
    lookups.set_untrusted(&name("_imap.test"), untrusted());
    lookups.set_untrusted(&name("_imap.test"), untrusted());
    assert_eq!(lookups.take_steps().len(), 1, "one line for both");
    assert_eq!(answer(&mut lookups, &["a", "b", "c"]), ["c"]);
    lookups.set_untrusted(&name("_imap.test"), BTreeMap::new());
    assert_eq!(answer(&mut lookups, &["a", "b"]), ["b"]);
}

#[test]
fn targets_do_not_fill_the_list() {
    let many = Vec::from_iter((1..MAX_NAMED).map(|number| format!("old-{number}")));
    let mut lookups = with_service(list(&Vec::from_iter(many.iter().map(String::as_str))));
    assert_eq!(answer(&mut lookups, &["a", "b"]), ["a"]);
}

#[test]
fn only_an_answer_says_that_a_backend_is_missing() {
    let mut lookups = with_service(list(&["a", "b", "c"]));
    answer(&mut lookups, &["a", "b"]);
    let query = Query::Addresses(name("c"));
    lookups.ended(&query, Err("timeout"), at(0));
    assert_eq!(lookups.missing(), [].into());
    answer(&mut lookups, &["a"]);
    assert_eq!(lookups.missing(), [].into(), "one answer may be truncated");
    answer(&mut lookups, &["a"]);
    assert_eq!(lookups.missing(), [id("b")].into());
    answer(&mut lookups, &["a", "b"]);
    lookups.ended(&query, Ok::<_, &str>(Found::Addresses(Vec::new())), at(0));
    lookups.ended(&query, Err("timeout"), at(0));
    assert_eq!(lookups.missing(), [id("c")].into());
}

#[test]
fn samples_of_a_set_say_nothing_about_the_other_targets() {
    let mut lookups = with_service(list(&["a", "b", "c", "d"]));
    // A cache repeats a sample, and a server that fills one packet has room for fewer long names.
    for sample in [
        &["a", "b", "c"][..],
        &["b", "c", "d"],
        &["b", "c", "d"],
        &["a", "d"],
        &["a", "c"],
    ] {
        answer(&mut lookups, sample);
        assert_eq!(lookups.missing(), [].into(), "{sample:?}");
    }
}

#[test]
fn only_an_srv_target_is_looked_up_as_an_absolute_name() {
    let mut lookups = with_service(list(&["other.test", "target.test"]));
    let targets = Found::Targets([name("target.test")].into());
    let service = Query::Targets(name("_imap.test"));
    lookups.ended(&service, Ok::<_, String>(targets), at(0));
    let written = |query| match query {
        Query::Targets(name) | Query::Addresses(name) => name.written(),
    };
    let asked = Vec::from_iter(std::iter::from_fn(|| lookups.begin(at(1)).map(written)));
    assert_eq!(asked, ["other.test", "target.test."]);
}
