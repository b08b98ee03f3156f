//! Any answer of a name server: it ends, and each target is a host name that a record has had room for.

#![no_main]

use homing::wire::dns_name::DnsName;
use homing::wire::srv;
use libfuzzer_sys::fuzz_target;

/// The shortest record: the root as its name, and its type, class, TTL and length.
const MIN_RECORD: usize = 11;

fuzz_target!(|message: &[u8]| {
    let targets = srv::targets(message).unwrap_or_default();
    assert!(targets.len() <= message.len() / MIN_RECORD);
    for target in targets {
        assert_eq!(target.as_str().parse::<DnsName>(), Ok(target.clone()));
    }
});
