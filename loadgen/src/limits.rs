//! Descriptors: a run that needs more than it may have says so before it begins.

use std::io;

use crate::error::Error;
use crate::plan::Plan;

/// Descriptors for everything but connections.
const OTHERS: u64 = 64;

/// Raises the soft limit of descriptors as far as the plan needs it.
pub(crate) fn raise(plan: &Plan) -> Result<(), Error> {
    // The stub auth server in this process holds the other end of the director's connections.
    let stub = plan.stub_auth.as_ref();
    let ends = if stub.is_some_and(|stub| stub.listens()) {
        2
    } else {
        1
    };
    let senders = if plan.is_mixed_day() {
        plan.mail.senders
    } else {
        0
    };
    raise_to(
        u64::from(plan.connections + senders) * ends + 2 * u64::from(plan.threads - 1) + OTHERS,
    )
}

/// Raises the soft limit of descriptors to the hard one, for a server that cannot know how many clients will come.
pub fn allow_all_descriptors() -> Result<(), Error> {
    raise_to(current()?.rlim_max)
}

fn failed() -> Error {
    Error::kernel("cannot change the limit of descriptors")(io::Error::last_os_error())
}

fn current() -> Result<libc::rlimit, Error> {
    let mut limit = libc::rlimit {
        rlim_cur: 0,
        rlim_max: 0,
    };
    // SAFETY: `limit` is a valid place to write one rlimit to.
    if unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit) } != 0 {
        return Err(failed());
    }
    Ok(limit)
}

fn raise_to(needed: u64) -> Result<(), Error> {
    let mut limit = current()?;
    if limit.rlim_cur >= needed {
        return Ok(());
    }
    if limit.rlim_max < needed {
        return Err(Error::Plan {
            setting: "--connections",
            problem: format!(
                "{needed} descriptors are needed, this process may have {}",
                limit.rlim_max
            ),
            right: "fewer connections, or a higher limit: ulimit -Hn",
        });
    }
    limit.rlim_cur = needed;
    // SAFETY: `limit` is valid for reading.
    if unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &raw const limit) } != 0 {
        return Err(failed());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_cannot_be_had_is_said() {
        assert!(raise_to(10).is_ok());
        let error = raise_to(u64::MAX / 2).unwrap_err().to_string();
        assert!(
            error.contains("--connections") && error.contains("ulimit"),
            "{error}"
        );
    }
}
