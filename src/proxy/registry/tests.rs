use super::*;

fn about(user: &str, hash: u32, backend: u8) -> SessionInfo {
    SessionInfo {
        protocol: Protocol::Imap,
        hash: UserHash(hash),
        tag: Some(Box::default()),
        is_relayed: false,
        user: user.as_bytes().into(),
        follows_rules: true,
        client: IpAddr::from([192, 0, 2, 7]),
        backend: SocketAddr::from(([10, 0, 0, backend], 143)),
        tls: true,
        id: "SID".into(),
    }
}

#[test]
fn sessions_are_found_while_they_live() {
    let registry = Arc::new(Registry::default());
    registry.set_name_rules(Rules {
        default_domain: "example.org".into(),
        ..Rules::default()
    });
    let enter = |about, token| registry.enter((0, token), about, Mono(5));
    let first = enter(about("Ann", 7, 1), 10);
    let second = enter(about("ann@example.org", 7, 1), 11);
    let other = enter(about("ben", 7 + SHARDS as u32, 2), 12);
    assert_eq!(registry.len(), 3);
    assert_eq!(registry.of_hash(UserHash(7)).len(), 2);
    assert_eq!(registry.of_name(b"ANN").len(), 2);
    let at = |n: u8| move |it: &SessionInfo| it.backend.ip() == IpAddr::from([10, 0, 0, n]);
    assert_eq!(registry.find(at(2)).len(), 1);
    first.touch(Mono(9), 100, 2000);
    first.touch(Mono(10), 101, 2000);
    let live = &registry.of_hash(UserHash(7))[0];
    assert_eq!((live.active(), live.bytes()), (Mono(10), (101, 2000)));
    drop((first, other));
    assert_eq!(registry.of_name(b"ann").len(), 1);
    drop(second);
    assert!(registry.is_empty());
}

#[test]
fn a_compressed_session_is_quiet_after_a_long_silence_of_its_backend() {
    let registry = Arc::new(Registry::default());
    let session = registry.enter((0, 1), about("ann", 7, 1), Mono(0));
    let is_quiet = |seconds: u64| session.live().is_quiet(Mono(seconds * Mono::SECOND), true);
    session.said(Some(LastWord::Answer));
    assert!(!is_quiet(1) && is_quiet(2));
    session.said(Some(LastWord::Open));
    assert!(!is_quiet(29) && is_quiet(30));
    session.said(None);
    assert!(!is_quiet(3600), "the backend has not answered");
}

#[test]
fn an_order_goes_to_the_thread_that_has_the_session() {
    let registry = Arc::new(Registry::default());
    let orders = Arc::new(Mutex::new(Vec::new()));
    let tell = |thread: usize| -> EndSession {
        let orders = Arc::clone(&orders);
        Box::new(move |order| orders.lock().push((thread, order)))
    };
    registry.attach(vec![tell(0), tell(1)]);
    let ann = registry.enter((1, 10), about("ann", 7, 1), Mono(5));
    let _ben = registry.enter((0, 11), about("ben", 8, 1), Mono(5));
    registry.end(&registry.of_hash(UserHash(7)));
    let order = |is_gentle| Order {
        token: 10,
        number: ann.number(),
        is_gentle,
    };
    assert_eq!(*orders.lock(), [(1, order(false))]);
    orders.lock().clear();
    assert!(
        !registry.is_quiet(UserHash(7), true),
        "the backend has said nothing"
    );
    registry.kick(&Kick::User(b"ann".to_vec()));
    ann.set_answered(true);
    assert!(registry.is_quiet(UserHash(7), true));
    let left = registry.kick(&Kick::User(b"ann".to_vec()));
    assert_eq!(*orders.lock(), [(1, order(false)), (1, order(true))]);
    assert_eq!(left.len(), 1);
    let late = registry.enter((1, 12), about("ann", 7, 1), Mono(5));
    assert!(ann.may_finish() && !late.may_finish());
    orders.lock().clear();
    // The mark was for one order.
    assert_eq!(registry.kick(&Kick::User(b"ann".to_vec())).len(), 2);
    let all = orders.lock();
    assert_eq!(all.len(), 2);
    assert!(all.iter().all(|(_, order)| !order.is_gentle));
    drop(ann);
    assert!(left[0].upgrade().is_none());
    assert_eq!(registry.ending(), [UserHash(7)]);
    drop(late);
    assert_eq!(registry.ending(), []);
}

#[test]
fn a_customer_has_all_addresses_of_its_network() {
    let registry = Arc::new(Registry::default());
    let sessions = Sessions::new(Arc::clone(&registry), 0);
    let client = |text: &str| text.parse::<IpAddr>().expect("an address");
    let from = |text| SessionInfo {
        client: client(text),
        ..about("ann", 7, 1)
    };
    let _all = ["2001:db8::1", "2001:db8::2", "2001:db8:0:1::1", "192.0.2.7"]
        .map(|text| sessions.enter(1, from(text), Mono(5)));
    let count = |text| sessions.count(UserHash(7), client(text));
    assert_eq!(count("2001:db8::3"), 2);
    assert_eq!(count("::ffff:192.0.2.7"), 1);
    assert_eq!(count("192.0.2.8"), 0);
}

#[test]
fn a_name_that_is_no_text_is_found_as_it_is_shown() {
    let registry = Arc::new(Registry::default());
    let sessions = Sessions::new(Arc::clone(&registry), 0);
    let latin = SessionInfo {
        user: (*b"j\xf6rg").into(),
        ..about("", 7, 1)
    };
    let _live = sessions.enter(1, latin, Mono(5));
    for (name, count) in [("j\u{fffd}rg", 1), ("J\u{fffd}RG", 1), ("jorg", 0)] {
        assert_eq!(registry.of_name(name.as_bytes()).len(), count, "{name}");
    }
}

#[test]
fn a_session_without_a_place_goes_on_when_its_user_moves() {
    let registry = Arc::new(Registry::default());
    let ended = Arc::new(Mutex::new(Vec::new()));
    let orders = Arc::clone(&ended);
    registry.attach(vec![Box::new(move |order| orders.lock().push(order.token))]);
    let placed = about("ann", 7, 1);
    let relayed = SessionInfo {
        tag: None,
        ..about("ann", 7, 9)
    };
    let _ann = registry.enter((0, 1), placed, Mono(5));
    let _mail = registry.enter((0, 2), relayed, Mono(5));
    registry.kick(&Kick::Hash(UserHash(7), IpAddr::from([10, 0, 0, 2])));
    assert_eq!(*ended.lock(), [1]);
    registry.kick(&Kick::User(b"ann".to_vec()));
    assert!(ended.lock().contains(&2), "an operator means all");
}
