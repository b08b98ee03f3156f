use proptest::prelude::*;

use super::RecordKind::{Failover, Suspension};
use super::*;

fn change(records: &mut Records, key: &str, text: Option<&str>, now: u64) -> RecordLine {
    let change = RecordChange {
        kind: Suspension,
        key: key.into(),
        text: text.map(str::to_owned),
    };
    let line = records.line_of(&change, Wall(now)).unwrap();
    assert!(hear(records, &line));
    line
}

fn hear(records: &mut Records, line: &RecordLine) -> bool {
    let is_news = records.is_news(line);
    if is_news {
        records.take(line);
    }
    is_news
}

#[test]
fn a_later_command_wins_also_against_a_clock_that_was_ahead() {
    let (mut ahead, mut behind) = (Records::default(), Records::default());
    let set = change(&mut ahead, "ann", Some("first"), 9000);
    assert!(hear(&mut behind, &set));
    let lifted = change(&mut behind, "ann", None, 100);
    assert!(hear(&mut ahead, &lifted));
    assert!(!hear(&mut ahead, &set));
    assert_eq!(ahead.get(Suspension, b"ann"), None);
}

#[test]
fn a_new_text_keeps_the_time_and_is_unsaved_until_its_version_is_written() {
    let mut records = Records::default();
    change(&mut records, "ann", Some("first"), 100);
    change(&mut records, "ben", Some("other"), 100);
    let written = records.version();
    change(&mut records, "ann", Some("second\nline"), 200);
    records.set_saved(written);
    let ann = records.get(Suspension, b"ann").unwrap();
    assert_eq!((ann.since, &*ann.text), (Wall(100), "second line"));
    let saved = [b"ann", b"ben"].map(|it| records.is_saved(Suspension, it));
    assert_eq!((saved, records.has_unsaved()), ([false, true], true));
}

#[test]
fn lifted_records_are_bounded_and_the_oldest_is_no_news_again() {
    let mut records = Records::default();
    change(&mut records, "kept", Some(""), 1);
    let first = change(&mut records, "first", None, 1);
    for number in 0..MAX_LIFTED {
        change(&mut records, &number.to_string(), None, 1);
    }
    assert_eq!(records.line_count(), MAX_LIFTED + 1);
    assert!(records.get(Suspension, b"kept").is_some() && !records.is_news(&first));
}

#[test]
fn too_many_records_and_keys_that_fit_no_line_are_refused() {
    let mut records = Records::default();
    for number in 0..MAX_RECORDS {
        change(&mut records, &number.to_string(), Some(""), 1);
    }
    let error = |kind, key: &[u8]| {
        let (key, text) = (key.to_vec(), Some(String::new()));
        let change = RecordChange { kind, key, text };
        records.line_of(&change, Wall(1)).err()
    };
    assert_eq!(error(Suspension, b"ann"), Some(RecordError::TooMany));
    assert_eq!(
        (error(Suspension, b"7"), error(Failover, b"a")),
        (None, None)
    );
    assert_eq!(error(Failover, b"a\0b"), Some(RecordError::BadKey));
    assert_eq!(error(Failover, &[b'a'; 321]), Some(RecordError::BadKey));
}

#[test]
fn the_first_format_of_the_file_opens_whole_and_is_written_the_same() {
    let file = include_bytes!("../../../tests/golden/state/records-1");
    let records = Records::from_file(file).unwrap();
    let suspended = Vec::from_iter(records.all(Suspension).map(|(key, it)| (key, &*it.text)));
    let ann: &[u8] = b"ann@example.org";
    assert_eq!(suspended, [(ann, "root: restore from backup")]);
    let pair = records.get(Failover, b"pair").unwrap();
    assert_eq!(
        (pair.since, records.has_unsaved()),
        (Wall(1_798_000_100), false)
    );
    assert_eq!(records.to_file(), file);
}

#[test]
fn the_first_format_of_the_journal_opens_whole() {
    let file = include_bytes!("../../../tests/golden/state/records-1");
    let journal = include_bytes!("../../../tests/golden/state/records-journal-1");
    let mut records = Records::from_file(file).unwrap();
    records.read_journal(WholeFile::of(file), journal).unwrap();
    let suspended = Vec::from_iter(records.all(Suspension).map(|(key, it)| (key, &*it.text)));
    assert_eq!(suspended, [(&b"cat@example.org"[..], "root: spam")]);
    assert!(records.bans().has([192, 0, 2, 7].into(), || Wall(1)));
}

#[test]
fn the_bytes_that_a_change_writes_do_not_grow_with_the_records() {
    let mut records = Records::default();
    let (mut whole, mut journal) = (WholeFile::of(&records.to_file()), Vec::new());
    let mut written = [0; 2];
    for number in 0..4000 {
        let version = records.version();
        change(&mut records, &format!("user{number:04}"), Some("why"), 1);
        let head = Records::JOURNAL.parse_head(&journal).ok();
        let before = journal.len();
        written[number / 2000] += match records.journal_update(whole, head, version) {
            Some(update) => {
                update.apply_to(&mut journal);
                journal.len() - before
            }
            None => {
                let file = records.to_file();
                whole = WholeFile::of(&file);
                journal = Vec::new();
                file.len()
            }
        };
    }
    let line = records.to_file().len() / 4000;
    assert!(written[1] < 2000 * 4 * line, "{written:?}, {line} a line");
}

#[test]
fn every_truncation_and_every_changed_byte_of_the_file_is_found() {
    let file = include_bytes!("../../../tests/golden/state/records-1");
    for at in 0..file.len() {
        let mut changed = *file;
        changed[at] ^= 1;
        assert!(Records::from_file(&file[..at]).is_err(), "cut at {at}");
        assert!(Records::from_file(&changed).is_err(), "changed at {at}");
    }
}

proptest! {
    #[test]
    fn proxies_agree_in_whatever_order_they_hear_the_lines(
        lines in prop::collection::vec((prop::sample::select(&[0, 1, 2, 9]), "[ab\t\r\n\x01]{0,2}", 0..4u64, prop::option::of("[xy]")), 0..20)
    ) {
        let lines = Vec::from_iter(lines.into_iter().map(|(kind, key, stamp, text)| RecordLine {
            kind,
            key: key.into(),
            stamp,
            value: text.map(|it| (7, it)),
        }));
        let (mut one, mut other) = (Records::default(), Records::default());
        for (first, last) in lines.iter().zip(lines.iter().rev()) {
            hear(&mut one, first);
            hear(&mut other, last);
        }
        let read = Records::from_file(&other.to_file()).unwrap();
        prop_assert!(one.lines().eq(read.lines()));
        prop_assert_eq!(one.count(Suspension), one.all(Suspension).count());
    }
}
