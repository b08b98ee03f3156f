//! What the options of every command and the settings say of the proxy. The configuration is read only when
//! something of them is needed.

use std::cell::OnceCell;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use clap::Args;
use homing_mail::name::{Rules, hashed};

use super::client::Client;
use super::legacy;
use super::place::Place;
use crate::operator::failure::{Code, Failure};
use homing_core::user_hash::Template;
use homing_daemon::sockets::default_admin;
use homing_proxy as proxy;
use homing_settings::mail::{serves_mail, serves_only_mail};
use homing_settings::network::SystemNetwork;
use homing_settings::{self as settings, Clients, Config, ListenerKind, Sockets};
use homing_wire::admin::User;

/// Dovecot's default path of the admin socket.
const DEFAULT_SOCKET: &str = "/run/dovecot/director-admin";
/// The configuration file that is read when there is one.
const DEFAULT_SETTINGS: &str = "/etc/homing/homing.toml";

/// What every admin command takes.
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct AdminOptions {
    /// The proxy's admin socket: a path with a /, or host:port, or [IPv6]:port. Without it, that of
    /// the configuration file; without that, /run/dovecot/director-admin, then /run/homing/admin.
    #[arg(short = 'a', long, value_name = "SOCKET")]
    pub(crate) socket_path: Option<String>,
    /// Configuration file of the proxy [default: /etc/homing/homing.toml, if there is one].
    #[arg(short, long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// Report what was done, on standard error.
    #[arg(short, long)]
    pub(crate) verbose: bool,
    /// Print JSON, for programs (docs/reference/commands.md).
    #[arg(long)]
    pub(crate) json: bool,
    /// Show all columns on a terminal, also where lines wrap. Pipes and files always get all columns.
    #[arg(long)]
    pub(crate) wide: bool,
}

impl AdminOptions {
    /// What only says where the proxy is.
    pub(crate) fn at(socket_path: Option<String>, config: Option<PathBuf>) -> AdminOptions {
        AdminOptions {
            socket_path,
            config,
            ..AdminOptions::default()
        }
    }
}

/// What a command takes that hashes user names.
#[derive(Args, Clone, Debug)]
pub(crate) struct HashArgs {
    /// How user names are hashed [default: director_username_hash of the configuration file, or %Lu]. It
    /// must be the proxy's.
    #[arg(long, value_name = "TEMPLATE")]
    username_hash: Option<String>,
}

/// The settings of the proxy, as far as somebody asks.
pub(crate) struct Source<'a> {
    pub(crate) common: &'a AdminOptions,
    /// `--username-hash`, which wins over the settings and the proxy.
    username_hash: Option<&'a str>,
    settings: OnceCell<Option<Config>>,
}

impl<'a> Source<'a> {
    /// Reads nothing yet.
    pub(crate) fn new(common: &'a AdminOptions) -> Source<'a> {
        Source {
            common,
            username_hash: None,
            settings: OnceCell::new(),
        }
    }

    /// Hashes names as the options of an older spelling say.
    pub(crate) fn hashing(mut self, args: &'a HashArgs) -> Source<'a> {
        self.username_hash = args.username_hash.as_deref();
        self
    }

    /// The settings; `None`: no file was named, and there is none in the usual place.
    pub(crate) fn settings(&self) -> Result<Option<&Config>, Failure> {
        if self.settings.get().is_none() {
            let read = match &self.common.config {
                Some(file) => Some(load(file)?),
                None => {
                    let file = Path::new(DEFAULT_SETTINGS);
                    file.exists().then(|| load(file)).transpose()?
                }
            };
            // Nobody else can have put something there.
            let _ = self.settings.set(read);
        }
        Ok(self.settings.get().and_then(Option::as_ref))
    }

    /// Where the proxy is looked for first.
    fn place(&self) -> Result<Place, Failure> {
        if let Some(text) = &self.common.socket_path {
            return Place::parse(text);
        }
        Ok(match self.settings()? {
            Some(settings) => of_settings(settings),
            None => Place::Unix(PathBuf::from(DEFAULT_SOCKET)),
        })
    }

    /// Connects to the proxy.
    pub(crate) fn connect(&self) -> Result<Client, Failure> {
        match Client::connect(self.place()?) {
            Err(failure) if self.common.socket_path.is_none() => self.connect_to_default(failure),
            connected => connected,
        }
    }

    /// Tries the default admin socket, unless it is that of another Homing than the one that is meant. `failure`: why the
    /// first place has failed.
    fn connect_to_default(&self, mut failure: Failure) -> Result<Client, Failure> {
        let settings = self.settings()?;
        let is_admin = |listener: &settings::Listener| listener.kind == ListenerKind::Admin;
        let has_listener = settings.is_some_and(|it| it.listeners.iter().any(is_admin));
        if let Some(socket) = default_admin::path() {
            let file = self
                .common
                .config
                .as_deref()
                .unwrap_or(Path::new(DEFAULT_SETTINGS));
            let is_meant = default_admin::belongs_to(&socket, file);
            let is_there = socket.exists();
            let connect = || Client::connect(Place::Unix(socket.clone()));
            if has_listener {
                // The listener may be new in the file, and need a restart.
                let client = is_meant.then(connect).and_then(Result::ok);
                return client.ok_or(failure);
            }
            if is_there && (is_meant || settings.is_none()) {
                return connect();
            }
            let shown = socket.display();
            match (settings.is_some_and(default_admin::is_wanted), is_there) {
                (true, true) => {
                    failure.text = format!(
                        "{shown} belongs to a Homing with another configuration file: name that file with -c"
                    );
                }
                (true, false) => {
                    return Err(Failure::temporary(format!(
                        "cannot connect to {shown}: there is no such socket; does Homing run? If so, its log says why \
                         it has no admin socket"
                    )));
                }
                (false, false) => failure
                    .text
                    .push_str(&format!(". There is no {shown} either")),
                (false, true) => {}
            }
        }
        if let Some(settings) = settings.filter(|_| !has_listener) {
            let lines = admin_listener(settings);
            failure.text.push_str(&format!(
                ". The configuration file has no [[listener]] of type \"admin\". Add these lines, and start Homing \
                 again:\n\n{lines}"
            ));
        }
        Err(failure)
    }

    /// Connects to the proxy that `-a` names. `None`: it names none.
    pub(crate) fn named_proxy(&self) -> Option<Result<Client, Failure>> {
        let place = Place::parse(self.common.socket_path.as_ref()?);
        Some(place.and_then(Client::connect))
    }

    /// Connects to the proxy, and finds the hash of a user. A wrong template fails before the connection is made.
    pub(crate) fn connect_for(&self, user: &str) -> Result<(Client, u32), Failure> {
        self.template()?;
        let mut client = self.connect()?;
        let hash = self.hash(&mut client, user)?;
        Ok((client, hash))
    }

    /// The hash of a user by name. A Homing says it itself: it knows which names are one mailbox.
    pub(crate) fn hash(&self, client: &mut Client, name: &str) -> Result<u32, Failure> {
        let template = self.template()?;
        // It would take digits for a hash.
        if self.username_hash.is_none() && name.parse::<u32>().is_err() {
            let facts = legacy::facts(client, User::Name(name.into()))?;
            let mut facts = facts.iter().filter(|fact| fact.0 == "hash");
            if let Some(hash) = facts.next().and_then(|fact| fact.1.parse().ok()) {
                return Ok(hash);
            }
        }
        let rules = self.rules()?;
        let name = hashed(rules.as_ref(), name.as_bytes());
        Ok(template.hash(&name, &mut Vec::new()).0)
    }

    /// Which names are one mailbox. `None`: no mail clients are served by these settings, or names are hashed as an option
    /// says.
    pub(crate) fn rules(&self) -> Result<Option<Rules>, Failure> {
        if self.username_hash.is_some() {
            return Ok(None);
        }
        let settings = self.settings()?.filter(|settings| serves_mail(settings));
        let rules = settings.map(proxy::config::names).transpose();
        rules.map_err(|error| Failure::new(Code::Settings, error))
    }

    /// How user names are hashed.
    pub(crate) fn template(&self) -> Result<Template, Failure> {
        let (text, from) = match self.username_hash {
            Some(text) => (text.to_owned(), "--username-hash"),
            None => match self.settings()? {
                Some(settings) => (
                    settings.director_username_hash.clone(),
                    "director_username_hash",
                ),
                None => (Config::default().director_username_hash, "the default"),
            },
        };
        let environment = |name: &str| {
            use std::os::unix::ffi::OsStringExt;
            std::env::var_os(name).map(OsStringExt::into_vec)
        };
        Template::parse(&text, &environment)
            .map_err(|error| Failure::usage(format!("{from}: {error}")))
    }

    /// Auth's master socket, which lists users.
    pub(crate) fn auth_userdb(&self) -> Result<PathBuf, Failure> {
        let settings = self.settings()?;
        Ok(settings.map_or_else(
            || Config::default().auth_userdb_path,
            |settings| settings.auth_userdb_path.clone(),
        ))
    }
}

/// Commands need no list of hosts, so they also work while DNS is down.
fn load(file: &Path) -> Result<Config, Failure> {
    let problems = match settings::attempt(file, &SystemNetwork, &Sockets::FromSettings) {
        Ok(attempt) => return Ok(attempt.loaded.settings),
        Err(problems) => problems,
    };
    if problems
        .iter()
        .all(|problem| RING.contains(&problem.key.as_str()))
        && let Some(settings) = without_ring(file)
    {
        return Ok(settings);
    }
    let listed: Vec<_> = problems.iter().map(ToString::to_string).collect();
    Err(Failure {
        code: Code::Settings,
        text: format!(
            "the configuration file cannot be used (-a and --username-hash do without):\n{}",
            listed.join("\n")
        ),
    })
}

/// The setting that only a proxy itself can judge, by both its names.
const RING: [&str; 2] = [
    settings::key::director_servers.preferred_name,
    settings::key::director_servers.name,
];

/// The settings but for the list of proxies. That must name the machine that it is read on, by a ring
/// listener; but Dovecot's master may have that listener, and operators may be on another machine.
fn without_ring(file: &Path) -> Option<Config> {
    let text = settings::read(file).ok()?;
    let mut table: toml::Table = text.parse().ok()?;
    RING.iter().find_map(|name| table.remove(*name))?;
    // These may take their address from the list.
    if let Some(toml::Value::Array(listeners)) = table.get_mut("listener") {
        let kind = |it: &toml::Value| ListenerKind::of(it.get("type")?.as_str()?);
        listeners.retain(|it| kind(it).is_none_or(|kind| kind.clients() != Clients::Directors));
    }
    let text = toml::to_string(&table).ok()?;
    let loaded = settings::parse(file, &text, &SystemNetwork, &Sockets::FromSettings);
    Some(loaded.ok()?.settings)
}

/// What the settings lack so that operators' commands find the proxy.
fn admin_listener(settings: &Config) -> String {
    let path = match serves_only_mail(settings) {
        true => PathBuf::from("/run/homing-admin"),
        false => settings.base_dir.join("director-admin"),
    };
    format!("[[listener]]\ntype = \"admin\"\npath = {path:?}\nmode = \"0600\"")
}

/// The first admin listener, or Dovecot's own place below `base_dir`.
fn of_settings(settings: &Config) -> Place {
    let mut admin = settings
        .listeners
        .iter()
        .filter(|listener| listener.kind == ListenerKind::Admin);
    match admin.next().map(|listener| &listener.place) {
        Some(settings::ListenAddress::Unix(path) | settings::ListenAddress::Fifo(path)) => {
            Place::Unix(path.clone())
        }
        Some(settings::ListenAddress::Tcp(address)) => {
            let address = reachable(*address);
            Place::Tcp {
                name: address.to_string(),
                addresses: vec![address],
            }
        }
        None => Place::Unix(settings.base_dir.join("director-admin")),
    }
}

/// A proxy that listens on all addresses is reached by loopback.
pub(crate) fn reachable(address: SocketAddr) -> SocketAddr {
    let ip = match address.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => IpAddr::V4(Ipv4Addr::LOCALHOST),
        IpAddr::V6(ip) if ip.is_unspecified() => IpAddr::V6(Ipv6Addr::LOCALHOST),
        ip => ip,
    };
    SocketAddr::new(ip, address.port())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_settings_name_the_socket() {
        let mut settings = Config {
            base_dir: PathBuf::from("/srv/mail"),
            ..Default::default()
        };
        let unix = |path: &str| Place::Unix(PathBuf::from(path));
        assert_eq!(of_settings(&settings), unix("/srv/mail/director-admin"));
        let everywhere = settings::ListenAddress::Tcp("0.0.0.0:9091".parse().expect("an address"));
        let listener = settings::Listener::new(ListenerKind::Admin, everywhere, 0);
        settings.listeners = vec![listener];
        assert_eq!(of_settings(&settings).to_string(), "127.0.0.1:9091");
        settings.listeners[0].place = settings::ListenAddress::Unix(PathBuf::from("/run/a"));
        assert_eq!(of_settings(&settings), unix("/run/a"));
    }
}
