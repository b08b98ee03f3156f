//! Rows of the table of situations, staged on a real tier. Each view must agree with clients that count their own
//! failures, and again after the repair.

mod clients;
mod long;
mod rig;
mod views;

use std::fs;

use crate::interop::http::page::{answers_first, no_complaints};
use rig::Rig;

/// The users of the backend that has the fault in each row.
const ON_SECOND_BACKEND: [usize; 3] = [1, 4, 7];
const STATIC_PASSDB: &str = "args = password=";
/// An internal error, as with a dead database: Dovecot responds with a temporary failure after some seconds.
/// The password becomes a comment, since Dovecot logs the faulty value.
const BROKEN_PASSDB: &str = "args = password=%{undefined}\n  # ";

fn replace_passdb(rig: &Rig, backend: usize, old: &str, new: &str) {
    let dovecot = &rig.tier.backends[backend];
    let config = fs::read_to_string(dovecot.config()).unwrap();
    fs::write(dovecot.config(), config.replace(old, new)).unwrap();
    dovecot.reload();
}

#[test]
fn one_backend_fails_every_login() {
    let mut rig = Rig::start();
    replace_passdb(&rig, 1, STATIC_PASSDB, BROKEN_PASSDB);
    rig.expect("backend fails logins", &ON_SECOND_BACKEND);
    let backend = rig.tier.backend(1);
    rig.tier.expect(
        &["status", "--check"],
        2,
        &format!("Next: homing backend show {backend}"),
    );
    rig.tier.expect(
        &["backend", "show", &backend],
        0,
        "logins fail with a temporary error",
    );
    answers_first(&rig.browser, &backend);
    replace_passdb(&rig, 1, BROKEN_PASSDB, STATIC_PASSDB);
    rig.expect("healthy", &[]);
    no_complaints(&rig.browser);
}
