//! The HTTP interface from the settings.

use crate::dovecot_master::Inherited;
use crate::preflight::Refused;
use homing_admin::http_io::HttpCredentials;
use homing_settings::ListenerKind;

/// Tokens and certificates.
pub fn config(settings: &homing_settings::Config) -> Result<HttpCredentials, Refused> {
    HttpCredentials::load(settings).map_err(Refused::config)
}

/// Dovecot's master may hand over sockets that the settings do not know; they need no less.
pub fn check_handed(
    settings: &homing_settings::Config,
    listeners: &[Inherited],
) -> Result<(), Refused> {
    for listener in listeners {
        let (ListenerKind::Http, Some(address)) = (listener.kind, listener.place.tcp()) else {
            continue;
        };
        let name = &listener.name;
        if settings.http_tokens.is_none() {
            return Err(Refused::config(format!(
                "Dovecot's listener {name} is HTTP on an address, and anyone who may connect could do everything: \
                 set http_tokens, or make it a unix_listener"
            )));
        }
        if settings.http_tls().is_none()
            && settings.http_tls_required
            && !address.ip().is_loopback()
        {
            return Err(Refused::config(format!(
                "Dovecot's listener {name} is HTTP on an address, and tokens would cross the network in clear \
                 text: set http_tls_cert and http_tls_key, or http_tls_required = false"
            )));
        }
    }
    Ok(())
}
