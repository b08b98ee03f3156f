//! The certificates, TLS checks and differences from the configuration that the verdict warns of.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::DaemonHandles;
use homing_api::verdict::{
    self, AliasesInForce, CertificateUse, FailureKind, TlsCheckFailure, Watched, WatchedCertificate,
};
use homing_certificates::certificate_set::CertificateStatus;
use homing_certificates::status::{CheckedService, FaultKind, TlsFault, TlsStatus};
use homing_certificates::watch::{CertificateInUse, Impact, Purpose};
use homing_core::availability::{CertificateDefect, CertificateWarning};
use homing_core::ring::RingView;
use homing_core::snapshot::{BackendView, Snapshot};
use homing_os::clock;
use homing_settings::mail::serves_mail;
use homing_settings::mail_auth::{AuthServerAddress, MailAuth};
use homing_settings::{Config, ConfiguredBackend};
use homing_wire::identity::BackendId;

/// Reads no file and waits for no thread. `is_new`: the process has only just started.
pub(super) fn gather(daemon: &DaemonHandles, view: Option<&RingView>, is_new: bool) -> Watched {
    let config = daemon.user_table.config().current();
    let mut watched = Watched {
        certificates: certificates(&daemon.mail.tls),
        aliases: daemon.mail.aliases().map(|(digest, since)| AliasesInForce {
            digest,
            age: clock::mono().duration_since(since).as_secs(),
        }),
        date: Some(clock::real().0),
        ..Watched::default()
    };
    let for_clients = daemon.mail.tls.certificates.load();
    watched
        .certificates
        .extend(none_usable(&for_clients, &config, is_new));
    for fault in daemon.mail.tls.faults.load().iter() {
        if fault.kind == FaultKind::Tls && is_of_spare_auth_server(fault, &config) {
            let name = format!("mail_auth at {}", fault.address);
            watched
                .certificates
                .push(defective(CertificateUse::Internal, name, fault.why.clone()));
        } else {
            watched.tls_failures.push(tls_failure(fault));
        }
    }
    // A proxy that is still joining does not have the ring's list yet.
    if view.is_some_and(|view| view.handshaked) {
        let reloaded = daemon.process.reloaded_backends();
        let configured = reloaded.as_deref().unwrap_or(&config.director_mail_servers);
        let snapshot = daemon.user_table.snapshot();
        watched.missing_backends = missing_backends(configured, &snapshot);
        watched.retagged_backends = retagged_backends(configured, &snapshot);
        watched.unlisted_backends = unlisted_backends(configured, &config, &snapshot);
    }
    if let Some(view) = view.filter(|_| config.director_fencing) {
        watched.stale_voters = view
            .split
            .stale_voters(&view.member_names, &config.proxy_names);
    }
    watched
}

fn certificates(tls: &TlsStatus) -> Vec<WatchedCertificate> {
    let in_use = tls.watch.list();
    let of_site = in_use
        .iter()
        .filter(|one| (one.purpose, one.impact) == (Purpose::Mail, Impact::Logins));
    let site_files = BTreeSet::from_iter(of_site.filter_map(|one| one.file.as_deref()));
    let for_clients = tls.certificates.load();
    let crls = tls.crls.load();
    let warnings = for_clients.warnings.iter().chain(&crls.warnings);
    let defects = warnings.filter_map(|warning| of_warning(warning, &site_files));
    let mut customers = 0;
    let has_room = |certificate: &WatchedCertificate| {
        let is_of_customer = certificate.used_for == CertificateUse::Customer;
        customers += usize::from(is_of_customer);
        !is_of_customer || customers <= Watched::MAX_CUSTOMERS
    };
    defects
        .chain(in_use.iter().flat_map(of_expiry))
        .filter(has_room)
        .chain(stalled_renewals(&for_clients))
        .chain(for_clients.left_out.map(|left_out| {
            defective(
                CertificateUse::Internal,
                "ssl_server_cert_file".to_owned(),
                left_out.to_string(),
            )
        }))
        .chain(crls.load_error.clone().map(|error| {
            let name = "the new CAs and CRLs are not loaded, so revoked clients may log in";
            defective(CertificateUse::Trusted, name.to_owned(), error)
        }))
        .chain(tls.scanner_fault.load().map(|fault| {
            defective(
                CertificateUse::Internal,
                "mail certificates".to_owned(),
                fault.to_string(),
            )
        }))
        .collect()
}

/// Drops the `warnings` that [`gather`] reports in full, so that no note repeats a finding.
pub(super) fn drop_watched(warnings: &mut Vec<CertificateWarning>, tls: &TlsStatus) {
    // The findings may lack some, and the notes count all.
    if warnings.len() > Watched::MAX_CUSTOMERS {
        return;
    }
    let is_served = |file: &Path| {
        tls.watch
            .list()
            .iter()
            .any(|one| one.impact != Impact::None && one.file.as_deref() == Some(file))
    };
    warnings.retain(|warning| match &warning.defect {
        CertificateDefect::Expired { issuer, .. } => {
            issuer.is_some() || !is_served(Path::new(&warning.file))
        }
        CertificateDefect::MissingIssuer { is_certain, .. } => !is_certain,
        _ => false,
    });
}

/// One entry that is an outage, if certificates are configured and clients get the self-signed one all the same.
fn none_usable(
    status: &CertificateStatus,
    config: &Config,
    is_new: bool,
) -> Option<WatchedCertificate> {
    let are_configured = serves_mail(config) && !config.ssl_server_cert_file.is_empty();
    let may_be_loading = is_new && status.warnings.is_empty();
    (are_configured && !may_be_loading && status.expires.is_none()).then(|| {
        defective(
            CertificateUse::Mail,
            "ssl_server_cert_file".to_owned(),
            "no file is usable, so clients get a self-signed certificate; the log says why"
                .to_owned(),
        )
    })
}

/// One entry that is a risk, if the certificates of many customers are overdue.
fn stalled_renewals(status: &CertificateStatus) -> Option<WatchedCertificate> {
    let overdue = status.stalled_renewals?;
    let first = status
        .files()
        .find(|file| file.impact == Impact::Customer)?;
    Some(WatchedCertificate {
        used_for: CertificateUse::Internal,
        name: format!(
            "{overdue} customers' certificates are overdue, so check the ACME client; {first}"
        ),
        renew_by: 0,
        expires: first.expiry.expires.0,
        defect: None,
    })
}

/// One entry, or one for each backend that shows the certificate. None if its expiry stops nothing.
fn of_expiry(certificate: &CertificateInUse) -> Vec<WatchedCertificate> {
    // Certificates for mail clients have warnings of their own.
    let is_undated =
        certificate.expiry.has_unreadable_dates && certificate.purpose != Purpose::Mail;
    let entry = |used_for, name| WatchedCertificate {
        used_for,
        name,
        renew_by: certificate.expiry.renew_by.0,
        expires: certificate.expiry.expires.0,
        defect: is_undated.then(|| CertificateDefect::UnreadableDates.to_string()),
    };
    let used_for = match (certificate.purpose, certificate.impact) {
        (_, Impact::None) => return Vec::new(),
        (_, Impact::Customer) => CertificateUse::Customer,
        (Purpose::Mail, _) => CertificateUse::Mail,
        (Purpose::Ring | Purpose::Http | Purpose::Client | Purpose::Auth, _) => {
            CertificateUse::Internal
        }
        (Purpose::RingCa | Purpose::BackendCa | Purpose::ClientCa, _) => CertificateUse::Trusted,
        (Purpose::Backend | Purpose::Relay | Purpose::Doveadm, _) => {
            let mut unplaced = certificate.clone();
            let servers = std::mem::take(&mut unplaced.servers);
            let at = |backend| {
                entry(
                    CertificateUse::Backend {
                        backend,
                        is_verified: true,
                    },
                    unplaced.to_string(),
                )
            };
            return servers.into_iter().map(at).collect();
        }
    };
    vec![entry(used_for, certificate.to_string())]
}

/// `None`: the dates of the certificate say the same, or clients may well accept it.
fn of_warning(
    warning: &CertificateWarning,
    site_files: &BTreeSet<&Path>,
) -> Option<WatchedCertificate> {
    let used_for = match warning.defect {
        CertificateDefect::Expired { .. }
        | CertificateDefect::MissingIssuer {
            is_certain: false, ..
        } => return None,
        CertificateDefect::ExpiredCrl { .. } => CertificateUse::Trusted,
        _ if !site_files.contains(Path::new(&warning.file)) => CertificateUse::Customer,
        // Clients still get the earlier certificate, until a restart.
        CertificateDefect::Renewal { .. } | CertificateDefect::Unusable { .. } => {
            CertificateUse::Internal
        }
        // Some clients accept such dates.
        CertificateDefect::UnreadableDates => CertificateUse::Internal,
        CertificateDefect::NotYetValid { .. } | CertificateDefect::MissingIssuer { .. } => {
            CertificateUse::Mail
        }
    };
    Some(defective(
        used_for,
        warning.file.clone(),
        warning.defect.to_string(),
    ))
}

/// An entry that is about a defect alone, and never expires.
fn defective(used_for: CertificateUse, name: String, defect: String) -> WatchedCertificate {
    WatchedCertificate {
        used_for,
        name,
        renew_by: u64::MAX,
        expires: u64::MAX,
        defect: Some(defect),
    }
}

/// Whether the fault is at an address of the auth server that logins try only when the first is down.
fn is_of_spare_auth_server(fault: &TlsFault, config: &Config) -> bool {
    let (CheckedService::AuthServer, MailAuth::Server(auth)) = (fault.service, &config.mail_auth)
    else {
        return false;
    };
    let AuthServerAddress::Tcp { server, .. } = &auth.place else {
        return false;
    };
    server.addresses().first() != Some(&fault.address.wire_form())
}

fn tls_failure(fault: &TlsFault) -> TlsCheckFailure {
    TlsCheckFailure {
        backend: fault.address.id(),
        service: match fault.service {
            CheckedService::Logins(_) => verdict::CheckedService::Logins,
            CheckedService::Deliveries => verdict::CheckedService::Deliveries,
            CheckedService::Relay(_) => verdict::CheckedService::Relay,
            CheckedService::AuthServer => verdict::CheckedService::AuthServer,
            CheckedService::Doveadm => verdict::CheckedService::Doveadm,
        },
        kind: match fault.kind {
            FaultKind::Tls => FailureKind::Tls,
            FaultKind::Unreachable => FailureKind::Unreachable,
            FaultKind::Bypassed => FailureKind::Bypassed,
        },
        protocol: match fault.service {
            CheckedService::Logins(protocol) | CheckedService::Relay(protocol) => {
                Some(protocol.name().to_owned())
            }
            _ => None,
        },
        since: clock::date_of(fault.since).0,
        why: format!("{}: {}", fault.service.name(), fault.why),
    }
}

/// The arguments of `homing backend add` for each configured backend that the ring lacks. The addresses of a host name
/// come and go, so the name is missing only if the ring has no backend of it.
fn missing_backends(configured: &[ConfiguredBackend], snapshot: &Snapshot) -> Vec<String> {
    let present = || snapshot.backends.iter().flatten();
    let ids = BTreeSet::from_iter(present().map(|backend| backend.id));
    let mut names = BTreeSet::from_iter(present().filter_map(|backend| backend.name.as_deref()));
    let (found, mut missing): (Vec<_>, Vec<_>) = configured
        .iter()
        .partition(|backend| ids.contains(&backend.id));
    names.extend(found.iter().filter_map(|backend| backend.name.as_deref()));
    missing.retain(|backend| {
        backend
            .name
            .as_deref()
            .is_none_or(|name| !names.contains(name))
    });
    let arguments = BTreeSet::from_iter(missing.into_iter().map(ConfiguredBackend::add_arguments));
    arguments.into_iter().collect()
}

/// The backends of the ring that are not `configured`, and cannot have come from DNS. Where operators add backends by
/// command, only those count that no command has touched: an earlier list had them.
fn unlisted_backends(
    configured: &[ConfiguredBackend],
    config: &Config,
    snapshot: &Snapshot,
) -> Vec<BackendId> {
    let ids = BTreeSet::from_iter(configured.iter().map(|backend| backend.id));
    let names = BTreeSet::from_iter(
        configured
            .iter()
            .filter_map(|backend| backend.name.as_deref()),
    );
    let is_from_dns = |backend: &BackendView| match backend.id.is_named() {
        true => !config.backend_services.is_empty(),
        false => backend
            .name
            .as_deref()
            .is_some_and(|name| names.contains(name)),
    };
    let present = snapshot.backends.iter().flatten();
    present
        .filter(|backend| !ids.contains(&backend.id) && !is_from_dns(backend))
        .filter(|backend| config.backend_auto_add || backend.shown.ordered.0 == 0)
        .map(|backend| backend.id)
        .collect()
}

/// The configured backends that the ring has with another tag.
fn retagged_backends(configured: &[ConfiguredBackend], snapshot: &Snapshot) -> Vec<String> {
    let present = snapshot.backends.iter().flatten();
    let tags = BTreeMap::from_iter(present.map(|backend| (backend.id, backend.shown.tag)));
    let is_retagged = |backend: &&ConfiguredBackend| {
        tags.get(&backend.id)
            .is_some_and(|tag| snapshot.tag(backend.tag.as_bytes()) != Some(*tag))
    };
    configured
        .iter()
        .filter(is_retagged)
        .map(ConfiguredBackend::add_arguments)
        .collect()
}
