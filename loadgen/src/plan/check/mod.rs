//! Contradictions in a plan, found before anything is done.

mod mail;

use std::net::IpAddr;
use std::time::Duration;

use crate::error::Error;
use homing_wire::words::counted;

use super::{
    Amount, Connections, Load, MAX_CONNECTIONS, MAX_IN_FLIGHT, MAX_INTERVALS, MAX_STORM,
    MAX_TARGETS, MAX_USERS, Plan, Popularity, Security, Target, Users,
};

/// The event loop keeps no finer times.
const FASTEST_PACE: Duration = Duration::from_millis(1);

fn wrong(setting: &'static str, problem: String, right: &'static str) -> Result<(), Error> {
    Err(Error::Plan {
        setting,
        problem,
        right,
    })
}

impl Plan {
    /// Whether the targets are mail servers or proxies, rather than directors.
    pub fn is_mail(&self) -> bool {
        self.targets.first().and_then(Target::security).is_some()
    }

    /// Whether replies are to say which backend a user is on.
    pub fn expects_host(&self) -> bool {
        self.expect_host && (!self.is_mail() || self.session.backend_mark.is_some())
    }

    /// From which address a connection comes. Each target gets all of them.
    pub(crate) fn source(&self, connection: usize) -> Option<IpAddr> {
        let number = connection / self.targets.len();
        let count = self.sources.len();
        (count > 0).then(|| self.sources[number % count])
    }

    /// What is wrong with this plan, if anything.
    pub fn check(&self) -> Result<(), Error> {
        within(
            "--connections",
            u64::from(self.connections),
            u64::from(MAX_CONNECTIONS),
        )?;
        within(
            "--in-flight",
            u64::from(self.in_flight),
            u64::from(MAX_IN_FLIGHT),
        )?;
        self.check_targets()?;
        self.check_users()?;
        if self.is_mixed_day() {
            return self.check_mixed_day();
        }
        self.check_devices()?;
        self.check_mail()?;
        self.check_amount()?;
        self.check_load()?;
        self.check_session()?;
        self.check_commands()?;
        self.check_watch()?;
        self.check_stub()?;
        self.check_threads()?;
        self.check_recovery()?;
        if self.lifetime == Connections::PerLogin && self.in_flight != 1 {
            return wrong(
                "--in-flight",
                format!(
                    "{} requests on a connection that carries one",
                    self.in_flight
                ),
                "with one connection per login it is 1; --connections says how many at a time",
            );
        }
        Ok(())
    }

    fn check_threads(&self) -> Result<(), Error> {
        if !(1..=self.connections).contains(&self.threads) {
            let problem = format!(
                "{} for {}",
                counted(self.threads, "thread"),
                counted(self.connections, "connection")
            );
            return wrong(
                "--threads",
                problem,
                "at least one, and at most --connections",
            );
        }
        let stub = self.stub_auth.as_ref();
        if self.threads > 1 && stub.is_some_and(|stub| stub.listens() && stub.fail_share > 0.0) {
            let problem =
                "only the stub auth server's own thread knows which refusals are right".to_owned();
            return wrong(
                "--fail-share",
                problem,
                "one thread, or an authreply target",
            );
        }
        Ok(())
    }

    fn check_recovery(&self) -> Result<(), Error> {
        let Some(slow_after) = self.session.recovery else {
            return Ok(());
        };
        if !self.has_sessions()
            || !self.session.hold.is_zero()
            || self.users.known().is_none()
            || self.new_share > 0.0
        {
            let problem = "it measures the mail sessions or logins of known users".to_owned();
            let right = "a mail target with --watch or --rate, without --hold and new users";
            return wrong("--recovery", problem, right);
        }
        if slow_after.is_zero() {
            return wrong("--slow-after", "no time at all".to_owned(), "more than 0");
        }
        Ok(())
    }

    fn check_stub(&self) -> Result<(), Error> {
        let Some(stub) = &self.stub_auth else {
            return Ok(());
        };
        let spoken_for = |target: &Target| matches!(target, Target::Authreply(_));
        if !stub.listens() && !self.targets.iter().all(spoken_for) {
            return wrong(
                "--auth-stub",
                "the stub auth server has no socket".to_owned(),
                "--auth-stub or --userdb-stub; only authreply targets need neither",
            );
        }
        stub.check()
    }

    fn check_targets(&self) -> Result<(), Error> {
        let count = self.targets.len();
        if count == 0
            || count > MAX_TARGETS
            || (count > self.connections as usize && !self.is_mixed_day())
        {
            return wrong(
                "--target",
                format!(
                    "{} for {}",
                    counted(count, "target"),
                    counted(self.connections, "connection")
                ),
                "1 to 64, and a connection for each",
            );
        }
        let is_mail = |target: &Target| target.security().is_some();
        if self.targets.iter().any(is_mail) && !self.targets.iter().all(is_mail) {
            return wrong(
                "--target",
                "mail sessions and a director's sockets in one run".to_owned(),
                "one or the other: a latency of both together says nothing",
            );
        }
        Ok(())
    }

    fn check_users(&self) -> Result<(), Error> {
        match self.users {
            Users::Known { count, .. } => within("--users", count.into(), MAX_USERS.into())?,
            Users::New { first } => within("--new-users", u64::from(first) + 1, MAX_USERS.into())?,
        }
        for (setting, part) in [("--prefix", &self.prefix), ("--suffix", &self.suffix)] {
            if !part.bytes().all(|byte| byte.is_ascii_graphic()) || part.len() > 64 {
                return wrong(
                    setting,
                    format!("{part:?} cannot be in a user name"),
                    "at most 64 printable ASCII characters without spaces",
                );
            }
        }
        if self.password.contains(char::is_control) || self.password.len() > 256 {
            return wrong(
                "--password",
                "it cannot be sent by every protocol".to_owned(),
                "at most 256 bytes, without control characters",
            );
        }
        if let Some(accounts) = &self.accounts {
            let known = match self.users {
                Users::Known { count, .. } => count as usize <= accounts.len(),
                Users::New { .. } => false,
            };
            if !known || self.new_share > 0.0 {
                return wrong(
                    "--accounts",
                    format!(
                        "the file has {}, more are wanted",
                        counted(accounts.len(), "user")
                    ),
                    "--users up to that number, without --new-users and --new-share. With --watch there is a user for each of \
                     --connections, divided by --devices",
                );
            }
        }
        for (setting, share) in [
            ("--new-share", self.new_share),
            ("--wrong-password-share", self.wrong_share),
        ] {
            if !(0.0..=1.0).contains(&share) {
                return wrong(setting, share.to_string(), "from 0 to 1");
            }
        }
        Ok(())
    }

    fn check_load(&self) -> Result<(), Error> {
        if let Popularity::Zipf { exponent } = self.popularity
            && !(0.01..=10.0).contains(&exponent)
        {
            return wrong("--zipf", exponent.to_string(), "from 0.01 to 10");
        }
        if let Load::Storm { within: time } = self.load {
            let Users::Known { count, .. } = self.users else {
                return wrong(
                    "--storm",
                    "a storm of new users".to_owned(),
                    "--users: only known users can reconnect",
                );
            };
            within(
                "--users",
                u64::from(count) * u64::from(self.devices),
                MAX_STORM.into(),
            )?;
            if time > self.time_limit || self.new_share > 0.0 {
                return wrong(
                    "--storm",
                    "a storm beyond the time limit, or with new users".to_owned(),
                    "at most --time-limit, without --new-share",
                );
            }
        }
        if self.relaxed && matches!(self.load, Load::Closed) {
            return wrong(
                "--relaxed",
                "in a closed loop there is nothing to wait for but replies".to_owned(),
                "with --rate or --storm",
            );
        }
        if self.wrong_share > 0.0 && (self.stub_auth.is_some() || !self.passwords_count()) {
            return wrong(
                "--wrong-password-share",
                "this target does not check passwords".to_owned(),
                "a login socket with real auth, or mail; the stub auth server has --fail-share",
            );
        }
        if self.interval.is_zero()
            || self.time_limit.div_duration_f64(self.interval) > MAX_INTERVALS as f64
        {
            return wrong(
                "--interval",
                format!("{:?} in at most {:?}", self.interval, self.time_limit),
                "at most 86,400 intervals until --time-limit",
            );
        }
        let retry = &self.retry;
        let tries_again = retry.times > 0 || self.session.recovery.is_some();
        if tries_again && (retry.first.is_zero() || retry.longest < retry.first) {
            return wrong(
                "--backoff",
                format!("from {:?} to {:?}", retry.first, retry.longest),
                "above 0, and --backoff-max not below it",
            );
        }
        Ok(())
    }

    /// Whether the targets are shown a password that somebody checks.
    fn passwords_count(&self) -> bool {
        let shown = |target: &Target| matches!(target, Target::Login(_) | Target::Mail(_));
        self.targets.iter().all(shown)
    }

    /// Whether some target has TLS.
    pub(crate) fn has_tls(&self) -> bool {
        let mut securities = self.targets.iter().filter_map(Target::security);
        securities.any(|security| security != Security::Plain)
    }

    fn check_commands(&self) -> Result<(), Error> {
        let session = &self.session;
        let busy = u64::from(session.chatty) + u64::from(session.fetching);
        if busy > 0 && !(self.is_mail() && session.holds()) {
            let problem = "no mail session is held".to_owned();
            let right = "a mail target, with --hold or --watch";
            return wrong("--chatty or --fetching", problem, right);
        }
        if busy > u64::from(self.connections) {
            let problem = format!("{busy} of {}", counted(self.connections, "connection"));
            let right = "together at most --connections";
            return wrong("--chatty or --fetching", problem, right);
        }
        if session.command_every < FASTEST_PACE {
            let problem = format!("{:?}", session.command_every);
            return wrong("--command-every", problem, "at least 0.001 seconds");
        }
        Ok(())
    }

    fn check_watch(&self) -> Result<(), Error> {
        let Some(watch) = self.session.watch else {
            return match self.session.exec {
                Some(_) => wrong("--exec", "nothing is watched".to_owned(), "with --watch"),
                None => Ok(()),
            };
        };
        let (true, Load::Storm { within }, Users::Known { count, .. }) =
            (self.is_mail(), self.load, self.users)
        else {
            let problem = "it watches the mail sessions of a storm".to_owned();
            return wrong("--watch", problem, "a mail target, with --storm");
        };
        if count * self.devices != self.connections {
            let connections = counted(self.connections, "connection");
            let problem = format!("{} for {connections}", counted(count, "user"));
            return wrong(
                "--watch",
                problem,
                "as many --connections as --users have --devices",
            );
        }
        if watch.is_zero() || within + watch >= self.time_limit {
            let problem = format!("{watch:?} after a storm of {within:?}");
            let right = "more than 0, and together less than --time-limit";
            return wrong("--watch", problem, right);
        }
        Ok(())
    }

    fn check_session(&self) -> Result<(), Error> {
        let tls = self.has_tls();
        if self.session.tls_resume && !tls {
            let problem = "no target has TLS".to_owned();
            return wrong("--tls-resume", problem, "a target such as imaps:HOST:993");
        }
        let trust = self.session.tls_any || self.session.tls_ca.is_some();
        if tls && (!trust || (self.session.tls_any && self.session.tls_ca.is_some())) {
            return wrong(
                "--tls-ca",
                "no trusted certificates are specified".to_owned(),
                "--tls-ca FILE, or --tls-any to trust all: one of them",
            );
        }
        if self.is_mail() && self.lifetime != Connections::PerLogin {
            return wrong(
                "--connection-per-login",
                "a mail session carries one login".to_owned(),
                "one connection per login with mail targets",
            );
        }
        if self.is_mail() && self.stub_auth.is_some() {
            return wrong(
                "--auth-stub",
                "the generator cannot serve as auth in the midst of mail sessions".to_owned(),
                "loadgen stub-auth, in a process of its own",
            );
        }
        if self
            .session
            .backend_mark
            .as_ref()
            .is_some_and(String::is_empty)
        {
            return wrong(
                "--backend-mark",
                "it is empty".to_owned(),
                "the text after which backends give their address",
            );
        }
        if self.session.login_timeout.is_zero() {
            return wrong(
                "--login-timeout",
                "no time at all".to_owned(),
                "more than 0",
            );
        }
        Ok(())
    }

    fn check_amount(&self) -> Result<(), Error> {
        let rates = match self.load {
            Load::Open { rate } => vec![rate],
            Load::Ramp { from, to } => vec![from, to],
            Load::Closed | Load::Storm { .. } => Vec::new(),
        };
        if let Some(rate) = rates.iter().find(|rate| !(1.0..=1e8).contains(*rate)) {
            return wrong(
                "--rate",
                format!("{rate} logins per second"),
                "from 1 to 100,000,000",
            );
        }
        if matches!(self.load, Load::Ramp { .. }) && matches!(self.amount, Amount::Lookups(_)) {
            return wrong(
                "--ramp-to",
                "a ramp over a number of lookups".to_owned(),
                "a ramp needs its time: --seconds",
            );
        }
        let empty = match self.amount {
            Amount::Time(time) => time.is_zero(),
            Amount::Lookups(count) => count == 0,
        };
        if empty {
            return Err(Error::Plan {
                setting: "--seconds or --lookups",
                problem: "nothing to measure".to_owned(),
                right: "more than 0",
            });
        }
        if let Amount::Time(time) = self.amount
            && time + self.warm_up > self.time_limit
        {
            return Err(Error::Plan {
                setting: "--seconds",
                problem: "the measured time ends after the time limit".to_owned(),
                right: "at most --time-limit less the warm-up",
            });
        }
        Ok(())
    }
}

fn within(setting: &'static str, value: u64, max: u64) -> Result<(), Error> {
    if (1..=max).contains(&value) {
        return Ok(());
    }
    let problem = format!("{value} is outside 1 to {max}");
    Err(Error::Plan {
        setting,
        problem,
        right: "a number in that range",
    })
}

#[cfg(test)]
mod tests;
