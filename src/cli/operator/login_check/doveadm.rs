//! The test of the backends' doveadm ports. The proxy logs in there, since it has the passwords and the source address.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::Duration;

use super::logins::Logins;
use super::protections::{ByDoveadm, Protection};
use super::verdict::Verdict;
use crate::operator::display::output::{self, safe};
use crate::operator::failure::Failure;
use homing_api::probe::{ProbeDoveadm, ProbedPort};
use homing_wire::words::counted;

/// A login gets its entry after the backend's OK, and a process outlives its session for a moment. So only users count
/// who are in two lists that are this far apart.
const BETWEEN_LISTS: Duration = Duration::from_secs(2);
/// Most users of a backend that are named.
const MAX_NAMES: usize = 10;

/// Prints a line for each port that fails, and one for all others. Nothing if no port is configured. With `who` it also
/// names the users who bypass the proxies.
pub(super) fn test(logins: &mut Logins<'_>, who: bool) -> Result<ByDoveadm, Failure> {
    let broken = |why: String| ByDoveadm {
        kicks: Protection::Broken(why),
        bypass: None,
    };
    if !logins.admin.features()?.guards_backends {
        let why = "the running proxy is too old to try them: run `homing upgrade`";
        return Ok(broken(why.to_owned()));
    }
    let ports = match logins.admin.call(ProbeDoveadm { who })? {
        Ok(ports) => ports.items,
        Err(error) => {
            logins.report(Verdict::Unknown, &format!("doveadm: {error}"))?;
            return Ok(broken(error.to_string()));
        }
    };
    let (passed, failed): (Vec<_>, Vec<_>) = ports.into_iter().partition(|it| it.error.is_none());
    for port in &failed {
        let (backend, error) = (port.address, port.error.as_deref().unwrap_or_default());
        let text = format!(
            "doveadm at backend {backend}, port {}: kicks would fail: {error}",
            port.port
        );
        logins.report(Verdict::Failed, &text)?;
    }
    let backends = counted(passed.len(), "backend");
    let mut bypass = None;
    if !passed.is_empty() {
        let text = format!("doveadm: the proxy logs in at {backends}");
        logins.report(Verdict::Passed, &text)?;
        if who {
            bypass = name_bypassing_users(logins, &passed)?;
        }
    }
    let kicks = match (passed.len(), failed.len()) {
        (0, 0) => Protection::Off(
            "without doveadm_backend_port moves may wait for 31 minutes, and users who bypass the proxies are not seen"
                .to_owned(),
        ),
        (_, 0) => Protection::On(format!("doveadm lists the users at {backends}")),
        (_, count) => Protection::Broken(format!("doveadm fails at {}", counted(count, "backend"))),
    };
    Ok(ByDoveadm { kicks, bypass })
}

/// `first`: the ports that have listed their users. Returns a summary if anybody is named.
fn name_bypassing_users(
    logins: &mut Logins<'_>,
    first: &[ProbedPort],
) -> Result<Option<String>, Failure> {
    let names = |ports: &[ProbedPort]| {
        let users = ports.iter().flat_map(|port| {
            (port.unassigned_users.iter()).map(|user| (port.address, user.clone()))
        });
        BTreeSet::from_iter(users)
    };
    let mut lasting = names(first);
    if !lasting.is_empty() {
        sleep(BETWEEN_LISTS);
        let second = logins.admin.call(ProbeDoveadm { who: true })?;
        let second = second.map_err(Failure::temporary)?.items;
        // A list that has failed clears nobody.
        let (again, listed) = (
            names(&second),
            second.iter().filter(|it| it.error.is_none()),
        );
        let listed = BTreeSet::from_iter(listed.map(|port| port.address));
        lasting.retain(|user| again.contains(user) || !listed.contains(&user.0));
    }
    if lasting.is_empty() {
        let text = "doveadm: each listed user is at the backend that the proxies have chosen";
        return logins.report(Verdict::Passed, text).map(|()| None);
    }
    let summary = format!(
        "{} not at the backend that the proxies have chosen: see above",
        match lasting.len() {
            1 => "1 listed user is".to_owned(),
            count => format!("{count} listed users are"),
        }
    );
    for users in Vec::from_iter(lasting).chunk_by(|one, next| one.0 == next.0) {
        let mut shown = Vec::from_iter(users.iter().take(MAX_NAMES).map(|(_, user)| safe(user)));
        shown.extend((users.len() > MAX_NAMES).then(|| "and more".to_owned()));
        output::print(&format!(
            "warning: these users bypass the proxies at backend {}, or have other names there: {}\n  \
             fix: let only the proxies reach the backend's ports, and see docs/guides/user-names.md\n",
            users[0].0,
            shown.join(", ")
        ))?;
    }
    Ok(Some(summary))
}
