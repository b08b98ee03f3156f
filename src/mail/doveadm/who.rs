//! The answer to `doveadm who`: which users have processes at a backend.

use std::collections::{BTreeMap, BTreeSet};

use homing_wire::line::{number, unescape};
use memchr::memchr;

use super::client::DoveadmError;
use super::mask::{UnsafeKick, UserMask};

/// Values of a row, in Dovecot 2.3 and 2.4: name, connections, service, processes, addresses.
const COLUMNS: usize = 5;
const NAME_COLUMN: usize = 0;
const PROCESSES_COLUMN: usize = 3;

/// The users that a backend has listed.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct UserList {
    /// The process ids of each name.
    users: BTreeMap<Vec<u8>, Vec<u32>>,
    /// The backend is a Dovecot 2.3, whose kick ends whole processes and ignores the case of letters.
    kicks_processes: bool,
}

impl UserList {
    /// Each name once, as the backend knows it.
    pub fn names(&self) -> impl Iterator<Item = &[u8]> {
        self.users.keys().map(Vec::as_slice)
    }

    /// Each name with its process ids.
    pub fn processes(&self) -> impl Iterator<Item = (&[u8], &[u32])> {
        self.users.iter().map(|(name, pids)| (&**name, &**pids))
    }

    /// Whether the backend has listed exactly this name.
    pub fn contains(&self, name: &[u8]) -> bool {
        self.users.contains_key(name)
    }

    /// The users for whom `stays` is true: no kick may hit them.
    pub fn bystanders(&self, stays: impl Fn(&[u8]) -> bool) -> Bystanders<'_> {
        let mut bystanders = Bystanders {
            list: self,
            names: BTreeSet::new(),
            processes: BTreeSet::new(),
        };
        if self.kicks_processes {
            for (name, processes) in self.users.iter().filter(|user| stays(user.0)) {
                bystanders.names.insert(name.to_ascii_lowercase());
                bystanders.processes.extend(processes);
            }
        }
        bystanders
    }
}

/// The listed users who must keep their sessions.
#[derive(Debug)]
pub struct Bystanders<'l> {
    list: &'l UserList,
    /// The users' names, in lower case.
    names: BTreeSet<Vec<u8>>,
    processes: BTreeSet<u32>,
}

impl Bystanders<'_> {
    /// The argument for a kick of a listed user.
    ///
    /// # Errors
    /// The kick could hit somebody else.
    pub fn mask(&self, name: &[u8]) -> Result<UserMask, UnsafeKick> {
        let mask = UserMask::new(name)?;
        let mut processes = self.list.users.get(name).into_iter().flatten();
        let shares_process = processes.any(|pid| self.processes.contains(pid));
        if shares_process || self.names.contains(&name.to_ascii_lowercase()) {
            return Err(UnsafeKick::Bystander);
        }
        Ok(mask)
    }
}

/// Reads the values of `who`, in pieces that are cut anywhere.
#[derive(Debug, Default)]
pub(super) struct WhoReader {
    users: BTreeMap<Vec<u8>, Vec<u32>>,
    column: usize,
    /// The start of the current value, escaped.
    value: Vec<u8>,
    /// The user name of the current row.
    name: Vec<u8>,
}

impl WhoReader {
    /// # Errors
    /// The values are not those of `who`.
    pub fn read(&mut self, mut values: &[u8]) -> Result<(), DoveadmError> {
        while let Some(end) = memchr(b'\t', values) {
            self.value.extend_from_slice(&values[..end]);
            values = &values[end + 1..];
            match self.column {
                NAME_COLUMN => self.name = unescape(&self.value).into_owned(),
                PROCESSES_COLUMN => self.add_user()?,
                _ => {}
            }
            self.value.clear();
            self.column = (self.column + 1) % COLUMNS;
        }
        self.value.extend_from_slice(values);
        Ok(())
    }

    /// The current value is a list such as `(17 42)`.
    fn add_user(&mut self) -> Result<(), DoveadmError> {
        let [b'(', list @ .., b')'] = self.value.as_slice() else {
            return Err(DoveadmError::Garbled);
        };
        // A row without a name counts the connections of an address.
        if !self.name.is_empty() {
            let processes = self.users.entry(std::mem::take(&mut self.name));
            let pids = list.split(|byte| *byte == b' ').filter_map(number);
            processes.or_default().extend(pids);
        }
        Ok(())
    }

    /// # Errors
    /// The last row is not whole.
    pub fn finish(self, kicks_processes: bool) -> Result<UserList, DoveadmError> {
        if self.column != NAME_COLUMN || !self.value.is_empty() {
            return Err(DoveadmError::Garbled);
        }
        Ok(UserList {
            users: self.users,
            kicks_processes,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROWS: &str = "ann|2|imap|(7 8)|(10.0.0.1)|ann|1|pop3|(9)|()|bob|1|imap|(9)|()|\
                        cy|1|imap|(10)|()|Cy|1|imap|(11)|()|d\x01ti|1|imap|(12)|()||1|imap|(13)|(::1)|";

    fn list(rows: &str, kicks_processes: bool) -> Result<UserList, DoveadmError> {
        let mut reader = WhoReader::default();
        for byte in rows.replace('|', "\t").bytes() {
            reader.read(&[byte])?;
        }
        reader.finish(kicks_processes)
    }

    #[test]
    fn each_user_is_listed_once() {
        let list = list(ROWS, false).unwrap();
        let names: Vec<_> = list.names().map(String::from_utf8_lossy).collect();
        assert_eq!(names, ["Cy", "ann", "bob", "cy", "d\ti"]);
    }

    #[test]
    fn shifted_or_cut_rows_are_rejected() {
        for rows in ["0|ann|1|imap|(7)|()|", "ann|1|imap|(7)|", "ann"] {
            assert_eq!(list(rows, false), Err(DoveadmError::Garbled), "{rows}");
        }
    }

    #[test]
    fn only_dovecot_23_would_hit_bystanders() {
        let stays = |name: &[u8]| name == b"bob" || name == b"Cy";
        for kicks_processes in [true, false] {
            let list = list(ROWS, kicks_processes).unwrap();
            let bystanders = list.bystanders(stays);
            let expected = kicks_processes.then_some(UnsafeKick::Bystander);
            assert_eq!(bystanders.mask(b"ann").err(), expected);
            assert_eq!(bystanders.mask(b"cy").err(), expected);
            assert_eq!(bystanders.mask(b"d\ti").err(), None);
        }
    }
}
