//! An operator's command as an event shows it: `backend drain 10.2.0.11 --within 2h`.
//!
//! The log and the ring have admin lines, since filters and released proxies read those.

use std::fmt::Display;

use serde::{Deserialize, Serialize};

use crate::requests::{AnyOperation, ApiRequest};
use homing_core::ring::MAX_RATE;
use homing_wire::admin::{Command, RangeEnd, User, Weight};
use homing_wire::audit::{Invocation, LoggedCommand, logged_argument};
use homing_wire::identity::BackendId;
use homing_wire::name_text::host_text;

/// The request by which a client of the admin socket reports its command line, for all changes on that connection.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReportInvocation {
    /// The only member, so that the JSON has the form of a typed request.
    #[serde(rename = "Invocation")]
    pub invocation: Invocation,
}

/// The request by which a client of the admin socket says who had logged in before `sudo` or `su`. Under the packaged
/// unit the daemon cannot see that in /proc. It believes only root.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReportLoginUid {
    /// The only member, so that the JSON has the form of a typed request.
    #[serde(rename = "LoginUid")]
    pub uid: u32,
}

/// The command line for an operation of HTTP whose steps have only the hash of its user.
pub fn operation_line(operation: &AnyOperation) -> Option<String> {
    let AnyOperation::MoveUser(request) = operation else {
        return None;
    };
    let by_name = Command::UserMove {
        user: User::Name(request.user.as_bytes().into()),
        backend: request.backend,
    };
    action_text(&by_name, request.graceful.map(u32::from))
}

/// The arguments of `homing` that send a command. A command that has none keeps the words of the log.
pub fn command_line(logged: &LoggedCommand) -> String {
    logged
        .action()
        .and_then(|action| action_text(action, logged.within()))
        .unwrap_or_else(|| logged.to_string())
}

fn action_text(action: &Command, within: Option<u32>) -> Option<String> {
    let pace = pace_option(within);
    let on_backend = |verb: &str, backend: BackendId| format!("backend {verb} {backend}");
    let text = match *action {
        Command::HostSet(ref weight) => format!("backend add {}", weight_text(weight)),
        Command::HostUpdate(ref weight) => format!("backend weight {}", weight_text(weight)),
        Command::HostUp(backend) => on_backend("enable", backend),
        Command::HostDown(backend) => on_backend("disable", backend),
        Command::HostRemove(backend) => on_backend("remove", backend),
        Command::HostResetUsers {
            backend: Some(first),
            last: RangeEnd(Some(last)),
            ..
        } => format!("backend disable {first}-{last}"),
        Command::HostResetUsers { backend, .. } => {
            format!("backend rebalance{} {pace}", optional(backend))
        }
        Command::HostFlush(None) => "flush --force-flush all".to_owned(),
        Command::HostFlush(Some(backend)) => format!("flush --force-flush {backend}"),
        Command::DrainBegin { backend, rate, .. } if within.is_none() && rate.get() != MAX_RATE => {
            format!("{} {pace} --rate {rate}", on_backend("drain", backend))
        }
        Command::DrainBegin { backend, .. } => format!("{} {pace}", on_backend("drain", backend)),
        Command::DrainCancel(backend) => on_backend("drain", backend) + " --cancel",
        Command::HealthHold(backend) => on_backend("health hold", backend),
        Command::HealthRelease(backend) => on_backend("health release", backend),
        Command::UserMove { ref user, backend } => {
            let user = match user {
                User::Hash(hash) => hash.to_string(),
                User::Name(name) => logged_argument(name),
            };
            format!("user move {user} {backend} {pace}")
        }
        Command::UserKick { ref user, .. } => {
            let pace = optional(within.map(|_| pace));
            format!("user kick {}{pace}", logged_argument(user))
        }
        Command::UserKickAlt {
            ref field,
            ref value,
            ..
        } => {
            let field = logged_argument(field);
            format!("kick --passdb-field {field} {}", logged_argument(value))
        }
        Command::DirectorAdd { ip, port } => {
            format!("proxy add {}{}", host_text(ip), optional(port))
        }
        Command::DirectorRemove { ip, port, force } => {
            let force = optional(force.then_some("--force"));
            format!("proxy remove {}{}{force}", host_text(ip), optional(port))
        }
        Command::Leave(None) => "leave".to_owned(),
        Command::Leave(Some(0)) => "proxy drain --now".to_owned(),
        Command::Leave(within) => format!("proxy drain {}", pace_option(within)),
        Command::Join => "proxy resume".to_owned(),
        Command::Ban {
            network,
            seconds,
            ref why,
        } => {
            let why = why_option(&logged_argument(why));
            format!("ban {network} --for {}{why}", time_text(seconds))
        }
        Command::BanEnd(network) => format!("ban {network} --end"),
        Command::Request(ref json) => return request_text(serde_json::from_slice(json).ok()?),
        _ => return None,
    };
    Some(text.trim_end().to_owned())
}

fn weight_text(weight: &Weight) -> String {
    let backend = match weight.name {
        Some(_) => weight.backend_text(),
        None => weight.backend.to_string(),
    };
    let arguments = backend + &optional(weight.weight);
    match &weight.tag {
        Some(tag) => format!("--tag {} {arguments}", logged_argument(tag)),
        None => arguments,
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
            format!("backend health overrule {}", fence.address)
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

/// An argument with the blank before it, or nothing.
fn optional(argument: Option<impl Display>) -> String {
    argument.map_or_else(String::new, |argument| format!(" {argument}"))
}

fn pace_option(within: Option<u32>) -> String {
    match within {
        Some(seconds) => format!("--within {}", time_text(seconds)),
        None => "--now".to_owned(),
    }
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
    use homing_wire::audit::AuditEntry;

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
            let entry = AuditEntry::decode(&format!("ann: {}", line.replace('\t', " ")));
            assert_eq!(command_line(&entry.command), expected);
        }
    }
}
