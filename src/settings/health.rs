//! The `[[health_check]]` tables.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use homing_mail::Protocol as MailProtocol;
use homing_mail::health_check::Protocol;
use homing_mail::routed::RoutedProtocol;
use homing_mail::sasl::Mechanism;
use toml::de::{DeTable, DeValue};

use super::keys::{self, HEALTH_KEYS, string, string_or_number};
use super::mail::is_tls_port;
use super::problem::Problems;
use super::value::InvalidValue;
use super::{BackendTls, CheckTls, Config, HealthCheck, ListenerKind, address, kinds, ranges};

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
    let mut checks: Vec<HealthCheck> = Vec::new();
    keys::each_table(
        KEY,
        (value, at),
        problems,
        |table, at, problems| match read_table((table, at), config, problems) {
            Some(check) if checks.iter().any(|known| known.name == check.name) => {
                let what = format!("Two checks are named '{}'", check.name);
                let accepted = "a name of its own for each";
                problems.error(Some(at), "health_check.name", what, accepted);
            }
            check => checks.extend(check),
        },
    );
    if checks.len() > MAX_CHECKS {
        let accepted = format!("at most {MAX_CHECKS}");
        problems.error(Some(at), KEY, "Too many checks", accepted);
    }
    checks
}

/// Adds the default checks. A file without checks gets one for each service at which clients log in.
///
/// LMTP gets one unless the file checks its port. That one only raises an alert: a flood of mail can exhaust the port
/// of a backend that serves IMAP well, and moving its users would carry the flood to the next.
pub(super) fn add_usual(config: &mut Config) {
    let usual = |name: &str, port: u16| {
        let mut check = new(protocol(name).ok()?, port);
        if config.backend_tls_at(port) == BackendTls::Implicit {
            (check.tls, check.tls_verify) = (CheckTls::Yes, false);
        }
        Some(check)
    };
    let mut checks = match config.has_usual_checks {
        true => served(config)
            .filter_map(|it| usual(it.name(), config.backend_port(it)))
            .collect(),
        false => config.health_checks.clone(),
    };
    if let Some(mut lmtp) = lmtp_port(config).and_then(|port| usual("lmtp", port))
        && !checks
            .iter()
            .any(|it| it.port == lmtp.port || it.name == lmtp.name)
    {
        lmtp.failover = false;
        checks.push(lmtp);
    }
    config.health_checks = checks;
    follow_logins(config);
}

/// Where backends take deliveries, if a listener has any.
fn lmtp_port(config: &Config) -> Option<u16> {
    let mut kinds = config.listeners.iter().map(|it| it.kind);
    let delivers = kinds.any(|it| it == ListenerKind::Routed(RoutedProtocol::Lmtp));
    delivers.then_some(config.lmtp_backend_port)
}

/// A check with all defaults.
fn new(protocol: Protocol, port: u16) -> HealthCheck {
    HealthCheck {
        name: format!("{}-{port}", protocol.name()),
        protocol,
        port,
        tls: CheckTls::No,
        tls_verify: true,
        tls_ca: None,
        tls_name: None,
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
        backends: BTreeSet::new(),
        haproxy: None,
        source: None,
    }
}

/// The protocols whose clients log in at the backends of the director.
pub(super) fn served(config: &Config) -> impl Iterator<Item = MailProtocol> {
    MailProtocol::ALL.into_iter().filter(|it| {
        let mut listeners = config.listeners.iter();
        listeners.any(|listener| {
            listener.kind == ListenerKind::Mail(*it) && listener.backends.is_empty()
        })
    })
}

/// A port at which logins or deliveries begin with a PROXY header expects the same of checks.
fn follow_logins(s: &mut Config) {
    let ports = served(s).map(|it| s.backend_port(it));
    let ports: Vec<u16> = ports.chain(lmtp_port(s)).collect();
    for check in &mut s.health_checks {
        let is_login = s.mail_backend_haproxy && ports.contains(&check.port);
        check.haproxy.get_or_insert(is_login);
    }
}

fn read_table(
    (table, at): (&DeTable<'_>, usize),
    config: &Config,
    problems: &mut Problems<'_>,
) -> Option<HealthCheck> {
    let before = problems.errors.len();
    let mut check = new(Protocol::Tcp, 0);
    keys::read_keys((KEY, table), &HEALTH_KEYS, problems, |name, value, _| {
        read_key(name, value, &mut check)
    });
    if problems.errors.len() > before {
        return None;
    }
    let is_set = |name: &str| table.keys().any(|key| key.get_ref() == name);
    if let Err((key, what, accepted)) = complete(&mut check, config, is_set) {
        problems.error(Some(at), &format!("{KEY}.{key}"), what, accepted);
        return None;
    }
    if check.user.is_some() && check.tls == CheckTls::No {
        let what = "The password crosses the network in clear text: set tls";
        problems.warning(Some(at), "health_check.password_file", what);
    }
    Some(check)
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
        "backends" => check.backends = keys::some(value, one_address)?.into_iter().collect(),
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
    if !is_set("port") {
        let usual = check.protocol.usual_port(check.tls == CheckTls::Yes);
        check.port = usual.ok_or(("port", "A check of type tcp needs a port", "1 to 65535"))?;
    }
    if !is_set("tls") && check.protocol != Protocol::Tcp {
        follow_port(check, config, is_set("tls_verify") || is_set("tls_ca"));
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
    } else if !has_tls && ["tls_verify", "tls_ca", "tls_name"].into_iter().any(is_set) {
        let what = "It is no, and tls_verify, tls_ca or tls_name is set";
        Err(("tls", what, "yes or starttls"))
    } else if has_tls && check.tls_verify && check.tls_ca.is_none() {
        let what = "It is missing: certificates are verified";
        let accepted = "a PEM file with CA certificates; or tls_verify = false";
        Err(("tls_ca", what, accepted))
    } else if check.user.is_some() != check.password_file.is_some() {
        let what = "One of user and password_file is missing";
        Err(("user", what, "both or none"))
    } else if check.user.is_some() && !has_login {
        Err(("user", "Only imap and pop3 have a login", "nothing"))
    } else if check.timeout > check.interval {
        let what = "It is above interval: a probe must end before the next one begins";
        Err(("timeout", what, "interval or less"))
    } else {
        Ok(())
    }
}

/// Begins with TLS where the port does. Unless the table says how, it verifies only to protect a password as logins do.
fn follow_port(check: &mut HealthCheck, config: &Config, says_how: bool) {
    let is_login = |it| config.backend_port(it) == check.port;
    let as_logins = config.backend_tls_at(check.port) == BackendTls::Implicit;
    if !(is_tls_port(check.port) || as_logins && MailProtocol::ALL.into_iter().any(is_login)) {
        return;
    }
    check.tls = CheckTls::Yes;
    if !says_how {
        check.tls_verify = check.user.is_some() && config.verifies_backends();
    }
    if !says_how && check.tls_verify {
        check.tls_ca.clone_from(&config.ssl_client_ca_file);
        check.tls_name = check
            .tls_name
            .take()
            .or(config.mail_backend_tls_name.clone());
    }
}

fn protocol(text: &str) -> Result<Protocol, InvalidValue> {
    let mut all = Protocol::ALL.iter().copied();
    let found = all.find(|it| it.name().eq_ignore_ascii_case(text));
    Ok(found.ok_or_else(|| format!("Unknown protocol '{text}'"))?)
}

fn tls(text: &str) -> Result<CheckTls, InvalidValue> {
    match text.to_ascii_lowercase().as_str() {
        "no" => Ok(CheckTls::No),
        "yes" => Ok(CheckTls::Yes),
        "starttls" => Ok(CheckTls::StartTls),
        _ => Err(format!("Unknown kind of TLS '{text}'").into()),
    }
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

pub(super) fn word(value: &DeValue<'_>) -> Result<String, InvalidValue> {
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

pub(super) fn one_address(text: &str) -> Result<IpAddr, InvalidValue> {
    let ip = address::parse_address(text).filter(|_| address::is_plain(text));
    let invalid = || ranges::refusal(text).unwrap_or_else(|| format!("Invalid address '{text}'"));
    Ok(ip.ok_or_else(invalid)?)
}
