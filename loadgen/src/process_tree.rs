//! The children of a measured process, which do the work of nginx and Dovecot.

use std::collections::BTreeSet;
use std::fs;

/// The descendants of `roots` that are not among them. The generator's own branch is left out.
pub(crate) fn descendants(roots: &BTreeSet<u32>) -> Vec<u32> {
    let mut seen = roots.clone();
    seen.insert(std::process::id());
    let (mut open, mut found) = (Vec::from_iter(roots.iter().copied()), Vec::new());
    while let Some(parent) = open.pop() {
        let new = Vec::from_iter(children(parent).filter(|child| seen.insert(*child)));
        found.extend(&new);
        open.extend(new);
    }
    found
}

/// None if the process has ended.
fn children(pid: u32) -> impl Iterator<Item = u32> {
    let threads = fs::read_dir(format!("/proc/{pid}/task"))
        .into_iter()
        .flatten()
        .flatten();
    let lists =
        threads.filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok());
    lists.flat_map(|list| Vec::from_iter(list.split(' ').filter_map(|child| child.parse().ok())))
}

/// The CPU time of the children that a process has waited for, in nanoseconds. `None`: the process has ended.
pub(crate) fn cpu_of_ended_children(pid: u32) -> Option<u64> {
    /// Of cutime and cstime, behind the name.
    const FIRST_FIELD: usize = 13;
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let fields = stat
        .rsplit_once(") ")?
        .1
        .split(' ')
        .skip(FIRST_FIELD)
        .take(2);
    let ticks = fields
        .map(|field| field.parse::<u64>().ok())
        .sum::<Option<u64>>()?;
    // SAFETY: reads a constant of the system.
    let per_second = unsafe { libc::sysconf(libc::_SC_CLK_TCK) }.unsigned_abs();
    Some(ticks * (1_000_000_000 / per_second))
}
