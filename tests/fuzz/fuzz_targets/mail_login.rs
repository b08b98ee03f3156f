//! Whole logins of any client: memory is bounded, and backends and auth services read only the lines that are meant.

#![no_main]

use homing_fuzz::properties::{CountingAllocator, whole_login};
use libfuzzer_sys::fuzz_target;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

fuzz_target!(|data: &[u8]| {
    whole_login(data);
});
