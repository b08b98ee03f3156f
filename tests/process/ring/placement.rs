//! Two proxies in a ring decide together where a user lives, also while its login is under way.

use serde_json::Value;

use homing_kit::standalone::client::Client;
use homing_kit::standalone::wait_until;
use homing_kit::tier::Tier;

/// Sends a login to proxy 0, and waits until this backend has the password.
fn begin_at(tier: &Tier, backend: usize, name: &str) -> Client {
    let client = tier.begin_login(0, name);
    let login = format!("LOGIN \"{name}\" ");
    wait_until("the backend has the password", || {
        tier.backends[backend].has_read(&login)
    });
    client
}

/// What proxy 0 knows of a user.
fn place(tier: &Tier, name: &str) -> Value {
    tier.json(0, &["status", name])[0].take()
}

/// The backend that has let the client in. There is one answer: what follows is that to the next command.
fn home(client: &mut Client) -> usize {
    let answer = client.line();
    assert!(answer.starts_with("a OK"), "{answer}");
    assert_eq!(client.say("b NOOP"), "b OK done NOOP");
    let (_, number) = answer.rsplit_once(" at ").expect("its number");
    number.parse().expect("a number")
}

/// A user moves by a command at proxy 1. At proxy 0 its session ends, and a login that is under way reaches the new
/// backend.
fn a_login_follows_its_user(tier: &Tier) -> Client {
    let mut session = tier.begin_login(0, "ann");
    let old = home(&mut session);
    let held = tier.backends[old].hold_logins();
    // The backend reads the name as it is typed.
    let mut login = begin_at(tier, old, "Ann");
    tier.answer(1, &["move", "ann", &tier.backend(1 - old)]);
    assert_eq!(session.line(), "", "closed without a word");
    // The old backend may hang.
    assert_eq!(home(&mut login), 1 - old);
    drop(held);
    login
}

/// While a first login is under way at proxy 0, proxy 1 places the user on the other backend. The sessions at both.
fn a_first_login_goes_where_its_user_is(tier: &Tier) -> [Client; 2] {
    let hashed = place(tier, "ben")["hashed"].clone();
    let chosen = usize::from(hashed != tier.backend(0));
    let other = 1 - chosen;
    let held = tier.backends[chosen].hold_logins();
    let mut first = begin_at(tier, chosen, "ben");
    tier.answer(1, &["update", &tier.backend(chosen), "0"]);
    let mut second = tier.begin_login(1, "ben");
    assert_eq!(home(&mut second), other);
    // With the old weights the hash ring alone would grant the first login.
    tier.answer(1, &["update", &tier.backend(chosen), "100"]);
    wait_until("proxy 0 knows of the user and the weight", || {
        let place = place(tier, "ben");
        place["current"] == tier.backend(other) && place["hashed"] == hashed
    });
    drop(held);
    assert_eq!(home(&mut first), other);
    [first, second]
}

#[test]
fn proxies_of_a_ring_agree_on_a_user_whose_login_is_under_way() {
    let tier = Tier::builder().proxies(2).imap_backends(2).start();
    let mut ann = a_login_follows_its_user(&tier);
    let bens = a_first_login_goes_where_its_user_is(&tier);
    let mut cleo = tier.begin_login(1, "cleo");
    home(&mut cleo);
    tier.answer(0, &["kick", "ben"]);
    for mut ben in bens {
        assert_eq!(ben.line(), "", "closed without a word");
    }
    for other in [&mut ann, &mut cleo] {
        assert_eq!(other.say("c NOOP"), "c OK done NOOP");
    }
}
