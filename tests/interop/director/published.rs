//! What users are told to write into Dovecot's configuration: taken out of the pages as it stands, and run.

use std::fs;
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;

use homing_kit::e2e::service::NO_DEFAULT_STATE;
use homing_kit::manual::{self, block, blocks, dovecot_block};

use crate::interop::director::everyday::everything_reaches_one_backend;
use crate::interop::importing::write_settings;
use crate::interop::login::mail_proxy;
use homing_kit::e2e::DirectorPlacement::SystemdLike;
use homing_kit::e2e::published;
use homing_kit::e2e::{
    BACKENDS, Case, Client, DirectorTier, DirectorTierSpec, Dovecot, HOMING, PATIENCE, Site, User,
    Version, wait_until,
};
use homing_kit::standalone::homing::PLAIN_RING;

const DIRECTOR: &str = include_str!("../../../docs/appendix/director.md");
const LOGIN: &str = include_str!("../../../docs/protocol/login.md");

/// Homing serves IMAP itself too.
const OWN_IMAP: &str =
    "imap_backend_port = 10143\n\n[[listener]]\ntype = \"imap\"\naddress = \"@ADDRESS@:1143\"\n";

/// What users are told to write is all that the proxy knows of its director: for 2.4 the page's block, for 2.3 the
/// published file. Then Homing is a service of that proxy.
fn included(case: Case) {
    let users = ["ann", "ben"].map(User::proxied).to_vec();
    let mut tier = DirectorTier::start(&DirectorTierSpec {
        published: true,
        director_settings: OWN_IMAP,
        ..DirectorTierSpec::new(case.homing(SystemdLike), users)
    });
    everything_reaches_one_backend(&tier, "ann");
    everything_reaches_one_backend(&tier, "ben");
    a_move_ends_the_session(&tier, |words| tier.order_director(words));
    commands_name_the_backend(&tier);
    commands_empty_a_backend(&tier);
    imap_goes_over(&mut tier);
    let socket = become_a_service(&mut tier);
    everything_reaches_one_backend(&tier, "ann");
    everything_reaches_one_backend(&tier, "ben");
    a_move_ends_the_session(&tier, |words| homing(words, "-a", &socket));
    let words = ["status", "ann", "--json"];
    is_where_homing_says(&tier, &homing(&words, "-a", &socket).0);
}

/// Runs a command; what it says, and its exit status.
fn homing(words: &[&str], option: &str, file: &Path) -> (String, Option<i32>) {
    let mut command = Command::new(HOMING);
    let output = command.args(words).arg(option).arg(file).output();
    let output = output.expect("homing");
    let texts = [output.stdout, output.stderr].concat();
    let said = String::from_utf8_lossy(&texts).into_owned();
    (said, output.status.code())
}

/// Ann lands at the backend that `homing status ann --json` has named.
fn is_where_homing_says(tier: &DirectorTier, said: &str) {
    let rows: serde_json::Value = serde_json::from_str(said).expect(said);
    let named = rows[0]["current"].as_str().expect(said);
    let home = tier.visit(&mut Client::new(), "imap", "ann");
    assert_eq!(home, BACKENDS[tier.backend_number(named)], "{said}");
}

/// The commands of one program in the sentences of a section.
fn commands(page: &str, heading: &str, program: &str) -> Vec<String> {
    let (_, section) = page.split_once(heading).expect("a heading");
    let section = section.split("\n## ").next().expect("a section");
    let sentences: String = section.split("```").step_by(2).collect();
    let spans = sentences.split('`').skip(1).step_by(2);
    let commands = spans.flat_map(|span| span.split(" && "));
    commands
        .filter_map(|command| command.strip_prefix(program)?.strip_prefix(' '))
        .map(|words| words.replace("USER", "ann"))
        .collect()
}

/// Ann has been moved, so that her backend is not the one of her hash.
fn commands_name_the_backend(tier: &DirectorTier) {
    let home = tier.visit(&mut Client::new(), "imap", "ann");
    let number = BACKENDS.iter().position(|name| *name == home);
    let address = tier.backend(number.expect("a backend"));
    let settings = tier.director.settings();
    let mut told = commands(DIRECTOR, "\n## In front of Dovecot 2.4\n", "homing");
    // The rig has its own configuration file. tests/interop/cli/pages runs the command that writes one.
    told.retain(|command| !command.starts_with("config example "));
    for command in &told {
        let words: Vec<_> = command.split(' ').collect();
        let (said, status) = homing(&words, "-c", &settings);
        assert_eq!(status, Some(0), "{command}: {said}");
        assert!(words[0] != "status" || said.contains(&address), "{said}");
    }
    assert!(told.contains(&"status ann".to_owned()), "{told:?}");
    let words = ["status", "ann", "--json"];
    is_where_homing_says(tier, &homing(&words, "-c", &settings).0);

    let told = commands(LOGIN, "\n## doveadm\n", "doveadm");
    let of_ann: Vec<_> = told.iter().filter(|it| it.ends_with(" ann")).collect();
    assert_eq!(of_ann.len(), 2, "{told:?}");
    for command in of_ann {
        let command = command.replace("<base_dir>", &tier.proxy.base().display().to_string());
        let words: Vec<_> = command.split(' ').collect();
        let (said, status) = tier.proxy.doveadm(&words);
        assert_eq!(status, Some(0), "{command}: {said}");
        // A folder has the name of its backend.
        let is_there = said.contains(&address) || said.contains(&format!("at-{home}"));
        assert!(is_there, "{command}: {said}, not {home}");
    }
}

/// The commands of docs/appendix/director.md with Ann's backend in the place of theirs. Her session ends. The next one
/// is elsewhere.
fn commands_empty_a_backend(tier: &DirectorTier) {
    let mut client = Client::new();
    let home = crate::interop::director::kicks::idle(tier, &mut client, "ann");
    let address = tier.backend(crate::interop::director::kicks::number(&home));
    let page = blocks(DIRECTOR);
    let block = page
        .iter()
        .find(|(_, block)| block.contains("homing flush 10.2.0.11"));
    let lines = block.expect("a block").1.replace("10.2.0.11", &address);
    // The shell would go on behind a failure in front of &&.
    let lines = lines.replace("alice", "ann").replace(" && ", "\n");
    let settings = tier.director.settings();
    let homing = format!("homing() {{ {HOMING} \"$@\" -c {}; }}", settings.display());
    let output = Command::new("sh")
        .args(["-exc", &format!("{homing}\n{lines}")])
        .current_dir(tier.site.path())
        .output()
        .expect("sh");
    assert!(output.status.success(), "{output:?}");
    expect_end(&mut client);
    assert_ne!(tier.visit(&mut Client::new(), "imap", "ann"), home);
}

/// By the block of docs/migrate/dovecot-proxy.md for Dovecot of either version. POP3 stays with Dovecot.
fn imap_goes_over(tier: &mut DirectorTier) {
    let mut client = Client::new();
    let home = tier.visit(&mut client, "imap", "ann");
    let block = block(
        "docs/migrate/dovecot-proxy.md",
        "dovecot-2.3",
        "service imap-login",
    );
    let file = tier.proxy.config();
    let before = fs::read_to_string(&file).expect("a configuration");
    let text = format!("{before}\n{block}\n");
    fs::write(&file, text).expect("a configuration");
    tier.proxy.restart();
    let order = tier.order("imap.visit", "ann");
    let host = order["host"].as_str().expect("a host");
    let dovecots = format!("{host}:{}", order["port"]);
    wait_until("Dovecot gives up IMAP", PATIENCE, || {
        TcpStream::connect(&dovecots).is_err()
    });
    let visited = mail_proxy::visit(tier, &mut client, "imap.visit", 1143, "ann");
    assert_eq!(visited, home);
    assert_eq!(tier.visit(&mut client, "pop3", "ann"), home);
    fs::write(&file, before).expect("a configuration");
}

fn a_move_ends_the_session(tier: &DirectorTier, order: impl Fn(&[&str]) -> (String, Option<i32>)) {
    let mut client = Client::new();
    let home = crate::interop::director::kicks::idle(tier, &mut client, "ann");
    let other = (crate::interop::director::kicks::number(&home) + 1) % 3;
    let (said, status) = order(&["move", "ann", &tier.backend(other)]);
    assert_eq!(status, Some(0), "{said}");
    expect_end(&mut client);
}

/// Ann's session ends.
fn expect_end(client: &mut Client) {
    let order =
        serde_json::json!({"do": "imap.wait_end", "session": "ann", "seconds": PATIENCE.as_secs()});
    assert_eq!(client.ask(&order)["ok"], true);
}

/// The proxy's master starts Homing, by the block of docs/appendix/dovecot-service.md. Returns the admin socket.
fn become_a_service(tier: &mut DirectorTier) -> PathBuf {
    tier.director.stop();
    tier.proxy.stop();
    let base = tier.proxy.base();
    // Where the old director's sockets were, the master makes one.
    fs::remove_dir_all(base.join("login/director")).expect("the keeper's directory");
    let version = tier.proxy.version();
    let settings = tier.site.path().join("service.toml");
    let backends = [0, 1, 2].map(|number| tier.backend(number));
    let text = format!(
        "{PLAIN_RING}director_mail_servers = \"{}\"\n",
        backends.join(" ")
    );
    fs::write(&settings, text).expect("settings");
    let block = dovecot_block("docs/appendix/dovecot-service.md", version, "homing");
    let block = here(&block, &tier.proxy, &settings, tier.site.address(31));
    // The published file of 2.3 has switched this socket of Dovecot's own director off.
    let admin = "service director {\n  unix_listener director-admin {\n    mode = 0600\n  }\n}\n";
    let file = tier.proxy.config();
    let text = fs::read_to_string(&file).expect("a configuration");
    let text = format!("{text}\n{block}\n{admin}");
    let text = match version {
        Version::V23 => text,
        Version::V24 => with_the_listener_of_kicks(&text),
    };
    fs::write(&file, text).expect("a configuration");
    tier.proxy.run();
    base.join("director-admin")
}

/// The block of docs/protocol/kicks.md in the place of the same service in the published file.
fn with_the_listener_of_kicks(text: &str) -> String {
    let file = published::file(Version::V24);
    let from = file.find("service imap-login {").expect("the service");
    let length = file[from..].find("\n}").expect("its end") + "\n}".len();
    let own = &file[from..from + length];
    assert!(text.contains(own), "{text}");
    let block = block(
        "docs/protocol/kicks.md",
        "dovecot-2.4",
        "service imap-login",
    );
    text.replace(own, &block)
}

#[test]
fn the_file_to_include_is_enough_23() {
    included(crate::interop::rig::cases::ALL_23);
}

#[test]
fn the_file_to_include_is_enough_24() {
    included(crate::interop::rig::cases::ALL_24);
}

/// A block with the paths and the address of a test.
fn here(block: &str, dovecot: &Dovecot, settings: &Path, address: Ipv4Addr) -> String {
    let version = dovecot.version();
    let service = format!(
        "{NO_DEFAULT_STATE} {} dovecot-service --config {}",
        dovecot.homing(),
        settings.display()
    );
    let block = published::with_file(block, version)
        .replace(
            "/usr/bin/homing dovecot-service --config /etc/homing/homing.toml",
            &service,
        )
        .replace("/usr/bin/homing dovecot-service\n", &format!("{service}\n"))
        .replace("10.1.0.2", &address.to_string())
        // The page says which limits of the unit it needs.
        .replace("client_limit = 20000", "client_limit = 2000");
    let published = block.replace(NO_DEFAULT_STATE, "");
    assert!(!published.contains("/usr/"), "{block}");
    block
}

/// Starts a Dovecot 2.3 with a block behind a few settings that every Dovecot needs.
fn run(block: &str) {
    let site = Site::new();
    let (address, settings) = (site.address(21), site.path().join("homing.toml"));
    let text = format!("director_mail_servers = \"{}\"\n", site.address(1));
    fs::write(&settings, text).expect("settings");
    let mut dovecot = Dovecot::start(&site, "page", Version::V23, |dovecot| {
        let block = here(block, dovecot, &settings, address);
        let (base, log) = (dovecot.base(), dovecot.log());
        format!(
            "base_dir = {base}\nstate_dir = {base}/state\nlog_path = {log}\nlisten = {address}\nprotocols = imap pop3 \
             lmtp sieve submission\nssl = no\nservice imap-login {{\n  inet_listener imap {{\n    port = 10143\n  }}\n}}\n{block}",
            base = base.display(),
            log = log.display(),
        )
    });
    dovecot.stop();
    let log = dovecot.log_text();
    let wrong = log
        .lines()
        .find(|line| line.contains("Fatal: ") || line.contains("Panic: "));
    assert_eq!(wrong, None, "{block}");
}

/// Users log in through these blocks only in `make package-test` and `make test-nfs`.
#[test]
fn dovecot_23_starts_with_the_blocks_of_the_long_tests() {
    run(&block("docs/appendix/director.md", "dovecot-2.3", "passdb"));
    run(&block("docs/guides/nfs.md", "dovecot-2.3", "mmap_disable"));
}

/// Dovecot refuses a block on one line: nothing may follow `{`.
#[test]
fn no_block_of_dovecots_configuration_is_one_line() {
    let mut files = manual::pages();
    files.extend(["dist/homing.toml", "dist/director.toml"].map(str::to_owned));
    let kinds = [
        "service",
        "protocol",
        "unix_listener",
        "inet_listener",
        "passdb",
        "userdb",
    ];
    for file in files {
        for line in manual::read(&file).lines() {
            let is_more = |end: &usize| !line[end + 3..].trim_start().starts_with('#');
            let ends = line.match_indices(" { ").map(|(end, _)| end);
            let mut blocks = ends.filter(is_more).map(|end| &line[..end]);
            let wrong = blocks.find(|before| {
                let words = before.rsplit([' ', '`']).take(2);
                words.into_iter().any(|word| kinds.contains(&word))
            });
            assert_eq!(wrong, None, "{file}: {line}");
        }
    }
}

/// As the appendix has it: from Dovecot's director on a running proxy to Homing in its place.
#[test]
fn a_block_puts_homing_in_the_place_of_dovecots_director() {
    let users = ["ann", "ben", "cat"].map(User::proxied);
    let mut tier = DirectorTier::start(&DirectorTierSpec::new(
        crate::interop::rig::cases::ALL_23.built_in(),
        users.to_vec(),
    ));
    let mut client = Client::new();
    let mut homes = |tier: &DirectorTier| {
        users
            .each_ref()
            .map(|user| tier.visit(&mut client, "imap", &user.name))
    };
    let before = homes(&tier);
    let file = tier.proxy.config();
    let output = Command::new(HOMING)
        .args(["config", "import", "--dovecot-service"])
        .arg(&file)
        .output()
        .expect("homing");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{said}");
    let settings = write_settings(&tier.site, &String::from_utf8_lossy(&output.stdout));
    let block = block(
        "docs/appendix/director.md",
        "dovecot-2.3",
        "service director",
    );
    let service = format!("{HOMING} dovecot-service --config {}", settings.display());
    let line = block.replace("/usr/bin/homing dovecot-service", &service);
    assert!(line.contains(&service), "{block}");
    let text = fs::read_to_string(&file).expect("a configuration");
    fs::write(&file, format!("{text}\n{line}\n")).expect("a configuration");
    tier.proxy.restart();
    assert_eq!(homes(&tier), before);
    assert_eq!(tier.proxy.service_pids("homing").len(), 1);
    // Made by Homing, which Dovecot's master starts as root.
    assert!(tier.site.path().join("kept").is_dir());
    for user in &users {
        everything_reaches_one_backend(&tier, &user.name);
    }
}
