//! Each request that closes a user does so at a client of another proxy: by command and by HTTP, with and without
//! fencing, and with each kind of placement.

use homing_kit::standalone::client::Client;
use homing_kit::standalone::wait_until;
use homing_kit::tier::{Builder, IMAP_BACKEND_PORT, Tier};

use crate::process::login::auth_server::Server;
use crate::process::rig::stage::request;
use homing_kit::imap_backend::Backend;

/// The backend of the tag `other`, where there are tags.
const OTHER_HOME: usize = 2;
/// The standby of the users' tag, in a pair.
const STANDBY: usize = 3;
/// Commands go to the first proxy, and clients to the last.
const CLIENTS_PROXY: usize = 2;

/// What chooses a user's backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Placement {
    Hash,
    Map,
    Pair,
    /// The auth server names backend 0.
    AuthServer,
}

/// How a request is sent. `USER` is the user's name, and `TARGET` the other one of backends 0 and 1.
#[derive(Clone, Copy, Debug)]
enum Via {
    Command(&'static str),
    /// The method, the path and the body.
    Http(&'static str, &'static str, &'static str),
}

/// What a request does to its user.
#[derive(Clone, Copy, Debug)]
enum Effect {
    /// The session ends, and the user may come back.
    Kicked,
    /// The session ends, and the next one is at `TARGET`. A backend that the auth server names stays.
    Moved,
    /// The session ends, and no login reaches a backend until this request.
    Suspended(Via),
    /// The session ends, and the next one is at [`OTHER_HOME`]. Without a map the request is refused.
    NewHome,
}

use Via::{Command, Http};

/// Requests that end sessions at once come first. Meanwhile the other sessions become quiet.
const REQUESTS: [(Via, Effect); 11] = [
    (Command("user kick USER"), Effect::Kicked),
    (Http("POST", "/users/USER/kick", "{}"), Effect::Kicked),
    (Command("user move --now USER TARGET"), Effect::Moved),
    (
        Http("POST", "/users/USER/move", r#"{"backend": "TARGET"}"#),
        Effect::Moved,
    ),
    (Command("user kick --within 1min USER"), Effect::Kicked),
    (Command("user move USER TARGET"), Effect::Moved),
    (
        Http("POST", "/users/USER/kick", r#"{"gentle": 60}"#),
        Effect::Kicked,
    ),
    (
        Command("user suspend USER"),
        Effect::Suspended(Command("user resume USER")),
    ),
    (
        Http("PUT", "/suspensions/USER", "{}"),
        Effect::Suspended(Http("DELETE", "/suspensions/USER", "")),
    ),
    (
        Http("PATCH", "/suspensions/USER", r#"{"why": "stolen"}"#),
        Effect::Suspended(Http("PATCH", "/suspensions/USER", r#"{"why": null}"#)),
    ),
    (Command("user home USER other"), Effect::NewHome),
];

fn with_map(builder: Builder<Backend>, tags: &'static [&'static str]) -> Builder<Backend> {
    builder.tags(tags).set_file("user_map", "users", "* own\n")
}

fn start(placement: Placement, has_fencing: bool) -> Tier {
    let backends = |count| Tier::builder().proxies(3).imap_backends(count);
    let builder = match placement {
        Placement::Hash => backends(2),
        Placement::Map => with_map(backends(3), &["own", "own", "other"]),
        Placement::Pair => with_map(backends(4), &["own", "own", "other", "own"])
            .tcp_check(IMAP_BACKEND_PORT, "")
            .configure(|settings, proxy| {
                let standby = proxy.backend_ip(STANDBY);
                settings.append(&format!(
                    "[[tag]]\nname = \"own\"\nstandby = \"{standby}\"\n"
                ))
            }),
        Placement::AuthServer => backends(2).configure(|settings, proxy| {
            let server = Server::naming((proxy.backend_ip(0), IMAP_BACKEND_PORT).into());
            let url = server.on_unix(&settings);
            settings.set("mail_auth", &url)
        }),
    };
    builder
        .set("director_fencing", &has_fencing.to_string())
        .set("director_user_kick_delay", "\"0 s\"")
        .set_path("state_path", "state")
        .start()
}

/// A user with an open session.
struct User<'t> {
    tier: &'t Tier,
    name: String,
    session: Client,
    /// The backend that has accepted the session.
    backend: usize,
}

/// Logs in, and returns the session with the number of its backend.
fn log_in(tier: &Tier, name: &str) -> (Client, usize) {
    let (session, response) = tier.try_login(CLIENTS_PROXY, name);
    let backend = response.rsplit_once("Logged in at ").expect(&response).1;
    (session, backend.parse().unwrap())
}

impl<'t> User<'t> {
    /// The auth server names the backend of a name that begins with `fixed`. No name is the beginning of another.
    fn new(tier: &'t Tier, number: usize) -> User<'t> {
        let name = format!("fixed{number:02}");
        let (session, backend) = log_in(tier, &name);
        User {
            tier,
            name,
            session,
            backend,
        }
    }

    fn target(&self) -> usize {
        1 - self.backend
    }

    /// Returns whether the request has succeeded, and all that it has said.
    fn send(&self, via: Via) -> (bool, String) {
        let target = self.tier.backend(self.target());
        let fill = |text: &str| text.replace("USER", &self.name).replace("TARGET", &target);
        match via {
            Command(line) => {
                let (status, output, errors) =
                    self.tier.run(0, &Vec::from_iter(fill(line).split(' ')));
                (status == 0, output + &errors)
            }
            Http(method, path, body) => {
                let answer = request(&self.tier.proxies[0].site, method, &fill(path), &fill(body));
                (answer.status == 200, answer.body)
            }
        }
    }

    fn logins_at_backends(&self) -> usize {
        let backends = self.tier.backends.iter();
        backends.map(|backend| backend.count_read(&self.name)).sum()
    }

    /// Asserts that the session has ended, and that the next one is at `backend`.
    #[track_caller]
    fn returns_at(&mut self, backend: usize, case: &str) {
        assert!(self.session.is_cut_off(), "{case}");
        assert_eq!(log_in(self.tier, &self.name).1, backend, "{case}");
    }

    fn stays_out_until(&mut self, resume: Via, case: &str) {
        assert!(self.session.is_cut_off(), "{case}");
        let before = self.logins_at_backends();
        let response = || self.tier.try_login(CLIENTS_PROXY, &self.name).1;
        assert!(response().starts_with("a NO [UNAVAILABLE]"), "{case}");
        assert_eq!(self.logins_at_backends(), before, "{case}");
        assert!(self.send(resume).0, "{case}");
        // PATCH does not wait for the other proxies.
        wait_until(case, || response().starts_with("a OK"));
    }
}

fn each_request_closes_its_user(placement: Placement, has_fencing: bool) {
    let tier = start(placement, has_fencing);
    let mut bystander = User::new(&tier, REQUESTS.len());
    let users = Vec::from_iter((0..REQUESTS.len()).map(|number| User::new(&tier, number)));
    for ((via, effect), mut user) in REQUESTS.into_iter().zip(users) {
        let (is_done, said) = user.send(via);
        let case = format!("{via:?}: {said}");
        let is_refused = matches!(
            (effect, placement),
            (Effect::NewHome, Placement::Hash | Placement::AuthServer)
        );
        assert_eq!(is_done, !is_refused, "{case}");
        match effect {
            Effect::Kicked => user.returns_at(user.backend, &case),
            Effect::Moved if placement == Placement::AuthServer => {
                assert!(user.session.is_answered(), "{case}");
                assert_eq!(log_in(&tier, &user.name).1, 0, "{case}");
            }
            Effect::Moved => user.returns_at(user.target(), &case),
            Effect::Suspended(resume) => user.stays_out_until(resume, &case),
            Effect::NewHome if is_refused => assert!(user.session.is_answered(), "{case}"),
            Effect::NewHome => user.returns_at(OTHER_HOME, &case),
        }
    }
    assert!(bystander.session.is_answered());
}

macro_rules! cases {
    ($($name:ident: $placement:ident, $has_fencing:literal;)*) => {
        $(#[test]
        fn $name() {
            each_request_closes_its_user(Placement::$placement, $has_fencing);
        })*
    };
}

cases! {
    by_hash: Hash, false;
    by_hash_with_fencing: Hash, true;
    by_map: Map, false;
    by_map_with_fencing: Map, true;
    in_a_pair: Pair, false;
    in_a_pair_with_fencing: Pair, true;
    by_auth_server: AuthServer, false;
    by_auth_server_with_fencing: AuthServer, true;
}
