//! Where the files of a site go: into a folder, or beside this machine's configuration.

use std::path::{Path, PathBuf};

use super::answers::InitArgs;
use super::site::Site;
use super::{dovecot_files, postfix_file, proxy_files};
use crate::SERVICE_CONFIG;
use crate::operator::failure::Failure;

/// Who may read a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Readers {
    Everybody,
    /// Its owner, and the group of Homing's account.
    Homing,
    Owner,
}

pub(super) struct NewFile {
    pub path: PathBuf,
    pub text: String,
    pub readers: Readers,
}

pub(super) struct Layout {
    /// The folder of all hosts. `None`: this machine is set up in place.
    pub folder: Option<PathBuf>,
    pub config_file: PathBuf,
    pub backend_folder: PathBuf,
    pub postfix_file: PathBuf,
}

impl Layout {
    pub fn of(args: &InitArgs) -> Result<Layout, Failure> {
        if let Some(folder) = &args.folder {
            return Ok(Layout::in_folder(folder));
        }
        let file = args.config.as_deref().unwrap_or(SERVICE_CONFIG.as_ref());
        let config_file = std::path::absolute(file)
            .map_err(|error| Failure::usage(format!("--config: {error}")))?;
        Ok(Layout {
            folder: None,
            backend_folder: config_file.with_file_name("backend"),
            postfix_file: config_file.with_file_name("postfix.cf"),
            config_file,
        })
    }

    pub fn in_folder(folder: &Path) -> Layout {
        Layout {
            folder: Some(folder.to_owned()),
            config_file: folder.join("proxy/homing.toml"),
            backend_folder: folder.join("backend"),
            postfix_file: folder.join("postfix.cf"),
        }
    }

    pub fn proxy_folder(&self) -> &Path {
        self.config_file.parent().unwrap_or(Path::new("/"))
    }

    /// Where a proxy will have its configuration.
    pub fn installed_config(&self) -> &Path {
        match self.folder {
            Some(_) => SERVICE_CONFIG.as_ref(),
            None => &self.config_file,
        }
    }

    pub fn installed_folder(&self) -> &Path {
        self.installed_config().parent().unwrap_or(Path::new("/"))
    }

    pub fn pin_file(&self) -> PathBuf {
        self.config_file.with_extension("pins")
    }

    /// The configuration comes last, so it is never in place without the files that it names.
    pub fn files(&self, site: &Site) -> Vec<NewFile> {
        let mut files = Vec::new();
        let mut add = |path, text, readers| {
            files.push(NewFile {
                path,
                text,
                readers,
            })
        };
        for dialect in &dovecot_files::DIALECTS {
            let path = self
                .backend_folder
                .join(format!("dovecot-{}.conf", dialect.version));
            add(path, dovecot_files::settings(site, dialect), Readers::Owner);
        }
        if site.has_deliveries() {
            let text = postfix_file::settings(site);
            add(self.postfix_file.clone(), text, Readers::Everybody);
        }
        for (name, text) in proxy_files::secrets(site) {
            add(self.proxy_folder().join(name), text, Readers::Homing);
        }
        if !site.pins.is_empty() {
            add(self.pin_file(), proxy_files::pins(site), Readers::Everybody);
        }
        let text = proxy_files::configuration(site, self.installed_folder());
        add(self.config_file.clone(), text, Readers::Everybody);
        files
    }
}
