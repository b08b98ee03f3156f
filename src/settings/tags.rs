//! The `[[tag]]` tables: what holds for one group of backends.

use std::net::IpAddr;

use toml::de::{DeTable, DeValue};

use super::health::{one_address, word};
use super::keys::{self, TAG_KEYS, string};
use super::problem::Problems;
use super::unknown::nearest;
use super::{Config, key};

const KEY: &str = "tag";

/// One `[[tag]]` table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TagSettings {
    /// The tag, as it stands behind `@` in `director_mail_servers`. Never empty.
    pub name: String,
    /// The backend that gets users only when all others of the tag are down.
    pub standby: Option<IpAddr>,
}

/// A table, with the byte offsets of its values.
#[derive(Default)]
pub(crate) struct WrittenTag {
    settings: TagSettings,
    name_at: Option<usize>,
    standby_at: Option<usize>,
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
                tag.settings.standby = Some(one_address(string(value)?)?);
                tag.standby_at = Some(at);
            }
            _ => unreachable!("every key of the table is read"),
        }
        Ok(())
    });
    if is_valid && tag.name_at.is_none() {
        problems.error(Some(at), "tag.name", "It is missing", TAG_KEYS[0].accepts);
    }
    (is_valid && tag.name_at.is_some()).then_some(tag)
}

/// Gives `config` its tags. It has its backends already.
pub(super) fn resolve(tags: &[WrittenTag], config: &mut Config, problems: &mut Problems<'_>) {
    config.tags = tags.iter().map(|it| it.settings.clone()).collect();
    // A list with a fault lacks some of its backends.
    let mut errors = problems.errors.iter();
    if !errors.any(|it| it.key == key::director_mail_servers.name) {
        for tag in tags {
            check_name(tag, config, problems);
            check_standby(tag, config, problems);
        }
    }
}

/// A director starts nevertheless: its ring may have backends that were added by a command.
fn check_name(tag: &WrittenTag, config: &Config, problems: &mut Problems<'_>) {
    let (name, servers) = (&tag.settings.name, &config.director_mail_servers);
    if servers.iter().any(|it| it.tag == *name) {
        return;
    }
    let mut known = Vec::from_iter(servers.iter().map(|it| it.tag.as_str()));
    known.retain(|it| !it.is_empty());
    known.sort_unstable();
    known.dedup();
    let mut accepted = format!("a backend ADDRESS@{name} there");
    if !known.is_empty() {
        let hint = nearest(problems, name, known.into_iter());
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
    let own = Vec::from_iter(servers.filter(|it| it.tag == *name).map(|it| it.ip));
    if !own.contains(&standby) {
        let what = format!("{standby} is not a backend of the tag '{name}'");
        error(what, &format!("{standby}@{name} in director_mail_servers"));
    } else if own.len() == 1 {
        let what = format!("{standby} is the only backend of the tag '{name}'");
        let accepted = format!("a primary ADDRESS@{name} in director_mail_servers, or no standby");
        error(what, &accepted);
    }
    if config.state_path.is_none() {
        let what = "state_path is not set: after a restart a failover would be forgotten";
        let accepted = "state_path = \"/var/lib/homing/state\" above the first table";
        error(what.to_owned(), accepted);
    }
}
