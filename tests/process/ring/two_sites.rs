//! The recipe for two data centres: the loss of a site, and its return.

use std::process::Command;

use homing_kit::e2e::{Site, backend_address};
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::manual::block;
use homing_kit::standalone::homing::{PROGRAM, run};
use homing_kit::standalone::wait_until;
use homing_kit::tier::{IMAP_BACKEND_PORT, IMAP_PORT, Tier};

/// The numbers of the proxies at the site that is lost, and those of its backends.
const SITE_B: [usize; 2] = [2, 3];
const WITNESS: usize = 4;

fn start_backend(site: &Site, number: usize) -> Backend {
    let address = (backend_address(site, number), IMAP_BACKEND_PORT);
    Backend::start(address.into(), OFFER, number)
}

/// Runs a block of the guide at the first proxy.
fn run_recipe(tier: &Tier, recipe: &str) {
    let recipe = recipe
        .replace("10.2.0.13", &tier.backend(2))
        .replace("10.2.0.14", &tier.backend(3));
    let admin = tier.proxies[0].site.path("admin");
    let mut shell = Command::new("sh");
    shell.arg("-ec").arg(format!(
        "homing() {{ {PROGRAM:?} \"$@\" -a {admin:?}; }}\n{recipe}"
    ));
    let (status, output, errors) = run(shell);
    assert_eq!(status, 0, "{recipe}{output}{errors}");
}

/// Waits until the first proxy shows this decision for both backends of site B.
fn wait_for_decision(tier: &Tier, decision: &str) {
    wait_until(decision, || {
        let (_, table, _) = tier.run(0, &["backend", "health"]);
        SITE_B.iter().all(|&backend| {
            table
                .lines()
                .any(|row| row.starts_with(&tier.backend(backend)) && row.contains(decision))
        })
    });
}

/// The backend that accepts a login of the user.
fn served_by(tier: &Tier, proxy: usize, user: &str) -> Option<usize> {
    let (_, response) = tier.try_login(proxy, user);
    response
        .strip_prefix("a OK")?
        .rsplit(' ')
        .next()?
        .parse()
        .ok()
}

/// Most of its time the test waits for the leases of the lost proxies.
#[test]
fn a_site_and_the_witness_serve_all_users_until_the_other_site_returns() {
    let guide: toml::Table = block("docs/guides/two-sites.md", "toml", "health_floor")
        .parse()
        .unwrap();
    let mut tier = Tier::builder()
        .proxies(5)
        .backends(4, start_backend)
        .set("imap_backend_port", &IMAP_BACKEND_PORT.to_string())
        .set("cores", "1")
        .set("health_fence_command", "\"/bin/false\"")
        .set("health_slow_start", "\"0 s\"")
        .set("director_user_kick_delay", "\"0 s\"")
        .tcp_check(IMAP_BACKEND_PORT, "")
        .configure(|settings, member| match member.number {
            WITNESS => settings,
            _ => settings.listen("imap", member.at(IMAP_PORT), ""),
        })
        .start();
    tier.answer(0, &["backend", "disable", &tier.backend(1)]);
    let [staying, moving] = [0, 2].map(|backend| {
        let mut users = (0..100).map(|number| format!("user{number}"));
        users
            .find(|user| served_by(&tier, 0, user) == Some(backend))
            .unwrap()
    });
    let mut session = tier.log_in(1, &staying);

    for lost in SITE_B {
        tier.proxies[lost].kill();
        tier.backends[lost].close_port();
    }
    wait_for_decision(
        &tier,
        block("docs/guides/two-sites.md", "text", "should be down").trim(),
    );
    for member in [0, 1, WITNESS] {
        tier.proxies[member].reload_with(|settings| {
            settings.change("health_floor", &guide["health_floor"].to_string())
        });
    }
    wait_for_decision(&tier, "not fenced");
    assert_eq!(tier.backend_of(0, &moving), Some(2));
    run_recipe(
        &tier,
        &block("docs/guides/two-sites.md", "bash", "overrule"),
    );
    wait_until("site A serves the user", || {
        served_by(&tier, 1, &moving) == Some(0)
    });

    for lost in SITE_B {
        tier.backends[lost] = start_backend(&tier.site, lost);
        tier.proxies[lost].start_again();
    }
    tier.wait_for_ring();
    wait_for_decision(&tier, "in service");
    assert_eq!(served_by(&tier, 3, &moving), Some(0));
    // In place of 31 minutes, or a doveadm port.
    tier.answer(0, &["backend", "health", "overrule", &tier.backend(0)]);
    run_recipe(
        &tier,
        &block("docs/guides/two-sites.md", "bash", "rebalance"),
    );
    assert_eq!(served_by(&tier, 3, &moving), Some(2));
    assert_eq!(session.ask("b NOOP"), "b OK done NOOP");
}
