//! What happens all day: users log in by every protocol and get mail.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::Value;

use homing_kit::e2e::{
    BACKENDS, Case, Client, DirectorTier, DirectorTierSpec, Heartbeat, Home, User, now,
};

for_each_case!(
    all_protocols_reach_one_backend,
    crate::interop::director::everyday::one_backend
);
for_each_case!(
    different_users_spread,
    crate::interop::director::everyday::spread
);
for_each_case!(
    lmtp_recipients_on_several_backends,
    crate::interop::director::everyday::lmtp
);
for_each_placement!(
    all_protocols_reach_one_backend_from_elsewhere,
    crate::interop::director::everyday::one_backend
);
for_each_placement!(
    lmtp_recipients_on_several_backends_from_elsewhere,
    crate::interop::director::everyday::lmtp
);
for_each_case!(
    wrong_password_is_refused,
    crate::interop::director::everyday::wrong_password
);
for_each_case!(
    proxy_and_backend_on_one_address,
    crate::interop::director::everyday::shared_address
);

/// Enough that all of them on two of three backends is out of the question. Where each lives is
/// different in every run, because the backends' addresses are.
const MANY: usize = 40;
const PROTOCOLS: [&str; 4] = ["imap", "pop3", "sieve", "submission"];

fn users(count: usize) -> Vec<User> {
    (0..count)
        .map(|n| User::proxied(format!("user{n}")))
        .collect()
}

pub fn one_backend(case: Case) {
    let tier = DirectorTier::start(&DirectorTierSpec::new(case, users(3)));
    everything_reaches_one_backend(&tier, "user0");
    everything_reaches_one_backend(&tier, "user1");
    everything_reaches_one_backend(&tier, "user2");
}

pub fn shared_address(case: Case) {
    let spec = DirectorTierSpec {
        shared_address: true,
        ..DirectorTierSpec::new(case, users(MANY))
    };
    let tier = DirectorTier::start(&spec);
    let visited = visit_until_spread(&tier, &mut Client::new(), &spec.users);
    // One user on the address that is the proxy's too, and one elsewhere.
    for here in [true, false] {
        let found = visited
            .iter()
            .find(|(_, home)| (home == BACKENDS[0]) == here);
        everything_reaches_one_backend(&tier, found.expect("they spread").0);
    }
}

pub fn everything_reaches_one_backend(tier: &DirectorTier, user: &str) {
    let mut client = Client::new();
    let home = tier.visit(&mut client, "imap", user);
    for round in ["first", "second"] {
        for protocol in PROTOCOLS {
            let backend = tier.visit(&mut client, protocol, user);
            assert_eq!(backend, home, "{user} by {protocol}, {round} time");
        }
    }
    let token = format!("to-{user}");
    let answer = tier.deliver(&mut client, &[user], &token);
    assert_eq!(answer["codes"][user], 250, "{answer}");
    assert_eq!(tier.find_message(user, &token), [home]);
}

pub fn spread(case: Case) {
    let spec = DirectorTierSpec::new(case, users(MANY));
    let tier = DirectorTier::start(&spec);
    let mut client = Client::new();
    let mut homes = || -> Vec<_> {
        let names = spec.users.iter().map(|user| &user.name);
        names
            .map(|name| tier.visit(&mut client, "imap", name))
            .collect()
    };
    let first = homes();
    let used: BTreeSet<_> = first.iter().map(String::as_str).collect();
    assert_eq!(used, BTreeSet::from(BACKENDS));
    assert_eq!(first, homes(), "after reconnecting");
}

/// Logs users in, one after the other, until there is one on each backend.
fn visit_until_spread<'a>(
    tier: &DirectorTier,
    client: &mut Client,
    users: &'a [User],
) -> Vec<(&'a str, String)> {
    let mut visited = Vec::new();
    let mut used = BTreeSet::new();
    for user in users {
        let home = tier.visit(client, "imap", &user.name);
        used.insert(home.clone());
        visited.push((user.name.as_str(), home));
        if used.len() == BACKENDS.len() {
            return visited;
        }
    }
    panic!("{} users and only {used:?}", users.len());
}

/// One transaction: recipients on all backends, one on the proxy itself, and one that nobody knows.
pub fn lmtp(case: Case) {
    let mut spec = DirectorTierSpec::new(case, users(MANY));
    spec.users.push(User {
        name: "local".to_owned(),
        home: Home::Local,
    });
    let tier = DirectorTier::start(&spec);
    let mut client = Client::new();
    let proxied = visit_until_spread(&tier, &mut client, &spec.users[..MANY]);

    let mut to = vec!["stranger", "local"];
    to.extend(proxied.iter().map(|(user, _)| user));
    to.swap(0, 2); // the stranger and the local user stand among the others
    let answer = tier.deliver(&mut client, &to, "many-recipients");
    assert_eq!(answer["codes"]["stranger"], 550, "{answer}");
    assert_eq!(answer["codes"]["local"], 250, "{answer}");
    assert_eq!(tier.find_message("local", "many-recipients"), ["proxy"]);
    for (user, home) in proxied {
        assert_eq!(answer["codes"][user], 250, "{answer}");
        assert_eq!(tier.find_message(user, "many-recipients"), [home], "{user}");
    }
}

/// With the settings that our pages have, behind Debian's own.
mod mail_for_user_at_domain_is_where_it_is_read {
    use homing_kit::e2e::DirectorPlacement::Standalone;

    #[test]
    fn all_23() {
        super::lmtp_with_domains(crate::interop::rig::cases::ALL_23.homing(Standalone));
    }
    #[test]
    fn all_24() {
        super::lmtp_with_domains(crate::interop::rig::cases::ALL_24.homing(Standalone));
    }
}

fn lmtp_with_domains(case: Case) {
    let names: Vec<String> = (0..8).map(|n| format!("user{n}@example.org")).collect();
    let tier = DirectorTier::start(&DirectorTierSpec {
        stock_lmtp: true,
        ..DirectorTierSpec::new(case, names.iter().map(User::proxied).collect())
    });
    let mut client = Client::new();
    for name in &names {
        let home = tier.visit(&mut client, "imap", name);
        let answer = tier.deliver(&mut client, &[name], name);
        assert_eq!(answer["codes"][name], 250, "{answer}");
        assert_eq!(tier.find_message(name, name), [home], "{name}");
    }
}

/// The refusal is auth's own, and comes when auth gives it (it waits about two seconds).
pub fn wrong_password(case: Case) {
    let tier = DirectorTier::start(&DirectorTierSpec::new(case, users(1)));
    let mut client = Client::new();
    let heartbeat = Heartbeat::start();
    for (protocol, refusal) in [
        ("imap", "[AUTHENTICATIONFAILED]"),
        ("pop3", "[AUTH] Authentication failed"),
        ("submission", "535"),
        ("sieve", "NO \"Authentication failed"),
    ] {
        let mut order = tier.order(&format!("{protocol}.visit"), "user0");
        order["password"] = Value::from(format!("not {}", tier.site.password));
        let asked = now();
        let answer = client.ask(&order);
        assert_eq!(answer["ok"], false, "{protocol}: {answer}");
        let error = answer["error"].as_str().expect("a text");
        assert!(error.contains(refusal), "{protocol}: {error}");
        heartbeat.in_time(protocol, asked.elapsed(), Duration::from_secs(20));
    }
}
