//! All settings as a page of the manual, by topic.

use std::fmt::Write;

use super::keys::{HEALTH_KEYS, LISTENER_KEYS, ListenerKey, TAG_KEYS};
use super::table::{Reload, Spec};
use super::topics::TOPICS;

/// The keys of one kind of table in the configuration file.
struct Table {
    heading: &'static str,
    name: &'static str,
    purpose: &'static str,
    keys: &'static [ListenerKey],
}

fn tables() -> [Table; 3] {
    [
        Table {
            heading: "Listeners",
            name: "listener",
            purpose: "is one socket. A change needs an upgrade or a restart",
            keys: &LISTENER_KEYS,
        },
        Table {
            heading: "Health checks",
            name: "health_check",
            purpose: "is one check of backends. A change takes effect at a reload",
            keys: &HEALTH_KEYS,
        },
        Table {
            heading: "Tags",
            name: "tag",
            purpose: "is for the backends of one tag. A change takes effect at a reload",
            keys: &TAG_KEYS,
        },
    ]
}

impl Table {
    fn introduction(&self) -> String {
        let (heading, name, purpose) = (self.heading, self.name, self.purpose);
        format!("\n## {heading}\n\nEach `[[{name}]]` table {purpose}.\n")
    }
}

const INTRODUCTION: &str = r#"# Settings

This page lists all settings of `/etc/homing/homing.toml`. The file is TOML, so settings stand before the first table:

```toml
# /etc/homing/homing.toml
backends = "10.2.0.11-10.2.0.30"
mail_backend_wait = "50 s"

[[listener]]
type = "imap"
```

`homing config explain backends` prints one setting. Without a name it prints this page.

"#;

/// The page of the manual, with a heading for each setting.
pub fn manual_page() -> String {
    let mut out = INTRODUCTION.to_owned();
    let topics = TOPICS.iter().map(|topic| topic.heading);
    for heading in topics.chain(tables().map(|table| table.heading)) {
        let anchor = heading.to_lowercase().replace(' ', "-");
        let _ = writeln!(out, "* [{heading}](#{anchor})");
    }
    for topic in &TOPICS {
        let _ = writeln!(out, "\n## {}", topic.heading);
        for spec in topic.settings.iter().flat_map(|spec| spec.rows()) {
            out += &entry(spec.preferred_name, spec.about, &facts(&spec));
        }
    }
    for table in tables() {
        out += &table.introduction();
        for key in table.keys {
            let name = format!("{}.{}", table.name, key.name);
            let accepts = format!("Accepts {}.", prose(key.accepts));
            out += &entry(&name, key.about, &accepts);
        }
    }
    out
}

fn entry(name: &str, about: &str, facts: &str) -> String {
    format!("\n### `{name}`\n\n{}\n\n{facts}\n", prose(about))
}

fn facts(spec: &Spec) -> String {
    let applies = match spec.reload() {
        Reload::Live => "A reload applies it",
        Reload::Restart => "An upgrade or a restart applies it",
        Reload::RingDecides => "A running ring keeps its own value",
    };
    let (default, accepts) = (default(spec), prose(&spec.accepts()));
    let mut facts = format!("Default: {default}. Accepts {accepts}. {applies}.");
    if spec.name != spec.preferred_name {
        let _ = write!(facts, " Its other name is `{}`.", spec.name);
    }
    facts
}

fn default(spec: &Spec) -> String {
    match spec.default {
        "" => "none".to_owned(),
        default => format!("`{default}`"),
    }
}

/// Plain text as Markdown. The path of another page of the manual becomes a link.
fn prose(text: &str) -> String {
    let word = |word: &str| {
        let path = word.trim_end_matches(['.', ',']);
        match path.strip_prefix("docs/") {
            Some(page) => format!("[{page}](../{page}){}", &word[path.len()..]),
            None => word.replace('*', "\\*").replace('<', "\\<"),
        }
    };
    Vec::from_iter(text.split(' ').map(word)).join(" ")
}

#[test]
fn plain_text_keeps_its_characters_and_gets_links() {
    assert_eq!(
        prose("*:PORT or <name>. See docs/guides/ring.md."),
        "\\*:PORT or \\<name>. See [guides/ring.md](../guides/ring.md)."
    );
}
