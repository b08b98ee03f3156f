//! Tokens and certificates of the settings, and the settings themselves as they are shown.

use std::fmt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::sign::SingleCertAndKey;
use rustls::version::TLS13;

use homing_api::http::documents::Setting;
use homing_api::http::tokens::Tokens;
use homing_director::director_tls::Unusable;
use homing_director::director_tls::certificates::{certificates, certified_key, read};
use homing_net::key_exchange::ServerConfigs;
use homing_settings::mail::serves_mail;
use homing_settings::{Certificate, table};

const TOKENS: &str = "http_tokens";
const CERT: &str = "http_tls_cert";
const KEY: &str = "http_tls_key";

/// What the HTTP interface needs of the settings.
pub struct Config {
    /// Whose requests over TCP are answered.
    pub tokens: Tokens,
    /// For TCP; `None`: plain.
    pub tls: Option<ServerConfigs>,
    /// `director_user_expire`, seconds.
    pub stay: u64,
    /// `user_table_limit`.
    pub users_max: u64,
    /// `auth_userdb_path`.
    pub auth_userdb: PathBuf,
    /// There are listeners for mail readers.
    pub serves_mail: bool,
    /// All settings, for people.
    pub settings: Vec<Setting>,
}

/// Nothing of the key.
impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Config({:?})", self.tokens)
    }
}

impl Config {
    /// Reads the files that the settings name.
    ///
    /// # Errors
    /// One of them cannot be used.
    pub fn load(settings: &homing_settings::Config) -> Result<Config, Unusable> {
        let tokens = settings.http_tokens.as_deref();
        let shown = |spec: &&table::Spec| Setting {
            name: spec.name,
            value: spec.show(settings),
            default: spec.default,
            reload: spec.reload().name(),
            about: spec.about,
        };
        Ok(Config {
            tokens: tokens.map(tokens_of).transpose()?.unwrap_or_default(),
            tls: settings.http_tls().as_ref().map(tls_of).transpose()?,
            stay: settings.director_user_expire.into(),
            users_max: settings.user_table_limit,
            auth_userdb: settings.auth_userdb_path.clone(),
            serves_mail: serves_mail(settings),
            settings: table::TABLE.iter().map(shown).collect(),
        })
    }
}

fn unusable(setting: &'static str, what: String) -> Unusable {
    Unusable { setting, what }
}

fn tokens_of(file: &Path) -> Result<Tokens, Unusable> {
    let name = file.display();
    let bytes = read(TOKENS, file)?;
    let mode = std::fs::metadata(file).map_or(0, |it| it.mode());
    if mode & 0o007 != 0 {
        let what = format!("{name}: everybody on this machine may use it: chmod o-rwx {name}");
        return Err(unusable(TOKENS, what));
    }
    let tokens =
        Tokens::parse(&bytes).map_err(|fault| unusable(TOKENS, format!("{name}: {fault}")))?;
    match tokens.is_empty() {
        true => Err(unusable(TOKENS, format!("{name}: no token in it"))),
        false => Ok(tokens),
    }
}

fn tls_of(files: &Certificate) -> Result<ServerConfigs, Unusable> {
    let chain = certificates(CERT, &files.cert)?;
    let key = certified_key((CERT, &files.cert), (KEY, &files.key), chain)?;
    let key = Arc::new(SingleCertAndKey::from(key));
    let configure = |provider| {
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])?
            .with_no_client_auth()
            .with_cert_resolver(key.clone());
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(config)
    };
    ServerConfigs::new(configure).map_err(|error| unusable(CERT, error.to_string()))
}
