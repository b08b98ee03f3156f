//! What one listener sets for its logins: `mail_backend_haproxy` and `mail_auth_headers`.

use homing_mail::{Protocol, nginx};
use homing_wire::identity::BackendService;
use toml::de::DeValue;

use crate::grammar::written::place_text;
use crate::loading::document::Document;
use crate::loading::problem::Problems;
use crate::proxy::mail_auth::MailAuth;
use crate::schema::keys::string;
use crate::schema::value::InvalidValue;
use crate::{Config, Listener, OwnBackend, key};

/// Bytes of all headers of one listener: servers take no more.
const MAX_HEADERS: usize = 4096;

/// Reads an array of headers, or a single one. No error repeats a header, which may hold a secret.
pub(super) fn read_headers(value: &DeValue<'_>) -> Result<Vec<String>, InvalidValue> {
    let written: Vec<&str> = match value {
        DeValue::Array(items) => {
            let texts = items.iter().map(|item| string(item.get_ref()));
            texts.collect::<Result<_, _>>()?
        }
        single => vec![string(single)?],
    };
    let is_header = |text: &&str| {
        !text.contains(char::is_control)
            && nginx::headers(text.as_bytes()).is_ok_and(|header| !header.is_empty())
    };
    if let Some(index) = written.iter().position(|text| !is_header(text)) {
        return Err(format!("Item {} is not a header of the form NAME: VALUE", index + 1).into());
    }
    if written.iter().map(|text| text.len()).sum::<usize>() > MAX_HEADERS {
        return Err(format!("The headers have more than {MAX_HEADERS} bytes").into());
    }
    Ok(written.into_iter().map(str::to_owned).collect())
}

impl Config {
    /// Whether probes of this protocol begin with a PROXY header, as the logins do that they stand for. `own_backend`:
    /// the target, if it is one of a listener's own. Where the listeners differ, the setting decides.
    pub fn probes_with_haproxy(
        &self,
        protocol: Protocol,
        own_backend: Option<BackendService>,
    ) -> bool {
        let leads_there = |listener: &&Listener| match own_backend {
            Some(address) => {
                let present = OwnBackend::present(&listener.backends, &self.relays);
                present.iter().any(|own| own.address == address)
            }
            None => listener.backends.is_empty(),
        };
        let listeners = self.listeners.iter();
        let listeners = listeners.filter(|listener| listener.kind.mail() == Some(protocol));
        let mut values = listeners
            .filter(leads_there)
            .map(|listener| self.sends_haproxy(listener));
        match values.next() {
            Some(first) if values.all(|value| value == first) => first,
            _ => self.mail_backend_haproxy,
        }
    }

    fn sends_haproxy(&self, listener: &Listener) -> bool {
        let own = listener.mail_backend_haproxy;
        own.unwrap_or(self.mail_backend_haproxy)
    }
}

/// Reports keys that cannot work, or have no effect.
pub(crate) fn check(document: &Document, config: &Config, problems: &mut Problems<'_>) {
    let has_server = matches!(config.mail_auth, MailAuth::Server(_));
    let no_server = "It has no effect: mail_auth names no auth server";
    for (key, is_on) in [
        (key::mail_auth_ignore_server, config.mail_auth_ignore_server),
        (key::mail_auth_oauth2, config.mail_auth_oauth2),
    ] {
        if is_on && !has_server {
            problems.warning(document.place(key), key.name, no_server);
        }
    }
    // An auth service may send the logins of each listener to another port.
    let has_one_port = match config.mail_auth {
        MailAuth::Backend => true,
        MailAuth::Dovecot => false,
        MailAuth::Server(_) => config.mail_auth_ignore_server,
    };
    for listener in &config.listeners {
        let mut listed = document.listeners.iter();
        let written = listed.find(|listed| listed.listener.place == listener.place);
        let at = written.map(|listed| listed.at);
        if !has_server && !listener.mail_auth_headers.is_empty() {
            let accepted = "only with an HTTP auth server in mail_auth";
            problems.bearable(
                at,
                "listener.mail_auth_headers",
                no_server.to_owned(),
                accepted,
            );
        }
        let contradicts = |other: &&Listener| {
            other.kind == listener.kind
                && other.backends == listener.backends
                && config.sends_haproxy(other) != config.sends_haproxy(listener)
        };
        if has_one_port
            && listener.mail_backend_haproxy.is_some()
            && let Some(other) = config.listeners.iter().find(contradicts)
        {
            let what = format!(
                "The listener at {} has another value, and its logins go to the same port",
                place_text(&other.place)
            );
            let accepted = "the same value at both";
            problems.error(at, "listener.mail_backend_haproxy", what, accepted);
        }
    }
}
