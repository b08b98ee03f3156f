//! Commands to a proxy that other operators use too.

use std::collections::VecDeque;
use std::fmt::Display;
use std::net::IpAddr;
use std::time::Duration;

use super::Operation;
use super::backends::{BackendChange, ChangeBackend};
use super::conversation::{Conversation, block_on};
use super::disable::DisableBackends;
use super::drain::Pace;
use super::flush::Flush;
use super::homes::wait_for;
use super::progress::Resumed;
use super::restore::RestoreBackends;
use super::ring::{ChangeProxy, ProxyAddress};
use super::suspensions::SuspendUser;
use super::users::{KickUser, Kicked};
use crate::dump::Dump;
use crate::features::Features;
use crate::names::WrittenName;
use crate::response::{ReadError, Response};
use homing_core::Mono;
use homing_wire::admin::Command;
use homing_wire::identity::BackendId;

const BACKEND: BackendId = BackendId::new(IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1)));
const UP: &str = "10.0.0.1\t100\t3\tt\tU\t0\n";
const DOWN: &str = "10.0.0.1\t100\t3\tt\tD\t5\n";
const DRAIN: &str = "10.0.0.1\t20\tdraining\t1\t100\t5\n";

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum ScriptError {
    #[error("hung up on {0}")]
    HungUp(&'static str),
    #[error("unexpected reply: {0}")]
    Unexpected(String),
}

/// A proxy with a script: from all commands so far to its lines. Without any it hangs up.
struct Scripted<S> {
    script: S,
    said: Vec<String>,
    /// All commands so far, with their arguments.
    sent: Vec<u8>,
    steps: Vec<(Command, Response)>,
    lines: VecDeque<&'static str>,
}

impl<S> Scripted<S> {
    fn new(script: S) -> Scripted<S> {
        Scripted {
            script,
            said: Vec::new(),
            sent: Vec::new(),
            steps: Vec::new(),
            lines: VecDeque::new(),
        }
    }
}

impl<S: Fn(&[String]) -> Option<&'static str> + Send> Scripted<S> {
    fn say(&mut self, command: &Command) {
        self.said.push(command.word().to_owned());
        self.sent.extend(command.line());
        self.sent.push(b'\n');
        self.lines =
            (self.script)(&self.said).map_or_else(VecDeque::new, |it| it.split('\n').collect());
    }

    fn reply(&mut self, command: &Command) -> Result<Response, ScriptError> {
        let hung_up = || ScriptError::HungUp(command.word());
        let next_line = || self.lines.pop_front().map(Vec::from).ok_or_else(hung_up);
        Response::read(command, next_line).map_err(|error| match error {
            ReadError::Connection(error) => error,
            other => panic!("{other:?}"),
        })
    }
}

impl<S: Fn(&[String]) -> Option<&'static str> + Send> Conversation for Scripted<S> {
    type Fault = ScriptError;

    async fn ask(&mut self, command: &Command) -> Result<Response, ScriptError> {
        self.say(command);
        let response = self.reply(command)?;
        self.steps.push((command.clone(), response.clone()));
        Ok(response)
    }

    async fn ask_batch(&mut self, commands: &[Command]) -> Result<Vec<Response>, ScriptError> {
        commands
            .iter()
            .map(|command| block_on(self.ask(command)))
            .collect()
    }

    fn features(&mut self) -> Result<Features, ScriptError> {
        Ok(Features {
            is_homing: true,
            ..Features::default()
        })
    }

    fn now(&self) -> Mono {
        Mono(0) + Duration::from_secs(self.steps.len() as u64)
    }

    async fn pause(&mut self, _: Duration) {}

    fn unexpected(&self, what: &dyn Display) -> ScriptError {
        ScriptError::Unexpected(what.to_string())
    }
}

fn change(change: BackendChange) -> ChangeBackend {
    ChangeBackend {
        backend: BACKEND,
        change,
    }
}

#[test]
fn an_operation_that_returns_after_any_step_takes_each_step_once_and_has_the_same_reply() {
    // Of three sessions one survives.
    let script = |said: &[String]| match said.last()?.as_str() {
        "HOMING-SESSIONS" => Some("OK\t3"),
        "HOMING-SESSIONS-LEFT" => Some("OK\t1"),
        "HOMING-REQUEST" => Some(
            r#"{"Ok":{"sessions":[],"failures":[],"answered":["a:1"],"truncated":[],"unanswered":[]}}"#,
        ),
        _ => Some("OK"),
    };
    let kick = KickUser {
        user: "ann".to_owned(),
        passdb_field: None,
        graceful: None,
        counts: true,
    };
    let mut daemon = Scripted::new(script);
    let whole = serde_json::json!(block_on(kick.run(&mut daemon)).expect("a reply"));
    let whole: Kicked = serde_json::from_value(whole).expect("the same reply");
    assert_eq!(whole.ended.sessions_ended, Some(2));
    for count in 0..=daemon.steps.len() {
        let (taken, rest) = daemon.steps.split_at(count);
        let taken = taken
            .iter()
            .cloned()
            .map(|(command, response)| (command, Ok(response)));
        let mut client = Scripted::new(script);
        let kicked = block_on(kick.run(&mut Resumed::new(&mut client, taken.collect(), 0)));
        assert_eq!(client.steps, rest);
        assert_eq!(
            format!("{:?}", kicked.expect("a reply")),
            format!("{whole:?}")
        );
    }
}

#[test]
fn the_final_dot_of_a_name_reaches_the_daemon() {
    let name = Some(WrittenName("mail.example.".parse().expect("a name")));
    let add = change(BackendChange::Add {
        name,
        tag: None,
        weight: None,
        probes: false,
    });
    let add: ChangeBackend = serde_json::from_value(serde_json::json!(add)).expect("the request");
    let mut proxy = Scripted::new(|_: &[String]| Some(""));
    block_on(add.run(&mut proxy)).expect("a reply");
    assert_eq!(proxy.steps[1].0.line(), b"HOST-SET\tname:mail.example.");
}

#[test]
fn a_backend_comes_up_unless_its_drain_goes_on() {
    for (cancelled, reply, last) in [
        ("OK", "OK", "HOST-UP"),
        // Another operator has ended it in between.
        ("NOTFOUND", "OK", "HOST-UP"),
        ("TRYAGAIN", "TRYAGAIN", "HOMING-DRAIN-CANCEL"),
    ] {
        let mut proxy = Scripted::new(|said: &[String]| match said.last()?.as_str() {
            "HOST-LIST" => Some(UP),
            "HOMING-DRAIN-LIST" => Some(DRAIN),
            "HOMING-DRAIN-CANCEL" => Some(cancelled),
            _ => Some("OK"),
        });
        let done = block_on(change(BackendChange::Up { release: false }).run(&mut proxy))
            .expect("a reply");
        assert_eq!(done.ended.reply.text(), reply);
        let mut commands = proxy.said.iter().filter(|it| !it.ends_with("-LIST"));
        assert_eq!(commands.next_back().map(String::as_str), Some(last));
    }
}

#[test]
fn a_drain_has_the_rate_that_its_time_needs() {
    // Three users are there.
    let rate = |users: u32| Pace::Rate(users.try_into().expect("not 0"));
    let four = std::num::NonZeroU32::new(4);
    for (pace, graceful, command) in [
        (rate(7), None, "HOMING-DRAIN\t10.0.0.1\t7"),
        (Pace::Within(1), None, "HOMING-DRAIN\t10.0.0.1\t3"),
        (
            Pace::of(None, four).expect("a pace"),
            four,
            "HOMING-GENTLY\t4\tHOMING-DRAIN\t10.0.0.1\t2",
        ),
        (rate(u32::MAX), None, "HOMING-DRAIN\t10.0.0.1\t100000"),
    ] {
        let mut proxy = Scripted::new(|said: &[String]| match said.last()?.as_str() {
            "HOST-LIST" => Some(UP),
            _ => Some("OK"),
        });
        let done = block_on(
            change(BackendChange::Drain {
                pace,
                graceful,
                paced: false,
                deferred: false,
            })
            .run(&mut proxy),
        );
        assert_eq!(done.expect("a reply").ended.reply, Response::OK);
        let sent = String::from_utf8_lossy(&proxy.sent);
        let commands: Vec<&str> = sent.lines().filter(|it| *it != "HOST-LIST").collect();
        assert_eq!(commands, [command]);
    }
}

#[test]
fn a_command_about_a_proxy_tells_its_port() {
    for (is_new, is_forced, port, command) in [
        (true, false, Some(9090), "DIRECTOR-ADD\t10.0.0.1\t9090\n"),
        (false, false, None, "DIRECTOR-REMOVE\t10.0.0.1\n"),
        (false, true, None, "DIRECTOR-REMOVE\t10.0.0.1\t\tforce\n"),
    ] {
        let mut proxy = Scripted::new(|_: &[String]| Some("OK"));
        let change = ChangeProxy {
            proxy: ProxyAddress::Ip(BACKEND.wire_form()),
            port,
            is_new,
            is_forced,
        };
        let changed = block_on(change.run(&mut proxy));
        let changed = changed.expect("a reply");
        assert_eq!((changed.port, &*changed.ended.state), (port, "done"));
        assert_eq!(String::from_utf8_lossy(&proxy.sent), command);
    }
}

#[test]
fn a_change_names_the_tags_that_it_leaves_alone_if_it_can() {
    for (after, tags) in [(Some(DOWN), &["t"][..]), (Some(UP), &[]), (None, &[])] {
        let mut proxy = Scripted::new(|said: &[String]| match said.len() {
            1 => Some(UP),
            2 => Some("OK"),
            _ => after,
        });
        let done = block_on(change(BackendChange::Down).run(&mut proxy));
        let done = done.expect("a reply");
        assert_eq!(done.ended.state, "done");
        assert_eq!(done.tags_without_backend, tags);
    }
}

#[test]
fn a_restore_is_content_if_another_has_removed_a_backend() {
    let dump =
        Dump::parse("format = 1\nbackends = []\nremoved = [\"10.0.0.1\"]\n").expect("a dump");
    let script = |said: &[String]| match said.last()?.as_str() {
        "HOST-LIST" => Some(UP),
        "HOMING-HEALTH" => Some(""),
        _ => Some("NOTFOUND"),
    };
    for (dry_run, expected) in [(false, Some(Response::OK)), (true, None)] {
        let restore = RestoreBackends {
            dump: dump.clone(),
            remove_others: false,
            dry_run,
        };
        let (steps, others) = block_on(restore.run(&mut Scripted::new(script))).expect("replies");
        assert_eq!((steps.len(), others), (1, 0));
        assert_eq!(steps[0].response, expected);
    }
}

#[test]
fn a_resumed_batch_sends_only_the_commands_without_a_response() {
    let commands = [
        Command::HostUp(BACKEND),
        Command::HostRemove([10, 0, 0, 2].into()),
    ];
    let mut proxy = Scripted::new(|_: &[String]| Some("NOTFOUND"));
    let taken = vec![(commands[0].clone(), Ok(Response::OK))];
    let responses = block_on(Resumed::new(&mut proxy, taken, 1).ask_batch(&commands));
    assert_eq!(proxy.said, ["HOST-REMOVE"]);
    assert_eq!(responses, Ok(vec![Response::OK, proxy.steps[0].1.clone()]));
}

#[test]
fn a_suspension_gives_up_early_only_on_a_proxy_that_has_never_answered() {
    const DONE: &str = r#"{"Ok":{"state":"done"}}"#;
    const ALL: &str = r#"{"Ok":{"directors":[],"unanswered":[]}}"#;
    const NO_A: &str =
        r#"{"Ok":{"directors":[],"unanswered":[{"director":"a","reason":"timeout"}]}}"#;
    const NO_B: &str =
        r#"{"Ok":{"directors":[],"unanswered":[{"director":"b","reason":"timeout"}]}}"#;
    for (replies, timeout, unconfirmed) in [
        // One proxy after the other is upgraded.
        (&[ALL, DONE, NO_A, NO_B, NO_B, ALL][..], 60, 0),
        (&[NO_A, DONE, NO_A, NO_B, ALL], 60, 0),
        // A proxy is down from the start.
        (&[NO_A, DONE, NO_A, NO_A], 60, 1),
        // A proxy stops, and each question takes seconds of the timeout.
        (&[ALL, DONE, NO_A, NO_A, NO_A], 5, 1),
    ] {
        let mut proxy = Scripted::new(|said: &[String]| replies.get(said.len() - 1).copied());
        let suspend = SuspendUser {
            user: "ann".to_owned(),
            why: String::new(),
            timeout,
        };
        let changed = block_on(suspend.run(&mut proxy)).expect("a reply");
        assert_eq!(changed.expect("a change").unconfirmed.len(), unconfirmed);
        assert_eq!(proxy.said.len(), replies.len());
    }
}

#[test]
fn a_suspension_counts_the_sessions_that_dovecot_lists() {
    const HOMES: &str = concat!(
        r#"{"Ok":{"unanswered":[],"directors":["#,
        r#"{"director":"new","has_state_path":true,"serves_users":true,"suspends_accounts":true,"users":[{"#,
        r#""user":"ann","suspension":"stolen","is_saved":true,"is_undecided":false,"sessions":0,"#,
        r#""same_hash":{"sessions":0,"names":[]}}]}]}}"#,
    );
    let replies = [HOMES, r#"{"Ok":{"state":"done"}}"#, HOMES, "OK\t2"];
    let mut proxy = Scripted::new(|said: &[String]| replies.get(said.len() - 1).copied());
    let suspend = SuspendUser {
        user: "ann".to_owned(),
        why: "stolen".to_owned(),
        timeout: 60,
    };
    let changed = block_on(suspend.run(&mut proxy)).expect("a reply");
    let open = changed.expect("a change").open;
    assert_eq!(open.older_proxies, Some(Vec::new()));
    assert_eq!(open.sessions_of_other_names, Some(2));
}

#[test]
fn nobody_moves_unless_all_backends_have_gone_down() {
    let mut proxy = Scripted::new(|said: &[String]| match said.len() {
        2 => Some("OK"),
        3 => Some("NOTFOUND"),
        _ => Some(UP),
    });
    let disable = DisableBackends {
        backends: vec![BACKEND, [10, 0, 0, 2].into()],
        verbose: false,
        flushes_ranges: true,
    };
    let reply = block_on(disable.run(&mut proxy)).expect("a reply");
    assert_eq!(reply.expect_err("a rejection").len(), 2);
    proxy.said.retain(|word| word != "HOST-LIST");
    assert_eq!(proxy.said, ["HOST-DOWN", "HOST-DOWN"]);
}

/// Runs a request as a client has sent it, at two backends that keep their users. Returns the flushes and the commands.
fn disable_both(request: &str) -> (Vec<Flush>, String) {
    let mut proxy = Scripted::new(|said: &[String]| match said.last()?.as_str() {
        "HOST-LIST" => Some("10.0.0.1\t100\t3\tt\tD\t5\n10.0.0.2\t100\t0\tt\tD\t5\n"),
        "HOST-DOWN" | "HOST-RESET-USERS" => Some("OK"),
        "HOMING-SESSIONS" => Some("OK\t0"),
        _ => Some(""),
    });
    let disable: DisableBackends = serde_json::from_str(request).unwrap();
    let flushes = block_on(disable.run(&mut proxy)).expect("a reply");
    (flushes.unwrap(), String::from_utf8(proxy.sent).unwrap())
}

#[test]
fn only_a_homing_is_sent_the_flush_of_a_range() {
    let plain = r#"{"backends":["10.0.0.1","10.0.0.2"],"verbose":false}"#;
    let (_, sent) = disable_both(plain);
    assert_eq!(sent.matches("HOST-RESET-USERS").count(), 2, "{sent}");
    assert!(!sent.contains("to="), "{sent}");
    let (flushes, sent) = disable_both(&plain.replace('}', r#","flushes_ranges":true}"#));
    assert_eq!(sent.matches("HOST-RESET-USERS").count(), 1, "{sent}");
    assert!(sent.contains("to=10.0.0.2"), "{sent}");
    let users = Vec::from_iter(flushes[1].after.iter().map(|host| host.users));
    assert_eq!(users, [3, 0]);
}

#[test]
fn the_questions_and_the_reply_of_a_disabled_range_are_linear_in_its_size() {
    let cost = |count: u8| {
        let row = |last| format!("10.0.0.{last}\t100\t0\tt\tD\t5\n");
        let list: &'static str = String::from_iter((1..=count).map(row)).leak();
        let mut proxy = Scripted::new(|said: &[String]| match said.last()?.as_str() {
            "HOST-LIST" => Some(list),
            "HOST-DOWN" | "HOST-RESET-USERS" => Some("OK"),
            _ => Some("OK\t0"),
        });
        let disable = DisableBackends {
            backends: Vec::from_iter((1..=count).map(|last| [10, 0, 0, last].into())),
            verbose: false,
            flushes_ranges: true,
        };
        let flushes = block_on(disable.run(&mut proxy)).expect("a reply").unwrap();
        assert_eq!(flushes.len(), usize::from(count));
        let lists = proxy.said.iter().filter(|word| *word == "HOST-LIST");
        let rows = flushes
            .iter()
            .map(|flush| flush.before.len() + flush.after.len());
        [lists.count(), rows.sum()]
    };
    assert_eq!([cost(20), cost(200)], [[4, 40], [4, 400]]);
}

/// Each answer of the script takes a second.
#[test]
fn slow_answers_count_against_the_timeout_of_a_wait() {
    let mut proxy = Scripted::new(|_: &[String]| {
        Some(r#"{"Err":{"kind":"try_again","detail":"the ring is busy"}}"#)
    });
    let waited = block_on(wait_for(&mut proxy, &[], 3.try_into().unwrap(), |_| None));
    assert!(waited.unwrap().is_err());
    assert_eq!(proxy.steps.len(), 3);
}
