//! Counts the sessions that no drain or flush ends, because the auth service has named their backend.

use super::conversation::Conversation;
use crate::requests::RingSessions;
use homing_wire::identity::BackendId;

/// How many such sessions the proxies have at some backends.
#[derive(Debug, Default)]
pub struct FixedSessions(Vec<(BackendId, u64)>);

impl FixedSessions {
    /// Asks all proxies, in one query. The command before is done whatever comes of it, so a failure only leaves the
    /// sessions uncounted.
    pub async fn count<C: Conversation>(proxy: &mut C, backends: &[BackendId]) -> FixedSessions {
        let can_ask = proxy.features().is_ok_and(|features| features.is_homing);
        if !can_ask {
            return FixedSessions::default();
        }
        let question = RingSessions {
            user: None,
            backend: backends.first().copied().filter(|_| backends.len() == 1),
            limit: Some(0),
        };
        match proxy.typed(question).await {
            Ok(Ok(report)) => FixedSessions(report.fixed),
            _ => FixedSessions::default(),
        }
    }

    /// The number at one of the backends. `None`: no proxy has reported any.
    pub fn at(&self, backend: BackendId) -> Option<u64> {
        let own = self.0.iter().filter(|(id, _)| *id == backend);
        own.map(|&(_, count)| count).reduce(u64::saturating_add)
    }
}
