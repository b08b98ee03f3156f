//! What the options of every command and the settings say of the proxy. The configuration is read only when
//! something of them is needed.

use std::cell::OnceCell;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Once;

use crate::print::is_for_people;
use clap::Args;
use homing_api::requests::HashUser;
use homing_mail::name::{Rules, hashed};

use super::client::Client;
use super::place::Place;
use super::search;
use crate::operator::failure::{Code, Failure};
use homing_core::user_hash::Template;
use homing_daemon::sockets::default_admin;
use homing_proxy as proxy;
use homing_settings::mail::{serves_mail, serves_only_mail};
use homing_settings::network::SystemNetwork;
use homing_settings::{self as settings, Clients, Config, ListenerKind, Problem, Sockets};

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
    /// Report what was done on standard error, also without a terminal.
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
    /// Whether a change without a result says what it has done.
    pub(crate) fn reports_changes(&self) -> bool {
        self.verbose || is_for_people()
    }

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
    settings: OnceCell<Result<Option<Config>, Vec<Problem>>>,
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

    /// Hashes names as `--username-hash` says.
    pub(crate) fn hashing(mut self, args: &'a HashArgs) -> Source<'a> {
        self.username_hash = args.username_hash.as_deref();
        self
    }

    fn file(&self) -> &Path {
        self.common
            .config
            .as_deref()
            .unwrap_or(Path::new(DEFAULT_SETTINGS))
    }

    /// Reads the file on the first call. `None`: no file was named, and there is none in the usual place.
    fn loaded(&self) -> Result<Option<&Config>, &[Problem]> {
        let loaded = self.settings.get_or_init(|| {
            let is_expected = self.common.config.is_some() || self.file().exists();
            is_expected.then(|| load(self.file())).transpose()
        });
        loaded.as_ref().map(Option::as_ref).map_err(Vec::as_slice)
    }

    /// The settings, for a command that would have to guess without them.
    fn settings(&self) -> Result<Option<&Config>, Failure> {
        self.loaded()
            .map_err(|problems| unusable(problems, "-a and --username-hash do without"))
    }

    /// The settings, for a command that can do without. Errors in the file give a warning.
    pub(crate) fn optional_settings(&self) -> Option<&Config> {
        self.loaded().map_err(warn).ok()?
    }

    /// Whether the command has read the file, and found errors in it.
    pub(crate) fn has_found_errors(&self) -> bool {
        matches!(self.settings.get(), Some(Err(_)))
    }

    /// Connects to the proxy.
    pub(crate) fn connect(&self) -> Result<Client, Failure> {
        if let Some(connected) = self.named_proxy() {
            return connected;
        }
        let place = match self.loaded() {
            Ok(Some(settings)) => of_settings(settings),
            Ok(None) => Place::Unix(PathBuf::from(DEFAULT_SOCKET)),
            Err(problems) => return self.connect_despite(problems),
        };
        Client::connect(place.clone())
            .or_else(|failure| self.connect_to_default(failure))
            .or_else(|failure| self.connect_near(&place).ok_or(failure))
    }

    /// Looks for the proxy if the socket of a valid file is missing, since a typo in a path is no error of the file.
    fn connect_near(&self, stated: &Place) -> Option<Client> {
        static WARNED: Once = Once::new();
        if !matches!(stated, Place::Unix(path) if matches!(path.try_exists(), Ok(false))) {
            return None;
        }
        let client = search::connect_to_guessed(self.file(), &[])?;
        WARNED.call_once(|| {
            let found = client.place();
            eprintln!("homing: warning: the configuration file names the admin socket {stated}, but its proxy listens on {found}");
        });
        Some(client)
    }

    /// Connects although the file has errors. A proxy that runs from another file gets no command.
    fn connect_despite(&self, problems: &[Problem]) -> Result<Client, Failure> {
        let default =
            default_admin::path().filter(|socket| default_admin::belongs_to(socket, self.file()));
        let written = settings::admin_address(self.file()).map(|address| of_address(&address));
        let mut remedy = "-a names the admin socket without it".to_owned();
        let stated = Vec::from_iter(default.map(Place::Unix).into_iter().chain(written));
        let client = stated.iter().find_map(|place| {
            search::connect_to_stated(place.clone(), self.file())
                .map_err(|failure| remedy = failure.text)
                .ok()
        });
        client
            .or_else(|| search::connect_to_guessed(self.file(), &stated))
            .inspect(|_| warn(problems))
            .ok_or_else(|| unusable(problems, &remedy))
    }

    /// Tries the default admin socket, unless it is that of another Homing than the one that is meant. `failure`: why the
    /// first place has failed.
    fn connect_to_default(&self, mut failure: Failure) -> Result<Client, Failure> {
        let settings = self.settings()?;
        let is_admin = |listener: &settings::Listener| listener.kind == ListenerKind::Admin;
        let has_listener = settings.is_some_and(|it| it.listeners.iter().any(is_admin));
        if let Some(socket) = default_admin::path() {
            let is_meant = default_admin::belongs_to(&socket, self.file());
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
        if self.username_hash.is_some() {
            self.template()?;
        }
        let mut client = self.connect()?;
        let hash = self.hash(&mut client, user)?;
        Ok((client, hash))
    }

    /// The hash of a user by name. A Homing says it itself, since the file may differ from the configuration in force.
    pub(crate) fn hash(&self, client: &mut Client, name: &str) -> Result<u32, Failure> {
        if self.username_hash.is_none()
            && let Some(hash) = hash_in_force(client, name)?
        {
            return Ok(hash);
        }
        let template = self.template()?;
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

/// `None`: the daemon cannot tell.
fn hash_in_force(client: &mut Client, name: &str) -> Result<Option<u32>, Failure> {
    if !client.features()?.is_homing {
        return Ok(None);
    }
    let reply = client.call(HashUser {
        user: name.to_owned(),
    })?;
    Ok(reply.ok().map(|hashed| hashed.hash))
}

/// Prints the first error of the file, once for all connections of a command.
fn warn(problems: &[Problem]) {
    static WARNED: Once = Once::new();
    if let Some(first) = problems.first() {
        WARNED.call_once(|| {
            eprintln!("homing: warning: the configuration file cannot be used. `homing check` lists all errors:\n{first}");
        });
    }
}

fn unusable(problems: &[Problem], remedy: &str) -> Failure {
    let listed = settings::describe_problems(problems).join("\n");
    Failure::new(
        Code::Settings,
        format!("the configuration file cannot be used ({remedy}):\n{listed}"),
    )
}

/// Commands need no list of hosts, so they also work while DNS is down.
pub(crate) fn load(file: &Path) -> Result<Config, Vec<Problem>> {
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
    Err(problems)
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
    match admin.next() {
        Some(listener) => of_address(&listener.place),
        None => Place::Unix(settings.base_dir.join("director-admin")),
    }
}

pub(super) fn of_address(address: &settings::ListenAddress) -> Place {
    match address {
        settings::ListenAddress::Unix(path) | settings::ListenAddress::Fifo(path) => {
            Place::Unix(path.clone())
        }
        settings::ListenAddress::Tcp(address) => {
            let address = reachable(*address);
            Place::Tcp {
                name: address.to_string(),
                addresses: vec![address],
            }
        }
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
