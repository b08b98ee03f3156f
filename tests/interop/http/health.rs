//! Health of backends in every form in which it is told. One backend takes connections, three refuse in the end.

use std::net::TcpListener;

use serde_json::Value;

use crate::interop::http::browser::Browser;
use crate::interop::http::stage::{READ, Stage};
use homing_kit::e2e::{PATIENCE, wait_until};
use homing_kit::http_client::Request;

/// Backends without a tag: the first one to refuse is taken down, the next one is kept by the floor.
const DOWN: &str = "127.61.0.11";
const KEPT: &str = "127.61.0.13";

/// The stage with a check, which is answered at 127.61.0.12 alone in the end.
fn checked() -> Stage {
    checked_with("", "down")
}

/// As [`checked`], with further settings. `first_decision` is what they lead to for the backend that fails first.
fn checked_with(settings: &str, first_decision: &str) -> Stage {
    let good = TcpListener::bind("127.61.0.12:0").expect("a port");
    let port = good.local_addr().expect("its address").port();
    std::thread::spawn(move || good.incoming().for_each(drop));
    // The kernel takes their connections.
    let doors = [DOWN, KEPT].map(|ip| TcpListener::bind((ip, port)).expect("the same port"));
    let settings = format!(
        "{settings}[[health_check]]\nname = \"door\"\nprotocol = \"tcp\"\nport = {port}\ninterval = \"1 s\"\nfall = 2\n"
    );
    let stage = Stage::with(&settings);
    let wait = |ip: &str, key: &str, value: &str| {
        wait_until(value, PATIENCE, || health(&stage, ip)[key] == value);
    };
    wait(DOWN, "state", "up");
    wait(KEPT, "state", "up");
    let decisions = [(DOWN, first_decision), (KEPT, "floor")];
    for ((ip, decision), door) in decisions.into_iter().zip(doors) {
        drop(door);
        wait(ip, "decision", decision);
    }
    stage
}

fn health(stage: &Stage, ip: &str) -> Value {
    stage.get(&format!("/api/v1/backends/{ip}"))["health"].clone()
}

fn open_dashboard(stage: &Stage) -> Browser {
    let browser = Browser::start();
    browser.look((1280, 900), false);
    browser.open(&format!("http://{}/", stage.address()));
    browser.wait_text("#door-title", "Token");
    browser.type_into("#token", READ);
    browser.click("#door-form button");
    browser.wait_text("#backends", "127.61.0.14");
    browser
}

/// The selector of a backend's row on the dashboard.
fn row(ip: &str) -> String {
    format!("#backends tr[data-key='{ip}']")
}

#[test]
fn it_is_told_in_documents_and_metrics_and_backends_can_be_held_and_released() {
    let stage = checked();
    let (down, kept) = (DOWN, KEPT);
    let bad = health(&stage, down);
    assert_eq!(
        (&bad["state"], &bad["set_by"]),
        (&"down".into(), &"health".into())
    );
    let failing = bad["failing"][0].as_str().expect("a check");
    assert!(failing.starts_with("door: "), "{failing}");
    assert_eq!(
        stage.get(&format!("/api/v1/backends/{down}"))["state"],
        "down"
    );
    let rows = stage.get(&format!("/api/v1/backends/{down}/health"));
    assert_eq!(rows["items"][0]["check"], "door");
    wait_until("the good one is good", PATIENCE, || {
        health(&stage, "127.61.0.12")["state"] == "up"
    });
    let first = stage.get("/api/v1/health?limit=3");
    assert_eq!(first["items"].as_array().expect("rows").len(), 3);
    let next = first["next"].as_str().expect("there is a fourth");
    let last = stage.get(&format!("/api/v1/health?limit=3&cursor={next}"));
    assert_eq!(last["items"][0]["address"], "127.61.0.14");
    assert_eq!(last["next"], Value::Null);

    let metrics = stage.admin("GET", "/metrics", "").expect(200).body;
    for line in [
        format!("homing_backend_check_up{{backend=\"{down}\",tag=\"\",check=\"door\"}} 0.0"),
        "homing_backend_check_up{backend=\"127.61.0.12\",tag=\"\",check=\"door\"} 1.0".to_owned(),
        format!("homing_backend_down_by_health{{backend=\"{down}\",tag=\"\"}} 1.0"),
        format!("homing_backend_kept{{backend=\"{kept}\",tag=\"\"}} 1.0"),
        format!("homing_backend_votes_failed{{backend=\"{kept}\",tag=\"\"}} 1.0"),
        "homing_health_quorum 1.0".to_owned(),
    ] {
        assert!(metrics.contains(&line), "{line} is not in\n{metrics}");
    }

    let order = |ip: &str, what: &str| {
        let path = format!("/api/v1/backends/{ip}/{what}");
        stage.admin("POST", &path, "").expect(200);
    };
    order(down, "hold");
    wait_until("it is held", PATIENCE, || {
        health(&stage, down)["set_by"] == "hand"
    });
    let held = format!("homing_backend_held{{backend=\"{down}\",tag=\"\"}} 1.0");
    let metrics = stage.admin("GET", "/metrics", "").expect(200).body;
    assert!(metrics.contains(&held), "{metrics}");
    order(down, "release");
    wait_until("it is health's again", PATIENCE, || {
        health(&stage, down)["set_by"] == "health"
    });
    let hold = Request::new("POST", &format!("/api/v1/backends/{down}/hold"));
    hold.token(READ).send(&stage.tcp()).expect(403);
    stage
        .admin("POST", "/api/v1/backends/127.61.0.99/hold", "")
        .expect(404);
}

#[test]
fn the_page_shows_it_where_there_are_checks() {
    let unchecked = Stage::start();
    let stage = checked();
    let (down, kept) = (DOWN, KEPT);
    let browser = open_dashboard(&stage);
    browser.wait_text(&row(down), "fails");
    browser.wait_text(&row(down), "down by health");
    browser.wait_text(&row(kept), "should be down");
    browser.wait_text(&row("127.61.0.12"), "passes");
    let browser = open_dashboard(&unchecked);
    let shown = "return getComputedStyle(document.querySelector('#backends .health')).display";
    assert_eq!(browser.script(shown), "none");
}

#[test]
fn a_fence_command_that_fails_is_shown_everywhere_and_can_be_overruled() {
    let stage = checked_with("health_fence_command = \"/bin/false\"\n", "fence-failed");
    let reason = "/bin/false: exit status: 1";
    let shown = health(&stage, DOWN)["reason"].to_string();
    assert!(shown.contains(reason), "{shown}");
    let summary = stage.get("/api/v1/status")["logins"]["summary"].to_string();
    assert!(summary.contains(reason), "{summary}");
    let has_metric = |value: &str| {
        let line = format!("homing_backend_fence_failed{{backend=\"{DOWN}\",tag=\"\"}} {value}");
        let metrics = stage.admin("GET", "/metrics", "").expect(200).body;
        metrics.contains(&line)
    };
    assert!(has_metric("1.0"));
    open_dashboard(&stage).wait_text(&row(DOWN), reason);

    let path = |ip: &str| format!("/api/v1/backends/{ip}/overrule");
    let by_observer = Request::new("POST", &path(DOWN)).token(READ);
    by_observer.send(&stage.tcp()).expect(403);
    stage.admin("POST", &path("127.61.0.99"), "").expect(404);
    stage.admin("POST", &path("nonsense"), "").expect(400);
    stage.admin("POST", &path("127.61.0.12"), "").expect(200);
    assert_eq!(
        stage.get(&format!("/api/v1/backends/{DOWN}"))["state"],
        "up"
    );
    let done = stage.admin("POST", &path(DOWN), "").expect(200).json();
    assert_eq!(done["state"], "done");
    wait_until("it is down", PATIENCE, || {
        health(&stage, DOWN)["decision"] == "down"
    });
    assert!(has_metric("0.0"));
}
