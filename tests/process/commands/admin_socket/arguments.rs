//! What somebody means with a word, a place or a command of options.

use std::process::Command;

use super::{Peer, Stand};
use homing_kit::standalone::homing::PROGRAM;

#[test]
fn a_number_is_a_name_before_it_is_a_hash() {
    let stand = Stand::new();
    let mut client = Peer::login(&stand.0.login());
    client.ask(2, "user=12345|proxy");
    let current = |word: &str| stand.json(&["status", word])[0]["current"].clone();
    // The customer's name, not a hash that nobody has.
    let place = stand.json(&["why", "12345"])[0]["current"].clone();
    assert!(place.is_string());
    assert_eq!(current("12345"), place);
    let hash = stand.json(&["map", "-u", "user1"]).to_string();
    let said = stand.run(&["status", &hash]);
    assert!(
        said.err.contains("this is the user with the hash"),
        "{said:?}"
    );
    assert_eq!(current(&hash), current("user1"));
    stand.0.stop();
}

#[test]
fn the_address_of_a_backend_is_a_backend() {
    let stand = Stand::new();
    stand.ok(&["down", "10.2.0.2"]);
    let rows = stand.json(&["status", "10.2.0.2"]);
    let rows = rows.as_array().expect("a list");
    assert_eq!(rows.len(), 1);
    assert_eq!(rows[0]["address"], "10.2.0.2");
    assert!(stand.ok(&["status", "10.2.0.2"]).contains("vhosts"));
    stand.0.stop();
}

#[test]
fn options_before_the_command_and_a_file_without_an_admin_listener() {
    let stand = Stand::new();
    let site = &stand.0.site;
    let file = site.path("other.toml");
    let run = |words: &[&str]| {
        let output = Command::new(PROGRAM).args(words).output().expect("homing");
        let text = [output.stdout, output.stderr].concat();
        (output.status.code(), String::from_utf8(text).expect("text"))
    };
    let path = file.display().to_string();
    let listener = |kind: &str, socket: &str| {
        let socket = site.path(socket);
        format!("[[listener]]\ntype = \"{kind}\"\npath = {socket:?}\nmode = \"0666\"\n")
    };
    let write = |listeners: String| {
        let base = site.path("nowhere");
        let text =
            format!("director_mail_servers = \"10.2.0.1\"\nbase_dir = {base:?}\n{listeners}");
        std::fs::write(&file, text).expect("a file");
    };
    write(listener("admin", "admin-socket"));
    let (status, said) = run(&["-c", &path, "-v", "status", "user1"]);
    assert!(
        status == Some(0) && said.contains("initial config"),
        "{said}"
    );
    write(listener("login", "elsewhere"));
    let (status, said) = run(&["-c", &path, "status"]);
    assert_eq!(status, Some(75), "{said}");
    assert!(
        said.contains("has no [[listener]] of type \"admin\""),
        "{said}"
    );
    let (_, said) = run(&["check", &path]);
    assert!(said.contains("other.toml"), "{said}");
    stand.0.stop();
}
