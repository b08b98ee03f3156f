//! Homing sees no connection of Dovecot's login processes. With a doveadm port, a backend's process that outlives its
//! session keeps its user there all the same.

use std::process::Command;

use homing_kit::e2e::dovecot::HOMING;
use homing_kit::e2e::{
    BACKENDS, Case, Client, DirectorPlacement, DirectorTier, DirectorTierSpec, PATIENCE, User,
    backend_ports, wait_until,
};
use homing_kit::standalone::homing::run;

use super::kicks::{expect_unharmed, idle, number};
use crate::interop::rig::cases::{ALL_23, ALL_24};

#[test]
fn a_user_stays_while_her_process_hangs_23() {
    move_beside_stopped_process(ALL_23);
}

#[test]
fn a_user_stays_while_her_process_hangs_24() {
    move_beside_stopped_process(ALL_24);
}

fn move_beside_stopped_process(case: Case) {
    let users = ["ann", "bob"].map(User::proxied).to_vec();
    let mut spec = DirectorTierSpec::new(case.homing(DirectorPlacement::Standalone), users);
    spec.director_settings = format!(
        "doveadm_backend_port = {}\ndoveadm_backend_password_file = \"@SITE@/doveadm-password\"\n",
        backend_ports(&spec).doveadm
    )
    .leak();
    let mut tier = DirectorTier::start(&spec);
    let targets =
        Vec::from_iter((1..=BACKENDS.len()).map(|next| tier.backend(next % BACKENDS.len())));
    let socket = tier.director.admin_socket().to_owned();
    let move_from = |user, home: usize| {
        let mut command = Command::new(HOMING);
        command.args(["user", "move", "--now", user, &targets[home], "-a"]);
        command.arg(&socket);
        run(command)
    };
    let mut client = Client::new();
    let home = number(&idle(&tier, &mut client, "ann"));
    tier.backends[home].signal_service("imap", libc::SIGSTOP);

    let (status, _, said) = move_from("ann", home);
    assert_eq!(status, 75, "{said}");
    assert!(said.contains("of ann has survived a kick"), "{said}");

    // Another attempt spares her new session, also that of the next process.
    let mut again = Client::new();
    let session = idle(&tier, &mut again, "ann");
    assert_eq!(number(&session), home);
    assert_eq!(move_from("ann", home).0, 75);
    tier.director.upgrade();
    assert_eq!(move_from("ann", home).0, 75);
    expect_unharmed(&mut again, "ann", &session);

    // A process that works ends with its session.
    let of_bob = number(&idle(&tier, &mut client, "bob"));
    let (status, _, said) = move_from("bob", of_bob);
    assert_eq!(status, 0, "{said}");
    assert_ne!(number(&tier.visit(&mut client, "imap", "bob")), of_bob);

    tier.backends[home].signal_service("imap", libc::SIGCONT);
    let (status, _, said) = move_from("ann", home);
    assert_eq!(status, 0, "{said}");
    let new = number(&tier.visit(&mut client, "imap", "ann"));
    assert_ne!(new, home);

    // Without anvil `who` gets no answer.
    tier.backends[new].signal_service("anvil", libc::SIGSTOP);
    let (status, _, said) = move_from("ann", new);
    tier.backends[new].signal_service("anvil", libc::SIGCONT);
    assert!(status == 75 && said.contains("overrule"), "{said}");
    wait_until("ann can move", PATIENCE, || move_from("ann", new).0 == 0);

    // The director's own command goes by timeouts.
    let last = number(&tier.visit(&mut client, "imap", "ann"));
    tier.backends[last].signal_service("anvil", libc::SIGSTOP);
    let (said, status) = tier.order_director(&["move", "ann", &targets[last]]);
    tier.backends[last].signal_service("anvil", libc::SIGCONT);
    assert_eq!(status, Some(0), "{said}");
    assert_ne!(number(&tier.visit(&mut client, "imap", "ann")), last);
}
