//! Changes of backends as events, no matter who made them.

use std::collections::BTreeMap;

use homing_core::snapshot::{BackendState, BackendView, Snapshot};
use homing_wire::health::{Kind, Mark, MarkLine};
use homing_wire::identity::BackendId;

/// Backends that change in the same way at once, of which each has an event; more have one together.
const SINGLE_MAX: usize = 8;

/// How a backend is other than it was.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Change {
    level: &'static str,
    /// `is` and `are`, or the like.
    verb: [&'static str; 2],
    what: String,
}

/// What is other than it was, in words, each with how bad it is. `marks`: who has set which backend's state.
pub fn changes(
    before: &Snapshot,
    now: &Snapshot,
    marks: &[MarkLine],
) -> Vec<(&'static str, String)> {
    fn find(snapshot: &Snapshot, id: BackendId) -> Option<&BackendView> {
        snapshot.backends.iter().flatten().find(|it| it.id == id)
    }
    let mut changes: BTreeMap<Change, Vec<String>> = BTreeMap::new();
    let mut add = |level, verb, what, id: BackendId| {
        let change = Change { level, verb, what };
        changes.entry(change).or_default().push(id.to_string());
    };
    for backend in now.backends.iter().flatten() {
        let (id, shown) = (backend.id, backend.shown);
        let Some(old) = find(before, id).map(|it| it.shown) else {
            let what = format!("new, with weight {}", shown.weight);
            add("info", ["is", "are"], what, id);
            continue;
        };
        if old.down != shown.down {
            let mark = marks.iter().find(|line| line.backend == id);
            let by = match mark.is_some_and(|line| is_by_health(line.mark, shown)) {
                true => " by health",
                false => "",
            };
            match shown.down {
                true => add("warning", ["is", "are"], format!("down{by}"), id),
                false => add("info", ["is", "are"], format!("up{by}"), id),
            }
        }
        if old.weight != shown.weight {
            let what = format!("weight {}, after {}", shown.weight, old.weight);
            add("info", ["has", "have"], what, id);
        }
    }
    let gone = before.backends.iter().flatten();
    for backend in gone.filter(|it| find(now, it.id).is_none()) {
        add("warning", ["was", "were"], "removed".to_owned(), backend.id);
    }
    changes.iter().flat_map(|it| events(it.0, it.1)).collect()
}

/// One event for each backend, or one for all where they would push out everything else.
fn events(change: &Change, backends: &[String]) -> Vec<(&'static str, String)> {
    let (level, [one, many], what) = (change.level, change.verb, &change.what);
    if let [first, .., last] = backends
        && backends.len() > SINGLE_MAX
    {
        let count = backends.len();
        let text = format!("{count} backends {many} {what}: {first} to {last}");
        return vec![(level, text)];
    }
    let event = |ip| (level, format!("backend {ip} {one} {what}"));
    backends.iter().map(event).collect()
}

/// Whether health has taken a backend up or down, and not an operator.
fn is_by_health(mark: Mark, shown: BackendState) -> bool {
    let is_back = mark.kind == Kind::Auto && mark.at == shown.last_updown_change.0;
    mark.is_down_by_health() || is_back && !shown.down
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_backends_that_change_at_once_are_one_event() {
        let change = Change {
            level: "info",
            verb: ["is", "are"],
            what: "up by health".to_owned(),
        };
        let backends: Vec<_> = (1..=9).map(|last| format!("10.0.0.{last}")).collect();
        assert_eq!(
            events(&change, &backends),
            [(
                "info",
                "9 backends are up by health: 10.0.0.1 to 10.0.0.9".to_owned()
            )]
        );
        let few = events(&change, &backends[..8]);
        assert_eq!(few.len(), 8);
        assert_eq!(few[7].1, "backend 10.0.0.8 is up by health");
    }
}
