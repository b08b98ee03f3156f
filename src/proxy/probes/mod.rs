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
//! | `port_checks` | connections that stand for those of clients at one server |
//! | `new_backend` | the probe before `backend add` and `enable` |
//! | `survey` | which servers would get a password, for `homing check` and `backend trust` |
//! | `wrong_passwords` | the thread `mail-passwords`, and its logins |
//! | `reloads` | the thread `mail-reload` |

mod auth_offers;
mod capabilities;
mod common_offer;
mod missing_mechanisms;
mod new_backend;
pub(crate) mod port_checks;
mod reloads;
pub(crate) mod survey;
mod targets;
mod tls_checks;
mod utf8_offers;
mod wrong_passwords;

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use arc_swap::ArcSwap;
use crossbeam::channel::{Sender, bounded};
use homing_os::threads::{self, Cpus};
use homing_user_table::UserTable;
use homing_wire::identity::BackendService;

use crate::listen::listeners::Listeners;
use crate::mail_proxy::MailProxy;
use capabilities::CapabilityProbes;
use reloads::Reloads;
use targets::Targets;
use tls_checks::TlsChecks;
use wrong_passwords::WrongPasswords;

/// The ports that offered STARTTLS at their last capability probe. They get TLS checks also where TLS is optional.
type TlsOffers = Arc<ArcSwap<BTreeSet<BackendService>>>;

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
        proxy: &Arc<MailProxy>,
    ) -> io::Result<ProbeThreads> {
        let (stop, stopped) = bounded(0);
        let checks_stopped = stopped.clone();
        let reloads_stopped = stopped.clone();
        let wrong_passwords = WrongPasswords {
            user_table: Arc::clone(user_table),
            listeners: Arc::clone(listeners),
            proxy: Arc::clone(proxy),
        };
        wrong_passwords.start(stopped.clone())?;
        let targets = Targets::new(user_table, listeners);
        let tls_offers = TlsOffers::default();
        let probes = CapabilityProbes::new(
            targets,
            Arc::clone(listeners),
            Arc::clone(&tls_offers),
            Arc::clone(proxy),
        );
        threads::spawn("mail-probe", Cpus::All, move || probes.work(&stopped))?;
        let checks = TlsChecks::new(
            user_table,
            Arc::clone(listeners),
            tls_offers,
            Arc::clone(proxy),
        );
        threads::spawn("mail-tls", Cpus::All, move || checks.work(&checks_stopped))?;
        let reloads = Reloads::new(Arc::clone(listeners), Arc::clone(proxy));
        threads::spawn("mail-reload", Cpus::All, move || {
            reloads.run(&reloads_stopped)
        })?;
        Ok(ProbeThreads { _stop: stop })
    }
}
