//! What Dovecot's auth says of a user with the right password.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use homing_wire::identity::BackendId;
use homing_wire::line::{fields, number, unescape};

use super::passdb::Found;
use crate::check::{Denial, Grant, Mailbox, NO_PASSWORD, RefusalPolicy, Route, RouteTls, Verdict};
use crate::dialogue::backend::BackendQuirks;
use crate::log::Cause;
use crate::routed::Unplaced;
use crate::sasl::{Credentials, Mechanism};
use crate::text::{clean, shown};
use crate::{Protocol, Refusal, Secret, denial};

/// Most fields that are passed on to backends: they are told in one line.
const MAX_FORWARD: usize = 64;

/// The fields that matter to a proxy. A flag may have a value, which says nothing.
#[derive(Default)]
struct Said {
    is_proxied: bool,
    may_be_proxied: bool,
    is_barred: bool,
    user: Vec<u8>,
    original_user: Vec<u8>,
    /// A master user has logged in, whose name `original_user` may be.
    is_master_login: bool,
    destuser: Vec<u8>,
    host: Vec<u8>,
    hostip: Vec<u8>,
    port: Option<u16>,
    tls: RouteTls,
    any_cert: bool,
    is_smtp: bool,
    source: Vec<u8>,
    pass: Secret,
    token: Secret,
    master: Vec<u8>,
    mechanism: Vec<u8>,
    timeout: Option<Duration>,
    tag: Vec<u8>,
    reason: Vec<u8>,
    forward: Vec<(Vec<u8>, Vec<u8>)>,
    quirks: BackendQuirks,
    last: Option<Vec<u8>>,
    /// A field that makes no sense, in words.
    senseless: Option<String>,
}

/// Reads an `OK`, and whether auth keeps the request for a mail process. `typed`: the name, if auth says none.
pub(super) fn read(line: &[u8], protocol: Protocol, typed: Vec<u8>) -> (Verdict, bool) {
    let mut said = Said::default();
    fields(line).skip(2).for_each(|field| said.take(field));
    if said.user.is_empty() {
        said.user = typed;
    }
    let is_kept = !said.is_proxied && !said.is_barred;
    if said.is_barred && !said.is_proxied {
        return (said.barred(protocol), is_kept);
    }
    let user = String::from_utf8_lossy(&said.user).into_owned();
    let verdict = match said.grant(protocol) {
        Ok(grant) => Verdict::Accepted(Box::new(grant)),
        Err(why) => {
            // Both may have line ends, and the log takes this as one line.
            let why = format!("Dovecot's auth has let {user} in, but {why}");
            Verdict::Failed(String::from_utf8_lossy(&clean(why.as_bytes())).into_owned())
        }
    };
    (verdict, is_kept)
}

/// Reads the answer to a lookup without a password. Mistakes in the passdb are temporary failures.
pub(super) fn found(line: &[u8]) -> Result<Found, Unplaced> {
    let mut said = Said::default();
    fields(line).skip(2).for_each(|field| said.take(field));
    let mistake = |why: &str| {
        Unplaced::Failed(shown(
            format!("Dovecot's auth knows the user, but {why}").as_bytes(),
        ))
    };
    match (said.is_proxied || said.may_be_proxied, &said.senseless) {
        (false, _) if said.is_barred => Err(Unplaced::Disabled),
        (false, _) => Err(mistake("its passdb must say proxy=y")),
        (true, Some(senseless)) => Err(mistake(senseless)),
        (true, None) => Ok(Found {
            user: said.name().to_vec(),
            route: said.route().map_err(|why| mistake(&why))?,
            tag: said.tag,
            forward: said.forward,
            timeout: said.timeout,
        }),
    }
}

impl Said {
    fn take(&mut self, field: &[u8]) {
        let (name, raw) = match memchr::memchr(b'=', field) {
            Some(at) => (&field[..at], &field[at + 1..]),
            None => (field, &b""[..]),
        };
        let value = || unescape(raw).into_owned();
        match name {
            b"proxy" => self.is_proxied = true,
            b"director_proxy_maybe" => self.may_be_proxied = true,
            b"nologin" => self.is_barred = true,
            // The first counts, as in lookups.
            b"user" if self.user.is_empty() => self.user = value(),
            b"original_user" => self.original_user = value(),
            b"auth_user" => self.is_master_login = true,
            b"destuser" => self.destuser = value(),
            b"host" => self.host = value(),
            b"hostip" => self.hostip = value(),
            b"port" => {
                let port = number(raw).and_then(|port| u16::try_from(port).ok());
                self.port = port.filter(|port| *port > 0);
                self.note(port.is_some(), field, "a port from 1 to 65535");
            }
            b"ssl" | b"starttls" => {
                self.any_cert |= raw == b"any-cert";
                // Both together mean the latter.
                if name == b"starttls" {
                    self.tls = RouteTls::StartTls;
                } else if self.tls == RouteTls::Usual {
                    self.tls = RouteTls::Implicit;
                }
            }
            b"protocol" => self.is_smtp = raw == b"smtp",
            b"source_ip" => self.source = value(),
            b"pass" => self.pass = Secret::new(value()),
            b"token" => self.token = Secret::new(value()),
            b"master" => self.master = value(),
            b"proxy_mech" => {
                self.mechanism = value().to_ascii_uppercase();
                self.quirks.names_mechanism = !self.mechanism.is_empty();
                self.quirks.wants_sasl = self.mechanism == b"PLAIN";
                self.quirks.wants_login = self.mechanism == b"LOGIN";
            }
            b"proxy_not_trusted" => self.quirks.is_stranger = true,
            b"proxy_nopipelining" => self.quirks.is_stepwise = true,
            b"proxy_noauth" => self.quirks.needs_no_login = true,
            b"proxy_timeout" => {
                let timeout = time(raw);
                self.timeout = timeout.filter(|time| !time.is_zero());
                self.note(timeout.is_some(), field, "a time as 30 or 500ms");
            }
            b"director_tag" => self.tag = value(),
            b"reason" => self.reason = value(),
            b"resp" => self.last = Some(clean(raw)),
            _ => {
                if let Some(name) = name.strip_prefix(b"forward_")
                    && self.forward.len() < MAX_FORWARD
                {
                    self.forward.push((clean(name), value()));
                }
            }
        }
    }

    /// Remembers a field without sense, and what would be right there.
    fn note(&mut self, has_sense: bool, field: &[u8], right: &str) {
        if !has_sense {
            let field = String::from_utf8_lossy(&clean(field)).into_owned();
            self.senseless = Some(format!("with {field}, which must be {right}"));
        }
    }

    /// The name for the backend.
    fn name(&self) -> &[u8] {
        match self.destuser.is_empty() {
            true => &self.user,
            false => &self.destuser,
        }
    }

    /// The user may not log in, or is to do it elsewhere.
    fn barred(self, protocol: Protocol) -> Verdict {
        let refusal = match (self.host.is_empty(), self.port) {
            (true, _) => denial::barred(protocol, &self.reason),
            (false, None) => denial::referred(protocol, self.name(), &self.host, &self.reason),
            (false, Some(port)) => {
                let place = [&self.host, format!(":{port}").as_bytes()].concat();
                denial::referred(protocol, self.name(), &place, &self.reason)
            }
        };
        let words = match &refusal {
            Refusal::Other { text, .. } => String::from_utf8_lossy(text).into_owned(),
            _ => String::new(),
        };
        Verdict::Refused(Box::new(Denial {
            user: clean(&self.user),
            cause: Cause::of(&refusal, &words),
            refusal,
            words,
            manner: RefusalPolicy::After(Duration::ZERO),
            last: None,
        }))
    }

    /// # Errors
    /// What of the passdb makes no sense.
    fn grant(self, protocol: Protocol) -> Result<Grant, String> {
        if !self.is_proxied && !self.may_be_proxied {
            return Err("not to a backend: its passdb must say proxy=y".to_owned());
        }
        if let Some(senseless) = self.senseless {
            return Err(senseless);
        }
        let route = self.route()?;
        let name = self.name();
        let password = match self.pass.is_empty() {
            true => &self.token,
            false => &self.pass,
        };
        let credentials = match self.mechanism.as_slice() {
            b"" | b"PLAIN" | b"LOGIN" if self.master.is_empty() => {
                Credentials::of_password(Mechanism::Plain, b"", name, password)
            }
            b"" | b"PLAIN" | b"LOGIN" => {
                Credentials::of_password(Mechanism::Plain, name, &self.master, password)
            }
            b"XOAUTH2" => Credentials::of_token(Mechanism::XOauth2, name, password),
            b"OAUTHBEARER" => Credentials::of_token(Mechanism::OauthBearer, name, password),
            other => {
                let other = String::from_utf8_lossy(other);
                return Err(format!("proxy_mech={other} is not supported"));
            }
        };
        // The session knows whether a submission backend needs one.
        let is_enough = |it: &Credentials| !it.lacks_password() || protocol == Protocol::Submission;
        let credentials = credentials.filter(is_enough).ok_or(NO_PASSWORD)?;
        Ok(Grant {
            mailbox: Mailbox::Known(credentials.mailbox().to_vec()),
            credentials: Arc::new(credentials),
            route,
            user: self.user,
            original_user: if self.is_master_login {
                Vec::new()
            } else {
                self.original_user
            },
            tag: self.tag,
            forward: self.forward,
            quirks: self.quirks,
            timeout: self.timeout,
            last: self.last,
        })
    }

    fn route(&self) -> Result<Route, String> {
        let name = String::from_utf8_lossy(&self.host).into_owned();
        let place = match self.hostip.is_empty() {
            true => name.clone(),
            false => String::from_utf8_lossy(&self.hostip).into_owned(),
        };
        Ok(Route {
            backend: address("host", &place)?.map(BackendId::new),
            name: Some(name).filter(|name| !name.is_empty() && name.parse::<IpAddr>().is_err()),
            port: self.port,
            tls: self.tls,
            any_cert: self.any_cert,
            is_smtp: self.is_smtp,
            source: address("source_ip", &String::from_utf8_lossy(&self.source))?,
        })
    }
}

/// What a field says; `None`: it is not there.
///
/// # Errors
/// It is no address.
fn address(field: &str, text: &str) -> Result<Option<IpAddr>, String> {
    match text {
        "" => Ok(None),
        text => text
            .parse()
            .map(Some)
            .map_err(|_| format!("{field}={text} is not an IP address")),
    }
}

/// Seconds, or a number with a unit: `30`, `30 s`, `500ms`, `2 mins`. `None`: it is no time.
fn time(text: &[u8]) -> Option<Duration> {
    let digits = text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let count = u64::from(number(&text[..digits])?);
    Some(match text[digits..].trim_ascii_start() {
        unit if unit.starts_with(b"ms") || unit.starts_with(b"milli") => {
            Duration::from_millis(count)
        }
        [b'm', ..] => Duration::from_secs(count * 60),
        [b'h', ..] => Duration::from_secs(count * 3600),
        [] | [b's', ..] => Duration::from_secs(count),
        _ => return None,
    })
}
