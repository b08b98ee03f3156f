//! Whether this process may end sessions: the sockets of Dovecot's by which that is done, and the directories
//! that they are in (docs/protocol/kicks.md, processes that serve one connection).

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf};

use nix::unistd::{AccessFlags, access};

use homing_os::privileges;
use homing_settings::{Config, KickService};

/// Sockets in base_dir, in the order in which they are tried.
pub(super) fn names(service: KickService) -> &'static [&'static str] {
    match service {
        KickService::Auto => &["ipc", "anvil"],
        KickService::Ipc => &["ipc"],
        KickService::Anvil => &["anvil"],
        KickService::None => &[],
    }
}

/// The directories `srv.*-login` in `base_dir`, in each of which a login service of Dovecot 2.4 has a socket for
/// every process.
fn directories(base_dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(base_dir).into_iter().flatten().flatten();
    let is_one = |entry: &fs::DirEntry| {
        let name = entry.file_name();
        let name = name.to_string_lossy();
        let is_dir = entry.file_type().is_ok_and(|kind| kind.is_dir());
        is_dir && name.starts_with("srv.") && name.ends_with("-login")
    };
    let mut found: Vec<PathBuf> = entries.filter(is_one).map(|entry| entry.path()).collect();
    found.sort_unstable();
    found
}

/// As root: lets the user that this process becomes end sessions. `uid`: who that is, if not the settings' `user`.
pub fn open_doors(settings: &Config, uid: Option<u32>) {
    let who = |user: &String| privileges::account(user, settings.group.as_deref()).ok();
    let of_settings = || Some(settings.user.as_ref().and_then(who)?.uid.as_raw());
    let Some(uid) = uid.or_else(of_settings).filter(|_| privileges::is_root()) else {
        return;
    };
    // A later error names each path that is still closed.
    if let Err(error) = open(&settings.base_dir, uid) {
        tracing::warn!("cannot change the owner of a Dovecot directory: {error}");
    }
}

/// As root, for a process that becomes `uid`: gives it those directories that belong to root and let nobody else in.
/// Dovecot gives a directory that it makes to the `user` of its socket, but one that was there before, from a time
/// without that setting, it leaves as it is.
///
/// # Errors
/// The first directory that could not be given away.
fn open(base_dir: &Path, uid: u32) -> io::Result<()> {
    for path in directories(base_dir) {
        let meta = fs::symlink_metadata(&path)?;
        if meta.uid() == 0 && meta.mode() & 0o005 != 0o005 {
            lchown(&path, Some(uid), None)?;
            tracing::info!(
                "{} was root's and is user {uid}'s now: sessions are ended there",
                path.display()
            );
        }
    }
    Ok(())
}

/// What this process may not do that it needs to end sessions, each with what helps. Of what Dovecot has not made yet
/// nothing is known.
pub(super) fn closed(base_dir: &Path, service: KickService) -> Vec<String> {
    let is_there = |name: &&&str| base_dir.join(name).exists();
    let Some(name) = names(service).iter().find(is_there) else {
        return Vec::new();
    };
    let mut closed = Vec::new();
    let path = base_dir.join(name);
    if is_denied(&path, AccessFlags::W_OK) {
        closed.push(format!(
            "{}: {SOCKET} (in Dovecot's configuration: user = … for unix_listener {name} of service {name})",
            path.display()
        ));
    }
    if *name == "anvil" {
        let denied = |path: &PathBuf| is_denied(path, AccessFlags::X_OK);
        let directories = directories(base_dir).into_iter().filter(denied);
        closed.extend(directories.map(|path| directory(&path)));
    }
    closed
}

/// What a socket needs.
const SOCKET: &str = "the socket must belong to the user that Homing runs as";

fn directory(path: &Path) -> String {
    format!(
        "{}: the directory must belong to the user that Homing runs as, and Dovecot leaves it as it is: change its \
         owner with chown, or restart Homing as root",
        path.display()
    )
}

fn is_denied(path: &Path, flags: AccessFlags) -> bool {
    access(path, flags) == Err(nix::errno::Errno::EACCES)
}

/// What helps where a socket may not be opened.
pub(super) fn remedy(socket: &Path) -> String {
    match socket.parent() {
        Some(parent) if is_denied(parent, AccessFlags::X_OK) => directory(parent),
        _ => SOCKET.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn only_directories_of_login_services_that_are_roots_alone_are_given_away() {
        let dir = tempfile::tempdir().unwrap();
        let make = |name: &str, mode| {
            let path = dir.path().join(name);
            fs::create_dir(&path).unwrap();
            fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
            path
        };
        let roots = make("srv.imap-login", 0o700);
        let others = [
            make("srv.pop3-login", 0o755),
            make("srv.imap", 0o700),
            make("login", 0o700),
        ];
        std::os::unix::fs::symlink(&others[2], dir.path().join("srv.x-login")).unwrap();
        assert_eq!(directories(dir.path()), [roots.clone(), others[0].clone()]);
        assert!(open(&dir.path().join("none"), 54321).is_ok());
        if privileges::is_root() {
            open(dir.path(), 54321).unwrap();
            assert_eq!(fs::metadata(&roots).unwrap().uid(), 54321);
            let is_roots = |path: &PathBuf| fs::metadata(path).unwrap().uid() == 0;
            assert!(others.iter().all(is_roots));
        }
    }
}
