//! Several threads give the result of one.

use std::time::Duration;

use loadgen::{Amount, Load, MailProtocol, Plan, Popularity, Security, Users};

use crate::command::loadgen;
use crate::mailserver::{Verdict, plan, right, start};
use crate::mocks::Mocks;
use crate::scripted::{self, Answer};

/// All counts of a run's measured part.
fn counts(plan: &Plan, threads: u32) -> String {
    let report = loadgen::run(
        &Plan {
            threads,
            ..plan.clone()
        },
        |_| {},
    )
    .unwrap();
    assert!(report.passed(), "{report}");
    let in_intervals: u64 = report
        .intervals
        .iter()
        .map(|interval| interval.latency.count)
        .sum();
    assert_eq!(in_intervals, report.begun);
    let groups = Vec::from_iter(
        report
            .groups
            .iter()
            .filter(|group| group.by != "target")
            .map(|group| (&group.name, group.latency.count)),
    );
    let backends = report.backends.iter().filter(|backend| backend.lookups > 0);
    let backends = Vec::from_iter(backends.map(|backend| (&backend.host, backend.lookups)));
    format!(
        "{} {} {} {groups:?} {backends:?}",
        report.lookups, report.users, report.refused_as_planned
    )
}

#[test]
fn one_and_two_threads_give_the_same_counts_for_one_seed() {
    // Each user has a backend of its own, so the counts of backends are those of users.
    let server = start(
        MailProtocol::Imap,
        Security::Plain,
        |_, user, password| match password {
            "pw" => Verdict::In(user.to_owned()),
            _ => Verdict::Refused,
        },
    );
    let closed = Plan {
        amount: Amount::Lookups(101),
        wrong_share: 0.1,
        ..plan(&[&server])
    };
    let moment = Duration::from_millis(50);
    let open = Plan {
        load: Load::Open { rate: 1500.0 },
        amount: Amount::Time(moment),
        warm_up: moment,
        popularity: Popularity::Zipf { exponent: 1.0 },
        new_share: 0.2,
        ..closed.clone()
    };
    let storm = Plan {
        load: Load::Storm { within: moment },
        ..closed.clone()
    };
    let new = Plan {
        users: Users::New { first: 7 },
        ..closed.clone()
    };
    for plan in [&closed, &open, &storm, &new] {
        assert_eq!(counts(plan, 1), counts(plan, 2));
    }
    let [one, two] = [1, 2].map(|threads| {
        // A scripted director serves one connection.
        let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let paths = directories.each_ref().map(|directory| {
            scripted::director(directory.path(), |_, id, user| {
                Answer::Line(scripted::right(id, user))
            })
        });
        let mut lookups = scripted::plan(&paths[0]);
        lookups.targets = paths.map(loadgen::Target::Authreply).into();
        lookups.connections = 2;
        counts(&lookups, threads)
    });
    assert_eq!(one, two);
    assert_ne!(
        counts(&closed, 2),
        counts(
            &Plan {
                seed: 2,
                ..closed.clone()
            },
            2
        )
    );
}

#[test]
fn a_user_whom_two_threads_find_on_two_backends_fails_the_run() {
    let mocks = Mocks::start("imap", 2, "");
    let targets = "--target imap:$NET.1:$PORT --target imap:$NET.2:$PORT --backend-mark backend=";
    let run =
        format!("run {targets} --threads 2 --connections 2 --users 1 --lookups 2 --warm-up 0");
    let table = mocks.loadgen(1, &run);
    assert!(table.contains("ERROR other backend: 1"), "{table}");
    // The first thread does not wait for one that has failed.
    mocks.loadgen(0, "mock-control control kill $NET.2");
    assert!(mocks.loadgen(2, &run).contains("cannot connect"));
}

#[test]
fn each_run_of_a_search_has_all_threads() {
    let mocks = Mocks::start("imap", 1, "");
    let options = "--threads 2 --rate 4 --seconds 0.1 --warm-up 0 --fail-if 'max>1us'";
    let text = mocks.loadgen(1, &format!("search --target imap:$NET.1:$PORT {options}"));
    assert_eq!(text.matches("fails: max>1us").count(), 3, "{text}");
}

#[test]
fn a_light_load_comes_from_all_addresses_of_a_network() {
    let server = start(MailProtocol::Imap, Security::Plain, right);
    let directory = tempfile::tempdir().unwrap();
    let options =
        "--source 127.0.9.0/29 --threads 2 --connections 6 --rate 50 --lookups 6 --warm-up 0";
    let output = loadgen(
        directory.path(),
        &format!("--target imap:{} {options}", server.target.address()),
    );
    assert!(output.status.success(), "{output:?}");
    let expected = (1..=6).map(|host| std::net::IpAddr::from([127, 0, 9, host]));
    assert_eq!(*server.seen.clients.lock(), expected.collect());
}
