//! Tells the status of configured programs that cannot be run, such as the fence command. An outage would show that
//! too late, and a repair needs no reload.

use std::rc::Rc;
use std::time::Duration;

use super::Shared;
use crate::start::faults::program_faults;
use crate::tasks::next_period;

/// How often the programs' permissions are checked.
const PAUSE: Duration = Duration::from_secs(5);

impl Shared {
    pub(super) fn check_programs(&self) {
        let config = self.lookups.user_table().config().current();
        self.process
            .note_program_faults(program_faults(&config, true));
    }
}

/// Checks the programs until the process ends.
pub(super) async fn watch(shared: Rc<Shared>) {
    while !shared.stop.get() {
        shared.check_programs();
        next_period(PAUSE).await;
    }
}
