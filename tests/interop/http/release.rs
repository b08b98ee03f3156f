//! Wherever an operator looks, the program names the same version and commit.

use std::process::Command;

use crate::interop::http::stage::Stage;
use homing_kit::e2e::{HOMING, PATIENCE, wait_until};

#[test]
fn command_line_status_log_and_metrics_name_version_and_commit() {
    let stage = Stage::start();
    let status = stage.get("/api/v1/status");
    let [version, commit] = ["version", "commit"].map(|key| status[key].as_str().expect(key));
    assert_eq!(version, env!("CARGO_PKG_VERSION"));
    assert_eq!(commit, env!("HOMING_BUILT_COMMIT"));

    let name = format!("homing {version} ({commit})");
    let printed = Command::new(HOMING).arg("--version").output().unwrap();
    assert_eq!(String::from_utf8_lossy(&printed.stdout).trim(), name);
    wait_until("the log names the release", PATIENCE, || {
        stage.log().contains(&format!("{name} starts"))
    });
    let sample = format!("homing_build_info{{version=\"{version}\",commit=\"{commit}\"}} 1");
    assert!(stage.admin("GET", "/metrics", "").body.contains(&sample));
    let tier = stage.get("/api/v1/tier");
    assert_eq!(tier["proxies"][0]["commit"], commit, "{tier}");
}
