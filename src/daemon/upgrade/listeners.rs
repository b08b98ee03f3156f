//! The new process: from the listeners of the old process to those of its own configuration.

use std::os::fd::{AsFd, OwnedFd};

use socket2::SockRef;

use crate::keeper::messages::{decode_listeners, is_same};
use crate::keeper::{ChangeError, Keeper, KeeperEvent, PreparedChange};
use crate::preflight::Refused;
use crate::sockets::default_admin;
use homing_dovecot::upgrade::TransferredRelay;
use homing_os::BACKLOG;
use homing_settings::{Config, Listener, place_text};
use homing_wire::upgrade::{Fault, Kind, Offer};

/// The listeners of the configuration, by who makes them.
#[derive(Debug)]
pub struct ListenerPlan {
    /// The keeper's listeners, in the order that it has after the commit.
    pub kept: Vec<Listener>,
    /// The listeners of socket units, in the order of the offer.
    pub handed: Vec<Listener>,
    /// What is left to do after the commit.
    pub change: ListenerChange,
}

/// Puts a [`ListenerPlan`] in force. Nothing changes if it is dropped.
#[derive(Debug)]
pub struct ListenerChange {
    /// `None`: the keeper cannot change its list.
    prepared: Option<PreparedChange>,
    /// For each listener of the offer its place in the new list. `None`: it is removed.
    places: Vec<Option<usize>>,
    /// Places in the new list of those that have another type now.
    retyped: Vec<usize>,
    /// The old process's default admin socket, if the configuration has none.
    pub needless_admin: Option<OwnedFd>,
}

impl ListenerPlan {
    /// Has the keeper make the new listeners, while the old process serves on. `keeper`: its socket, if that came with the
    /// offer. It is asked even if the offer fits: a process that has died after its commit may have changed its list.
    ///
    /// # Errors
    /// A listener cannot be made, or the change needs a restart.
    pub fn make(
        settings: &Config,
        offer: &Offer,
        keeper: Option<OwnedFd>,
    ) -> Result<Self, Refused> {
        let mut kept = settings.listeners.clone();
        let handed = offer.handed.iter().map(|it| take_handed(&mut kept, it));
        let handed = handed.collect::<Result<_, _>>()?;
        let before = decode_listeners(&offer.kept)
            .map_err(|_| Refused::environment(Fault::Damaged(Kind::Offer)))?;
        let asked = keeper.map(|it| PreparedChange::ask(it.as_fd(), &kept));
        let prepared = match asked {
            Some(Ok(prepared)) => Some(prepared),
            None | Some(Err(ChangeError::NoAnswer)) => {
                kept = in_order_of(&before, kept)?;
                None
            }
            Some(Err(ChangeError::Refused(error))) => {
                let refused = error.class.refusal(&error.sentence);
                return Err(refused.unwrap_or_else(|| Refused::environment(error)));
            }
            Some(Err(error)) => return Err(Refused::environment(error)),
        };
        let place = |old: &Listener| kept.iter().position(|it| it.place == old.place);
        let places: Vec<Option<usize>> = before.iter().map(place).collect();
        let kinds = places.iter().zip(&offer.kinds);
        let retyped = kinds.filter_map(|(at, kind)| at.filter(|at| kept[*at].kind.name() != kind));
        let change = ListenerChange {
            prepared,
            retyped: retyped.collect(),
            places,
            needless_admin: None,
        };
        Ok(ListenerPlan {
            kept,
            handed,
            change,
        })
    }
}

fn take_handed(configured: &mut Vec<Listener>, place: &str) -> Result<Listener, Refused> {
    let at = configured
        .iter()
        .position(|it| place_text(&it.place) == place);
    at.map(|at| configured.remove(at)).ok_or_else(|| {
        Refused::config(format!(
            "the configured listeners lack {place}, which a socket unit has made: change the unit too, and restart Homing"
        ))
    })
}

/// `configured` in the order of a keeper that cannot change its list. It knows neither types nor `allow`.
fn in_order_of(
    before: &[Listener],
    mut configured: Vec<Listener>,
) -> Result<Vec<Listener>, Refused> {
    let refusal = |listener: &Listener| {
        Refused::config(format!(
            "the configured listeners are not those of the running proxy: restart it. Its keeper process does not \
             respond, or is too old to change {} in an upgrade",
            place_text(&listener.place)
        ))
    };
    let mut sorted = Vec::new();
    for old in before {
        let at = configured.iter().position(|it| is_same(it, old));
        sorted.push(configured.remove(at.ok_or_else(|| refusal(old))?));
    }
    configured.first().map_or(Ok(sorted), |it| Err(refusal(it)))
}

impl ListenerChange {
    /// The old process has committed. `transferred`: its descriptors, by their place in the offer. Returns what there is to
    /// accept from, by the new list. A FIFO that is removed leaves `relays` too.
    pub(crate) fn commit(
        self,
        keeper: Option<&Keeper>,
        transferred: Vec<KeeperEvent>,
        relays: &mut Vec<TransferredRelay>,
    ) -> Vec<KeeperEvent> {
        let mut events = Vec::new();
        for event in transferred {
            let KeeperEvent::Made { index, fd } = event else {
                continue;
            };
            match self.places.get(index).copied().flatten() {
                Some(index) => events.push(KeeperEvent::Made { index, fd }),
                None => relays.retain(|relay| !relay.is_fifo(&fd)),
            }
        }
        match self.prepared.zip(keeper).map(|(it, at)| it.commit(at)) {
            Some(Ok(all)) => events = all,
            Some(Err(error)) => tracing::error!("upgrade: listeners may be missing: {error}"),
            None => {}
        }
        for event in &events {
            if let KeeperEvent::Made { index, fd } = event
                && self.retyped.contains(index)
            {
                turn_away_waiting(fd);
            }
        }
        self.needless_admin.iter().for_each(default_admin::give_up);
        events
    }
}

/// Clients in the kernel's queue have come for the old type, and under the old mode.
fn turn_away_waiting(listener: &OwnedFd) {
    for _ in 0..=BACKLOG {
        if SockRef::from(listener).accept().is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keeper::messages::encode_listeners;
    use homing_settings::{ListenAddress, ListenerKind};

    fn at(kind: ListenerKind, path: &str, mode: u32) -> Listener {
        Listener::new(kind, ListenAddress::Unix(path.into()), mode)
    }

    #[test]
    fn without_the_keeper_only_order_and_type_may_change() {
        use ListenerKind::{Admin, Login, Userdb};
        let (login, userdb) = (at(Login, "/a", 0o666), at(Userdb, "/b", 0o600));
        let (admin, retyped) = (at(Admin, "/c", 0o600), at(Login, "/b", 0o600));
        let offer = Offer {
            kept: encode_listeners(&[login.clone(), userdb.clone()]).unwrap(),
            kinds: vec!["login".to_owned(), "userdb".to_owned()],
            handed: vec!["/c".to_owned()],
        };
        let plan = |listeners: &[&Listener]| {
            let settings = Config {
                listeners: listeners.iter().copied().cloned().collect(),
                ..Default::default()
            };
            ListenerPlan::make(&settings, &offer, None)
        };
        let changed = plan(&[&retyped, &admin, &login]).unwrap();
        assert_eq!(changed.kept, [login.clone(), retyped]);
        assert_eq!(changed.handed, std::slice::from_ref(&admin));
        assert_eq!(changed.change.retyped, [1]);
        for (other, named) in [
            (vec![&login, &userdb], "/c"),
            (vec![&admin, &login, &at(Userdb, "/b", 0o666)], "/b"),
            (vec![&admin, &login, &userdb, &at(Login, "/d", 0o666)], "/d"),
            (vec![&admin, &userdb], "/a"),
        ] {
            let why = plan(&other).unwrap_err().sentence;
            assert!(why.contains(named) && why.contains("restart"), "{why}");
        }
    }
}
