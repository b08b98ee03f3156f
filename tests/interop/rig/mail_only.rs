//! A Homing that serves mail clients and nobody else.

use std::fs;

use homing_kit::e2e::{Site, Supervised};
use homing_kit::standalone::homing::distinct_names_for;

/// Starts Homing and waits until it is ready. It is killed when this is dropped. Its log is `homing.log`.
pub fn start(site: &Site, settings: &str) -> Supervised {
    let file = site.path().join("homing.toml");
    let has_user = (settings.lines().take_while(|line| !line.starts_with('[')))
        .any(|line| line.starts_with("user = "));
    let user = if has_user { "" } else { "user = \"nobody\"\n" };
    let names = distinct_names_for(settings);
    fs::write(&file, format!("{user}{names}{settings}")).expect("settings");
    let mut homing = Supervised::start(site.path(), &file, &site.path().join("homing.log"));
    homing.wait_ready();
    homing
}
