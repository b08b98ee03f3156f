//! What `director_fencing` needs of the other settings. A lone proxy has no lease, and needs nothing.

use homing_wire::ring::{MAX_ROLL_PROXIES, MAX_VOTERS};

use crate::loading::document::Document;
use crate::loading::problem::Problems;
use crate::{Config, key};

/// With a shorter `director_user_expire` a majority may forget a user while a proxy that is cut off still serves it.
const MIN_USER_EXPIRE: u32 = 180;
const OPT_OUT: &str = "set director_fencing = false if the storage tolerates two writers";

pub(crate) fn check(s: &Config, document: &Document, problems: &mut Problems<'_>) {
    let proxies = s.director_servers.len();
    if !s.director_fencing || proxies < 2 {
        return;
    }
    let most = if s.has_named_proxies() {
        MAX_VOTERS
    } else {
        MAX_ROLL_PROXIES
    };
    if proxies > most {
        let key = key::director_servers;
        let what = format!("{proxies} proxies are too many for fencing: run fewer, or {OPT_OUT}");
        let accepted = format!("up to {most} proxies");
        problems.error(document.place(key), key.name, what, accepted);
    }
    if s.director_user_expire < MIN_USER_EXPIRE {
        let key = key::director_user_expire;
        let what = format!(
            "It is too short for fencing, since users could expire while a proxy that is cut off still serves them: \
             raise it on all proxies, or {OPT_OUT}"
        );
        problems.error(document.place(key), key.name, what, "3 min or more");
    }
    if s.has_named_proxies() && s.state_path.is_none() {
        let key = key::director_fencing;
        let what = "named proxies keep their votes beside state_path: without it each start waits up to 32 s for a \
                    lease";
        problems.warning(document.place(key), key.name, what);
    }
}
