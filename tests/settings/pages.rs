//! The settings that the pages show: each block loads as it stands.

use std::fs;
use std::path::{Path, PathBuf};

use homing::settings::{Sockets, parse};

use crate::support::Lab;

fn pages() -> Vec<PathBuf> {
    let mut pages = vec![PathBuf::from("README.md")];
    for directory in ["docs", "docs/protocol"] {
        let files = fs::read_dir(directory).expect("pages").flatten();
        pages.extend(files.map(|file| file.path()));
    }
    pages.retain(|page| page.extension().is_some_and(|ending| ending == "md"));
    pages
}

#[test]
fn blocks_of_settings_load() {
    let mut loaded = 0;
    for page in pages() {
        let text = fs::read_to_string(&page).expect("a page");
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
            // Directors need a ring, which docs/ring.md has.
            if (sets("proxies") || sets("director_servers")) && !has("\"ring\"") {
                whole.push_str("\n[[listener]]\ntype = \"ring\"\naddress = \"10.1.0.2:9090\"\n");
            }
            let problems = parse(Path::new("page"), &whole, &Lab, &Sockets::FromSettings).err();
            assert_eq!(problems, None, "{}:\n{whole}", page.display());
            loaded += 1;
        }
    }
    assert!(loaded >= 6, "{loaded}");
}
