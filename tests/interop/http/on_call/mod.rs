//! The questions of an administrator on call. Each is asked at a proxy that the user is not on: by one command, and in
//! the dashboard.

pub mod rig;

use std::fs::{self, File};
use std::time::Duration;

use homing_kit::standalone::homing::end_with_us;

use crate::interop::http::browser::Browser;
use crate::interop::http::page::no_complaints;
use homing_kit::e2e::{PATIENCE, now, wait_until};
use rig::{ASKED, Connection, dashboard, deliver, log_in, place, start};

fn search(browser: &Browser, user: &str) {
    browser.script("document.getElementById('user').value = ''");
    browser.type_into("#user", user);
    browser.click("#why-form button");
}

fn row_of(table: &str, key: &str) -> String {
    format!("#{table} tr[data-key='{key}']")
}

/// The line of a table that begins with `key`.
#[track_caller]
fn line_of<'t>(table: &'t str, key: &str) -> &'t str {
    let line = table
        .lines()
        .find(|line| line.split(' ').next() == Some(key));
    line.unwrap_or_else(|| panic!("no {key} in:\n{table}"))
}

#[test]
fn why_can_ann_not_log_in() {
    let tier = start();
    let browser = dashboard(&tier);
    assert!(
        Connection::open(tier.imap(1))
            .imap("LOGIN ann wrong")
            .starts_with("NO")
    );
    let cause = format!(
        "at proxy {}: refused, mostly a wrong name or password",
        tier.proxy(1)
    );
    let shown = tier.answer(ASKED, &["user", "show", "ann"]);
    let answer = shown.lines().next().unwrap();
    assert!(
        answer.starts_with("ann has no session.") && answer.contains(&cause),
        "{shown}"
    );
    assert!(
        !tier
            .answer(ASKED, &["user", "show", "ann", "--local"])
            .contains("refused")
    );
    search(&browser, "Ann");
    browser.wait_text("#why .reason", &cause);
    browser.wait_text("#failed-logins", &format!("at {}", tier.proxy(1)));

    tier.answer(ASKED, &["user", "suspend", "ann", "--why", "sends spam"]);
    let shown = tier.answer(ASKED, &["user", "show", "ann"]);
    assert!(
        shown.starts_with("ann cannot log in: the user is suspended: sends spam"),
        "{shown}"
    );
    search(&browser, "ann");
    browser.wait_text("#why .reason", "suspended: sends spam");
    browser.wait_text("#suspensions", "sends spam");
    no_complaints(&browser);
}

#[test]
fn where_did_this_delivery_go() {
    let tier = start();
    let browser = dashboard(&tier);
    deliver(&tier, 2, "ann+lists@example.org", "Hello.");
    let has_mailbox = |host: &u8| tier.path(&format!("mail-{host}/ann@example.org")).exists();
    let backend = tier.site.address(
        [11, 12]
            .into_iter()
            .find(has_mailbox)
            .expect("a backend has saved it"),
    );

    let shown = tier.answer(ASKED, &["user", "show", "ann@example.org"]);
    let row = shown
        .lines()
        .find(|line| line.contains("ann+lists@example.org"))
        .expect(&shown);
    for part in [
        format!(" {backend} "),
        " ok ".to_owned(),
        format!(" {} ", tier.proxy(2)),
        "Saved".to_owned(),
    ] {
        assert!(row.contains(&part), "{part} in {row}");
    }
    let way = format!("at {} to {backend}", tier.proxy(2));
    browser.wait_text("#deliveries", &way);
    search(&browser, "ann@example.org");
    browser.wait_text("#why", &way);
    no_complaints(&browser);
}

#[test]
fn which_backend_is_slow() {
    let tier = start();
    let browser = dashboard(&tier);
    place(&tier, "ann", 0);
    place(&tier, "ben", 1);
    let began = now();
    log_in(&tier, 1, "ben");
    log_in(&tier, 1, "ann");
    // Longer than any other login was, however slow this machine is.
    let stall = began.elapsed() + Duration::from_secs(1);
    tier.backends[1].signal_service("auth", libc::SIGSTOP);
    let mut client = Connection::open(tier.imap(2));
    client.send(&format!("a LOGIN ben {}", tier.site.password));
    std::thread::sleep(stall);
    tier.backends[1].signal_service("auth", libc::SIGCONT);
    assert!(client.line_that_begins("a ").starts_with("OK"));

    let rows = tier.json(ASKED, &["backend", "list"]);
    let [fast, slow] = [0, 1].map(|number| rows[number]["login_p99_us"].as_u64().expect("a time"));
    assert!(slow > fast && slow > 900_000, "{rows}");
    let table = tier.answer(ASKED, &["backend", "list"]);
    let cell = line_of(&table, &tier.backend(1))
        .rsplit(' ')
        .next()
        .unwrap();
    assert!(
        cell.strip_suffix('s')
            .is_some_and(|seconds| seconds.parse::<f64>().is_ok()),
        "{table}"
    );
    wait_until("the dashboard has seconds for it", PATIENCE, || {
        browser
            .text(&format!(
                "{} .login-time",
                row_of("backends", &tier.backend(1))
            ))
            .ends_with(" s")
    });
    no_complaints(&browser);
}

#[test]
fn who_uses_the_bandwidth() {
    let tier = start();
    let browser = dashboard(&tier);
    let (user, size) = ("ann@example.org", 1_000_000);
    place(&tier, user, 1);
    deliver(&tier, 1, user, &format!("{:78}\r\n", "x").repeat(size / 80));
    let _idle = [1, 2, 2].map(|proxy| log_in(&tier, proxy, "ben@example.org"));
    let mut downloader = log_in(&tier, 2, user);
    downloader.imap("SELECT INBOX");
    let mut downloads = 0;
    // The session stays open: its bytes count before its end.
    wait_until("ann is the heaviest user", PATIENCE, || {
        assert!(downloader.imap("FETCH 1 BODY.PEEK[]").starts_with("OK"));
        downloads += 1;
        std::thread::sleep(Duration::from_millis(300));
        let heaviest = &tier.json(ASKED, &["top"])["users"][0];
        heaviest["name"] == user
            && heaviest["per_second"]["bytes_to_client"].as_f64() > Some(30_000.0)
    });
    let view = tier.answer(ASKED, &["top", "--once"]);
    let first_user = view
        .lines()
        .skip_while(|line| !line.starts_with("user "))
        .nth(1);
    assert!(
        first_user.is_some_and(|line| line.starts_with(user)),
        "{view}"
    );
    let by_sessions = tier.json(ASKED, &["top", "--sort", "sessions"]);
    assert_eq!(
        (
            &by_sessions["users"][0]["name"],
            &by_sessions["users"][0]["sessions"]
        ),
        (&"ben@example.org".into(), &3.into())
    );
    assert_eq!(by_sessions["clients"][0]["sessions"], 4);
    wait_until("the dashboard has her first", PATIENCE, || {
        downloader.imap("FETCH 1 BODY.PEEK[]");
        downloads += 1;
        std::thread::sleep(Duration::from_millis(300));
        browser.text("#top-users tr:first-child").contains(user)
    });

    // The totals are those that the clients have seen, but for the dialogues around the message.
    let is_near = |counted: &serde_json::Value, bytes: usize| {
        counted
            .as_u64()
            .is_some_and(|counted| (bytes..bytes + bytes / 20).contains(&(counted as usize)))
    };
    wait_until("all bytes are counted", PATIENCE, || {
        let total = &tier.json(ASKED, &["backend", "list"])[1]["traffic"]["total"];
        is_near(&total["bytes_to_client"], downloads * size)
            && is_near(&total["bytes_to_backend"], size)
            && total["deliveries"] == 1
    });
    no_complaints(&browser);
}

#[test]
fn who_began_this_drain() {
    let tier = start();
    let browser = dashboard(&tier);
    let backend = tier.backend(0);
    place(&tier, "ann", 0);
    // Half a command keeps the drain waiting.
    let mut busy = log_in(&tier, 1, "ann");
    busy.send("a APPEND INBOX {100+}");
    let began = tier
        .command(2, &["backend", "drain", &backend, "--within", "2h"])
        .status()
        .unwrap();
    assert!(began.success());

    let operator = format!("root at {}", tier.proxy_ip(2));
    let command = format!("{operator}: backend drain {backend} --within 2h");
    let events = tier.answer(ASKED, &["events"]);
    assert_eq!(events.matches(&command).count(), 1, "{events}");
    assert!(!events.contains("HOMING-"), "{events}");
    let list = tier.answer(ASKED, &["backend", "list"]);
    assert!(
        list.contains("is draining: 0 of 1 users have moved") && list.contains(&operator),
        "{list}"
    );
    browser.wait_text("#events", &command);
    browser.wait_text(&row_of("backends", &backend), &operator);

    tier.answer(ASKED, &["backend", "enable", &backend]);
    assert_eq!(tier.json(ASKED, &["backend", "list"])[0]["vhosts"], 100);
    no_complaints(&browser);
}

#[test]
fn may_i_stop_this_proxy() {
    let mut tier = start();
    let browser = dashboard(&tier);
    let _session = log_in(&tier, 1, "ann");
    let [asked, used, third] = [ASKED, 1, 2].map(|number| tier.proxy(number));
    let can_stop = format!("{} td:last-child", row_of("proxies", &used));
    let host = tier.proxy_ip(1).to_string();
    let answer = tier.answer(ASKED, &["proxy", "can-stop", &host]);
    assert!(
        answer.starts_with(&format!("Yes, {used} can stop")) && answer.contains("1 connection "),
        "{answer}"
    );
    browser.wait_text(&can_stop, "yes");

    tier.proxies[2].kill();
    let obstacle = "1 of 3 proxies would be left, which is no majority";
    wait_until("it is missed", PATIENCE, || {
        tier.answer(ASKED, &["proxy", "list"])
            .contains(&format!("Proxy {third}: unreachable since 2"))
    });
    let refusal = format!("No, {used} is needed: {obstacle}");
    let answer = tier.expect(&["proxy", "can-stop", &host], 75, &refusal);
    assert!(answer.starts_with(&refusal), "{answer}");
    browser.wait_text(&can_stop, obstacle);
    browser.wait_text(&row_of("proxies", &third), "since 2");

    tier.expect(&["proxy", "drain"], 75, "--force");
    assert!(line_of(&tier.answer(ASKED, &["proxy", "list"]), &asked).contains(" serving "));
    tier.answer(ASKED, &["proxy", "drain", "--force", "--wait"]);
    assert!(line_of(&tier.answer(ASKED, &["proxy", "list"]), &asked).contains(" drained "));
    no_complaints(&browser);
}

#[test]
fn what_is_this_client_sending() {
    let tier = start();
    let user = "ann@example.org";
    let mut running = log_in(&tier, 1, user);
    let file = tier.path("trace");
    let mut command = tier.command(ASKED, &["user", "trace", "Ann@example.org", "--arguments"]);
    end_with_us(&mut command);
    let mut trace = command
        .stdout(File::create(&file).unwrap())
        .spawn()
        .unwrap();
    let wait_for = |text: &str| {
        wait_until(text, PATIENCE, || {
            fs::read_to_string(&file).unwrap().contains(text)
        })
    };
    wait_for("= session is open");

    log_in(&tier, 2, "ben@example.org").imap("SELECT OfBen");
    deliver(&tier, 2, user, "confidential");
    running.imap("SELECT INBOX");
    running.imap("FETCH 1 BODY[]");
    Connection::open(tier.imap(2)).imap(&format!("LOGIN {user} hunter2"));
    log_in(&tier, 2, user).imap("LOGOUT");
    for text in [
        "lmtp < result: ok",
        "> SELECT (16 B) INBOX",
        "< OK FETCH (",
        "= login failed: refused",
        "< NO LOGIN",
    ] {
        wait_for(text);
    }
    for text in [
        "= logged in by PLAIN, without TLS",
        "< OK LOGOUT",
        "= Disconnected by",
    ] {
        wait_for(text);
    }
    trace.kill().unwrap();
    trace.wait().unwrap();
    let lines = fs::read_to_string(&file).unwrap();
    for hidden in [&tier.site.password, "hunter2", "confidential", "OfBen"] {
        assert!(!lines.contains(hidden), "{hidden} in:\n{lines}");
    }
    let operator = format!("root at {}", tier.proxy_ip(ASKED));
    tier.proxies[1].wait_said(&format!("{operator}, with arguments"));
    tier.proxies[1].wait_said(&format!("trace of <{user}> has ended"));
    assert!(
        tier.answer(ASKED, &["events", "--commands"])
            .contains("user trace Ann@example.org --arguments")
    );
}
