//! The mails of a plan, and the three runs into which a mixed day is split.

use std::time::Duration;

use serde::Serialize;

use super::{
    Amount, DeliveryProtocol, Load, MailProtocol, MailTarget, Plan, Session, Target, Users,
};

/// Sessions at a time that check the mailboxes. Homing lets one address have 50 logins in progress.
const CHECKERS: u32 = 32;

/// What is sent to targets of LMTP and submission.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Mail {
    /// The sizes of mails in bytes, in turn.
    pub sizes: Vec<u32>,
    /// The recipients of each mail: consecutive accounts.
    pub recipients: u32,
    /// A mail gets this long for its acknowledgement, and the last one as long again to appear.
    pub timeout: Duration,
    /// In a mixed day: mails per second during the watch.
    pub rate: Option<f64>,
    /// In a mixed day: deliveries at a time.
    pub senders: u32,
    /// After a mixed day its mails are deleted.
    pub deletes: bool,
}

impl Default for Mail {
    fn default() -> Self {
        Self {
            sizes: vec![10_000],
            recipients: 1,
            timeout: Duration::from_secs(60),
            rate: None,
            // Postfix's default_destination_concurrency_limit.
            senders: 20,
            deletes: false,
        }
    }
}

impl Plan {
    pub(crate) fn session_targets(&self) -> impl Iterator<Item = &MailTarget> {
        self.targets.iter().filter_map(|target| match target {
            Target::Mail(mail) => Some(mail),
            _ => None,
        })
    }

    pub(crate) fn delivery_targets(&self) -> impl Iterator<Item = &MailTarget<DeliveryProtocol>> {
        self.targets.iter().filter_map(|target| match target {
            Target::Delivery(mail) => Some(mail),
            _ => None,
        })
    }

    /// Whether users log in by IMAP or POP3.
    pub fn has_sessions(&self) -> bool {
        self.session_targets().next().is_some()
    }

    /// Whether mail is sent.
    pub fn has_deliveries(&self) -> bool {
        self.delivery_targets().next().is_some()
    }

    /// Whether mail is sent to users who have sessions.
    pub fn is_mixed_day(&self) -> bool {
        self.has_sessions() && self.has_deliveries()
    }

    /// What the run's rate and latencies are of, in the singular.
    pub fn unit(&self) -> &'static str {
        if self.has_deliveries() && !self.has_sessions() {
            "mail"
        } else {
            "login"
        }
    }

    fn with_targets(&self, is_wanted: impl Fn(&Target) -> bool) -> Self {
        let mut part = self.clone();
        part.targets.retain(is_wanted);
        part
    }

    /// The storm of a mixed day, and its watch.
    pub(crate) fn sessions_part(&self) -> Self {
        Self {
            mail: Mail::default(),
            ..self.with_targets(|target| matches!(target, Target::Mail(_)))
        }
    }

    /// What the parts without held sessions have in common.
    fn short_part(&self, is_wanted: impl Fn(&Target) -> bool) -> Self {
        let session = &self.session;
        Self {
            users: Users::Known {
                count: self.users.known().unwrap_or(0),
                preload: false,
            },
            devices: 1,
            wrong_share: 0.0,
            warm_up: Duration::ZERO,
            threads: 1,
            pin: None,
            session: Session {
                login_timeout: session.login_timeout,
                tls_ca: session.tls_ca.clone(),
                tls_any: session.tls_any,
                tls_name: session.tls_name.clone(),
                ..Session::default()
            },
            ..self.with_targets(is_wanted)
        }
    }

    /// The deliveries of a mixed day, which last as long as its watch.
    pub(crate) fn deliveries_part(&self) -> Self {
        Self {
            connections: self.mail.senders,
            load: Load::Open {
                rate: self.mail.rate.unwrap_or(0.0),
            },
            amount: Amount::Time(self.session.watch.unwrap_or_default()),
            mail: Mail {
                sizes: self.mail.sizes.clone(),
                recipients: self.mail.recipients,
                timeout: self.mail.timeout,
                ..Mail::default()
            },
            ..self.short_part(|target| matches!(target, Target::Delivery(_)))
        }
    }

    /// The run after a mixed day in which each user logs in once more. `None`: there is no IMAP target.
    pub(crate) fn check_part(&self) -> Option<Self> {
        let is_imap = |target: &Target| matches!(target, Target::Mail(mail) if mail.protocol == MailProtocol::Imap);
        let part = Self {
            connections: CHECKERS,
            load: Load::Storm {
                within: Duration::ZERO,
            },
            pids: Vec::new(),
            ..self.short_part(is_imap)
        };
        (!part.targets.is_empty()).then_some(part)
    }
}
