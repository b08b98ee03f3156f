//! `RULES`: by which rules a proxy places users, and whether it serves
//! (docs/protocol/ring-extensions.md, placement rules).

use serde::{Deserialize, Serialize, Serializer};

use super::fields::Fields;
use super::query::{push_proxy, push_text};
use super::{MemberId, RingError};
use crate::line::push_field;

/// Most bytes of all rules in a line. The rest of the longest line is for the fields before them.
const ROOM: usize = 920;
/// Most bytes of a rule's four tabs and two numbers.
const OVERHEAD: usize = 24;

/// One setting that decides on which backend a user is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacementRule {
    /// The key in the configuration file.
    pub setting: String,
    /// A digest that all ways to write the same value share.
    pub meaning: u32,
    /// A digest of what the value does at present. It equals `meaning` unless that depends on the backends.
    pub effect: u32,
    /// The value for messages, without control characters. Only that of `standby` decides anything.
    pub value: String,
}

/// What a proxy does by its rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stance {
    /// Nobody waits for the process: it is a witness, or has stopped.
    Uninvolved,
    /// An operator has drained the proxy, and no client is left.
    Drained,
    /// The proxy would serve, and yields to other rules.
    Waiting,
    /// The proxy is about to serve, unless it learns of other rules.
    Opening,
    /// The only proxy that serves has new rules. Its logins wait until a majority knows them.
    Changing,
    /// The proxy accepts clients, or has some.
    Serving,
    /// The proxy has served by these rules, and what it wrote may still reach a backend.
    Ended,
}

/// A `RULES` line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RulesLine {
    /// The proxy that the line is about.
    #[serde(serialize_with = "wire_form")]
    pub proxy: MemberId,
    /// Higher than that of the proxy's earlier lines. With [`Stance::Ended`]: the milliseconds that it still lasts.
    pub number: u64,
    /// What the proxy does.
    pub stance: Stance,
    /// The rules that apply to the proxy's listeners.
    pub rules: Vec<PlacementRule>,
}

impl PlacementRule {
    /// Most bytes of a value in a rule of [`PlacementRule::new`], so that all rules fit into one line.
    const MAX_VALUE: usize = 72;

    /// A rule whose effect does not depend on the backends. A long `value` is shortened.
    pub fn new(setting: &str, meaning: u32, value: &str) -> PlacementRule {
        let mut value = value.replace(char::is_control, "?");
        if value.len() > Self::MAX_VALUE {
            let starts = value.char_indices().map(|(at, _)| at);
            let end = starts.take_while(|at| at + 3 <= Self::MAX_VALUE).last();
            value.replace_range(end.unwrap_or(0).., "...");
        }
        PlacementRule {
            setting: setting.to_owned(),
            meaning,
            effect: meaning,
            value,
        }
    }

    /// Whether [`PlacementRule::new`] has shortened the value.
    pub fn is_cut(&self) -> bool {
        self.value.ends_with("...")
    }
}

impl Stance {
    /// Every stance, at the position of its number in the line.
    pub const ALL: [Stance; 7] = [
        Stance::Uninvolved,
        Stance::Drained,
        Stance::Waiting,
        Stance::Opening,
        Stance::Changing,
        Stance::Serving,
        Stance::Ended,
    ];

    /// Whether the proxy may have sessions.
    pub fn serves(self) -> bool {
        matches!(self, Stance::Changing | Stance::Serving)
    }

    /// Whether the proxy begins to serve as soon as it may.
    pub fn is_candidate(self) -> bool {
        matches!(self, Stance::Waiting | Stance::Opening)
    }
}

impl RulesLine {
    /// Accepts only what fits into a line again, since the line is passed on.
    pub(super) fn read(fields: Fields<'_>) -> Result<RulesLine, RingError> {
        let mut fields = fields.at_least(4)?;
        let (proxy, number) = (fields.proxy()?, fields.u64("number")?);
        let stance = fields.u32("stance")?;
        let Some(&stance) = Stance::ALL.get(stance as usize) else {
            return Err(fields.bad("stance", stance.to_string().as_bytes()));
        };
        let mut rules = Vec::new();
        while !fields.is_over() {
            rules.push(PlacementRule {
                setting: printable(&mut fields, "setting")?,
                meaning: fields.u32("meaning")?,
                effect: fields.u32("effect")?,
                value: printable(&mut fields, "value")?,
            });
        }
        let size = |rule: &PlacementRule| rule.setting.len() + rule.value.len() + OVERHEAD;
        if rules.iter().map(size).sum::<usize>() > ROOM {
            return Err(fields.bad("rules", b"(too long)"));
        }
        Ok(RulesLine {
            proxy,
            number,
            stance,
            rules,
        })
    }

    pub(super) fn push(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(b"RULES");
        push_proxy(self.proxy, out);
        push_field(self.number, out);
        push_field(self.stance as u64, out);
        for rule in &self.rules {
            push_text(rule.setting.as_bytes(), out);
            push_field(rule.meaning, out);
            push_field(rule.effect, out);
            push_text(rule.value.as_bytes(), out);
        }
    }
}

fn wire_form<S: Serializer>(proxy: &MemberId, serializer: S) -> Result<S::Ok, S::Error> {
    proxy.wire_form().serialize(serializer)
}

fn printable(fields: &mut Fields<'_>, field: &'static str) -> Result<String, RingError> {
    let bytes = fields.string();
    match str::from_utf8(&bytes) {
        Ok(text) if !text.contains(char::is_control) => Ok(text.to_owned()),
        _ => Err(fields.bad(field, &bytes)),
    }
}

#[test]
fn the_section_of_an_upgrade_stays_readable() {
    let golden = include_bytes!("../../../tests/golden/takeover/placement-rules.section");
    let lines = vec![RulesLine {
        proxy: MemberId::new([10, 1, 0, 2].into(), 9090),
        number: 7,
        stance: Stance::Serving,
        rules: vec![PlacementRule::new("director_user_expire", 900, "15 min")],
    }];
    let mut written = crate::wiping::Secret::default();
    crate::upgrade_state::write(&lines, &mut written);
    assert_eq!(written[..], golden[..]);
    let section = crate::upgrade_state::sections(golden).next().unwrap();
    assert_eq!(section.read(), Some(lines));
}
