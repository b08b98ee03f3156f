//! From a configuration of Dovecot, with a director or with login processes, to a configuration file
//! (docs/reference/import.md).
//!
//! | module | what it is about |
//! |---|---|
//! | `conf`, `line`, `files` | reads Dovecot's configuration: the whole, one line, files that it includes |
//! | `director`, `listeners` | Dovecot's director, and the listeners of its service |
//! | `login`, `ports` | Dovecot's login processes, and their ports |
//! | `password_check`, `auth` | whether its auth may check logins, and how Homing then asks it |
//! | `names` | whether its auth changes user names |
//! | `webmail` | which networks need no TLS, and get no penalty |
//! | `cleartext` | where Dovecot accepts passwords without TLS |
//! | `verification` | by which CAs backends are verified |
//! | `restrictions` | refuses the restrictions that have no counterpart |
//! | `routed` | its services lmtp, doveadm and quota-status |
//! | `certificates` | which certificates they show, and demand |
//! | `namespaces` | warns of shared and public folders |
//! | `unread` | names the settings of a proxy that are left |
//! | `write` | writes the configuration file |

mod auth;
mod certificates;
mod cleartext;
mod conf;
mod director;
mod files;
mod line;
mod listeners;
mod login;
mod names;
mod namespaces;
mod password_check;
mod ports;
mod restrictions;
mod routed;
mod unread;
mod verification;
mod webmail;
mod write;

use std::fmt;
use std::path::{Path, PathBuf};

use super::grammar::kinds::{self, Kind};
use super::loading::resolve::Sockets;
use super::loading::text_file;
use super::schema::table::Spec;
use super::tier::network::Anything;
use conf::{Conf, Section, Set};
use listeners::Found;
pub use restrictions::Restriction;

/// A configuration file made from Dovecot's configuration.
#[derive(Clone, Debug)]
pub struct Imported {
    /// The configuration file, with the notes as comments on top.
    pub toml: String,
    /// What the operator should know, in the order of reading.
    pub notes: Vec<Note>,
}

/// One thing to know about an import.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Note {
    /// What sort of thing.
    pub kind: NoteKind,
    /// One or two sentences, with file and line where there is one.
    pub text: String,
}

/// Sorts of notes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoteKind {
    /// Carried over, with a difference worth knowing.
    Notice,
    /// Not carried over, and why.
    Dropped,
    /// A change to make in Dovecot's own configuration.
    Change,
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            NoteKind::Notice => "notice",
            NoteKind::Dropped => "not carried over",
            NoteKind::Change => "change in Dovecot",
        };
        write!(f, "{kind}: {}", self.text)
    }
}

/// Why nothing was imported.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// A file could not be read.
    #[error("{}: {reason}", file.display())]
    Read {
        /// The file.
        file: PathBuf,
        /// What the system said.
        reason: String,
    },
    /// A line is none of Dovecot's language.
    #[error("{}:{line}: {what}", file.display())]
    Syntax {
        /// The file.
        file: PathBuf,
        /// Line, counted from 1.
        line: usize,
        /// What is wrong.
        what: String,
    },
    /// `director_consistent_hashing = no`: every user would move to another backend.
    #[error(
        "{at}: director_consistent_hashing = no: users would be placed differently here. Change it \
         to yes on the Dovecot directors first"
    )]
    NotConsistent {
        /// `file:line`.
        at: String,
    },
    /// The director of Dovecot 2.2 places users by their number unless it is told otherwise.
    #[error(
        "{at}: Dovecot {version} has director_consistent_hashing = no unless it is set, and users would be \
         placed differently here. Set it to yes on the Dovecot directors first. This line alone says which version it \
         is: delete it if the file is a later Dovecot's"
    )]
    NotYetConsistent {
        /// `file:line`.
        at: String,
        /// Dovecot's version.
        version: String,
    },
    /// A Dovecot 2.2 without consistent hashing, recognised by one of its settings.
    #[error(
        "{at}: director_doveadm_port is a setting of Dovecot 2.2, which has director_consistent_hashing = no unless it \
         is set, and users would be placed differently here. Set it to yes on the Dovecot directors first. Later \
         Dovecots reject director_doveadm_port: delete the line if the file is theirs"
    )]
    OfOldProxy {
        /// `file:line`.
        at: String,
    },
    /// Every user would move to another backend.
    #[error(
        "{at}: director_username_hash = {value}: {what}. With another one users would be placed \
         differently here. Change it on the Dovecot directors first"
    )]
    UsernameHash {
        /// `file:line`.
        at: String,
        /// The setting.
        value: String,
        /// What is wrong with the setting.
        what: homing_core::user_hash::TemplateError,
    },
    /// Dovecot's directors hash a name whole that Homing would cut.
    #[error(
        "{at}: the passdb's destuser has the character of auth_master_user_separator. Homing cuts names there and the \
         director of Dovecot {version} does not, so users would be placed differently here. First give all Dovecot \
         directors master_user_separator with the same value, and restart them together"
    )]
    UncutDestuser {
        /// `file:line`.
        at: String,
        /// Dovecot's version.
        version: String,
    },
    /// Neither a setting nor a listener of a director.
    #[error(
        "{0}: there is no director in it: no director_mail_servers, no other director_ setting, and no \
         service director with the mode or port of a listener. Name the dovecot.conf of a Dovecot 2.3 director, or the \
         output of doveconf -n there"
    )]
    Nothing(String),
    /// Dovecot 2.4 has neither a director nor settings for one.
    #[error(
        "{at}: dovecot_config_version: this is a configuration of Dovecot 2.4, which has no director: \
         import the 2.3 one of the old director, or begin with the example in Homing's README.md. With --proxy \
         the listeners of its login processes are imported"
    )]
    NoProxy {
        /// `file:line`.
        at: String,
    },
    /// No login process of Dovecot runs with the configuration.
    #[error(
        "{0}: there is no login process in it: no protocols = imap, and no service imap-login. Name the \
         dovecot.conf of a proxy, or the output of doveconf -n there"
    )]
    NoLogins(String),
    /// Homing would admit clients or commands that Dovecot rejects.
    #[error(
        "nothing was imported: Homing would be more open than Dovecot{}\nThen import a copy of Dovecot's \
         configuration without these lines. The output of doveconf -nP makes one",
        String::from_iter(.0.iter().map(|restriction| format!("\n  {restriction}")))
    )]
    Restrictions(Vec<Restriction>),
}

/// How Homing is to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// Homing runs by itself, with listeners of its own.
    Alone,
    /// Homing runs as a service of Dovecot's master, which has the listeners.
    DovecotService,
    /// Homing runs by itself, also in the place of Dovecot's login processes.
    Proxy,
}

/// Why `doveconf -n` has printed no configuration.
#[derive(Debug, thiserror::Error)]
pub enum DoveconfError {
    /// `doveconf` cannot be started, read or waited for.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// The output of `doveconf` is longer than this many bytes.
    #[error("it prints more than {0} bytes")]
    TooLong(u64),
    /// `doveconf` has not ended within this time.
    #[error("no response in {} s", .0.as_secs())]
    TimedOut(std::time::Duration),
    /// `doveconf` refuses the file, in these words of its own.
    #[error("{0}")]
    Refused(String),
}

/// What `doveconf -n` says of a file; `None` where there is no doveconf.
pub type Doveconf<'d> = &'d dyn Fn(&Path) -> Option<Result<String, DoveconfError>>;

/// Imports a file: the output of `doveconf -n`, or a configuration with all that it includes.
pub fn import_dovecot(path: &Path) -> Result<Imported, ImportError> {
    import_with(path, Way::Alone, &|_| None)
}

/// Imports a file, with the values that Dovecot itself makes of a configuration where its `doveconf` is there. The
/// files are read all the same: they say on which line a value stands.
pub fn import_with(path: &Path, way: Way, doveconf: Doveconf<'_>) -> Result<Imported, ImportError> {
    let name = text_file::name(path).display().to_string();
    let read = conf::read_file(path);
    let is_output = read.as_ref().is_ok_and(|conf| conf.version.is_some());
    match doveconf(path).filter(|_| !is_output) {
        None => import(&name, &read?, way, Source::Alone),
        Some(Err(reason)) => import(&name, &read?, way, Source::Refused(&reason)),
        Some(Ok(said)) => {
            let Ok(read) = read else {
                return import(&name, &conf::read_text(path, &said)?, way, Source::Alone);
            };
            let mut conf = conf::read_doveconf(path, &said, &read.root)?;
            // Dovecot 2.3 leaves it out, whatever it is.
            let hashing = "director_consistent_hashing";
            if let Some(set) = read.root.settings.get(hashing) {
                conf.root.settings.insert(hashing.to_owned(), set.clone());
            }
            import(&name, &conf, way, Source::Doveconf(&read))
        }
    }
}

/// Imports a text; `name` stands for its file in messages.
pub fn import_text(name: &str, text: &str) -> Result<Imported, ImportError> {
    import(
        name,
        &conf::read_text(Path::new(name), text)?,
        Way::Alone,
        Source::Alone,
    )
}

/// All that changes in Dovecot's configuration where its master starts Homing.
const SERVICE: &str = "Homing takes the place of Dovecot's director, and every socket stays where it is:\n\
                       service director {\n  executable = /usr/bin/homing dovecot-service\n  vsz_limit = 0\n}";

/// Where a configuration has come from.
#[derive(Clone, Copy)]
enum Source<'s> {
    /// Nothing else is known of the configuration.
    Alone,
    /// From files that doveconf refuses.
    Refused(&'s DoveconfError),
    /// From doveconf, for these files.
    Doveconf(&'s Conf),
}

impl<'s> Source<'s> {
    /// The files as Homing has read them, where the values are doveconf's.
    fn files(self) -> Option<&'s Conf> {
        match self {
            Source::Doveconf(files) => Some(files),
            Source::Alone | Source::Refused(_) => None,
        }
    }
}

/// Collects what the parts of an import find.
struct Import<'c> {
    root: &'c Section,
    base_dir: String,
    /// As in [`Conf`].
    is_sorted: bool,
    /// Homing has replaced Dovecot's director already, and has its listeners in another file.
    is_director_off: bool,
    /// Key and TOML value, in the table's order.
    settings: Vec<(&'static str, String)>,
    notes: Vec<Note>,
    /// What prevents the import.
    refused: Vec<Restriction>,
}

impl Import<'_> {
    /// Two listeners may give rise to the same note.
    fn note(&mut self, kind: NoteKind, text: impl Into<String>) {
        let text = text.into();
        let note = Note { kind, text };
        if !self.notes.contains(&note) {
            self.notes.push(note);
        }
    }

    /// Makes the import fail for a setting. The rest is still read, so that the error names all such settings.
    fn refuse(&mut self, set: &Set, name: &'static str, remedy: &'static str) {
        let at = set.at.clone();
        let restriction = Restriction { at, name, remedy };
        if !self.refused.contains(&restriction) {
            self.refused.push(restriction);
        }
    }

    /// Whether a value is valid here. If not there is a note.
    fn is_valid(&mut self, spec: &Spec, set: &Set) -> bool {
        let value = &set.value;
        let wrong = spec.check(value).err();
        if let Some(wrong) = &wrong {
            let text = format!(
                "{}: {} = {value}: {wrong}; the default is used",
                set.at, spec.name
            );
            self.note(NoteKind::Dropped, text);
        }
        wrong.is_none()
    }

    /// Writes a valid value into the configuration file.
    fn carry(&mut self, spec: &Spec, value: &str) {
        let written = match (spec.kind, kinds::parse_number(spec.kind, value)) {
            (Kind::List, _) => write::list(value),
            (_, Some(number)) => number.to_string(),
            _ => write::string(value),
        };
        self.settings.push((spec.name, written));
    }

    /// Whether the configuration file has a setting already.
    fn has(&self, spec: &Spec) -> bool {
        self.settings.iter().any(|(name, _)| *name == spec.name)
    }

    /// Whether the configuration is one of Dovecot 2.4.
    fn is_of_24(&self) -> bool {
        self.root.settings.contains_key(VERSION_24)
    }
}

/// What every configuration of Dovecot 2.4 begins with.
const VERSION_24: &str = "dovecot_config_version";

/// Whether there is something to import.
fn check(name: &str, root: &Section, way: Way) -> Result<(), ImportError> {
    let is_of_proxy = |key: &String| key.starts_with("director_");
    let is_there = match (way, root.settings.get(VERSION_24)) {
        (Way::Proxy, _) if ports::has_logins(root) => true,
        (Way::Proxy, _) => return Err(ImportError::NoLogins(name.to_owned())),
        (_, Some(set)) => return Err(ImportError::NoProxy { at: set.at.clone() }),
        _ => root.settings.keys().any(is_of_proxy) || listeners::are_asked_for(root),
    };
    let nothing = || ImportError::Nothing(name.to_owned());
    is_there.then_some(()).ok_or_else(nothing)
}

/// Reads all that Homing has a use for. Returns the listeners too.
fn translate<'c>(
    name: &str,
    conf: &'c Conf,
    way: Way,
) -> Result<(Import<'c>, Vec<Found>), ImportError> {
    let root = &conf.root;
    check(name, root, way)?;
    root.mark_unread();
    // It only says how the other settings are written.
    root.setting(VERSION_24);
    let base_dir = root
        .get("base_dir")
        .unwrap_or("/run/dovecot")
        .trim_end_matches('/')
        .to_owned();
    let mut import = Import {
        root,
        base_dir,
        is_sorted: conf.is_sorted,
        is_director_off: false,
        settings: Vec::new(),
        notes: Vec::new(),
        refused: Vec::new(),
    };
    // Debian's files have an empty service director on every machine.
    let has_proxy = way != Way::Proxy || root.get("director_mail_servers").is_some();
    if has_proxy {
        director::import(&mut import, name, conf.version.as_deref())?;
    }
    let mut listeners = match way {
        Way::Alone => listeners::import(&mut import),
        Way::DovecotService => {
            import.note(NoteKind::Change, SERVICE);
            listeners::with_networks(&mut import)
        }
        Way::Proxy if has_proxy => listeners::import(&mut import),
        Way::Proxy => vec![login::without_proxy(&mut import)],
    };
    if way != Way::Proxy || has_proxy {
        director::allow_plain_ring(&mut import, &listeners);
    }
    if way == Way::Proxy {
        if has_proxy {
            director::leave_failovers_to_poolmon(&mut import, &listeners);
        }
        restrictions::of_logins(&mut import);
        let access = login::import(&mut import);
        listeners.extend(ports::import(&mut import, &access));
        listeners.extend(routed::import(&mut import));
        restrictions::of_filters(&mut import, &listeners);
    } else {
        names::warn_of_lmtp_format(&mut import);
    }
    Ok((import, listeners))
}

/// The notes on the settings that [`translate`] has left of `conf`. They come from the files where those are known:
/// doveconf omits default values, renames some settings, and adds others.
fn unread_notes(name: &str, conf: &Conf, source: Source<'_>) -> Vec<Note> {
    let of_conf = unread::notes(&conf.root);
    match source.files() {
        Some(files) if translate(name, files, Way::Proxy).is_ok() => unread::notes(&files.root),
        _ => of_conf,
    }
}

fn import(name: &str, conf: &Conf, way: Way, source: Source<'_>) -> Result<Imported, ImportError> {
    let (mut import, listeners) = translate(name, conf, way)?;
    if !import.refused.is_empty() {
        return Err(ImportError::Restrictions(import.refused));
    }
    if let Source::Refused(reason) = source {
        let kind = NoteKind::Notice;
        let text = format!("{name}: doveconf rejects it, so Homing has read it without: {reason}");
        import.notes.insert(0, Note { kind, text });
    }
    // In the other ways Dovecot's login processes go on, with their settings and their auth.
    if way == Way::Proxy {
        let readings: Vec<_> = source.files().into_iter().chain([conf]).collect();
        auth::import(&mut import, &readings);
        import.notes.extend(unread_notes(name, conf, source));
    }
    namespaces::warn(&mut import);
    // Dovecot's director has no such file. The package's settings do.
    let state = write::string("/var/lib/homing/state");
    import.settings.push(("state_path", state));
    let toml = write::settings_file(&import, &listeners);
    for problem in faults(&toml, way == Way::DovecotService || import.is_director_off) {
        import.note(NoteKind::Notice, format!("correct this by hand: {problem}"));
    }
    let toml = write::settings_file(&import, &listeners);
    Ok(Imported {
        toml,
        notes: import.notes,
    })
}

/// What the loader says about the result, as far as it can be known without the network.
fn faults(toml: &str, has_listeners_elsewhere: bool) -> Vec<String> {
    let sockets = match has_listeners_elsewhere {
        true => Sockets::Unseen,
        false => Sockets::FromSettings,
    };
    let loaded = super::parse(Path::new("imported"), toml, &Anything, &sockets);
    let unknown_here = "director_servers doesn't list ourself";
    let problems = loaded.err().unwrap_or_default().into_iter();
    problems
        .filter(|p| p.what != unknown_here)
        .map(|p| format!("{}: {}", p.key, p.what))
        .collect()
}
