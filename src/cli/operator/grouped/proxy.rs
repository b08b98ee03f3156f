//! `homing proxy`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::pace::PaceArgs;
use crate::operator::Done;
use crate::operator::connection::source::AdminOptions;
use crate::operator::failure::Outcome;
use crate::operator::options::args::ProxyArgs;
use crate::operator::proxy::maintenance::{self, ProxyDrain};
use crate::operator::proxy::requests;
use crate::operator::ring::{certificates, members};
use crate::operator::tier::{TierOptions, proxies};
use homing_cluster::ring_tls::Subject;

#[derive(Subcommand, Debug)]
pub(crate) enum ProxyCommand {
    /// Show the proxies, with their state and traffic.
    List(TierOptions),
    /// Make this proxy accept no more clients, and end its sessions gracefully. It stays in the ring.
    Drain(ProxyDrainArgs),
    /// Make this proxy accept clients again.
    Resume(AdminOptions),
    /// Exit with 0 if the other proxies keep their majority without this one, and have room for its clients.
    CanStop(CanStopArgs),
    /// Add a proxy to the ring.
    Add(ProxyArgs),
    /// Remove a proxy from the ring. Drain or stop it first.
    Remove(ProxyRemoveArgs),
    /// Show the certificates of all proxies; or, with DIR, create or renew those of the ring.
    Certificates(ProxyCertificatesArgs),
}

#[derive(Args, Debug)]
pub(crate) struct ProxyDrainArgs {
    #[command(flatten)]
    common: AdminOptions,
    #[command(flatten)]
    pace: PaceArgs,
    /// Drain it although `proxy can-stop` objects.
    #[arg(long)]
    force: bool,
    /// Return only when the last client has gone.
    #[arg(long)]
    wait: bool,
}

#[derive(Args, Debug)]
pub(crate) struct ProxyRemoveArgs {
    #[command(flatten)]
    proxy: ProxyArgs,
    /// Remove it without a majority or a check. You assert that it is switched off, or reaches no backend.
    #[arg(long)]
    force: bool,
}

#[derive(Args, Debug)]
pub(crate) struct CanStopArgs {
    #[command(flatten)]
    common: AdminOptions,
    /// Another proxy, as `proxy list` names it [default: this one].
    proxy: Option<String>,
}

#[derive(Args, Debug)]
pub(crate) struct ProxyCertificatesArgs {
    #[command(flatten)]
    options: TierOptions,
    /// How long new certificates last.
    #[arg(long, value_name = "DAYS", default_value_t = 365, requires = "dir", value_parser = clap::value_parser!(u32).range(1..=3650))]
    days: u32,
    /// Directory of the ring's CA and certificates; created if missing. Keep it: renewals need it.
    dir: Option<PathBuf>,
    /// Proxies that get a new certificate, by address or as name:HOST [default: those of DIR whose certificates end within 30 days].
    addresses: Vec<Subject>,
}

impl ProxyCommand {
    pub(super) fn run(self) -> Done {
        match self {
            ProxyCommand::List(options) => proxies::list(&options),
            ProxyCommand::Drain(args) => {
                let drain = ProxyDrain {
                    seconds: args.pace.within().map_or(0, u32::from),
                    is_forced: args.force,
                    is_dry_run: args.pace.dry_run,
                    waits: args.wait,
                };
                maintenance::drain(&args.common, &drain)
            }
            ProxyCommand::Resume(common) => requests::join(&common).map(|()| Outcome::default()),
            ProxyCommand::CanStop(args) => {
                maintenance::can_stop(&args.common, args.proxy.as_deref())
            }
            ProxyCommand::Add(args) => members::change(&args, true),
            ProxyCommand::Remove(args) if args.force => members::remove_by_force(&args.proxy),
            ProxyCommand::Remove(args) => members::remove_if_idle(&args.proxy),
            ProxyCommand::Certificates(args) => match args.dir {
                Some(dir) => certificates::run(&dir, &args.addresses, args.days),
                None => proxies::certificates(&args.options),
            },
        }
    }
}
