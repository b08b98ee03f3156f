//! Real doveadm of 2.3 and 2.4 at Homing's doveadm listener, before real backends of both versions.

use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::process::{Command, Stdio};

use homing_kit::base64::base64;
use nix::sys::signal::Signal;

use crate::interop::rig::mixed_backends::{
    DOVEADM_PORT, MixedBackends, OTHERS, RESIDENTS, VERSIONS, mail_dir, start_dovecot,
};
use crate::interop::rig::plain_client::PlainClient;
use homing_kit::e2e::{Dovecot, HOMING, PATIENCE, Version, wait_until};

/// The address of the Dovecot whose doveadm is the client.
const CLIENT: u8 = 21;

/// A Dovecot's doveadm, with `-S` for Homing.
struct Doveadm {
    dovecot: Dovecot,
    server: String,
}

impl Doveadm {
    fn run(&self, command: &str, arguments: &[&str]) -> (String, Option<i32>) {
        let words = ["-f", "tab"].into_iter().chain(command.split(' '));
        let words: Vec<_> = words.chain(["-S", &self.server]).collect();
        self.dovecot.doveadm(&[&words, arguments].concat())
    }

    /// What a command prints that succeeds.
    #[track_caller]
    fn ok(&self, command: &str, arguments: &[&str]) -> String {
        let (said, status) = self.run(command, arguments);
        assert_eq!(status, Some(0), "{command} {arguments:?}: {said}");
        said
    }

    #[track_caller]
    fn assert_messages(&self, user: &str, count: usize) {
        let said = self.ok("mailbox status", &["-u", user, "messages", "INBOX"]);
        assert_eq!(said, format!("mailbox\tmessages\nINBOX\t{count}\n"));
    }
}

/// A script's connection, without frames. `None`: the password is refused.
fn log_in(server: SocketAddr, password: &str) -> Option<PlainClient> {
    let mut client = PlainClient::connect_with(server, "VERSION\tdoveadm-server\t1\t0\n");
    let plain = base64(format!("\0doveadm\0{password}").as_bytes());
    (client.ask(&format!("PLAIN\t{plain}\n"), "") == "+\n").then_some(client)
}

/// Sends `text` with `|` for TAB; the values of the answer, a blank, and its status.
fn ask(client: &mut PlainClient, text: &str) -> String {
    let values = client.ask(&text.replace('|', "\t"), "");
    format!("{} {}", values.trim_end(), client.ask("", "").trim_end())
}

fn script(tier: &MixedBackends) -> PlainClient {
    log_in(tier.doveadm(), &tier.site.password).expect("the password is right")
}

/// A doveadm client that is logged in at a backend itself.
fn direct(tier: &MixedBackends, backend: u8) -> PlainClient {
    let address = SocketAddr::from((tier.site.address(11 + backend), DOVEADM_PORT));
    log_in(address, &tier.site.password).expect("it has the same password")
}

#[test]
fn commands_of_doveadm_23_run_on_their_users_backends() {
    commands(Version::V23, "auto");
}

#[test]
fn commands_of_doveadm_24_run_on_their_users_backends() {
    commands(Version::V24, "starttls");
}

fn commands(version: Version, backend_tls: &str) {
    let tier = MixedBackends::start(|it| it.set("mail_backend_tls", &format!("{backend_tls:?}")));
    let doveadm = Doveadm {
        dovecot: start_dovecot(&tier.site, version, CLIENT),
        server: tier.doveadm().to_string(),
    };
    unknown_names(&tier, &doveadm);

    let message = tier.site.path().join("message");
    // doveadm 2.3.19 cannot send a large message, to any server.
    let lines = if version == Version::V23 { 10 } else { 9000 };
    let body = format!(
        ".\n..\n\t{}\tpurge\t-A\n{}",
        OTHERS[0],
        "a line\n".repeat(lines)
    );
    fs::write(&message, format!("Subject: dots\n\n{body}")).expect("a file");
    for user in RESIDENTS {
        let input = fs::File::open(&message).expect("the message");
        let words = ["save", "-S", &doveadm.server, "-u", user];
        assert_eq!(
            doveadm.dovecot.doveadm_reading(&words, input.into()),
            (String::new(), Some(0))
        );
        doveadm.assert_messages(user, 1);
        let fetched = doveadm.ok("fetch", &["-u", user, "body", "all"]);
        assert!(fetched.contains(&body), "{fetched:.200}");
    }

    purge_of_all(&tier, &doveadm);
    rows_of_many_users(&doveadm, version);

    for user in RESIDENTS {
        let destination = format!("tcp:{}", tier.doveadm());
        let (said, status) = doveadm.dovecot.doveadm(&["sync", "-u", user, &destination]);
        assert_eq!(status, Some(0), "{said}");
        let stored =
            fs::read_to_string(mail_dir(&tier.site, CLIENT).join(user).join("storage/m.1"));
        assert!(stored.expect("the message has come").contains(&body));
        tier.wait_log(&["doveadm", user, "dsync-server: done"]);
    }
    copies_of_all(&tier, &doveadm);
    assert_eq!(RESIDENTS.map(|user| tier.holders(user)), [[0], [1]]);
    tier.wait_counted(&["doveadm", "result=\"ok\""]);
    starttls(&tier, doveadm.dovecot);
}

/// Names that both backends refuse get no entry.
fn unknown_names(tier: &MixedBackends, doveadm: &Doveadm) {
    let entries = tier.users();
    for number in 0..12 {
        let name = format!("zed{number}@example.org");
        let (said, status) = doveadm.run("mailbox list", &["-u", &name]);
        let is_refused = status == Some(67) && said.contains("User doesn't exist");
        assert!(is_refused, "{status:?} {said}");
    }
    assert_eq!(tier.users(), entries);
    (0..2).for_each(|at| tier.wait_log(&["zed", &tier.backend(at), "User doesn't exist"]));
}

/// doveadm accepts any certificate only where its passdb says so.
fn starttls(tier: &MixedBackends, mut dovecot: Dovecot) {
    let users = fs::read_to_string(tier.site.path().join("users")).expect("the users");
    let proxied = format!(
        "::proxy=y host={} port={DOVEADM_PORT} starttls=any-cert\n",
        tier.doveadm().ip()
    );
    let port = format!("doveadm_port={DOVEADM_PORT}");
    let own_users = tier.site.path().join("proxied-users");
    fs::write(&own_users, users.replace("::\n", &proxied)).expect("a file");
    let config = fs::read_to_string(dovecot.config()).expect("its configuration");
    fs::write(dovecot.config(), config.replace("/users", "/proxied-users")).expect("a file");
    dovecot.kill();
    dovecot.run();
    let (said, status) = dovecot.doveadm(&["-o", &port, "quota", "recalc", "-u", RESIDENTS[1]]);
    assert_eq!(status, Some(0), "{said}");
    tier.wait_log(&["quota recalc: done", "TLS"]);
}

/// Each backend has an expunged message of the other users. A purge must remove its file on one backend only.
fn purge_of_all(tier: &MixedBackends, doveadm: &Doveadm) {
    for backend in [0, 1] {
        let mut direct = direct(tier, backend);
        for user in OTHERS {
            assert_eq!(
                ask(&mut direct, &format!("|{user}|save\nSubject: x\n.\n")),
                " +"
            );
            assert_eq!(
                ask(&mut direct, &format!("|{user}|expunge|mailbox|INBOX|all\n")),
                " +"
            );
        }
    }
    let unpurged = || OTHERS.map(|user| tier.holders(&format!("{user}/storage/m.1")).len());
    assert_eq!(unpurged(), [2; 3]);
    doveadm.ok("purge", &["-A"]);
    assert_eq!(unpurged(), [1; 3]);
    assert_eq!(RESIDENTS.map(|user| tier.holders(user)), [[0], [1]]);
}

/// Each user's backend copies a new mailbox to the client's Dovecot. These commands print no rows.
fn copies_of_all(tier: &MixedBackends, doveadm: &Doveadm) {
    let destination = format!("tcp:{}:{DOVEADM_PORT}", tier.site.address(CLIENT));
    for command in ["backup", "sync"] {
        for user in RESIDENTS {
            doveadm.ok("mailbox create", &["-u", user, command]);
        }
        doveadm.ok(command, &["-A", &destination]);
        for user in RESIDENTS {
            let mailboxes = mail_dir(&tier.site, CLIENT).join(user).join("mailboxes");
            assert!(mailboxes.join(command).exists(), "{command} {user}");
        }
    }
}

/// The column with the user's name is right, or the command is refused.
fn rows_of_many_users(doveadm: &Doveadm, version: Version) {
    for (user, backend) in RESIDENTS.into_iter().zip(VERSIONS) {
        let mask = format!("{}*", &user[..2]);
        let (said, status) = doveadm.run("mailbox status", &["-u", &mask, "messages", "INBOX"]);
        if (version, backend) == (Version::V23, Version::V24) {
            assert!(
                status != Some(0) && said.contains("use doveadm 2.4"),
                "{status:?} {said}"
            );
        } else {
            assert!(
                status == Some(0) && said.ends_with(&format!("\n{user}\tINBOX\t1\n")),
                "{said}"
            );
        }
    }
}

#[test]
fn a_script_opens_only_its_users_mailbox() {
    let mut tier = MixedBackends::start(|it| it);
    let list = tier.site.path().join("list");
    fs::write(&list, format!("{}\n", OTHERS[0])).expect("a file");
    let forms = [
        ("mailbox create|-A|BOX", "+"),
        ("mailbox|create|BOX|-sA", "+"),
        ("mailbox create|-sFLIST|BOX", "+"),
        ("mailbox create|\x01-A|BOX", "+"),
        ("mailbox create|-u|--|-A|BOX", "+"),
        ("mailbox create|--al|BOX", "-USAGE"),
        ("mailbox create|--user-f=LIST|BOX", "-USAGE"),
        ("mailbox create|--subscriptions|-A|BOX", "-USAGE"),
    ];
    let mut client = script(&tier);
    let mut direct = direct(&tier, 1);
    for (number, (form, status)) in forms.into_iter().enumerate() {
        let form = form.replace("LIST", &list.display().to_string());
        let line = |user: &str, name: &str| format!("|{user}|{}\n", form.replace("BOX", name));
        let holders = |user: &str, name: &str| tier.holders(&format!("{user}/mailboxes/{name}"));
        let name = format!("box{number}");
        for (at, user) in RESIDENTS.into_iter().enumerate() {
            assert_eq!(
                ask(&mut client, &line(user, &name)).trim(),
                status,
                "{form}"
            );
            assert_eq!(
                holders(user, &name),
                [at][..usize::from(status == "+")],
                "{form}"
            );
        }
        assert_eq!(holders(OTHERS[0], &name), [0; 0], "{form}");
        // The control: without Homing this form opens the mail of others.
        let name = format!("control{number}");
        assert_eq!(ask(&mut direct, &line(RESIDENTS[1], &name)), " +");
        assert_eq!(holders(OTHERS[0], &name), [1], "{form}");
    }
    for user in RESIDENTS {
        assert_eq!(
            ask(&mut client, &format!("|{user}|mailbox create|--|-A\n")),
            " +"
        );
        assert_eq!(
            ask(&mut client, &format!("|{user}|save|-m|-A\nSubject: x\n.\n")),
            " +"
        );
        assert_eq!(
            ask(
                &mut client,
                &format!("|{user}|mailbox status|-t|--|messages|-A\n")
            ),
            "1 +"
        );
        assert_eq!(
            ask(&mut client, &format!("|{user}|sieve put|x\nkeep;\n.\n")),
            " +"
        );
        assert_eq!(ask(&mut client, &format!("|{user}|stop\n")), " -NOPERM");
    }
    unread_data(&tier, &mut client);
    // Dovecot 2.3 finds nobody, and 2.4 counts nobody.
    assert_eq!(ask(&mut client, "||kick|ann\n"), "0 +");
    assert_eq!(
        ask(&mut client, "||user|an*\n"),
        r#"{"userList":["ann@example.org"]} +"#
    );

    tier.backends[0].kill();
    assert_eq!(
        ask(&mut client, &format!("|{}|purge\n", RESIDENTS[0])),
        " -TEMPFAIL"
    );
    assert_eq!(ask(&mut client, "||who\n"), " -TEMPFAIL");
    assert!(ask(&mut client, "||user|an*\n").ends_with('+'));
    passwords(&tier);
}

/// After a wrong option a backend takes the data for commands, up to the first line that is none.
fn unread_data(tier: &MixedBackends, client: &mut PlainClient) {
    let victim = OTHERS[1];
    let create = |name: &str| format!("|{victim}|mailbox create|{name}\n");
    let holders = |name: &str| tier.holders(&format!("{victim}/mailboxes/{name}"));
    for (backend, user) in (0..).zip(RESIDENTS) {
        for first in ["", "v", "\x010z", "\n", "\r\n", "|x\n", "Subject:|a|b\n"] {
            let text = format!("|{user}|save|-Z\n{first}{}.\n", create("smuggled"));
            assert_eq!(ask(client, &text), " -USAGE", "{first:?}");
            // The control: the same bytes at the backend, which closes behind the last command that it runs.
            let name = format!("direct{}", first.bytes().map(usize::from).sum::<usize>());
            let text = text.replace("smuggled", &name).replace('|', "\t");
            direct(tier, backend).ask(&text, "no line");
            let has_run = holders(&name).contains(&usize::from(backend));
            assert_eq!(has_run, !first.ends_with('\n'), "{first:?} at {backend}");
        }
    }
    assert_eq!(holders("smuggled"), [0; 0]);
}

/// A reload reads the file again, and `homing check` finds what is wrong with it.
fn passwords(tier: &MixedBackends) {
    assert!(log_in(tier.doveadm(), "wrong").is_none());
    tier.wait_log(&["doveadm", "wrong password"]);
    let file = tier.site.path().join("password");
    fs::write(&file, "\n").expect("a file");
    let mut check = Command::new(HOMING);
    let checked = check
        .arg("check")
        .arg(tier.homing.site.config())
        .output()
        .expect("it starts");
    let said = String::from_utf8_lossy(&checked.stderr);
    assert!(
        !checked.status.success() && said.contains("doveadm_password_file"),
        "{said}"
    );

    let mut earlier = script(tier);
    fs::write(&file, "changed\n").expect("a file");
    tier.homing.signal(Signal::SIGHUP);
    assert_eq!(earlier.ask("", ""), "", "the old password counts no more");
    wait_until("the new password counts", PATIENCE, || {
        log_in(tier.doveadm(), "changed").is_some()
    });
    assert!(log_in(tier.doveadm(), &tier.site.password).is_none());
    let mut client = log_in(tier.doveadm(), "changed").expect("it counts");
    assert_eq!(
        ask(&mut client, &format!("|{}|purge\n", RESIDENTS[1])),
        " -TEMPFAIL"
    );
    tier.wait_log(&["doveadm", "it rejects the password"]);

    // A rotation: the backends have the password of the second line.
    fs::write(&file, format!("changed\n{}\n", tier.site.password)).expect("a file");
    tier.homing.signal(Signal::SIGHUP);
    wait_until("both passwords count", PATIENCE, || {
        log_in(tier.doveadm(), &tier.site.password).is_some()
    });
    let mut client = log_in(tier.doveadm(), "changed").expect("it still counts");
    let purge = format!("|{}|purge\n", RESIDENTS[1]);
    assert_eq!(ask(&mut client, &purge), " +");
    assert!(ask(&mut client, "||user|an*\n").ends_with('+'));
}

/// A `save` that lacks its final dot, and so lasts.
fn begin_save(tier: &MixedBackends, user: &str) -> PlainClient {
    let mut client = script(tier);
    client.send(&format!("\t{user}\tsave\nSubject: slow\n"));
    wait_until("the command is a session", PATIENCE, || {
        let sessions = tier.list("user sessions --local");
        sessions
            .iter()
            .any(|it| it["protocol"] == "doveadm" && it["command"] == "save")
    });
    client
}

#[test]
fn a_move_an_upgrade_and_leave_wait_for_a_command() {
    let mut tier = MixedBackends::start(|it| it);
    let ann = RESIDENTS[0];
    let mut saving = begin_save(&tier, ann);
    assert!(
        tier.give(&["user", "sessions", "--local", "--wide"])
            .contains("doveadm save")
    );
    let mut moving = tier.command(&["move", ann, &tier.backend(1)]);
    let mut moving = moving.stdout(Stdio::null()).spawn().expect("it starts");
    let mut quota = PlainClient::connect_with(tier.quota_status(), "\n");
    wait_until("a quota check finds that the user moves", PATIENCE, || {
        let request = format!("recipient={ann}\nsize=500000\n\n");
        quota.ask(&request, "action=").ends_with("action=DUNNO\n")
    });
    let mut waiting = script(&tier);
    waiting.send(&format!("\t{ann}\tmailbox create\tlater\n"));
    assert!(moving.try_wait().expect("a child").is_none());
    assert_eq!(ask(&mut saving, ".\n"), " +");
    assert!(moving.wait().expect("a child").success());
    assert_eq!(ask(&mut waiting, ""), " +");
    assert_eq!(tier.holders(&format!("{ann}/storage/m.1")), [0]);
    assert_eq!(tier.holders(&format!("{ann}/mailboxes/later")), [1]);

    a_flush_waits_for_a_new_user(&tier);

    let mut saving = begin_save(&tier, ann);
    let old = tier.homing.succeed();
    assert_eq!(waiting.ask("", ""), "", "an idle client is closed");
    assert_eq!(ask(&mut saving, ".\n"), " +");
    drop((saving, waiting));
    tier.homing.wait_end(old);

    let mut saving = begin_save(&tier, ann);
    let mut idle = script(&tier);
    let mut leaving = tier.command(&["leave", "--gentle", "60 s"]);
    let mut leaving = leaving.stdout(Stdio::null()).spawn().expect("it starts");
    assert_eq!(idle.ask("", ""), "", "an idle client is closed");
    assert_eq!(ask(&mut saving, ".\n"), " +");
    assert!(leaving.wait().expect("a child").success());
}

/// The backend has said nothing yet of this user, and its weight goes.
fn a_flush_waits_for_a_new_user(tier: &MixedBackends) {
    let user = OTHERS[0];
    let mut saving = begin_save(tier, user);
    wait_until("the user is entered", PATIENCE, || {
        tier.users() == RESIDENTS.len() + 1
    });
    let sessions = tier.list("user sessions --local");
    let backend = sessions[0]["backend"].as_str().expect("an address");
    let at = (0..2).find(|&at| backend.starts_with(&tier.backend(at)));
    let (at, backend) = at.map(|at| (at, tier.backend(at))).expect("a backend");
    tier.give(&["update", &backend, "0"]);
    let mut flushing = tier.command(&["flush", &backend]);
    let mut flushing = flushing.stdout(Stdio::null()).spawn().expect("it starts");
    let mut quota = PlainClient::connect_with(tier.quota_status(), "\n");
    wait_until("a quota check finds that the user moves", PATIENCE, || {
        quota.ask(&format!("recipient={user}\n\n"), "action=");
        let log = tier.homing.log();
        log.lines()
            .any(|it| it.contains(user) && it.contains("being moved"))
    });
    assert_eq!(ask(&mut saving, ".\n"), " +");
    assert!(flushing.wait().expect("a child").success());
    assert_eq!(tier.holders(&format!("{user}/storage/m.1")), [at]);
}

#[test]
fn dovecots_auth_names_the_users_of_commands_and_quota_checks() {
    let mut tier = MixedBackends::start(|it| it.set("mail_auth", "\"dovecot\""));
    let [ann, bob] = RESIDENTS;
    let users = tier.site.path().join("proxied-users");
    let rows = [(ann, ann), ("alias", bob), (OTHERS[0], OTHERS[0])];
    let rows = rows.map(|(name, user)| format!("{name}:::::::proxy=y user={user}\n"));
    fs::write(users, rows.concat()).expect("a file");
    let mut auth = start_dovecot(&tier.site, Version::V23, CLIENT);
    let config = fs::read_to_string(auth.config()).expect("its configuration");
    let socket = "service auth {\n unix_listener auth-userdb {\n mode = 0777\n }\n}\n";
    let config = config.replace("/users", "/proxied-users") + socket;
    fs::write(auth.config(), config).expect("a file");
    auth.kill();
    auth.run();
    let link = tier.homing.site.path("auth-userdb");
    std::os::unix::fs::symlink(auth.base().join("auth-userdb"), link).expect("a link");

    let mut client = script(&tier);
    let mut quota = PlainClient::connect_with(tier.quota_status(), "\n");
    let mut check = |user: &str| quota.ask(&format!("recipient={user}\nsize=90000\n\n"), "action=");
    for (at, (name, user)) in [(ann, ann), ("alias", bob)].into_iter().enumerate() {
        let text = format!("|{name}|save\nSubject: x\n\n{}.\n", "a line\n".repeat(5000));
        assert_eq!(ask(&mut client, &text), " +");
        assert_eq!(tier.holders(&format!("{user}/storage/m.1")), [at]);
        let said = check(name);
        assert!(said.contains("action=552 "), "{name}: {said}");
    }
    // The backends know this one, but the passdb does not.
    assert_eq!(
        ask(&mut client, &format!("|{}|purge\n", OTHERS[1])),
        " -NOUSER"
    );
    assert!(check(OTHERS[1]).ends_with("action=DUNNO\n"));
    assert_eq!(tier.holders(OTHERS[1]), [0; 0]);
    assert_eq!(tier.users(), RESIDENTS.len());

    // A quota check that lasts through an upgrade enters nobody either.
    tier.backends.iter_mut().for_each(Dovecot::kill);
    let port = tier.quota_status().port();
    let silent =
        [11, 12].map(|host| TcpListener::bind((tier.site.address(host), port)).expect("a port"));
    quota.send(&format!("recipient={}\n\n", OTHERS[0]));
    wait_until("the check is a session", PATIENCE, || {
        tier.list("user sessions --local").len() == 1
    });
    let old = tier.homing.succeed();
    wait_until("the new process has looked after it", PATIENCE, || {
        let sessions = tier.list("user sessions --local");
        sessions
            .iter()
            .any(|it| it["idle_seconds"].as_u64() >= Some(2))
    });
    assert_eq!(tier.users(), RESIDENTS.len());
    drop((silent, quota, client));
    tier.homing.wait_end(old);
}
