//! The backends of a site, as far as its files and DNS show them without a running proxy.

use std::collections::BTreeMap;

use homing_cluster::state;
use homing_os::store::FileKind;
use homing_os::{known_names, resolver};
use homing_proxy::Server;
use homing_settings::Config;
use homing_wire::dns_name::DnsName;
use homing_wire::identity::BackendId;

/// A backend of the settings, or of the saved state.
#[derive(Clone, Debug)]
pub struct KnownBackend {
    /// The backend's id.
    pub id: BackendId,
    /// The host name that it was given by.
    pub host_name: Option<String>,
    /// The backend's tag; empty if it has none.
    pub tag: String,
    /// The saved state has it out of service.
    pub is_down: bool,
}

/// A name has no address, or DNS does not answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{name} is not found: {cause}")]
pub struct NotLocated {
    name: String,
    cause: String,
}

impl NotLocated {
    fn new(name: impl ToString, cause: impl ToString) -> NotLocated {
        let (name, cause) = (name.to_string(), cause.to_string());
        NotLocated { name, cause }
    }
}

impl KnownBackend {
    /// The backend that is known by this name.
    pub fn named(name: &DnsName, tag: &str) -> KnownBackend {
        KnownBackend {
            id: BackendId::of_name(name),
            host_name: Some(name.to_string()),
            tag: tag.to_owned(),
            is_down: false,
        }
    }

    /// Looks up the address of a named backend. May block.
    fn locate(&self) -> Result<Server, NotLocated> {
        let address = match self.id.dns_name(self.host_name.as_deref()) {
            Some(name) => {
                known_names::learn(&name);
                resolver::admit(&name);
                let found = resolver::backend_addresses(&name, None);
                let found = found.map_err(|error| NotLocated::new(&name, error))?;
                let first = found.first().copied();
                first.ok_or_else(|| NotLocated::new(&name, "it has no address"))?
            }
            None => self.id.default_locator(),
        };
        Ok(Server {
            id: self.id,
            address,
            host_name: self.host_name.as_deref().map(Box::from),
            tag: Some(self.tag.clone()).filter(|tag| !tag.is_empty()),
        })
    }
}

/// Looks up all `backends`, and returns those that are found. `missing` gets the others, unless they are out of service.
pub fn locate_all(backends: &[KnownBackend], missing: &mut Vec<NotLocated>) -> Vec<Server> {
    let mut servers = Vec::new();
    for backend in backends {
        match backend.locate() {
            Ok(server) => servers.push(server),
            Err(_) if backend.is_down => {}
            Err(error) => missing.push(error),
        }
    }
    servers
}

/// The backends of the settings with the targets of their SRV records, as the commands in the saved state have changed
/// them. A state that cannot be read changes nothing. Also returns the SRV names that are not found.
pub fn known_backends(config: &Config) -> (Vec<KnownBackend>, Vec<NotLocated>) {
    let mut all = Vec::from_iter(
        config
            .director_mail_servers
            .iter()
            .map(|backend| KnownBackend {
                id: backend.id,
                host_name: backend.name.clone(),
                tag: backend.tag.clone(),
                is_down: false,
            }),
    );
    let mut missing = Vec::new();
    for service in &config.backend_services {
        match resolver::service_targets(&service.name) {
            Ok(names) => all.extend(
                names
                    .iter()
                    .map(|name| KnownBackend::named(name, &service.tag)),
            ),
            Err(error) => missing.push(NotLocated::new(&service.name, error)),
        }
    }
    let file = config
        .state_store()
        .map(|store| store.file(FileKind::STATE));
    if let Some(saved) = file.and_then(|file| state::read(file.path()).ok()) {
        all.retain(|backend| saved.gone.iter().all(|(gone, _)| *gone != backend.id));
        all.extend(saved.backends.into_iter().map(|backend| KnownBackend {
            id: backend.id,
            host_name: backend.name,
            tag: String::from_utf8_lossy(&backend.tag).into_owned(),
            is_down: backend.down,
        }));
    }
    // The later entry wins, as a running ring's list does.
    let distinct = BTreeMap::from_iter(all.into_iter().map(|backend| (backend.id, backend)));
    (distinct.into_values().collect(), missing)
}
