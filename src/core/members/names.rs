//! The DNS names of a ring whose proxies are known by name (docs/protocol/ring-extensions.md, named proxies).

use super::{MAX_MEMBERS, Members};
use homing_wire::dns_name::DnsName;
use homing_wire::ring::MemberId;

/// A name comes before the line that adds its proxy, so there must be room beside those of a full list.
const MAX_NAMES: usize = 2 * MAX_MEMBERS;

impl Members {
    /// Whether the proxies are known by name. Either all of a ring are, or none.
    pub fn are_named(&self) -> bool {
        self.me.is_named()
    }

    /// The DNS name behind an id, whether or not the proxy is in the list.
    pub fn name(&self, id: MemberId) -> Option<&DnsName> {
        self.names.get(&id.wire_form().ip())
    }

    /// Remembers a name, and adds no proxy. Returns whether it is new. A ring of addresses has no use for any.
    pub fn learn_name(&mut self, name: &DnsName) -> bool {
        let id = MemberId::of_name(name, 0);
        if !self.are_named() || self.name(id).is_some() {
            return false;
        }
        if self.names.len() >= MAX_NAMES {
            let listed = || self.list.iter().map(|member| member.id.wire_form().ip());
            self.names.retain(|id, _| listed().any(|used| used == *id));
        }
        self.names.insert(id.wire_form().ip(), name.clone());
        true
    }

    /// Whether the proxy can be dialled. A named one cannot until DNS has given an address for it.
    pub fn is_located(&self, id: MemberId) -> bool {
        !id.is_named() || self.locator(id) != id.default_locator()
    }
}
