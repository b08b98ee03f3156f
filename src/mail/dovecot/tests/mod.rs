//! Whole logins that a scripted auth decides. What clients read is what Dovecot's login processes say.

use std::sync::Arc;
use std::time::Duration;

use super::*;
use crate::check::{Request, Route, RouteTls};
use crate::dialogue::backend::StartTls;
use crate::dialogue::client::UnlistedMechanism;
use crate::dialogue::client::{Offer, Protection};
use crate::features::Features;
use crate::log::{Cause, Event};
use crate::name::Rules;
use crate::origin::Origin;
use crate::sasl::{decode, encode};
use crate::session::{Action, Destination, Policy, Session};
use homing_wire::identity::BackendService;

mod mechanisms;

const GREETING: &str = "VERSION\t1\t3\nMECH\tPLAIN\tplaintext\nMECH\tLOGIN\tplaintext\n\
MECH\tXOAUTH2\tplaintext\nMECH\tSCRAM-SHA-256\nMECH\tDOVECOT-TOKEN\tprivate\n\
MECH\tAPOP\tprivate\tdictionary\tactive\nSPID\t9\nCUID\t60\n\
COOKIE\t0123456789abcdef0123456789abcdef\nDONE\n";
const STAMP: &str = "proxy:2026-12-20 07:41:37";
const NOW: Duration = Duration::ZERO;

/// A client and auth.
struct Scene {
    session: Session,
    client: Client,
    protocol: Protocol,
}

impl Scene {
    fn new(protocol: Protocol) -> Scene {
        Scene::of(protocol, false)
    }

    /// `is_trusted`: the client is a proxy that may name its own client.
    fn of(protocol: Protocol, is_trusted: bool) -> Scene {
        let mut client = Client::new(4711);
        client.receive(GREETING.as_bytes()).unwrap();
        let policy = Policy {
            protocol,
            offer: Arc::new(Offer {
                host: "proxy".into(),
                unlisted: UnlistedMechanism::Unsupported,
                passwords: true,
                features: Features::usual(protocol),
                greeting: "Homing ready.".into(),
                keeps_client_id: false,
                mechanisms: client.mechanisms().split_off(1),
                starttls: false,
            }),
            names: Rules {
                master_separator: Some('*'),
                detail_delimiters: "+".into(),
                ..Rules::default()
            },
            is_checked: true,
            login_timeout: Duration::from_secs(180),
            backend_timeout: Duration::from_secs(30),
            reconnects: 3,
            backend_wait: Duration::ZERO,
            closes_on_failure: false,
            skips_smtp_auth: false,
        };
        let origin = Origin::sample();
        let protection = Protection {
            tls: false,
            private: true,
            is_trusted,
        };
        let timestamp = client.timestamp(1_797_847_200, [7; 16], "proxy");
        let mut scene = Scene {
            session: Session::new(Arc::new(policy), origin, protection, timestamp, NOW),
            client,
            protocol,
        };
        assert_eq!(
            scene.asked(),
            "VERSION\t1\t2\nCPID\t4711\n",
            "one write opens a connection"
        );
        scene.session.client_out().clear();
        scene
    }

    /// What auth is sent.
    fn asked(&mut self) -> String {
        String::from_utf8(self.client.out().split_off(0)).unwrap()
    }

    /// The client says this. What auth is sent for it.
    fn says(&mut self, text: &str) -> String {
        self.session.from_client(text.as_bytes(), NOW);
        let about = About {
            protocol: self.protocol,
            origin: self.session.shared_origin(),
        };
        match self.session.next_action() {
            Some(Action::Authenticate(Request::Begin(credentials, _))) => {
                self.client.begin(&about, &credentials);
            }
            Some(Action::Authenticate(Request::Answer(message))) => self.client.answer(1, &message),
            Some(Action::Authenticate(Request::Withdraw)) => self.client.withdraw(1),
            None => {}
            other => panic!("{other:?}"),
        }
        self.asked()
    }

    fn logs_in(&mut self) -> String {
        match self.protocol {
            Protocol::Imap => self.says("a LOGIN ann secret\r\n"),
            Protocol::Pop3 => {
                self.says("USER ann\r\n");
                self.session.client_out().clear();
                self.says("PASS secret\r\n")
            }
            Protocol::ManageSieve => self.says("AUTHENTICATE \"PLAIN\" \"AGFubgBzZWNyZXQ=\"\r\n"),
            Protocol::Submission => self.says("AUTH PLAIN AGFubgBzZWNyZXQ=\r\n"),
        }
    }

    /// What the client reads.
    fn read(&mut self) -> String {
        String::from_utf8(std::mem::take(self.session.client_out())).unwrap()
    }

    /// What the client reads when the next verdict has come.
    fn verdict(&mut self) -> String {
        let (_, verdict) = self.client.next_verdict().unwrap();
        self.session.authenticated(verdict, STAMP, NOW);
        self.read()
    }

    /// Auth answers. What the client reads then.
    fn hears(&mut self, line: &str) -> String {
        self.client.receive(format!("{line}\n").as_bytes()).unwrap();
        while let Some((_, verdict)) = self.client.next_verdict() {
            self.session.authenticated(verdict, STAMP, NOW);
        }
        self.read()
    }

    /// What the backend reads, whose place is given.
    fn backend(&mut self) -> String {
        assert!(matches!(self.session.next_action(), Some(Action::Place(_))));
        let place = Destination {
            address: BackendService::from(([10, 0, 0, 9], 143)),
            starttls: StartTls::Never,
        };
        self.session.placed(Some(place), NOW);
        assert_eq!(self.session.next_action(), Some(Action::Dial(place)));
        self.session.connected();
        let greeting: &[u8] = match self.protocol {
            Protocol::Imap => b"* OK [CAPABILITY IMAP4rev1 SASL-IR ID AUTH=PLAIN] ready\r\n",
            _ => b"+OK [XCLIENT] ready\r\n+OK\r\nUSER\r\n.\r\n",
        };
        self.session.from_backend(greeting, NOW);
        let sent = String::from_utf8(self.session.backend_out().unwrap().to_vec()).unwrap();
        sent.trim_start_matches("CAPA\r\n").to_owned()
    }
}

#[test]
fn auth_is_asked_as_login_processes_ask() {
    let mut scene = Scene::new(Protocol::Imap);
    assert_eq!(
        scene.logs_in(),
        "AUTH\t1\tPLAIN\tservice=imap\tfinal-resp-ok\tsecured\tsession=SID\tlip=192.0.2.1\trip=192.0.2.7\
\tlport=143\trport=51322\tresp=AGFubgBzZWNyZXQ=\n"
    );
}

#[test]
fn auth_is_told_what_the_passdb_of_a_proxy_in_front_says() {
    let mut scene = Scene::of(Protocol::Imap, true);
    scene.says("i ID (\"x-forward-colour\" \"blue\" \"X-Forward-long\" \"a b\" \"x-forward-none\" NIL)\r\n");
    scene.session.client_out().clear();
    let asked = scene.logs_in();
    // A TAB between two fields is escaped once more.
    let fields = "\tforward_fields=colour=blue\x01tlong=a b\tresp=";
    assert!(asked.contains(fields), "{asked}");
    scene.hears("OK\t1\tuser=ann\tproxy\tpass=secret\tforward_colour=red");
    let told = scene.backend();
    assert!(
        told.contains(" \"x-forward-colour\" \"red\")\r\n"),
        "{told}"
    );
}

/// What auth says, and what clients read then by each protocol, in the order of [`Protocol::ALL`]; `T`: a temporary
/// failure.
const REFUSALS: [(&str, [&str; 4]); 24] = [
    (
        "FAIL\t1\tuser=ann",
        [
            "a NO [AUTHENTICATIONFAILED] Authentication failed.",
            "-ERR [AUTH] Authentication failed.",
            "NO \"Authentication failed.\"",
            "535 5.7.8 Authentication failed.",
        ],
    ),
    (
        "FAIL\t1\tuser=ann\tcode=never_heard",
        [
            "a NO [AUTHENTICATIONFAILED] Authentication failed.",
            "-ERR [AUTH] Authentication failed.",
            "NO \"Authentication failed.\"",
            "535 5.7.8 Authentication failed.",
        ],
    ),
    ("FAIL\t1\tcode=temp_fail", ["T", "T", "T", "T"]),
    ("FAIL\t1\tcode=temp_fail\treason=Busy", ["T", "T", "T", "T"]),
    (
        "FAIL\t1\tuser=ann\tcode=authz_fail",
        [
            "a NO [AUTHORIZATIONFAILED] Authorization failed",
            "-ERR [AUTH] Authorization failed",
            "NO \"Authorization failed\"",
            "535 5.7.8 Authorization failed",
        ],
    ),
    (
        "FAIL\t1\tuser=ann\tcode=user_disabled",
        [
            "a NO [AUTHENTICATIONFAILED] Authentication failed.",
            "-ERR [AUTH] Authentication failed.",
            "NO \"Authentication failed.\"",
            "535 5.7.8 Authentication failed.",
        ],
    ),
    (
        "FAIL\t1\tuser=ann\tcode=user_disabled\treason=Pay first",
        [
            "a NO [ALERT] Pay first",
            "-ERR [AUTH] Pay first",
            "NO \"Pay first\"",
            "535 5.7.8 Pay first",
        ],
    ),
    (
        "FAIL\t1\tuser=ann\tcode=pass_expired",
        [
            "a NO [EXPIRED] Authentication failed.",
            "-ERR [AUTH] Authentication failed.",
            "NO \"Authentication failed.\"",
            "535 5.7.8 Authentication failed.",
        ],
    ),
    (
        "FAIL\t1\tuser=ann\tcode=pass_expired\treason=Too old",
        [
            "a NO [EXPIRED] Too old",
            "-ERR [AUTH] Too old",
            "NO \"Too old\"",
            "535 5.7.8 Too old",
        ],
    ),
    (
        "FAIL\t1\tuser=ann\treason=Not today",
        [
            "a NO [ALERT] Not today",
            "-ERR [AUTH] Not today",
            "NO \"Not today\"",
            "535 5.7.8 Not today",
        ],
    ),
    (
        "FAIL\t1\tuser=ann\treason=[LIMIT] Too often",
        [
            "a NO [LIMIT] Too often",
            "-ERR [LIMIT] Too often",
            "NO \"[LIMIT] Too often\"",
            "535 5.7.8 [LIMIT] Too often",
        ],
    ),
    (
        "FAIL\t1\treason=One\x01r\x01na OK Two",
        [
            "a NO [ALERT] One  a OK Two",
            "-ERR [AUTH] One  a OK Two",
            "NO \"One  a OK Two\"",
            "535 5.7.8 One  a OK Two",
        ],
    ),
    (
        "OK\t1\tuser=ann\tnologin",
        [
            "a NO [CONTACTADMIN] Login disabled for this user",
            "-ERR [AUTH] Login disabled for this user",
            "NO \"Login disabled for this user\"",
            "525 5.7.13 Login disabled for this user",
        ],
    ),
    (
        "OK\t1\tuser=ann\tnologin=\treason=Moved out",
        [
            "a NO [CONTACTADMIN] Moved out",
            "-ERR [AUTH] Moved out",
            "NO \"Moved out\"",
            "525 5.7.13 Moved out",
        ],
    ),
    (
        "OK\t1\tuser=ann\tnologin\thost=h\tport=1143\treason=There",
        [
            "a NO [REFERRAL imap://ann;AUTH=PLAIN@h:1143/] There",
            "-ERR [REFERRAL/ann@h:1143] Referral",
            "NO (REFERRAL sieve://ann@h:1143) \"There\"",
            "550 5.2.900 ann@h:1143 Referral",
        ],
    ),
    (
        "FAIL\t1\tuser=ann\tcode=authz_fail\treason=Ask first",
        [
            "a NO [AUTHORIZATIONFAILED] Ask first",
            "-ERR [AUTH] Ask first",
            "NO \"Ask first\"",
            "535 5.7.8 Ask first",
        ],
    ),
    (
        "FAIL\t1\tuser=ann\tcode=invalid_base64",
        [
            "a BAD Authentication failed.",
            "-ERR [AUTH] Authentication failed.",
            "NO \"Authentication failed.\"",
            "501 5.5.2 Authentication failed.",
        ],
    ),
    (
        "FAIL\t1\tcode=anonymous_denied\treason=Who?",
        [
            "a NO [CONTACTADMIN] Who?",
            "-ERR Who?",
            "NO \"Who?\"",
            "525 5.7.13 Who?",
        ],
    ),
    (
        "OK\t1\tuser=ann\tnologin\thost=h\tdestuser=o",
        [
            "a NO [REFERRAL imap://o;AUTH=PLAIN@h/] Try this server instead.",
            "-ERR [REFERRAL/o@h] Referral",
            "NO (REFERRAL sieve://o@h) \"Try this server instead.\"",
            "550 5.2.900 o@h Referral",
        ],
    ),
    // What makes no sense, and a user without a backend.
    (
        "OK\t1\tuser=ann\tproxy\tport=65536\tpass=secret",
        ["T", "T", "T", "T"],
    ),
    (
        "OK\t1\tuser=ann\tproxy\tproxy_timeout=3x\tpass=secret",
        ["T", "T", "T", "T"],
    ),
    (
        "OK\t1\tuser=ann\tproxy\thost=nowhere\tpass=secret",
        ["T", "T", "T", "T"],
    ),
    (
        "OK\t1\tuser=ann\tproxy\thost=10.0.0.9",
        ["T", "T", "T", "T"],
    ),
    ("OK\t1\tuser=ann", ["T", "T", "T", "T"]),
];

#[test]
fn refusals_are_told_as_dovecot_tells_them() {
    let failed = "Temporary authentication failure. [proxy:2026-12-20 07:41:37]";
    let temporary = [
        format!("a NO [UNAVAILABLE] {failed}"),
        format!("-ERR [SYS/TEMP] {failed}"),
        format!("NO (TRYLATER) \"{failed}\""),
        format!("454 4.7.0 {failed}"),
    ];
    for (line, told) in REFUSALS {
        for (at, protocol) in Protocol::ALL.into_iter().enumerate() {
            let mut scene = Scene::new(protocol);
            scene.logs_in();
            let expected = match told[at] {
                "T" => &temporary[at],
                text => text,
            };
            assert_eq!(scene.hears(line), format!("{expected}\r\n"), "{line}");
            assert_eq!(scene.session.next_action(), None, "auth waits itself");
        }
    }
}

#[test]
fn a_local_user_is_given_back_and_named_in_the_log() {
    let mut scene = Scene::new(Protocol::Imap);
    scene.logs_in();
    scene.hears("OK\t1\tuser=ann");
    assert_eq!(scene.asked(), "CANCEL\t1\n");
    let events = scene.session.take_events();
    let line = events[0].line(scene.session.credentials(), scene.session.origin());
    assert!(line.contains("its passdb must say proxy=y"), "{line}");
}

#[test]
fn backends_are_told_what_the_passdb_says() {
    let imap = "I ID (\"x-session-id\" \"SID\" \"x-originating-ip\" \"192.0.2.7\" \"x-originating-port\" \"51322\" \
\"x-connected-ip\" \"192.0.2.1\" \"x-connected-port\" \"143\" \"x-proxy-ttl\" \"6\" \"x-client-transport\" \"insecure\"";
    for (fields, id, login) in [
        ("proxy\tpass=secret", "", "LOGIN \"ann\" \"secret\""),
        (
            "proxy=\tdestuser=o@example.org\tpass=other",
            "",
            "LOGIN \"o@example.org\" \"other\"",
        ),
        (
            "proxy=\tmaster=proxyadmin\tpass=sesame",
            "",
            "AUTHENTICATE PLAIN YW5uAHByb3h5YWRtaW4Ac2VzYW1l",
        ),
        (
            "proxy=\tproxy_mech=xoauth2\ttoken=T",
            "",
            "AUTHENTICATE XOAUTH2 dXNlcj1hbm4BYXV0aD1CZWFyZXIgVAEB",
        ),
        (
            "forward_colour=blue\tforward_long=a \"b\"\tproxy=\tpass=secret",
            " \"x-forward-colour\" \"blue\" \"x-forward-long\" \"a \\\"b\\\"\"",
            "LOGIN \"ann\" \"secret\"",
        ),
    ] {
        let mut scene = Scene::new(Protocol::Imap);
        scene.logs_in();
        assert_eq!(scene.hears(&format!("OK\t1\tuser=ann\t{fields}")), "");
        let expected = format!("{imap}{id})\r\nL {login}\r\n");
        assert_eq!(scene.backend(), expected, "{fields}");
        assert_eq!(scene.asked(), "", "nothing is left to take back");
    }
    let mut scene = Scene::new(Protocol::Pop3);
    scene.logs_in();
    scene.hears("OK\t1\tuser=ann\tproxy\tpass=secret\tforward_colour=blue");
    assert_eq!(
        scene.backend(),
        "XCLIENT ADDR=192.0.2.7 PORT=51322 SESSION=SID TTL=6 CLIENT-TRANSPORT=insecure \
FORWARD=Y29sb3VyPWJsdWU=\r\nUSER ann\r\n"
    );
    let origin =
        "XCLIENT ADDR=192.0.2.7 PORT=51322 SESSION=SID TTL=6 CLIENT-TRANSPORT=insecure\r\n";
    for (field, told) in [
        ("proxy_nopipelining", origin),
        ("proxy_not_trusted", "USER ann\r\n"),
    ] {
        let mut scene = Scene::new(Protocol::Pop3);
        scene.logs_in();
        scene.hears(&format!("OK\t1\tuser=ann\tproxy\tpass=secret\t{field}"));
        assert_eq!(scene.backend(), told);
        if told == origin {
            scene.session.from_backend(b"+OK\r\n", NOW);
            let said = scene.session.backend_out().unwrap();
            assert!(said.ends_with(b"USER ann\r\n"));
        }
    }
}

#[test]
fn a_route_comes_from_the_passdb() {
    let mut scene = Scene::new(Protocol::Imap);
    scene.logs_in();
    scene.hears(
        "OK\t1\tuser=Ann+x*admin\tproxy\thost=mail.example.org\thostip=10.0.0.9\tport=1143\tstarttls=any-cert\t\
ssl=any-cert\tdirector_tag=gold\tsource_ip=10.0.0.2\tproxy_nopipelining=y\tpass=secret",
    );
    let expected = Route {
        backend: Some([10, 0, 0, 9].into()),
        name: Some("mail.example.org".into()),
        port: Some(1143),
        tls: RouteTls::StartTls,
        any_cert: true,
        is_smtp: false,
        source: Some([10, 0, 0, 2].into()),
    };
    assert_eq!(scene.session.route(), Some(&expected));
    assert_eq!(scene.session.tag(), b"gold");
    // As a lookup takes the name: auth has given it one form.
    assert_eq!(&**scene.session.mailbox(), b"Ann+x");
    let mut wrong = Scene::new(Protocol::Imap);
    wrong.logs_in();
    wrong.hears("OK\t1\tuser=ann\tproxy\tsource_ip=here\tpass=secret");
    let events = format!("{:?}", wrong.session.take_events());
    assert!(
        events.contains("source_ip=here is not an IP address"),
        "{events}"
    );
}

#[test]
fn a_service_that_goes_while_the_reader_thinks_leaves_it_an_answer() {
    let mut scene = Scene::new(Protocol::Imap);
    scene.says("a AUTHENTICATE SCRAM-SHA-256\r\n");
    scene.hears("CONT\t1\t");
    let lost = Verdict::Failed("connection closed".into());
    scene.session.authenticated(lost, STAMP, NOW);
    assert_eq!(scene.says("Zmlyc3Q=\r\n"), "");
    let told = String::from_utf8(scene.session.client_out().split_off(0)).unwrap();
    let failed = "Temporary authentication failure. [proxy:2026-12-20 07:41:37]";
    assert_eq!(told, format!("a NO [UNAVAILABLE] {failed}\r\n"));
}

#[test]
fn requests_wait_for_the_list_and_answers_come_in_any_order() {
    let mut client = Client::new(1);
    let scene = Scene::new(Protocol::Imap);
    let about = About {
        protocol: Protocol::Imap,
        origin: scene.session.shared_origin(),
    };
    let login = |user: &[u8]| Credentials::of_password(Mechanism::Plain, b"", user, b"x").unwrap();
    let ids = [&b"a"[..], b"b", b"c"].map(|user| client.begin(&about, &login(user)));
    let token = Credentials::of_token(Mechanism::OauthBearer, b"d", b"T").unwrap();
    let unlisted = client.begin(&about, &token);
    assert!(!client.out().windows(4).any(|it| it == b"AUTH"));
    client.withdraw(ids[1]);
    client.receive(GREETING.as_bytes()).unwrap();
    let said = String::from_utf8(client.out().to_vec()).unwrap();
    assert_eq!(said.matches("AUTH\t").count(), 2, "{said}");
    let (id, verdict) = client.next_verdict().unwrap();
    assert_eq!(id, unlisted);
    assert!(matches!(verdict, Verdict::Failed(why) if why.contains("OAUTHBEARER")));
    client
        .receive(b"FAIL\t3\tuser=c\nFAIL\t999\nFAIL\t1")
        .unwrap();
    client.receive(b"\tuser=a\n").unwrap();
    let order: Vec<u32> = std::iter::from_fn(|| client.next_verdict())
        .map(|(id, _)| id)
        .collect();
    assert_eq!(order, [ids[2], ids[0]]);
    assert!(client.is_idle());
}

#[test]
fn a_line_end_in_the_passdb_begins_no_line_of_the_log() {
    for field in ["host=a\x01nb", "proxy_mech=a\x01nb"] {
        let mut scene = Scene::new(Protocol::Imap);
        scene.logs_in();
        let line = format!("OK\t1\tuser=ann\tproxy\tpass=x\t{field}\n");
        scene.client.receive(line.as_bytes()).unwrap();
        let verdict = scene.client.next_verdict();
        let Some((1, Verdict::Failed(why))) = &verdict else {
            panic!("{verdict:?}");
        };
        assert!(!why.contains('\n'), "{why:?}");
    }
}

#[test]
fn what_is_not_auth_is_left() {
    assert!(Client::new(1).receive(b"VERSION\t2\t0\n").is_err());
    assert!(Client::new(1).receive(&[b'x'; MAX_LINE]).is_err());
}

proptest::proptest! {
    #[test]
    fn any_answer_is_survived(lines in proptest::collection::vec("(OK|FAIL|CONT)\t1(\t(user|pass|host|port|proxy|nologin|resp|code|reason|ssl|forward_x)(=[ -~\x01]{0,9})?){0,6}", 0..4)) {
        let mut scene = Scene::new(Protocol::Imap);
        scene.logs_in();
        for line in lines {
            let told = scene.hears(&line);
            proptest::prop_assert!(told.is_empty() || told.ends_with("\r\n"));
            proptest::prop_assert!(told.matches("\r\n").count() <= 1, "{}", told);
        }
    }
}
