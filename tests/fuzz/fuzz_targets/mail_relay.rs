//! Any bytes after a login: no framing hides XCLIENT or UNAUTHENTICATE.

#![no_main]

use homing_fuzz::properties::{CountingAllocator, after_login};
use libfuzzer_sys::fuzz_target;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

fuzz_target!(|data: &[u8]| {
    after_login(data);
});
