//! The error of all files that the settings name.

use std::error::Error;
use std::path::{Path, PathBuf};

use crate::loading::text_file::TextFault;

/// Why something that the configuration names cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    /// The setting, its file, and what is wrong with that.
    #[error("{0} {1}: {2}")]
    File(
        &'static str,
        PathBuf,
        #[source] Box<dyn Error + Send + Sync>,
    ),
    /// The files have only authorities that are too old to be understood.
    #[error("ssl_client_ca_file: none of the certificates can be used")]
    NoAuthority,
    /// The file of aliases cannot be read as text.
    #[error("username_alias_file {0}: it {1}")]
    AliasText(PathBuf, #[source] TextFault),
    /// The file of ticket secrets, and what is wrong with that.
    #[error(
        "ssl_ticket_secret_file {0}: {1} (`openssl rand -hex 32` makes a secret; the file has one a line)"
    )]
    TicketSecrets(PathBuf, #[source] Box<dyn Error + Send + Sync>),
    /// The list has suites only for the other type of key than this one.
    #[error(
        "ssl_cipher_list: it leaves no suite for an {0} certificate, so TLS 1.2 fails: add ECDHE-{0}-AES256-GCM-SHA384, \
         or set ssl_min_protocol = \"TLSv1.3\""
    )]
    NoSuite(&'static str),
    /// A listener asks for certificates that nothing can verify.
    #[error("ssl_server_ca_file: it is missing, and a listener has client_certificate")]
    NoClientAuthority,
    /// An auth server needs the system's authorities.
    #[error("mail_auth: {0}")]
    AuthServer(#[source] Box<SetupError>),
    /// The path does not fit into a socket's address.
    #[error("{0} is too long")]
    PathTooLong(PathBuf),
    /// TLS for clients cannot be set up.
    #[error("TLS for clients cannot be set up: the system gives no random numbers")]
    ServerTls,
    /// There is no thread outside the sandbox.
    #[error("cannot create a thread to read the files: {0}")]
    NoThread(std::io::Error),
}

impl SetupError {
    /// The file of the setting `key` is at fault. An error that is passed as such stays the source.
    pub fn file(
        key: &'static str,
        path: &Path,
        what: impl Into<Box<dyn Error + Send + Sync>>,
    ) -> SetupError {
        SetupError::File(key, path.into(), what.into())
    }
}
