//! Operators see no id: not in the output of a command, in the answer of a route, or in the log.

use homing_kit::http_client::{At, Request};

use crate::interop::names::backend_rig::without_ids;
use crate::interop::names::pods::{Cluster, Pod, address, name, wait_for_ring, zone};

const FIRST: &str = "imap-0.example.org";
const SECOND: &str = "imap-1.example.org";

/// All that a command prints. The proxy may reject the command, but its arguments must be valid.
fn output(pod: &Pod, words: &str) -> String {
    let output = pod.command(words);
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_ne!(output.status.code(), Some(64), "{words}: {text}");
    without_ids(text)
}

/// The routes come from the OpenAPI document, so a new one is covered.
fn get_all_routes(pod: &Pod) {
    let listener = At::Unix(pod.line.site.path("http"));
    let get = |path: &str| Request::new("GET", path).send(&listener);
    let document = get("/api/openapi.json").json();
    let paths = document["paths"].as_object().unwrap().iter();
    for (path, _) in paths.filter(|(_, methods)| methods["get"].is_object()) {
        let path = path.replace("{address}", SECOND).replace("{user}", "ann");
        let answer = get(&path.replace("{hash}", "7").replace("{id}", "7"));
        assert_ne!(answer.status, 429, "{path}");
        without_ids(answer.body);
    }
}

#[test]
fn a_named_ring_with_named_backends_shows_no_id() {
    let mut tier = Cluster::new(&[1, 2]);
    let names = zone(&[(1, 11), (2, 12)]).address(FIRST, address(2));
    tier.dns.serve(&names.address(SECOND, address(3)));
    let [own, other] = [1, 2].map(|number| {
        let backends = format!("'name:{FIRST} name:{SECOND}'");
        let site = tier
            .site(number)
            .set("director_mail_servers", &backends)
            .set("mail_backends_without_tls", &format!("'name:{FIRST}'"));
        tier.start_with(number, 10 + number, site)
    });
    wait_for_ring(&[&own, &other]);
    output(&other, &format!("user move ann {FIRST} --now"));
    output(&other, &format!("backend weight {FIRST} 50"));
    output(&other, &format!("backend drain {SECOND} --now"));
    own.wait_log(&format!("HOST-UPDATE {FIRST} 50"));

    let proxy = name(2);
    for (words, expected) in [
        ("status", FIRST),
        ("events", FIRST),
        ("backend list", SECOND),
        ("user show ann", FIRST),
        ("config show", FIRST),
        ("proxy list", &proxy),
        ("ring status", &proxy),
        (&format!("proxy can-stop {proxy}"), &proxy),
        (&format!("backend drain {FIRST} --now"), FIRST),
    ] {
        for json in ["", " --json"] {
            let text = output(&own, &format!("{words}{json}"));
            assert!(text.contains(expected), "{words}{json}: {text}");
        }
    }
    get_all_routes(&own);
    without_ids(other.line.stop());
    without_ids(own.line.stop());
}
