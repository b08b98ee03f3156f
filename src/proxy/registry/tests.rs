use std::collections::BTreeSet;
use std::net::IpAddr;

use homing_core::UserHash;
use homing_core::registry::{EndSessions, UserActivity};
use homing_core::ring::Kick;
use homing_core::user_hash::Template;
use homing_mail::Protocol;
use homing_mail::routed::RoutedProtocol;
use homing_mail::scanner::Activity;
use homing_os::mailbox::Mailbox;
use homing_user_table::homes::{MapResult, UserMap};

use super::index::SHARDS;
use homing_wire::identity::BackendId;
use homing_wire::ring::QuietTest;

use super::*;
use crate::token::Token;

fn template() -> Arc<Template> {
    Arc::new(Template::parse("%Lu", &|_| None).unwrap())
}

fn hash(mailbox: &str) -> u32 {
    template().hash(mailbox.as_bytes(), &mut Vec::new()).0
}

fn set_default_domain(registry: &Registry, domain: &str) {
    let rules = Rules {
        default_domain: domain.into(),
        ..Rules::default()
    };
    registry.sessions.set_name_rules(rules, &template());
}

/// A registry with two threads, and what takes the kicks that they have got.
fn with_threads() -> (Arc<Registry>, impl Fn() -> Vec<(usize, KickCommand)>) {
    let registry = Arc::new(Registry::default());
    let queues = [(); 2].map(|()| Arc::new(Mailbox::<SessionCommand>::new().unwrap()));
    let senders = queues
        .clone()
        .map(|queue| Box::new(move |command| queue.send(command)) as CommandSender);
    registry.attach(senders.into());
    set_default_domain(&registry, "");
    let kicks = move || {
        let mut kicks = Vec::new();
        for (thread, queue) in queues.iter().enumerate() {
            for command in queue.take() {
                match command {
                    SessionCommand::Kick(kick) => kicks.push((thread, kick)),
                    _ => panic!("no kick"),
                }
            }
        }
        kicks
    };
    (registry, kicks)
}

pub(crate) fn about(user: &str, hash: u32, backend: u8) -> SessionInfo {
    SessionInfo {
        protocol: Protocol::Imap.into(),
        hash: UserHash(hash),
        tag: Some(Box::default()),
        is_relayed: false,
        user: user.as_bytes().into(),
        follows_rules: true,
        client: IpAddr::from([192, 0, 2, 7]),
        backend: [10, 0, 0, backend].into(),
        port: 143,
        tls: true,
    }
}

#[test]
fn sessions_are_found_while_they_live() {
    let registry = Arc::new(Registry::default());
    set_default_domain(&registry, "example.org");
    let (sessions, ann) = (&registry.sessions, hash("ann@example.org"));
    let enter = |about, token| registry.enter((0, token), about, "SID", Mono(5));
    let first = enter(about("Ann", ann, 1), 10);
    let second = enter(about("ann@example.org", ann, 1), 11);
    let other = enter(about("ben", ann.wrapping_add(SHARDS as u32), 2), 12);
    assert_eq!((sessions.len(), sessions.count_of(Protocol::Imap)), (3, 3));
    assert_eq!(sessions.of_hash(UserHash(ann)).len(), 2);
    assert_eq!(sessions.of_name(b"ANN").len(), 2);
    assert_eq!(sessions.at_backend(Some([10, 0, 0, 2].into())).len(), 1);
    first.touch(Mono(9), 100, 2000);
    first.touch(Mono(10), 101, 2000);
    let live = &sessions.of_hash(UserHash(ann))[0];
    assert_eq!((live.active(), live.bytes()), (Mono(10), (101, 2000)));
    drop((first, other));
    assert_eq!(sessions.of_name(b"ann").len(), 1);
    drop(second);
    assert!(sessions.is_empty() && sessions.all().is_empty());
    assert_eq!(sessions.count_of(Protocol::Imap), 0);
}

#[test]
fn a_compressed_session_is_quiet_after_a_long_silence_of_its_backend() {
    let registry = Arc::new(Registry::default());
    let session = registry.enter((0, 1), about("ann", 7, 1), "SID", Mono(0));
    let is_quiet = |seconds: u64| session.live().is_quiet(Mono(seconds * Mono::SECOND), true);
    session.set_activity(Activity::Quiet);
    assert!(!is_quiet(2) && is_quiet(3));
    session.set_activity(Activity::Idle);
    assert!(is_quiet(0));
    session.set_activity(Activity::Answered);
    assert!(!is_quiet(2) && is_quiet(3));
    session.set_activity(Activity::Unknown);
    assert!(!is_quiet(29) && is_quiet(30));
    session.set_activity(Activity::Busy);
    assert!(!is_quiet(3600), "the backend has not answered");
}

#[test]
fn a_session_that_has_just_ended_is_no_silence() {
    let registry = Arc::new(Registry::default());
    let now = clock::mono();
    let later = now.after(3600 * Mono::SECOND);
    for (activity, user) in [(Activity::Idle, 7), (Activity::Quiet, 8)] {
        let session = registry.enter((0, 1), about("ann", user, 1), "SID", later);
        session.set_activity(activity);
        assert!(!registry.is_quiet(UserHash(user), QuietTest::NoSession));
        drop(session);
        assert!(registry.is_quiet(UserHash(user), QuietTest::NoSession));
        let is_silent = registry.sessions.is_silent(UserHash(user), now);
        assert_eq!(is_silent, activity == Activity::Idle);
        assert!(registry.sessions.is_silent(UserHash(user), later));
    }
}

#[test]
fn a_login_in_progress_is_no_silence() {
    let registry = Registry::default();
    let mut turn = crate::registry::login_turns::Turn::default();
    let source = (
        super::MailboxId::of_user(UserHash(7)),
        "2001:db8::1".parse().unwrap(),
        false,
    );
    turn.ask(&registry.login_turns, source, Mono(0));
    for test in [QuietTest::Silence, QuietTest::NoSession] {
        assert!(!registry.is_quiet(UserHash(7), test));
        assert!(registry.is_quiet(UserHash(6), test));
    }
    // It may wait for the very session that the asker is about to end.
    assert!(registry.is_quiet(UserHash(7), QuietTest::Inquiry));
    turn.end();
    assert!(registry.is_quiet(UserHash(7), QuietTest::Silence));
}

#[test]
fn a_last_call_cuts_no_command_before_the_time_is_over() {
    let registry = Arc::new(Registry::default());
    let _busy = registry.enter((0, 1), about("ann", 7, 1), "SID", Mono(0));
    let passes = |seconds| registry.is_quiet(UserHash(7), QuietTest::LastCall { seconds });
    assert!(!passes(21) && passes(20));
}

#[test]
fn a_kick_goes_to_the_thread_that_has_the_session() {
    let (registry, kicks) = with_threads();
    let ann = registry.enter((1, 10), about("ann", 7, 1), "SID", Mono(5));
    let _ben = registry.enter((0, 11), about("ben", 8, 1), "SID", Mono(5));
    registry.end(&registry.sessions.of_hash(UserHash(7)));
    let kick = |is_graceful| KickCommand {
        client: Token::Client(10),
        number: ann.number(),
        is_graceful,
    };
    assert_eq!(kicks(), [(1, kick(false))]);
    assert!(
        !registry.mark_if_quiet(UserHash(7), QuietTest::Silence),
        "the backend has said nothing"
    );
    registry.kick(&Kick::User(b"ann".to_vec()));
    ann.set_activity(Activity::Quiet);
    assert!(registry.mark_if_quiet(UserHash(7), QuietTest::Silence));
    let left = registry.kick(&Kick::User(b"ann".to_vec()));
    assert_eq!(kicks(), [(1, kick(false)), (1, kick(true))]);
    assert_eq!(left.len(), 1);
    let late = registry.enter((1, 12), about("ann", 7, 1), "SID", Mono(5));
    assert!(ann.may_finish() && !late.may_finish());
    // The mark was for one kick.
    assert_eq!(registry.kick(&Kick::User(b"ann".to_vec())).len(), 2);
    let all = kicks();
    assert_eq!(all.len(), 2);
    assert!(all.iter().all(|(_, kick)| !kick.is_graceful));
    drop(ann);
    assert!(left[0].upgrade().is_none());
    assert_eq!(registry.ending_users(), [UserHash(7)]);
    drop(late);
    assert_eq!(registry.ending_users(), []);
}

#[test]
fn mailboxes_that_share_the_hash_of_their_domain_are_kept_apart() {
    let by_domain = Arc::new(Template::parse("%Ld", &|_| None).unwrap());
    let registry = Arc::new(Registry::default());
    let (sessions, rules) = (&registry.sessions, Rules::default());
    sessions.set_name_rules(rules.clone(), &by_domain);
    let user = by_domain.hash(b"@example.org", &mut Vec::new());
    let id = |name: &str| super::MailboxId::new(&rules.mailbox(name.as_bytes()), user, &by_domain);
    let now = clock::mono();
    let enter = |about| registry.enter((0, 1), about, "SID", now);
    let [ann, _second, ben] = ["Ann@example.org", "ann@example.org", "ben@example.org"]
        .map(|name| enter(about(name, user.0, 1)));
    let named_by_auth = enter(SessionInfo {
        follows_rules: false,
        ..about("ben@example.org", user.0, 1)
    });
    let _third = enter(about("ann@example.org", user.0, 1));
    let count = |name| sessions.count_from(id(name), ann.live().about.client);
    let names = ["ann@example.org", "ben@example.org", "cleo@example.org"];
    assert_eq!(names.map(count), [3, 2, 0]);
    let suspended = |name: &str| registry.count_sessions(EndSessions::Suspended(name.as_bytes()));
    assert_eq!(names.map(suspended), [3, 2, 0]);
    assert_eq!(sessions.users_with_most_sessions(5).len(), 2);

    ben.set_activity(Activity::Idle);
    named_by_auth.set_activity(Activity::Idle);
    let is_silent = |name| registry.is_quiet(id(name).key.in_ring(), QuietTest::Silence);
    assert_eq!(names.map(is_silent), [false, true, true]);
    assert!(
        !registry.is_quiet(user, QuietTest::Silence),
        "a move takes all"
    );
    drop((ben, named_by_auth));
    assert_eq!(names.map(count), [3, 0, 0]);
}

#[test]
fn a_customer_has_all_addresses_of_its_network() {
    let registry = Arc::new(Registry::default());
    let client = |text: &str| text.parse::<IpAddr>().expect("an address");
    let from = |text| SessionInfo {
        client: client(text),
        ..about("ann", 7, 1)
    };
    let _all = ["2001:db8::1", "2001:db8::2", "2001:db8:0:1::1", "192.0.2.7"]
        .map(|text| registry.enter((0, 1), from(text), "SID", Mono(5)));
    let count = |text| {
        registry
            .sessions
            .count_from(super::MailboxId::of_user(UserHash(7)), client(text))
    };
    assert_eq!(count("2001:db8::3"), 2);
    assert_eq!(count("::ffff:192.0.2.7"), 1);
    assert_eq!(count("192.0.2.8"), 0);
}

#[test]
fn a_name_is_found_under_any_hash_and_after_new_rules() {
    let (registry, _) = with_threads();
    let count = |name: &str| registry.sessions.of_name(name.as_bytes()).len();
    let _usual = registry.enter((0, 1), about("ann", hash("ann"), 1), "A", Mono(5));
    let named_by_auth = registry.enter((0, 2), about("Ann", 7, 1), "B", Mono(5));
    assert_eq!((count("ann"), count("ann@example.org")), (2, 0));
    set_default_domain(&registry, "example.org");
    assert_eq!((count("ann"), count("ann@example.org")), (2, 2));
    set_default_domain(&registry, "");
    assert_eq!((count("ann"), count("ann@example.org")), (2, 0));
    let left = Arc::downgrade(&named_by_auth.share());
    drop(named_by_auth);
    assert!(left.upgrade().is_none(), "no index keeps it");
}

#[test]
fn the_pages_are_the_list_whatever_ends_meanwhile() {
    let (registry, _) = with_threads();
    let enter = |n: u32| {
        let about = about(["ann", "ben"][n as usize % 2], n * 7919, (n % 5) as u8);
        registry.enter(
            (0, 0),
            about,
            &format!("{:03}", n * 37 % 100),
            clock::mono(),
        )
    };
    let backend = BackendId::from([10, 0, 0, 3]);
    let ann = Some(&b"ann"[..]);
    for (whose, count) in [
        ((None, None), 100),
        ((None, Some(backend)), 20),
        ((ann, Some(backend)), 10),
    ] {
        for limit in [1, 7, 100] {
            let mut alive: Vec<_> = (0..100).map(enter).collect();
            let mut expected = registry.sessions.find_for(whose.0, whose.1);
            expected.sort_by(|a, b| a.position.cmp(&b.position));
            assert_eq!(expected.len(), count);
            let mut after = ListPosition::default();
            for wanted in expected.chunks(limit) {
                let page = registry.sessions.page(whose.0, whose.1, &after, limit);
                assert!(
                    page.iter()
                        .map(Arc::as_ptr)
                        .eq(wanted.iter().map(Arc::as_ptr))
                );
                let last = page.last().unwrap().row();
                after = ListPosition::behind(last.since, &last.session);
                alive.retain(|it| it.live().position.id != after.id);
            }
            assert!(
                registry
                    .sessions
                    .page(whose.0, whose.1, &after, limit)
                    .is_empty()
            );
        }
    }
}

#[test]
fn a_name_that_is_no_text_is_found_as_it_is_shown() {
    let (registry, _) = with_threads();
    let latin = SessionInfo {
        user: (*b"j\xf6rg").into(),
        ..about("", 7, 1)
    };
    let _live = registry.enter((0, 1), latin, "SID", Mono(5));
    for (name, count) in [("j\u{fffd}rg", 1), ("J\u{fffd}RG", 1), ("jorg", 0)] {
        assert_eq!(
            registry.sessions.of_name(name.as_bytes()).len(),
            count,
            "{name}"
        );
    }
}

#[test]
fn a_session_without_a_place_goes_on_when_its_user_moves() {
    let (registry, kicks) = with_threads();
    let ended = || kicks().iter().map(|it| key_of(&it.1)).collect::<Vec<_>>();
    let placed = about("ann", 7, 1);
    let relayed = SessionInfo {
        tag: None,
        ..about("ann", 7, 9)
    };
    let _ann = registry.enter((0, 1), placed, "SID", Mono(5));
    let _mail = registry.enter((0, 2), relayed, "SID", Mono(5));
    registry.kick(&Kick::Hash(UserHash(7), BackendId::from([10, 0, 0, 2])));
    assert_eq!(ended(), [1]);
    registry.kick(&Kick::User(b"ann".to_vec()));
    assert!(ended().contains(&2), "an operator means all");
}

fn purge(registry: &Arc<Registry>, user: &str) -> Option<SessionGuard> {
    let about = SessionInfo {
        protocol: RoutedProtocol::Doveadm.into(),
        ..about(user, hash(user), 1)
    };
    let (command, mailbox) = (Some("purge\n"), None);
    registry.enter_task(
        owner(1, 4),
        about,
        Extras {
            command,
            mailbox,
            typed_name: None,
        },
        "SID",
        clock::mono(),
    )
}

#[test]
fn no_task_begins_between_the_question_of_a_move_and_the_move() {
    let (registry, _) = with_threads();
    let ann = UserHash(hash("ann"));
    let _login = registry.enter((0, 1), about("ann", ann.0, 1), "SID", Mono(5));
    let task = purge(&registry, "ann").unwrap();
    assert_eq!(
        registry.stop_new_tasks(ann).unwrap().activity,
        "doveadm purge?"
    );
    assert!(purge(&registry, "ann").is_none() && purge(&registry, "ben").is_some());
    drop(task);
    assert!(registry.stop_new_tasks(ann).is_none(), "a login is no task");
    assert!(purge(&registry, "ann").is_none());
    registry.kick(&Kick::Hash(ann, [10, 0, 0, 2].into()));
    assert!(purge(&registry, "ann").is_some());
    registry.close_all_gates();
    assert!(purge(&registry, "ben").is_none());
}

#[test]
fn a_kick_spares_a_task_and_a_move_ends_it_at_once() {
    let (registry, kicks) = with_threads();
    let ann = UserHash(hash("ann"));
    let _task = purge(&registry, "ann").unwrap();
    assert!(registry.kick(&Kick::User(b"ann".into())).is_empty());
    assert!(registry.mark_if_quiet(ann, QuietTest::Silence));
    registry.kick(&Kick::Hash(ann, [10, 0, 0, 2].into()));
    assert!(matches!(kicks()[..], [(1, kick)] if key_of(&kick) == 4 && !kick.is_graceful));
}

/// A map of two lines at most: the tag of `ann`, and that of everybody else.
struct TwoLines(Option<&'static str>, &'static str);

impl UserMap for TwoLines {
    fn digest(&self) -> u64 {
        hash(&format!("{:?} {}", self.0, self.1)).into()
    }

    fn look_up(&self, mailbox: &[u8]) -> Option<MapResult> {
        let tag = if mailbox == b"ann" {
            self.0
        } else {
            Some(self.1)
        };
        Some(Ok(tag.map(|it| it.as_bytes().into())))
    }
}

fn at_tag(user: &str, tag: &str) -> SessionInfo {
    let tag = Some(tag.as_bytes().into());
    SessionInfo {
        tag,
        ..about(user, hash(user), 1)
    }
}

#[test]
fn sessions_end_gracefully_and_once_by_the_full_name_of_their_mailbox() {
    let (registry, kicks) = with_threads();
    let named = |user: &str, mailbox: &'static str| {
        let about = SessionInfo {
            follows_rules: false,
            hash: UserHash(hash("ann")),
            ..at_tag(user, "old")
        };
        let (command, mailbox) = (None, Some(mailbox.as_bytes()));
        (
            about,
            Extras {
                command,
                mailbox,
                typed_name: None,
            },
        )
    };
    let unplaced = |is_relayed| SessionInfo {
        tag: None,
        is_relayed,
        ..at_tag("ann", "")
    };
    let usual = [
        at_tag("ANN", "old"),
        at_tag("ann", "new"),
        unplaced(false),
        unplaced(true),
    ];
    let all = usual.map(|it| (it, Extras::default())).into_iter();
    let all = all.chain([named("alias", "ann"), named("ann", "twin")]);
    let enter =
        |(key, (about, extras))| registry.enter_with(owner(0, key), about, extras, "SID", Mono(5));
    let _sessions = Vec::from_iter((0..).zip(all).map(enter));
    let _task = purge(&registry, "ann").unwrap();
    let ended = || {
        let all = kicks().into_iter().inspect(|it| assert!(it.1.is_graceful));
        BTreeSet::from_iter(all.map(|it| key_of(&it.1)))
    };
    let suspended = EndSessions::Suspended(b"ann");
    let new_home = EndSessions::NewHome {
        mailbox: b"ann",
        tag: b"new",
    };
    for (request, count, keys) in [(new_home, 3, [0, 4]), (suspended, 5, [1, 2])] {
        assert_eq!(registry.count_sessions(request), count);
        assert_eq!(ended(), [].into());
        registry.end_sessions(request);
        assert_eq!(ended(), keys.into());
    }
    registry.set_misses_tasks(true);
    assert_eq!(
        registry.count_sessions(EndSessions::Suspended(b"nobody")),
        1
    );
}

#[test]
fn a_typed_name_finds_its_session_by_new_rules_and_passes_a_graceful_kick_on() {
    let (registry, kicks) = with_threads();
    let extras = Extras {
        typed_name: Some(b"Alias+x"),
        ..Extras::default()
    };
    let session = registry.enter_with(owner(0, 0), at_tag("ann", ""), extras, "SID", Mono(5));
    assert_eq!(registry.sessions.of_name(b"alias+x").len(), 1);
    assert_eq!(registry.sessions.of_name(b"alias").len(), 0);
    let rules = Rules {
        detail_delimiters: "+".into(),
        ..Rules::default()
    };
    registry.sessions.set_name_rules(rules, &template());
    assert_eq!(
        registry.count_sessions(EndSessions::AccountSuspended(b"alias")),
        1
    );
    assert_eq!(registry.count_sessions(EndSessions::Suspended(b"alias")), 0);

    let (name, now) = (UserHash(hash("alias")), clock::mono());
    registry
        .quiet
        .lock()
        .mark_if_quiet(name, UserActivity::default(), QuietTest::Silence, now);
    for is_graceful in [true, false] {
        registry.end_sessions(EndSessions::Kicked(b"alias"));
        assert_eq!(
            Vec::from_iter(kicks().iter().map(|kick| kick.1.is_graceful)),
            [is_graceful]
        );
    }
    let left = Arc::downgrade(&session.share());
    drop(session);
    assert_eq!(left.strong_count(), 0, "an index still has the session");
}

#[test]
fn a_new_map_ends_in_portions_only_sessions_that_the_old_one_has_placed() {
    let (registry, kicks) = with_threads();
    let users = [
        ("ann", "old"),
        ("ben", "old"),
        ("cy", "old"),
        ("tagged", "gold"),
    ];
    let enter = |(key, (user, tag))| registry.enter((0, key), at_tag(user, tag), "SID", Mono(5));
    let _sessions = Vec::from_iter((0..).zip(users).map(enter));
    let (first, second) = (TwoLines(Some("old"), "old"), TwoLines(None, "new"));
    registry.map_changed(Some(&first), Some(&second));
    // Ann is back before her turn.
    registry.map_changed(Some(&second), Some(&TwoLines(Some("old"), "new")));
    let ended = [1, 1, 9].map(|most| {
        registry.end_rehomed(most);
        kicks().pop().map(|it| key_of(&it.1))
    });
    assert!(
        matches!(ended, [Some(1), Some(2), None] | [Some(2), Some(1), None]),
        "{ended:?}"
    );
}

/// The client with this key in this thread.
pub(super) fn owner(thread: usize, key: usize) -> SessionOwner {
    let client = Token::Client(key);
    SessionOwner::Thread { thread, client }
}

fn key_of(kick: &KickCommand) -> usize {
    match kick.client {
        Token::Client(key) => key,
        other => panic!("{other:?}"),
    }
}
