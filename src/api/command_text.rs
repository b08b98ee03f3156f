//! An operator's command as an event shows it: `root at 10.1.0.3: backend drain 10.2.0.11 --within 2h`.
//!
//! The log and the ring have admin lines, since filters and released proxies read those.

use crate::requests::ApiRequest;
use homing_core::ip_text::ip_text;
use homing_core::kick_cause::unescape;
use homing_core::ring::MAX_RATE;
use homing_wire::identity::MemberId;

/// Who has given a command, and at which proxy. `client`: the admin client as the log names it.
pub fn operator_text(client: &str, proxy: MemberId) -> String {
    let client = client.strip_prefix("http ").unwrap_or(client);
    let name = match (client.split_once(" uid "), client.split_once(" at ")) {
        (_, Some((token, _))) if client.starts_with("token ") => token.to_owned(),
        (Some((_, account)), _) => account_text(account),
        _ => format!("admin client {client}"),
    };
    match proxy.released_form() {
        // It has no ring.
        address if address.port() == 0 => name,
        address => format!("{name} at {}", ip_text(address.ip())),
    }
}

/// `account`: such as `0 (root), logged in as ann`.
fn account_text(account: &str) -> String {
    let (account, login) = account
        .split_once(", logged in as ")
        .map_or((account, None), |(account, login)| (account, Some(login)));
    let name = match account.split_once(" (") {
        Some((_, name)) => name.trim_end_matches(')').to_owned(),
        None => format!("uid {account}"),
    };
    login.map_or_else(|| name.clone(), |login| format!("{login} as {name}"))
}

/// The command line that sends an admin line. `words`: that line as the log shows it. One without a command line stays
/// as it is.
pub fn command_text(words: &str) -> String {
    let graceful = words
        .strip_prefix("HOMING-GENTLY ")
        .and_then(|rest| rest.split_once(' '));
    let (within, line) = graceful.map_or((None, words), |(seconds, line)| {
        (seconds.parse().ok(), line)
    });
    let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
    let text = match word {
        "HOMING-REQUEST" => serde_json::from_slice(&unescape(rest))
            .ok()
            .and_then(request_text),
        _ => line_text(word, rest, within),
    };
    text.unwrap_or_else(|| words.to_owned())
}

fn line_text(word: &str, rest: &str, within: Option<u32>) -> Option<String> {
    let (first, others) = rest.split_once(' ').unwrap_or((rest, ""));
    let pace = |within: Option<u32>| {
        within.map_or("--now".to_owned(), |seconds| {
            format!("--within {}", time_text(seconds))
        })
    };
    let plain = |command: &str| format!("{command} {rest}");
    let text = match word {
        "HOST-SET" => format!("backend add {}", weight_text(first, others)),
        "HOST-UPDATE" => format!("backend weight {}", weight_text(first, others)),
        "HOST-UP" => plain("backend enable"),
        "HOST-DOWN" => plain("backend disable"),
        "HOST-REMOVE" => plain("backend remove"),
        "HOST-RESET-USERS" if first.is_empty() => format!("backend rebalance {}", pace(within)),
        "HOST-RESET-USERS" => format!("backend rebalance {first} {}", pace(within)),
        "HOST-FLUSH" => format!(
            "flush --force-flush {}",
            if first.is_empty() { "all" } else { first }
        ),
        "HOMING-DRAIN" if within.is_some() || others.parse() == Ok(MAX_RATE) => {
            format!("backend drain {first} {}", pace(within))
        }
        "HOMING-DRAIN" => format!("backend drain {first} --now --rate {others}"),
        "HOMING-DRAIN-CANCEL" => format!("backend drain {first} --cancel"),
        "HOMING-HEALTH-HOLD" => plain("backend health hold"),
        "HOMING-HEALTH-RELEASE" => plain("backend health release"),
        "USER-MOVE" => format!("user move {rest} {}", pace(within)),
        "USER-KICK" if within.is_some() => format!("user kick {rest} {}", pace(within)),
        "USER-KICK" => format!("user kick {}", rest.trim_end_matches(" nowait")),
        "USER-KICK-ALT" => format!("kick --passdb-field {}", rest.trim_end_matches(" nowait")),
        "DIRECTOR-ADD" => plain("proxy add"),
        "DIRECTOR-REMOVE" => plain("proxy remove"),
        "HOMING-LEAVE" if rest.is_empty() => "leave".to_owned(),
        "HOMING-LEAVE" => format!(
            "proxy drain {}",
            pace(rest.parse().ok().filter(|seconds| *seconds > 0))
        ),
        "HOMING-JOIN" => "proxy resume".to_owned(),
        "HOMING-BAN" => {
            let (seconds, why) = others.split_once(' ').unwrap_or((others, ""));
            format!(
                "ban {first} --for {}{}",
                time_text(seconds.parse().ok()?),
                why_option(why)
            )
        }
        "HOMING-BAN-END" => format!("ban {first} --end"),
        _ => return None,
    };
    Some(text.trim_end().to_owned())
}

/// `host`: an address, perhaps with `@tag`.
fn weight_text(host: &str, weight: &str) -> String {
    let weight = weight.split(' ').next().unwrap_or_default();
    match host.split_once('@') {
        Some((host, tag)) => format!("--tag {tag} {host} {weight}"),
        None => format!("{host} {weight}"),
    }
}

fn request_text(request: ApiRequest) -> Option<String> {
    Some(match request {
        ApiRequest::ChangeSuspension(change) => match change.why {
            Some(why) => format!("user suspend {}{}", change.user, why_option(&why)),
            None => format!("user resume {}", change.user),
        },
        ApiRequest::ChangeHomes(change) => {
            let users = change.users.join(" ");
            format!(
                "user home {users} {}",
                change.tag.as_deref().unwrap_or("--forget")
            )
        }
        ApiRequest::StartCopy(copy) => {
            let step = format!("{:?}", copy.step).to_lowercase();
            format!(
                "user migrate {}: step {step}, from {} to {}",
                copy.user, copy.from, copy.to
            )
        }
        ApiRequest::StartListing(listing) => {
            format!("user migrate: list the users of {}", listing.address)
        }
        ApiRequest::InitHomes(_) => "user home --init".to_owned(),
        ApiRequest::StartTrace(trace) => {
            format!(
                "user trace {}{}",
                trace.user,
                if trace.arguments { " --arguments" } else { "" }
            )
        }
        ApiRequest::Failback(failback) => format!("failback {}", failback.tag),
        ApiRequest::Failover(failover) => {
            format!(
                "failover {}{}",
                failover.tag,
                if failover.force { " --force" } else { "" }
            )
        }
        ApiRequest::OverruleFence(fence) => {
            format!("backend health overrule {}", ip_text(fence.address))
        }
        ApiRequest::ReloadUserMap(reload) => match reload.confirm {
            Some(digest) => format!("user-map --confirm {digest}"),
            None => "user-map --reload".to_owned(),
        },
        ApiRequest::NameDirector(proxy) => format!("proxy add name:{}", proxy.name),
        ApiRequest::Reload(_) => "reload".to_owned(),
        ApiRequest::Upgrade(_) => "upgrade".to_owned(),
        _ => return None,
    })
}

fn why_option(why: &str) -> String {
    match why {
        "" => String::new(),
        why => format!(" --why {why:?}"),
    }
}

/// A time in the largest unit that divides it.
fn time_text(seconds: u32) -> String {
    let units = [(86_400, "d"), (3600, "h"), (60, "min")];
    let unit = units
        .into_iter()
        .find(|(length, _)| seconds > 0 && seconds.is_multiple_of(*length));
    let (length, name) = unit.unwrap_or((1, "s"));
    format!("{}{name}", seconds / length)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::session::log_words;

    #[test]
    fn admin_lines_read_as_commands() {
        for (line, expected) in [
            (
                "HOMING-GENTLY\t7200\tHOMING-DRAIN\t10.2.0.11\t3",
                "backend drain 10.2.0.11 --within 2h",
            ),
            (
                "HOMING-DRAIN\t10.2.0.11\t3",
                "backend drain 10.2.0.11 --now --rate 3",
            ),
            (
                "HOMING-GENTLY\t600\tHOST-RESET-USERS",
                "backend rebalance --within 10min",
            ),
            (
                "HOST-SET\t10.2.0.11@old\t50",
                "backend add --tag old 10.2.0.11 50",
            ),
            ("HOST-SET\t10.2.0.11", "backend add 10.2.0.11"),
            ("USER-MOVE\tann\t10.2.0.12", "user move ann 10.2.0.12 --now"),
            ("USER-KICK\tann\tnowait", "user kick ann"),
            ("HOMING-LEAVE\t45", "proxy drain --within 45s"),
            (
                "HOMING-BAN\t192.0.2.0/24\t86400\tport scan",
                "ban 192.0.2.0/24 --for 1d --why \"port scan\"",
            ),
            (
                "HOMING-REQUEST\t{\"ChangeSuspension\":{\"user\":\"ann\",\"why\":\"spam\"}}",
                "user suspend ann --why \"spam\"",
            ),
            ("HOMING-NEWER\tx", "HOMING-NEWER x"),
        ] {
            assert_eq!(command_text(&log_words(line.as_bytes())), expected);
        }
    }

    #[test]
    fn operators_have_their_names() {
        let proxy = MemberId::new([10, 1, 0, 3].into(), 9090);
        for (client, expected) in [
            ("pid 7 uid 0 (root)", "root at 10.1.0.3"),
            (
                "pid 7 uid 0 (root), logged in as ann",
                "ann as root at 10.1.0.3",
            ),
            ("http pid 7 uid 1000", "uid 1000 at 10.1.0.3"),
            (
                "http token deploy at 10.0.0.5:4711",
                "token deploy at 10.1.0.3",
            ),
            ("10.0.0.5:4711", "admin client 10.0.0.5:4711 at 10.1.0.3"),
        ] {
            assert_eq!(operator_text(client, proxy), expected);
        }
    }
}
