//! The settings by which a Dovecot 2.4 reads any IMAP server.
//!
//! They travel in the doveadm command, and count only for it. So the password is in no configuration, argument list or
//! log of the new backend. Only the plugin and the namespace for POP3 cannot be set so.

use homing_dial::backend::TlsPlan;
use homing_mail::{Protocol, Secret};
use homing_settings::backend_tls::Endpoint;
use homing_wire::copy::DifferenceKind;
use homing_wire::identity::BackendService;

use super::namespaces::NamespaceOptions;
use super::{Mirror, PROBE, word};
use crate::CopyError;
use crate::account::{Account, ClientView, DoveadmView};

/// Where the namespace of the manual shows the source's POP3 mailbox.
const POP3_MAILBOX: &str = "POP3-MIGRATION/INBOX";
/// A GUID that no folder has. Under the prefix `INBOX.` dsync copies the INBOX whatever name it is given, and the probe
/// would copy it without UIDLs.
const NO_GUID: &str = "5f1c9a7e5f1c9a7e5f1c9a7e5f1c9a7e";

/// The arguments of the command.
#[derive(Default)]
struct Arguments(Vec<Secret>);

impl Arguments {
    fn set(&mut self, name: &str, value: impl AsRef<[u8]>) {
        let setting = [name.as_bytes(), b"=", value.as_ref()].concat();
        self.0.extend([word("-p"), Secret::new(setting)]);
    }

    /// Reaches a protocol of the source as Homing's own login does.
    fn connect(
        &mut self,
        source: &ClientView<'_>,
        protocol: Protocol,
        needs_tls: bool,
    ) -> Result<(), CopyError> {
        let Account {
            caller,
            backend,
            name: user,
            ..
        } = source.account;
        let snapshot = caller.tier.user_table.snapshot();
        let (plan, _) = caller
            .access
            .plan_login(backend.id, protocol, needs_tls, &snapshot);
        let is_implicit = matches!(plan.tls, TlsPlan::Implicit(_));
        let (driver, tls, port) = match protocol {
            Protocol::Imap if is_implicit => ("imapc", "imaps", plan.port),
            Protocol::Imap if source.has_tls || needs_tls => ("imapc", "starttls", plan.port),
            Protocol::Imap => ("imapc", "no", plan.port),
            _ if is_implicit => ("pop3c", "pop3s", plan.port),
            // After STLS the pop3c of 2.4.0 to 2.4.4 never logs in.
            _ if needs_tls => ("pop3c", "pop3s", protocol.tls_port().unwrap_or(plan.port)),
            _ => ("pop3c", "no", plan.port),
        };
        let endpoint = Endpoint::of(BackendService::new(backend.id, port), &snapshot.locators);
        let exceptions = caller.access.config(&backend.tag).tls_exceptions();
        let verifies = exceptions.verifies(endpoint);
        let name = match plan.tls {
            TlsPlan::Implicit(tls) | TlsPlan::OnRequest(tls) if verifies => tls.name,
            _ => None,
        };
        let login = backend.migration_login()?;
        let mut set = |name: &str, value: &[u8]| self.set(&format!("{driver}_{name}"), value);
        set(
            "host",
            name.map_or_else(|| backend.address.to_string(), String::from)
                .as_bytes(),
        );
        set("port", port.to_string().as_bytes());
        set("ssl", tls.as_bytes());
        set("user", user.as_bytes());
        set(
            "master_user",
            login.master_user.as_deref().unwrap_or_default().as_bytes(),
        );
        set("password", &login.password);
        self.set(
            "ssl_client_require_valid_cert",
            if verifies { "yes" } else { "no" },
        );
        Ok(())
    }
}

impl<'a> Mirror<'a> {
    /// A mirror that copies from the IMAP and POP3 ports of the source. UIDLs cost the headers of the whole INBOX, in
    /// both protocols.
    pub fn by_imapc(
        clients: &'a [ClientView<'a>; 2],
        target: &'a DoveadmView<'a>,
        with_uidls: bool,
    ) -> Result<Mirror<'a>, CopyError> {
        let [source, seen_target] = clients;
        let request = source.account.request;
        let needs_tls = !request.allow_clear_text
            && (source.account.backend.logins_need_tls || target.account.backend.logins_need_tls);
        let mut arguments = Arguments::default();
        arguments.connect(source, Protocol::Imap, needs_tls)?;
        arguments.set(
            "namespace_separator",
            seen_target.namespaces.main().separator.to_string(),
        );
        // imapc would bring the server's own METADATA, and no removals. Homing copies it by IMAP.
        arguments.set("imapc_features", "no-metadata no-acl");
        // From 2.4.3 on imapc would rename folders with decomposed accents at the source.
        arguments.set("mailbox_list_normalize_names_to_nfc", "no");
        // Without it each message costs a round trip.
        arguments.set("mail_prefetch_count", "50");
        if with_uidls && source.account.allows_pop3()? {
            arguments.connect(source, Protocol::Pop3, needs_tls)?;
            arguments.set("pop3_migration_mailbox", POP3_MAILBOX);
            // Mail that arrives meanwhile would fail the pass. The comparison judges the UIDLs.
            arguments.set("pop3_migration_ignore_missing_uidls", "yes");
            arguments.set("pop3_migration_ignore_extra_uidls", "yes");
        }
        arguments.0.extend([word("--"), word("imapc:")]);
        Ok(Mirror {
            source: source.account,
            target,
            location: arguments.0,
            namespaces: NamespaceOptions::for_imapc(clients, target)?,
            original: source,
        })
    }

    /// Connects by imapc without copying a folder, and fails if the target cannot keep UIDLs. A mirror would succeed
    /// all the same.
    pub fn probe_imapc(&self) -> Result<(), CopyError> {
        // Only a loaded plugin objects to this value, once for each namespace.
        let invalid = format!("pop3_migration_skip_size_check={PROBE}");
        let answer = self.repeat(
            &["backup", "-m", PROBE, "-g", NO_GUID, "-p", &invalid],
            &self.namespaces.main,
        )?;
        match (
            answer.mentions("Invalid boolean"),
            answer.mentions("pop3c("),
        ) {
            (false, _) if self.needs_uidls() => Err(self.lacks("the plugin pop3_migration")),
            (_, false) if self.needs_uidls() => Err(self.lacks("the namespace POP3-MIGRATION/")),
            _ => Ok(()),
        }
    }

    fn needs_uidls(&self) -> bool {
        let request = self.source.request;
        !request
            .accept
            .iter()
            .chain(&request.unserved)
            .any(|kind| *kind == DifferenceKind::Uidls)
    }

    fn lacks(&self, what: &str) -> CopyError {
        CopyError::Failed(format!(
            "{} lacks {what}, so POP3 clients would download their mail again: add the block `protocol doveadm` \
             (docs/migrate/imap-server.md), or use --accept uidls",
            self.target.account.backend
        ))
    }
}
