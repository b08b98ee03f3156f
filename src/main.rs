//! The homing program.

use std::alloc::System;
use std::process::ExitCode;

use homing::os::wiping_allocator::Wiping;

#[global_allocator]
static ALLOCATOR: Wiping = Wiping(System);

fn main() -> ExitCode {
    homing::os::release::set_commit(env!("HOMING_BUILT_COMMIT"));
    homing::cli::main()
}
