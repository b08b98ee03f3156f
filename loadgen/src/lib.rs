//! Load generator for mail proxies and directors: drives a proxy with mail sessions and deliveries, or a director's
//! sockets with lookups, checks every reply, and measures latency and what the target's processes use.
//!
//! [`run`] executes one [`Plan`] and gives a [`Report`], which prints as a table and serialises as
//! JSON. [`StubAuth`] is the auth server to put behind the director, so that only the director is
//! measured.
//!
//! ```no_run
//! use loadgen::{Plan, StubConfig, Target};
//!
//! let mut plan = Plan::new(Target::Login("/run/dovecot/login/director".into()));
//! plan.stub_auth = Some(StubConfig {
//!     login: Some("/run/dovecot/auth-login".into()),
//!     ..StubConfig::default()
//! });
//! let report = loadgen::run(&plan, |progress| eprintln!("{} replies", progress.replies))?;
//! println!("{report}");
//! assert!(report.passed());
//! # Ok::<(), loadgen::Error>(())
//! ```
//!
//! | module | what it is |
//! |---|---|
//! | `plan`, `accounts`, `share` | what to do to whom |
//! | `workload`, `zipf`, `credentials` | who logs in next, and when |
//! | `engine`, `fleet` | the event loop; what it wants of connections |
//! | `team`, `placements` | what the threads of a run share |
//! | `lookups`, `client`, `lines`, `reply` | connections to a director's sockets |
//! | `mail` | mail sessions |
//! | `delivery` | deliveries, and whether their mails arrive |
//! | `day` | both at once |
//! | `tally`, `check`, `ending`, `refusals`, `record`, `requests`, `interval`, `latency`, `outages`, `outcome` | what is noted |
//! | `process`, `process_tree`, `machine` | what the target and the generator's machine use |
//! | `report`, `ended`, `saved`, `picture`, `bar` | what is told |
//! | `error` | what can stop a run |
//! | `compare`, `merge`, `search`, `objective` | what several runs tell, and what they must hold |
//! | `stub_auth` | the auth server |
//! | `clock`, `limits`, `pin`, `rng` | the machine |
//! | `text_file` | text files of users |

use std::sync::atomic::AtomicBool;

mod accounts;
mod bar;
mod check;
mod client;
mod clock;
mod compare;
mod credentials;
mod day;
mod delivery;
mod ended;
mod ending;
mod engine;
mod error;
mod fleet;
mod interval;
mod latency;
mod limits;
mod lines;
mod lookups;
mod machine;
mod mail;
mod merge;
mod objective;
mod outages;
mod outcome;
#[cfg(feature = "pictures")]
pub mod picture;
mod pin;
mod placements;
mod plan;
mod process;
mod process_tree;
mod record;
mod refusals;
mod reply;
mod report;
mod requests;
mod rng;
#[cfg_attr(
    not(feature = "pictures"),
    expect(dead_code, reason = "only pictures look at the curves")
)]
mod saved;
mod search;
mod share;
pub mod stub_auth;
mod tally;
mod team;
mod text_file;
mod workload;
mod zipf;

pub use accounts::Accounts;
pub use bar::Bar;
pub use check::{Backend, Errors};
pub use clock::time_until;
pub use compare::{Comparison, Ratio, compare};
pub use delivery::ledger::Arrivals;
pub use ended::Ended;
pub use ending::Group;
pub use error::Error;
pub use interval::Interval;
pub use latency::Percentiles;
pub use limits::allow_all_descriptors;
pub use machine::Machine;
pub use merge::{Merged, merge};
pub use objective::FailIf;
pub use pin::pin_this_thread;
pub use plan::{
    Amount, Connections, DeliveryProtocol, Load, MAX_CONNECTIONS, MAX_IN_FLIGHT, MAX_INTERVALS,
    MAX_STORM, MAX_TARGETS, MAX_USERS, Mail, MailProtocol, MailTarget, Plan, Popularity, Retry,
    Security, Session, Target, Users,
};
pub use process::ProcessUse;
pub use report::export::named_distributions;
pub use report::table::grouped;
pub use report::{
    Bottleneck, Exec, GeneratorUse, Handshakes, Held, InService, Lap, Pauses, Point, Progress,
    Recovery, Report, SessionFigures, Tried, Units,
};
pub use saved::Saved;
pub use search::{Step, search};
pub use share::Share;
pub use stub_auth::{StubAuth, StubConfig};
pub use tally::Retries;
pub use workload::Phase;

/// Executes a plan in the calling thread, and in more if it asks for them. `progress` is called some ten times a second.
///
/// Wrong replies do not make this an error: see [`Report::passed`].
pub fn run(plan: &Plan, progress: impl FnMut(&Progress)) -> Result<Report, Error> {
    run_until(plan, &AtomicBool::new(false), progress)
}

/// Executes a plan until `stop` is true: what has been measured by then is the result, and [`Report::complete`] says
/// that it is a part.
pub fn run_until(
    plan: &Plan,
    stop: &AtomicBool,
    mut progress: impl FnMut(&Progress),
) -> Result<Report, Error> {
    plan.check()?;
    limits::raise(plan)?;
    if plan.is_mixed_day() {
        return day::run(plan, stop, &mut progress);
    }
    let outcome = engine::threads::run(plan, None, stop, &mut progress)?;
    Report::new(plan, outcome)
}
