use homing_core::{Mono, Wall};
use homing_mail::Protocol;
use homing_tls::expiry::Expiry;
use homing_wire::identity::BackendId;

use super::record::Outcome;
use super::*;
use homing_certificates::watch::{CertificateInUse, Purpose};

const IMAP: CheckedService = CheckedService::Logins(Protocol::Imap);

fn service(kind: CheckedService, host: u8) -> Service {
    (
        kind,
        BackendService::new(BackendId::new([192, 0, 2, host].into()), 1),
    )
}

fn failed() -> Outcome {
    Outcome::Failed(String::new())
}

fn missed() -> Outcome {
    Outcome::NotReached(String::new())
}

/// The checks of each pass in 30 s, for 200 backends with three ports whose certificate `expires` then.
fn passes(served: &Served, expires: Wall) -> Vec<Vec<Service>> {
    let expiry = Expiry {
        expires,
        renew_by: expires,
        names: Vec::new(),
        intermediate: None,
        has_unreadable_dates: false,
    };
    let shown = vec![CertificateInUse::of_file(Purpose::Backend, None, expiry)];
    let kinds = [
        IMAP,
        CheckedService::Logins(Protocol::Pop3),
        CheckedService::Deliveries,
    ];
    let mut records = BTreeMap::<Service, Record>::new();
    for port in (0..200).flat_map(|host| kinds.map(|kind| service(kind, host))) {
        records.entry(port).or_default().note(
            port,
            Outcome::Passed,
            shown.clone(),
            Mono(0),
            Wall(0),
        );
    }
    let mut schedule = Schedule::default();
    Vec::from_iter((1..=15).map(|pass| {
        let date = Wall(2 * pass);
        let now = Mono(date.0 * Mono::SECOND);
        let due = Vec::from_iter(schedule.due(&records, served, now, date));
        for &port in &due {
            records
                .entry(port)
                .or_default()
                .note(port, Outcome::Passed, shown.clone(), now, date);
        }
        due
    }))
}

#[test]
fn ports_take_turns_and_backends_are_spread_over_the_round() {
    let passes = passes(&Served::new(), Wall(1000));
    assert!(passes.iter().all(|due| due.len() < 100));
    assert_eq!(passes.concat().len(), 600);
    assert_eq!(
        std::collections::BTreeSet::from_iter(passes.concat()).len(),
        600
    );
}

#[test]
fn logins_replace_checks_until_the_certificate_expires() {
    let served = Served::from_iter(
        (0..200).map(|host| (service(IMAP, host).1.id(), ["imap".to_owned()].into())),
    );
    let passes = passes(&served, Wall(21));
    assert!(passes[..10].iter().all(Vec::is_empty));
    assert_eq!(passes[10].len(), 600);
}

#[test]
fn a_fault_of_tls_needs_two_failures_in_a_row_and_ends_when_the_server_is_gone() {
    let tls = Some(FaultKind::Tls);
    for (kind, gone) in [
        (IMAP, None),
        (CheckedService::AuthServer, Some(FaultKind::Unreachable)),
    ] {
        let mut record = Record::default();
        let outcomes = [
            failed(),
            missed(),
            failed(),
            failed(),
            missed(),
            missed(),
            Outcome::Passed,
        ];
        let faults = outcomes.map(|outcome| {
            record.note(service(kind, 1), outcome, Vec::new(), Mono(1), Wall(1));
            record.fault().map(|fault| fault.kind)
        });
        assert_eq!(faults, [None, None, None, tls, tls, gone, None]);
    }
}

#[test]
fn only_a_change_that_is_found_in_turn_calls_for_the_other_ports() {
    let mut record = Record::default();
    let outcomes = [
        Outcome::Passed,
        failed(),
        failed(),
        Outcome::Passed,
        failed(),
        Outcome::Passed,
    ];
    let calls = outcomes
        .map(|outcome| record.note(service(IMAP, 1), outcome, Vec::new(), Mono(1), Wall(1)));
    assert_eq!(calls, [false, true, false, true, true, false]);
}
