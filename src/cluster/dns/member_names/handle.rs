//! What other threads ask about named proxies. None of it waits.

use std::net::IpAddr;

use crossbeam::channel::{Receiver, Sender, bounded};
use parking_lot::Mutex;

use homing_wire::ring::MemberId;
use homing_wire::upgrade_state::{NamedMembers, RawSection, SectionWriter, Transfer};

/// Further requests are dropped. Their causes repeat themselves.
const MAX_REQUESTS: usize = 256;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Request {
    /// A connection to a member at this address has failed or ended.
    Failed(MemberId, IpAddr),
    /// A member may have a new address.
    LookUp(MemberId),
    /// The ring's list is another one.
    ListChanged,
}

/// Requests for lookups of named proxies, and their addresses for the next process. Unused in a ring of addresses.
#[derive(Debug)]
pub struct MemberNames {
    sender: Sender<Request>,
    receiver: Receiver<Request>,
    saved: Mutex<Option<String>>,
}

impl Default for MemberNames {
    fn default() -> MemberNames {
        let (sender, receiver) = bounded(MAX_REQUESTS);
        MemberNames {
            sender,
            receiver,
            saved: Mutex::default(),
        }
    }
}

impl MemberNames {
    /// A connection to this address has failed or ended. The member's name is looked up again, if it has one.
    pub fn connection_failed(&self, member: MemberId, address: IpAddr) {
        if member.is_named() {
            let _ = self.sender.try_send(Request::Failed(member, address));
        }
    }

    /// A member is dialled, or has connected as after a restart. Its name is looked up again, if it has one. A host that
    /// has vanished ends no connection, so a failure would take seconds to show.
    pub fn look_up(&self, member: MemberId) {
        if member.is_named() {
            let _ = self.sender.try_send(Request::LookUp(member));
        }
    }

    /// A member was added or removed.
    pub fn list_changed(&self) {
        let _ = self.sender.try_send(Request::ListChanged);
    }

    pub(super) fn set_saved(&self, text: String) {
        *self.saved.lock() = Some(text);
    }

    pub(crate) fn requests(&self) -> Receiver<Request> {
        self.receiver.clone()
    }
}

impl Transfer for MemberNames {
    /// The members in their stored form. `None` in a ring of addresses.
    type Restored = Option<String>;

    fn save(&self, writer: &mut SectionWriter<'_>) {
        if let Some(members) = &*self.saved.lock() {
            writer.write(&NamedMembers(members));
        }
    }

    fn restore(restored: &mut Option<String>, section: RawSection<'_>) -> bool {
        section.read_with(|NamedMembers(text)| *restored = Some(text.to_owned()))
    }
}
