//! What the admin thread and its handlers can reach, and how they read a user's name.

use std::sync::Arc;

use crate::DaemonHandles;
use homing_api::documents::lossy;
use homing_api::{Context, SessionCount, Uncounted, Whose};
use homing_cluster::messages::ring::Replies;
use homing_core::Via;
use homing_core::failures::Kept;
use homing_core::records::RecordKind;
use homing_core::snapshot::Snapshot;
use homing_mail::name::hashed;
use homing_wire::admin::User;
use homing_wire::identity::BackendId;

/// Reads the settings' backends again, which may wait for name servers. `None`: they are wrong now.
pub type Configured = Arc<dyn Fn() -> Option<Vec<BackendId>> + Send + Sync>;

/// Counts the sessions that there are of somebody; called on a thread of its own.
pub type Count = Arc<dyn Fn(&Whose) -> Result<SessionCount, Uncounted> + Send + Sync>;

/// What the admin thread needs.
pub struct Setup {
    /// The other threads, and what they share.
    pub daemon: Arc<DaemonHandles>,
    /// The first snapshot, with the backends of the settings.
    pub initial: Arc<Snapshot>,
    /// Reads the settings' backends again; called on a thread of its own.
    pub configured: Configured,
    /// Counts sessions.
    pub count: Count,
    /// How commands are understood.
    pub context: Context,
    /// Where the ring thread replies to.
    pub replies: Arc<Replies>,
}

impl Setup {
    /// How commands are understood now. A reload may change the rules for names.
    pub(super) fn context(&self) -> Context {
        Context {
            names: self.daemon.mail.registry.names(),
            ..self.context.clone()
        }
    }

    /// The mailbox that an operator means. A suspension keeps its name when the rules for names change.
    pub(super) fn mailbox(&self, typed: &str) -> String {
        let records = &self.daemon.user_table.snapshot().records;
        if records
            .get(RecordKind::Suspension, typed.as_bytes())
            .is_some()
        {
            return typed.to_owned();
        }
        let rules = self.daemon.mail.registry.names().unwrap_or_default();
        lossy(&rules.mailbox(typed.as_bytes()))
    }

    /// The last failed logins of a user, or of all users. A name leaves out the others of a domain that shares its hash.
    pub(super) fn failures_of(&self, user: Option<&User>) -> Vec<Kept> {
        let failures = &self.daemon.user_table.failures;
        let mut all: Vec<Kept> = failures.lock().last().cloned().collect();
        let Some(user) = user else {
            return all;
        };
        let context = self.context();
        let hash = context.hash(user);
        let mailbox = match user {
            User::Name(name) => Some(hashed(context.names.as_ref(), name)),
            User::Hash(_) => None,
        };
        all.retain(|kept| {
            // A lookup reports the name as it is placed, so only the proxy's names need the rules.
            let rules = context
                .names
                .as_ref()
                .filter(|_| kept.failure.via == Via::Proxy);
            let mut login_names = kept.failure.typed_name.iter().chain([&kept.failure.user]);
            login_names.any(|name| {
                let name = hashed(rules, name.as_bytes());
                context.username_hash.hash(&name, &mut Vec::new()) == hash
                    && (mailbox.as_ref())
                        .is_none_or(|own| local_part(own).eq_ignore_ascii_case(local_part(&name)))
            })
        });
        all
    }
}

fn local_part(name: &[u8]) -> &[u8] {
    name.split(|&byte| byte == b'@').next().unwrap_or(name)
}
