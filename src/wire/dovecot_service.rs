//! What Dovecot's master and its service processes say to each other (docs/protocol/dovecot-service.md).

use std::path::PathBuf;

use crate::line::unescape;

/// More listeners are a mistake; a proxy has about five.
pub const LISTENERS_MAX: usize = 256;

/// A variable that is missing or wrong in the environment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0} is missing or wrong in the environment: is this started by Dovecot's master?")]
pub struct WrongVariable(pub &'static str);

/// The environment's part of the contract.
#[derive(Debug, PartialEq, Eq)]
pub struct Plan {
    /// The names of the listeners, in the order of their descriptors.
    pub names: Vec<String>,
    /// What the master tells the processes of one reload by.
    pub generation: u32,
    /// Most connections at once.
    pub client_limit: u32,
    /// `DOVECOT_VERSION`.
    pub version: String,
    /// `SERVICE_NAME`.
    pub service: String,
    /// `user`, whom to become. Absent where the service runs as root.
    pub uid: Option<u32>,
    /// `group`, or the user's.
    pub gid: Option<u32>,
    /// `extra_groups` and `privileged_group`.
    pub groups: Vec<u32>,
    /// `chroot`. Homing does not enter it: it opens auth's sockets by their full paths whenever a login comes, and
    /// reads its settings again on request. The rights of its user protect the machine. The default, `base_dir`, would
    /// only hide files that the process may not read anyway.
    pub chroot: Option<PathBuf>,
}

impl Plan {
    /// `var`: the value of an environment variable.
    ///
    /// # Errors
    /// A variable is missing or wrong.
    pub fn parse(var: impl Fn(&str) -> Option<String>) -> Result<Self, WrongVariable> {
        let number = |name: &'static str| -> Result<u32, WrongVariable> {
            let value = var(name).and_then(|text| text.parse().ok());
            value.ok_or(WrongVariable(name))
        };
        // A variable that is there but is no number must not mean "stay root".
        let optional = |name: &'static str| match var(name).filter(|text| !text.is_empty()) {
            None => Ok(None),
            Some(_) => number(name).map(Some),
        };
        let count = usize::try_from(number("SOCKET_COUNT")?).unwrap_or(usize::MAX);
        if count > LISTENERS_MAX {
            return Err(WrongVariable("SOCKET_COUNT"));
        }
        let mut names = Vec::with_capacity(count);
        for index in 0..count {
            let settings =
                var(&format!("SOCKET{index}_SETTINGS")).ok_or(WrongVariable("SOCKETn_SETTINGS"))?;
            // Options such as `ssl` and `haproxy` follow; a director's listeners have none.
            let name = settings.split('\t').next().unwrap_or_default();
            names.push(String::from_utf8_lossy(&unescape(name.as_bytes())).into_owned());
        }
        let mut groups = Vec::new();
        for name in ["RESTRICT_SETEXTRAGROUPS", "RESTRICT_SETGID_PRIV"] {
            for text in var(name)
                .unwrap_or_default()
                .split(',')
                .filter(|text| !text.is_empty())
            {
                let id = text.trim().parse().map_err(|_| WrongVariable(name))?;
                if !groups.contains(&id) {
                    groups.push(id);
                }
            }
        }
        Ok(Self {
            names,
            generation: number("GENERATION")?,
            client_limit: number("CLIENT_LIMIT")?,
            version: var("DOVECOT_VERSION").unwrap_or_default(),
            service: var("SERVICE_NAME").unwrap_or_default(),
            uid: optional("RESTRICT_SETUID")?,
            gid: optional("RESTRICT_SETGID")?,
            groups,
            chroot: var("RESTRICT_CHROOT")
                .filter(|path| !path.is_empty())
                .map(PathBuf::from),
        })
    }
}

/// What the master is told: how many more connections the process takes.
pub fn status(pid: u32, generation: u32, room: u32) -> [u8; 12] {
    let mut out = [0; 12];
    out[..4].copy_from_slice(&pid.to_ne_bytes());
    out[4..8].copy_from_slice(&generation.to_ne_bytes());
    out[8..].copy_from_slice(&room.to_ne_bytes());
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn env(extra: &[(&str, &str)]) -> impl Fn(&str) -> Option<String> {
        let mut all = vec![
            ("SOCKET_COUNT", "2"),
            ("SOCKET0_SETTINGS", "director"),
            ("SOCKET1_SETTINGS", "a\x01tb\tssl"),
            ("GENERATION", "4"),
            ("CLIENT_LIMIT", "1000"),
            ("DOVECOT_VERSION", "2.3.19.1"),
            ("SERVICE_NAME", "director"),
        ];
        all.extend_from_slice(extra);
        let all: Vec<_> = all
            .into_iter()
            .map(|(k, v)| (k.to_owned(), v.to_owned()))
            .collect();
        move |name| {
            all.iter()
                .rev()
                .find(|(key, _)| key == name)
                .map(|(_, value)| value.clone())
        }
    }

    #[test]
    fn the_environment_is_read() {
        let restrict = [
            ("RESTRICT_SETUID", "102"),
            ("RESTRICT_SETGID", "105"),
            ("RESTRICT_SETEXTRAGROUPS", "8,60"),
            ("RESTRICT_SETGID_PRIV", "8"),
            ("RESTRICT_CHROOT", "/run/dovecot/."),
        ];
        let plan = Plan::parse(env(&restrict)).unwrap();
        assert_eq!(plan.names, ["director", "a\tb"]);
        assert_eq!((plan.generation, plan.client_limit), (4, 1000));
        assert_eq!(plan.uid, Some(102));
        assert_eq!(plan.gid, Some(105));
        assert_eq!(plan.groups, [8, 60]);
        assert_eq!(
            plan.chroot.as_deref(),
            Some(std::path::Path::new("/run/dovecot/."))
        );
    }

    #[test]
    fn a_broken_environment_is_refused() {
        let bad = |key, value| Plan::parse(env(&[(key, value)])).unwrap_err();
        assert_eq!(bad("SOCKET_COUNT", "3"), WrongVariable("SOCKETn_SETTINGS"));
        assert_eq!(
            bad("SOCKET_COUNT", "4000000000"),
            WrongVariable("SOCKET_COUNT")
        );
        assert_eq!(bad("GENERATION", "x"), WrongVariable("GENERATION"));
        assert_eq!(
            bad("RESTRICT_SETUID", "dovecot"),
            WrongVariable("RESTRICT_SETUID")
        );
        let free = Plan::parse(env(&[])).unwrap();
        assert_eq!((free.uid, free.gid, free.chroot), (None, None, None));
        assert!(free.groups.is_empty());
    }
}
