//! Runs `health_fence_command` on a thread of its own, when [`homing_core::health`] asks for that.

use std::sync::Arc;

use parking_lot::Mutex;

use super::Worker;
use crate::messages::health::Message;
use homing_core::Mono;
use homing_os::program::running::{Handle, Running};
use homing_os::program::{Invocation, SEARCH_PATH};
use homing_os::{known_names, sandbox};
use homing_wire::identity::BackendId;

impl Worker {
    /// Starts the command. Its end always arrives as [`Message::FenceEnded`].
    pub(super) fn run_fence_command(&mut self, backend: BackendId, until: Mono, is_relapse: bool) {
        let health = Arc::clone(&self.setup.handle);
        let Some(invocation) = self.fence_invocation(backend, until, is_relapse) else {
            let reason = "a reload has removed health_fence_command".to_owned();
            return health.send(Message::FenceEnded(Err(reason)));
        };
        let handle: Handle = Arc::new(Mutex::new(Running::Nothing));
        self.fence_command = Some(Arc::clone(&handle));
        let spawned = sandbox::spawn_unconfined("fence", move || {
            let result = invocation.run_with_watchdog(&handle);
            let result = result.map_err(|error| error.to_string());
            health.send(Message::FenceEnded(result));
        });
        if let Err(error) = spawned {
            let reason = format!("cannot start a thread: {error}");
            self.setup.handle.send(Message::FenceEnded(Err(reason)));
        }
    }

    /// Kills the command and its children, if it runs.
    pub(super) fn kill_fence_command(&mut self) {
        let Some(handle) = self.fence_command.take() else {
            return;
        };
        // The sandbox lets this thread send no signal. Without a thread the command ends at its time limit.
        if let Err(error) = sandbox::run_unconfined(move || handle.lock().end()) {
            tracing::error!("health: cannot kill the fence command: {error}");
        }
    }

    fn fence_invocation(
        &self,
        backend: BackendId,
        until: Mono,
        is_relapse: bool,
    ) -> Option<Invocation> {
        let snapshot = self.setup.user_table.snapshot();
        let name = snapshot.host_name(backend);
        let told = known_names::for_script(backend, snapshot.locators.of(backend));
        let listed = self.health.view()?.backends.get(&backend);
        let tag = listed.map(|listed| String::from_utf8_lossy(&listed.tag));
        Some(Invocation {
            path: self.config.health_fence_command.clone()?,
            arguments: vec![told.address],
            environment: vec![
                ("PATH", SEARCH_PATH.to_owned()),
                ("HOMING_BACKEND_NAME", name.unwrap_or_default().into()),
                ("HOMING_BACKEND_TAG", tag.unwrap_or_default().into()),
                ("HOMING_RELAPSE", u8::from(is_relapse).to_string()),
            ],
            until,
        })
    }
}
