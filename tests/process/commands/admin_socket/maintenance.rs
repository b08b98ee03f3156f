//! A backend comes back from maintenance, as docs/operate/maintenance.md has it.

use super::{Site, Stand};

/// What health says about the first backend.
fn decision(stand: &Stand) -> String {
    let rows = stand.json(&["backend", "health"]);
    let row = &rows.as_array().expect("a list")[0];
    row["decision"].as_str().expect("a word").to_owned()
}

/// A proxy with a health check. Its backends are on the loopback interface, where nobody listens on port 1; that is
/// only told.
fn checked() -> Stand {
    let site = Site::new()
        .set("director_mail_servers", "\"127.99.0.1-127.99.0.4\"")
        .set("health_act", "false")
        .append("[[health_check]]\nprotocol = \"tcp\"\nport = 1\n");
    Stand::of(site, "0")
}

#[test]
fn a_drained_backend_is_back_with_its_weight_and_its_checks() {
    let stand = checked();
    let back = "127.99.0.1";
    stand.ok(&[
        "backend", "drain", back, "--now", "--rate", "1000", "--wait",
    ]);
    stand.ok(&["down", back]);
    assert_eq!(stand.backend(back).0, 0);
    super::wait_until("status says who did it", || {
        let said = stand.ok(&["status"]);
        let mut lines = said.lines();
        lines.any(|line| line.starts_with(back) && line.ends_with("operator"))
    });

    // By hand it is held, which is said.
    let said = stand.run(&["up", back]);
    assert_eq!(said.status, Some(0), "{said:?}");
    assert!(
        said.err
            .contains("homing backend health release 127.99.0.1"),
        "{said:?}"
    );
    assert_eq!(stand.backend(back).0, 100);
    assert!(stand.drain(back).is_null());
    super::wait_until("it is held", || decision(&stand) == "held");

    // With its checks.
    stand.ok(&[
        "backend", "drain", back, "--now", "--rate", "1000", "--wait",
    ]);
    stand.ok(&["down", back]);
    let said = stand.run(&["backend", "enable", back]);
    assert_eq!((said.status, said.err.as_str()), (Some(0), ""));
    assert_eq!(stand.backend(back).0, 100);
    super::wait_until("it is left to its checks", || {
        !["held", "down-by-hand"].contains(&decision(&stand).as_str())
    });

    // A weight of 0 that no drain has made stays, and is told about.
    stand.ok(&["update", back, "0"]);
    let said = stand.run(&["up", back]);
    assert!(said.err.contains("up with weight 0"), "{said:?}");
    stand.0.stop();
}
