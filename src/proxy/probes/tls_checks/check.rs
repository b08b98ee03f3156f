//! Which services get a TLS check, and how each is reached.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use homing_core::snapshot::Snapshot;
use homing_dial::backend::{DialPlan, TlsPlan, UpstreamError, UpstreamTls, Verification};
use homing_mail::backend_dialogue::{Awaited, DialogueError};
use homing_mail::dialogue::backend::StartTls;
use homing_mail::tls_check::TlsDialogue;
use homing_settings::BackendTls;
use homing_settings::backend_tls::Endpoint;
use homing_settings::mail_auth::AuthServerAddress;
use homing_tls::TlsPeer;
use homing_tls::inspection::{Dates, Inspection, Inspector};
use homing_wire::identity::{BackendId, BackendService};

use super::Service;
use super::record::Outcome;
use crate::auth::password_check::PasswordCheck;
use crate::backend::kicks::DoveadmAccess;
use crate::backend::link::{BackendLink, Caller};
use crate::backend::tls_choice::with_starttls;
use crate::listen::listeners::Listeners;
use crate::probes::targets::Targets;
use homing_certificates::status::CheckedService;
use homing_certificates::watch::{CertificateInUse, Impact, Purpose};

/// One check of one service.
pub(super) struct TlsCheck {
    pub service: Service,
    dialogue: TlsDialogue,
    plan: DialPlan,
    inspection: Arc<Inspection>,
    ca_file: Option<PathBuf>,
}

impl TlsCheck {
    fn new(
        service: Service,
        dialogue: TlsDialogue,
        mut plan: DialPlan,
        inspector: &Arc<Inspector>,
        link: &BackendLink,
    ) -> TlsCheck {
        let inspection = inspector.begin(Dates::Enforced);
        if let TlsPlan::OnRequest(tls) | TlsPlan::Implicit(tls) = &mut plan.tls {
            tls.verification = Verification::By(inspection.config());
        }
        let config = link.config();
        TlsCheck {
            service,
            dialogue,
            plan,
            inspection,
            ca_file: config
                .ssl_client_ca_file
                .clone()
                .or_else(|| config.ssl_client_ca_dir.clone()),
        }
    }

    pub fn is_of_auth_server(&self) -> bool {
        self.service.0 == CheckedService::AuthServer
    }

    /// The check as `inquire_all` takes it.
    pub fn inquiry(&mut self) -> (&mut TlsDialogue, DialPlan) {
        (&mut self.dialogue, self.plan.clone())
    }

    /// Tells failures of TLS from all others.
    pub fn outcome(&self, error: Option<UpstreamError>) -> Outcome {
        let Some(error) = error else {
            return Outcome::Passed;
        };
        Outcome::Failed(match &error {
            UpstreamError::Tls(error) if self.is_of_auth_server() => {
                error.explain(TlsPeer::AuthServer)
            }
            UpstreamError::Tls(error) => error.explain(TlsPeer::Backend),
            UpstreamError::Dialogue(DialogueError::NoTls) => error.to_string(),
            UpstreamError::Dialogue(DialogueError::Response {
                awaited: Awaited::StartTls,
                ..
            }) => {
                format!("it rejects STARTTLS: {:.120}", error.to_string())
            }
            _ if self.dialogue.is_handshaking() => {
                format!("no handshake follows STARTTLS: {error}; see its log")
            }
            _ => return Outcome::NotReached(format!("{:.200}", error.to_string())),
        })
    }

    /// The chain that the server has shown, and its CA.
    pub fn certificates(&self) -> Vec<CertificateInUse> {
        let (service, address) = self.service;
        let (purpose, impact) = match service {
            CheckedService::Logins(_) | CheckedService::Deliveries => {
                (Purpose::Backend, Impact::Logins)
            }
            CheckedService::Relay(_) => (Purpose::Relay, Impact::Logins),
            CheckedService::AuthServer => (Purpose::Auth, Impact::Logins),
            CheckedService::Doveadm => (Purpose::Doveadm, Impact::Operations),
        };
        CertificateInUse::shown_by(
            address.id(),
            &self.inspection,
            purpose,
            impact,
            self.ca_file.as_deref(),
        )
    }
}

/// Makes checks by the settings and the backends of one moment.
pub(super) struct Planner<'a> {
    targets: &'a mut Targets,
    listeners: &'a Listeners,
    snapshot: Arc<Snapshot>,
    link: Arc<BackendLink>,
    tls_offers: Arc<BTreeSet<BackendService>>,
    doveadm: Option<DoveadmAccess>,
}

impl<'a> Planner<'a> {
    pub fn new(
        targets: &'a mut Targets,
        listeners: &'a Listeners,
        tls_offers: Arc<BTreeSet<BackendService>>,
    ) -> Planner<'a> {
        let snapshot = Arc::clone(targets.snapshot());
        listeners.with_services(|services| Planner {
            targets,
            listeners,
            snapshot,
            link: Arc::clone(&services.link),
            tls_offers,
            doveadm: DoveadmAccess::new(&services.link, &services.doveadm),
        })
    }

    /// All services that clients of this proxy depend on, as far as the settings name them.
    pub fn services(&mut self) -> BTreeSet<Service> {
        let mut services = BTreeSet::new();
        for (group, pool) in self.listeners.groups() {
            let kind = match pool {
                Some(_) => CheckedService::Relay(group.0),
                None => CheckedService::Logins(group.0),
            };
            services.extend(
                self.targets
                    .of_group(&group)
                    .into_iter()
                    .map(|(_, address)| (kind, address)),
            );
        }
        let delivers = self.listeners.serve_lmtp();
        for backend in self.targets.backends_in_service() {
            if delivers {
                let port = self
                    .link
                    .to(backend, &self.snapshot)
                    .config()
                    .lmtp_backend_port;
                services.insert((
                    CheckedService::Deliveries,
                    BackendService::new(backend, port),
                ));
            }
            for plan in self.doveadm_plans(backend) {
                services.insert((
                    CheckedService::Doveadm,
                    BackendService::new(backend, plan.port),
                ));
            }
        }
        if let PasswordCheck::Server(server) = self.listeners.password_check()
            && !self.listeners.groups().is_empty()
        {
            for address in server.tcp_addresses() {
                let address = BackendService::new(BackendId::new(address.ip()), address.port());
                services.insert((CheckedService::AuthServer, address));
            }
        }
        services
    }

    /// Prepares a check. `None`: the service is a backend's without TLS, which is left to the health checks.
    pub fn check(&mut self, service: Service) -> Option<TlsCheck> {
        let (kind, address) = service;
        let link = self.targets.link_to(address);
        let endpoint = Endpoint::of(address, &self.snapshot.locators);
        let (dialogue, plan) = match kind {
            CheckedService::Logins(protocol) | CheckedService::Relay(protocol) => {
                let starttls = starttls(&link, endpoint, self.tls_offers.contains(&address));
                let starttls = starttls.or((!kind.is_of_backend()).then_some(StartTls::Never))?;
                (
                    TlsDialogue::of_login(protocol, starttls),
                    self.targets.plan((protocol, address)),
                )
            }
            CheckedService::Deliveries => {
                // No probe asks LMTP for its offer. The server that has TLS for logins usually has it there too.
                let [first, last] =
                    [0, u16::MAX].map(|port| BackendService::new(address.id(), port));
                let is_offered = self.tls_offers.range(first..=last).next().is_some();
                let starttls = starttls(&link, endpoint, is_offered)?;
                let name = || link.name(self.snapshot.host_name(address.id()));
                (
                    TlsDialogue::of_delivery(starttls),
                    link.plan(address, Caller::Homing, name),
                )
            }
            CheckedService::Doveadm => {
                let mut plans = self.doveadm_plans(address.id()).into_iter();
                let plan = plans.find(|plan| plan.port == address.port())?;
                let has_tls = matches!(plan.tls, TlsPlan::Implicit(_));
                (TlsDialogue::of_doveadm(has_tls), plan)
            }
            CheckedService::AuthServer => return self.check_of_auth_server(address),
        };
        Some(TlsCheck::new(
            service,
            dialogue,
            plan,
            &link.trust().client(endpoint).inspector,
            &link,
        ))
    }

    fn check_of_auth_server(&self, address: BackendService) -> Option<TlsCheck> {
        let PasswordCheck::Server(server) = self.listeners.password_check() else {
            return None;
        };
        let client = self.link.trust().by_authorities();
        let mut plan = DialPlan::plain(address);
        if matches!(
            server.address.place,
            AuthServerAddress::Tcp { tls: true, .. }
        ) {
            plan.tls = TlsPlan::Implicit(UpstreamTls {
                verification: Verification::By(Arc::clone(&client.config)),
                name: Some(server.address.host.as_str().into()),
            });
        }
        let service = (CheckedService::AuthServer, address);
        let inspector = &client.inspector;
        Some(TlsCheck::new(
            service,
            TlsDialogue::of_handshake(),
            plan,
            inspector,
            &self.link,
        ))
    }

    fn doveadm_plans(&self, backend: BackendId) -> Vec<DialPlan> {
        let access = self.doveadm.iter();
        access
            .flat_map(|access| access.plans_with_tls(backend, &self.snapshot))
            .collect()
    }
}

/// The demand for STARTTLS at a service. `None`: the service has no TLS of any kind.
fn starttls(link: &BackendLink, endpoint: Endpoint, is_offered: bool) -> Option<StartTls> {
    let config = link.config();
    let starttls = with_starttls(None, config, endpoint).starttls;
    let has_tls = match starttls {
        StartTls::Required => true,
        StartTls::IfOffered => is_offered,
        StartTls::Never => config.backend_tls_at(endpoint.service.port()) == BackendTls::Implicit,
    };
    has_tls.then_some(starttls)
}
