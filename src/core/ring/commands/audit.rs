//! Who has commanded what, for the logs of all proxies (docs/protocol/ring-extensions.md, drains and commands).

use crate::ring::driver::{ConnId, Event};
use crate::ring::mesh::Mesh;
use homing_wire::audit::{AuditEntry, Invocation};
use homing_wire::ring::{Command, MemberId};

/// The longest text that is sent, in bytes. With every byte escaped the line still fits.
const TEXT_MAX: usize = 400;

/// An operator has given this proxy a command.
pub(crate) fn announce(entry: &AuditEntry, mesh: &mut Mesh) {
    let text = entry.encode();
    let proxy = mesh.me();
    let now = mesh.now().wall;
    let Some(member) = mesh.members_mut().get_mut(proxy) else {
        return;
    };
    let line = Command::Ordered {
        proxy,
        number: member.next_ordered(now),
        text: text.as_bytes()[..text.floor_char_boundary(TEXT_MAX)].into(),
        invocation: entry
            .invocation
            .clone()
            .filter(|_| leaves_room(text.as_bytes()))
            .map(Box::new),
    };
    mesh.broadcast(&line, None);
}

/// ORDERED: an operator has given another proxy a command.
pub(crate) fn received(
    id: ConnId,
    proxy: MemberId,
    number: u32,
    text: &[u8],
    invocation: Option<Box<Invocation>>,
    mesh: &mut Mesh,
) {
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
        invocation: invocation.clone().filter(|_| leaves_room(text)),
    };
    mesh.broadcast(&line, mesh.member_at(id));
    // Nobody's line may look like several in our log.
    let words = String::from_utf8_lossy(text).replace(char::is_control, " ");
    let entry = AuditEntry {
        invocation: invocation.map(|boxed| *boxed),
        ..AuditEntry::decode(&words)
    };
    mesh.log(Event::Audit(proxy, Box::new(entry)));
}

/// Whether an invocation fits into a line beside this text. Escapes could double the text's length.
fn leaves_room(text: &[u8]) -> bool {
    !text.iter().any(u8::is_ascii_control)
}
