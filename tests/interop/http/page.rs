//! The dashboard, in a real browser.

use std::net::SocketAddr;

use crate::interop::http::browser::Browser;
use crate::interop::http::stage::{ADMIN, READ, Stage, WRONG, imap_backends};
use homing_kit::e2e::{PATIENCE, StubAuth, wait_until};

/// By how many pixels the page is wider than the window.
pub const EXCESS_WIDTH: &str = "return document.documentElement.scrollWidth - innerWidth";
/// A key of the WebDriver protocol.
pub const ESCAPE: &str = "\u{e00c}";
pub const DESK: (u32, u32) = (1280, 900);
/// What a browser leaves of a screen of 1366×768.
const LAPTOP: (u32, u32) = (1366, 650);
pub const PHONE: (u32, u32) = (390, 844);

/// Whether the last figure, the curve and the heat map show logins. The map is copied, since the browser
/// complains of a canvas that is read again and again.
pub const DRAWN: &str = "
    const heat = document.querySelector('#heat');
    const copy = new OffscreenCanvas(heat.width, heat.height).getContext('2d', { willReadFrequently: true });
    copy.drawImage(heat, 0, 0);
    const pixels = copy.getImageData(0, 0, heat.width, heat.height).data;
    const curve = document.querySelector('#rate .area');
    const figure = parseFloat(document.querySelector('#logins').textContent);
    return figure > 0 && pixels.some((it) => it > 0) && curve.getBBox().height > 0;";

/// Names of proxies and backends that are cut off or lie over each other.
const COVERED: &str = "
    const names = [...document.querySelectorAll('#ring text, #directors .grow, #backends th, #backends td:first-child')]
        .filter((it) => it.checkVisibility() && it.textContent);
    const boxes = names.map((it) => [it, it.getBoundingClientRect()]);
    const meet = (a, b) => a.left < b.right - 1 && b.left < a.right - 1 && a.top < b.bottom - 1 && b.top < a.bottom - 1;
    const isBad = ([it, box], at) => box.left < 0 || box.right > innerWidth || it.scrollWidth > it.clientWidth + 1
            && !(it instanceof SVGElement)
        || boxes.some(([, other], index) => index !== at && meet(box, other));
    return boxes.filter(isBad).map(([it]) => it.textContent);";

/// Opens the page and gives it a token.
pub fn open(stage: &Stage, token: &str) -> Browser {
    open_at(stage.address(), token)
}

/// Opens the page of the proxy with this HTTP listener, and gives it a token.
pub fn open_at(address: SocketAddr, token: &str) -> Browser {
    let browser = Browser::start();
    browser.look(DESK, false);
    browser.open(&format!("http://{address}/"));
    browser.wait_text("#door-title", "Token");
    browser.type_into("#token", token);
    browser.click("#door-form button");
    browser
}

/// Nothing that the policy forbids was tried, and no script failed.
#[track_caller]
pub fn no_complaints(browser: &Browser) {
    for line in browser.console() {
        let refused = line.contains("401");
        assert!(refused, "the console says: {line}");
    }
    let foreign = browser.script(
        "return performance.getEntriesByType('resource').map((it) => it.name)
            .filter((it) => !it.startsWith(location.origin))",
    );
    assert_eq!(foreign, serde_json::json!([]), "requests to other sites");
}

/// On a laptop and on a phone, the verdict and three backends are in sight without scrolling. The `broken` backend is
/// the first, and has nothing green.
#[track_caller]
pub fn answers_first(browser: &Browser, broken: &str) {
    let out_of_sight = "
        scrollTo(0, 0);
        return ['#can', '#backends tr:first-child .pill.bad', '#backends tr:nth-child(3)'].filter((selector) => {
            const box = document.querySelector(selector).getBoundingClientRect();
            return !box.height || box.bottom > innerHeight || box.right > innerWidth;
        })";
    let has_green = "
        const green = getComputedStyle(document.querySelector('#backends tr:last-child .good')).color;
        return [...document.querySelectorAll('#backends tr:first-child *')]
            .some((part) => getComputedStyle(part).color === green)";
    for size in [LAPTOP, PHONE] {
        browser.look(size, false);
        browser.wait_text("#backends tr:first-child", broken);
        assert_eq!(
            browser.script(out_of_sight),
            serde_json::json!([]),
            "{size:?}"
        );
        assert_eq!(browser.script(has_green), false, "{size:?}");
    }
    browser.look(DESK, false);
}

#[test]
fn a_wrong_token_is_refused_and_the_right_one_shows_the_tier() {
    let stage = Stage::start();
    stage.log_in(60);
    let browser = open(&stage, WRONG);
    browser.wait_text("#door-fault", "not in http_tokens");
    browser.type_into("#token", READ);
    browser.click("#door-form button");
    browser.wait_text("#state", "serving alone");
    browser.wait_text("#users", "60");
    browser.wait_text("#backends", "127.61.0.14");
    browser.wait_text("#up", "4 of 4");
    assert_eq!(
        browser.script("return document.querySelectorAll('#backends tr').length"),
        4
    );
    // What changes is seen without a reload of the page.
    stage
        .admin("POST", "/api/v1/backends/127.61.0.12/down", "")
        .expect(200);
    browser.wait_text("#up", "3 of 4");
    // What needs a look comes first.
    browser.wait_text("#backends tr:first-child", "127.61.0.12");
    browser.wait_text("#backends tr:first-child", "down");
    browser.wait_text("#events", "backend 127.61.0.12 is down");
    wait_until("logins are drawn", PATIENCE, || {
        stage.log_in(60);
        browser.text("#latency").contains("99th percentile")
    });
    wait_until("the rate and the heat map have logins", PATIENCE, || {
        stage.log_in(60);
        browser.script(DRAWN) == true
    });
    browser.click("#leave");
    browser.wait_text("#state", "token needed");
    no_complaints(&browser);
}

/// Holds back the answers with samples, which every drawing waits for.
const HOLD: &str = "
    const real = fetch;
    window.held = [];
    window.fetch = async (path, options) => {
        const answer = await real(path, options);
        if (path.includes('/live')) await new Promise((release) => held.push(release));
        return answer;
    };";

#[test]
fn a_late_answer_does_not_hide_that_a_token_is_needed() {
    let stage = Stage::start();
    let browser = open(&stage, READ);
    browser.wait_text("#state", "serving alone");
    browser.script(HOLD);
    wait_until("an answer is held", PATIENCE, || {
        browser.script("return held.length > 0") == true
    });
    browser.click("#leave");
    browser.script("held.forEach((release) => release())");
    wait_until("the answer has come", PATIENCE, || {
        browser.script("return drawing") == false
    });
    assert_eq!(browser.text("#state"), "token needed");
}

#[test]
fn names_are_never_markup_and_no_data_outlasts_the_token() {
    let mut stage = Stage::start();
    stage.log_in(5);
    let browser = open(&stage, READ);
    browser.wait_text("#state", "serving alone");
    browser.type_into("#user", "user3");
    browser.click("#why-form button");
    browser.wait_text("#why", "where the hash ring says");
    browser.wait_text("#why", "127.61.0.1");
    let odd = "<img src=x onerror=alert(1)>/../ü@example.org";
    browser.script("document.getElementById('user').value = ''");
    browser.type_into("#user", odd);
    browser.click("#why-form button");
    browser.wait_text("#why", "the next login goes where the hash ring says");
    let tag = r#"{"tag": "<b>bold</b>", "vhosts": 1}"#;
    stage
        .admin("PUT", "/api/v1/backends/127.61.0.66", tag)
        .expect(200);
    browser.wait_text("#backends", "<b>bold</b>");
    assert_eq!(
        browser.script("return document.querySelectorAll('main img, main b b').length"),
        0
    );
    no_complaints(&browser);

    browser.click("#leave");
    shows_only_the_door(&browser);
    browser.type_into("#token", &format!("“{READ}”"));
    browser.click("#door-form button");
    browser.wait_text("#door-fault", "Wrong token: it has curly quotes");
    assert_eq!(browser.script("return sessionStorage.length"), 0);
    browser.type_into("#token", READ);
    browser.click("#door-form button");
    browser.wait_text("#backends", "<b>bold</b>");

    stage.director.stop();
    browser.click("#leave");
    for _ in 0..2 {
        browser.type_into("#token", ESCAPE);
        shows_only_the_door(&browser);
    }
}

/// The page asks for a token, and has no data even in its hidden parts.
#[track_caller]
fn shows_only_the_door(browser: &Browser) {
    browser.wait_text("#door-title", "Token");
    assert_eq!(browser.text("#state"), "token needed");
    assert_eq!(browser.text("main"), "");
    let page = browser.script("return document.body.outerHTML").to_string();
    for data in ["127.61.0.", "example.org", "bold", ">yes"] {
        assert!(!page.contains(data), "{data} in {page}");
    }
}

#[test]
fn the_reason_of_a_failed_login_is_readable_at_any_width() {
    let stage = Stage::start();
    let browser = open(&stage, READ);
    let user = "first.second.surname@faculty.department.university.example.org";
    let login = &stage.director.sockets().login;
    let hosts = StubAuth::ask(login, &[(user.as_bytes(), "nowhere")]);
    assert_eq!(hosts, [None]);
    browser.wait_text("#failed-logins", user);
    browser.type_into("#user", user);
    browser.click("#why-form button");
    browser.wait_text("#why .rows", user);
    let narrowest = "const reasons = document.querySelectorAll('#why .grow, #failed-logins .grow');
                     return Math.min(...[...reasons].map((it) => it.clientWidth))";
    for width in (PHONE.0..=DESK.0).step_by(50) {
        browser.look((width, DESK.1), false);
        let pixels = browser.script(narrowest);
        assert!(pixels.as_u64() >= Some(160), "{pixels} of {width} pixels");
        let too_wide = browser.script(EXCESS_WIDTH);
        assert!(too_wide.as_i64() <= Some(0), "{too_wide} beyond {width}");
    }
}

#[test]
fn it_is_usable_on_a_phone_by_day_and_by_night() {
    let (_backends, port) = imap_backends(&[11, 13, 14, 15, 16, 17, 18]);
    let checked: Vec<_> = (11..=18).map(|last| format!("127.61.0.{last}")).collect();
    let (stage, others) = Stage::proxies(
        3,
        port,
        &format!(
            "[[health_check]]\nprotocol = \"tcp\"\nport = {port}\ninterval = \"1 s\"\nbackends = {checked:?}\n"
        ),
    );
    for path in ["127.61.0.17", "127.61.0.18"].map(|it| format!("/api/v1/backends/{it}")) {
        stage.admin("PUT", &path, "").expect(200);
    }
    let browser = open(&stage, ADMIN);
    browser.wait_text("#state", "ring synced");
    wait_until("all directors are drawn", PATIENCE, || {
        browser.script("return document.querySelectorAll('#ring circle').length") == 3
    });
    // As many as there are, in however many parts they come.
    wait_until("all parts of a list are asked for", PATIENCE, || {
        browser.script("return askAll('/api/v1/ring', 1).then((items) => items.length)") == 3
    });
    stage
        .admin("POST", "/api/v1/backends/127.61.0.13/down", "")
        .expect(200);
    stage
        .admin("PATCH", "/api/v1/backends/127.61.0.14", r#"{"vhosts": 50}"#)
        .expect(200);
    wait_until("the dead backend is down", PATIENCE, || {
        stage.get("/api/v1/backends/127.61.0.12")["state"] == "down"
    });
    // Logins come and go like waves, while somebody looks.
    let (mut logins, mut sessions) = (0, std::collections::VecDeque::new());
    wait_until("there is something to be seen", 4 * PATIENCE, || {
        let drawn = browser.script("return samples.length").as_u64();
        let drawn = drawn.expect("a number");
        for _ in 0..10 * (8 + (drawn / 3).pow(2) % 13) {
            logins += 1;
            sessions.push_front(stage.session(&format!("user{}", logins % 900)));
            sessions.truncate(150);
        }
        drawn > 5 && logins > 900
    });
    stage
        .admin(
            "PUT",
            "/api/v1/backends/127.61.0.15/drain",
            r#"{"rate": 3}"#,
        )
        .expect(200);
    let _searched = stage.session("user7");
    browser.type_into("#user", "user7");
    browser.click("#why-form button");
    browser.wait_text("#why", "user7 is logged in");
    browser.wait_text("#top-users", "user");
    browser.wait_text("#backends", "draining");
    browser.wait_text("#backends tr:nth-child(1)", "down by health");
    browser.wait_text("#backends tr:nth-child(2)", "manual override");
    let ground = || browser.script("return getComputedStyle(document.body).backgroundColor");
    let mut grounds = Vec::new();
    for (name, size, dark) in [
        ("page-light", DESK, false),
        ("page-dark", DESK, true),
        ("page-phone", PHONE, false),
        ("page-phone-dark", PHONE, true),
    ] {
        browser.look(size, dark);
        let too_wide = browser.script(EXCESS_WIDTH);
        assert!(
            too_wide.as_i64() <= Some(0),
            "{name}: {too_wide} pixels too wide"
        );
        let hidden = "const table = document.querySelector('.backends .wide');
                      return table.scrollWidth - table.clientWidth";
        assert_eq!(browser.script(hidden), 0, "{name}: the table is wider");
        let below = browser.script(
            "return document.documentElement.scrollHeight
                 - Math.max(innerHeight, document.querySelector('main').getBoundingClientRect().bottom + scrollY)",
        );
        assert!(
            below.as_f64() < Some(1.0),
            "{name}: {below} pixels of nothing at the end"
        );
        browser.wait_text("#state", "ring synced");
        grounds.push(ground());
    }
    assert_ne!(grounds[0], grounds[1]);
    assert_eq!(grounds[0], grounds[2]);
    no_complaints(&browser);
    drop(others);
}

#[test]
fn ten_proxies_and_200_backends_can_be_read() {
    let (stage, others) = Stage::in_ring_of(10, "");
    let browser = open(&stage, ADMIN);
    grow(&stage);
    stage.log_in(900);
    browser.wait_text("#backends-all", "Show all 200");
    browser.wait_text("#users", "900");
    browser.wait_text("#everybody", "yes");
    let count = |what: &str| {
        browser.script(&format!(
            "return document.querySelectorAll({what:?}).length"
        ))
    };
    wait_until("all directors are drawn", PATIENCE, || {
        count("#ring circle") == 10 && count("#directors li") == 10
    });
    assert_eq!(count("#directors a"), 9, "links to the others");
    for (name, size) in [("page-many", DESK), ("page-many-phone", PHONE)] {
        browser.look(size, false);
        assert_eq!(browser.script(COVERED), serde_json::json!([]), "{name}");
    }
    browser.click("#backends-all");
    wait_until("all backends", PATIENCE, || count("#backends tr") == 200);
    no_complaints(&browser);
    drop(others);
}

/// Adds backends until there are 200, and has all users forgotten, so that the new ones get some.
fn grow(stage: &Stage) {
    let mut dump = stage.get("/api/v1/dump");
    let backends = dump["backends"].as_array_mut().expect("a list");
    for number in backends.len()..200 {
        let (address, weight) = (format!("127.61.1.{number}"), [100, 50][number % 2]);
        backends.push(serde_json::json!({ "address": address, "vhosts": weight, "state": "up" }));
    }
    stage
        .admin("POST", "/api/v1/restore", &dump.to_string())
        .expect(200);
    stage
        .admin("POST", "/api/v1/flush", r#"{"force": true}"#)
        .expect(200);
}
