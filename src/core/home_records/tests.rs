use proptest::prelude::*;

use super::*;
use crate::appended_file::FileUpdate;
use crate::records::RecordFileError;

const NOW: Wall = Wall(1_800_000_000);

fn set(records: &mut HomeRecords, name: &str, tag: Option<&str>) {
    let line = records.line_of(name.as_bytes(), tag.map(str::as_bytes), NOW);
    records.take(&line.unwrap());
}

fn tag<'a>(records: &'a HomeRecords, name: &str) -> Option<&'a str> {
    let record = records.get(name.as_bytes())?;
    Some(str::from_utf8(record.tag).unwrap())
}

fn many(count: usize) -> HomeRecords {
    let mut records = HomeRecords::default();
    for number in 0..count {
        set(
            &mut records,
            &format!("first.last{number}@example.org"),
            Some("new"),
        );
    }
    records
}

#[test]
fn a_record_is_set_changed_and_removed_and_earlier_snapshots_stay() {
    let mut records = HomeRecords::default();
    assert_eq!((records.digest(), records.is_initialised()), (0, false));
    set(&mut records, "", None);
    set(&mut records, "ann", Some("new"));
    set(&mut records, "ben", Some(""));
    let earlier = records.clone();
    set(&mut records, "ann", None);
    assert_eq!(tag(&earlier, "ann"), Some("new"));
    assert_eq!(
        [tag(&records, "ann"), tag(&records, "ben")],
        [None, Some("")]
    );
    assert_eq!((records.count(), records.is_initialised()), (1, true));
    let outdated = earlier.lines(group_of(b"ann"), None).next().unwrap();
    assert!(!records.is_news(&outdated));
    assert_eq!(records.get(b"ben").unwrap().since, NOW);
}

#[test]
fn a_record_takes_at_most_100_bytes_and_a_change_copies_and_writes_few() {
    let count = match std::env::var_os("HOMING_FULL_SIZE") {
        Some(_) => 1_000_000,
        None => 20_000,
    };
    let file = many(count).to_file();
    let before = HomeRecords::from_file(&file).unwrap();
    let (memory, disk) = (before.memory() / count, file.len() / count);
    println!("{count} records: {memory} bytes each in memory, {disk} on disk");
    assert!(memory <= 100 && disk <= 100, "{memory} and {disk}");
    let mut records = before.clone();
    set(&mut records, "ann@example.org", Some("new"));
    let pairs = records.groups.iter().zip(&before.groups);
    assert_eq!(pairs.filter(|(new, old)| !Arc::ptr_eq(new, old)).count(), 1);
    let update = records.file_update(HomeRecords::FORMAT.parse_head(&file).ok(), None);
    assert!(matches!(update, Some(FileUpdate::Append { lines, .. }) if lines.len() < 100));
}

#[test]
fn a_file_that_is_cut_or_changed_is_rejected_and_an_unconfirmed_tail_is_ignored() {
    let mut records = many(3);
    let mut file = records.to_file();
    set(&mut records, "a\tb\n@x", Some("old"));
    let update = records.file_update(HomeRecords::FORMAT.parse_head(&file).ok(), None);
    update.unwrap().apply_to(&mut file);
    for length in 0..file.len() {
        assert!(HomeRecords::from_file(&file[..length]).is_err(), "{length}");
    }
    let mut changed = file.clone();
    changed[HomeRecords::FORMAT.head_size() + 30] ^= 1;
    assert_eq!(
        HomeRecords::from_file(&changed).err(),
        Some(RecordFileError::Damaged)
    );
    file.extend_from_slice(b"HOME\t1\t99");
    let read = HomeRecords::from_file(&file).unwrap();
    assert_eq!((read.count(), tag(&read, "a\tb\n@x")), (4, Some("old")));
}

#[test]
fn a_missing_or_outdated_file_is_replaced() {
    let mut records = many(2);
    let backup = HomeRecords::FORMAT.parse_head(&records.to_file()).ok();
    set(&mut records, "ann", Some("new"));
    for found in [None, backup] {
        let update = records.file_update(found, Some(&records));
        assert_eq!(update, Some(FileUpdate::Replace(records.to_file())));
    }
    assert_eq!(HomeRecords::default().file_update(None, None), None);
}

#[test]
fn a_name_is_saved_only_when_its_change_is() {
    let mut records = many(MAX_UNSAVED + 1);
    assert!(!records.is_saved(b"first.last0@example.org"));
    records.set_saved(records.version());
    set(&mut records, "ann", Some("new"));
    assert_eq!(
        [records.is_saved(b"ann"), records.is_saved(b"ben")],
        [false, true]
    );
}

#[test]
fn the_file_of_the_first_release_with_home_records_opens_whole() {
    let file = include_bytes!("../../../tests/golden/state/home-records-1");
    let records = HomeRecords::from_file(file).unwrap();
    let tags = ["ann@example.org", "ben@example.org", "cleo@bücher.example"];
    assert_eq!(
        tags.map(|name| tag(&records, name)),
        [Some("new"), None, Some("")]
    );
    assert!(records.is_initialised());
}

proptest! {
    #[test]
    fn any_order_of_lines_and_writes_gives_the_same_records(
        lines in prop::collection::vec((0..6u8, 0..4u64, prop::option::of(0..3u8), any::<bool>()), 0..40),
    ) {
        let line = |&(name, stamp, tag, _): &(u8, u64, Option<u8>, bool)| HomeLine {
            name: vec![b'a' + name],
            stamp,
            tag: tag.map(|length| vec![b't'; length.into()]),
            is_change: false,
        };
        let (mut forward, mut backward) = (HomeRecords::default(), HomeRecords::default());
        let (mut file, mut written) = (forward.to_file(), None);
        for (first, last) in lines.iter().zip(lines.iter().rev()) {
            for (records, line) in [(&mut forward, line(first)), (&mut backward, line(last))] {
                if records.is_news(&line) {
                    records.take(&line);
                }
            }
            if first.3 {
                if let Some(update) = forward.file_update(HomeRecords::FORMAT.parse_head(&file).ok(), written.as_ref()) {
                    update.apply_to(&mut file);
                }
                forward.set_saved(forward.version());
                written = Some(forward.clone());
                prop_assert_eq!(HomeRecords::from_file(&file).unwrap().to_file(), forward.to_file());
            }
        }
        prop_assert_eq!(forward.to_file(), backward.to_file());
    }
}

#[test]
fn a_stamp_file_vouches_for_no_older_records_and_a_copy_of_it_for_none() {
    let file = include_bytes!("../../../tests/golden/state/home-records-1");
    let backup = HomeRecords::from_file(file).unwrap();
    let first = StampFile::parse(include_bytes!("../../../tests/golden/state/home-stamp-1"));
    assert!(first.unwrap().vouches_for(&backup, 0x18f5_a3c4_1d2e_6000));

    let mut current = backup.clone();
    current.take(&current.line_of(b"dan", Some(b"new"), Wall(1)).unwrap());
    let stamp = StampFile::parse(&StampFile::of(&current, 7).to_bytes()).unwrap();
    assert!(stamp.vouches_for(&current, 7));
    assert!(!stamp.vouches_for(&backup, 7));
    assert!(!stamp.vouches_for(&current, 8));
    assert!(stamp.vouches_for(&current, 0), "the time is not known");
}

#[test]
fn restored_records_keep_their_homes_and_are_written_without_the_mark() {
    let mut file = include_bytes!("../../../tests/golden/state/home-records-1").to_vec();
    let mut records = HomeRecords::from_file(&file).unwrap();
    records.treat_as_restored();
    let update = records.file_update(HomeRecords::FORMAT.parse_head(&file).ok(), None);
    update.unwrap().apply_to(&mut file);
    let read = HomeRecords::from_file(&file).unwrap();
    assert_eq!(tag(&read, "ann@example.org"), Some("new"));
    assert!(!read.is_initialised() && read.digest() == records.digest());
}
