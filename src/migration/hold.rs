//! Keeps a user's place at a backend while dsync works there.
//!
//! The hold is a task in the registry, as a doveadm command is: a planned move waits for it, and any other ends it. It
//! does not have the mailbox's name, since a suspension and a login at the other tag must not end it.

use std::net::Ipv4Addr;
use std::time::Duration;

use homing_core::registry::{Places, TableAccess, has_left, second_look};
use homing_core::users::Verdict;
use homing_core::{Mono, UserKey, Via};
use homing_dial::backend::FENCED;
use homing_mail::routed::RoutedProtocol;
use homing_os::clock;
use homing_proxy::registry::{Extras, SessionGuard, SessionInfo, UserPlaces};

use super::backends::CopyBackend;
use super::{CopyError, Tier};

/// How long a move, or a ring that is not synced, is waited for.
const PATIENCE: u64 = 10 * Mono::SECOND;
const PAUSE: Duration = Duration::from_millis(20);

pub(super) struct PlaceHold {
    session: SessionGuard,
    key: UserKey,
}

impl PlaceHold {
    /// Enters the user at a backend, unless the ring places the user elsewhere.
    pub fn take(tier: &Tier, mailbox: &str, backend: &CopyBackend) -> Result<PlaceHold, CopyError> {
        let deadline = clock::mono().after(PATIENCE);
        while clock::mono() < deadline {
            if let Some(hold) = PlaceHold::try_take(tier, mailbox, backend)? {
                return Ok(hold);
            }
            std::thread::sleep(PAUSE);
        }
        let text = "the user is being moved, or the ring is not synced";
        Err(CopyError::Failed(text.to_owned()))
    }

    /// Tries to take the hold. `None`: it may succeed in a moment.
    fn try_take(
        tier: &Tier,
        mailbox: &str,
        backend: &CopyBackend,
    ) -> Result<Option<PlaceHold>, CopyError> {
        let elsewhere =
            || CopyError::Failed(format!("{backend} is not the user's backend any more"));
        let registry = &tier.copies.registry;
        let mut places = UserPlaces {
            registry,
            user_table: &tier.user_table,
            snapshot: &mut tier.user_table.cache(),
        };
        let template = &places.snapshot.load().username_hash;
        let hash = template.hash(mailbox.as_bytes(), &mut Vec::new());
        let key = places.identity(&backend.tag, hash).ok_or_else(elsewhere)?;
        let about = SessionInfo {
            protocol: RoutedProtocol::Doveadm.into(),
            hash: key.hash,
            tag: Some(backend.tag.clone()),
            is_relayed: false,
            user: mailbox.as_bytes().into(),
            follows_rules: false,
            client: Ipv4Addr::LOCALHOST.into(),
            backend: backend.id,
            port: backend.doveadm.as_ref().map_or(0, |port| port.number),
            tls: false,
        };
        let name = format!("copy of {mailbox}");
        let extras = Extras {
            command: Some("migrate"),
            mailbox: Some(name.as_bytes()),
            typed_name: None,
        };
        let now = clock::mono();
        let Some(session) = registry.enter_copy(about, extras, now) else {
            return Ok(None);
        };
        let entered = session.live().registered();
        match second_look(entered, &backend.tag, TableAccess::Claim, &mut places, now) {
            Verdict::Granted => Ok(Some(PlaceHold { session, key })),
            Verdict::Moving | Verdict::Later(_) => Ok(None),
            Verdict::Elsewhere(_) | Verdict::Refused => Err(elsewhere()),
        }
    }

    /// Refreshes the user's entry. It fails if the place is lost.
    pub fn renew(&self, tier: &Tier) -> Result<(), CopyError> {
        let table = &tier.user_table;
        let backend = self.session.backend();
        let snapshot = table.snapshot();
        if tier.user_table.permit.lapse().is_some() {
            return Err(CopyError::Failed(FENCED.to_owned()));
        }
        let known = table.peek(self.key, clock::wall(), &snapshot);
        if self.session.is_kicked() || has_left(known, self.key, backend, &snapshot) {
            return Err(CopyError::Failed(format!(
                "the user has left backend {backend} during the copy"
            )));
        }
        table.keep_identity_alive(Via::Proxy, self.key, clock::wall(), &snapshot);
        Ok(())
    }
}
