//! Homing's own commands say how many sessions a command has ended.

use std::fs;
use std::os::unix::fs::{PermissionsExt, chown};
use std::process::Command;

use serde_json::{Value, json};

use homing_kit::e2e::dovecot::HOMING;
use homing_kit::e2e::{
    BACKENDS, Case, Client, DirectorPlacement, DirectorTier, DirectorTierSpec, Home, User,
};

mod orders_tell_of_sessions {
    use homing_kit::e2e::DirectorPlacement::Standalone;

    #[test]
    fn all_23() {
        super::counts(crate::interop::rig::cases::ALL_23.homing(Standalone));
    }
    #[test]
    fn all_24() {
        super::counts(crate::interop::rig::cases::ALL_24.homing(Standalone));
    }
    #[test]
    fn proxy_23_shared_logins() {
        super::counts(crate::interop::rig::cases::PROXY_23.homing(Standalone));
    }
    #[test]
    fn proxy_24_shared_logins() {
        super::counts(crate::interop::rig::cases::PROXY_24.homing(Standalone));
    }
}

/// What one of Homing's commands says, as JSON.
fn homing(tier: &DirectorTier, words: &[&str]) -> Value {
    homing_ends(tier, words, 0)
}

/// What one of Homing's commands says, as JSON. It must end with this exit status.
fn homing_ends(tier: &DirectorTier, words: &[&str], status: i32) -> Value {
    let mut command = Command::new(HOMING);
    command.args(words).arg("--json");
    command.arg("-a").arg(tier.director.admin_socket());
    let output = command.output().expect("homing runs");
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(status), "{words:?}: {said}");
    serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{words:?}: {error}"))
}

fn fate(said: &Value) -> [Option<u64>; 2] {
    ["sessions_ended", "sessions_survived"].map(|name| said[name].as_u64())
}

/// Opens a session and leaves it in IDLE; the number of its backend.
fn idle(tier: &DirectorTier, client: &mut Client, user: &str) -> usize {
    tier.open(client, user);
    let home = client.session("imap.whereami", user)["backend"].clone();
    assert_eq!(client.session("imap.idle", user)["ok"], true);
    let found = BACKENDS.iter().position(|it| home == *it);
    found.expect("a backend")
}

/// Waits until a session in IDLE has ended.
fn ends(client: &mut Client, user: &str) {
    let order = json!({"do": "imap.wait_end", "session": user, "seconds": 60});
    assert_eq!(client.ask(&order)["ok"], true, "{user}");
}

fn counts(case: Case) {
    let users = ["moves", "leaves", "stays"].map(User::proxied);
    let member = User {
        name: "member".to_owned(),
        home: Home::ProxiedWith("user_team=blue"),
    };
    let users = users.into_iter().chain([member]).collect();
    let tier = DirectorTier::start(&DirectorTierSpec::new(case, users));
    let (mut one, mut two) = (Client::new(), Client::new());
    let home = idle(&tier, &mut one, "moves");
    idle(&tier, &mut two, "moves");
    idle(&tier, &mut one, "leaves");
    let stays = idle(&tier, &mut one, "stays");
    idle(&tier, &mut two, "stays");

    let target = tier.backend((home + 1) % BACKENDS.len());
    let said = homing(&tier, &["move", "moves", &target]);
    assert_eq!(fate(&said), [Some(2), Some(0)], "{said}");
    // Dovecot compares names as they are written.
    let mut other = Command::new(HOMING);
    other
        .args(["kick", "Leaves", "-a"])
        .arg(tier.director.admin_socket());
    let said = String::from_utf8(other.output().expect("homing runs").stderr).expect("text");
    assert!(said.contains("1 of the same user hash go on"), "{said}");
    let said = homing(&tier, &["kick", "leaves"]);
    assert_eq!(fate(&said), [Some(1), Some(0)], "{said}");
    let said = homing(&tier, &["kick", "nobody"]);
    assert_eq!(fate(&said), [Some(0), Some(0)], "{said}");

    // By a passdb field that the login process knows of the session; which sessions have it nobody tells.
    idle(&tier, &mut one, "member");
    for team in ["red", "blue"] {
        assert_eq!(one.session("imap.done", "member")["ok"], true, "{team}");
        assert_eq!(one.session("imap.idle", "member")["ok"], true, "{team}");
        let said = homing(&tier, &["kick", "-f", "user_team", team]);
        assert_eq!(fate(&said), [None, None], "{said}");
    }
    ends(&mut one, "member");

    let full = tier.backend(stays);
    homing(&tier, &["update", &full, "0"]);
    let said = homing(&tier, &["flush", &full]);
    assert_eq!(fate(&said[0]), [Some(2), Some(0)], "{said}");
    ends(&mut one, "leaves");
    ends(&mut two, "stays");
}

/// One whose process cannot be told stays, and is counted so.
#[test]
fn sessions_that_survive_are_counted() {
    let case = crate::interop::rig::cases::ALL_24.homing(DirectorPlacement::SystemdLike);
    let users = ["moves", "drained"].map(User::proxied);
    let tier = DirectorTier::start(&DirectorTierSpec::new(case, users.to_vec()));
    let mut client = Client::new();
    let home = idle(&tier, &mut client, "moves");
    let emptied = tier.backend(idle(&tier, &mut client, "drained"));
    let sockets = tier.proxy.base().join("srv.imap-login");
    chown(&sockets, Some(0), Some(0)).expect("chown");
    fs::set_permissions(&sockets, fs::Permissions::from_mode(0o700)).expect("chmod");
    let target = tier.backend((home + 1) % BACKENDS.len());
    // The user's new logins go elsewhere, and the old session does not end: no success.
    let said = homing_ends(&tier, &["move", "moves", &target], 70);
    assert_eq!(fate(&said), [Some(0), Some(1)], "{said}");
    let drain = [
        "backend", "drain", &emptied, "--now", "--rate", "1000", "--wait",
    ];
    let said = homing_ends(&tier, &drain, 70);
    assert_eq!(
        (&said[0]["state"], &said[0]["users_left"]),
        (&json!("done"), &json!(0)),
        "{said}"
    );
    for user in ["moves", "drained"] {
        assert_eq!(client.session("imap.done", user)["ok"], true, "{user}");
    }
}
