//! The state of the ring, and its connections.

use std::collections::{BTreeMap, BTreeSet};

use homing_core::snapshot::Snapshot;
use homing_wire::admin::Peer;
use homing_wire::identity::MemberId;
use homing_wire::metrics::{Exposition, Kind};

/// Connections of the ring that have metrics of their own: far more than any ring has.
const CONNECTIONS_MAX: usize = 200;

/// `peers`: the rows of DIRECTOR-LIST, with TLS.
pub fn write_metrics(snapshot: &Snapshot, peers: &[Peer], out: &mut Exposition) {
    let help = "1: the ring was complete at least once.";
    out.gauge("homing_ring_handshaked", help, snapshot.handshaked);
    let help = "1: all proxies agree on the backends.";
    out.gauge("homing_ring_synced", help, snapshot.is_whole());
    let help = "1: there is no other proxy to ask.";
    out.gauge("homing_ring_alone", help, snapshot.alone);
    let own = peers.iter().find(|it| it.kind == "self");
    let sync = own.and_then(|it| it.ping_ms).unwrap_or(0) as f64 / 1000.0;
    let help = "Duration of the last ring synchronisation.";
    out.gauge("homing_ring_sync_duration_seconds", help, sync);
    let members = peers.iter().filter(|it| it.kind != "removed");
    let members: BTreeSet<_> = members.filter_map(|it| it.address.zip(it.port)).collect();
    let help = "Proxies in the list, this one included.";
    out.gauge("homing_ring_directors", help, members.len());
    let is_neighbour = |it: &&Peer| matches!(it.kind.as_str(), "left" | "right");
    let neighbours = peers.iter().filter(is_neighbour).count();
    let help = "Neighbours that are connected, 0 to 2.";
    out.gauge("homing_ring_neighbours", help, neighbours);
    let ends = peers.iter().find_map(|it| it.certificate_ends);
    let help = "When this proxy's ring certificate expires, in seconds since 1970.";
    out.gauge("homing_ring_certificate_expiry_seconds", help, ends);
    write_connections(peers, out);
}

fn write_connections(peers: &[Peer], out: &mut Exposition) {
    // Two connections of one kind to one proxy would have the same labels.
    let mut known: BTreeMap<(String, &str), &Peer> = BTreeMap::new();
    for peer in peers.iter().filter(|it| it.bytes_in.is_some()) {
        if let Some((ip, port)) = peer
            .address
            .zip(peer.port)
            .filter(|_| known.len() < CONNECTIONS_MAX)
        {
            let proxy = MemberId::new(ip, port);
            known.insert((proxy.to_string(), &peer.kind), peer);
        }
    }
    let mut each = |name, kind, help, unit: f64, value: fn(&Peer) -> Option<u64>| {
        out.family(name, kind, help);
        for ((proxy, side), peer) in &known {
            let value = value(peer).map(|it| it as f64 * unit);
            out.sample(&[("director", proxy), ("side", side)], value);
        }
    };
    let name = "homing_ring_connection_ping_seconds";
    let help = "Round-trip time of the last PING on a connection.";
    each(name, Kind::Gauge, help, 1e-3, |it| it.ping_ms);
    let name = "homing_ring_connection_received_bytes";
    let help = "Bytes read from a connection.";
    each(name, Kind::Counter, help, 1.0, |it| it.bytes_in);
    let name = "homing_ring_connection_sent_bytes";
    let help = "Bytes written to a connection.";
    each(name, Kind::Counter, help, 1.0, |it| it.bytes_out);
    let name = "homing_ring_connection_buffered_bytes";
    let help = "Bytes that wait to be written to a connection.";
    each(name, Kind::Gauge, help, 1.0, |it| it.buffered);
}
