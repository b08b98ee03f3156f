//! How a command ends when it could not do what it should.

use std::fmt;

/// Exit status, as `doveadm director` has it. Only `status --check` has those below 64.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Code {
    /// The tier is at risk: WARNING of a Nagios plugin.
    AtRisk = 1,
    /// Some or all users are not served: CRITICAL of a Nagios plugin.
    Outage = 2,
    /// The proxy gives no verdict: UNKNOWN of a Nagios plugin.
    NoVerdict = 3,
    /// The command line is wrong: EX_USAGE.
    Usage = 64,
    /// No such backend or proxy: EX_NOHOST.
    NotFound = 68,
    /// The command was carried out, but sessions that it was to end go on: Homing's own, EX_SOFTWARE.
    Misplaced = 70,
    /// Anything else that another attempt could change: EX_TEMPFAIL.
    Temporary = 75,
    /// The other side speaks something else: EX_PROTOCOL.
    Protocol = 76,
    /// The configuration file is wrong: EX_CONFIG.
    Settings = 78,
}

/// What went wrong, and what would be right.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    /// The exit status, for scripts.
    pub(crate) code: Code,
    /// The message for people; no line feed at the end.
    pub(crate) text: String,
}

impl Failure {
    pub(crate) fn new(code: Code, text: impl ToString) -> Failure {
        let text = text.to_string();
        Failure { code, text }
    }

    /// The operator typed something wrong.
    pub(crate) fn usage(text: impl ToString) -> Failure {
        Failure::new(Code::Usage, text)
    }

    /// There is no such backend or proxy.
    pub(crate) fn not_found(text: impl ToString) -> Failure {
        Failure::new(Code::NotFound, text)
    }

    /// A temporary failure: another attempt may succeed.
    pub(crate) fn temporary(text: impl ToString) -> Failure {
        Failure::new(Code::Temporary, text)
    }

    /// The other side says what it should not.
    pub(crate) fn protocol(text: impl ToString) -> Failure {
        Failure::new(Code::Protocol, text)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "homing: {}", self.text)
    }
}

/// The status of a command that did several things: the last failure counts, but "not found" only
/// if nothing had failed before. As doveadm has it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Outcome(Option<Code>);

impl Outcome {
    /// Notes one failure.
    pub(crate) fn failed(&mut self, code: Code) {
        if code != Code::NotFound || self.0.is_none() {
            self.0 = Some(code);
        }
    }

    /// Prints a failure, and notes it.
    pub(crate) fn report(&mut self, failure: &Failure) {
        eprintln!("{failure}");
        self.failed(failure.code);
    }

    /// The exit status.
    pub(crate) fn status(self) -> u8 {
        self.0.map_or(0, |code| code as u8)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn not_found_counts_only_when_nothing_failed_before() {
        let of = |codes: &[Code]| {
            let mut outcome = Outcome::default();
            codes.iter().for_each(|code| outcome.failed(*code));
            outcome.status()
        };
        assert_eq!(of(&[]), 0);
        assert_eq!(of(&[Code::NotFound]), 68);
        assert_eq!(of(&[Code::NotFound, Code::Temporary]), 75);
        assert_eq!(of(&[Code::Temporary, Code::NotFound]), 75);
    }
}
