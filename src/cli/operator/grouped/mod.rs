//! The commands on the first page of help.
//!
//! | module | what |
//! |---|---|
//! | `backend`, `user`, `proxy` | the commands of that group |
//! | `pace` | the options of commands that end sessions |

mod backend;
mod pace;
mod proxy;
mod user;

use clap::Subcommand;

use super::Done;
use super::backends::status;
use super::connection::source::AdminOptions;
use super::options::args::StatusArgs;
use super::proxy::{process, sandbox};
use super::tier::events::{self, EventsArgs};
use super::tier::top::{self, TopArgs};
use super::tier::verdict;
use super::users::placement;

/// The commands that need no group.
#[derive(Subcommand, Debug)]
pub(crate) enum TierCommand {
    /// Make this proxy read its configuration again, and show what has changed.
    Reload(AdminOptions),
    /// Let the installed program take over from this proxy's process. Sessions go on.
    Upgrade(AdminOptions),
    /// Show whether everybody can log in, and the backends.
    Status(StatusArgs),
    /// Show the traffic of the tier live, with the heaviest users and clients. q ends it.
    Top(TopArgs),
    /// Show what has happened in the tier, and who has given which command.
    Events(EventsArgs),
}

impl TierCommand {
    pub(crate) fn run(&self) -> Done {
        match self {
            TierCommand::Reload(common) => process::reload(common),
            TierCommand::Upgrade(common) => process::upgrade(common),
            TierCommand::Status(args) if args.check => Ok(verdict::check(&args.common)),
            TierCommand::Status(args) if args.sandbox => sandbox::status(&args.common),
            TierCommand::Status(args) => match args.user()? {
                None => status::run(args, None),
                Some((user, tag)) => placement::status(args, user, tag),
            },
            TierCommand::Top(args) => top::run(args),
            TierCommand::Events(args) => events::run(args),
        }
    }
}

/// The commands that are grouped by their object.
#[derive(Subcommand, Debug)]
pub(crate) enum GroupedCommand {
    /// Backends: list, show, trust, add, remove, weight, drain, disable, enable, rebalance, health.
    #[command(subcommand)]
    Backend(backend::BackendCommand),
    /// Users: show, sessions, failures, trace, kick, move, suspend, resume, migrate.
    #[command(subcommand)]
    User(user::UserCommand),
    /// Proxies: list, drain, resume, can-stop, add, remove, certificates.
    #[command(subcommand)]
    Proxy(proxy::ProxyCommand),
}

impl GroupedCommand {
    pub(crate) fn run(self) -> Done {
        match self {
            GroupedCommand::Backend(command) => command.run(),
            GroupedCommand::User(command) => command.run(),
            GroupedCommand::Proxy(command) => command.run(),
        }
    }
}
