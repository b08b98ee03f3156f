//! Users migrate from Dovecot 2.3 to 2.4 and back by the manual's command (docs/migrate/dovecot-2.4.md), while Postfix
//! delivers and clients read. Clients and the backends' disks are the judges.

mod account_names;
mod namespaces;
mod privacy;
mod refusals;
mod rig;
mod suspension;
mod traffic;
mod untidy_sites;

use std::fs;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;

use homing_kit::manual::block;

use crate::interop::rig::plain_client::PlainClient;
use homing_kit::e2e::{PostfixInstance, wait_until};
use rig::{Mailboxes, NEW, OLD, PORTS, RUN_LIMIT, Running, SCRIPT};
use traffic::{Ender, Mail, Traffic};

/// Two names with one user hash.
const TWINS: [&str; 2] = ["twin109333@example.org", "twin44400@example.org"];

/// When a proxy and a backend are killed.
#[derive(Clone, Copy, PartialEq)]
enum Kills {
    /// When Postfix has the response to each mail, and before the next one. No mail may arrive twice.
    BetweenDeliveries,
    /// Also after the end of a message and before the response. Postfix must then send it again (RFC 1047).
    AtAnyTime,
}

fn start_postfix(tier: &Mailboxes) -> PostfixInstance {
    let site = &tier.site;
    let settings = format!(
        "virtual_mailbox_domains = example.org\nvirtual_transport = lmtp:inet:[{}]:1024, [{}]:1024\n\
         mynetworks = 127.0.0.0/8\nminimal_backoff_time = 1s\nmaximal_backoff_time = 2s\nqueue_run_delay = 1s\n\
         in_flow_delay = 0\nenable_long_queue_ids = yes\n",
        site.address(1),
        site.address(2)
    );
    PostfixInstance::start(
        site,
        "postfix",
        &settings,
        &[((site.address(41), 2525).into(), "")],
    )
}

/// The arguments of the manual's command, for this tag.
fn published_command(tag: &str) -> String {
    let line = block(
        "docs/migrate/dovecot-2.4.md",
        "bash",
        "--domain example.org --to new",
    );
    let arguments = line.trim().strip_prefix("homing ").expect("one command");
    arguments.replace("--to new", &format!("--to {tag}"))
}

/// How many users are at the new tag.
fn migrated(tier: &Mailboxes) -> usize {
    let (_, records) = tier.begin_at(2, "user home --export").finish();
    records.matches(" new\n").count()
}

/// Lets the traffic follow a run, until it has ended or `goal` users have left. `has_left` makes that number of
/// the number of users at the new tag.
fn follow(
    tier: &Mailboxes,
    traffic: &Traffic,
    run: &mut Running,
    has_left: impl Fn(usize) -> usize,
    goal: usize,
) {
    wait_until("users migrate", RUN_LIMIT, || {
        thread::sleep(std::time::Duration::from_millis(200));
        let count = has_left(migrated(tier));
        traffic.turn.store(count, Relaxed);
        count >= goal || run.child.try_wait().expect("a child").is_some()
    });
}

/// `migrate`, a proxy and the old backend are killed, and an old export replaces the map.
fn migrate_with_faults(
    tier: &mut Mailboxes,
    traffic: &Traffic,
    postfix: &PostfixInstance,
    kills: Kills,
) {
    let pause_sender = || (kills == Kills::BetweenDeliveries).then(|| traffic.delivered(postfix));
    let (count, command) = (traffic.users.len(), published_command("new"));
    tier.expect(&command, 78, "add the line 'require home records'");
    tier.set_maps(&block("docs/migrate/dovecot-2.4.md", "user-map", "require"));

    let mut killed = tier.begin_at(0, &command);
    follow(tier, traffic, &mut killed, |count| count, count / 8);
    killed.child.kill().expect("it runs");
    killed.finish();

    let mut run = tier.begin_at(0, &command);
    follow(tier, traffic, &mut run, |count| count, count * 3 / 8);
    let pause = pause_sender();
    // The one that makes the copies, and that Postfix prefers.
    tier.proxies[0].kill();
    drop(pause);
    tier.proxies[0].start_again();
    follow(tier, traffic, &mut run, |count| count, count * 5 / 8);
    let pause = pause_sender();
    tier.kill_old_backend();
    drop(pause);
    tier.backends[0].run();
    let export = traffic.users.iter().map(|user| format!("{user} old\n"));
    tier.set_maps(&String::from_iter(export));
    follow(tier, traffic, &mut run, |count| count, usize::MAX);
    let (status, said) = run.finish();
    assert!([0, 75].contains(&status), "{status}: {said}");

    let lines = traffic.users.iter().map(|user| format!("{user} old\n"));
    tier.set_maps(&(String::from_iter(lines) + "require home records\n"));
    tier.expect(&command, 0, "");
    assert_eq!(migrated(tier), count);
    assert_eq!(tier.expect("user suspend --json", 0, "").trim(), "[]");
}

/// The backend of the new tag that has a user's mail.
fn new_backend(tier: &Mailboxes, user: &str) -> u8 {
    let with_mail = Vec::from_iter(
        NEW.into_iter()
            .filter(|host| !tier.on_disk(*host, user).is_empty()),
    );
    assert_eq!(with_mail.len(), 1, "{user}");
    with_mail[0]
}

/// Asks a backend for all that is to arrive beside the INBOX. `work`: the UIDs in that folder.
fn judge_account(tier: &Mailboxes, host: u8, user: &str, work: &[u32]) {
    let (address, password) = (tier.site.address(host), &tier.site.password);
    let mut imap = PlainClient::connect((address, PORTS.imap));
    let commands =
        "b LSUB \"\" *\r\nc LIST \"\" Old\r\nd EXAMINE Work\r\ne UID FETCH 1:* FLAGS\r\n";
    let said = imap.ask(&format!("a LOGIN {user} {password}\r\n{commands}"), "e ");
    assert!(said.contains("\".\" Work\r\n"), "{user}: {said}");
    assert_eq!(
        said.contains("\".\" Old\r\n"),
        work.len() > 1,
        "{user}: {said}"
    );
    assert_eq!(
        said.matches("FETCH (UID").count(),
        work.len(),
        "{user}: {said}"
    );
    for uid in work {
        assert!(
            said.contains(&format!("(UID {uid} FLAGS (\\Seen")),
            "{user}: {said}"
        );
    }
    let mut pop3 = PlainClient::connect((address, PORTS.pop3));
    let said = pop3.ask(&format!("USER {user}\r\nPASS {password}\r\nUIDL\r\n"), ".");
    assert!(said.contains("1 uidl-5\r\n2 uidl-9\r\n"), "{user}: {said}");
    let script = fs::read_to_string(tier.path(&format!("mail-{host}/{user}.home/active.sieve")));
    assert_eq!(script.expect("an active script"), SCRIPT, "{user}");
}

/// Each user deletes a message and a folder.
fn delete_some(tier: &Mailboxes, traffic: &Traffic) {
    for user in &traffic.users {
        let mut imap = PlainClient::connect(tier.imap()[1]);
        imap.ask(&format!("a LOGIN {user} {}\r\n", tier.site.password), "a ");
        for command in [
            "DELETE Old",
            "SELECT Work",
            "UID STORE 5 +FLAGS \\Deleted",
            "EXPUNGE",
        ] {
            let said = imap.ask(&format!("b {command}\r\n"), "b ");
            assert!(said.contains("b OK"), "{user}: {said}");
        }
    }
}

/// How often Postfix has sent all of a mail without getting the backend's response.
fn cut_deliveries(log: &str, mail: &Mail) -> usize {
    let is_cut = |line: &&str| {
        line.contains("may be sent more than once") || line.contains("in reply to end of DATA")
    };
    let queue_id = format!(" {}: ", mail.queue_id);
    let lines = log.lines().filter(|line| line.contains(&queue_id));
    lines.filter(is_cut).count()
}

/// Every mail is in its user's INBOX at the old backend: once, and at most once more for each of its own deliveries
/// that a kill has cut.
fn judge_mail(tier: &Mailboxes, traffic: &Traffic, postfix: &PostfixInstance, kills: Kills) {
    let sent = traffic.delivered(postfix).clone();
    let log = postfix.log();
    assert!(!log.contains("status=bounced"));
    let (mut cut, mut doubled) = (0, 0);
    for (number, user) in traffic.users.iter().enumerate() {
        let inbox = traffic.visit(number % 3, number);
        let mut read = Vec::from_iter(
            inbox
                .unwrap_or_else(|error| panic!("{user}: {error}"))
                .into_values(),
        );
        read.sort();
        assert_eq!(tier.on_disk(OLD, user), read, "{user}");
        let mut expected = rig::SEEDS.len();
        for mail in sent.iter().filter(|mail| mail.recipient == number) {
            let copies = read.iter().filter(|it| **it == mail.subject).count();
            let cuts = cut_deliveries(&log, mail);
            assert!(
                (1..=1 + cuts).contains(&copies),
                "{user} has {} {copies} times, and {cuts} deliveries of {} were cut",
                mail.subject,
                mail.queue_id
            );
            expected += copies;
            cut += cuts;
            doubled += copies - 1;
        }
        assert_eq!(read.len(), expected, "{user} has other mail: {read:?}");
    }
    println!(
        "{} users, {} mails, {cut} deliveries cut by kills, {doubled} doubled",
        traffic.users.len(),
        sent.len()
    );
    if kills == Kills::BetweenDeliveries {
        assert_eq!(doubled, 0);
    }
}

#[test]
fn users_migrate_to_dovecot_24_and_back_under_load_and_lose_nothing() {
    let count = match std::env::var_os("HOMING_FULL_SIZE") {
        Some(_) => 200,
        None => 16,
    };
    migrate_and_return(count, Kills::BetweenDeliveries);
}

#[test]
fn kills_during_deliveries_double_only_mail_that_postfix_sends_again() {
    migrate_and_return(16, Kills::AtAnyTime);
}

fn migrate_and_return(count: usize, kills: Kills) {
    let others = (TWINS.len()..count).map(|number| format!("user{number:03}@example.org"));
    let users = Vec::from_iter(TWINS.map(str::to_owned).into_iter().chain(others));
    let mut tier = Mailboxes::start(&users);
    let hashes = TWINS.map(|user| tier.expect(&format!("map -u {user}"), 0, ""));
    assert_eq!(hashes[0], hashes[1]);
    let postfix = start_postfix(&tier);
    let traffic = &Traffic::new(users, &tier);
    let smtp = (tier.site.address(41), 2525).into();
    thread::scope(|scope| {
        let _ender = Ender(traffic);
        for proxy in 0..3 {
            scope.spawn(move || traffic.read(proxy));
        }
        scope.spawn(move || traffic.deliver(smtp));
        migrate_with_faults(&mut tier, traffic, &postfix, kills);
        for user in &traffic.users {
            judge_account(&tier, new_backend(&tier, user), user, &rig::SEEDS);
        }
        delete_some(&tier, traffic);

        let failures = || {
            (
                traffic.refused_logins.load(Relaxed),
                postfix.log().matches(" said: 4").count(),
            )
        };
        let before = failures();
        let mut back = tier.begin_at(1, &published_command("old"));
        wait_until("a client meets a suspended user", RUN_LIMIT, || {
            let (_, suspensions) = tier.begin_at(2, "user suspend --json").finish();
            traffic.visit_suspended(&suspensions)
                || back.child.try_wait().expect("a child").is_some()
        });
        let is_running = back.child.try_wait().expect("a child").is_none();
        assert!(is_running, "a login has waited through a suspension");
        follow(&tier, traffic, &mut back, |left| count - left, usize::MAX);
        let (status, said) = back.finish();
        assert!(
            status == 0 && said.contains(&format!("{count} users: {count} migrated")),
            "{said}"
        );
        assert_eq!(
            failures(),
            before,
            "without kills no login and no delivery fails; the last deferral: {:?}",
            postfix
                .log()
                .lines()
                .rfind(|line| line.contains(" said: 4"))
        );
    });
    judge_mail(&tier, traffic, &postfix, kills);
    for user in &traffic.users {
        judge_account(&tier, OLD, user, &rig::SEEDS[1..]);
    }
}
