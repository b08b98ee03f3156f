//! Deliveries and the mixed day, by the command line, against a fake store.

use std::collections::BTreeSet;
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use crate::mocks::group;
use crate::store::{Fault, Store};

/// Four users with two devices each, who get 20 mails.
const DAY: &str =
    "--users 4 --connections 8 --devices 2 --storm 0 --watch 0.2 --mail-rate 100 --relaxed";

struct Site {
    store: Store,
    directory: TempDir,
}

impl Site {
    fn new(fault: Fault) -> Self {
        let site = Self {
            store: Store::new(fault),
            directory: tempfile::tempdir().unwrap(),
        };
        site.write_accounts("ann@example.org bob@example.org cy@example.org other@example.org");
        site
    }

    fn write_accounts(&self, names: &str) {
        let lines: String = names
            .split(' ')
            .map(|name| [name, ":pw\n"].concat())
            .collect();
        std::fs::write(self.directory.path().join("users"), lines).unwrap();
    }

    #[track_caller]
    fn loadgen(&self, status: i32, arguments: &str) -> String {
        let mut command = Command::new(env!("CARGO_BIN_EXE_loadgen"));
        command
            .args(arguments.split_whitespace())
            .current_dir(&self.directory);
        let output = command.output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(output.status.code(), Some(status), "{arguments}\n{text}");
        text
    }

    /// The options for these targets and the accounts.
    fn targets(&self, kinds: &[&'static str]) -> String {
        let targets = kinds.iter().map(|kind| self.store.listen(kind));
        format!("{} --accounts users", Vec::from_iter(targets).join(" "))
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.directory.path().join(name)).unwrap()
    }

    fn json(&self, name: &str) -> Value {
        serde_json::from_str(&self.read(name)).unwrap()
    }
}

#[test]
fn mails_are_marked_and_go_only_to_the_accounts() {
    let site = Site::new(Fault::None);
    let targets = site.targets(&["lmtp", "submission"]);
    let options = "--lookups 12 --warm-up 0 --connections 2 --recipients 2 --mail-size 1000,3000000 --json a.json";
    let said = site.loadgen(0, &format!("run {targets} {options}"));
    assert!(
        said.contains("mails           12 in") && said.contains("NOT CHECKED"),
        "{said}"
    );
    let (result, state) = (site.json("a.json"), site.store.state.lock());
    let by_lmtp = state
        .senders
        .iter()
        .filter(|it| **it == (String::new(), false))
        .count();
    let submitted = state
        .senders
        .iter()
        .filter(|(name, login)| name.ends_with("@example.org") && *login);
    assert_eq!(group(&result, "LMTP")["latency"]["count"], by_lmtp);
    assert_eq!(
        group(&result, "submission")["latency"]["count"],
        submitted.count()
    );
    assert!(
        state
            .mailboxes
            .keys()
            .all(|name| site.read("users").contains(name))
    );
    let mails: Vec<_> = state
        .mailboxes
        .values()
        .flatten()
        .map(|mail| &mail.text)
        .collect();
    let of_size = |size: usize| {
        mails
            .iter()
            .filter(|text| (size - 78..=size).contains(&text.len()))
            .count()
    };
    assert_eq!((of_size(1000), of_size(3_000_000)), (12, 12));
    assert!(
        mails
            .iter()
            .all(|text| text.contains("\r\nAuto-Submitted: auto-generated\r\nX-Loadgen: "))
    );
}

#[test]
fn a_mixed_day_has_a_histogram_of_each_request_in_each_output() {
    let site = Site::new(Fault::None);
    let targets = site.targets(&["imap", "imap", "lmtp", "submission"]);
    let files = "--json a.json --hlog a.hlog --hgrm-dir . --picture a.svg";
    let said = site.loadgen(
        0,
        &format!("run {targets} {DAY} --recipients 2 {files} --fail-if notice-max>60s"),
    );
    assert!(
        said.contains("exactly once: 40 of 40 acknowledged mails; 0 deleted"),
        "{said}"
    );
    let result = site.json("a.json");
    let (sessions, mails) = (&result, &result["deliveries"]);
    for (run, name, count) in [
        (sessions, "EXAMINE", 8),
        (sessions, "notice", 80),
        (mails, "LMTP", 10),
        (mails, "submission", 10),
    ] {
        assert_eq!(group(run, name)["latency"]["count"], count, "{name}");
        assert!(
            said.lines()
                .any(|line| line.split_whitespace().take(2).eq([name, "p50"])),
            "{name}: {said}"
        );
        assert!(
            site.read("a.hlog").contains(&format!("\nTag={name},")),
            "{name}"
        );
        assert!(
            site.read(&format!("{}.hgrm", name.to_lowercase()))
                .contains("Percentile")
        );
    }
    assert!(
        site.read("a.svg")
            .contains("From delivery to the notice in IDLE")
    );
    let state = site.store.state.lock();
    assert_eq!(
        BTreeSet::from_iter(&state.logins[..8]).len(),
        8,
        "each user is at both targets"
    );
    assert_eq!(state.selects, 0);
}

#[test]
fn each_fault_of_a_store_fails_the_day() {
    let faults = [
        (
            Fault::Drop,
            "ERROR acknowledged mails missing from their mailbox: 1\n",
        ),
        (Fault::Double, "ERROR mails that appeared twice: 1\n"),
        (
            Fault::KeepQuiet,
            "ERROR mails that a session in IDLE was not told of",
        ),
        (Fault::HangUp, "delivered without an acknowledgement: 1;"),
        (Fault::Defer, "deliveries: refused with: 451 4.3.0 Later"),
        (
            Fault::Misdeliver,
            "ERROR mails in another user's mailbox: 1\n",
        ),
    ];
    for (fault, line) in faults {
        let site = Site::new(fault);
        let targets = site.targets(&["imap", "lmtp"]);
        // By this skew the fifth mail is not for the last account.
        let said = site.loadgen(
            1,
            &format!("run {targets} {DAY} --zipf 3 --mail-timeout 1 --picture a.svg"),
        );
        assert!(said.contains(line), "{fault:?}: {said}");
        assert!(site.read("a.svg").contains("FAILED, "), "{fault:?}");
    }
}

#[test]
fn only_the_mails_of_the_run_are_deleted() {
    let site = Site::new(Fault::None);
    let targets = site.targets(&["imap", "lmtp"]);
    site.loadgen(0, &format!("run {targets} {DAY}"));
    let before = {
        let mut state = site.store.state.lock();
        state.save(
            "ann@example.org",
            "Subject: real\r\n\r\nX-Loadgen: quoted\r\n",
        );
        state
            .mailboxes
            .values_mut()
            .flatten()
            .for_each(|mail| mail.is_deleted = true);
        state.mailboxes.clone()
    };
    let said = site.loadgen(0, &format!("run {targets} {DAY} --delete"));
    assert!(
        said.contains("20 of 20 acknowledged mails; 20 deleted"),
        "{said}"
    );
    assert_eq!(site.store.state.lock().mailboxes, before);
}

#[test]
fn the_days_of_two_generators_add_up() {
    let site = Site::new(Fault::None);
    let day = format!(
        "{} {}",
        site.targets(&["imap", "lmtp"]),
        DAY.replace("4 --connections 8", "2 --connections 4")
    );
    for share in [1, 2] {
        site.loadgen(
            0,
            &format!("run {day} --share {share}/2 --json {share}.json"),
        );
    }
    let said = site.loadgen(0, "merge 1.json 2.json --json all.json --hlog all.hlog");
    assert!(
        said.contains("exactly once: 40 of 40") && said.contains("\nLMTP "),
        "{said}"
    );
    assert_eq!(
        group(&site.json("all.json"), "notice")["latency"]["count"],
        80
    );
    assert!(site.read("all.hlog").contains("\nTag=LMTP,"));
    assert_eq!(
        BTreeSet::from_iter(&site.store.state.lock().logins).len(),
        4
    );
    assert!(
        site.loadgen(2, "merge 1.json 2.json 1.json")
            .contains("are the same run")
    );
}

#[test]
fn a_search_keeps_each_rate_for_the_sheet() {
    let site = Site::new(Fault::None);
    let search = format!(
        "search {} --rate 100 --seconds 0.05 --warm-up 0 --relaxed",
        site.targets(&["lmtp"])
    );
    let said = site.loadgen(1, &format!("{search} --fail-if max>0us --json slow.json"));
    assert!(
        said.contains("100 mails/s") && said.contains("no rate held"),
        "{said}"
    );
    let mut result = site.json("slow.json");
    let rates = result["search"]
        .as_array()
        .unwrap()
        .iter()
        .map(|tried| &tried["rate"]);
    assert!(
        rates.eq(&[1.57, 3.13, 6.25, 12.5, 25.0, 50.0, 100.0]),
        "{}",
        result["search"]
    );
    // Nine contenders, one for each colour and one more.
    result["search"][3]["failures"] = Value::Array(Vec::new());
    let names = ["a", "b", "c", "d", "e", "f", "g", "h"].map(|name| format!("{name}.json"));
    for name in &names {
        std::fs::write(site.directory.path().join(name), result.to_string()).unwrap();
    }
    site.loadgen(
        0,
        &format!("plot -o sheet.svg slow.json {}", names.join(" ")),
    );
    let sheet = site.read("sheet.svg");
    for text in [
        "p99 of a mail against the rate",
        "lmtp, 4 users, 16 connections",
        "): 13/s, ",
        "): no rate held",
    ] {
        assert!(sheet.contains(text), "{text}");
    }
}

#[test]
fn what_could_reach_other_mailboxes_or_does_nothing_is_refused() {
    let site = Site::new(Fault::None);
    let (lmtp, imap) = (site.targets(&["lmtp"]), site.targets(&["imap"]));
    let (bare, submission) = (site.store.listen("lmtp"), site.targets(&["submission"]));
    for (options, text) in [
        (
            format!("{bare} --suffix @example.org"),
            "only to the accounts of a list",
        ),
        (
            format!("{lmtp} --recipients 5"),
            "--recipients: 5 is outside 1 to 4",
        ),
        (format!("{lmtp} --delete"), "belong to a mixed day"),
        (format!("{lmtp} --hold 1"), "deliveries have no sessions"),
        (format!("{imap} --mail-size 5"), "no mail is sent"),
        (format!("{imap} --devices 2"), "only in a storm"),
        (
            format!("{imap} {bare}"),
            "give --storm, --watch and --mail-rate too",
        ),
        (
            format!("{imap} {bare} {DAY} --time-limit 30"),
            "--mail-timeout together",
        ),
    ] {
        let said = site.loadgen(2, &format!("run {options}"));
        assert!(said.contains(text), "{options}: {said}");
    }
    for (name, targets) in [("root", &submission), ("a@b>,<c@d", &lmtp)] {
        site.write_accounts(name);
        assert!(
            site.loadgen(2, &format!("run {targets}"))
                .contains("cannot be a recipient")
        );
    }
    site.write_accounts("a@b c@d e@f A@b");
    assert!(
        site.loadgen(2, &format!("run {imap} {bare} {DAY}"))
            .contains("listed twice")
    );
    assert!(site.store.state.lock().senders.is_empty());
    site.write_accounts("a@b c@d e@f g@h");
    // It would outlast the test's time limit if the sessions were watched to the end.
    let long_day = DAY.replace("0.2", "500");
    let said = site.loadgen(
        2,
        &format!("run {imap} --target lmtp:127.0.0.1:1 {long_day}"),
    );
    assert!(
        said.contains("cannot connect to the target 127.0.0.1:1"),
        "{said}"
    );
    site.write_accounts("unknown");
    let said = site.loadgen(1, &format!("run {lmtp} --lookups 3 --warm-up 0"));
    assert!(
        said.contains("ERROR refused: 3\nrefused with: 550 5.1.1 No such user"),
        "{said}"
    );
}
