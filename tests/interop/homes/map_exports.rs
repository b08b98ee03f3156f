//! The manual's exports of a user map, from a real PostgreSQL and a real OpenLDAP.

use std::fs;
use std::os::unix::fs::{MetadataExt, chown};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use homing_kit::manual::block;

use crate::process::homes::migration::{NEW, OLD, TwoTags};
use crate::process::rig::stage::give;
use homing_kit::standalone::homing::end_with_us;
use homing_kit::standalone::wait_until;

/// Where `tests/setup.sh` has unpacked both.
const SERVERS: &str = "/var/cache/homing/directories";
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

/// The export gives ann the new tag and ben the old one. Without its server it leaves the map as it is.
fn check_export(tier: &TwoTags, script: &str, environment: &[(&str, String)], server: Server) {
    chown(tier.path("map0"), None, Some(NOBODY)).unwrap();
    tier.expect(&["user", "home", "--init"], 0, "");
    tier.expect(&["user", "home", "cleo@x", "new"], 0, "");
    wait_until("the export succeeds", || {
        tier.try_recipe(script, environment).is_ok()
    });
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
                 INSERT INTO mailboxes VALUES ('Ann@x', 'new'), ('ben@x', 'old'), ('cleo@x', 'old')";
    tier.try_recipe(&format!("psql -d mail -c \"{table}\""), &environment)
        .unwrap();
    check_export(
        &tier,
        &block("docs/guides/local-disks.md", "bash", "psql"),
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
    let script = block("docs/guides/local-disks.md", "bash", "ldapsearch")
        .replace("ldaps://ldap.example.org", &address);
    check_export(&tier, &script, &[], server);
    assert_eq!(tier.home("ann@y"), Some(NEW));
}
