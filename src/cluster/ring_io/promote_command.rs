//! Runs a tag's `promote_command` on a thread of its own, as the fence command is run.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::messages::ring::Message;
use homing_core::ring::Promote;
use homing_os::mailbox::Mailbox;
use homing_os::program::running::Running;
use homing_os::program::{Invocation, SEARCH_PATH};
use homing_os::{known_names, sandbox};
use homing_user_table::UserTable;

/// Starts the command. Its end always arrives as [`Message::Promoted`].
pub(super) fn run(promote: &Promote, user_table: &UserTable, ring: &Arc<Mailbox<Message>>) {
    let fail = |why: String| ring.send(Message::Promoted(promote.tag.clone(), Err(why)));
    let Some(invocation) = invocation(promote, user_table) else {
        return fail("a reload has removed promote_command".to_owned());
    };
    let (tag, own_ring) = (promote.tag.clone(), Arc::clone(ring));
    let spawned = sandbox::spawn_unconfined("promote", move || {
        let result = invocation.run_with_watchdog(&Arc::new(Mutex::new(Running::Nothing)));
        own_ring.send(Message::Promoted(
            tag,
            result.map_err(|error| error.to_string()),
        ));
    });
    if let Err(error) = spawned {
        fail(format!("cannot start a thread: {error}"));
    }
}

fn invocation(promote: &Promote, user_table: &UserTable) -> Option<Invocation> {
    let (config, snapshot) = (user_table.config().load(), user_table.snapshot());
    let tag = String::from_utf8_lossy(&promote.tag).into_owned();
    let address = |backend| known_names::for_script(backend, snapshot.locators.of(backend)).address;
    let name = |backend| snapshot.host_name(backend).unwrap_or_default().into();
    Some(Invocation {
        path: config.tag(&tag)?.promote_command.clone()?,
        arguments: vec![address(promote.new), address(promote.old)],
        environment: vec![
            ("PATH", SEARCH_PATH.to_owned()),
            ("HOMING_BACKEND_NAME", name(promote.new)),
            ("HOMING_OLD_BACKEND_NAME", name(promote.old)),
            ("HOMING_BACKEND_TAG", tag),
        ],
        until: promote.until,
    })
}
