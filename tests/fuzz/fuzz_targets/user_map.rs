//! Any bytes as a map file, and as the reply of a socketmap.

#![no_main]

use homing_fuzz::properties::{CountingAllocator, user_map};
use libfuzzer_sys::fuzz_target;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

fuzz_target!(|data: &[u8]| {
    user_map(data);
});
