//! Proxies whose settings place one user differently.

use super::{CanLogIn, Objection};
use crate::ring::Setting;
use homing_wire::ring::MemberId;

/// A warning: everybody can log in, but a user may be on two backends.
pub(super) fn objection((neighbour, setting): (MemberId, Setting)) -> Objection {
    let key = setting.key();
    Objection {
        everybody: CanLogIn::Yes,
        text: format!("{key} differs from proxy {neighbour}: a user can be on two backends"),
        look: "homing config show",
    }
}
