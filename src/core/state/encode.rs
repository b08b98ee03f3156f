//! A state into bytes, piece by piece.

use std::net::IpAddr;

use super::{
    BACKENDS, DOWN, DRAINS, FLUSHING, GONE, HEAD, Head, LAST, LISTED, Listed, MAGIC, MARKED,
    MAX_SECTION, NO_DRAIN_WEIGHT, NO_WEIGHT, PARTNER, RISING, SKEW, STAMPED, SavedBackend,
    SavedUser, USERS, VERSION,
};
use crate::Wall;
use homing_wire::health::{Kind, MarkLine};
use homing_wire::identity::BackendId;
use homing_wire::ring::{Drain, MemberId};

/// Users of one section: this many of them fit into [`MAX_SECTION`] even if each has a backend of its own.
const SECTION_USERS: usize = 32 * 1024;
/// Removed backends of one section, as above.
const SECTION_ROWS: usize = 1024;

/// A user, and the place of its backend among those given to [`Encoder::backends`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Placed {
    /// Place of the backend.
    pub backend: u16,
    /// The user.
    pub user: SavedUser,
}

/// Writes a state: its beginning, the backends, users as often as there are some, the end.
#[derive(Debug)]
pub struct Encoder {
    backends: u32,
    users: u64,
}

impl Encoder {
    /// Appends the beginning.
    pub fn begin(head: &Head, out: &mut Vec<u8>) -> Encoder {
        out.extend(MAGIC);
        out.extend(VERSION.to_le_bytes());
        let separator = head.master_user_separator;
        section(HEAD, out, |out| {
            out.extend(head.created.0.to_le_bytes());
            out.extend(head.expire_secs.to_le_bytes());
            out.extend(
                separator
                    .map_or(0, |byte| 256 + u16::from(byte))
                    .to_le_bytes(),
            );
            text(head.username_hash.as_bytes(), out);
        });
        if let Some(listed) = &head.listed {
            write_listed(listed, out);
        }
        if head.clocks_differ {
            section(SKEW, out, |_| {});
        }
        if let Some(partner) = head.partner {
            section(PARTNER, out, |out| member(partner, out));
        }
        Encoder {
            backends: 0,
            users: 0,
        }
    }

    /// Appends backends: all of them, before any users. The first one has place 0; those beyond place
    /// 65535 could have no users and are left out, but there are never that many.
    pub fn backends<'a>(
        &mut self,
        backends: impl IntoIterator<Item = &'a SavedBackend>,
        out: &mut Vec<u8>,
    ) {
        let mut record = Vec::new();
        let mut backends = backends
            .into_iter()
            .take(usize::from(u16::MAX) + 1)
            .peekable();
        while backends.peek().is_some() {
            section(BACKENDS, out, |out| {
                let end = out.len() + MAX_SECTION - usize::from(u16::MAX) - 2;
                while out.len() < end
                    && let Some(backend) = backends.next()
                {
                    record.clear();
                    write_backend(backend, &mut record);
                    text(&record, out);
                    self.backends += 1;
                }
            });
        }
    }

    /// Appends removed backends.
    pub fn gone(&mut self, gone: &[(BackendId, Wall)], out: &mut Vec<u8>) {
        for gone in gone.chunks(SECTION_ROWS) {
            section(GONE, out, |out| {
                for (backend, when) in gone {
                    address(backend.wire_form(), out);
                    out.extend(when.0.to_le_bytes());
                }
            });
        }
    }

    /// Appends backends that are being flushed.
    pub fn flushing(&mut self, flushing: &[BackendId], out: &mut Vec<u8>) {
        for flushing in flushing.chunks(SECTION_ROWS) {
            section(FLUSHING, out, |out| {
                flushing
                    .iter()
                    .for_each(|backend| address(backend.wire_form(), out))
            });
        }
    }

    /// Appends drains.
    pub fn drains(&mut self, drains: &[Drain], out: &mut Vec<u8>) {
        let mut record = Vec::new();
        for drains in drains.chunks(SECTION_ROWS) {
            section(DRAINS, out, |out| {
                for drain in drains {
                    record.clear();
                    write_drain(drain, &mut record);
                    text(&record, out);
                }
            });
        }
    }

    /// Appends users, which are sorted for that.
    pub fn users(&mut self, users: &mut [Placed], out: &mut Vec<u8>) {
        // One number is compared without branches. Logins wait for this in an upgrade.
        users.sort_unstable_by_key(|Placed { backend, user }| {
            (u128::from(*backend) << 64) | (u128::from(user.hash) << 32) | u128::from(user.stamp)
        });
        self.users += users.len() as u64;
        for users in users.chunks(SECTION_USERS) {
            section(USERS, out, |out| {
                for group in users.chunk_by(|a, b| a.backend == b.backend) {
                    let count = u16::try_from(group.len()).unwrap_or(u16::MAX);
                    out.extend(group[0].backend.to_le_bytes());
                    out.extend(count.to_le_bytes());
                    for Placed { user, .. } in group {
                        out.extend(user.hash.to_le_bytes());
                        out.extend(user.stamp.to_le_bytes());
                    }
                }
            });
        }
    }

    /// How many users were written.
    pub fn user_count(&self) -> u64 {
        self.users
    }

    /// Appends the end.
    pub fn end(self, out: &mut Vec<u8>) {
        section(LAST, out, |out| {
            out.extend(self.backends.to_le_bytes());
            out.extend(self.users.to_le_bytes());
        });
    }
}

fn section(kind: [u8; 4], out: &mut Vec<u8>, payload: impl FnOnce(&mut Vec<u8>)) {
    let from = out.len();
    out.extend(kind);
    out.extend([0; 4]);
    payload(out);
    let length = out.len() - from - 8;
    debug_assert!(length <= MAX_SECTION, "a section that nobody would read");
    let length = u32::try_from(length).unwrap_or(u32::MAX);
    out[from + 4..from + 8].copy_from_slice(&length.to_le_bytes());
    let crc = crc32fast::hash(&out[from..]);
    out.extend(crc.to_le_bytes());
}

/// The rest is cut off; no text of a proxy is so long.
fn text(bytes: &[u8], out: &mut Vec<u8>) {
    let length = u16::try_from(bytes.len()).unwrap_or(u16::MAX);
    out.extend(length.to_le_bytes());
    out.extend(&bytes[..usize::from(length)]);
}

/// `director_mail_servers`: one section at least, be there no backends.
fn write_listed(listed: &[Listed], out: &mut Vec<u8>) {
    let mut record = Vec::new();
    let mut left = listed.iter().peekable();
    loop {
        section(LISTED, out, |out| {
            let end = out.len() + MAX_SECTION - usize::from(u16::MAX) - 2;
            while out.len() < end
                && let Some(it) = left.next()
            {
                record.clear();
                record.extend(it.weight.to_le_bytes());
                address(it.backend.wire_form(), &mut record);
                text(&it.tag, &mut record);
                text(
                    it.name.as_deref().unwrap_or_default().as_bytes(),
                    &mut record,
                );
                text(&record, out);
            }
        });
        if left.peek().is_none() {
            return;
        }
    }
}

fn write_backend(backend: &SavedBackend, out: &mut Vec<u8>) {
    let down = if backend.down { DOWN } else { 0 };
    let marked = if backend.mark.is_some() { MARKED } else { 0 };
    out.extend(backend.weight.to_le_bytes());
    out.push(down | marked | STAMPED);
    out.extend(backend.last_updown_change.0.to_le_bytes());
    address(backend.id.wire_form(), out);
    text(&backend.tag, out);
    text(backend.name.as_deref().unwrap_or_default().as_bytes(), out);
    if let Some(line) = &backend.mark {
        write_mark(line, out);
    }
    out.extend(backend.stamps.ordered.to_le_bytes());
    out.extend(backend.stamps.emptied.to_le_bytes());
}

fn write_drain(drain: &Drain, out: &mut Vec<u8>) {
    out.extend(drain.number.to_le_bytes());
    out.extend(drain.rate.to_le_bytes());
    out.extend(drain.state.to_le_bytes());
    out.extend(drain.weight.unwrap_or(NO_DRAIN_WEIGHT).to_le_bytes());
    out.extend(drain.begun.to_le_bytes());
    out.extend(drain.moved.to_le_bytes());
    address(drain.backend.wire_form(), out);
    member(drain.proxy, out);
    out.extend(drain.until.to_le_bytes());
    out.extend(drain.is_paced.then_some(1));
}

fn member(proxy: MemberId, out: &mut Vec<u8>) {
    address(proxy.wire_form().ip(), out);
    out.extend(proxy.wire_form().port().to_le_bytes());
}

fn address(ip: IpAddr, out: &mut Vec<u8>) {
    match ip {
        IpAddr::V4(ip) => {
            out.push(4);
            out.extend(ip.octets());
        }
        IpAddr::V6(ip) => {
            out.push(6);
            out.extend(ip.octets());
        }
    }
}

fn write_mark(line: &MarkLine, out: &mut Vec<u8>) {
    out.push(match line.mark.kind {
        Kind::Auto => 0,
        Kind::Held => 1,
        Kind::Falling => 2,
        Kind::Down => 3,
        Kind::Rising(step) => step.saturating_add(RISING),
    });
    out.extend(line.mark.weight.unwrap_or(NO_WEIGHT).to_le_bytes());
    out.extend(line.mark.at.to_le_bytes());
    out.extend(line.version.to_le_bytes());
    address(line.by.wire_form().ip(), out);
    out.extend(line.by.wire_form().port().to_le_bytes());
}
