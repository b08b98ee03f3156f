//! Any commands of doveadm, and any answers: no backend reads an option that selects users.

#![no_main]

use homing_fuzz::properties::doveadm;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    doveadm(data);
});
