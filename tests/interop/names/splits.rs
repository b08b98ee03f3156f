//! Two processes of one name, changes of the voters, and proxies that the others refuse.

use std::fs::{self, Permissions};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use homing_kit::clock::PATIENCE;
use homing_kit::http_client::{At, Request};
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::standalone::{Site, wait_until};
use nix::sys::signal::Signal;
use serde_json::Value;

use crate::interop::names::pods::{Cluster, Pod, address, name, servers, wait_for_ring, zone};

const IMAP_PORT: u16 = 1143;
const ALONE: &str = "ring split - serving alone";
const WAITS: &str = "an earlier process of this name may still hold the lease";

/// A tier of three with a backend, whose first pods are at hosts 11 to 13.
fn tier() -> (Cluster, Backend) {
    let mut tier = Cluster::new(&[1, 2, 3]);
    tier.dns.serve(&zone(&[(1, 11), (2, 12), (3, 13), (4, 14)]));
    (tier, Backend::start((address(2), 143).into(), OFFER, 1))
}

fn open_to_all(directory: &Path) {
    fs::set_permissions(directory, Permissions::from_mode(0o777)).unwrap();
}

fn proxy(tier: &Cluster, number: u8) -> Site {
    let listener = format!("[[listener]]\ntype = \"imap\"\naddress = \"*:{IMAP_PORT}\"\n");
    let site = tier.site(number);
    open_to_all(&site.path(""));
    open_to_all(&tier.path(&format!("volume-{number}")));
    site.set("director_mail_servers", "\"10.88.0.2\"")
        .set("user", "\"nobody\"")
        .set("login_plain_networks", "\"10.88.0.0/24\"")
        .append(&listener)
}

fn fenced(tier: &Cluster, number: u8) -> Site {
    proxy(tier, number).set("director_fencing", "true")
}

fn fenced_ring(tier: &Cluster) -> [Pod; 3] {
    let pods = [1, 2, 3].map(|number| tier.start_with(number, 10 + number, fenced(tier, number)));
    pods.iter().for_each(wait_ready);
    pods
}

fn is_ready(pod: &Pod) -> bool {
    // Tests ask in a loop, some for half a minute.
    thread::sleep(Duration::from_millis(20));
    pod.http("GET", "/readyz") == 200
}

fn wait_ready(pod: &Pod) {
    wait_until("readiness", || is_ready(pod));
}

fn get(pod: &Pod, path: &str) -> String {
    let listener = At::Unix(pod.line.site.path("http"));
    Request::new("GET", path).send(&listener).expect(200).body
}

fn wait_refused(pod: &Pod) {
    wait_until("the refusal by a majority", || {
        let status: Value = serde_json::from_str(&get(pod, "/api/v1/status")).unwrap();
        !is_ready(pod) && status["not_ready"] == "refused"
    });
}

fn has_metric(pod: &Pod, sample: &str) -> bool {
    let metrics = get(pod, "/metrics");
    metrics
        .lines()
        .any(|line| line.trim_end_matches(".0") == sample)
}

/// Standard output and standard error of a command.
fn said(pod: &Pod, words: &str) -> String {
    let output = pod.command(words);
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

/// A session, or `None` if the login is refused.
fn log_in(pod: &Pod, user: &str) -> Option<TcpStream> {
    let mut client = TcpStream::connect((address(pod.host), IMAP_PORT)).unwrap();
    client.set_read_timeout(Some(PATIENCE)).unwrap();
    write!(client, "a LOGIN {user} secret\r\n").ok()?;
    let mut lines = BufReader::new(&client).lines().map_while(Result::ok);
    let answer = lines.find(|line| line.starts_with("a "))?;
    answer.starts_with("a OK").then_some(client)
}

/// Whether a session still gets answers from its backend.
fn works(mut session: &TcpStream) -> bool {
    let mut lines = BufReader::new(session).lines().map_while(Result::ok);
    session.write_all(b"b NOOP\r\n").is_ok() && lines.any(|line| line.starts_with("b OK"))
}

/// Sets the link of a pod `up` or `down`.
fn set_link(pod: &Pod, state: &str) {
    let mut command = Command::new("nsenter");
    command.args(["--net", "--target", &pod.line.main().to_string()]);
    command.args(["ip", "link", "set", "eth0", state]);
    assert!(command.status().unwrap().success());
}

fn stop(pod: Pod) {
    pod.line.stop();
}

#[test]
fn a_rollout_an_upgrade_and_a_restart_of_all_keep_each_vote() {
    let (mut tier, backend) = tier();
    let mut pods = Vec::from(fenced_ring(&tier));
    let mut places = [(1, 11), (2, 12), (3, 13)];
    for number in 1..=3 {
        stop(pods.remove(0));
        for other in &pods {
            let user = format!("new-{number}-{}", other.host);
            assert!(log_in(other, &user).is_some(), "{}", other.log());
            assert!(backend.has_read(&user));
        }
        places[usize::from(number) - 1].1 = 20 + number;
        tier.dns.serve(&zone(&places));
        pods.push(tier.start_with(number, 20 + number, fenced(&tier, number)));
        wait_ready(&pods[2]);
        assert!(!pods[2].log().contains(WAITS), "{}", pods[2].log());
    }

    // With the third one gone, the new process has a majority only by the vote of the old one.
    drop(pods.pop());
    let session = log_in(&pods[0], "ann").unwrap();
    pods[0].line.signal(Signal::SIGUSR2);
    let old = pods[0].line.follow_log("has taken over");
    pods[0].line.wait_end(old);
    wait_until("a lease for the new process", || {
        pods[0].log().matches("has granted a lease").count() == 2
    });
    assert!(works(&session));

    drop(session);
    pods.into_iter().for_each(stop);
    tier.dns.serve(&zone(&[(1, 11), (2, 12), (3, 13)]));
    for pod in fenced_ring(&tier) {
        assert!(!pod.log().contains(WAITS), "{}", pod.log());
        assert!(log_in(&pod, "ann").is_some());
    }
}

#[test]
fn a_successor_serves_only_when_the_lease_of_the_old_pod_has_expired() {
    let (mut tier, _backend) = tier();
    let [old, second, third] = fenced_ring(&tier);
    set_link(&old, "down");
    // Its volume comes to another node, where nothing shows that the old pod still runs.
    let volume = tier.path("moved");
    fs::create_dir(&volume).unwrap();
    open_to_all(&volume);
    fs::copy(
        tier.path("volume-1/state.votes"),
        volume.join("state.votes"),
    )
    .unwrap();
    fs::set_permissions(volume.join("state.votes"), Permissions::from_mode(0o644)).unwrap();
    let site = fenced(&tier, 1).set("state_path", &format!("{:?}", volume.join("state")));
    tier.dns.serve(&zone(&[(1, 21), (2, 12), (3, 13)]));
    let successor = tier.start_with(1, 21, site);
    successor.wait_log(WAITS);
    assert!(said(&successor, "status").contains(WAITS));
    assert!(log_in(&successor, "ann").is_none());
    wait_until("moves to wait for the old pod", || {
        get(&second, "/api/v1/status").contains("may still hold a lease: moves wait for it")
    });
    wait_until("the successor's lease", || {
        let has_lease = is_ready(&successor);
        assert!(!has_lease || !is_ready(&old), "both hold the lease");
        assert!(is_ready(&second) && is_ready(&third));
        has_lease
    });
    let session = log_in(&successor, "ann");

    set_link(&old, "up");
    wait_refused(&old);
    old.wait_log("another process of its name is in the ring");
    assert!(log_in(&old, "ann").is_none());
    assert!(works(&session.unwrap()));
}

#[test]
fn only_a_command_at_the_majority_changes_the_voters() {
    let (tier, _backend) = tier();
    let [first, second, third] = fenced_ring(&tier);
    let of_four = |number| fenced(&tier, number).set("director_servers", &servers(&[1, 2, 3, 4]));
    stop(third);
    let third = tier.start_with(3, 13, of_four(3));
    wait_ready(&third);
    let fourth = tier.start_with(4, 14, of_four(4));
    wait_refused(&fourth);
    assert!(has_metric(&third, "homing_ring_directors 3"));

    wait_for_ring(&[&first, &second, &third]);
    first.json(&format!("ring add name:{}", name(4)));
    wait_ready(&fourth);

    // The second one has the old list. Without the first, it and the others are three of four.
    [first, second].into_iter().for_each(stop);
    let second = tier.start_with(2, 12, fenced(&tier, 2));
    wait_ready(&second);
    assert!(has_metric(&second, "homing_ring_directors 4"));
    wait_for_ring(&[&second, &third, &fourth]);
    assert!(log_in(&second, "ann").is_some());

    // The list of the last proxy lacks only the fourth of the silent voters.
    [third, fourth].into_iter().for_each(stop);
    let steps = format!("run `homing proxy remove name:{}`", name(4));
    second.wait_log(&steps);
    wait_until("the status has the steps", || {
        get(&second, "/api/v1/verdict").contains(&steps)
    });
}

#[test]
fn a_proxy_stops_serving_only_while_an_authenticated_majority_refuses_it() {
    let (tier, _backend) = tier();
    let unfenced = |number| proxy(&tier, number).set("director_fencing", "false");
    let [first, second, third] =
        [1, 2, 3].map(|number| tier.start_with(number, 10 + number, unfenced(number)));
    fs::write(tier.path("other"), "c41e88b05a7d4f2b9e6031d7a5c8f429\n").unwrap();
    let other_secret = unfenced(4)
        .set("director_servers", &servers(&[1, 2, 4]))
        .set(
            "director_ring_secret_file",
            &format!("{:?}", tier.path("other")),
        );
    let mutual = tier.start_with(4, 14, other_secret);
    let of_addresses = unfenced(5)
        .set("director_servers", "\"10.88.0.2 10.88.0.3 10.88.0.15\"")
        .set("director_ring_secret_file", "\"\"");
    let unnamed = tier.start_with(5, 15, of_addresses);
    wait_for_ring(&[&first, &second, &third]);

    let mut session = log_in(&third, "ann").unwrap();
    first.json(&format!("ring remove name:{}", name(3)));
    wait_refused(&third);
    let ended = session
        .read_to_end(&mut Vec::new())
        .map_err(|error| error.kind());
    assert!(
        matches!(ended, Ok(_) | Err(std::io::ErrorKind::ConnectionReset)),
        "{ended:?}"
    );
    assert!(log_in(&third, "ann").is_none());
    assert!(has_metric(&third, "homing_ring_excluded 1"));
    assert!(has_metric(&third, "homing_ring_directors_refusing 2"));
    let status = said(&third, "status");
    assert!(status.contains("a majority refuses this proxy"), "{status}");
    third.wait_log("refused this proxy");

    wait_ready(&mutual);
    assert!(log_in(&mutual, "ben").is_some());
    assert!(has_metric(&mutual, "homing_ring_excluded 0"));
    assert!(has_metric(&mutual, "homing_ring_directors_refusing 2"));
    assert!(said(&mutual, "status").contains("cannot be authenticated"));
    assert!(!is_ready(&third));

    drop([first, second]);
    for alone in [&third, &mutual, &unnamed] {
        wait_ready(alone);
        assert!(log_in(alone, "ann").is_some());
        alone.wait_log("split ring: this proxy reaches 1 of 3 proxies");
        assert!(has_metric(alone, "homing_ring_directors_missing 2"));
        let status = said(alone, "status");
        // The note becomes a finding after some seconds.
        assert!(
            status.contains("this proxy is alone, 1 of 3")
                || status.contains("nothing is heard from prox"),
            "{status}"
        );
        let table = said(alone, "ring status");
        assert!(
            table.contains(ALONE) && !table.contains("ring synced"),
            "{table}"
        );
    }
    assert!(third.json("ring status").to_string().contains(ALONE));
    assert!(
        !unnamed.log().contains("ring is synced"),
        "{}",
        unnamed.log()
    );
}

#[test]
fn a_ring_without_voters_gets_fencing_with_its_added_proxy_once_that_runs() {
    let (tier, _backend) = tier();
    let start = |number, listed: &[u8]| {
        let site = proxy(&tier, number)
            .set("director_fencing", "false")
            .set("director_servers", &servers(listed));
        tier.start_with(number, 10 + number, site)
    };
    let [mut first, second] = [1, 2].map(|number| start(number, &[1, 2]));
    wait_for_ring(&[&first, &second]);
    first.json(&format!("proxy add name:{}", name(3)));
    first.wait_log(&format!("proxy {} is at", name(3)));
    let session = log_in(&first, "ann").unwrap();
    first.line.site.remove("director_fencing");
    first.line.site.write();
    let refusal = first.line.upgrade_in_vain();
    assert!(
        refusal.contains(&format!("missing: {}", name(3))),
        "{refusal}"
    );

    let third = start(3, &[1, 2, 3]);
    wait_for_ring(&[&first, &second, &third]);
    first.line.upgrade();
    first.wait_log("a majority of the proxies has granted a lease");
    assert!(works(&session));
    assert!(has_metric(&first, "homing_ring_directors 3"));
}

#[test]
fn the_last_of_two_without_voters_gets_fencing_and_serves_on() {
    let (tier, _backend) = tier();
    let [mut first, second] = [1, 2].map(|number| {
        let site = proxy(&tier, number)
            .set("director_fencing", "false")
            .set("director_servers", &servers(&[1, 2]));
        tier.start_with(number, 10 + number, site)
    });
    wait_for_ring(&[&first, &second]);
    let session = log_in(&first, "ann").unwrap();
    drop(second);
    first.line.site.remove("director_fencing");
    first.line.site.write();
    first.line.upgrade();
    wait_until("it is a half", || {
        is_ready(&first) && has_metric(&first, "homing_fencing_half 1")
    });
    assert!(works(&session) && log_in(&first, "bob").is_some());
}
