//! `homing config example`: the files that a package has beside the program, for those who have the program alone.

use std::process::ExitCode;

use clap::Args;

use super::USAGE;

/// The file that the packages install as the configuration.
pub(super) const SHIPPED_CONFIG: &str = include_str!("../../dist/homing.toml");

/// Name, what it is for, and the text.
const FILES: [(&str, &str, &str); 14] = [
    (
        "homing.toml",
        "configuration of one proxy, with every default",
        SHIPPED_CONFIG,
    ),
    (
        "tier.toml",
        "one configuration for all proxies of a ring, with health checks and metrics",
        include_str!("../../dist/tier.toml"),
    ),
    (
        "hardened.toml",
        "configuration of a proxy that passes `homing check --security`",
        include_str!("../../dist/hardened.toml"),
    ),
    (
        "director.toml",
        "configuration of a director behind Dovecot's login processes",
        include_str!("../../dist/director.toml"),
    ),
    (
        "dovecot-2.4.conf",
        "to include in a Dovecot 2.4 proxy",
        include_str!("../../dist/dovecot/dovecot-2.4.conf"),
    ),
    (
        "dovecot-2.3.conf",
        "to include in a Dovecot 2.3 proxy, for Homing under systemd",
        include_str!("../../dist/dovecot/dovecot-2.3.conf"),
    ),
    (
        "homing.service",
        "unit for systemd",
        include_str!("../../dist/homing.service"),
    ),
    (
        "homing.sysusers",
        "the accounts, for systemd-sysusers",
        include_str!("../../dist/homing.sysusers"),
    ),
    (
        "homing-upgrade",
        "script that upgrades a running Homing",
        include_str!("../../dist/homing-upgrade"),
    ),
    (
        "homing-alerts.yml",
        "alerts for Prometheus",
        include_str!("../../dist/prometheus/homing-alerts.yml"),
    ),
    (
        "homing.json",
        "dashboard for Grafana",
        include_str!("../../dist/grafana/homing.json"),
    ),
    (
        "fail2ban-filter.conf",
        "rejected passwords, for /etc/fail2ban/filter.d/homing.conf",
        include_str!("../../dist/fail2ban/filter.d/homing.conf"),
    ),
    (
        "fail2ban-action.conf",
        "bans, for /etc/fail2ban/action.d/homing.conf",
        include_str!("../../dist/fail2ban/action.d/homing.conf"),
    ),
    (
        "fail2ban-jail.conf",
        "both together, for /etc/fail2ban/jail.d/homing.conf",
        include_str!("../../dist/fail2ban/jail.d/homing.conf"),
    ),
];

#[derive(Args)]
pub(super) struct ExampleArgs {
    /// The file to print; without it, list the files.
    name: Option<String>,
}

pub(super) fn example(args: &ExampleArgs) -> ExitCode {
    let list = || {
        let widths = FILES.iter().map(|(name, _, _)| name.len());
        let width = widths.max().unwrap_or_default();
        FILES
            .map(|(name, what, _)| format!("{name:width$}  {what}\n"))
            .concat()
    };
    let Some(wanted) = &args.name else {
        print!("{}", list());
        return ExitCode::SUCCESS;
    };
    match FILES.iter().find(|(name, _, _)| name == wanted) {
        Some((_, _, text)) => {
            print!("{text}");
            ExitCode::SUCCESS
        }
        None => {
            eprint!("homing: there is no example '{wanted}':\n{}", list());
            ExitCode::from(USAGE)
        }
    }
}
