//! The settings that the pages show: each block loads as it stands.

use std::path::Path;

use homing::settings::{Sockets, parse};
use homing_kit::manual;

use crate::library::settings::support::Lab;

#[test]
fn blocks_of_settings_load() {
    let mut loaded = 0;
    for page in manual::pages() {
        let text = manual::read(&page);
        let blocks = text.split("\n```toml\n").skip(1);
        for block in blocks.filter_map(|block| block.split("\n```").next()) {
            // What `homing dump` prints is TOML too.
            if block.starts_with("format = ") {
                continue;
            }
            let has = |what: &str| block.contains(what);
            let mut whole = String::new();
            let top = block.lines().take_while(|line| !line.starts_with("[["));
            let sets = |name: &str| top.clone().any(|line| line.starts_with(name));
            if !sets("backends") && !sets("director_mail_servers") {
                whole.push_str("director_mail_servers = \"10.2.0.11\"\n");
            }
            whole.push_str(block);
            // Proxies need a ring, which docs/guides/ring.md has.
            if (sets("proxies") || sets("director_servers")) && !has("\"ring\"") {
                whole.push_str("\n[[listener]]\ntype = \"ring\"\naddress = \"10.1.0.2:9090\"\n");
            }
            let problems = parse(Path::new("page"), &whole, &Lab, &Sockets::FromSettings).err();
            assert_eq!(problems, None, "{page}:\n{whole}");
            loaded += 1;
        }
    }
    assert!(loaded >= 6, "{loaded}");
}
