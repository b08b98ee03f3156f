//! A range of addresses as the argument of a command: the backends of a rack.

use std::collections::BTreeSet;

use crate::operator::connect;
use crate::operator::connection::backends::{Target, range_of};
use crate::operator::connection::source::AdminOptions;
use crate::operator::display::output::lossy;
use crate::operator::failure::Failure;
use homing_api::in_service::takes_users;
use homing_wire::admin::{Host, PairRole};
use homing_wire::identity::BackendId;

/// For a daemon that does not tell its `health_floor`.
const DEFAULT_FLOOR: u32 = 50;

/// What a range must leave in service in each of its tags.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reserve {
    None,
    /// Somewhere for the users of a drain to go.
    OneBackend,
    /// `health_floor`.
    Floor,
}

/// What `host` stands for. A range that does not leave the `reserve` is refused, also in a dry run.
pub(crate) fn target<'a>(
    common: &AdminOptions,
    host: &'a str,
    reserve: Reserve,
    is_dry_run: bool,
) -> Result<Target<'a>, Failure> {
    let Some(range) = range_of(host)? else {
        return Ok(Target::Host(host));
    };
    let mut client = connect(common)?;
    let all = client.hosts()?;
    let ids = BTreeSet::from_iter(all.iter().map(|backend| backend.id));
    let is_backend = |id: &BackendId| ids.contains(id);
    let chosen = Vec::from_iter(range.into_iter().map(BackendId::new).filter(is_backend));
    if chosen.is_empty() {
        return Err(Failure::not_found(format!(
            "{host}: no backend is in this range: `homing status` shows the backends"
        )));
    }
    let shortage = match reserve {
        Reserve::None => None,
        Reserve::OneBackend => shortage(&all, &chosen, 0)
            .map(|text| format!("{text}, so its users cannot leave. Check the range")),
        Reserve::Floor => {
            let floor = client.features()?.health_floor.unwrap_or(DEFAULT_FLOOR);
            shortage(&all, &chosen, floor).map(|text| {
                format!("{text}, and health_floor is {floor} %. Check the range, or add --force")
            })
        }
    };
    match shortage {
        Some(text) if is_dry_run => Err(Failure::temporary(format!(
            "{host} would be refused: {text}"
        ))),
        Some(text) => Err(Failure::temporary(format!(
            "{host}: nothing was changed: {text}"
        ))),
        None => Ok(Target::Range(chosen)),
    }
}

/// The first tag of which less than `floor` percent would be left in service without `leaving`, in words.
fn shortage(all: &[Host], leaving: &[BackendId], floor: u32) -> Option<String> {
    let leaving = BTreeSet::from_iter(leaving.iter().copied());
    let serving = || all.iter().filter(|backend| takes_users(backend));
    let concerned = serving().filter(|backend| leaving.contains(&backend.id));
    let tags = BTreeSet::from_iter(concerned.map(|backend| &backend.tag));
    tags.into_iter().find_map(|tag| {
        let of_tag = |backend: &&Host| backend.tag == *tag && PairRole::serves(backend.role);
        let total = all.iter().filter(of_tag).count();
        let left = serving()
            .filter(of_tag)
            .filter(|backend| !leaving.contains(&backend.id))
            .count();
        let of = if tag.is_empty() {
            String::new()
        } else {
            format!(" of tag {}", lossy(tag))
        };
        (left == 0 || left * 100 < total * floor as usize)
            .then(|| format!("it would leave {left} of {total} backends{of} in service"))
    })
}
