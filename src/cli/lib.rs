//! The command line: one module per command. `homing run` is [`homing_daemon::start`].
//!
//! | module | what it is about |
//! |---|---|
//! | `check`, `audit`, `capacity` | `homing check`, and its `--security` and `--clients` |
//! | `check_coverage` | its notes on what the health checks leave out |
//! | `config` | `homing config` |
//! | `state` | `homing state` |
//! | `operator` | the commands for operators |
//! | `import`, `example`, `demo` | `homing config import`, `config example` and `demo` |
//! | `guide`, `leading` | completions and manual pages; options before the command |
//! | `invocation` | the command line, as events show it |
//! | `print`, `shell` | what commands print, and paths in printed commands |

// First, since its macros are for all others.
#[macro_use]
mod print;

mod audit;
mod capacity;
mod check;
mod check_coverage;
mod config;
mod demo;
mod example;
mod guide;
mod import;
mod invocation;
mod leading;
mod operator;
mod shell;
mod state;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::OnceLock;

use clap::error::{ContextKind, ContextValue};
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand};

use homing_daemon::sockets::{self, default_admin::DefaultAdmin};
use homing_daemon::start::{RunOptions, USAGE, refuse, run};
use homing_os::release;
use homing_settings::{self as settings, ListenAddress};

/// The commands for rare tasks, which the first page of help only names.
const MORE_COMMANDS: [&str; 11] = [
    "failover",
    "failback",
    "dump",
    "restore",
    "user-map",
    "histogram",
    "state",
    "clean",
    "completions",
    "man",
    "version",
];

/// What the first page of help has below the commands.
fn more_help() -> String {
    format!(
        "More commands: {}.\nThe verbs of `doveadm director` work too: see docs/appendix/director.md.",
        MORE_COMMANDS.join(", ")
    )
}

/// The text of `--version`.
fn version() -> &'static str {
    static NAME: OnceLock<String> = OnceLock::new();
    NAME.get_or_init(release::name)
}

#[derive(Parser)]
#[command(name = "homing", version = version(), after_help = more_help())]
#[command(
    about = "A mail proxy for IMAP, POP3, ManageSieve, submission and LMTP that keeps each user on one backend"
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
    /// Replace ${NAME} in the configuration by that environment variable, as HOMING_EXPAND_ENV=1 does.
    #[arg(long, global = true, display_order = 900)]
    expand_env: bool,
}

#[derive(Subcommand)]
enum Command {
    /// Run the proxy.
    Run(RunArgs),
    /// Check a configuration file, and report its errors.
    Check(check::CheckArgs),
    #[command(flatten)]
    Tier(operator::TierCommand),
    /// Take a tour of three proxies with built-in backends: failover, drain, upgrade.
    Demo(demo::DemoArgs),
    #[command(flatten)]
    Grouped(operator::GroupedCommand),
    /// The configuration: init, example, explain, show, import.
    #[command(subcommand)]
    Config(config::ConfigCommand),
    #[command(flatten)]
    Operator(operator::OperatorCommand),
    /// Run as the service `director` of Dovecot's master, which hands over its listeners.
    #[command(hide = true)]
    DovecotService(RunArgs),
    /// Show the state file that a proxy has saved for its next start.
    #[command(hide = true)]
    State(state::StateArgs),
    /// Print the version of this program. `proxy list` shows those of the running proxies.
    #[command(hide = true)]
    Version,
    /// Print a shell completion script.
    #[command(hide = true)]
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Write a manual page for each command.
    #[command(hide = true)]
    Man {
        /// Directory; created if missing.
        dir: PathBuf,
    },
    /// Remove sockets and FIFO that a killed Homing left behind.
    #[command(hide = true)]
    Clean(ConfigArgs),
    /// The process that keeps sockets in their places; started by `run`.
    #[command(hide = true)]
    Keeper,
    /// The process that starts the demo's proxies and cleans up after them; started by `demo`.
    #[command(hide = true)]
    SuperviseDemo,
}

/// The file that the packaged service reads.
const SERVICE_CONFIG: &str = "/etc/homing/homing.toml";

#[derive(Args, Debug)]
struct ConfigArgs {
    /// Configuration file.
    #[arg(long, short, default_value = SERVICE_CONFIG)]
    config: PathBuf,
}

#[derive(Args)]
struct RunArgs {
    #[command(flatten)]
    config: ConfigArgs,
    /// Cores that serve logins, instead of the setting.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=1024))]
    cores: Option<u16>,
    /// Take over from the proxy at the standard input, which started this one.
    #[arg(long, hide = true)]
    take_over: bool,
}

impl From<RunArgs> for RunOptions {
    fn from(args: RunArgs) -> RunOptions {
        RunOptions {
            file: args.config.config,
            cores: args.cores,
            is_upgrade: args.take_over,
        }
    }
}

fn parse() -> Result<Cli, clap::Error> {
    let mut root = Cli::command();
    let line = leading::behind_the_command(std::env::args_os().collect(), &root)?;
    let matches = root.try_get_matches_from_mut(line);
    let matches = matches.map_err(|error| suggest_groups(error, &root))?;
    invocation::remember(&root, &matches);
    Cli::from_arg_matches(&matches)
}

/// For a word that lacks its group, suggests the commands with that word: `user resume` for `resume`. clap would offer
/// `restore` and `remove`.
fn suggest_groups(mut error: clap::Error, root: &clap::Command) -> clap::Error {
    let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidSubcommand) else {
        return error;
    };
    let groups = root.get_subcommands();
    let groups = groups.filter(|group| group.find_subcommand(word).is_some());
    let commands =
        Vec::from_iter(groups.map(|group| format!("homing {} {word}", group.get_name())));
    if !commands.is_empty() {
        error.insert(
            ContextKind::SuggestedSubcommand,
            ContextValue::Strings(commands),
        );
    }
    error
}

/// Prints the help that was asked for, or what is wrong with the command line.
fn explain_usage(error: &clap::Error) -> ExitCode {
    // Nothing can be done when the message cannot be printed.
    let _ = error.print();
    // The parser stops at the first wrong word, which may stand before these.
    let has = |name: &str| {
        let mut words = std::env::args_os().skip(1);
        words.any(|word| word.to_string_lossy().split('=').next() == Some(name))
    };
    if !error.use_stderr() {
        ExitCode::SUCCESS
    } else if has("status") && has("--check") {
        operator::exit(Ok(operator::reject_check(error, has("--json"))))
    } else {
        ExitCode::from(USAGE)
    }
}

/// Runs the command that the process was started with.
pub fn main() -> ExitCode {
    let cli = match parse() {
        Ok(cli) => cli,
        Err(error) => return explain_usage(&error),
    };
    if cli.expand_env || is_switched_on("HOMING_EXPAND_ENV") {
        settings::expand_variables();
    }
    match cli.command {
        Command::Run(args) => run::run(&args.into()),
        Command::DovecotService(args) => run::dovecot_service(&args.into()),
        Command::Check(args) => check::check(&args),
        Command::Version => {
            print!("{}", Cli::command().render_version());
            ExitCode::SUCCESS
        }
        Command::Config(command) => config::run(command),
        Command::Tier(command) => operator::exit(command.run()),
        Command::Grouped(command) => operator::exit(command.run()),
        Command::State(args) => state::show(&args),
        Command::Demo(args) => demo::demo(args),
        Command::Operator(command) => operator::run(&command),
        Command::Completions { shell } => guide::completions(shell),
        Command::Man { dir } => guide::man(&dir),
        Command::Clean(args) => clean(&args.config),
        Command::Keeper => homing_daemon::keeper::run(),
        Command::SuperviseDemo => demo::supervise(),
    }
}

fn is_switched_on(variable: &str) -> bool {
    let value = std::env::var(variable).unwrap_or_default();
    matches!(value.to_ascii_lowercase().as_str(), "1" | "yes" | "true")
}

fn clean(file: &Path) -> ExitCode {
    let settings = match settings::load(file) {
        Ok(loaded) => loaded.settings,
        Err(problems) => return refuse(&problems),
    };
    if let Some(socket) = DefaultAdmin::of(&settings, file) {
        socket.remove_stale();
    }
    let login = settings.base_dir.join("login");
    for listener in &settings.listeners {
        sockets::remove_stale(listener);
        if let ListenAddress::Unix(path) | ListenAddress::Fifo(path) = &listener.place
            && let Some(directory) = path.parent()
            && directory.parent() == Some(&login)
        {
            // Dovecot's own director has a socket of that name, and does not start where a directory is. One that is
            // still used is not empty.
            let _ = std::fs::remove_dir(directory);
        }
    }
    ExitCode::SUCCESS
}
