//! What stops a user's migration, or the whole run, before anything is harmed.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixListener;

use super::rig::{Mailboxes, NEW, OLD, seed_folder, write_accounts};
use crate::interop::rig::plain_client::PlainClient;
use homing_kit::e2e::{PATIENCE, wait_until};

fn accounts(names: &[&str]) -> Vec<String> {
    names
        .iter()
        .map(|name| format!("{name}@example.org"))
        .collect()
}

fn seed_targets(tier: &Mailboxes, user: &str, uids: &[u32]) {
    for host in NEW {
        seed_folder(&tier.path(&format!("mail-{host}/{user}")), 77, uids);
    }
}

#[test]
fn foreign_mail_and_a_second_account_stop_their_users_and_the_others_are_migrated() {
    let mut users = accounts(&["ann", "ben", "cleo", "a", "a+b"]);
    let tier = Mailboxes::start(&users);
    tier.require_records();
    seed_targets(&tier, "ann@example.org", &[1]);
    // An empty INBOX at the target, and none at the source.
    seed_targets(&tier, "ben@example.org", &[]);
    fs::remove_dir_all(tier.path(&format!("mail-{OLD}/cleo@example.org"))).expect("a directory");

    let command = "user migrate --all-of old --to new";
    let said = tier.expect(
        &format!("{command} --dry-run"),
        0,
        "also has the account a+b@example.org",
    );
    assert_eq!(said.matches("migrates").count(), 3, "{said}");
    let run = tier.begin_at(0, &format!("{command} --parallel 1 --report report"));
    wait_until("the run has begun", PATIENCE, || {
        tier.path("report").exists()
    });
    users.push("late@example.org".to_owned());
    write_accounts(&tier.site, &users);
    let (status, said) = run.finish();
    assert!(
        status == 75 && said.contains("2 migrated, 3 refused"),
        "{said}"
    );
    assert!(
        said.contains("never had (folder INBOX: 1 message)"),
        "{said}"
    );
    assert!(
        NEW.iter()
            .all(|host| tier.on_disk(*host, "ann@example.org") == ["seed-1"])
    );
    tier.expect("user home ann@example.org", 0, "tag old");
    let report = fs::read_to_string(tier.path("report")).expect("a report");
    assert!(
        report.contains("\"messages\":6") && said.contains("messages/s"),
        "{report}{said}"
    );
    assert!(
        said.contains("late@example.org: the account was created during the run"),
        "{said}"
    );
    tier.expect(
        "user migrate nobody@example.org --to new",
        75,
        "does not know the user",
    );
}

#[test]
fn a_difference_keeps_the_old_home_and_overwrite_deletes_foreign_mail() {
    let mut tier = Mailboxes::start(&accounts(&["ann", "ben"]));
    tier.require_records();
    for host in NEW {
        let maildir = tier.path(&format!("mail-{host}/ann@example.org"));
        seed_folder(&maildir, 77, &[]);
        seed_folder(&maildir.join(".Other"), 78, &[1]);
    }
    tier.expect(
        "user migrate ann@example.org --to new",
        75,
        "folder Other: 1 message",
    );
    tier.expect(
        "user migrate ann@example.org --to new --overwrite",
        0,
        "migrated",
    );

    // A home that is set without a copy says nothing about the mail that stays behind.
    let host = super::new_backend(&tier, "ann@example.org");
    seed_folder(
        &tier.path(&format!("mail-{host}/ann@example.org/.Saved")),
        79,
        &[1],
    );
    tier.expect("user home ann@example.org old", 0, "");
    tier.expect(
        "user migrate ann@example.org --to new",
        75,
        "folder Saved: 1 message",
    );

    // dsync succeeds at a backend that has no place for Sieve scripts, and leaves them behind.
    for backend in &mut tier.backends[1..] {
        backend.kill();
        let config = fs::read_to_string(backend.config()).expect("its configuration");
        fs::write(backend.config(), config + "sieve_enabled = no\n").expect("a file");
        backend.run();
    }
    let said = tier.expect(
        "user migrate ben@example.org --to new",
        75,
        "the copy differs: Sieve script main",
    );
    assert!(said.contains("the user is still at old"), "{said}");
    assert_eq!(tier.expect("user suspend --json", 0, "").trim(), "[]");
}

#[test]
fn a_wrong_port_or_password_stops_the_run_before_its_first_user() {
    let mut tier = Mailboxes::start(&accounts(&["ann"]));
    tier.require_records();
    let command = "user migrate ann@example.org --to new";
    tier.backends[2].kill();
    tier.expect(
        command,
        75,
        &format!(
            "nobody was migrated: backend {}, doveadm port 24245: cannot connect",
            tier.site.address(NEW[1])
        ),
    );
    let config = fs::read_to_string(tier.backends[2].config()).expect("its configuration");
    fs::write(
        tier.backends[2].config(),
        config + "doveadm_password = another\n",
    )
    .expect("a file");
    tier.backends[2].run();
    tier.expect(command, 75, "it rejects the password");
    assert!(
        NEW.iter()
            .all(|host| tier.on_disk(*host, "ann@example.org").is_empty())
    );
}

/// Answers lookups as a passdb that gives ann a tag and ben a host.
fn serve_passdb(listener: &UnixListener) {
    for stream in listener.incoming().take(100).flatten() {
        let mut lines = BufReader::new(&stream).lines().map_while(Result::ok);
        let fields = match lines.find(|line| line.starts_with("PASS")) {
            Some(line) if line.contains("ann@") => "\tdirector_tag=old",
            Some(line) if line.contains("ben@") => "\thost=127.0.0.1",
            _ => "",
        };
        let _ = (&stream).write_all(format!("VERSION\t1\t2\nPASS\t1\tproxy{fields}\n").as_bytes());
    }
}

#[test]
fn a_user_whom_the_auth_service_places_is_refused() {
    let mut tier = Mailboxes::start(&accounts(&["ann", "ben", "cleo"]));
    let socket = tier.proxies[0].site.path("auth-userdb");
    let listener = UnixListener::bind(&socket).expect("a socket");
    fs::set_permissions(socket, PermissionsExt::from_mode(0o777)).expect("chmod");
    std::thread::spawn(move || serve_passdb(&listener));
    tier.proxies[0].site.change("mail_auth", "\"dovecot\"");
    tier.proxies[0].site.write();
    tier.proxies[0].start_again();
    tier.require_records();
    let said = tier.expect(
        "user migrate --domain EXAMPLE.org --to new",
        75,
        "1 migrated, 2 refused",
    );
    assert!(
        said.contains("names the user's tag") && said.contains("names the user's host"),
        "{said}"
    );
}

#[test]
fn a_copy_holds_the_users_place_in_both_tags_and_ends_at_its_time_limit() {
    let tier = Mailboxes::start(&accounts(&["ann"]));
    tier.require_records();
    // Another dsync has the lock, whichever side takes it.
    let homes =
        [OLD, NEW[0], NEW[1]].map(|host| tier.path(&format!("mail-{host}/ann@example.org.home")));
    let locks = homes.map(|home| {
        homing_kit::e2e::make_mail_dir(&home);
        let path = home.join(".dovecot-sync.lock");
        let file = fs::File::create(&path).expect("a lock file");
        fs::set_permissions(path, PermissionsExt::from_mode(0o666)).expect("chmod");
        let lock = libc::flock {
            l_type: libc::F_WRLCK as i16,
            l_whence: 0,
            l_start: 0,
            l_len: 0,
            l_pid: 0,
        };
        nix::fcntl::fcntl(&file, nix::fcntl::FcntlArg::F_SETLK(&lock)).expect("a lock");
        file
    });
    let run = tier.begin_at(0, "user migrate ann@example.org --to new --copy-timeout 10");
    wait_until("both places are held", PATIENCE, || {
        tier.expect("user sessions --local --json", 0, "")
            .matches("\"command\": \"migrate\"")
            .count()
            == 2
    });
    let mut imap = PlainClient::connect(tier.imap()[1]);
    let said = imap.ask(
        &format!(
            "a LOGIN ann@example.org {}\r\nb EXAMINE INBOX\r\n",
            tier.site.password
        ),
        "b ",
    );
    assert!(said.contains("* 2 EXISTS"), "{said}");
    let (status, said) = run.finish();
    assert!(
        status == 75 && said.contains("has not ended within the time limit"),
        "{said}"
    );
    drop(locks);
    tier.expect("user migrate ann@example.org --to new", 0, "migrated");
}
