//! `homing run` in the place of a director that runs (docs/protocol/takeover.md).

use std::mem::take;

use super::direct::{control_source, direct, drop_privileges, override_cores, prepare, read_again};
use super::log::Level;
use super::{RunOptions, state};
use crate::control::{Handed, Origin, Succession};
use crate::keeper::{KeeperEvent, messages};
use crate::preflight::Refused;
use crate::sockets::default_admin::DefaultAdmin;
use crate::takeover::DEFAULT_ADMIN;
use crate::takeover::give::Program;
use crate::takeover::take::OldProcess;
use homing_settings::{Config, Listener, Sockets, place_text};
use homing_wire::takeover::Offer;

/// Takes over, and directs until told to stop.
pub(super) fn take_over(
    args: &RunOptions,
    settings: Config,
    mut old: OldProcess,
    level: Level,
) -> Result<(), Refused> {
    let ready = get_ready(args, &settings, &mut old);
    let (kept, handed) = ready.inspect_err(|refused| old.refuse(&refused.sentence))?;
    let (mut all, saved) = old.take_all(&settings).map_err(Refused::environment)?;
    let made = take(&mut all.listeners.kept).into_iter();
    let made = made.map(|(index, fd)| KeeperEvent::Made { index, fd });
    let default_admin = DefaultAdmin::of(&settings, &args.file);
    let others = &mut all.listeners.handed;
    // Without it control makes one. Not here: logins stand still, and the old process may yet go on.
    let inherited = others.pop_if(|(at, _)| *at == DEFAULT_ADMIN as usize);
    let handed = take(&mut all.listeners.handed)
        .into_iter()
        .filter_map(|(at, fd)| {
            let Listener { kind, place, .. } = handed.get(at)?.clone();
            Some(Handed { kind, fd, place })
        });
    let kept_state = state::kept(&settings, Some(saved));
    let cores = args.cores;
    let origin = Origin {
        source: control_source(None)?,
        keeper: None,
        kept,
        made: made.collect(),
        default_admin,
        default_admin_fd: inherited.map(|(_, fd)| fd),
        left: Vec::new(),
        before: Some(all),
        succession: Some(succession(&settings, &args.file)?),
        master: None,
        handed: handed.collect(),
    };
    let adjust = move |new: &mut Config| override_cores(new, cores);
    let read = read_again(args, Sockets::FromSettings);
    direct(settings, origin, kept_state, (read, level), adjust)
}

type Ready = (Vec<Listener>, Vec<Listener>);

/// Everything that may fail, while the other process serves on.
fn get_ready(args: &RunOptions, settings: &Config, old: &mut OldProcess) -> Result<Ready, Refused> {
    // The listeners are there.
    prepare(args, settings, &[], false)?;
    drop_privileges(settings)?;
    same_listeners(settings, &old.offer().map_err(Refused::environment)?)
}

/// How another process will take over from this one.
pub(super) fn succession(settings: &Config, file: &std::path::Path) -> Result<Succession, Refused> {
    let program = Program::this()
        .map_err(|error| Refused::environment(format!("cannot read /proc/self/exe: {error}")))?;
    let head = state::head(settings);
    Ok(Succession {
        program,
        head,
        config_file: file.to_owned(),
    })
}

/// The listeners of the settings: those of the keeper, and others. They must be the running director's: its
/// keeper knows no others, and only root could make them.
fn same_listeners(settings: &Config, offer: &Offer) -> Result<Ready, Refused> {
    let mut kept = settings.listeners.clone();
    let mut handed = Vec::new();
    let why = "the configured listeners are not those of the running director: restart it";
    for place in &offer.handed {
        let at = kept.iter().position(|it| place_text(&it.place) == *place);
        handed.push(kept.remove(at.ok_or_else(|| Refused::config(why))?));
    }
    let kinds = kept.iter().map(|it| it.kind.name());
    let same = kinds.eq(offer.kinds.iter().map(String::as_str))
        && messages::encode_listeners(&kept).is_ok_and(|text| text == offer.kept);
    same.then_some((kept, handed))
        .ok_or_else(|| Refused::config(why))
}

#[cfg(test)]
mod tests {
    use super::*;
    use homing_settings::{ListenAddress, ListenerKind};

    fn at(kind: ListenerKind, path: &str, mode: u32) -> Listener {
        Listener::new(kind, ListenAddress::Unix(path.into()), mode)
    }

    #[test]
    fn listeners_must_be_the_same_but_for_their_order_among_those_of_others() {
        use ListenerKind::{Admin, Login, Userdb};
        let of = |listeners: &[Listener]| Config {
            listeners: listeners.to_vec(),
            ..Default::default()
        };
        let (login, userdb) = (at(Login, "/a", 0o666), at(Userdb, "/b", 0o600));
        let admin = at(Admin, "/c", 0o600);
        let offer = Offer {
            kept: messages::encode_listeners(&[login.clone(), userdb.clone()]).unwrap(),
            kinds: vec!["login".to_owned(), "userdb".to_owned()],
            handed: vec!["/c".to_owned()],
        };
        let same = of(&[admin.clone(), login.clone(), userdb.clone()]);
        let (kept, handed) = same_listeners(&same, &offer).unwrap();
        assert_eq!((kept.len(), handed.len()), (2, 1));
        for other in [
            of(&[login.clone(), userdb.clone()]),
            of(&[admin.clone(), userdb.clone(), login.clone()]),
            of(&[admin.clone(), login.clone(), at(Userdb, "/b", 0o666)]),
            of(&[admin.clone(), login, at(Login, "/b", 0o600)]),
            of(&[admin, userdb]),
        ] {
            assert!(same_listeners(&other, &offer).is_err());
        }
    }
}
