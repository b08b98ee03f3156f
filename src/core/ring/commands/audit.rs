//! Who has commanded what, for the logs of all proxies (docs/protocol/ring.md, between Homing proxies).

use crate::ring::driver::{ConnId, Event};
use crate::ring::mesh::Mesh;
use homing_wire::audit::AuditEntry;
use homing_wire::ring::{Command, MemberId};

/// The longest text that is sent, in bytes. With every byte escaped the line still fits.
const TEXT_MAX: usize = 400;

/// An operator has given this proxy a command.
pub(crate) fn announce(entry: &AuditEntry, mesh: &mut Mesh) {
    let text = entry.to_string();
    let proxy = mesh.me();
    let now = mesh.now().wall;
    let Some(member) = mesh.members_mut().get_mut(proxy) else {
        return;
    };
    let line = Command::Ordered {
        proxy,
        number: member.next_ordered(now),
        text: text.as_bytes()[..text.floor_char_boundary(TEXT_MAX)].into(),
    };
    mesh.broadcast(&line, None);
}

/// ORDERED: an operator has given another proxy a command.
pub(crate) fn received(id: ConnId, proxy: MemberId, number: u32, text: &[u8], mesh: &mut Mesh) {
    if proxy == mesh.me()
        || !mesh
            .members_mut()
            .get_mut(proxy)
            .is_some_and(|member| member.has_ordered(number))
    {
        return;
    }
    let text = &text[..text.len().min(TEXT_MAX)];
    let line = Command::Ordered {
        proxy,
        number,
        text: text.into(),
    };
    mesh.broadcast(&line, mesh.member_at(id));
    // Nobody's line may look like several in our log.
    let words = String::from_utf8_lossy(text).replace(char::is_control, " ");
    mesh.log(Event::Audit(proxy, Box::new(AuditEntry::decode(&words))));
}
