//! Names of users, by hash. Auth is asked for all, and the wanted ones are kept. A proxy without Dovecot knows the
//! names of its sessions.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::io;
use std::sync::Arc;

use super::call::{Call, blocking};
use crate::auth_users;
use homing_api::http::problem::{Fault, Problem};
use homing_core::{Mono, UserHash};
use homing_mail::name::hashed;
use homing_os::clock;
use homing_proxy::registry::SessionIndex;
use homing_settings::mail::serves_only_mail;

/// How long auth may take for all of them.
const LIMIT: u64 = 120 * Mono::SECOND;

/// Which names of each hash are kept: this many, behind this many others.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    pub(super) behind: usize,
    pub(super) most: usize,
}

/// The names with these hashes, in auth's order. One such list is made at a time.
pub(super) async fn listed(
    call: &Call,
    wanted: HashSet<u32>,
    span: Span,
) -> Result<HashMap<u32, Vec<String>>, Problem> {
    let Ok(turn) = Arc::clone(&call.app.naming).try_acquire_owned() else {
        let what = "auth is listing its users for another request; try again later";
        return Err(Problem::new(409, Fault::State, what));
    };
    let config = call.app.daemon.user_table.config().current();
    let socket = config.auth_userdb_path.clone();
    let snapshot = call.app.daemon.user_table.snapshot();
    let rules = call.app.daemon.mail.registry.names();
    let mail = Arc::clone(&call.app.daemon.mail);
    let is_mail_only = serves_only_mail(&config);
    let list = move || {
        let _turn = turn;
        let mut found: HashMap<u32, (usize, Vec<String>)> = HashMap::new();
        let mut scratch = Vec::new();
        let end = clock::mono().after(LIMIT);
        let listed = auth_users::each(&socket, |name| {
            if clock::mono() > end {
                return Err(io::ErrorKind::TimedOut.into());
            }
            let hashed = hashed(rules.as_ref(), name);
            let hash = snapshot.username_hash.hash(&hashed, &mut scratch).0;
            if wanted.contains(&hash) {
                let (seen, names) = found.entry(hash).or_default();
                *seen += 1;
                if *seen > span.behind && names.len() < span.most {
                    names.push(String::from_utf8_lossy(name).into_owned());
                }
            }
            Ok(())
        });
        match listed {
            Ok(()) => Ok(found.into_iter().map(|(hash, it)| (hash, it.1)).collect()),
            Err(_) if is_mail_only => Ok(of_sessions(&mail.registry.sessions, &wanted, span)),
            Err(error) => {
                let socket = socket.display();
                let what = format!("auth cannot list the users ({socket}): {error}");
                Err(Problem::new(503, Fault::Director, what))
            }
        }
    };
    blocking(list).await?
}

fn of_sessions(
    sessions: &SessionIndex,
    wanted: &HashSet<u32>,
    span: Span,
) -> HashMap<u32, Vec<String>> {
    let names = |&hash: &u32| {
        let all = sessions.of_hash(UserHash(hash));
        let names: BTreeSet<String> = all.iter().map(|it| it.row().user).collect();
        let names: Vec<_> = names
            .into_iter()
            .skip(span.behind)
            .take(span.most)
            .collect();
        (!names.is_empty()).then_some((hash, names))
    };
    wanted.iter().filter_map(names).collect()
}
