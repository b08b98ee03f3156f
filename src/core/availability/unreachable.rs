//! Backends that this proxy's mail threads cannot connect to, and whether other proxies have the same trouble.

use crate::findings::{self, Statement};
use homing_wire::identity::BackendId;

/// A backend that this proxy cannot connect to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnreachableBackend {
    /// The backend's id.
    pub id: BackendId,
    /// Other proxies whose health checks it passes.
    pub passes_elsewhere: u32,
    /// Other proxies whose health checks it fails.
    pub fails_elsewhere: u32,
}

impl UnreachableBackend {
    /// `proxies` counts this one too.
    pub(super) fn objection(&self, proxies: u32) -> Statement {
        let (backend, passes, fails) = (self.id, self.passes_elsewhere, self.fails_elsewhere);
        let others = proxies.saturating_sub(1).max(passes + fails);
        let proxy = if others > 0 && passes == others {
            "this proxy alone"
        } else {
            "this proxy"
        };
        let elsewhere = match (passes, fails) {
            _ if others == 0 => String::new(),
            (0, 0) => "; no other proxy reports a health check of it".to_owned(),
            (0, _) => format!("; it fails the checks of {fails} of {others} other proxies too"),
            _ => format!("; it passes the checks of {passes} of {others} other proxies"),
        };
        findings::cannot_connect(proxy, backend, elsewhere)
    }
}

#[test]
fn only_the_checks_of_all_other_proxies_show_that_this_proxy_is_alone() {
    let text = |proxies, passes_elsewhere, fails_elsewhere| {
        let backend = UnreachableBackend {
            id: [10, 0, 0, 1].into(),
            passes_elsewhere,
            fails_elsewhere,
        };
        let text = backend.objection(proxies).text;
        text.replace(
            "cannot connect to backend 10.0.0.1, and rejects logins there",
            "…",
        )
    };
    assert_eq!(text(1, 0, 0), "this proxy …");
    assert_eq!(
        text(3, 2, 0),
        "this proxy alone …; it passes the checks of 2 of 2 other proxies"
    );
    assert_eq!(
        text(3, 1, 0),
        "this proxy …; it passes the checks of 1 of 2 other proxies"
    );
    assert_eq!(
        text(3, 0, 2),
        "this proxy …; it fails the checks of 2 of 2 other proxies too"
    );
    assert_eq!(
        text(3, 0, 0),
        "this proxy …; no other proxy reports a health check of it"
    );
}
