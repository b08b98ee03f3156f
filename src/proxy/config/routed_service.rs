//! What a listener of type lmtp, doveadm or quota-status serves.

use std::net::SocketAddr;
use std::sync::Arc;

use homing_mail::doveadm::{DoveadmDialogue, DoveadmPasswords};
use homing_mail::lmtp::{self, BackendTimeout, Lmtp};
use homing_mail::name::Rules;
use homing_mail::quota_status::QuotaStatusDialogue;
use homing_mail::routed::{Dialogue, RoutedProtocol};
use homing_os::io::UnixAddress;
use homing_settings::Config;
use homing_settings::bound_listener::Gate;
use homing_settings::mail_auth::MailAuth;
use homing_tls::key_exchange::ServerConfigs;

use crate::backend::link::BackendLink;
use crate::config::ServiceBuilder;
use crate::origin::{Peer, may_name};

/// Properties of a listener that a reload does not change.
#[derive(Clone, Debug)]
pub(crate) struct RoutedSpec {
    pub protocol: RoutedProtocol,
    /// The listener's address. `None`: it is a Unix socket, whose mode says who may connect.
    pub address: Option<SocketAddr>,
    pub gate: Gate,
}

/// What a listener serves. A client keeps the one that was in force when it came.
pub(crate) struct RoutedService {
    pub spec: RoutedSpec,
    pub config: Arc<Config>,
    /// TLS begins with the first byte.
    pub implicit_tls: bool,
    /// The TLS configurations for clients.
    pub server: ServerConfigs,
    /// How to connect to backends.
    pub link: Arc<BackendLink>,
    pub names: Rules,
    /// Dovecot's `auth-userdb`. `None`: users are not looked up.
    pub passdb: Option<UnixAddress>,
    lmtp: Arc<lmtp::Policy>,
    doveadm: Arc<DoveadmPasswords>,
}

impl RoutedService {
    pub fn new(spec: &RoutedSpec, builder: &ServiceBuilder) -> RoutedService {
        let config = &builder.config;
        let listener = spec.address.and_then(|address| builder.listener(address));
        let asks_dovecot = config.mail_auth == MailAuth::Dovecot;
        RoutedService {
            spec: spec.clone(),
            config: Arc::clone(config),
            implicit_tls: listener.is_some_and(|it| it.ssl == Some(true)),
            server: builder.server_with(builder.ssl_options(spec.address), &[]),
            link: Arc::clone(&builder.link),
            names: Rules {
                // A recipient has no master user, and any sender can put the separator into an address.
                master_separator: builder
                    .names
                    .master_separator
                    .filter(|_| spec.protocol == RoutedProtocol::Doveadm),
                ..builder.names.clone()
            },
            passdb: UnixAddress::new(&config.auth_userdb_path).filter(|_| asks_dovecot),
            doveadm: Arc::clone(&builder.doveadm),
            lmtp: Arc::new(lmtp::Policy {
                host: builder.host.clone(),
                greeting: config.login_greeting.as_str().to_owned(),
                max_size: config.lmtp_max_message_size,
                max_recipients: config.lmtp_max_recipients,
                backend_timeout: match config.has_lmtp_backend_timeout {
                    true => BackendTimeout::Configured(config.lmtp_backend_timeout),
                    false => BackendTimeout::Default(config.lmtp_backend_timeout),
                },
                adds_received: config.lmtp_add_received_header,
                reuses_connections: config.lmtp_backend_idle_connections > 0,
                detail_delimiters: config.recipient_delimiter.clone(),
                offers_utf8: builder.offers_utf8,
            }),
        }
    }

    /// What a client reads that is not served. It must be a temporary failure.
    pub fn refusal(&self) -> &'static str {
        match self.spec.protocol {
            RoutedProtocol::Lmtp if !self.implicit_tls => lmtp::FULL,
            _ => "",
        }
    }

    /// Whether the clients of this service have logged in with passwords that `newer` no longer has.
    pub(crate) fn is_outdated_by(&self, newer: &RoutedService) -> bool {
        self.spec.protocol == RoutedProtocol::Doveadm && self.doveadm.differ_from(&newer.doveadm)
    }

    /// The dialogue with this client.
    pub(crate) fn dialogue(&self, peer: &Peer) -> Box<dyn Dialogue> {
        match self.spec.protocol {
            RoutedProtocol::Lmtp if peer.is_test => {
                Box::new(Lmtp::without_delivery(Arc::clone(&self.lmtp)))
            }
            RoutedProtocol::Lmtp => {
                let is_trusted = may_name(&self.config, peer.client.ip());
                Box::new(Lmtp::new(Arc::clone(&self.lmtp), is_trusted))
            }
            RoutedProtocol::QuotaStatus => Box::new(QuotaStatusDialogue::default()),
            RoutedProtocol::Doveadm => Box::new(DoveadmDialogue::new(Arc::clone(&self.doveadm))),
        }
    }
}
