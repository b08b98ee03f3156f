//! The configuration in force at all proxies, and where they differ.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};

use crate::ring_report::Unanswered;
use homing_wire::name_text::decode_text;

/// Reads the value of a setting, which travels with ids for names so that proxies can compare it.
fn decode_value<'de, D: Deserializer<'de>>(json: D) -> Result<String, D::Error> {
    String::deserialize(json).map(|value| decode_text(&value))
}

/// Asks all proxies for their configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ListTierSettings {
    /// Ask only this proxy.
    #[serde(default)]
    pub local: bool,
}

/// One row of a proxy's answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingInForce {
    /// See [`TierSetting::name`].
    pub name: String,
    /// The value as it would be written. The line has ids for names.
    #[serde(deserialize_with = "decode_value")]
    pub value: String,
    /// Whether that is the default.
    pub is_default: bool,
}

/// One value of a setting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SettingValue {
    /// The value as it would be written; empty for none.
    #[serde(deserialize_with = "decode_value")]
    pub value: String,
    /// The proxies that have the value.
    pub proxies: Vec<String>,
}

/// A setting at all proxies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TierSetting {
    /// The setting's key in the file. That of a table has the table's name in front, as in `listener.imap`.
    pub name: String,
    /// Several, if proxies differ.
    pub values: Vec<SettingValue>,
    /// Whether all proxies have the default.
    pub is_default: bool,
}

/// The configuration of the tier.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TierSettings {
    /// The settings, in the order of the reference.
    pub items: Vec<TierSetting>,
    /// The proxies that have not responded.
    pub unanswered: Vec<Unanswered>,
}

impl TierSettings {
    /// Joins the answers of the proxies. A proxy that lacks a table has the empty value for it.
    pub fn join(
        answers: &[(String, Vec<SettingInForce>)],
        unanswered: Vec<Unanswered>,
    ) -> TierSettings {
        let indexed = Vec::from_iter(answers.iter().map(|(proxy, rows)| ProxyRows {
            proxy,
            by_name: rows.iter().map(|row| (row.name.as_str(), row)).collect(),
        }));
        let mut seen = BTreeSet::new();
        let rows = answers.iter().flat_map(|(_, rows)| rows);
        let items = rows
            .filter(|row| seen.insert(row.name.as_str()))
            .map(|row| TierSetting::of(&row.name, &indexed))
            .collect();
        TierSettings { items, unanswered }
    }
}

/// The answer of one proxy. Tables can make thousands of rows.
struct ProxyRows<'a> {
    proxy: &'a String,
    by_name: BTreeMap<&'a str, &'a SettingInForce>,
}

impl TierSetting {
    fn of(name: &str, answers: &[ProxyRows<'_>]) -> TierSetting {
        let mut setting = TierSetting {
            name: name.to_owned(),
            values: Vec::new(),
            is_default: true,
        };
        for answer in answers {
            let (proxy, row) = (answer.proxy, answer.by_name.get(name));
            setting.is_default &= row.is_some_and(|row| row.is_default);
            let value = row.map(|row| row.value.clone()).unwrap_or_default();
            match setting.values.iter_mut().find(|known| known.value == value) {
                Some(known) => known.proxies.push(proxy.clone()),
                None => setting.values.push(SettingValue {
                    value,
                    proxies: vec![proxy.clone()],
                }),
            }
        }
        setting
    }
}
