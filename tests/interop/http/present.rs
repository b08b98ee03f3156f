//! The dashboard never shows an old answer as a present one. Each test is one browser session, since a browser is
//! costly.

use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::process::Command;

use serde_json::{Value, json};

use crate::interop::http::browser::Browser;
use crate::interop::http::live::hang;
use crate::interop::http::page::{DESK, EXCESS_WIDTH, PHONE, open};
use crate::interop::http::stage::{READ, Stage, imap_backends};
use homing_kit::e2e::dovecot::HOMING;
use homing_kit::e2e::{PATIENCE, wait_until};

const LONG_NAME: &str =
    "maria_magdalena_featherstonehaugh_international_office@studierendenverwaltung.example.org";

/// Keeps the response to a path with the text `slowed` until `release()`, and fails a path with the text `broken` as a
/// reverse proxy would.
const NETWORK: &str = "
    const real = fetch;
    window.fetch = async (path, options) => {
        if (window.broken && path.includes(broken)) return new Response('<h1>Bad Gateway</h1>', { status: 502 });
        const answer = await real(path, options);
        if (!window.slowed || !path.includes(slowed)) return answer;
        const body = await answer.text();
        await new Promise((release) => (window.release = release));
        return { ok: true, text: async () => body };
    };";

fn search(browser: &Browser, user: &str) {
    browser.script("document.getElementById('user').value = ''");
    browser.type_into("#user", user);
    browser.click("#why-form button");
}

fn count(browser: &Browser, selector: &str) -> Value {
    browser.script(&format!(
        "return document.querySelectorAll({selector:?}).length"
    ))
}

fn is_grey(browser: &Browser, selector: &str) -> bool {
    let style = format!("getComputedStyle(document.querySelector({selector:?}))");
    browser.script(&format!("return {style}.opacity < 1")) == true
}

fn row(key: &str) -> String {
    format!("main tr[data-key='{key}']")
}

fn focus(browser: &Browser, key: &str) {
    let button = format!("{} button", row(key));
    let script = format!("const it = document.querySelector({button:?}); it?.focus(); return !!it");
    wait_until("the row is there", PATIENCE, || {
        browser.script(&script) == true
    });
}

/// The first cell of the row that has the keyboard.
fn focused_row(browser: &Browser) -> Value {
    browser.script("return document.activeElement.closest('tr')?.cells[0].innerText")
}

/// `from`: the last byte of the client's address. One address for all would be delayed.
fn wrong_password(stage: &Stage, user: &str, from: u8) -> TcpStream {
    let imap = SocketAddr::from((stage.site.address(1), 1143));
    let mut client = stage.connect_to(imap, from);
    let login = format!("a LOGIN {user} guess{from}\r\n");
    client.write_all(login.as_bytes()).expect("room");
    client
}

#[test]
fn a_support_agent_gets_present_answers() {
    let (_backends, port) = imap_backends(&[11, 12, 13, 14]);
    let stage = Stage::with_mail_and_state(port);
    let browser = open(&stage, READ);
    browser.wait_text("#state", "serving alone");
    browser.script(NETWORK);
    an_answer_names_its_user_and_is_renewed(&stage, &browser);
    a_late_answer_is_dropped(&browser);
    the_keyboard_stays_with_its_user(&stage, &browser);
    lists_have_the_newest_and_the_total(&stage, &browser);
    a_long_name_wraps_on_a_phone(&stage, &browser);
    for name in [".", ".."] {
        search(&browser, name);
        let words = format!("No answer for “{name}”: this is not a login name.");
        browser.wait_text("#why-state", &words);
        assert_eq!(browser.text("#why"), "");
    }
    a_search_at_a_proxy_that_hangs_says_so(&stage, &browser);
}

fn an_answer_names_its_user_and_is_renewed(stage: &Stage, browser: &Browser) {
    search(browser, " ann ");
    browser.wait_text("#why-of", "“ann”, as of ");
    let (title, answer) = (browser.text("#why-of"), browser.text("#why .reason"));
    assert!(
        answer.starts_with("Homing has no session of ann. "),
        "{answer}"
    );
    let why = r#"{"why": "sends spam"}"#;
    stage
        .admin("PUT", "/api/v1/suspensions/ann", why)
        .expect(200);
    browser.wait_text("#why .reason", "suspended: sends spam");
    assert_ne!(browser.text("#why-of"), title);
    assert!(!is_grey(browser, "#why"));
}

fn a_late_answer_is_dropped(browser: &Browser) {
    browser.script("window.slowed = '/users/bob/'");
    search(browser, "bob");
    assert_eq!(browser.text("#why-of") + &browser.text("#why"), "");
    browser.wait_text("#why-state", "No answer for “bob” yet: the search is slow.");
    search(browser, "carl");
    browser.wait_text("#why .reason", "no session of carl");
    // A renewal cannot repair the page before the next task.
    let after_release = "release();
        return new Promise((done) => setTimeout(() => done(document.querySelector('.why').innerText)))";
    let card = browser.script(after_release).to_string();
    assert!(card.contains("carl") && !card.contains("bob"), "{card}");
}

fn the_keyboard_stays_with_its_user(stage: &Stage, browser: &Browser) {
    browser.click("#top-measure option:nth-child(2)");
    let mut sessions = vec![stage.session("dora"), stage.session("dora")];
    let _last = stage.session("emil");
    browser.wait_text("#top-users tr:nth-child(2)", "emil");
    focus(browser, "emil");
    // The row rises, and then drops out of the ten heaviest.
    sessions.extend((0..2).map(|_| stage.session("emil")));
    browser.wait_text("#top-users tr:first-child", "emil");
    assert_eq!(focused_row(browser), "emil");
    sessions.extend((0..40).map(|number| stage.session(&format!("heavy{}", number % 10))));
    browser.wait_text("#top-users tr:nth-child(11)", "emil");
    assert_eq!(focused_row(browser), "emil");
}

fn lists_have_the_newest_and_the_total(stage: &Stage, browser: &Browser) {
    for number in 10..22 {
        let path = format!("/api/v1/suspensions/spammer{number}");
        stage.admin("PUT", &path, "").expect(200);
    }
    browser.wait_text("#suspensions li:last-child", "The newest 10 of 13.");
    browser.wait_text("#suspensions li:first-child", "spammer21");

    let guess = |from| wrong_password(stage, "victim", from);
    let _guessers = Vec::from_iter((100..124).map(guess));
    browser.wait_text("#failed-logins li:last-child", "The newest 20 of 24 ");
    let _typo = wrong_password(stage, "zoe", 124);
    browser.wait_text("#failed-logins li:last-child", "The newest 20 of 25 ");
    let newest = browser.text("#failed-logins li:first-child");
    assert!(
        newest.contains("zoe") && newest.contains("wrong name or password"),
        "{newest}"
    );
    browser.wait_text("#attacks", "victim");
    // Wrong passwords are no fault of the tier.
    assert!(browser.text("#everybody").starts_with("yes"));
    assert_eq!(count(browser, "#backends .broken"), 0);
}

fn a_long_name_wraps_on_a_phone(stage: &Stage, browser: &Browser) {
    let _session = stage.session(LONG_NAME);
    browser.look(PHONE, false);
    search(browser, LONG_NAME);
    browser.wait_text("#why .reason", "is logged in");
    // A phone widens its window to a page that is too wide.
    assert_eq!(browser.script("return innerWidth"), PHONE.0);
    assert!(browser.script(EXCESS_WIDTH).as_i64() <= Some(0));
    let field = browser.script("return document.querySelector('#user').clientWidth");
    assert!(field.as_u64() >= Some(200), "{field} pixels");
    browser.look(DESK, false);
}

fn a_search_at_a_proxy_that_hangs_says_so(stage: &Stage, browser: &Browser) {
    search(browser, "ann");
    browser.wait_text("#why .reason", "suspended");
    hang(&stage.director);
    browser.wait_text("#why-state", "This answer is old: ");
    assert!(is_grey(browser, "#why"));
    search(browser, "fred");
    assert_eq!(browser.text("#why-of") + &browser.text("#why"), "");
    let silence = "No answer for “fred”: this proxy does not respond.";
    browser.wait_text("#why-state", silence);
    stage.director.signal(libc::SIGCONT);
    browser.wait_text("#why .reason", "no session of fred");
    assert_eq!(browser.text("#why-state"), "");
}

#[test]
fn an_operator_sees_the_present_state_of_each_backend() {
    let (_backends, port) = imap_backends(&Vec::from_iter(11..=36));
    let mut stage = Stage::with_mail_and_state(port);
    stage.log_in(1500);
    let browser = open(&stage, READ);
    browser.wait_text("#backends", "127.61.0.13");
    browser.script(NETWORK);
    a_drained_backend_that_is_disabled_is_down(&stage, &browser);
    the_keyboard_stays_with_its_backend(&stage, &browser);
    only_the_part_without_an_answer_is_grey(&browser);

    stage.director.stop();
    browser.wait_text("#everybody", "unknown");
    assert_eq!(browser.text("#state"), "this proxy does not respond");
    assert!(is_grey(&browser, ".backends"));
    search(&browser, "ann");
    let silence = "No answer for “ann”: this proxy does not respond.";
    browser.wait_text("#why-state", silence);

    stage.director.run();
    wait_until("the former process's events have gone", PATIENCE, || {
        !browser.text("#events").contains("backend disable")
    });
    let disabled = &stage.get("/api/v1/tier")["backends"][0]["disabled"];
    assert!(disabled["by"].to_string().contains("root"), "{disabled}");
    browser.open(&format!("http://{}/", stage.address()));
    browser.wait_text(&row("127.61.0.11"), "disabled by ");
    assert_eq!(
        browser.text(&format!("{} .pill", row("127.61.0.11"))),
        "down"
    );
}

fn a_drained_backend_that_is_disabled_is_down(stage: &Stage, browser: &Browser) {
    let (backend, pill) = (row("127.61.0.11"), format!("{} .pill", row("127.61.0.11")));
    let drain = "/api/v1/backends/127.61.0.11/drain";
    stage.admin("PUT", drain, r#"{"rate": 1000}"#).expect(200);
    browser.wait_text(&backend, "slowed by the limit on parallel moves");
    assert_eq!(browser.text(&pill), "draining");
    let mut disable = Command::new(HOMING);
    disable.args(["backend", "disable", "127.61.0.11", "--keep-users", "-a"]);
    let output = disable.arg(stage.director.admin_socket()).output();
    let output = output.expect("the program");
    assert!(output.status.success(), "{output:?}");
    browser.wait_text(&backend, "disabled by ");
    assert_eq!(browser.text(&pill), "down");
    browser.wait_text("#events", "backend disable");
}

fn the_keyboard_stays_with_its_backend(stage: &Stage, browser: &Browser) {
    let tag = json!({ "tag": "students_of_the_faculty_of_medicine_and_dentistry" }).to_string();
    for last in 21..=36 {
        let path = format!("/api/v1/backends/127.61.0.{last}");
        stage.admin("PUT", &path, &tag).expect(200);
    }
    browser.wait_text("#backends-all", "Show all 20");
    assert_eq!(count(browser, "#backends tr"), 16);
    browser.wait_text(&format!("{} .tag", row("127.61.0.21")), "students_of");
    let hidden = "const table = document.querySelector('.backends .wide');
                  return table.scrollWidth - table.clientWidth";
    assert_eq!(browser.script(hidden), 0, "a long tag hides columns");
    search(browser, "nobody");
    browser.wait_text("#why .reason", "depends on the user's tag");
    browser.wait_text("#why", "Placement under tag t1");

    let order = |method, last: u8, what: &str| {
        let path = format!("/api/v1/backends/127.61.0.{last}{what}");
        stage.admin(method, &path, "").expect(200);
    };
    // A backend that was hidden fails, and pushes the row out of the first 16.
    focus(browser, "127.61.0.32");
    order("POST", 36, "/down");
    browser.wait_text("#backends tr:nth-child(2)", "disabled by token ann");
    browser.wait_text("#backends tr:nth-child(17)", "127.61.0.32");
    assert_eq!(focused_row(browser), "127.61.0.32");
    order("POST", 32, "/down");
    browser.wait_text("#backends tr:nth-child(2)", "127.61.0.32");
    assert_eq!(focused_row(browser), "127.61.0.32");

    browser.click(&format!("{} button", row("127.61.0.32")));
    browser.wait_text("#commands-list", "homing backend enable 127.61.0.32");
    order("POST", 32, "/up");
    browser.wait_text("#commands-list", "homing backend disable 127.61.0.32");
    browser.click("#commands form button");
    assert_eq!(focused_row(browser), "127.61.0.32");

    order("DELETE", 32, "");
    browser.wait_text("#backends-all", "Show all 19");
    let is_at_table = "return document.activeElement.matches('.backends .wide')";
    assert_eq!(browser.script(is_at_table), true);
}

fn only_the_part_without_an_answer_is_grey(browser: &Browser) {
    browser.script("window.broken = '/tier'");
    let gap =
        "No present figures of the tier: the response has HTTP status 502; those in grey are of ";
    browser.wait_text("#gaps", gap);
    assert!(is_grey(browser, ".proxies") && !is_grey(browser, ".backends"));
    browser.wait_text("#backends tr:first-child .sessions", "–");
    browser.script("window.broken = '/verdict'");
    browser.wait_text("#everybody", "unknown");
    wait_until("the tier is present", PATIENCE, || {
        !is_grey(browser, ".proxies")
    });
    // As after the computer has slept: no question has failed, and all answers are an hour old.
    let wake_up = "window.broken = null;
        const real = Date.now;
        Date.now = () => real() + 3600e3;
        document.dispatchEvent(new Event('visibilitychange'));
        return [document.querySelector('main').className, document.querySelector('#state').innerText]";
    assert_eq!(
        browser.script(wake_up),
        json!(["old", "waiting for this proxy"])
    );
    browser.wait_text("#main:not(.old) #everybody", "yes");
}
