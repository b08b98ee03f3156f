//! The tour. Each stop prints what happens and the operator's commands, and a line with `OK` after its checks.
//!
//! README.md shows the output, and a test compares the two. Lines have 100 columns at most.

use std::fmt::Display;
use std::net::IpAddr;

use loadgen::{Report, grouped};

use super::DemoArgs;
use super::backends::Backend;
use super::check::{check, eventually};
use super::client::{ImapClient, deliver};
use super::command::RunningCommand;
use super::error::DemoError;
use super::load;
use super::proxy::{Proxy, has_ended};
use super::sessions::Sessions;
use super::tier::Tier;
use homing_core::words::counted;
use homing_os::clock;

pub(super) const ANN: &str = "ann@example.org";
/// Users with a session through the tour, Ann among them. Enough that each backend has several.
const USERS: usize = 30;
const DELIVERED: &str = "Subject: Welcome\r\n\r\nThis mail has come through Homing.\r\n";
const DRAIN_UPLOAD: &str = "Subject: Draft\r\n\r\nThis mail was uploaded during a drain.\r\n";
const UPGRADE_UPLOAD: &str = "Subject: Draft\r\n\r\nThis mail was uploaded during an upgrade.\r\n";

/// Runs all stops, and ends at the first check that fails.
pub(super) fn run(tier: &Tier, args: DemoArgs) -> Result<(), DemoError> {
    let mut tour = Tour {
        tier,
        sessions: Sessions::default(),
    };
    tour.start()?;
    tour.meeting()?;
    tour.failover()?;
    tour.drain()?;
    tour.upgrade()?;
    tour.mass_login(args)
}

struct Tour<'a> {
    tier: &'a Tier,
    sessions: Sessions,
}

impl<'a> Tour<'a> {
    fn start(&self) -> Result<(), DemoError> {
        let [first, .., last] = self.tier.proxies();
        let first = first.imap().ip();
        let last = last.imap().ip();
        println!(
            "Three proxies, {first} to {last}, form a ring in front of three built-in backends."
        );
        self.tier.wait_for_start()
    }

    fn meeting(&mut self) -> Result<(), DemoError> {
        heading("1. Ann's phone, her laptop and a mail for her arrive at three different proxies.");
        let [first, second, third] = self.tier.proxies();
        self.sessions.open(first.imap(), ANN)?;
        self.sessions.open(second.imap(), ANN)?;
        deliver(third.lmtp(), ANN, DELIVERED)?;
        let backend = self.anns_backend()?;
        let ip = backend.ip();

        let shown = query(third, &format!("user show {ANN}"))?;
        let answer = shown.lines().next().unwrap_or_default();
        quote(answer);
        check(answer.contains(&ip.to_string()), || {
            format!("the command does not name Ann's backend {ip}")
        })?;

        self.sessions.verify(self.tier.backends())?;
        check_mail(backend, ANN, DELIVERED)?;
        for client in self.sessions.clients() {
            check(client.fetch()?.contains(DELIVERED), || {
                "a client of Ann's does not find the delivered mail".to_owned()
            })?;
        }
        passed(format_args!(
            "Backend {ip} has both sessions and the mail. Phone and laptop have read it."
        ));
        Ok(())
    }

    fn failover(&mut self) -> Result<(), DemoError> {
        self.log_in_colleagues()?;
        let backend = self.anns_backend()?;
        let ip = backend.ip();
        let moved = self.sessions.users_on(ip);
        heading(format_args!(
            "2. Backend {ip} crashes, with {moved} of {USERS} users logged in there."
        ));
        let crashed = clock::mono();
        backend.crash();
        self.tier.wait_for_service(ip, false)?;
        self.sessions.leave(ip)?;
        let seconds = clock::mono().duration_since(crashed).as_secs_f64();

        self.show_verdict(ip)?;
        self.show_status_of_failed(ip)?;
        self.sessions.verify(self.tier.backends())?;
        passed(format_args!(
            "After {seconds:.1} s its {moved} users go on at the other backends. The other {} stayed connected.",
            USERS - moved
        ));
        backend.start()?;
        self.tier.wait_for_service(ip, true)?;
        passed("The backend starts again, and its health checks put it back into service.");
        Ok(())
    }

    /// Gives all other users a session each, at the proxies in turn.
    fn log_in_colleagues(&mut self) -> Result<(), DemoError> {
        for (number, proxy) in (1..USERS).zip(self.tier.proxies().iter().cycle()) {
            let user = format!("staff{number}@example.org");
            self.sessions.open(proxy.imap(), &user)?;
        }
        for ip in self.tier.backends().iter().map(Backend::ip) {
            check(self.sessions.users_on(ip) > 0, || {
                format!("backend {ip} has got none of {USERS} users")
            })?;
        }
        Ok(())
    }

    /// Quotes the verdict's answer and its cause. The details behind them do not fit the line.
    fn show_verdict(&self, failed: IpAddr) -> Result<(), DemoError> {
        const COMMAND: &str = "status --check";
        const AT_RISK: i32 = 1;
        prompt(COMMAND);
        let verdict = eventually(|| {
            let verdict = self
                .operators_proxy()
                .command(COMMAND)?
                .finish_with(AT_RISK)?;
            check(verdict.contains(&failed.to_string()), || {
                format!("the verdict does not name backend {failed}: {verdict}")
            })?;
            Ok(verdict)
        })?;
        quote(&Vec::from_iter(verdict.split(": ").take(2)).join(": "));
        Ok(())
    }

    /// Quotes the titles of the table of `homing status`, and the backend's row.
    fn show_status_of_failed(&self, ip: IpAddr) -> Result<(), DemoError> {
        let status = query(self.operators_proxy(), "status")?;
        let row_of = |first: &str| {
            let mut lines = status.lines();
            let found = lines.find(|line| line.split_whitespace().next() == Some(first));
            found.unwrap_or_default()
        };
        let row = row_of(&ip.to_string());
        // A pipe gets the title that scripts know, and a terminal this one.
        quote(&row_of("address").replace("vhosts", "weight"));
        quote(row);
        check(row.split_whitespace().any(|cell| cell == "down"), || {
            format!("the command does not show backend {ip} as down:\n{status}")
        })
    }

    fn drain(&mut self) -> Result<(), DemoError> {
        let backend = self.anns_backend()?;
        let ip = backend.ip();
        let moved = self.sessions.users_on(ip);
        heading(format_args!(
            "3. Backend {ip} is drained for maintenance, while Ann uploads a mail there."
        ));
        self.anns_phone().begin_upload(DRAIN_UPLOAD)?;
        let arguments = format!("backend drain {ip} --rate 10 --wait");
        let mut drain = typed(self.operators_proxy(), &arguments)?;
        // All others leave, while her phone and her laptop stay.
        eventually(|| backend.check_sessions(&[ANN, ANN]))?;
        drain.check_running()?;
        self.anns_phone().finish_upload(DRAIN_UPLOAD)?;
        check_mail(backend, ANN, DRAIN_UPLOAD)?;
        drain.finish()?;

        self.sessions.leave(ip)?;
        self.sessions.verify(self.tier.backends())?;
        passed(format_args!(
            "Its {moved} users have moved, Ann only after her upload. The other {} stayed connected.",
            USERS - moved
        ));
        typed(self.operators_proxy(), &format!("backend enable {ip}"))?.finish()?;
        self.tier.wait_for_service(ip, true)
    }

    fn upgrade(&mut self) -> Result<(), DemoError> {
        let count = self.sessions.count();
        heading(format_args!(
            "4. Each proxy is upgraded, while all {count} sessions are in the middle of an upload."
        ));
        for client in self.sessions.clients() {
            client.begin_upload(UPGRADE_UPLOAD)?;
        }
        prompt("upgrade");
        for proxy in self.tier.proxies() {
            let old = eventually(|| proxy.pid())?;
            proxy.command("upgrade")?.finish()?;
            eventually(|| {
                check(has_ended(old), || {
                    format!("the old process of {} does not end", proxy.name())
                })
            })?;
            eventually(|| self.tier.check_ring())?;
        }
        for client in self.sessions.clients() {
            client.finish_upload(UPGRADE_UPLOAD)?;
            let backend = self.tier.backends().at(client.ask_backend()?)?;
            check_mail(backend, client.user(), UPGRADE_UPLOAD)?;
        }
        self.sessions.verify(self.tier.backends())?;
        passed(
            "New processes serve, no session has ended, and each upload has reached its backend.",
        );
        Ok(())
    }

    fn mass_login(&self, args: DemoArgs) -> Result<(), DemoError> {
        heading(
            "5. The load generator logs in at all proxies, and checks that each user has one backend.",
        );
        let backends = self.tier.backends();
        let before = Vec::from_iter(backends.iter().map(Backend::logins));
        let logins = load::measure(&load::mass_login_plan(self.tier, args))?;
        for (backend, before) in backends.iter().zip(before) {
            let ip = backend.ip().to_string();
            let seen_there = backend.logins() - before;
            let reported = logins.backends.iter().find(|seen| seen.host == ip);
            let reported = reported.map_or(0, |seen| seen.lookups);
            check(seen_there == reported, || {
                format!("backend {ip} has counted {seen_there} logins, and its clients {reported}")
            })?;
        }
        passed(format_args!(
            "{}, all counted at the backends: {}.",
            counted(grouped(logins.lookups), "IMAP login"),
            speed(&logins)
        ));

        // A graceful drain cannot see the sessions of users that Dovecot has looked up, and would wait for them.
        if args.serve {
            return Ok(());
        }
        let lookups = load::measure(&load::lookup_plan(self.tier, args))?;
        passed(format_args!(
            "{}, as by Dovecot's proxy: {}.",
            counted(grouped(lookups.lookups), "lookup"),
            speed(&lookups)
        ));
        Ok(())
    }

    fn operators_proxy(&self) -> &'a Proxy {
        &self.tier.proxies()[0]
    }

    fn anns_backend(&self) -> Result<&'a Backend, DemoError> {
        self.tier.backends().at(self.sessions.backend_of(ANN)?)
    }

    fn anns_phone(&mut self) -> &mut ImapClient {
        let first = self.sessions.clients().next();
        first.expect("the tour begins with its login")
    }
}

fn check_mail(backend: &Backend, user: &str, mail: &str) -> Result<(), DemoError> {
    check(backend.has_mail(user, mail), || {
        format!("backend {} lacks the last mail of {user}", backend.ip())
    })
}

fn speed(report: &Report) -> String {
    let rate = grouped(report.per_second.round() as u64);
    let p50 = report.latency.p50 / 1000.0;
    let p99 = report.latency.p99 / 1000.0;
    format!("{rate} a second, p50 {p50:.1} ms, p99 {p99:.1} ms")
}

fn heading(text: impl Display) {
    println!("\n{text}");
}

/// Prints an operator's command, without the option that names the proxy.
fn prompt(arguments: &str) {
    println!("   $ homing {arguments}");
}

/// Prints and starts a command.
fn typed(proxy: &Proxy, arguments: &str) -> Result<RunningCommand, DemoError> {
    prompt(arguments);
    proxy.command(arguments)
}

/// Prints and runs a command that changes nothing, and returns its output. A failure is tried again, since such a
/// command waits only seconds for each proxy.
fn query(proxy: &Proxy, arguments: &str) -> Result<String, DemoError> {
    prompt(arguments);
    eventually(|| proxy.command(arguments)?.finish())
}

/// Prints a line of a command's output.
fn quote(line: &str) {
    println!("     {}", line.trim_end());
}

fn passed(text: impl Display) {
    println!("   OK: {text}");
}
