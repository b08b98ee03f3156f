//! Reads the configuration of Dovecot, with all that it includes, into a tree of sections. What the values mean is
//! not known here (docs/protocol/configuration.md, Dovecot's files).

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;

use super::line::{self, Line, Physical, Value, WHITE};
use super::{ImportError, files};
use crate::text_file;

/// Deepest nesting of files and of sections; real ones have three of each.
const MAX_DEPTH: usize = 16;
/// Most files of one configuration, so that files which include each other come to an end.
const MAX_FILES: usize = 100_000;
/// Most bytes of all files together.
const MAX_BYTES: u64 = 64 << 20;

/// A value and where it was last set.
#[derive(Clone, Debug, Default)]
pub(super) struct Set {
    pub(super) value: String,
    /// `file:line`.
    pub(super) at: String,
    /// The import has read the value. Copies of a section share the mark.
    is_read: Rc<Cell<bool>>,
}

impl Set {
    pub(super) fn new(value: String, at: String) -> Set {
        Set {
            value,
            at,
            is_read: Rc::default(),
        }
    }

    /// The caller carries it over, finds that Homing behaves the same way, or names it in a note.
    pub(super) fn read(&self) -> &Set {
        self.is_read.set(true);
        self
    }

    /// See [`Set::read`].
    pub(super) fn was_read(&self) -> bool {
        self.is_read.get()
    }
}

/// Whether Dovecot takes this value of a boolean setting for true.
pub(super) fn is_yes(value: &str) -> bool {
    ["yes", "y", "1"].contains(&value.to_ascii_lowercase().as_str())
}

/// A section with all its settings. Sections of one kind and name are one, whatever their case; one without a name
/// is always another one.
///
/// Each method that returns a setting marks it as [read](Set::read), except [`Section::peek`],
/// [`Section::inspect`] and [`Section::everywhere`].
#[derive(Clone, Debug, Default)]
pub(super) struct Section {
    pub(super) kind: String,
    pub(super) name: String,
    pub(super) settings: BTreeMap<String, Set>,
    pub(super) sections: Vec<Section>,
}

impl Section {
    /// Value of a setting.
    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.setting(key).map(|set| set.value.as_str())
    }

    /// The value of a setting, for a caller that does not carry it over.
    pub(super) fn peek(&self, key: &str) -> Option<&str> {
        self.settings.get(key).map(|set| set.value.as_str())
    }

    /// A setting, with its place.
    pub(super) fn setting(&self, key: &str) -> Option<&Set> {
        self.settings.get(key).map(Set::read)
    }

    /// Takes the marks of [`Set::read`] away, at every depth.
    pub(super) fn mark_unread(&self) {
        for set in self.settings.values() {
            set.is_read.set(false);
        }
        self.sections.iter().for_each(Section::mark_unread);
    }

    /// A setting that has a value.
    pub(super) fn nonempty(&self, key: &str) -> Option<&Set> {
        self.setting(key).filter(|set| !set.value.is_empty())
    }

    /// A setting in any of the forms that Dovecot 2.4 has: also `ssl_server { cert_file = … }` for
    /// `ssl_server_cert_file`, and a list as `protocols { imap = yes }`.
    pub(super) fn find(&self, key: &str) -> Option<Set> {
        self.search(key, Set::read)
    }

    /// As [`Section::find`], for a caller that does not carry the setting over.
    pub(super) fn inspect(&self, key: &str) -> Option<Set> {
        self.search(key, |set| set)
    }

    /// [`Section::inspect`] here and in all [`Section::scopes`].
    pub(super) fn everywhere(&self, key: &str) -> Vec<Set> {
        let all = [self].into_iter().chain(self.scopes());
        all.filter_map(|section| section.inspect(key)).collect()
    }

    /// The sections at every depth that can override a global setting: filters, and in Dovecot 2.4 services too.
    pub(super) fn scopes(&self) -> Vec<&Section> {
        let is_scope = |section: &&Section| section.is_filter() || section.kind == "service";
        let own = self.sections.iter().filter(is_scope);
        own.flat_map(|scope| [scope].into_iter().chain(scope.scopes()))
            .collect()
    }

    /// `visit` gets each setting that makes up the result.
    fn search(&self, key: &str, visit: fn(&Set) -> &Set) -> Option<Set> {
        if let Some(set) = self.settings.get(key) {
            return Some(visit(set).clone());
        }
        let groups = || self.sections.iter().filter(|s| s.name.is_empty());
        let lists = groups().filter(|s| s.kind == key);
        let mut items = lists
            .flat_map(|list| &list.settings)
            .filter(|(_, set)| is_yes(&visit(set).value))
            .peekable();
        if let Some((_, first)) = items.peek() {
            let at = first.at.clone();
            let names: Vec<_> = items.map(|(name, _)| name.as_str()).collect();
            let value = names.join(" ");
            return Some(Set::new(value, at));
        }
        groups().find_map(|group| {
            let rest = key.strip_prefix(group.kind.as_str())?;
            group.search(rest.strip_prefix('_')?, visit)
        })
    }

    /// One of Dovecot's services.
    pub(super) fn service(&self, name: &str) -> Option<&Section> {
        self.of_kind("service").find(|s| s.name == name)
    }

    /// Sections of one kind.
    pub(super) fn of_kind(&self, kind: &str) -> impl Iterator<Item = &Section> {
        self.sections.iter().filter(move |s| s.kind == kind)
    }

    fn is(&self, kind: &str, name: &str) -> bool {
        self.kind == kind && self.name.eq_ignore_ascii_case(name)
    }

    /// Whether its settings are for some connections only.
    pub(super) fn is_filter(&self) -> bool {
        ["protocol", "local", "local_name", "remote"].contains(&self.kind.as_str())
    }

    fn at_path(&mut self, path: &[usize]) -> &mut Section {
        path.iter()
            .fold(self, |section, &n| &mut section.sections[n])
    }

    fn enter(&mut self, kind: &str, name: String) -> usize {
        let known = self.sections.iter().position(|s| s.is(kind, &name));
        let n = known.filter(|_| !name.is_empty()).unwrap_or_else(|| {
            let section = Section {
                kind: kind.to_owned(),
                ..Section::default()
            };
            self.sections.push(section);
            self.sections.len() - 1
        });
        self.sections[n].name = name;
        n
    }

    /// Whether `doveconf -n` leaves it out if all its settings have their defaults. It exists all the same.
    fn is_left_out(&self) -> bool {
        let kinds = ["service", "unix_listener", "fifo_listener"];
        !self.name.is_empty() && kinds.contains(&self.kind.as_str())
    }

    /// Takes from the files where each value stands, what its variables were there, where private keys are, the order of
    /// sections, and those that set nothing. `doveconf -n` tells none of it, and sorts sections by their names.
    fn locate(&mut self, files: &Section) {
        for (key, set) in &mut self.settings {
            if let Some(written) = files.settings.get(key) {
                set.at.clone_from(&written.at);
                let is_hidden = set.value.is_empty() && written.value.starts_with('<');
                if is_hidden || set.value.contains('$') || set.value.starts_with('<') {
                    set.value.clone_from(&written.value);
                }
            }
        }
        let addresses = self.sections.iter().map(|it| it.get("address"));
        let addresses: Vec<_> = addresses.map(|it| it.map(str::to_owned)).collect();
        let mut unused: Vec<_> = files.sections.iter().enumerate().collect();
        let mut placed = Vec::new();
        for mut section in std::mem::take(&mut self.sections) {
            let same = unused.iter().map(|(_, s)| s).enumerate().filter(|(_, s)| {
                s.is(&section.kind, &section.name)
                    && (!s.name.is_empty() || s.get("port") == section.get("port"))
            });
            // Listeners without a name may share a port. One whose address is a variable here gets what is left.
            let found = same.min_by_key(|(_, s)| match s.get("address") {
                address if address == section.get("address") => 0,
                address if !addresses.iter().any(|it| it.as_deref() == address) => 1,
                _ => 2,
            });
            let found = found.map(|(n, _)| n).map(|n| unused.remove(n));
            if let Some((_, written)) = found {
                section.locate(written);
            } else if section.name.is_empty() {
                // doveconf of 2.4 makes a group of settings that are written one by one.
                for (key, set) in &mut section.settings {
                    let written = files.find(&format!("{}_{key}", section.kind));
                    set.at = written.map_or_else(|| set.at.clone(), |written| written.at);
                }
            }
            placed.push((found.map_or(usize::MAX, |(place, _)| place), section));
        }
        let left_out = unused.into_iter().filter(|(_, it)| it.is_left_out());
        placed.extend(left_out.map(|(place, written)| (place, written.clone())));
        placed.sort_by_key(|(place, _)| *place);
        self.sections = placed.into_iter().map(|(_, section)| section).collect();
    }
}

/// A configuration.
#[derive(Debug, Default)]
pub(super) struct Conf {
    pub(super) root: Section,
    /// Dovecot's version, where it is the output of `doveconf`: `# 2.3.19.1 (9b53102964): /etc/dovecot/dovecot.conf`.
    pub(super) version: Option<String>,
    /// Whether the order of sections is that of their names, and not that of the files.
    pub(super) is_sorted: bool,
    /// `file:line` of the first `!include_try` whose file is missing or unreadable. Dovecot may have read one there.
    pub(super) unread_include: Option<String>,
}

/// Reads a file and what it includes.
pub(super) fn read_file(path: &Path) -> Result<Conf, ImportError> {
    let name = text_file::name(path);
    let text = text_file::read_lossy(path, MAX_BYTES).map_err(|fault| ImportError::Read {
        file: name.to_owned(),
        reason: fault.to_string(),
    })?;
    read_text(name, &text)
}

/// Reads a text; relative includes are taken from the directory of `name`.
pub(super) fn read_text(name: &Path, text: &str) -> Result<Conf, ImportError> {
    read(name, text, Reader::default())
}

/// Reads what `doveconf -n` says of files that were read before. It leaves variables as they are, and has their last
/// values: what they were at that line is known from the files.
pub(super) fn read_doveconf(name: &Path, text: &str, files: &Section) -> Result<Conf, ImportError> {
    let reader = Reader {
        keeps_variables: true,
        ..Reader::default()
    };
    let mut conf = read(name, text, reader)?;
    conf.root.locate(files);
    conf.is_sorted = false;
    Ok(conf)
}

fn read(name: &Path, text: &str, mut reader: Reader) -> Result<Conf, ImportError> {
    reader.text(name, text, 0)?;
    if let Some((kind, at)) = reader.opened.pop() {
        let what = format!("Missing '}}' ({kind} begins at {at})");
        return Err(ImportError::Syntax {
            file: name.to_owned(),
            line: text.lines().count(),
            what,
        });
    }
    let version = version(text);
    Ok(Conf {
        root: reader.root,
        is_sorted: version.is_some(),
        unread_include: reader.unread_include,
        version,
    })
}

fn version(text: &str) -> Option<String> {
    let first = text.lines().next()?.strip_prefix("# ")?;
    let (version, rest) = first.split_once([' ', ':'])?;
    let is_version =
        version.starts_with("2.") && version[2..].starts_with(|c: char| c.is_ascii_digit());
    (is_version && (rest.starts_with('(') || rest.starts_with(' '))).then(|| version.to_owned())
}

#[derive(Default)]
struct Reader {
    root: Section,
    keeps_variables: bool,
    /// Where in the tree we are; a file may end within a section that includes it.
    path: Vec<usize>,
    /// Kind and place of each open section.
    opened: Vec<(String, String)>,
    /// As in [`Conf`].
    unread_include: Option<String>,
    files: usize,
    bytes: u64,
}

impl Reader {
    fn text(&mut self, file: &Path, text: &str, depth: usize) -> Result<(), ImportError> {
        let mut whole = String::new();
        for (n, line) in text.lines().enumerate() {
            let line = match line::physical(line) {
                Physical::Nothing => {
                    whole.clear();
                    continue;
                }
                Physical::Joined(start) => {
                    if !start.is_empty() {
                        whole.push_str(start);
                        whole.push(' ');
                    }
                    continue;
                }
                Physical::Last(line) => line,
            };
            whole.push_str(line);
            let at = |what: String| ImportError::Syntax {
                file: file.to_owned(),
                line: n + 1,
                what,
            };
            let place = format!("{}:{}", file.display(), n + 1);
            match line::parse(&whole).map_err(at)? {
                Line::Include { pattern, must } => {
                    let pattern = file.parent().unwrap_or(Path::new(".")).join(pattern);
                    let found = files::matching(&pattern.to_string_lossy()).map_err(at)?;
                    if found.is_empty() && must {
                        return Err(at(format!("No file matches {}", pattern.display())));
                    }
                    let mut is_whole = !found.is_empty();
                    for path in &found {
                        is_whole &= self.file(path, must, depth + 1)?;
                    }
                    if !is_whole {
                        self.unread_include.get_or_insert(place);
                    }
                }
                Line::Set { key, value } => {
                    let value = self.value(file, key, value);
                    let settings = &mut self.root.at_path(&self.path).settings;
                    settings.insert(key.to_owned(), Set::new(value, place));
                }
                Line::Open { kind, name } => {
                    if self.path.len() >= MAX_DEPTH {
                        return Err(at("Sections are nested too deeply".to_owned()));
                    }
                    let n = self.root.at_path(&self.path).enter(kind, name);
                    self.path.push(n);
                    self.opened.push((kind.to_owned(), place));
                }
                Line::Close => {
                    self.path
                        .pop()
                        .ok_or_else(|| at("Unexpected '}'".to_owned()))?;
                    self.opened.pop();
                }
            }
            whole.clear();
        }
        Ok(())
    }

    fn value(&self, file: &Path, key: &str, value: Value<'_>) -> String {
        match value {
            Value::Text(text) => text,
            Value::Variables(text) if self.keeps_variables => text.to_owned(),
            Value::Variables(text) => {
                let words = text.split(WHITE).filter(|word| !word.is_empty());
                let words = words.map(|word| match word.strip_prefix('$') {
                    Some(name) => self.variable(key, name).unwrap_or_else(|| word.to_owned()),
                    None => word.to_owned(),
                });
                words.collect::<Vec<_>>().join(" ").trim().to_owned()
            }
            // Others are certificates and keys.
            Value::File(name) if key.starts_with("director_") => {
                let path = file.parent().unwrap_or(Path::new(".")).join(name);
                text_file::read_lossy(&path, MAX_BYTES)
                    .map_or_else(|_| format!("<{name}"), |text| text.trim().to_owned())
            }
            Value::File(name) => format!("<{name}"),
        }
    }

    /// What a setting is at this moment.
    fn variable(&self, key: &str, name: &str) -> Option<String> {
        // As Dovecot 2.4 writes it.
        let name = name.strip_prefix("SET:").unwrap_or(name);
        let mut section = &self.root;
        let mut value = section.get(name);
        for &n in &self.path {
            section = &section.sections[n];
            if section.is_filter() {
                value = section.get(name).or(value);
            }
        }
        let default = match name {
            "default_internal_user" | "default_internal_group" => "dovecot",
            "default_login_user" => "dovenull",
            "base_dir" => "/run/dovecot",
            "default_client_limit" => "1000",
            _ if key == name => "",
            _ => return value.map(str::to_owned),
        };
        Some(value.unwrap_or(default).to_owned())
    }

    /// Reads an included file. Returns false for an optional one that cannot be read.
    fn file(&mut self, path: &Path, must: bool, depth: usize) -> Result<bool, ImportError> {
        // Dovecot opens a directory, and finds nothing in it.
        if path.is_dir() {
            return Ok(true);
        }
        let unreadable = |reason: String| ImportError::Read {
            file: path.to_owned(),
            reason,
        };
        self.files += 1;
        if depth > MAX_DEPTH || self.files > MAX_FILES {
            return Err(unreadable("too many files include each other".to_owned()));
        }
        if path.exists() && !path.is_file() {
            return Err(unreadable("it is not a file".to_owned()));
        }
        let text = match text_file::read_lossy(path, MAX_BYTES - self.bytes) {
            Ok(text) => text,
            // Dovecot may read a file whose encoding is rejected here.
            Err(fault) if !must && !matches!(fault, text_file::TextFault::Encoding(_)) => {
                return Ok(false);
            }
            Err(fault) => return Err(unreadable(fault.to_string())),
        };
        self.bytes += text.len() as u64;
        self.text(path, &text, depth)?;
        Ok(true)
    }
}
