//! LMTP, doveadm and quota-status allocate in proportion to their input, also if all of it comes in one piece.
//!
//! A copy of the input is an allocation too, so this counts what would make the time grow faster than the input.

use crate::properties::{allocated, doveadm, lmtp, quota_status};

const ENVELOPE: &str = "MAIL FROM:<>\r\nRCPT TO:<ann>\r\n";

/// Runs the script for `usual` and for ten times that. `property` must say that a backend has got a request.
#[track_caller]
fn assert_linear(property: fn(&[u8]) -> bool, usual: usize, script: impl Fn(usize) -> String) {
    let [small, large] = [usual, 10 * usual].map(|size| {
        let script = script(size);
        allocated(|| assert!(property(script.as_bytes())))
    });
    // Buffers grow by doubling, so one size may allocate twice as much for each byte as another.
    assert!(large <= 20 * small, "{small} bytes, then {large}");
}

#[test]
fn pipelined_chunks() {
    for chunk in ["BDAT 1\r\nx", "BDAT 0\r\n"] {
        assert_linear(lmtp, 150, |count| {
            format!("c{ENVELOPE}{}BDAT 0 LAST\r\n", chunk.repeat(count))
        });
    }
}

#[test]
fn pipelined_chunks_that_are_rejected() {
    assert_linear(lmtp, 300, |count| {
        let rejected = "BDAT 1\r\nx".repeat(count);
        format!("c{rejected}{ENVELOPE}BDAT 0 LAST\r\n")
    });
}

#[test]
fn pipelined_messages() {
    let text = "x".repeat(500);
    for message in [
        format!("DATA\r\n{text}\r\n.\r\n"),
        format!("BDAT 500 LAST\r\n{text}"),
    ] {
        assert_linear(lmtp, 60, |count| {
            format!("c{}", format!("{ENVELOPE}{message}").repeat(count))
        });
    }
}

#[test]
fn pipelined_doveadm_commands() {
    for refused in ["\t\tpurge\n", "\t\tsave\ntext\n.\n"] {
        assert_linear(doveadm, 300, |count| {
            format!("c{}\tann\tpurge\n", refused.repeat(count))
        });
    }
}

#[test]
fn doveadm_arguments() {
    for argument in ["\tall", "\t-d", "\t--long=x"] {
        assert_linear(doveadm, 999, |count| {
            format!("c\tann\texpunge{}\n", argument.repeat(count))
        });
    }
}

#[test]
fn the_longest_cluster_of_options_takes_a_few_copies_of_its_line() {
    let script = format!("c\tann\texpunge\t-{}\n", "d".repeat(1_000_000));
    let bytes = allocated(|| assert!(!doveadm(script.as_bytes())));
    assert!(bytes < 6 * script.len(), "{bytes}");
}

#[test]
fn pipelined_quota_requests() {
    assert_linear(quota_status, 300, |count| {
        format!("c{}recipient=ann\n\n", "size=1\n\n".repeat(count))
    });
}

#[test]
fn attributes_of_a_quota_request() {
    assert_linear(quota_status, 400, |count| {
        format!("c{}recipient=ann\n\n", "a=b\n".repeat(count))
    });
}
