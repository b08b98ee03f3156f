//! How far a mail thread is from the end of its service.

use super::departures::Departures;
use super::shutdown::Retiring;

/// Why sessions end one after the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DrainCause {
    /// An operator has taken the proxy out of its tier.
    Leave,
    /// The process is to end.
    Exit,
}

/// Whether a thread serves clients, and how it gets rid of those that it has. Nothing leads back from the last two.
pub(super) enum ServiceState {
    Open,
    /// An operator has taken the proxy out of its tier. Unix sockets still bring clients, who are refused.
    OutOfTier {
        /// The ending of sessions for `homing leave`. `None`: the sessions go on.
        leave: Option<Retiring>,
    },
    /// No more clients come, and the thread ends with the last one.
    Exiting {
        exit: Retiring,
        /// A `homing leave` from before keeps its own deadline.
        leave: Option<Retiring>,
        /// The transfer of sessions in an upgrade. `None`: no other process takes the sessions.
        departures: Option<Box<Departures>>,
    },
    /// The loop ends, and closes all that is left.
    Stopped,
}

impl ServiceState {
    pub fn is_open(&self) -> bool {
        matches!(self, ServiceState::Open)
    }

    pub fn is_exiting(&self) -> bool {
        matches!(self, ServiceState::Exiting { .. })
    }

    pub fn is_stopped(&self) -> bool {
        matches!(self, ServiceState::Stopped)
    }

    /// An operator takes the proxy out of its tier. `drain` replaces that of an earlier command.
    pub fn leave_tier(&mut self, drain: Option<Retiring>) {
        match self {
            ServiceState::Open => *self = ServiceState::OutOfTier { leave: drain },
            ServiceState::OutOfTier { leave } | ServiceState::Exiting { leave, .. } => {
                *leave = drain
            }
            ServiceState::Stopped => {}
        }
    }

    /// The proxy is back in its tier.
    pub fn join_tier(&mut self) {
        match self {
            ServiceState::OutOfTier { .. } => *self = ServiceState::Open,
            ServiceState::Exiting { leave, .. } => *leave = None,
            ServiceState::Open | ServiceState::Stopped => {}
        }
    }

    /// The process is to end, by the pace of `exit`.
    pub fn begin_exit(&mut self, exit: Retiring, departures: Option<Departures>) {
        let leave = match self {
            ServiceState::Open => None,
            ServiceState::OutOfTier { leave } | ServiceState::Exiting { leave, .. } => leave.take(),
            ServiceState::Stopped => return,
        };
        *self = ServiceState::Exiting {
            exit,
            leave,
            departures: departures.map(Box::new),
        };
    }

    /// The pass that ends sessions for this cause, if there is one.
    pub fn drain_mut(&mut self, cause: DrainCause) -> Option<&mut Retiring> {
        match (self, cause) {
            (ServiceState::Exiting { exit, .. }, DrainCause::Exit) => Some(exit),
            (
                ServiceState::OutOfTier { leave } | ServiceState::Exiting { leave, .. },
                DrainCause::Leave,
            ) => leave.as_mut(),
            _ => None,
        }
    }

    /// The sessions on their way to the next process, if that takes them.
    pub fn departures_mut(&mut self) -> Option<&mut Departures> {
        match self {
            ServiceState::Exiting { departures, .. } => departures.as_deref_mut(),
            _ => None,
        }
    }

    /// Whether the loop must not wait for events.
    pub fn has_work(&self) -> bool {
        match self {
            ServiceState::Open => false,
            ServiceState::OutOfTier { leave } => leave.as_ref().is_some_and(Retiring::is_under_way),
            ServiceState::Exiting {
                exit,
                leave,
                departures,
            } => {
                exit.is_under_way()
                    || leave.as_ref().is_some_and(Retiring::is_under_way)
                    || departures.as_deref().is_some_and(Departures::has_work)
            }
            ServiceState::Stopped => true,
        }
    }
}
