//! A release up to 1.2.0 that has run for 50 days with io_uring is not upgraded, and any other proxy is.

use std::fs;
use std::process::Command;

use homing_kit::shifted_clocks::{DAY, ShiftedClocks};

use crate::e2e::dovecot::HOMING;
use crate::going_back::{first_release, run_installed};
use crate::line::Line;
use crate::rig::Site;
use crate::rig::homing::{open_to_all, run, without_root};
use crate::rig::upgrade_script::run_upgrade_script;
use crate::successor::put;

const REMEDY: &str = "homing proxy drain --wait";
const TICKS_PER_SECOND: i64 = 100;

/// A launcher for whose command the kernel says that `proxy` has started `days` earlier.
fn with_uptime(proxy: &Line, days: i64) -> Command {
    let path = format!("/proc/{}/stat", proxy.main());
    let stat = fs::read_to_string(&path).unwrap();
    let mut fields = Vec::from_iter(stat.split(' ').map(str::to_owned));
    let started: i64 = fields[21].parse().unwrap();
    fields[21] = (started - days * DAY * TICKS_PER_SECOND).to_string();
    fs::write(proxy.site.path("stat"), fields.join(" ")).unwrap();
    let mut launcher = Command::new("unshare");
    launcher.args([
        "--mount",
        "sh",
        "-c",
        &format!("mount --bind \"$0\" {path} && exec \"$@\""),
    ]);
    launcher.arg(proxy.site.path("stat"));
    launcher
}

#[test]
fn only_an_upgrade_that_would_end_the_sessions_is_refused() {
    let affected = first_release();
    for (program, driver, days, is_refused) in [
        (affected.as_str(), "io_uring", 50, true),
        (&affected, "io_uring", 49, false),
        (&affected, "epoll", 500, false),
        (HOMING, "io_uring", 500, false),
    ] {
        let site = without_root(Site::new())
            .set("io_driver", &format!("{driver:?}"))
            .listen_unix("admin", "admin");
        open_to_all(&site);
        put(program, &site.path("homing"));
        let clocks = ShiftedClocks::new();
        let command = clocks.apply(run_installed(&site));
        let mut proxy = Line::start_with(site, command);
        put(HOMING, &proxy.site.path("homing"));
        clocks.age(days * DAY + 60);

        let (_, _, notes) = run(proxy.site.admin_command(&["status"]));
        assert_eq!(
            notes.contains("the proxy runs version"),
            program != HOMING,
            "{notes}"
        );
        let by_script =
            run_upgrade_script(with_uptime(&proxy, days), proxy.main(), "kill*) exit 0 ;;");
        let (status, _, errors) = run(clocks.apply(proxy.site.admin_command(&["upgrade"])));
        for (status, errors) in [by_script, (status, errors)] {
            assert_eq!(
                status,
                if is_refused { 75 } else { 0 },
                "{program}, {driver}, {days}: {errors}"
            );
            assert_eq!(errors.contains(REMEDY), is_refused, "{errors}");
        }
        if is_refused {
            assert!(proxy.is_running() && !proxy.log().contains("upgrade: "));
        } else {
            let old = proxy.follow_log("has taken over");
            proxy.wait_end(old);
        }
    }
}
