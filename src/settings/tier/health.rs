//! The `[[health_check]]` tables.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use homing_mail::Protocol as MailProtocol;
use homing_mail::health_check::Protocol;
use homing_mail::routed::RoutedProtocol;
use homing_mail::sasl::Mechanism;
use homing_wire::identity::BackendId;
use toml::de::{DeTable, DeValue};

use crate::grammar::backend_name::named_backend;
use crate::grammar::{address, kinds, ranges};
use crate::key;
use crate::loading::problem::Problems;
use crate::proxy::mail::{is_tls_port, port_key};
use crate::schema::keys::{self, HEALTH_KEYS, string, string_or_number};
use crate::schema::value::InvalidValue;
use crate::{BackendTls, CheckTls, Config, HealthCheck, ListenerKind, TagSettings};

/// Most checks. A backend has a few services.
const MAX_CHECKS: usize = 16;
/// Longest name of a check, user or host.
const MAX_TEXT: usize = 255;
/// Greatest rise and fall.
const MAX_COUNT: u64 = 100;

const KEY: &str = "health_check";

/// All tables of the key `health_check`. What is wrong inside one leaves it out.
pub(crate) fn read(
    (value, at): (&DeValue<'_>, usize),
    config: &Config,
    problems: &mut Problems<'_>,
) -> Vec<HealthCheck> {
    let tags = Vec::from_iter(config.own_tags());
    let (mut checks, mut for_tags) = (Vec::<HealthCheck>::new(), Vec::new());
    keys::each_table(KEY, (value, at), problems, |table, at, problems| {
        let Some(written) = WrittenCheck::read(table, at, problems) else {
            return;
        };
        let named = written.check.tag.as_ref();
        let own = tags.iter().find(|(tag, _)| Some(&tag.name) == named);
        let Some(check) = written.complete(config, own, problems) else {
            return;
        };
        if checks.iter().any(|known| known.name == check.name) {
            let what = format!("Two checks are named '{}'", check.name);
            let accepted = "a name of its own for each";
            return problems.error(Some(at), "health_check.name", what, accepted);
        }
        for own in tags.iter().filter(|_| named.is_none()) {
            let Some(mut copy) = written.complete(config, Some(own), problems) else {
                continue;
            };
            // Two tables may lead to the tag's one port.
            let names = [&copy.name, &check.name].map(|it| format!("{it}@{}", own.0.name));
            let is_free = |name: &String| for_tags.iter().all(|it: &HealthCheck| it.name != *name);
            let numbered = || format!("{}-{}@{}", copy.name, checks.len() + 1, own.0.name);
            copy.name = names.into_iter().find(is_free).unwrap_or_else(numbered);
            copy.tag = Some(own.0.name.clone());
            for_tags.push(copy);
        }
        checks.push(check);
    });
    if checks.len() > MAX_CHECKS {
        let accepted = format!("at most {MAX_CHECKS}");
        problems.error(Some(at), KEY, "Too many checks", accepted);
    }
    checks.extend(for_tags);
    checks
}

/// Adds the default checks. A file without checks gets one for each service at which clients log in.
///
/// Dovecot's login processes get none: their site may have poolmon, and only its operator may begin failovers.
///
/// A witness checks IMAP until a proxy has told it its checks ([`Config::checks_after`]).
///
/// LMTP gets one unless the file checks its port. That one only raises an alert: a flood of mail can exhaust the port
/// of a backend that serves IMAP well, and moving its users would carry the flood to the next. For submission see
/// [`only_alert_for_submission`].
///
/// A tag with settings of its own gets its own checks, and the others leave it out. `has_names`: the tier has named
/// backends.
pub(crate) fn add_usual(config: &mut Config, has_names: bool) {
    let tags = Vec::from_iter(config.own_tags());
    let names = BTreeSet::from_iter(tags.iter().map(|(tag, _)| tag.name.clone()));
    let written = |tag: Option<&String>| {
        let is_meant = |it: &&HealthCheck| it.tag.as_ref().filter(|it| names.contains(*it)) == tag;
        Vec::from_iter(config.health_checks.iter().filter(is_meant).cloned())
    };
    let mut all = with_usual(written(None), config, has_names);
    for check in all.iter_mut().filter(|it| it.tag.is_none()) {
        check.except_tags.clone_from(&names);
    }
    for (tag, own) in &tags {
        for mut check in with_usual(written(Some(&tag.name)), own, has_names) {
            if check.tag.replace(tag.name.clone()).is_none() {
                check.name = format!("{}@{}", check.name, tag.name);
            }
            all.push(check);
        }
    }
    config.health_checks = all;
}

/// All checks of the backends that are reached by `config`.
fn with_usual(written: Vec<HealthCheck>, config: &Config, has_names: bool) -> Vec<HealthCheck> {
    let usual = |name: &str, port: u16| {
        let mut check = new(protocol(name).ok()?, port);
        if config.backend_tls_at(port) == BackendTls::Implicit {
            (check.tls, check.tls_verify) = (CheckTls::Yes, false);
        }
        if has_names {
            verify_as_logins(&mut check, config);
        }
        Some(check)
    };
    let mut checks = written;
    if config.has_usual_checks {
        checks = served(config)
            .chain(config.is_voting_witness().then_some(MailProtocol::Imap))
            .filter_map(|served| usual(served.name(), config.backend_port(served)))
            .collect();
        only_alert_for_submission(&mut checks);
    }
    if let Some(mut lmtp) = lmtp_port(config).and_then(|port| usual("lmtp", port))
        && !checks
            .iter()
            .any(|it| it.port == lmtp.port || it.name == lmtp.name)
    {
        lmtp.failover = false;
        checks.push(lmtp);
    }
    follow_logins(&mut checks, config);
    for check in checks.iter_mut().filter(|it| it.tls != CheckTls::No) {
        check.tls_policy = config.tls_policy();
        check.tls_certificate = config.certificate_for_backends();
        let needs_trust = check.tls_follows_logins || check.verifies_as_logins();
        check.tls_trust = needs_trust.then(|| config.trust_settings());
    }
    checks
}

/// Takes the failover from the default checks of submission, if IMAP or POP3 is checked too. Submission may be another
/// program, such as Postfix, whose failure must not end the sessions of a healthy mailbox server or fence its host.
pub(super) fn only_alert_for_submission(defaults: &mut [HealthCheck]) {
    let checks_mailboxes = defaults
        .iter()
        .any(|check| matches!(check.protocol, Protocol::Imap | Protocol::Pop3));
    for check in defaults {
        if checks_mailboxes && check.protocol == Protocol::Submission {
            check.failover = false;
        }
    }
}

/// Makes a usual check verify certificates, if the settings name a CA for all backends. A named backend's address may
/// pass to another server, which must not pass the check in its place.
fn verify_as_logins(check: &mut HealthCheck, config: &Config) {
    let has_only_ca_file =
        config.ssl_client_ca_file.is_some() && config.ssl_client_ca_dir.is_none();
    let has_exception =
        !config.ssl_client_require_valid_cert || !config.mail_backends_without_tls.is_empty();
    if !has_only_ca_file || has_exception {
        return;
    }
    check.tls = match config.backend_tls_at(check.port) {
        BackendTls::None => return,
        BackendTls::Implicit => CheckTls::Yes,
        BackendTls::Auto | BackendTls::StartTls => CheckTls::StartTls,
    };
    check.tls_verify = true;
    check.tls_ignores_dates = true;
    check.tls_name.clone_from(&config.mail_backend_tls_name);
}

/// Where backends take deliveries, if a listener has any.
fn lmtp_port(config: &Config) -> Option<u16> {
    let mut kinds = config.listeners.iter().map(|it| it.kind);
    let delivers = kinds.any(|it| it == ListenerKind::Routed(RoutedProtocol::Lmtp));
    delivers.then_some(config.lmtp_backend_port)
}

/// A check with all defaults.
pub(super) fn new(protocol: Protocol, port: u16) -> HealthCheck {
    HealthCheck {
        name: format!("{}-{port}", protocol.name()),
        protocol,
        port,
        has_port: true,
        tls: CheckTls::No,
        tls_verify: true,
        tls_ignores_dates: false,
        tls_ca: None,
        tls_follows_logins: false,
        tls_trust: None,
        tls_name: None,
        tls_policy: Default::default(),
        tls_certificate: None,
        user: None,
        password_file: None,
        mechanism: Mechanism::Plain,
        interval: Duration::from_secs(10),
        timeout: Duration::from_secs(5),
        rise: 2,
        fall: 3,
        fall_share: 60,
        failover: true,
        tag: None,
        except_tags: BTreeSet::new(),
        backends: BTreeSet::new(),
        haproxy: None,
        source: None,
    }
}

impl HealthCheck {
    /// Whether the check judges certificates by the CAs, pins and exceptions of logins.
    pub fn verifies_as_logins(&self) -> bool {
        self.tls != CheckTls::No && self.tls_verify && self.tls_ca.is_none()
    }
}

impl Config {
    pub(super) fn is_voting_witness(&self) -> bool {
        self.is_witness() && self.holds(ListenerKind::Health)
    }
}

/// The protocols whose clients log in at the backends of the proxy.
pub fn served(config: &Config) -> impl Iterator<Item = MailProtocol> {
    MailProtocol::ALL.into_iter().filter(|it| {
        let mut listeners = config.listeners.iter();
        listeners.any(|listener| {
            listener.kind == ListenerKind::Mail(*it) && listener.backends.is_empty()
        })
    })
}

/// A port at which logins or deliveries begin with a PROXY header expects the same of checks.
fn follow_logins(checks: &mut [HealthCheck], s: &Config) {
    let logins = served(s)
        .chain(s.is_voting_witness().then_some(MailProtocol::Imap))
        .filter(|protocol| s.probes_with_haproxy(*protocol, None));
    let logins = logins.map(|protocol| s.backend_port(protocol));
    let deliveries = lmtp_port(s).filter(|_| s.mail_backend_haproxy);
    let ports: Vec<u16> = logins.chain(deliveries).collect();
    for check in checks {
        check.haproxy.get_or_insert(ports.contains(&check.port));
    }
}

/// A table whose values are valid, without the defaults that depend on other settings.
struct WrittenCheck {
    check: HealthCheck,
    keys: BTreeSet<&'static str>,
    at: usize,
}

impl WrittenCheck {
    fn read(table: &DeTable<'_>, at: usize, problems: &mut Problems<'_>) -> Option<WrittenCheck> {
        let before = problems.errors.len();
        let (mut check, mut keys) = (new(Protocol::Tcp, 0), BTreeSet::new());
        keys::read_keys((KEY, table), &HEALTH_KEYS, problems, |name, value, _| {
            keys.insert(name);
            read_key(name, value, &mut check)
        });
        (problems.errors.len() == before).then_some(WrittenCheck { check, keys, at })
    }

    /// The check for backends that are reached by `general`, or by the settings of a tag.
    fn complete(
        &self,
        general: &Config,
        tag: Option<&(&TagSettings, Config)>,
        problems: &mut Problems<'_>,
    ) -> Option<HealthCheck> {
        let (mut check, mut keys) = (self.check.clone(), self.keys.clone());
        if let Some((tag, own)) = tag.filter(|_| !self.keys.contains("port")) {
            follow_tag(&mut check, &mut keys, tag, own);
        }
        let config = tag.map_or(general, |(_, own)| own);
        let place = tag.map_or_else(String::new, |(it, _)| format!(" (tag '{}')", it.name));
        if let Err((key, what, accepted)) = complete(&mut check, config, |it| keys.contains(it)) {
            let (key, what) = (format!("{KEY}.{key}"), format!("{what}{place}"));
            problems.error(Some(self.at), &key, what, accepted);
            return None;
        }
        Some(check)
    }
}

/// Leads a check without a port to where the tag's backends listen. `keys`: those that count as written.
///
/// A table that names the tag keeps its own TLS. In one for all backends the tag's values are the more specific ones.
fn follow_tag(
    check: &mut HealthCheck,
    keys: &mut BTreeSet<&'static str>,
    tag: &TagSettings,
    own: &Config,
) {
    let is_for_all = check.tag.is_none();
    let port = match check.protocol {
        Protocol::Tcp => return,
        Protocol::Lmtp => Some(own.lmtp_backend_port),
        other => MailProtocol::of(other.name()).map(|it| own.backend_port(it)),
    };
    let is_moved =
        tag.sets(&port_key(check.protocol.name())) || tag.sets(key::mail_backend_tls.name);
    if let Some(port) = port.filter(|_| is_moved) {
        let tls = match (own.backend_tls_at(port), check.tls) {
            (BackendTls::Implicit, _) => CheckTls::Yes,
            (BackendTls::None, _) | (_, CheckTls::No) => CheckTls::No,
            _ => CheckTls::StartTls,
        };
        if check.user.is_some() && !keys.contains("tls") {
            // `complete` gives it the TLS of the tag's logins.
            check.port = port;
            keys.insert("port");
            if own.backend_tls_at(port) == BackendTls::None {
                keys.retain(|it| !it.starts_with("tls_"));
            }
        } else if is_for_all || !keys.contains("tls") || tls == check.tls {
            match (check.tls, tls) {
                (CheckTls::No, CheckTls::Yes) => {
                    begin_with_tls(check, says_how(|it| keys.contains(it)))
                }
                (CheckTls::Yes | CheckTls::StartTls, CheckTls::No) => {
                    keys.retain(|it| !it.starts_with("tls_"))
                }
                _ => {}
            }
            (check.port, check.tls) = (port, tls);
            keys.extend(["port", "tls"]);
        }
    }
    let is_open = |name: &str, of: &str| tag.sets(of) && (is_for_all || !keys.contains(name));
    // Without `tls_ca` the check has the tag's CAs anyway, and its pins too.
    let has_cas = check.tls_ca.is_some() && own.ssl_client_ca_file.is_some();
    if is_open("tls_ca", key::ssl_client_ca_file.name) && has_cas {
        check.tls_ca.clone_from(&own.ssl_client_ca_file);
    }
    if is_open("tls_name", key::mail_backend_tls_name.name) {
        check.tls_name.clone_from(&own.mail_backend_tls_name);
    }
}

fn read_key(name: &str, value: &DeValue<'_>, check: &mut HealthCheck) -> Result<(), InvalidValue> {
    match name {
        "name" => check.name = word(value)?,
        "protocol" => check.protocol = protocol(string(value)?)?,
        "port" => check.port = kinds::port(string_or_number(value)?)?,
        "tls" => check.tls = tls(string(value)?)?,
        "tls_verify" => check.tls_verify = yes(value)?,
        "tls_ca" => check.tls_ca = Some(file(value)?),
        "tls_name" => check.tls_name = Some(word(value)?),
        "user" => check.user = Some(text(value)?),
        "password_file" => check.password_file = Some(file(value)?),
        "mechanism" => check.mechanism = mechanism(string(value)?)?,
        "interval" => check.interval = time(value)?,
        "timeout" => check.timeout = time(value)?,
        "rise" => check.rise = count(value)?,
        "fall" => check.fall = count(value)?,
        "fall_share" => check.fall_share = count(value)?,
        "failover" => check.failover = yes(value)?,
        "tag" => check.tag = Some(text_or_empty(value)?),
        "backends" => check.backends = keys::some(value, one_backend)?.into_iter().collect(),
        "haproxy" => check.haproxy = Some(yes(value)?),
        "source" => check.source = Some(one_address(string(value)?)?),
        _ => unreachable!("every key of the table is read"),
    }
    Ok(())
}

/// A key that does not fit the others, what is wrong, and what is accepted.
type Conflict = (&'static str, &'static str, &'static str);

/// Fills in the defaults that depend on other keys.
fn complete(
    check: &mut HealthCheck,
    config: &Config,
    is_set: impl Fn(&str) -> bool,
) -> Result<(), Conflict> {
    if !is_set("protocol") {
        return Err(("protocol", "It is missing", HEALTH_KEYS[1].accepts));
    }
    check.has_port = is_set("port");
    if !check.has_port {
        let usual = check.protocol.usual_port(check.tls == CheckTls::Yes);
        check.port = usual.ok_or(("port", "A check of type tcp needs a port", "1 to 65535"))?;
    }
    if !is_set("tls") && check.protocol != Protocol::Tcp {
        follow_port(check, config, says_how(&is_set));
        if check.user.is_some() {
            protect_password(check, config);
        }
    }
    if check.verifies_as_logins() && check.tls_name.is_none() {
        check.tls_name.clone_from(&config.mail_backend_tls_name);
    }
    if !is_set("name") {
        check.name = new(check.protocol, check.port).name;
    }
    if !is_set("timeout") {
        check.timeout = check.timeout.min(check.interval);
    }
    let has_tls = check.tls != CheckTls::No;
    let has_login = matches!(check.protocol, Protocol::Imap | Protocol::Pop3);
    if check.tls == CheckTls::StartTls && check.protocol == Protocol::Tcp {
        let what = "There is no STARTTLS without a protocol";
        Err(("tls", what, "no or yes"))
    } else if !has_tls
        && ["tls_verify", "tls_ca", "tls_name"]
            .into_iter()
            .any(&is_set)
    {
        let what = "It is no, and tls_verify, tls_ca or tls_name is set";
        Err(("tls", what, "yes or starttls"))
    } else if !check.tls_verify && is_set("tls_ca") {
        let what = "It has no effect: tls_verify is false";
        Err(("tls_ca", what, "either tls_ca or tls_verify = false"))
    } else if check.user.is_some() != check.password_file.is_some() {
        let what = "One of user and password_file is missing";
        Err(("user", what, "both or none"))
    } else if check.user.is_some() && !has_login {
        Err(("user", "Only imap and pop3 have a login", "nothing"))
    } else if check.user.is_none() && is_set("mechanism") {
        let what = "It has no effect: the check does not log in";
        Err(("mechanism", what, "only with user and password_file"))
    } else if check.timeout > check.interval {
        let what = "It is above interval: a probe must end before the next one begins";
        Err(("timeout", what, "interval or less"))
    } else {
        Ok(())
    }
}

/// Whether a table with these keys says how certificates are verified.
fn says_how(is_set: impl Fn(&str) -> bool) -> bool {
    is_set("tls_verify") || is_set("tls_ca")
}

/// Begins with TLS where the port does.
fn follow_port(check: &mut HealthCheck, config: &Config, says_how: bool) {
    let is_login = |it| config.backend_port(it) == check.port;
    let as_logins = config.backend_tls_at(check.port) == BackendTls::Implicit;
    if is_tls_port(check.port) || as_logins && MailProtocol::ALL.into_iter().any(is_login) {
        begin_with_tls(check, says_how);
    }
}

/// Unless the table says how, it verifies only to protect a password.
fn begin_with_tls(check: &mut HealthCheck, says_how: bool) {
    check.tls = CheckTls::Yes;
    if !says_how {
        check.tls_verify = check.user.is_some();
    }
}

/// Gives a check that logs in STARTTLS, unless its port has TLS already or logins never have any.
fn protect_password(check: &mut HealthCheck, config: &Config) {
    check.tls_follows_logins = true;
    if check.tls == CheckTls::No && config.mail_backend_tls != BackendTls::None {
        check.tls = CheckTls::StartTls;
    }
}

pub(super) fn protocol(text: &str) -> Result<Protocol, InvalidValue> {
    let mut all = Protocol::ALL.iter().copied();
    let found = all.find(|it| it.name().eq_ignore_ascii_case(text));
    Ok(found.ok_or_else(|| format!("Unknown protocol '{text}'"))?)
}

fn tls(text: &str) -> Result<CheckTls, InvalidValue> {
    let mut all = CheckTls::ALL.into_iter();
    let found = all.find(|it| it.word().eq_ignore_ascii_case(text));
    Ok(found.ok_or_else(|| format!("Unknown kind of TLS '{text}'"))?)
}

fn mechanism(text: &str) -> Result<Mechanism, InvalidValue> {
    let found = Mechanism::of(text.as_bytes()).filter(|it| it.is_translated());
    Ok(found.ok_or_else(|| format!("Unknown mechanism '{text}'"))?)
}

fn text_or_empty(value: &DeValue<'_>) -> Result<String, InvalidValue> {
    match string(value)? {
        text if text.len() > MAX_TEXT => Err(format!("It is longer than {MAX_TEXT} bytes").into()),
        text => Ok(kinds::plain(text).map(|()| text.to_owned())?),
    }
}

fn text(value: &DeValue<'_>) -> Result<String, InvalidValue> {
    match text_or_empty(value)? {
        text if text.is_empty() => Err("It is empty".into()),
        text => Ok(text),
    }
}

pub(crate) fn word(value: &DeValue<'_>) -> Result<String, InvalidValue> {
    let text = text(value)?;
    if text.contains(char::is_whitespace) {
        return Err(format!("There is a space in '{text}'").into());
    }
    Ok(text)
}

fn file(value: &DeValue<'_>) -> Result<PathBuf, InvalidValue> {
    match text_or_empty(value)? {
        path if path.starts_with('/') => Ok(path.into()),
        path => Err(format!("The path '{path}' is not absolute").into()),
    }
}

fn yes(value: &DeValue<'_>) -> Result<bool, InvalidValue> {
    let text = match value {
        DeValue::Boolean(yes) => return Ok(*yes),
        other => string(other)?,
    };
    kinds::yes(text).map_err(|_| format!("'{text}' is neither yes nor no").into())
}

fn time(value: &DeValue<'_>) -> Result<Duration, InvalidValue> {
    match kinds::time(string_or_number(value)?)? {
        0 => Err("It is 0".into()),
        3601.. => Err("It is above 1 hour".into()),
        seconds => Ok(Duration::from_secs(seconds.into())),
    }
}

fn count(value: &DeValue<'_>) -> Result<u32, InvalidValue> {
    match kinds::uint(string_or_number(value)?, MAX_COUNT)? {
        0 => Err("It is 0".into()),
        count => Ok(count as u32),
    }
}

/// An address, or `name:HOST`.
pub(crate) fn one_backend(text: &str) -> Result<BackendId, InvalidValue> {
    match named_backend(text) {
        Some(backend) => Ok(backend.map_err(|error| error.to_string())?),
        None => one_address(text).map(BackendId::new),
    }
}

fn one_address(text: &str) -> Result<IpAddr, InvalidValue> {
    let ip = address::parse_address(text).filter(|_| address::is_plain(text));
    let invalid = || ranges::refusal(text).unwrap_or_else(|| format!("Invalid address '{text}'"));
    Ok(ip.ok_or_else(invalid)?)
}
