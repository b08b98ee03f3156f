//! What mail clients read whom Dovecot's auth refuses: at Homing, and at Dovecot's own login processes.

use std::fs;
use std::net::Ipv4Addr;
use std::thread;

use crate::interop::login::mail_auth::{Talk, homing};
use homing_kit::e2e::{DirectorTier, PATIENCE, Version, wait_until};

/// As auth calls them, in the order of the columns below.
pub const PROTOCOLS: [&str; 4] = ["imap", "pop3", "submission", "sieve"];

/// What auth says, and what clients read then. `U` is the user, `T` a temporary failure with its place and time. Real
/// auth services say each line: a passdb has its fields. In the last one auth is killed.
const ANSWERS: [(&str, [&str; 4]); 23] = [
    ("FAIL", FAILED),
    ("FAIL code=never_heard", FAILED),
    ("FAIL code=user_disabled", FAILED),
    ("FAIL code=temp_fail", TEMPORARY),
    ("FAIL code=temp_fail reason=Busy", TEMPORARY),
    (
        "FAIL code=authz_fail",
        [
            "a NO [AUTHORIZATIONFAILED] Authorization failed",
            "-ERR [AUTH] Authorization failed",
            "535 5.7.8 Authorization failed",
            "NO \"Authorization failed\"",
        ],
    ),
    (
        "FAIL code=authz_fail reason=Ask",
        [
            "a NO [AUTHORIZATIONFAILED] Ask",
            "-ERR [AUTH] Ask",
            "535 5.7.8 Ask",
            "NO \"Ask\"",
        ],
    ),
    (
        "FAIL code=user_disabled reason=Pay",
        [
            "a NO [ALERT] Pay",
            "-ERR [AUTH] Pay",
            "535 5.7.8 Pay",
            "NO \"Pay\"",
        ],
    ),
    (
        "FAIL code=pass_expired",
        [
            "a NO [EXPIRED] Authentication failed.",
            "-ERR [AUTH] Authentication failed.",
            "535 5.7.8 Authentication failed.",
            "NO \"Authentication failed.\"",
        ],
    ),
    (
        "FAIL code=pass_expired reason=Old",
        [
            "a NO [EXPIRED] Old",
            "-ERR [AUTH] Old",
            "535 5.7.8 Old",
            "NO \"Old\"",
        ],
    ),
    (
        "FAIL reason=Later",
        [
            "a NO [ALERT] Later",
            "-ERR [AUTH] Later",
            "535 5.7.8 Later",
            "NO \"Later\"",
        ],
    ),
    (
        "FAIL reason=[LIMIT]Later",
        [
            "a NO [LIMIT]Later",
            "-ERR [LIMIT]Later",
            "535 5.7.8 [LIMIT]Later",
            "NO \"[LIMIT]Later\"",
        ],
    ),
    (
        "FAIL code=invalid_base64",
        [
            "a BAD Authentication failed.",
            "-ERR [AUTH] Authentication failed.",
            "501 5.5.2 Authentication failed.",
            "NO \"Authentication failed.\"",
        ],
    ),
    (
        "FAIL code=anonymous_denied",
        [
            "a NO [CONTACTADMIN] Authentication failed.",
            "-ERR Authentication failed.",
            "525 5.7.13 Authentication failed.",
            "NO \"Authentication failed.\"",
        ],
    ),
    (
        "OK nologin=y",
        [
            "a NO [CONTACTADMIN] Login disabled for this user",
            "-ERR [AUTH] Login disabled for this user",
            "525 5.7.13 Login disabled for this user",
            "NO \"Login disabled for this user\"",
        ],
    ),
    (
        "OK nologin=y reason=Moved",
        [
            "a NO [CONTACTADMIN] Moved",
            "-ERR [AUTH] Moved",
            "525 5.7.13 Moved",
            "NO \"Moved\"",
        ],
    ),
    (
        "OK nologin=y host=192.0.2.9 port=1143 reason=There",
        [
            "a NO [REFERRAL imap://U;AUTH=PLAIN@192.0.2.9:1143/] There",
            "-ERR [REFERRAL/U@192.0.2.9:1143] Referral",
            "550 5.2.900 U@192.0.2.9:1143 Referral",
            "NO (REFERRAL sieve://U@192.0.2.9:1143) \"There\"",
        ],
    ),
    (
        "OK nologin=y host=192.0.2.9 destuser=other",
        [
            "a NO [REFERRAL imap://other;AUTH=PLAIN@192.0.2.9/] Try this server instead.",
            "-ERR [REFERRAL/other@192.0.2.9] Referral",
            "550 5.2.900 other@192.0.2.9 Referral",
            "NO (REFERRAL sieve://other@192.0.2.9) \"Try this server instead.\"",
        ],
    ),
    ("OK proxy=y port=nowhere", TEMPORARY),
    ("OK proxy=y proxy_timeout=never", TEMPORARY),
    ("OK proxy=y proxy_mech=none", TEMPORARY),
    ("OK", TEMPORARY),
    ("gone", TEMPORARY),
];
const FAILED: [&str; 4] = [
    "a NO [AUTHENTICATIONFAILED] Authentication failed.",
    "-ERR [AUTH] Authentication failed.",
    "535 5.7.8 Authentication failed.",
    "NO \"Authentication failed.\"",
];
const TEMPORARY: [&str; 4] = [
    "a NO [UNAVAILABLE] T",
    "-ERR [SYS/TEMP] T",
    "454 4.7.0 T",
    "NO (TRYLATER) \"T\"",
];

/// Users of the table with their fields, as far as what auth says begins with `word`.
fn users(word: &str) -> Vec<(String, String)> {
    let rows = ANSWERS.iter().enumerate();
    let fields = rows.filter_map(|(row, (said, _))| Some((row, said.strip_prefix(word)?)));
    fields
        .map(|(row, fields)| (name(row), fields.trim().to_owned()))
        .collect()
}

fn name(row: usize) -> String {
    format!("row{row}")
}

/// The users who have the right password, for the usual passdb.
pub fn accepted() -> Vec<(String, String)> {
    users("OK")
}

/// Writes a passdb that refuses those who have the right password, with their fields. Its settings.
pub fn write_passdb(tier: &DirectorTier) -> String {
    let file = tier.site.path().join("users/refused");
    let password = &tier.site.password;
    // Without `nodelay` auth refuses seconds late.
    let line = |(user, fields)| format!("{user}:{password}::::::nodelay=y {fields}\n");
    fs::write(
        &file,
        users("FAIL").into_iter().map(line).collect::<String>(),
    )
    .unwrap();
    let file = file.display();
    let passdb = match tier.proxy.version() {
        Version::V23 => {
            format!("passdb {{\n  driver = passwd-file\n  args = scheme=plain {file}\n")
        }
        Version::V24 => format!(
            "passdb refused {{\n  driver = passwd-file\n  default_password_scheme = plain\n  passwd_file_path = {file}\n"
        ),
    };
    format!("{passdb}  result_success = return-fail\n}}\nauth_failure_delay = 3s\n")
}

/// Compares the table with Homing's answers, and with those of Dovecot's own login processes.
pub fn are_dovecots(tier: &DirectorTier) {
    let rows = || (0..ANSWERS.len()).filter(|row| ANSWERS[*row].0 != "gone");
    thread::scope(|scope| {
        for (column, protocol) in PROTOCOLS.into_iter().enumerate() {
            let order = tier.order(protocol, "");
            let host: Ipv4Addr = order["host"].as_str().unwrap().parse().unwrap();
            let port = u16::try_from(order["port"].as_u64().unwrap()).unwrap();
            scope.spawn(move || {
                for row in rows() {
                    reads(tier, homing(tier, protocol), row, column);
                }
            });
            scope.spawn(move || {
                for row in rows().filter(|row| is_dovecots(tier, ANSWERS[*row].0)) {
                    reads(tier, (host, port), row, column);
                }
            });
        }
    });
    tier.director.wait_log("its passdb must say proxy=y");
    tier.director
        .wait_log("port=nowhere, which must be a port from 1 to 65535");
    auth_may_go(tier);
}

/// Whether Dovecot's own login processes say the same. Version 2.3 has other words for referrals. Fields without sense
/// make it crash, and local users are logged in by both versions.
fn is_dovecots(tier: &DirectorTier, said: &str) -> bool {
    match said.contains("host=") {
        true => tier.proxy.version() == Version::V24,
        false => said.starts_with("FAIL") || said.contains("nologin"),
    }
}

fn reads(tier: &DirectorTier, server: (Ipv4Addr, u16), row: usize, column: usize) {
    let (said, answers) = ANSWERS[row];
    let answer = Talk::log_in(server, PROTOCOLS[column], &name(row), &tier.site.password);
    let answer = without_stamp(&answer).replace(&name(row), "U");
    assert_eq!(answer, answers[column], "at {server:?} after {said}");
}

/// `T` for a temporary failure with its place and time.
fn without_stamp(answer: &str) -> String {
    let parts = answer.split_once("Temporary authentication failure. [");
    match parts.and_then(|(before, rest)| Some((before, rest.split_once(']')?))) {
        Some((before, (stamp, after))) if stamp.contains(':') => format!("{before}T{after}"),
        _ => answer.to_owned(),
    }
}

/// Auth is killed when four clients wait for its answer, and started again for the next one.
fn auth_may_go(tier: &DirectorTier) {
    let row = ANSWERS.len() - 1;
    let unknown = || {
        let log = tier.proxy.log_text();
        let lines = log.lines().filter(|line| line.contains(&name(row)));
        lines.filter(|line| line.contains("unknown user")).count()
    };
    thread::scope(|scope| {
        for (column, protocol) in PROTOCOLS.into_iter().enumerate() {
            let server = homing(tier, protocol);
            scope.spawn(move || reads(tier, server, row, column));
        }
        // Both passdbs say so of each.
        wait_until("auth has four logins to refuse", PATIENCE, || {
            unknown() >= 2 * PROTOCOLS.len()
        });
        assert!(tier.proxy.kill_service("auth") > 0);
    });
    let answer = Talk::log_in(homing(tier, "imap"), "imap", "ann", &tier.site.password);
    assert!(answer.starts_with("a OK"), "{answer}");
}
