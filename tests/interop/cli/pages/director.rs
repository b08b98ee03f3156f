//! Commands of the pages for Dovecot's own director, which ended with 2.3. They fail beside 2.4.

use super::shown::{Form, Shown, variants};
use super::{meant, try_it};

/// How they begin, and what 2.4 or Homing says to them there.
const OF_2_3: [(&str, &str); 3] = [
    (
        "doveadm director",
        "usage: doveadm [-Dv] [-f <formatter>] <command> [<args>]",
    ),
    (
        "homing config import --dovecot-service",
        "this is a configuration of Dovecot 2.4, which has no director",
    ),
    (
        "homing config import /etc/dovecot/dovecot.conf",
        "this is a configuration of Dovecot 2.4, which has no director",
    ),
];

/// Which entry a command belongs to.
fn entry(shown: &Shown) -> Option<usize> {
    let is_of = |(begin, _): &(&str, &str)| shown.text.starts_with(begin);
    OF_2_3.iter().position(is_of)
}

/// The commands for both versions. What follows in a block uses what the commands before it have made.
pub fn without(shown: &[Shown]) -> Vec<Shown> {
    let mut left = None;
    let mut rest = Vec::new();
    for one in shown {
        if entry(one).is_some() {
            left = Some(one.group);
        }
        if left != Some(one.group) {
            rest.push(one.clone());
        }
    }
    rest
}

/// Entries that no page needs, or that work beside 2.4.
pub fn needless(shown: &[Shown]) -> Vec<String> {
    let mut wrong = Vec::new();
    for (number, (begin, reason)) in OF_2_3.iter().enumerate() {
        let Some(one) = shown.iter().find(|one| entry(one) == Some(number)) else {
            wrong.push(format!("no page has `{begin}`"));
            continue;
        };
        let is_named = one.form == Form::Named;
        for text in variants(&one.text) {
            let tried = try_it(&meant(&text), is_named);
            if !tried.as_ref().is_err_and(|said| said.contains(reason)) {
                wrong.push(format!("{}: {text}: {tried:?}, not {reason}", one.place));
            }
        }
    }
    wrong
}
