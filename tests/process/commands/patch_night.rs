//! The loop of docs/operate/maintenance.md that patches one rack after the other, with shorter times.

use std::fs::{self, Permissions};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;
use std::process::{Command, Stdio};

use homing_kit::e2e::backend_address;
use homing_kit::imap_backend::Backend;
use homing_kit::manual::block;
use homing_kit::standalone::homing::{PROGRAM, end_with_us, serving_user, wait_end};
use homing_kit::standalone::wait_until;
use homing_kit::tier::{IMAP_BACKEND_PORT, Tier};

/// Two racks of two backends, and two more that are in no rack.
const RACKS: [[usize; 2]; 2] = [[0, 1], [2, 3]];
const SPARE: usize = 4;
const USERS: usize = 20;

fn start() -> Tier {
    let check = format!(
        "[[health_check]]\nprotocol = \"imap\"\nport = {IMAP_BACKEND_PORT}\ninterval = \"1 s\"\nrise = 1\n"
    );
    let tier = Tier::builder()
        .backends(SPARE + 2, |site, number| {
            let address = (backend_address(site, number), IMAP_BACKEND_PORT);
            // The mock does not follow the check's AUTHENTICATE, so it offers only LOGIN.
            Backend::start(address.into(), "IMAP4rev1", number)
        })
        .imap()
        .set("director_user_kick_delay", "\"0 s\"")
        .configure(move |settings, _| {
            let password = settings.path("password");
            fs::write(&password, "secret").unwrap();
            fs::set_permissions(&password, Permissions::from_mode(0o600)).unwrap();
            chown(&password, Some(serving_user()), None).unwrap();
            settings.append(&format!(
                "{check}{check}name = \"storage\"\nuser = \"health\"\npassword_file = {password:?}\nfailover = false\n"
            ))
        })
        .start();
    wait_until("all checks pass", || {
        let rows = tier.json(0, &["backend", "health"]);
        let rows = rows.as_array().unwrap();
        !rows.is_empty() && rows.iter().all(|row| row["state"] == "up")
    });
    for user in 0..USERS {
        tier.log_in(0, &format!("user{user}"));
    }
    tier
}

/// Runs the loop, whose `patch-hosts` calls `patch` with the number of the rack. `patience` replaces the time that it
/// waits for a rack. Returns whether it has succeeded, and the racks that it has patched.
fn run_loop(tier: &Tier, patience: &str, patch: impl Fn(usize)) -> (bool, Vec<usize>) {
    let racks = RACKS.map(|rack| rack.map(|backend| tier.backend(backend)).join("-"));
    let script = block("docs/operate/maintenance.md", "bash", "for rack in")
        .replace("10.2.0.1-10.2.0.20 10.2.0.21-10.2.0.40", &racks.join(" "))
        .replace("20m", "1s")
        .replace("sleep 10", "sleep 0.5")
        .replace("timeout 10m", &format!("timeout {patience}"))
        .replace("patch-hosts $rack", "echo $rack >&3; read -r _");
    let programs = Path::new(PROGRAM).parent().unwrap().display();
    let mut command = Command::new("sh");
    command
        .args(["-c", &format!("exec 3>&1 >&2\n{script}")])
        .env("PATH", format!("{programs}:/usr/bin:/bin"))
        .env("HOMING_ADMIN_SOCKET", tier.proxies[0].site.path("admin"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    end_with_us(&mut command);
    let mut shell = command.spawn().unwrap();
    let mut patched = Vec::new();
    for line in BufReader::new(shell.stdout.take().unwrap()).lines() {
        let line = line.unwrap();
        let rack = racks.iter().position(|rack| *rack == line).unwrap();
        patch(rack);
        patched.push(rack);
        writeln!(shell.stdin.as_ref().unwrap()).unwrap();
    }
    (wait_end(&mut shell).success(), patched)
}

/// The backends at which the users log in, sorted and each once.
fn serving(tier: &Tier) -> Vec<usize> {
    let backend_of = |user| {
        let (_, answer) = tier.try_login(0, &format!("user{user}"));
        answer.rsplit(' ').next().unwrap().parse().expect(&answer)
    };
    let mut backends = Vec::from_iter((0..USERS).map(backend_of));
    backends.sort_unstable();
    backends.dedup();
    backends
}

#[test]
fn the_loop_stops_at_a_rack_whose_storage_check_fails() {
    let tier = start();
    let patch = |rack: usize| tier.backends[RACKS[rack][1]].lose_storage();
    assert_eq!(run_loop(&tier, "3", patch), (false, vec![0]));
    let serving = serving(&tier);
    assert!(
        !serving.iter().any(|backend| RACKS[0].contains(backend)),
        "{serving:?}"
    );
}

#[test]
fn the_loop_patches_all_racks_beside_a_disabled_backend_that_fails_its_checks() {
    let tier = start();
    tier.answer(0, &["backend", "disable", &tier.backend(SPARE)]);
    tier.backends[SPARE].close_port();
    wait_until("a check fails", || {
        tier.answer(0, &["backend", "health"]).contains("refused")
    });
    assert_eq!(run_loop(&tier, "60", |_| {}), (true, vec![0, 1]));
    let serving = serving(&tier);
    for rack in RACKS {
        assert!(
            rack.iter().any(|backend| serving.contains(backend)),
            "{serving:?}"
        );
    }
}
