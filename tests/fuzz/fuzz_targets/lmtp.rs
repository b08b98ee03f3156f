//! Any bytes of an LMTP client, and any faults: no text becomes a command, and no 250 is made up.

#![no_main]

use homing_fuzz::properties::{CountingAllocator, lmtp};
use libfuzzer_sys::fuzz_target;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

fuzz_target!(|data: &[u8]| {
    lmtp(data);
});
