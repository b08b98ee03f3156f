//! Backends by name: `name:` and `srv:` in `director_mail_servers` (docs/guides/named-backends.md).

use std::fs;
use std::net::TcpListener;
use std::process::Command;

use homing_kit::HOMING;
use homing_kit::authority::{self, Authority};
use homing_kit::http_client::Request;
use homing_kit::manual::block;
use homing_kit::name_server::Zone;
use homing_kit::standalone::{EchoAuth, Peer, Site};
use nix::sys::signal::Signal;
use rcgen::SanType;

use crate::interop::names::backend_rig::{
    Client, DOVEADM, IMAP, LMTP, Proxy, SERVICE, World, backend, script, slowly,
};

const SRV: &str = "srv:_imap._tcp.dovecot.test";

fn check(world: &World, settings: &Site) -> (i32, String) {
    settings.write();
    world.run(Command::new(HOMING).arg("check").arg(settings.config()))
}

/// Runs a block of the manual at a proxy, with the names of the test.
fn follow_manual(world: &World, proxy: &Proxy, commands: &str) {
    for line in commands.lines() {
        let line = line.replace(".dovecot.mail.svc.cluster.local", ".dovecot.test");
        let words = line.strip_prefix("homing ").expect("a command");
        world.command(proxy, &words.replace("dovecot-", "imap-"));
    }
}

/// Logs twelve users in at the proxy at `host`. Returns what the Dovecot of each says about itself.
fn homes(world: &World, host: u8) -> Vec<String> {
    let home = |number| {
        let mut client = Client::connect(world.site.address(host), IMAP);
        let answer = client.log_in(&format!("user{number}"));
        assert!(answer.starts_with("a OK"), "{answer}");
        client.ask("b ID NIL", "* ID")
    };
    (0..12).map(home).collect()
}

#[test]
fn a_backend_at_a_new_address_keeps_its_users() {
    let mut world = World::new();
    let settings = |host| world.with_imap(world.ring_settings(host, SRV), host);
    let proxies = [21, 22].map(|host| world.start(settings(host)));
    let _first = world.dovecot("first", 11, "");
    let mut second = world.dovecot("second", 12, "");
    world.serve(&[(0, 11), (1, 12)]);
    let wait_locators = |world: &World, host| {
        let expected = [11, host].map(|host| world.site.address(host).to_string());
        for proxy in &proxies {
            proxy.wait_column("locator", &expected.join(" "));
        }
    };
    wait_locators(&world, 12);
    let before = homes(&world, 21);
    for name in ["first", "second"] {
        assert!(before.iter().any(|home| home.contains(name)), "{before:?}");
    }

    second.stop();
    let _second = world.dovecot("second", 13, "");
    world.serve(&[(0, 11), (1, 13)]);
    wait_locators(&world, 13);
    assert_eq!(homes(&world, 22), before);
    // Nor has the hash ring changed, which places the users whom the table has forgotten.
    world.command(&proxies[0], "flush --force-flush all");
    assert_eq!(homes(&world, 21), before);
    proxies.into_iter().for_each(Proxy::stop);
}

/// The rig fails for an id in any output, answer or log.
#[test]
fn operators_use_and_see_names() {
    let mut world = World::new();
    let _dovecot = world.dovecot("first", 11, "");
    world.serve(&[(0, 11)]);
    let [served, absent, added] = [0, 1, 2].map(backend);
    let backends = format!("name:{}. name:{absent}@spare", served.to_uppercase());
    let proxy = world.start(world.with_imap(world.settings(21, &backends), 21));
    let locator = world.site.address(11).to_string();
    proxy.wait_column("locator", &format!("{locator} -"));
    let mut client = Client::connect(world.site.address(21), IMAP);
    assert!(client.log_in("ann").starts_with("a OK"));
    assert!(world.command(&proxy, "status").contains(&locator));

    for (words, name) in [
        ("status", &served),
        ("status ann", &served),
        (&format!("status {absent}"), &absent),
        ("map", &served),
        (&format!("map name:{served}"), &served),
        (
            &format!("user sessions --local --backend {served}"),
            &served,
        ),
        (&format!("user sessions --backend name:{served}"), &served),
        ("why ann", &served),
        ("user show ann", &served),
        ("user sessions", &served),
        ("backend list", &served),
        ("backend health", &absent),
        ("dump", &absent),
        (&format!("backend add name:{added} --dry-run"), &added),
        (&format!("flush {served}"), &served),
    ] {
        for json in ["", " --json"] {
            let output = world.command(&proxy, &format!("{words}{json}"));
            assert!(output.contains(name), "{words}{json}: {output}");
        }
    }
    for (path, text) in [
        (
            "/metrics",
            format!("homing_backend_users{{backend=\"{served}\""),
        ),
        ("/api/v1/health", format!("\"address\":\"{absent}\"")),
        ("/api/v1/users/ann", served.clone()),
        ("/api/v1/settings", format!("name:{absent}@spare")),
        (&format!("/api/v1/backends/name:{served}"), locator),
        (
            &format!("/api/v1/ring/sessions?backend={served}"),
            "ann".to_owned(),
        ),
        (
            &format!("/api/v1/plan?change=add&backend=name:{added}"),
            added.clone(),
        ),
    ] {
        let body = proxy.get(path).body;
        assert!(body.contains(&text), "{path}: {body}");
    }
    for list in ["/api/v1/backends", "/api/v1/health"] {
        let first = proxy.get(&format!("{list}?limit=1")).json();
        let cursor = first["next"].as_str().unwrap();
        let second = proxy.get(&format!("{list}?cursor={cursor}")).json();
        let [first, second] = [&first, &second].map(|page| &page["items"][0]["address"]);
        assert!(second.is_string() && first != second, "{first} {second}");
    }

    let dump = world.path("dump.toml");
    fs::write(&dump, world.command(&proxy, "dump")).unwrap();
    let put = Request::new("PUT", &format!("/api/v1/backends/name:{added}"));
    let refusal = proxy.http(&put.clone().body("{}")).expect(409).json();
    assert!(refusal.to_string().contains("has no address"), "{refusal}");
    proxy
        .http(&put.body(r#"{"vhosts":30,"force":true}"#))
        .expect(200);
    for words in [
        format!("add {added} 40"),
        format!("update name:{served} 70"),
        format!("backend health hold {added}"),
        format!("down {added}"),
        format!("remove {absent}"),
    ] {
        world.command(&proxy, &words);
    }
    assert_eq!(proxy.column("vhosts"), "70 40");
    assert_eq!(proxy.column("state"), "up down");
    // Health and the events learn of a new backend at their next tick.
    for words in ["backend health", "backend health --json", "events"] {
        slowly(words, || world.command(&proxy, words).contains(&added));
    }
    world.command(&proxy, &format!("up {added}"));
    slowly("the event", || {
        let events = proxy.get("/api/v1/events").body;
        events.contains(&format!("backend {absent} was removed"))
    });
    world.command(
        &proxy,
        &format!("restore --remove-others {}", dump.display()),
    );
    assert_eq!(proxy.column("name"), format!("{served} {absent}"));
    assert_eq!(proxy.column("vhosts"), "100 100");

    for (words, status, text) in [
        ("down name:imap-9.test", 68, "imap-9.test: doesn't exist"),
        ("add name:imap-9.test:143", 64, "':' is not allowed"),
        (
            "add srv:_imap._tcp.test",
            64,
            "srv: is for the setting backends",
        ),
    ] {
        let failure = world.try_command(&proxy, words);
        assert!(
            failure.0 == status && failure.1.contains(text),
            "{failure:?}"
        );
    }
    let unknown = Request::new("DELETE", "/api/v1/backends/name:imap-9.test");
    assert!(
        proxy
            .http(&unknown)
            .expect(404)
            .body
            .contains("imap-9.test")
    );
    let state = world.path("state-21/state");
    proxy.stop();
    let (_, shown) = world.run(Command::new(HOMING).arg("state").arg(state));
    assert!(shown.contains(&served), "{shown}");
}

#[test]
fn an_srv_set_grows_and_no_answer_removes_a_backend() {
    let mut world = World::new();
    let proxy = world.start(world.settings(21, &format!("{SRV}@east")));
    proxy.wait_log("DNS has no SRV records for it");
    world.serve(&[(0, 11)]);
    proxy.wait_backends(&[0]);

    // These need TCP. The first one has left the set.
    let numbers = Vec::from_iter(0..300);
    let add = |zone: Zone, &number| zone.service(SERVICE, &backend(number), IMAP);
    world
        .dns
        .serve(&numbers[1..].iter().fold(Zone::default(), add));
    proxy.wait_backends(&numbers);
    assert!(proxy.column("tag").split(' ').all(|tag| tag == "east"));

    let lines = |text: &str| proxy.0.log().matches(&format!("{SRV}: {text}")).count();
    let failures = lines("DNS lookup failed");
    world.dns.stop();
    slowly("a failed lookup", || lines("DNS lookup failed") > failures);
    assert_eq!(proxy.backends().len(), numbers.len());
    let empty_answers = lines("DNS has no SRV records");
    world.serve(&[]);
    slowly("an empty answer", || {
        lines("DNS has no SRV records") > empty_answers
    });
    assert_eq!(proxy.backends().len(), numbers.len());
    proxy.stop();
}

#[test]
fn a_removal_lasts_until_an_operator_adds_the_backend() {
    let mut world = World::new();
    let mut targets = vec![(0, 11), (1, 12), (2, 13)];
    world.serve(&targets);
    let start = |world: &World, host| world.start(world.ring_settings(host, SRV));
    let [first, second] = [21, 22].map(|host| start(&world, host));
    first.wait_backends(&[0, 1, 2]);
    follow_manual(
        &world,
        &first,
        &block("docs/guides/named-backends.md", "bash", "backend remove"),
    );

    // A new target shows that the proxies have had an answer since, which still lists the removed one.
    let mut listed = vec![0, 1];
    let mut grow = |world: &mut World, proxies: [&Proxy; 2]| {
        let number = targets.len() as u16;
        targets.push((number, 11 + number as u8));
        listed.push(number);
        world.serve(&targets);
        for proxy in proxies {
            proxy.wait_backends(&listed);
            proxy.wait_log("imap-2.dovecot.test stays removed");
        }
    };
    grow(&mut world, [&first, &second]);
    first.stop();
    second.stop();
    fs::remove_dir_all(world.path("state-22")).unwrap();
    let [mut first, second] = [21, 22].map(|host| start(&world, host));
    grow(&mut world, [&first, &second]);
    second.stop();
    first.0.upgrade();
    let second = start(&world, 22);
    grow(&mut world, [&first, &second]);
    let dump = world.command(&second, "dump");
    assert!(
        dump.contains(r#"removed = ["name:imap-2.dovecot.test"]"#),
        "{dump}"
    );

    follow_manual(
        &world,
        &second,
        &block("docs/guides/named-backends.md", "bash", "backend add"),
    );
    first.wait_backends(&[0, 1, 2, 3, 4, 5]);
    // Without the prefix, the name of a removed backend does not stand for its address.
    world.command(&first, "remove imap-2.dovecot.test");
    world.command(&first, "add imap-2.dovecot.test");
    second.wait_backends(&[0, 1, 2, 3, 4, 5]);
    first.stop();
    second.stop();
}

#[test]
fn the_removal_of_the_last_backend_survives_a_restart() {
    let mut world = World::new();
    world.serve(&[(0, 11)]);
    let proxy = world.start(world.settings(21, SRV));
    proxy.wait_backends(&[0]);
    world.command(&proxy, "remove imap-0.dovecot.test");
    proxy.stop();
    world.serve(&[(0, 11), (1, 12)]);
    let proxy = world.start(world.settings(21, SRV));
    proxy.wait_backends(&[1]);
    proxy.stop();
}

#[test]
fn a_failing_backend_that_has_left_dns_does_not_count_for_the_floor() {
    let mut world = World::new();
    let hosts = [11, 12, 13, 14];
    let listen = |host| TcpListener::bind((world.site.address(host), IMAP)).unwrap();
    let mut listeners = Vec::from(hosts.map(listen));
    let addresses = hosts.map(|host| world.site.address(host).to_string());
    world.serve(&[(0, 11), (1, 12), (2, 13), (3, 14)]);
    let [command, fenced] = ["fence", "fenced"].map(|name| world.path(name));
    script(
        &command,
        &format!("echo $1 $HOMING_BACKEND_NAME >> {}", fenced.display()),
    );
    let check = format!(
        "[[health_check]]\nprotocol = 'tcp'\nport = {IMAP}\ninterval = '1 s'\ntimeout = '1 s'\nrise = 1\nfall = 2\n"
    );
    let settings = (world.settings(21, SRV).append(&check))
        .set("health_floor", "100")
        .set("health_fence_command", &format!("{command:?}"));
    let mut proxy = world.start(settings);
    proxy.wait_column("locator", &addresses.join(" "));

    listeners.truncate(2);
    proxy.wait_log("2 of 4 backends fail at about the same time");
    // A name server that does not answer says nothing about them.
    world.dns.stop();
    proxy.wait_log("backend imap-3.dovecot.test: DNS lookup failed");
    assert_eq!(proxy.column("state"), "up up up up");

    // The second one passes its check, so it stays without DNS. The floor keeps the third, which DNS still has.
    world.serve(&[(0, 11), (2, 13)]);
    // DNS may drop a host that boots, so the fence command waits. A lower floor ends that, and still needs all four.
    proxy.wait_log("it may be booting after a shared failure");
    assert!(!fenced.exists());
    proxy.0.site.change("health_floor", "99");
    proxy.0.site.write();
    proxy.0.signal(Signal::SIGHUP);
    proxy.wait_column("state", "up up up down");
    let told = format!("{} imap-3.dovecot.test\n", addresses[3]);
    assert_eq!(fs::read_to_string(&fenced).unwrap(), told);
    world.serve(&[]);
    proxy.wait_column("state", "up up down down");

    listeners.clear();
    slowly("the floor to keep the last backends", || {
        let kept = |backend: &serde_json::Value| backend["health"]["decision"] == "floor";
        proxy.backends().iter().any(kept)
    });
    assert!(proxy.column("state").contains("up"));
    proxy.stop();
}

#[test]
fn a_backend_with_another_name_in_its_certificate_gets_nothing_by_implicit_tls() {
    only_the_right_name_is_served("implicit", "yes");
}

#[test]
fn a_backend_with_another_name_in_its_certificate_gets_nothing_by_starttls() {
    only_the_right_name_is_served("auto", "no");
}

/// The certificate has the name of the first backend, and the address that both names lead to. `mode` is the proxies'
/// `mail_backend_tls`, and `ssl` that setting of Dovecot's listeners.
fn only_the_right_name_is_served(mode: &str, ssl: &str) {
    let mut world = World::new();
    let ca = Authority::new();
    let certificate = ca.give_with(world.site.address(11).into(), |params| {
        let name = SanType::DnsName(backend(0).try_into().unwrap());
        params.subject_alt_names.push(name);
    });
    let files = authority::write(world.site.path(), &certificate, &ca.pem());
    let [cert, key, ca] = files.map(|path| path.display().to_string());
    let secure = |service, name, port| {
        format!(
            "service {service} {{\n inet_listener {name} {{\n port = {port}\n ssl = {ssl}\n }}\n}}\n"
        )
    };
    let tls = format!(
        "protocols = imap lmtp\nssl = yes\nssl_cert = <{cert}\nssl_key = <{key}\ndoveadm_password = secret\n"
    ) + &secure("imap-login", "imap", IMAP)
        + &secure("lmtp", "lmtp", LMTP)
        + &secure("doveadm", "doveadm", DOVEADM);
    let dovecot = world.dovecot("first", 11, &tls);
    world.serve(&[(0, 11), (1, 11)]);

    for (number, host, is_right) in [(1, 21, false), (0, 22, true)] {
        let own = world.site.address(host);
        let settings = world.settings(host, &format!("name:{}", backend(number)));
        let settings = (world.with_all_protocols(settings, host))
            .set("mail_backend_tls", &format!("'{mode}'"))
            .set("ssl_client_ca_file", &format!("'{ca}'"));
        let proxy = world.start(settings);
        proxy.wait_column("locator", &world.site.address(11).to_string());

        let login = Client::connect(own, IMAP).log_in("ann");
        assert_eq!(login.starts_with("a OK"), is_right, "{login}");
        let mut lmtp = Client::connect(own, LMTP);
        lmtp.ask("LHLO mx.test", "250 ");
        lmtp.ask("MAIL FROM:<>", "250 ");
        let recipient = lmtp.ask("RCPT TO:<ann>", "");
        assert_eq!(recipient.starts_with("250 "), is_right, "{recipient}");
        let server = format!("{own}:{DOVEADM}");
        let (boxes, status) = dovecot.doveadm(&["mailbox", "list", "-S", &server, "-u", "ann"]);
        assert_eq!(status == Some(0), is_right, "{boxes}");
        slowly("the verdict of the checks", || {
            let health = &proxy.backends()[0]["health"];
            match is_right {
                true => health["state"] == "up",
                false => health["failing"].to_string().contains("certificate"),
            }
        });
        if !is_right {
            // The capability probe.
            proxy.wait_log("imap at imap-1.dovecot.test:10143: no password goes there");
            assert!(!dovecot.log_text().contains("ann"));
            let log = proxy.0.log();
            assert!(log.contains("another server may have this backend's address"));
            assert!(!log.contains("put one of those into"), "{log}");
        }
        proxy.stop();
    }
}

#[test]
fn login_processes_and_scripts_get_the_address_and_the_name() {
    let mut world = World::new();
    world.serve(&[(0, 11), (1, 12), (2, 13)]);
    let names = [0, 1, 2].map(backend);
    let addresses = [11, 12, 13].map(|host| world.site.address(host).to_string());
    let [flush, told, map] = ["flush", "told", "users"].map(|name| world.path(name));
    script(&flush, &format!("echo $3 $4 $7 $8 > {}", told.display()));
    fs::write(&map, "* old\n").unwrap();
    let backends = format!(
        "name:{}@old name:{}@old name:{}@new",
        names[0], names[1], names[2]
    );
    let settings = (world.settings(21, &backends))
        .set("director_flush_command", &format!("{flush:?}"))
        .set("user_map", &format!("{map:?}"))
        .set("kick_service", "'none'");
    let _auth = EchoAuth::spawn(&settings.path("auth-login"), false);
    let proxy = world.start(settings);
    proxy.wait_column("locator", &addresses.join(" "));

    let mut login = Peer::login(&proxy.0.login());
    let reply = login.ask(1, "user=ann|proxy");
    let has = |number: &usize| {
        reply.contains(&format!(
            "\thost={}\thostip={}",
            names[*number], addresses[*number]
        ))
    };
    let old = (0..2).find(has).unwrap_or_else(|| panic!("{reply}"));
    let new = 1 - old;
    // A login process at the backend's own address must not proxy to itself.
    let here = format!("user=ann|director_proxy_maybe|lip={}", addresses[old]);
    assert!(!login.ask(2, &here).contains("\thost="));

    let expected = |from: usize, to: usize| {
        format!(
            "{} {} {} {}\n",
            addresses[from], addresses[to], names[from], names[to]
        )
    };
    world.command(&proxy, &format!("move ann {}", names[new]));
    slowly("the flush script", || {
        fs::read_to_string(&told).is_ok_and(|text| text == expected(old, new))
    });
    let copy = format!(
        "echo $HOMING_OLD_BACKEND $HOMING_NEW_BACKEND $HOMING_OLD_BACKEND_NAME $HOMING_NEW_BACKEND_NAME > {}; false",
        told.display()
    );
    let (_, output) = world.run(&proxy.command(["user", "migrate", "ann", "new", "--run", &copy]));
    assert_eq!(
        fs::read_to_string(&told).unwrap(),
        expected(new, 2),
        "{output}"
    );
    proxy.stop();
}

#[test]
fn check_asks_no_name_server_and_explains_wrong_items() {
    let mut world = World::new();
    world.dns.stop();
    let tables = "[[tag]]\nname = 'east'\nstandby = 'name:spare.test'\nmail_backends_without_tls = 'name:spare.test'\n\
                  [[health_check]]\nprotocol = 'imap'\nbackends = ['name:imap-0.dovecot.test']\n";
    let with = |backends| check(&world, &world.settings(21, backends).append(tables));
    let (status, output) = with("srv:_imap._tcp.test@east name:spare.test@east");
    assert!(status == 0 && output.contains(", 1 SRV set,"), "{output}");
    for (backends, text) in [
        (
            "srv:_imap._tcp.test@east",
            "name:spare.test is not a backend of the tag 'east'",
        ),
        (
            "name:spare.test@east",
            "name:spare.test is the only backend",
        ),
        ("name:", "the name or one of its labels is empty"),
        ("name:imap.test:143", "a backend has no port here"),
        ("srv:10.0.0.1", "as in an address"),
        (
            "name:a.test@east name:A.test.",
            "name:a.test@east and name:a.test have the same identity",
        ),
    ] {
        let (status, output) = with(backends);
        assert!(
            status == 78 && output.contains(text),
            "{backends}: {output}"
        );
    }
}

#[test]
fn no_address_can_take_the_id_of_a_name() {
    let world = World::new();
    let settings = world.settings(21, "100::1");
    settings.write();
    let output = |command: &mut Command| {
        let output = command.output().unwrap();
        assert!(!output.status.success());
        String::from_utf8(output.stderr).unwrap()
    };
    let refusal = output(Command::new(HOMING).arg("check").arg(settings.config()));
    assert!(refusal.contains("100::/64, which is reserved"), "{refusal}");
    let proxy = world.start(world.settings(21, SRV));
    let refusal = output(&mut proxy.command(["add", "100::1"]));
    assert!(refusal.contains("100::/64 are reserved"), "{refusal}");
    assert_eq!(proxy.backends().len(), 0);
}
