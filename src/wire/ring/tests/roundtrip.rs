//! What is written is read again; any bytes are read to something, and what they are read to is
//! stable.

use std::borrow::Cow;
use std::net::IpAddr;

use proptest::prelude::*;

use super::*;
use crate::identity::BackendId;

fn a_quiet_test() -> impl Strategy<Value = QuietTest> {
    prop_oneof![
        Just(QuietTest::Silence),
        Just(QuietTest::NoSession),
        any::<u32>().prop_map(|seconds| QuietTest::LastCall { seconds }),
        Just(QuietTest::Inquiry),
    ]
}

fn an_id() -> impl Strategy<Value = MemberId> {
    (any::<IpAddr>(), 1..=u16::MAX).prop_map(|(ip, port)| MemberId::new(ip, port))
}

fn an_origin() -> impl Strategy<Value = Origin> {
    (an_id(), any::<u32>()).prop_map(|(proxy, seq)| Origin { proxy, seq })
}

/// Bytes as a field can hold them: everything but NUL.
fn bytes(most: usize) -> impl Strategy<Value = Cow<'static, [u8]>> {
    prop::collection::vec(1..=u8::MAX, 0..most).prop_map(Cow::Owned)
}

fn a_time() -> impl Strategy<Value = u64> {
    0..=i64::MAX as u64
}

fn a_host() -> impl Strategy<Value = Host<'static>> {
    let name = prop::option::of(bytes(80).prop_filter("no name", |name| !name.is_empty()));
    let state = (any::<bool>(), a_time());
    let stamps = (a_time(), a_time()).prop_map(|(ordered, emptied)| Stamps { ordered, emptied });
    let stamps = prop::option::of(stamps);
    (
        any::<BackendId>(),
        0..=MAX_WEIGHT,
        bytes(40),
        state,
        (name, stamps),
    )
        .prop_map(|(id, weight, tag, (down, changed), (name, stamps))| Host {
            id,
            weight,
            tag,
            down,
            changed,
            name,
            stamps,
        })
}

// Boxed: a union of this many strategies is larger than a test's stack.
fn an_order() -> BoxedStrategy<Broadcast<'static>> {
    let user = || (any::<Hash>(), any::<BackendId>());
    prop_oneof![
        user().prop_map(|(hash, backend)| Broadcast::UserWeak { hash, backend }),
        a_host().prop_map(Broadcast::Host),
        any::<BackendId>().prop_map(Broadcast::HostRemove),
        any::<BackendId>().prop_map(Broadcast::HostFlush),
        (user(), prop::option::of(a_time())).prop_map(|((hash, backend), stamp)| {
            Broadcast::UserMove {
                hash,
                backend,
                stamp,
            }
        }),
        bytes(300).prop_map(Broadcast::UserKick),
        (bytes(100), bytes(100)).prop_map(|(field, value)| Broadcast::UserKickAlt { field, value }),
        user().prop_map(|(hash, except)| Broadcast::UserKickHash { hash, except }),
        any::<Hash>().prop_map(Broadcast::UserKilledEverywhere),
        any::<u32>().prop_map(Broadcast::RingOpen),
    ]
    .boxed()
}

fn a_load() -> impl Strategy<Value = Option<Load>> {
    prop::option::of((a_time(), any::<u64>()).prop_map(|(time, waiting)| Load { time, waiting }))
}

fn a_sync() -> impl Strategy<Value = Sync> {
    let tail = (1..=u32::MAX, any::<u32>(), any::<u32>());
    (an_id(), any::<u32>(), prop::option::of(tail)).prop_map(|(proxy, seq, tail)| Sync {
        proxy,
        seq,
        minor: tail.map_or(0, |tail| tail.0),
        time: tail.map(|tail| tail.1),
        hosts_hash: tail.map_or(0, |tail| tail.2),
    })
}

fn a_join_kind() -> impl Strategy<Value = JoinKind> {
    prop::sample::select(&[JoinKind::Ordinary, JoinKind::Upgraded, JoinKind::Stalled][..])
}

fn a_handshake_line() -> BoxedStrategy<(Command<'static>, Stage)> {
    prop_oneof![
        (an_id(), prop::option::of(a_time()))
            .prop_map(|(id, time)| (Command::Me { id, time }, Stage::Me)),
        (
            any::<u32>(),
            any::<u32>(),
            any::<[bool; 3]>(),
            prop::option::of(a_join_kind())
        )
            .prop_map(|(minor, homing, [tls, recalls, alone], joining)| {
                let version = Command::Version {
                    minor,
                    homing,
                    tls,
                    joining,
                    recalls,
                    alone,
                };
                (version, Stage::Version)
            }),
        Just((Command::Options, Stage::Handshake)),
        any::<bool>().prop_map(|flag| (Command::HostHandStart(flag), Stage::Handshake)),
        any::<bool>().prop_map(|flag| (Command::HostHandEnd(flag), Stage::Hosts)),
        a_host().prop_map(|host| (Command::HandHost(host), Stage::Hosts)),
        (
            any::<Hash>(),
            any::<BackendId>(),
            any::<u32>(),
            any::<bool>()
        )
            .prop_map(|(hash, host, time, weak)| {
                let user = HandUser {
                    hash,
                    backend: host,
                    time,
                    weak,
                };
                (Command::HandUser(user), Stage::Handshake)
            }),
        Just((Command::Done, Stage::Handshake)),
        (
            any::<BackendId>(),
            any::<u32>(),
            prop::collection::vec(any::<(Hash, u16)>(), 0..120)
        )
            .prop_map(|(host, since, all)| {
                let mut users = HandUsers::new(host, since);
                for (hash, age) in all {
                    users.push(hash, since.saturating_add(age.into()));
                }
                users
            })
            .prop_flat_map(|users| {
                prop_oneof![
                    Just((Command::HandUsers(users.clone()), Stage::Handshake)),
                    Just((Command::Users(users), Stage::Established)),
                ]
            }),
    ]
    .boxed()
}

fn a_roll_entry() -> impl Strategy<Value = RollEntry> {
    let attendance = prop::sample::select(&[
        Attendance::Present,
        Attendance::Busy,
        Attendance::Leased,
        Attendance::Dovecot,
    ]);
    let remark = prop_oneof![
        prop::sample::select(&[
            Remark::New,
            Remark::Restarted,
            Remark::Unfenced,
            Remark::Ending,
            Remark::Presumed
        ]),
        (0..=MAX_IDLE_SECONDS).prop_map(Remark::Idle),
    ];
    let parts = (any::<u32>(), attendance, prop::option::of(remark));
    parts.prop_map(|(number, attendance, remark)| RollEntry {
        proxy: Fingerprint(number),
        attendance,
        remark,
    })
}

/// As long as they can be, so that writing them shows that they fit.
fn a_line_of_level_5() -> BoxedStrategy<Command<'static>> {
    let moved =
        any::<(Hash, BackendId, u64, bool)>().prop_map(|(hash, backend, stamp, is_held)| Moved {
            hash,
            backend,
            stamp,
            is_held,
        });
    let proxies = prop::collection::vec(a_roll_entry(), MAX_ROLL_PROXIES);
    let ending = prop::collection::vec(any::<Hash>(), MAX_ROLL_USERS);
    let numbers = any::<(u32, u32, [bool; 14], Option<u8>)>();
    let roll = (an_id(), numbers, proxies, ending).prop_map(
        |(caller, (number, hosts_hash, flags, detour), proxies, ending)| RollCall {
            caller,
            number,
            hosts_hash,
            process: None,
            voters: None,
            flags: RollFlags {
                cut_short: flags[0],
                backends_differ: flags[1],
                ending_others: flags[2],
                has_holder: flags[3],
                places_users: flags[4],
                unfenced: flags[5],
                just_fenced: flags[6],
                caller_has_left: flags[7],
                switching: flags[8],
                has_remarks: flags[9],
                has_lasting_sessions: flags[10],
                caller_is_ending: flags[11],
                is_reverse: flags[12],
                has_partner: flags[13],
            },
            proxies,
            ending,
            detour,
        },
    );
    let data = (any::<u64>(), bytes(2000)).prop_map(|(offset, bytes)| {
        SegmentContent::Data(offset, bytes[..Segment::room_for(&bytes)].to_vec().into())
    });
    let content = prop_oneof![
        data,
        any::<u64>().prop_map(SegmentContent::Ack),
        Just(SegmentContent::End)
    ];
    let via = (an_id(), an_id(), any::<(u32, bool, u32)>(), content).prop_map(
        |(dialler, acceptor, (number, is_reply, hops), content)| Segment {
            dialler,
            acceptor,
            number,
            is_reply,
            hops,
            content,
        },
    );
    prop_oneof![
        moved.prop_map(Command::Moved),
        roll.prop_map(Command::Roll),
        via.prop_map(Command::Via)
    ]
    .boxed()
}

fn a_query_line() -> BoxedStrategy<Command<'static>> {
    use crate::ring::{AnswerPart, Query, QueryId};
    let payload = bytes(2000).prop_map(|it| it[..Segment::room_for(&it)].to_vec());
    let fields = (an_id(), an_id(), any::<(u64, u32, Option<bool>)>(), payload);
    let line = fields.prop_map(|(asker, from, (number, index, is_last), bytes)| {
        let id = QueryId { asker, number };
        match is_last {
            None => Command::Query(Query {
                id,
                hops: index,
                question: bytes,
            }),
            Some(is_last) => Command::Answer(AnswerPart {
                id,
                from,
                index,
                is_last,
                bytes,
            }),
        }
    });
    line.boxed()
}

fn a_line_about_tasks() -> BoxedStrategy<Command<'static>> {
    use crate::ring::{
        Closure, EvacuationLine, MAX_MAY_LEAVE, MAX_MAY_MOVE, MayLeave, MayMove, MoveRequest,
        PaceFlags, PaceQuestion, Task,
    };
    let task = (an_id(), any::<(Hash, u32)>(), bytes(300), bytes(300));
    let task = task.prop_map(|(proxy, (hash, seconds), activity, user)| Task {
        proxy,
        hash,
        seconds,
        activity: Task::text(&activity),
        user: Task::text(&user),
    });
    let task = task.boxed();
    use Closure::{Free, Open, Overdue, Watched};
    let closure = prop::sample::select(&[Free, Watched, Open, Overdue][..]);
    let leaving = prop::collection::vec((any::<Hash>(), closure), 0..=MAX_MAY_LEAVE);
    let head = (
        an_id(),
        any::<std::net::Ipv6Addr>(),
        any::<([u32; 3], [bool; 3])>(),
    );
    let fields = (head, leaving, prop::option::of(task.clone()));
    let departure = fields.prop_map(|((asker, backend, (numbers, flags)), users, example)| {
        let ([number, hops, signatures], [closes, is_watched, is_unsupported]) = (numbers, flags);
        Command::MayLeave(MayLeave {
            asker,
            number,
            hops,
            backend: crate::identity::BackendId::new(backend.into()),
            closes,
            is_watched,
            is_unsupported,
            signatures,
            users,
            example,
        })
    });
    let users = prop::collection::vec(any::<Hash>(), 0..=MAX_MAY_MOVE);
    let fields = (an_id(), any::<[u32; 3]>(), users, prop::option::of(task));
    let question = fields.prop_map(|(asker, [number, turns, hops], users, task)| {
        Command::MayMove(MayMove {
            asker,
            number,
            turns,
            hops,
            users,
            task,
        })
    });
    let name =
        "[a-z]{1,9}(\\.[a-z]{1,9}){0,3}".prop_map(|name| Command::Name(name.parse().unwrap()));
    let request = (an_id(), any::<Hash>()).prop_map(|(mover, user)| MoveRequest { mover, user });
    let fields = (
        an_id(),
        any::<[u32; 2]>(),
        any::<[u8; 4]>(),
        prop::option::of(request),
    );
    let evacuation = fields.prop_map(|(origin, [turns, hops], address, request)| {
        Command::Evacuation(EvacuationLine {
            origin,
            turns,
            hops,
            backend: address.into(),
            request,
            share: (request.is_none() && hops > turns).then_some(turns),
        })
    });
    let fields = (an_id(), any::<[u32; 3]>(), any::<[bool; 3]>());
    let pace = fields.prop_map(|(asker, [number, turns, hops], flags)| {
        let [needs_limit, is_upgrading, has_paced_command] = flags;
        Command::Pace(PaceQuestion {
            asker,
            number,
            turns,
            hops,
            flags: PaceFlags {
                needs_limit,
                is_upgrading,
                has_paced_command,
            },
        })
    });
    prop_oneof![
        departure,
        Just(Command::AskFirst),
        Just(Command::Keepalive),
        any::<u32>().prop_map(Command::Goodbye),
        question,
        name,
        evacuation,
        pace
    ]
    .boxed()
}

fn a_line_about_homes() -> BoxedStrategy<Command<'static>> {
    use crate::ring::{
        HomeQuestion, HomesRound, MAX_RECORD_KEY, Objection, ROOM_FOR_QUESTIONS, RecordLine,
    };
    let value = prop::option::of((any::<u64>(), bytes(1000)));
    let record = (any::<(u32, u64)>(), bytes(MAX_RECORD_KEY), value).prop_map(
        |((kind, stamp), key, value)| {
            let value = value.map(|(since, text)| (since, RecordLine::text(&key, &text)));
            Command::Record(RecordLine {
                kind,
                key: key.into_owned(),
                stamp,
                value,
            })
        },
    );
    let objection = prop::sample::select(&[
        Objection::None,
        Objection::Unsure,
        Objection::Busy,
        Objection::Disputed,
    ]);
    let question = (
        bytes(60),
        prop::option::of(bytes(9)),
        any::<bool>(),
        prop::option::of((bytes(60), any::<bool>())),
        objection,
    );
    let question = question.prop_map(
        |(mailbox, tag, is_from_map, name, objection)| HomeQuestion {
            name: name.map(|(name, is_respelled)| AskedName {
                name: name.into_owned(),
                is_respelled,
            }),
            mailbox: mailbox.into_owned(),
            tag: tag.map(Cow::into_owned),
            is_from_map,
            objection,
        },
    );
    let named = prop::array::uniform3(prop::option::of(an_id()));
    let fields = (
        an_id(),
        any::<([u32; 3], bool, Option<u64>, Option<(u64, bool)>)>(),
        named,
        prop::collection::vec(question, 0..60),
    );
    let round = fields.prop_map(
        |(asker, head, [differs, lacks_state, dovecot], mut questions)| {
            let ([number, turns, hops], ends_sessions, digest, aliases) = head;
            let mut size = aliases.map_or(0, |_| ROOM_FOR_ALIASES);
            questions.retain(|it| {
                size += it.size().unwrap();
                size <= ROOM_FOR_QUESTIONS
            });
            Command::Homes(HomesRound {
                asker,
                number,
                turns,
                hops,
                ends_sessions,
                digest,
                differs,
                lacks_state,
                dovecot,
                aliases: aliases.map(|(digest, differs)| AliasComparison { digest, differs }),
                questions,
            })
        },
    );
    prop_oneof![record, round, a_login_line(), a_rules_line(), a_home_line()].boxed()
}

fn a_home_line() -> BoxedStrategy<Command<'static>> {
    use crate::ring::{HomeLine, HomeSums, MAX_HOME_TAG, MAX_RECORD_KEY, SUMS_PER_LINE, SumsOf};
    let text = |most| prop::collection::vec(1..=u8::MAX, 0..=most);
    let tag = prop::option::of(text(MAX_HOME_TAG));
    let fields = (text(MAX_RECORD_KEY), any::<u64>(), tag, any::<bool>());
    let home = fields.prop_map(|(name, stamp, tag, is_change)| {
        Command::Home(HomeLine {
            name,
            stamp,
            tag,
            is_change,
        })
    });
    let subject = prop_oneof![Just(SumsOf::Records), Just(SumsOf::Map)];
    let sums = prop::collection::vec(any::<u64>(), 1..=SUMS_PER_LINE);
    let fields = (subject, 0..=crate::home::GROUPS - SUMS_PER_LINE, sums);
    let sums = fields.prop_map(|(subject, first, sums)| {
        Command::HomeSums(HomeSums {
            subject,
            first,
            sums,
        })
    });
    prop_oneof![home, sums].boxed()
}

fn a_login_line() -> BoxedStrategy<Command<'static>> {
    use crate::ring::{LoginLine, LoginNews, MAX_ACCOUNT, NewsKind, WrongPassword};
    let wrong = any::<(u32, u32, Option<u8>, [bool; 5])>();
    let wrong = wrong.prop_map(|(age, delay, fingerprint, flags)| {
        NewsKind::Wrong(WrongPassword {
            age,
            delay,
            fingerprint,
            is_repeated: flags[0],
            is_known: flags[1],
            had_address_turn: flags[2],
            had_account_turn: flags[3],
            origin_slows: flags[4],
        })
    });
    let others = prop::sample::select(&[NewsKind::Ask, NewsKind::Known, NewsKind::Accepted]);
    let head = any::<(u64, IpAddr, bool)>();
    let fields = (
        an_id(),
        head,
        bytes(MAX_ACCOUNT),
        prop_oneof![wrong, others],
    );
    let line = fields.prop_map(|(origin, (number, network, is_master), account, kind)| {
        let news = LoginNews {
            network,
            account: account.into_owned(),
            is_master,
            kind,
        };
        Command::Login(LoginLine {
            origin,
            number,
            news,
        })
    });
    line.boxed()
}

fn a_locate_line() -> BoxedStrategy<Command<'static>> {
    let fields = (
        an_id(),
        any::<[u32; 7]>(),
        any::<BackendId>(),
        any::<Option<BackendId>>(),
    );
    let line = fields.prop_map(|(asker, numbers, backend, proposed)| {
        Command::Locate(crate::ring::LocatePoll {
            asker,
            number: numbers[0],
            turns: numbers[1],
            hops: numbers[2],
            backend,
            votes: crate::ring::LocateVotes {
                voters: numbers[3],
                for_present: numbers[4],
                for_proposed: numbers[5],
                for_owner: numbers[6],
            },
            proposed: proposed.map(BackendId::wire_form),
        })
    });
    line.boxed()
}

fn an_ordinary_line() -> BoxedStrategy<Command<'static>> {
    let time = prop::option::of(0..=u64::from(u32::MAX));
    let user = (any::<Hash>(), any::<BackendId>(), time);
    let text = "[a-zA-Z: ]{0,40}".prop_map(|text| Cow::Owned(text.into_bytes()));
    prop_oneof![
        a_load().prop_map(Command::Ping),
        a_load().prop_map(Command::Pong),
        (any::<BackendId>(), a_time())
            .prop_map(|(backend, when)| Command::BackendGone { backend, when }),
        (any::<u32>(), any::<u32>(), any::<Option<u8>>()).prop_map(|(hash, expire, separator)| {
            Command::Settings(Settings {
                username_hash: hash,
                user_expire: expire,
                master_user_separator: separator,
                standbys: hash % 2 * expire,
            })
        }),
        a_line_of_level_5(),
        a_locate_line(),
        prop_oneof![a_query_line(), a_line_about_tasks(), a_line_about_homes()],
        an_id().prop_map(Command::Connect),
        text.prop_map(Command::Quit),
        an_id().prop_map(Command::Director),
        an_id().prop_map(Command::DirectorRemove),
        (an_id(), any::<u32>()).prop_map(|(proxy, number)| Command::Joined { proxy, number }),
        (
            an_id(),
            any::<u32>(),
            a_quiet_test(),
            prop::collection::vec(1..=u32::MAX, 0..=MAX_QUIET)
        )
            .prop_map(|(proxy, number, test, users)| Command::Quiet {
                proxy,
                number,
                test,
                users: users.into_iter().filter_map(Hash::new).collect(),
            }),
        (an_id(), any::<u32>(), an_id()).prop_map(|(proxy, number, by)| Command::NotAsked {
            proxy,
            number,
            by,
        }),
        (an_id(), any::<u32>(), "[a-z\t:]{0,40}").prop_map(|(proxy, number, text)| {
            Command::Ordered {
                proxy,
                number,
                invocation: (number % 2 == 0)
                    .then(|| Box::new(crate::audit::Invocation::new(7, &text.repeat(10)))),
                text: text.into_bytes().into(),
            }
        }),
        (
            an_id(),
            any::<(u32, BackendId, u32, u32)>(),
            any::<Option<u16>>(),
            any::<(u32, u32, u32)>()
        )
            .prop_map(
                |(proxy, (number, backend, state, rate), weight, (begun, moved, until))| {
                    Command::Drain(Drain {
                        backend,
                        proxy,
                        number,
                        state,
                        rate,
                        weight: weight.map(u32::from),
                        begun: begun.into(),
                        moved: moved.into(),
                        until: until.into(),
                        is_paced: number % 2 == 0,
                    })
                }
            ),
        a_sync().prop_map(Command::Sync),
        user.prop_map(|(hash, id, time)| Command::User {
            hash,
            backend: id,
            time
        }),
        any::<Hash>().prop_map(Command::UserKilled),
        (any::<Hash>(), "[a-z\t]{0,40}").prop_map(|(hash, tag)| Command::Ask {
            hash,
            tag: Cow::Owned(tag.into_bytes()),
        }),
        (an_origin(), an_order())
            .prop_map(|(origin, broadcast)| Command::Broadcast(origin, broadcast)),
    ]
    .boxed()
}

fn a_command() -> BoxedStrategy<(Command<'static>, Stage)> {
    let stage = prop_oneof![Just(Stage::Handshake), Just(Stage::Established)];
    prop_oneof![a_handshake_line(), (an_ordinary_line(), stage)].boxed()
}

const STAGES: [Stage; 5] = [
    Stage::Version,
    Stage::Me,
    Stage::Handshake,
    Stage::Hosts,
    Stage::Established,
];

proptest! {
    #[test]
    fn what_is_written_is_read_again((command, stage) in a_command()) {
        let line = written(&command, NOW);
        prop_assert!(line.len() <= MAX_LINE);
        prop_assert_eq!(whole(&line, at(stage)), Ok(command));
    }

    #[test]
    fn a_command_that_fits_can_be_forwarded_by_anybody(
        origin in an_origin(),
        name in bytes(700),
        ring in 0..=MINOR,
    ) {
        let broadcast = Broadcast::UserKick(name);
        let fits = broadcast.fits();
        let mut out = b"before".to_vec();
        let versions = Versions { peer: MINOR, ring, level: RingLevel::Dovecot };
        let wrote = Command::Broadcast(origin, broadcast).write(versions, &mut out);
        prop_assert!(wrote.is_ok() || !fits);
        prop_assert!(out.len() <= b"before".len() + MAX_LINE + 1);
        prop_assert!(wrote.is_ok() || out == b"before");
    }

    #[test]
    fn any_bytes_are_a_line_or_an_error(
        word in prop::sample::select(vec![
            "", "VERSION", "ME", "OPTIONS", "HOST-HAND-START", "HOST-HAND-END", "HOST", "U", "USER",
            "DONE", "PING", "PONG", "CONNECT", "QUIT", "DIRECTOR", "DIRECTOR-REMOVE", "SYNC",
            "USER-WEAK", "HOST-REMOVE", "HOST-FLUSH", "USER-MOVE", "USER-KICK", "USER-KICK-ALT",
            "USER-KICK-HASH", "USER-KILLED", "USER-KILLED-EVERYWHERE", "NOPE",
        ]),
        rest in prop_oneof![
            "(\t(127\\.0\\.0\\.1|9090|[0-9]{1,11}|-?[0-9]{1,20}|U[0-9]{0,12}|[a-z\u{1}]{0,4}|::1)){0,8}"
                .prop_map(String::into_bytes),
            prop::collection::vec(any::<u8>(), 0..1100),
        ],
        stage in prop::sample::select(STAGES.to_vec()),
        dialler: bool,
        peer_minor in 0u32..12,
    ) {
        let role = if dialler { Role::Dialler } else { Role::Acceptor };
        let context = Context { stage, role, peer_minor };
        let line = [word.as_bytes(), &rest].concat();
        match whole(&line, context) {
            Err(error) => prop_assert!(!error.to_string().is_empty()),
            Ok(command) => {
                // A tag of a peer below minor 7 and the text of QUIT are not written as they came.
                let mut out = Vec::new();
                if command.write(NOW, &mut out).is_ok() {
                    out.pop();
                    let context = Context { peer_minor: MINOR, role: Role::Acceptor, stage };
                    let again = whole(&out, context).expect("we read what we write");
                    let mut twice = Vec::new();
                    again.write(NOW, &mut twice).expect("it did fit");
                    twice.pop();
                    prop_assert_eq!(out, twice);
                }
            }
        }
    }
}

/// Seven rules fit, whatever their values are.
fn a_rules_line() -> BoxedStrategy<Command<'static>> {
    let rule = ("[a-z_]{1,26}", any::<u32>(), "(?s).{0,200}")
        .prop_map(|(setting, meaning, value)| PlacementRule::new(&setting, meaning, &value));
    let rules = proptest::collection::vec(rule, 0..=7);
    (any::<u64>(), 0..Stance::ALL.len(), rules)
        .prop_map(|(number, stance, rules)| {
            Command::Rules(RulesLine {
                proxy: proxy(1),
                number,
                stance: Stance::ALL[stance],
                rules,
            })
        })
        .boxed()
}
