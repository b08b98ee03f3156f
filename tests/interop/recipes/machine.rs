//! A machine with the addresses and paths of the manual, so that recipes run as they stand. No packet leaves it.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;
use std::process::{Command, Output};

use homing_kit::child;
use homing_kit::standalone::{self, Homing};

use homing_kit::e2e::{HOMING, PATIENCE};

/// The IDs of the machine's account `homing`.
const OWN_USER: u32 = 65534;

/// Runs the calling test once more, on such a machine. Returns true there, and false when the test has passed there.
pub fn enter() -> bool {
    if child::is_inside() {
        return true;
    }
    let script = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/interop/recipes/machine.sh"
    );
    let options = "--mount --net --pid --fork --kill-child --mount-proc sh";
    let unshare: Vec<_> = options.split(' ').chain([script]).collect();
    child::pass_in_namespaces(&unshare, &[]);
    false
}

/// Gives the machine all addresses of the manual. Connections to the proxies come from `client`, so `allow` applies.
pub fn add_all_addresses(client: &str) {
    shell(&format!(
        "ip route add local 10.0.0.0/8 dev lo
         ip address add {client}/32 dev lo
         ip route add local 10.1.0.0/24 dev lo src {client}"
    ));
}

/// Runs a script up to its first failure.
pub fn try_shell(script: &str) -> Output {
    Command::new("timeout")
        .arg(PATIENCE.as_secs().to_string())
        .args(["sh", "-ec", script])
        .output()
        .expect("timeout of coreutils")
}

/// Runs a script that must succeed, and returns what it prints.
#[track_caller]
pub fn shell(script: &str) -> String {
    let output = try_shell(script);
    assert!(output.status.success(), "{script}: {output:?}");
    String::from_utf8(output.stdout).expect("text")
}

/// Writes a file that only Homing's user and root may read.
pub fn install(path: &str, text: &str) {
    let directory = Path::new(path).parent().expect("an absolute path");
    fs::create_dir_all(directory).expect("a directory");
    fs::write(path, text).expect("a file");
    chown(path, Some(OWN_USER), Some(OWN_USER)).expect("root may");
    fs::set_permissions(path, Permissions::from_mode(0o600)).expect("chmod");
}

/// Binds the listeners of a block to the first proxy's address. On one machine `*` would take the backends' ports too.
pub fn at_first_proxy(settings: &str) -> String {
    settings.replace("\"*:", "\"10.1.0.2:")
}

/// Starts Homing with these pieces of a configuration file, and an admin listener.
pub fn start_homing(pieces: &[&str]) -> Homing {
    let site = standalone::Site::new();
    let mut settings = "cores = 2\n".to_owned();
    let mut tables = format!(
        "[[listener]]\ntype = \"admin\"\npath = {:?}\n",
        site.path("admin")
    );
    // In TOML a setting behind a table would belong to that table.
    for piece in pieces {
        let first_table = piece.find("[[").unwrap_or(piece.len());
        settings += &piece[..first_table];
        tables += &piece[first_table..];
    }
    fs::write(site.config(), settings + &tables).expect("a configuration file");
    let mut command = site.command();
    // The machine has its own /var/lib.
    command.env_remove("STATE_DIRECTORY");
    Homing::start(site, command)
}

/// Runs an operator's command that must succeed, and returns what it prints.
#[track_caller]
pub fn command(homing: &Homing, words: &str) -> String {
    let admin = homing.site.path("admin");
    shell(&format!("{HOMING} {words} -a {}", admin.display()))
}
