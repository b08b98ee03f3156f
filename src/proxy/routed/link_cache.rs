//! The idle LMTP connections of one thread.
//!
//! A connection comes here when its backend has saved a message for all recipients. Dovecot has no mailbox open then,
//! so an idle connection belongs to no user, and no move waits for it.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use homing_core::Mono;
use homing_core::snapshot::{BackendState, Snapshot};
use homing_dial::backend::ProxyHeader;
use homing_mail::lmtp::{ClientFields, IdleSession, QUIT};
use homing_mail::routed::Target;
use homing_os::driver::{Driver, Event};
use homing_wire::identity::BackendId;
use slab::Slab;

use super::context::LinkOwner;
use super::link::RoutedLink;
use crate::backend::link::BackendLink;
use crate::config::routed_service::RoutedService;
use crate::limits::backend_slots::{BackendSlots, IdleSlot};
use crate::sockets::lingering::close_at_once;

/// How long a connection waits for the next delivery, as in Postfix. It occupies a process at the backend meanwhile.
const MAX_IDLE: u64 = 2 * Mono::SECOND;
/// A connection of this age begins no further transaction. At a backend's `process_limit` the connections of other
/// proxies wait for its process, so this must stay far below `lmtp_backend_timeout`.
const MAX_AGE: u64 = 10 * Mono::SECOND;

/// What the ring says of a backend. Any change ends the reuse of its connections.
#[derive(PartialEq)]
pub(super) struct BackendStanding {
    locator: IpAddr,
    /// `None`: only the passdb knows the backend.
    state: Option<BackendState>,
}

impl BackendStanding {
    /// `None`: the backend is down, drained or failing over, or its address is in doubt.
    pub fn of(backend: BackendId, snapshot: &Snapshot) -> Option<BackendStanding> {
        let mut listed = snapshot.backends.iter().flatten();
        let state = listed
            .find(|view| view.id == backend)
            .map(|view| view.shown);
        let is_leaving =
            state.is_some_and(|state| state.down || state.weight == 0 || state.is_switching);
        if is_leaving || snapshot.locators.is_unconfirmed(backend) {
            return None;
        }
        let locator = snapshot.locators.of(backend)?;
        Some(BackendStanding { locator, state })
    }
}

/// All that decides how a connection is opened. A delivery reuses only a connection that it would have opened alike.
pub(super) struct LinkKey {
    pub target: Target,
    pub standing: BackendStanding,
    /// The settings and CAs. They are replaced as a whole.
    pub settings: Arc<BackendLink>,
    /// A PROXY header cannot be repeated, so it ties the connection to one client.
    pub header: ProxyHeader,
}

impl PartialEq for LinkKey {
    fn eq(&self, other: &LinkKey) -> bool {
        self.target == other.target
            && self.standing == other.standing
            && Arc::ptr_eq(&self.settings, &other.settings)
            && self.header == other.header
    }
}

/// For whom and how long a connection may be reused.
pub(super) struct ReuseTerms {
    key: LinkKey,
    until: Mono,
}

impl ReuseTerms {
    /// The terms of a connection that is opened `now`.
    pub fn new(key: LinkKey, now: Mono) -> ReuseTerms {
        let until = now.after(MAX_AGE);
        ReuseTerms { key, until }
    }

    fn hold(&self, standing: Option<&BackendStanding>, now: Mono) -> bool {
        now < self.until && standing == Some(&self.key.standing)
    }
}

/// A connection that waits for the next delivery.
pub(super) struct IdleLink {
    pub link: RoutedLink,
    pub session: IdleSession,
    pub slot: IdleSlot,
    pub since: Mono,
}

impl IdleLink {
    fn is_usable(&self, standing: Option<&BackendStanding>, now: Mono) -> bool {
        let terms = self.link.terms.as_ref();
        now.since(self.since) < MAX_IDLE
            && terms.is_some_and(|terms| terms.hold(standing, now))
            && !self.slot.has_yielded()
    }
}

/// The connections to backends that belong to no client.
#[derive(Default)]
pub(super) struct LinkCache {
    /// The most recently used is the last. It is reused first, so that surplus connections expire.
    idle: BTreeMap<BackendId, Vec<IdleLink>>,
    /// Connections that have had their QUIT. The backend closes first, which spares this host's ports.
    parting: Vec<RoutedLink>,
    /// The proxy is being drained, upgraded or stopped.
    is_retired: bool,
    /// The settings of the last reload. Older clients dial by their own, and such connections are not kept.
    reloaded_settings: Option<Arc<BackendLink>>,
    /// The last reload has set `lmtp_backend_idle_connections` to 0.
    is_disabled: bool,
}

impl LinkCache {
    pub fn is_empty(&self) -> bool {
        self.idle.is_empty() && self.parting.is_empty()
    }

    /// Whether a connection whose transaction is over could serve another.
    pub fn accepts(&self, link: &RoutedLink, snapshot: &Snapshot, now: Mono) -> bool {
        let standing = BackendStanding::of(link.address().id(), snapshot);
        let terms = link.terms.as_ref();
        let latest = self.reloaded_settings.as_ref();
        !self.is_retired
            && !self.is_disabled
            && terms.is_some_and(|terms| {
                terms.hold(standing.as_ref(), now)
                    && latest.is_none_or(|settings| Arc::ptr_eq(settings, &terms.key.settings))
            })
    }

    pub fn insert(&mut self, idle: IdleLink, io: &mut dyn Driver) {
        io.read_ahead(idle.link.sock());
        self.idle
            .entry(idle.link.address().id())
            .or_default()
            .push(idle);
    }

    /// Takes out a connection that suits a delivery.
    pub fn take(&mut self, key: &LinkKey, fields: ClientFields, now: Mono) -> Option<IdleLink> {
        let links = self.idle.get_mut(&key.target.address.id())?;
        let position = links.iter().rposition(|idle| {
            idle.link
                .terms
                .as_ref()
                .is_some_and(|terms| terms.key == *key)
                && idle.session.suits(fields)
                && idle.is_usable(Some(&key.standing), now)
        })?;
        Some(links.remove(position))
    }

    /// Handles an event of the connection with this token. Whatever a backend says unasked ends an idle connection.
    pub fn happened(
        &mut self,
        token: usize,
        event: &Event,
        owners: &mut Slab<LinkOwner>,
        io: &mut dyn Driver,
    ) {
        let parting = self.parting.iter().find(|link| link.token == token);
        match (event, parting) {
            (Event::Sent(_), _) => {}
            (Event::Received(_), Some(link)) => io.read_ahead(link.sock()),
            _ => self.close_where(|link| link.token == token, owners, io),
        }
    }

    /// Ends the connections that no delivery may use any more, and those whose process another delivery waits for.
    pub fn sweep(
        &mut self,
        snapshot: &Snapshot,
        slots: &BackendSlots,
        owners: &mut Slab<LinkOwner>,
        io: &mut dyn Driver,
        now: Mono,
    ) {
        self.idle.retain(|backend, links| {
            let standing = BackendStanding::of(*backend, snapshot);
            let is_crowded = slots.is_crowded(*backend, now);
            let useless = links.extract_if(.., |idle| {
                is_crowded || !idle.is_usable(standing.as_ref(), now)
            });
            self.parting
                .extend(useless.map(|idle| quit(idle.link, io, now)));
            !links.is_empty()
        });
        self.close_where(|link| link.is_overdue(now), owners, io);
    }

    /// Ends the idle connections that began with this PROXY header.
    pub fn end_with_header(&mut self, header: &ProxyHeader, io: &mut dyn Driver, now: Mono) {
        for links in self.idle.values_mut() {
            let tied = links.extract_if(.., |idle| {
                let terms = idle.link.terms.as_ref();
                terms.is_some_and(|terms| terms.key.header == *header)
            });
            self.parting
                .extend(tied.map(|idle| quit(idle.link, io, now)));
        }
    }

    /// Ends all idle connections, and accepts only those that `newer` would open.
    pub fn reloaded(&mut self, newer: &RoutedService, io: &mut dyn Driver, now: Mono) {
        self.reloaded_settings = Some(Arc::clone(&newer.link));
        self.is_disabled = newer.config.lmtp_backend_idle_connections == 0;
        self.clear(io, now);
    }

    /// Says QUIT on all idle connections.
    fn clear(&mut self, io: &mut dyn Driver, now: Mono) {
        let all = std::mem::take(&mut self.idle).into_values().flatten();
        self.parting
            .extend(all.map(|idle| quit(idle.link, io, now)));
    }

    /// Ends all idle connections, and accepts none until [`LinkCache::reopen`].
    pub fn retire(&mut self, io: &mut dyn Driver, now: Mono) {
        self.is_retired = true;
        self.clear(io, now);
    }

    pub fn reopen(&mut self) {
        self.is_retired = false;
    }

    /// Closes connections without sending another byte.
    pub fn close_where(
        &mut self,
        is_meant: impl Fn(&RoutedLink) -> bool,
        owners: &mut Slab<LinkOwner>,
        io: &mut dyn Driver,
    ) {
        let mut stays = |link: &RoutedLink| {
            if !is_meant(link) {
                return true;
            }
            owners.remove(link.token);
            close_at_once(&link.upstream, io);
            false
        };
        for links in self.idle.values_mut() {
            links.retain(|idle| stays(&idle.link));
        }
        self.parting.retain(stays);
    }
}

fn quit(mut link: RoutedLink, io: &mut dyn Driver, now: Mono) -> RoutedLink {
    link.queue(QUIT.to_vec());
    link.flush(io);
    link.part(now);
    link
}
