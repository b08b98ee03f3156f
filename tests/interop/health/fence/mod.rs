//! The fence command at three proxies.
//!
//! | module | what fails |
//! |---|---|
//! | `dovecots` | a real backend, and the command; the example of the manual runs here |
//! | `proxies` | the proxy that runs the command |

mod dovecots;
mod proxies;

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use crate::interop::health::rig::{Checker, wait_votes};
use homing_kit::e2e::{PATIENCE, Site, wait_until};
use homing_kit::tier::{Builder, Proxy, Tier};

const PROXIES: [usize; 3] = [0, 1, 2];
/// The backend that fails.
const VICTIM: usize = 0;
/// The backend that gets its users.
const SUCCESSOR: usize = 1;

fn write_program(path: &Path, text: &str) {
    fs::write(path, text).unwrap();
    fs::set_permissions(path, Permissions::from_mode(0o755)).unwrap();
}

/// Where a proxy has its fence command.
fn command_path(site: &Site, proxy: usize) -> PathBuf {
    site.path().join(format!("fence-{proxy}"))
}

/// A directory that the commands can write to, whichever user runs them.
fn work_dir(site: &Site) -> PathBuf {
    let dir = site.path().join("work");
    fs::create_dir_all(&dir).unwrap();
    fs::set_permissions(&dir, Permissions::from_mode(0o777)).unwrap();
    dir
}

/// Three proxies, each with a fence command of its own. The test installs these.
fn with_fence_commands<B>(builder: Builder<B>) -> Builder<B> {
    builder.proxies(PROXIES.len()).configure(|settings, proxy| {
        let command = command_path(proxy.site, proxy.number);
        settings.set("health_fence_command", &format!("{command:?}"))
    })
}

/// Waits until the proxies hear each other about both backends.
fn wait_all_votes<B, P: Proxy>(tier: &Tier<B, P>) {
    wait_votes(tier, VICTIM);
    wait_votes(tier, SUCCESSOR);
}

/// Waits until each proxy says this of the victim.
#[track_caller]
fn wait_reason<B, P: Proxy>(tier: &Tier<B, P>, text: &str) {
    let victim = tier.backend_ip(VICTIM);
    for proxy in &tier.proxies {
        wait_until(text, PATIENCE, || {
            proxy.health(victim, "imap").reason.contains(text)
        });
    }
}

/// One start of the command.
#[derive(Clone, Debug)]
struct Run {
    proxy: usize,
    pid: u32,
    arguments: String,
}

/// Fence commands that hang until the test gives them an answer. They note their starts, and whether another one or
/// one of its children was still running.
struct Commands(PathBuf);

impl Commands {
    fn install(site: &Site) -> Commands {
        let dir = work_dir(site);
        for proxy in PROXIES {
            let script = format!(
                "#!/bin/sh\ncd {dir:?}\nexec 9>>lock\nflock -n 9 || echo {proxy} >>overlaps\nsleep 600 &\n\
                 echo \"{proxy} $$ $*\" >>runs\nuntil [ -s answer ]; do sleep 0.2; done\n. ./answer\n"
            );
            write_program(&command_path(site, proxy), &script);
        }
        Commands(dir)
    }

    /// All commands end with these lines of shell from now on.
    fn answer(&self, lines: &str) {
        fs::write(self.0.join("answer"), lines).unwrap();
    }

    /// Waits for the start with this number, from 1.
    #[track_caller]
    fn wait_run(&self, number: usize) -> Run {
        wait_until("the command starts", PATIENCE, || {
            self.runs().len() >= number
        });
        self.runs().swap_remove(number - 1)
    }

    fn runs(&self) -> Vec<Run> {
        let overlaps = fs::read_to_string(self.0.join("overlaps")).unwrap_or_default();
        assert_eq!(overlaps, "", "two commands at a time");
        let text = fs::read_to_string(self.0.join("runs")).unwrap_or_default();
        let run = |line: &str| {
            let mut words = line.splitn(3, ' ');
            Some(Run {
                proxy: words.next()?.parse().ok()?,
                pid: words.next()?.parse().ok()?,
                arguments: words.next()?.to_owned(),
            })
        };
        text.lines().filter_map(run).collect()
    }
}

impl Run {
    #[track_caller]
    fn wait_end(&self) {
        wait_until("the command ends", PATIENCE, || {
            let status = fs::read_to_string(format!("/proc/{}/status", self.pid));
            status.ok().is_none_or(|status| status.contains("zombie"))
        });
    }
}
