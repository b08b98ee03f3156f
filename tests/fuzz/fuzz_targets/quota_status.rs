//! Any policy requests, and any answers: no name is kept, and no OK is made up.

#![no_main]

use homing_fuzz::properties::quota_status;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    quota_status(data);
});
