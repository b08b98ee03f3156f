//! What a listener for mail readers expects of load balancers in front of it.

use super::problem::Problems;
use super::{Config, Haproxy, ListenerKind, key};

/// The keys of a `[[listener]]` table, each with its place in the file.
#[derive(Clone, Copy, Default)]
pub(super) struct LoadBalancers {
    pub named: Option<(bool, usize)>,
    pub secured: Option<(bool, usize)>,
}

impl LoadBalancers {
    /// What they mean together.
    pub fn haproxy(self, kind: ListenerKind, problems: &mut Problems<'_>) -> Haproxy {
        let yes = |key: Option<(bool, usize)>| key.filter(|(is_yes, _)| *is_yes);
        if let Some((_, at)) = yes(self.named).filter(|_| kind.mail().is_none()) {
            let what = format!("A listener of type {} takes no PROXY header", kind.name());
            let accepted = "only for mail readers, as with type = \"imap\"";
            problems.error(Some(at), "listener.haproxy", what, accepted);
        }
        match (yes(self.named), yes(self.secured)) {
            (Some(_), None) => Haproxy::Named,
            (Some(_), Some(_)) => Haproxy::Secured,
            (None, None) => Haproxy::No,
            (None, Some((_, at))) => {
                let what = "Without a PROXY header there is nothing to be secured";
                let accepted = "only with haproxy = true";
                problems.error(Some(at), "listener.haproxy_secured", what, accepted);
                Haproxy::No
            }
        }
    }
}

/// Whether some load balancer can be named.
pub(super) fn check(s: &Config, problems: &mut Problems<'_>) {
    let mut listeners = s.listeners.iter();
    if s.haproxy_trusted_networks.is_empty() && listeners.any(|it| it.haproxy != Haproxy::No) {
        let what = "It is not set, so that haproxy = true of a listener has no effect: name the networks of the load \
                    balancers";
        problems.warning(None, key::haproxy_trusted_networks.name, what);
    }
}
