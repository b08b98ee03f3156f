//! The command lines. Arguments as `doveadm director` has them, and options.

use std::num::NonZeroU32;
use std::path::PathBuf;

use clap::{ArgAction, Args, Subcommand, ValueEnum};

use super::values;
use crate::operator::connection::source::{AdminOptions, HashArgs};
use crate::operator::failure::Failure;
use crate::operator::proxy::requests::RequestCommand;

/// Largest weight that can be said; the next number means "not given" in the protocol
/// (docs/protocol/admin.md, commands). The proxy has its own limit, 1000.
pub(crate) const MAX_SAID: i64 = 0xffff_fffe;

/// The verbs of `doveadm director`, and the commands for special tasks. The first page of help lists only `ban`.
#[derive(Subcommand, Debug)]
pub(crate) enum OperatorCommand {
    /// Show which users are on which backend.
    #[command(disable_help_flag = true)]
    #[command(hide = true)]
    Map(MapArgs),
    /// Add a backend, or change the weight of one.
    #[command(hide = true)]
    Add(AddArgs),
    /// Change the weight of a backend. With 0 it gets no new users.
    #[command(hide = true)]
    Update(UpdateArgs),
    /// Put a backend back into service. Its health checks change nothing until `backend health release`.
    #[command(hide = true)]
    Up(BackendArgs),
    /// Take a backend out of service for new users. Its users stay until they are flushed or expire.
    #[command(hide = true)]
    Down(BackendArgs),
    /// Remove a backend. Its users are forgotten at once, their sessions at Dovecot's proxies go on.
    #[command(hide = true)]
    Remove(BackendArgs),
    /// Move one user to a backend.
    #[command(hide = true)]
    Move(MoveArgs),
    /// End a user's sessions.
    #[command(hide = true)]
    Kick(KickArgs),
    /// Move the users of a backend to where the hash ring places them.
    #[command(hide = true)]
    Flush(FlushArgs),
    /// Drain a backend by a time of day, as `backend drain --now --by` does.
    #[command(hide = true)]
    Drain(DrainArgs),
    #[command(flatten)]
    Request(RequestCommand),
    /// Show the user map in force at this proxy; read its file again, or confirm a large change.
    #[command(hide = true)]
    UserMap(crate::operator::users::user_map::UserMapArgs),
    /// Print all backends in a form that `restore` reads.
    #[command(hide = true)]
    Dump(AdminOptions),
    /// Restore the backends from the output of `dump`.
    #[command(hide = true)]
    Restore(RestoreArgs),
    /// The proxies of the ring.
    #[command(subcommand)]
    #[command(hide = true)]
    Ring(RingCommand),
    /// Explain a user's backend, and show the user's failed logins.
    #[command(hide = true)]
    Why(WhyArgs),
    /// Show how long logins, deliveries and lookups took, and how long lookups waited for what.
    #[command(hide = true)]
    Histogram(HistogramArgs),
}

#[derive(Args, Debug)]
pub(crate) struct StatusArgs {
    #[command(flatten)]
    pub(crate) common: AdminOptions,
    /// A user's login name, or a user hash if no such name is known; or the address of a backend.
    user: Option<String>,
    /// Only this tag, as with -t.
    #[arg(conflicts_with = "tag_option", value_name = "TAG")]
    tag: Option<String>,
    /// Look the user up under this tag only; "" is no tag [default: all tags].
    #[arg(short = 't', long = "tag", value_name = "TAG", requires = "user")]
    tag_option: Option<String>,
    /// Order of the backends, the largest numbers first [default: problems first on a terminal, elsewhere the
    /// proxy's].
    #[arg(long, value_name = "BY")]
    pub(crate) sort: Option<SortBy>,
    /// Show which layers of the sandbox are in force, in place of the backends.
    #[arg(long, conflicts_with_all = ["user", "sort"])]
    pub(crate) sandbox: bool,
    /// Print only the verdict on the tier, and exit as a Nagios plugin: 0 yes, 1 at risk, 2 partly or no, 3 unknown.
    #[arg(long, conflicts_with_all = ["user", "sort", "sandbox"])]
    pub(crate) check: bool,
}

/// What `status --sort` goes by.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SortBy {
    Problems,
    Users,
    Balance,
    Weight,
    Tag,
    Address,
}

impl StatusArgs {
    /// The user and its tag, if a user was named.
    pub(crate) fn user(&self) -> Result<Option<(&str, Option<&str>)>, Failure> {
        let tag = self.tag_option.as_deref().or(self.tag.as_deref());
        match self.user.as_deref() {
            Some("") => Err(Failure::usage("the user's name is empty")),
            user => Ok(user.map(|user| (user, tag))),
        }
    }
}

#[derive(Args, Debug)]
pub(crate) struct MapArgs {
    #[command(flatten)]
    pub(crate) common: AdminOptions,
    #[command(flatten)]
    pub(crate) hash: HashArgs,
    /// User names, one on each line; - is standard input [default: those that auth lists].
    #[arg(short = 'f', long, value_name = "FILE")]
    pub(crate) users_file: Option<PathBuf>,
    /// Print the names with this user hash.
    #[arg(short = 'h', long, value_name = "HASH", conflicts_with_all = ["user_map", "host"])]
    pub(crate) hash_map: Option<u32>,
    /// Print the hash of this user. A proxy is asked only if -a names one.
    #[arg(short = 'u', long, value_name = "USER", conflicts_with = "host")]
    pub(crate) user_map: Option<String>,
    /// Take names from the sessions of all proxies of the ring, not only from those of this one.
    #[arg(long, conflicts_with_all = ["user_map", "users_file"])]
    pub(crate) ring: bool,
    /// Only users on this backend.
    pub(crate) host: Option<String>,
    /// Print help; -h is --hash-map, as in doveadm.
    #[arg(long, action = ArgAction::Help)]
    help: Option<bool>,
}

#[derive(Args, Debug)]
pub(crate) struct AddArgs {
    #[command(flatten)]
    pub(crate) common: AdminOptions,
    /// Tag of a new backend; a known one keeps its own.
    #[arg(short, long)]
    pub(crate) tag: Option<String>,
    /// Address, range, name:HOST, or a host name, which stands for its named backend or for all of its addresses.
    /// HOST@TAG also gives the tag.
    pub(crate) host: String,
    /// The backend's weight [default: 100 for a new one, unchanged for a known one].
    #[arg(value_name = "WEIGHT", value_parser = clap::value_parser!(u32).range(0..=MAX_SAID))]
    pub(crate) weight: Option<u32>,
}

impl AddArgs {
    /// The host, and its tag by either notation.
    pub(crate) fn host_and_tag(&self) -> Result<(&str, Option<&str>), Failure> {
        match (self.host.split_once('@'), self.tag.as_deref()) {
            (None, tag) => Ok((&self.host, tag)),
            (Some((_, "")), _) => Err(Failure::usage(format!("{}: the tag is missing", self.host))),
            (Some((_, tag)), _) if tag.contains('@') => Err(Failure::usage(format!(
                "{}: give one tag, behind the whole range",
                self.host
            ))),
            (Some((_, tag)), Some(other)) if tag != other => Err(Failure::usage(format!(
                "{} and --tag {other} name two tags: give one",
                self.host
            ))),
            (Some((host, tag)), _) => Ok((host, Some(tag))),
        }
    }
}

#[derive(Args, Debug)]
pub(crate) struct UpdateArgs {
    #[command(flatten)]
    pub(crate) common: AdminOptions,
    /// Address, name:HOST, or a host name, which stands for its named backend or for all of its addresses.
    pub(crate) host: String,
    /// The new weight.
    #[arg(value_name = "WEIGHT", value_parser = clap::value_parser!(u32).range(0..=MAX_SAID))]
    pub(crate) weight: u32,
}

#[derive(Args, Debug)]
pub(crate) struct BackendArgs {
    #[command(flatten)]
    pub(crate) common: AdminOptions,
    /// Address, name:HOST, or a host name, which stands for its named backend or for all of its addresses.
    pub(crate) host: String,
}

#[derive(Args, Debug)]
pub(crate) struct MoveArgs {
    #[command(flatten)]
    pub(crate) common: AdminOptions,
    #[command(flatten)]
    pub(crate) hash: HashArgs,
    /// Login name.
    pub(crate) user: String,
    /// The backend; of a name with several addresses the first.
    pub(crate) host: String,
}

#[derive(Args, Debug)]
pub(crate) struct KickArgs {
    #[command(flatten)]
    pub(crate) common: AdminOptions,
    /// USER is the value of this passdb field, not the login name.
    #[arg(short = 'f', long, value_name = "FIELD")]
    pub(crate) passdb_field: Option<String>,
    /// Login name, exactly as the login processes know it.
    pub(crate) user: String,
}

#[derive(Args, Debug)]
pub(crate) struct FlushArgs {
    #[command(flatten)]
    pub(crate) common: AdminOptions,
    /// Only forget the users: no kicks, no flush script. Their old sessions at Dovecot's proxies go on beside new ones on
    /// other backends.
    #[arg(short = 'F', long)]
    pub(crate) force_flush: bool,
    /// Maximum number of concurrent moves [default: director_max_parallel_moves].
    #[arg(long, value_name = "N", conflicts_with = "force_flush", value_parser = values::parallel)]
    pub(crate) max_parallel: Option<NonZeroU32>,
    /// Address, name:HOST, host name, or all.
    pub(crate) host: String,
}

#[derive(Args, Debug)]
pub(crate) struct DrainArgs {
    #[command(flatten)]
    pub(crate) backend: BackendArgs,
    /// Choose the rate so that nobody is left at this local time, such as 12:00; today, or tomorrow if that has passed.
    #[arg(long, value_name = "HH:MM", value_parser = values::seconds_until)]
    pub(crate) by: NonZeroU32,
    /// Wait until no user is left. The drain goes on if this is interrupted.
    #[arg(long)]
    pub(crate) wait: bool,
}

#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct HealthArgs {
    #[command(subcommand)]
    pub(crate) command: Option<HealthCommand>,
    #[command(flatten)]
    pub(crate) common: AdminOptions,
    /// Only these backends: an address, name:HOST, a host name, or a range such as 10.2.0.1-10.2.0.20.
    pub(crate) host: Option<String>,
    /// The host behind a mistyped subcommand. Without this clap would call that host a subcommand.
    #[arg(hide = true, value_name = "HOST", value_parser = after_unknown_subcommand)]
    _second_word: Option<String>,
    /// Wait until the backends pass all their checks at this proxy.
    #[arg(long)]
    pub(crate) wait: bool,
    /// How long to wait, such as "5 min" or 300. The command then fails.
    #[arg(long, value_name = "TIME", default_value = "10 min", requires = "wait", value_parser = values::seconds)]
    pub(crate) timeout: NonZeroU32,
}

fn after_unknown_subcommand(_: &str) -> Result<String, &'static str> {
    Err("name one host or range, or put hold, release or overrule before it")
}

#[derive(Subcommand, Debug)]
pub(crate) enum HealthCommand {
    /// Keep a backend as it is, up or down, whatever its health. `backend disable` and `backend enable --hold` do so as
    /// well.
    Hold(BackendArgs),
    /// Return a backend to its health checks. One that is down comes back when they pass.
    Release(BackendArgs),
    /// Move the users of a failed backend although its fence command has not succeeded. Stop the backend first.
    Overrule(BackendArgs),
}

#[derive(Args, Debug)]
pub(crate) struct RestoreArgs {
    #[command(flatten)]
    pub(crate) common: AdminOptions,
    /// What `homing dump` printed; - is standard input.
    #[arg(default_value = "-")]
    pub(crate) file: PathBuf,
    /// Only show what would be done.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Remove the backends that the dump does not have.
    #[arg(long)]
    pub(crate) remove_others: bool,
}

#[derive(Subcommand, Debug)]
pub(crate) enum RingCommand {
    /// Show the proxies and the connections to them.
    Status(AdminOptions),
    /// Add a proxy to the ring.
    Add(ProxyArgs),
    /// Remove a proxy from the ring.
    Remove(ProxyArgs),
}

#[derive(Args, Debug)]
pub(crate) struct ProxyArgs {
    #[command(flatten)]
    pub(crate) common: AdminOptions,
    /// The proxy's address, or name:HOST[:PORT] in a ring of named proxies, or the proxy as `proxy list` shows it.
    pub(crate) ip: String,
    /// The proxy's ring port [default: to add, the same as that of the proxy that is asked; to remove, the first that
    /// there is].
    #[arg(value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) port: Option<u16>,
}

#[derive(Args, Debug)]
pub(crate) struct WhyArgs {
    #[command(flatten)]
    pub(crate) common: AdminOptions,
    #[command(flatten)]
    pub(crate) hash: HashArgs,
    /// Login name [default: show the last logins that have failed, of all users].
    pub(crate) user: Option<String>,
    /// Only this tag; "" is no tag [default: all tags].
    #[arg(short, long, requires = "user")]
    pub(crate) tag: Option<String>,
    /// Show the failed logins of all proxies of the ring, and the user's sessions at all proxies.
    #[arg(long)]
    pub(crate) ring: bool,
    /// List the accounts under a brute force attack, at any proxy of the ring.
    #[arg(long, conflicts_with_all = ["user", "ring"])]
    pub(crate) attacks: bool,
}

#[derive(Args, Debug)]
pub(crate) struct HistogramArgs {
    #[command(flatten)]
    pub(crate) common: AdminOptions,
    /// Only these: imap, pop3, login, userdb, "weak user" and so on; protocols, queues, sockets or delays are all of a kind.
    #[arg(value_name = "NAME")]
    pub(crate) names: Vec<String>,
    /// Only those of this serving core, from 0 on.
    #[arg(long, value_name = "CORE")]
    pub(crate) core: Option<u32>,
    /// Each serving core by itself.
    #[arg(long, conflicts_with_all = ["core", "hgrm"])]
    pub(crate) by_core: bool,
    /// Only those that come within this many seconds [default: all since the proxy started].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=86_400))]
    pub(crate) seconds: Option<u32>,
    /// Print one percentile distribution for HdrHistogram's plotter, in microseconds: of what NAME says
    /// together [default: sockets]. Without any lookups the default is protocols.
    #[arg(long, conflicts_with = "json")]
    pub(crate) hgrm: bool,
}
