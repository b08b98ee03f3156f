//! Sessions end when their user is moved or kicked, and nobody else's do.

use std::fs;
use std::process::Command;
use std::time::Duration;

use serde_json::json;

use homing_kit::e2e::dovecot::HOMING;
use homing_kit::e2e::{
    BACKENDS, Case, Client, DirectorKind, DirectorPlacement, DirectorTier, DirectorTierSpec,
    Heartbeat, PATIENCE, User, wait_until,
};

/// The time limit from the command to the client's end.
const KICK_LIMIT: Duration = Duration::from_secs(3);
/// The ring comes together, and hears about a user.
const RING_LIMIT: Duration = PATIENCE;

/// In the columns of the matrix: Homing gets the commands from a Dovecot over the ring, Dovecot's own director from a
/// Homing, or by doveadm itself.
mod moved_and_kicked_users_lose_their_sessions {
    use homing_kit::e2e::DirectorPlacement::{Standalone, SystemdLike};

    #[test]
    fn dovecot23_built_in_all_23() {
        super::kicks(crate::interop::rig::cases::ALL_23.built_in(), false);
    }
    #[test]
    fn dovecot23_built_in_shared_logins() {
        super::kicks(crate::interop::rig::cases::PROXY_23.built_in(), false);
    }
    #[test]
    fn dovecot23_told_by_homing_all_23() {
        super::kicks(crate::interop::rig::cases::ALL_23.built_in(), true);
    }
    #[test]
    fn dovecot23_told_by_homing_shared_logins() {
        super::kicks(crate::interop::rig::cases::PROXY_23.built_in(), true);
    }
    #[test]
    fn homing_all_23() {
        super::kicks(crate::interop::rig::cases::ALL_23.homing(Standalone), true);
    }
    #[test]
    fn homing_all_24() {
        super::kicks(crate::interop::rig::cases::ALL_24.homing(Standalone), true);
    }
    #[test]
    fn homing_proxy_23_shared_logins() {
        super::kicks(
            crate::interop::rig::cases::PROXY_23.homing(Standalone),
            true,
        );
    }
    #[test]
    fn homing_proxy_24_shared_logins() {
        super::kicks(
            crate::interop::rig::cases::PROXY_24.homing(Standalone),
            true,
        );
    }
    #[test]
    fn homing_systemd_all_23() {
        super::kicks(crate::interop::rig::cases::ALL_23.homing(SystemdLike), true);
    }
    #[test]
    fn homing_systemd_all_24() {
        super::kicks(crate::interop::rig::cases::ALL_24.homing(SystemdLike), true);
    }
}

/// Opens a session and leaves it in IDLE.
pub(crate) fn idle(tier: &DirectorTier, client: &mut Client, user: &str) -> String {
    tier.open(client, user);
    let home = client.session("imap.whereami", user)["backend"].clone();
    assert_eq!(client.session("imap.idle", user)["ok"], true);
    home.as_str().expect("a backend").to_owned()
}

fn expect_end(heartbeat: &Heartbeat, client: &mut Client, user: &str) {
    let order = json!({"do": "imap.wait_end", "session": user, "seconds": PATIENCE.as_secs()});
    let answer = client.ask(&order);
    assert_eq!(answer["ok"], true, "{user}: {answer}");
    let took = Duration::from_secs_f64(answer["seconds"].as_f64().expect("a time"));
    heartbeat.in_time(&format!("the end of {user}"), took, KICK_LIMIT);
}

/// The session is there, and where it was.
pub(crate) fn expect_unharmed(client: &mut Client, user: &str, home: &str) {
    assert_eq!(client.session("imap.done", user)["ok"], true, "{user}");
    let answer = client.session("imap.whereami", user);
    assert_eq!(answer["backend"], *home, "{answer}");
    assert_eq!(client.session("imap.idle", user)["ok"], true);
}

fn administer(tier: &DirectorTier, words: &[&str]) {
    let (said, status) = tier.administer(words);
    assert_eq!(status, Some(0), "{words:?}: {said}");
}

pub(crate) fn number(backend: &str) -> usize {
    let found = BACKENDS.iter().position(|it| *it == backend);
    found.expect("a backend")
}

/// Until the director that takes the commands has the user on this backend.
fn wait_until_known(tier: &DirectorTier, user: &str, home: &str) {
    let wanted = format!("Current: {} ", tier.backend(number(home)));
    wait_until("the ring knows the user", RING_LIMIT, || {
        tier.administer(&["status", user]).0.contains(&wanted)
    });
}

fn kicks(case: Case, in_ring: bool) {
    let is_homing = case.director == DirectorKind::Homing;
    let names = ["moves", "leaves", "stays"];
    let spec = DirectorTierSpec {
        in_ring,
        ..DirectorTierSpec::new(case, names.map(User::proxied).to_vec())
    };
    let tier = DirectorTier::start(&spec);
    let (mut one, mut two) = (Client::new(), Client::new());
    let home = idle(&tier, &mut one, "moves");
    assert_eq!(idle(&tier, &mut two, "moves"), home);
    let left = idle(&tier, &mut one, "leaves");
    let stayed = idle(&tier, &mut one, "stays");
    idle(&tier, &mut two, "stays");
    // Anyone who is told about a command knows the users by then.
    for (user, home) in names.into_iter().zip([&home, &left, &stayed]) {
        wait_until_known(&tier, user, home);
    }

    let heartbeat = Heartbeat::start();
    let target = (number(&home) + 1) % BACKENDS.len();
    administer(&tier, &["move", "moves", &tier.backend(target)]);
    expect_end(&heartbeat, &mut one, "moves");
    expect_end(&heartbeat, &mut two, "moves");
    assert_eq!(tier.visit(&mut two, "imap", "moves"), BACKENDS[target]);
    for client in [&mut one, &mut two] {
        expect_unharmed(client, "stays", &stayed);
    }
    expect_unharmed(&mut one, "leaves", &left);

    administer(&tier, &["kick", "leaves"]);
    expect_end(&heartbeat, &mut one, "leaves");
    assert_eq!(tier.visit(&mut one, "imap", "leaves"), left);
    for client in [&mut one, &mut two] {
        expect_unharmed(client, "stays", &stayed);
    }

    let address = tier.backend(number(&stayed));
    administer(&tier, &["update", &address, "0"]);
    administer(&tier, &["flush", &address]);
    for client in [&mut one, &mut two] {
        expect_end(&heartbeat, client, "stays");
    }
    assert_ne!(tier.visit(&mut two, "imap", "stays"), stayed);
    if is_homing {
        let log = fs::read_to_string(tier.director.log()).expect("a log");
        assert!(!log.contains("could not be ended"), "{log}");
    }
}

/// The backends know master users, the proxy hands their names on unread.
#[test]
fn a_move_ends_the_session_of_a_master_user_too() {
    let names = ["moves", "moves*admin"];
    let tier = DirectorTier::start(&DirectorTierSpec {
        director_settings: "auth_master_user_separator = \"*\"\n",
        ..DirectorTierSpec::new(
            crate::interop::rig::cases::ALL_23.homing(DirectorPlacement::Standalone),
            names.map(User::proxied).to_vec(),
        )
    });
    let mut client = Client::new();
    let homes = names.map(|name| idle(&tier, &mut client, name));
    assert_eq!(homes[0], homes[1]);
    let target = tier.backend((number(&homes[0]) + 1) % BACKENDS.len());
    let heartbeat = Heartbeat::start();
    let (said, status) = tier.order_director(&["move", "moves", &target]);
    assert_eq!(status, Some(0), "{said}");
    for name in names {
        expect_end(&heartbeat, &mut client, name);
    }
}

/// Without the sockets of the login processes nobody can end sessions there, and Homing says so.
#[test]
fn sessions_that_cannot_be_ended_are_told_of() {
    let case = crate::interop::rig::cases::ALL_24.homing(DirectorPlacement::SystemdLike);
    let spec = DirectorTierSpec {
        in_ring: true,
        ..DirectorTierSpec::new(case, vec![User::proxied("moves")])
    };
    let tier = DirectorTier::start(&spec);
    let mut client = Client::new();
    let home = idle(&tier, &mut client, "moves");
    let sockets = tier.proxy.base().join("srv.imap-login");
    use std::os::unix::fs::{PermissionsExt, chown};
    chown(&sockets, Some(0), Some(0)).expect("chown");
    fs::set_permissions(&sockets, fs::Permissions::from_mode(0o700)).expect("chmod");
    let target = BACKENDS
        .iter()
        .position(|name| *name != home)
        .expect("another");
    let address = tier.backend(target);
    wait_until("the ring knows the user", RING_LIMIT, || {
        tier.administer(&["status", "moves"])
            .0
            .contains("Current: 127")
    });
    let output = Command::new(HOMING)
        .args(["move", "moves", &address, "-a"])
        .arg(tier.director.admin_socket())
        .output()
        .expect("homing move");
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(70), "{output:?}");
    assert!(
        error.contains("1 session that should have ended goes on"),
        "{error}"
    );
    assert!(
        error.contains("srv.imap-login: the directory must belong to"),
        "{error}"
    );
    let said = "a session of user hash";
    wait_until("Homing says so", PATIENCE, || {
        let log = fs::read_to_string(tier.director.log()).expect("a log");
        let mut lines = log.lines().filter(|line| line.contains(said));
        lines.any(|line| line.contains("srv.imap-login") && line.contains("Permission denied"))
    });
    // The move goes on all the same.
    assert_eq!(
        tier.visit(&mut Client::new(), "imap", "moves"),
        BACKENDS[target]
    );
    expect_unharmed(&mut client, "moves", &home);
}

/// A user whose session is not where new ones of that name go stays there when Homing is started again.
mod sessions_that_are_there_at_the_start_keep_their_users {
    use homing_kit::e2e::DirectorPlacement::Standalone;

    #[test]
    fn all_23() {
        super::learns(crate::interop::rig::cases::ALL_23.homing(Standalone));
    }
    #[test]
    fn all_24() {
        super::learns(crate::interop::rig::cases::ALL_24.homing(Standalone));
    }
    #[test]
    fn proxy_23_shared_logins() {
        super::learns(crate::interop::rig::cases::PROXY_23.homing(Standalone));
    }
    #[test]
    fn proxy_24_shared_logins() {
        super::learns(crate::interop::rig::cases::PROXY_24.homing(Standalone));
    }
}

fn learns(case: Case) {
    let names: Vec<String> = (1..=6).map(|n| format!("user{n}")).collect();
    let users = names.iter().map(User::proxied).collect();
    let mut tier = DirectorTier::start(&DirectorTierSpec::new(case, users));
    let mut client = Client::new();
    let mut homes = Vec::new();
    for name in &names {
        homes.push(idle(&tier, &mut client, name));
    }
    tier.director.stop();
    let settings = tier.director.settings();
    let text = fs::read_to_string(&settings).expect("settings");
    // Homing comes back with fifty backends more, at addresses where nobody listens: there six users that
    // are placed again would be sent, but for one time in a hundred million.
    let more = (40..90).map(|host| tier.site.address(host).to_string());
    let more = more.collect::<Vec<_>>().join(" ");
    let more = format!("director_mail_servers = \"{more} ");
    fs::write(&settings, text.replace("director_mail_servers = \"", &more)).expect("settings");
    tier.director.run();
    assert_eq!(tier.director.users().total, names.len() as u64);
    for (name, home) in names.iter().zip(&homes) {
        assert_eq!(
            tier.visit(&mut Client::new(), "imap", name),
            *home,
            "{name}"
        );
        expect_unharmed(&mut client, name, home);
    }
}

/// A user was moved while Homing was away: what the ring says counts more than the session that is still
/// where it was. Nothing changes for others.
mod after_a_restart_the_ring_counts_more_than_sessions {
    use homing_kit::e2e::DirectorPlacement::Standalone;

    #[test]
    fn all_23() {
        super::learns_in_ring(crate::interop::rig::cases::ALL_23.homing(Standalone));
    }
    #[test]
    fn proxy_24_shared_logins() {
        super::learns_in_ring(crate::interop::rig::cases::PROXY_24.homing(Standalone));
    }
}

fn learns_in_ring(case: Case) {
    let names = ["moves", "stays"];
    let mut tier = DirectorTier::start(&DirectorTierSpec {
        in_ring: true,
        ..DirectorTierSpec::new(case, names.map(User::proxied).to_vec())
    });
    let mut client = Client::new();
    let homes = names.map(|name| idle(&tier, &mut client, name));
    for (name, home) in names.iter().zip(&homes) {
        wait_until_known(&tier, name, home);
    }
    tier.director.stop();
    let target = (number(&homes[0]) + 1) % BACKENDS.len();
    administer(&tier, &["move", "moves", &tier.backend(target)]);
    // No one ends sessions behind a director that is away.
    expect_unharmed(&mut client, "moves", &homes[0]);
    tier.director.run();
    let learnt = || fs::read_to_string(tier.director.log()).expect("a log");
    wait_until("Homing has asked for sessions", RING_LIMIT, || {
        learnt().contains("INFO found 2 existing sessions")
    });
    wait_until("the ring is whole", RING_LIMIT, || {
        learnt().contains(" placed by existing sessions")
    });
    assert_eq!(
        tier.visit(&mut Client::new(), "imap", "moves"),
        BACKENDS[target]
    );
    assert_eq!(tier.visit(&mut Client::new(), "imap", "stays"), homes[1]);
    expect_unharmed(&mut client, "stays", &homes[1]);
}
