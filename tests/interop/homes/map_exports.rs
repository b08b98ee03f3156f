//! The manual's exports of a user map, from a real PostgreSQL and a real OpenLDAP.

use std::fs;
use std::os::unix::fs::{MetadataExt, chown};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use homing_kit::manual::block;

use crate::interop::rig::customer_names::{assert_only_bad_names_are_omitted, customer_names};
use crate::process::homes::migration::{NEW, OLD, TwoTags};
use crate::process::rig::stage::give;
use homing_kit::standalone::homing::end_with_us;
use homing_kit::standalone::wait_until;

/// Where `tests/setup.sh` has unpacked both.
const SERVERS: &str = "/var/cache/homing/directories";
const SCRIPT: &str = "/usr/local/sbin/export-user-map";
const NOBODY: u32 = 65_534;

/// A server process, which is killed when this is dropped.
struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn program(name: &str) -> Command {
    let mut command = Command::new(format!("{SERVERS}/bin/{name}"));
    command
        .current_dir("/")
        .uid(NOBODY)
        .gid(NOBODY)
        .stdout(Stdio::null());
    end_with_us(&mut command);
    command
}

#[track_caller]
fn succeed(command: &mut Command) {
    let output = command.output().expect("tests/setup.sh has installed it");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

/// Installs the manual's script, and returns `command` with its path.
fn with_script(tier: &TwoTags, command: &str) -> String {
    let script = block("docs/guides/map-exports.md", "python", "BAD_NAME")
        .replace("/etc/homing/users", tier.path("map0").to_str().unwrap());
    let path = tier.path("export-user-map");
    fs::write(&path, script).unwrap();
    command.replace(SCRIPT, &format!("python3 {}", path.display()))
}

/// Exports rows of name and tag. Returns the script's standard error; as an error if it fails.
fn export_rows(tier: &TwoTags, rows: &[(&str, &str)]) -> Result<String, String> {
    let lines = rows
        .iter()
        .map(|(name, tag)| format!("\"{}\",{tag}\n", name.replace('"', "\"\"")));
    fs::write(tier.path("rows"), String::from_iter(lines)).unwrap();
    let command = format!(
        "cd {}; {SCRIPT} csv cat rows 2> said",
        tier.path("").display()
    );
    let result = tier.try_recipe(&with_script(tier, &command), &[]);
    result
        .map(|_| tier.read("said"))
        .map_err(|_| tier.read("said"))
}

/// The export gives ann the new tag and ben the old one. Without its server it leaves the map as it is.
/// The server also has two names that must be omitted, one of which would add a line for everybody.
fn check_export(tier: &TwoTags, command: &str, environment: &[(&str, String)], server: Server) {
    let script = &with_script(tier, command);
    chown(tier.path("map0"), None, Some(NOBODY)).unwrap();
    tier.expect(&["user", "home", "--init"], 0, "");
    tier.expect(&["user", "home", "cleo@x", "new"], 0, "");
    wait_until("the export succeeds", || {
        tier.try_recipe(script, environment).is_ok()
    });
    let said = tier
        .try_recipe(&format!("exec 2>&1\n{script}"), environment)
        .unwrap();
    for name in ["*@x", r"* new\neve@x"] {
        assert!(said.contains(&format!("omitted '{name}'")), "{said}");
    }
    let map = tier.read("map0");
    fs::write(tier.path("map1"), &map).unwrap();
    give(&tier.proxies[1], &["user-map", "--reload"]);
    assert_eq!(
        ["ann@x", "ben@x", "cleo@x"].map(|user| tier.home(user)),
        [Some(NEW), Some(OLD), Some(NEW)]
    );
    assert!(map.contains("require home records"), "{map}");
    assert_eq!(fs::metadata(tier.path("map0")).unwrap().gid(), NOBODY);
    drop(server);
    assert!(tier.try_recipe(script, environment).is_err());
    assert_eq!(tier.read("map0"), map);
}

#[test]
fn the_export_from_postgresql_works() {
    let tier = TwoTags::start();
    let (data, sockets) = (tier.path("data"), tier.path(""));
    succeed(
        program("initdb")
            .args(["--no-sync", "--no-locale", "-A", "trust", "-U", "mail"])
            .arg(&data),
    );
    let mut postgres = program("postgres");
    postgres
        .arg("-D")
        .arg(&data)
        .arg("-k")
        .arg(&sockets)
        .args(["-h", "", "-F"]);
    let server = Server(postgres.stderr(Stdio::null()).spawn().unwrap());
    let environment = [
        ("PGHOST", sockets.display().to_string()),
        ("PGUSER", "mail".to_owned()),
    ];
    wait_until("the server has started", || {
        tier.try_recipe("psql -d postgres -c 'CREATE DATABASE mail'", &environment)
            .is_ok()
    });
    let table = "CREATE TABLE mailboxes (email text, home text); \
                 INSERT INTO mailboxes VALUES ('Ann@x', 'new'), ('ben@x', 'old'), ('cleo@x', 'old'), \
                 ('*@x', 'new'), ('* new\neve@x', 'new')";
    tier.try_recipe(&format!("psql -d mail -c \"{table}\""), &environment)
        .unwrap();
    check_export(
        &tier,
        &block("docs/guides/map-exports.md", "bash", "psql"),
        &environment,
        server,
    );
}

#[test]
fn the_export_from_openldap_works() {
    let tier = TwoTags::start();
    let root = tier.path("").display().to_string();
    let schemas = ["core", "cosine", "inetorgperson", "misc"];
    let schemas = schemas.map(|name| format!("include {SERVERS}/etc/ldap/schema/{name}.schema\n"));
    let database = format!(
        "modulepath {SERVERS}/usr/lib/ldap\nmoduleload back_mdb.so\ndatabase mdb\nsuffix dc=example,dc=org\ndirectory {root}\n"
    );
    fs::write(tier.path("slapd.conf"), schemas.concat() + &database).unwrap();
    let mut entries = "dn: dc=example,dc=org\nobjectClass: domain\ndc: example\n\n".to_owned();
    for (user, home) in [("ann", "new"), ("ben", "old"), ("cleo", "old")] {
        entries += &format!(
            "dn: uid={user},dc=example,dc=org\nobjectClass: inetOrgPerson\nobjectClass: inetLocalMailRecipient\n\
             uid: {user}\ncn: {user}\nsn: {user}\nmailHost: {home}\nmail: {user}@x\nmail: {user}@y\n\n"
        );
    }
    // Two more values for the last entry. The second is "* new\neve@x".
    entries.pop();
    entries += "mail: *@x\nmail:: KiBuZXcKZXZlQHg=\n";
    fs::write(tier.path("entries"), entries).unwrap();
    let config = tier.path("slapd.conf");
    succeed(
        program("slapd")
            .args(["-T", "add", "-f"])
            .arg(&config)
            .arg("-l")
            .arg(tier.path("entries")),
    );
    let address = format!("ldapi://{}ldapi", root.replace('/', "%2F"));
    let mut slapd = program("slapd");
    slapd.args(["-d", "0", "-h", &address, "-f"]).arg(&config);
    let server = Server(slapd.spawn().unwrap());
    let script = block("docs/guides/map-exports.md", "bash", "ldapsearch")
        .replace("ldaps://ldap.example.org", &address);
    check_export(&tier, &script, &[], server);
    assert_eq!(tier.home("ann@y"), Some(NEW));
}

#[test]
fn an_export_omits_only_bad_names_and_restores_a_rejected_map() {
    let tier = TwoTags::start();
    tier.expect(&["user", "home", "--init"], 0, "");
    let names = customer_names();
    let mut rows = Vec::from_iter(names.iter().map(|name| (name.as_str(), "old")));
    let said = export_rows(&tier, &rows).unwrap();
    let map = tier.read("map0");
    assert_only_bad_names_are_omitted(&map, "old", &said);

    rows.push(("dan@x", "typo"));
    let said = export_rows(&tier, &rows).unwrap_err();
    assert!(said.contains("no backend has the tag 'typo'"), "{said}");
    assert_eq!(tier.read("map0"), map);

    let rivals = [
        ("ann+shop@x", "new"),
        ("ann@x", "old"),
        ("ben+shop@x", "new"),
        ("Cleo@bücher.example", "old"),
        ("cleo@xn--bcher-kva.example", "new"),
    ];
    let said = export_rows(&tier, &rivals).unwrap_err();
    assert_eq!(tier.read("map0"), map);
    let (_, digest) = said.split_once("--confirm ").expect(&said);
    tier.expect(&["user-map", "--confirm", &digest[..16]], 0, "");
    let said = export_rows(&tier, &rivals).unwrap();
    assert_eq!(said.matches("has another tag").count(), 3, "{said}");
    assert_eq!(
        tier.read("map0"),
        "ann@x old\nben+shop@x new\nrequire home records\n"
    );
}
