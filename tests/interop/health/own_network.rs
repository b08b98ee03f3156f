//! A network namespace of a test's own, in which ways can be cut: the kernel refuses what one loopback address
//! sends to another.

use std::net::Ipv4Addr;
use std::process::Command;

use homing_kit::child;

/// Runs the calling test once more in a network namespace; true: this is inside.
pub fn enter() -> bool {
    if child::is_inside() {
        // What is local is looked for first of all, unless the rule is moved behind ours.
        ip(&["rule", "add", "pref", "200", "lookup", "local"]);
        ip(&["rule", "del", "pref", "0"]);
        return true;
    }
    child::pass_in_own_network();
    false
}

fn ip(args: &[&str]) {
    let done = Command::new("ip")
        .args(args)
        .status()
        .expect("ip of iproute2");
    assert!(done.success(), "ip {args:?}");
}

/// Nothing goes from one address to another any more, or does again.
pub fn cut(from: Ipv4Addr, to: Ipv4Addr, is_cut: bool) {
    let what = if is_cut { "add" } else { "del" };
    let (from, to) = (from.to_string(), to.to_string());
    ip(&[
        "rule",
        what,
        "pref",
        "100",
        "from",
        &from,
        "to",
        &to,
        "blackhole",
    ]);
}
