//! What a daemon can do, and how the command line learns that (docs/protocol/admin.md, features).

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The greeting of a client that wants the [`Features`]. Other daemons ignore its minor version.
pub const CLIENT_GREETING: &[u8] = b"VERSION\tdirector-doveadm\t1\t1000";
const PREFIX: &[u8] = b"HOMING-FEATURES\t";

/// What the command line of 1.4.0 asks before it uses a command. Each daemon since that release announces all of them.
const FLAGS: [&str; 11] = [
    "knows_logins",
    "confirms",
    "reads_requests",
    "runs_operations",
    "reads_dumps",
    "gives_verdict",
    "gives_notes",
    "reads_invocations",
    "reads_login_uids",
    "paces",
    "flushes_ranges",
];

/// Which daemon answers, and which questions are worth asking now. The default is Dovecot's director.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Features {
    /// The daemon knows the commands that begin with `HOMING-`.
    pub is_homing: bool,
    /// The line of `DisableBackends` may be as long as that of a restore.
    pub reads_long_ranges: bool,
    /// The daemon saves each change of backends, and knows [`SaveQuery`](crate::operator::backends::SaveQuery).
    pub saves_changes: bool,
    /// `DIRECTOR-REMOVE` has the argument `force`.
    pub forces_removals: bool,
    /// The daemon knows the [probes](crate::probe), and can vacate a backend before its removal.
    pub guards_backends: bool,
    /// The daemon's `health_floor`.
    pub health_floor: Option<u32>,
    /// The daemon serves mail clients, and has no listener for Dovecot's processes.
    pub is_mail_only: bool,
    /// The daemon has a `user_map` or a suspension.
    pub has_homes: bool,
    /// How many accounts are under a brute force attack.
    pub attacks: usize,
}

impl Features {
    /// Appends the line that answers [`CLIENT_GREETING`].
    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        let mut members = serde_json::json!(self);
        for flag in FLAGS {
            members[flag] = true.into();
        }
        out.extend_from_slice(PREFIX);
        out.extend_from_slice(members.to_string().as_bytes());
        out.push(b'\n');
    }

    /// Reads the line behind a daemon's greeting. `None`: the daemon announces nothing, and the line is a reply.
    ///
    /// A Homing before 1.4 counts as Dovecot's director, since it would ignore some of today's arguments in silence.
    pub fn read(line: &[u8]) -> Option<Features> {
        let members: Value = serde_json::from_slice(line.strip_prefix(PREFIX)?).ok()?;
        if FLAGS.iter().all(|flag| members[flag] == true) {
            serde_json::from_value(members).ok()
        } else {
            Some(Features::default())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As 1.4.0 writes it.
    const ANNOUNCED: &str = concat!(
        "HOMING-FEATURES\t",
        r#"{"attacks":2,"confirms":true,"flushes_ranges":true,"gives_notes":true,"gives_verdict":true,"#,
        r#""has_homes":true,"health_floor":50,"is_homing":true,"is_mail_only":false,"knows_logins":true,"#,
        r#""paces":true,"reads_dumps":true,"reads_invocations":true,"reads_login_uids":true,"#,
        r#""reads_requests":true,"runs_operations":true}"#,
    );

    #[test]
    fn the_line_has_all_members_of_the_previous_release() {
        let features = Features::read(ANNOUNCED.as_bytes()).expect("features");
        assert!(features.is_homing && features.has_homes && features.attacks == 2);
        let mut written = Vec::new();
        features.write(&mut written);
        let members = |line: &[u8]| serde_json::from_slice::<Value>(&line[PREFIX.len()..]).unwrap();
        let written = members(&written);
        for (name, value) in members(ANNOUNCED.as_bytes()).as_object().unwrap() {
            assert_eq!(&written[name], value, "{name}");
        }
    }

    #[test]
    fn a_daemon_that_lacks_a_flag_counts_as_dovecot() {
        let earlier = ANNOUNCED.replace(r#""flushes_ranges":true,"#, "");
        assert_eq!(
            Features::read(earlier.as_bytes()),
            Some(Features::default())
        );
        assert_eq!(Features::read(b"10.0.0.1\t9090\tself"), None);
    }
}
