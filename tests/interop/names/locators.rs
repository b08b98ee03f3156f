//! Addresses that pass from one backend to another (docs/guides/named-backends.md, a new address). The backends say
//! whom they serve.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::net::Ipv4Addr;
use std::thread;

use homing_kit::clock::PATIENCE;
use homing_kit::e2e::{
    self, BACKENDS, Case, DirectorKind, DirectorPlacement, DirectorTier, DirectorTierSpec, Dovecot,
    LoginMode, User, Version,
};
use homing_kit::name_server::{NameServer, Zone};
use homing_kit::standalone::line::Line;
use nix::sys::stat::Mode;
use nix::unistd::mkfifo;
use serde_json::json;

use crate::interop::names::backend_rig::{
    Client, DOVEADM, IMAP, LMTP, Proxy, World, backend, slowly,
};

const USERS: usize = 8;
/// The last parts of the proxies' addresses. The first gets current answers, and the second stale ones.
const CURRENT: u8 = 21;
const STALE: u8 = 22;

/// Two proxies before two backends, which begin at 11 and 12. The name server of the second proxy never learns more.
struct Disagreeing {
    proxies: Vec<Proxy>,
    stale_dns: NameServer,
    world: World,
}

impl Disagreeing {
    fn start(mut world: World) -> Disagreeing {
        world.serve(&[(0, 11), (1, 12)]);
        let zone = Zone::default()
            .address(&backend(0), world.site.address(11))
            .address(&backend(1), world.site.address(12));
        let mut tier = Disagreeing {
            proxies: Vec::new(),
            stale_dns: NameServer::start(world.site.address(54), &zone),
            world,
        };
        tier.start_proxy(CURRENT);
        tier.start_proxy(STALE);
        tier.wait_locators([11, 12]);
        tier
    }

    fn start_proxy(&mut self, host: u8) {
        let backends = format!("name:{} name:{}", backend(0), backend(1));
        let settings = self.world.ring_settings(host, &backends);
        let settings = self.world.with_imap(settings, host);
        let dns = match host {
            STALE => &self.stale_dns,
            _ => &self.world.dns,
        };
        let command = dns.resolving(&settings.command());
        let proxy = Proxy(Line::begin(settings, command));
        proxy.wait_log("ready: ");
        self.proxies.push(proxy);
    }

    fn wait_locators(&self, hosts: [u8; 2]) {
        let expected = hosts.map(|host| self.world.site.address(host).to_string());
        for proxy in &self.proxies {
            proxy.wait_column("locator", &expected.join(" "));
        }
    }

    /// Logs all users in at a proxy.
    fn sessions(&self, host: u8) -> Vec<Client> {
        let log_in = |number| {
            let mut client = Client::connect(self.world.site.address(host), IMAP);
            let answer = client.log_in(&format!("user{number}"));
            assert!(answer.starts_with("a OK"), "{answer}");
            client
        };
        (0..USERS).map(log_in).collect()
    }
}

/// What the Dovecot of each session says about itself.
fn servers(sessions: &mut [Client]) -> Vec<String> {
    let ask = |session: &mut Client| session.ask("b ID NIL", "* ID");
    sessions.iter_mut().map(ask).collect()
}

fn users_at(dovecot: &Dovecot) -> usize {
    let (who, status) = dovecot.doveadm(&["who"]);
    assert_eq!(status, Some(0), "{who}");
    who.lines().filter(|line| line.contains("imap")).count()
}

#[test]
fn two_backends_swap_their_addresses_and_a_stale_proxy_follows_also_after_its_restart() {
    let world = World::new();
    let pods = [world.dovecot("zero", 11, ""), world.dovecot("one", 12, "")];
    let mut tier = Disagreeing::start(world);
    let homes = servers(&mut tier.sessions(STALE));
    for name in ["zero", "one"] {
        assert!(homes.iter().any(|home| home.contains(name)), "{homes:?}");
    }
    let records = tier.world.path(&format!("state-{STALE}/state.records"));
    let read_records = || fs::read_to_string(&records).unwrap_or_default();
    slowly("the records", || {
        read_records().matches("RECORD\t3").count() == 2
    });
    let old_records = read_records();

    for mut pod in pods {
        pod.stop();
    }
    let _pods = [
        tier.world.dovecot("zero", 12, ""),
        tier.world.dovecot("one", 11, ""),
    ];
    tier.world.serve(&[(0, 12), (1, 11)]);
    tier.wait_locators([12, 11]);
    assert_eq!(servers(&mut tier.sessions(STALE)), homes);

    tier.proxies.pop().unwrap().stop();
    fs::write(&records, old_records).unwrap();
    tier.start_proxy(STALE);
    for host in [STALE, CURRENT] {
        assert_eq!(servers(&mut tier.sessions(host)), homes);
    }
    tier.proxies.into_iter().for_each(Proxy::stop);
}

#[test]
fn sessions_at_a_pod_that_runs_on_end_at_a_stale_proxy_also_after_an_upgrade() {
    let world = World::new();
    let old = world.dovecot("old", 11, "");
    let other = world.dovecot("other", 12, "");
    let new = world.dovecot("new", 13, "");
    let mut tier = Disagreeing::start(world);
    let mut sessions = tier.sessions(STALE);
    let homes = servers(&mut sessions);
    let moving = homes.iter().filter(|home| home.contains("old")).count();
    assert!((1..USERS).contains(&moving), "{homes:?}");
    tier.proxies[1].0.upgrade();
    assert_eq!(servers(&mut sessions), homes);

    tier.world.serve(&[(0, 13), (1, 12)]);
    tier.wait_locators([13, 12]);
    let _later = [CURRENT, STALE].map(|host| tier.sessions(host));
    slowly("the old pod to have no users", || users_at(&old) == 0);
    assert_eq!([users_at(&new), users_at(&other)], [moving, USERS - moving]);
    for (session, home) in sessions.iter_mut().zip(&homes) {
        if home.contains("other") {
            assert_eq!(session.ask("c ID NIL", "* ID"), *home);
        }
    }
    tier.proxies[1].wait_log("cause: the backend's address has changed");
    tier.proxies.into_iter().for_each(Proxy::stop);
}

const EX_TEMPFAIL: i32 = 75;

/// One proxy with IMAP, LMTP and doveadm, before one backend that begins at 11.
fn proxy_of_all_protocols(world: &mut World) -> Proxy {
    let settings = world.settings(CURRENT, &format!("name:{}", backend(0)));
    let settings = world.with_all_protocols(settings, CURRENT);
    world.serve(&[(0, 11)]);
    let proxy = world.start(settings);
    proxy.wait_log(&format!("accepts logins at {}", world.site.address(11)));
    proxy
}

fn dovecot_of_all_protocols(world: &World, name: &str, host: u8) -> Dovecot {
    let service = |name, port| {
        format!("service {name} {{\n inet_listener {name} {{\n port = {port}\n }}\n}}\n")
    };
    let settings = "protocols = imap lmtp\ndoveadm_password = secret\n".to_owned()
        + &service("lmtp", LMTP)
        + &service("doveadm", DOVEADM);
    world.dovecot(name, host, &settings)
}

#[test]
fn a_delivery_and_a_command_at_the_former_address_fail_temporarily() {
    let mut world = World::new();
    let old = dovecot_of_all_protocols(&world, "old", 11);
    let new = dovecot_of_all_protocols(&world, "new", 12);
    let proxy = proxy_of_all_protocols(&mut world);
    let own = world.site.address(CURRENT);
    let mut mta = Client::connect(own, LMTP);
    mta.ask("LHLO mx.test", "250 ");
    let begin_message = |mta: &mut Client| {
        mta.ask("MAIL FROM:<>", "250 ");
        mta.ask("RCPT TO:<ann>", "250 ");
        mta.ask("DATA", "354 ");
    };
    begin_message(&mut mta);

    let server = format!("{own}:{DOVEADM}");
    // The command stalls at the backend, as on storage that hangs.
    old.doveadm(&["mailbox", "create", "-u", "bob", "Sent"]);
    mkfifo(&world.path("mail/bob/subscriptions"), Mode::all()).unwrap();
    let (output, status) = thread::scope(|scope| {
        let command =
            scope.spawn(|| old.doveadm(&["mailbox", "list", "-s", "-S", &server, "-u", "bob"]));
        slowly("the command to reach the backend", || {
            world
                .command(&proxy, "user sessions --local")
                .contains("bob")
        });
        world.serve(&[(0, 12)]);
        // These deliveries keep an idle connection at the former address.
        let mut steady = Client::connect(own, LMTP);
        steady.ask("LHLO mx.test", "250 ");
        let moved = format!("accepts logins at {}", world.site.address(12));
        slowly("the new address", || {
            steady.ask(
                "RSET\r\nMAIL FROM:<>\r\nRCPT TO:<cem>\r\nBDAT 2 LAST\r\n\r\nVRFY cem",
                "252 ",
            );
            proxy.0.log().contains(&moved)
        });
        command.join().unwrap()
    });
    assert_eq!(status, Some(EX_TEMPFAIL), "{output}");
    // Dovecot would wait for that process when it stops.
    old.kill_service("doveadm-server");
    let reply = mta.ask("Subject: first\r\n\r\n.", "");
    assert!(reply.starts_with('4'), "{reply}");

    begin_message(&mut mta);
    let reply = mta.ask("Subject: second\r\n\r\n.", "");
    assert!(reply.starts_with("250 "), "{reply}");
    slowly("the log of the delivery", || {
        new.log_text()
            .lines()
            .any(|line| line.contains("lmtp(ann)") && line.contains("saved mail"))
    });
    let (subjects, _) = new.doveadm(&["fetch", "-u", "ann", "hdr.subject", "all"]);
    assert_eq!(subjects.trim(), "hdr.subject: second");
    proxy.stop();
}

#[test]
fn a_login_that_waits_for_its_backend_follows_it_to_a_new_address() {
    let mut world = World::new();
    let proxy = proxy_of_all_protocols(&mut world);
    let mut client = Client::connect(world.site.address(CURRENT), IMAP);
    let login = thread::spawn(move || (client.log_in("ann"), client));
    proxy.wait_log("user=<ann>");
    let _new = dovecot_of_all_protocols(&world, "new", 12);
    world.serve(&[(0, 12)]);
    let (answer, mut client) = login.join().unwrap();
    assert!(answer.starts_with("a OK"), "{answer}");
    assert!(client.ask("b ID NIL", "* ID").contains("new"));
    let log = proxy.0.log();
    assert!(!log.contains("is being moved"), "{log}");
    proxy.stop();
}

/// Gives the first backend an address in the tier's /etc/hosts. The file always has the name, so no name server is asked.
fn set_address(tier: &DirectorTier, address: Ipv4Addr) {
    let mut options = OpenOptions::new();
    let options = options.create(true).write(true).truncate(false);
    let mut hosts = options.open(tier.site.path().join("hosts")).unwrap();
    let line = format!("{address:<15} {}\n", backend(0));
    hosts.write_all(line.as_bytes()).unwrap();
}

fn login_processes_follow_a_backend(version: Version) {
    let case = Case {
        director: DirectorKind::Homing,
        placement: DirectorPlacement::Standalone,
        proxy: version,
        backends: Version::V23,
        mode: LoginMode::OnePerProcess,
    };
    let mut tier = DirectorTier::start(&DirectorTierSpec::new(case, vec![User::proxied("ann")]));
    let addresses = [0, 1].map(|number| e2e::backend_address(&tier.site, number));
    tier.director.stop();
    let rename = |line: &str| match line.starts_with("director_mail_servers") {
        true => format!(
            "director_mail_servers = 'name:{}'\nlookup_timeout = '1 s'\n",
            backend(0)
        ),
        false => format!("{line}\n"),
    };
    let settings = fs::read_to_string(tier.director.settings()).unwrap();
    fs::write(
        tier.director.settings(),
        String::from_iter(settings.lines().map(rename)),
    )
    .unwrap();
    // No backend can be there, so the backend has no address.
    set_address(&tier, Ipv4Addr::UNSPECIFIED);
    tier.director.run();
    let mut client = e2e::Client::new();
    let answer = client.ask(&tier.order("imap.visit", "ann"));
    assert!(answer.to_string().contains("UNAVAILABLE"), "{answer}");
    let move_to = |address| {
        set_address(&tier, address);
        tier.director
            .wait_log(&format!("accepts logins at {address}"));
    };
    move_to(addresses[0]);
    assert_eq!(tier.visit(&mut client, "imap", "ann"), BACKENDS[0]);

    tier.open(&mut client, "ann");
    assert_eq!(client.session("imap.idle", "ann")["ok"], true);
    move_to(addresses[1]);
    let end = json!({"do": "imap.wait_end", "session": "ann", "seconds": PATIENCE.as_secs()});
    assert_eq!(client.ask(&end)["ok"], true);
    assert_eq!(tier.visit(&mut client, "imap", "ann"), BACKENDS[1]);
    assert!(!tier.proxy.log_text().contains("100::"));
}

#[test]
fn login_processes_of_dovecot_23_follow_a_backend() {
    login_processes_follow_a_backend(Version::V23);
}

#[test]
fn login_processes_of_dovecot_24_follow_a_backend() {
    login_processes_follow_a_backend(Version::V24);
}
