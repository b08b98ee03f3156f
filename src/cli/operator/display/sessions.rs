//! What operators are told about sessions that a command was to end.

use std::collections::{BTreeSet, HashSet};

use super::output::safe;
use crate::operator::connection::client::Client;
use crate::operator::failure::{Code, Failure};
use homing_api::operator::Ended;
use homing_wire::admin::{Command, Misplaced, Peer};
use homing_wire::identity::BackendId;
use homing_wire::words::exact_duration;

/// Sessions that go on although they should have ended, if there are any. That is no success, whatever else the command
/// has done.
pub(crate) fn failure(misplaced: Option<Misplaced>) -> Option<Failure> {
    let Misplaced { count, why } = misplaced?;
    let what = match count {
        Some(0) => return None,
        Some(1) => "1 session that should have ended goes on".to_owned(),
        Some(count) => format!("{count} sessions that should have ended go on"),
        None => "sessions may go on that should have ended".to_owned(),
    };
    let why = match why.as_str() {
        "" => "Dovecot does not say why",
        why => why,
    };
    Some(Failure {
        code: Code::Misplaced,
        text: format!("{what}: {why}"),
    })
}

/// How many have ended, for people, with the comma before it; empty where nothing is known.
pub(crate) fn text(ended: &Ended) -> String {
    let (Some(ended), Some(survived)) = (ended.sessions_ended, ended.sessions_survived) else {
        return String::new();
    };
    let plural = if ended == 1 { "" } else { "s" };
    match survived {
        0 => format!(", {ended} session{plural} ended"),
        survived => format!(", {ended} session{plural} ended, {survived} survived"),
    }
}

/// When a drain ends sessions. The unit is spelled out, since a number alone is read as seconds.
pub(crate) fn deadline(seconds: u32) -> String {
    match seconds {
        0 => "sessions end now".to_owned(),
        _ => format!(
            "sessions end when they are idle, the last within {}",
            exact_duration(seconds)
        ),
    }
}

/// Names the proxies at which sessions may go on, if there are any.
pub(crate) fn name_unconfirmed(proxies: Option<&[String]>) {
    if let Some(proxies @ [_, ..]) = proxies {
        eprintln!(
            "not confirmed by {}: sessions may go on there; see `homing proxy list`",
            proxies.join(", ")
        );
    }
}

/// Warns of `count` sessions that a command for one name has left alone, although they have its user hash.
pub(crate) fn name_same_hash(user: &str, count: Option<u64>) {
    if let Some(count @ 1..) = count {
        eprintln!(
            "{}: no session has exactly this name, but {count} of the same user hash go on: write the name as the \
             login processes know it, usually in small letters",
            safe(user)
        );
    }
}

/// Names the mailboxes that the auth service has chosen for a login name. `rest`: what the command has left undone.
pub(crate) fn name_mailboxes(user: &str, mailboxes: &BTreeSet<String>, rest: &str) {
    for mailbox in mailboxes {
        eprintln!(
            "{}: the auth service gives this name the mailbox {}, {rest}: repeat the command for that mailbox",
            safe(user),
            safe(mailbox)
        );
    }
}

/// Warns that a backend is not empty, if the auth service keeps sessions there.
pub(crate) fn warn_of_fixed(backend: BackendId, count: Option<u64>) {
    let sessions = match count {
        None => return,
        Some(1) => "1 session goes".to_owned(),
        Some(count) => format!("{count} sessions go"),
    };
    eprintln!(
        "homing: warning: {backend} is not empty: {sessions} on there, because the auth service names this backend. \
         Have it name another one, and then kick the users of `homing user sessions --backend {backend}`"
    );
}

/// Says whose sessions were counted, if any were and others may have had more.
pub(crate) fn name_counted(client: &mut Client, ended: &Ended) {
    if let Some(uncounted) = &ended.uncounted_proxies {
        if !uncounted.is_empty() {
            eprintln!("not counted: the sessions at {}", uncounted.join(", "));
        }
    } else if let (Some(_), Some(count)) = (ended.sessions_ended, proxies(client)) {
        eprintln!(
            "Only this proxy's sessions are counted. The command applies to all {count} proxies."
        );
    }
}

/// How many proxies the ring has; `None`: this one is alone. The command is done, whatever comes of this question.
pub(crate) fn proxies(client: &mut Client) -> Option<usize> {
    let peers = client
        .rows::<Peer>(&Command::DirectorList { tls: false })
        .ok()?;
    let members = peers.iter().filter(|peer| peer.kind != "removed");
    let all: HashSet<_> = members
        .filter_map(|peer| peer.address.zip(peer.port))
        .collect();
    Some(all.len()).filter(|count| *count > 1)
}
