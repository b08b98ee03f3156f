//! Pinning the generator's threads, so that they and the target do not share a CPU.

use std::io;

use crate::error::Error;

/// Pins the calling thread to one CPU.
pub fn pin_this_thread(cpu: usize) -> Result<(), Error> {
    run_on(&[cpu])
}

fn empty_set() -> libc::cpu_set_t {
    // SAFETY: a cpu_set_t is plain bits, all zero is the empty set.
    unsafe { std::mem::zeroed() }
}

/// The CPUs on which the calling thread may run, ascending.
pub(crate) fn allowed_cpus() -> Result<Vec<usize>, Error> {
    let mut set = empty_set();
    // SAFETY: `set` is valid for writing, of the size given; 0 is the calling thread.
    if unsafe { libc::sched_getaffinity(0, size_of_val(&set), &raw mut set) } != 0 {
        return Err(Error::kernel("cannot read the allowed CPUs")(
            io::Error::last_os_error(),
        ));
    }
    // SAFETY: it is called only with numbers below that of the set's bits.
    let is_allowed = |cpu: &usize| unsafe { libc::CPU_ISSET(*cpu, &set) };
    Ok((0..libc::CPU_SETSIZE as usize).filter(is_allowed).collect())
}

/// Lets the calling thread run on these CPUs only.
pub(crate) fn run_on(cpus: &[usize]) -> Result<(), Error> {
    let wrong = |problem: String| Error::Plan {
        setting: "--pin",
        problem,
        right: "the number of a CPU that this process may use, from 0",
    };
    let mut set = empty_set();
    for &cpu in cpus {
        if cpu >= libc::CPU_SETSIZE as usize {
            return Err(wrong(format!("there is no CPU {cpu}")));
        }
        // SAFETY: `cpu` is below the number of bits of the set.
        unsafe { libc::CPU_SET(cpu, &mut set) };
    }
    // SAFETY: `set` is valid for reading, of the size given; 0 is the calling thread.
    let result = unsafe { libc::sched_setaffinity(0, size_of_val(&set), &raw const set) };
    if result == 0 {
        return Ok(());
    }
    let error = io::Error::last_os_error();
    let cpus: Vec<_> = cpus.iter().map(usize::to_string).collect();
    Err(wrong(format!(
        "cannot run on CPU {}: {error}",
        cpus.join(", ")
    )))
}
