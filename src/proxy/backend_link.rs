//! How backends are reached, and by which certificates they are known.

use std::fs;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use rustls::{ClientConfig, RootCertStore};
use socket2::{SockRef, TcpKeepalive};

use crate::certificate_files::{Mark, mark};
use crate::upstream::{ProxyHeader, UpstreamTls};
use homing_net::trust::{certificates, trusting, verifying};
use homing_settings::Config;
use homing_settings::mail::Authorities;

/// Most files of a directory that are read. Debian's has some three hundred.
const MAX_FILES: usize = 10_000;

/// Where systems have the authorities of public servers.
const PUBLIC: &str = "/etc/ssl/certs";

/// After so long without a sign of life the kernel asks whether a reader or backend is still there.
const KEEPALIVE: Duration = Duration::from_secs(300);
/// It asks again after this time, and this often in all. An end that has vanished is noticed after seven minutes.
const PROBE_INTERVAL: Duration = Duration::from_secs(30);
const PROBES: u32 = 4;
/// The same seven minutes while data waits for that end, when the kernel sends no keepalive.
pub(super) const SEND_LIMIT: Duration = Duration::from_mins(7);

/// What all connections to backends have in common: source addresses, the PROXY header and authorities.
#[derive(Debug)]
pub struct BackendLink {
    authorities: Authorities,
    /// Backends are told by a PROXY header who connects.
    is_named: bool,
    /// Our addresses, in turn; empty: the system chooses.
    sources: Vec<IpAddr>,
    /// How often one was chosen.
    chosen: AtomicUsize,
    /// Of the files, before they were read.
    marks: Vec<Mark>,
    client: Arc<ClientConfig>,
}

impl BackendLink {
    /// Reads the files of the settings.
    ///
    /// # Errors
    /// One cannot be used: which, and why.
    pub fn of(settings: &Config) -> Result<BackendLink, String> {
        let link = BackendLink::by(settings.authorities(), settings.login_source_ips.clone())?;
        Ok(BackendLink {
            is_named: settings.mail_backend_haproxy,
            ..link
        })
    }

    fn by(authorities: Authorities, sources: Vec<IpAddr>) -> Result<BackendLink, String> {
        let marks = marks(&authorities);
        let client = match authorities.are_set() {
            true => verifying(roots(&authorities)?)?,
            false => trusting()?,
        };
        Ok(BackendLink {
            authorities,
            is_named: false,
            sources,
            chosen: AtomicUsize::new(0),
            marks,
            client: Arc::new(client),
        })
    }

    /// Whether certificates are verified, so that a backend must have one.
    pub(super) fn verifies(&self) -> bool {
        self.authorities.are_set()
    }

    /// What has changed in the files since they were read; `None`: nothing.
    pub(super) fn news(&self) -> Option<Vec<Mark>> {
        let marks = marks(&self.authorities);
        (marks != self.marks).then_some(marks)
    }

    /// Reads the files again.
    ///
    /// # Errors
    /// As [`BackendLink::of`].
    pub(super) fn again(&self) -> Result<BackendLink, String> {
        let link = BackendLink::by(self.authorities.clone(), self.sources.clone())?;
        Ok(BackendLink {
            is_named: self.is_named,
            ..link
        })
    }

    /// `header` if backends expect one.
    pub(super) fn header(&self, header: ProxyHeader) -> ProxyHeader {
        if self.is_named {
            header
        } else {
            ProxyHeader::None
        }
    }

    /// A socket that can be connected to a backend.
    ///
    /// # Errors
    /// Out of descriptors, or one of our addresses is not there.
    pub(super) fn socket(&self, to: SocketAddr) -> io::Result<OwnedFd> {
        self.socket_from(None, to)
    }

    /// The same from this address; `None`: from the next one of the settings.
    ///
    /// # Errors
    /// As [`BackendLink::socket`].
    pub(super) fn socket_from(
        &self,
        source: Option<IpAddr>,
        to: SocketAddr,
    ) -> io::Result<OwnedFd> {
        let source = source.or_else(|| self.source(to.ip()));
        homing_net::socket(source, to)
    }

    /// The next of our addresses for a backend.
    fn source(&self, backend: IpAddr) -> Option<IpAddr> {
        let is_usable = |own: &&IpAddr| own.is_ipv4() == backend.is_ipv4();
        let usable = self.sources.iter().filter(is_usable);
        let count = usable.clone().count();
        let turn = self.chosen.fetch_add(1, Ordering::Relaxed);
        usable.copied().nth(turn.checked_rem(count)?)
    }

    /// For TLS by the certificates that are right here.
    pub(super) fn client(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.client)
    }

    /// The name that a backend of the director must have in its certificate. `host`: its own, if it has one.
    pub(super) fn name(&self, host: Option<Box<str>>) -> Option<Box<str>> {
        let common = self.authorities.name.as_deref().map(Box::from);
        common.or(host)
    }

    /// TLS with a backend whose certificate must have `name`, or else its address.
    pub(super) fn tls(&self, ip: IpAddr, name: Option<Box<str>>) -> UpstreamTls {
        UpstreamTls {
            config: self.client(),
            ip,
            name,
        }
    }

    /// The same by any certificate.
    pub(super) fn tls_by_any(ip: IpAddr, name: Option<Box<str>>) -> UpstreamTls {
        static ANY: LazyLock<Arc<ClientConfig>> = LazyLock::new(|| {
            trusting()
                .expect("the provider has the default versions of TLS")
                .into()
        });
        UpstreamTls {
            config: Arc::clone(&ANY),
            ip,
            name,
        }
    }
}

/// TLS with a server whose certificate comes from one of the system's authorities.
///
/// # Errors
/// The system has none.
pub(super) fn public() -> Result<Arc<ClientConfig>, String> {
    let authorities = Authorities {
        dir: Some(PUBLIC.into()),
        ..Authorities::default()
    };
    Ok(Arc::new(verifying(roots(&authorities)?)?))
}

/// Has the kernel notice an end that is gone. Readers' connections have it from their listener. Those to backends get it
/// some seconds after the login, which has a time limit of its own.
pub(super) fn keep_alive(fd: &impl AsFd) {
    let keepalive = TcpKeepalive::new()
        .with_time(KEEPALIVE)
        .with_interval(PROBE_INTERVAL)
        .with_retries(PROBES);
    // A phone that is gone keeps its user's place a little longer without it.
    let _ = SockRef::from(fd).set_tcp_keepalive(&keepalive);
}

/// Probes a backend every second, until [`keep_alive`]. With fencing the kernel has no bytes for a closed window, so it
/// sends no window probes. These take their place: they find a lost window update and a backend that is gone.
pub(super) fn probe_window(fd: &impl AsFd) {
    let second = Duration::from_secs(1);
    let keepalive = TcpKeepalive::new().with_time(second).with_interval(second);
    // The usual keepalive finds both, later.
    let _ = SockRef::from(fd).set_tcp_keepalive(&keepalive);
}

fn marks(authorities: &Authorities) -> Vec<Mark> {
    let dir = authorities.dir.as_deref().map(files_in);
    let files = dir.and_then(Result::ok).unwrap_or_default();
    let all = authorities.file.iter().cloned().chain(files);
    all.map(mark).collect()
}

fn files_in(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(dir)?.take(MAX_FILES);
    let mut files = entries
        .map(|entry| entry.map(|it| it.path()))
        .collect::<io::Result<Vec<_>>>()?;
    files.retain(|path| path.is_file());
    files.sort();
    Ok(files)
}

fn roots(authorities: &Authorities) -> Result<RootCertStore, String> {
    let mut all = Vec::new();
    if let Some(file) = &authorities.file {
        let found = certificates(file)
            .map_err(|what| format!("ssl_client_ca_file {}: {what}", file.display()))?;
        all.extend(found);
    }
    if let Some(dir) = &authorities.dir {
        let fault = |what: &str| format!("ssl_client_ca_dir {}: {what}", dir.display());
        let files = files_in(dir).map_err(|error| fault(&error.to_string()))?;
        // Others lie there too, as a README or lists of revoked certificates.
        let found: Vec<_> = files
            .iter()
            .filter_map(|file| certificates(file).ok())
            .flatten()
            .collect();
        if found.is_empty() {
            return Err(fault("there is no certificate in its files"));
        }
        all.extend(found);
    }
    // A directory often has each under several names.
    all.sort_by(|one, other| one.as_ref().cmp(other.as_ref()));
    all.dedup();
    let mut roots = RootCertStore::empty();
    // Systems have some that are too old to be understood.
    match roots.add_parsable_certificates(all) {
        (0, _) => Err("ssl_client_ca_file: none of the certificates can be used".to_owned()),
        _ => Ok(roots),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(dir: &Path, name: &str) -> PathBuf {
        let made = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
        let file = dir.join(name);
        fs::write(&file, made.cert.pem()).unwrap();
        file
    }

    #[test]
    fn connections_have_what_their_listener_has() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        keep_alive(&listener);
        let _reader = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let accepted = listener.accept().unwrap().0;
        let accepted = SockRef::from(&accepted);
        assert!(accepted.keepalive().unwrap());
        assert_eq!(accepted.tcp_keepalive_time().unwrap(), KEEPALIVE);
        let interval = accepted.tcp_keepalive_interval().unwrap();
        let probes = accepted.tcp_keepalive_retries().unwrap();
        assert_eq!((interval, probes), (PROBE_INTERVAL, PROBES));
    }

    #[test]
    fn our_addresses_take_turns_and_get_their_port_last() {
        let own = ["127.0.0.2", "::1", "127.0.0.3"].map(|it| it.parse().unwrap());
        let link = BackendLink::by(Authorities::default(), own.to_vec()).unwrap();
        let backend = "127.0.0.1:143".parse().unwrap();
        let bound = |_| {
            let socket = link.socket(backend).unwrap();
            let address = SockRef::from(&socket).local_addr().unwrap();
            address.as_socket().unwrap().to_string()
        };
        let [one, two, three] = [0; 3].map(bound);
        assert_eq!([one.as_str(), &two], ["127.0.0.2:0", "127.0.0.3:0"]);
        assert_eq!(one, three);
        let link = BackendLink::by(Authorities::default(), vec![own[1]]).unwrap();
        assert_eq!(link.source(backend.ip()), None, "it has another family");
    }

    #[test]
    fn authorities_come_from_a_file_and_a_directory() {
        let dir = tempfile::tempdir().unwrap();
        let one = write(dir.path(), "one");
        fs::copy(&one, dir.path().join("1234abcd.0")).unwrap();
        write(dir.path(), "two");
        fs::write(dir.path().join("README"), "Debian's").unwrap();
        let mut authorities = Authorities {
            file: Some(one),
            dir: Some(dir.path().to_owned()),
            name: None,
        };
        assert_eq!(roots(&authorities).unwrap().len(), 2);
        let link = BackendLink::by(authorities.clone(), Vec::new()).unwrap();
        assert_eq!(link.news(), None);
        write(dir.path(), "three");
        assert!(link.news().is_some());
        assert_eq!(link.again().unwrap().news(), None);

        authorities.file = Some(dir.path().join("README"));
        let error = BackendLink::by(authorities, Vec::new()).unwrap_err();
        assert!(
            error.starts_with("ssl_client_ca_file /")
                && error.ends_with("no PEM certificate in it"),
            "{error}"
        );
    }
}
