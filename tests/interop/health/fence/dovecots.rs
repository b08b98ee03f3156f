//! A real backend fails. The log of its successor shows when users arrive there.

use crate::interop::recipes::fence_script;
use std::fs::{self, Permissions};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::thread::sleep;
use std::time::Duration;

use homing_kit::manual::block;
use homing_kit::standalone::peer::host;
use homing_kit::standalone::{EchoAuth, Peer};

use super::{Commands, PROXIES, SUCCESSOR, VICTIM};
use super::{
    command_path, wait_all_votes, wait_reason, with_fence_commands, work_dir, write_program,
};
use crate::interop::health::backends::{PORTS, dovecot, freeze};
use crate::interop::health::checks::change_password;
use crate::interop::health::rig::{Checker, proxies, quick};
use homing_kit::e2e::{Dovecot, PATIENCE, Site, Version, backend_address, wait_until};
use homing_kit::tier::{Builder, Tier};

/// A user that the hash ring places at the successor, but who lives at the victim.
struct Resident {
    name: String,
    /// A session through the first proxy.
    session: Client,
}

struct Client(BufReader<TcpStream>);

impl Client {
    fn send(&mut self, lines: &str) {
        self.0.get_mut().write_all(lines.as_bytes()).unwrap();
    }

    /// The first line that begins with `start`.
    #[track_caller]
    fn reply(&mut self, start: &str) -> String {
        let mut lines = (&mut self.0).lines().map(Result::unwrap);
        lines.find(|line| line.starts_with(start)).expect("a reply")
    }
}

/// Mail proxies with fence commands, before a victim and a successor of these versions.
fn fenced(versions: [Version; 2]) -> Builder<Dovecot> {
    const ALLOW: &str = "allow = [\"127.0.0.0/8\"]";
    let builder = proxies().backends(2, |site, number| {
        dovecot(site, number, versions[number], "")
    });
    with_fence_commands(builder)
        .set("imap_backend_port", &PORTS.imap.to_string())
        .set("lmtp_backend_port", &PORTS.lmtp.to_string())
        .set_file("doveadm_password_file", "doveadm-password", "unused\n")
        .listener("imap", PORTS.imap, ALLOW)
        .listener("lmtp", PORTS.lmtp, ALLOW)
        .listener("doveadm", PORTS.doveadm, ALLOW)
        .append(&quick())
}

fn connect(tier: &Tier<Dovecot>, proxy: usize, port: u16) -> Client {
    let stream = TcpStream::connect((tier.proxy_ip(proxy), port)).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let mut client = Client(BufReader::new(stream));
    client.reply("");
    client
}

/// Does not wait for the reply.
fn begin_login(tier: &Tier<Dovecot>, proxy: usize, user: &str) -> Client {
    let mut client = connect(tier, proxy, PORTS.imap);
    client.send(&format!("a LOGIN {user} {}\r\n", tier.site.password));
    client
}

#[track_caller]
fn log_in(tier: &Tier<Dovecot>, proxy: usize, user: &str) -> Client {
    let mut client = begin_login(tier, proxy, user);
    let reply = client.reply("a ");
    assert!(reply.starts_with("a OK"), "{reply}");
    client
}

fn resident(tier: &Tier<Dovecot>) -> Resident {
    let successor = tier.backend(SUCCESSOR);
    let is_hashed_there =
        |name: &String| tier.json(0, &["status", name])[0]["hashed"] == *successor;
    let mut names = (0..100).map(|number| format!("user{number}x"));
    let name = names.find(is_hashed_there).expect("such a user");
    tier.answer(0, &["move", &name, &tier.backend(VICTIM)]);
    let mut session = log_in(tier, PROXIES[0], &name);
    session.send("b SELECT INBOX\r\n");
    assert!(session.reply("b ").starts_with("b OK"));
    Resident { name, session }
}

#[track_caller]
fn assert_not_at_successor(tier: &Tier<Dovecot>, user: &str) {
    let log = tier.backends[SUCCESSOR].log_text();
    assert!(!log.contains(user), "{log}");
    assert!(tier.proxies.iter().all(|proxy| proxy.down().is_empty()));
}

#[track_caller]
fn wait_at_successor(tier: &Tier<Dovecot>, user: &str) {
    let victim = tier.backend_ip(VICTIM);
    wait_until("the users have left", PATIENCE, || {
        tier.proxies
            .iter()
            .all(|proxy| proxy.hosts()[&victim].2 == 0)
    });
    log_in(tier, PROXIES[2], user);
    wait_until("the successor has the login", PATIENCE, || {
        tier.backends[SUCCESSOR]
            .log_text()
            .contains(&format!("user=<{user}>"))
    });
}

/// Logins, deliveries and doveadm fail temporarily at this proxy.
#[track_caller]
fn assert_temporary_failures(tier: &Tier<Dovecot>, proxy: usize, user: &str) {
    let mut client = begin_login(tier, proxy, user);
    let mut mta = connect(tier, proxy, PORTS.lmtp);
    mta.send(&format!(
        "LHLO mta.example\r\nMAIL FROM:<>\r\nRCPT TO:<{user}>\r\n"
    ));
    let server = format!("{}:{}", tier.proxy_ip(proxy), PORTS.doveadm);
    let words = ["mailbox", "list", "-S", &server, "-u", user];
    let (said, status) = tier.backends[SUCCESSOR].doveadm(&words);
    assert_eq!(status, Some(75), "EX_TEMPFAIL: {said}");
    let login = client.reply("a ");
    assert!(login.starts_with("a NO [UNAVAILABLE]"), "{login}");
    mta.reply("250 2.1.0");
    let delivery = mta.reply("");
    assert!(delivery.starts_with("451"), "{delivery}");
}

/// Installs the script of docs/guides/nfs.md at all proxies. Its `ipmitool` notes its arguments in the file `ipmi`, and
/// shows the state in the file `power`.
fn install_manuals_script(site: &Site) {
    let script = block("docs/guides/nfs.md", "bash", "fence_ipmilan");
    let victim = backend_address(site, VICTIM).to_string();
    let work = work_dir(site);
    let dir = work.display();
    let script = script.replace("10.2.0.11", &victim);
    let script = script.replace("/etc/homing/fence", &dir.to_string());
    let own = format!("ipmitool_path={dir}/ipmitool\npower_wait=0\npower_timeout=50\n");
    fs::write(
        work.join(victim),
        fence_script::options("fence_ipmilan") + &own,
    )
    .unwrap();
    for proxy in PROXIES {
        write_program(&command_path(site, proxy), &format!("#!/bin/sh\n{script}"));
    }
    let ipmitool = format!(
        "#!/bin/sh\necho \"$*\" >>{dir}/ipmi\n\
         case $* in *status) echo \"Chassis Power is $(cat {dir}/power)\" ;; esac\n"
    );
    write_program(&work.join("ipmitool"), &ipmitool);
    fs::write(work.join("power"), "on").unwrap();
}

#[test]
fn no_user_of_a_frozen_backend_reaches_the_successor_before_the_power_is_off() {
    let builder = fenced([Version::V24, Version::V23]);
    install_manuals_script(builder.site());
    let work = work_dir(builder.site());
    let mut tier = builder.start();
    wait_all_votes(&tier);
    let resident = resident(&tier);
    freeze(&tier.backends[VICTIM], true);
    wait_reason(&tier, "not fenced: the fence command runs at");
    let _waiting = PROXIES.map(|proxy| begin_login(&tier, proxy, &resident.name));
    let ipmi = || fs::read_to_string(work.join("ipmi")).unwrap_or_default();
    // The agent asks once a second. Without it the users would have moved by now.
    wait_until("the script has asked again and again", PATIENCE, || {
        ipmi().matches("power status").count() >= 5
    });
    assert_eq!(ipmi().matches("power off").count(), 1);
    assert_not_at_successor(&tier, &resident.name);
    tier.backends[VICTIM].kill();
    fs::write(work.join("power"), "off").unwrap();
    wait_at_successor(&tier, &resident.name);
    assert_eq!(ipmi().matches("power on").count(), 1);
    wait_reason(&tier, "down by health, and fenced: ");
}

#[test]
fn users_fail_temporarily_and_do_not_expire_until_an_operator_overrules() {
    const EXPIRE: Duration = Duration::from_secs(10);
    let builder = fenced([Version::V23, Version::V24])
        .set(
            "director_user_expire",
            &format!("\"{} s\"", EXPIRE.as_secs()),
        )
        // Leases need a longer expiry.
        .set("director_fencing", "false")
        .set("mail_backend_wait", "0");
    let commands = Commands::install(builder.site());
    commands.answer("echo the controller does not answer\nexit 3\n");
    let mut tier = builder.start();
    wait_all_votes(&tier);
    let victim = tier.backend_ip(VICTIM);
    let Resident { name, session } = resident(&tier);
    freeze(&tier.backends[VICTIM], true);
    let reason = "exit status: 3: the controller does not answer";
    wait_reason(&tier, reason);
    for proxy in PROXIES {
        assert!(
            tier.answer(proxy, &["backend", "health", "--wide"])
                .contains(reason)
        );
        let (code, _, status) = tier.run(proxy, &["status"]);
        assert!(code == 0 && status.contains(reason), "{code}: {status}");
        assert!(status.contains(&format!("homing backend health overrule {victim}")));
    }
    tier.backends[VICTIM].kill();
    drop(session);
    sleep(EXPIRE + Duration::from_secs(1));
    assert_temporary_failures(&tier, PROXIES[1], &name);
    // A login process of Dovecot is sent to the failed backend too.
    let auth = tier.proxies[2].site.path("auth-login");
    EchoAuth::spawn(&auth, false);
    fs::set_permissions(&auth, Permissions::from_mode(0o666)).unwrap();
    let mut login_process = Peer::login(&tier.proxies[2].login());
    let reply = login_process.ask(1, &format!("user={name}|proxy"));
    assert_eq!(host(&reply), Some(&*victim.to_string()), "{reply}");
    assert_not_at_successor(&tier, &name);
    assert_ne!(commands.wait_run(1).proxy, commands.wait_run(2).proxy);

    tier.answer(2, &["backend", "health", "overrule", &victim.to_string()]);
    wait_at_successor(&tier, &name);
}

#[test]
fn a_backend_that_rejects_the_check_and_its_users_pages_and_is_not_fenced() {
    let builder = fenced([Version::V23, Version::V24]);
    let password = builder.site().path().join("password");
    fs::write(&password, format!("{}\n", builder.site().password)).unwrap();
    let commands = Commands::install(builder.site());
    let check = format!(
        "[[health_check]]\nname = 'login'\nprotocol = 'imap'\nport = {}\ninterval = '5 s'\ntimeout = '5 s'\n\
         user = 'probe'\npassword_file = {password:?}\n",
        PORTS.imap
    );
    let mut tier = builder.append(&check).start();
    wait_all_votes(&tier);
    let users = ["ann", "ben", "cat"];
    for (proxy, user) in users.into_iter().enumerate() {
        tier.answer(0, &["move", user, &tier.backend(VICTIM)]);
        log_in(&tier, proxy, user);
    }

    change_password(&tier.site, &mut tier.backends[VICTIM]);
    for proxy in &tier.proxies {
        proxy.wait_said("a rejection causes no failover");
    }
    tier.wait_status("will neither return to service");

    // No proxy sees more than one of them.
    for (proxy, user) in users.into_iter().enumerate() {
        assert!(
            begin_login(&tier, proxy, user)
                .reply("a ")
                .starts_with("a NO")
        );
    }
    wait_until("the status pages", PATIENCE, || {
        tier.run(0, &["status", "--check"]).0 == 2
    });
    // 1.3.0 ran the command after three more probes.
    sleep(Duration::from_secs(18));
    wait_reason(&tier, "in service");
    assert!(commands.runs().is_empty());
}
