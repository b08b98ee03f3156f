//! Homing's own proxy leaves its tier, and joins it again.

use super::failure::{Failure, Outcome};
use super::source::Common;
use super::{Done, connect_to_proxy};
use homing_api::operator::Answer;
use homing_wire::admin::{Command, Presence, Reply};

/// Has the proxy accept readers, or not.
pub(super) fn run(common: &Common, order: Presence) -> Done {
    let mut client = connect_to_proxy(common, "has a proxy that can leave")?;
    let place = client.place().to_string();
    match client.request(&Command::Presence(order))? {
        Answer::Known(Reply::Ok) => Ok(Outcome::default()),
        Answer::Known(Reply::NotFound) => Err(Failure::not_found(format!(
            "{place}: this Homing has no listener for mail readers"
        ))),
        Answer::Known(Reply::TryAgain) => Err(Failure::temporary(format!(
            "{place}: not all listeners could be changed; its log says why. Try it again"
        ))),
        other => Err(Failure::temporary(other.text())),
    }
}
