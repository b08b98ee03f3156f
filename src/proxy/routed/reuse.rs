//! How a client's deliveries take connections from the thread's cache, replace dead ones, and give them back.
//!
//! A connection is kept only if its message was saved for all recipients. It begins no transaction after 10 s, so that
//! other proxies get their turn at Dovecot's `process_limit`. No move waits for an idle one, since Dovecot has no
//! mailbox open between transactions. A reused one that is silent for its first 2 s counts as dead.
//!
//! Idle connections count for `lmtp_backend_max_connections`, and are closed when a delivery on any thread needs their
//! room or has waited 250 ms for a greeting. They also end at a reload, an upgrade, a drain of the proxy and an expired
//! lease, and when their backend's state, address or TLS settings change.
//!
//! No connection is kept to a backend that is down, has the weight 0, is failing over, has rejected STARTTLS, lacks
//! PIPELINING, offers XCLIENT only once, or speaks SMTP. None is kept for a client whose backend settings a reload has
//! replaced, or whose name in LHLO is neither a host name nor an IPv4 literal.

use std::sync::Arc;

use homing_mail::lmtp::{ClientFields, IdleSession, QUIT};
use homing_mail::routed::{Event, HoldId, UpstreamId};

use super::client::Client;
use super::context::{LinkOwner, RoutedContext};
use super::link_cache::{BackendStanding, IdleLink, LinkKey, ReuseTerms};
use crate::backend::link::Caller;
use crate::limits::backend_slots::{BackendSlot, IdleSlot};
use crate::token::Token;

impl Client {
    /// Gives an admitted delivery an idle connection, or else a new one. Without `fields` it is always new.
    pub fn connect_delivery(
        &mut self,
        id: UpstreamId,
        hold: HoldId,
        fields: Option<ClientFields>,
        mut slot: BackendSlot,
        env: &mut RoutedContext<'_>,
    ) {
        let key = self.link_key(hold, env);
        if let Some((key, fields)) = key.as_ref().zip(fields)
            && let Some(idle) = env.common.cache.take(key, fields, env.now)
        {
            let mut link = idle.link;
            link.reuse(slot);
            env.common.links[link.token] = LinkOwner::Client(self.key, id);
            env.link.proxy.routed.count_reuse();
            self.links.insert(id, link);
            return self.tell(Event::Reused(id, idle.session), env);
        }
        slot.begin_connection(env.now);
        self.dial(id, hold, env);
        if let Some(link) = self.links.get_mut(&id) {
            link.slot = Some(slot);
            link.terms = key.map(|key| Box::new(ReuseTerms::new(key, env.now)));
        }
    }

    /// How a connection for a hold would be opened now. `None`: no connection to its backend may be reused.
    fn link_key(&self, hold: HoldId, env: &mut RoutedContext<'_>) -> Option<LinkKey> {
        let target = self.holds.get(&hold)?.target()?;
        if env.placement.permit().lapse().is_some()
            || env.link.proxy.unreachable.contains(target.address)
        {
            return None;
        }
        let config = self.service.link.of_tag(target.tag.as_deref()).config();
        Some(LinkKey {
            standing: BackendStanding::of(target.address.id(), &env.placement.snapshot())?,
            target: target.clone(),
            settings: Arc::clone(&self.service.link),
            header: Caller::Client(&self.context.origin, None).header(config.mail_backend_haproxy),
        })
    }

    /// Replaces a reused connection by a new one. The delivery keeps its slot, so no limit defers it.
    pub fn redial(&mut self, id: UpstreamId, hold: HoldId, env: &mut RoutedContext<'_>) {
        // A link that is gone was aborted, and the dialogue knows that.
        if let Some(mut slot) = self.links.get_mut(&id).and_then(|link| link.slot.take()) {
            self.close_link(id, env);
            env.link.proxy.routed.count_replacement();
            slot.set_unanswered(true);
            self.connect_delivery(id, hold, None, slot, env);
        }
    }

    /// Gives a connection whose transaction is over to the cache, or else says QUIT.
    pub fn cache_link(
        &mut self,
        id: UpstreamId,
        session: IdleSession,
        env: &mut RoutedContext<'_>,
    ) {
        if let Some(slot) = self.idle_slot(id, env)
            && let Some(link) = self.links.remove(&id)
        {
            env.common.links[link.token] = LinkOwner::Cache;
            let idle = IdleLink {
                link,
                session,
                slot,
                since: env.now,
            };
            env.common.cache.insert(idle, env.io);
        } else if let Some(link) = self.links.get_mut(&id) {
            link.queue(QUIT.to_vec());
            self.part(id, env);
        }
    }

    /// Ends the idle connections whose PROXY header names this client. Nobody can use them once it has gone.
    pub fn end_own_idle_links(&self, env: &mut RoutedContext<'_>) {
        if !env.common.cache.is_empty()
            && self.service.link.any(|config| config.mail_backend_haproxy)
            && env.placement.permit().lapse().is_none()
        {
            let header = Caller::Client(&self.context.origin, None).header(true);
            env.common.cache.end_with_header(&header, env.io, env.now);
        }
    }

    /// Exchanges the slot of a connection's delivery for that of an idle one. `None`: the connection is not to be kept.
    fn idle_slot(&mut self, id: UpstreamId, env: &mut RoutedContext<'_>) -> Option<IdleSlot> {
        let link = self.links.get_mut(&id)?;
        let may_stay = link.is_at_rest(env.io)
            && env.placement.permit().lapse().is_none()
            && env.common.balance.is_full().is_none()
            && env
                .common
                .cache
                .accepts(link, &env.placement.snapshot(), env.now);
        let slot = link.slot.take_if(|_| may_stay)?;
        let wake = env.link.waker(Token::RoutedBackend(link.token));
        slot.complete_and_idle(
            self.service.config.lmtp_backend_idle_connections,
            wake,
            env.now,
        )
    }
}
