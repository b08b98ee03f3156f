//! The one list of all settings. The loader, its messages, the reload classes, the import and the
//! settings reference all come from here; a new setting is a row here, a field in
//! [`Settings`] and a line in `resolve`.

use std::fmt::Write;
use std::path::Path;
use std::time::Duration;

use homing_mail::Protocol;

pub use super::keys::{HEALTH_KEYS, LISTENER_KEYS, ListenerKey};
use super::kinds::{Kind, show_size, show_time};
use super::written::mail_server;
use super::{Certificate, Fixed, FlushUri, Settings};

/// When a changed value takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reload {
    /// At the reload.
    Live,
    /// After a restart.
    Restart,
    /// Never in a running director: the ring decides, orders change it.
    RingDecides,
}

impl Reload {
    /// Its name in the settings reference.
    pub fn name(self) -> &'static str {
        match self {
            Reload::Live => "live",
            Reload::Restart => "restart",
            Reload::RingDecides => "the ring decides",
        }
    }
}

/// One setting.
pub struct Spec {
    /// Its key in the file.
    pub name: &'static str,
    /// Its type.
    pub kind: Kind,
    /// Its default, as it would be written; empty for none.
    pub default: &'static str,
    /// Least value, in seconds, bytes or as a number. Unused for texts.
    pub min: u64,
    /// Greatest value, as above.
    pub max: u64,
    /// What it governs.
    pub about: &'static str,
    value: Value,
}

/// Where a value is, and so when a change of it takes effect; and how it would be written.
#[derive(Clone, Copy)]
enum Value {
    Live(fn(&Settings) -> String),
    Restart(fn(&Fixed) -> String),
    RingDecides(fn(&Fixed) -> String),
}

const U32: u64 = u32::MAX as u64;
use Kind::{AbsolutePath, Bool, List, Path as PathKind, Size, Text, Time, Uint};
use Value::{Live, Restart, RingDecides};

/// A row without range.
const fn row(
    name: &'static str,
    kind: Kind,
    default: &'static str,
    value: Value,
    about: &'static str,
) -> Spec {
    Spec {
        name,
        kind,
        default,
        min: 0,
        max: u64::MAX,
        about,
        value,
    }
}

impl Spec {
    const fn range(mut self, min: u64, max: u64) -> Spec {
        self.min = min;
        self.max = max;
        self
    }

    /// When a change takes effect.
    pub fn reload(&self) -> Reload {
        match self.value {
            Value::Live(_) => Reload::Live,
            Value::Restart(_) => Reload::Restart,
            Value::RingDecides(_) => Reload::RingDecides,
        }
    }

    /// Its value in a configuration, as it would be written.
    pub fn show(&self, settings: &Settings) -> String {
        match self.value {
            Value::Live(show) => show(settings),
            Value::Restart(show) | Value::RingDecides(show) => show(&settings.fixed),
        }
    }

    /// What is accepted, with the range.
    pub fn accepts(&self) -> String {
        let range = self.range_text();
        match (self.name, range.is_empty()) {
            ("director_servers", _) => {
                "host, host:port, IPv6 or [IPv6]:port; an array of strings, or one string with \
                 items separated by blanks"
                    .to_owned()
            }
            ("director_mail_servers", _) => {
                "address, first-last or host name, each perhaps with @tag; an array of strings, or \
                 one string with items separated by blanks"
                    .to_owned()
            }
            ("director_flush_socket" | "director_flush_script", _) => {
                "unix:PATH, tcp:HOST:PORT or exec:PROGRAM".to_owned()
            }
            (
                "mail_unlimited_networks"
                | "haproxy_trusted_networks"
                | "login_trusted_networks"
                | "login_plain_networks",
                _,
            ) => {
                "networks, as 10.0.0.0/8; an array of strings, or one string with items separated by blanks"
                    .to_owned()
            }
            ("login_source_ips", _) => {
                "addresses and host names, the first perhaps behind a ?; an array of strings, or one string with items \
                 separated by blanks"
                    .to_owned()
            }
            ("mail_backends_without_tls", _) => {
                "addresses; an array of strings, or one string with items separated by blanks".to_owned()
            }
            ("ssl_server_cert_file" | "ssl_server_key_file", _) => {
                "absolute paths without blanks, each perhaps with one * for a part of a name; an array of \
                 strings, or one string with items separated by blanks"
                    .to_owned()
            }
            ("kick_service", _) => "auto, ipc, anvil or none".to_owned(),
            ("io_driver", _) => "auto, io_uring or epoll".to_owned(),
            ("log_format", _) => "auto, plain, json or journal".to_owned(),
            (_, true) => self.kind.accepts().to_owned(),
            (_, false) => format!("{}; {range}", self.kind.accepts()),
        }
    }

    /// Its range in words, empty where there is none.
    pub fn range_text(&self) -> String {
        let show = |n: u64| match self.kind {
            Time => show_time(n),
            Size => show_size(n),
            _ => n.to_string(),
        };
        match (self.kind, self.min, self.max) {
            (Time | Uint | Size, 0, u64::MAX) | (Time | Uint, 0, U32) => String::new(),
            (Time | Uint | Size, min, U32 | u64::MAX) => format!("at least {}", show(min)),
            (Time | Uint | Size, min, max) => format!("{} to {}", show(min), show(max)),
            _ => String::new(),
        }
    }
}

/// The row of a setting.
pub fn find(name: &str) -> Option<&'static Spec> {
    TABLE.iter().find(|s| s.name == name)
}

fn seconds(time: Duration) -> String {
    show_time(time.as_secs())
}

fn path(path: &Path) -> String {
    path.display().to_string()
}

fn text(text: &Option<String>) -> String {
    text.clone().unwrap_or_default()
}

fn flush(uri: &Option<FlushUri>) -> String {
    match uri {
        None => String::new(),
        Some(FlushUri::Unix(path)) => format!("unix:{path}"),
        Some(FlushUri::Tcp(host, port)) if host.contains(':') => format!("tcp:[{host}]:{port}"),
        Some(FlushUri::Tcp(host, port)) => format!("tcp:{host}:{port}"),
        Some(FlushUri::Exec(path)) => format!("exec:{path}"),
    }
}

fn mail_servers(s: &Fixed) -> String {
    let items = s.director_mail_servers.iter().map(mail_server);
    items.collect::<Vec<_>>().join(" ")
}

fn directors(s: &Fixed) -> String {
    s.director_servers
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(" ")
}

fn server_files(s: &Fixed, part: fn(&Certificate) -> &Path) -> String {
    let files = s.ssl_server.iter().map(|it| path(part(it)));
    files.collect::<Vec<_>>().join(" ")
}

fn tls(s: &Settings, part: fn(&super::RingTls) -> &Path) -> String {
    s.director_ring_tls
        .as_ref()
        .map(|t| path(part(t)))
        .unwrap_or_default()
}

/// Every setting but the `[[listener]]` tables, in the order of the reference.
pub static TABLE: &[Spec] = &[
    row("director_servers", List, "", Restart(directors),
        "All directors of the ring, this one included. Empty: alone. Without a port an item has \
         the port of the ring listener. Names are looked up once."),
    row("director_mail_servers", List, "", RingDecides(mail_servers),
        "Backends at start; must not be empty. A running ring's own list wins. Host names are looked up \
         again, see resolve_interval."),
    row("resolve_interval", Time, "60 s", Live(|s| seconds(s.resolve_interval)),
        "How often host names of director_mail_servers are looked up again; 0: never.")
        .range(0, 86_400),
    row("director_user_expire", Time, "15 min", Restart(|s| show_time(s.director_user_expire.into())),
        "How long a user stays on its backend after its last sign of life. Must be the same on all \
         directors.").range(10, U32),
    row("director_fencing", Bool, "no", Restart(|s| if s.director_fencing { "yes" } else { "no" }.to_owned()),
        "A director serves only under a lease from a majority of the directors, so that a partition cannot put a \
         user on two backends. Needs three directors, and must be the same on all. See docs/fencing.md."),
    row("director_username_hash", Text, "%Lu", Restart(|s| s.director_username_hash.clone()),
        "What of the user name decides: %u whole name, %n before the @, %d behind it; L before the \
         letter makes lower case. Must be the same on all directors, login processes and doveadm."),
    row("auth_master_user_separator", Text, "", Restart(|s| s.auth_master_user_separator.map(|b| char::from(b).to_string()).unwrap_or_default()),
        "User names are cut before this character for the choice of a backend. Leave it empty in a \
         ring with Dovecot directors of 2.3.19 and older, which ignore it."),
    row("director_flush_socket", Text, "", Live(|s| flush(&s.director_flush_socket)),
        "Whom to ask when a user has been moved: unix:PATH, tcp:HOST:PORT or exec:PROGRAM, with %i \
         and %h for address and name of the new backend. A relative path is taken from base_dir."),
    row("director_flush_script", Text, "", Live(|_| String::new()),
        "Older name of director_flush_socket; a plain absolute path means exec:."),
    row("director_flush_command", AbsolutePath, "", Live(|s| s.director_flush_command.as_deref().map(path).unwrap_or_default()),
        "Program to run when a user has been moved, with the arguments of a flush script. Not \
         together with director_flush_socket."),
    row("director_ping_idle_timeout", Time, "30 s", Live(|s| seconds(s.director_ping_idle_timeout)),
        "A ring neighbour that sends nothing for this long after a PING is given up; a Homing director, or \
         one whose host does not answer, after 6 s at most.").range(1, U32),
    row("director_ping_max_timeout", Time, "60 s", Live(|s| seconds(s.director_ping_max_timeout)),
        "A ring neighbour that answers no PING for this long is given up, whatever else it sends.")
        .range(1, U32),
    row("director_user_kick_delay", Time, "2 s", Live(|s| seconds(s.director_user_kick_delay)),
        "Pause after the kicks of a move, before the user may log in again.").range(0, 3600),
    row("kick_service", Text, "auto", Live(|s| s.kick_service.name().to_owned()),
        "Which of Dovecot's services ends the sessions of users that are moved or kicked: ipc (2.3) or \
         anvil (2.4), sockets in base_dir; auto: whichever is there. none: sessions are not ended."),
    row("kick_timeout", Time, "10 s", Live(|s| seconds(s.kick_timeout)),
        "How long an answer of kick_service may take; then its connection is given up and the kick \
         counts as failed.").range(1, 3600),
    row("move_timeout", Time, "30 s", Live(|s| seconds(s.move_timeout)),
        "How long a move may take, flush script included and director_user_kick_delay not: then the \
         user may log in whatever has ended. The same at all directors of a ring; Dovecot's have 30 s.")
        .range(5, 3600),
    row("director_max_parallel_moves", Uint, "100", Live(|s| s.director_max_parallel_moves.to_string()),
        "Users moved at a time by one flush, unless the order says otherwise.").range(1, U32),
    row("director_max_parallel_kicks", Uint, "100", Live(|s| s.director_max_parallel_kicks.to_string()),
        "Kicks ordered by administrators that are under way at a time.").range(1, U32),
    row("director_output_buffer_size", Size, "10 M", Live(|s| show_size(s.director_output_buffer_size)),
        "Bytes that may wait for one ring neighbour. One more ends the connection.")
        .range(64 << 10, 16 << 30),
    row("director_ring_tls_cert", AbsolutePath, "", Live(|s| tls(s, |t| &t.cert)),
        "PEM file with our certificate and those between it and the authority: TLS between Homing \
         directors. Its subjectAltName must have this director's address. All three or none. The \
         files are read again at every reload."),
    row("director_ring_tls_key", AbsolutePath, "", Live(|s| tls(s, |t| &t.key)),
        "PEM file with the private key of director_ring_tls_cert, without passphrase. The user of \
         the process must be able to read it."),
    row("director_ring_tls_ca", AbsolutePath, "", Live(|s| tls(s, |t| &t.ca)),
        "PEM file with the authorities that the other directors' certificates must come from."),
    row("director_ring_tls_required", Bool, "yes", Live(|s| if s.director_ring_tls_required { "yes" } else { "no" }.to_owned()),
        "With certificates: directors without TLS are refused. no: TLS where the other side offers \
         it, e.g. while Dovecot directors are in the ring, or certificates are being rolled out; who \
         can change what is sent can then prevent TLS."),
    row("http_tokens", AbsolutePath, "", Live(|s| s.http_tokens.as_deref().map(path).unwrap_or_default()),
        "File with the bearer tokens of the HTTP interface, a line for each: a name, read or admin, and the token \
         or sha256: with its digest. Required for listeners of type http on an address. Nobody else may be \
         able to read it; it is read again at every reload."),
    row("http_tls_cert", AbsolutePath, "", Live(|s| s.http_tls.as_ref().map(|t| path(&t.cert)).unwrap_or_default()),
        "PEM file with the certificate of the HTTP interface and those between it and the authority: TLS for all \
         its listeners on addresses. With http_tls_key or not at all; both are read again at every reload."),
    row("http_tls_key", AbsolutePath, "", Live(|s| s.http_tls.as_ref().map(|t| path(&t.key)).unwrap_or_default()),
        "PEM file with the private key of http_tls_cert, without passphrase."),
    row("http_tls_required", Bool, "yes", Live(|s| if s.http_tls_required { "yes" } else { "no" }.to_owned()),
        "A listener of type http on an address that other machines can reach needs http_tls_cert. no: tokens \
         may cross the network in clear text, and anyone who reads them there can use them."),
    row("ssl_server_cert_file", List, "", Restart(|s| server_files(s, |it| &it.cert)),
        "PEM files with the certificates for mail readers, and those between each and its authority. A reader sees the \
         one for the server that it asks for, else the first. Changed files are used within seconds. None: Homing signs \
         one itself, which readers warn of."),
    row("ssl_server_key_file", List, "", Restart(|s| server_files(s, |it| &it.key)),
        "PEM files with the private keys of ssl_server_cert_file, without passphrase, in the same order. Only root \
         need be able to read them if Homing is started as root."),
    row("ssl_client_ca_file", AbsolutePath, "", Live(|s| s.mail.authorities.file.as_deref().map(path).unwrap_or_default()),
        "PEM file with the authorities of backends' certificates, for mail readers at Homing itself. With it a backend \
         gets no password without TLS and a certificate that is right. Changed files are used within seconds. Without \
         it, and without ssl_client_ca_dir, certificates of backends are not verified."),
    row("ssl_client_ca_dir", AbsolutePath, "", Live(|s| s.mail.authorities.dir.as_deref().map(path).unwrap_or_default()),
        "Directory of such files, as /etc/ssl/certs. May be set beside ssl_client_ca_file."),
    row("mail_backend_tls_name", Text, "", Live(|s| s.mail.authorities.name.clone().unwrap_or_default()),
        "The host name that the certificates of all backends must have. Empty: each its own host name as in \
         director_mail_servers, or its address if it has none there."),
    row("mail_auth", Text, "backend", Live(|s| s.mail.auth.to_string()),
        "Who checks the passwords of mail readers at Homing itself: backend, the user's backend; dovecot, Dovecot's auth \
         at auth_login_path; or an auth server as of nginx's mail module, as https://auth.example.org/mail or \
         unix:/run/auth.sock. Its host name is looked up at the start and at every reload."),
    row("mail_auth_header_file", AbsolutePath, "", Live(|s| s.mail.auth_headers.as_deref().map(path).unwrap_or_default()),
        "File with headers that an auth server is sent, a line for each, as X-Auth-Key: SECRET. With them it knows who asks. \
         It is read again at every reload."),
    row("mail_auth_tls_required", Bool, "yes", Live(|s| if s.mail.auth_tls_required { "yes" } else { "no" }.to_owned()),
        "An auth server on another machine must be https://. no: passwords may cross the network in clear text, and \
         anyone who reads them there can use them."),
    row("imap_backend_port", Uint, "143", Restart(|s| s.backend_port(Protocol::Imap).to_string()),
        "Where backends listen for the IMAP sessions of Homing's own proxy.").range(1, 65_535),
    row("pop3_backend_port", Uint, "110", Restart(|s| s.backend_port(Protocol::Pop3).to_string()),
        "Where backends listen for the POP3 sessions of Homing's own proxy.").range(1, 65_535),
    row("managesieve_backend_port", Uint, "4190", Restart(|s| s.backend_port(Protocol::ManageSieve).to_string()),
        "Where backends listen for the ManageSieve sessions of Homing's own proxy.").range(1, 65_535),
    row("submission_backend_port", Uint, "587", Restart(|s| s.backend_port(Protocol::Submission).to_string()),
        "Where backends listen for the submission sessions of Homing's own proxy.").range(1, 65_535),
    row("hostname", Text, "", Restart(|s| s.hostname.clone()),
        "The name that listeners of type submission have for mail programs and backends. Empty: that of the machine."),
    row("mail_backend_haproxy", Bool, "no", Live(|s| if s.mail.backend_haproxy { "yes" } else { "no" }.to_owned()),
        "Connections of Homing's own proxy to backends begin with a PROXY header of version 2, which names the client: for \
         backends that learn it in no other way, as Stalwart's. Every backend must expect it (Dovecot: haproxy = yes)."),
    row("login_source_ips", List, "",
        Live(|s| s.mail.sources.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")),
        "Addresses of this machine from which Homing's own proxy connects to backends, in turn. Each gives some \
         thirty thousand more connections to one backend. Behind a ? those count that the machine has. Empty: the \
         system chooses."),
    row("mail_backends_without_tls", List, "",
        Live(|s| s.mail.plain_backends.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")),
        "Addresses of backends that may do without TLS. Others that have had it once get no password of a mail reader \
         without it, also after a restart if there is a state_path or a STATE_DIRECTORY, which the packages set; with \
         ssl_client_ca_file none does."),
    row("mail_unlimited_networks", List, "",
        Live(|s| s.mail.unlimited.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")),
        "Networks in which many people share an address: webmail, a campus, a carrier. Wrong passwords of others are \
         answered later each time, after 15 seconds at most. Limits for one address and bans do not hold there."),
    row("mail_max_userip_connections", Uint, "100", Live(|s| s.mail.most_sessions.to_string()),
        "Most sessions that a user may have at this proxy from one address. Those in mail_unlimited_networks may have more. \
         0: there is no limit but the backends' own.").range(0, 100_000),
    row("mail_close_on_failure", Bool, "no", Live(|s| if s.mail.closes_on_failure { "yes" } else { "no" }.to_owned()),
        "Whether the connection of a mail reader is closed without an answer if no backend can log it in now. For readers \
         that ask for a new password after any answer."),
    row("mail_master_logins", Bool, "yes", Live(|s| if s.mail.master_logins { "yes" } else { "no" }.to_owned()),
        "Whether a client of Homing's own proxy may log in with an authorization name that differs from its user name. Set it \
         to false for backends that ignore that name, such as Courier."),
    row("haproxy_trusted_networks", List, "",
        Live(|s| s.mail.balancers.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")),
        "Networks of load balancers. At a listener with haproxy = true their connections begin with a PROXY header, which \
         names the client."),
    row("haproxy_timeout", Time, "3 s", Live(|s| seconds(s.mail.balancer_timeout)),
        "A connection from haproxy_trusted_networks is closed when its PROXY header has not come by then.")
        .range(1, 60),
    row("login_trusted_networks", List, "",
        Live(|s| s.mail.proxies.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")),
        "Networks of mail proxies in front of Homing's own one. They may name the client's address by ID and XCLIENT, as \
         Dovecot's proxy does. It gives no other right."),
    row("login_plain_networks", List, "",
        Live(|s| s.mail.plain_clients.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")),
        "Networks from which Homing's own proxy takes passwords without TLS. Anyone who can listen there can read them."),
    row("shutdown_timeout", Time, "30 s", Live(|s| seconds(s.mail.shutdown_timeout)),
        "How long mail readers at Homing itself may go on with what is under way when the process ends or another one \
         takes over. Sessions end as soon as nothing is; the last ones then.").range(0, 3600),
    row("auth_default_domain", Text, "", Live(|s| s.mail.default_domain.clone()),
        "Homing's own proxy takes names without a domain for names of this one when it chooses a backend, which \
         still gets what was typed. Empty: they have none."),
    row("auth_username_translation", Text, "", Live(|s| s.mail.translation.clone()),
        "Pairs of characters. Homing's own proxy takes the first of each pair for the second when it chooses a \
         backend. Set it as in Dovecot's auth, or to %@ for Cyrus."),
    row("recipient_delimiter", Text, "+", Live(|s| s.mail.detail_delimiters.clone()),
        "Homing's own proxy leaves out what follows one of these characters in the part of a name before the @, when it \
         chooses a backend. Empty: nothing."),
    row("username_alias_file", AbsolutePath, "", Live(|s| s.mail.aliases.as_deref().map(path).unwrap_or_default()),
        "Names that lead to another mailbox, for the choice of a backend by Homing's own proxy: lines of an alias and a \
         name, or of two domains that begin with @. It is read again at every reload."),
    row("health_quorum", Uint, "0", Live(|s| s.health_quorum.to_string()),
        "This many directors must agree that a backend has failed, or is good again. 0: the majority of all \
         directors of the ring, reachable or not.").range(0, 1024),
    row("health_floor", Uint, "50", Live(|s| s.health_floor.to_string()),
        "This many of a hundred of each tag's backends stay in service, whatever their health; at least one. \
         Backends that an operator has taken out do not count.").range(0, 100),
    row("health_slow_start", Time, "1 min", Live(|s| seconds(s.health_slow_start)),
        "How long a backend that comes back takes to get its whole weight, in five steps. 0: at once.")
        .range(0, 86_400),
    row("health_relapse_wait", Time, "10 min", Live(|s| seconds(s.health_relapse_wait)),
        "A backend that fails again within this time after it has come back waits: it must have been good for 30 s, \
         and twice as long after each further relapse, for this at most. 0: it never waits.")
        .range(0, 86_400),
    row("health_act", Bool, "yes", Live(|s| if s.health_act { "yes" } else { "no" }.to_owned()),
        "Whether backends that fail their checks are taken down. no: it is only told in the log and by \
         homing health."),
    row("base_dir", AbsolutePath, "/run/dovecot", Restart(|s| path(&s.base_dir)),
        "Dovecot's run directory."),
    row("auth_login_path", PathKind, "auth-login", Live(|s| path(&s.auth_login_path)),
        "Dovecot's socket for authentication clients, dialled once for each login connection."),
    row("auth_userdb_path", PathKind, "auth-userdb", Live(|s| path(&s.auth_userdb_path)),
        "Dovecot's socket for authentication masters, dialled once for each userdb connection."),
    row("lookup_timeout", Time, "45 s", Live(|s| seconds(s.lookup_timeout)),
        "Longest time that a login waits for a backend before it fails temporarily. Mail readers give up \
         after about 60 s, and the login at the backend takes some of that.").range(1, 3600),
    row("lookup_batch_delay", Uint, "4000", Live(|s| s.lookup_batch_delay.to_string()),
        "Microseconds by which a login may be later because a core lets lookups gather: in a ring, with more than \
         30,000 a second on that core, by io_uring from Linux 6.12 on. 0: never.")
        .range(0, 10_000),
    row("user_table_limit", Uint, "10000000", Live(|s| s.user_table_limit.to_string()),
        "Most users that are remembered. Beyond it new users fail temporarily, known ones are \
         served.").range(1, u64::MAX),
    row("new_user_rate", Uint, "0", Live(|s| s.new_user_rate.to_string()),
        "Most new users in a second, over all cores; beyond it new users fail temporarily. 0: no \
         limit.").range(0, U32),
    row("state_path", AbsolutePath, "", Restart(|s| s.state_path.as_deref().map(path).unwrap_or_default()),
        "File in which backends and users are kept for the next start: a director that finds no running \
         ring begins with them instead of director_mail_servers. Its directory must belong to user; one \
         that is not there is made. Empty: none."),
    row("state_interval", Time, "60 s", Live(|s| seconds(s.state_interval)),
        "How often state_path is written. It is also written at an orderly end; 0: then only.")
        .range(0, 86_400),
    row("user", Text, "", Restart(|s| text(&s.user)),
        "Unix user to become when started as root. Empty: stay; with a listener for mail readers homing or nobody."),
    row("group", Text, "", Restart(|s| text(&s.group)),
        "Unix group to become when started as root. Empty: the user's."),
    row("cores", Uint, "0", Restart(|s| s.cores.unwrap_or(0).to_string()),
        "Cores that serve logins. 0: every CPU that the process may use.").range(0, 1024),
    row("client_limit", Uint, "8192", Restart(|s| s.client_limit.to_string()),
        "Most client connections at a time, over all listeners. Each login connection needs two \
         descriptors.").range(1, 4_000_000),
    row("io_driver", Text, "auto", Restart(|s| s.io_driver.name().to_owned()),
        "How threads wait for sockets. auto: by io_uring where the kernel allows it, else by epoll. epoll: the process \
         has no io_uring at all. io_uring: it does not start without."),
    row("log_level", Text, "info", Live(|s| s.log_level.clone()),
        "What is logged: error, warning, info, debug or trace, another level of syslog or Dovecot, or a \
         filter such as info,homing::wire=debug. An unknown level counts as info."),
    row("log_format", Text, "auto", Restart(|s| s.log_format.name().to_owned()),
        "How it is written: as text, as JSON, or with fields for systemd's journal; auto is the \
         journal under systemd and text elsewhere. A service of Dovecot's master always logs through \
         Dovecot."),
];

/// The settings reference, as Markdown.
pub fn reference() -> String {
    let mut out = String::from(
        "# Settings\n\n\
         | setting | type | default | range | a change takes effect | what it governs |\n\
         |---|---|---|---|---|---|\n",
    );
    for s in TABLE {
        let default = match s.default {
            "" => "none".to_owned(),
            default => format!("`{default}`"),
        };
        let (kind, range, reload) = (s.kind.name(), s.range_text(), s.reload().name());
        let name = s.name;
        let _ = writeln!(
            out,
            "| `{name}` | {kind} | {default} | {range} | {reload} | {} |",
            s.about
        );
    }
    out.push_str("\n## Types\n\n| type | accepted |\n|---|---|\n");
    for kind in [Time, Uint, Size, Bool, Text, PathKind, AbsolutePath, List] {
        let _ = writeln!(out, "| {} | {} |", kind.name(), kind.accepts());
    }
    out.push_str(
        "\n## Listeners\n\nEach `[[listener]]` table is one socket. A change needs a restart.\n\n\
         | key | accepted | what it governs |\n|---|---|---|\n",
    );
    keys(LISTENER_KEYS, &mut out);
    out.push_str(
        "\n## Health checks\n\nEach `[[health_check]]` table is one check of backends. A change takes \
         effect at a reload.\n\n| key | accepted | what it governs |\n|---|---|---|\n",
    );
    keys(HEALTH_KEYS, &mut out);
    out
}

fn keys(keys: &[ListenerKey], out: &mut String) {
    for k in keys {
        let _ = writeln!(out, "| `{}` | {} | {} |", k.name, k.accepts, k.about);
    }
}
