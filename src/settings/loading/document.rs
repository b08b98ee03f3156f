//! First step of loading: a TOML text to one value for every setting. Keys and types are checked
//! here, each value against its own row of the table; what belongs together is `resolve`'s.

use std::collections::BTreeMap;
use std::ops::Range;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::brackets;
use super::problem::Problems;
use super::unknown::suggestion;
use super::variables;
use crate::Config;
use crate::grammar::items;
use crate::grammar::kinds::Kind;
use crate::listening::listener::{self, Listed};
use crate::schema::table::{self, Spec};
use crate::tier::health;
use crate::tier::tags::{self, WrittenTag};

/// One item of a list and its byte offset in the file.
#[derive(Clone, Debug)]
pub(crate) struct Item {
    pub(crate) text: String,
    pub(crate) at: usize,
}

/// Where a file has its settings, and how they are written there.
#[derive(Default)]
pub(crate) struct Document {
    /// The items of each list, and any other valid value as one item.
    items: BTreeMap<&'static str, Vec<Item>>,
    places: BTreeMap<&'static str, usize>,
    pub(crate) listeners: Vec<Listed>,
    pub(crate) tags: Vec<WrittenTag>,
}

/// Reads a text. An invalid value leaves its default in the configuration. `None` when it is not TOML, or when a
/// variable cannot be expanded.
pub(crate) fn read(text: &str, problems: &mut Problems<'_>) -> Option<(Document, Config)> {
    let (mut root, faults) = DeTable::parse_recoverable(text);
    if !faults.is_empty() || !variables::expand(root.get_mut(), problems) {
        return None;
    }
    let (mut document, mut config) = (Document::default(), Config::unresolved());
    let mut checks = None;
    for (key, value) in root.get_ref() {
        let at = key.span().start;
        let name = key.get_ref().as_ref();
        if name == "listener" {
            config.listener_tables = value.get_ref().as_array().map_or(1, |tables| tables.len());
            document.listeners = listener::read(value.get_ref(), at, problems);
        } else if name == "health_check" {
            checks = Some((value.get_ref(), at));
        } else if name == "tag" {
            document.tags = tags::read((value.get_ref(), at), problems);
        } else if let Some(spec) = table::find(name) {
            if document.place(spec).is_some() {
                let what = format!("{} and {} are one setting", spec.preferred_name, spec.name);
                problems.error(Some(at), name, what, "one of them");
                continue;
            }
            if name != spec.preferred_name {
                config.older_names.push(spec.name);
            }
            document.take((spec, at), value, &mut config, problems);
        } else {
            unknown(name, value.get_ref(), at, problems);
        }
    }
    config.tags = document.tags.iter().map(WrittenTag::settings).collect();
    // Their defaults follow the other settings.
    if let Some(checks) = checks {
        config.health_checks = health::read(checks, &config, problems);
    }
    Some((document, config))
}

impl Document {
    /// Stores the value of a setting whose key is at this byte offset, here and in `config`, as far as it is valid.
    pub(crate) fn take(
        &mut self,
        (spec, at): (&Spec, usize),
        value: &Spanned<DeValue<'_>>,
        config: &mut Config,
        problems: &mut Problems<'_>,
    ) {
        self.places.insert(spec.name, at);
        let mut items = written(spec, value.get_ref(), value.span(), problems);
        items.retain(|item| store(spec, item, config, problems));
        self.items.insert(spec.name, items);
    }

    /// The valid items of each setting that is written.
    pub(crate) fn texts(&self) -> BTreeMap<&'static str, Vec<String>> {
        let texts = |items: &[Item]| items.iter().map(|it| it.text.clone()).collect();
        let all = self.items.iter();
        all.map(|(name, items)| (*name, texts(items))).collect()
    }

    /// The text of a setting that is no list: as written if that is valid, else its default.
    pub(crate) fn text(&self, key: &Spec) -> &str {
        self.list(key).first().map_or(key.default, |it| &it.text)
    }

    /// Items of a list; empty when it is not set.
    pub(crate) fn list(&self, key: &Spec) -> &[Item] {
        self.items.get(key.name).map_or(&[], Vec::as_slice)
    }

    /// Byte offset of the setting's key; `None` when the file does not set it.
    pub(crate) fn place(&self, key: &Spec) -> Option<usize> {
        self.places.get(key.name).copied()
    }
}

/// The items of a list, or another value as one item.
fn written(
    spec: &Spec,
    value: &DeValue<'_>,
    span: Range<usize>,
    problems: &mut Problems<'_>,
) -> Vec<Item> {
    if spec.kind == Kind::List {
        return list(spec, value, span, problems);
    }
    let at = span.start;
    let text = as_text(spec.kind, value);
    let text = text
        .map_err(|error| problems.error(Some(at), spec.name, error.to_string(), spec.accepts()));
    text.into_iter().map(|text| Item { text, at }).collect()
}

/// Returns whether the item is valid.
fn store(spec: &Spec, item: &Item, config: &mut Config, problems: &mut Problems<'_>) -> bool {
    let Err(invalid) = spec.set(config, &item.text) else {
        return true;
    };
    let accepted = invalid
        .accepted
        .map_or_else(|| spec.accepts(), str::to_owned);
    problems.error(Some(item.at), spec.name, invalid.what, accepted);
    false
}

/// A value of another TOML type than the setting takes. Holds the name of that type, with its article.
#[derive(Debug, thiserror::Error)]
enum WrongType {
    #[error("{0} is not a boolean")]
    NotBoolean(String),
    #[error("{0} is not a string")]
    NotString(String),
}

/// The text of a string; of an integer too, where numbers are accepted.
fn as_text(kind: Kind, value: &DeValue<'_>) -> Result<String, WrongType> {
    match (kind, value) {
        (_, DeValue::String(text)) => Ok(text.to_string()),
        (Kind::Bool, DeValue::Boolean(yes)) => Ok(yes.to_string()),
        (Kind::Time | Kind::Uint | Kind::Size, DeValue::Integer(number)) => Ok(integer(number)),
        (Kind::Bool, other) => Err(WrongType::NotBoolean(article(other))),
        (_, other) => Err(WrongType::NotString(article(other))),
    }
}

fn integer(number: &toml::de::DeInteger<'_>) -> String {
    match number.radix() {
        10 => number.as_str().trim_start_matches('+').to_owned(),
        radix => u64::from_str_radix(number.as_str(), radix)
            .map_or_else(|_| number.to_string(), |n| n.to_string()),
    }
}

fn article(value: &DeValue<'_>) -> String {
    match value.type_str() {
        kind @ ("integer" | "array") => format!("An {kind}"),
        kind => format!("A {kind}"),
    }
}

fn list(
    spec: &Spec,
    value: &DeValue<'_>,
    span: Range<usize>,
    problems: &mut Problems<'_>,
) -> Vec<Item> {
    let mut items = Vec::new();
    match value {
        DeValue::String(text) => split(spec, text, span, &mut items, problems),
        DeValue::Array(array) => {
            for element in array.iter() {
                let at = element.span();
                match element.get_ref() {
                    DeValue::String(text) => split(spec, text, at, &mut items, problems),
                    other => {
                        let what = format!("{} in the list is not a string", article(other));
                        problems.error(Some(at.start), spec.name, what, spec.accepts());
                    }
                }
            }
        }
        other => {
            let what = format!("{} is neither a string nor an array", article(other));
            problems.error(Some(span.start), spec.name, what, spec.accepts());
        }
    }
    items
}

/// Cuts a string at its blanks. An absolute path keeps those that no other absolute path follows.
fn split(
    spec: &Spec,
    text: &str,
    span: Range<usize>,
    found: &mut Vec<Item>,
    problems: &mut Problems<'_>,
) {
    // Where the string is written without escapes, an item's place is known to the column.
    let written = &problems.text()[span.clone()];
    let offset = written.find(text).filter(|_| !text.is_empty());
    let place = |at: usize| span.start + offset.map_or(0, |o| o + at);
    if let Some((at, what)) = items::odd_separator(text) {
        problems.error(Some(place(at)), spec.name, what, spec.accepts());
        return;
    }
    let (mut at, mut path_start) = (0, None);
    for part in text.split(' ') {
        let is_in_path = !part.is_empty() && !part.starts_with('/');
        if let Some((start, path)) = path_start.zip(found.last_mut()).filter(|_| is_in_path) {
            text[start..at + part.len()].clone_into(&mut path.text);
        } else if !part.is_empty() {
            path_start = part.starts_with('/').then_some(at);
            found.push(Item {
                text: part.to_owned(),
                at: place(at),
            });
        }
        at += part.len() + 1;
    }
}

fn unknown(name: &str, value: &DeValue<'_>, at: usize, problems: &mut Problems<'_>) {
    let hint = match name {
        "director_consistent_hashing" => return consistent_hashing(value, at, problems),
        _ => match brackets::array_of(name) {
            Some(right) => right.to_owned(),
            None if problems.advises() => suggestion(name),
            None => String::new(),
        },
    };
    problems.unknown(at, name, name, hint);
}

fn consistent_hashing(value: &DeValue<'_>, at: usize, problems: &mut Problems<'_>) {
    let key = "director_consistent_hashing";
    let yes = value.as_bool() == Some(true) || value.as_str() == Some("yes");
    if yes {
        problems.warning(
            Some(at),
            key,
            "has been removed: consistent hashing is always on",
        );
    } else {
        problems.error(
            Some(at),
            key,
            "Consistent hashing is always on",
            "nothing: remove the line",
        );
    }
}
