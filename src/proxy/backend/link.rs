//! How backends are reached, and by which certificates they are known.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use homing_core::locators::Locators;
use homing_core::snapshot::Snapshot;
use homing_mail::check::Route;
use homing_os::sandbox::run_unconfined;
use homing_settings::mail::{administers_backends, serves_mail};
use homing_settings::{BackendTls, Config};

use super::tls_choice::tls_mode;
use homing_certificates::watch::{CertificateInUse, Purpose};
use homing_dial::backend::{
    BackendTrust, DialPlan, Dialer, ProxyHeader, SourceAddresses, TlsPlan, UpstreamTls,
    Verification, files_in, trust_files,
};
use homing_mail::origin::Origin;
use homing_os::files::{Mark, mark};
use homing_settings::files::SetupError;
use homing_user_table::permit::Permit;
use homing_wire::identity::{BackendId, BackendService};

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
    trust: Arc<BackendTrust>,
}

/// Whether a link is used at all. If not, its files are not read.
fn dials_backends(config: &Config) -> bool {
    let mut checks = config.health_checks.iter();
    serves_mail(config)
        || administers_backends(config)
        || checks.any(|check| check.tls_follows_logins)
}

impl BackendLink {
    /// Reads the files of authorities and pins, if any backend is dialled.
    ///
    /// # Errors
    /// One cannot be used.
    pub fn of(config: &Config) -> Result<BackendLink, SetupError> {
        let tags = Vec::from_iter(config.own_tags());
        let marks = marks(tags.iter().map(|(_, own)| own).chain([config]));
        let is_used = dials_backends(config);
        let mut general = BackendLink::new(config.clone(), None, None, is_used)?;
        for (tag, own) in tags {
            let is_twin =
                |link: &&BackendLink| link.config.trust_settings() == own.trust_settings();
            let mut known = general.tags.values().map(Arc::as_ref);
            let twin = Some(&general).filter(is_twin).or(known.find(is_twin));
            let link = BackendLink::new(own, Some(&tag.name), twin, is_used)?;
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
        is_used: bool,
    ) -> Result<BackendLink, SetupError> {
        let trust = match twin {
            Some(twin) => Arc::clone(&twin.trust),
            None if is_used => BackendTrust::read(config.trust_settings())?.into(),
            None => BackendTrust::unused(config.trust_settings())?.into(),
        };
        Ok(BackendLink {
            sources: SourceAddresses::new(config.login_source_ips.clone()),
            config,
            tag: tag.map(Box::from),
            tags: BTreeMap::new(),
            marks: Vec::new(),
            trust,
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
                verification: if route.is_some_and(|route| route.any_cert) {
                    Verification::By(Arc::clone(&self.trust.unverified().config))
                } else {
                    Verification::of(&self.trust, service)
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

    /// Judges the certificates of the backends that the link reaches.
    pub(crate) fn trust(&self) -> &Arc<BackendTrust> {
        &self.trust
    }

    /// The certificates of `ssl_client_cert_file`, those of the tags included.
    pub(crate) fn client_certificates(&self) -> Vec<CertificateInUse> {
        let of_link = |link: &BackendLink| {
            let file = link.config.ssl_client_cert_file.as_deref();
            Some(CertificateInUse::of_file(
                Purpose::Client,
                file,
                link.trust.unverified().inspector.client_certificate()?,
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

fn marks<'c>(configs: impl Iterator<Item = &'c Config>) -> Vec<Mark> {
    let (mut files, mut dirs) = (BTreeSet::new(), BTreeSet::new());
    for config in configs {
        files.extend(trust_files(&config.trust_settings()));
        dirs.extend(config.ssl_client_ca_dir.as_deref());
    }
    files.extend(dirs.into_iter().flat_map(files_in).flatten());
    files.into_iter().map(mark).collect()
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::{Path, PathBuf};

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
    fn a_change_in_the_directory_of_authorities_is_noticed() {
        let dir = tempfile::tempdir().unwrap();
        let one = write(dir.path(), "one");
        fs::copy(&one, dir.path().join("1234abcd.0")).unwrap();
        write(dir.path(), "two");
        fs::write(dir.path().join("README"), "Debian's").unwrap();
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
