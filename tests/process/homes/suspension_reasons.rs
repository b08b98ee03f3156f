//! An operator's reason for a suspension is never taken for one of Homing's own.

use serde_json::json;

use crate::process::homes::migration::TwoTags;
use homing_kit::standalone::Peer;

const NOTE: &str = "migration from old to new, process 1 on elsewhere";

/// The reason as older releases read it, which decide by its first words.
fn stored_reason(tier: &TwoTags) -> String {
    let list = tier.json(0, &["user", "suspend"]);
    list[0]["why"].as_str().unwrap().to_owned()
}

/// Sends a request as a script or an older command line does, and waits for its last line.
fn request(tier: &TwoTags, request: &serde_json::Value) {
    let mut admin = Peer::connect(&tier.proxies[0].site.path("admin"));
    admin.send(format!(
        "VERSION\tdirector-doveadm\t1\t0\nHOMING-REQUEST\t{request}\n"
    ));
    let mut lines = std::iter::repeat_with(|| admin.line()).take(100);
    assert!(lines.any(|line| line.to_lowercase().starts_with("{\"ok\"")));
}

#[test]
fn a_reason_that_looks_like_a_migration_or_a_change_of_home_decides_nothing() {
    let tier = TwoTags::start();
    let longest = format!("{:x<160}", "migration from ");
    let failed = format!("failed {NOTE}");
    for why in [
        "migration from Cyrus",
        NOTE,
        &failed,
        "change of home",
        &longest,
    ] {
        tier.expect(&["user", "suspend", "ann@x", "--why", why], 0, "");
        assert_eq!(stored_reason(&tier), format!("operator: {why}"));
        let migrate = ["user", "migrate", "ann@x", "new", "--run", "true"];
        tier.expect(&migrate, 75, "suspended by an operator");
        tier.expect(&["user", "home", "ann@x", "old"], 0, "");
        assert_eq!(tier.home("ann@x"), None, "{why}");
    }

    let suspend = json!({"SuspendUser": {"user": "ann@x", "why": NOTE, "timeout": 10}});
    request(&tier, &suspend);
    assert_eq!(stored_reason(&tier), format!("operator: {NOTE}"));
    let step = |why| json!({"ChangeSuspension": {"user": "ann@x", "why": why}});
    request(&tier, &step("migration\tfrom Cyrus"));
    assert_eq!(stored_reason(&tier), "operator: migration from Cyrus");

    // The step of a migration, of whichever release.
    request(&tier, &step(NOTE));
    assert_eq!(stored_reason(&tier), NOTE);
    tier.expect(&["user", "home", "ann@x", "new"], 75, "let it finish");
}
