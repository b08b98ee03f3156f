//! Any responses of an old backend: a reply does not depend on how it is split, and an inventory equals itself.

#![no_main]

use homing_mail::Protocol;
use homing_migration::inventory::imap::{self, Namespaces};
use homing_migration::inventory::{
    Comparison, Folder, INBOX, InventoryError, MailInventory, Properties,
};
use homing_migration::mailbox_client::{Reply, ReplyFramer};
use libfuzzer_sys::fuzz_target;

fn first_reply(protocol: Protocol, bytes: &[u8], piece: usize) -> Option<Reply> {
    let mut framer = ReplyFramer::new(protocol);
    framer.expect_list(protocol == Protocol::Pop3);
    bytes
        .chunks(piece)
        .find_map(|piece| framer.receive(piece).unwrap())
}

/// Takes one reply for that of each command.
fn compare_with_itself(reply: &Reply) -> Result<(), InventoryError> {
    let namespaces = Namespaces::of(reply, reply)?;
    let mut folder = Folder::examined(INBOX.to_owned(), reply)?;
    folder.add_fetched(reply)?;
    let inventory = MailInventory::of_examined(&namespaces, vec![folder])?;
    let comparison = Comparison::new(&inventory, &inventory);
    assert_eq!(comparison.differences(), []);
    for name in [imap::selectable(reply)?, imap::subscribed(reply)?].concat() {
        assert!(!namespaces.naming().shown(&name).contains(char::is_control));
    }
    let mut properties = Properties::default();
    properties.add_imap_acl(INBOX, "ann", reply)?;
    properties.add_imap_metadata(INBOX, reply)?;
    assert_eq!(comparison.corrections(&properties, &properties), []);
    Ok(())
}

fuzz_target!(|bytes: &[u8]| {
    for protocol in [Protocol::Imap, Protocol::Pop3, Protocol::ManageSieve] {
        let reply = first_reply(protocol, bytes, usize::MAX);
        assert_eq!(reply, first_reply(protocol, bytes, 3));
        // Most inputs are malformed, which is a valid result.
        let _ = reply.as_ref().map(compare_with_itself);
    }
});
