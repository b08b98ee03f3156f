//! The files of a run. They are opened before it begins: a path that cannot be written is found in time.

use std::fs::{File, Metadata, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use loadgen::Error;

/// A file to be written at the end. What is in it stays until then.
pub(super) struct Output {
    setting: &'static str,
    path: PathBuf,
    file: File,
    /// The file was not there, and has nothing in it yet.
    is_new: bool,
}

impl Output {
    pub(super) fn open(setting: &'static str, path: &Path) -> Result<Self, Error> {
        let mut options = OpenOptions::new();
        let (file, is_new) = match options.write(true).create_new(true).open(path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                (OpenOptions::new().write(true).open(path), false)
            }
            opened => (opened, true),
        };
        Ok(Self {
            setting,
            path: path.to_owned(),
            file: file.map_err(|error| failed(setting, path, &error, ""))?,
            is_new,
        })
    }

    /// Writes the whole content. What finds no room here is put where temporary files are.
    pub(super) fn write(mut self, content: &[u8]) -> Result<(), Error> {
        self.is_new = false;
        // A pipe or a terminal has no length.
        let _ = self.file.set_len(0);
        let written = self
            .file
            .write_all(content)
            .and_then(|()| self.file.flush());
        let Err(error) = written else { return Ok(()) };
        let name = self.path.file_name().unwrap_or_default().to_string_lossy();
        let beside = format!("loadgen-{}-{name}", std::process::id());
        let beside = std::env::temp_dir().join(beside);
        let mut options = OpenOptions::new();
        let saved = options.write(true).create_new(true).open(&beside);
        let saved = saved.and_then(|mut file| file.write_all(content));
        let instead = match saved {
            Ok(()) => format!("; the result is in {}", beside.display()),
            Err(_) => String::new(),
        };
        Err(failed(self.setting, &self.path, &error, &instead))
    }
}

impl Drop for Output {
    fn drop(&mut self) {
        let own = self.file.metadata();
        let there = std::fs::symlink_metadata(&self.path);
        let is_own =
            |(own, there): (Metadata, Metadata)| own.ino() == there.ino() && there.len() == 0;
        if self.is_new && own.ok().zip(there.ok()).is_some_and(is_own) {
            // There was no result; an empty file would look like one.
            let _ = std::fs::remove_file(&self.path);
        }
    }
}

/// The directory of `--hgrm-dir`.
pub(super) struct Distributions(PathBuf);

impl Distributions {
    const SETTING: &str = "--hgrm-dir";

    /// Makes the directory, and tries whether it can be written.
    pub(super) fn open(path: &Path) -> Result<Self, Error> {
        std::fs::create_dir_all(path).map_err(|error| failed(Self::SETTING, path, &error, ""))?;
        Output::open(Self::SETTING, &path.join("login.hgrm"))?;
        Ok(Self(path.to_owned()))
    }

    pub(super) fn write(self, result: &serde_json::Value) -> Result<(), Error> {
        for (name, text) in loadgen::named_distributions(result) {
            Output::open(Self::SETTING, &self.0.join(name))?.write(text.as_bytes())?;
        }
        Ok(())
    }
}

fn failed(setting: &'static str, path: &Path, error: &io::Error, instead: &str) -> Error {
    Error::Plan {
        setting,
        problem: format!("cannot write {}: {error}{instead}", path.display()),
        right: "a path that can be written, with room",
    }
}
