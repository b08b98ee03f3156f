//! Any records of a peer that has the keys: Homing's record layer does the same as rustls.

#![no_main]

use homing_fuzz::records::beside_rustls;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    beside_rustls(data);
});
