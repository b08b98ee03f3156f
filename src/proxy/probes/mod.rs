//! Periodic work in four threads: `mail-probe` keeps what the listeners offer up to date, `mail-tls` checks TLS,
//! `mail-passwords` sees that backends check passwords, and `mail-reload` follows the files of CAs and CRLs.
//!
//! | module | what it does |
//! |---|---|
//! | `targets` | the services at which clients log in, and how each is reached |
//! | `tls_checks` | the thread `mail-tls` |
//! | `capabilities` | the thread `mail-probe`, and its questions to backends |
//! | `missing_mechanisms` | warns of mechanisms that only the backends offer |
//! | `common_offer` | what clients are offered of the answers |
//! | `auth_offers` | what Dovecot's auth offers clients |
//! | `utf8_offers` | whether the backends have SMTPUTF8 in LMTP |
//! | `new_backend` | the probe before `backend add` |
//! | `wrong_passwords` | the thread `mail-passwords`, and its logins |
//! | `reloads` | the thread `mail-reload` |

mod auth_offers;
mod capabilities;
mod common_offer;
mod missing_mechanisms;
pub(crate) mod new_backend;
mod reloads;
mod targets;
mod tls_checks;
mod utf8_offers;
mod wrong_passwords;

use std::io;
use std::sync::Arc;

use crossbeam::channel::{Sender, bounded};
use homing_os::threads::{self, Cpus};
use homing_user_table::UserTable;

use crate::backend::secured::Secured;
use crate::listen::listeners::Listeners;
use crate::mail_proxy::MailProxy;
use capabilities::CapabilityProbes;
use reloads::Reloads;
use targets::Targets;
use tls_checks::TlsChecks;
use wrong_passwords::WrongPasswords;

/// The threads that probe backends and reload CAs. They end soon after this is dropped.
pub(crate) struct ProbeThreads {
    _stop: Sender<()>,
}

impl ProbeThreads {
    /// # Errors
    /// Out of threads.
    pub fn start(
        user_table: &Arc<UserTable>,
        listeners: &Arc<Listeners>,
        secured: Arc<Secured>,
        proxy: &Arc<MailProxy>,
    ) -> io::Result<ProbeThreads> {
        let (stop, stopped) = bounded(0);
        let checks_stopped = stopped.clone();
        let reloads_stopped = stopped.clone();
        let wrong_passwords = WrongPasswords {
            user_table: Arc::clone(user_table),
            listeners: Arc::clone(listeners),
            secured: Arc::clone(&secured),
            proxy: Arc::clone(proxy),
        };
        wrong_passwords.start(stopped.clone())?;
        let targets = Targets::new(user_table, listeners);
        let probes =
            CapabilityProbes::new(targets, Arc::clone(listeners), secured, Arc::clone(proxy));
        threads::spawn("mail-probe", Cpus::All, move || probes.work(&stopped))?;
        let checks = TlsChecks::new(user_table, Arc::clone(listeners), Arc::clone(proxy));
        threads::spawn("mail-tls", Cpus::All, move || checks.work(&checks_stopped))?;
        let reloads = Reloads::new(Arc::clone(listeners), Arc::clone(proxy));
        threads::spawn("mail-reload", Cpus::All, move || {
            reloads.run(&reloads_stopped)
        })?;
        Ok(ProbeThreads { _stop: stop })
    }
}
