//! Paths with `*` in `ssl_server_cert_file` and `ssl_server_key_file`, and the pairs of files that they match.
//!
//! A `*` matches any part of one file or folder name. The first `*` of the key's path stands for the same text as the
//! first of the certificate's, and so on. Further ones in the key's path repeat the last text.

use std::ffi::OsStr;
use std::fs::{self, DirEntry, ReadDir};
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use homing_settings::Certificate;

/// acme.sh appends this to the folder of an ECDSA certificate, but not to the files in it.
const ECDSA_FOLDER_SUFFIX: &str = "_ecc";

/// lego stores the CA's certificate beside each `NAME.crt`, under a name with this ending.
const ISSUER_SUFFIX: &str = ".issuer.crt";

/// Room for a path that is built, so that it seldom has to grow.
const USUAL_PATH: usize = 128;

/// A folder is lego's once this many files with [`ISSUER_SUFFIX`] have had no key.
const ISSUERS_OF_LEGO: usize = 256;

/// A pair of paths from the settings that stands for any number of certificates with their keys.
#[derive(Clone, Debug)]
pub struct Pattern {
    cert: Template,
    key: Template,
}

impl Pattern {
    /// `None` if the pair has no `*`. Only for pairs of the settings: a file that was found may have `*` in its name.
    pub fn new(pair: &Certificate) -> Option<Self> {
        Some(Self {
            cert: Template::new(&pair.cert)?,
            key: Template::new(&pair.key)?,
        })
    }

    /// The folder before the first `*`, below which all certificates are.
    pub fn root(&self) -> &Path {
        &self.cert.root
    }

    /// The pair with the certificate `cert`, if that path matches. No file is accessed.
    pub fn pair_of(&self, cert: &Path) -> Option<Certificate> {
        Some(Certificate {
            key: self.key.fill(&self.cert.captures(cert)?),
            cert: cert.to_owned(),
        })
    }

    /// The pair with the key `key`, if that path matches. No file is accessed.
    pub fn pair_of_key(&self, key: &Path) -> Option<Certificate> {
        let cert = self.cert.fill(&self.key.captures(key)?);
        self.pair_of(&cert).filter(|pair| pair.key == key)
    }

    /// Searches for all pairs, in the order of the file system.
    pub fn walk(&self) -> Walk {
        self.walk_from(self.root())
    }

    /// As [`Pattern::walk`], but in a large folder of lego it takes each `*.issuer.crt` for a CA's, and seeks no key.
    pub fn walk_quickly(&self) -> Walk {
        Walk {
            issuer_checks: ISSUERS_OF_LEGO,
            ..self.walk()
        }
    }

    /// Searches only at or below `path`. Finds nothing if no certificate of the pattern can be there.
    pub fn walk_from(&self, path: &Path) -> Walk {
        let matched = self.cert.match_start(path);
        let first = matched.map(|(depth, _)| Step::Visit(path.to_owned(), depth));
        Walk {
            pattern: self.clone(),
            steps: Vec::from_iter(first),
            issuer_checks: usize::MAX,
        }
    }
}

/// Whether nothing at all is at `path`. A dangling link or a file behind a closed folder is a fault, and not absent.
pub fn is_absent(path: &Path) -> bool {
    fs::symlink_metadata(path).is_err_and(|error| means_absent(&error))
}

/// As [`Path::strip_prefix`], but quick for a path that was made by appending names to `root`.
pub(crate) fn strip_root<'p>(path: &'p Path, root: &Path) -> Option<&'p Path> {
    match path
        .as_os_str()
        .as_bytes()
        .strip_prefix(root.as_os_str().as_bytes())
    {
        Some([b'/', rest @ ..])
            if root.has_root() && rest.first().is_some_and(u8::is_ascii_alphanumeric) =>
        {
            Some(Path::new(OsStr::from_bytes(rest)))
        }
        _ => path.strip_prefix(root).ok(),
    }
}

fn means_absent(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}

/// What a [`Walk`] comes across.
#[derive(Debug)]
pub enum Found {
    /// A folder in which certificates may appear. Reported before it is listed, so that a watch on it misses nothing.
    Folder(PathBuf),
    /// Where a pair would be. To save a system call for each, the caller asks [`is_absent`] only if it cannot open
    /// the certificate.
    Pair(Certificate),
    /// A folder that cannot be listed, or a missing root. Nothing is known of the certificates below it.
    Unreadable(PathBuf, io::Error),
}

/// A search in progress. Holds one open folder for each `*`, however many files there are.
#[derive(Debug)]
pub struct Walk {
    pattern: Pattern,
    steps: Vec<Step>,
    /// After this many more issuers without a key, the name alone tells an issuer.
    issuer_checks: usize,
}

/// Work that is left for a path, with the number of its names below the root.
#[derive(Debug)]
enum Step {
    Visit(PathBuf, usize),
    Open(PathBuf, usize),
    List(PathBuf, usize, ReadDir),
}

impl Iterator for Walk {
    type Item = Found;

    fn next(&mut self) -> Option<Found> {
        while let Some(step) = self.steps.pop() {
            let found = match step {
                Step::Visit(path, depth) => self.visit(path, depth),
                Step::Open(folder, depth) => self.open(folder, depth),
                Step::List(folder, depth, entries) => self.list(folder, depth, entries),
            };
            if found.is_some() {
                return found;
            }
        }
        None
    }
}

impl Walk {
    fn visit(&mut self, path: PathBuf, depth: usize) -> Option<Found> {
        let step = match self.pattern.cert.names.get(depth) {
            Some(Name::Literal(name)) => Step::Visit(joined(&path, name), depth + 1),
            Some(Name::Star { .. }) => Step::Open(path.clone(), depth),
            None => {
                let key = self.pattern.key.fill(&self.pattern.cert.captures(&path)?);
                if path.to_str()?.ends_with(ISSUER_SUFFIX) && is_absent(&key) {
                    self.issuer_checks = self.issuer_checks.saturating_sub(1);
                    return None;
                }
                return Some(Found::Pair(Certificate { cert: path, key }));
            }
        };
        self.steps.push(step);
        Some(Found::Folder(path))
    }

    fn open(&mut self, folder: PathBuf, depth: usize) -> Option<Found> {
        match fs::read_dir(&folder) {
            Ok(entries) => self.steps.push(Step::List(folder, depth, entries)),
            Err(error) if depth > 0 && means_absent(&error) => {}
            Err(error) => return Some(Found::Unreadable(folder, error)),
        }
        None
    }

    fn list(&mut self, folder: PathBuf, depth: usize, mut entries: ReadDir) -> Option<Found> {
        let entry = match entries.next()? {
            Ok(entry) => entry,
            Err(error) => return Some(Found::Unreadable(folder, error)),
        };
        let next = self.step_to(&entry, &folder, depth);
        self.steps.push(Step::List(folder, depth, entries));
        self.steps.extend(next);
        None
    }

    /// `None`: no certificate is at or below this entry of `folder`.
    fn step_to(&self, entry: &DirEntry, folder: &Path, depth: usize) -> Option<Step> {
        let names = &self.pattern.cert.names;
        let name = entry.file_name().into_string().ok()?;
        names.get(depth)?.capture(&name)?;
        let is_skipped = match depth + 1 == names.len() {
            true => self.issuer_checks == 0 && name.ends_with(ISSUER_SUFFIX),
            false => entry.file_type().is_ok_and(|kind| kind.is_file()),
        };
        (!is_skipped).then(|| Step::Visit(joined(folder, &name), depth + 1))
    }
}

/// As [`Path::join`], with one allocation.
fn joined(folder: &Path, name: &str) -> PathBuf {
    let mut path = PathBuf::with_capacity(folder.as_os_str().len() + 1 + name.len());
    path.push(folder);
    path.push(name);
    path
}

/// One path with at least one `*`.
#[derive(Clone, Debug)]
struct Template {
    root: PathBuf,
    names: Vec<Name>,
}

impl Template {
    fn new(path: &Path) -> Option<Self> {
        let names = path.iter().map(|name| name.to_str().map(Name::new));
        let mut names: Vec<Name> = names.collect::<Option<_>>()?;
        let first = names
            .iter()
            .position(|name| matches!(name, Name::Star { .. }))?;
        Some(Self {
            root: path.iter().take(first).collect(),
            names: names.split_off(first),
        })
    }

    /// If a matching path can begin with `path`: how many names that has below the root, and the text of each `*`.
    fn match_start<'p>(&self, path: &'p Path) -> Option<(usize, Vec<&'p str>)> {
        let mut depth = 0;
        let mut captures = Vec::new();
        for actual in strip_root(path, &self.root)? {
            let actual = actual.to_str()?;
            match self.names.get(depth)? {
                Name::Literal(name) if name == actual => {}
                name => captures.push(name.capture(actual)?),
            }
            depth += 1;
        }
        Some((depth, captures))
    }

    /// The text of each `*`, if `path` matches to the end.
    fn captures<'p>(&self, path: &'p Path) -> Option<Vec<&'p str>> {
        let (depth, captures) = self.match_start(path)?;
        (depth == self.names.len()).then_some(captures)
    }

    fn fill(&self, captures: &[&str]) -> PathBuf {
        let last = captures.last().copied().unwrap_or_default();
        let repeated = last.strip_suffix(ECDSA_FOLDER_SUFFIX).unwrap_or(last);
        let mut captures = captures.iter().copied();
        let mut path = PathBuf::with_capacity(USUAL_PATH);
        path.push(&self.root);
        for name in &self.names {
            match name {
                Name::Literal(name) => path.push(name),
                Name::Star { prefix, suffix } => {
                    let text = captures.next().unwrap_or(repeated);
                    path.push([prefix, text, suffix].concat());
                }
            }
        }
        path
    }
}

/// The part of a [`Template`] between two slashes.
#[derive(Clone, Debug)]
enum Name {
    Literal(String),
    Star { prefix: String, suffix: String },
}

impl Name {
    fn new(text: &str) -> Self {
        match text.split_once('*') {
            None => Self::Literal(text.to_owned()),
            Some((prefix, suffix)) => Self::Star {
                prefix: prefix.to_owned(),
                suffix: suffix.to_owned(),
            },
        }
    }

    /// The part of `actual` that the `*` matches.
    fn capture<'a>(&self, actual: &'a str) -> Option<&'a str> {
        let Self::Star { prefix, suffix } = self else {
            return None;
        };
        let text = actual
            .strip_prefix(prefix.as_str())?
            .strip_suffix(suffix.as_str())?;
        // A volume of Kubernetes has all its files again below `..data` and the like.
        (!text.starts_with("..")).then_some(text)
    }
}
