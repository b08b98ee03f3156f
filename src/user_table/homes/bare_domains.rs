//! Finds lines of the map and of the alias file that have a domain without its `@`, when a user of that domain comes.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use super::Homes;
use homing_mail::export::BareNames;

/// Most lines of a file that are named. Any client can choose its domain.
const MOST_NAMED: usize = 50;

/// A line whose name is read as a user's, and is the domain of a login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BareDomain {
    setting: &'static str,
    line: usize,
    domain: String,
}

impl fmt::Display for BareDomain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let BareDomain {
            setting,
            line,
            domain,
        } = self;
        write!(
            f,
            "{setting}: line {line}: {domain} is read as a user, but is also the domain of a login or delivery, which \
             the line does not match. For a domain write @{domain}"
        )
    }
}

/// One file.
#[derive(Default)]
struct Watch {
    has_names: AtomicBool,
    named_lines: Mutex<BTreeSet<usize>>,
}

impl Watch {
    fn begin(&self, names: Option<&BareNames>) {
        self.named_lines.lock().clear();
        let has_names = names.is_some_and(|names| !names.is_empty());
        self.has_names.store(has_names, Ordering::Relaxed);
    }

    /// The line that `find` returns, unless it was named before.
    #[inline]
    fn new_line(&self, find: impl FnOnce() -> Option<usize>) -> Option<usize> {
        let line = self.has_names.load(Ordering::Relaxed).then(find)??;
        let mut named = self.named_lines.lock();
        (named.len() < MOST_NAMED && named.insert(line)).then_some(line)
    }
}

/// Both files.
#[derive(Default)]
pub(super) struct BareDomains {
    map: Watch,
    aliases: Watch,
}

impl BareDomains {
    pub fn set_map(&self, names: Option<&BareNames>) {
        self.map.begin(names);
    }

    pub fn set_aliases(&self, names: &BareNames) {
        self.aliases.begin(Some(names));
    }
}

impl Homes {
    /// A line that has the domain of `mailbox` as a user's name. Each is returned once for each version of its file.
    #[inline]
    pub fn bare_domain(&self, mailbox: &[u8]) -> Option<BareDomain> {
        let BareDomains { map, aliases } = &self.bare_domains;
        let in_map = || self.map()?.bare_names()?.line_of_domain(mailbox);
        let in_aliases = || {
            self.former_names()
                .rules()
                .aliases
                .bare_names()
                .line_of_domain(mailbox)
        };
        let (setting, line) = (map.new_line(in_map).map(|line| ("user_map", line)))
            .or_else(|| Some(("username_alias_file", aliases.new_line(in_aliases)?)))?;
        let domain = homing_mail::log::shown(mailbox.rsplit(|&byte| byte == b'@').next()?);
        Some(BareDomain {
            setting,
            line,
            domain,
        })
    }
}
