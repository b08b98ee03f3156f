//! Every setting, declared once and in the order of the reference.
//!
//! ```text
//! /// The text for administrators.
//! name: Type = "default", WhenAChangeTakesEffect, range(least, greatest);
//! ```
//!
//! A declaration makes a field of [`Config`], a constant in [`key`] and a row of [`TABLE`]. The type decides how the
//! value is read and shown. `by resolve` marks a value that `resolve` computes from other settings or from the network.
//! Any `const` method of [`Spec`] may follow the [`Reload`] class.

// The texts are printed as they are, so they have no markup.
#![allow(rustdoc::bare_urls)]

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use ipnet::IpNet;

use super::grammar::kinds::Kind;
use super::proxy::greeting::Greeting;
use super::proxy::mail_auth::MailAuth;
use super::schema::table::{Reload, Spec, declare_settings};
use super::schema::value::{ProtocolPorts, SettingType};
use super::tier::placement_rules::{RuleScope, hash_meaning};
use super::tier::user_map::{self, UserMapSource};
use super::tier::{named_backends, named_proxies};
use super::{
    BackendList, BackendTls, BruteForce, ConfiguredBackend, FlushUri, HealthCheck, IoDriver,
    KickService, Listener, LogFormat, MinProtocol, SslOptions, TagSettings, TlsList, TlsRecords,
    UsernameField,
};
use homing_core::placement_rules::meaning;

const FLUSH_TARGETS: &str = "unix:PATH, tcp:HOST:PORT or exec:PROGRAM";
const PEM_FILES: &str = "absolute paths, each optionally with * wildcards";

declare_settings! {
    /// All proxies of the ring, this one included. Empty: alone. Without a port an item has the port of the ring
    /// listener. Host names are looked up once. With name: in front of all items, proxies are known by name and may
    /// change their addresses: see docs/guides/named-proxies.md.
    director_servers: Vec<SocketAddr> = "" by resolve, Restart,
        renamed("proxies"),
        accepting("host, host:port, IPv6 or [IPv6]:port; or name:host, name:host:port"),
        shown_by(|config, _| named_proxies::show(config));

    /// Which name: item of the setting proxies this proxy is: HOST or HOST:PORT. The domain may be left out. Empty: the
    /// machine's host name.
    director_name: Option<String> = "", Restart;

    /// Backends at start; must not be empty. A running ring's own list wins. Host names are looked up again, see
    /// resolve_interval. With name:HOST the name is the backend's identity, and its address may change. srv:NAME adds
    /// each target of these SRV records in that way. See docs/guides/named-backends.md.
    director_mail_servers: Vec<ConfiguredBackend> = "" by resolve, RingDecides,
        renamed("backends"),
        accepting("address, first-last, host name, name:HOST or srv:NAME, each optionally with @tag"),
        shown_by(|config, _| named_backends::show(config));

    /// A backend of the setting backends that the ring lacks is added when its health checks pass, unless an operator
    /// has removed it. The Helm chart sets this.
    backend_auto_add: bool = "no", Restart;

    /// How often host names of backends, relays, mail_auth and user_map, and named proxies, are looked up again;
    /// 0: never. A named proxy is also looked up when a connection to it fails. It does not apply to named backends.
    resolve_interval: Duration = "60 s", Live, range(0, 86_400);

    /// How long a user stays on its backend after its last activity. Must be the same on all proxies, and in a
    /// ring with director_fencing at least 3 min.
    /// Drain all proxies to change it: see docs/operate/upgrades.md.
    director_user_expire: u32 = "15 min", Restart, kind(Kind::Time), at_least(10),
        placement_rule(RuleScope::Ring, |config| config.director_user_expire);

    /// Only a majority of the proxies may move users, and only after the old backend has closed their connections. So
    /// neither a partition nor a hanging backend can put a user on two backends of one storage. Switch it off, on all
    /// proxies, only if the storage tolerates two writers. See docs/guides/fencing.md.
    director_fencing: bool = "yes", Restart;

    /// The part of the user name that is hashed: %u whole name, %n local part, %d domain; L before the letter
    /// converts to lower case. Must be the same on all proxies, login processes and doveadm.
    /// Drain all proxies to change it: see docs/operate/upgrades.md.
    director_username_hash: String = "%Lu", Restart,
        placement_rule(RuleScope::Placing, hash_meaning);

    /// User names are cut before this character for the choice of a backend. Must be the same on all proxies.
    /// Without this line the proxy's own listeners cut at *, and lookups cut nothing.
    /// Dovecot's directors of 2.3.19 and older call it master_user_separator.
    /// Drain all proxies to change it: see docs/operate/upgrades.md.
    auth_master_user_separator: Option<u8> = "" by resolve, Restart,
        placement_rule(RuleScope::Placing, |config| meaning::of_separator(config.auth_master_user_separator));

    /// The flush script to call when a user has been moved: unix:PATH, tcp:HOST:PORT or exec:PROGRAM, with %i and %h
    /// for address and name of the new backend. A relative path is taken from base_dir.
    director_flush_socket: Option<FlushUri> = "" by resolve, Live, accepting(FLUSH_TARGETS);

    /// Older name of director_flush_socket; a plain absolute path means exec:.
    director_flush_script: () = "" by resolve, Live, accepting(FLUSH_TARGETS);

    /// Program to run when a user has been moved, with the arguments of a flush script. Not together with
    /// director_flush_socket.
    director_flush_command: Option<PathBuf> = "", Live;

    /// A ring neighbour that sends nothing for this long after a PING is disconnected; a Homing, or one whose
    /// host does not respond, after 6 s at most.
    director_ping_idle_timeout: Duration = "30 s", Live, at_least(1);

    /// A ring neighbour that responds to no PING for this long is disconnected, whatever else it sends.
    director_ping_max_timeout: Duration = "60 s", Live, at_least(1);

    /// Pause after the kicks of a move, before the user may log in again.
    director_user_kick_delay: Duration = "2 s", Live, range(0, 3600);

    /// Which of Dovecot's services ends the sessions of users that are moved or kicked: ipc (2.3) or anvil (2.4),
    /// sockets in base_dir; auto: whichever is there. none: sessions are not ended.
    kick_service: KickService = "auto", Live;

    /// How long a response from kick_service may take; then its connection is closed and the kick counts as failed.
    kick_timeout: Duration = "10 s", Live, range(1, 3600);

    /// How long a move may take, flush script included and director_user_kick_delay not. Without director_fencing the
    /// user may then log in, even if old sessions are left. The same at all proxies of a ring; Dovecot's directors have
    /// 30 s.
    move_timeout: Duration = "30 s", Live, range(5, 3600);

    /// Users moved at a time by one flush, unless the command says otherwise. Users who wait to leave a backend that is
    /// down go first. They, and the users of a command with --within or --rate, count against this limit only if you
    /// set it, or have a flush script.
    director_max_parallel_moves: u32 = "100", Live, at_least(1);

    /// Kicks by administrators that may be in progress at a time.
    director_max_parallel_kicks: u32 = "100", Live, at_least(1);

    /// Bytes that may wait for one ring neighbour. One more ends the connection.
    director_output_buffer_size: u64 = "10 M", Live, kind(Kind::Size), range(64 << 10, 16 << 30);

    /// File with our certificate and its chain, for TLS between proxies. Its subjectAltName must have this proxy's
    /// address, or its name if it is named. It needs director_ring_tls_ca. The files are read again at every reload.
    director_ring_tls_cert: Option<PathBuf> = "", Live;

    /// File with the private key of director_ring_tls_cert, without passphrase. None: that file holds it. The user of
    /// the process must be able to read it.
    director_ring_tls_key: Option<PathBuf> = "", Live;

    /// PEM file with the CAs that must have signed the other proxies' certificates.
    director_ring_tls_ca: Option<PathBuf> = "", Live;

    /// File with a secret that all proxies share, in place of certificates: it authenticates them and encrypts the
    /// ring. A secret is a line of at least 32 random characters. Further secrets are accepted from others, for a
    /// rotation. The file is read again at every reload.
    director_ring_secret_file: Option<PathBuf> = "", Live;

    /// A ring needs director_ring_secret_file or certificates, and rejects proxies without TLS. no: TLS where both sides
    /// have it, while Dovecot's directors are in the ring or a secret is being rolled out. Any account at a proxy's
    /// address can then join the ring.
    director_ring_tls_required: bool = "yes", Live;

    /// File with the bearer tokens of the HTTP interface, a line for each: a name, read or admin, and the token or
    /// sha256: with its digest. Required for listeners of type http on an address. Nobody else may be able to read it;
    /// it is read again at every reload.
    http_tokens: Option<PathBuf> = "", Live;

    /// File with the certificate of the HTTP interface and its chain: TLS for all its listeners on addresses. It and
    /// its key are read again at every reload.
    http_tls_cert: Option<PathBuf> = "", Live;

    /// File with the private key of http_tls_cert, without passphrase. None: that file holds it.
    http_tls_key: Option<PathBuf> = "", Live;

    /// A listener of type http on an address that other machines can reach needs http_tls_cert. no: tokens may cross
    /// the network in clear text, and anyone who reads them there can use them.
    http_tls_required: bool = "yes", Live;

    /// Files with the certificates for mail clients, each with its chain, in PEM or DER. A client gets the one for the
    /// server that it asks for, else the first. Changed files are used within seconds. None: Homing makes a self-signed
    /// one, which clients warn of.
    ssl_server_cert_file: Vec<PathBuf> = "", Restart, accepting(PEM_FILES);

    /// Files with the private keys of ssl_server_cert_file, without passphrase, in the same order. None: each
    /// certificate's file holds its key. Only root need be able to read them if Homing is started as root.
    ssl_server_key_file: Vec<PathBuf> = "", Restart, accepting(PEM_FILES);

    /// File with the secrets for TLS session tickets, one a line. The first encrypts new tickets, and all decrypt.
    /// Proxies with the same file resume each other's sessions. None: Homing uses random secrets of its own.
    ssl_ticket_secret_file: Option<PathBuf> = "", Live;

    /// no_ticket: mail clients get no TLS session tickets. This is for clients that fail at a ticket. A listener can
    /// have its own value.
    ssl_options: SslOptions = "", Live;

    /// File with the CAs of clients' certificates, for listeners with client_certificate. It may hold their CRLs too.
    /// Changed files are used within seconds.
    ssl_server_ca_file: Option<PathBuf> = "", Live;

    /// File with CRLs of these CAs, in PEM or DER. While a CRL is expired, all certificates of its CA are rejected.
    ssl_server_crl_file: Option<PathBuf> = "", Live;

    /// Each CA in the chain of a client's certificate must have a CRL. no: only the CRLs that are there apply.
    ssl_server_require_crl: bool = "yes", Live;

    /// The field in the subject of a client's certificate that Dovecot's auth gets as the user name.
    ssl_server_cert_username_field: UsernameField = "commonName", Live;

    /// The oldest version of TLS with clients and backends.
    ssl_min_protocol: MinProtocol = "TLSv1.2", Live, per_tag();

    /// The cipher suites of TLS 1.2 with clients and backends, as OpenSSL's cipher list. Empty: all that Homing has.
    ssl_cipher_list: TlsList = "", Live, per_tag();

    /// The cipher suites of TLS 1.3 with clients and backends. Empty: all that Homing has.
    ssl_cipher_suites: TlsList = "", Live, per_tag();

    /// The groups of the key exchange with clients and backends. Empty: all that Homing has.
    ssl_curve_list: TlsList = "", Live, per_tag();

    /// File with the certificate, and its chain, that Homing shows to backends that ask for one. Changed files are used
    /// within seconds.
    ssl_client_cert_file: Option<PathBuf> = "", Live, per_tag();

    /// File with the private key of ssl_client_cert_file, without passphrase. None: that file holds it. Homing's user
    /// must be able to read it.
    ssl_client_key_file: Option<PathBuf> = "", Live, per_tag();

    /// File with the CAs that the proxy trusts for the certificates of backends and of an auth server. Changed files
    /// are used within seconds. Without it, and without ssl_client_ca_dir, the system's CAs apply. Keys that
    /// `homing backend trust` has pinned are trusted in both cases.
    ssl_client_ca_file: Option<PathBuf> = "", Live, per_tag();

    /// Directory of such files, as /etc/ssl/certs. May be set beside ssl_client_ca_file.
    ssl_client_ca_dir: Option<PathBuf> = "", Live, per_tag();

    /// Whether a backend needs a certificate from a trusted CA, or a pinned key. With no, any server at its address gets
    /// passwords and mail. An auth server is always verified.
    ssl_client_require_valid_cert: bool = "yes", Live, per_tag();

    /// When TLS with a backend begins. auto: with the first byte at the ports 993, 995 and 465, elsewhere by STARTTLS,
    /// which a backend on another machine must offer. starttls: by STARTTLS, which every backend must offer. implicit:
    /// with the first byte at every port. none: never. The fields ssl and starttls of Dovecot's auth come first.
    mail_backend_tls: BackendTls = "auto", Live, per_tag();

    /// The host name that the certificates of all backends must have. Empty: each its own host name as in
    /// the setting backends, or its address if it has none there.
    mail_backend_tls_name: Option<String> = "", Live, per_tag();

    /// What encrypts a session after its TLS handshake, towards clients and backends. homing: Homing's record layer,
    /// with the ciphers of the library AWS-LC. rustls: the TLS library. A session then needs several times the memory,
    /// may keep its password in a buffer, and cannot move to the new process in an upgrade.
    tls_records: TlsRecords = "homing", Live;

    /// What checks the passwords at the proxy: backend, the user's backend; dovecot, Dovecot's auth
    /// at auth_login_path; or an HTTP auth server for nginx's mail module, such as https://auth.example.org/mail or
    /// unix:/run/auth.sock. Its host name is looked up again, see resolve_interval.
    mail_auth: MailAuth = "backend" by resolve, Live;

    /// File with extra headers for the auth server, one on each line, such as X-Auth-Key: SECRET to authenticate the
    /// proxy. It is read again at every reload.
    mail_auth_header_file: Option<PathBuf> = "", Live;

    /// Whether Auth-Server and Auth-Port in the auth server's responses are ignored, so that Homing places every user.
    mail_auth_ignore_server: bool = "no", Live;

    /// Whether bytes outside ASCII are percent-encoded in Auth-User and Auth-Pass, as Mailu expects. no: the auth server
    /// gets them unchanged, as from nginx.
    mail_auth_escape_utf8: bool = "no", Live;

    /// Whether clients are offered XOAUTH2 and OAUTHBEARER with an auth server. It gets the token in Auth-Pass, as from
    /// freenginx.
    mail_auth_oauth2: bool = "no", Live;

    /// An auth server on another machine must be https://. no: passwords may cross the network in clear text, and
    /// anyone who reads them there can use them.
    mail_auth_tls_required: bool = "yes", Live;

    /// Where backends listen for the PROTOCOL sessions of the proxy.
    backend_port: ProtocolPorts = "", Restart, range(1, 65_535), port_per_protocol(), per_tag();

    /// Where backends listen for the deliveries of listeners of type lmtp.
    lmtp_backend_port: u16 = "24", Restart, range(1, 65_535), per_tag();

    /// Where backends listen for doveadm: for the commands of listeners of type doveadm, and for Homing's own kicks of
    /// users who have left a backend. 0: at the listener's port. Without a listener there are no such kicks then.
    doveadm_backend_port: u16 = "0", Restart, per_tag();

    /// Where backends have a second doveadm listener, with ssl = yes. A migration then uses only this port, with TLS from
    /// the first byte, since dsync has no STARTTLS. 0: it uses doveadm_backend_port.
    doveadm_backend_tls_port: u16 = "0", Live, per_tag();

    /// File with the password of doveadm clients. A listener of type doveadm requires it. The passwords of further lines
    /// are accepted too, for a rotation. The file is read again at every reload.
    doveadm_password_file: Option<PathBuf> = "", Live;

    /// File with the doveadm_password of the backends. A backend that rejects it gets those of further lines, for a
    /// rotation. Empty: backends have the passwords of doveadm_password_file.
    doveadm_backend_password_file: Option<PathBuf> = "", Live, per_tag();

    /// The master user as whom a migration opens mailboxes by IMAP, POP3 and ManageSieve. Empty: the password of
    /// migration_password_file is valid for every user.
    migration_master_user: Option<String> = "", Live, per_tag();

    /// File with the password by which a migration opens mailboxes. If the old and the new backends have one, a migration compares mailboxes
    /// as clients see them, and can copy from any IMAP server.
    migration_password_file: Option<PathBuf> = "", Live, per_tag();

    /// Where backends listen for the requests of listeners of type quota-status. 0: at the listener's port.
    quota_status_backend_port: u16 = "0", Restart, per_tag();

    /// Maximum number of deliveries in progress from this proxy to one backend. Further recipients there get 451 at once. Keep it
    /// below the MTA's concurrency, so that a backend that hangs cannot occupy all its slots. 0: 50, but 10 at a backend that has
    /// stopped completing deliveries.
    lmtp_backend_max_connections: usize = "0", Live, range(0, 100_000);

    /// Maximum number of idle LMTP connections from this proxy to one backend. Each waits 2 s for another delivery, and
    /// occupies a process at the backend meanwhile. 0: each delivery opens its own connection.
    lmtp_backend_idle_connections: usize = "4", Live, range(0, 1000);

    /// How long a backend may take for the envelope of a delivery, and for accepting the message. Then its recipients
    /// get 451. If set, it also applies to all responses to the message together, and a slower backend saves
    /// duplicates. If not, each response may take 570 s. The passdb's proxy_timeout comes first.
    lmtp_backend_timeout: Duration = "125 s", Live, range(1, 3600);

    /// Largest message that LMTP accepts, announced as SIZE. A larger one is rejected with 552.
    lmtp_max_message_size: u64 = "256 M", Live, kind(Kind::Size), range(1 << 10, 1 << 40);

    /// Maximum number of recipients of one message in LMTP. Further ones get 452, and the MTA sends them in another transaction.
    lmtp_max_recipients: usize = "1000", Live, range(1, 10_000);

    /// Whether LMTP adds a Received header to each message.
    lmtp_add_received_header: bool = "yes", Live;

    /// Directory for the unnamed files that hold large messages until their backends have them. The user of the process
    /// must be able to write there.
    lmtp_spool_dir: PathBuf = "/var/tmp", Live, kind(Kind::AbsolutePath);

    /// Maximum size of all messages in progress, in memory and in files. A message beyond it gets 452.
    lmtp_spool_limit: u64 = "4 G", Live, kind(Kind::Size), range(1 << 10, 1 << 50);

    /// Maximum size of all messages in memory. One message may have an eighth of it. Others go to files in lmtp_spool_dir.
    lmtp_spool_memory: u64 = "64 M", Live, kind(Kind::Size), range(0, 1 << 34);

    /// The host name that submission and LMTP listeners announce to clients and backends. Empty: that of the machine.
    hostname: String = "", Restart;

    /// The text in the greetings of IMAP, POP3, ManageSieve, submission and LMTP.
    login_greeting: Greeting = "Homing ready.", Live;

    /// Connections of the proxy to backends begin with a PROXY header of version 2, which names the client:
    /// for backends that learn it in no other way, as Stalwart's. Every backend must expect it (Dovecot: haproxy =
    /// yes). A listener can have its own value.
    mail_backend_haproxy: bool = "no", Live, per_tag();

    /// Source addresses for connections to backends, used round robin. Each allows some 28,000 connections to one
    /// backend. With a leading ?, addresses that the machine lacks are ignored. Empty: the system
    /// chooses.
    login_source_ips: Vec<IpAddr> = "" by resolve, Live,
        accepting("addresses and host names, the first optionally prefixed with ?");

    /// Backends that get passwords and mail in clear text if they offer no STARTTLS. Their certificates are verified
    /// only if ssl_client_ca_file or ssl_client_ca_dir is set. With a port, as in 10.2.0.0/24:24, an item covers only
    /// that port.
    mail_backends_without_tls: BackendList = "", Live, per_tag(),
        accepting("address, first-last, network or name:HOST, each optionally with :port");

    /// Networks in which many people share an address: webmail, a campus, a carrier. They are exempt from bans,
    /// from limits per address, and from the growing delay against brute force.
    mail_unlimited_networks: Vec<IpNet> = "", Live;

    /// What the proxy does about an account with 10 different wrong passwords in 10 minutes, at all proxies together.
    /// report: the log, the metrics and `homing user show` show the attack. slow: logins from addresses that the
    /// account has not lately used also wait, so that the tier checks 4 of their wrong passwords a minute.
    brute_force: BruteForce = "report", Live;

    /// Maximum number of sessions of a user from one address, at this proxy. Those in mail_unlimited_networks may have
    /// more. 0: there is no limit but the backends' own.
    mail_max_userip_connections: usize = "100", Live, range(0, 100_000);

    /// How long a logged-in client's connection is idle before the first TCP keepalive probe, at least. Each probe
    /// wakes a phone. A longer time spares its battery, and keeps the sessions of vanished clients for longer. A change
    /// applies to new sessions.
    mail_client_keepalive: Duration = "3 min", Live, range(60, 14_400);

    /// Maximum number of logins of mail clients in progress at one port of a backend, from this proxy. The others wait for their
    /// turn, for 30 s at most. 0: no limit.
    mail_backend_max_logins: usize = "500", Live, range(0, 1_000_000);

    /// How long a login waits for a backend that refuses, resets or ignores connections, as during its restart. It
    /// follows a failover or a move meanwhile. Once the backend has refused for this long, new logins fail at once,
    /// unless a failover is under way. 0: every login gets three more tries, a second apart.
    mail_backend_wait: Duration = "30 s", Live, range(0, 120);

    /// Whether the connection of a mail client is closed without a response if no backend can log it in now. For
    /// clients that ask for a new password after any response.
    mail_close_on_failure: bool = "no", Live;

    /// Whether a client of the proxy may log in with an authorization name that differs from its user name.
    /// Set it to false for backends that ignore that name, such as Courier.
    mail_master_logins: bool = "yes", Live;

    /// Whether Homing logs senders in at a submission backend with AUTH, like nginx's proxy_smtp_auth. With false it names
    /// them by XCLIENT LOGIN, without a password. That needs an auth service in mail_auth. Dovecot's passdb must also
    /// give proxy_noauth, since it may leave the password to the backend.
    mail_backend_smtp_auth: bool = "yes", Live, per_tag();

    /// Networks of load balancers. At a listener with haproxy = true their connections begin with a PROXY header, which
    /// names the client.
    haproxy_trusted_networks: Vec<IpNet> = "", Live;

    /// A connection from haproxy_trusted_networks is closed when its PROXY header has not come by then.
    haproxy_timeout: Duration = "3 s", Live, range(1, 60);

    /// Networks of mail proxies in front of Homing. They may name the client's address by ID and XCLIENT, as
    /// Dovecot's proxy does. It gives no other right.
    login_trusted_networks: Vec<IpNet> = "", Live;

    /// Networks from which the proxy accepts passwords without TLS. An eavesdropper there can read them.
    login_plain_networks: Vec<IpNet> = "", Live;

    /// Time for a graceful stop, and for the clients that an upgrade cannot move. Each session ends when it is idle, and the rest after this
    /// time.
    shutdown_timeout: Duration = "30 s", Live, range(0, 3600);

    /// Domain that the proxy appends to names without one when it chooses a backend. The backend still gets the
    /// name as typed. Empty: none.
    /// Drain all proxies to change it: see docs/operate/upgrades.md.
    auth_default_domain: String = "", Live,
        placement_rule(RuleScope::Mail, |config| meaning::of_domain(&config.auth_default_domain));

    /// Names without a domain are other mailboxes than names with one. Without this, auth_default_domain or a
    /// director_username_hash that omits the domain, the proxy refuses them where a tag has several backends.
    distinct_domainless_names: bool = "no", Live;

    /// Pairs of characters. The proxy replaces the first of each pair with the second when it chooses a backend.
    /// Set it as in Dovecot's auth, or to %@ for Cyrus.
    /// Drain all proxies to change it: see docs/operate/upgrades.md.
    auth_username_translation: String = "", Live,
        placement_rule(RuleScope::Mail, |config| meaning::of_translation(&config.auth_username_translation));

    /// The proxy strips the address extension after one of these characters when it chooses a backend. Empty:
    /// none.
    /// Drain all proxies to change it: see docs/operate/upgrades.md.
    recipient_delimiter: String = "+", Live,
        placement_rule(RuleScope::Mail, |config| meaning::of_delimiters(&config.recipient_delimiter));

    /// Names that lead to another mailbox, for the choice of a backend by the proxy: lines of an alias and a
    /// name, or of two domains that begin with @. It is read again at every reload.
    username_alias_file: Option<PathBuf> = "", Live;

    /// The home of each user, which is a tag: a file with lines of a mailbox, @domain or * and a tag, or a server of
    /// Postfix's socketmap protocol. A tag from an auth service comes first. The file is read again at every reload.
    /// Empty: users have no fixed home. See docs/guides/local-disks.md.
    user_map: Option<UserMapSource> = "" by resolve, Live, accepting(user_map::ACCEPTED);

    /// While the socketmap of user_map fails, a user's last response is used if it is younger than this. 0: logins and
    /// deliveries fail temporarily during an outage.
    user_map_outage_cache: Duration = "0 s", Live, range(0, 2_592_000);

    /// The socketmap of user_map is wrong without the home records, so logins fail temporarily if those are lost. A map
    /// file declares that by the line "require home records".
    user_map_requires_records: bool = "no", Live;

    /// This many proxies must agree that a backend has failed, or has recovered. 0: the majority of all proxies of
    /// the ring, reachable or not.
    health_quorum: u32 = "0", Live, range(0, 1024);

    /// This percentage of each tag's backends stays in service, whatever their health; at least one. Backends
    /// that an operator has taken out do not count.
    health_floor: u32 = "50", Live, range(0, 100);

    /// How long a backend that comes back takes to get its whole weight, in five steps. 0: at once.
    health_slow_start: Duration = "1 min", Live, range(0, 86_400);

    /// Flap damping. A backend that fails again within this time after its return must pass its checks for 30 s
    /// before the next one. That doubles with each relapse, up to this time. 0: off.
    health_relapse_wait: Duration = "10 min", Live, range(0, 86_400);

    /// Whether backends that fail their checks are taken down. no: failures are only reported, in the log and by homing
    /// backend health.
    health_act: bool = "yes", Live;

    /// Program that stops a failed backend from writing, for example by switching it off. Its argument is the backend's
    /// address. It must succeed before health moves the backend's users. See docs/guides/nfs.md.
    health_fence_command: Option<PathBuf> = "", Live;

    /// health_fence_command is killed after this time, and counts as failed.
    health_fence_timeout: Duration = "1 min", Live, range(1, 600);

    /// Dovecot's run directory.
    base_dir: PathBuf = "/run/dovecot", Restart, kind(Kind::AbsolutePath);

    /// Dovecot's socket for authentication clients, connected once for each login connection.
    auth_login_path: PathBuf = "auth-login", Live;

    /// Dovecot's socket for authentication masters, connected once for each userdb connection.
    auth_userdb_path: PathBuf = "auth-userdb", Live;

    /// Longest time that a login waits for a backend before it fails temporarily. Mail clients give up after about 60
    /// s, and the login at the backend takes some of that.
    lookup_timeout: Duration = "45 s", Live, range(1, 3600);

    /// Microseconds by which a core may delay lookups to batch them: in a ring, with more than 30,000
    /// a second on that core, by io_uring from Linux 6.12 on. 0: never.
    lookup_batch_delay: u32 = "4000", Live, range(0, 10_000);

    /// Maximum size of the user table. Beyond it new users fail temporarily, known ones are served.
    user_table_limit: u64 = "10000000", Live, at_least(1);

    /// Maximum number of new users per second, over all cores; beyond it new users fail temporarily. 0: no limit.
    new_user_rate: u32 = "0", Live;

    /// File in which backends and users are kept for the next start: a proxy that finds no running ring begins with
    /// them instead of the configured ones. Its directory must belong to user; one that is not there is made. Not
    /// set: a file in STATE_DIRECTORY or else in /var/lib/homing, if that can be written. Empty: no state is kept.
    state_path: Option<PathBuf> = "", Restart;

    /// How often state_path is written. It is also written when an operator changes a backend, and at a clean
    /// shutdown; 0: only then.
    state_interval: Duration = "60 s", Live, range(0, 86_400);

    /// Unix user to become when started as root. Empty: stay; with a listener for mail clients homing.
    /// An upgrade can change it only while the process is still root.
    user: Option<String> = "", Restart;

    /// Unix group to become when started as root. Empty: the user's.
    group: Option<String> = "", Restart;

    /// Cores that serve logins. 0: every CPU that the process may use, but no more than its CPU quota, and no
    /// more than fit its limits on memory and descriptors.
    cores: Option<usize> = "0", Restart, range(0, 1024);

    /// Maximum number of connections from Dovecot's processes, over all their listeners. Each needs two file
    /// descriptors. Mail clients at the proxy do not count.
    client_limit: u32 = "8192", Restart, range(1, 4_000_000);

    /// How threads wait for sockets. auto: by io_uring where the kernel allows it, else by epoll. epoll: the process
    /// has no io_uring at all. io_uring: it does not start without.
    io_driver: IoDriver = "auto", Restart;

    /// Confine the threads that read from the network by Landlock, seccomp and io_uring restrictions, where the kernel
    /// has them. `homing status --sandbox` shows what is in force.
    sandbox: bool = "yes", Restart;

    /// What is logged: error, warning, info, debug or trace, another level of syslog or Dovecot, or a filter such as
    /// info,homing::wire=debug. An unknown level counts as info, and an unknown module is ignored.
    log_level: String = "info", Live;

    /// The log format: text, JSON, or fields for systemd's journal; auto is the journal under systemd and
    /// text elsewhere. A service of Dovecot's master always logs through Dovecot.
    log_format: LogFormat = "auto", Restart;

    /// Whether the log line of a successful login also has the client's TLS version, and the program that it names by
    /// IMAP's ID. The lines of failed logins, which fail2ban reads, do not change.
    login_log_client: bool = "no", Live;
}
