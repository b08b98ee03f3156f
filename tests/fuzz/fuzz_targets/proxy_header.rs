//! Any bytes as a PROXY header: memory is bounded, and a server name is a host name.

#![no_main]

use homing_fuzz::properties::{CountingAllocator, proxy_header};
use libfuzzer_sys::fuzz_target;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

fuzz_target!(|data: &[u8]| {
    proxy_header(data);
});
