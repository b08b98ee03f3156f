//! Every route that the description has.

use crate::interop::http::schema::Described;
use crate::interop::http::stage::{ADMIN, READ, Stage, WRONG};
use homing_kit::e2e::{PATIENCE, wait_until};
use homing_kit::http_client::Request;

/// A path with something in the place of each name.
pub fn filled(path: &str) -> String {
    path.replace("{address}", "127.61.0.11")
        .replace("{user}", "user1")
        .replace("{hash}", "7")
        .replace("{tag}", "pair")
        .replace("{network}", "192.0.2.0%2F24")
}

pub fn described(stage: &Stage) -> Described {
    let answer = Request::new("GET", "/api/openapi.json").send(&stage.tcp());
    Described::new(answer.expect(200).json())
}

#[test]
fn without_the_right_token_nothing_is_told_or_done() {
    let stage = Stage::start();
    stage.wait_until_ready();
    let described = described(&stage);
    let before = stage.get("/api/v1/dump");
    let (mut open, mut closed) = (Vec::new(), 0);
    for (method, path, operation) in described.operations() {
        let request = || Request::new(&method, &filled(&path));
        if operation["security"].is_null() {
            request().send(&stage.tcp()).expect(200);
            open.push(path);
            continue;
        }
        closed += 1;
        let answer = request().send(&stage.tcp()).expect(401);
        assert!(
            answer.head.contains("www-authenticate: bearer"),
            "{answer:?}"
        );
        answer.problem("client");
        if method != "GET" {
            let answer = request().token(READ).body("{}").send(&stage.tcp());
            answer.expect(403).problem("client");
        }
        // Each from an address of its own: a peer that guesses is not listened to.
        let wrong = request().token(WRONG);
        let basic = request().header("Authorization", "Basic YTpi");
        for request in [wrong, basic] {
            let answer = request.send_on(stage.connect_from(10 + closed)).expect(401);
            answer.problem("client");
        }
        // On a path as well, where none would do. All who use it are one peer.
        if closed <= 10 {
            request().token(WRONG).send(&stage.path()).expect(401);
        }
    }
    open.sort();
    let files = [
        "/",
        "/api/openapi.json",
        "/favicon.svg",
        "/healthz",
        "/page.css",
        "/page.js",
        "/readyz",
    ];
    assert_eq!(open, files);
    assert!(closed > 25, "{closed}");
    assert_eq!(stage.get("/api/v1/dump"), before, "something was changed");
    stage.director.wait_log("with a wrong token");
}

#[test]
fn wrong_tokens_do_not_lock_out_others_at_the_same_address() {
    let stage = Stage::start();
    let mut statuses = Vec::new();
    for _ in 0..40 {
        let answer = Request::new("GET", "/metrics")
            .token(WRONG)
            .send(&stage.tcp());
        statuses.push(answer.status);
    }
    assert_eq!(statuses[0], 401);
    assert_eq!(*statuses.last().expect("some"), 429);
    Request::new("GET", "/metrics")
        .token(READ)
        .send(&stage.tcp())
        .expect(200);
}

#[test]
fn every_route_refuses_a_huge_body_and_an_unknown_parameter() {
    let stage = Stage::start();
    let huge = vec![b' '; 5 << 20];
    let before = stage.get("/api/v1/dump");
    for (method, path, _) in described(&stage).operations() {
        let request = Request::new(&method, &filled(&path)).token(ADMIN);
        let answer = request.body(&huge).send(&stage.tcp());
        let detail = answer.expect(413).problem("client");
        assert!(detail.contains("body"), "{detail}");
        let odd = format!("{}?no_such=1", filled(&path));
        let answer = Request::new(&method, &odd).token(ADMIN).send(&stage.tcp());
        let detail = answer.expect(400).problem("client");
        assert!(detail.contains("no_such"), "{detail}");
    }
    // Also one whose length is not said before.
    let chunks = "20000\r\n".to_owned() + &" ".repeat(0x20000) + "\r\n0\r\n\r\n";
    let request = Request::new("POST", "/api/v1/users/user1/move")
        .token(ADMIN)
        .header("Transfer-Encoding", "chunked");
    let mut stream = stage.tcp().connect();
    let _ = stream.write_all(&[request.bytes(), chunks.into_bytes()].concat());
    let mut said = Vec::new();
    let _ = stream.read_to_end(&mut said);
    homing_kit::http_client::Answer::parse(&said).expect(413);
    let long = format!("/api/v1/status?{}", "a".repeat(5000));
    Request::new("GET", &long)
        .token(ADMIN)
        .send(&stage.tcp())
        .expect(414);
    let head = Request::new("GET", "/").header("X-Long", &"a".repeat(20_000));
    head.send(&stage.tcp()).expect(431);
    assert_eq!(stage.get("/api/v1/dump"), before);
}

#[test]
fn every_answer_is_as_it_is_described() {
    let stage = Stage::with_mail_and_state(1143);
    stage.wait_until_ready();
    stage.log_in(50);
    let described = described(&stage);
    stage
        .admin(
            "PUT",
            "/api/v1/backends/127.61.0.13/drain",
            r#"{"rate": 1}"#,
        )
        .expect(200);
    let mut checked = 0;
    let mut operations = described.operations();
    // What takes something away comes last.
    operations.sort_by_key(|(method, path, _)| (method == "DELETE", path == "/api/v1/leave"));
    for (method, path, operation) in operations {
        // A proxy that is not there would have the ring wait for it.
        if path == "/api/v1/ring/{address}" {
            continue;
        }
        // They need a tag with a standby: see `requests.rs`.
        if path.starts_with("/api/v1/tags/{tag}/fail") {
            continue;
        }
        // It needs a user map, and has the answer of `/api/v1/homes/init`.
        if path == "/api/v1/homes" && method == "POST" {
            continue;
        }
        // It needs a fence command that fails: see `health.rs`.
        if path == "/api/v1/backends/{address}/overrule" {
            continue;
        }
        // It would replace the process. It has the answer of `/api/v1/reload`.
        if path == "/api/v1/upgrade" {
            continue;
        }
        let body = match (method.as_str(), path.as_str()) {
            (_, "/api/v1/backends/{address}") if method != "DELETE" => r#"{"vhosts": 50}"#,
            (_, "/api/v1/backends/{address}/drain") => r#"{"rate": 2}"#,
            (_, "/api/v1/users/{user}/move") => r#"{"backend": "127.61.0.12"}"#,
            (_, "/api/v1/bans/{network}") => r#"{"seconds": 600}"#,
            (_, "/api/v1/suspensions/{user}") => r#"{"why": "repair"}"#,
            (_, "/api/v1/ring/homes") => r#"{"users": ["user1"], "tag": "t1"}"#,
            (_, "/api/v1/homes/init") => r#"{"force": true}"#,
            (_, "/api/v1/copies") => {
                r#"{"user": "user1", "step": "check", "from": "127.61.0.11", "to": "127.61.0.12", "seconds": 1}"#
            }
            (_, "/api/v1/ring/names") => r#"{"name": "proxy-4.example.org"}"#,
            (_, "/api/v1/test-logins") => r#"{"source": "[::1]:1"}"#,
            (_, "/api/v1/test-logins/session") => r#"{"client": "192.0.2.1"}"#,
            (_, "/api/v1/restore") => r#"{"format": 1, "backends": []}"#,
            _ => "",
        };
        let with_body = if operation["requestBody"].is_null() {
            ""
        } else {
            body
        };
        let path = match path.as_str() {
            "/api/v1/backends/{address}/drain" => "/api/v1/backends/127.61.0.13/drain".to_owned(),
            "/api/v1/plan" => "/api/v1/plan?change=down&backend=127.61.0.11".to_owned(),
            "/api/v1/traces/{id}/read" => {
                let started = stage.admin("POST", "/api/v1/users/user1/trace", "");
                let id = started.expect(200).json()["id"].clone();
                path.replace("{id}", id.as_str().expect("an id"))
            }
            "/api/v1/copies/{id}" => {
                let started = stage.admin("POST", "/api/v1/backends/127.61.0.11/listing", "");
                let id = started.expect(200).json()["id"].clone();
                path.replace("{id}", id.as_str().expect("an id"))
            }
            path => filled(path),
        };
        let mut answer = stage.admin(&method, &path, with_body);
        // A user that the flush before has just moved is left alone for a while.
        wait_until("nothing else is under way", PATIENCE, || {
            if answer.status == 409 {
                answer = stage.admin(&method, &path, with_body);
            }
            answer.status != 409
        });
        let answer = answer.expect(200);
        if operation["responses"]["200"]["content"]["application/json"].is_object()
            && path != "/api/openapi.json"
        {
            described.check(operation, &answer.json());
            checked += 1;
        }
        assert!(
            answer.head.contains("x-content-type-options: nosniff"),
            "{path}"
        );
        assert!(answer.head.contains("cache-control: no-store"), "{path}");
    }
    assert!(checked > 24, "{checked}");
    stage
        .admin("PUT", "/api/v1/ring/127.61.0.99?port=9090", "")
        .expect(200);
    assert!(
        stage
            .get("/api/v1/ring")
            .to_string()
            .contains("127.61.0.99")
    );
}

#[test]
fn what_is_not_there_is_a_problem_with_a_cause() {
    let stage = Stage::start();
    for (method, path, body, status, cause) in [
        ("GET", "/api/v2/status", "", 404, "openapi"),
        ("POST", "/api/v1/status", "", 405, "method"),
        (
            "GET",
            "/api/v1/backends/127.61.0.99",
            "",
            404,
            "127.61.0.99",
        ),
        (
            "POST",
            "/api/v1/backends/127.61.0.99/down",
            "",
            404,
            "127.61.0.99",
        ),
        (
            "GET",
            "/api/v1/backends/host",
            "",
            400,
            "neither an IP address",
        ),
        (
            "PUT",
            "/api/v1/backends/127.61.0.11",
            r#"{"vhosts": 1001}"#,
            422,
            "1000",
        ),
        (
            "PUT",
            "/api/v1/backends/127.61.0.11",
            r#"{"tag": "x"}"#,
            409,
            "remove it first",
        ),
        (
            "PUT",
            "/api/v1/backends/127.61.0.11",
            r#"{"weight": 1}"#,
            400,
            "unknown field",
        ),
        ("PATCH", "/api/v1/backends/127.61.0.11", "", 400, "vhosts"),
        ("GET", "/api/v1/backends?limit=0", "", 400, "1 to 1000"),
        ("GET", "/api/v1/users?cursor=x", "", 400, "cursor"),
        ("GET", "/api/v1/plan?change=down", "", 400, "backend"),
        (
            "GET",
            "/api/v1/plan?change=up&backend=127.61.0.99",
            "",
            404,
            "127.61.0.99",
        ),
        (
            "POST",
            "/api/v1/users/ann/move",
            r#"{"backend": "127.61.0.99"}"#,
            404,
            "127.61.0.99",
        ),
        (
            "GET",
            "/api/v1/backends/127.61.0.11/drain",
            "",
            404,
            "not being drained",
        ),
        ("DELETE", "/api/v1/ring/127.61.0.99", "", 404, "127.61.0.99"),
        (
            "POST",
            "/api/v1/restore",
            r#"{"format": 7, "backends": []}"#,
            400,
            "format 7",
        ),
    ] {
        let answer = stage.admin(method, path, body).expect(status);
        let detail = answer.problem("client");
        assert!(detail.contains(cause), "{method} {path}: {detail}");
    }
    let elsewhere = Request::new("POST", "/api/v1/backends/127.61.0.11/down")
        .header("Origin", "http://elsewhere.example");
    elsewhere.send(&stage.path()).expect(403);
    let here =
        Request::new("POST", "/api/v1/backends/127.61.0.11/up").header("Origin", "http://homing");
    here.send(&stage.path()).expect(200);
}
