//! The login by which a migration opens any user's mailbox: a master user, or one password for all users.

use homing_mail::Secret;
use homing_mail::sasl::{Credentials, Mechanism};
use homing_os::sandbox::run_unconfined;
use homing_settings::files::{SetupError, read_password};
use homing_settings::{Config, key};

/// `migration_master_user`, and the content of `migration_password_file`.
pub(super) struct MigrationLogin {
    pub master_user: Option<String>,
    pub password: Secret,
}

impl MigrationLogin {
    /// Each step reads the file, so the password is in memory only during a migration. `None`: there is no file.
    pub fn read(config: &Config) -> Result<Option<MigrationLogin>, SetupError> {
        let Some(file) = config.migration_password_file.clone() else {
            return Ok(None);
        };
        let password =
            run_unconfined(move || read_password(key::migration_password_file.name, &file));
        Ok(Some(MigrationLogin {
            master_user: config.migration_master_user.clone(),
            password: password.map_err(SetupError::NoThread)??,
        }))
    }

    /// The credentials that log in for `user`. `None`: no protocol can carry the name.
    pub fn credentials(&self, user: &str) -> Option<Credentials> {
        let name = self.master_user.as_deref().unwrap_or(user);
        Credentials::of_password(
            Mechanism::Plain,
            user.as_bytes(),
            name.as_bytes(),
            &self.password,
        )
    }
}

/// Why the logins of a configuration cannot be used. That stops migrations, and no mail service.
pub fn migration_login_warning(config: &Config) -> Option<String> {
    let tags = config.own_tags().map(|(_, own)| own);
    let all = Vec::from_iter(tags.chain([config.clone()]));
    if all.iter().all(|own| own.migration_password_file.is_none()) {
        let has_user = all.iter().any(|own| own.migration_master_user.is_some());
        return has_user.then(|| {
            "migration_master_user has no effect: set migration_password_file".to_owned()
        });
    }
    let error = all.iter().find_map(|own| MigrationLogin::read(own).err())?;
    Some(format!("{error}; migrations will fail"))
}
