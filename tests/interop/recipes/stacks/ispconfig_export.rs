//! The export of the map and the aliases from ISPConfig's table.

use std::fs;
use std::os::unix::fs::symlink;
use std::sync::Arc;

use homing_kit::e2e::HOMING;
use homing_kit::manual::block;
use homing_kit::standalone::Homing;
use homing_mail::name::{Aliases, Rules};

use super::rig::{install_certificate, start_homing};
use crate::interop::recipes::machine;
use crate::interop::rig::customer_names::{
    assert_only_bad_names_are_omitted, customer_names, fits_a_map,
};

/// `email`, `login` and `server_id`.
type Row<'a> = (&'a str, &'a str, u8);

/// Eve has taken Bob's address as her login name. Di's server is no backend.
pub const ROWS: [Row<'_>; 5] = [
    ("ann@example.org", "ann@example.org", 1),
    ("bob@example.net", "web2-bob", 2),
    ("eve@example.org", "Bob@example.net", 1),
    ("cy@example.org", "", 1),
    ("di@example.com", "di", 3),
];

const MYSQL: &str = r#"#!/usr/bin/python3
import json, sqlite3, sys
database = sqlite3.connect(":memory:")
database.execute("CREATE TABLE mail_user (email, login, server_id)")
database.executemany("INSERT INTO mail_user VALUES (?, ?, ?)", json.load(open("/run/rows", "rb")))
for row in database.execute(sys.argv[-1]):
    print(*row, sep="\t")
"#;

/// Gives the machine what a proxy has before the first export.
pub fn prepare() {
    machine::install("/usr/local/sbin/mysql", MYSQL);
    machine::shell("chmod 700 /usr/local/sbin/mysql");
    symlink(HOMING, "/usr/local/sbin/homing").expect("a link");
    machine::install(
        "/etc/homing/homing.toml",
        &block("docs/stacks/ispconfig.md", "toml", "backends"),
    );
    machine::install("/etc/homing/users", "");
    machine::install("/etc/homing/aliases", "");
    install_certificate();
}

/// Exports this table. Returns the script's standard error; as an error if it fails.
pub fn run(rows: &[Row<'_>], proxy: Option<&Homing>) -> Result<String, String> {
    machine::install("/run/rows", &serde_json::to_string(rows).expect("JSON"));
    let admin = proxy.map_or("/run/homing/admin".into(), |proxy| proxy.site.path("admin"));
    let output = machine::try_shell(&format!(
        "export PATH=/usr/local/sbin:$PATH HOMING_ADMIN_SOCKET={}\n{}",
        admin.display(),
        block("docs/stacks/ispconfig.md", "bash", "mail_user")
    ));
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    if output.status.success() {
        Ok(said)
    } else {
        Err(said)
    }
}

fn files() -> [String; 2] {
    ["users", "aliases"]
        .map(|name| fs::read_to_string(format!("/etc/homing/{name}")).expect("a file"))
}

/// Whether Homing reads the line `LOGIN EMAIL` as just that.
fn fits_an_alias_file(login: &str, email: &str) -> bool {
    let is_one_name =
        !login.contains(|sign: char| sign.is_whitespace() || sign == char::REPLACEMENT_CHARACTER);
    let parsed = Aliases::parse(&format!("{login} {email}\n"), &Rules::default());
    is_one_name
        && parsed.is_ok_and(|aliases| {
            let rules = Rules {
                aliases: Arc::new(aliases),
                ..Rules::default()
            };
            *rules.mailbox(login.as_bytes()) == *email.to_ascii_lowercase().as_bytes()
        })
}

#[test]
fn the_export_omits_only_bad_names_and_restores_rejected_files() {
    if !machine::enter() {
        return;
    }
    prepare();
    let names = customer_names();
    let plain = Vec::from_iter((0..names.len()).map(|number| format!("plain{number}@x")));
    let pairs = || {
        names
            .iter()
            .map(String::as_str)
            .zip(plain.iter().map(String::as_str))
    };
    let odd_logins = Vec::from_iter(pairs().map(|(odd, plain)| (plain, odd, 1)));
    let odd_addresses = Vec::from_iter(pairs().map(|(odd, plain)| (odd, plain, 1)));
    let [_, said] = [odd_logins, odd_addresses].map(|rows| {
        let said = run(&rows, None).unwrap();
        let [_, aliases] = files();
        for (email, login, _) in rows {
            let line = format!("{login} {email}");
            let fits = fits_a_map(email) && fits_an_alias_file(login, email);
            let is_listed = aliases.lines().any(|found| found == line);
            // The script judges a login name as it does a name of the map.
            assert!(is_listed == fits || fits && !fits_a_map(login), "{line:?}");
        }
        said
    });
    let before = files();
    assert_only_bad_names_are_omitted(&before[0], "1", &said);

    // The rig starts Homing with a file of its own.
    fs::remove_file("/etc/homing/homing.toml").expect("a file");
    let homing = start_homing(&block("docs/stacks/ispconfig.md", "toml", "backends"));
    let said = run(&ROWS, Some(&homing)).unwrap_err();
    assert_eq!(files(), before);
    let (_, digest) = said.split_once("--confirm ").expect(&said);
    machine::command(&homing, &format!("user-map --confirm {}", &digest[..16]));
    let said = run(&ROWS, Some(&homing)).unwrap();
    assert!(said.starts_with("omitted 'Bob@example.net'"), "{said}");
    assert_eq!(files()[1], "web2-bob bob@example.net\n");
    let home = machine::command(&homing, "user home web2-bob");
    assert!(home.contains("tag 2"), "{home}");
}
