//! Brute force at three proxies that slow it, counted in the logs of real Dovecots.

use std::ops::Range;
use std::thread::sleep;
use std::time::Duration;

use homing_kit::clock;
use homing_kit::standalone::{self, Homing};

use crate::interop::rig::cases::ALL_24;
use crate::interop::rig::plain_client::PlainClient;
use homing_kit::e2e::{Dovecot, PATIENCE, Site, TierSpec, User, wait_until};
use homing_kit::e2e::{backend_address, start_backends};

const BOTS: usize = 200;
/// The address that guesses at many accounts.
const OFFICE: &str = "198.51.100.7";
/// More than the guesses that may pass meanwhile. A login that is slowed lets one of those go before the next login.
const HONEST: usize = 24;

struct Tier {
    // Fields are dropped from first to last, the site when all processes are gone.
    proxies: [Homing; 3],
    backends: Vec<Dovecot>,
    site: Site,
}

fn start_proxy(site: &Site, host: u8) -> Homing {
    let [me, one, two, three] = [host, 1, 2, 3].map(|it| site.address(it));
    let ring = format!("\"{one}:19190 {two}:19190 {three}:19190\"");
    let servers = format!(
        "\"{} {}\"",
        backend_address(site, 0),
        backend_address(site, 1)
    );
    let own = standalone::Site::new().alone().set("cores", "2");
    own.set("user", "\"nobody\"")
        .set("log_level", "\"info\"")
        .set("brute_force", "\"slow\"")
        .set("director_servers", &ring)
        .set("director_mail_servers", &servers)
        .set("imap_backend_port", "10143")
        .set("haproxy_trusted_networks", "\"127.0.0.0/8\"")
        .set("login_plain_networks", "\"0.0.0.0/0\"")
        .append(&format!(
            "[[listener]]\ntype = \"ring\"\naddress = \"{me}:19190\"\n\
             [[listener]]\ntype = \"imap\"\naddress = \"{me}:1143\"\nhaproxy = true\n"
        ))
        .start()
}

impl Tier {
    fn start() -> Tier {
        let site = Site::new();
        let spec = TierSpec::new(ALL_24, vec![User::proxied("ann")]);
        let tier = Tier {
            backends: start_backends(&site, &spec, ([127, 0, 0, 1], 1).into()),
            proxies: [1, 2, 3].map(|host| start_proxy(&site, host)),
            site,
        };
        wait_until("the ring is whole", PATIENCE, || {
            let is_whole =
                |line: &String| line.contains("synced=true alone=false") && !line.contains("=none");
            tier.proxies
                .iter()
                .all(|it| it.state().iter().any(is_whole))
        });
        tier
    }

    /// Sends a login to one proxy after the other, by `number`.
    fn send(&self, number: usize, client: &str, user: &str, password: &str) -> PlainClient {
        let proxy = self.site.address(1 + (number % 3) as u8);
        let header = format!("PROXY TCP4 {client} {proxy} 40000 143\r\n");
        let mut client = PlainClient::connect_with((proxy, 1143), &header);
        client.send(&format!("a LOGIN {user} {password}\r\n"));
        client
    }

    fn guess_ann(&self, bots: Range<usize>) -> Vec<PlainClient> {
        let guess = |n| self.send(n, &format!("203.0.113.{n}"), "ann", &format!("guess{n}"));
        bots.map(guess).collect()
    }

    fn guess_from_office(&self, users: Range<usize>) -> Vec<PlainClient> {
        let guess = |n| self.send(n, OFFICE, &format!("user{n}"), "123456");
        users.map(guess).collect()
    }

    /// The owner from many addresses, and many users from the address of the attacker. `shift` chooses the proxies.
    fn log_in_honestly(&self, shift: usize) {
        for n in 0..HONEST {
            let (home, colleague) = (format!("192.0.2.{n}"), format!("colleague{n}"));
            for (client, user) in [(&*home, "ann"), (OFFICE, &colleague)] {
                let said = self
                    .send(n + shift, client, user, &self.site.password)
                    .ask("", "a ");
                assert!(said.contains("a OK"), "{user} from {client}: {said}");
            }
        }
    }

    /// Wrong passwords that backends have had: for ann, and from [`OFFICE`].
    fn guesses(&self) -> [usize; 2] {
        let log: String = self.backends.iter().map(Dovecot::log_text).collect();
        ["user=<ann>", OFFICE].map(|text| {
            let is_it = |line: &&str| line.contains("auth failed") && line.contains(text);
            log.lines().filter(is_it).count()
        })
    }
}

#[test]
fn at_most_ten_guesses_a_minute_reach_the_backends_and_honest_users_do_not_wait() {
    let tier = Tier::start();
    tier.log_in_honestly(0);
    // By these the attacks are noticed.
    let _first = (tier.guess_ann(0..10), tier.guess_from_office(0..4));
    wait_until("the first guesses are over", PATIENCE, || {
        tier.guesses() == [10, 4]
    });
    for proxy in &tier.proxies {
        proxy.wait_said("brute force: account <ann> is under attack");
    }

    let (before, begin) = (tier.guesses(), clock::now());
    let since = || {
        let now = tier.guesses();
        [0, 1].map(|it| now[it] - before[it])
    };
    let _bots = (
        tier.guess_ann(10..10 + BOTS),
        tier.guess_from_office(4..4 + BOTS),
    );
    tier.log_in_honestly(1);
    let said = tier
        .send(0, "192.0.2.200", "stranger", &tier.site.password)
        .ask("", "a ");
    assert!(said.contains("a OK"), "{said}");
    assert!(since().iter().all(|it| *it < HONEST / 2), "{:?}", since());

    sleep(Duration::from_secs(60).saturating_sub(begin.elapsed()));
    let (guesses, most) = (since(), begin.elapsed().as_secs() as usize / 6);
    println!("{guesses:?} guesses in {:?}", begin.elapsed());
    assert!(
        guesses.iter().all(|it| (1..=most).contains(it)),
        "{guesses:?}"
    );
}
