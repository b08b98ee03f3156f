//! What the driver and the ring say to each other. These are values only: no decision is made here.
//!
//! | module | what it is about |
//! |---|---|
//! | `input`, `output` | what the driver tells the ring; what the driver must do |
//! | `basics` | numbers of connections, the clocks, the proxy's permission to serve |
//! | `table`, `local_proxy` | what the ring needs of the user table and of the proxy |
//! | `limits` | what it needs of the settings |
//! | `request`, `command` | operators' commands, and their results |
//! | `backend_connections` | the connections that this process has to backends |
//! | `query` | operators' questions to all proxies |
//! | `ending` | kicks and flush scripts |
//! | `event`, `notice`, `record_events`, `locator_events` | what happened, for the log |

mod backend_connections;
mod basics;
mod command;
mod ending;
mod event;
mod input;
mod limits;
mod local_proxy;
mod locator_events;
mod notice;
mod output;
mod query;
mod record_events;
mod request;
mod table;

pub use backend_connections::{
    BackendConnections, Clientele, GivenUpConnection, OpenConnections, UserListing,
};
pub use basics::{ConnId, Now, Permission};
pub use command::{CommandError, DrainPace, Staying, TierCommand, check_drain, check_role};
pub(crate) use ending::NOWHERE;
pub use ending::{Flush, FlushResult, Kick};
pub use event::{Asker, Change, Event, Level};
pub use input::Input;
pub use limits::{Limits, Tls};
pub use local_proxy::{LocalProxy, LocalTask};
pub use locator_events::LocatorEvent;
pub use notice::{Notice, VoteObstacle};
pub use output::{Output, Promote};
pub use query::{QueryEvent, QueryInput};
pub use record_events::{HomesEvent, TagEvent};
pub(crate) use request::SYNC_LIMIT;
pub use request::{
    Answer, FailbackError, FailoverRequest, Graceful, MoveRates, Request, RequestError, Resolved,
    Ticket,
};
pub use table::Table;
