//! The page for everybody: with the keyboard, a screen reader, weak eyes or a phone.

use serde_json::{Value, json};

use crate::interop::http::browser::Browser;
use crate::interop::http::page::{DESK, ESCAPE, PHONE, answers_first, open};
use crate::interop::http::stage::{READ, Stage};
use homing_kit::e2e::{PATIENCE, wait_until};

/// Keys of the WebDriver protocol.
const ENTER: &str = "\u{e007}";
const CONTROL: &str = "\u{e009}";

/// Texts that stand out from their ground by less than WCAG AA asks for, 4.5 to 1.
const FAINT: &str = r#"
    const parts = (color) => color.match(/[\d.]+/g).map(Number);
    const light = (color) => {
        const [red, green, blue] = parts(color).map((it) => it / 255)
            .map((it) => (it <= 0.04045 ? it / 12.92 : ((it + 0.055) / 1.055) ** 2.4));
        return 0.2126 * red + 0.7152 * green + 0.0722 * blue;
    };
    const ground = (element) => {
        for (let at = element; at; at = at.parentElement) {
            const color = getComputedStyle(at).backgroundColor;
            if (parts(color)[3] !== 0) return color;
        }
        return "rgb(255, 255, 255)";
    };
    const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
    const faint = [];
    while (texts.nextNode()) {
        const element = texts.currentNode.parentElement;
        if (!texts.currentNode.data.trim() || !element.checkVisibility()) continue;
        const style = getComputedStyle(element);
        const own = light(element.closest("svg") ? style.fill : style.color);
        const [low, high] = [own, light(ground(element))].sort((a, b) => a - b);
        const contrast = (high + 0.05) / (low + 0.05);
        if (contrast < 4.5) faint.push(`${contrast.toFixed(2)}: ${texts.currentNode.data}`);
    }
    return faint;"#;

/// What can be used, and has no name that a screen reader could say.
fn nameless(browser: &Browser) -> Vec<Value> {
    let roles = [
        "button",
        "link",
        "textbox",
        "searchbox",
        "image",
        "region",
        "table",
        "dialog",
    ];
    let tree = browser.devtools("Accessibility.getFullAXTree", json!({}));
    let nodes = tree["nodes"].as_array().expect("a tree").iter();
    let of_role = |node: &&Value| {
        node["ignored"] == false && roles.iter().any(|role| node["role"]["value"] == *role)
    };
    let mut named = 0;
    let found = nodes.filter(of_role).filter(|node| {
        let has_name = node["name"]["value"]
            .as_str()
            .is_some_and(|name| !name.is_empty());
        named += usize::from(has_name);
        !has_name
    });
    let found = found.cloned().collect();
    assert!(named > 5, "only {named} have names");
    found
}

#[test]
fn a_command_is_copied_with_the_keyboard_and_a_selected_address_stays_selected() {
    let stage = Stage::start();
    stage.log_in(30);
    let browser = open(&stage, READ);
    browser.wait_text("#backends", "127.61.0.13");
    let select = "const row = document.querySelector('#backends tr:nth-child(3)');
                  getSelection().selectAllChildren(row.firstElementChild);";
    browser.script(select);
    // The row changes its place and the figures change.
    for (place, last) in [(1, 12), (2, 13)] {
        let path = format!("/api/v1/backends/127.61.0.{last}/down");
        stage.admin("POST", &path, "").expect(200);
        let row = format!("#backends tr:nth-child({place})");
        browser.wait_text(&row, &format!("127.61.0.{last}"));
        browser.wait_text(&row, "down");
        stage.log_in(60 + last);
        browser.wait_text("#users", &(60 + last).to_string());
        let selected = browser.script("return String(getSelection())");
        assert_eq!(selected, "127.61.0.13");
    }

    let first = "#backends tr:first-child button";
    browser.type_into(first, ENTER);
    browser.wait_text("#commands-title", "Backend 127.61.0.12");
    browser.type_into("#commands-list li:first-child button", ENTER);
    browser.wait_text("#copied", "Copied: homing backend enable 127.61.0.12");
    browser.type_into("#commands form button", ESCAPE);
    // The keyboard is where it was, also after the page has been drawn again.
    let at = "return document.activeElement === document.querySelector('#backends tr:first-child button')";
    assert_eq!(browser.script(at), true);
    stage.log_in(99);
    browser.wait_text("#users", "99");
    assert_eq!(browser.script(at), true);
    browser.type_into("#user", &format!("{CONTROL}v"));
    let pasted = browser.script("return document.querySelector('#user').value");
    assert_eq!(pasted, "homing backend enable 127.61.0.12");
}

#[test]
fn texts_have_contrast_and_what_can_be_used_has_a_name() {
    let (stage, others) = Stage::in_ring("");
    let browser = open(&stage, READ);
    for last in [11, 12] {
        let path = format!("/api/v1/backends/127.61.0.{last}/down");
        stage.admin("POST", &path, "").expect(200);
    }
    browser.wait_text("#state", "ring synced");
    browser.wait_text("#backends tr:nth-child(2)", "down");
    browser.wait_text("#events", "is down");
    answers_first(&browser, "127.61.0.11");
    browser.type_into("#user", "ann");
    browser.click("#why-form button");
    browser.wait_text("#why", "hash ring says");
    for (size, dark) in [(DESK, false), (DESK, true), (PHONE, false)] {
        browser.look(size, dark);
        assert_eq!(browser.script(FAINT), json!([]), "dark: {dark}");
        assert_eq!(nameless(&browser), [] as [Value; 0]);
    }
    // On a phone the backends come before the charts, with weight and users to be seen.
    let seen = browser.script(
        "const top = (it) => document.querySelector(it).getBoundingClientRect().top;
         const heads = [...document.querySelectorAll('.backends th')]
             .filter((it) => it.checkVisibility() && it.getBoundingClientRect().right <= innerWidth);
         return [top('.backends') < top('.live'), top('.backends') < top('.ring'),
             heads.map((it) => it.innerText.trim()).join(' '),
             document.querySelector('.backends .wide').scrollWidth - document.querySelector('.backends .wide').clientWidth]",
    );
    assert_eq!(seen[0], true);
    assert_eq!(seen[1], true);
    assert_eq!(seen[3], 0, "a part of the table is out of sight");
    let heads = seen[2].as_str().expect("titles");
    assert!(
        heads.contains("Weight") && heads.contains("Users"),
        "{heads}"
    );
    // A link leads to the next proxy's page.
    browser.look(DESK, false);
    browser.click("#directors a");
    wait_until("another director's page", PATIENCE, || {
        let host = browser.script("return location.host");
        host != stage.address().to_string().as_str()
            && host.as_str().is_some_and(|it| it.ends_with(":8080"))
    });
    browser.wait_text("#door-title", "Token");
    drop(others);
}
