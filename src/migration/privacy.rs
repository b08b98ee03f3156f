//! Whether a copy is as private as the logins at its two backends.
//!
//! A copy has three connections, and each carries the doveadm password: one from Homing to each backend, and that of
//! dsync from the target to the source.

use homing_wire::identity::BackendId;

/// When TLS begins at a backend's doveadm port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PortTls {
    Never,
    /// Homing can use that, but dsync cannot.
    StartTls,
    /// TLS begins with the first byte.
    Implicit,
}

/// The TLS that one backend needs, and the TLS that it has.
#[derive(Clone, Copy, Debug)]
pub(super) struct BackendPrivacy {
    pub id: BackendId,
    pub logins_need_tls: bool,
    pub port: PortTls,
}

/// A connection that would have no TLS, although logins need it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum ClearText {
    #[error(
        "logins at backend {demanding} need TLS, but dsync has no STARTTLS, and would send the mail and the doveadm \
         password in clear text: give backend {old} {REMEDIES}"
    )]
    Dsync {
        demanding: BackendId,
        old: BackendId,
    },
    #[error(
        "logins at backend {0} need TLS, but Homing would send the doveadm password there in clear text: give that \
         backend {REMEDIES}"
    )]
    Commands(BackendId),
    #[error(
        "logins at backend {old} need TLS, but Homing would send their password to backend {new} in clear text: give \
         that backend {REMEDIES}"
    )]
    Password { old: BackendId, new: BackendId },
}

const REMEDIES: &str = "a doveadm listener with ssl = yes and set doveadm_backend_tls_port, or use --allow-clear-text. \
    Backends without any TLS belong into mail_backends_without_tls";

/// Fails if a connection to or from a backend whose logins need TLS would have none.
pub(super) fn check(source: BackendPrivacy, target: BackendPrivacy) -> Result<(), ClearText> {
    for backend in [source, target]
        .into_iter()
        .filter(|backend| backend.logins_need_tls)
    {
        if source.port != PortTls::Implicit {
            return Err(ClearText::Dsync {
                demanding: backend.id,
                old: source.id,
            });
        }
        if backend.port == PortTls::Never {
            return Err(ClearText::Commands(backend.id));
        }
    }
    Ok(())
}

/// As [`check`], for a copy by IMAP. The target's doveadm port gets the password of the `source`.
pub(super) fn check_imapc(
    source: BackendId,
    source_needs_tls: bool,
    target: BackendPrivacy,
) -> Result<(), ClearText> {
    match target.port {
        PortTls::Never if target.logins_need_tls => Err(ClearText::Commands(target.id)),
        PortTls::Never if source_needs_tls => Err(ClearText::Password {
            old: source,
            new: target.id,
        }),
        _ => Ok(()),
    }
}

#[test]
fn the_password_for_imapc_needs_tls_if_either_backend_demands_it() {
    let id = [10, 0, 0, 1].into();
    let target = |logins_need_tls, port| BackendPrivacy {
        id,
        logins_need_tls,
        port,
    };
    assert!(check_imapc(id, false, target(false, PortTls::Never)).is_ok());
    assert!(check_imapc(id, true, target(true, PortTls::StartTls)).is_ok());
    assert!(check_imapc(id, true, target(false, PortTls::Never)).is_err());
    assert!(check_imapc(id, false, target(true, PortTls::Never)).is_err());
}

#[test]
fn the_demand_of_either_backend_applies_to_dsync_and_to_its_own_port() {
    use PortTls::{Implicit, Never, StartTls};
    let (old, new) = ([10, 0, 0, 1].into(), [10, 0, 0, 2].into());
    let dsync = |demanding| Err(ClearText::Dsync { demanding, old });
    for (source, target, expected) in [
        ((false, Never), (false, Never), Ok(())),
        ((true, StartTls), (true, StartTls), dsync(old)),
        ((true, StartTls), (false, Implicit), dsync(old)),
        ((false, Never), (true, Implicit), dsync(new)),
        ((true, Implicit), (true, StartTls), Ok(())),
        ((true, Implicit), (false, Never), Ok(())),
        (
            (true, Implicit),
            (true, Never),
            Err(ClearText::Commands(new)),
        ),
    ] {
        let backend = |id, (logins_need_tls, port)| BackendPrivacy {
            id,
            logins_need_tls,
            port,
        };
        assert_eq!(
            check(backend(old, source), backend(new, target)),
            expected,
            "{source:?} {target:?}"
        );
    }
}
