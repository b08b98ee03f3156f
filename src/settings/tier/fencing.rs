//! What `director_fencing` needs of the other settings.

use homing_wire::ring::{MAX_ROLL_PROXIES, MAX_VOTERS};
use homing_wire::words::counted;

use super::servers;
use crate::loading::problem::Problems;
use crate::{Config, key};

const KEY: &str = key::director_fencing.name;
/// With a shorter `director_user_expire` a majority may forget a user while a proxy that is cut off still serves it.
const MIN_USER_EXPIRE: u32 = 180;

/// `at`: where the setting is in the file.
pub(crate) fn check(s: &Config, at: Option<usize>, problems: &mut Problems<'_>) {
    if !s.director_fencing {
        return;
    }
    let proxies = s.director_servers.len();
    let most = match s.has_named_proxies() {
        true => MAX_VOTERS,
        false => MAX_ROLL_PROXIES,
    };
    // The list stays empty if it or a listener has an error, which is reported already.
    let is_unresolved = proxies == 0 && problems.errors.iter().any(servers::leaves_proxies_unknown);
    // Two proxies are a step in the replacement of one of three, so a start must accept them.
    if proxies == 2 {
        let what = "director_servers has 2 members: if one is down, the other is fenced; add a third one or a witness";
        problems.warning(at, KEY, what);
    } else if !is_unresolved && !(3..=most).contains(&proxies) {
        let what = format!(
            "director_servers has {proxies}",
            proxies = counted(proxies, "member")
        );
        let accepted = format!(
            "3 to {most} proxies; for two add a witness, a proxy without listeners for clients"
        );
        problems.error(at, KEY, what, accepted);
    }
    if s.has_named_proxies() && s.state_path.is_none() {
        let what = "named proxies keep their votes beside state_path: without it each start waits up to 32 s for a \
                    lease";
        problems.warning(at, KEY, what);
    }
    if s.serves_dovecot() {
        let what = "Dovecot's login processes cannot be fenced: their sessions go on when this proxy loses its lease";
        problems.warning(at, KEY, what);
    }
    if s.director_user_expire < MIN_USER_EXPIRE {
        let what = "director_user_expire is below 3 min: users may expire while a proxy that is cut off still serves \
                    them";
        problems.warning(at, KEY, what);
    }
}
