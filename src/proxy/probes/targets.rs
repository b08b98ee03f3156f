//! The services at which clients log in, and how a probe reaches each as a login does.

use std::collections::BTreeSet;
use std::sync::Arc;

use homing_core::snapshot::Snapshot;
use homing_dial::backend::DialPlan;
use homing_mail::Protocol;
use homing_settings::OwnBackend;
use homing_user_table::{SnapshotCache, UserTable};
use homing_wire::identity::{BackendId, BackendService};

use crate::backend::in_service::backends_in_service;
use crate::backend::link::{BackendLink, Caller};
use crate::backend::pool::Group;
use crate::listen::listeners::Listeners;

pub(super) type Target = (Protocol, BackendService);

/// One thread's view of the backends and the listeners. Each call sees their present state.
pub(super) struct Targets {
    snapshot: SnapshotCache,
    user_table: Arc<UserTable>,
    listeners: Arc<Listeners>,
}

impl Targets {
    pub fn new(user_table: &Arc<UserTable>, listeners: &Arc<Listeners>) -> Targets {
        Targets {
            snapshot: user_table.cache(),
            user_table: Arc::clone(user_table),
            listeners: Arc::clone(listeners),
        }
    }

    pub fn snapshot(&mut self) -> &Arc<Snapshot> {
        self.snapshot.load()
    }

    /// All services that clients may get.
    pub fn all(&mut self) -> Vec<Target> {
        let groups = self.listeners.groups();
        let all: BTreeSet<Target> = groups
            .keys()
            .flat_map(|group| self.of_group(group))
            .collect();
        all.into_iter().collect()
    }

    pub fn of_group(&mut self, group: &Group) -> Vec<Target> {
        let protocol = group.0;
        if let Some(pool) = self.listeners.groups().remove(group).flatten() {
            return pool.addresses().map(|to| (protocol, to)).collect();
        }
        let backends = self.backends_in_service();
        let link = self.listeners.link();
        let snapshot = self.snapshot.load();
        let port = |id| link.to(id, snapshot).config().backend_port(protocol);
        backends
            .into_iter()
            .map(|id| (protocol, BackendService::new(id, port(id))))
            .collect()
    }

    /// The backends of the ring that have or get users.
    pub fn backends_in_service(&mut self) -> Vec<BackendId> {
        backends_in_service(&self.user_table, self.snapshot.load())
    }

    /// How a service is reached. The backends of a listener have no tag.
    pub fn link_to(&mut self, address: BackendService) -> Arc<BackendLink> {
        let general = self.listeners.link();
        let is_pooled = || {
            let mut pools = self.listeners.groups().into_values().flatten();
            pools.any(|pool| pool.addresses().any(|pooled| pooled == address))
        };
        let own = general.own(address.id(), self.snapshot.load()).cloned();
        own.filter(|_| !is_pooled()).unwrap_or(general)
    }

    /// The PROXY header and the TLS of a login there, for a connection of Homing's own.
    pub fn plan(&mut self, (protocol, address): Target) -> DialPlan {
        let link = self.link_to(address);
        DialPlan {
            header: Caller::Homing.header(expects_haproxy(&link, protocol, address)),
            ..link.plan(address, Caller::Homing, || {
                self.host_name(&link, address.id())
            })
        }
    }

    fn host_name(&mut self, link: &BackendLink, backend: BackendId) -> Option<Box<str>> {
        let mut pools = self.listeners.groups().into_values().flatten();
        let own = pools.find_map(|pool| pool.host_name(backend));
        own.or_else(|| link.name(self.snapshot.load().host_name(backend)))
    }
}

/// Whether logins begin with a PROXY header at this service, which `link` reaches.
pub(super) fn expects_haproxy(
    link: &BackendLink,
    protocol: Protocol,
    address: BackendService,
) -> bool {
    let config = link.config();
    let mut own = config
        .listeners
        .iter()
        .flat_map(|listener| OwnBackend::present(&listener.backends, &config.relays));
    let own = own.find(|backend| backend.address == address);
    config.probes_with_haproxy(protocol, own.map(|backend| backend.address))
}
