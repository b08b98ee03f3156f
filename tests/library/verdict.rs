//! The verdict of the tier, from the outcomes that proxies record to its one line.

use std::ops::Range;

use homing_api::verdict::{
    AliasesInForce, Answer, BackendEvidence, BackendUse, Cause, CheckResult, ProxyEvidence,
    ProxyWarning, Standing, TierEvidence, Verdict, judge,
};
use homing_core::availability::{Facts, Ring};
use homing_core::failures::Reason;
use homing_core::outcomes::{Attempt, OutcomeLog, Rejections};
use homing_core::{DelayReason, Mono};
use homing_kit::situations::model::{ELSEWHERE, HOME, Model, Moment, ONSET, Stage, backend, proxy};
use homing_kit::situations::{Blamed, SITUATIONS, Situation, fails_if, situation};
use homing_mail::name::{Aliases, Rules};
use homing_user_table::outcomes::Outcomes;
use homing_user_table::proven::TableEntry;
use homing_wire::health::RecoveryException;
use homing_wire::identity::BackendId;
use homing_wire::outcomes::{Fault, RejectedLogin, UserOutcome, UserSample, sample_hash};
use homing_wire::upgrade_state::{Transfer, sections, write};

fn at(seconds: u64) -> Mono {
    Mono(seconds * Mono::SECOND)
}

fn login(user: usize, backend: BackendId) -> Attempt {
    Attempt {
        user: sample_hash(format!("user{user}@example.org").as_bytes()),
        backend: Some(backend),
        protocol: "imap",
    }
}

fn agrees(verdict: &Verdict, situation: &Situation) -> bool {
    let expected = match situation.culprit {
        Blamed::Nobody => Vec::new(),
        Blamed::Backend(index) => vec![backend(index).to_string()],
        Blamed::AllBackends => (0..3).map(|index| backend(index).to_string()).collect(),
        Blamed::Proxy(index) => vec![proxy(index)],
        Blamed::AllProxies => (0..3).map(proxy).collect(),
    };
    let first = verdict
        .findings
        .first()
        .filter(|finding| finding.answer != Answer::Yes);
    let culprits = first.into_iter().flat_map(|finding| &finding.culprits);
    let marked = verdict.backends.iter().chain(&verdict.proxies);
    verdict.answer == situation.answer
        && first.map(|finding| finding.cause) == situation.cause
        && culprits.map(|culprit| &culprit.name).eq(&expected)
        && expected
            .iter()
            .all(|name| marked.clone().any(|condition| condition.name == *name))
}

/// Five of the 30 seconds are left for the cache.
#[test]
fn each_situation_gets_its_verdict_within_25_seconds_keeps_it_and_loses_it_after_the_repair() {
    let mut wrong = Vec::new();
    for situation in SITUATIONS {
        let stage = situation.stage();
        let mut model = Model::before(&stage);
        for seconds in (5..=70).step_by(5) {
            let verdict = model.run(&stage, 5);
            let is_right = match seconds {
                ..25 => verdict.answer.min(Answer::Partly) <= situation.answer,
                _ => agrees(&verdict, situation),
            };
            wrong.extend(
                (!is_right)
                    .then(|| format!("{}, {seconds} s: {}", situation.name, verdict.summary)),
            );
        }
        for seconds in [25, 10, 10] {
            let summary = model.run(&stage.repaired(), seconds).summary;
            wrong.extend(
                (summary != "Yes").then(|| format!("{}, repaired: {summary}", situation.name)),
            );
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

fn verdict_after(name: &str, seconds: u64) -> Verdict {
    let stage = situation(name).stage();
    Model::before(&stage).run(&stage, seconds)
}

#[test]
fn the_line_has_culprit_cause_users_duration_command_and_unknown_proxies() {
    assert_eq!(
        verdict_after("full disk", 42).summary,
        "Partly: mail is deferred by backend 192.0.2.2 (lmtp); 20 users affected, for 41 s. \
         Next: homing backend show 192.0.2.2"
    );
    assert_eq!(
        verdict_after("proxy answers no queries beside an older one", 1).summary,
        "Yes (unknown: proxy 198.51.100.2:9090 is silent, 198.51.100.3:9090 is Dovecot)"
    );
}

#[test]
fn the_certificate_of_a_customer_is_only_listed() {
    let verdict = verdict_after("customer certificate expired", 1);
    assert_eq!(verdict.summary, "Yes");
    assert_eq!(verdict.findings[0].cause, Cause::CertificateInvalid);
    assert_eq!(verdict.proxies, []);
}

#[test]
fn a_fenced_proxy_that_hears_no_others_says_that_they_may_serve() {
    let summary = verdict_after("last proxy fenced", 10).summary;
    assert!(summary.contains("serve beyond a partition"), "{summary}");
}

#[test]
fn no_answer_is_no_verdict() {
    assert_eq!(judge(&TierEvidence::default(), None), None);
}

#[test]
fn an_outage_keeps_its_beginning_though_nobody_asks_and_the_next_has_its_own() {
    let broken = situation("backend fails logins").stage();
    let mut one_mailbox = Stage::healthy();
    one_mailbox.users.fate = |visit| fails_if(visit.user == 1, Fault::BackendError);
    let mut model = Model::before(&broken);
    assert_eq!(model.run(&broken, 1200).since, Some(ONSET + 1));
    assert_eq!(model.run(&one_mailbox, 300).answer, Answer::Yes);
    let since = model.run(&broken, 60).since.unwrap();
    assert!(since.abs_diff(ONSET + 1500) < 50, "{}", since - ONSET);
}

#[test]
fn an_outage_pages_on_after_its_users_have_expired() {
    let mut broken = situation("all backends fail logins").stage();
    broken.is_new = true;
    broken.users.protocols = &["imap"];
    let mut model = Model::before(&broken);
    assert_eq!(model.run(&broken, 60).answer, Answer::No);
    broken.users.fate = |_| Some(UserOutcome::FailedUnproven(Fault::BackendError));
    assert_eq!(model.run(&broken, 1000).answer, Answer::No);
}

#[test]
fn rare_deliveries_that_all_fail_do_not_flap() {
    let mut broken = situation("all disks full").stage();
    broken.users.users = 5;
    broken.users.per_minute = 2;
    broken.users.protocols = &["lmtp"];
    let mut model = Model::before(&broken);
    assert_eq!(model.run(&broken, 60).answer, Answer::Partly);
    for _ in 0..36 {
        assert_eq!(model.run(&broken, 5).answer, Answer::Partly);
    }
    // By then each backend has saved a message.
    assert_eq!(model.run(&broken.repaired(), 150).answer, Answer::Yes);
}

#[test]
fn minutes_between_failures_do_not_flap_and_a_success_at_any_proxy_clears_them() {
    for name in ["full disk", "backend fails logins"] {
        let mut broken = situation(name).stage();
        let mut model = Model::before(&broken);
        broken.users.per_minute = 1;
        let mut answers = Vec::from_iter((0..36).map(|_| model.run(&broken, 10).answer));
        answers.dedup();
        assert_eq!(answers, [Answer::Yes, Answer::Partly], "{name}");
        for _ in 0..90 {
            assert_eq!(model.run(&broken, 10).answer, Answer::Partly, "{name}");
            assert_eq!(
                model.ask_another_proxy(&broken).answer,
                Answer::Partly,
                "{name}"
            );
        }
        // Each backend has one visit in this time.
        assert_eq!(model.run(&broken.repaired(), 180).summary, "Yes");
        assert_eq!(model.run(&situation("idle").stage(), 120).summary, "Yes");
    }
}

#[test]
fn a_passing_check_clears_a_relapse_only_at_the_port_that_it_sees() {
    for (protocols, answer) in [(&["imap"], Answer::Yes), (&["lmtp"], Answer::Partly)] {
        let mut broken = Stage::healthy();
        broken.users.protocols = protocols;
        broken.users.fate = |visit| fails_if(visit.backend == 1, Fault::BackendUnreachable);
        let mut model = Model::before(&broken);
        assert_eq!(model.run(&broken, 60).answer, Answer::Partly);
        let idle = situation("idle").stage();
        assert_eq!(model.run(&idle, 50).answer, Answer::Yes);
        assert_eq!(model.run(&broken, 10).answer, Answer::Partly);
        assert_eq!(model.run(&idle, 50).answer, answer);
    }
}

#[test]
fn the_line_counts_further_faults_and_ends_with_the_command() {
    let mut broken = situation("full disk").stage();
    broken.fail_checks(0, BackendUse::InUse, true);
    broken.lose_proxy(2);
    let summary = Model::before(&broken).run(&broken, 60).summary;
    let end = "(and 1 more fault) (unknown: proxy 198.51.100.3:9090 is silent). Next: homing backend health";
    assert!(summary.ends_with(end), "{summary}");
}

#[test]
fn a_fault_clears_within_a_minute_and_a_relapse_after_ten_though_no_user_returns() {
    let broken = situation("two of six users fail").stage();
    let mut model = Model::before(&broken);
    assert_eq!(model.run(&broken, 60).answer, Answer::Partly);
    let idle = situation("idle").stage();
    let cleared = model.run(&idle, 50);
    assert_eq!((cleared.answer, cleared.affected_users), (Answer::Yes, 0));
    assert_eq!(model.run(&broken, 60).answer, Answer::Partly);
    assert_eq!(model.run(&idle, 550).answer, Answer::Partly);
    assert_eq!(model.run(&idle, 50).answer, Answer::Yes);
}

#[test]
fn a_share_near_the_threshold_keeps_the_answer_that_it_has() {
    let mut few = Stage::healthy();
    few.users.fate = |visit| fails_if([1, 4, 7].contains(&visit.user), Fault::BackendError);
    let mut model = Model::before(&few);
    assert_eq!(model.run(&few, 60).answer, Answer::Yes);
    model.run(&situation("backend fails logins").stage(), 30);
    assert_eq!(model.run(&few, 60).answer, Answer::Partly);
}

#[test]
fn users_of_several_proxies_are_counted_once() {
    for users in [1, 50, 1000, 100_000] {
        let mut logs: [OutcomeLog; 3] = Default::default();
        for user in 0..users {
            let attempt = login(user, backend(0));
            logs[user % 3].record(attempt, UserOutcome::Served, at(1));
            logs[(user + 1) % 3].record(attempt, UserOutcome::Served, at(2));
        }
        let rows = Vec::from_iter(logs.iter().flat_map(|log| log.rows(at(3))));
        let count = UserSample::union(rows.iter().map(|row| &row.users)).count() as usize;
        let tolerance = if users < UserSample::CAPACITY {
            0
        } else {
            users / 3
        };
        assert!(count.abs_diff(users) <= tolerance, "{count} of {users}");
    }
    assert_eq!(
        sample_hash(b"Ann@Example.ORG"),
        sample_hash(b"ann@example.org")
    );
}

#[test]
fn the_evidence_of_a_thousand_backends_fits_the_ring_and_keeps_the_one_that_fails() {
    let id = |index: usize| BackendId::from([10, 0, (index / 250) as u8, (index % 250) as u8]);
    let mut log = OutcomeLog::default();
    for user in 0..20_000 {
        let outcome = fails_if(user % 1000 == 999, Fault::BackendError).unwrap();
        let attempt = login(user, id(user % 1000));
        for protocol in ["imap", "pop3", "sieve"] {
            log.record(
                Attempt {
                    protocol,
                    ..attempt
                },
                outcome,
                at(1),
            );
        }
    }
    let backends = (0..1000).map(|index| BackendEvidence::healthy(id(index), 20_000));
    let evidence = ProxyEvidence {
        outcomes: log.rows(at(2)),
        backends: backends.collect(),
        ..ProxyEvidence::default()
    };
    let json = serde_json::to_vec(&evidence.fit(ONSET)).unwrap();
    assert!(json.len() <= 257 * 1024, "{} bytes", json.len());
    let tier = TierEvidence {
        proxies: vec![(proxy(0), serde_json::from_slice(&json).unwrap())],
        ..TierEvidence::default()
    };
    let verdict = judge(&tier, None).unwrap();
    assert_eq!(
        (verdict.answer, verdict.backends.len()),
        (Answer::Partly, 1)
    );
    assert_eq!(verdict.backend(id(999)).unwrap().affected_users, 20);

    // A fault keeps its start when only a check that began to fail later is left.
    let mut tier = tier;
    tier.proxies[0].1.outcomes.clear();
    tier.now = 100;
    let mut previous = None;
    for since in [70, 90] {
        tier.proxies[0].1.backends[0].check = CheckResult::Fails {
            since,
            why: String::new(),
            is_full: false,
            protocols: Vec::new(),
            other_logins_pass: false,
            is_after_login: false,
            is_rejected: false,
        };
        previous = judge(&tier, previous.as_ref());
    }
    assert_eq!(previous.unwrap().since, Some(70));
}

#[test]
fn clients_without_a_name_count_only_while_they_are_turned_away_for_long() {
    let mut rejections = Rejections::default();
    rejections.record(Fault::Auth, at(100));
    rejections.record(Fault::Auth, at(102));
    assert_eq!(rejections.lasting(at(110)), []);
    rejections.record(Fault::Auth, at(110));
    assert_eq!(rejections.lasting(at(111)), [(Fault::Auth, 11)]);
    assert_eq!(rejections.lasting(at(130)), []);
}

#[test]
fn an_upgrade_keeps_the_beginning_of_an_outage() {
    const SECTION: &[u8] = include_bytes!("../golden/takeover/fault-onsets.section");
    let failure = UserOutcome::Failed(Fault::BackendError);
    let mut old = OutcomeLog::default();
    old.record(login(1, backend(0)), failure, at(100));
    old.record(login(2, backend(0)), failure, at(400));
    let mut payload = Default::default();
    write(&old.onsets(), &mut payload);
    assert_eq!(&payload[..], SECTION);

    let mut restored = Default::default();
    assert!(sections(SECTION).all(|section| Outcomes::restore(&mut restored, section)));
    let new = Outcomes::default();
    new.resume(restored);
    new.record(login(3, backend(0)), failure, at(405));
    assert_eq!(new.rows(at(410))[0].duration, 310);
}

#[test]
fn an_upgrade_keeps_the_known_clients_and_services() {
    const SECTIONS: &[u8] = include_bytes!("../golden/takeover/known-clients.section");
    let mut restored = Default::default();
    assert!(sections(SECTIONS).all(|section| Outcomes::restore(&mut restored, section)));
    let new = Outcomes::default();
    new.resume(restored);
    assert!(new.clients.knows_user_at(7, HOME));
    assert!(!new.clients.knows_user_at(8, HOME));
    assert!(!new.clients.knows_user_at(7, ELSEWHERE));
    assert!(new.clients.knows_network(HOME));
    assert!(!new.clients.knows_network(ELSEWHERE));
    assert_eq!(new.proven_services(), [(backend(0), "imap".to_owned())]);
}

#[test]
fn an_upgrade_keeps_who_was_rejected_before_the_last_login() {
    const KNOWN: &[u8] = include_bytes!("../golden/takeover/known-clients.section");
    const REJECTED: &[u8] = include_bytes!("../golden/takeover/rejected-users.section");
    let reject_after = |bytes: &[u8]| {
        let mut restored = Default::default();
        assert!(sections(bytes).all(|section| Outcomes::restore(&mut restored, section)));
        let new = Outcomes::default();
        new.resume(restored);
        let attempt = Attempt {
            user: 7,
            ..login(0, backend(0))
        };
        new.record_rejected_login(attempt, HOME, at(100));
        new
    };
    assert_eq!(reject_after(KNOWN).rejected_logins(at(100)).len(), 1);
    let new = reject_after(&[KNOWN, REJECTED].concat());
    assert!(new.rejected_logins(at(100)).is_empty());
    assert_eq!(new.quiet_backends(at(100)), [(backend(0), 91_000)]);
}

#[test]
fn aliases_that_differ_are_a_risk_once_a_rollout_would_be_over() {
    let verdict = |last_file: &str, age| {
        let mut tier = TierEvidence::default();
        for (index, text) in ["a b\nc d", "# sorted\nC: d\na b", last_file]
            .into_iter()
            .enumerate()
        {
            let digest = Aliases::parse(text, &Rules::default()).unwrap().digest();
            let mut evidence = ProxyEvidence::default();
            let age = if index == 2 { 86_400 } else { age };
            evidence.watched.aliases = Some(AliasesInForce { digest, age });
            tier.proxies.push((proxy(index), evidence));
        }
        // An older proxy tells none.
        tier.proxies.push((proxy(3), ProxyEvidence::default()));
        judge(&tier, None).unwrap()
    };
    assert_eq!(verdict("a b\nc d", 30).answer, Answer::Yes);
    assert_eq!(verdict("a d\nc b", 29).answer, Answer::Yes);
    let lasting = verdict("a d\nc b", 30);
    assert_eq!(lasting.answer, Answer::AtRisk);
    let named = format!("proxy {}: the aliases of username_alias_file", proxy(2));
    assert!(lasting.summary.contains(&named), "{}", lasting.summary);
}

#[test]
fn more_proxies_that_wait_than_serve_page_after_a_minute() {
    let why = "recipient_delimiter differs from proxy 192.0.2.1:9090";
    let verdict = |serving: usize, waits: &[u64]| {
        let waiting = waits.iter().map(|&seconds| ProxyEvidence {
            standing: Standing::Draining,
            awaits_rules: true,
            awaits_rules_for: Some(seconds),
            warnings: vec![ProxyWarning {
                answer: Answer::No,
                cause: None,
                code: None,
                text: why.to_owned(),
                next_command: "homing config show".to_owned(),
            }],
            ..ProxyEvidence::default()
        });
        let all = vec![ProxyEvidence::default(); serving]
            .into_iter()
            .chain(waiting);
        let tier = TierEvidence {
            proxies: (0..).map(proxy).zip(all).collect(),
            ..TierEvidence::default()
        };
        judge(&tier, None).unwrap()
    };
    assert_eq!(verdict(1, &[3600, 60]).answer, Answer::AtRisk);
    assert_eq!(verdict(2, &[3600, 3600]).answer, Answer::AtRisk);
    let paging = verdict(1, &[3600, 61]);
    assert_eq!(paging.answer, Answer::Partly);
    let line = paging.summary;
    assert!(
        line.contains(why) && line.contains("more proxies wait than serve"),
        "{line}"
    );
}

#[test]
fn each_exception_to_the_recovery_is_named_with_its_remedy() {
    for (exception, reason, remedy) in [
        (
            RecoveryException::Floor,
            "health_floor",
            "homing backend disable",
        ),
        (
            RecoveryException::NoSubstitute,
            "no other backend",
            "add or enable another",
        ),
        (RecoveryException::Pair, "the pair", "has all mail"),
        (
            RecoveryException::SplitVote,
            "disagree",
            "routes and firewalls",
        ),
        (
            RecoveryException::SharedFailure,
            "shared failure",
            "check storage",
        ),
        (
            RecoveryException::NoQuorum,
            "too few proxies",
            "start the missing ones",
        ),
        (
            RecoveryException::Passive,
            "health_act",
            "homing backend disable",
        ),
        (
            RecoveryException::AlertOnly,
            "failover = false",
            "repair that service",
        ),
        (
            RecoveryException::HeldUp,
            "manual override",
            "health release 192.0.2.1",
        ),
        (
            RecoveryException::HeldDown,
            "manual override",
            "enable 192.0.2.1",
        ),
    ] {
        let mut evidence = ProxyEvidence::default();
        evidence.backends.push(BackendEvidence {
            exception: Some(exception),
            ..BackendEvidence::healthy(backend(0), 1)
        });
        let mut tier = TierEvidence::default();
        tier.proxies.push((proxy(0), evidence));
        let findings = serde_json::to_string(&judge(&tier, None).unwrap().findings).unwrap();
        for expected in [reason, remedy, "192.0.2.1"] {
            assert!(findings.contains(expected), "{exception:?}: {findings}");
        }
    }
}

#[test]
fn no_page_returns_without_a_new_failure() {
    let broken = situation("backend fails logins").stage();
    let idle = situation("idle").stage();
    let others = situation("other users come").stage();
    for (outage, pause, burst) in [(4, 0, 1), (4, 12, 2), (15, 3, 2), (15, 0, 7), (30, 12, 7)] {
        let mut model = Model::before(&broken);
        model.run(&idle, 50);
        let mut answers = vec![model.run(&broken, outage).answer];
        for (stage, seconds) in [(&idle, pause), (&others, burst), (&idle, 60)] {
            answers.extend((0..seconds).map(|_| model.run(stage, 1).answer));
        }
        answers.dedup();
        assert_eq!(
            answers,
            [Answer::Partly, Answer::Yes],
            "{outage}, {pause}, {burst}"
        );
    }
}

/// The answers of the minute after an `incident` at a quiet site, requested at changing fractions of the second.
fn answers_after(incident: fn(&Moment<'_>)) -> Vec<Answer> {
    let stage = quiet_site(incident);
    let mut model = Model::before(&quiet_site(|_| {}));
    let mut answers = Vec::from_iter((0..80).map(|turn| {
        model.lateness = turn % 10 * Mono::SECOND / 10;
        model.run(&stage, 1).answer.min(Answer::Partly)
    }));
    answers.dedup();
    answers
}

/// Records outcomes of `users` at the first proxy, `millis` milliseconds after [`ONSET`].
fn happens(moment: &Moment<'_>, millis: u64, users: Range<usize>, outcomes: &[UserOutcome]) {
    let time = at(ONSET).after(millis * 1_000_000);
    if moment.proxy == 0 && time.0.div_ceil(Mono::SECOND) == moment.second {
        for user in users {
            let attempt = login(user, backend(1));
            moment.log.clients.remember(attempt.user, HOME);
            for &outcome in outcomes {
                moment.log.record(attempt, outcome, time);
            }
        }
    }
}

const SERVED: &[UserOutcome] = &[UserOutcome::Served];
const SLOW: &[UserOutcome] = &[UserOutcome::Served, UserOutcome::Failed(Fault::Slow)];
const FAILED: &[UserOutcome] = &[UserOutcome::Failed(Fault::BackendError)];

#[test]
fn no_page_returns_for_failures_just_before_ten_successes() {
    let answers = answers_after(|moment| {
        happens(moment, 300, 0..16, SLOW);
        happens(moment, 800, 16..26, SERVED);
    });
    assert_eq!(answers, [Answer::Partly, Answer::Yes]);
}

#[test]
fn no_page_returns_for_users_who_have_retried_at_once() {
    let answers = answers_after(|moment| {
        happens(moment, 300, 0..4, FAILED);
        happens(moment, 800, 0..4, SERVED);
    });
    assert_eq!(answers, [Answer::Partly, Answer::Yes]);
}

/// Three users fail, and later `USERS` more. Another backend then serves those, so this one stays quiet.
fn later_failures_end<const USERS: usize>(moment: &Moment<'_>) {
    happens(moment, 500, 0..1, SERVED);
    happens(moment, 5000, 1..4, FAILED);
    happens(moment, 15_000, 4..4 + USERS, FAILED);
    for user in (4..4 + USERS).filter(|_| moment.second == ONSET + 18) {
        let attempt = login(user, backend(0));
        moment.log.record(attempt, UserOutcome::Served, moment.now);
    }
}

#[test]
fn no_page_returns_for_failures_before_many_that_have_ended() {
    let expected = [Answer::Yes, Answer::Partly, Answer::Yes];
    assert_eq!(answers_after(later_failures_end::<10>), expected);
    assert_eq!(answers_after(later_failures_end::<45>), expected);
}

#[test]
fn what_anybody_can_cause_at_a_listener_is_listed_once_and_expires() {
    for (name, cause) in [
        ("clients reject the certificate", Cause::CertificateRejected),
        ("allow lacks an MTA", Cause::NotAllowed),
        (
            "another load balancer serves the listener",
            Cause::HeadersMissing,
        ),
    ] {
        let stage = situation(name).stage();
        let mut model = Model::before(&stage);
        assert_eq!(causes(&model.run(&stage, 30)), [cause]);
        assert_eq!(causes(&model.run(&situation("idle").stage(), 360)), []);
    }
}

fn causes(verdict: &Verdict) -> Vec<Cause> {
    verdict
        .findings
        .iter()
        .map(|finding| finding.cause)
        .collect()
}

#[test]
fn each_objection_is_one_finding_and_notes_change_no_answer() {
    let facts = Facts {
        ring: Ring {
            answers: true,
            handshaked: true,
            proxies: 2,
            ..Ring::default()
        },
        has_left: true,
        map_refusal: Some("a typo".to_owned()),
        ..Facts::default()
    };
    let objections = facts.objections();
    let evidence = ProxyEvidence {
        warnings: objections
            .iter()
            .cloned()
            .filter_map(ProxyWarning::of)
            .collect(),
        ..ProxyEvidence::default()
    };
    let mut tier = TierEvidence {
        proxies: vec![(proxy(0), evidence)],
        objections,
        ..TierEvidence::default()
    };
    let verdict = judge(&tier, None).unwrap();
    assert_eq!(
        causes(&verdict),
        [Cause::ProxyWarning, Cause::Note, Cause::Transient]
    );

    // A warning for which the evidence had no room is still listed.
    tier.proxies[0].1.warnings.clear();
    let verdict = judge(&tier, None).unwrap();
    assert_eq!(
        causes(&verdict),
        [Cause::Note, Cause::Transient, Cause::Note]
    );
    assert_eq!(verdict.summary, "Yes");
}

#[test]
fn closed_accounts_page_neither_late_at_night_nor_after_an_upgrade() {
    let night = situation("closed accounts at night").stage();
    let mut model = Model::before(&night);
    for _ in 0..3 {
        assert_eq!(model.run(&night, 1000).summary, "Yes");
    }
    model.upgrade();
    assert_eq!(model.run(&night, 60).summary, "Yes");
}

#[test]
fn an_emptied_passdb_pages_all_night_and_after_an_upgrade() {
    let emptied = situation("backend has lost its users").stage();
    let mut model = Model::before(&emptied);
    assert_eq!(model.run(&emptied, 2000).answer, Answer::Partly);
    model.upgrade();
    assert_eq!(model.run(&emptied, 60).answer, Answer::Partly);
}

/// A site at which only the users of [`Moment::log_in`] come.
fn quiet_site(incident: fn(&Moment<'_>)) -> Stage {
    let mut stage = Stage::healthy();
    stage.users.per_minute = 0;
    stage.incident = incident;
    stage
}

#[test]
fn an_office_at_the_session_limit_does_not_confirm_a_rejected_check() {
    let mut stage = situation("one office at the session limit").stage();
    stage.reject_check(1);
    assert_eq!(Model::before(&stage).run(&stage, 30).answer, Answer::AtRisk);
    stage.incident = |moment| moment.reject(20, 1, true);
    assert_eq!(Model::before(&stage).run(&stage, 30).answer, Answer::Partly);
}

#[test]
fn a_rejection_has_the_form_of_1_4_0_unless_it_is_at_a_limit() {
    const RELEASED: &str = r#"{"backend":"192.0.2.1","user":7,"network":"203.0.113.1","age":3,"rejected_for_ms":3000}"#;
    let mut login: RejectedLogin = serde_json::from_str(RELEASED).unwrap();
    assert!(!login.is_at_limit);
    assert_eq!(serde_json::to_string(&login).unwrap(), RELEASED);
    login.is_at_limit = true;
    let with_limit = RELEASED.replace('}', r#","is_at_limit":true}"#);
    assert_eq!(serde_json::to_string(&login).unwrap(), with_limit);
}

#[test]
fn a_passdb_that_is_emptied_behind_a_cache_pages_until_its_repair() {
    let day = quiet_site(|moment| moment.log_in(0..24, 0..0));
    let cached = quiet_site(|moment| moment.log_in(0..24, 1..24));
    let mut emptied = quiet_site(|moment| moment.log_in(0..24, 0..24));
    emptied.users.per_minute = 60;
    emptied.users.protocols = &["lmtp"];
    let mut model = Model::before(&day);
    model.run(&day, 1);
    for _ in 0..2 {
        assert_eq!(model.run(&cached, 30).answer, Answer::Yes);
        let verdict = model.run(&emptied, 25);
        assert_eq!(causes(&verdict), [Cause::LoginsRejected]);
        assert_eq!(verdict.affected_users, 24);
    }
    assert_eq!(model.run(&emptied, 8000).answer, Answer::Partly);
    model.upgrade();
    assert_eq!(model.run(&emptied, 25).answer, Answer::Partly);

    let repaired = quiet_site(|moment| moment.log_in(23..24, 0..0));
    let night = quiet_site(|moment| moment.log_in(0..12, 0..12));
    assert_eq!(model.run(&repaired, 1).summary, "Yes");
    assert_eq!(model.run(&night, 60).summary, "Yes");
}

#[test]
fn closed_accounts_count_only_when_they_are_most_users_of_the_busiest_hour() {
    let day = quiet_site(|moment| moment.log_in(0..24, 0..0));
    let evening = quiet_site(|moment| moment.log_in(0..13, 0..12));
    let mut model = Model::before(&day);
    model.run(&day, 1);
    for _ in 0..8 {
        assert_eq!(model.run(&evening, 1000).summary, "Yes");
    }
    let half = quiet_site(|moment| moment.log_in(0..12, 0..12));
    assert_eq!(model.run(&half, 4000).summary, "Yes");
    model.upgrade();
    assert_eq!(model.run(&half, 60).summary, "Yes");
    let most = quiet_site(|moment| moment.log_in(0..13, 0..13));
    assert_eq!(model.run(&most, 1).answer, Answer::Partly);
}

#[test]
fn an_upgrade_keeps_the_regular_users() {
    const REJECTED: &[u8] = include_bytes!("../golden/takeover/rejected-users.section");
    const REGULAR: &[u8] = include_bytes!("../golden/takeover/regular-users.section");
    let mut restored = Default::default();
    for bytes in [REJECTED, REGULAR] {
        assert!(sections(bytes).all(|section| Outcomes::restore(&mut restored, section)));
    }
    let new = Outcomes::default();
    new.resume(restored);
    let regulars = &new.regular_users(at(100))[0];
    assert_eq!(regulars.backend, backend(0));
    assert_eq!(Vec::from_iter(regulars.users.ages()), [(7, 0), (8, 0)]);
}

#[test]
fn unknown_clients_confirm_a_rejected_check_only_if_it_passes_elsewhere_or_none_can_be_known() {
    // Whether the proxies have just started, the backends that reject the check, and the answer.
    for (is_new, rejecting, answer) in [
        (false, 0..3, Answer::AtRisk),
        (false, 1..2, Answer::Partly),
        (true, 0..3, Answer::Partly),
    ] {
        let mut stage = situation("strangers guess at a quiet backend").stage();
        stage.is_new = is_new;
        stage.users.protocols = &["imap"];
        rejecting.for_each(|backend| stage.reject_check(backend));
        let verdict = Model::before(&stage).run(&stage, 30);
        assert_eq!(verdict.answer, answer, "{}", verdict.summary);
    }
}

#[test]
fn a_standby_that_rejects_a_check_is_a_risk() {
    let mut stage = Stage::healthy();
    stage.reject_check(2);
    stage.each_proxy(|proxy| {
        proxy.backends[2].usage = BackendUse::Unused;
        proxy.backends[2].exception = Some(RecoveryException::RejectedCheck);
    });
    let verdict = Model::before(&stage).run(&stage, 30);
    assert_eq!(verdict.answer, Answer::AtRisk);
    for expected in ["192.0.2.3", "take over a pair"] {
        assert!(verdict.summary.contains(expected), "{}", verdict.summary);
    }
}

/// A proxy through which five users have logged in at the first backend, in second 1 and from one address.
fn after_five_logins() -> Outcomes {
    let outcomes = Outcomes::default();
    for user in 0..5 {
        outcomes.record_login(login(user, backend(0)), HOME, at(1));
    }
    outcomes
}

#[test]
fn rejected_users_confirm_a_check_unless_they_are_strangers_or_closed() {
    let outcomes = after_five_logins();
    let failing = |second| outcomes.failing_users(backend(0), false, at(second)).len();
    let reject_four = |client, second| {
        for user in 0..4 {
            outcomes.record_rejected_login(login(user, backend(0)), client, at(second));
        }
        failing(second)
    };
    assert_eq!(reject_four(ELSEWHERE, 2), 0);
    assert_eq!(reject_four(HOME, 3), 3);
    assert_eq!([failing(52), failing(53)], [3, 0]);
    assert_eq!(reject_four(HOME, 60), 3);
    outcomes.record_login(login(4, backend(0)), HOME, at(61));
    assert_eq!(failing(61), 0);
    assert_eq!(reject_four(HOME, 100), 0);
    outcomes.record_login(login(0, backend(0)), HOME, at(101));
    assert_eq!(
        reject_four(HOME, 102),
        1,
        "a login makes its user count again"
    );
    assert_eq!(reject_four(HOME, 702), 1);
}

#[test]
fn only_faults_of_the_backend_at_a_port_in_use_confirm_a_check() {
    for (fault, protocol, client, expected) in [
        (Fault::BackendTls, "imap", Some(HOME), 1),
        (Fault::BackendError, "imap", Some(HOME), 1),
        (Fault::BackendTls, "imap", Some(ELSEWHERE), 0),
        (Fault::BackendTls, "lmtp", None, 0),
        (Fault::BackendUnreachable, "pop3", Some(HOME), 0),
        (Fault::Slow, "imap", Some(HOME), 0),
        (Fault::Ring, "imap", Some(HOME), 0),
    ] {
        let outcomes = after_five_logins();
        let attempt = Attempt {
            protocol,
            ..login(0, backend(0))
        };
        outcomes.record_failure(attempt, client, fault, TableEntry::Own, at(2));
        let failing = outcomes.failing_users(backend(0), false, at(3));
        assert_eq!(failing.len(), expected, "{fault:?}, {protocol}, {client:?}");
    }
}

#[test]
fn only_a_check_that_has_begun_to_fail_since_a_return_pages_at_once() {
    for name in ["dead backend, idle", "wrong CA at one proxy, idle"] {
        for (up_for, exception, answer) in [
            (5, None, Answer::AtRisk),
            (40, None, Answer::Partly),
            (1, Some(RecoveryException::HeldUp), Answer::AtRisk),
            (5, Some(RecoveryException::HeldUp), Answer::Partly),
        ] {
            let mut stage = situation(name).stage();
            for backend in stage
                .proxies
                .iter_mut()
                .flat_map(|proxy| &mut proxy.backends)
            {
                backend.up_for = Some(up_for);
                backend.exception = exception;
            }
            let verdict = Model::before(&stage).run(&stage, 30);
            assert_eq!(verdict.answer, answer, "{name}, {up_for}, {exception:?}");
        }
    }
}

#[test]
fn one_proxy_suffices_to_say_that_a_backend_was_fenced_and_why() {
    let mut stage = situation("backend failed over").stage();
    stage.proxies[2].backends[1].fenced_for = Some("storage: INBOX does not open".to_owned());
    let verdict = Model::before(&stage).run(&stage, 30);
    assert_eq!(
        (verdict.answer, verdict.findings.len()),
        (Answer::AtRisk, 1)
    );
    assert_eq!(
        verdict.findings[0].text,
        "Homing has fenced and taken backend 192.0.2.2 out of service: storage: INBOX does not open"
    );
}

#[test]
fn the_evidence_of_1_2_0_is_read() {
    let json = r#"{
        "rejected_logins": [{"backend": "192.0.2.1", "user": 7, "network": "203.0.113.1", "age": 3}],
        "backends": [{"id": "192.0.2.1", "usage": "in_use", "users": 1, "check": {"fails":
            {"since": 1, "why": "", "is_full": false, "protocols": [], "other_logins_pass": false}}}]
    }"#;
    let evidence: ProxyEvidence = serde_json::from_str(json).unwrap();
    assert_eq!(evidence.rejected_logins[0].rejected_for_ms, 0);
}

#[test]
fn users_wait_for_the_ring_only_if_it_is_not_their_move_or_the_ring_has_a_fault() {
    let summary = |reason, has_lost_proxy| {
        let outcomes = Outcomes::default();
        assert_eq!(
            outcomes.fault_of(Reason::TimedOut(reason)),
            Some(Fault::Ring)
        );
        let mut stage = situation("director, lookups time out").stage();
        stage.each_proxy(|proxy| proxy.waits_for_moves = outcomes.waits_for_moves());
        if has_lost_proxy {
            stage.lose_proxy(2);
        }
        Model::before(&stage).run(&stage, 30).summary
    };
    for (reason, has_lost_proxy, expected) in [
        (
            DelayReason::Killing,
            false,
            "users who are being moved wait",
        ),
        (DelayReason::Killing, true, "users wait for the ring"),
        (DelayReason::Weak, false, "users wait for the ring"),
    ] {
        let summary = summary(reason, has_lost_proxy);
        assert!(summary.contains(expected), "{summary}");
    }
}
