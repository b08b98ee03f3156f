//! The `[[tag]]` tables: what holds for one group of backends.

use std::collections::BTreeMap;
use std::path::PathBuf;

use toml::de::{DeTable, DeValue};

use super::health::{one_backend, word};
use crate::grammar::kinds;
use crate::loading::document::Document;
use crate::loading::problem::Problems;
use crate::loading::unknown::nearest;
use crate::proxy::mail;
use crate::schema::keys::{self, TAG_KEYS, string};
use crate::schema::table;
use crate::{Config, key};
use homing_wire::identity::BackendId;

const KEY: &str = "tag";

/// One `[[tag]]` table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TagSettings {
    /// The tag, as it stands behind `@` in `director_mail_servers`. Never empty.
    pub name: String,
    /// The backend that gets users only when all others of the tag are down.
    pub standby: Option<BackendId>,
    /// `failover = "manual"`.
    pub is_manual: bool,
    /// The program that promotes the storage of the side that is to serve.
    pub promote_command: Option<PathBuf>,
    /// The items of each global setting for which the table has a value.
    own: BTreeMap<&'static str, Vec<String>>,
}

impl TagSettings {
    /// Whether its backends are reached in another way than the global settings say.
    pub fn has_own_settings(&self) -> bool {
        !self.own.is_empty()
    }

    /// The keys about its standby, with their values. A default is empty.
    pub(crate) fn pair_values(&self) -> [(&'static str, String); 3] {
        let standby = self.standby.map(|standby| standby.to_string());
        let failover = self.is_manual.then(|| "manual".to_owned());
        let program = self
            .promote_command
            .as_ref()
            .map(|path| path.display().to_string());
        let values = [
            ("standby", standby),
            ("failover", failover),
            ("promote_command", program),
        ];
        values.map(|(key, value)| (key, value.unwrap_or_default()))
    }

    /// Whether the table has a value for this global setting.
    pub fn sets(&self, name: &str) -> bool {
        self.own.contains_key(name)
    }
}

impl Config {
    /// The settings by which the backends of a tag are reached: these, with the values of its table. It has no tags,
    /// backends or checks. It is a copy, so make it once for each version of the configuration.
    pub fn of_tag(&self, tag: &str) -> Config {
        let general = self.without_backends();
        match self.tag(tag) {
            Some(table) => general.with_settings_of(table),
            None => general,
        }
    }

    /// What all tags start from. The lists that it lacks may be long, so a loop over the tags makes it once.
    pub(crate) fn without_backends(&self) -> Config {
        Config {
            tags: Vec::new(),
            director_mail_servers: Vec::new(),
            backend_services: Vec::new(),
            health_checks: Vec::new(),
            ..self.clone()
        }
    }

    /// A copy in which the settings of a tag replace the global ones.
    pub(crate) fn with_settings_of(&self, tag: &TagSettings) -> Config {
        let mut config = self.clone();
        for (name, items) in &tag.own {
            let spec = table::find(name).expect("it was read by its row");
            spec.replace(&mut config, items);
        }
        config
    }

    /// [`Config::of_tag`] for each tag with settings of its own.
    pub fn own_tags(&self) -> impl Iterator<Item = (&TagSettings, Config)> {
        let mut general = None;
        let tags = self.tags.iter().filter(|it| it.has_own_settings());
        tags.map(move |tag| {
            let general = general.get_or_insert_with(|| self.without_backends());
            (tag, general.with_settings_of(tag))
        })
    }

    /// The table of a tag.
    pub fn tag(&self, name: &str) -> Option<&TagSettings> {
        self.tags.iter().find(|it| it.name == name)
    }

    /// Whether `holds` is true of the settings of any backend in `director_mail_servers`.
    pub fn for_any_backend(&self, holds: impl Fn(&Config) -> bool) -> bool {
        let tags = self
            .own_tags()
            .map(|(tag, it)| (tag.name.as_str(), holds(&it)));
        let (tags, general) = (BTreeMap::from_iter(tags), holds(self));
        self.backend_tags()
            .any(|tag| *tags.get(tag).unwrap_or(&general))
    }
}

/// A table, with the byte offsets of its values.
#[derive(Default)]
pub(crate) struct WrittenTag {
    settings: TagSettings,
    name_at: Option<usize>,
    standby_at: Option<usize>,
    failover_at: Option<usize>,
    promote_at: Option<usize>,
    /// The standby as it was written.
    standby_text: String,
    /// The tag's values for global settings.
    document: Document,
}

impl WrittenTag {
    pub(crate) fn settings(&self) -> TagSettings {
        self.settings.clone()
    }
}

/// All tables of the key `tag`. What is wrong inside one leaves it out.
pub(crate) fn read(array: (&DeValue<'_>, usize), problems: &mut Problems<'_>) -> Vec<WrittenTag> {
    let mut tags: Vec<WrittenTag> = Vec::new();
    keys::each_table(KEY, array, problems, |table, at, problems| {
        let Some(tag) = read_table(table, at, problems) else {
            return;
        };
        let name = &tag.settings.name;
        if tags.iter().any(|known| known.settings.name == *name) {
            let what = format!("Two [[tag]] tables are named '{name}'");
            return problems.error(tag.name_at, "tag.name", what, "one table for each tag");
        }
        tags.push(tag);
    });
    tags
}

fn read_table(table: &DeTable<'_>, at: usize, problems: &mut Problems<'_>) -> Option<WrittenTag> {
    let mut tag = WrittenTag::default();
    let is_valid = keys::read_keys((KEY, table), &TAG_KEYS, problems, |name, value, at| {
        match name {
            "name" => (tag.settings.name, tag.name_at) = (word(value)?, Some(at)),
            "standby" => {
                tag.settings.standby = Some(one_backend(string(value)?)?);
                string(value)?.clone_into(&mut tag.standby_text);
                tag.standby_at = Some(at);
            }
            "failover" => {
                tag.settings.is_manual = match string(value)? {
                    "automatic" => false,
                    "manual" => true,
                    other => return Err(format!("'{other}' is not a kind of failover").into()),
                };
                tag.failover_at = Some(at);
            }
            "promote_command" => {
                kinds::absolute(string(value)?)?;
                tag.settings.promote_command = Some(string(value)?.into());
                tag.promote_at = Some(at);
            }
            // A global setting: see below.
            _ => {}
        }
        Ok(())
    });
    let mut scratch = Config::unresolved();
    for (key, value) in table {
        if let Some(spec) = table::find(key.get_ref()).filter(|it| it.is_per_tag) {
            let key = (spec, key.span().start);
            tag.document.take(key, value, &mut scratch, problems);
        }
    }
    tag.settings.own = tag.document.texts();
    if is_valid && tag.name_at.is_none() {
        problems.error(Some(at), "tag.name", "It is missing", TAG_KEYS[0].accepts);
    }
    (is_valid && tag.name_at.is_some()).then_some(tag)
}

/// Checks the tables against the other settings, which are complete.
pub(crate) fn check(tags: &[WrittenTag], config: &Config, problems: &mut Problems<'_>) {
    for tag in tags.iter().filter(|it| it.settings.has_own_settings()) {
        let own = config.of_tag(&tag.settings.name);
        mail::check_tag(&tag.document, &own, problems);
    }
    // A list with a fault lacks some of its backends.
    let mut errors = problems.errors.iter();
    if !errors.any(|it| it.key == key::director_mail_servers.name) {
        for tag in tags {
            check_name(tag, config, problems);
            check_standby(tag, config, problems);
            check_switching(tag, config, problems);
        }
    }
}

/// A proxy starts nevertheless: its ring may have backends that were added by a command.
fn check_name(tag: &WrittenTag, config: &Config, problems: &mut Problems<'_>) {
    let name = &tag.settings.name;
    let mut known = Vec::from_iter(config.backend_tags());
    if known.contains(&name.as_str()) {
        return;
    }
    known.retain(|it| !it.is_empty());
    known.sort_unstable();
    known.dedup();
    let mut accepted = format!("a backend ADDRESS@{name} there");
    if name == "-" {
        "settings for backends without a tag above the first table, where each [[tag]] can override them".clone_into(&mut accepted);
    } else if !known.is_empty() {
        let hint = nearest(name, known.into_iter());
        accepted = format!("{accepted}, or another name: {hint}");
    }
    let what = format!("No backend of director_mail_servers has the tag '{name}'");
    problems.bearable(tag.name_at, "tag.name", what, &accepted);
}

fn check_standby(tag: &WrittenTag, config: &Config, problems: &mut Problems<'_>) {
    let (name, Some(standby)) = (&tag.settings.name, tag.settings.standby) else {
        return;
    };
    let mut error = |what: String, accepted: &str| {
        problems.error(tag.standby_at, "tag.standby", what, accepted);
    };
    let servers = config.director_mail_servers.iter();
    let own = Vec::from_iter(servers.filter(|it| it.tag == *name).map(|it| it.id));
    let is_listed = own.contains(&standby);
    let standby = match standby.is_named() {
        true => tag.standby_text.clone(),
        false => standby.to_string(),
    };
    if !is_listed {
        let what = format!("{standby} is not a backend of the tag '{name}'");
        error(what, &format!("{standby}@{name} in director_mail_servers"));
    } else if config.backend_tags().filter(|other| other == name).count() == 1 {
        let what = format!("{standby} is the only backend of the tag '{name}'");
        let accepted = format!("a primary ADDRESS@{name} in director_mail_servers, or no standby");
        error(what, &accepted);
    }
    if config.state_path.is_none() {
        let what = "state_path is empty: after a restart a failover would be forgotten";
        let accepted = "state_path = \"/var/lib/homing/state\" above the first table";
        error(what.to_owned(), accepted);
    }
}

/// `failover` and `promote_command`.
fn check_switching(tag: &WrittenTag, config: &Config, problems: &mut Problems<'_>) {
    let name = &tag.settings.name;
    let keys = [
        ("tag.failover", tag.failover_at),
        ("tag.promote_command", tag.promote_at),
    ];
    for (key, at) in keys.into_iter().filter(|(_, at)| at.is_some()) {
        if tag.settings.standby.is_none() {
            let what = format!("The tag '{name}' has no standby");
            problems.error(at, key, what, "standby = \"ADDRESS\" in this table");
        }
    }
    if tag.promote_at.is_none() {
        return;
    }
    let mut error = |what: String, accepted: &str| {
        problems.error(tag.promote_at, "tag.promote_command", what, accepted);
    };
    if !config.director_fencing && config.director_servers.len() > 1 {
        let what =
            "director_fencing is off: a proxy that is cut off would go on using the old side";
        error(what.to_owned(), "no director_fencing = false");
    }
    if config.backend_tags().filter(|other| other == name).count() > 2 {
        let what = format!("The tag '{name}' has several primaries, and only one can be promoted");
        error(what, "one primary and one standby");
    }
}
