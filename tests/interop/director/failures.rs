//! Logins that fail: there is no backend for the user, or auth refuses it.

use std::time::Duration;

use crate::interop::rig::cases::{ALL_23, ALL_24};
use homing_kit::e2e::admin::rows;
use homing_kit::e2e::{
    Case, Client, DirectorKind, DirectorTier, DirectorTierSpec, Heartbeat, Home, User, now,
};

for_each_case!(
    no_backend_is_a_temporary_failure,
    crate::interop::director::failures::no_backend
);

/// Dovecot's director gives up between 30 and 60 s after the request; Homing at its own limit.
const DOVECOT_LIMIT: Duration = Duration::from_secs(65);
const HOMING_LIMIT: Duration = Duration::from_secs(10);

/// Nothing may turn this into "no such user": a mail server would bounce the message.
pub fn no_backend(case: Case) {
    let homeless = User {
        name: "homeless".to_owned(),
        home: Home::Tagged("nowhere"),
    };
    let tier = DirectorTier::start(&DirectorTierSpec {
        director_settings: "lookup_timeout = \"4 s\"\n",
        ..DirectorTierSpec::new(case, vec![homeless, User::proxied("other")])
    });
    let limit = match case.director {
        DirectorKind::Dovecot23 => DOVECOT_LIMIT,
        DirectorKind::Homing => HOMING_LIMIT,
    };
    let heartbeat = Heartbeat::start();
    let asked = now();
    let mut mail_reader = Client::new();
    let login = tier.order("imap.visit", "homeless");
    let waiting = std::thread::spawn(move || {
        let answer = mail_reader.ask(&login);
        (answer, asked.elapsed())
    });

    // The delivery waits beside the login, and holds up nobody else.
    let mut other = Client::new();
    tier.visit(&mut other, "imap", "other");
    let limit_of_others = Duration::from_secs(10);
    heartbeat.in_time("another user's login", asked.elapsed(), limit_of_others);
    let delivery = tier.deliver(&mut other, &["homeless", "other"], "nowhere");
    assert_eq!(delivery["codes"]["homeless"], 451, "{delivery}");
    assert_eq!(delivery["codes"]["other"], 250, "{delivery}");

    let (answer, waited) = waiting.join().expect("an answer");
    let error = answer["error"].as_str().expect("the login fails");
    assert!(error.contains("[UNAVAILABLE]"), "{error}");
    heartbeat.in_time("the failure", waited, limit);
    assert_eq!(tier.find_message("homeless", "nowhere"), [""; 0]);
}

#[test]
fn a_refused_login_is_kept_with_dovecot_23() {
    refused_login_is_kept(ALL_23.with(DirectorKind::Homing));
}

#[test]
fn a_refused_login_is_kept_with_dovecot_24() {
    refused_login_is_kept(ALL_24.with(DirectorKind::Homing));
}

/// What login processes and auth say is enough to tell who could not log in, from where, and why.
fn refused_login_is_kept(case: Case) {
    let tier = DirectorTier::start(&DirectorTierSpec::new(case, vec![User::proxied("ann")]));
    let mut login = tier.order("imap.visit", "ann");
    login["password"] = "not-this-one".into();
    let answer = Client::new().ask(&login);
    assert!(answer["error"].is_string(), "{answer}");
    let admin = tier.director.admin_socket();
    let kept = rows(&admin, "HOMING-FAILURES\tann");
    let [kept] = &kept[..] else {
        panic!("one failure, not {kept:?}");
    };
    let proxy = login["host"].as_str().expect("its address");
    assert_eq!((&*kept[0], &*kept[2]), ("ann", "credentials"), "{kept:?}");
    assert_eq!((&*kept[8], &*kept[10]), ("imap", proxy), "{kept:?}");
    assert!(!kept[9].is_empty(), "the client's address: {kept:?}");
    assert!(!kept.concat().contains("not-this-one"), "{kept:?}");
}
