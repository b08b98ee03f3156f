//! The proxies of the ring.

use std::fmt::Display;
use std::net::SocketAddr;

use super::removal;
use crate::operator::backends::changes::UNSYNCED;
use crate::operator::connection::client::Client;
use crate::operator::connection::source::AdminOptions;
use crate::operator::display::output::{self, Table, cell, time};
use crate::operator::failure::{Failure, Outcome};
use crate::operator::options::args::{ProxyArgs, RingCommand};
use crate::operator::{Done, connect};
use homing_api::Response;
use homing_api::names::WrittenName;
use homing_api::operator::ring::{ChangeProxy, ListRing, ProxyAddress};
use homing_core::ip_text::parse_lenient;
use homing_wire::admin::{Peer, Reply, RingStatus};
use homing_wire::name_text::host_text;
use homing_wire::named_member::{InvalidMember, NamedMember};

/// Behind the status of a proxy after `homing leave`. "left" alone is the type of a neighbour.
const HAS_LEFT: &str = "has left the tier";
/// What the operator asserts with `proxy remove --force`.
const FORCED: &str = "removed by force. It must be switched off or reach no backend, or users can be on two backends. \
                      `homing proxy add` undoes the removal";

/// Runs a `ring` command.
pub(crate) fn run(command: &RingCommand) -> Done {
    match command {
        RingCommand::Status(args) => status(args),
        RingCommand::Add(args) => change(args, true),
        RingCommand::Remove(args) => change(args, false),
    }
}

fn status(common: &AdminOptions) -> Done {
    let peers = connect(common)?.run(&ListRing {})?.peers;
    output::list(common.json, &peers, || table(&peers).wide(common.wide))?;
    Ok(Outcome::default())
}

/// A ring of addresses says `ring synced` also of a proxy that is alone, as Dovecot's director does. People get the
/// truth.
fn status_of(peer: &Peer, all: &[Peer]) -> String {
    let has_kind = |kinds: &[&str]| all.iter().any(|row| kinds.contains(&row.kind.as_str()));
    let is_alone = has_kind(&["", "in", "out"]) && !has_kind(&["left", "right"]);
    match is_alone && peer.status == RingStatus::Synced.to_string() {
        true => RingStatus::Alone.to_string(),
        false => peer.status.clone(),
    }
}

fn table(peers: &[Peer]) -> Table {
    let status = |peer: &Peer| match (peer.has_left, status_of(peer, peers).as_str()) {
        (false, status) => status.to_owned(),
        (true, "") => HAS_LEFT.to_owned(),
        (true, status) => format!("{status}, {HAS_LEFT}"),
    };
    let is_connected = |peer: &Peer| !matches!(peer.kind.as_str(), "" | "removed");
    Table::of(peers)
        .column("director", |peer| {
            peer.address.map_or_else(|| "unknown".to_owned(), host_text)
        })
        .column("port#", |peer| cell(peer.port))
        .column("type", |peer| &peer.kind)
        .column("status", status)
        .column("ping ms#", |peer| cell(peer.ping_ms))
        .column("in#", |peer| cell(peer.bytes_in))
        .column("out#", |peer| cell(peer.bytes_out))
        .column("buffered#", |peer| cell(peer.buffered))
        .column("peak#", |peer| cell(peer.peak))
        .column("last read@", |peer| cell(peer.last_read.map(time)))
        .column("last write@", |peer| cell(peer.last_write.map(time)))
        .column("last failed@", |peer| cell(peer.last_failed.map(time)))
        .column("tls", |peer| match (peer.tls, peer.certificate_ends) {
            (Some(tls), _) => if tls { "yes" } else { "no" }.to_owned(),
            (None, Some(ends)) => format!("until {}", time(ends)),
            (None, None) => String::new(),
        })
        .problems(|peer| peer.has_left || is_connected(peer) && !peer.status.ends_with("synced"))
        .build()
        .leaving(&[
            "peak",
            "buffered",
            "last write",
            "last read",
            "in",
            "out",
            "tls",
        ])
}

fn request(args: &ProxyArgs, add: bool) -> Result<ChangeProxy, Failure> {
    let wrong = |what: &dyn Display| Failure::usage(format!("'{}': {what}", args.ip));
    let (proxy, own_port) = if let Ok(address) = args.ip.parse::<SocketAddr>() {
        (ProxyAddress::Ip(address.ip()), Some(address.port()))
    } else if NamedMember::is_meant_by(&args.ip) || is_host_with_port(&args.ip) {
        let member: NamedMember = args.ip.parse().map_err(|cause| wrong(&cause))?;
        (ProxyAddress::Name(WrittenName(member.name)), member.port)
    } else {
        let ip = parse_lenient(&args.ip)
            .filter(|_| !args.ip.bytes().all(|byte| byte.is_ascii_digit()))
            .ok_or_else(|| {
                wrong(&"the address of a proxy is needed, not a name, or else name:HOST")
            })?;
        (ProxyAddress::Ip(ip), None)
    };
    let port = match (own_port, args.port) {
        (Some(0), _) => return Err(wrong(&InvalidMember::Port)),
        (Some(_), Some(_)) => return Err(wrong(&"the port is given twice")),
        (own, separate) => own.or(separate),
    };
    Ok(ChangeProxy {
        proxy,
        port,
        is_new: add,
        is_forced: false,
    })
}

/// Whether the text is a named proxy as the status and the log show it.
fn is_host_with_port(text: &str) -> bool {
    text.matches(':').count() == 1
}

/// Removes a proxy, unless it would go on serving alone.
pub(crate) fn remove_if_idle(args: &ProxyArgs) -> Done {
    let request = request(args, false)?;
    removal::check(&mut connect(&args.common)?, &request)?;
    change(args, false)
}

/// Removes a proxy unchecked, and without a majority. Dovecot's director and Homing 1.4 get an ordinary removal.
pub(crate) fn remove_by_force(args: &ProxyArgs) -> Done {
    let mut request = request(args, false)?;
    let mut client = connect(&args.common)?;
    request.is_forced = client.features()?.forces_removals;
    send(&mut client, args, &request)
}

/// Adds a proxy, or removes it.
pub(crate) fn change(args: &ProxyArgs, add: bool) -> Done {
    let request = request(args, add)?;
    send(&mut connect(&args.common)?, args, &request)
}

fn send(client: &mut Client, args: &ProxyArgs, request: &ChangeProxy) -> Done {
    let changed = client.run(request)?;
    if args.common.json {
        output::json(&changed)?;
    }
    let name = match changed.port {
        Some(port) => format!("{}, port {port}", changed.address),
        None => changed.address,
    };
    match changed.ended.reply {
        Response::OK => {
            if request.is_forced {
                eprintln!("{name}: {FORCED}");
            } else if args.common.reports_changes() {
                eprintln!(
                    "{name}: {}",
                    if request.is_new { "added" } else { "removed" }
                );
            }
            Ok(Outcome::default())
        }
        Response::Status(Reply::NotFound) => Err(Failure::not_found(format!(
            "no such proxy: {name}; `homing proxy list` shows them"
        ))),
        Response::Status(Reply::SyncTimedOut) => {
            let said = Reply::SyncTimedOut.text();
            Err(Failure::temporary(format!("{name}: {said}: {UNSYNCED}")))
        }
        other => Err(Failure::temporary(format!("{name}: {}", other.text()))),
    }
}
