//! How backends are reached, and by which certificates they are known.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::pki_types::CertificateDer;

use homing_core::locators::Locators;
use homing_core::snapshot::Snapshot;
use homing_mail::check::Route;
use homing_os::sandbox::run_unconfined;
use homing_settings::mail::{administers_backends, serves_mail};
use homing_settings::{BackendTls, Config};
use homing_tls::inspection::Inspector;
use homing_tls::trust::certificates;

use super::tls_choice::tls_mode;
use homing_certificates::watch::{CertificateInUse, Purpose};
use homing_dial::backend::{
    DialPlan, Dialer, ProxyHeader, SourceAddresses, TlsPlan, UpstreamTls, tls_client,
};
use homing_mail::origin::Origin;
use homing_os::files::{Mark, mark};
use homing_settings::files::SetupError;
use homing_user_table::permit::Permit;
use homing_wire::identity::{BackendId, BackendService};

/// Most files of a directory that are read. Debian's has some three hundred.
const MAX_FILES: usize = 10_000;

/// Where systems have the authorities of public servers.
const PUBLIC: &str = "/etc/ssl/certs";

/// For whom a backend is dialled.
#[derive(Clone, Copy)]
pub(crate) enum Caller<'a> {
    /// A client, with what the auth service has said of its backend.
    Client(&'a Origin, Option<&'a Route>),
    /// Homing itself, for a probe or a kick.
    Homing,
}

impl Caller<'_> {
    /// What a connection for it begins with. `has_header`: the backend expects a PROXY header.
    pub(crate) fn header(self, has_header: bool) -> ProxyHeader {
        match self {
            _ if !has_header => ProxyHeader::None,
            Caller::Client(origin, _) => ProxyHeader::Client(origin.client, origin.local),
            Caller::Homing => ProxyHeader::Local,
        }
    }
}

/// How backends are reached: ports, source addresses, the PROXY header and authorities.
///
/// A tag with settings of its own has a link of its own, which [`BackendLink::to`] finds.
#[derive(Debug)]
pub struct BackendLink {
    /// The version whose files were read.
    config: Config,
    /// The link's tag. `None`: it is for all backends whose tag has no settings.
    tag: Option<Box<str>>,
    tags: BTreeMap<Box<[u8]>, Arc<BackendLink>>,
    sources: SourceAddresses,
    /// The marks of the files, before they were read. Those of the tags are among them.
    marks: Vec<Mark>,
    client: TlsClient,
    /// The TLS configuration without verification, for the field `any-cert` of Dovecot's auth.
    unverified: Arc<ClientConfig>,
}

/// TLS with the servers of some CAs, or with any server.
#[derive(Clone, Debug)]
pub(crate) struct TlsClient {
    /// For the connections of clients.
    pub config: Arc<ClientConfig>,
    /// For the checks that stand for those connections.
    pub inspector: Arc<Inspector>,
}

impl TlsClient {
    fn new(
        config: Arc<ClientConfig>,
        authorities: Option<Vec<CertificateDer<'static>>>,
    ) -> Result<TlsClient, SetupError> {
        let inspector = Inspector::new(&config, authorities).ok_or(SetupError::NoAuthority)?;
        Ok(TlsClient { config, inspector })
    }
}

/// `ssl_client_ca_file` and `ssl_client_ca_dir`.
type Authorities<'c> = (Option<&'c Path>, Option<&'c Path>);

fn authorities(config: &Config) -> Authorities<'_> {
    (
        config.ssl_client_ca_file.as_deref(),
        config.ssl_client_ca_dir.as_deref(),
    )
}

/// Whether a link is used at all. If not, its files are not read.
fn dials_backends(config: &Config) -> bool {
    serves_mail(config) || administers_backends(config)
}

fn has_same_tls(one: &Config, other: &Config) -> bool {
    authorities(one) == authorities(other)
        && one.tls_policy() == other.tls_policy()
        && one.certificate_for_backends() == other.certificate_for_backends()
}

impl BackendLink {
    /// Reads the files of authorities, if any backend is dialled.
    ///
    /// # Errors
    /// One cannot be used.
    pub fn of(config: &Config) -> Result<BackendLink, SetupError> {
        let tags = Vec::from_iter(config.own_tags());
        let marks = marks(tags.iter().map(|(_, own)| own).chain([config]));
        let mut general = BackendLink::new(config.clone(), None, None)?;
        for (tag, own) in tags {
            let is_twin = |link: &&BackendLink| has_same_tls(&link.config, &own);
            let mut known = general.tags.values().map(Arc::as_ref);
            let twin = Some(&general).filter(is_twin).or(known.find(is_twin));
            let link = BackendLink::new(own, Some(&tag.name), twin)?;
            general
                .tags
                .insert(tag.name.as_bytes().into(), Arc::new(link));
        }
        Ok(BackendLink { marks, ..general })
    }

    /// `twin` has the same settings of TLS, and has read their files.
    fn new(
        config: Config,
        tag: Option<&str>,
        twin: Option<&BackendLink>,
    ) -> Result<BackendLink, SetupError> {
        let (file, dir) = authorities(&config);
        let (client, unverified) = match twin {
            Some(twin) => (twin.client.clone(), Arc::clone(&twin.unverified)),
            None => {
                let verifies = config.verifies_backends() && dials_backends(&config);
                let roots = verifies.then(|| roots(file, dir)).transpose()?;
                clients_of(&config, roots)?
            }
        };
        Ok(BackendLink {
            sources: SourceAddresses::new(config.login_source_ips.clone()),
            config,
            tag: tag.map(Box::from),
            tags: BTreeMap::new(),
            marks: Vec::new(),
            client,
            unverified,
        })
    }

    /// The settings of the backends that it reaches.
    pub(crate) fn config(&self) -> &Config {
        &self.config
    }

    /// The tag that the link is for.
    pub(crate) fn tag(&self) -> Option<&str> {
        self.tag.as_deref()
    }

    /// Whether any tag has a link of its own.
    pub(crate) fn has_tags(&self) -> bool {
        !self.tags.is_empty()
    }

    /// Whether `holds` is true of its settings, or of those of a tag.
    pub(crate) fn any(&self, holds: impl Fn(&Config) -> bool) -> bool {
        self.configs().any(holds)
    }

    fn configs(&self) -> impl Iterator<Item = &Config> {
        let tags = self.tags.values().map(|link| &link.config);
        tags.chain([&self.config])
    }

    /// The link of the tag that a backend has now. `None`: this one applies.
    pub(crate) fn own(&self, backend: BackendId, snapshot: &Snapshot) -> Option<&Arc<BackendLink>> {
        if !self.has_tags() {
            return None;
        }
        let mut backends = snapshot.backends.iter().flatten();
        let tag = backends.find(|listed| listed.id == backend)?.shown.tag;
        let (name, _) = snapshot.tags.iter().find(|(_, id)| **id == tag)?;
        self.tags.get(name)
    }

    /// The link by which a backend of the proxy is reached.
    pub(crate) fn to(&self, backend: BackendId, snapshot: &Snapshot) -> &BackendLink {
        self.own(backend, snapshot).map_or(self, Arc::as_ref)
    }

    /// The link whose [`BackendLink::tag`] this is.
    pub(crate) fn of_tag(&self, tag: Option<&str>) -> &BackendLink {
        let own = tag.and_then(|tag| self.tags.get(tag.as_bytes()));
        own.map_or(self, Arc::as_ref)
    }

    /// What has changed in the files since they were read; `None`: nothing.
    pub(crate) fn news(&self) -> Option<Vec<Mark>> {
        let marks = marks(self.configs());
        (marks != self.marks).then_some(marks)
    }

    /// Whether both links have read the same versions of the same files.
    pub(crate) fn has_same_files(&self, other: &BackendLink) -> bool {
        self.marks == other.marks
    }

    /// Reads the files again.
    ///
    /// # Errors
    /// As [`BackendLink::of`].
    pub(crate) fn again(&self) -> Result<BackendLink, SetupError> {
        let config = self.config.clone();
        run_unconfined(move || BackendLink::of(&config)).map_err(SetupError::NoThread)?
    }

    /// The dialer for clients' connections. Call it on the general link, whose source addresses count for all tags.
    pub(crate) fn client_dialer<'a>(
        &'a self,
        locators: &'a Locators,
        permit: &'a Permit,
    ) -> Dialer<'a> {
        Dialer::for_clients(&self.sources, locators, permit)
    }

    /// The dialer for probes and kicks. Call it on the general link.
    pub(crate) fn inquiry_dialer<'a>(&'a self, locators: &'a Locators) -> Dialer<'a> {
        Dialer::for_inquiries(&self.sources, locators)
    }

    /// How a service of a backend is reached for `caller`. `name` gives the name that its certificate must have, unless
    /// the auth service has named one.
    pub(crate) fn plan(
        &self,
        service: BackendService,
        caller: Caller<'_>,
        name: impl FnOnce() -> Option<Box<str>>,
    ) -> DialPlan {
        let route = match caller {
            Caller::Client(_, route) => route,
            Caller::Homing => None,
        };
        let header = caller.header(self.config.mail_backend_haproxy);
        let verification = || {
            let given_name = route.and_then(|route| route.name.as_deref());
            UpstreamTls {
                config: match route.is_some_and(|route| route.any_cert) {
                    true => Arc::clone(&self.unverified),
                    false => self.client(),
                },
                name: given_name.map(Box::from).or_else(name),
            }
        };
        let tls = match tls_mode(route, &self.config, service.port()) {
            BackendTls::None => TlsPlan::Never,
            BackendTls::Auto | BackendTls::StartTls => TlsPlan::OnRequest(verification()),
            BackendTls::Implicit => TlsPlan::Implicit(verification()),
        };
        DialPlan {
            source: route.and_then(|route| route.source),
            header,
            tls,
            ..DialPlan::plain(service)
        }
    }

    /// The client configuration for TLS by the certificates that are right here.
    pub(crate) fn client(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.client.config)
    }

    /// Verifies servers in checks, as [`BackendLink::client`] does in logins.
    pub(crate) fn inspector(&self) -> &Arc<Inspector> {
        &self.client.inspector
    }

    /// The certificates of `ssl_client_cert_file`, those of the tags included.
    pub(crate) fn client_certificates(&self) -> Vec<CertificateInUse> {
        let of_link = |link: &BackendLink| {
            let file = link.config.ssl_client_cert_file.as_deref();
            Some(CertificateInUse::of_file(
                Purpose::Client,
                file,
                link.inspector().client_certificate()?,
            ))
        };
        self.tags
            .values()
            .map(Arc::as_ref)
            .chain([self])
            .filter_map(of_link)
            .collect()
    }

    /// The name that a backend of the proxy must have in its certificate. `host`: its own, if it has one.
    pub(crate) fn name(&self, host: Option<Box<str>>) -> Option<Box<str>> {
        let common = self.config.mail_backend_tls_name.as_deref().map(Box::from);
        common.or(host)
    }
}

/// TLS with a server whose certificate comes from one of the system's authorities.
///
/// # Errors
/// The system has none.
pub(crate) fn public(config: &Config) -> Result<TlsClient, SetupError> {
    let authorities = Some(roots(None, Some(PUBLIC.as_ref()))?);
    TlsClient::new(client_of(config, authorities.clone())?, authorities)
}

fn marks<'c>(configs: impl Iterator<Item = &'c Config>) -> Vec<Mark> {
    let files = |(file, dir): Authorities<'_>| {
        let files = dir.map(files_in).and_then(Result::ok).unwrap_or_default();
        file.map(Path::to_owned).into_iter().chain(files)
    };
    let configs = Vec::from_iter(configs);
    let distinct = BTreeSet::from_iter(configs.iter().map(|config| authorities(config)));
    let own = BTreeSet::from_iter(
        configs
            .iter()
            .filter_map(|config| config.certificate_for_backends()),
    );
    let own = own.into_iter().flat_map(|pair| [pair.cert, pair.key]);
    distinct
        .into_iter()
        .flat_map(files)
        .chain(own)
        .map(mark)
        .collect()
}

fn files_in(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(dir)?.take(MAX_FILES);
    let mut files = entries
        .map(|entry| entry.map(|entry| entry.path()))
        .collect::<io::Result<Vec<_>>>()?;
    files.retain(|path| path.is_file());
    files.sort();
    Ok(files)
}

fn client_of(
    config: &Config,
    authorities: Option<Vec<CertificateDer<'static>>>,
) -> Result<Arc<ClientConfig>, SetupError> {
    let certificate = config
        .certificate_for_backends()
        .filter(|_| dials_backends(config));
    tls_client(&config.tls_policy(), certificate.as_ref(), authorities).map(Arc::new)
}

/// TLS that verifies by `authorities`, and the same without verification. Homing's key is read once.
fn clients_of(
    config: &Config,
    authorities: Option<Vec<CertificateDer<'static>>>,
) -> Result<(TlsClient, Arc<ClientConfig>), SetupError> {
    let unverified = client_of(config, None)?;
    if authorities.is_none() {
        return Ok((TlsClient::new(Arc::clone(&unverified), None)?, unverified));
    }
    let mut client = tls_client(&config.tls_policy(), None, authorities.clone())?;
    client.client_auth_cert_resolver = Arc::clone(&unverified.client_auth_cert_resolver);
    Ok((TlsClient::new(Arc::new(client), authorities)?, unverified))
}

fn roots(
    file: Option<&Path>,
    dir: Option<&Path>,
) -> Result<Vec<CertificateDer<'static>>, SetupError> {
    let mut all = Vec::new();
    if let Some(file) = file {
        let fault = |what| SetupError::file("ssl_client_ca_file", file, what);
        all = certificates(file).map_err(fault)?;
    }
    if let Some(dir) = dir {
        let key = "ssl_client_ca_dir";
        let files = files_in(dir).map_err(|error| SetupError::file(key, dir, error))?;
        // Others lie there too, as a README or lists of revoked certificates.
        let found: Vec<_> = files
            .iter()
            .filter_map(|file| certificates(file).ok())
            .flatten()
            .collect();
        if found.is_empty() {
            return Err(SetupError::file(
                key,
                dir,
                "there is no certificate in its files",
            ));
        }
        all.extend(found);
    }
    // A directory often has each under several names.
    all.sort_by(|one, other| one.as_ref().cmp(other.as_ref()));
    all.dedup();
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;
    use homing_kit::authority::Pem;
    use homing_settings::{ListenAddress, Listener, ListenerKind};

    fn write(dir: &Path, name: &str) -> PathBuf {
        let made = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
        let file = dir.join(name);
        fs::write(&file, made.cert.pem()).unwrap();
        file
    }

    #[test]
    fn authorities_come_from_a_file_and_a_directory() {
        let dir = tempfile::tempdir().unwrap();
        let one = write(dir.path(), "one");
        fs::copy(&one, dir.path().join("1234abcd.0")).unwrap();
        write(dir.path(), "two");
        fs::write(dir.path().join("README"), "Debian's").unwrap();
        assert_eq!(roots(Some(&one), Some(dir.path())).unwrap().len(), 2);
        let kind = ListenerKind::Mail(homing_mail::Protocol::Imap);
        let place = ListenAddress::Tcp(([127, 0, 0, 1], 143).into());
        let mut config = Config {
            ssl_client_ca_file: Some(one),
            ssl_client_ca_dir: Some(dir.path().to_owned()),
            listeners: vec![Listener::new(kind, place, 0)],
            ..Config::default()
        };
        let link = BackendLink::of(&config).unwrap();
        assert_eq!(link.news(), None);
        write(dir.path(), "three");
        assert!(link.news().is_some());
        assert_eq!(link.again().unwrap().news(), None);

        config.ssl_client_ca_file = Some(dir.path().join("README"));
        let error = BackendLink::of(&config).unwrap_err().to_string();
        assert!(
            error.starts_with("ssl_client_ca_file /")
                && error.ends_with("it has no certificate in PEM or DER format"),
            "{error}"
        );
    }
}
