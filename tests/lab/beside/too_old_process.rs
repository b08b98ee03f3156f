//! A program that is older than the last release neither hands over to today's nor takes over from it.

use std::process::Command;

use homing_kit::standalone::homing::run;

use crate::e2e::dovecot::HOMING;
use crate::rolling::{assert_alive, log_in_twice, start, upgrade_to};
use crate::successor::put;
use crate::{released, too_old};

#[test]
fn an_upgrade_that_skips_the_release_is_refused_and_one_by_way_of_it_keeps_the_sessions() {
    let too_old = too_old();
    for (running, installed) in [(too_old.as_str(), HOMING), (HOMING, &too_old)] {
        let mut tier = start(running, 1);
        let mut sessions = Vec::from(log_in_twice(&tier, 0));
        let line = &tier.proxies[0];
        put(installed, &line.site.path("homing"));
        let mut upgrade = Command::new(installed);
        upgrade.args(["upgrade", "-a"]).arg(line.site.path("admin"));
        let (status, _, errors) = run(upgrade);
        assert!(
            status == 75 && errors.contains("go by way of 1.4.0, or restart"),
            "{running}: {status}: {errors}"
        );
        // Today's command line asks nothing of such a daemon, but the package's script sends it the signal.
        let why = if running == too_old {
            line.upgrade_in_vain()
        } else {
            line.hear("STATUS=upgrade given up: ")
        };
        assert!(why.contains("go by way of 1.4.0, or restart"), "{why}");
        sessions.extend(log_in_twice(&tier, 0));
        assert_alive(&mut sessions);

        for program in [&released(), installed] {
            upgrade_to(program, &mut tier.proxies[0]);
            assert_alive(&mut sessions);
        }
    }
}
