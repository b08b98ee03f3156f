//! What several threads have in common.

use std::path::Path;
use std::sync::Arc;

use homing_admin::ProcessRecord;
use homing_cluster::dns::MemberNames;
use homing_cluster::messages::health::HealthHandle;
use homing_cluster::messages::ring::Replies;
use homing_cluster::ring_history::RingHistory;
use homing_cluster::state::{StateDisk, StateSaver};
use homing_cluster::user_map::UserMapLoader;
use homing_proxy::MailProxy;

pub(super) struct SharedHandles {
    pub(super) replies: Arc<Replies>,
    pub(super) ring_history: Arc<RingHistory>,
    pub(super) health: Arc<HealthHandle>,
    pub(super) member_names: Arc<MemberNames>,
    pub(super) own: Arc<MailProxy>,
    pub(super) user_map: Arc<UserMapLoader>,
    pub(super) state_disk: Arc<StateDisk>,
    pub(super) state_saver: Arc<StateSaver>,
    pub(super) process: Arc<ProcessRecord>,
}

impl SharedHandles {
    pub(super) fn new(
        config_file: &Path,
        own: &Arc<MailProxy>,
        user_map: Arc<UserMapLoader>,
    ) -> std::io::Result<SharedHandles> {
        Ok(SharedHandles {
            replies: Arc::new(Replies::new()?),
            ring_history: Arc::new(RingHistory::default()),
            health: Arc::new(HealthHandle::new()?),
            member_names: Arc::default(),
            own: Arc::clone(own),
            user_map,
            state_disk: Arc::default(),
            state_saver: Arc::default(),
            process: Arc::new(ProcessRecord::new(config_file)),
        })
    }
}
