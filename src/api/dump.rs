//! The backends as a file, and what must be done so that a proxy has them again. No I/O.
//!
//! The file is TOML, one backend on each line:
//!
//! ```toml
//! format = 1
//! backends = [
//!   { address = "10.0.0.1", vhosts = 100, state = "up" },
//!   { address = "10.0.0.2", vhosts = 50, state = "down", tag = "a" },
//!   { address = "name:imap-0.example.org", vhosts = 100, state = "up" },
//! ]
//! removed = ["10.0.0.3"]
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, de};

use super::documents::state;
use homing_core::health::weights::is_step;
use homing_core::ip_text::parse_lenient;
use homing_wire::admin::{Command, HealthRow, Host, RemovedHost, Weight};
use homing_wire::dns_name::DnsName;
use homing_wire::identity::BackendId;
use homing_wire::name_text::{prefixed_name, with_prefix};

/// The only format so far.
const FORMAT: u32 = 1;

/// Why backends and a file do not fit each other.
#[derive(Debug, thiserror::Error)]
pub enum DumpError {
    /// TOML cannot hold this backend's tag.
    #[error("{0}: its tag is not UTF-8")]
    BinaryTag(BackendId),
    /// The TOML is malformed.
    #[error(transparent)]
    Toml(#[from] toml::de::Error),
    /// The JSON is malformed.
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    /// A later version has written the file.
    #[error("format {0} is not known, only {FORMAT}")]
    UnknownFormat(u32),
    /// A backend has this text for its address.
    #[error("'{0}' is not an IP address, nor name:HOST")]
    BadAddress(String),
    /// A backend is listed twice.
    #[error("{0} is listed twice")]
    Duplicate(String),
}

/// What the file holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Dump {
    format: u32,
    backends: Vec<Backend>,
    /// Backends of the proxy's settings that an administrator has removed.
    #[serde(default)]
    removed: Vec<String>,
}

/// One backend of the file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Backend {
    address: String,
    #[serde(rename = "vhosts")]
    weight: u32,
    state: State,
    #[serde(default)]
    tag: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum State {
    Up,
    Down,
}

/// Puts the operators' weights in the place of those that backends have for a while: during a slow start, or
/// while they are not accepting.
pub fn with_operators_weights(mut backends: Vec<Host>, health: &[HealthRow]) -> Vec<Host> {
    let slow = health
        .iter()
        .filter(|row| row.full_weight != row.current_weight);
    let weights: BTreeMap<BackendId, u32> =
        slow.map(|row| (row.backend, row.full_weight)).collect();
    let is_withdrawn = |backend: &Host| {
        let mut rows = health.iter().filter(|row| row.backend == backend.id);
        backend.weight == 0 && rows.any(|row| row.set_by == "auto")
    };
    for backend in &mut backends {
        // The rows may be a moment older than what an operator has just changed.
        let weight = weights.get(&backend.id);
        backend.weight = match weight {
            Some(&weight) if is_step(weight, backend.weight) || is_withdrawn(backend) => weight,
            _ => backend.weight,
        };
    }
    backends
}

impl Dump {
    /// What a proxy says that it has.
    ///
    /// # Errors
    /// A tag that is no text: TOML cannot hold it.
    pub fn of(backends: &[Host], removed: &[RemovedHost]) -> Result<Dump, DumpError> {
        let backend = |host: &Host| {
            let tag =
                String::from_utf8(host.tag.clone()).map_err(|_| DumpError::BinaryTag(host.id))?;
            Ok(Backend {
                address: written(host.id, host.name.as_ref()),
                weight: host.weight,
                state: if host.down { State::Down } else { State::Up },
                tag,
            })
        };
        Ok(Dump {
            format: FORMAT,
            backends: backends
                .iter()
                .map(backend)
                .collect::<Result<_, DumpError>>()?,
            removed: removed
                .iter()
                .map(|host| written(host.id, host.name.as_ref()))
                .collect(),
        })
    }

    /// The file's text. The same backends always give the same text.
    pub fn text(&self) -> String {
        // A JSON string is a TOML string.
        let quoted = |text: &str| serde_json::Value::from(text).to_string();
        let mut out = format!("format = {}\nbackends = [\n", self.format);
        for backend in &self.backends {
            let address = quoted(&backend.address);
            let state = state(backend.state == State::Down);
            let tag = match backend.tag.as_str() {
                "" => String::new(),
                tag => format!(", tag = {}", quoted(tag)),
            };
            let weight = backend.weight;
            out += &format!(
                "  {{ address = {address}, vhosts = {weight}, state = \"{state}\"{tag} }},\n"
            );
        }
        let removed: Vec<_> = self.removed.iter().map(|ip| quoted(ip)).collect();
        out + &format!("]\nremoved = [{}]\n", removed.join(", "))
    }

    /// Reads a file, in TOML or in JSON.
    ///
    /// # Errors
    /// What is wrong, and where.
    pub fn parse(text: &str) -> Result<Dump, DumpError> {
        // No TOML begins so.
        if text.trim_start().starts_with('{') {
            return Dump::parse_json(text.as_bytes());
        }
        Dump::checked(toml::from_str(text)?)
    }

    /// Reads the same as JSON.
    ///
    /// # Errors
    /// As [`Dump::parse`].
    pub fn parse_json(text: &[u8]) -> Result<Dump, DumpError> {
        Dump::checked(serde_json::from_slice(text)?)
    }

    /// Reads a dump inside a request, with the checks of [`Dump::parse`].
    pub(crate) fn deserialize_checked<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Dump, D::Error> {
        Dump::checked(Dump::deserialize(from)?).map_err(de::Error::custom)
    }

    fn checked(dump: Dump) -> Result<Dump, DumpError> {
        if dump.format != FORMAT {
            return Err(DumpError::UnknownFormat(dump.format));
        }
        let mut seen = BTreeSet::new();
        for (text, _) in dump.entries() {
            let backend = backend_of(text).ok_or_else(|| DumpError::BadAddress(text.clone()))?;
            if !seen.insert(backend) {
                return Err(DumpError::Duplicate(text.clone()));
            }
        }
        Ok(dump)
    }

    /// The names of its named backends, also of the removed ones.
    pub fn names(&self) -> impl Iterator<Item = DnsName> {
        self.entries().filter_map(|(text, _)| name_in(text))
    }

    /// Each address, with its backend unless that is removed.
    fn entries(&self) -> impl Iterator<Item = (&String, Option<&Backend>)> {
        let backends = self.backends.iter().map(|it| (&it.address, Some(it)));
        backends.chain(self.removed.iter().map(|ip| (ip, None)))
    }

    fn wanted(&self) -> BTreeMap<BackendId, Option<&Backend>> {
        let parsed = |(text, backend): (&String, _)| Some((backend_of(text)?, backend));
        self.entries().filter_map(parsed).collect()
    }

    /// The steps that make a proxy's backends those of the file. None when they are already.
    ///
    /// Backends come before others go, so that no tag runs empty in between; one that should be down
    /// gets no user meanwhile.
    pub fn steps(&self, now: &[Host], remove_others: bool) -> Vec<Step> {
        let wanted = self.wanted();
        let mut steps = Vec::new();
        let mut last = Vec::new();
        for (&backend, &wanted) in &wanted {
            let current = now.iter().find(|row| row.id == backend);
            match (wanted, current) {
                (Some(wanted), None) => add(backend, wanted, &mut steps),
                (Some(wanted), Some(current)) => change(wanted, current, &mut steps, &mut last),
                (None, Some(_)) => last.push(Step::Remove(backend)),
                (None, None) => {}
            }
        }
        if remove_others {
            let others = now.iter().filter(|row| !wanted.contains_key(&row.id));
            last.extend(others.map(|row| Step::Remove(row.id)));
        }
        steps.extend(last);
        steps
    }

    /// How many backends the file does not name.
    pub fn others(&self, now: &[Host]) -> usize {
        let wanted = self.wanted();
        now.iter().filter(|it| !wanted.contains_key(&it.id)).count()
    }
}

/// A backend as the file has it: its address, or `name:HOST`.
fn written(backend: BackendId, name: Option<&DnsName>) -> String {
    name.map_or_else(|| backend.wire_text(), with_prefix)
}

fn name_in(text: &str) -> Option<DnsName> {
    prefixed_name(text)?.ok()
}

fn backend_of(text: &str) -> Option<BackendId> {
    let named = name_in(text).map(|name| BackendId::of_name(&name));
    named.or_else(|| parse_lenient(text).map(BackendId::new))
}

fn add(backend: BackendId, wanted: &Backend, steps: &mut Vec<Step>) {
    let is_up = wanted.state == State::Up;
    // A new backend is up: with weight 0 it gets nobody until it is down.
    let from = if is_up { wanted.weight } else { 0 };
    let to = wanted.weight;
    steps.push(Step::Add {
        backend,
        name: name_in(&wanted.address),
        tag: wanted.tag.clone(),
        weight: from,
    });
    if !is_up {
        steps.push(Step::Down(backend));
    }
    if from != to {
        steps.push(Step::Weight { backend, from, to });
    }
}

fn change(wanted: &Backend, current: &Host, steps: &mut Vec<Step>, last: &mut Vec<Step>) {
    let backend = current.id;
    if current.tag != wanted.tag.as_bytes() {
        steps.push(Step::OtherTag {
            backend,
            from: String::from_utf8_lossy(&current.tag).into_owned(),
            to: wanted.tag.clone(),
        });
        return;
    }
    let weight = (current.weight != wanted.weight).then_some(Step::Weight {
        backend,
        from: current.weight,
        to: wanted.weight,
    });
    match (current.down, wanted.state == State::Down) {
        (false, true) => last.extend([Step::Down(backend)].into_iter().chain(weight)),
        (true, false) => steps.extend(weight.into_iter().chain([Step::Up(backend)])),
        _ => steps.extend(weight),
    }
}

/// How many of the next steps, `most` at most, are about different backends: none of them waits for another.
pub fn independent(steps: &[Step], most: usize) -> usize {
    let mut seen = BTreeSet::new();
    let new = steps
        .iter()
        .take(most)
        .take_while(|step| seen.insert(step.backend()));
    new.count()
}

/// One difference, and what is done about it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// A backend is missing.
    Add {
        /// The backend's id.
        backend: BackendId,
        /// The name of a named backend.
        name: Option<DnsName>,
        /// The backend's tag, empty for none.
        tag: String,
        /// The backend's weight.
        weight: u32,
    },
    /// The backend has another weight.
    Weight {
        /// The backend's id.
        backend: BackendId,
        /// The current weight.
        from: u32,
        /// The weight in the dump.
        to: u32,
    },
    /// The backend is down, and should be up.
    Up(BackendId),
    /// The backend is up, and should be down.
    Down(BackendId),
    /// The backend should not be there.
    Remove(BackendId),
    /// The backend has another tag, which cannot be changed.
    OtherTag {
        /// The backend's id.
        backend: BackendId,
        /// The tag that the backend has.
        from: String,
        /// The tag in the dump.
        to: String,
    },
}

impl Step {
    /// Which backend.
    pub fn backend(&self) -> BackendId {
        match self {
            Step::Add { backend, .. }
            | Step::Weight { backend, .. }
            | Step::OtherTag { backend, .. } => *backend,
            Step::Up(backend) | Step::Down(backend) | Step::Remove(backend) => *backend,
        }
    }

    /// The backend, if the step removes it.
    pub fn removed(&self) -> Option<BackendId> {
        matches!(self, Step::Remove(_)).then(|| self.backend())
    }

    /// What to say to the proxy; `None`: there is nothing that would help.
    pub fn command(&self) -> Option<Command> {
        Some(match self {
            Step::Add {
                backend,
                name,
                tag,
                weight,
            } => Command::HostSet(Weight {
                backend: *backend,
                name: name.clone(),
                tag: (!tag.is_empty()).then(|| tag.into()),
                weight: Some(*weight),
            }),
            Step::Weight { backend, to, .. } => Command::HostUpdate(Weight {
                backend: *backend,
                name: None,
                tag: None,
                weight: Some(*to),
            }),
            Step::Up(backend) => Command::HostUp(*backend),
            Step::Down(backend) => Command::HostDown(*backend),
            Step::Remove(backend) => Command::HostRemove(*backend),
            Step::OtherTag { .. } => return None,
        })
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ip = self.backend();
        let change = |from: Option<&u32>, to: &u32| {
            let from = from.map_or_else(String::new, |from| format!("{from} to "));
            format!("weight {from}{to}")
        };
        match self {
            Step::Add { tag, weight, .. } if tag.is_empty() => {
                write!(f, "add {ip} with {}", change(None, weight))
            }
            Step::Add { tag, weight, .. } => {
                write!(f, "add {ip} with {} and tag {tag}", change(None, weight))
            }
            Step::Weight { from, to, .. } => {
                write!(f, "update {ip} from {}", change(Some(from), to))
            }
            Step::Up(_) => write!(f, "up {ip}"),
            Step::Down(_) => write!(f, "down {ip}"),
            Step::Remove(_) => write!(f, "remove {ip}"),
            Step::OtherTag { from, to, .. } => write!(
                f,
                "{ip} has the tag '{from}' and should have '{to}': a tag cannot be changed; \
                 `homing backend remove {ip}`, then restore again"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn host(ip: &str, weight: u32, tag: &str, down: bool) -> Host {
        Host {
            id: ip.parse().expect("an address"),
            weight,
            users: 3,
            tag: tag.as_bytes().to_vec(),
            down,
            last_updown_change: 5,
            role: None,
            name: None,
            locator: None,
        }
    }

    const TEXT: &str = "format = 1\nbackends = [\n  \
        { address = \"10.0.0.1\", vhosts = 100, state = \"up\" },\n  \
        { address = \"::2\", vhosts = 0, state = \"down\", tag = \"a \\\"b\" },\n\
        ]\nremoved = [\"10.0.0.9\"]\n";

    fn hosts() -> Vec<Host> {
        vec![
            host("10.0.0.1", 100, "", false),
            host("::2", 0, "a \"b", true),
        ]
    }

    #[test]
    fn what_is_printed_as_json_is_read_back() {
        let dump = Dump::of(&hosts(), &[]).expect("text");
        let json = serde_json::to_string_pretty(&dump).expect("JSON");
        assert_eq!(Dump::parse(&json).ok(), Some(dump));
    }

    #[test]
    fn the_text_is_stable_and_read_back() {
        let id = "10.0.0.9".parse().expect("an address");
        let removed = [RemovedHost { id, name: None }];
        let dump = Dump::of(&hosts(), &removed).expect("text");
        assert_eq!(dump.text(), TEXT);
        assert_eq!(Dump::parse(TEXT).ok(), Some(dump));
        let mut odd = hosts();
        odd[0].tag = vec![0xff];
        assert!(Dump::of(&odd, &[]).is_err());
    }

    #[test]
    fn a_slow_start_does_not_show() {
        let row = |number, current_weight, full_weight| HealthRow {
            decision: "rising".to_owned(),
            current_weight,
            full_weight,
            ..crate::documents::health::tests::health_row(number, "imap", "up")
        };
        let health = [
            row(1, 20, 100),
            row(2, 20, 100),
            row(3, 20, 100),
            row(4, 70, 70),
        ];
        // At the next step already; given another weight; drained; given one where nothing is slow; unchecked.
        let now = [(1, 40), (2, 55), (3, 0), (4, 14), (5, 30)];
        let backends = now.map(|(at, weight)| host(&format!("10.0.0.{at}"), weight, "", false));
        let told = with_operators_weights(backends.into(), &health);
        let told: Vec<u32> = told.iter().map(|backend| backend.weight).collect();
        assert_eq!(told, [100, 55, 0, 14, 30]);
    }

    #[test]
    fn a_wrong_file_is_refused_with_its_reason() {
        for (text, reason) in [
            (TEXT.replace("= 1\n", "= 2\n"), "format 2 is not known"),
            (
                TEXT.replace("10.0.0.1", "host"),
                "'host' is not an IP address",
            ),
            (
                TEXT.replace("10.0.0.9", "10.0.0.1"),
                "10.0.0.1 is listed twice",
            ),
            (TEXT.replace("\"up\"", "\"on\""), "unknown variant"),
            (TEXT.replace("vhosts = 100, ", ""), "missing field `vhosts`"),
            ("doveadm director add".to_owned(), "line 1"),
        ] {
            let error = Dump::parse(&text).unwrap_err();
            assert!(error.to_string().contains(reason), "{error}");
        }
    }

    #[test]
    fn backends_come_before_others_go() {
        let dump = Dump::parse(TEXT).expect("a dump");
        let now = [
            host("10.0.0.1", 50, "", true),
            host("10.0.0.8", 100, "", false),
            host("10.0.0.9", 100, "", false),
        ];
        let told = |remove_others| {
            let steps = dump.steps(&now, remove_others);
            steps.iter().map(ToString::to_string).collect::<Vec<_>>()
        };
        let kept = [
            "update 10.0.0.1 from weight 50 to 100",
            "up 10.0.0.1",
            "add ::2 with weight 0 and tag a \"b",
            "down ::2",
            "remove 10.0.0.9",
        ];
        assert_eq!(told(false), kept);
        assert_eq!(told(true), [&kept[..], &["remove 10.0.0.8"]].concat());
        assert_eq!(dump.others(&now), 1);
    }

    #[test]
    fn another_tag_is_said_and_nothing_is_done_about_it() {
        let dump = Dump::parse(TEXT).expect("a dump");
        let now = [host("10.0.0.1", 5, "x", true), hosts().remove(1)];
        let steps = dump.steps(&now, true);
        assert_eq!(steps.len(), 1);
        assert_eq!(steps[0].command(), None);
        assert!(steps[0].to_string().contains("has the tag 'x'"));
    }

    /// What a proxy does with the steps.
    fn carry_out(steps: &[Step], mut backends: Vec<Host>) -> Vec<Host> {
        for step in steps {
            let backend = step.backend();
            let at = backends.iter().position(|row| row.id == backend);
            match step {
                Step::Add { tag, weight, .. } => {
                    assert_eq!(at, None);
                    backends.push(host(&backend.to_string(), *weight, tag, false));
                }
                Step::Remove(_) => {
                    backends.remove(at.expect("a known backend"));
                }
                _ => {
                    let row = &mut backends[at.expect("a known backend")];
                    match step {
                        Step::Weight { from, to, .. } => {
                            assert_eq!(row.weight, *from);
                            row.weight = *to;
                        }
                        Step::Up(_) => row.down = false,
                        _ => row.down = true,
                    }
                }
            }
        }
        backends.sort_by_key(|row| row.id);
        backends
    }

    fn any_hosts() -> impl Strategy<Value = Vec<Host>> {
        // Few addresses, so that both sides have many in common.
        prop::collection::btree_map(1..9u8, (0..3u32, any::<bool>()), 0..8).prop_map(|map| {
            let of = |(at, (weight, down)): (u8, (u32, bool))| {
                host(&format!("10.0.0.{at}"), weight, "", down)
            };
            map.into_iter().map(of).collect()
        })
    }

    proptest! {
        #[test]
        fn the_steps_make_the_backends_those_of_the_dump(was in any_hosts(), now in any_hosts()) {
            let dump = Dump::of(&was, &[]).expect("text");
            let dump = Dump::parse(&dump.text()).expect("a dump");
            let steps = dump.steps(&now, true);
            let after = carry_out(&steps, now.clone());
            prop_assert_eq!(&after, &was);
            prop_assert_eq!(dump.steps(&after, true), Vec::new());
            let kept = carry_out(&dump.steps(&now, false), now.clone());
            prop_assert!(was.iter().all(|backend| kept.contains(backend)));
            prop_assert!(now.iter().all(|backend| kept.iter().any(|it| it.id == backend.id)));
        }
    }
}
