//! The program `homing`, with IMAP clients and backends in the memory of its mail thread. `benches/sessions.py` runs it.
//!
//! `SESSIONS` clients log in through the real dialogue, each as a user of its own, and then idle. Everything else has its
//! real sockets: HTTP, the admin socket and the ring. Each line on standard input is answered with the CPU time of the
//! mail thread's longest turn since the last line, in nanoseconds.
//!
//! With `TLS=resumed` or `TLS=full` the clients begin with such a handshake; the listener needs `ssl = true`.

mod driver;
mod tls;

use std::alloc::System;
use std::process::ExitCode;
use std::sync::atomic::Ordering;

use homing::os::wiping_allocator::Wiping;

#[global_allocator]
static ALLOCATOR: Wiping = Wiping(System);

fn report_turns() {
    for _ in std::io::stdin().lines().map_while(Result::ok) {
        println!("{}", driver::LONGEST_TURN.swap(0, Ordering::Relaxed));
    }
}

fn main() -> ExitCode {
    homing::os::release::set_commit(env!("HOMING_BUILT_COMMIT"));
    homing::proxy::use_memory_driver(|wake| {
        let sessions = std::env::var("SESSIONS").expect("SESSIONS is set");
        let sessions = sessions.parse().expect("SESSIONS is a number");
        std::thread::spawn(report_turns);
        let tls = std::env::var("TLS").ok().map(|kind| tls::config(&kind));
        Ok(Box::new(driver::MemoryDriver::new(wake, sessions, tls)?))
    });
    homing::cli::main()
}
