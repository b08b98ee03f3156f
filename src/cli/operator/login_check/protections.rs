//! The end of `--all-backends`: each protection of the site as on, off or broken.
//!
//! The settings in force at all proxies say what is on, and the verdict's findings what is broken.

use std::fmt;

use super::logins::Logins;
use crate::operator::display::output;
use crate::operator::failure::Failure;
use crate::operator::tier::{call, verdict};
use homing_api::tier::{ListTierSettings, TierSetting};
use homing_api::verdict::Finding;
use homing_settings::Config;
use homing_wire::admin::{Command, HealthRow};

const UNSEEN: &str = "mmap_disable and mail_fsync at the backends, their mount options and firewalls, direct clients \
    at their users' own backends, and programs that open mailboxes there, such as dovecot-lda or cron jobs. See docs/guides/nfs.md";

/// The codes of the findings that break each protection.
const OF_LEASES: &[&str] = &[
    "directors_unfenced",
    "fenced_beside_silent",
    "fencing_void",
    "no_lease_possible",
    "proxy_fenced",
];
const OF_FAILOVER: &[&str] = &[
    "backend_unfenced",
    "backends_unchecked",
    "fence_command_missing",
    "half",
    "no_quorum",
    "too_few_votes",
];
const OF_KICKS: &[&str] = &["doveadm_fails"];
const OF_TLS: &[&str] = &["backend_tls", "proxy_backend_tls"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Protection {
    On(String),
    Off(String),
    Broken(String),
}
use Protection::{Broken, Off, On};

impl fmt::Display for Protection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            On(what) => write!(f, "on: {what}"),
            Off(why) => write!(f, "off: {why}"),
            Broken(why) => write!(f, "broken: {why}"),
        }
    }
}

/// What the test of the doveadm ports has found.
pub(super) struct ByDoveadm {
    pub kicks: Protection,
    /// Who bypasses the proxies. `None`: nobody was seen to.
    pub bypass: Option<String>,
}

/// What the proxies say of themselves.
#[derive(Default)]
struct Facts {
    settings: Vec<TierSetting>,
    findings: Vec<Finding>,
    checks: Vec<HealthRow>,
}

/// Prints the list. It fails no check.
pub(super) fn list(
    logins: &mut Logins<'_>,
    settings: &Config,
    doveadm: ByDoveadm,
) -> Result<(), Failure> {
    let admin = &mut logins.admin;
    let in_force = call(admin, ListTierSettings { local: false })?;
    let Some(verdict) = verdict::ask(admin) else {
        return output::print("note: the protections are unknown, since there is no verdict\n");
    };
    let facts = Facts {
        settings: in_force.items,
        findings: verdict.findings,
        checks: admin.rows(&Command::HealthList)?,
    };
    let with_login = settings.health_checks.iter().filter(|it| it.user.is_some());
    let storage_checks = Vec::from_iter(with_login.map(|check| check.name.as_str()));
    let mut lines = Vec::from(
        [
            ("leases", facts.leases()),
            ("failover of a dead host", facts.failover()),
            // Another proxy may fail where this one has passed.
            ("kicks", facts.broken_by(OF_KICKS).unwrap_or(doveadm.kicks)),
            ("storage check", facts.storage_check(&storage_checks)),
            ("TLS", facts.tls()),
        ]
        .map(|(name, protection)| (name, protection.to_string())),
    );
    lines.extend(doveadm.bypass.map(|users| ("bypass", users)));
    let silent = in_force.unanswered.iter();
    lines.extend(silent.map(|it| ("not seen", format!("the settings of proxy {}", it.proxy))));
    lines.push(("not seen", UNSEEN.to_owned()));
    let table = output::aligned(lines, output::terminal());
    output::print(&format!("\nProtections\n{table}\n"))
}

impl Facts {
    /// Whether any proxy has a value of this setting that passes `test`.
    fn has(&self, name: &str, test: impl Fn(&str) -> bool) -> bool {
        let named = self.settings.iter().filter(|setting| setting.name == name);
        named
            .flat_map(|setting| &setting.values)
            .any(|it| test(&it.value))
    }

    fn is_off(&self, name: &str) -> bool {
        self.has(name, |value| value == "no")
    }

    fn is_set(&self, name: &str) -> bool {
        self.has(name, |value| !value.is_empty())
    }

    fn broken_by(&self, codes: &[&str]) -> Option<Protection> {
        let mut findings = self.findings.iter();
        let found = findings.find(|finding| codes.contains(&finding.code.as_str()))?;
        Some(Broken(found.text.clone()))
    }

    fn leases(&self) -> Protection {
        if let Some(broken) = self.broken_by(OF_LEASES) {
            broken
        } else if self.is_off("director_fencing") {
            Off("director_fencing is false, so a split ring puts users on two backends".to_owned())
        } else if self.is_set("proxies") {
            On("a proxy that is cut off stops serving".to_owned())
        } else {
            On("a lone proxy needs none".to_owned())
        }
    }

    fn failover(&self) -> Protection {
        const COMMAND: &str = "health_fence_command";
        let is_about_command =
            |it: &&Finding| it.code == "program_unusable" && it.text.contains(COMMAND);
        if self.is_off("health_act") {
            Off("health_act is false".to_owned())
        } else if let Some(broken) = self.broken_by(OF_FAILOVER) {
            broken
        } else if let Some(finding) = self.findings.iter().find(is_about_command) {
            Broken(finding.text.clone())
        } else if self.is_set(COMMAND) {
            On("there is a fence command. This test has not run it".to_owned())
        } else {
            Off(format!(
                "without {COMMAND} its connected users wait for `homing backend health overrule`"
            ))
        }
    }

    /// `names`: those of the checks that log in.
    fn storage_check(&self, names: &[&str]) -> Protection {
        let rows = self
            .checks
            .iter()
            .filter(|row| names.contains(&row.check.as_str()));
        let rows = Vec::from_iter(rows);
        let untried = rows.iter().filter(|row| row.state != "up").count();
        if let Some((row, error)) = rows.iter().find_map(|row| Some((row, row.error.as_ref()?))) {
            Broken(format!(
                "check {} fails at backend {}: {error}",
                row.check, row.backend
            ))
        } else if rows.is_empty() {
            Off("no health check logs in, so a lost mount is not noticed. See docs/guides/health-checks.md".to_owned())
        } else if untried > 0 {
            On(format!(
                "{untried} of {} checks have not passed yet",
                rows.len()
            ))
        } else {
            On("each backend passes it".to_owned())
        }
    }

    fn tls(&self) -> Protection {
        const LIST: &str = "mail_backends_without_tls";
        if let Some(broken) = self.broken_by(OF_TLS) {
            broken
        } else if self.has("mail_backend_tls", |value| value == "none") {
            Off("mail_backend_tls is none, so backends get passwords in clear text".to_owned())
        } else if self.is_off("ssl_client_require_valid_cert") {
            Off(
                "ssl_client_require_valid_cert is false, so any certificate gets passwords"
                    .to_owned(),
            )
        } else if self.is_set(LIST) {
            Off(format!(
                "the backends of {LIST} may get passwords in clear text"
            ))
        } else if self.is_set("ssl_server_cert_file") {
            On("backends on other machines are verified".to_owned())
        } else {
            On(
                "backends on other machines are verified. Clients get a self-signed certificate"
                    .to_owned(),
            )
        }
    }
}

#[test]
fn the_findings_that_break_a_protection_exist() {
    let reference = include_str!("../../../../docs/reference/findings.md");
    for code in [
        OF_LEASES,
        OF_FAILOVER,
        OF_KICKS,
        OF_TLS,
        &["program_unusable"],
    ]
    .concat()
    {
        assert!(reference.contains(&format!("| `{code}` |")), "{code}");
    }
}
