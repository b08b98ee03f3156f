//! Proxies that are known by name: they find each other wherever they run, and admit nobody else.

use std::fs;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::thread;

use homing::cluster::ring_tls::{self, Certificates, Opened, RingTransport, Subject};
use homing::os::clock;
use homing::settings::RingTls;
use homing::wire::health::{Line as HealthLine, MINOR};
use homing_kit::HOMING;
use homing_kit::clock::PATIENCE;
use homing_kit::manual::block;
use homing_kit::name_server::Zone;
use homing_kit::standalone::{Site, wait_until};
use nix::sys::signal::Signal;
use parking_lot::Mutex;

use crate::interop::names::pods::{
    Cluster, Pod, RING_PORT, SECRET, address, address_v6, id, name, servers, wait_for_ring, zone,
};

const HEALTH_PORT: u16 = 9092;
const OTHER_SECRET: &str = "c41e88b05a7d4f2b9e6031d7a5c8f429\n";
const FIRST_PLACES: [(u8, u8); 3] = [(1, 11), (2, 12), (3, 13)];

/// Starts proxies 1 to 3 at their first places, each with these changes to its settings.
fn ring_of_three(tier: &mut Cluster, change: impl Fn(u8, Site) -> Site) -> [Pod; 3] {
    tier.dns.serve(&zone(&FIRST_PLACES));
    let start = |number| tier.start_with(number, 10 + number, change(number, tier.site(number)));
    let pods = [1, 2, 3].map(start);
    wait_for_ring(&pods.each_ref());
    pods
}

/// Runs a block of the manual in a directory. `admin` is where its commands go.
fn follow_manual(script: &str, dir: &Path, admin: &Path) {
    let homing = format!("homing() {{ HOMING_ADMIN_SOCKET={admin:?} {HOMING} \"$@\"; }}");
    let mut bash = Command::new("bash");
    bash.args(["-ec", &format!("{homing}\n{script}")]);
    let output = bash.current_dir(dir).output().unwrap();
    assert!(output.status.success(), "{script}: {output:?}");
}

/// Whether `homing check` passes, and all that it says.
fn check(tier: &Cluster, site: &Site, flags: &[&str]) -> (bool, String) {
    site.write();
    let mut command = Command::new(HOMING);
    command
        .arg("check")
        .args(flags)
        .arg("-c")
        .arg(site.config());
    let output = tier.dns.resolving(&command).output().unwrap();
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.success(), said)
}

#[test]
fn a_start_waits_for_its_name_and_can_be_probed_and_stopped_meanwhile() {
    let mut tier = Cluster::new(&[1, 2, 3]);
    let [first, second, third] = [1, 2, 3].map(|number| tier.start(number, 10 + number));
    first.wait_log("waiting for this proxy's name proxy-1.example.org in DNS");
    assert_eq!(first.http("GET", "/healthz"), 200);
    assert_eq!(first.http("GET", "/readyz"), 503);
    first.line.signal(Signal::SIGHUP);
    first.wait_log("reload: done, 0 differences");
    assert!(!first.log().contains("cannot connect"), "it has dialled");
    third.line.stop();

    tier.dns.stop();
    let third = tier.start(3, 23);
    third.wait_log("waiting for this proxy's name");
    tier.dns.serve(&zone(&[(1, 11), (2, 12), (3, 23)]));
    wait_for_ring(&[&first, &second, &third]);
    wait_until("readiness", || first.http("GET", "/readyz") == 200);
}

#[test]
fn a_proxy_at_a_new_address_has_its_place_and_its_health_vote_again() {
    let mut tier = Cluster::new(&[1, 2, 3]);
    let backend = |host| TcpListener::bind((address(host), 143)).unwrap();
    let [_healthy, failing] = [2, 3].map(backend);
    let with_check = |_, site: Site| {
        site.set("director_mail_servers", "\"10.88.0.2 10.88.0.3\"")
            .set("health_quorum", "3")
            // No lookup comes from the interval.
            .set("resolve_interval", "0")
            .append(
                "[[health_check]]\nprotocol = \"tcp\"\nport = 143\ninterval = \"1 s\"\nfall = 1\n",
            )
    };
    let [first, second, third] = ring_of_three(&mut tier, with_check);
    drop(second);
    tier.dns.serve(&zone(&[(1, 11), (2, 22), (3, 13)]));
    let second = tier.start_with(2, 22, with_check(2, tier.site(2)));
    wait_for_ring(&[&first, &second, &third]);
    first.wait_log("proxy proxy-2.example.org is at 10.88.0.22");
    wait_until("the votes of the others", || {
        [&first, &third]
            .iter()
            .all(|pod| pod.has_dialled(&second, HEALTH_PORT))
    });

    drop(failing);
    wait_until("all three votes to take the backend down", || {
        let pods = [&first, &second, &third];
        pods.iter()
            .any(|pod| pod.log().contains("health takes backend 10.88.0.3 down"))
    });
}

#[test]
fn proxies_and_a_backend_change_their_addresses_in_a_network_of_ipv6() {
    let mut tier = Cluster::new(&[1, 2]);
    let places = |second, backend| {
        Zone::default()
            .address(&name(1), address_v6(11))
            .address(&name(2), address_v6(second))
            .address("imap-0.example.org", address_v6(backend))
    };
    let start = |tier: &Cluster, number, host| {
        let site = tier.site(number);
        let site = site
            .set("director_mail_servers", "\"name:imap-0.example.org\"")
            .append("[[health_check]]\nprotocol = \"tcp\"\nport = 143\ninterval = \"1 s\"\n");
        tier.start_with(number, host, site)
    };
    let wait_for_check = |backend, proxy| {
        let listener = TcpListener::bind((address_v6(backend), 143)).unwrap();
        listener.set_nonblocking(true).unwrap();
        wait_until("a check of the backend", || {
            let connection = listener.accept();
            connection.is_ok_and(|(_, peer)| peer.ip() == address_v6(proxy))
        });
    };
    tier.dns.serve(&places(12, 2));
    let first = start(&tier, 1, 11);
    let second = start(&tier, 2, 12);
    wait_until("a ring", || first.is_in_ring() && second.is_in_ring());
    wait_for_check(2, 12);

    drop(second);
    tier.dns.serve(&places(22, 3));
    let second = start(&tier, 2, 22);
    wait_until("a ring", || second.is_in_ring() && first.is_in_ring());
    wait_for_check(3, 22);
}

#[test]
fn a_secret_guards_a_ring_of_addresses_too() {
    let tier = Cluster::new(&[]);
    let start = |number: u8| {
        let host = 10 + number;
        let own = address(host);
        let listener = format!("[[listener]]\ntype = \"ring\"\naddress = \"{own}:{RING_PORT}\"\n");
        let site = tier.site_without_ring(number).append(&listener);
        let site = site.set("director_servers", "\"10.88.0.11 10.88.0.12\"");
        tier.start_with(number, host, site)
    };
    let [first, second] = [1, 2].map(start);
    wait_for_ring(&[&first, &second]);

    drop(second);
    fs::write(tier.path("secret"), OTHER_SECRET).unwrap();
    let stranger = start(2);
    stranger.wait_log("its secret is not in our director_ring_secret_file");
    assert!(!stranger.is_in_ring());
}

#[test]
fn two_proxies_that_swap_their_addresses_notice_the_stale_answers() {
    let mut tier = Cluster::new(&[1, 2, 3]);
    let [first, second, third] = ring_of_three(&mut tier, |_, site| site);
    drop([second, third]);
    let [second, third] = [tier.start(2, 13), tier.start(3, 12)];
    first.wait_log("leads to director");
    wait_until("a proxy to dial itself", || {
        (second.log() + &third.log()).contains("leads to this proxy itself")
    });
    tier.dns.serve(&zone(&[(1, 11), (2, 13), (3, 12)]));
    wait_for_ring(&[&first, &second, &third]);
}

#[test]
fn a_stale_answer_does_not_disturb_the_member_that_it_leads_to() {
    let mut tier = Cluster::new(&[1, 2, 3]);
    let mut order = [1, 2, 3];
    order.sort_by_key(|&number| id(number));
    // The dialler keeps trying the missing one, and reaches the right that it has already.
    let [dialler, missing, right] = order;
    tier.dns
        .serve(&zone(&[(dialler, 11), (missing, 12), (right, 12)]));
    let [dialler, right] = [(dialler, 11), (right, 12)]
        .map(|(number, host)| tier.start_with(number, host, tier.unfenced_site(number)));
    wait_for_ring(&[&dialler, &right]);
    let stale_dials = || dialler.log().matches("the DNS answer is stale").count();
    let changes = || {
        right.log().matches("is our left").count()
            + right.log().matches("Replacing with new").count()
    };
    let dials_before = stale_dials();
    let changes_before = changes();
    wait_until("another stale dial", || stale_dials() > dials_before);
    dialler.json("add 10.2.0.9");
    assert_eq!(changes(), changes_before, "{}", right.log());
    assert!(right.json("status").to_string().contains("10.2.0.9"));
}

#[test]
fn empty_answers_leave_the_last_addresses_in_use() {
    let mut tier = Cluster::new(&[1, 2, 3]);
    let each_second = |_, site: Site| site.set("resolve_interval", "\"1 s\"");
    let [first, second, third] = ring_of_three(&mut tier, each_second);
    tier.dns.serve(&zone(&[]));
    first.wait_log("proxy proxy-3.example.org has no address in DNS, keeping 10.88.0.13");
    assert!(first.is_in_ring());
    drop(third);
    let third = tier.start(3, 13);
    wait_for_ring(&[&first, &second, &third]);
}

/// Passes the connections to one address on to a pod, as NAT does. Returns all bytes that it has seen.
fn forward(host: u8, to: (u8, u16)) -> Arc<Mutex<Vec<u8>>> {
    let listener = TcpListener::bind((address(host), RING_PORT)).unwrap();
    let seen = Arc::new(Mutex::new(Vec::new()));
    let all = Arc::clone(&seen);
    let pump = move |mut from: TcpStream, mut to: TcpStream| {
        let seen = Arc::clone(&all);
        thread::spawn(move || {
            let mut bytes = [0; 4096];
            while let Ok(count @ 1..) = from.read(&mut bytes) {
                seen.lock().extend_from_slice(&bytes[..count]);
                let _ = to.write_all(&bytes[..count]);
            }
            let _ = to.shutdown(Shutdown::Both);
        });
    };
    thread::spawn(move || {
        for outer in listener.incoming().flatten() {
            if let Ok(inner) = TcpStream::connect((address(to.0), to.1)) {
                pump(outer.try_clone().unwrap(), inner.try_clone().unwrap());
                pump(inner, outer);
            }
        }
    });
    seen
}

#[test]
fn the_ring_works_through_nat_and_its_bytes_are_encrypted() {
    let mut tier = Cluster::new(&[1, 2]);
    tier.dns.serve(&zone(&[(1, 2), (2, 3)]));
    let seen = [forward(2, (11, 7000)), forward(3, (12, 7000))];
    let entries = "\"name:proxy-1.example.org:9090 name:proxy-2.example.org:9090\"";
    let [first, second] = [1, 2].map(|number| {
        let listener = format!(
            "[[listener]]\ntype = \"ring\"\naddress = \"{}:7000\"\n",
            address(10 + number)
        );
        let site = tier
            .site_without_ring(number)
            .set("director_servers", entries);
        tier.start_with(number, 10 + number, site.append(&listener))
    });
    wait_until("a ring", || first.is_in_ring() && second.is_in_ring());
    first.json("add 10.2.0.99");
    assert!(second.json("status").to_string().contains("10.2.0.99"));
    // One link can close a ring of two, so one of the forwarders may have seen nothing.
    let bytes = seen.map(|bytes| bytes.lock().clone()).concat();
    let text = String::from_utf8_lossy(&bytes);
    assert!(text.contains("STARTTLS\n"), "{text}");
    for hidden in ["10.2.0.", "HOST\t", "SYNC\t", "example.org", SECRET.trim()] {
        assert!(!text.contains(hidden), "{hidden} in {text}");
    }
}

#[test]
fn a_proxy_with_another_secret_or_an_unlisted_name_stays_out() {
    let mut tier = Cluster::new(&[1, 2, 3]);
    tier.dns.serve(&zone(&[(1, 11), (2, 12), (3, 13), (4, 14)]));
    let first = tier.start_with(1, 11, tier.unfenced_site(1));
    // Idle connections from the members' network leave room for the members.
    let idle =
        |port| Vec::from_iter((0..140).map(|_| TcpStream::connect((address(11), port)).unwrap()));
    let _idle = [RING_PORT, HEALTH_PORT].map(idle);
    let second = tier.start_with(2, 12, tier.unfenced_site(2));
    wait_for_ring(&[&first, &second]);

    fs::write(tier.path("other"), OTHER_SECRET).unwrap();
    let own_backend = |site: Site| site.set("director_mail_servers", "\"10.66.0.1\"");
    let other_secret = tier.site(3).set(
        "director_ring_secret_file",
        &format!("{:?}", tier.path("other")),
    );
    let impostor = tier.start_with(3, 13, own_backend(other_secret));
    let with_itself = tier.site(4).set("director_servers", &servers(&[1, 2, 4]));
    let unlisted = tier.start_with(4, 14, own_backend(with_itself));
    impostor.wait_log("its secret is not in our director_ring_secret_file");
    first.wait_log("our secret is not in its director_ring_secret_file");
    unlisted.wait_log("quits: the name that it proves is not in the list of proxies");
    for outsider in [&impostor, &unlisted] {
        assert!(!outsider.is_in_ring());
        assert!(!outsider.json("status").to_string().contains("10.2.0.1"));
    }
    assert!(!first.json("status").to_string().contains("10.66.0.1"));
    wait_for_ring(&[&first, &second]);
}

/// The lines by which a proxy of this version greets.
fn greeting(number: u8) -> String {
    let id = id(number).wire_form();
    format!(
        "VERSION\tdirector\t1\t9\thoming=20\ttls\nME\t{}\t{}\n",
        id.ip(),
        id.port()
    )
}

/// Carries a connection on until its end, and says `words` once TLS has begun. Returns what was heard inside TLS.
fn converse(mut stream: TcpStream, mut link: RingTransport, words: &[u8]) -> String {
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let mut words = words.to_vec();
    let mut opened = Opened::default();
    let mut bytes = [0; 4096];
    link.received(&[], &mut opened).unwrap();
    loop {
        if link.is_secure() {
            link.seal(&mut words);
            opened.out.append(&mut words);
        }
        let _ = stream.write_all(&std::mem::take(&mut opened.out));
        let count = stream.read(&mut bytes).unwrap_or(0);
        if count == 0 || link.received(&bytes[..count], &mut opened).is_err() {
            return String::from_utf8(opened.plain).unwrap();
        }
    }
}

#[test]
fn a_certificate_admits_only_the_name_that_it_has() {
    let mut tier = Cluster::new(&[1, 2, 3]);
    let script = block("docs/guides/named-proxies.md", "bash", "proxy certificates");
    follow_manual(&script, &tier.path(""), Path::new(""));
    follow_manual(
        "homing proxy certificates ring name:proxy-9.example.org",
        &tier.path(""),
        Path::new(""),
    );
    let dir = tier.path("ring");
    let files = |number| RingTls {
        cert: dir.join(format!("name-{}.pem", name(number))),
        key: dir.join(format!("name-{}.key", name(number))),
        ca: dir.join("ca.pem"),
    };
    let with_files = |number, site: Site| {
        let RingTls { cert, key, ca } = files(number);
        site.set("director_ring_secret_file", "\"\"")
            .set("director_ring_tls_cert", &format!("{cert:?}"))
            .set("director_ring_tls_key", &format!("{key:?}"))
            .set("director_ring_tls_ca", &format!("{ca:?}"))
    };
    let of_another = with_files(2, tier.site(1)).set("director_name", "\"proxy-1\"");
    let (passes, said) = check(&tier, &of_another, &[]);
    assert!(
        !passes && said.contains("lacks the proxy's name proxy-1.example.org"),
        "{said}"
    );
    let [first, second, third] = ring_of_three(&mut tier, with_files);

    let subject = |number| Subject::Name(name(number).parse().unwrap());
    let certificates = |number| {
        let loaded = Certificates::load(&files(number), Some(&subject(number)), clock::real());
        loaded.unwrap().certificates
    };
    // Both call themselves proxy 2.
    for (holder, why) in [
        (9, "is not in the list of proxies"),
        (3, "another name than it proves"),
    ] {
        let mut stream = TcpStream::connect((address(11), RING_PORT)).unwrap();
        let mut ask = Vec::new();
        let link = RingTransport::ask(certificates(holder), subject(1), &mut ask);
        stream.write_all(&ask).unwrap();
        let heard = converse(stream, link, greeting(2).as_bytes());
        assert!(heard.lines().last().unwrap().contains(why), "{heard}");
        assert_eq!(heard.contains("SETTINGS"), holder == 3, "{heard}");
    }
    let mut hello = Vec::new();
    HealthLine::Hello {
        minor: MINOR,
        me: id(2),
    }
    .write(&mut hello);
    let tls = ring_tls::client(&certificates(3), &subject(1)).unwrap();
    let stream = TcpStream::connect((address(11), HEALTH_PORT)).unwrap();
    converse(stream, RingTransport::Tls(tls, certificates(3)), &hello);
    first.wait_log("and proves another name");
    // Members replace connections while the ring forms. The real proxy 2 is the right neighbour by then, and stays.
    let log = first.log();
    let (_, since) = log.split_once("is not in the list of proxies").unwrap();
    for change in [" is our left", ": closed"] {
        let line = format!("proxy {}:{RING_PORT}{change}", name(2));
        assert!(!since.contains(&line), "{log}");
    }

    // DNS leads the members to a stranger that calls itself proxy 3.
    let listener = TcpListener::bind((address(2), RING_PORT)).unwrap();
    tier.dns.serve(&zone(&[(1, 11), (2, 12), (3, 2)]));
    drop(third);
    let (mut stream, from) = listener.accept().unwrap();
    stream.write_all(greeting(3).as_bytes()).unwrap();
    let link = RingTransport::accepted(Some(&certificates(9)), from.ip());
    assert_eq!(converse(stream, link, greeting(3).as_bytes()), "");
    wait_until("the cause in a log", || {
        (first.log() + &second.log()).contains("lacks the proxy's name proxy-3.example.org")
    });
}

#[test]
fn the_log_names_programs_that_cannot_be_in_the_ring() {
    let mut tier = Cluster::new(&[1, 2]);
    tier.dns.serve(&zone(&[(1, 11), (2, 12)]));
    let named = tier.start(1, 11);
    for (version, cause) in [
        ("", "it is Dovecot's director"),
        ("\thoming=8", "upgrade to 1.4.0 first"),
    ] {
        let mut stream = TcpStream::connect((address(11), RING_PORT)).unwrap();
        write!(
            stream,
            "VERSION\tdirector\t1\t9{version}\nME\t10.88.0.1\t9090\n"
        )
        .unwrap();
        named.wait_log(cause);
    }
    let by_address = |list: &str| {
        let site = tier.site(2).set("director_ring_secret_file", "\"\"");
        tier.start_with(2, 12, site.set("director_servers", list))
    };
    let listing_us = by_address("\"10.88.0.11 10.88.0.12\"");
    for pod in [&named, &listing_us] {
        pod.wait_log("one list of proxies has name: entries, and the other one has addresses");
    }
    drop(listing_us);
    let not_listing_us = by_address("\"10.88.0.12\"");
    named.wait_log("or it is Dovecot's director or a Homing that lists addresses");
    let refusal = not_listing_us.command("ring add name:proxy-1.example.org");
    let said = String::from_utf8_lossy(&refusal.stderr);
    assert!(
        !refusal.status.success() && said.contains("known by address"),
        "{said}"
    );
}

#[test]
fn an_added_proxy_is_remembered_over_a_restart_and_an_upgrade_until_it_is_removed() {
    let mut tier = Cluster::new(&[1, 2]);
    let all = zone(&[(1, 11), (2, 12), (4, 14)]);
    tier.dns.serve(&all);
    // With fencing the voters are the list.
    let first = tier.start_with(1, 11, tier.unfenced_site(1));
    let mut second = tier.start_with(2, 12, tier.unfenced_site(2).set("state_path", "\"\""));
    wait_for_ring(&[&first, &second]);
    let refusal = first.command("ring add 10.88.0.14");
    let said = String::from_utf8_lossy(&refusal.stderr);
    assert!(
        !refusal.status.success() && said.contains("give name:HOST"),
        "{said}"
    );
    let script = block("docs/guides/named-proxies.md", "bash", "proxy add");
    follow_manual(&script, &tier.path(""), &first.line.site.path("admin"));
    second.wait_log("proxy proxy-4.example.org is at 10.88.0.14");
    let saved = || fs::read_to_string(tier.path("volume-1/state.members")).unwrap();
    wait_until("the file", || {
        saved().contains("proxy-4.example.org:9090 10.88.0.14 added")
    });

    // Nobody is there to tell the new process.
    drop(first);
    second.line.signal(Signal::SIGUSR2);
    let old = second.line.follow_log("has taken over");
    second.line.wait_end(old);
    let start_fourth = || {
        tier.start_with(
            4,
            14,
            tier.unfenced_site(4)
                .set("director_servers", &servers(&[1, 2, 4])),
        )
    };
    let fourth = start_fourth();
    wait_for_ring(&[&second, &fourth]);
    drop([second, fourth]);
    let [first, fourth] = [
        tier.start_with(1, 11, tier.unfenced_site(1)),
        start_fourth(),
    ];
    let second = tier.start_with(2, 12, tier.unfenced_site(2));
    wait_for_ring(&[&first, &second, &fourth]);

    let script = block("docs/guides/named-proxies.md", "bash", "proxy remove");
    follow_manual(&script, &tier.path(""), &first.line.site.path("admin"));
    fourth.wait_log("is not in the list of proxies");
    wait_for_ring(&[&first, &second]);
    wait_until("the file", || !saved().contains("proxy-4"));
    for method in ["PUT", "DELETE"] {
        assert_eq!(
            first.http(method, "/api/v1/ring/name:proxy-5.example.org:9190"),
            200
        );
    }
}

/// Replaces the file `secret` of a directory as the kubelet does: behind two links, and readable by the group.
fn mount_secret(dir: &Path, version: &str, text: &str) {
    let file = dir.join(version).join("secret");
    fs::create_dir_all(dir.join(version)).unwrap();
    fs::write(&file, text).unwrap();
    fs::set_permissions(&file, PermissionsExt::from_mode(0o440)).unwrap();
    symlink(version, dir.join("..data_tmp")).unwrap();
    fs::rename(dir.join("..data_tmp"), dir.join("..data")).unwrap();
    if !dir.join("secret").exists() {
        symlink("..data/secret", dir.join("secret")).unwrap();
    }
}

#[test]
fn the_secret_is_rotated_with_proxies_at_different_steps() {
    let mut tier = Cluster::new(&[1, 2]);
    tier.dns.serve(&zone(&[(1, 11), (2, 12)]));
    let script = block("docs/guides/named-proxies.md", "bash", "openssl rand");
    follow_manual(&script, &tier.path(""), Path::new(""));
    let new = fs::read_to_string(tier.path("ring-secret")).unwrap();
    let mount = tier.path("mount");
    mount_secret(&mount, "..0", SECRET);
    let mounted = format!("{:?}", mount.join("secret"));
    let first = tier.start_with(
        1,
        11,
        tier.site(1).set("director_ring_secret_file", &mounted),
    );
    let saved_by_notepad = format!("\u{feff}{}\r\n{}\r\n", new.trim(), SECRET.trim());
    let steps = [
        format!("{SECRET}{new}"),
        saved_by_notepad,
        new.trim().to_owned(),
    ];
    // The first proxy reloads. The second one restarts, and is a step behind.
    for (at, text) in steps.iter().enumerate() {
        mount_secret(&mount, &format!("..{}", at + 1), text);
        let reloads = first.log().matches("reload: done").count();
        first.line.signal(Signal::SIGHUP);
        wait_until("the reload", || {
            first.log().matches("reload: done").count() > reloads
        });
        let second = tier.start(2, 12);
        wait_for_ring(&[&first, &second]);
        fs::write(tier.path("secret"), text).unwrap();
    }
    fs::write(tier.path("secret"), SECRET).unwrap();
    let outdated = tier.start(2, 12);
    outdated.wait_log("its secret is not in our director_ring_secret_file");
}

#[test]
fn the_settings_are_checked_without_dns() {
    let mut tier = Cluster::new(&[1, 2, 3]);
    tier.dns.stop();
    let site = || tier.site(2).set("director_name", "\"proxy-2\"");
    let (passes, said) = check(&tier, &site(), &[]);
    assert!(passes, "{said}");
    let (_, said) = check(
        &tier,
        &site().set("director_ring_tls_required", "false"),
        &["--security"],
    );
    assert!(
        said.contains("always require TLS") && !said.contains("the ring"),
        "{said}"
    );
    fs::set_permissions(tier.path(""), PermissionsExt::from_mode(0o755)).unwrap();
    fs::set_permissions(tier.path("secret"), PermissionsExt::from_mode(0o440)).unwrap();
    let (passes, said) = check(&tier, &site(), &[]);
    assert!(passes, "{said}");

    for (setting, value, cause) in [
        (
            "director_ring_secret_file",
            "",
            "neither a secret nor a certificate",
        ),
        (
            "director_ring_tls_cert",
            "/ring.pem",
            "director_ring_tls_cert is set too",
        ),
        (
            "director_servers",
            "name:proxy-2 10.88.0.1",
            "a ring cannot mix both kinds",
        ),
        (
            "director_servers",
            "name:proxy-2 name:10.88.0.1",
            "as in an address",
        ),
        ("director_servers", "name:proxy-2:0", "from 1 to 65535"),
        (
            "director_servers",
            "name:proxy-2.a name:proxy-2.b",
            "Several entries",
        ),
        ("director_servers", "100::1", "reserved for the ids"),
        (
            "director_name",
            "proxy-22",
            "No entry of director_servers matches director_name",
        ),
        ("director_name", "", "matches this machine's host name"),
    ] {
        let (passes, said) = check(&tier, &site().set(setting, &format!("{value:?}")), &[]);
        assert!(!passes && said.contains(cause), "{value}: {said}");
    }
    for (secret, cause) in [
        ("\n", "it has no secret"),
        (&format!("{SECRET}hunter2\n"), "fewer than 32 characters"),
        (&"ab".repeat(32), "not random"),
        (&SECRET.repeat(5), "more than 4 secrets"),
    ] {
        fs::write(tier.path("secret"), secret).unwrap();
        let (passes, said) = check(&tier, &site(), &[]);
        assert!(
            !passes && said.contains(cause) && !said.contains("hunter2"),
            "{said}"
        );
    }
}
