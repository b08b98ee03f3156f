//! Writes all files of a site or none, and overwrites nothing.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use super::layout::{Layout, NewFile, Readers};
use super::proxy_files::{DOVEADM_PASSWORD, TOKENS};
use crate::example::SHIPPED_CONFIG;
use crate::operator::failure::{Code, Failure};
use homing_os::files::{self, Leftover};
use homing_os::privileges;

/// The folders with the secrets of other hosts.
const PRIVATE_FOLDER: u32 = 0o700;

impl Readers {
    fn mode(self) -> u32 {
        match self {
            Readers::Everybody => 0o644,
            Readers::Homing => 0o640,
            Readers::Owner => 0o600,
        }
    }
}

/// The package installs the example as the configuration. Nothing is lost if that is replaced while it is unchanged.
fn is_shipped_example(file: &Path) -> bool {
    !file.is_symlink() && fs::read(file).is_ok_and(|text| text == SHIPPED_CONFIG.as_bytes())
}

/// Fails before the first question if a file is in the way.
pub(super) fn refuse_existing(layout: &Layout) -> Result<(), Failure> {
    let mut paths = match layout.folder {
        Some(_) => vec![layout.proxy_folder().to_owned()],
        None => vec![
            layout.config_file.clone(),
            layout.pin_file(),
            layout.proxy_folder().join(DOVEADM_PASSWORD),
            layout.proxy_folder().join(TOKENS),
        ],
    };
    paths.extend([layout.backend_folder.clone(), layout.postfix_file.clone()]);
    let is_taken = |path: &&PathBuf| path.symlink_metadata().is_ok() && !is_shipped_example(path);
    paths.iter().find(is_taken).map_or(Ok(()), |path| {
        Err(Failure::new(
            Code::Settings,
            format!(
                "{} exists, and is not overwritten. Move it away, or name a new folder",
                path.display()
            ),
        ))
    })
}

/// After a failure it removes what it has made.
pub(super) fn write(layout: &Layout, files: &[NewFile]) -> Result<(), Failure> {
    let mut made = Vec::new();
    let written = write_all(layout, files, &mut made);
    written.map_err(|(path, error)| {
        for path in made.iter().rev() {
            // The operator needs the first error.
            let _ = fs::remove_file(path).or_else(|_| fs::remove_dir(path));
        }
        let remedy = match (error.kind(), &layout.folder) {
            (io::ErrorKind::PermissionDenied, None) => ". Run this as root, or name a folder",
            _ => "",
        };
        let path = path.display();
        Failure::new(
            Code::Settings,
            format!("{path}: {error}: nothing is written{remedy}"),
        )
    })
}

/// `made` gets each new file and folder.
fn write_all<'a>(
    layout: &'a Layout,
    files: &'a [NewFile],
    made: &mut Vec<&'a Path>,
) -> Result<(), (&'a Path, io::Error)> {
    let outer = layout.folder.as_deref().unwrap_or(layout.proxy_folder());
    fs::create_dir_all(outer).map_err(|error| (outer, error))?;
    let for_proxies = layout.folder.as_ref().map(|_| layout.proxy_folder());
    for folder in for_proxies.into_iter().chain([&*layout.backend_folder]) {
        let created = DirBuilder::new().mode(PRIVATE_FOLDER).create(folder);
        created.map_err(|error| (folder, error))?;
        made.push(folder);
    }
    let group = homing_group().filter(|_| layout.folder.is_none());
    for new in files {
        write_one(new, group, made).map_err(|error| (&*new.path, error))?;
    }
    Ok(())
}

/// `None`: there is no such account, or only root could give it a file.
pub(super) fn homing_group() -> Option<u32> {
    let account = privileges::account("homing", None).ok()?;
    privileges::is_root().then(|| account.gid.as_raw())
}

fn write_one<'a>(new: &'a NewFile, group: Option<u32>, made: &mut Vec<&'a Path>) -> io::Result<()> {
    let fill = |file: &mut File| {
        fchown(
            &file,
            None,
            group.filter(|_| new.readers == Readers::Homing),
        )?;
        // Whatever the umask is.
        file.set_permissions(Permissions::from_mode(new.readers.mode()))?;
        file.write_all(new.text.as_bytes())
    };
    let private = Readers::Owner.mode();
    if is_shipped_example(&new.path) {
        return files::replace(&new.path, private, Leftover::Refuse, fill);
    }
    let mut options = File::options();
    let mut file = options
        .write(true)
        .create_new(true)
        .mode(private)
        .open(&new.path)?;
    made.push(&new.path);
    fill(&mut file)
}
